"""The `effects` and `ask` commands, which manage run-once effects."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Annotated

from waggle.base.actions import UserAction
from waggle.base.errors import WaggleError
from waggle.base.utils.ids import ID_CHARS, normalize_id_prefix
from waggle.base.utils.model import Model
from waggle.base.utils.text import (
    format_count,
    format_epoch_ms,
    join_sentences,
    quote_title,
    sanitize_line,
    shorten_id,
)
from waggle.core.ledger import factory, requests
from waggle.core.ledger.effect_doubts import fetch_effects, list_doubts, reread_ledger
from waggle.core.ledger.effects import (
    Effect,
    format_resolve_commands,
    is_rollback,
    select_undone_keys,
)
from waggle.core.ledger.resolution import resolve_effect
from waggle.core.ledger.saga import close_saga
from waggle.core.ledger.stopped_sagas import list_stopped_sagas
from waggle.core.log.format.device_labels import label_agent
from waggle.core.log.format.entry import format_writer
from waggle.core.log.journal.wakeup import is_daemon_running
from waggle.core.log.space import LocalSpace
from waggle.core.state.decision_text import describe_lifted
from waggle.core.state.effect_shapes import CoveredAnswer, EffectTask
from waggle.core.state.effect_tasks import TASK_PREFIX
from waggle.core.state.effects import (
    WITHIN_S_MAX,
    EffectApproval,
    State,
    find_first_done_outcome,
    find_rejection_reason,
    list_acting_starts,
)
from waggle.core.state.ignored_decisions import describe_ignored_decisions
from waggle.core.state.start_gate import find_start_block
from waggle.core.state.tasks import find_task
from waggle.core.sync.last_sync import LastSync
from waggle.interfaces.commands import unsent_writes
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.effects import request_details
from waggle.interfaces.commands.effects.refusal import EFFECT_REFUSAL
from waggle.interfaces.commands.local_time import format_time
from waggle.interfaces.commands.operation import Arg, ReasonOpt, Tool, arg, operation, opt
from waggle.interfaces.commands.output.last_sync import find_last_sync, format_last_sync
from waggle.interfaces.commands.states.effect_answers import format_covered_answers
from waggle.interfaces.commands.states.effect_status import format_effect_tasks, list_effect_tasks

KeyArg = Annotated[str, arg("KEY", "the effect's key")]


class EffectRow(Model, frozen=True, kw_only=True):
    """One effect."""

    key: str
    """The key that identifies the effect."""
    state: State
    """The state of the effect. `open` means that nothing has happened."""
    by: str
    """Who started it."""
    attempt: int
    """The number of the attempt."""
    exit: int | None
    """The exit status of its command, if there is one."""
    said: str
    """The end of its standard error, or the reason for a manual decision."""
    undone: bool = False
    """Whether it is a saga that rolled back, or a step that was undone. Its `state` is `done`."""
    rolling_back: bool = False
    """Whether it is a saga with a step that still has to be undone. Its `state` is `done`."""


class RequestRow(Model, frozen=True, kw_only=True):
    """A request for an effect."""

    id: str
    """The id of the request."""
    key: str
    """The key that identifies the effect."""
    offer: str
    """The name of the effect that is requested."""
    values: tuple[str, ...]
    """The effect's arguments."""
    by: str
    """Who requested it."""
    until: str
    """When the request expires."""
    allowed: bool | None
    """The operator's decision; None if there is none yet."""
    refusal: str
    """Why a device that could run it has declined."""
    until_ms: int = 0
    """`until`, in milliseconds since the epoch."""


class Effects(Model, frozen=True, kw_only=True):
    """Effects, starting with those that need attention, and requests that have not run."""

    at: str
    """The address of the ledger."""
    effects: list[EffectRow]
    """The effects in the ledger, and those in doubt that only a log shows."""
    requests: list[RequestRow]
    """The requests that have not run."""
    done: int
    """The number of completed effects. They are listed only on request."""
    tasks: tuple[EffectTask, ...] = ()
    """The open tasks that are effects, with what they wait for."""
    blocked: str = ""
    """Why this device starts none of the requested effects, such as a pause."""
    last_sync: LastSync | None = None
    """When this device last synced; None without tasks, requests or anything to sync with."""
    ignored_decisions: tuple[str, ...] = ()
    """A sentence for each operator whose decisions on the requests do not count on this device."""
    stopped_sagas: tuple[str, ...] = ()
    """The names of the sagas that have stopped before their end."""


