"""The `members` commands, which list devices and decide whose logs are accepted."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Annotated

from msgspec.structs import replace

from waggle.base.actions import TextInput, UserAction
from waggle.base.errors import WaggleError
from waggle.base.utils.model import Model
from waggle.base.utils.text import (
    escape_confusables,
    format_count,
    format_epoch_ms,
    format_timestamp,
    format_truncated_list,
    quote_title,
    sanitize_line,
    shorten_id,
)
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.view import pools, trust
from waggle.core.log.view.delegation import read_delegations
from waggle.core.log.view.trust import (
    Admit,
    AdoptOperator,
    Distrust,
    Trust,
    TrustDecision,
    format_trust_command,
)
from waggle.core.membership.agent_status import AgentShape, list_agents
from waggle.core.membership.trust_decisions import (
    are_operators_known,
    list_consequences,
    resolve_replica_id,
    sign_trust_decisions,
)
from waggle.core.state.ignored_decisions import describe_ignored_decisions
from waggle.core.state.replicas import Replica, list_replicas
from waggle.core.state.retirement import get_retired_replicas
from waggle.core.sync.last_sync import LastSync
from waggle.core.winners import reopened
from waggle.core.winners.reopened import ReopenedTask
from waggle.interfaces.commands.context import Context, Durable
from waggle.interfaces.commands.local_time import localize_time
from waggle.interfaces.commands.operation import ReasonOpt, arg, operation, opt
from waggle.interfaces.commands.output.agent_text import format_agent
from waggle.interfaces.commands.output.last_sync import find_last_sync, format_last_sync

RECENT_ENTRIES = 50
"""How many of a device's newest entries are searched for agent activity."""
MAX_AGENTS_SHOWN = 6
REOPENED_SHOWN_MAX = 100


class TrustDecisionShape(Model, frozen=True, kw_only=True):
    """The trust decision that currently applies to a log."""

    trusted: bool
    last: int | None
    """The last accepted seq, if the log is distrusted."""
    reason: str
    made: str
    operator: str


DecreeShape = TrustDecisionShape  # the released name


class MemberShape(Model, frozen=True, kw_only=True):
    """A replica, and how much of its log is accepted."""

    id: str
    own: bool
    entries: int
    """The number of entries that are stored here and verified."""
    admitted: int
    """How many of them are accepted."""
    held_back: str | None
    """Why the rest are not: `unlisted`, `distrusted`, `future` or `forked`."""
    decree: TrustDecisionShape | None
    forked: str
    future: str | None
    """The timestamp of the first entry that is dated in the future."""
    last: str | None
    """When its last entry was written."""
    last_id: str | None
    agents: tuple[str, ...]
    pool: str | None = None
    """The pool that it joined, if it is an invited worker."""
    revoked: bool = False
    """Whether the invitation with which it joined was revoked."""
    retired: bool = False
    name: str | None = None
    """Its name, if it is this device or a trusted one."""
    claimed_name: str | None = None
    """What it calls itself, if it is not trusted. Any device can claim any name."""


class PoolShape(Model, frozen=True, kw_only=True):
    """A pool of invited workers."""

    name: str
    state: str
    """`open` while workers can join, and then `expired` or `revoked`."""
    expires: str
    """When its last invitation expires."""
    revoked: str | None
    """When it was revoked, unless it has a newer invitation."""
    reason: str
    workers: int
    """How many devices have joined it."""


class MemberList(Model, frozen=True, kw_only=True):
    """All known replicas, starting with this one, and the agents that have joined."""

    members: list[MemberShape]
    agents: list[AgentShape]
    pools: tuple[PoolShape, ...] = ()
    hidden: int = 0
    """The number of retired devices that are not listed."""
    last_sync: LastSync | None = None
    """When this device last synced; None if there is nothing to sync with."""
    ignored_decisions: tuple[str, ...] = ()
    """A sentence for each operator whose decisions do not count on this device."""


