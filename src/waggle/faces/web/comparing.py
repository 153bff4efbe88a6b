"""A task's results against one another: which tests they pass, what they change, who said what."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache
from hashlib import blake2b

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.process import last_lines
from waggle.base.words import amount
from waggle.choice import candidates, checks, votes
from waggle.choice.ballot import Standing
from waggle.choice.checks import CHANGED, RIVALS, CheckResult
from waggle.choice.outcome import Outcome, Place
from waggle.choice.verdicts import Verdict
from waggle.exam import exam, single_tests
from waggle.faces import machine
from waggle.faces.web import matrix, sides
from waggle.faces.web.matrix import Column, CommandEndings
from waggle.faces.web.sides import SideBySide
from waggle.faces.web.site import PageRequest, PageView
from waggle.log.entry import called
from waggle.ops.call import Call
from waggle.ops.choice import choosing, ranking
from waggle.ops.choice.applying import files_of
from waggle.ops.choice.review_diff import list_review_diffs
from waggle.ops.overview.needs import Need
from waggle.ops.task.lists import task_show
from waggle.state.runs import Run, runs
from waggle.state.tasks import Task, some
from waggle.view.trust import believed
from waggle.work import last_look
from waggle.worktree import applied
from waggle.worktree.change import line_counts
from waggle.worktree.commits import readable

LINES_BYTES_MAX = 200_000
"""Of results that add more it is told how many bytes, not how many lines."""
KEPT_BACK = "kept-back test "
"""How the log names tests that agents could not see."""
OPINIONS_MAX = 6
PRINTED_LINES = 40
"""So many of an agent's last lines are shown."""
TITLES_MAX = 1500
"""So many squares say what they are; those of further results are drawn alone."""


class ResultRow(Struct, frozen=True, kw_only=True):
    """A result, or several that are the same, in the table."""

    id: str
    name: str
    commit: str | None
    """Where its files are, a commit or a tree."""
    base: str | None
    """The commit that they are held against."""
    text: str | None
    """What it says, where it is no change of files."""
    lines: str
    visible: Count | None
    kept_back: Count | None
    flags: Sequence[str] = ()
    rank: int = 0
    claims: int | None = None
    ups: int = 0
    downs: int = 0
    duration_ms: int = 0
    cost_microusd: int | None = None
    model: str = ""
    slot: int | None = None
    """Of its agent's run on this device, where its transcript is."""
    verdict: Verdict | None = None
    approved: bool = False


class Count(Struct, frozen=True):
    """How many tests pass, and of how many."""

    passed: int
    of: int


class Against(Struct, frozen=True, kw_only=True):
    """The leader, and the result that has most of what it lacks."""

    leader: int
    rival: int | None
    more: int = 0
    """How many tests the rival passes that the leader fails."""
    fewer: int = 0


def page(call: Call, asked: PageRequest) -> PageView:
    """A task: its results against one another, or what is known of it while there are none."""
    task = call.task(asked.path["task"])
    found = ranking.outcome_of(call.space, task.id)
    if not found.places:
        return _without_results(call, task, _find_agent_question(asked, task))
    groups = _groups(found)
    names_hidden = asked.get("names") == "no"
    if names_hidden:
        groups.sort(key=lambda group: _drawn(task.id, group[0].candidate.result))
    columns = matrix.columns(_endings(call, groups), len(groups))
    rows = _rows(call, task, groups, columns)
    against = _against(groups, columns)
    if names_hidden:
        rows = [_nameless(row, n) for n, row in enumerate(rows)]
        against = Against(leader=0, rival=1 if len(rows) > 1 else None)
    chosen, laid = _chosen(asked, rows, against), matrix.laid_out(columns)
    compared = _compared(call, asked, task, [rows[n] for n in chosen])
    titled = TITLES_MAX // max(len(laid.columns), 1)
    seen = None if names_hidden else last_look.find_task(call.space.store_dir, task.id)
    standings = [] if names_hidden else [place.candidate for place in found.places]
    return PageView(
        template="task.html",
        title=task.body.title,
        nav="tasks",
        values={
            "task": task,
            "found": None if names_hidden else found,
            "hidden": names_hidden,
            "rows": rows,
            "matrix": laid,
            "titled": titled,
            "paths": {n: matrix.squares(laid, n) for n in range(titled, len(rows))},
            "tests": _failing(laid.columns, rows),
            "base_counts": _base_counts(columns),
            "against": against,
            "chosen": chosen,
            "compared": compared,
            "spot": asked.get("at"),
            "about": _spot(asked, compared),
            "question": None if names_hidden else _question(asked, task),
            "agent_asks": "" if names_hidden else _find_agent_question(asked, task),
            "queue_state": seen.state if seen and seen.result else "",
            "diffs": {diff.candidate: diff for diff in list_review_diffs(call, standings, seen)},
            "opinions": () if names_hidden else _opinions(call, groups),
            "has_runs": bool(runs(call.space.fresh(), task.id)),
            "applied": None if names_hidden else _applied(call, task),
            # What is under way tells of agents.
            **({"acts": ()} if names_hidden else {}),
        },
    )


