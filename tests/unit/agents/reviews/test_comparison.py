"""A comparison that fails is a warning, which leaves out the output that its error quotes."""

from __future__ import annotations

from waggle.agents.reviews.comparison import warn_if_not_compared
from waggle.base.errors import WaggleError
from waggle.isolation.sandbox.service_spec import ServiceError


def collect_warning(error: WaggleError) -> str:
    warnings: list[str] = []
    with warn_if_not_compared(warnings.append):
        raise error
    [warning] = warnings
    return warning


def test_the_summary_of_an_error_is_taken_from_its_field() -> None:
    summary = "`sh -c 'a:\nb'` failed"
    warning = collect_warning(ServiceError("db", "start", summary, output="a long trace"))
    assert summary in warning
    assert "a long trace" not in warning


def test_another_error_is_quoted_whole() -> None:
    assert "two:\nlines" in collect_warning(WaggleError("failed", "two:\nlines", "Try again."))
