"""The page of the merge queue: one reading of all that would land, riskiest first."""

from __future__ import annotations

from collections.abc import Container, Sequence
from typing import TYPE_CHECKING

from msgspec import Struct

from waggle.agents.races.running import list_running_agents
from waggle.base.utils.clock import make_timestamp, timestamp_to_millis
from waggle.core.state.tasks import list_tasks_by_id, read_latest_edits
from waggle.core.votes import candidates
from waggle.core.votes.briefing_text import sort_riskiest_first
from waggle.core.votes.briefings import Briefing
from waggle.core.votes.warning_list import list_omissions, list_page_warnings
from waggle.core.winners.representatives import find_landed_candidate
from waggle.interfaces.commands.landing.land import refresh_queue_snapshot
from waggle.interfaces.commands.landing.output import QueuedTaskState, build_branch_model
from waggle.interfaces.commands.output.notice_text import format_other_targets
from waggle.interfaces.commands.output.queue_summary import DAY_MS
from waggle.interfaces.commands.results import lookup
from waggle.interfaces.web.candidate_diffs import ShownChange, read_change
from waggle.interfaces.web.change_buttons import (
    ChangeButtons,
    read_change_buttons,
)
from waggle.interfaces.web.site import PageRequest, PageView
from waggle.workqueue.integration.reverts import describe_side_effects, list_reverted_changes
from waggle.workqueue.integration.work_settings import load_settings
from waggle.workqueue.records.branch import list_candidates_landed_since

if TYPE_CHECKING:
    from waggle.interfaces.commands.context import Context
    from waggle.workqueue.scheduling.snapshot import Snapshot

UNFOLDED_LINES_MAX = 150
"""A diff with more changed lines is folded, and loaded when it is opened."""
PAGE_LINES_MAX = 4000
UNFOLDED_DIFFS_MAX = 50
"""Once a page has this many lines or diffs, the rest are folded too."""
RECENT_MAX = 50
"""The page lists this many of the last day's landed changes, and of its dropped ones."""


class DiffBudget:
    """Decides which diffs a page shows unfolded, in the order in which they are read."""

    def __init__(self) -> None:
        self._lines_left = PAGE_LINES_MAX
        self._diffs_left = UNFOLDED_DIFFS_MAX

    def admit_diff(self, briefing: Briefing) -> bool:
        """Return whether the diff with the size in `briefing` fits, and count it if so."""
        lines = UNFOLDED_LINES_MAX  # if an older version has not recorded the size
        if briefing.lines_added is not None:
            lines = briefing.lines_added + (briefing.lines_removed or 0)
        if lines > min(UNFOLDED_LINES_MAX, self._lines_left) or not self._diffs_left:
            return False
        self._lines_left -= lines
        self._diffs_left -= 1
        return True


class ChangeCard(Struct, frozen=True, kw_only=True):
    """A change that would land."""

    change: QueuedTaskState
    shown: ShownChange | None
    """None if its diff is folded."""
    warnings: Sequence[str]
    is_calm: bool
    """Whether its warnings are shown without color."""
    buttons: ChangeButtons


class RevertCard(Struct, frozen=True, kw_only=True):
    """A landed change that is to be taken out."""

    candidate: str
    briefing: Briefing
    shown: ShownChange | None
    rejected_ms: int
    """0 if it only goes out together with a rejected change."""
    reason: str
    side_effects: Sequence[str]
    buttons: ChangeButtons


def build_queue_page(context: Context, request: PageRequest) -> PageView:
    """Build the page on which a person reads what would land, and lands it or says no."""
    pause = next((item for item in request.attention.items if item.kind == "paused"), None)
    running = {agent.task: agent.title for agent in list_running_agents(context.space)}
    values: dict[str, object] = {"branch": None, "pause": pause, "running": running}
    if load_settings(context.space.store_dir) is not None:  # otherwise the queue never ran here
        values |= _read_queue(context)
    return PageView(template="queue.html", title="Merge queue", nav="merge_queue", values=values)


def _read_queue(context: Context) -> dict[str, object]:
    snapshot = refresh_queue_snapshot(context, "", is_complete=False)
    branch = build_branch_model(context.space, snapshot)
    landing = branch
    if snapshot.local:  # that is another branch, with other files and its own test run
        landing = build_branch_model(context.space, snapshot.local)
    taken = {change.result for change in landing.results}
    left_out = [change for change in branch.results if change.result not in taken]
    changes = [*sort_riskiest_first(landing.results), *sort_riskiest_first(left_out)]
    common = list_common_warnings([_list_change_warnings(change) for change in changes])
    budget = DiffBudget()
    cards = [_build_change_card(context, change, common, budget) for change in changes]
    reverts = _list_revert_cards(context, snapshot.for_landing(), budget)
    outdated = {item.task for item in snapshot.queue.candidates.values() if item.is_outdated}
    return {
        "branch": branch,
        "landing": landing,
        "cards": cards[: len(landing.results)],
        "pull_request_cards": cards[len(landing.results) :],
        "reverts": reverts,
        "revert_failure": snapshot.for_landing().revert_failure,
        "remote": snapshot.target.remote,
        "titles": {change.task: change.title for change in changes},
        "common_warnings": common,
        "sent_back": [task for task in branch.tasks if task.task in outdated and not task.result],
        "dropped": list_dropped_changes(context, {card.buttons.task for card in reverts}),
        "landed": list_landed_changes(context),
        "other_targets": list(format_other_targets(branch.other_targets)),
    }


