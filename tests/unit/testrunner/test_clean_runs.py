"""Why a tree cannot be tested without the user's ignored code."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from waggle.testrunner.setup import environments
from waggle.testrunner.suites.clean_runs import _find_obstacle


def test_a_failed_setup_is_reported_by_its_summary_whatever_its_message_says(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = tmp_path / "setup.log"
    log.write_text("the output\n")
    monkeypatch.setattr(environments.withheld, "find_suspects", lambda *_args: [])
    error = environments.SetupError("make", 2, str(log), Mock())
    error.message = "another wording, with the output"
    runner = Mock()
    runner.get_clean_runner().run_baseline = AsyncMock(side_effect=error)

    obstacle = asyncio.run(_find_obstacle(runner, "target", "commit"))

    assert obstacle == f"{error.summary} (see {log})"
    assert "status 2" in obstacle