# --- the table -----------------------------------------------------------------------------------


def _groups(found: Outcome) -> list[list[Place]]:
    """Places by result: who brought the very same stands in one row."""
    groups: dict[str, list[Place]] = {}
    for place in found.places:
        groups.setdefault(place.candidate.result, []).append(place)
    return list(groups.values())


def _rows(
    call: Call, task: Task, groups: Sequence[Sequence[Place]], columns: Sequence[Column]
) -> list[ResultRow]:
    db = call.space.fresh()
    by_result = {run.candidate: run for run in runs(db, task.id) if run.candidate}
    mine = {run.candidate: run.slot for run in runs(db, task.id, call.space.replica)}
    counted = _counted(call, task)
    lines = _lines(call, [group[0].candidate for group in groups])
    rows = []
    for n, group in enumerate(groups):
        first = group[0].candidate
        files = _files(call, first)
        run = next(
            (by_result[one.candidate.id] for one in group if one.candidate.id in by_result), None
        )
        visible, kept_back = (matrix.passed(columns, n, kept_back=kept) for kept in (False, True))
        told = counted.get(first.id, (None, None))
        rows.append(
            ResultRow(
                id=first.id,
                name=" = ".join(dict.fromkeys(place.candidate.name for place in group)),
                commit=files,
                base=first.base,
                text=None if files else _text(first),
                lines=lines[n],
                visible=Count(*visible) if visible else told[0],
                kept_back=Count(*kept_back) if kept_back else told[1],
                flags=tuple(_flags(first, run)),
                rank=n + 1,
                claims=first.confidence,
                ups=sum(votes.ups for place in group for votes in place.candidate.votes),
                downs=sum(votes.downs for place in group for votes in place.candidate.votes),
                duration_ms=run.duration_ms if run else 0,
                cost_microusd=run.cost_microusd if run else None,
                model=(run.used_model or run.model or "") if run else "",
                slot=mine.get(run.candidate) if run else None,
                verdict=first.verdict,
                approved=first.ruled > 0,
            )
        )
    return rows


def _files(call: Call, one: Standing) -> str | None:
    """The commit or tree of a result; None for a text, and where its files are elsewhere."""
    try:
        return files_of(call, one)
    except WaggleError:
        return one.commit


def _text(one: Standing) -> str:
    """A result's words, or the names of its files."""
    said = msgspec.json.decode(one.content)
    return said if isinstance(said, str) else "\n".join(said or ())


def _flags(one: Standing, run: Run | None) -> Iterator[str]:
    if one.rejected is not None:
        yield "rejected"
    if one.exams.void:
        yield "knows the tests' answers by heart"
    if one.exams.edited_tests:
        yield "edited tests"
    if run and run.status in _ENDED:
        yield _ENDED[run.status]


_ENDED: Mapping[str | None, str] = {
    "crashed": "its agent crashed", "timeout": "out of time", "limit": "over a limit",
    "stopped": "stopped",
}  # fmt: skip


def _counted(call: Call, task: Task) -> Mapping[str, tuple[Count | None, Count | None]]:
    """What the log has of single tests: how many passed, of those seen and of those kept back."""
    db = call.space.fresh()
    trusted = believed(db, call.space.replica)
    found = candidates.of_task(db, task.id, trusted)
    ids = {one.number: one.fields[0] for one in found}
    ran = checks.of_others(db, {one.number: one.author for one in found})
    return {
        ids[number]: (_sum(some, kept_back=False), _sum(some, kept_back=True))
        for number, some in ran.items()
    }


def _sum(ran: Iterable[CheckResult], *, kept_back: bool) -> Count | None:
    exams = {
        one.command: one
        for one in ran
        if one.exam
        and one.tests is not None
        and one.environment not in {CHANGED, RIVALS}
        and one.command.startswith(KEPT_BACK) == kept_back
    }.values()
    of = sum(one.tests or 0 for one in exams)
    return Count(of - sum(one.fails for one in exams), of) if exams else None


