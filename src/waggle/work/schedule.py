"""What is to be done next: pure decisions of a worker, from what the log and the branch say.

States of tasks are worked out, never stored: each device reaches the same ones from the same
entries. Times are arguments, so a night can be played in a moment.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.clock import millis
from waggle.work.branch import Branch
from waggle.work.merge_order import list_prerequisites
from waggle.work.model import Attempt, TaskResult, Work, WorkTask

TRIES = 3
"""Attempts that may fail before a task has failed; a change of the task gives as many again."""
MISFITS = 2
"""So many results that pass, but do not fit into the branch, count as one attempt that failed."""
KILLS = 3
"""So many attempts that were killed at the same checkpoint count as one that failed."""
PAUSES_MS = (60_000, 300_000, 1_800_000)
"""How long a task rests after its first failure, its second and each later one."""
VENDOR_PAUSES_MS = (300_000, 600_000, 1_200_000, 2_400_000, 3_600_000)
"""How long a client rests whose starts end at once without any change, time after time."""
FRUITLESS = 2
"""So many such starts in a row, and the client is taken to be at a limit."""
ALONE_MS = 120_000
"""So long an attempt has its task for itself: quick tasks are not paid for twice."""
REFIT_MS = 60_000
"""In how long a result is due at the earliest while another one that met the same is fitted in: two
that are fitted in at once meet each other."""
KNOWN = 3
"""From so many accepted attempts of a client on it is known how long one usually takes."""

State = Literal["waiting", "ready", "running", "review", "needs_input", "done", "failed", "dropped"]


class ScheduledTask(Struct, frozen=True, kw_only=True):
    """How a task stands, and what its next attempt would be."""

    task: str
    state: State
    why: str = ""
    """What it waits for, or why it or its last attempt failed, in a few words."""
    waits_for: tuple[str, ...] = ()
    """Tasks it depends on that are not done."""
    result: str | None = None
    """The one that counts, or that waits for a person."""
    ready_ms: int = 0
    """When its next attempt may start, where it rests after a failure."""
    spent: int = 0
    """Attempts that failed on what it stands on now."""
    refit: str | None = None
    """The result that does not fit into the branch, and that nobody has tried to fit in."""

    @property
    def is_retry(self) -> bool:
        """Whether its next attempt follows a failed one, and is no rebase."""
        return self.spent > 0 and self.refit is None


def standings(
    work: Work, accepted: Branch, now_ms: int, with_review: Branch | None = None
) -> dict[str, ScheduledTask]:
    """Return the state of each task, given `waggle/next` and `waggle/review`."""
    branch = with_review or accepted
    attempts: dict[str, list[Attempt]] = {}
    for one in work.attempts:
        attempts.setdefault(one.task, []).append(one)
    results: dict[str, list[str]] = {}
    for result in work.results.values():
        results.setdefault(result.task, []).append(result.id)
    found = {
        task.id: _standing(
            work, branch, task, attempts.get(task.id, ()), results.get(task.id, ()), now_ms
        )
        for task in work.tasks.values()
    }
    found |= _describe_review_tasks(work, accepted, branch)
    begun = fitting(work, branch)
    return {
        task: replace(one, ready_ms=now_ms + REFIT_MS, why="another result is fitted in first")
        if one.refit and one.state == "ready" and branch.unfit[one.refit] in begun
        else one
        for task, one in found.items()
    }


def _describe_review_tasks(
    work: Work, accepted: Branch, with_review: Branch
) -> dict[str, ScheduledTask]:
    """Return the states of the tasks that are only on `waggle/review`: in review, or held."""
    states: dict[str, ScheduledTask] = {}
    in_review: list[str] = []
    for task, candidate in with_review.taken.items():  # in the order of merging
        if task in accepted.taken:
            continue
        result = work.results[candidate]
        if result.awaits_review:
            in_review.append(task)
            states[task] = ScheduledTask(
                task=task, state="review", result=candidate, why=result.review
            )
            continue
        needed = (states[other] for other in list_prerequisites(work, result) if other in states)
        blockers = [task for other in needed for task in other.waits_for or (other.task,)]
        states[task] = ScheduledTask(
            task=task,
            state="waiting",
            result=candidate,
            # Without a prerequisite, it is here because it merges only on top of one of them.
            waits_for=tuple(dict.fromkeys(blockers or in_review)),
            why="finished; it lands once the work that it is built on is approved",
        )
    return states


def fitting(work: Work, branch: Branch) -> dict[str, str]:
    """The task at which a worker was first, for each reason why results do not fit."""
    unfit = {(why, work.results[one].task) for one, why in branch.unfit.items()}
    held = [
        (work.holders[task].since_ms, task, why)
        for why, task in unfit
        if task in work.holders and work.holders[task].is_worker
    ]
    return {why: task for _, task, why in sorted(held, reverse=True)}


def _standing(  # noqa: PLR0911 - a state each
    work: Work,
    branch: Branch,
    task: WorkTask,
    attempts: Sequence[Attempt],
    results: Sequence[str],
    now_ms: int,
) -> ScheduledTask:
    if task.dropped:
        return ScheduledTask(task=task.id, state="dropped")
    if task.id in branch.taken:
        return ScheduledTask(task=task.id, state="done", result=branch.taken[task.id] or None)
    missing = tuple(one for one in task.depends if one not in branch.taken)
    if missing:
        return ScheduledTask(
            task=task.id, state="waiting", waits_for=missing, why=_missing(work, missing)
        )
    if held := _find_held_candidate(work, branch, results):
        blockers = tuple(other for other in held.held_for if other not in branch.taken)
        return ScheduledTask(task=task.id, state="waiting", waits_for=blockers)
    stands_on = stood_on(branch, task)
    counted = [one for one in attempts if one.at > task.edited_at and one.stood_on == stands_on]
    failed = [one for one in counted if one.outcome == "spent"]
    misfits = sum(one in branch.unfit and work.results[one].at > task.edited_at for one in results)
    spent = len(failed) + _count_fruitless_kills(counted) + misfits // MISFITS
    holder = work.holders.get(task.id)
    if holder is not None and holder.keeps_off(task, now_ms):
        return ScheduledTask(task=task.id, state="running", why=holder.writer, spent=spent)
    if question := _find_open_question(task, attempts):
        return ScheduledTask(task=task.id, state="needs_input", why=question, spent=spent)
    unfit = sorted((work.results[one] for one in results if one in branch.unfit), key=_get_time)
    if unfit and unfit[-1].repeats and unfit[-1].breaks and unfit[-1].at > task.edited_at:
        why = f"rebasing gave the same change, and {branch.unfit[unfit[-1].id]}"
        return ScheduledTask(task=task.id, state="failed", why=why, spent=spent)
    refit = _to_refit(work, branch, attempts, results) if misfits < TRIES * MISFITS else None
    last = max(failed, key=lambda one: one.ended_ms, default=None)
    why = _summarize_note(last.note) if last else branch.unfit[unfit[-1].id] if misfits else ""
    if spent >= TRIES and refit is None:
        said = f"{len(failed) + misfits} attempts" + (f", last: {why}" if why else "")
        return ScheduledTask(task=task.id, state="failed", why=said, spent=spent)
    ready_ms = 0
    # A pause lets passing trouble end, but a rejection is no such trouble.
    alone = [
        one.ended_ms for one in failed if not one.is_rejected and not _others_went_on(one, attempts)
    ]
    if alone and refit is None:
        ready_ms = max(alone) + PAUSES_MS[min(len(alone), len(PAUSES_MS)) - 1]
    return ScheduledTask(
        task=task.id, state="ready", why=why, ready_ms=ready_ms, spent=spent, refit=refit
    )


def _get_time(result: TaskResult) -> int:
    return result.at


def _summarize_note(note: str) -> str:
    """Return a run's note without the test output that follows its first line."""
    return note.partition("\n")[0].removesuffix(":")


