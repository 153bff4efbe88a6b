"""The ledger's errors, as a caller that has run nothing passes them on."""

from __future__ import annotations

from waggle.base.errors import NotInitialisedError, WaggleError
from waggle.core.ledger.base import make_missing_error, make_moved_error, to_not_run_error


def test_the_consequence_is_replaced_although_an_address_looks_like_one() -> None:
    address = "/srv/a; nothing was here"
    moved = make_moved_error(address, "/srv/b")
    error = to_not_run_error(moved)
    assert (error.code, error.next_step) == ("not_run", moved.next_step)
    assert error.message == f"the ledger moved from {address} to /srv/b; nothing was run"


def test_a_refusal_keeps_the_class_of_its_code() -> None:
    assert isinstance(make_missing_error("origin", "restore it"), NotInitialisedError)


def test_any_other_message_is_passed_on_whole_and_gets_one_consequence() -> None:
    error = to_not_run_error(to_not_run_error(WaggleError("environment", "a; b", "Fix it.")))
    assert error.message == "a; b; nothing was run"