_LINES: dict[tuple[str, str | None, str], str] = {}
"""How much results change: that never does."""
_LINES_MAX = 10_000


def _lines(call: Call, results: Sequence[Standing]) -> list[str]:
    """How many lines each result adds and takes away."""
    folder = call.repository.common_dir
    if len(_LINES) > _LINES_MAX:
        _LINES.clear()
    wanted: dict[str | None, list[str]] = {}
    for one in results:
        is_known = (folder, one.base, one.commit) in _LINES
        if one.commit is None or is_known or one.size >= LINES_BYTES_MAX:
            continue
        if call.space.objects.readable(one.commit):
            wanted.setdefault(one.base, []).append(one.commit)
    for base, found in wanted.items():
        for commit, (added, gone) in line_counts(call.repository, base, found).items():
            _LINES[folder, base, commit] = f"+{added} \N{MINUS SIGN}{gone}"
    return [_LINES.get((folder, one.base, one.commit or "")) or amount(one.size) for one in results]


# --- single tests --------------------------------------------------------------------------------


def _endings(call: Call, groups: Sequence[Sequence[Place]]) -> Iterable[CommandEndings]:
    """What single tests did, as exams on this device saw them."""
    ends: dict[tuple[bool, str, str], dict[int, single_tests.SeenTests]] = {}
    for n, group in enumerate(groups):
        for place in reversed(group):
            for seen in single_tests.seen_of(call.space, place.candidate.id):
                ends.setdefault((seen.is_kept_back, seen.command, seen.notes), {})[n] = seen
    for (is_kept_back, command, notes), seen_by in ends.items():
        base = exam.known_of(call.space, notes).get(command)
        if base and base.results and base.results.outcomes:
            yield CommandEndings(
                is_kept_back=is_kept_back,
                base=base.results.outcomes,
                ends={n: one.otherwise for n, one in seen_by.items()},
                said={n: one.said for n, one in seen_by.items()},
            )


class FailingTest(Struct, frozen=True, kw_only=True):
    """A test that some results fail."""

    file: str
    name: str
    failing: Sequence[str]
    said: str


def _failing(columns: Iterable[Column], rows: Sequence[ResultRow]) -> list[FailingTest]:
    found = []
    for one in columns:
        failing = [n for n, state in enumerate(one.states) if state in {matrix.FAILS, matrix.BROKE}]
        if failing:
            names = [rows[n].name for n in failing]
            said = next((one.said[n] for n in failing if n in one.said), "")
            found.append(FailingTest(file=one.file, name=one.name, failing=names, said=said))
    return found


def _base_counts(columns: Sequence[Column]) -> tuple[Count | None, Count | None]:
    found = []
    for kept_back in (False, True):
        states = [one.base for one in columns if one.is_kept_back == kept_back]
        found.append(Count(states.count(matrix.PASSES), len(states)) if states else None)
    return found[0], found[1]


def _against(groups: Sequence[Sequence[Place]], columns: Sequence[Column]) -> Against:
    """Find who has most of what the first one lacks; else the next one."""
    live = [n for n, group in enumerate(groups) if n and group[0].candidate.rejected is None]
    if not live:
        return Against(leader=0, rival=1 if len(groups) > 1 else None)
    more = {n: len(matrix.more(columns, n, 0)) for n in live}
    rival = max(live, key=lambda n: (more[n], -n))
    return Against(
        leader=0, rival=rival, more=more[rival], fewer=len(matrix.more(columns, 0, rival))
    )


# --- names hidden --------------------------------------------------------------------------------


@cache
def _secret() -> bytes:
    return machine.outside().entropy(16)


def _drawn(task: str, result: str) -> bytes:
    """An order that tells nothing, the same as long as the page runs."""
    return blake2b(f"{task} {result}".encode(), key=_secret()).digest()


def _nameless(row: ResultRow, n: int) -> ResultRow:
    """What is known of a result without its author, and what anybody says of it."""
    letter = chr(ord("A") + n) if n < 26 else f"No. {n + 1}"
    return ResultRow(
        id=row.id,
        name=letter,
        commit=row.commit,
        base=row.base,
        text=row.text,
        lines=row.lines,
        visible=row.visible,
        kept_back=row.kept_back,
    )


# --- what others say -----------------------------------------------------------------------------


class Said(Struct, frozen=True, kw_only=True):
    """Somebody's words on a result."""

    of: str
    by: str
    is_for: bool
    words: str


