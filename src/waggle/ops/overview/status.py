"""`status`: this replica at a glance, on one screen of 24 lines of 80 characters.

What is where, what is to be done, who else is there; for each thing the command that shows more.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterator, Sequence

from waggle.base.errors import WaggleError
from waggle.base.shape import Shape
from waggle.base.words import counted, printable, short, when_ms
from waggle.choice.candidates import has_any, origin
from waggle.choice.verdicts import Verdict
from waggle.git.private import may_have, private_among, private_patterns
from waggle.ops.call import Call
from waggle.ops.choice import ranking
from waggle.ops.files.looking import look
from waggle.ops.member.agents import present_agents
from waggle.ops.operation import operation
from waggle.ops.overview.overview import WINDOW, count_candidates, unvoted
from waggle.ops.overview.race_questions import list_race_questions
from waggle.ops.verdict_text import format_label
from waggle.ops.work.morning import Morning, WaitingTask, morning, show_morning, show_questions
from waggle.space import LocalSpace
from waggle.state.facts import FACTS
from waggle.state.fields import result
from waggle.state.task_kinds import State
from waggle.state.task_lists import Counts, count_tasks
from waggle.state.tasks import fields_of
from waggle.store.bell import is_claimed
from waggle.sync.spread import Part, parts, remembered, seen_by

COLUMNS = 80
ROWS_MAX = 3
"""How many remotes, and how many runs of entries, the text shows."""


class RemoteShape(Shape, frozen=True, kw_only=True):
    """A remote, as it showed itself when it was last asked."""

    name: str
    own: int
    """Up to which seq it has this replica's log."""
    takes: bool
    """Whether logs are brought there: not where git pushes elsewhere."""
    logs: int
    """How many logs it has."""
    synced: str | None
    """When it last did all that was asked of it."""
    trouble: str | None
    """What kind of trouble there was at the last try."""


class CandidateCount(Shape, frozen=True, kw_only=True):
    """Candidates that wait, among the newest overview.WINDOW."""

    unvoted: int
    """Without the caller's vote, and not the caller's own."""
    open: int
    """Of open tasks on which nobody ruled."""
    tasks: int
    """How many tasks these are."""
    older: bool
    """Whether there are older candidates, which were not looked at."""


class LatestRace(Shape, frozen=True, kw_only=True):
    """The newest task with results, and how it stands."""

    task: str
    title: str
    state: State
    """Of the task."""
    leads: str | None
    """Whose result leads."""
    taken: str | None
    """Whose result it was called done with, by `apply` or by a person."""
    verdict: Verdict | None = None
    """The verdict on the result that was taken, or else on the leader."""
    approved: bool = False
    """Whether the operator approved that result."""
    queued: bool = False
    """Whether the queue made its results."""


class StatusShape(Shape, frozen=True, kw_only=True):
    """This replica at a glance."""

    replica: str
    space: str
    entries: int
    """In this replica's log."""
    unsealed: int
    """How many of them are in no frame yet: in the journal only, durable on this disk."""
    admitted: dict[str, int]
    """Entries of each log that count here."""
    node: bool
    """Whether this replica's node runs."""
    remotes: list[RemoteShape]
    replicas: dict[str, int]
    """Up to which seq other replicas' nodes said that they have this log."""
    spread: list[Part]
    held_back: dict[str, int]
    """Entries of each log that are here and verified, but do not count (yet)."""
    tasks: Counts
    candidates: CandidateCount
    fact_conflicts: int
    agents: dict[str, int]
    """How many are alive, suspect, lapsed, left."""
    held: int
    """Drafts that look like secrets."""
    unpushed: int
    """Results whose files stay here until the commits that they stand on were pushed."""
    refused: int
    """Logs of which something did not verify."""
    race: LatestRace | None = None
    work: Morning | None = None
    """How the work on the tasks stands, where `waggle work` ran."""
    race_questions: tuple[WaitingTask, ...] = ()
    """Tasks in whose races an agent asked something; `why` is the question."""


