"""When a period is given up, when its effect waits for a person, and what counts as started."""

from __future__ import annotations

import pytest

from waggle.core.state.effect_tasks import find_standing_failure
from waggle.core.state.effects import EffectEnd, EffectReport, LoggedAttempt, RecordedReport
from waggle.workqueue.routines.effect_progress import summarize_effect
from waggle.workqueue.routines.rule import (
    EffectTimes,
    LapseFacts,
    VersionFacts,
    decide_drop,
    decide_hold,
    may_replace_version,
)


@pytest.mark.parametrize(
    ("facts", "drop", "hold"),
    [
        (LapseFacts(), None, None),
        (LapseFacts(is_late=True), "late", "late"),
        (LapseFacts(is_late=True, has_started=True), None, "late"),
        (LapseFacts(is_replaced=True), "replaced", None),
        (LapseFacts(is_replaced=True, has_started=True), None, None),
        (LapseFacts(listing="removed", has_started=True), "removed", None),
        (LapseFacts(listing="disputed"), None, "disputed"),
    ],
)
def test_only_a_removal_drops_a_period_whose_effect_has_started(facts, drop, hold):
    assert (decide_drop(facts), decide_hold(facts, EffectTimes())) == (drop, hold)


@pytest.mark.parametrize(
    ("events", "hold"),
    [
        ("attempted", None),
        ("overtaken", "overtaken"),
        ("decided overtaken", "overtaken"),
        ("attempted decided overtaken", "overtaken"),
        ("overtaken decided", None),
        ("attempted overtaken decided", None),
        ("overtaken attempted decided", None),
        ("overtaken decided attempted", "overtaken"),
    ],
)
def test_after_a_later_period_each_decision_allows_one_attempt(events, hold):
    times = {f"{event}_ms": at_ms for at_ms, event in enumerate(events.split(), 1)}
    assert decide_hold(LapseFacts(), EffectTimes(**times)) == hold


def build_reports(*reports):
    """Return a report for each pair of a writer and a state."""
    return [
        RecordedReport(at, by, EffectReport(task="t", offer="mail", state=state))
        for at, (by, state) in enumerate(reports)
    ]


A, B, PERSON = "a/effect:mail", "b/effect:mail", "b/ann"


@pytest.mark.parametrize(
    ("reports", "writer"),
    [
        ([(A, "failed"), (B, "waiting")], A),
        ([(A, "in doubt"), (B, "waiting"), (B, "withdrawn")], A),
        ([(A, "failed"), (B, "failed"), (B, "waiting")], A),
        ([(A, "failed"), (A, "waiting")], None),
        ([(A, "failed"), (B, "needs approval"), (B, "waiting")], None),
        ([(A, "in doubt"), (PERSON, "waiting"), (B, "waiting")], None),
    ],
)
def test_a_device_that_waits_does_not_erase_the_failure_of_another(reports, writer):
    failure = find_standing_failure(build_reports(*reports))
    assert (failure and failure.by) == writer


@pytest.mark.parametrize(
    ("is_newer", "is_removal", "may_be_behind", "is_recorded"),
    [
        (True, True, True, True),
        (False, True, True, False),
        (False, True, False, True),
        (False, False, True, True),
    ],
)
def test_a_target_that_may_be_old_removes_nothing(is_newer, is_removal, may_be_behind, is_recorded):
    facts = VersionFacts(
        is_newer=is_newer,
        is_fetched=True,
        has_recorded_commit=False,
        is_removal=is_removal,
        may_be_behind=may_be_behind,
    )
    assert may_replace_version(facts) == is_recorded


@pytest.mark.parametrize(
    ("states", "outcomes", "has_started", "has_failed"),
    [
        (["needs approval"], [], False, False),
        (["running"], [], True, False),
        (["running", "withdrawn"], [], True, False),
        (["running"], ["in doubt"], True, True),  # its worker was killed before it reported that
        (["running", "in doubt"], [None], True, True),
        (["running", "failed"], ["open"], False, True),
        (["running", "failed", "running"], ["open", None], True, True),
        (["running", "failed", "running"], ["open", "done"], True, False),
        (["failed", "on hold"], [], False, True),
        (["failed", "needs approval"], [], False, False),
        (["in doubt", "failed"], ["in doubt"], True, True),  # the ledger cannot be read
    ],
)
def test_an_effect_has_started_unless_nothing_happened(states, outcomes, has_started, has_failed):
    attempts = [
        LoggedAttempt(
            "run", "device", 1, state and EffectEnd(effect="k", run="r", state=state, ended_ms=1)
        )
        for state in outcomes
    ]
    reports = build_reports(*((A, state) for state in states))
    progress = summarize_effect(reports, attempts, resolved_ms=0)
    assert (progress.has_started, progress.has_failed) == (has_started, has_failed)