def _list_change_warnings(change: QueuedTaskState) -> list[str]:
    return list_page_warnings(change.verdict, change.flags, change.doubts)


def list_common_warnings(warnings_by_change: Sequence[Sequence[str]]) -> list[str]:
    """Return the warnings that each of several changes has, which the page then shows once."""
    if len(warnings_by_change) < 2:
        return []
    first, *others = warnings_by_change
    return [warning for warning in first if all(warning in other for other in others)]


def is_calm(change: QueuedTaskState) -> bool:
    """Return whether `change` is known to matter little. A change without a grade is not."""
    if change.doubts or list_omissions(change.flags):
        return False
    if change.briefing.risk:
        return change.briefing.risk == "low"
    return change.verdict is not None and change.verdict.kind == "no_code_change"


def _build_change_card(
    context: Context,
    change: QueuedTaskState,
    common_warnings: Container[str],
    budget: DiffBudget,
) -> ChangeCard:
    shown = None
    if budget.admit_diff(change.briefing):
        candidate = lookup.load_candidate(context, change.result or "", with_track_records=False)
        shown = read_change(context, candidate)
    return ChangeCard(
        change=change,
        shown=shown,
        warnings=[text for text in _list_change_warnings(change) if text not in common_warnings],
        is_calm=is_calm(change),
        buttons=read_change_buttons(context.space, change.task),
    )


def _list_revert_cards(
    context: Context, snapshot: Snapshot, budget: DiffBudget
) -> list[RevertCard]:
    """Return what the next landing reverts, and what it should revert but cannot."""
    queued = snapshot.queue.candidates
    side_effects = {
        change.result: list(describe_side_effects([change]))
        for change in list_reverted_changes(snapshot.queue, snapshot.branch)
    }
    stuck = [item for item in sorted(snapshot.branch.landed) if queued[item].must_be_reverted]
    cards = []
    for name in (*snapshot.branch.reverted, *stuck):
        candidate = lookup.load_candidate(context, name, with_track_records=False)
        shown = None
        if budget.admit_diff(candidate.briefing):
            shown = read_change(context, candidate, is_revert=True)
        card = RevertCard(
            candidate=name,
            briefing=candidate.briefing,
            shown=shown,
            rejected_ms=queued[name].rejected_at if queued[name].must_be_reverted else 0,
            reason=queued[name].rejection,
            side_effects=side_effects.get(name, ()),
            buttons=read_change_buttons(context.space, queued[name].task),
        )
        cards.append(card)
    return cards


def list_dropped_changes(context: Context, reverting: Container[str]) -> list[ChangeButtons]:
    """Return the tasks with a change that were dropped in the last day, latest first.

    Those in `reverting` are left out, because their Undo would seem to take back the revert.
    """
    db = context.space.refresh_view()
    since_ms = context.runtime.now_ms() - DAY_MS
    edited_at = {
        task: edit.at
        for (task, _), edit in read_latest_edits(db, ["state"]).items()
        if timestamp_to_millis(edit.at) >= since_ms
    }
    dropped = []
    for task in list_tasks_by_id(db, edited_at):
        if task.state != "dropped" or not task.visible or task.body.wants_answer:
            continue
        has_landed = task.id in reverting or find_landed_candidate(context.space, task.id)
        if candidates.exist_for_task(db, task.id) and not has_landed:
            dropped.append(task.id)
    dropped.sort(key=edited_at.__getitem__, reverse=True)
    return [read_change_buttons(context.space, task) for task in dropped[:RECENT_MAX]]


def list_landed_changes(context: Context) -> dict[str, ChangeButtons]:
    """Return the candidates that landed in the last day and are not rejected, latest first."""
    view = context.space.read_snapshot()
    since = make_timestamp(context.runtime.now_ms() - DAY_MS)
    landed = {}
    for candidate in list_candidates_landed_since(view, since)[:RECENT_MAX]:
        # A landing can arrive from another device before the candidate that it names.
        for task in candidates.list_tasks_of(view.db, [candidate]):
            if find_landed_candidate(context.space, task) == candidate:
                landed[candidate] = read_change_buttons(context.space, task)
    return landed
