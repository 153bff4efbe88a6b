"""Judge a commit as a candidate for a task. Every command that gives a verdict does it here.

`judge_candidate` loads what belongs to the task itself (its own and hidden tests, the paths that it
opens or protects, its baseline), so that no caller can leave something out.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.records.agent_questions import find_question
from waggle.agents.records.runs import list_runs
from waggle.agents.reviews import hidden_tests
from waggle.agents.runs.rebases import add_unresolved_conflicts
from waggle.agents.runs.submission import format_unfinished_reason
from waggle.base.errors import WaggleError
from waggle.base.utils.ids import get_writer_replica
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal.journal import Written
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task, find_task, read_allowed_and_denied_globs
from waggle.core.votes import candidates
from waggle.core.votes.checks import HIDDEN_TEST_LABEL, MUTATED_TESTS
from waggle.core.votes.doubts import Doubt, list_omission_doubts
from waggle.core.votes.verdicts import Verdict, read_verdicts
from waggle.core.votes.warning_list import read_flags
from waggle.testrunner.changes.stray_files import load_stray_files, may_ask_for_script
from waggle.testrunner.runs.runner import TestRun
from waggle.testrunner.suites import baselines, recording
from waggle.testrunner.suites.clean_runs import find_clean_runner
from waggle.testrunner.suites.suite_run import build_suite_run, find_race_excuses
from waggle.testrunner.suites.suite_runner import SuiteRunner, TestedTree
from waggle.testrunner.suites.suspect_runs import (
    SuspectRuns,
    list_intermittent_tests,
    make_intermittent_doubt,
)
from waggle.testrunner.verdicts.gate import (
    GateRequest,
    GateResult,
    record_verdict,
    require_runnable_tests,
    run_gate,
)
from waggle.testrunner.verdicts.skipped_commands import list_skipped_commands
from waggle.testrunner.verdicts.verdict import Evidence

HIDDEN_TESTS_FAIL = "hidden tests fail"
ENVIRONMENTS_DIR = "set-up-environments"
"""The directory of a race in which its environments are set up."""
HIDDEN_LOG_SUFFIX = "-kept-back"
_HIDDEN_TESTS_MISSING = "was not run against the task's hidden tests, which this device lacks"


class Origin(Struct, frozen=True, kw_only=True):
    """Where a commit comes from."""

    base: str
    """The commit that its agent started from."""
    name: str
    """What the names of its logs start with."""
    outcome: Evidence = Evidence()
    """How its agent ended, and what it was asked to keep."""
    queue_target: str | None = None
    """The target's commit below `base` if it is for the queue, which tests its branch later."""


class CheckRuns(Struct, frozen=True):
    """Test runs as they are recorded, one for each command."""

    test_runs: tuple[TestRun, ...] = ()
    baseline_notes: str = ""
    """The name of the notes that hold their baseline."""
    excused: frozenset[str] = frozenset()
    """The known failures of that baseline, which do not make one of these runs fail."""


class Judgement(Struct, frozen=True, kw_only=True):
    """A verdict, with the test runs that are recorded for it."""

    gate: GateResult
    visible: CheckRuns
    """Outside the queue these have the base's tests, so that candidates can be compared."""
    hidden: CheckRuns

    @property
    def verdict(self) -> Verdict:
        return self.gate.verdict

    @property
    def test_runs(self) -> tuple[TestRun, ...]:
        """All runs, in the order of their checks."""
        return self.visible.test_runs + self.hidden.test_runs


def load_origin(space: LocalSpace, task: Task, candidate: str, author: str, base: str) -> Origin:
    """Return the origin of a published `candidate` as the log records it."""
    view = space.read_snapshot()
    replica = get_writer_replica(author)
    outcome = Evidence()
    for run in list_runs(view.db, task.id, replica):
        if run.candidate == candidate:
            question = find_question(view, task.id, replica, run.slot)
            outcome = Evidence(
                question=question.text if question else "",
                unfinished=format_unfinished_reason(run.status, run.exit),
            )
    earlier = read_verdicts(view, [candidate]).get(candidate)
    if earlier and earlier.reason == HIDDEN_TESTS_FAIL:  # it stands unless they run again
        outcome = replace(outcome, rejection=HIDDEN_TESTS_FAIL)
    if earlier:  # some may be slow tests, which do not run again
        outcome = replace(outcome, unexcused_failures=frozenset(earlier.unexcused_failures))
    # Another run of the tests settles no doubt, even if it is luckier.
    doubts = [doubt for doubt in earlier.doubts if doubt.is_settled_by_approval] if earlier else []
    doubts += list_omission_doubts(read_flags(view, candidate))
    return Origin(base=base, name=candidate[:12], outcome=replace(outcome, doubts=tuple(doubts)))


