"""The rules for what is wrong with this device, its agents or its data. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from msgspec.structs import replace

from waggle.base.actions import Reason, UserAction
from waggle.base.utils.ids import get_writer_name
from waggle.base.utils.text import format_count, format_truncated_list, join_sentences, shorten_id
from waggle.core.log.format.device_labels import format_device, label_agent
from waggle.core.log.format.entry import format_writer
from waggle.core.state.ignored_decisions import list_trust_actions
from waggle.core.state.start_gate import StartBlock, list_fork_actions
from waggle.core.sync.last_sync import REMOVED, REPOINTED
from waggle.workqueue.attention.conflict_items import iter_conflict_items
from waggle.workqueue.attention.facts import AttentionFacts, InvalidLog
from waggle.workqueue.attention.items import (
    AttentionItem,
    build_item,
    build_item_id,
    format_item_time,
)
from waggle.workqueue.attention.queue_notices import UPGRADE_STEP, describe_older_devices

if TYPE_CHECKING:
    from waggle.agents.runs.paused_agents import ClientBackoff
    from waggle.core.log.journal.quarantine import QuarantinedEntry
    from waggle.core.membership.agent_status import AgentShape
    from waggle.core.sync.replication_status import RemoteStatus

UNREACHABLE_MS_MAX = 24 * 3600 * 1000
"""A remote whose every sync has failed for this long is no longer expected to return by itself."""
_SYNC = UserAction(label="Sync again", command="sync")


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
        *(replace(item, device=facts.replica) for item in _iter_sync_items(facts)),
        *_iter_device_items(facts),
        *_iter_unresponsive_agents(facts),
        *iter_conflict_items(facts),
    ]


def _iter_start_obstacles(facts: AttentionFacts) -> Iterator[AttentionItem]:
    """Yield what keeps agents from starting on any task."""
    if facts.block:
        yield _build_block_item(facts.block, facts)
    for selector, failure in facts.queue_failures.items():
        title = f"The merge queue for {selector or 'the default branch'}"
        cause = "This device cannot work out the states of the tasks in this merge queue."
        reason = Reason(join_sentences(cause, failure), (_SYNC,))
        item = build_item("blocked", selector, title, reason)
        identity = build_item_id(item.kind, "queue", selector, facts.replica)
        yield replace(item, id=identity, device=facts.replica)
    # Several workers in a clone usually share an obstacle. Otherwise the oldest comes first.
    hindered = [plans for plans in facts.plans if plans.obstacle]
    if plans := min(hindered, key=lambda plans: plans.obstacle_ms, default=None):
        reason = plans.obstacle_reason or Reason(plans.obstacle)
        fix = UserAction(label="Fix this problem. The worker then continues by itself")
        actions = reason.actions or (fix,)
        title = f"The worker on device {format_device(facts.replica)}"
        item = build_item("worker", facts.replica, title, Reason(reason.cause, actions))
        identity = build_item_id(item.kind, facts.replica, reason.code)
        yield replace(item, id=identity, since_ms=plans.obstacle_ms, device=facts.replica)
    for agent in facts.queue.resting if facts.queue else ():
        if item_for_agent := _find_agent_item(agent):
            yield item_for_agent


def _build_block_item(block: StartBlock, facts: AttentionFacts) -> AttentionItem:
    title, reason = "No work starts", Reason(block.cause, block.actions)
    if block.is_pause:
        # An agent, a program or a colleague writes under another name, and that is news.
        is_own = bool(block.by) and get_writer_name(block.by) == facts.user_name
        item = build_item("paused", "", title, reason)
        return replace(item, since_ms=block.since_ms, is_own_decision=is_own)
    item = build_item("blocked", "", title, reason)
    return replace(item, id=build_item_id(item.kind, facts.replica), device=facts.replica)


def _find_agent_item(agent: ClientBackoff) -> AttentionItem | None:
    """Return the item for the paused `agent`, unless its pause is expected to end by itself."""
    from waggle.agents.runs.availability import advise_on_pause  # slow to load; a pause is rare

    lasted_ms = agent.last_ms - agent.since_ms
    name = label_agent(agent.name)
    remedy = advise_on_pause(name, agent.error_kind, lasted_ms, has_named_end=bool(agent.until))
    if remedy is None:
        return None
    action = join_sentences(
        remedy,
        "Do that on the same device. A running worker then tries the agent again within minutes.",
        "If you change an environment variable or an --agent value, restart the worker.",
    )
    subject = f"{agent.device}/{agent.name.rpartition('/')[2]}"
    cause = (
        f"The agent {name} cannot work on device {format_device(agent.device)}, so the worker "
        "there gives it no tasks for now."
    )
    cause = join_sentences(cause, f"Reason: {agent.why}")
    item = build_item("agent", subject, f"Agent {name}", Reason(cause, (UserAction(label=action),)))
    return replace(item, since_ms=agent.since_ms, device=agent.device)


# --- what stays on this device -------------------------------------------------------------------


def _iter_sync_items(facts: AttentionFacts) -> Iterator[AttentionItem]:
    """Yield what keeps this device's records from the others."""
    for name, remote in facts.remotes.items():
        if reason := _explain_failed_sync(name, remote, facts):
            item = build_item("sync", name, f"Remote {name}", reason)
            identity = build_item_id(item.kind, name, facts.replica)
            yield replace(item, id=identity, since_ms=remote.done_ms or remote.failing_ms or None)
    yield from map(_build_secret_item, facts.quarantined)
    if facts.quarantined_count > len(facts.quarantined):
        cause = (
            "waggle kept some log entries from syncing because they may contain a secret, and now "
            "cannot read all of them. They stay on this device."
        )
        check = UserAction(
            label=f"Check waggle's data in .git/waggle on device {format_device(facts.replica)}"
        )
        reason = Reason(cause, (check, _build_held_action("see why they cannot be read")))
        yield build_item("secret", facts.replica, "Quarantined entries", reason)
    if facts.unpushed:
        cause = (
            f"The files of {format_count(len(facts.unpushed), 'candidate')} were not sent to your "
            "other devices, because they are based on commits that you have not pushed. Sending "
            "them would also publish those commits."
        )
        publish = UserAction(
            label="Publish those commits",
            command="sync",
            options=(("unpushed", ""),),
            outcome="send the files together with those commits",
        )
        push = UserAction(
            label="Or push those commits with git. The next sync then sends the files"
        )
        reason = Reason(cause, (publish, push))
        yield build_item("unpushed", facts.replica, "Candidates that are not sent", reason)


