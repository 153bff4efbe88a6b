"""What needs the person: what went wrong, and what waits for a word of theirs.

Nothing of it is stored: a thing is there as long as its condition holds, on every device that knows
of it. What holds up others comes first.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Literal

from waggle.agents.race import is_under_way
from waggle.base.errors import WaggleError
from waggle.base.files import read_note
from waggle.base.shape import Shape
from waggle.base.words import few, short, when_ms
from waggle.choice import candidates, question, rulings, votes
from waggle.choice.outcome import Outcome
from waggle.choice.verdicts import Verdict
from waggle.exam.asking import OpenQuestion
from waggle.ledger import requests
from waggle.log.entry import called
from waggle.ops.call import Call
from waggle.ops.choice import ranking
from waggle.ops.choice.question import ASKED
from waggle.ops.member.agents import present_agents
from waggle.ops.once.effects import effects
from waggle.ops.overview.overview import WINDOW
from waggle.ops.overview.race_questions import list_race_questions
from waggle.ops.work.morning import Morning, WaitingTask, morning
from waggle.state import runs, task_lists
from waggle.state.facts import FACTS, Fact
from waggle.state.fields import result
from waggle.state.registers import Register
from waggle.state.replicas import members as known_members
from waggle.state.tasks import fields_of
from waggle.store.held_drafts import listing

Kind = Literal[
    "failed", "in doubt", "forked", "silent", "review", "question", "tied", "objection", "leads",
    "effect", "fact", "task", "secret", "input",
]  # fmt: skip
WRONG = frozenset[Kind]({"failed", "in doubt", "forked", "silent"})
"""What went wrong; all else waits for a word."""
RESULTS_MAX = 40
"""Of so many tasks with results it is looked how they stand."""
EACH_MAX = 50
"""So many of a kind are named."""


class PossibleAnswer(Shape, frozen=True, kw_only=True):
    """One of several answers, and who gives it."""

    value: str
    by: str


class Need(Shape, frozen=True, kw_only=True):
    """A thing that needs the person."""

    kind: Kind
    of: str
    """What commands take: the id of a task, result or request, a key, a device, an attribute."""
    title: str
    why: str = ""
    task: str | None = None
    asks: str = ""
    """The call of a question."""
    values: tuple[PossibleAnswer, ...] = ()
    """Between which the person decides, by their numbers."""
    seen: str = ""
    """What an answer replaces, where more than one stands."""
    holds_up: int = 0
    """How many tasks wait for it."""
    verdict: Verdict | None = None
    """Of the candidate that `of` names."""


class Needs(Shape, frozen=True, kw_only=True):
    """All that needs the person, what holds up most first."""

    wrong: tuple[Need, ...]
    waits: tuple[Need, ...]


def needs(call: Call, doubts: Iterable[Need] = ()) -> Needs:
    """Look what needs the person; `doubts` are what `in_doubt` found, which may take long."""
    work = morning(call)
    asked = list_race_questions(call)
    listed = {task.task for task in (*asked, *(work.for_you if work else ()))}
    found = [
        *doubts,
        *(
            Need(kind="input", of=task.task, title=task.title, why=task.why, task=task.task)
            for task in asked
        ),
        *_of_work(work),
        *_results(call, listed),
        *_effects(call),
        *_facts(call),
        *_tasks(call),
        *_members(call),
        *_held(call),
    ]
    found.sort(key=lambda one: -one.holds_up)
    return Needs(
        wrong=tuple(one for one in found if one.kind in WRONG),
        waits=tuple(one for one in found if one.kind not in WRONG),
    )


def in_doubt(call: Call) -> tuple[Need, ...]:
    """Effects of which nobody knows whether they happened, as the ledger has them."""
    try:
        found = effects(call).effects
    except WaggleError:  # there is no ledger, or it is out of reach: `waggle effects` says so
        return ()
    return tuple(
        Need(
            kind="in doubt",
            of=one.key,
            title=one.key,
            why=f"{one.by} began it, and nothing shows how it ended. {one.said.strip()[-200:]}",
        )
        for one in found
        if one.state == "in doubt"
    )


def _of_work(work: Morning | None) -> Iterator[Need]:
    if work is None:
        return
    groups: dict[Kind, list[WaitingTask]] = {
        "failed": work.failed[:EACH_MAX],
        "input": work.questions,
        "review": work.for_you,
    }
    for kind, tasks in groups.items():
        for one in tasks:
            yield Need(
                kind=kind,
                of=one.result or one.task,
                title=one.title,
                why=one.why,
                task=one.task,
                holds_up=one.holds_up,
                verdict=one.verdict,
            )


def _results(call: Call, reviewed: set[str]) -> Iterator[Need]:
    """How tasks with results stand that no worker lays on the branch."""
    db = call.space.fresh()
    newest = dict.fromkeys(task for _, task in candidates.newest(db, WINDOW))
    titles = task_lists.open_titles(db, newest)
    of_workers = {one.task for one in runs.worked(db)} | reviewed
    waiting = [
        task
        for task in newest
        if task in titles and task not in of_workers and not is_under_way(call.space, task)
    ]
    ruled = rulings.ruled(db, waiting)
    for task in waiting[:RESULTS_MAX]:
        if result(fields_of(db, task)) is None:
            found = ranking.outcome_of(call.space, task)
            yield from _result(call, titles[task], found, is_ruled=task in ruled)


def _result(call: Call, title: str, found: Outcome, *, is_ruled: bool) -> Iterator[Need]:
    leader, task = found.winner, found.task
    if leader is None:
        nearest = found.places[0].candidate if found.places and not is_ruled else None
        verdict = nearest.verdict if nearest and nearest.rejected is None else None
        if nearest and verdict and verdict.awaits_review:
            why = verdict.reason
            yield Need(
                kind="review", of=nearest.id, title=title, why=why, task=task, verdict=verdict
            )
        elif nearest:
            yield Need(kind="failed", of=task, title=title, why=found.said, task=task)
        return
    if found.equals and not is_ruled:
        asked = _asked(call, title, found)
        yield asked or Need(kind="tied", of=task, title=title, why=found.said, task=task)
        return
    against = () if is_ruled else votes.against(call.space.fresh(), leader.id)
    if against:
        said = [f"{called(who, call.space.replica)}: {why}" for who, why in against if why]
        why = few(said, 2) or f"{len(against)} voted against it"
        yield Need(kind="objection", of=leader.id, title=title, why=why, task=task)
        return
    yield Need(
        kind="leads", of=leader.id, title=title, why=found.said, task=task, verdict=leader.verdict
    )


def _asked(call: Call, title: str, found: Outcome) -> Need | None:
    """The question that was found for results that are equal, while it is open."""
    noted = read_note(call.space.notes(found.task, ASKED), OpenQuestion)
    if noted is None or question.is_answered(
        call.space.fresh(), found.task, noted.call.written, call.space.replica
    ):
        return None
    names = {one.id: one.name for one in found.equals}
    values = tuple(
        PossibleAnswer(
            value=side.value, by=few([names[who] for who in side.candidates if who in names], 4)
        )
        for side in noted.question.sides
    )
    if sum(bool(one.by) for one in values) < 2:
        return None  # it was asked of other results
    why = f"{len(names)} results pass the same tests and differ here. Your answer becomes a test."
    return Need(
        kind="question",
        of=found.task,
        title=title,
        asks=noted.question.call,
        why=why,
        task=found.task,
        values=values,
    )


def _effects(call: Call) -> Iterator[Need]:
    for one in requests.open_ones(call.space):
        if requests.is_allowed(call.space, one.id) is None:
            words = " ".join((one.asked.offer, *one.asked.values))
            until = f"until {when_ms(one.until_ms)}"
            why = f"{called(one.by, call.space.replica)} asks for {words}, {until}"
            yield Need(kind="effect", of=one.id, title=one.asked.effect, why=why)


def _facts(call: Call) -> Iterator[Need]:
    for one in FACTS.conflicts(call.space.fresh(), EACH_MAX):
        shown = one.shown
        yield Need(
            kind="fact",
            of=shown.entity,
            title=shown.attribute,
            values=tuple(_values(call, one)),
            seen=",".join(head.id[:12] for head in one.heads),
        )


def _values(call: Call, register: Register[Fact]) -> Iterable[PossibleAnswer]:
    for head in register.heads:
        source = f", from {head.source}" if head.source else ""
        by = f"{called(head.writer, call.space.replica)}{source}"
        yield PossibleAnswer(value="(retracted)" if head.value is None else head.value, by=by)


def _tasks(call: Call) -> Iterator[Need]:
    db = call.space.fresh()
    for one in task_lists.listed(db, EACH_MAX, conflicts=True):
        names = few([name for name, field in fields_of(db, one.id).items() if field.conflict], 5)
        why = f"two devices changed its {names}"
        yield Need(kind="task", of=one.id, title=one.body.title, why=why, task=one.id)


def _members(call: Call) -> Iterator[Need]:
    for one in known_members(call.space):
        if one.forked == "open":
            why = "its log has two histories: a copy of its store was in use"
            yield Need(kind="forked", of=one.replica, title=short(one.replica), why=why)
    for agent in present_agents(call):
        if agent.state in {"suspect", "lapsed"} and agent.doing:
            why = f"no sign of life since {agent.seen or agent.since}, amid a task"
            name = called(f"{agent.replica}/{agent.name}", call.space.replica)
            yield Need(kind="silent", of=name, title=name, why=why, task=agent.doing)


def _held(call: Call) -> Iterator[Need]:
    with suppress(WaggleError):  # one that cannot be read is told by `waggle held`
        for one in listing(call.space.objects, call.space.name)[:EACH_MAX]:
            found = [f"{spot.rule} in {spot.place}:{spot.line}" for spot in one.draft.findings]
            yield Need(kind="secret", of=one.id, title=short(one.id), why=few(found, 3))
