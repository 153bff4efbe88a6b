"""Differential testing: make the same calls on every candidate, each in its own sandbox."""

from __future__ import annotations

import asyncio
import os
import tempfile
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from itertools import groupby

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.files import read_first_bytes
from waggle.base.utils.text import format_count
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes import candidates, tiebreak
from waggle.core.votes.tiebreak import Question, Value, find_best_question
from waggle.isolation.worktree import run_dirs
from waggle.isolation.worktree.commits import SUBMODULE, list_file_changes
from waggle.testrunner.changes import checkout
from waggle.testrunner.comparison.call_sources import collect_sources
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.calls import (
    NO_VALUE,
    Language,
    ProbeOutput,
    TestCall,
    parse_call,
    parse_probe_output,
)
from waggle.testrunner.runs import runner, shared_ports
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.suites import baselines, recording

LANGUAGES = {
    ecosystem.probe_language.name: ecosystem.probe_language
    for ecosystem in ECOSYSTEMS
    if ecosystem.probe_language
}
PROBE_TIMEOUT_S = 120.0
"""Time limit for probing one candidate with one probe program."""
ROUNDS_MAX = 40
"""Maximum number of probe runs. A call that kills the probe or does not compile forces a restart.
"""
READ_BYTES_MAX = 32 << 20
WARM_UP_FILES_MIN = 500
"""A project with fewer files loads quickly without a cache."""
MTIME_RESOLUTION_S = 1.0


class OpenQuestion(Struct, frozen=True):
    """An unanswered tie-break question and the call that it is about."""

    question: Question
    call: TestCall


class CallComparison(Struct, frozen=True):
    """The values that several candidates return for the same calls."""

    calls: Sequence[TestCall]
    values: Mapping[str, Mapping[int, str]]
    """Return values by candidate, then by call index."""

    def find_most_divisive_call(self, candidate_ids: Iterable[str]) -> OpenQuestion | None:
        """Return the call on which these candidates differ most, or None if they all agree."""
        compared = [candidate for candidate in candidate_ids if candidate in self.values]
        best = find_best_question(
            (
                str(index),
                {
                    candidate: self.values[candidate][index]
                    for candidate in compared
                    if self.values[candidate].get(index)
                },
            )
            for index in range(len(self.calls))
        )
        if best is None:
            return None
        call = self.calls[int(best.call)]
        return OpenQuestion(Question(str(call), best.sides), call)

    def find_differing_calls(self) -> dict[int, TestCall]:
        """Return the calls for which the candidates return different values."""
        value_sets = (
            {by_index[index] for by_index in self.values.values() if by_index.get(index)}
            for index in range(len(self.calls))
        )
        return {
            index: self.calls[index] for index, values in enumerate(value_sets) if len(values) > 1
        }

    def drop_nondeterministic(
        self, repeated: Iterable[int], second_run: Mapping[str, ProbeOutput]
    ) -> CallComparison:
        """Return a copy without the values that changed in `second_run`, such as timestamps."""
        stable = {
            candidate: {
                index: value
                for index, value in values.items()
                if index not in repeated or second_run[candidate].values.get(index) == value
            }
            for candidate, values in self.values.items()
        }
        return CallComparison(self.calls, stable)


