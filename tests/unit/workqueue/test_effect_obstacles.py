"""The remedies for the obstacles that a report on an effect can name."""

from __future__ import annotations

from typing import get_args

import pytest
from msgspec.structs import replace

from waggle.base.actions import Reason, format_actions
from waggle.interfaces.web.item_forms import build_form
from waggle.workqueue.effects.obstacles import (
    HeldEffect,
    Obstacle,
    list_generic_remedies,
    list_remedies,
)
from waggle.workqueue.effects.rule import CommitRequest, explain_missing_approval

EFFECT = HeldEffect(task="a" * 64, offer="deploy", key="k", other="b" * 64, depends=("c" * 64,))
REQUEST = CommitRequest(id="d" * 64, commit="e" * 40)


@pytest.mark.parametrize("obstacle", [name for name in get_args(Obstacle) if name])
def test_each_remedy_that_is_a_command_has_a_form(obstacle):
    remedies = list_remedies(obstacle, EFFECT)
    commands = [action for action in remedies if action.command and not action.is_reading]
    assert commands
    assert all(map(build_form, commands))


def test_unknown_dependencies_are_not_confirmed_as_none():
    assert list_remedies("unsettled_depends", replace(EFFECT, depends=None)) == ()
    confirm, *_ = list_remedies("unsettled_depends", replace(EFFECT, depends=()))
    assert confirm.label == "Confirm that bbbbbbbb needs nothing"


def test_a_failure_is_to_be_fixed_on_the_device_that_has_reported_it():
    fix, drop = list_generic_remedies("failed", EFFECT.task, EFFECT.key, "server")
    assert fix.label.startswith("Fix this problem on device server. The worker there will then try")
    assert (fix.command, drop.command) == ("", "task edit")


def test_a_doubt_is_only_resolved_after_a_check():
    remedies = list_remedies("doubt", EFFECT)
    assert [action.label for action in remedies] == ["It happened", "It did not happen"]
    assert format_actions(remedies).count("once you have checked") == 2


def test_the_cause_of_a_request_has_what_to_know_before_approving():
    unread = replace(REQUEST, is_approved=True, is_approved_unread=True)
    cause = explain_missing_approval(EFFECT.task, unread, Reason("it is unreviewed prose")).cause
    assert "older version" in cause
    assert "unreviewed prose" in cause


def test_a_denied_effect_is_not_first_offered_for_approval():
    reason = explain_missing_approval(EFFECT.task, replace(REQUEST, is_approved=False), Reason(""))
    assert [action.label for action in reason.actions] == ["Give up", "Approve after all"]