def _explain_failed_sync(name: str, remote: RemoteStatus, facts: AttentionFacts) -> Reason | None:
    """Return why the remote `name` needs a person, or None if it does not."""
    if not remote.trouble:
        return None
    if remote.trouble == REMOVED:
        return _explain_removed_remote(name, facts.suggested_remote)
    if remote.trouble == REPOINTED:
        cause = (
            f"waggle has stopped syncing, because {name} now points to another repository than the "
            "one that you chose for the log. Your devices do not see each other's work."
        )
        choose = UserAction(
            label="Choose it again",
            command="init",
            options=(("remote", name),),
            outcome=f"send the log to where {name} points now",
        )
        restore = UserAction(label=f"Or point {name} back with `git remote set-url`")
        return Reason(cause, (choose, restore))
    from waggle.base.git.remote_errors import FAILURE_MEANINGS, TRANSIENT_KINDS  # slow to load

    meaning = FAILURE_MEANINGS.get(remote.trouble, remote.trouble)
    retry = replace(_SYNC, outcome="try again and see how to correct the problem")
    if name != "origin" and "@" not in name:  # a URL is stored without its credentials
        retry = replace(retry, operands=(name,))
    consequence = "Until a sync succeeds, your devices may not see each other's work."
    if remote.trouble not in TRANSIENT_KINDS:
        cause = join_sentences(f"The last sync with {name} failed.", meaning, consequence)
        return Reason(cause, (retry,))
    # Working offline is normal. Only failed attempts count, since a device may also have been off.
    if not remote.failing_ms or remote.tried_ms - remote.failing_ms < UNREACHABLE_MS_MAX:
        return None
    failure = f"Every sync with {name} since {format_item_time(remote.failing_ms)} has failed."
    cause = join_sentences(failure, meaning, consequence)
    check = UserAction(label=f"Check that device {format_device(facts.replica)} can reach {name}")
    return Reason(cause, (retry, check))


def _explain_removed_remote(name: str, suggested: str) -> Reason:
    cause = (
        f"waggle has stopped syncing, because the remote {name}, which you chose for the log, no "
        "longer exists under that name. Your devices do not see each other's work."
    )
    choose = UserAction(label="Choose another remote with `waggle init --remote URL`")
    if suggested:
        choose = UserAction(
            label=f"Choose {suggested}",
            command="init",
            options=(("remote", suggested),),
            outcome=f"send the log to {suggested}",
        )
    restore = UserAction(label=f"Or add {name} again with `git remote add`")
    return Reason(cause, (choose, restore))


def _build_secret_item(entry: QuarantinedEntry) -> AttentionItem:
    places = [f"{hit.rule} in {hit.place}:{hit.line}" for hit in entry.draft.findings]
    name = shorten_id(entry.id)
    cause = (
        "waggle has not added this entry to its log, which is permanent and is synced to other "
        "devices, because the entry may contain a secret "
        f"({format_truncated_list(places, 3)}). It stays on this device unless you release it."
    )
    release = UserAction(
        label="It is harmless: record it",
        command="release",
        operands=(name,),
        outcome="release it into the log, if it has no secret",
    )
    reason = Reason(cause, (release, _build_held_action("see what was found")))
    return build_item("secret", entry.id, f"Quarantined entry {name}", reason)