async def judge_candidate(suite: SuiteRunner, task: Task, commit: str, origin: Origin) -> Judgement:
    """Run every test that the verdict on `commit` depends on, and return the verdict.

    Raise `environment` if the tests cannot run on this machine.
    """
    task = find_task(suite.space.refresh_view(), task.id)  # it may have been edited during the run
    outcome = await add_unresolved_conflicts(
        suite.space, task.id, origin.base, commit, origin.outcome
    )
    origin = replace(origin, outcome=outcome)
    judgement = await _judge_with(suite, task, commit, origin)
    if judgement.gate.may_be_due_to_ignored_code and (
        clean := await find_clean_runner(suite, origin.queue_target or origin.base, commit)
    ):
        return await _judge_with(clean, task, commit, origin)
    return judgement


async def _judge_with(suite: SuiteRunner, task: Task, commit: str, origin: Origin) -> Judgement:
    space, is_queued = suite.space, origin.queue_target is not None
    strays = await asyncio.to_thread(load_stray_files, space.repository, origin.base, commit, task)
    if suite.settings.command_paths and not is_queued:
        await _establish_baseline(suite, task, origin.base)
    # A race stores the project's commands in its task, so only a queued task has its own.
    own_commands = task.body.tests if is_queued else ()
    skipped = await list_skipped_commands(suite, origin.base, commit, own_commands)
    selected = suite.without_commands(skipped)
    evidence = replace(
        origin.outcome,
        skipped_commands=skipped,
        required_commands=task.body.tests,
        stray_files=strays,
        may_want_script=may_ask_for_script(task.prompt),
        earlier_suspects=_list_earlier_suspects(space, task),
    )
    visible = hidden = CheckRuns()
    if suite.commands and not is_queued:
        old, visible = await run_base_tests(suite, task, commit, origin, skipped)
        base = await selected.test_commit(origin.base, "base")
        evidence = replace(
            evidence, runs={"base": base.suite, "old": old.suite}, race_excuses=visible.excused
        )
    if hidden_suite := build_hidden_suite(suite, task):
        renamed = replace(origin, name=f"{origin.name}{HIDDEN_LOG_SUFFIX}")
        tested, hidden = await run_base_tests(hidden_suite, task, commit, renamed)
        has_failed = any(test_run.ended.exit for test_run in hidden.test_runs)
        evidence = replace(evidence, rejection=HIDDEN_TESTS_FAIL if has_failed else "")
        if not has_failed:
            doubts = await _examine_hidden_tests(hidden_suite, origin.base, tested)
            evidence = replace(evidence, doubts=(*evidence.doubts, *doubts))
    elif hidden_tests.were_run_for_task(space, task.id):
        evidence = replace(evidence, missing_check=_HIDDEN_TESTS_MISSING)
    request = GateRequest(
        base=origin.base,
        commit=commit,
        target=origin.queue_target,
        work_paths=read_allowed_and_denied_globs(space.refresh_view(), task),
        evidence=evidence,
        may_derive=is_queued,
    )
    gate = await run_gate(selected, request)
    if is_queued and gate.own:
        visible = CheckRuns(gate.own.test_runs, suite.compute_notes_name(origin.base))
    return Judgement(gate=gate, visible=visible, hidden=hidden)


def _list_earlier_suspects(space: LocalSpace, task: Task) -> frozenset[str]:
    view = space.read_snapshot()
    verdicts = read_verdicts(view, candidates.get_ids_by_number(view.db, task.id).values())
    return frozenset().union(*map(list_intermittent_tests, verdicts.values()))


async def _examine_hidden_tests(suite: SuiteRunner, base: str, tested: TestedTree) -> list[Doubt]:
    """Return a doubt if hidden tests are intermittent in `tested`. It does not name them."""
    mixed = tested.test_runs[0].test_commit if tested.suite.flaky else None
    if mixed is None:
        return []
    if await SuspectRuns(suite, mixed.commit, tested.suite).list_suspects(tested.suite.flaky, base):
        return [make_intermittent_doubt(suite.space, ["the hidden tests"])]
    return []