_STATE_ORDER = ("in doubt", "running", "open", "done")


def _format_requests(rows: list[RequestRow]) -> Iterator[str]:
    for request in rows:
        if request.offer.startswith(TASK_PREFIX):
            continue  # shown with its task
        status = {None: "needs approval", True: "approved", False: "refused"}[request.allowed]
        command_line = " ".join(map(sanitize_line, (request.offer, *request.values)))
        yield (
            f"{sanitize_line(request.key)}  {status}: {command_line}, requested by "
            f"{label_agent(sanitize_line(request.by))}"
        )
        if request.refusal:
            yield f"  A device has declined to run it: {sanitize_line(request.refusal)}"
        elif request.allowed is None:
            yield (
                f"  To let it run, run `waggle effects approve {shorten_id(request.id)}` before "
                f"the request expires at {format_time(request.until_ms)}."
            )


def _describe_state(row: EffectRow) -> str:
    if row.rolling_back:
        return "rolling back"
    if row.undone:
        return "undone"
    return row.state


def _format_effects(result: Effects) -> Iterator[str]:
    yield from format_effect_tasks(result.tasks, is_brief=False)
    yield from _format_requests(result.requests)
    yield from (f"! {sentence}" for sentence in result.ignored_decisions)
    if result.blocked:
        yield (
            "This device starts none of the requested effects for now. "
            f"{sanitize_line(result.blocked, len(result.blocked))}"
        )
    for saga in result.stopped_sagas:
        yield f"{sanitize_line(saga)}  stopped"
        yield "  This saga has stopped before its end. It continues when its program runs it again."
    for row in result.effects:
        key = sanitize_line(row.key)
        requester = label_agent(sanitize_line(row.by))
        yield f"{key}  {_describe_state(row)}, by {requester}, attempt {row.attempt}"
        if row.state == "in doubt":
            yield "  waggle started this effect, but cannot tell whether it happened."
            if said := sanitize_line(row.said.strip()[-200:]):
                yield f"  The last report on it says: {said}"
            yield f"  Check whether it happened. Then run {format_resolve_commands(key)}."
    done_rows = [row for row in result.effects if row.state == "done"]
    if result.done > len(done_rows):
        yield (
            f"Not shown: {format_count(result.done, 'completed effect')}. To list everything, run "
            "`waggle effects --all`."
        )
    elif not (result.effects or result.requests or result.tasks):
        yield f"There are no effects in the ledger at {result.at}."
    yield from format_last_sync(result.last_sync)


def _list_effect_rows(
    space: LocalSpace, stored: Mapping[str, Effect], *, include_done: bool
) -> list[EffectRow]:
    """Return the effects in the ledger, and those in doubt that only a log still shows."""
    undone_keys = select_undone_keys(stored)
    rows = [
        EffectRow(
            key=key,
            state=item.state,
            by=format_writer(item.by),
            attempt=item.attempt,
            exit=item.exit,
            said=item.said,
            undone=key in undone_keys,
            rolling_back=is_rollback(item) and key not in undone_keys,
        )
        for key, item in stored.items()
        if include_done or item.state != "done"
    ]
    rows += [
        EffectRow(
            key=doubt.key,
            state="in doubt",
            by=format_writer(f"{doubt.runner}/unknown"),
            attempt=1,
            exit=None,
            said=doubt.message,
        )
        for doubt in list_doubts(space)
        if doubt.key not in stored
    ]
    return sorted(rows, key=lambda row: (_STATE_ORDER.index(row.state), row.key))


