"""Shapes of candidates and choices, and the words that people get for them."""

from __future__ import annotations

import glob
import os
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Literal

import msgspec

from waggle.base.process import digest_of, last_lines
from waggle.base.shape import Shape
from waggle.base.words import few, printable, quoted, short, when
from waggle.choice.ballot import Standing
from waggle.choice.checks import failing
from waggle.choice.outcome import Status
from waggle.choice.records import STRANGERS
from waggle.choice.rules import (
    DEFAULT,
    approvals,
    effective_voters,
    in_units,
    rejections,
    tested,
)
from waggle.choice.verdicts import Verdict
from waggle.ops.call import Call
from waggle.ops.verdict_text import format_verdict_lines
from waggle.worktree.change import Obeyed

PATHS_SHOWN = 5
SAID_MAX = 200
"""So many bytes of others' words are shown, in quotes: they are not waggle's."""


class CandidateShape(Shape, frozen=True, kw_only=True):
    """A candidate as results carry it."""

    id: str
    author: str | None
    commit: str | None
    size: int
    confidence: int | None
    checks: dict[str, int]
    """The task's own tests, as commands."""
    tests: dict[str, int]
    """Single tests, where the runner tells of them."""
    tested: str = ""
    """What tests said of it, in words."""
    breaks_edited: int
    """How many single tests it breaks in files of tests that it edits itself."""
    taken_back: tuple[str, ...]
    """What it changed and its tests ran without, tests excepted."""
    edited_tests: tuple[str, ...]
    """Tests that it edited; the base's ran."""
    answers: dict[str, int]
    """How many answers to questions it agrees with, and how many not."""
    votes: dict[str, int | str]
    flags: tuple[str, ...]
    summary: str | None
    at: str
    verdict: Verdict | None = None
    """Whether it does its task, with the evidence; None if no trusted device has judged it."""
    decision: Literal["approved", "rejected"] | None = None
    """The operator's decision on it."""


def candidate_shape(standing: Standing, *, blind: bool = False) -> CandidateShape:
    """A candidate's shape; a blind one shows neither author nor votes nor claims."""
    votes: dict[str, int | str] = {
        "up": approvals(standing),
        "down": rejections(standing),
        "voters": standing.n_votes,
        "effective": in_units(effective_voters(standing)),
    }
    flags = standing.flags
    if standing.voice.key == STRANGERS:  # else they are waggle's own words
        flags = tuple(f"says of itself {quoted(flag, SAID_MAX)}" for flag in flags)
    verdict = standing.verdict
    if blind and verdict is not None:
        verdict = msgspec.structs.replace(verdict, approved_by="")  # That is a vote.
    return CandidateShape(
        id=standing.id,
        author=None if blind else standing.name,
        commit=standing.commit,
        size=standing.size,
        confidence=None if blind else standing.confidence,
        checks={
            "passed": standing.exams.passed,
            "failed": standing.exams.failed,
            "flaky": standing.exams.flaky,
        },
        tests={
            "ran": standing.exams.tests,
            "failed": standing.exams.fails,
            "mends": standing.exams.mends,
            "breaks": standing.exams.breaks,
        },
        tested=tested(standing),
        breaks_edited=standing.exams.breaks_edited,
        taken_back=standing.exams.taken_back,
        edited_tests=standing.exams.edited_tests,
        answers={"right": standing.exams.right, "wrong": standing.exams.wrong},
        votes={} if blind else votes,
        flags=(*flags, tested(standing)) if standing.exams.void else flags,
        summary=None if blind else standing.summary,
        at=when(standing.at),
        verdict=verdict,
        decision=None if blind else find_decision(standing),
    )


def find_decision(standing: Standing) -> Literal["approved", "rejected"] | None:
    """Return the operator's decision on a candidate, if there is one."""
    if standing.rejected is not None:
        return "rejected"
    return "approved" if standing.ruled > 0 else None


def show_verdict(candidate: CandidateShape, *, brief: bool = True) -> Iterator[str]:
    """Yield the verdict of `candidate` and its evidence, in full unless `brief`."""
    approved = candidate.decision == "approved"
    lines = format_verdict_lines(candidate.verdict, accepted=approved, brief=brief)
    for number, line in enumerate(lines):
        is_overruled = number == 0 and candidate.decision == "rejected"
        yield f"rejected by the operator; it was {line}" if is_overruled else line


class PlaceShape(Shape, frozen=True, kw_only=True):
    """A place in an order: which candidate, what put it before the next, and how."""

    rank: int
    candidate: CandidateShape
    by: str
    why: str