def _show(result: StatusShape) -> Iterator[str]:
    yield from show_questions(result.race_questions)
    if result.work:
        yield from show_morning(result.work)
    for line in (*_show_logs(result), *_show_remotes(result.remotes), *_show_work(result)):
        yield line if len(line) <= COLUMNS else f"{line[: COLUMNS - 1]}…"


@operation("status", example="waggle status", show=_show, reads=True)
def status(call: Call) -> StatusShape:
    """Show on one screen where entries are, what is to be done, and who is there."""
    look(call)
    space, db = call.space, call.space.fresh()
    head = space.journal.head(space.name)[0]
    asked = [
        one
        for kind in ("held", "unpushed", "refused")
        for one in private_patterns(kind, space.name)
    ]
    some = may_have(space.repository.common_dir, *asked)  # mostly there are none
    refs = space.objects.refs.under(*asked) if some else {}
    remotes = _remotes(space, head)
    seen = {
        replica: min(one.seq, head) for replica, one in seen_by(space.store_dir, space.name).items()
    }
    admitted, held_back = space.counting()
    candidates, of, older = count_candidates(db)
    me = f"{space.journal.replica}/{call.by.name}"
    return StatusShape(
        replica=space.journal.replica,
        space=space.name,
        entries=head,
        unsealed=head - space.journal.sealed(space.name),
        admitted=admitted,
        node=is_claimed(space.store_dir),
        remotes=remotes,
        replicas=dict(sorted(seen.items())),
        spread=parts(head, [one.own for one in remotes if one.takes], seen.values()),
        held_back=held_back,
        tasks=count_tasks(db, call.outside.now_ms()),
        candidates=CandidateCount(
            unvoted=len(unvoted(db, me)), open=candidates, tasks=of, older=older
        ),
        fact_conflicts=FACTS.count_conflicts(db),
        agents=dict(sorted(Counter(one.state for one in present_agents(call)).items())),
        held=len(private_among(refs, "held", space.name)),
        unpushed=len(private_among(refs, "unpushed", space.name)) if remotes else 0,
        refused=len({name.split(",")[2] for name in private_among(refs, "refused", space.name)}),
        race=_race(call),
        work=_work(call),
        race_questions=tuple(list_race_questions(call)),
    )


def _race(call: Call) -> LatestRace | None:
    db = call.space.fresh()
    try:
        task = call.task(None, results=True)
    except WaggleError:  # there is none yet
        return None
    if not has_any(db, task.id):
        return None
    found = ranking.outcome_of(call.space, task.id)
    taken = result(fields_of(db, task.id))
    names = {place.candidate.id: place.candidate.name for place in found.places}
    shown = next((at.candidate for at in found.places if at.candidate.id == taken), found.winner)
    return LatestRace(
        task=task.id,
        title=task.body.title,
        state=task.state,
        leads=found.winner.name if found.winner else None,
        taken=names.get(taken, short(taken)) if taken else None,
        verdict=shown.verdict if shown else None,
        approved=bool(shown and shown.ruled > 0),
        queued=any(origin(db, candidate).worked for candidate in names),
    )


def _work(call: Call) -> Morning | None:
    """How the work stands; most clones have no workers, and load nothing of it."""
    return morning(call) if os.path.exists(f"{call.space.store_dir}/branch.json") else None


def _remotes(space: LocalSpace, head: int) -> list[RemoteShape]:
    """Remotes as the last sync left them: who looks at a glance waits for no git."""
    return [
        RemoteShape(
            name=name,
            own=min(last.own, head) if last.replica == space.journal.replica else 0,
            takes=last.takes,
            logs=last.logs,
            synced=when_ms(last.done_ms) if last.done_ms else None,
            trouble=last.trouble,
        )
        for name, last in remembered(space).items()
    ]


