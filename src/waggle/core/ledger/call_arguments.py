"""Digests of a function's arguments, which tell whether a key has come back for another call."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import msgspec

from waggle.core.ledger.once import compute_command_digest
from waggle.core.winners.step_result import DecidedStep

ARGUMENTS_DIGEST_CHARS = 4
"""The ledger is shared, so the digest is too short to confirm a guess at an argument."""

# Recorded digests are permanent, so a field that a step gains must not change them.
_STEP_FIELDS = ("value", "text", "task", "candidate", "samples", "digest", "chain", "conflict")
_STEP_FORMS = (
    msgspec.defstruct("HashedStep", _STEP_FIELDS),
    msgspec.defstruct("HashedStepUntil028", (*_STEP_FIELDS, "self_agreement")),
)


def list_argument_digests(
    key: str, args: Sequence[object], named: Mapping[str, object]
) -> tuple[str, ...]:
    """Return the digest to record for a call, and then those that other versions have recorded.

    Return none if the arguments cannot be compared. An object without a JSON form, such as a
    client, counts by its type.
    """
    digests = []
    for form in _STEP_FORMS:
        try:
            encoded = msgspec.json.encode(
                _convert_steps((args, named), form),
                enc_hook=lambda value: type(value).__name__,
                order="deterministic",
            )
        except TypeError, ValueError, RecursionError:  # such as keys that cannot be sorted
            return ()
        digests.append(compute_command_digest(key, encoded.decode())[:ARGUMENTS_DIGEST_CHARS])
    return tuple(digests)


def _convert_steps(value: object, form: type[msgspec.Struct]) -> object:
    """Return `value` with each step in it reduced to the fields of `form`."""
    if isinstance(value, DecidedStep):
        return form(*(getattr(value, name) for name in form.__struct_fields__))
    if isinstance(value, list | tuple):
        return [_convert_steps(item, form) for item in value]
    if isinstance(value, dict):
        return {name: _convert_steps(item, form) for name, item in value.items()}
    return value