def _find_held_candidate(work: Work, branch: Branch, results: Iterable[str]) -> TaskResult | None:
    """Return a good candidate that waits for the replacement of rejected work below it."""
    candidates = (work.results[candidate] for candidate in results if candidate not in branch.unfit)
    return next((one for one in candidates if one.counts or one.awaits_review), None)


def _find_open_question(task: WorkTask, attempts: Iterable[Attempt]) -> str:
    """Return the unanswered questions of `task`. Editing the task answers them too."""
    questions = (attempt.question for attempt in attempts if attempt.outcome == "asked")
    unanswered = (
        asked.text
        for asked in questions
        if asked and asked.answer is None and asked.at > task.edited_at
    )
    return "\n\n".join(dict.fromkeys(unanswered))


def stood_on(branch: Branch, task: WorkTask) -> frozenset[str]:
    """Results that a task stands on now: those of the tasks that it depends on."""
    return frozenset(branch.taken[one] for one in task.depends if branch.taken.get(one))


def _missing(work: Work, missing: Iterable[str]) -> str:
    unknown = sum(one not in work.tasks for one in missing)
    dropped = sum(one in work.tasks and work.tasks[one].dropped for one in missing)
    if dropped:
        return "what it depends on was dropped: edit `depends`, or take that up again"
    return "what it depends on is not here yet" if unknown else ""