def _show_logs(result: StatusShape) -> Iterator[str]:
    node = "its node runs" if result.node else "no node runs (`waggle up`)"
    entries = counted(result.entries, "entry")
    yield f"device {short(result.replica)}, space {result.space}: {entries}, {node}"
    if len(result.spread) > ROWS_MAX:
        yield f"  … {len(result.spread) - ROWS_MAX} older runs: `waggle status --json`"
    for part in result.spread[-ROWS_MAX:]:
        where = f"on {counted(part.remotes, 'remote')} and {counted(part.replicas, 'other device')}"
        if not part.remotes and not part.replicas:
            where = "here only"
        yield f"  {part.first}-{part.last}: {where}"
    if result.unsealed:
        yield f"  {result.unsealed} of them are not in git yet (`waggle sync` commits and pushes)"
    others = [count for replica, count in result.admitted.items() if replica != result.replica]
    if others:
        devices = counted(len(others), "device")
        yield f"others: {counted(sum(others), 'entry')} of {devices}: `waggle members`"
    if result.held_back:
        late = sum(result.held_back.values())
        logs = counted(len(result.held_back), "log")
        yield f"held back: {counted(late, 'entry')} of {logs}: `waggle members`"


def _show_remotes(remotes: Sequence[RemoteShape]) -> Iterator[str]:
    for one in remotes[:ROWS_MAX]:
        state = f", synced {one.synced}" if one.synced else ""
        trouble = f", then {one.trouble}: `waggle sync`" if one.trouble else ""
        ours = f"{one.own} of ours" if one.takes else "only fetched from"
        yield f"remote {printable(one.name, 24)}: {ours}{state}{trouble}"
    if len(remotes) > ROWS_MAX:
        yield f"… {len(remotes) - ROWS_MAX} more remotes: `waggle status --json`"


def _show_results(result: StatusShape) -> Iterator[str]:
    candidates = result.candidates
    race = result.race
    if race is not None and race.queued and result.work is not None:
        return  # The queue's rows say what to do with its candidates, and that is not voting.
    if race is not None:
        yield _race_words(race)
    newest = f" (of the newest {WINDOW})" if candidates.older else ""
    if candidates.open:
        of = f"{candidates.open} for {counted(candidates.tasks, 'open task')}{newest}"
        yield f"candidates: {of}: `waggle choose TASK`"
    if candidates.unvoted:
        of = f"{counted(candidates.unvoted, 'candidate')} without yours"
        yield f"votes: {of}: `waggle show TASK --blind`"


def _race_words(race: LatestRace) -> str:
    if race.taken:
        how = f"{printable(race.taken, 20)}'s result was taken"
    elif race.state != "open":
        how = f"{race.state}, and no result was taken"
    else:
        how = f"{printable(race.leads, 20)} leads" if race.leads else "no result passes"
    if race.verdict is not None:
        how += f" ({format_label(race.verdict, accepted=race.approved or bool(race.taken))})"
    ending = f": {how}: `waggle choose`"
    room = max(8, min(24, COLUMNS - len(ending) - len(short(race.task)) - 1))
    return f"{short(race.task)} {printable(race.title, room)}{ending}"


def _show_work(result: StatusShape) -> Iterator[str]:
    """What there is to do, each with the command that shows more."""
    tasks = result.tasks
    if result.work is None:  # else it is said how they stand with the branch in mind
        counts = (
            f"{tasks.open} open, {tasks.ready} ready, {tasks.claimed} claimed, {tasks.done} done"
        )
        yield f"tasks: {counts}: `waggle task list`"
    yield from _show_results(result)
    if tasks.conflicts:
        yield f"conflicts: {counted(tasks.conflicts, 'task')}: `waggle task list --conflicts`"
    if result.fact_conflicts:
        yield f"conflicts: {counted(result.fact_conflicts, 'fact')}: `waggle fact conflicts`"
    if result.agents:
        counts = ", ".join(f"{count} {state}" for state, count in result.agents.items())
        yield f"agents: {counts}: `waggle members`"
    if result.held:
        yield f"held: {result.held} drafts look like secrets: `waggle held`"
    if result.unpushed:
        results = counted(result.unpushed, "result")
        yield f"held here: {results} on commits that no remote has: `waggle sync`"
    if result.refused:
        yield f"refused: {counted(result.refused, 'log')} that nobody can verify: `waggle verify`"
