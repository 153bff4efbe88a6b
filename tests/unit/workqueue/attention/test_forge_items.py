"""Which waits outlast a round, when they need a person, and which advice a task gets."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from waggle.base.actions import Reason
from waggle.core.task_actions import build_approve_action
from waggle.workqueue.attention.forge_items import OUTAGE_MS_MAX, merge_forge_items, needs_person
from waggle.workqueue.attention.forge_waits import ForgeWait, RoundFindings, merge_waits
from waggle.workqueue.attention.items import build_item

TOKEN = ForgeWait(subject="forge", key="bad_token", reason=Reason("no"), is_failure=True)
OUTAGE = replace(TOKEN, key="passing", may_pass=True)
EDIT = ForgeWait(subject="issue #1", key="edited", reason=Reason("edited"), task="t", onto="main")


def list_keys(stored, findings, onto="main"):
    return [wait.key for wait in merge_waits(stored, findings, onto, 1)]


def test_an_outage_needs_a_person_once_rounds_have_seen_it_for_long():
    findings = RoundFindings(waits=(OUTAGE,), is_complete=False)
    waits = merge_waits([], findings, "main", 5)
    assert not needs_person(*merge_waits(waits, findings, "main", 4 + OUTAGE_MS_MAX))
    assert needs_person(*merge_waits(waits, findings, "main", 5 + OUTAGE_MS_MAX))


def test_a_round_ends_only_the_waits_that_it_has_looked_at():
    assert list_keys([EDIT], RoundFindings()) == []
    assert list_keys([EDIT], RoundFindings(is_complete=False)) == ["edited"]
    assert list_keys([EDIT], RoundFindings(unsettled={"issue #1"})) == ["edited"]
    assert list_keys([EDIT, TOKEN], RoundFindings(), onto="release") == ["edited"]


def test_a_lasting_failure_replaces_the_previous_one():
    findings = RoundFindings(waits=(replace(TOKEN, key="missing_repository"),), is_complete=False)
    assert list_keys([TOKEN, OUTAGE, EDIT], findings) == ["edited", "missing_repository"]


def make_item(kind, *actions, task="t"):
    return replace(build_item(kind, "main", "Title", Reason(kind, actions)), task=task)


@pytest.mark.parametrize(
    ("other", "from_forge", "kinds"),
    [
        (make_item("review"), make_item("pull request"), ["pull request"]),
        (make_item("review"), make_item("pull request", build_approve_action("c")), ["review"]),
        (make_item("failed"), make_item("pull request"), ["failed"]),
        (make_item("failed"), make_item("pull request", task="u"), ["failed", "pull request"]),
    ],
)
def test_a_task_gets_one_piece_of_advice(other, from_forge, kinds):
    assert [item.kind for item in merge_forge_items([other], [from_forge])] == kinds


def test_a_refusal_replaces_the_advice_to_land():
    advice = replace(make_item("landing", task=None), blocks=2)
    refusal = replace(advice, id="refused", blocks=0)
    assert merge_forge_items([advice], [refusal]) == [replace(refusal, blocks=2)]
