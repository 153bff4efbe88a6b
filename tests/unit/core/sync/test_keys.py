from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.base.errors import WaggleError
from waggle.core.sync.wire import MessageKey, build_wildcard_key, compute_space_key, parse_key

PROJECT = "ab" * 16
REPLICA = "cd" * 16


def test_key_round_trips() -> None:
    key = MessageKey(compute_space_key(PROJECT, "main"), REPLICA, "said")
    assert parse_key(key.to_key_expr()) == key
    assert build_wildcard_key(key.space, "said") == key.to_key_expr().replace(REPLICA, "*")


def test_two_projects_do_not_share_a_space() -> None:
    keys = {compute_space_key(project, space) for project in (PROJECT, "cd" * 16) for space in "ab"}
    assert len(keys) == 4


@pytest.mark.parametrize("project", ["", "ab", "AB" * 16, "x" * 32, "a" * 65])
def test_invalid_project_id_is_rejected(project: str) -> None:
    with pytest.raises(WaggleError, match="not a project id"):
        compute_space_key(project, "main")


@pytest.mark.parametrize(
    "text",
    [
        "waggle/1/**", f"waggle/1/{'a' * 32}/*/said", f"waggle/1/{'a' * 32}/{REPLICA}/other",
        f"waggle/2/{'a' * 32}/{REPLICA}/said", f"x/waggle/1/{'a' * 32}/{REPLICA}/said",
        f"waggle/1/waggle/1/{'a' * 32}/{REPLICA}/said", f"waggle/1/{'a' * 32}/{REPLICA}/said/x",
        f"waggle/1/{'A' * 32}/{REPLICA}/said", f"waggle/1/{'a' * 32}/{REPLICA}\n/said",
    ],
)  # fmt: skip
def test_malformed_key_is_rejected(text: str) -> None:
    assert parse_key(text) is None


@given(st.text())
def test_any_text_parses_to_none_or_round_trips(text: str) -> None:
    key = parse_key(text)
    assert key is None or key.to_key_expr() == text
