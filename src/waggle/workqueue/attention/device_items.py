"""The rules for what is wrong with this device, its agents or its data. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from msgspec.structs import replace

from waggle.base.actions import Reason, TextChoice, TextInput, UserAction
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.text import format_count, format_truncated_list, shorten_id
from waggle.core.files import doubts
from waggle.core.log.format.device_labels import format_device, label_agent, label_writer
from waggle.core.log.format.entry import format_writer
from waggle.workqueue.attention.facts import AttentionFacts, TaskConflict
from waggle.workqueue.attention.items import (
    AttentionItem,
    AttentionKind,
    PossibleAnswer,
    build_item,
    build_item_from_reason,
    build_item_id,
)
from waggle.workqueue.attention.queue_notices import UPGRADE_STEP, describe_older_devices

if TYPE_CHECKING:
    from waggle.agents.runs.paused_agents import ClientBackoff
    from waggle.core.state.facts import Fact
    from waggle.core.state.registers import Register


def list_device_items(
    facts: AttentionFacts, task_items: Sequence[AttentionItem]
) -> list[AttentionItem]:
    """Return the items that are not about the progress of one task, given those that are."""
    listed = {item.task for item in task_items}
    startable = sum(
        not waits and task not in listed and task not in facts.holders
        for task, waits in facts.unfinished.items()
    )
    return [
        *(replace(item, blocks=startable) for item in _iter_start_obstacles(facts)),
        *_iter_budget_items(facts),
        *_iter_sync_items(facts),
        *_iter_device_items(facts),
        *_iter_unresponsive_agents(facts),
        *_iter_file_items(facts),
        *map(_build_task_conflict_item, facts.task_conflicts),
        *(_build_fact_conflict_item(conflict, facts.replica) for conflict in facts.fact_conflicts),
    ]


def _iter_start_obstacles(facts: AttentionFacts) -> Iterator[AttentionItem]:
    """Yield what keeps agents from starting on any task."""
    if block := facts.block:
        kind: AttentionKind = "paused" if block.is_pause else "blocked"
        item = build_item_from_reason(kind, "", "No work starts", block.reason, "upgrade waggle")
        if block.is_pause:
            resume = UserAction(label="Resume", command="resume", outcome="ends the pause")
            item = build_item(kind, "", item.title, Reason(item.cause, (resume,)))
            yield replace(item, id=build_item_id(kind, block.since_ms), since_ms=block.since_ms)
        else:
            identity = build_item_id(item.id, facts.replica)
            yield replace(item, id=identity, summary=block.reason, device=facts.replica)
    for selector, reason in facts.queue_failures.items():
        title = f"The merge queue for {selector or 'the target'}"
        cause = f"the states of its tasks are unknown here: {reason}"
        item = build_item_from_reason("blocked", selector, title, cause, "run `waggle sync`")
        yield replace(item, device=facts.replica)
    # Several workers in a clone usually share an obstacle.
    for plans in {plans.obstacle: plans for plans in facts.plans if plans.obstacle}.values():
        title = f"The worker on device {format_device(facts.replica)}"
        action = "remove that cause, and the worker goes on"
        item = build_item_from_reason("worker", facts.replica, title, plans.obstacle, action)
        # Its text can count tasks, and a new count is no news.
        identity = build_item_id("worker", facts.replica, plans.obstacle_ms)
        yield replace(item, id=identity, since_ms=plans.obstacle_ms, device=facts.replica)
    for agent in facts.queue.resting if facts.queue else ():
        if item_for_agent := _find_agent_item(agent):
            yield item_for_agent


def _find_agent_item(agent: ClientBackoff) -> AttentionItem | None:
    """Return the item for the paused `agent`, unless its pause is expected to end by itself."""
    from waggle.agents.runs.availability import find_remedy  # slow to load, and a pause is rare

    lasted_ms = agent.last_ms - agent.since_ms
    remedy = find_remedy(agent.error_kind, lasted_ms, has_named_end=bool(agent.until))
    if remedy is None:
        return None
    action = (
        f"{remedy} on device {format_device(agent.device)}; a running worker tries it again "
        "within minutes"
    )
    name = label_agent(agent.name)
    subject = f"{agent.device}/{agent.name.rpartition('/')[2]}"
    cause = f"{name} cannot work: {agent.why}"
    item = build_item("agent", subject, f"Agent {name}", Reason(cause, (UserAction(label=action),)))
    return replace(item, since_ms=agent.since_ms, device=agent.device)


def _iter_budget_items(facts: AttentionFacts) -> Iterator[AttentionItem]:
    """Yield the endpoints that a worker here pays without a limit, although it has a budget."""
    for name in sorted({name for plans in facts.plans for name in plans.uncounted}):
        cause = f"the worker's budget does not count {name}, which reports no cost"
        action = (
            "start the worker again with `--price INPUT/OUTPUT`, in dollars per million tokens, "
            "among that agent's own options; `--price 0/0` declares it free"
        )
        item = build_item(
            "budget",
            f"{facts.replica}/{name}",
            f"Agent {name}",
            Reason(cause, (UserAction(label=action),)),
        )
        yield replace(item, device=facts.replica)


def _iter_sync_items(facts: AttentionFacts) -> Iterator[AttentionItem]:
    """Yield what keeps this device's records from the others."""
    items = []
    for name, remote in facts.remotes.items():
        # Working offline is normal, and syncing resumes by itself.
        if remote.trouble and not _is_transient(remote.trouble):
            cause = f"sync failed ({remote.trouble})"
            action = "`waggle sync` tries again, and says how to correct it"
            item = build_item(
                "sync", name, f"Remote {name}", Reason(cause, (UserAction(label=action),))
            )
            items.append(replace(item, since_ms=remote.done_ms or None))
    for entry in facts.quarantined:
        places = [f"{hit.rule} in {hit.place}:{hit.line}" for hit in entry.draft.findings]
        name = shorten_id(entry.id)
        action = f"`waggle held` shows it, and `waggle release {name}` records it if it is harmless"
        cause = f"it may contain a secret: {format_truncated_list(places, 3)}"
        items.append(
            build_item(
                "secret",
                entry.id,
                f"Quarantined entry {name}",
                Reason(cause, (UserAction(label=action),)),
            )
        )
    if facts.quarantined_count > len(facts.quarantined):
        cause, action = "some of them cannot be read", "`waggle held` says why"
        items.append(
            build_item(
                "secret",
                facts.replica,
                "Quarantined entries",
                Reason(cause, (UserAction(label=action),)),
            )
        )
    if facts.unpushed:
        cause = f"{format_count(len(facts.unpushed), 'candidate')} based on unpushed commits"
        action = "push those commits, or run `waggle sync --unpushed`"
        title = "Candidates that are not sent"
        items.append(
            build_item("unpushed", facts.replica, title, Reason(cause, (UserAction(label=action),)))
        )
    for item in items:
        yield replace(item, device=facts.replica)