def build_hidden_suite(suite: SuiteRunner, task: Task) -> SuiteRunner | None:
    """Return the hidden tests of `task` in the environment of `suite`, or None if it has none."""
    hidden = hidden_tests.load_hidden_tests(suite.space, task.id)
    if hidden is None:
        return None
    if not os.path.isdir(hidden.directory):
        raise WaggleError(
            "environment",
            f"the candidate was not tested, because the task's hidden tests in {hidden.directory} "
            "are gone",
            "Restore that directory, then repeat the command.",
        )
    excuses = replace(suite.settings.excuses, known_failures=())  # hidden tests have to pass
    settings = replace(suite.settings, commands=hidden.tests, excuses=excuses)
    return SuiteRunner(suite.space, suite.environments, settings, suite.directory, hidden.directory)


async def _establish_baseline(suite: SuiteRunner, task: Task, base: str) -> str:
    """Make the result on `base` known to `suite`, and return the name of the notes that hold it."""
    stored = baselines.load_current_baseline(suite.space, task.id, suite.env_key)
    if base == task.body.base and stored.keys() >= {*suite.commands}:
        suite.adopt_baseline(base, stored)
        return task.id
    await suite.run_baseline(base)
    return suite.compute_notes_name(base)


async def run_base_tests(
    suite: SuiteRunner, task: Task, commit: str, origin: Origin, skipped: tuple[str, ...] = ()
) -> tuple[TestedTree, CheckRuns]:
    """Run the tests of the base on the work in `commit`, except the `skipped` commands.

    Return the result, and its runs as they are recorded: one that proves nothing has failed, and
    one of the task's commands with only known failures has passed.
    """
    space, base = suite.space, origin.base
    notes = await _establish_baseline(suite, task, base)
    stored = baselines.load_baseline(space, notes)
    ranked = stored.keys() & suite.commands & {*task.body.tests}
    baseline = build_suite_run({command: stored[command].to_command_result() for command in ranked})
    excused = find_race_excuses(baseline, suite.settings)
    suite = suite.without_commands(skipped)
    os.makedirs(space.get_run_path(task.id), exist_ok=True)
    work_paths = read_allowed_and_denied_globs(space.refresh_view(), task)
    logs = space.get_run_path(task.id, origin.name)
    tested = await suite.test_work_on_base(base, commit, work_paths, logs)
    await require_runnable_tests(suite, base, tested)
    test_runs = []
    for test_run in tested.test_runs:
        before = stored.get(test_run.command)
        recorded = baselines.mark_failed_if_invalid(before, test_run)
        if test_run.command in ranked and not tested.suite.setup_error:
            result = tested.suite.commands[test_run.command]
            recorded = baselines.mark_passed_if_excused(before, recorded, result, excused)
        test_runs.append(recorded)
    return tested, CheckRuns(tuple(test_runs), notes, excused)


def record_judgement(
    space: LocalSpace,
    candidate: str,
    judgement: Judgement,
    build_key: Callable[[int], str | None],
    by: Agent = recording.CHECKER,
) -> list[Written]:
    """Record the verdict and the checks of a `candidate` that was published without them.

    The checks of the commands come last, because a resumed race judges a candidate that lacks one.
    """
    record_verdict(space, candidate, judgement.verdict)
    if mutation := judgement.gate.mutation:
        recording.record_extra_check(
            space, candidate, MUTATED_TESTS, mutation.test_run, mutation.fooled_tests
        )
    return record_checks(space, candidate, judgement, build_key, by)


def record_checks(
    space: LocalSpace,
    candidate: str,
    judgement: Judgement,
    build_key: Callable[[int], str | None],
    by: Agent = recording.CHECKER,
) -> list[Written]:
    """Record a check for each test run. `build_key` returns the idempotency key for its number."""
    visible_count = len(judgement.visible.test_runs)
    written = []
    for number, test_run in enumerate(judgement.test_runs, 1):
        is_hidden = number > visible_count
        notes = (judgement.hidden if is_hidden else judgement.visible).baseline_notes
        label = f"{HIDDEN_TEST_LABEL} {number - visible_count}" if is_hidden else None
        written.append(
            recording.record_check(
                space, notes, candidate, test_run, by=by, key=build_key(number), hidden_label=label
            )
        )
    return written
