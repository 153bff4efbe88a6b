"""Which changes a person has said no to, although no rejection may name those very candidates.

A rejection covers every candidate of its task that makes the same change. So do the removal and the
drop of the task. Answers have their own rule; see corrections.py.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Collection, Sequence
from functools import cache

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.git.locate import Repository
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.grouping import group_by
from waggle.base.utils.ids import get_writer_replica
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.last_word import Decisions, RecordedDecision
from waggle.core.log.view.registry import ExtensionPoint
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state import removals
from waggle.core.state.decision_text import add_reason, describe_lifted, withdraws_task
from waggle.core.state.task_lists import add_twins
from waggle.core.state.tasks import find_task
from waggle.core.votes import candidates, rulings
from waggle.core.votes.changes import ProposedChange, list_changes
from waggle.core.votes.rulings import DatedDecision, PastDecision

IDENTIFY_CHANGE = ExtensionPoint[Callable[[Repository, str, str], str]]("identify_change")
"""Returns an id of the lines by which a commit differs from a base, or "" if it has none."""


class Objection(Struct, frozen=True):
    """A standing no that covers a change."""

    no: RecordedDecision
    is_contradicted: bool
    """Whether someone approved the change without knowing of it."""

    @property
    def cause(self) -> str:
        """Why the change waits. It names no device or time, because pull requests quote it."""
        if withdraws_task(self.no):
            cause = (
                "This change needs approval, because a person dropped or removed its task. The "
                "task is still here only because it was also edited by someone who did not know."
            )
        elif self.is_contradicted:
            cause = (
                "This change needs a new decision, because a person rejected it, and its approval "
                "was given without knowing that."
            )
        else:
            cause = (
                "This change needs approval, because a person has rejected the same change before."
            )
        return add_reason(cause, self.no)


def filter_tasks_with_noes(db: sqlite3.Connection, tasks: Collection[str]) -> set[str]:
    """Return those of `tasks` for which `read_objections` may find anything."""
    return removals.list_kept_tasks(db, tasks) | rulings.filter_tasks_ever_rejected(db, tasks)


def list_contested_changes(view: ViewSnapshot) -> list[ProposedChange]:
    """Return the changes that a rejection may cover, going by the entries alone.

    This is a cheap first look at all tasks, which `read_change_decisions` has to confirm.
    """
    rejections = rulings.read_rejections_by_task(view.db)
    contested = []
    for task, changes in group_by(list_changes(view, rejections), lambda item: item.task).items():
        named = [item for item in changes if any(_covers(no, item) for no in rejections[task])]
        contested += [item for item in changes if any(map(item.is_copy_of, named))]
    return contested


def read_objections(
    space: LocalSpace, task: str, copies: Sequence[str] = (), *, compares_lines: bool = True
) -> dict[str, Objection]:
    """Return the last standing no to each change for `task`; see `read_change_decisions`."""
    objections = {}
    by_change = read_change_decisions(space, task, copies, compares_lines=compares_lines)
    for change, decisions in by_change.items():
        if standing := decisions.list_standing():
            is_contradicted = decisions.find_blocked_yes() is not None
            objections[change] = Objection(standing[-1], is_contradicted)
    return objections


def describe_lifted_noes(space: LocalSpace, candidate: str) -> tuple[str, ...]:
    """Return a text for each no that this device's latest approval of `candidate` has lifted."""
    db = space.refresh_view()
    task = candidates.get_task_id(db, candidate)
    decisions = read_change_decisions(space, task).get(candidate)
    if decisions is not None:
        return describe_lifted(decisions, "this change", space.replica)
    twins = add_twins(db, [task])
    digests: dict[str, str] = {}
    for twin in twins:
        digests |= candidates.read_stated_digests(db, twin)
    # Several people may answer a program's questions on one device, and not see each other.
    is_reserved = find_task(db, task).body.needs_person
    noes, yeses, others = [], [], []
    for item in rulings.list_past_decisions(db, twins):
        is_same = digests.get(item.candidate or "") == digests[candidate]
        if item.candidate is None or (item.rejects and is_same):
            noes.append(item.record)
        elif is_same:
            yeses.append(item.record)
        elif item.rejects:
            continue
        elif is_reserved:
            others.append(replace(item.record, no_verb="given"))
        elif get_writer_replica(item.record.writer) != space.replica:
            noes.append(replace(item.record, no_verb="passed over for another answer"))
    lifted = describe_lifted(Decisions(noes, yeses), "this answer", space.replica)
    return lifted + describe_lifted(Decisions(others, yeses), "a different answer", space.replica)


def read_change_decisions(
    space: LocalSpace, task: str, copies: Sequence[str] = (), *, compares_lines: bool = True
) -> dict[str, Decisions]:
    """Return what people have said about each change for `task`, also in its `copies`.

    Unless it `compares_lines`, which takes git, only a rebase counts as the same change on another
    base.
    """
    view = space.read_snapshot()
    tasks = [task, *copies]
    changes = list_changes(view, tasks)
    if not changes:
        return {}
    past = rulings.list_past_decisions(view.db, tasks)
    removal = Decisions()
    if removals.list_kept_tasks(view.db, [task]):
        removal = removals.read_removal_decisions(view, task)
    approved = {item.candidate for item in rulings.list_for_task(view.db, task)}

    @cache
    def identify_lines(change: ProposedChange) -> str:
        for identify in view.load_extensions(IDENTIFY_CHANGE) if compares_lines else ():
            return identify(space.repository, change.base, change.commit)
        return ""

    by_change = {}
    for change in changes:
        if change.task == task:
            same = [other for other in changes if _is_same(change, other, identify_lines)]
            by_change[change.id] = _collect_decisions(change, same, past, removal, approved)
    return by_change


def _is_same(
    first: ProposedChange, second: ProposedChange, identify_lines: Callable[[ProposedChange], str]
) -> bool:
    if first.is_copy_of(second):
        return True
    if first.base == second.base:
        return False
    return identify_lines(first) == identify_lines(second) != ""


def _collect_decisions(
    change: ProposedChange,
    same: Sequence[ProposedChange],
    past: Sequence[PastDecision],
    removal: Decisions,
    approved: Collection[str | None],
) -> Decisions:
    """Return the decisions that concern `change`, given the candidates that are the `same`."""
    ids = {other.id for other in same}
    approvals = [item for item in past if item.candidate in ids and not item.rejects]
    noes = [
        item
        for item in past
        if any(item.task == other.task and _covers(item, other) for other in same)
    ]
    if change.id in approved:
        own = [item for item in approvals if item.candidate == change.id]
        noes = [no for no in noes if not any(_removes_duplicate(no, yes) for yes in own)]
    # An edit restores a removed task, but says nothing about a rejected change.
    all_noes = [*removal.list_standing(), *(no.record for no in noes)]
    all_noes.sort(key=lambda no: no.at)
    return Decisions(all_noes, [yes.record for yes in approvals])


def _covers(decision: DatedDecision, change: ProposedChange) -> bool:
    """Return whether a `decision` on its task rejects `change`, alone or with all others so far."""
    if decision.candidate is None:
        return timestamp_to_millis(change.at) <= decision.made
    return bool(decision.rejects) and decision.candidate == change.id


def _removes_duplicate(no: PastDecision, approval: PastDecision) -> bool:
    """Return whether a person who had approved a candidate has only rejected a copy of it."""
    is_other_candidate = no.candidate not in {None, approval.candidate}
    return is_other_candidate and no.operator == approval.operator and no.has_seen(approval)
