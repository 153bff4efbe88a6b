"""The result of a race, and its summary, which usually fits on one screen.

The summary starts with the deciding factor, followed by one line per candidate and the next
command. It does not repeat the output of tests and agents, which `waggle show NAME` has.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence

import msgspec

from waggle.agents.races.race import Failure
from waggle.agents.records.agent_questions import ANSWER_NOTE_PREFIX, QUESTION_NOTE_PREFIX
from waggle.base.actions import format_lines
from waggle.base.utils.model import Model
from waggle.base.utils.text import (
    format_count,
    format_dollars,
    format_test_names,
    format_truncated_list,
    join_sentences,
    sanitize_line,
    shorten_id,
)
from waggle.core.events import RunStatus, format_run_status
from waggle.core.votes.doubts import Doubt, describe_doubt
from waggle.core.votes.finding_text import format_choices, list_choices
from waggle.core.votes.findings import RankingFinding
from waggle.core.votes.outcome import Status
from waggle.core.votes.stored_reasons import explain_caveat, explain_reason
from waggle.core.votes.verdicts import format_proof_label
from waggle.core.votes.warning_list import list_warnings
from waggle.core.winners.answer_shapes import TaskAnswers
from waggle.interfaces.commands.output.answer_text import (
    SUMMARY,
    format_answers,
    format_next_step,
    format_text,
    format_untrusted_devices,
)
from waggle.interfaces.commands.output.briefing_lines import format_briefing
from waggle.interfaces.commands.output.verdict_text import (
    format_evidence,
    format_idle_files,
    format_label,
    format_reason,
)
from waggle.interfaces.commands.results.output import (
    CandidateShape,
    Choice,
    format_denied_hosts,
    format_headline,
    format_reverted_files,
    format_sensitive_files,
)
from waggle.interfaces.commands.results.question import QuestionShape, format_questions
from waggle.testrunner.comparison.cross_tests import DistinguishingTest

COLUMNS = 80
MAX_RANKS_SHOWN = 5
NOTE_CHARS_MAX = 1000
"""Limits the agent's output that a run's note quotes. An agent's question is never shortened."""
OUTPUT_LINES_SHOWN = 6
"""How many lines of the best candidate's test output are shown if no candidate passes."""


class RunShape(Model, frozen=True, kw_only=True):
    """The outcome of one run."""

    slot: int
    """The number of the run among its device's runs of the task."""
    agent: str
    """The name of the agent."""
    status: RunStatus
    """The status of the run."""
    duration_ms: int
    """How long the agent ran, in milliseconds."""
    candidate: str | None
    """The id of the candidate that the run published, if any."""
    note: str
    """An explanation of how the run ended, for people."""
    until: str | None
    """When a paused agent can resume, if its client reports that."""
    tokens: int | None
    """The tokens that were used, or None if they were not reported."""
    cost_microusd: int | None
    """The cost in millionths of a dollar, or None if it was not reported."""
    model: str | None
    """The model that did the work, if it is known."""


class RaceResult(Model, frozen=True, kw_only=True):
    """The outcome of a race: the ranking, the runs and any changes to the repository."""

    task: str
    """The id of the task."""
    status: Status
    """How far the choice of a winner has come."""
    winner: CandidateShape | None
    """The leading candidate, or None if there is none."""
    rivals: list[CandidateShape]
    """The other candidates, in the order of the ranking."""
    why: list[str]
    """The reasons for the order, one for each rank that has one."""
    runs: list[RunShape]
    """The outcome of each agent's run."""
    failures: list[Failure]
    """The failed tests, with the end of their output."""
    touched: list[str]
    """What has changed in your repository itself during the race."""
    unfinished: list[str]
    """Errors that kept runs from finishing. `waggle race --resume` retries them."""
    kept: dict[str, str]
    """The run directories that were kept, with the reason."""
    equals: int
    """The number of distinct candidates that are tied with the winner on the tests."""
    questions: list[QuestionShape]
    """The questions that were asked to break the tie, with their answers."""
    choice: Choice
    """The whole ranking."""
    passed: bool
    """Whether every run finished, at least one test ran, and the winner passed all tests."""
    landed: str | None = None
    """The commit with which the winner landed, if landing was requested."""
    not_landed: str | None = None
    """Why it did not land, in whole sentences."""
    tied: bool = False
    """Whether the tests leave the winner tied with another candidate, so its rank means little."""
    brought: list[DistinguishingTest] = msgspec.field(default_factory=list)
    """Tests added by candidates that separate the tied ones."""
    untested: list[str] = msgspec.field(default_factory=list)
    """Descriptions of the parts of the project that no test covers."""
    changes: dict[str, str] = msgspec.field(default_factory=dict)
    """A description of the size of each candidate's change."""
    pending_slow_tests: tuple[str, ...] = ()
    """The project's slow test commands, unless the winner has passed them in order to land."""
    missing_ci_steps: Doubt | None = None
    """The steps of the project's CI that the tests leave out, and `[skipped]` does not name."""
    finding: RankingFinding = RankingFinding()
    """Whether the candidates agree, one is better, or they disagree, with the evidence."""
    answers: TaskAnswers | None = None
    """The texts and the votes on them, if the task asks for an answer."""


