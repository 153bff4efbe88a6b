"""Waiting for an agent or a test command."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import pytest

from waggle.isolation.sandbox import process


@pytest.mark.parametrize("loop_iterations", range(3))
def test_cancellation_is_not_lost_when_the_program_exits_at_the_same_time(
    tmp_path: Path, loop_iterations: int
) -> None:
    """A scheduler signals waggle and its agent together, and the agent has not crashed then."""
    pid_file, log_path = str(tmp_path / "run.process"), str(tmp_path / "run.log")

    async def cancel_as_it_exits() -> None:
        child = await process.start_process(
            ["tail", "-f", os.devnull],
            cwd=str(tmp_path),
            env=os.environ,
            stdin=b"",
            log_path=log_path,
            pid_file=pid_file,
        )
        waiting = asyncio.create_task(process.wait_for_process(child, 3600, pid_file, log_path))
        asyncio.get_running_loop().call_soon(child.terminate)
        await child.wait()
        for _ in range(loop_iterations):
            await asyncio.sleep(0)
        waiting.cancel()
        await asyncio.wait([waiting])
        assert waiting.cancelled()

    asyncio.run(cancel_as_it_exits())
