"""Actions and causes become whole sentences, and a time has its day unless that is today."""

from __future__ import annotations

import time
from datetime import UTC, datetime

import pytest

from waggle.base.actions import Reason, UserAction, format_action_lines, format_reason
from waggle.base.utils.text import format_local_time, join_sentences, quote_title

APPROVE = UserAction(
    label="Approve", command="approve", operands=("8b26",), outcome="accept the change"
)
READ = UserAction(label="See the change", command="show", operands=("8b26",), is_reading=True)


def test_each_action_is_a_sentence_and_what_to_read_comes_first():
    assert format_action_lines([APPROVE, UserAction(label="Log in on desk"), READ, APPROVE]) == [
        "To see the change, run `waggle show 8b26`.",
        "To accept the change, run `waggle approve 8b26`.",
        "Log in on desk.",
    ]


@pytest.mark.parametrize("cause", ["It reported: no quota", "It reported: no quota."])
def test_a_cause_that_ends_in_a_quotation_is_ended_once(cause):
    expected = "It reported: no quota. To accept the change, run `waggle approve 8b26`."
    assert format_reason(Reason(cause, (APPROVE,))) == expected


def test_empty_sentences_leave_no_trace():
    assert join_sentences("", "Is it?", " ", "It is") == "Is it? It is."


def test_a_quoted_title_is_one_short_and_printable_line():
    title = quote_title("Add\n\x1b[2Jprices " * 30)
    assert title.isprintable()
    assert title.startswith("“Add ")
    assert title.endswith("…”")


@pytest.fixture
def _berlin(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "CET-1")
        time.tzset()
        yield
    time.tzset()


def to_ms(text):
    return int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp() * 1000)


@pytest.mark.usefixtures("_berlin")
@pytest.mark.parametrize(
    ("moment", "expected"),
    [
        ("2027-01-07T06:00", "07:00"),
        ("2027-01-06T23:30", "00:30"),  # today only in local time
        ("2027-01-07T23:30", "00:30 on Fri 8 Jan"),  # today only in UTC
        ("2027-01-04T06:00", "07:00 on Mon 4 Jan"),
        ("2026-01-07T06:00", "07:00 on Wed 7 Jan 2026"),
    ],
)
def test_a_time_has_its_day_unless_that_is_today(moment, expected):
    assert format_local_time(to_ms(moment), to_ms("2027-01-07T12:00")) == expected
