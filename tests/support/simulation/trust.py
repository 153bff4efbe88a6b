"""Whom a device's operators have said that they trust, read from their statements.

The promises take this as given. It does not ask which entries waggle treats as trusted, because
a fault in that would then excuse itself.
"""

from __future__ import annotations

from waggle import Space


def list_trusted(space: Space) -> frozenset[str]:
    """Return the devices that are trusted, wholly or up to an entry."""
    with space.stored() as local:
        return frozenset(_find_standing(_read_statements(local), "member.trust"))


def list_trusted_operators(space: Space) -> frozenset[str]:
    """Return the devices whose operators the user of `space` has trusted in person."""
    with space.stored() as local:
        own = [row for row in _read_statements(local) if row[-1] in local.config.operators]
    return frozenset(_find_standing(own, "member.hear"))


def list_passed_on_operators(space: Space) -> frozenset[str]:
    """Return the devices that only an operator of another device has trusted with `--operator`."""
    with space.stored() as local:
        statements = _read_statements(local)
        own = local.config.operators
    decided = {replica for _, replica, _, operator in statements if operator in own}
    return frozenset(_find_standing(statements, "member.hear") - decided)


def _read_statements(local) -> list[tuple[str, str, str, str]]:
    # In a tie, the distrust sorts last and wins.
    query = "SELECT kind, replica, detail, operator FROM decree ORDER BY made, kind DESC"
    return local.refresh_view().execute(query).fetchall()


def _find_standing(statements, granting_kind: str) -> set[str]:
    """Return the devices that a `granting_kind` names. A cut neither grants nor ends anything."""
    replicas = set()
    for kind, replica, last_seq, _ in statements:
        if kind == granting_kind:
            replicas.add(replica)
        elif kind == "member.distrust" and last_seq == "0":
            replicas.discard(replica)
    return replicas