@operation(
    "effects",
    example="waggle effects",
    show=_format_effects,
    consistency="strong",
    tool=Tool(
        "List requested, running and doubtful effects.",
        arguments=(Arg("all", "include completed"),),
    ),
)
def effects(
    context: Context,
    *,
    all_: Annotated[bool, opt("include completed effects")] = False,
) -> Effects:
    """List effects that need attention or are running.

    An effect needs attention if it is waiting for approval, or in doubt because its outcome is
    unknown.
    """
    space = context.space
    open_requests = list(requests.iter_open_requests(space))
    tasks = list_effect_tasks(space)
    address = ""
    try:
        ledger = factory.open_ledger(space)
        address = ledger.address
        stored = fetch_effects(space, ledger)
    except WaggleError as error:
        if error.code != "not_initialised" or not (open_requests or tasks):
            raise
        stored = {}  # Requests are log entries, so list them even before the ledger exists.
    rows = _list_effect_rows(space, stored, include_done=all_)
    pending = [
        RequestRow(
            id=item.id,
            key=item.body.effect,
            offer=item.body.offer,
            values=item.body.values,
            by=format_writer(item.by),
            until=format_epoch_ms(item.until_ms),
            until_ms=item.until_ms,
            allowed=requests.is_approved(space, item.id),
            refusal=find_rejection_reason(space.refresh_view(), item),
        )
        for item in open_requests
        if item.body.effect not in stored
    ]
    done_count = sum(item.state == "done" for item in stored.values())
    # A task shows its own reason.
    has_asked = any(not row.offer.startswith(TASK_PREFIX) for row in pending)
    block = find_start_block(space) if has_asked else None
    return Effects(
        at=address,
        effects=rows,
        requests=pending,
        done=done_count,
        tasks=tasks,
        blocked=block.reason if block else "",
        # Only these come from the log. The effects were just read from the ledger.
        last_sync=find_last_sync(context) if tasks or pending else None,
        ignored_decisions=describe_ignored_decisions(space, [row.id for row in pending]),
        stopped_sagas=tuple(saga.name for saga in list_stopped_sagas(space)),
    )


class Resolved(Model, frozen=True, kw_only=True):
    """The state of an effect after it was resolved."""

    key: str
    """The key that identifies the effect."""
    state: State
    """The state of the effect. `open` means that nothing has happened."""
    title: str = ""
    """The title of its task, if it has one."""
    is_saga: bool = False
    """Whether it is a saga that had stopped, and is now closed."""


def _format_resolved(result: Resolved) -> Iterator[str]:
    name = f"“{sanitize_line(result.key)}”"
    if result.title:
        name = f"{quote_title(result.title)} ({sanitize_line(result.key)})"
    if result.is_saga:
        yield f"Closed the saga {name}. No program runs or undoes any more of its steps."
    elif result.state == "done":
        yield f"Recorded that {name} happened, so it does not run again."
    elif result.state == "open":
        yield f"Recorded that {name} did not happen, so it may run again."
    else:
        yield f"{name} is now {result.state}."


@operation(
    "effects resolve",
    example='waggle effects resolve deploy-1.4 --not-done --reason "old version still live"',
    show=_format_resolved,
    consistency="strong",
    race_refusal="only a person can decide whether an effect happened",
)
def resolve(
    context: Context,
    effect: KeyArg,
    *,
    done: Annotated[bool, opt("the effect happened")] = False,
    not_done: Annotated[bool, opt("the effect did not happen and may be run again")] = False,
    gone: Annotated[
        bool, opt("its device is permanently gone, so the effect cannot happen later")
    ] = False,
    reason: Annotated[str, opt("how you verified this", "TEXT")] = "",
) -> Resolved:
    """Record whether an effect in doubt happened."""
    if done == not_done:
        raise WaggleError(
            "usage", "specify whether the effect happened", "Use either `--done` or `--not-done`."
        )
    if context.in_race:
        raise WaggleError(
            "not_allowed",
            "an agent that waggle started cannot resolve effects",
            "Ask the operator.",
        )
    if done and any(saga.name == effect for saga in list_stopped_sagas(context.space)):
        close_saga(context.space, effect, context.agent)
        return Resolved(key=effect, state="done", is_saga=True)
    note = f"{context.agent.name}: {reason or 'no reason given'}"
    title = next((row.title for row in list_effect_tasks(context.space) if row.key == effect), "")
    try:
        state = resolve_effect(
            context.space, effect, context.agent, note, is_done=done, is_runner_gone=gone
        )
    finally:  # also after a refusal, which may mean that it is no longer in doubt
        if any(doubt.key == effect for doubt in list_doubts(context.space)):
            reread_ledger(context.space)
    return Resolved(key=effect, state=state, title=title)


