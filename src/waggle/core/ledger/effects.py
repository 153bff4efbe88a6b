"""The state machine of an external effect. It is pure, and each transition is one ledger write.

    none, open  -> running    an attempt begins; the command starts only after this write
    running     -> done       the command succeeded
    running     -> open       nothing happened, so it may be retried
    running     -> in doubt   it ended in any other way, or its outcome is unknown
    in doubt    -> done, open resolved by a person, a probe or a late report from the runner
    in doubt    -> running    it is retried because the external system deduplicates its key
    none, open  -> done, in doubt   a log shows an attempt that the ledger has lost

The state `done` is final. An outcome applies only to its own attempt.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import msgspec

from waggle.base.actions import format_command_line
from waggle.base.utils.parsing import prepare_type
from waggle.core.state.effects import UNDO_SUFFIX, EffectOutcome, LoggedAttempt, State
from waggle.core.task_actions import list_doubt_actions

EXIT_NOTHING_HAPPENED = 75
"""The exit status by which a command reports that it had no effect (EX_TEMPFAIL in sysexits.h)."""
CLOCK_SKEW_MS = 5 * 60 * 1000
"""The largest tolerated difference between the clocks of two devices."""
PREFIX = "effect/"
SAGA_DONE = '"done"'
SAGA_UNDONE = '"undone"'
SAGA_CLOSED = '"closed by a person"'
"""The outcomes of a saga, which the record under its name has as its output."""
EARLIER_RUNS_MAX = 16
UNREPORTED_WARNING = (
    "The device that started the effect has not reported that it ended, and may only be asleep. "
    "Make sure that the command has stopped there."
)
LOST_ATTEMPT = (
    "a device's log shows this attempt, but the ledger has no record of it, perhaps because the "
    "ledger was restored"
)


class Effect(EffectOutcome, frozen=True, kw_only=True, omit_defaults=True):
    """The ledger's record of an effect: its latest attempt and that attempt's outcome."""

    ended_ms: int = 0
    said: str = ""  # a reason given by a person may be long
    what: str
    """A digest of the command. A key is bound to one command."""
    run: str
    """A random id that makes each attempt unique."""
    runner: str
    """The replica that runs or ran the attempt."""
    by: str
    """Who requested the effect."""
    attempt: int = 1
    first_ms: int
    """When the first attempt began. External systems forget idempotency keys after a while."""
    until_ms: int = 0
    """The attempt's deadline, or 0 if it has none."""
    earlier: tuple[str, ...] = ()
    """The latest attempts before this one. Versions up to 0.17.1 leave them out."""
    arguments: str = ""
    """A short digest of the arguments of a Python function."""


def format_resolve_commands(key: str, not_done_options: str = "") -> str:
    """Return the commands that resolve an effect as done or not done, for use in a hint."""
    happened, did_not_happen = map(format_command_line, list_doubt_actions(key))
    if not_done_options:
        did_not_happen = did_not_happen.replace("--not-done", f"--not-done{not_done_options}", 1)
    return f"`{happened}` if it did, or `{did_not_happen}` if it did not"


def classify_exit_status(exit_status: int) -> State:
    """Return the effect state that an exit status implies."""
    if exit_status == 0:
        return "done"
    if exit_status == EXIT_NOTHING_HAPPENED:
        return "open"
    return "in doubt"


def build_next_attempt(
    previous: Effect | None,
    *,
    command_digest: str,
    run: str,
    runner: str,
    by: str,
    now_ms: int,
    limit_s: float,
) -> Effect:
    """Return the record of a new attempt. `previous` must be open, in doubt or None."""
    attempt = 1
    first_ms = now_ms
    earlier: tuple[str, ...] = ()
    if previous is not None:
        earlier = (*previous.earlier, previous.run)[-EARLIER_RUNS_MAX:]
        attempt = previous.attempt + 1
        if previous.state != "open":  # the external system may have seen the key already
            first_ms = previous.first_ms
    until_ms = 0
    if limit_s:
        until_ms = now_ms + int(limit_s * 1000)
    return Effect(
        state="running",
        what=command_digest,
        run=run,
        runner=runner,
        by=by,
        attempt=attempt,
        first_ms=first_ms,
        until_ms=until_ms,
        earlier=earlier,
    )