class Choice(Shape, frozen=True, kw_only=True):
    """The choice for a task."""

    task: str
    title: str
    status: Status
    rule: str
    what_if: bool
    """Another rule than the task's was asked for."""
    winner: CandidateShape | None
    rivals: list[CandidateShape]
    places: list[PlaceShape]
    why: list[str]
    said: str
    """Why the first place is first, in a sentence."""
    disagreed: list[str]
    notes: list[str] = msgspec.field(default_factory=list)
    obeyed: list[Obeyed] = msgspec.field(default_factory=list)
    """What the user's own tools would obey or run of the winner."""


def named(candidates: Iterable[CandidateShape]) -> dict[str, str]:
    """What to call candidates, by id: the agent's name; with the id where that is not enough.

    So the first word of each is what a command takes, in a shell, too.
    """
    names = {one.id: printable(one.author or "(hidden)", 40) for one in candidates}
    count = Counter(names.values())
    return {
        entry: name if count[name] == 1 and _WORD.fullmatch(name) else f"{short(entry)}  {name}"
        for entry, name in names.items()
    }


_WORD = re.compile(r"[\w@%+=:,./-]+")
"""What no shell reads as anything else."""


def show_obeyed(found: Iterable[Obeyed]) -> Iterator[str]:
    """Name the files that the user's own tools obey or run."""
    for one in found:
        yield f"! {printable(one.path)}: {printable(one.why)}"


def show_taken_back(one: CandidateShape) -> Iterator[str]:
    """Name what a candidate changed and its tests ran without."""
    if one.taken_back:
        yield f"! taken back for the tests: {few(one.taken_back, PATHS_SHOWN)}"
    if one.edited_tests and not (one.verdict and one.verdict.edited_tests):
        yield f"! edits tests, the base's ran: {few(one.edited_tests, PATHS_SHOWN)}"


def show_choice(choice: Choice) -> Iterator[str]:
    yield f"task {short(choice.task)}  {printable(choice.title, 60)}  [{choice.status}]"
    if choice.what_if or choice.rule != DEFAULT:
        yield f"rule {choice.rule}{'  (what if)' if choice.what_if else ''}"
    yield printable(choice.said, 300) if choice.places else "no candidate yet"
    names = named(place.candidate for place in choice.places)
    for place in choice.places:
        one = place.candidate
        votes = one.votes
        facts = [one.tested]
        if votes.get("voters"):
            facts.append(f"votes +{votes['up']} -{votes['down']} (worth {votes['effective']})")
        if one.confidence is not None:
            facts.append(f"says {one.confidence} %")
        yield f"{place.rank:3}. {names[one.id]:<20} {', '.join(facts)}"
        yield from (f"       {row}" for row in show_verdict(one))
        for flag in one.flags:
            yield f"       ! {printable(flag)}"
        yield from (f"       {row}" for row in show_taken_back(one))
        if place.rank == 1:
            yield from (f"       {row}" for row in show_obeyed(choice.obeyed))
        if place.why:
            yield f"       {'' if place.by == 'lot' else f'{place.by}: '}{place.why}"
    for row in choice.disagreed:
        yield f"disagreed: {row}"
    yield from choice.notes


# --- failures ------------------------------------------------------------------------------------
# What tests that failed have said: the last lines, and where the whole output lies.


class FailedCheck(Shape, frozen=True, kw_only=True):
    """A test that a candidate failed, as it was run last."""

    candidate: str
    command: str
    exit: int
    failing: list[str]
    """Single tests, where the runner names them."""
    tail: str
    """The end of its output, where it was run on this device."""
    log: str | None
    """The whole output, the same."""


def failures(call: Call, task: str, candidates: Iterable[str]) -> list[FailedCheck]:
    """Tests of a task that these candidates failed when they were run last."""
    folder = call.space.notes(task)
    found = []
    for candidate in candidates:
        rows = failing(call.space.fresh(), candidate)
        logs = glob.glob(os.path.join(glob.escape(folder), f"{candidate[:12]}-*.log"))
        outputs = {digest_of(log): log for log in sorted(logs)}
        for command, status, digest, names in rows:
            log = outputs.get(digest)
            found.append(
                FailedCheck(
                    candidate=candidate,
                    command=command,
                    exit=status,
                    failing=msgspec.json.decode(names, type=list[str]),
                    tail=last_lines(log) if log else "",
                    log=log,
                )
            )
    return found


def show_failures(found: Iterable[FailedCheck], inset: str = "") -> Iterator[str]:
    """The last lines of each, and the path of the whole."""
    for one in found:
        yield f"{inset}failed (exit {one.exit}): {printable(one.command, 100)}"
        rows = one.tail.splitlines() or one.failing
        yield from (f"{inset}  | {printable(row)}" for row in rows)
        if one.log:
            yield f"{inset}  all of it: {one.log}"
