"""Time limits that expire when a test says so, however busy the machine is."""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import Callable
from pathlib import Path

import pytest

from waggle.isolation.sandbox import process


def control_agent_timeout(
    monkeypatch: pytest.MonkeyPatch, is_due: Callable[[], bool]
) -> list[float | None]:
    """Make the agents of an in-process race time out when `is_due()`, and not before.

    Test commands keep their limits. The returned list collects the limit that each agent was given.
    """
    wait_for_process = process.wait_for_process
    limits: list[float | None] = []

    async def wait_until_due(
        child: asyncio.subprocess.Process, timeout_s: float | None, pid_file: str, log_path: str
    ) -> process.ProcessEnd:
        if re.fullmatch(r"run-\d+\.log", os.path.basename(log_path)):
            limits.append(timeout_s)
            while child.returncode is None and not is_due():  # noqa: ASYNC110 - polls files
                await asyncio.sleep(0.01)
            timeout_s = 0.01 if child.returncode is None else None
        return await wait_for_process(child, timeout_s, pid_file, log_path)

    monkeypatch.setattr(process, "wait_for_process", wait_until_due)
    return limits


def expire_timeout_after_output(monkeypatch: pytest.MonkeyPatch, limit_s: float, text: str) -> None:
    """Make each process whose time limit is `limit_s` time out as soon as it has printed `text`."""
    wait_for_process = process.wait_for_process

    async def wait_until_printed(
        child: asyncio.subprocess.Process, timeout_s: float | None, pid_file: str, log_path: str
    ) -> process.ProcessEnd:
        if timeout_s == limit_s:
            read_log = Path(log_path).read_text
            while child.returncode is None and text not in read_log():  # noqa: ASYNC110 - polls a file
                await asyncio.sleep(0.01)
            timeout_s = 0.01
        return await wait_for_process(child, timeout_s, pid_file, log_path)

    monkeypatch.setattr(process, "wait_for_process", wait_until_printed)
