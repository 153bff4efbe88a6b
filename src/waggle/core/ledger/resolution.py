"""Records a person's finding on whether an effect happened, in the ledger and for its tasks."""

from __future__ import annotations

from contextlib import suppress

from waggle.base.errors import WaggleError
from waggle.core.ledger import factory
from waggle.core.ledger.base import WriteConflictError
from waggle.core.ledger.effects import (
    PREFIX,
    Effect,
    adopt_lost_attempt,
    apply_outcome,
    build_next_attempt,
    decode_optional_effect,
    encode_effect,
    find_lost_attempt,
)
from waggle.core.ledger.local_attempts import observe_outcome
from waggle.core.ledger.logged_attempts import list_possible_attempts
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.effect_tasks import build_completion, build_effect_key, read_standing_reports
from waggle.core.state.effects import (
    EffectOutcome,
    EffectReport,
    EffectResolution,
    State,
)
from waggle.core.state.tasks import find_task


def resolve_effect(
    space: LocalSpace, key: str, by: Agent, note: str, *, is_done: bool, is_runner_gone: bool
) -> State:
    """Mark the effect `key` as done, or as open for another attempt, and return its new state.

    Raise `busy` if its record changes meanwhile, and the errors of `require_resolvable`.
    """
    ledger = factory.open_ledger(space)
    ledger_key = PREFIX + key
    value = ledger.fetch_values(ledger_key).get(ledger_key)
    record = _restore_lost_attempt(space, key, decode_optional_effect(value))
    state: State = "done" if is_done else "open"
    if record is not None and record.state == state and _is_task_in_doubt(space, key):
        # Whoever resolved it first had not heard of its task, or could not write for it.
        _report_to_tasks(space, key, by, is_done=is_done)
        return state
    is_over = is_done or is_runner_gone or _has_ended_here(space, key, record)
    stored = require_resolvable(key, record, is_over=is_over)
    outcome = EffectOutcome(state=state, ended_ms=space.runtime.now_ms(), said=note)
    try:
        ledger.put(ledger_key, encode_effect(apply_outcome(stored, outcome)), value)
    except WriteConflictError as conflict:
        raise WaggleError(
            "busy",
            f"{key} was changed by someone else",
            f"nothing was recorded, because someone else changed the state of {key} at the same "
            "time",
        ) from conflict
    record_resolution(space, key, stored, by, is_open=not is_done)
    if not space.is_enrolled:
        _report_to_tasks(space, key, by, is_done=is_done)
    return outcome.state


def record_resolution(
    space: LocalSpace, key: str, attempt: Effect, by: Agent, *, is_open: bool = False
) -> None:
    """Tell all devices that the ledger no longer has `attempt` in doubt."""
    if not attempt.run:  # its record was unreadable
        return
    # The ledger has decided already. Without this entry, a device finds out when it reads that.
    with suppress(WaggleError):
        resolution = EffectResolution(effect=key, run=attempt.run, is_open=is_open)
        space.append(Draft(body=resolution), by)


def _has_ended_here(space: LocalSpace, key: str, record: Effect | None) -> bool:
    """Return whether this device sees that the attempt in `record` has ended without success."""
    if record is None:
        return False
    outcome = observe_outcome(space, key, record.run, record.runner)
    return outcome is not None and outcome.state != "done"


def _restore_lost_attempt(space: LocalSpace, key: str, record: Effect | None) -> Effect | None:
    """Return `record`, or that of an attempt which a log shows and a restored ledger lacks."""
    if record is not None and record.state != "open":
        return record
    lost = find_lost_attempt(record, list_possible_attempts(space, key))
    if lost is None:
        return record
    attempt = build_next_attempt(
        record,
        command_digest=record.what if record else "",  # the log does not have the command
        run=lost.run,
        runner=lost.runner,
        by="",
        now_ms=lost.at_ms,
        limit_s=0,
    )
    return adopt_lost_attempt(attempt, lost)


def require_resolvable(key: str, stored: Effect | None, *, is_over: bool) -> Effect:
    """Return `stored` if a person may resolve it; raise `not_found`, `invalid` or `not_allowed`.

    A running attempt can be resolved only if it `is_over`: it has happened, or nothing runs it.
    """
    hint = "To list the effects and their states, run `waggle effects --all`."
    if stored is None:
        raise WaggleError("not_found", f"{key} is not a known effect; nothing was changed", hint)
    if stored.state in {"done", "open"}:
        raise WaggleError(
            "invalid",
            f"{key} is {stored.state}, and only an effect that is in doubt needs resolving; "
            "nothing was changed",
            hint,
        )
    if stored.state == "running" and not is_over:
        raise WaggleError(
            "not_allowed",
            f"nothing was changed, because according to the ledger, {key} is still running and "
            "may yet happen",
            "To find out, run `waggle effects` on the device that runs it. If that "
            "device is permanently gone, repeat this command with `--gone`.",
        )
    return stored


def _is_task_in_doubt(space: LocalSpace, key: str) -> bool:
    """Return whether a task's report has `key` in doubt, and this device may correct it."""
    if space.is_enrolled:
        return False
    view = space.read_snapshot()
    reports = read_standing_reports(view)
    doubted = (task for task, report in reports.items() if report.body.state == "in doubt")
    return any(build_effect_key(find_task(view.db, task)) == key for task in doubted)


def _report_to_tasks(space: LocalSpace, key: str, by: Agent, *, is_done: bool) -> None:
    """Record a resolution for the tasks with `key`, since their device may be off or gone."""
    db = space.refresh_view()
    for task, standing in read_standing_reports(space.read_snapshot()).items():
        offer = standing.body.offer
        if build_effect_key(find_task(db, task)) != key:
            continue
        if is_done:
            report = EffectReport(task=task, offer=offer, state="done")
            completion = build_completion(space.refresh_view(), task)
            space.append_all([Draft(body=report), Draft(body=completion)], by)
        else:
            reason = (
                "A person has recorded that this effect did not happen. It is waiting for `waggle "
                "work` or `waggle up` to try it again."
            )
            report = EffectReport(task=task, offer=offer, state="waiting", reason=reason)
            space.append(Draft(body=report), by)