def _opinions(call: Call, groups: Sequence[Sequence[Place]]) -> list[Said]:
    names = {place.candidate.id: place.candidate.name for group in groups for place in group}
    return [
        Said(
            of=names[one.candidate],
            by=called(one.voter, call.space.replica),
            is_for=one.score > 50,
            words=one.reason,
        )
        for one in votes.opinions(call.space.fresh(), names)[:OPINIONS_MAX]
    ]


def _question(asked: PageRequest, task: Task) -> Need | None:
    waits = asked.needs.waits
    return next((one for one in waits if one.kind == "question" and one.task == task.id), None)


def _find_agent_question(asked: PageRequest, task: Task) -> str:
    """Return what an agent asked about `task`, or "" if none waits for an answer."""
    waits = asked.needs.waits
    return next((need.why for need in waits if need.kind == "input" and need.task == task.id), "")


def _applied(call: Call, task: Task) -> str | None:
    """Whose result of the task is in the user's files, where it can be taken back."""
    if call.repository.work_tree is None:
        return None
    with applied.records(call.repository) as folder:
        last = applied.latest(folder, task.id, None)
        return applied.read(last).author if last else None


# --- two changes ---------------------------------------------------------------------------------


def _chosen(asked: PageRequest, rows: Sequence[ResultRow], against: Against) -> list[int]:
    """Which results stand side by side: those that are asked for, else the first and its rival."""
    found = []
    for name, default in (("a", against.leader), ("b", against.rival)):
        wanted = asked.get(name)
        fitting = (n for n, row in enumerate(rows) if wanted and row.id.startswith(wanted))
        found.append(next(fitting, default))
    if found[0] == found[1]:
        found[1] = next((n for n in range(len(rows)) if n != found[0]), None)
    return [one for one in found if one is not None]


def _compared(
    call: Call, asked: PageRequest, task: Task, pair: Sequence[ResultRow]
) -> SideBySide | str | None:
    """Their changes; words where they cannot be shown, None for texts."""
    left, right = pair[0], pair[1] if len(pair) > 1 else None
    if any(one.text is not None for one in pair):
        return None
    try:
        for one in pair:
            ranking.need_here(call.space, ranking.standing(call, one.id, task.id))
        return sides.compared(
            call.repository.common_dir,
            left.base if {one.base for one in pair} == {left.base} else task.body.base,
            (left.commit or "", right.commit if right else None),
            file=asked.number("file", 0, 10**6) if asked.get("file") else None,
            part=asked.number("part", 0, 10**6),
        )
    except WaggleError as error:
        return f"{error.message}. {error.next_step}"


class Spot(Struct, frozen=True, kw_only=True):
    """The line that a remark is about."""

    side: int
    """0 is the left result, 1 the right one."""
    path: str
    line: int

    def __str__(self) -> str:
        return f"{self.path}:{self.line}"


_AT = re.compile(r"(\d{1,6})([lr])(\d{1,9})")


def _spot(asked: PageRequest, compared: SideBySide | str | None) -> Spot | None:
    """Read which line is meant: a file by its place in the order, a side and a number."""
    found = _AT.fullmatch(asked.get("at"))
    if found is None or not isinstance(compared, SideBySide):
        return None
    side = "lr".index(found[2])
    file = next((one for one in compared.files if one.n == int(found[1])), None)
    changed = file and (file.left, file.right)[side]
    return Spot(side=side, path=readable(changed.path), line=int(found[3])) if changed else None


# --- without results -----------------------------------------------------------------------------


class Try(Struct, frozen=True, kw_only=True):
    """An agent's run that brought nothing, with its last words."""

    agent: str
    status: str
    duration_ms: int
    note: str
    said: str


def _without_results(call: Call, task: Task, question: str) -> PageView:
    tries = [
        Try(
            agent=one["agent"],
            status=one["status"],
            duration_ms=one["duration_ms"],
            note=one["note"],
            said=last_lines(one["log"], PRINTED_LINES) if one["log"] else "",
        )
        for one in choosing.show(call, task.id).runs
    ]
    found = task_show(call, task.id)
    needed = some(call.space.fresh(), [one.id for one in found.needs])
    return PageView(
        template="assignment.html",
        title=task.body.title,
        nav="tasks",
        values={
            "found": found,
            "titles": {one.id: one.body.title for one in needed},
            "tries": tries,
            "agent_asks": question,
            "has_runs": bool(tries),
        },
    )
