"""Repeat a test run that was killed or met a full disk, before it counts against a tree.

Such a run says nothing about the tree, and never passes. But a change can also use up the memory
or the disk itself, so the last repeat counts as it is.
"""

from __future__ import annotations

import asyncio
import re
import signal
from collections.abc import Awaitable, Callable, Sequence

from msgspec.structs import replace

from waggle.base.utils.process import read_last_lines
from waggle.testrunner.ecosystems.killed_programs import KILLED_CHILD
from waggle.testrunner.runs import environment_errors
from waggle.testrunner.runs.command_results import OUTPUT_LINES_MAX
from waggle.testrunner.runs.results import TestResults, build_results
from waggle.testrunner.runs.runner import TestRun, append_log_message
from waggle.testrunner.runs.settings import Excuses
from waggle.testrunner.suites.baselines import to_command_result

REPEAT_DELAYS_S = (2.0, 10.0)
"""The wait before each repeat, in which other programs can give back memory or disk space."""
KILLED = "was killed"
DISK_FULL = "reported a full disk"
_KILL_SIGNALS = (9, signal.SIGTERM)  # Windows has no name for SIGKILL, and must import this
"""What the kernel and the daemons that free memory send. Other signals show a crash."""
_KILL_STATUSES = {status for number in _KILL_SIGNALS for status in (-number, 128 + number)}


def find_interruption(test_run: TestRun, excuses: Excuses) -> str:
    """Return `KILLED` or `DISK_FULL` if that has made `test_run` fail, and otherwise ""."""
    result = to_command_result(test_run)
    if not result.exit or result.timed_out:  # at its time limit, waggle kills the run itself
        return ""
    if _was_killed_itself(test_run):
        return KILLED
    reported = result.results
    messages = {**reported.unloaded, **reported.messages}
    texts = [messages.get(name, "") for name in reported.failing if not excuses.is_listed(name)]
    # Tests that pass may print such errors on purpose, so the failures' own messages come first.
    is_explained = bool(reported.failing) and all(texts) and not reported.incomplete
    if not is_explained:
        texts.append(read_last_lines(test_run.log, OUTPUT_LINES_MAX))
    return _find_sign("\n".join(texts))


def _was_killed_itself(test_run: TestRun) -> bool:
    result = to_command_result(test_run)
    return result.was_killed and result.exit in _KILL_STATUSES


def _find_sign(output: str) -> str:
    text = environment_errors.select_error_lines(output)
    if re.search(environment_errors.DISK_FULL.pattern, text):
        return DISK_FULL
    return KILLED if KILLED_CHILD.search(text) else ""


async def repeat_if_interrupted(
    run_tests: Callable[[], Awaitable[list[TestRun]]],
    excuses: Excuses,
    warn: Callable[[str], None],
) -> list[TestRun]:
    """Return the first result of `run_tests` that nothing has interrupted, or else the last one.

    All commands are repeated, because a later one may have needed what the interrupted one builds.
    """

    async def observe() -> list[TestRun]:
        return [
            replace(run, interruption=await asyncio.to_thread(find_interruption, run, excuses))
            for run in await run_tests()
        ]

    test_runs = await observe()
    for delay_s in REPEAT_DELAYS_S:
        interrupted = _find_first_interrupted(test_runs)
        if interrupted is None:
            break
        warn(
            f"`{interrupted.command}` {interrupted.interruption}. This machine may be short of "
            f"memory or disk space, so waggle will repeat that test run in {delay_s:g} seconds."
        )
        await asyncio.sleep(delay_s)
        test_runs = _join_runs(test_runs, await observe())
    for test_run in test_runs:
        if test_run.interruption:
            append_log_message(test_run, f"the command {test_run.interruption}, even when repeated")
        elif test_run.repeated_after and not test_run.ended.exit:
            warn(f"`{test_run.command}` passed when waggle repeated it, so that result is used.")
    return test_runs


def _find_first_interrupted(test_runs: Sequence[TestRun]) -> TestRun | None:
    return next((test_run for test_run in test_runs if test_run.interruption), None)


def _join_runs(earlier: Sequence[TestRun], repeats: Sequence[TestRun]) -> list[TestRun]:
    """Return `repeats`, with what the `earlier` runs showed up to their first interruption."""
    joined = []
    is_affected = False
    for before, repeat in zip(earlier, repeats, strict=True):
        test_run = repeat if is_affected else _keep_failures(before, repeat)
        repeated_after = before.interruption or before.repeated_after
        joined.append(replace(test_run, repeated_after=repeated_after))
        is_affected |= bool(before.interruption)
    return joined


def _keep_failures(before: TestRun, repeat: TestRun) -> TestRun:
    """Fail the tests in `repeat` that failed `before` by themselves.

    Only the rules for flaky tests may excuse those.
    """
    earlier, reported = before.results or TestResults(), repeat.results or TestResults()
    failures = {name: earlier.messages.get(name, "") for name in earlier.failing}
    if before.interruption and not _was_killed_itself(before):
        # A runner that survives reports the victims as failures too.
        failures = {name: text for name, text in failures.items() if text and not _find_sign(text)}
    kept = failures.keys() - set(reported.failing)
    if not repeat.interruption:  # it has named all tests, so the others were files that now load
        kept &= reported.outcomes.keys()
    if not kept or not earlier.outcomes:
        return repeat
    outcomes = dict(reported.outcomes)
    for name in kept:
        outcomes[name] = "failed"
    counted = build_results(outcomes.items(), canaries_ok=reported.canaries_ok)
    results = replace(
        reported,
        outcomes=counted.outcomes,
        tests=counted.tests,
        fails=counted.fails,
        failing=counted.failing,
        messages={**earlier.messages, **reported.messages},
    )
    ended = replace(repeat.ended, exit=repeat.ended.exit or 1)
    return replace(repeat, results=results, ended=ended)
