"""The hash chain, replica ids, space names and abbreviated ids."""

from __future__ import annotations

from functools import reduce
from hashlib import blake2b

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.base.errors import WaggleError
from waggle.base.utils import ids
from waggle.base.utils.clock import SPACE_CHARS_MAX

REPLICA = "ab" * 16
LINES = st.lists(st.binary(max_size=40), max_size=8)


def compute_chain_hash(lines: list[bytes]) -> str:
    return reduce(ids.compute_next_hash, lines, ids.compute_genesis_hash("main", REPLICA))


def test_chain_hash_matches_specification() -> None:
    seed = blake2b(b"waggle/1\0main\0" + REPLICA.encode(), digest_size=32).digest()
    expected = blake2b(seed + b"line", digest_size=32).hexdigest()
    assert compute_chain_hash([b"line"]) == expected


@given(LINES, LINES)
def test_equal_ids_imply_equal_histories(first: list[bytes], second: list[bytes]) -> None:
    assert (compute_chain_hash(first) == compute_chain_hash(second)) == (first == second)


@given(LINES, st.binary(max_size=40))
def test_chain_hash_can_be_computed_incrementally(lines: list[bytes], last: bytes) -> None:
    assert ids.compute_next_hash(compute_chain_hash(lines), last) == compute_chain_hash(
        [*lines, last]
    )


def test_genesis_hash_depends_on_space_and_replica() -> None:
    assert (
        len({ids.compute_genesis_hash(s, r) for s in ("a", "b") for r in (REPLICA, "cd" * 16)}) == 4
    )


def test_replica_id_is_derived_from_key() -> None:
    assert ids.is_replica_id(ids.derive_replica_id(b"k" * 32))
    assert ids.derive_replica_id(b"k" * 32) != ids.derive_replica_id(b"l" * 32)


@pytest.mark.parametrize("text", ["", "ab" * 15, "AB" * 16, "ab" * 17, "xy" * 16, "ab" * 16 + "\n"])
def test_malformed_replica_ids_are_rejected(text: str) -> None:
    assert not ids.is_replica_id(text)


@pytest.mark.parametrize("name", ["a", "main", "7", "a-b_c", "a" * SPACE_CHARS_MAX])
def test_valid_space_names_are_accepted(name: str) -> None:
    assert ids.validate_space_name(name) == name


@pytest.mark.parametrize(
    "name",
    ["", "-a", "_a", "A", "a/b", "..", "a.b", "a b", "é", "a\n", "a" * (SPACE_CHARS_MAX + 1)],
)
def test_invalid_space_names_are_rejected(name: str) -> None:
    with pytest.raises(WaggleError) as caught:
        ids.validate_space_name(name)
    assert caught.value.code == "invalid"


def test_id_prefix_needs_four_hex_digits_in_any_case() -> None:
    assert ids.normalize_id_prefix("ABCD") == "abcd"
    for text in ("abc", "", "abcg", "a" * 65, "../x"):
        with pytest.raises(WaggleError) as caught:
            ids.normalize_id_prefix(text)
        assert caught.value.code == "invalid"


def test_id_prefix_must_match_exactly_one_id() -> None:
    assert ids.require_unique_match("aaaa", ["aaaa1"], "task") == "aaaa1"
    with pytest.raises(WaggleError) as none:
        ids.require_unique_match("aaaa", [], "task")
    with pytest.raises(WaggleError) as several:
        ids.require_unique_match("aaaa", ["aaaa2", "aaaa1"], "task")
    assert (none.value.code, several.value.code) == ("not_found", "ambiguous")
    assert "aaaa1, aaaa2" in several.value.message