def _build_member_model(replica: Replica) -> MemberShape:
    decision = None
    if replica.decision is not None:
        trusted = replica.decision.limit == trust.UNLIMITED_SEQ
        decision = TrustDecisionShape(
            trusted=trusted,
            last=None if trusted else replica.decision.limit,
            reason=replica.decision.reason,
            made=format_epoch_ms(replica.decision.made_ms),
            operator=replica.decision.operator,
        )
    return MemberShape(
        id=replica.replica,
        own=replica.own,
        entries=replica.entries,
        admitted=replica.admitted,
        held_back=replica.held_back,
        decree=decision,
        forked=replica.forked,
        future=format_timestamp(replica.future) if replica.future else None,
        last=format_timestamp(replica.at) if replica.at else None,
        last_id=replica.last or None,
        agents=replica.agents,
        name=replica.name,
        claimed_name=replica.claimed_name,
        pool=replica.invited.pool if replica.invited else None,
        revoked=replica.invited is not None and replica.invited.is_revoked,
    )


def _list_pools(context: Context, replicas: Sequence[Replica]) -> Iterator[PoolShape]:
    worker_counts = Counter(replica.invited.pool for replica in replicas if replica.invited)
    invitations = pools.list_invitations(context.space.view.db)
    for name, latest in {stored.pool: stored for stored in invitations}.items():
        expires_ms = max(
            stored.expires_ms
            for stored in invitations
            if (stored.pool, stored.revoked_ms) == (name, latest.revoked_ms)
        )
        state = "open" if context.runtime.now_ms() <= expires_ms else "expired"
        yield PoolShape(
            name=name,
            state=state if latest.revoked_ms is None else "revoked",
            expires=format_epoch_ms(expires_ms),
            revoked=None if latest.revoked_ms is None else format_epoch_ms(latest.revoked_ms),
            reason=latest.reason or "",
            workers=worker_counts[name],
        )


def _format_pool(pool: PoolShape) -> str:
    states = {
        "open": f"open to new workers until {localize_time(pool.expires)}",
        "expired": f"closed since its invitation expired at {localize_time(pool.expires)}",
        "revoked": f"revoked at {localize_time(pool.revoked)}",
    }
    reason = f": {sanitize_line(pool.reason)}" if pool.reason else ""
    return f"pool {pool.name}: {format_count(pool.workers, 'worker')}, {states[pool.state]}{reason}"


def describe_name(member: MemberShape, listed: Sequence[MemberShape]) -> str:
    """Return a caution if the name of `member` is only claimed, or another in `listed` has it."""
    name = (member.name or member.claimed_name or "").lower()
    if not name:
        return ""
    namesakes = [
        shorten_id(other.id)
        for other in listed
        if other.id != member.id and (other.name or "").lower() == name
    ]
    device = shorten_id(member.id)
    if member.claimed_name is None:
        if not namesakes:
            return ""
        return (
            f"Device {device} has the same name as {format_truncated_list(namesakes, 3)}, so tell "
            "them apart by their ids."
        )
    claim = f'Device {device} is not trusted. It calls itself "{member.claimed_name}"'
    if namesakes:
        claim += f", but is a different device from {format_truncated_list(namesakes, 3)}"
    return f"{claim}. Any device can claim any name, so check its id before you trust it."


def _localize_times(agent: AgentShape) -> AgentShape:
    return replace(
        agent,
        since=localize_time(agent.since),
        seen=localize_time(agent.seen),
        until=localize_time(agent.until),
    )


def _format_members(result: MemberList) -> Iterator[str]:
    agents = [_localize_times(agent) for agent in result.agents]
    labels = {member.id: format_device(member.id) for member in result.members}
    label_width = max(map(len, labels.values()), default=0)
    for member in result.members:
        count = format_count(member.entries, "entry")
        if member.admitted < member.entries:
            count = f"{member.admitted} of {format_count(member.entries, 'entry')} accepted"
        agent_names = format_truncated_list(
            [*map(escape_confusables, member.agents)], MAX_AGENTS_SHOWN, 20
        )
        own_marker = "  (this device)" if member.own else "  (retired)" * member.retired
        last = localize_time(member.last) or "nothing yet"
        yield (
            f"{labels[member.id]:<{label_width}}  {count:<28} {last:<20}  {agent_names}{own_marker}"
        )
        if name_note := describe_name(member, result.members):
            yield f"          {name_note}"
        yield from (f"          {note}" for note in _format_member_notes(member))
        for agent in agents:
            if agent.replica == member.id:
                yield f"          {format_agent(agent, member.id)}"
    member_ids = {member.id for member in result.members}
    for agent in agents:
        if agent.replica not in member_ids:
            yield f"{format_device(agent.replica)}  no log here yet: {format_agent(agent)}"
    yield from map(_format_pool, result.pools)
    if result.hidden:
        yield (
            f"This list leaves out {format_count(result.hidden, 'retired device')}. To list all, "
            "run `waggle members --all`."
        )
    yield from (f"! {sentence}" for sentence in result.ignored_decisions)
    yield from format_last_sync(result.last_sync)


