"""An effect that its routine holds back says which run it belongs to, and what follows."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from waggle.workqueue.effects.routine_holds import find_routine_hold
from waggle.workqueue.routines.rule import EffectTimes, LapseFacts


def find_hold(facts, overtaken_ms=0, start="Tue 07:00"):
    lapses = SimpleNamespace(
        find_period=lambda _task: SimpleNamespace(name="brief"),
        read_facts=lambda _item: facts,
        read_effect_times=lambda _item, _task: EffectTimes(overtaken_ms=overtaken_ms),
        format_start=lambda _item: start,
    )
    return find_routine_hold(lapses, SimpleNamespace(id="t"))


@pytest.mark.parametrize(("start", "run"), [("Tue 07:00", "the Tue 07:00"), ("", "an earlier")])
def test_an_overtaken_effect_names_its_run_and_waits_to_be_asked_for(start, run):
    hold = find_hold(LapseFacts(), overtaken_ms=1, start=start)
    assert (hold.state, hold.obstacle) == ("on hold", "overtaken")
    assert f"{run} run of the routine “brief”" in hold.reason
    assert "unless you ask" in hold.reason


def test_a_replaced_effect_needs_nobody():
    hold = find_hold(LapseFacts(is_replaced=True))
    assert (hold.state, hold.obstacle) == ("waiting", "")
    assert "the Tue 07:00 run" in hold.reason
    assert hold.reason.endswith("You do not need to do anything.")


def test_a_routine_that_may_be_gone_names_the_file_that_disagrees():
    hold = find_hold(LapseFacts(listing="disputed"))
    assert (hold.state, hold.obstacle) == ("on hold", "routine_disputed")
    assert "cannot tell whether the routine “brief”" in hold.reason
    assert ".waggle.toml" in hold.reason
