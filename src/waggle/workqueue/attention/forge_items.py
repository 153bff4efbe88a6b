"""The rules for what the forge, its pull requests and a refused landing need. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from msgspec.structs import replace

from waggle.base.actions import Reason, TextInput, UserAction
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.text import end_sentence
from waggle.core.log.format.device_labels import format_device
from waggle.workqueue.attention.forge_waits import ROUND_SUBJECT, ForgeWait
from waggle.workqueue.attention.items import AttentionItem, build_item, build_item_id

if TYPE_CHECKING:
    from waggle.workqueue.landing.landing_refusals import RefusedLanding
    from waggle.workqueue.records.forge import StoredPull
    from waggle.workqueue.scheduling.status_cache import CachedStatus

OUTAGE_MS_MAX = 6 * 3600 * 1000
"""A fault that usually passes needs a person once rounds have seen it for this long."""
_SYNC_ACTION = UserAction(label="Check again", command="forge sync", outcome="check again")


def list_stopped_pulls(pulls: Iterable[StoredPull]) -> list[ForgeWait]:
    """Return a wait for each open pull request that the log leaves to a person."""
    from waggle.workqueue.records.forge_entries import is_left_alone  # only a forge needs these
    from waggle.workqueue.settings.forge_settings import NEEDS_HUMAN_LABEL

    actions = (
        UserAction(label="Push a fix, rerun a flaky check, or merge or close the pull request"),
        UserAction(
            label=(
                f"To have the agent try again instead, remove the label {NEEDS_HUMAN_LABEL} from "
                "the pull request. If the limit is 0 revisions, first raise ci_rounds or "
                "review_rounds in .waggle.toml, and push that change to the branch on which "
                "changes land"
            )
        ),
    )
    waits: dict[int, ForgeWait] = {}
    for stored in pulls:
        pull = stored.body
        if pull.state != "open" or not pull.needs_human or is_left_alone(pull):
            continue
        if pull.number in waits:  # a batch has a record for each of its tasks
            waits[pull.number] = replace(waits[pull.number], task=None)
            continue
        waits[pull.number] = ForgeWait(
            subject=f"pull request #{pull.number}",
            key="needs-human",
            reason=Reason(describe_stopped_pull(pull.needs_human), actions),
            task=pull.task,
            url=pull.url,
            first_ms=timestamp_to_millis(stored.stopped_at),
        )
    return list(waits.values())


def describe_stopped_pull(needs_human: str) -> str:
    """Return why a pull request is left to a person, given the clause that the log stores."""
    return end_sentence(f"waggle has stopped revising this pull request, because {needs_human}")


def needs_person(wait: ForgeWait) -> bool:
    """Return whether `wait` is not expected to end by itself."""
    return not wait.may_pass or wait.last_ms - wait.first_ms >= OUTAGE_MS_MAX


def build_wait_item(wait: ForgeWait, titles: Mapping[str, str], replica: str) -> AttentionItem:
    """Return the item for `wait`, which the device `replica` has seen. `titles` is by task."""
    cause, actions = wait.reason.cause, wait.reason.actions
    if wait.is_failure:
        actions = (*actions, _SYNC_ACTION)
    if wait.subject == ROUND_SUBJECT:
        title = f"The forge, from device {format_device(replica)}"
        item = build_item("forge", replica, title, Reason(cause, actions))
    else:
        # The title of an issue without a task may be unapproved, or hold a secret.
        title = wait.subject.capitalize()
        if wait.task and wait.task in titles:
            title, cause = titles[wait.task], f"{title}: {cause}"
        item = build_item("pull request", wait.subject, title, Reason(cause, actions))
    device = replica if wait.is_failure else None
    # What was announced arose at some earlier time, and must not be news on each device in turn.
    since_ms = None if wait.was_announced else wait.first_ms
    return replace(
        item,
        id=build_item_id(item.kind, *wait.identity, device),
        task=wait.task,
        candidate=wait.candidate,
        device=device,
        since_ms=since_ms,
        forge_url=wait.url or None,
    )


def build_refusal_item(
    refusal: RefusedLanding, status: CachedStatus, selector: str, replica: str
) -> AttentionItem:
    """Return the item for `refusal`, given the `status` of the target with that `selector`."""
    options = (("onto", selector),) if selector else ()
    retry = UserAction(
        label="Try again", command="land", options=options, outcome="try to land again"
    )
    actions = [*refusal.reason.actions, retry]
    if refusal.is_about_branch:
        push = UserAction(
            label="Push a branch for a pull request",
            command="land",
            options=options,
            text=TextInput(caption="The name of the branch", option="as", placeholder="NAME"),
            outcome="push the changes to a branch for a pull request instead",
        )
        actions.append(push)
    reason = Reason(refusal.reason.cause, tuple(actions))
    item = build_item("landing", refusal.onto, f"The merge queue for {refusal.onto}", reason)
    return replace(
        item,
        id=build_item_id("landing", refusal.onto, replica),
        device=replica,
        since_ms=refusal.since_ms,
        to_land=status.landing_results,
        has_revert=len(status.tips) > len(status.results),
    )


def merge_forge_items(
    items: Sequence[AttentionItem], forge_items: Sequence[AttentionItem]
) -> list[AttentionItem]:
    """Return `items` and `forge_items`, with one piece of advice for each task and landing."""
    merged = list(items)
    positions = {_get_topic(item): index for index, item in enumerate(items)}
    for item in forge_items:
        position = positions.get(_get_topic(item))
        if position is None:
            merged.append(item)
        elif _is_better_advice(item, merged[position]):
            merged[position] = replace(item, blocks=merged[position].blocks)
    return merged


def _get_topic(item: AttentionItem) -> tuple[str, str]:
    if item.kind == "landing":
        return "landing", item.subject
    return "task", item.task or item.id


def _is_better_advice(forge_item: AttentionItem, other: AttentionItem) -> bool:
    if other.kind == "review":
        # An approval gets no change merged that the forge holds up for another reason.
        return not any(action.command == "approve" for action in forge_item.actions)
    # Landing is no advice once it has been refused. A task that has failed, was stopped or asks
    # something gets no further until that is resolved, whatever happens on the forge.
    return other.kind == "landing"
