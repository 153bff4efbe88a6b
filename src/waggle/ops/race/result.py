"""How a race ended, and how people are told: on one screen of 80 by 24.

What tells the results apart comes first, then a line for each, then the next command. Outputs of
tests and agents are not repeated: `waggle show NAME` has them.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator

import msgspec

from waggle.agents.race import Failure
from waggle.base.shape import Shape
from waggle.base.words import few, printable, short
from waggle.choice.outcome import Status
from waggle.exam.final_checks import BroughtTest
from waggle.ops.choice.question import QuestionShape, show_questions
from waggle.ops.choice.shapes import (
    CandidateShape,
    Choice,
    named,
    show_obeyed,
    show_taken_back,
)
from waggle.ops.verdict_text import format_evidence, format_label, format_reason
from waggle.state.runs import RunStatus

COLUMNS = 80
PLACES_SHOWN = 5
OUTPUT_SHOWN = 6
"""So many last lines of the nearest result's tests, where none passes."""
BROUGHT_SHOWN = 2


class RunShape(Shape, frozen=True, kw_only=True):
    """How one run ended."""

    slot: int
    agent: str
    status: RunStatus
    duration_ms: int
    candidate: str | None
    note: str
    until: str | None
    """When a paused agent can go on, where its client says so."""
    tokens: int | None
    cost_microusd: int | None
    model: str | None


class RaceResult(Shape, frozen=True, kw_only=True):
    """How a race ended: the choice's fields, the runs, and what happened to the repository."""

    task: str
    status: Status
    winner: CandidateShape | None
    rivals: list[CandidateShape]
    why: list[str]
    runs: list[RunShape]
    failures: list[Failure]
    """Tests that failed, with the end of their output."""
    touched: list[str]
    unfinished: list[str]
    """What kept runs from their end; `waggle race --resume` tries again."""
    kept: dict[str, str]
    """Folders of runs that stay, and why."""
    equals: int
    """How many different results passed their tests as well as the winner."""
    questions: list[QuestionShape]
    """What was asked to tell these apart, with the answers."""
    choice: Choice
    passed: bool
    """Whether every run came to its end and the winner passed every test; one at least ran."""
    landed: str | None = None
    """The commit with which it landed, where that was asked for."""
    not_landed: str | None = None
    """Why it did not."""
    tied: bool = False
    """Whether the tests tell the winner from no other result: who stands first says little then."""
    brought: list[BroughtTest] = msgspec.field(default_factory=list)
    """Tests that results brought along and that tell equal ones apart."""
    untested: list[str] = msgspec.field(default_factory=list)
    """Parts of the project that no test reaches, in words."""
    changes: dict[str, str] = msgspec.field(default_factory=dict)
    """How much each candidate changes, in words."""


def show_race(result: RaceResult) -> Iterator[str]:
    yield ""
    yield _first(result)
    yield from _places(result)
    yield from _without_result(result)
    yield from _telling_apart(result)
    for part in result.untested:
        yield f"no test reaches {printable(part)}"
    for row in result.touched:
        yield f"changed in your repository meanwhile: {row}"
    for folder, why in result.kept.items():
        yield f"{printable(folder, 1000)} stays: {why}"
    for row in result.unfinished:
        yield f"not finished, `waggle race --resume` tries again: {row}"
    yield ""
    yield from _next(result)


def _first(result: RaceResult) -> str:
    """Who leads and why, in a sentence."""
    return printable(result.choice.said, 400) or "no result came of it"


def _places(result: RaceResult) -> Iterator[str]:
    choice, runs = result.choice, {run.candidate: run for run in result.runs if run.candidate}
    shown = choice.places[:PLACES_SHOWN]
    names = named(place.candidate for place in choice.places)
    wide = max((len(names[place.candidate.id]) for place in shown), default=0)
    of_agents = {each.agent: each for each in result.failures}
    failures = {name: of_agents.get(run.agent) for name, run in runs.items()}
    for place in shown:
        one, run = place.candidate, runs.get(place.candidate.id)
        label = format_label(one.verdict) if one.verdict else ""
        facts = [label, one.tested, result.changes.get(one.id, ""), *_took(run)]
        yield _fit_facts(f"  {place.rank}  {names[one.id]:<{wide}}  ", facts)
        failed = failures.get(one.id)
        if failed and failed.failing:
            yield f"     fails {few(failed.failing, 2, 60)}"
        elif evidence := _summarize_evidence(one, leads=place.rank == 1):
            yield printable(f"     {evidence}", COLUMNS)
        yield from (f"     {row}" for row in show_taken_back(one))
        yield from (f"     beware: {printable(flag)}" for flag in one.flags[:2])
        if place.rank == 1:
            yield from (f"     {row}" for row in show_obeyed(choice.obeyed))
    if len(choice.places) > PLACES_SHOWN:
        yield f"     and {len(choice.places) - PLACES_SHOWN} more: `waggle choose`"
    nearest = failures.get(shown[0].candidate.id) if shown else None
    if nearest and result.winner is None:
        rows = nearest.output.splitlines()[-OUTPUT_SHOWN:]
        yield f"{nearest.agent}: {printable(nearest.command, 60)} ends with"
        yield from (f"    {printable(row)}" for row in rows)
        if nearest.lacks:
            yield f"  {printable(nearest.lacks, 1000)}"


