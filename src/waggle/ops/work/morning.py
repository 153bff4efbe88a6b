"""What a person wants to know in the morning: what went wrong, what waits, what would land.

From the note of the last look at the branch, so `status` starts no git for it.
"""

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

import msgspec

from waggle.base.shape import Shape
from waggle.base.words import clock, counted, few, printable, short
from waggle.choice.verdicts import Verdict, read_verdicts
from waggle.log.entry import called
from waggle.ops import verdict_text
from waggle.ops.call import Call
from waggle.state import runs
from waggle.state.tasks import some
from waggle.view.trust import believed
from waggle.work import last_look
from waggle.work.last_look import LastLook

DAY_MS = 24 * 3600 * 1000
ROWS_MAX = 3
REVIEWS_MAX = 5
UNPROVEN_MAX = 10
TITLE_CHARS_MAX = 60


class WaitingTask(Shape, frozen=True, kw_only=True):
    """A task that waits: for a person, for other tasks, or to land."""

    task: str
    title: str
    why: str
    result: str | None = None
    holds_up: int = 0
    """How many tasks wait for it."""
    verdict: Verdict | None = None
    """The verdict on `result`."""
    waits_for: tuple[str, ...] = ()
    """The tasks that have to be done or approved first."""


class Resting(Shape, frozen=True, kw_only=True):
    """A client that started nothing for a while."""

    name: str
    why: str
    until: str | None


class Morning(Shape, frozen=True, kw_only=True):
    """How the work on the tasks stands."""

    seen: str
    """When the branch was looked at last."""
    onto: str
    to_land: int
    """How many commits would land: results, and one where some are taken back."""
    tested: bool
    """Whether what would land passed its tests together."""
    stuck: str
    counts: dict[str, int]
    """Tasks by state."""
    failed: list[WaitingTask]
    for_you: list[WaitingTask]
    """Tasks whose results need `approve` or `reject`."""
    resting: list[Resting]
    cost_microusd: int | None
    """Of the last 24 hours, as far as clients tell."""
    results: list[WaitingTask] = msgspec.field(default_factory=list)
    """What would land, in order."""
    verdicts: dict[str, int] = msgspec.field(default_factory=dict)
    """What would land, counted by verdict."""
    already_failing: tuple[str, ...] = ()
    """Tests that fail on the branch and are excused because the target fails them too."""
    held: list[WaitingTask] = msgspec.field(default_factory=list)
    """Finished tasks that are held until those in `waits_for` are approved."""
    questions: list[WaitingTask] = msgspec.field(default_factory=list)
    """Tasks whose agents asked something; `why` is the question."""


def morning(call: Call) -> Morning | None:
    """How the work stands; None where no worker ever ran here."""
    found = last_look.last(call.space.store_dir)
    if found is None or not found.tasks:
        return None
    # Most clones have no workers: there `status` does without what it takes to sum up costs.
    from waggle.state import asks
    from waggle.state.costs import cost

    db, now_ms = call.space.fresh(), call.outside.now_ms()
    titles = {one.id: one.body.title for one in some(db, found.tasks)}
    counts: dict[str, int] = {}
    for one in found.tasks.values():
        counts[one.state] = counts.get(one.state, 0) + 1
    bills = [*runs.bills(db, now_ms - DAY_MS), *asks.bills(db, now_ms - DAY_MS)]
    candidates = [task.result for task in found.tasks.values() if task.result]
    verdicts = read_verdicts(db, candidates, believed(db, call.space.replica))
    tasks = _describe_tasks(found, titles, verdicts)
    by_candidate = {task.result: task for task in tasks}
    results = [by_candidate[candidate] for candidate in found.results if candidate in by_candidate]

    def select(state: str) -> list[WaitingTask]:
        return [task for task in tasks if found.tasks[task.task].state == state]

    return Morning(
        seen=clock(found.at_ms),
        onto=found.onto,
        to_land=len(found.tips),
        tested=found.tested,
        stuck=found.stuck,
        counts=counts,
        failed=select("failed"),
        for_you=select("review"),
        resting=_resting(call, db, now_ms),
        cost_microusd=cost(bills, ()).cost_microusd,
        results=results,
        verdicts=verdict_text.count_labels(task.verdict for task in results),
        already_failing=found.already_failing,
        held=[task for task in select("waiting") if task.result],
        questions=select("needs_input"),
    )


def _describe_tasks(
    found: LastLook, titles: Mapping[str, str], verdicts: Mapping[str, Verdict]
) -> list[WaitingTask]:
    """Describe all tasks, first those that hold up the most others."""
    held_up = Counter(needed for seen in found.tasks.values() for needed in seen.waits_for)
    tasks = [
        WaitingTask(
            task=task,
            title=titles.get(task, ""),
            why=seen.why,
            result=seen.result,
            holds_up=held_up[task],
            verdict=verdicts.get(seen.result or ""),
            waits_for=seen.waits_for,
        )
        for task, seen in found.tasks.items()
    ]
    return sorted(tasks, key=lambda task: -task.holds_up)