def format_race(result: RaceResult) -> Iterator[str]:
    """Yield the lines of a race's summary."""
    yield ""
    if result.answers:
        yield from format_answers(result.answers)
    elif result.choice.places:
        yield from format_headline(result.choice, brief=True)
        yield from _format_ranks(result)
        yield from format_untrusted_devices(result.choice.untrusted)
    else:
        yield "The race produced no candidates, so there is nothing to rank or apply."
    yield from _format_incomplete_runs(result)
    if result.questions:
        yield from format_lines(format_questions(result.task, result.questions))
    if result.missing_ci_steps and result.choice.places:
        yield describe_doubt(result.missing_ci_steps)
    for part in result.untested:
        yield f"No test covers {sanitize_line(part)}, so review any changes there yourself."
    if result.touched:
        yield (
            "Your own repository changed during the race. No sandbox kept the agents from writing "
            "to it, so check these changes unless you made them:"
        )
        yield from (f"  {line}" for line in result.touched)
    for directory, reason in result.kept.items():
        yield (
            f"waggle kept the working directory {sanitize_line(directory, 1000)}, because {reason}."
        )
    for line in result.unfinished:
        yield f"Part of the race is unfinished: {line}"
    if result.unfinished:
        resume = f"waggle race --resume --task {shorten_id(result.task)}"
        yield f"To try the unfinished part again, run `{resume}`."
    yield ""
    yield from _format_next_steps(result)


def _format_ranks(result: RaceResult) -> Iterator[str]:
    choice, runs = result.choice, {run.candidate: run for run in result.runs if run.candidate}
    shown = choice.places[:MAX_RANKS_SHOWN]
    names = [sanitize_line(place.candidate.author or "", 40) for place in shown]
    name_width = max(map(len, names), default=0)
    failure_by_agent = {failure.agent: failure for failure in result.failures}
    failures = {name: failure_by_agent.get(run.agent) for name, run in runs.items()}
    for place, name in zip(shown, names, strict=True):
        candidate, run = place.candidate, runs.get(place.candidate.id)
        is_approved = candidate.decision == "approved"
        label = format_label(candidate.verdict, by_person=is_approved) if candidate.verdict else ""
        details = [
            label,
            candidate.tested,
            result.changes.get(candidate.id, ""),
            *_format_duration_and_cost(run),
        ]
        yield _join_details(
            f"  {place.rank}  {name:<{name_width}}  {shorten_id(candidate.id)}  ", details
        )
        text = format_text(candidate.id, choice.texts.get(candidate.id, ""), SUMMARY.other_lines)
        yield from (f"   {line}" for line in text)
        failed = failures.get(candidate.id)
        evidence: list[str] = []
        if failed and failed.failing:
            yield from _format_failing_tests(candidate, failed.failing)
        else:
            evidence = [*_summarize_evidence(candidate, is_leader=place.rank == 1)]
            yield from (f"     {line}" for line in evidence)
        yield from (f"     {line}" for line in format_reverted_files(candidate))
        yield from (f"     {line}" for line in format_denied_hosts(candidate))
        doubts = candidate.verdict.doubts if candidate.verdict else ()
        for flag in list_warnings(None, candidate.flags, doubts):
            if not any(flag in line for line in evidence):  # it may be the verdict's reason
                yield f"     warning: {flag}"
        if place.rank == 1:
            yield from (f"     {line}" for line in _format_leader_notes(choice, candidate))
    if len(choice.places) > MAX_RANKS_SHOWN:
        yield (
            f"     and {len(choice.places) - MAX_RANKS_SHOWN} more. To see all candidates, run "
            "`waggle choose`."
        )
    best_failure = failures.get(shown[0].candidate.id) if shown else None
    if best_failure and result.winner is None:
        lines = best_failure.output.splitlines()[-OUTPUT_LINES_SHOWN:]
        yield (
            f"With {best_failure.agent}'s change, the output of "
            f"`{sanitize_line(best_failure.command, 60)}` ends with:"
        )
        yield from (f"    {sanitize_line(line)}" for line in lines)
        if best_failure.lacks:
            yield f"  {sanitize_line(best_failure.lacks, 1000)}"


