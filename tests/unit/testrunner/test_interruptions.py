"""Which failed runs the machine may have caused, and what their repeats keep of them."""

from __future__ import annotations

import asyncio

import pytest
from msgspec.structs import replace

from waggle.isolation.sandbox.process import ProcessEnd
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.results import build_results
from waggle.testrunner.runs.settings import Excuses
from waggle.testrunner.suites import interruptions
from waggle.testrunner.suites.interruptions import DISK_FULL, KILLED, find_interruption

NO_SPACE = "OSError: [Errno 28] No space left on device"


@pytest.fixture
def make_run(tmp_path):
    def make(status, output="", passed=(), **failures):
        log = tmp_path / f"{len(list(tmp_path.iterdir()))}.log"
        log.write_text(output)
        outcomes = {**dict.fromkeys(passed, "passed"), **dict.fromkeys(failures, "failed")}
        results = replace(build_results(outcomes.items(), canaries_ok=True), messages=failures)
        ended = ProcessEnd(exit=status, timed_out=status == 124, duration_ms=0)
        return runner.TestRun(command="test", ended=ended, log=str(log), results=results)

    return make


@pytest.mark.parametrize(
    ("status", "output", "failures", "expected"),
    [
        (137, "", {}, KILLED),
        (-9, "", {"a": "1 is not 2"}, KILLED),
        (2, "make: *** [Makefile:2: test] Killed", {}, KILLED),
        (1, "signal: killed\nFAIL\tshop\t0.1s", {}, KILLED),
        (101, "process didn't exit successfully: `t` (signal: 9, SIGKILL: kill)", {}, KILLED),
        (125, "Killed\n", {}, KILLED),
        (1, "write /tmp/x: no space left on device", {}, DISK_FULL),
        (1, "", {"a": NO_SPACE}, DISK_FULL),
        (0, NO_SPACE, {}, ""),
        (1, f"Killed\n{NO_SPACE}", {"a": "1 is not 2"}, ""),  # a passing test has printed that
        (1, "", {"listed": NO_SPACE}, ""),
        (124, f"Killed\n{NO_SPACE}", {}, ""),
        (139, "Segmentation fault", {}, ""),
    ],
)
def test_signs_of_an_interruption(make_run, status, output, failures, expected):
    test_run = make_run(status, output, **failures)
    assert find_interruption(test_run, Excuses(known_failures=("listed",))) == expected


def repeat(monkeypatch, *test_runs):
    """Return the result of a command whose runs are `test_runs`, all of which must be needed."""
    monkeypatch.setattr(interruptions, "REPEAT_DELAYS_S", (0, 0))
    remaining = list(test_runs)

    async def run_tests():
        return [remaining.pop(0)]

    (result,) = asyncio.run(interruptions.repeat_if_interrupted(run_tests, Excuses(), print))
    assert not remaining
    return result


def test_a_test_that_failed_before_the_kill_stays_failed(make_run, monkeypatch):
    runs = make_run(137, a="1 is not 2"), make_run(137), make_run(0, passed="ab")
    result = repeat(monkeypatch, *runs)
    assert (result.ended.exit, result.outcomes) == (1, {"a": "failed", "b": "passed"})


def test_a_test_that_met_the_full_disk_may_pass(make_run, monkeypatch):
    result = repeat(monkeypatch, make_run(1, a=NO_SPACE), make_run(0, passed="a"))
    assert (result.ended.exit, result.interruption, result.repeated_after) == (0, "", DISK_FULL)