class EffectRequested(Model, frozen=True, kw_only=True):
    """A recorded request."""

    request: str
    """The id of the request."""
    key: str
    """The key that identifies the effect."""
    done: bool
    """Whether the effect is already done, in which case it does not run again."""


AskedFor = EffectRequested  # the released name


def _format_request(result: EffectRequested) -> Iterator[str]:
    if result.done:
        yield (
            f"The effect {sanitize_line(result.key)} is already done, so it will not run again. To "
            "run it once more, use a different --key."
        )
        return
    yield (
        f"Requested the effect {sanitize_line(result.key)} (request {shorten_id(result.request)})."
    )
    yield (
        "A device that has this effect in its effects.toml and runs `waggle up` will run it, "
        "after an approval if it needs one. To follow the request, run `waggle effects`."
    )


@operation(
    "ask",
    example="waggle ask deploy version=1.4 --key deploy-1.4",
    show=_format_request,
    writes=True,
    tool=Tool(
        "Request an action needing secrets, like deploying. The operator "
        "approves; it runs once per `key`.",
        arguments=(
            Arg("effect", "its configured name"),
            Arg("arguments", "each NAME=VALUE", name="values"),
        ),
    ),
    race_refusal=EFFECT_REFUSAL,
)
def ask(
    context: Context,
    effect: Annotated[str, arg("EFFECT", "the effect's name in the coordinator's effects.toml")],
    arguments: Annotated[tuple[str, ...], arg("[NAME=VALUE]...", "the effect's arguments")] = (),
    *,
    within: Annotated[
        int, opt("seconds until the request expires", "S", minimum=1, maximum=WITHIN_S_MAX)
    ] = 3600,
) -> EffectRequested:
    """Request a run-once effect that needs secrets you lack.

    A device that has the secrets runs it once. `--key` identifies the request, so repeating it does
    not run the effect twice. This also works offline.
    """
    _reject_task_id(context, effect)
    malformed = [argument for argument in arguments if "=" not in argument]
    if malformed:
        raise WaggleError("usage", f"{malformed[0]!r} has no value", "Write it as NAME=VALUE.")
    body = requests.build_request(context.space.store_dir, effect, arguments, context.key, within)
    written, _ = context.append(body)
    is_done = find_first_done_outcome(context.space.refresh_view(), body.effect) is not None
    if not is_done and requests.has_standing_refusal(context.space, written.id):
        context.emit(
            "notice",
            "A person has denied this effect, so it runs only if one approves it after all.",
        )
    return EffectRequested(request=written.id, key=body.effect, done=is_done)


def _reject_task_id(context: Context, effect: str) -> None:
    """Raise `usage` if `effect` is a task id: `question TASK` used to be `ask TASK`."""
    if len(effect) < len(shorten_id("0" * ID_CHARS)):
        return  # A short word such as `feed` could be an id prefix by accident.
    try:
        task = find_task(context.space.refresh_view(), normalize_id_prefix(effect))
    except WaggleError:  # It is not a task id.
        return
    question_command = context.format_follow_up_command(f"question {shorten_id(task.id)}")
    raise WaggleError(
        "usage",
        f"{effect} is a task, not an effect",
        f"To break a tie between its candidates, run `{question_command}`.",
    )


class Approved(Model, frozen=True, kw_only=True):
    """The operator's decision on a request."""

    request: str
    """The id of the request."""
    allowed: bool
    """True if the request was approved, and False if it was refused."""
    answers: tuple[CoveredAnswer, ...] = ()
    """The texts that the effect may now be given."""
    needs_sync: bool = False
    """Whether other devices learn of the decision only after `waggle sync`."""
    warning: str = ""
    """What `waggle effects` warned of, such as a change that is unreviewed prose."""
    title: str = ""
    """The title of the effect's task, or else the effect's key."""
    was_approved: bool = False
    """Whether the request had an approval before this decision."""
    has_worker: bool = False
    """Whether a worker runs in this clone, which syncs by itself."""
    lifted: tuple[str, ...] = ()
    """For an approval, who had made each denial that it has lifted."""
    hold: str = ""
    """Why its task is on hold all the same, if it is."""
    needs_daemon: bool = False
    """Whether only `waggle up` runs it, because it belongs to no task."""
    has_started: bool = False
    """Whether the effect was started before this decision, which then changes nothing."""