def _is_transient(trouble: str) -> bool:
    from waggle.base.git.remote_errors import TRANSIENT_KINDS  # slow to load

    return trouble in TRANSIENT_KINDS


def _iter_device_items(facts: AttentionFacts) -> Iterator[AttentionItem]:
    """Yield what is wrong with the logs of other devices."""
    for device, last in facts.forks.items():
        cause = "its log has forked, because a copy of its store was used"
        admit = f"waggle members admit {shorten_id(device)} {shorten_id(last)} --reason fork"
        action = (
            f"`waggle verify` shows the fork, and `{admit}` keeps the longest history, which ends "
            f"with entry {shorten_id(last)}"
        )
        yield build_item(
            "fork", device, _name_device(device), Reason(cause, (UserAction(label=action),))
        )
    for device in sorted(facts.invalid_logs):
        cause = "a part of its log failed verification"
        action = "`waggle verify` says how to correct it"
        yield build_item(
            "invalid log", device, _name_device(device), Reason(cause, (UserAction(label=action),))
        )
    for device, count in facts.untrusted.items():
        cause = f"{format_count(count, 'candidate')} ignored, because it is not trusted"
        trust = f"waggle members trust {device[:12]} --operator --reason mine"
        action = f"if it is yours, run `{trust}`"
        item = build_item(
            "untrusted", device, _name_device(device), Reason(cause, (UserAction(label=action),))
        )
        yield replace(item, ignored_candidates=count)
    for ignored in facts.ignored_operators:
        title = _name_device(ignored.device)
        yield build_item(
            "ignored decision",
            ignored.device,
            title,
            Reason(ignored.cause, (UserAction(label=ignored.action),)),
        )
    for device in facts.older_devices:
        cause = describe_older_devices([device])
        item = build_item(
            "upgrade",
            device,
            _name_device(device),
            Reason(cause, (UserAction(label=UPGRADE_STEP),)),
        )
        yield replace(item, summary=f"{cause}. {UPGRADE_STEP}")


