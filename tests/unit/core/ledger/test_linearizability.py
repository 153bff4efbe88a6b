"""The linearizability checker agrees with an exhaustive search of all orders."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Sequence

import pytest

from waggle.core.ledger.linearizability import KeyAccess, find_violations

HISTORIES = 20_000


def is_linearizable_by_search(
    remaining: Sequence[KeyAccess], version: int = 0, value: str = ""
) -> bool:
    """Try every order. Any access that started before the first response may come next."""
    if all(access.end is None for access in remaining):
        return True
    first_response = min(access.end for access in remaining if access.end is not None)
    for index, access in enumerate(remaining):
        if access.start <= first_response:
            rest = [*remaining[:index], *remaining[index + 1 :]]
            state = (access.version, access.value)
            is_consistent = (
                access.version == version + 1
                if access.does == "write"
                else state == (version, value)
            )
            if is_consistent and is_linearizable_by_search(rest, *state):
                return True
    return False


def generate_history(rng: random.Random) -> list[KeyAccess]:
    """Return a small history that is usually valid and sometimes has one response changed."""
    version, value, now, history = 0, "", 0, list[KeyAccess]()
    for number in range(rng.randrange(1, 7)):
        now += rng.randrange(3)
        kind = rng.choice(("read", "write", "write"))
        is_open = rng.random() < 0.25
        access_version, access_value = version, value
        if kind == "write":
            access_version, access_value = version + 1, rng.choice("ab")
            if not is_open or rng.random() < 0.5:
                version, value = access_version, access_value
        if rng.random() < 0.08:
            access_version = rng.randrange(4)
            access_value = rng.choice("ab") if access_version else ""
        if kind == "write" and not access_version:
            access_version, access_value = 1, "a"
        history.append(
            KeyAccess(
                by=str(number),
                start=now - rng.randrange(3),
                end=None if is_open else now + rng.randrange(3),
                does=kind,  # type: ignore[arg-type]
                version=access_version,
                value=access_value,
            )
        )
    return history


def test_checker_agrees_with_exhaustive_search() -> None:
    rng, outcomes = random.Random(1), Counter[bool]()
    for _ in range(HISTORIES):
        history = generate_history(rng)
        faults, is_valid = find_violations(history), is_linearizable_by_search(history)
        assert (not faults) == is_valid, (history, faults)
        outcomes[is_valid] += 1
    assert min(outcomes.values()) > HISTORIES / 10, outcomes


def make_write(start: int, end: int | None, version: int, value: str = "") -> KeyAccess:
    return KeyAccess(by="ann", start=start, end=end, does="write", version=version, value=value)


def make_read(start: int, end: int, version: int, value: str = "") -> KeyAccess:
    return KeyAccess(by="bob", start=start, end=end, version=version, value=value)


@pytest.mark.parametrize(
    ("history", "kind", "late"),
    [
        ([make_write(0, 9, 1, "a"), make_write(0, 9, 1, "b")], "two writes", 0),
        (
            [make_write(0, 9, 1, "a"), make_write(0, None, 1, "b"), make_read(10, 11, 1, "b")],
            "two writes",
            0,
        ),
        ([make_write(0, 1, 1), make_read(2, 3, 0)], "went back", 1),
        ([make_write(0, 1, 1), make_write(2, 3, 2), make_read(8, 9, 1)], "went back", 5),
        ([make_read(0, 1, 1)], "unwritten", 0),
    ],
)
def test_violation_is_classified(history: list[KeyAccess], kind: str, late: int) -> None:
    (fault,) = find_violations(history)
    assert (fault.kind, fault.late) == (kind, late)


def test_keys_are_checked_independently() -> None:
    history = [make_write(0, 1, 1), KeyAccess(by="bob", start=2, end=3, key="other")]
    assert find_violations(history) == []
