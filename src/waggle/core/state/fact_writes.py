"""Decides which facts a new one supersedes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from waggle.base.errors import WaggleError
from waggle.base.utils.ids import normalize_id_prefix
from waggle.core.log.space import LocalSpace
from waggle.core.state import facts
from waggle.core.state.facts import FACTS, SUPERSEDES_MAX, Fact
from waggle.core.state.registers import Register


def load_register(space: LocalSpace, entity: str, attribute: str) -> Register[Fact] | None:
    """Return the current facts about an attribute of `entity`, or None if it never had any."""
    return FACTS.read_registers(space.refresh_view(), entity, attribute).get(attribute)


def parse_superseded_ids(arguments: Iterable[str]) -> list[str]:
    """Split comma-separated `arguments` into id prefixes and `all`; raise `invalid` for others."""
    names = []
    for part in map(str.strip, ",".join(arguments).split(",")):
        if part == "all":
            names.append(part)
        elif part:
            names.append(normalize_id_prefix(part))
    return names


def resolve_superseded_fact_ids(
    space: LocalSpace, writer: str, entity: str, attribute: str, supersedes: Iterable[str]
) -> tuple[str, ...]:
    """Return the ids that a fact by `writer` replaces. `supersedes` has id prefixes or `all`."""
    names = list(_resolve_fact_ids(space, entity, attribute, supersedes))
    return select_superseded_fact_ids(load_register(space, entity, attribute), writer, names)


def _resolve_fact_ids(
    space: LocalSpace, entity: str, attribute: str, arguments: Iterable[str]
) -> Iterator[str]:
    """Yield the full ids that `arguments` name; raise `not_found` or `ambiguous`."""
    for argument in arguments:
        if argument != "all":
            yield facts.resolve_fact_id(space.refresh_view(), entity, attribute, argument)
        elif register := load_register(space, entity, attribute):
            yield from (head.id for head in register.heads)


def select_superseded_fact_ids(
    register: Register[Fact] | None, writer: str, names: Iterable[str]
) -> tuple[str, ...]:
    """Return the ids that a write supersedes: `names`, then the writer's own heads, newest first.

    Another agent's head is superseded only by name, because a writer that has not seen it cannot
    have judged it. Raises `limit` if there are more names than an entry can hold.
    """
    own_heads = []
    if register:
        own_heads = [head.id for head in register.heads if head.writer == writer]
    chosen = list(dict.fromkeys(names))
    if len(chosen) > SUPERSEDES_MAX:
        raise WaggleError(
            "limit",
            "nothing was changed, because one command can replace (supersede) at most "
            f"{SUPERSEDES_MAX} facts, and you named {len(chosen)}",
            "Supersede some of them now, and the rest in a second command.",
        )
    return tuple(dict.fromkeys([*chosen, *own_heads]))[:SUPERSEDES_MAX]