def _resting(call: Call, db: sqlite3.Connection, now_ms: int) -> list[Resting]:
    """Agents that rest now: at a limit, say, on any device that is trusted.

    One that does not say until when is shown for a day, or until it has worked again.
    """
    trusted = believed(db, call.space.replica)
    paused: dict[str, Resting] = {}
    for one in sorted(runs.worked(db), key=lambda one: one.ended_at):
        if one.replica not in trusted or one.status in {None, "stopped"}:
            continue
        name = called(f"{one.replica}/{one.name.partition('.')[0]}", call.space.replica)
        if one.status != "paused":
            paused.pop(name, None)
        elif now_ms < (one.until or (one.ended_at >> 16) + DAY_MS):
            until = clock(one.until) if one.until else None
            paused[name] = Resting(name=name, why=one.note, until=until)
    return list(paused.values())


def show_morning(found: Morning) -> Iterator[str]:
    """Yield the state of the queue, first what needs a person. Reasons are never cut off."""
    for task in found.failed[:ROWS_MAX]:
        yield from verdict_text.format_with_reason(_format_heading("failed", task), task.why)
    if len(found.failed) > ROWS_MAX:
        yield f"… {len(found.failed) - ROWS_MAX} more failed: `waggle next`"
    yield from show_questions(found.questions)
    yield from _show_reviews(found.for_you, len(found.held))
    yield from _show_landing(found)
    states = {**found.counts, "held": len(found.held)}
    states["waiting"] = states.get("waiting", 0) - len(found.held)
    names = ("ready", "running", "waiting", "held", "done")
    counts = [f"{states[name]} {name}" for name in names if states.get(name)]
    price = f", ${found.cost_microusd / 1_000_000:,.2f} in a day" if found.cost_microusd else ""
    yield f"work     {', '.join(counts) or 'nothing is left for agents'}{price}, seen {found.seen}"
    for rest in found.resting[:ROWS_MAX]:
        until = f" until {rest.until}" if rest.until else ""
        yield f"paused   {rest.name}{until}: {printable(rest.why, len(rest.why))}"


def show_questions(tasks: Sequence[WaitingTask]) -> Iterator[str]:
    """Yield the whole question of each of `tasks`, with the command that answers it."""
    for task in tasks:
        yield _format_heading("question", task)
        yield from verdict_text.format_question(task.task, task.why)


def _format_heading(label: str, task: WaitingTask) -> str:
    waiting = f" (holds up {task.holds_up})" if task.holds_up else ""
    title = printable(task.title, TITLE_CHARS_MAX)
    return f"{label:<8} {short(task.result or task.task)} {title}{waiting}"


def _show_reviews(reviews: Sequence[WaitingTask], held: int) -> Iterator[str]:
    for task in reviews[:REVIEWS_MAX]:
        yield _format_heading("for you", task)
        yield from verdict_text.format_with_reason("  needs review", task.why)
        evidence = verdict_text.format_evidence(task.verdict, brief=True, reason=task.why)
        yield from (f"  {line}" for line in evidence)
    if len(reviews) > REVIEWS_MAX:
        yield f"… {len(reviews) - REVIEWS_MAX} more in review: `waggle next`"
    elif reviews:
        candidates = [task.result or "" for task in reviews]
        releases = f", which releases {held} held" if held else ""
        command = verdict_text.format_approve_command(candidates)
        yield f"  `waggle show {short(candidates[0])}`, then `{command}`{releases}"


def _show_landing(found: Morning) -> Iterator[str]:
    if found.stuck:
        yield f"nothing can land: {found.stuck}"
    elif found.to_land:
        tested = "tested together" if found.tested else "not tested together yet"
        yield f"to land  {counted(found.to_land, 'commit')}, {tested}: `waggle next`, `waggle land`"
    if found.verdicts:
        yield f"  {verdict_text.format_counts(found.verdicts)}"
    yield from _show_unproven(found.results)
    verdicts = [task.verdict for task in found.results if task.verdict]
    if packages := sorted({name for verdict in verdicts for name in verdict.added_packages}):
        yield f"  added packages: {few(packages, 10)}"
    if found.already_failing:
        yield f"tests    {verdict_text.format_already_failing(found.already_failing, found.onto)}"


def _show_unproven(results: Sequence[WaitingTask]) -> Iterator[str]:
    """Name what would land although no test proves it."""
    unproven: dict[tuple[str, str], list[WaitingTask]] = {}
    for task in results:
        if caveat := verdict_text.format_caveat(task.verdict):
            unproven.setdefault((verdict_text.format_label(task.verdict), caveat), []).append(task)
    for (label, caveat), tasks in unproven.items():
        yield f"  {label}: {caveat}"
        for task in tasks[:UNPROVEN_MAX]:
            yield f"    {short(task.result or '')} {printable(task.title, TITLE_CHARS_MAX)}"
        if len(tasks) > UNPROVEN_MAX:
            yield f"    … {len(tasks) - UNPROVEN_MAX} more: `waggle next`"