def _format_leader_notes(choice: Choice, leader: CandidateShape) -> Iterator[str]:
    """Yield the warnings and the review that only the first candidate gets."""
    if verdict := leader.verdict:
        if any(path not in " ".join(leader.flags) for path in verdict.stray_files):
            strays = format_truncated_list(verdict.stray_files, 5, 60)
            yield f"stray files, which look like leftovers: {strays}"
        yield from format_idle_files(verdict)
        for caveat in map(explain_caveat, verdict.caveats):
            yield f"caveat: {sanitize_line(caveat, len(caveat))}"
    yield from format_sensitive_files(choice.obeyed)
    if leader.briefing.review:  # Otherwise the report may be just a command's log.
        yield from format_briefing(leader.briefing, brief=True)


def _format_failing_tests(candidate: CandidateShape, failing: Sequence[str]) -> Iterator[str]:
    """Yield the base's `failing` tests, and then the failures that only the verdict found."""
    verdict = candidate.verdict
    is_unfixed = verdict is not None and candidate.tests["ran"] and not candidate.tests["breaks"]
    count = max(len(failing), candidate.tests["failed"])  # a runner may name only some
    verb = "fails" if count == 1 else "fail"
    if is_unfixed:
        verb = f"still {verb}"
    names = format_test_names(failing[:2], 2, 60)
    if unnamed := count - len(failing[:2]):
        names += f" and {unnamed} more"
    yield f"     {format_count(count, 'test')} {verb}: {names}"
    others = [test for test in verdict.failing_tests if test not in failing] if verdict else []
    if others and candidate.tests["failed"] == len(failing):
        yield f"     also fails {format_test_names(others, 1, 60)}"


def _join_details(prefix: str, details: list[str]) -> str:
    """Join `details` after `prefix`, dropping any beyond the first two that do not fit."""
    included = [detail for detail in details if detail]
    while len(included) > 2 and len(prefix + ", ".join(included)) > COLUMNS:
        included.pop()
    return prefix + ", ".join(included)


def _summarize_evidence(candidate: CandidateShape, *, is_leader: bool) -> list[str]:
    """Return the evidence for the leader, and for a candidate that was not accepted."""
    verdict = candidate.verdict
    if verdict is None or (verdict.is_accepted and not is_leader):
        return []
    if verdict.kind == "verified" and verdict.proving_tests and not verdict.added_packages:
        return [f"{format_proof_label(verdict)}: {format_test_names(verdict.proving_tests, 1, 50)}"]
    reason, verdict = format_reason(verdict), msgspec.structs.replace(verdict, caveats=())
    evidence = [reason, *format_evidence(verdict, brief=True, reason=reason)]
    return list(filter(None, evidence))


def _format_duration_and_cost(run: RunShape | None) -> Iterator[str]:
    if run is None:
        return
    yield f"{run.duration_ms / 1000:.0f} s"
    if run.cost_microusd:
        yield format_dollars(run.cost_microusd)