def _build_held_action(outcome: str) -> UserAction:
    return UserAction(label="See the entries", command="held", outcome=outcome, is_reading=True)


# --- other devices and their agents --------------------------------------------------------------


def _iter_device_items(facts: AttentionFacts) -> Iterator[AttentionItem]:
    """Yield what is wrong with the logs of other devices."""
    for device, last in facts.forks.items():
        cause = (
            f"Device {format_device(device)} has written two conflicting versions of its log, "
            "which records its work. That happens when a copy of its "
            "waggle data is used, such as a restored backup. waggle applies neither version "
            "until you choose one."
        )
        reason = Reason(cause, list_fork_actions(device, last))
        yield build_item("fork", device, _name_device(device), reason)
    for device, log in sorted(facts.invalid_logs.items()):
        actions = _list_invalid_log_actions(device, log, facts.replica)
        cause = (
            f"A part of the log of device {format_device(device)} failed verification, so waggle "
            "ignores the work that is recorded there. That part may "
            "be damaged or forged."
        )
        reason = Reason(cause, actions)
        yield build_item("invalid log", device, _name_device(device), reason)
    for device in facts.untrusted | facts.untrusted_questions:
        work = []
        if count := facts.untrusted.get(device, 0):
            work.append(format_count(count, "candidate"))
        if questions := facts.untrusted_questions.get(device):
            work.append(f"{format_count(questions, 'question')} for a person")
        cause = (
            f"waggle ignores {' and '.join(work)} from {format_device(device)}, "
            "because you have not trusted that device."
        )
        reason = Reason(cause, list_trust_actions(device))
        item = build_item("untrusted", device, _name_device(device), reason)
        yield replace(item, ignored_candidates=count)
    for ignored in facts.ignored_operators:
        title = _name_device(ignored.device)
        item = build_item("ignored decision", ignored.device, title, ignored.reason)
        yield replace(item, since_ms=ignored.latest_ms)
    for device in facts.older_devices:
        upgrade = UserAction(label=UPGRADE_STEP)
        reason = Reason(describe_older_devices([device]), (upgrade,))
        yield build_item("upgrade", device, _name_device(device), reason)


def _list_invalid_log_actions(device: str, log: InvalidLog, replica: str) -> tuple[UserAction, ...]:
    show = UserAction(label="Verify", command="verify", outcome="see what failed", is_reading=True)
    deletions = " && ".join(f"git update-ref -d {ref}" for ref in log.refs)
    discard = UserAction(
        label=(
            "Once no remote has the invalid part any more, delete the local copy of it with "
            f"`{deletions}`"
        )
    )
    if device == replica:
        return discard, show
    distrust = UserAction(
        label="Accept nothing more from it",
        command="members distrust",
        operands=(device,),  # a prefix does not name a device without a valid entry
        options=(("after", str(log.accepted)), ("reason", "invalid")),
        outcome="keep that device's valid entries and accept nothing more from it",
    )
    return distrust, discard, show


def _name_device(device: str) -> str:
    return f"Device {format_device(device)}"


def _format_silence(agent: AgentShape) -> str:
    """Return " since" and the local time at which `agent` was last seen, or "" if unknown."""
    from datetime import datetime  # imported lazily: few commands need it

    last_seen = agent.seen or agent.since
    if last_seen is None:
        return ""
    seen_ms = round(datetime.fromisoformat(last_seen).timestamp() * 1000)
    return f" since {format_item_time(seen_ms)}"


def _iter_unresponsive_agents(facts: AttentionFacts) -> Iterator[AttentionItem]:
    """Yield the silent agents that still hold a task. Once the claim ends, others can take it."""
    for agent in facts.agents:
        writer, task = f"{agent.replica}/{agent.name}", agent.doing or ""
        if agent.state not in {"suspect", "lapsed"} or facts.holders.get(task) != writer:
            continue
        name = shorten_id(task)
        cause = (
            f"This agent took task {name}, but has given no sign of life{_format_silence(agent)}. "
            "It may "
            "have crashed or gone offline. Others leave the task alone until its claim expires."
        )
        take = UserAction(
            label="Take over",
            command="task take",
            operands=(name,),
            options=(("anyway", ""),),
            outcome="take over the task now",
        )
        restart = UserAction(label="To let the agent keep the task, restart the agent")
        reason = Reason(cause, (take, restart))
        title = label_agent(format_writer(writer, facts.replica))
        item = build_item("unresponsive", writer, title, reason)
        yield replace(item, task=task, device=agent.replica)