def _fit_facts(start: str, facts: list[str]) -> str:
    """Join `facts` after `start`; those after the first two are dropped if the line is full."""
    kept = [fact for fact in facts if fact]
    while len(kept) > 2 and len(start + ", ".join(kept)) > COLUMNS:
        kept.pop()
    return start + ", ".join(kept)


def _summarize_evidence(candidate: CandidateShape, *, leads: bool) -> str:
    """Return one line of evidence for the leader, and for a candidate that was not accepted."""
    verdict = candidate.verdict
    if verdict is None or (verdict.is_accepted and not leads):
        return ""
    if verdict.kind == "verified" and verdict.proving_tests and not verdict.added_packages:
        return f"proven by: {few(verdict.proving_tests, 1, 50)}"
    reason = format_reason(verdict)
    evidence = [reason, *format_evidence(verdict, brief=True, reason=reason)]
    return "; ".join(filter(None, evidence))


def _took(run: RunShape | None) -> Iterator[str]:
    if run is None:
        return
    yield f"{run.duration_ms / 1000:.0f} s"
    if run.cost_microusd:
        yield f"${run.cost_microusd / 1_000_000:.2f}"


def _without_result(result: RaceResult) -> Iterator[str]:
    """The agents that brought nothing, a line each."""
    for run in result.runs:
        if run.candidate is None or run.status != "done":
            until = f" until {run.until}" if run.until else ""
            rows = run.note.strip().splitlines() or [""]
            told = rows if run.status == "held" else rows[-1:]  # that has the way out
            text = " ".join(told)
            is_question = "`waggle answer " in text  # It is shown whole.
            words = f": {printable(text, len(text) if is_question else 400)}" if text else ""
            yield f"  -  {printable(run.agent, 40)}  {run.status}{until}{words}"


def _telling_apart(result: RaceResult) -> Iterator[str]:
    """What there is to tell results apart that the project's tests do not."""
    if result.questions:
        yield from show_questions(result.task, result.questions)
    for one in result.brought[:BROUGHT_SHOWN]:
        sides = f"{few(one.passed, 4, 40)} pass{'es' * (len(one.passed) == 1)}"
        others = f"{few(one.failed, 4, 40)} fail{'s' * (len(one.failed) == 1)}"
        yield f"a test that {printable(one.author, 40)} brought, {printable(one.test, 100)}:"
        yield f"  {sides}, {others}"


def _next(result: RaceResult) -> Iterator[str]:
    """Say what to do now, with ids: by the time it is read another race may be the newest."""
    task = short(result.task)
    paused = [run.agent for run in result.runs if run.status == "paused"]
    if paused:
        them = ", ".join(paused)
        yield f"{them} can go on: `waggle race --resume --task {task}` sends them back to work"
    if result.winner is None and not result.rivals:
        yield f"next: `waggle show {task}` tells what the agents said"
        return
    if result.winner is None:
        nearest = result.choice.rivals[0]
        name = short(nearest.id)
        if nearest.verdict and nearest.verdict.awaits_review:
            yield f"next: `waggle show {name}` shows the tests that it changes,"
            yield f"      `waggle apply {name}` puts it into your files"
            return
        yield f"next: `waggle diff {name}` shows the nearest one's change"
        if nearest.taken_back:
            path = printable(shlex.quote(nearest.taken_back[0]), 80)
            allow = f"waggle task edit {task} --work {path}"
            yield f"if {path} was to be changed: `{allow}`, then `waggle check {name}`"
        return
    if result.landed:
        yield f"it landed on your branch as {result.landed[:12]}"
        return
    if result.not_landed:
        yield f"nothing landed: {printable(result.not_landed, 400)}"
    if result.tied and not any(one.answer for one in result.questions):
        first, other = result.choice.places[0].candidate, result.choice.places[1].candidate
        yield f"compare them: `waggle diff {short(first.id)} {short(other.id)}`"
    yield f"next: `waggle diff {task}` shows the first one's change,"
    yield f"      `waggle apply {task}` puts it into your files"
