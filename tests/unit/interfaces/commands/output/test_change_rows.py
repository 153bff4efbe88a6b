"""The list of changes fits on one screen, and starts with what a person should read first."""

from __future__ import annotations

import random
import re

import pytest
from msgspec.structs import replace

from waggle.base.utils.text import shorten_test_name, truncate_at_word
from waggle.core.votes.briefing_text import sort_riskiest_first
from waggle.core.votes.briefings import Briefing, ChangeReview
from waggle.core.votes.findings import RankingFinding
from waggle.core.votes.verdicts import Verdict
from waggle.interfaces.commands.output.queue_summary import format_landing, format_queue_summary
from waggle.interfaces.commands.output.verdict_text import count_labels, format_label
from waggle.workqueue.attention.summary_shapes import QueueSummary, WaitingTask

WORDS = ("invoices", "recalculated", "read-only", "keys", "\x1b[2J", "\n", "\u202e")


def build_change(number, risk=None, *, text="", lines=1, kind="verified", **finding):
    review = ChangeReview(reviewer="critic", decision="approved", risk=risk, check=text)
    return WaitingTask(
        task=str(number),
        title=f"Task {text}",
        why="",
        result=f"{number:08x}" * 4,
        verdict=Verdict(kind=kind, proving_tests=("test_" + "x" * 95,)),
        briefing=Briefing(report=text, follow_ups=(text,), review=review, lines_added=lines),
        finding=RankingFinding(**finding),
    )


def build_summary(changes, **fields):
    empty = {"seen": "", "stuck": "", "counts": {}, "failed": [], "for_you": [], "resting": []}
    return QueueSummary(
        onto="main", to_land=len(changes), results=changes, cost_microusd=None, **empty, **fields
    )


@pytest.mark.parametrize("seed", range(20))
def test_seven_changes_fit_and_each_keeps_its_check(seed):
    chance = random.Random(seed)
    changes = [
        build_change(
            number,
            chance.choice((None, "low", "medium", "high")),
            text=" ".join(chance.choices(WORDS, k=chance.randrange(1, 80))),
            lines=chance.randrange(20_000),
            kind=chance.choice(("verified", "unverified", "no_code_change", "needs_review")),
        )
        for number in range(7)
    ]
    tests = tuple(f"tests/test_{'long_' * 20}{number}" for number in range(9))
    summary = build_summary(changes, tested=True, already_failing=tests, flaky_tests=tests)
    lines = list(format_landing(summary, 21))
    assert len(lines) <= 21
    assert all(line.isprintable() for line in lines)
    # The table is followed by the tally and the two lists of tests, which are waggle's sentences.
    assert max(map(len, lines[1:-3])) <= 100
    assert lines[-3].startswith("  In total:")
    assert max(len(line.partition(": ")[2]) for line in lines[-2:]) <= 100
    assert sum("| Check:" in line for line in lines) == 7
    assert set(re.findall(r"([a-z-]+)…", "\n".join(lines))) <= set(WORDS)


def test_order_is_decision_then_grade_then_agreement_then_size():
    expected = [
        build_change(0, "low", kind="verified", needs_person=True),
        build_change(1, "high", level="same change"),
        build_change(2, "medium"),
        build_change(3, level="different files"),
        build_change(4, lines=90),
        build_change(5, lines=9),
        build_change(6, lines=900, level="same change"),
        build_change(7, "low", lines=900),
    ]
    assert sort_riskiest_first(reversed(expected)) == expected


@pytest.mark.parametrize(("tests_fail", "state"), [(True, "not ready"), (False, "waiting")])
def test_only_a_branch_that_passed_is_ready(tests_fail, state):
    summary = build_summary([build_change(0)], tested=False, tests_fail=tests_fail)
    assert next(format_landing(summary, 24)).startswith(f"1 change is {state} to land")


@pytest.mark.parametrize(
    "verdict", [Verdict(kind="verified"), Verdict(kind="needs_review", approved_by="codex")]
)
def test_a_persons_approval_is_named_first(verdict):
    change = replace(build_change(0, "high", text="Prices."), verdict=verdict, is_approved=True)
    text = "\n".join(format_landing(build_summary([change], tested=True), 24))
    assert "[approved by a person, 1 follow-up]" in text
    assert "by an agent" not in text
    unapproved = build_summary([replace(change, is_approved=False)], tested=True)
    assert "by a person" not in "\n".join(format_landing(unapproved, 24))


def test_the_totals_count_every_state_that_status_shows():
    stages = {"failed": 1, "needs input": 1, "in review": 2, "accepted": 3, "dropped": 4}
    (line,) = format_queue_summary(build_summary([], tested=False, stages=stages))
    assert "7 tasks" in line
    assert line.endswith("1 failed, 1 needs input, 2 in review, 3 accepted.")


def test_the_summary_cuts_no_explanation_and_keeps_its_tally():
    why = "One attempt has ended. " * 100 + "THE END."
    summary = build_summary(
        [build_change(number) for number in range(3)],
        tested=True,
        attempting=[WaitingTask(task="t", title="Tax", why=why)],
    )
    assert f"  {why}" in format_queue_summary(summary)
    tally = list(format_landing(summary, 0))[-1]
    assert "2 more" in tally
    assert "3 verified" in tally


def test_a_label_says_who_approved_and_json_keeps_its_key():
    verdicts = [Verdict(kind="needs_review", approved_by=name) for name in ("", "codex", "--work")]
    labels = [format_label(verdict, accepted=True) for verdict in verdicts]
    assert labels == ["approved by a person", "approved by an agent", "approved by --work"]
    assert count_labels(verdicts) == {"approved": 3}


def test_shortened_text_keeps_whole_words_and_the_end_of_a_test_name():
    name = "hc/api/tests/test_notify.py::NotifyTestCase::test_it_shows_the_runbook_link"
    assert shorten_test_name(name, 40) == "…test_it_shows_the_runbook_link"
    assert shorten_test_name(name, 20) == "…the_runbook_link"
    assert truncate_at_word("Old invoices are recalculated", 20) == "Old invoices are…"
    for chars_max in range(1, 90):
        assert len(shorten_test_name(name, chars_max)) <= chars_max
        assert len(truncate_at_word(name.replace("_", " "), chars_max)) <= chars_max


@pytest.mark.parametrize("is_preferred", [True, False])
def test_a_row_has_a_defect_unless_it_is_in_the_other_change(is_preferred):
    change = build_change(0, defect="Zero is missed.", is_first_preferred=is_preferred)
    text = "\n".join(format_landing(build_summary([change], tested=True), 0))
    assert ("| Defect: Zero is missed." in text) != is_preferred


def test_wide_characters_take_two_columns():
    changes = [build_change(0, "high", text="請" * 150), build_change(1, "low", text="a " * 80)]
    lines = format_landing(build_summary(changes, tested=True), 24)
    widened = [line.replace("請", "WW") for line in lines]
    assert max(map(len, widened[1:])) <= 100
    wide, narrow = (line for line in widened if "Task" in line)
    assert len(wide) == len(narrow)
    assert "W" * 40 in wide