@operation("members", example="waggle members", show=_format_members, reads=True)
def members(
    context: Context, *, all_: Annotated[bool, opt("also list retired devices")] = False
) -> MemberList:
    """List known devices and their trust status.

    Each device records its work in a log. This shows how many entries of each log this device
    accepts, and why it ignores any others. It also lists the pools of invited workers.
    """
    replicas = sorted(list_replicas(context.space), key=lambda item: (not item.own, item.replica))
    retired = get_retired_replicas(context.space.view.db)
    shown = [
        item
        for item in replicas
        if all_ or item.replica not in retired or item.own or item.forked == "open"
    ]
    agents = [
        _update_last_seen(context, item)
        for item in list_agents(context.space, include_retired=all_)
    ]
    return MemberList(
        members=[
            replace(_build_member_model(item), retired=item.replica in retired) for item in shown
        ],
        hidden=len(replicas) - len(shown),
        agents=agents,
        pools=tuple(_list_pools(context, replicas)),
        last_sync=find_last_sync(context),
        ignored_decisions=describe_ignored_decisions(context.space),
    )


def _update_last_seen(context: Context, agent: AgentShape) -> AgentShape:
    """Update an expired agent's last activity from its log entries, which also show that it ran."""
    if agent.state != "lapsed":
        return agent
    links = context.space.get_accepted_entries().read_latest(agent.replica, RECENT_ENTRIES)
    timestamps = [link.envelope.at for link in links if link.envelope.by.name == agent.name]
    last_write = format_timestamp(max(timestamps)) if timestamps else ""
    return replace(agent, seen=last_write) if last_write > (agent.seen or "") else agent


def _format_member_notes(member: MemberShape) -> Iterator[str]:
    """Yield notes on a log's trust state, forks and future timestamps."""
    device = shorten_id(member.id)
    if member.own and not member.entries:
        yield (
            "Other devices will list this one only after it has recorded something and synced. "
            f"To trust it before that, give them its full id: {member.id}"
        )
    if member.pool is not None:
        yield f"invited to pool {member.pool}{', revoked' if member.revoked else ''}"
    if member.held_back == "unlisted":
        yield (
            f"waggle ignores the work of device {device}, because that device is not trusted. If "
            f"you know it, run `waggle members trust {device} --reason TEXT`."
        )
    if member.decree is not None:
        yield _format_current_decision(member.decree)
    if member.forked in _FORK_NOTES:
        yield _FORK_NOTES[member.forked].format(device=device)
    if member.future is not None:
        last_entry = shorten_id(member.last_id or "")
        yield (
            f"Some entries of device {device} are dated in the future, starting at "
            f"{localize_time(member.future)}, so its clock may be wrong. waggle ignores them "
            f"until that time. To accept them now, run `waggle members admit {device} "
            f"{last_entry} --reason TEXT`."
        )


_FORK_NOTES = {
    "open": (
        "The log of device {device} has forked, which means that it has two conflicting "
        "histories. waggle accepts only the entries before the fork. To see both histories, run "
        "`waggle verify`, and then choose one with `waggle members admit`."
    ),
    "settled": (
        "The log of device {device} has forked into two conflicting histories, and one of them "
        "was chosen with `waggle members admit`. You do not need to do anything."
    ),
    "heard": (
        "The log of device {device} has forked, which means that the device signed two "
        "conflicting histories. waggle accepts the one that arrived through git. For details, run "
        "`waggle verify`."
    ),
}


def _format_current_decision(decision: TrustDecisionShape) -> str:
    text = "trusted" if decision.trusted else "distrusted"
    if decision.last:
        text += f" after entry {decision.last}"
    text += f" since {localize_time(decision.made)}"
    if decision.reason:
        text += f": {sanitize_line(decision.reason)}"
    return text


