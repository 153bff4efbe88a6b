"""The pages that show a space: what an operation gives, as a template takes it."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence

import msgspec
from msgspec import Struct

from waggle.agents import race
from waggle.base.clock import millis
from waggle.base.files import read_note, write_note
from waggle.base.words import clock, counted
from waggle.choice.records import JudgedResult, judged_results
from waggle.faces.web.shifts import shifts
from waggle.faces.web.site import PageRequest, PageView
from waggle.log.entry import called
from waggle.ops.branch.landing import next_
from waggle.ops.branch.shapes import BranchShape, TaskStanding, list_unfinished
from waggle.ops.call import Call
from waggle.ops.choice import ranking
from waggle.ops.choice.review_diff import read_review_diff
from waggle.ops.fact.facts import fact_conflicts, fact_search
from waggle.ops.log.log import log as read_log
from waggle.ops.log.log import said
from waggle.ops.member.members import members
from waggle.ops.overview.needs import Needs
from waggle.ops.task.lists import task_list
from waggle.ops.work.morning import DAY_MS, Morning
from waggle.ops.work.morning import morning as look_at_work
from waggle.state import runs
from waggle.view.trust import believed
from waggle.work import last_look
from waggle.work.target import settings_of
from waggle.worktree.change import size

BOARD = ("waiting", "ready", "running", "needs_input", "review", "done", "failed")
CARDS_MAX = 100
"""So many tasks of a state are shown; the others are counted."""
ROWS_MAX = 200
DIFFS_MAX = 50
"""The overview shows the test diffs of this many candidates in review."""
SIZED_MAX = 100
"""Of so many results on the branch it is said how much they change."""


def morning(call: Call, asked: PageRequest) -> PageView:
    """What went wrong, what waits for the person, what is on its way, and what is done."""
    work = look_at_work(call)
    now_ms = call.outside.now_ms()
    looked_ms = _last_looked(call, now_ms)
    ended = runs.ended_since(call.space.fresh(), now_ms - DAY_MS)
    begin = min((millis(one.ended_at) - one.duration_ms for one in ended), default=now_ms)
    new = [one for one in ended if millis(one.ended_at) > looked_ms]
    groups, tried = _by_state(call, asked), {one.task for one in new}
    in_review = work.for_you if work else []
    held = work.held if work and in_review else []
    listed = {task.task: task.title for task in (*in_review, *held)}
    return PageView(
        template="morning.html",
        title="Morning",
        nav="morning",
        values={
            "headline": _headline(asked.needs, work),
            "needs": asked.needs,
            "waits": [
                need
                for need in asked.needs.waits
                if need.kind != "review" or need.task not in listed
            ],
            "work": work,
            "running": groups["running"],
            "diffs": {
                task.result: read_review_diff(call, task.result, task.verdict)
                for task in in_review[:DIFFS_MAX]
                if task.result
            },
            "held_behind": listed,
            "waiting": [task for task in groups["waiting"] if task.task not in listed],
            "ready": groups["ready"],
            "done": [one for one in groups["done"] if one.task in tried],
            "shifts": shifts(ended, begin, now_ms),
            "begin": clock(begin),
            "end": clock(now_ms),
            "looked": clock(looked_ms) if looked_ms else "",
            "new": new,
        },
    )


_NOTE = "looked.json"
VISIT_MS = 15 * 60 * 1000
"""Who comes back within that has not been away."""


class Visits(Struct, frozen=True):
    """When the morning's page was looked at last, and when before this visit."""

    last_ms: int = 0
    before_ms: int = 0


def _last_looked(call: Call, now_ms: int) -> int:
    """When the person was here before this visit; 0 for the first one."""
    path = os.path.join(call.space.store_dir, _NOTE)
    seen = read_note(path, Visits) or Visits()
    before = seen.last_ms if now_ms - seen.last_ms > VISIT_MS else seen.before_ms
    write_note(path, msgspec.json.encode(Visits(now_ms, before)))
    return before


