"""Random fact entries over few entities and attributes, so that they often conflict."""

from __future__ import annotations

from random import Random
from typing import Protocol

from waggle.core.state.facts import FactAssert, FactRetract

UNKNOWN_ID = "ef" * 32
ENTITIES = ("db", "web server")
ATTRIBUTES = ("host", "a port")
VALUES = ("", "one", "two", "a one and a two", "\u00fcn\u0130\0\n\U0001f41d")


class GeneratorState(Protocol):
    """The state of a world that these generators need."""

    random: Random
    facts: list[str]


def choose_superseded(world: GeneratorState) -> tuple[str, ...]:
    """Return a few fact ids from any register, sometimes unknown or repeated."""
    ids = [*world.facts[-8:], *world.facts[-3:], UNKNOWN_ID]
    return tuple(world.random.choices(ids, k=world.random.choice((0, 1, 1, 2, 3))))


def generate_assertion(world: GeneratorState) -> FactAssert:
    """Return an assertion that supersedes some earlier facts."""
    return FactAssert(
        entity=world.random.choice(ENTITIES),
        attribute=world.random.choice(ATTRIBUTES),
        value=world.random.choice(VALUES),
        source=world.random.choice((None, "README@1")),
        supersedes=choose_superseded(world),
    )


def generate_retraction(world: GeneratorState) -> FactRetract:
    """Return a retraction of some earlier facts."""
    return FactRetract(
        entity=world.random.choice(ENTITIES),
        attribute=world.random.choice(ATTRIBUTES),
        supersedes=choose_superseded(world),
    )