class TrustDecisionRecorded(Model, frozen=True, kw_only=True):
    """A recorded trust decision and its effect on this device."""

    decree: str
    """The id of its entry."""
    kind: str
    member: MemberShape
    others: tuple[MemberShape, ...] = ()
    """The further devices, if several were named."""
    trust_command: str | None = None
    """The command with which they trust this device, if one has signed nothing that is here."""
    notes: list[str]
    reopened: tuple[ReopenedTask, ...] = ()
    """The tasks that were decided, and are now open, gone, or decided otherwise."""
    lapsed_rejections: tuple[ReopenedTask, ...] = ()
    """The tasks with a rejection that no longer applies, so that the same result can win."""
    durable: Durable = Durable()


Decreed = TrustDecisionRecorded  # the released name


def _list_connected_devices(context: Context) -> set[str]:
    """Return the other devices whose operators can rule on answers here."""
    space = context.space
    delegations = read_delegations(space.refresh_view(), frozenset(space.config.operators))
    passed_on = (device for device, grant in delegations.passed_on.items() if grant.is_active)
    return {*delegations.active, *passed_on}


def _record_trust_decision(
    context: Context,
    kind: type[TrustDecision],
    devices: Sequence[str],
    reason: str,
    *,
    include_operator: bool = False,
    **extra_fields: str | int,
) -> TrustDecisionRecorded:
    """Sign and append a decision on all `devices`, or on none if one of them cannot be found.

    `include_operator` also trusts their operators.
    """
    space = context.space
    key = context.load_operator_key()
    replicas = list(dict.fromkeys(resolve_replica_id(space, device) for device in devices))
    body, *extra_bodies = sign_trust_decisions(
        space, key, kind, replicas, reason, extra_fields, include_operator=include_operator
    )
    outcomes = reopened.read_outcomes(space)
    rejections = reopened.read_rejections(space)
    connected = _list_connected_devices(context)
    written, body = context.append(body, *extra_bodies)
    space.commit_journal()
    known = {item.replica: item for item in list_replicas(space)}
    further = [extra for extra in extra_bodies if extra.replica != body.replica]
    decisions = [body, *(extra for extra in further if isinstance(extra, kind))]
    notes = list_consequences(space, decisions, known)
    for device in sorted(connected - _list_connected_devices(context) - set(replicas)):
        notes.append(
            f"Device {format_device(device)} was trusted to decide only through a device that you "
            "named, so its approvals and rejections no longer apply here. If it is yours, run "
            f"`{format_trust_command(device, space.name)}` now."
        )
    is_pending = include_operator and not are_operators_known(space, replicas)
    if is_pending:
        notes.append(_NO_OPERATOR_ENTRIES_NOTE)
    return TrustDecisionRecorded(
        decree=written.id,
        kind=body.KIND,
        member=_build_member_model(known[body.replica]),
        others=tuple(_build_member_model(known[replica]) for replica in replicas[1:]),
        notes=notes,
        reopened=reopened.list_reopened_tasks(space, outcomes),
        lapsed_rejections=reopened.list_lapsed_rejections(space, rejections),
        trust_command=format_trust_command(space.replica, space.name) if is_pending else None,
        durable=Durable(frame=True),
    )


_NO_OPERATOR_ENTRIES_NOTE = (
    "No decision that was signed on that device has been synced yet. Its approvals and rejections "
    "will be accepted when they arrive."
)
_DECISION_SENTENCES = {
    Trust.KIND: "Recorded that you trust device {}.",
    Distrust.KIND: "Recorded that you distrust device {}.",
    Admit.KIND: "Recorded that you accept the log of device {} up to the entry that you chose.",
    AdoptOperator.KIND: "Recorded that you trust the decisions that are signed on device {}.",
}
"""The text that is printed for each kind of trust decision."""


_REJECT_AGAIN = UserAction(
    label="Reject again",
    command="reject",
    operands=("CANDIDATE",),
    text=TextInput(caption="Reason", option="reason"),
    outcome="reject a candidate again if you still do not want it",
)