async def run_calls_on_all_candidates(
    env: TestEnvironment,
    space: LocalSpace,
    task: Task,
    commits_by_candidate: Mapping[str, str],
    directory: str,
    report_progress: Callable[[str], None],
) -> CallComparison:
    """Make the same calls on every candidate and return their values.

    Raise `not_found`, with the reason, if no call distinguishes the candidates.
    """
    base, count = task.body.base or "", len(commits_by_candidate)
    report_progress(
        f"{count} candidates are tied. Searching the tests for inputs on which they may behave "
        "differently."
    )
    reported = [
        name
        for run in baselines.load_baseline(space, task.id).values()
        for name in (run.results.outcomes if run.results else ())
    ]
    calls = await asyncio.to_thread(
        _find_calls, env.repository, base, list(commits_by_candidate.values()), reported
    )
    logs = space.get_run_path(task.id)
    os.makedirs(logs, exist_ok=True)
    env = await _warm_up_base(env, base, calls, task.body.tests, f"{directory}-base", logs)
    slots = asyncio.Semaphore(os.cpu_count() or 1)

    async def probe_all(numbered_calls: Mapping[int, TestCall]) -> dict[str, ProbeOutput]:
        async def probe_one(number: int, candidate: str, commit: str) -> ProbeOutput:
            async with slots:
                inputs = format_count(len(numbered_calls), "input")
                report_progress(
                    f"Calling the changed code of candidate {number} of {count} with {inputs}."
                )
                probe_dir = f"{directory}-{candidate[:12]}"
                return await run_calls_on_candidate(
                    env, commit, numbered_calls, task.body.tests, probe_dir, logs
                )

        numbered = enumerate(commits_by_candidate.items(), 1)
        gathered = await asyncio.gather(*(probe_one(number, *item) for number, item in numbered))
        return dict(zip(commits_by_candidate, gathered, strict=True))

    outputs = await probe_all(dict(enumerate(calls)))
    if not any(item.started for item in outputs.values()):
        reason = next((item.error for item in outputs.values() if item.error), f"see {logs}")
        raise _build_no_question_error(f"their changed functions could not be called ({reason})")
    comparison = CallComparison(
        calls, {candidate: item.values for candidate, item in outputs.items()}
    )
    if differing := comparison.find_differing_calls():
        comparison = comparison.drop_nondeterministic(differing, await probe_all(differing))
    if comparison.find_most_divisive_call(commits_by_candidate) is None:
        exception_note = ", apart from values that change from run to run" if differing else ""
        raise _build_no_question_error(
            f"they returned the same values for all {len(calls)} inputs that waggle "
            f"tried{exception_note}"
        )
    return comparison


def _build_no_question_error(reason: str) -> WaggleError:
    return WaggleError(
        "not_found",
        "waggle found no input on which the tied candidates behave differently, so it has no "
        f"question that would break the tie. That is because {reason}",
        "To compare two of them yourself, run `waggle diff ONE OTHER`. To pick one, run `waggle "
        "approve ID`.",
    )


def _find_calls(
    repository: Repository, base: str, commits: Sequence[str], reported: Sequence[str]
) -> list[TestCall]:
    """Return the calls to compare `commits` on, or raise `not_found` if none reaches their changes.

    `reported` are the names of the tests that ran on `base`.
    """
    files = {
        path: file.blob
        for path, file in checkout.read_present_entries(repository, base).items()
        if file.mode != SUBMODULE
    }
    changes = {
        (change.path, change.blob)
        for commit in commits
        for change in list_file_changes(repository, base, commit)
        if change.is_regular_file
    }
    searched = [
        (language, sources)
        for language in LANGUAGES.values()
        if (sources := collect_sources(repository, language, files, sorted(changes), reported))
    ]
    if not searched:
        *titles, last = (item.title for item in LANGUAGES.values())
        raise _build_no_question_error(
            f"it can call only {', '.join(titles)} or {last} code, and they change no such files"
        )
    calls = [call for language, sources in searched for call in language.find_calls(sources)]
    if not calls:
        count = len({path for _, sources in searched for path, _ in sources.tests})
        raise _build_no_question_error(
            "it takes its inputs from tests that call the changed code with literal arguments, "
            f"and there is no such call in the {format_count(count, 'test file')} that it searched"
        )
    return calls


async def _warm_up_base(
    env: TestEnvironment,
    base: str,
    calls: Sequence[TestCall],
    commands: Sequence[str],
    directory: str,
    logs: str,
) -> TestEnvironment:
    """Return `env` with a checkout of `base` that has loaded the code of `calls`, if it is large.

    The candidates are layered over it and reuse what the interpreter cached, which is most of the
    cost of loading. No candidate's code can write to it.
    """
    if _can_layer(calls) and await asyncio.to_thread(
        runner.is_worth_layering, env, base, WARM_UP_FILES_MIN
    ):
        tree = await runner.check_out_commit(env, directory, base)
        env = replace(env, shared_checkout=tree)
        one_per_location = dict(enumerate({call.location: call for call in calls}.values()))
        await _run_calls_in_worktree(env, tree, one_per_location, commands, logs)
        # A cache may identify a source file by its size and the second in which it was written.
        await asyncio.sleep(MTIME_RESOLUTION_S)
    return env


def _can_layer(calls: Iterable[TestCall]) -> bool:
    """Return whether the probes of `calls` can be written without the complete checkout."""
    return not any(LANGUAGES[call.language].compiled_suffix for call in calls)


# --- probing one candidate ---------------------------------------------------------------------