def _headline(found: Needs, work: Morning | None) -> str:
    """The one thing to know first: what blocks, what is wrong, what is ready, or that all is well.

    Agents' words are no part of it.
    """
    ready = work.to_land if work else 0
    commits = f"{ready} commit{'s are' if ready != 1 else ' is'} ready"
    if ready and work and work.stuck:
        return f"{commits}, and something keeps {'them' if ready > 1 else 'it'} from landing."
    if found.wrong:
        many = len(found.wrong)
        wrong = f"{many} thing{'s' * (many != 1)} went wrong"
        return f"{commits}. {wrong}." if ready else f"{wrong}."
    if work and (work.for_you or work.questions):
        return _format_decisions(work)
    if ready:
        return f"{commits} to land."
    if found.waits:
        many = len(found.waits)
        return f"{many} thing{'s wait' if many != 1 else ' waits'} for you."
    return "Nothing waits for you."


def _format_decisions(work: Morning) -> str:
    """Count the reviews and questions that wait, and the commits that do not."""
    counts = (
        (len(work.for_you), "candidate", "to review"),
        (len(work.questions), "question", "to answer"),
        (work.to_land, "commit", "ready to land"),
    )
    return f"{', '.join(f'{counted(n, noun)} {what}' for n, noun, what in counts if n)}."


class Moving(Struct, frozen=True):
    """A task that needs nobody, and what there is to say of it."""

    task: str
    title: str
    why: str


def _by_state(call: Call, asked: PageRequest) -> Mapping[str, Sequence[Moving]]:
    """Tasks that need nobody, by state; as workers saw them, or as the list has them."""
    found: dict[str, list[Moving]] = {"running": [], "waiting": [], "ready": [], "done": []}
    for state, task, title, why in _standing(call, asked):
        if state in found:
            found[state].append(Moving(task, title, why))
    return found


def _standing(call: Call, asked: PageRequest) -> Iterator[tuple[str, str, str, str]]:
    """State, id, title and what there is to say, of every task that is shown."""
    seen = last_look.last(call.space.store_dir)
    known = seen.tasks if seen else {}
    rows = task_list(call, all_=True, limit=5 * CARDS_MAX).tasks
    titles = {one.id: one.title for one in rows}
    waiting = {one.task for one in asked.needs.waits if one.kind != "review"}
    questions = {need.task: need.why for need in asked.needs.waits if need.kind == "input"}
    for one in rows:
        if one.removed:
            continue
        if one.id in questions:
            state, why = "needs_input", questions[one.id]
        elif one.id in waiting:
            state, why = "review", f"{one.candidates} result{'s' * (one.candidates != 1)}"
        elif one.id in known:
            state, why = known[one.id].state, known[one.id].why
            why = called(why, call.space.replica) if state == "running" else why
        elif one.state != "open":
            state, why = one.state, ""
        elif one.holder:
            state, why = _claimed(call, one.id, one.holder)
        elif one.candidates:
            state, why = "review", f"{one.candidates} result{'s' * (one.candidates != 1)}"
        else:
            state, why = ("waiting" if one.blockers else "ready"), ""
        if state == "waiting" and not why:
            names = [titles.get(other.id, other.id[:8]) for other in one.waits]
            why = f"for {', '.join(names[:3])}" if names else ""
        yield state, one.id, one.title, why


def _claimed(call: Call, task: str, holder: str) -> tuple[str, str]:
    if race.was_stopped(call.space, task):
        return "waiting", "its race was stopped"
    return "running", called(holder, call.space.replica)


def tasks(call: Call, asked: PageRequest) -> PageView:
    """The board: all tasks by state."""
    columns: dict[str, list[Moving]] = {state: [] for state in BOARD}
    words = asked.get("find").casefold()
    for state, task, title, why in _standing(call, asked):
        if words in title.casefold():
            columns.setdefault(state, []).append(Moving(task, title, why))
    return PageView(
        template="tasks.html",
        title="Tasks",
        nav="tasks",
        values={"columns": columns, "most": CARDS_MAX, "find": asked.get("find")},
    )


# --- the branch ----------------------------------------------------------------------------------


class Laid(Struct, frozen=True, kw_only=True):
    """A result on the branch, and what stands on it."""

    standing: TaskStanding
    size: str
    instead: str
    """Whose result would take its place."""
    on_it: Sequence[Laid]
    count: int
    """How many stand on it, and on those."""
    also: Sequence[str]
    """Titles of others that it stands on."""


