"""What the commands say about an effect is current, and names it."""

from __future__ import annotations

import pytest
from tests.support.item_causes import (
    leave_effect_in_doubt,
    let_effect_wait_for_landing,
    list_items,
    request_effect,
)
from tests.support.race.fixtures import workspace

__all__ = ["workspace"]


@pytest.fixture(autouse=True)
def _initialize(workspace):
    workspace.json("init")


def test_the_cause_no_longer_names_a_landing_that_has_happened(workspace):
    let_effect_wait_for_landing(workspace)
    (before,) = workspace.json("status")["effects"]
    assert "“Fix the sum”" in before["cause"]
    assert "to land on" in before["cause"]
    workspace.json("land")
    (after,) = workspace.json("status")["effects"]
    assert after["cause"] == after["why"]
    assert after["cause"].startswith("Everything that this effect needs is done.")


def test_a_decision_names_the_task_and_what_follows(workspace):
    request_effect(workspace)
    (item,) = list_items(workspace)

    def decide(*options):
        output = workspace.waggle("effects", "approve", item["subject"], *options).out
        assert output.startswith("“Go live”")
        return output

    assert "is denied, so it will not run" in decide("--refuse")
    assert "is approved, and may now run" in decide()
    assert "may still act on the earlier approval" in decide("--refuse")


@pytest.mark.parametrize(
    ("option", "phrase"),
    [("--done", "happened, so it does not run again"), ("--not-done", "so it may run again")],
)
def test_a_resolution_names_the_task_and_what_follows(workspace, option, phrase):
    leave_effect_in_doubt(workspace)
    (item,) = list_items(workspace, "in doubt")
    output = workspace.waggle("effects", "resolve", item["subject"], option).out
    assert output.startswith("Recorded that “Go live”")
    assert phrase in output