def _count_fruitless_kills(attempts: Iterable[Attempt]) -> int:
    """Count the kills that count as failures: so many that came no further."""
    killed = Counter(one.checkpoint for one in attempts if one.outcome == "running")
    return sum(many // KILLS for many in killed.values())


def _others_went_on(attempt: Attempt, others: Iterable[Attempt]) -> bool:
    """Tell whether another attempt went on when this one ended."""
    return any(millis(one.at) < attempt.ended_ms < one.ended_ms for one in others)


def _to_refit(
    work: Work, branch: Branch, attempts: Iterable[Attempt], results: Iterable[str]
) -> str | None:
    """The latest result that does not fit and that no agent was asked to fit in."""
    tried = {one.refits for one in attempts if one.outcome in {"done", "spent"}}
    unfit = [one for one in results if one in branch.unfit and one not in tried]
    return max(unfit, key=lambda one: (work.results[one].at, one), default=None)


# --- which task, and by whom ---------------------------------------------------------------------


def rank_task(task: WorkTask) -> tuple[int, int]:
    """Return the key by which tasks start: priority, then the order in which they were written."""
    return task.priority, task.at


def startable(work: Work, found: Mapping[str, ScheduledTask], now_ms: int) -> list[ScheduledTask]:
    """Return the tasks among `found` that an agent may start on now, in the order to start them.

    A retry waits until no earlier task is ready or running, because it may need one of them.
    """
    ready: list[ScheduledTask] = []
    is_earlier_task_open = False
    for task in sorted(found.values(), key=lambda task: rank_task(work.tasks[task.task])):
        is_due = task.state == "ready" and task.ready_ms <= now_ms
        if is_due and not (task.is_retry and is_earlier_task_open):
            ready.append(task)
        is_running = task.state == "running" and work.holders[task.task].is_worker
        is_earlier_task_open = is_earlier_task_open or is_running or task.state == "ready"
    return ready


def joinable(
    work: Work, found: Mapping[str, ScheduledTask], now_ms: int, until_ms: int | None = None
) -> list[ScheduledTask]:
    """Those of some tasks that a second agent may try beside the first: the most urgent ones.

    The first result that passes counts, so this buys time where an agent would idle. `until_ms` is
    when the second one would have to stop.
    """
    good = [one for one in found.values() if _may_join(work, one, now_ms, until_ms)]
    urgent = min((work.tasks[one.task].priority for one in good), default=0)
    return [one for one in good if work.tasks[one.task].priority == urgent]


def _may_join(work: Work, one: ScheduledTask, now_ms: int, until_ms: int | None) -> bool:
    holder, first = work.holders.get(one.task), at_work(work, one.task)
    if one.state != "running" or holder is None or holder.is_joined or first is None:
        return False
    if work.tasks[one.task].assignee or first.refits or one.spent + 2 > TRIES:
        return False  # somebody said who does it, it is short, or both might fail
    if any(other.ended_ms > millis(first.at) for other in work.attempts if other.task == one.task):
        return False  # it was joined before
    worked_ms, usual_ms = now_ms - holder.since_ms, _usual_ms(work, first.vendor)
    if worked_ms < ALONE_MS or usual_ms / 2 < worked_ms < usual_ms * 2:
        return False  # it is probably done before another one could be
    return until_ms is None or now_ms + (usual_ms or worked_ms) < until_ms


def at_work(work: Work, task: str) -> Attempt | None:
    """The attempt of the worker that has a task, once it has begun."""
    holder = work.holders.get(task)
    if holder is None or not holder.is_worker:
        return None
    replica = holder.writer.partition("/")[0]
    here = (
        one
        for one in work.attempts
        if one.task == task and one.outcome == "running" and one.replica == replica
    )
    return max(here, key=lambda one: one.at, default=None)


def _usual_ms(work: Work, vendor: str) -> int:
    """How long a client's accepted attempts take; 0 where too few are known."""
    took = sorted(
        one.ended_ms - millis(one.at)
        for one in work.attempts
        if one.vendor == vendor and one.outcome == "done"
    )
    return took[len(took) // 2] if len(took) >= KNOWN else 0


def is_begun(work: Work, task: str, claims: Mapping[str, int]) -> bool:
    """Tell whether a device is at work on a task since it claimed it; `claims` say when each did.

    It may have heard too late that another one's claim was earlier: then that one gives way.
    """
    return any(
        one.task == task and one.outcome == "running" and one.at > claims[one.replica]
        for one in work.attempts
        if one.replica in claims
    )


def resting(attempts: Iterable[Attempt], replica: str, now_ms: int) -> dict[str, int]:
    """Vendors that start nothing on this device now, and until when.

    A client that says when its limit ends rests till then. One whose starts end at once without
    any change, twice in a row, is taken to be at a limit whose words nobody knows.
    """
    found: dict[str, int] = {}
    in_vain: Counter[str] = Counter()
    mine = [one for one in attempts if one.replica == replica and one.outcome != "running"]
    for one in sorted(mine, key=lambda one: one.ended_ms):
        if one.outcome == "paused":
            if one.at_limit:
                found[one.vendor] = one.until_ms or one.ended_ms + VENDOR_PAUSES_MS[0]
            continue  # else its worker stopped it, which says nothing of the client
        in_vain[one.vendor] = in_vain[one.vendor] + 1 if one.fruitless else 0
        if in_vain[one.vendor] >= FRUITLESS:
            step = min(in_vain[one.vendor] - FRUITLESS, len(VENDOR_PAUSES_MS) - 1)
            found[one.vendor] = one.ended_ms + VENDOR_PAUSES_MS[step]
        else:
            found.pop(one.vendor, None)
    return {vendor: until for vendor, until in found.items() if until > now_ms}


# --- the tests of the branch ---------------------------------------------------------------------


class TreeToTest(Struct, frozen=True):
    """Which of the branch's trees is to be tested next; 0 is the target's own."""

    place: int


class Culprit(Struct, frozen=True):
    """The commit of the branch with which its tests begin to fail, by its place; 1 is the first."""

    place: int


def next_test(
    trees: Sequence[str], work: Work, busy: Collection[str] = ()
) -> TreeToTest | Culprit | None:
    """What is to be tested to know the tip, by halves; None where it passes.

    `trees` are the target's and those after each commit of the branch, `busy` those that others
    test now: then it is what tells most besides. A part that fails is looked into before the tip:
    results come faster than tests run, so the tip would always be a new one.
    """
    last = len(trees) - 1
    low = max((n for n in range(last + 1) if trees[n] in work.passing), default=-1)
    if low == last:
        return None
    high = min((n for n in range(low + 1, last + 1) if trees[n] in work.failing), default=None)
    if high is None:
        return TreeToTest(last)
    if low < 0:
        return TreeToTest(0) if high else Culprit(0)
    if high - low == 1:
        return Culprit(high)
    known = [low, high, *(n for n in range(low + 1, high) if trees[n] in busy)]
    return TreeToTest(max(range(low + 1, high), key=lambda n: min(abs(n - one) for one in known)))


def ground(trees: Sequence[str], branch: Branch, work: Work, task: WorkTask | None) -> int | None:
    """The place up to which the branch passes and holds what a task needs; None: test first.

    Agents start on the longest such part, never on one that still holds what was taken back. Where
    an earlier result did not fit, it has what that one met: else the next one would meet it, too.
    """
    need = {branch.taken[one] for one in (task.depends if task else ()) if branch.taken.get(one)}
    least = max(1 if branch.taken_back else 0, branch.beside.get(task.id, 0) if task else 0)
    placed = [one.result for one in branch.placed]
    need &= {*placed}  # the others are in the target
    for place in range(len(trees) - 1, least - 1, -1):
        if not need <= {*placed[:place]}:
            return None
        if trees[place] in work.passing:
            return place
    return None