def branch(call: Call, _asked: PageRequest) -> PageView:
    """What would land, as what it was tested, and what stands on what."""
    values: dict[str, object] = {"branch": None}
    if settings_of(call.space.store_dir) is not None:  # else no agent has worked on tasks here
        found = next_(call)
        values = {"branch": found, "tree": _tree(call, found), "others": list_unfinished(found)}
    return PageView(template="next.html", title="Next", nav="next", values=values)


def _tree(call: Call, found: BranchShape) -> Sequence[Laid]:
    titles = {one.task: one.title for one in found.results}
    below: dict[str, list[TaskStanding]] = {}
    for one in found.results:
        below.setdefault(one.stands_on[0] if one.stands_on else "", []).append(one)
    sized = {one.task for one in found.results[:SIZED_MAX]}

    def laid(one: TaskStanding) -> Laid:
        on_it = [laid(other) for other in below.get(one.task, ())]
        is_sized = one.task in sized
        return Laid(
            standing=one,
            size=_size(call, one) if is_sized else "",
            instead=_instead(call, one) if is_sized else "",
            on_it=on_it,
            count=len(on_it) + sum(other.count for other in on_it),
            also=[titles[other] for other in one.stands_on[1:]],
        )

    return [laid(one) for one in below.get("", ())]


def _size(call: Call, one: TaskStanding) -> str:
    if one.commit is None or not call.space.objects.readable(one.commit):
        return ""
    return size(call.repository, one.base, one.commit).partition(", ")[2]


def _instead(call: Call, one: TaskStanding) -> str:
    """Who has the next best result of a task."""
    places = [place.candidate for place in ranking.outcome_of(call.space, one.task).places]
    own = next((place.result for place in places if place.id == one.result), None)
    others = (place for place in places if place.rejected is None and place.result != own)
    return next((place.name for place in others), "")


# --- agents, facts, the log ----------------------------------------------------------------------


KNOWN_FROM = 20
"""Fewer judged results say little of an agent."""


class AgentRecord(Struct, frozen=True, kw_only=True):
    """How often an agent was right, and how sure it was."""

    name: str
    judged: int
    right: int
    claimed: int | None
    """How sure it was on the average, in percent, where it said so."""
    last: Sequence[bool]
    """Whether its latest results were right, the oldest first."""


def agents(call: Call, _asked: PageRequest) -> PageView:
    """Devices and agents, and how what they claimed compares with what was true."""
    db = call.space.fresh()
    groups: dict[str, list[JudgedResult]] = {}
    for one in judged_results(db, believed(db, call.space.replica)):
        name = called(one.author, call.space.replica).partition(".")[0]
        groups.setdefault(name, []).append(one)
    tracks = [_record(name, found) for name, found in groups.items()]
    tracks.sort(key=lambda one: (-one.judged, one.name))
    return PageView(
        template="agents.html",
        title="Agents",
        nav="agents",
        values={"found": members(call), "tracks": tracks, "known_from": KNOWN_FROM},
    )


def _record(name: str, found: Sequence[JudgedResult]) -> AgentRecord:
    claims = [one.claimed for one in found if one.claimed is not None]
    return AgentRecord(
        name=name,
        judged=len(found),
        right=sum(one.right for one in found),
        claimed=round(sum(claims) / len(claims)) if claims else None,
        last=[one.right for one in found[-60:]],
    )


def facts(call: Call, asked: PageRequest) -> PageView:
    """What agents know; where they disagree first."""
    words = asked.get("find").split()
    hits = fact_search(call, tuple(words), limit=ROWS_MAX).hits if words else None
    return PageView(
        template="facts.html",
        title="Facts",
        nav="facts",
        values={"find": asked.get("find"), "hits": hits, "conflicts": fact_conflicts(call)},
    )


def log(call: Call, asked: PageRequest) -> PageView:
    """The newest entries, filtered by one word."""
    word = asked.get("find").casefold()
    entries = read_log(call, limit=10 * ROWS_MAX if word else ROWS_MAX).entries
    shown = [one for one in entries if word in f"{one.by} {one.kind} {one.line}".casefold()]
    return PageView(
        template="log.html",
        title="Log",
        nav="log",
        values={
            "find": asked.get("find"),
            "entries": [(one, said(one)) for one in shown[:ROWS_MAX]],
        },
    )
