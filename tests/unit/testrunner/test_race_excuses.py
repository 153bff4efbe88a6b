"""A race excuses a known failure, and nothing that it could hide."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from waggle.isolation.sandbox.process import ProcessEnd
from waggle.testrunner.runs import runner
from waggle.testrunner.runs import settings as test_settings
from waggle.testrunner.runs.reporting import WITH_CANARIES
from waggle.testrunner.runs.results import build_results
from waggle.testrunner.suites.baselines import BaselineRun, mark_passed_if_excused
from waggle.testrunner.suites.suite_run import CommandResult, build_suite_run, find_race_excuses

SETTINGS = test_settings.TestSettings(excuses=test_settings.Excuses(known_failures=("old*",)))


def make_result(status: int = 1, **outcomes: Any) -> CommandResult:
    return CommandResult(exit=status, results=build_results(outcomes.items(), canaries_ok=True))


BASE = make_result(old="failed", older="passed", other="passed")


@pytest.mark.parametrize(
    ("result", "passes"),
    [
        (BASE, True),
        (make_result(old="failed", older="failed", other="passed"), False),
        (make_result(old="failed", older="passed", other="failed"), False),
        (make_result(old="failed", older="passed"), False),
        (make_result(old="failed", older="passed", other="skipped"), False),
        (make_result(old="passed", older="passed", other="passed"), False),
        (replace(BASE, exit=137), False),
        (replace(BASE, timed_out=True), False),
        (replace(BASE, results=replace(BASE.results, incomplete="it stopped")), False),
        (replace(BASE, results=replace(BASE.results, canaries_ok=False)), False),
    ],
)
def test_run_passes_only_with_the_known_failures_of_the_base(
    result: CommandResult, *, passes: bool, tmp_path: Path
) -> None:
    excused = find_race_excuses(build_suite_run({"test": BASE}), SETTINGS)
    base = BaselineRun(exit=1, reporting_mode=WITH_CANARIES, results=BASE.results)
    ended = ProcessEnd(exit=result.exit, timed_out=result.timed_out, duration_ms=0)
    log = str(tmp_path / "log")
    test_run = runner.TestRun(command="test", ended=ended, log=log, results=result.results)
    assert (mark_passed_if_excused(base, test_run, result, excused).ended.exit == 0) == passes


def test_nothing_is_excused_if_the_fix_is_the_task() -> None:
    assert not find_race_excuses(build_suite_run({"test": make_result(old="failed")}), SETTINGS)
    settings = replace(SETTINGS, project_commands=("test",))
    assert find_race_excuses(build_suite_run({"test": BASE}), settings) == {"old"}
    assert not find_race_excuses(build_suite_run({"test old": BASE}), settings)