def _name_device(device: str) -> str:
    return f"Device {format_device(device)}"


def _iter_unresponsive_agents(facts: AttentionFacts) -> Iterator[AttentionItem]:
    """Yield the silent agents that still hold a task. Once the claim ends, others can take it."""
    for agent in facts.agents:
        writer, task = f"{agent.replica}/{agent.name}", agent.doing or ""
        if agent.state not in {"suspect", "lapsed"} or facts.holders.get(task) != writer:
            continue
        last_seen, name = agent.seen or agent.since, shorten_id(task)
        cause = f"no heartbeat since {last_seen}, while working on task {name}"
        action = f"restart the agent, or take over with `waggle task take {name} --anyway`"
        title = label_agent(format_writer(writer, facts.replica))
        item = build_item("unresponsive", writer, title, Reason(cause, (UserAction(label=action),)))
        yield replace(item, task=task, device=agent.replica)


def _iter_file_items(facts: AttentionFacts) -> Iterator[AttentionItem]:
    for removal in doubts.select_one_removal_per_file(facts.files):
        cause, action = doubts.describe_removal(removal), doubts.format_restore_step(removal)
        yield build_item(
            "file conflict", removal.path, removal.path, Reason(cause, (UserAction(label=action),))
        )
    for kept in facts.files.kept:
        cause, action = doubts.describe_kept_lines(kept), doubts.KEPT_LINES_STEP
        item = build_item(
            "file conflict", kept.path, kept.path, Reason(cause, (UserAction(label=action),))
        )
        yield replace(item, summary=f"{cause}. {action}", device=facts.replica)


def _build_task_conflict_item(conflict: TaskConflict) -> AttentionItem:
    task, name = conflict.task, shorten_id(conflict.task.id)
    cause = f"two devices changed its {format_truncated_list(conflict.fields, 5)}"
    action = f"`waggle task show {name}` shows both values, and the edit that keeps one"
    item = build_item(
        "task conflict", task.id, task.body.title, Reason(cause, (UserAction(label=action),))
    )
    return replace(item, task=task.id, since_ms=conflict.at_ms, fields=tuple(conflict.fields))


def _build_fact_conflict_item(register: Register[Fact], replica: str) -> AttentionItem:
    current = register.latest_head
    options = []
    for head in register.heads:
        source = f", from {head.source}" if head.source else ""
        author = label_writer(head.writer, replica)
        options.append(PossibleAnswer(value=head.value, by=author + source))
    seen = ",".join(head.id[:12] for head in register.heads)
    actions = _list_fact_actions(current, options, seen)
    cause = "agents recorded different values for this fact"
    item = build_item("fact conflict", current.entity, current.attribute, Reason(cause, actions))
    return replace(
        item, options=tuple(options), seen=seen, since_ms=timestamp_to_millis(current.at)
    )


def _list_fact_actions(
    fact: Fact, options: Sequence[PossibleAnswer], seen: str
) -> tuple[UserAction, ...]:
    choices = tuple(
        TextChoice(value=option.value, label=option.value, source=option.by)
        for option in options
        if option.value is not None
    )
    value = TextInput(caption="The correct value", placeholder="VALUE")
    keep = UserAction(
        label="Keep this value",
        command="fact add",
        operands=(fact.entity, fact.attribute),
        options=(("supersedes", seen),),
        text=replace(value, choices=choices),
        outcome="records the correct one",
    )
    actions = [keep, replace(keep, label="Another value", text=value)]
    if len(choices) < len(options):
        retract = replace(keep, label="Retract it", command="fact retract", text=None, outcome="")
        actions.append(retract)
    return tuple(actions)