def find_lost_attempt(
    record: Effect | None, logged: Sequence[LoggedAttempt]
) -> LoggedAttempt | None:
    """Return the one of the `logged` attempts that forbids another, although `record` allows one.

    That is one that has succeeded, or else one that may have and that `record` does not know.
    """
    for attempt in logged:
        if attempt.outcome is not None and attempt.outcome.state == "done":
            return attempt
    for attempt in logged:
        may_have_happened = attempt.outcome is None or attempt.outcome.state != "open"
        if may_have_happened and not _knows_attempt(record, attempt):
            return attempt
    return None


def _knows_attempt(record: Effect | None, attempt: LoggedAttempt) -> bool:
    if record is None:
        return False
    if attempt.run == record.run or attempt.run in record.earlier:
        return True
    # A record that does not name all its attempts can only have known those before its end.
    has_unnamed_attempts = len(record.earlier) < record.attempt - 1
    return has_unnamed_attempts and attempt.at_ms <= record.ended_ms


def adopt_lost_attempt(new: Effect, lost: LoggedAttempt) -> Effect:
    """Return the record of the `lost` attempt, which takes the place of the `new` one."""
    adopted = msgspec.structs.replace(
        new,
        run=lost.run,
        runner=lost.runner,
        by=f"{lost.runner}/unknown",
        first_ms=min(new.first_ms, lost.at_ms),
        until_ms=0,
        arguments="",
    )
    if lost.outcome is not None and lost.outcome.state == "done":
        return apply_outcome(adopted, lost.outcome)
    ended_ms = lost.outcome.ended_ms if lost.outcome else 0
    return apply_outcome(
        adopted, EffectOutcome(state="in doubt", ended_ms=ended_ms, said=LOST_ATTEMPT)
    )


def apply_outcome(effect: Effect, outcome: EffectOutcome) -> Effect:
    """Return `effect` updated with the outcome of its attempt."""
    fields = {name: getattr(outcome, name) for name in EffectOutcome.__struct_fields__}
    return msgspec.structs.replace(effect, **fields)


def is_overdue(effect: Effect, now_ms: int) -> bool:
    """Return whether a running effect is past its deadline, allowing for clock skew."""
    return 0 < effect.until_ms < now_ms - CLOCK_SKEW_MS


def select_undone_keys(records: Mapping[str, Effect]) -> set[str]:
    """Return the sagas among `records` that have rolled back, and their steps that were undone."""
    sagas = {key for key, record in records.items() if is_rollback(record)}
    undone = set(sagas)
    for key, record in records.items():
        if not key.endswith(UNDO_SUFFIX):
            continue
        step = key.removesuffix(UNDO_SUFFIX)
        # The names of both a saga and a step may contain slashes.
        parents = (step[:index] for index, char in enumerate(step) if char == "/")
        owners = sagas.intersection(parents)
        if record.state != "done":  # the rollback is not finished
            undone -= owners
        elif owners:
            undone.add(step)
    return undone


def is_rollback(record: Effect) -> bool:
    """Return whether `record` is the outcome of a saga that has begun to roll back."""
    # A function may return the same word. A saga's outcome has no arguments and takes no time.
    is_outcome = not record.arguments and record.first_ms == record.ended_ms
    return is_outcome and record.state == "done" and record.out == SAGA_UNDONE


def merge_effects(first: Effect, second: Effect) -> Effect:
    """Merge two diverged records of an effect so that nothing that may be done runs again."""
    for effect in (first, second):
        if effect.state == "done":
            return effect
    latest = max(first, second, key=lambda effect: (effect.attempt, effect.run))
    return msgspec.structs.replace(
        latest,
        state="in doubt",
        said="the ledger was restored from two copies that disagree about this effect",
    )


_decoder = msgspec.json.Decoder(prepare_type(Effect))
_UNREADABLE = Effect(
    state="in doubt",
    what="",
    run="",
    runner="",
    by="nobody/unknown",
    first_ms=0,
    said="this version of waggle cannot read the ledger record",
)


def decode_effect(value: bytes) -> Effect:
    """Decode a ledger value as an effect.

    An invalid value, or one from a later version, is treated as in doubt. It causes no error, and
    the effect does not run.
    """
    try:
        return _decoder.decode(value)
    except msgspec.DecodeError:
        return _UNREADABLE


def decode_optional_effect(value: bytes | None) -> Effect | None:
    """Decode a ledger value as an effect, or return None if there is no value."""
    return None if value is None else decode_effect(value)


def encode_effect(effect: Effect) -> bytes:
    return msgspec.json.encode(effect)