async def run_calls_on_candidate(
    env: TestEnvironment,
    commit: str,
    calls: Mapping[int, TestCall],
    commands: Sequence[str],
    directory: str,
    logs: str,
) -> ProbeOutput:
    """Run `calls` on `commit` and return their values by call index."""
    lower = env.shared_checkout if _can_layer(calls.values()) else None
    worktree = await runner.check_out_commit(env, directory, commit, lower)
    try:
        return await _run_calls_in_worktree(env, worktree, calls, commands, logs)
    finally:
        await asyncio.to_thread(run_dirs.remove_run_dir, directory)


async def _run_calls_in_worktree(
    env: TestEnvironment,
    worktree: run_dirs.Worktree,
    calls: Mapping[int, TestCall],
    commands: Sequence[str],
    logs: str,
) -> ProbeOutput:
    log = os.path.join(logs, f"{os.path.basename(worktree.run_dir)}.log")

    async def run_probe(command: str, limit_s: float) -> str:
        command = await runner.prepare_test_command(env, worktree, command)
        async with shared_ports.take_turn(env.sandbox):
            await runner.run_in_sandbox(env, worktree, command, log, limit_s)
        return read_first_bytes(log, READ_BYTES_MAX).decode(errors="replace")

    values: dict[int, str] = {}
    started, error = False, ""
    for language, program_calls in _group_by_program(calls):
        output = await run_probe_program(
            run_probe, worktree.tree, language, program_calls, commands
        )
        values.update(output.values)
        started, error = started or output.started, error or output.error
    return ProbeOutput(values, started and not error, error)


def _group_by_program(
    calls: Mapping[int, TestCall],
) -> Iterable[tuple[Language, dict[int, TestCall]]]:
    def get_program_key(item: tuple[int, TestCall]) -> tuple[str, str]:
        call = item[1]
        return call.language, call.location if LANGUAGES[call.language].compiled_suffix else ""

    for (name, _), group in groupby(sorted(calls.items(), key=get_program_key), get_program_key):
        yield LANGUAGES[name], dict(group)


async def run_probe_program(
    run: Callable[[str, float], Awaitable[str]],
    checkout_dir: str,
    language: Language,
    calls: Mapping[int, TestCall],
    commands: Sequence[str],
) -> ProbeOutput:
    """Rerun the probe until every call has a value, skipping calls that crash or do not compile."""
    clock = asyncio.get_running_loop().time
    deadline = clock() + PROBE_TIMEOUT_S
    marker = os.path.basename(
        tempfile.mkdtemp(prefix="waggle", dir=checkout_dir)
    )  # random, so unforgeable
    values: dict[int, str] = {}
    started = False
    for _ in range(ROUNDS_MAX):
        pending = {number: call for number, call in calls.items() if number not in values}
        if not pending or clock() >= deadline:
            break
        command = language.write_probe(checkout_dir, pending, marker, commands)
        output = await run(command, deadline - clock())
        parsed = parse_probe_output(output, marker)
        if parsed.error:
            return parsed
        started |= parsed.started
        values.update(parsed.values)
        order = list(pending)
        uncompilable = [
            order[index]
            for index in language.find_uncompilable_calls(marker, output)
            if index < len(order)
        ]
        values.update(dict.fromkeys(uncompilable, ""))
        if not uncompilable:
            unanswered = next((number for number in order if number not in values), None)
            if not parsed.started or clock() >= deadline:
                break
            if unanswered is not None:
                values[unanswered] = NO_VALUE
    return ProbeOutput(values, started)


# --- answered questions become tests -----------------------------------------------------------


async def rerun_answered_questions(
    env: TestEnvironment, space: LocalSpace, task: Task, author: str, directory: str
) -> None:
    """Run previously answered questions on `author`'s newer candidates and record the values."""
    db, logs = space.refresh_view(), space.get_run_path(task.id)
    for candidate, commit in candidates.list_author_commits(db, task.id, author):
        unchecked = tiebreak.list_unevaluated_calls(db, task.id, candidate, space.replica)
        calls = {
            index: call
            for index, serialized in enumerate(unchecked)
            if (call := parse_call(serialized))
        }
        if not calls:
            continue
        output = await run_calls_on_candidate(env, commit, calls, task.body.tests, directory, logs)
        for number, value in output.values.items():
            record_call_value(space, candidate, calls[number], value or NO_VALUE)


def record_call_value(space: LocalSpace, candidate: str, call: TestCall, value: str) -> None:
    space.append(
        Draft(body=Value(candidate=candidate, call=call.serialized, value=value)), recording.CHECKER
    )