def _format_incomplete_runs(result: RaceResult) -> Iterator[str]:
    """Yield a line for each run that did not finish with a candidate."""
    for run in result.runs:
        if run.candidate is None or run.status != "done":
            until = f" until {run.until}" if run.until else ""
            lines = run.note.strip().splitlines() or [""]
            note_lines = lines if run.status == "held" else lines[-1:]  # It includes the remedy.
            text = explain_reason(" ".join(note_lines))
            is_question = any(
                line.startswith((QUESTION_NOTE_PREFIX, ANSWER_NOTE_PREFIX)) for line in note_lines
            )
            chars_max = len(text) if is_question else NOTE_CHARS_MAX
            suffix = f": {sanitize_line(text, chars_max)}" if text else ""
            status = format_run_status(run.status, wants_answer=bool(result.answers))
            yield f"  -  {sanitize_line(run.agent, 40)}  {status}{until}{suffix}"


def _format_next_steps(result: RaceResult) -> Iterator[str]:
    """Yield the next commands, with ids in case another race starts in the meantime."""
    task = shorten_id(result.task)
    paused = [run.agent for run in result.runs if run.status == "paused"]
    is_decided = result.answers is not None and result.answers.chosen is not None
    if paused and not is_decided:
        yield (
            f"To let {', '.join(paused)} continue once the cause of the pause is gone, run `waggle "
            f"race --resume --task {task}`."
        )
    if result.winner is None and not result.rivals:
        yield f"To see what the agents reported, run `waggle show {task}`."
        return
    if result.answers:
        yield from format_next_step(result.answers)
        return
    if result.winner is None:
        yield from _format_steps_without_winner(task, result.choice.rivals[0])
        return
    if result.landed:
        yield f"The winning change has landed on your branch as commit {result.landed[:12]}."
        return
    if result.not_landed:
        text = join_sentences("waggle did not land the change that ranks first.", result.not_landed)
        yield from (sanitize_line(line, len(line)) for line in text.split("\n"))
    elif result.pending_slow_tests:
        commands = format_truncated_list(result.pending_slow_tests, 2, 50)
        yield f"The slow tests have not run on the winning change: {commands}"
        yield (
            "To run them, and land the change if they pass, run `waggle race --resume --task "
            f"{task} --land`."
        )
    yield from _format_winner_steps(result, shorten_id(result.winner.id))


def _format_steps_without_winner(task: str, best: CandidateShape) -> Iterator[str]:
    name = shorten_id(best.id)
    if best.verdict and best.verdict.awaits_review:
        yield f"To review the best candidate and its changes to tests, run `waggle show {name}`."
        yield f"To copy it into your working tree, run `waggle apply {name}`."
        return
    yield f"To see the best candidate's changes, run `waggle diff {name}`."
    strays = best.verdict.stray_files if best.verdict else ()
    if reverted := [path for path in best.taken_back if path not in strays]:
        path = sanitize_line(shlex.quote(reverted[0]), 80)
        allow = f"waggle task edit {task} --work {path}"
        yield (
            f"The tests ran without its change to {path}. If the task needs that change, allow it "
            f"with `{allow}`, and then test again with `waggle check {name}`."
        )


def _format_winner_steps(result: RaceResult, winner: str) -> Iterator[str]:
    """Yield commands that name candidates. A task's id would mean whichever leads by then."""
    if result.winner and result.winner.commit is None:
        yield f"To read the winner, run `waggle diff {winner}`."
        return
    if choices := list_choices(result.finding):
        names = " ".join(map(shorten_id, choices))
        yield f"To compare the changes that disagree, run `waggle diff {names}`."
        yield from format_choices(result.finding, queued=False)
        return
    yield from format_choices(result.finding, queued=False)  # for an outdated test
    if (
        result.tied
        and result.finding.kind != "agree"
        and not any(asked.answer for asked in result.questions)
    ):
        names = " ".join(shorten_id(place.candidate.id) for place in result.choice.places[:2])
        yield f"To compare the two best changes, run `waggle diff {names}`."
    yield f"To see the winner's changes, run `waggle diff {winner}`."
    yield f"To copy them into your working tree, run `waggle apply {winner}`."