def _format_trust_decision(result: TrustDecisionRecorded) -> Iterator[str | UserAction]:
    sentence = _DECISION_SENTENCES.get(result.kind, "Recorded your decision on device {}.")
    for member in (result.member, *result.others):
        decision = sentence.format(format_device(member.id))
        if member.entries:
            entries = format_count(member.entries, "log entry")
            yield f"{decision} waggle now accepts {member.admitted} of that device's {entries}."
        else:
            yield f"{decision} Nothing has arrived from it yet."
    yield from result.notes
    if result.reopened:
        count = format_count(len(result.reopened), "task")
        yield (
            f"This change of trust reopens, removes or changes the result of {count} that had been "
            "decided. Check whether anything was already done with the earlier results:"
        )
        yield from _format_tasks(result.reopened)
    if result.lapsed_rejections:
        task_count = len(result.lapsed_rejections)
        tasks = "this task" if task_count == 1 else f"these {task_count} tasks"
        yield (
            f"Because of this change of trust, rejections on {tasks} no longer apply, so the "
            "rejected candidates can win again:"
        )
        yield from _format_tasks(result.lapsed_rejections)
        yield _REJECT_AGAIN
    if result.trust_command:  # not an action, because no button here acts on that device
        place = "on each of them" if result.others else "on that device"
        yield (
            f"Trust goes one way. To have this device trusted in return, run this command {place}, "
            "unless you have already run it:"
        )
        yield f"  {result.trust_command}"


def _format_tasks(tasks: Sequence[ReopenedTask]) -> Iterator[str]:
    for item in tasks[:REOPENED_SHOWN_MAX]:
        yield f"  {quote_title(item.title)} ({shorten_id(item.task)})"
    if len(tasks) > REOPENED_SHOWN_MAX:
        yield f"  and {len(tasks) - REOPENED_SHOWN_MAX} more"


ReplicaArg = Annotated[str, arg("DEVICE", "the device id or a unique prefix")]


@operation(
    "members trust",
    example='waggle members trust 8c1d22aa --operator --reason "my laptop"',
    show=_format_trust_decision,
    writes=True,
)
def members_trust(
    context: Context,
    replica: ReplicaArg,
    others: Annotated[tuple[str, ...], arg("[DEVICE]...", "further devices to trust")] = (),
    *,
    reason: ReasonOpt = "",
    operator_: Annotated[
        bool,
        opt(
            "also accept the approvals, rejections and trust decisions that are signed on that "
            "device; use this for your own other devices"
        ),
    ] = False,
) -> TrustDecisionRecorded:
    """Trust devices and accept their logs.

    waggle then uses the work that those devices record. This applies here, and on every device
    that accepts your decisions, for example because it trusts this one with --operator.
    `waggle init` prints a device's full id, which works before anything has been synced.

    If no remote was chosen for the log, this asks for one in a terminal, and refuses in a script.
    """
    if not (reason or operator_):
        raise WaggleError(
            "usage",
            "nothing was recorded, because trusting a device requires a reason",
            "Add --reason TEXT. Other members can read it.",
        )
    from waggle.interfaces.commands.device import remote_question  # slow to load

    remote_question.require_remote_for_other_devices(context, may_decline=True)
    return _record_trust_decision(
        context, Trust, [replica, *others], reason, include_operator=operator_
    )


@operation(
    "members distrust",
    example='waggle members distrust 8c1d22aa --after 120 --reason "the key was stolen"',
    show=_format_trust_decision,
    writes=True,
)
def members_distrust(
    context: Context,
    replica: ReplicaArg,
    *,
    reason: ReasonOpt,
    after: Annotated[
        int,
        opt(
            "keep accepting the first SEQ entries of the device's log (0 for none); `waggle "
            "members` shows how many it has",
            "SEQ",
            minimum=0,
        ),
    ] = 0,
) -> TrustDecisionRecorded:
    """Stop accepting a device's log.

    waggle then ignores the work that the device has recorded, except for the first entries that
    --after keeps. Those also stay trusted, if they were trusted before and all of them have arrived
    on this device. The command lists the tasks whose result changes because of this.

    Nothing is deleted, and `waggle members trust` undoes this.
    """
    return _record_trust_decision(context, Distrust, [replica], reason, last=after)


@operation(
    "members admit",
    example='waggle members admit 8c1d22aa 3f2a91c4 --reason "its clock ran ahead"',
    show=_format_trust_decision,
    writes=True,
)
def members_admit(
    context: Context,
    replica: ReplicaArg,
    entry: Annotated[str, arg("ENTRY", "the entry id or a unique prefix")],
    *,
    reason: ReasonOpt,
) -> TrustDecisionRecorded:
    """Accept a log up to a given entry.

    Use this if waggle ignores a device's entries because they are dated in the future. It also
    resolves a fork, in which a log has two conflicting histories: name an entry of the one to keep.
    """
    return _record_trust_decision(context, Admit, [replica], reason, entry=entry)