def _format_approval(result: Approved) -> Iterator[str | UserAction]:
    name = f"Request {shorten_id(result.request)}"
    if result.title:
        name = f"{quote_title(result.title)} (request {shorten_id(result.request)})"
    if result.has_started:
        yield (
            f"{name} was already started, so your denial cannot stop it. The denial is recorded, "
            "which ends any notice that an earlier one came too late."
        )
    elif result.allowed and result.hold:
        yield join_sentences(f"{name} is approved, but it cannot run yet.", result.hold)
    elif result.allowed:
        yield f"{name} is approved, and may now run on a device that offers it."
    elif result.needs_sync and not result.was_approved:
        yield f"{name} is denied. It will not run on a device that has synced this decision."
    elif result.was_approved:
        yield (
            f"{name} is denied. A device that has not synced since may still act on the earlier "
            "approval."
        )
    else:
        yield f"{name} is denied, so it will not run."
    if result.allowed and result.needs_daemon:
        yield (
            "That device must be running `waggle up`, because a worker runs only the effects of "
            "tasks."
        )
    yield from result.lifted
    yield from format_covered_answers(result.answers)
    if result.warning:
        yield f"  {sanitize_line(result.warning, len(result.warning))}"


@operation(
    "effects approve",
    example="waggle effects approve 3fa2b1c0",
    show=_format_approval,
    writes=True,
    race_refusal="only the operator can approve effects",
)
def approve(
    context: Context,
    request: Annotated[
        str, arg("REQUEST", "the request's id or key, as shown by `waggle effects`")
    ],
    *,
    refuse: Annotated[bool, opt("refuse the request instead")] = False,
    reason: ReasonOpt = "",
) -> Approved:
    """Approve a requested effect.

    Only the operator can do this. The approval is signed with your key.

    If the effect gets answers, the approval covers exactly the texts that `waggle effects` shows.
    """
    if context.earlier_write_with_same_key is not None:  # An approved request is no longer open.
        recorded = context.read_recorded_body(context.earlier_write_with_same_key, EffectApproval)
        return Approved(
            request=recorded.request,
            allowed=not recorded.refused,
            title=request_details.find_request_title(context.space, recorded.request),
            was_approved=requests.was_approved_before(context.space, recorded),
            needs_daemon=request_details.needs_daemon(context.space, recorded.request),
        )
    space = context.space
    find_request = requests.find_request_to_refuse if refuse else requests.find_open_request
    found = find_request(space, request)
    has_started = refuse and bool(list_acting_starts(space.read_snapshot(), found.body.effect))
    answers: tuple[CoveredAnswer, ...] = ()
    warning = ""
    tasks = [row for row in list_effect_tasks(space) if row.request == found.id]
    was_approved = requests.is_approved(space, found.id) is True
    if not refuse:
        requests.validate_request(space.store_dir, found.body.offer, found.body.values)
        answers = request_details.require_covered_answers(space, found)
        warning = "".join(row.warning for row in tasks)
    key = context.load_operator_key()
    approval = requests.sign_approval(
        space, key, found.id, is_refused=refuse, shows_answers=bool(answers), reason=reason
    )
    context.append(approval)
    needs_sync = unsent_writes.has_unsent_write(space) and not is_daemon_running(space.store_dir)
    lifted: tuple[str, ...] = ()
    if not refuse:
        decisions = requests.read_request_decisions(space, found.id)
        lifted = describe_lifted(decisions, "this effect", space.replica)
    return Approved(
        request=found.id,
        allowed=not refuse,
        answers=answers,
        needs_sync=needs_sync,
        warning=warning,
        title=tasks[0].title if tasks else found.body.effect,
        was_approved=was_approved,
        has_worker=needs_sync and unsent_writes.has_worker(space),
        lifted=lifted,
        hold="".join(row.why for row in tasks if row.state == "on hold"),
        has_started=has_started,
        needs_daemon=request_details.needs_daemon(space, found.id),
    )


# Pickled results name this module, so the result of the `ledger` commands stays here.
class LedgerLocation(Model, frozen=True, kw_only=True):
    """The current address of the ledger."""

    at: str
    """The address of the ledger."""
    note: str
    """Anything else that the caller should know, or empty."""


LedgerAt = LedgerLocation  # the released name
