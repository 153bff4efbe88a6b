"""The page of one item that needs a person, to which its notification links.

It shows what is being decided. The buttons come from the item's actions; see item_forms.py.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.records.runs import list_runs
from waggle.base.utils.parsing import decode_json
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.candidates import list_latest_by_replica
from waggle.core.votes.finding_text import list_choices
from waggle.core.winners import leaderboard
from waggle.core.winners.task_answers import build_task_answers
from waggle.interfaces.commands.results import lookup
from waggle.interfaces.commands.tasks.listing import task_show
from waggle.interfaces.web import effect_preview
from waggle.interfaces.web.candidate_diffs import read_change
from waggle.interfaces.web.effect_preview import EffectPreview
from waggle.interfaces.web.goal_page import find_goal_page
from waggle.interfaces.web.inbox import describe_progress
from waggle.interfaces.web.site import PageRequest, PageView
from waggle.interfaces.web.task_attempts import list_attempts
from waggle.testrunner.runs import case_store
from waggle.workqueue.attention.inbox_rule import find_row_item
from waggle.workqueue.attention.items import AttentionItem, sort_for_inbox

if TYPE_CHECKING:
    from waggle.interfaces.commands.context import Context
    from waggle.workqueue.attention.facts import AttentionFacts

CHANGES_MAX = 4
"""A page shows the diffs of this many tied candidates."""
UNTRUSTED_CANDIDATES_MAX = 20
_LATEST = 2**63 - 1
_CHANGE_KINDS = frozenset({"review", "winner", "objection", "tie"})


class LastFailure(Struct, frozen=True):
    """The newest candidate of a failed task."""

    candidate: BallotCandidate
    assertions: Mapping[str, str]
    """The message of each failing test, which is "" if this device has stored none."""
    note: str
    """What its run has recorded. A worker adds the end of the tests' output."""


class _EntryKind(Struct, frozen=True):
    kind: str = "unknown"


def build_item_page(context: Context, request: PageRequest) -> PageView:
    """Build the page of an item, or one that says that it no longer waits."""
    items = sort_for_inbox(request.attention.inbox_items)
    known = request.attention.items
    item = next((item for item in known if item.id == request.path["item"]), None)
    if item is None:
        return PageView(
            template="item_gone.html",
            title="No such item",
            nav="overview",
            status=404,
            values={"items": items, "progress": describe_progress(request.attention.next_actors)},
        )
    item = find_row_item(item, known)  # a skipped routine's notification links to its own item
    place = {"items": items, "position": items.index(item) if item in items else None}
    if item.kind == "goal":
        goal_page = find_goal_page(context.space, item.task or "", request.attention)
        if goal_page:
            return replace(goal_page, nav="overview", values={**goal_page.values, **place})
    tasks = list_tasks_by_id(context.space.refresh_view(), [item.task or ""])
    task = tasks[0] if tasks else None
    values = {
        "entry": item,
        **place,
        "task": task,
        "replica": context.space.replica,
        "preview": _preview_effect(context, item, request.attention.facts),
        **_read_device_details(context, item, request.attention.facts),
        **(_read_task_details(context, item, task) if task else {}),
    }
    return PageView(template="item.html", title=item.title, nav="overview", values=values)


def _read_task_details(context: Context, item: AttentionItem, task: Task) -> dict[str, object]:
    if item.effect or item.goal:
        return {}
    if item.kind == "task conflict":
        return {"conflicts": task_show(context, task.id).conflicts}
    details: dict[str, object] = {}
    if task.body.wants_answer:
        details["answers"] = build_task_answers(context.space, task)
    elif item.kind in _CHANGE_KINDS:
        candidates = _list_offered_candidates(context, item, task)
        shown = candidates[:CHANGES_MAX]
        details["changes"] = [read_change(context, other) for other in shown]
        details["more_changes"] = len(candidates) - len(shown)
    elif item.kind == "failed":
        details["failure"] = _read_last_failure(context, task)
    if item.kind in {"failed", "stopped"}:
        details["attempts"] = list_attempts(context, task)
    return details


def _read_device_details(
    context: Context, item: AttentionItem, facts: AttentionFacts
) -> dict[str, object]:
    if item.to_land:
        queued = (result for queue in facts.queues for result in queue.results)
        return {"to_land": [result for result in queued if result.result in item.to_land]}
    if item.kind == "file conflict":
        removals = [removal for removal in facts.files.removed if removal.path == item.subject]
        return {"removals": removals}
    if item.kind == "untrusted":
        db = context.space.refresh_view()
        made = list_latest_by_replica(db, [item.subject], UNTRUSTED_CANDIDATES_MAX, _LATEST)
        return {"worked_on": list_tasks_by_id(db, {candidate.task for candidate in made})}
    for entry in facts.quarantined:
        if item.kind == "secret" and entry.id == item.subject:
            # The template never gets the entry, so it cannot print the secret.
            kind = decode_json(entry.draft.encoded, _EntryKind).kind
            return {"findings": entry.draft.findings, "entry_kind": kind}
    return {}


def _preview_effect(
    context: Context, item: AttentionItem, facts: AttentionFacts
) -> EffectPreview | None:
    if item.effect:
        return effect_preview.preview_task_effect(context, item.effect)
    if item.kind == "in doubt":
        return effect_preview.preview_doubt(context.space, item.subject)
    for request in facts.requests:
        if request.id == item.subject:
            return effect_preview.preview_request(context, request)
    return None


def _list_offered_candidates(
    context: Context, item: AttentionItem, task: Task
) -> list[BallotCandidate]:
    """Return the candidates between which `item` asks to decide."""
    ids = [item.candidate, *list_choices(item.finding)]
    if item.finding.kind == "outdated_test":
        ids += item.finding.candidates[:1]
    if item.kind == "tie" and not item.finding.needs_person:
        outcome = leaderboard.rank_candidates(context.space, task.id)
        ids += [candidate.id for candidate in outcome.equals]
    return [lookup.load_candidate(context, name, task.id) for name in dict.fromkeys(ids) if name]


def _read_last_failure(context: Context, task: Task) -> LastFailure | None:
    places = leaderboard.rank_candidates(context.space, task.id).places
    if not places:
        return None
    candidate = max((place.candidate for place in places), key=lambda candidate: candidate.at)
    messages: dict[str, str] = {}
    for outcomes in case_store.load_outcomes(context.space, candidate.id):
        messages |= outcomes.messages
    verdict = candidate.verdict
    tests = (*verdict.failing_tests, *verdict.broken_tests) if verdict else tuple(messages)
    assertions = {test: messages.get(test, "") for test in tests}
    runs = list_runs(context.space.refresh_view(), task.id)
    note = next((run.note for run in runs if run.candidate == candidate.id), "")
    return LastFailure(candidate, assertions, note)
