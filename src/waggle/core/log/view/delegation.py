"""Which keys are operators of a store besides those in its settings, and for what.

An operator to whom a configured one has delegated can make every decision. Delegation passes on
from there, but a passed-on operator can only rule on answers and name further operators: nobody on
this device has agreed that it may approve code, start effects or trust devices.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence

from msgspec import Struct

from waggle.base.utils.grouping import group_by
from waggle.core.log.view.trust import (
    UNLIMITED_SEQ,
    AdoptOperator,
    Distrust,
    get_device_operator_key,
    list_decisions_on_delegates,
)


class DelegatedKey(Struct, frozen=True):
    """The delegation to one device's operator."""

    key: str
    """The operator's key, or "" if the device's log does not reveal it yet."""
    last_seq: int = UNLIMITED_SEQ
    """The entry after which the device was distrusted, if it was."""

    @property
    def is_active(self) -> bool:
        """Whether the device has not been distrusted since."""
        return self.last_seq == UNLIMITED_SEQ


class Delegations(Struct, frozen=True):
    """The operators of other devices, by device."""

    active: dict[str, str] = {}
    """The keys to which a configured operator delegates."""
    cut_off: dict[str, str] = {}
    """Those whose devices were then distrusted after an entry. Their rulings before it stand."""
    passed_on: dict[str, DelegatedKey] = {}
    """The operators that only other delegated operators have named."""

    def is_passed_on(self, key: str, replica: str, seq: int) -> bool:
        """Return whether `key` is a passed-on operator for the entry `seq` of `replica`."""
        for device, grant in self.passed_on.items():
            is_before_cut = device == replica and seq <= grant.last_seq
            if grant.key == key and (grant.is_active or is_before_cut):
                return True
        return False


class _SignedDecision(Struct, frozen=True):
    """A validly signed trust decision, whoever has made it."""

    replica: str
    kind: str
    detail: str
    operator: str

    @property
    def is_cut(self) -> bool:
        """Whether it distrusts a device, but keeps the start of its log."""
        return self.kind == Distrust.KIND and self.detail != "0"


def read_delegations(db: sqlite3.Connection, configured_operators: frozenset[str]) -> Delegations:
    """Return the operators to whom `configured_operators` have delegated, or those in turn.

    For each device, only the nearest operators who have decided anything about it count.
    """
    statements = [_SignedDecision(*row) for row in list_decisions_on_delegates(db)]
    direct: dict[str, DelegatedKey] = {}
    passed_on: dict[str, DelegatedKey] = {}
    decided: set[str] = set()
    nearer_cuts: dict[str, int] = {}
    grants = direct
    nearest = known = configured_operators
    while nearest:
        own = [
            item for item in statements if item.operator in nearest and item.replica not in decided
        ]
        for replica, history in group_by(own, lambda item: item.replica).items():
            last_seq = nearer_cuts.get(replica, UNLIMITED_SEQ)
            # A cut alone leaves in force what was decided before it, whoever has delegated.
            if all(item.is_cut for item in history):
                nearer_cuts[replica] = min(last_seq, int(history[-1].detail))
                continue
            decided.add(replica)
            if grant := _resolve_grant(db, history):
                grants[replica] = DelegatedKey(grant.key, min(last_seq, grant.last_seq))
        named = {grant.key for grant in grants.values() if grant.key and grant.is_active}
        nearest = frozenset(named - known)
        known |= nearest
        grants = passed_on
    return Delegations(
        active={replica: grant.key for replica, grant in direct.items() if grant.is_active},
        cut_off={replica: grant.key for replica, grant in direct.items() if not grant.is_active},
        # Without the others, a mutual delegation would rebuild the view for nothing.
        passed_on={
            replica: grant
            for replica, grant in passed_on.items()
            if grant.key and grant.key not in configured_operators
        },
    )


def _resolve_grant(
    db: sqlite3.Connection, history: Sequence[_SignedDecision]
) -> DelegatedKey | None:
    """Return the delegation that the decisions about one device leave, if any."""
    grant = None
    for statement in history:
        if statement.kind == AdoptOperator.KIND:
            grant = DelegatedKey(statement.detail or get_device_operator_key(db, statement.replica))
        elif statement.is_cut and grant and grant.key:
            # No log reaches the largest seq, which stands for a device that is not distrusted.
            grant = DelegatedKey(grant.key, min(int(statement.detail), UNLIMITED_SEQ - 1))
        elif statement.kind == Distrust.KIND:
            grant = None
    return grant


def get_effective_operators(
    db: sqlite3.Connection, configured_operators: frozenset[str]
) -> frozenset[str]:
    """Return the operators who can make every decision. That leaves out the passed-on ones."""
    delegated = read_delegations(db, configured_operators).active
    return configured_operators | {key for key in delegated.values() if key}
