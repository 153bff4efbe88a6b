"""The commands on facts, trust and held entries confirm alike in a terminal and on a page."""

from __future__ import annotations

import pytest
from msgspec import Struct
from msgspec.structs import replace

from waggle.base.actions import format_lines
from waggle.core.log.view.trust import Admit, Distrust, Trust
from waggle.core.winners.reopened import ReopenedTask
from waggle.interfaces.commands.facts.facts import FactShape, FactWritten
from waggle.interfaces.commands.log.log import ReleasedEntry
from waggle.interfaces.commands.members.trust import MemberShape, TrustDecisionRecorded
from waggle.interfaces.commands.operation import load_command
from waggle.interfaces.web.result_lines import list_result_lines

FACT = FactShape(
    id="f" * 64, entity="staging db", attribute="host", value="db-2", source=None, by="", at="",
    stamp="", supersedes=[],
)  # fmt: skip
MEMBER = MemberShape(
    id="8c1d22aa" * 4, own=False, entries=5, admitted=3, held_back=None, decree=None, forked="",
    future=None, last=None, last_id=None, agents=(),
)  # fmt: skip
TRUSTED = TrustDecisionRecorded(decree="d", kind=Trust.KIND, member=MEMBER, notes=[])
TAX = ReopenedTask(task="a" * 64, title="Tax")
SHIPPING = ReopenedTask(task="b" * 64, title="Shipping")


def show_in_terminal(command: str, result: Struct) -> list[str]:
    return list(format_lines(load_command(command).show(result)))


def show_in_both(command: str, result: Struct) -> list[str]:
    """Return the lines for `result`, which must be the same in a terminal and on a page."""
    lines = show_in_terminal(command, result)
    assert list_result_lines(load_command(command), result) == lines
    return lines


def test_a_new_fact_is_confirmed_with_its_notes() -> None:
    result = FactWritten(fact=FACT, register=None, notes=["It is in conflict."])
    assert show_in_both("fact add", result) == [
        "Recorded that staging db: host is db-2 (fact ffffffff).",
        "It is in conflict.",
    ]


def test_a_retraction_is_confirmed() -> None:
    result = FactWritten(fact=replace(FACT, value=None), register=None, notes=[])
    assert show_in_both("fact retract", result) == ["Retracted staging db: host (fact ffffffff)."]


def test_a_release_says_that_other_devices_get_the_entry() -> None:
    [line] = show_in_both("release", ReleasedEntry(entry="e" * 64))
    assert line.startswith("Released the entry. It is now in the log as eeeeeeee")
    assert "other devices get it when they sync" in line


@pytest.mark.parametrize(
    ("command", "kind", "decision"),
    [
        ("members trust", Trust.KIND, "trust device"),
        ("members distrust", Distrust.KIND, "distrust device"),
        ("members admit", Admit.KIND, "accept the log of device"),
    ],
)
def test_a_trust_decision_says_how_much_is_accepted(command: str, kind: str, decision: str) -> None:
    first, note = show_in_both(command, replace(TRUSTED, kind=kind, notes=["It has forked."]))
    assert first.startswith(f"Recorded that you {decision} 8c1d22aa")
    assert "3 of that device's 5 log entries" in first
    assert note == "It has forked."


def test_a_trust_decision_names_the_tasks_that_it_reopens() -> None:
    _, warning, task = show_in_both("members distrust", replace(TRUSTED, reopened=(TAX,)))
    assert "Check whether anything was already done" in warning
    assert task == "  “Tax” (aaaaaaaa)"


def test_the_command_for_the_other_device_is_also_on_the_page() -> None:
    result = replace(TRUSTED, trust_command="waggle members trust 1a2b --operator")
    *_, advice, command = show_in_both("members trust", result)
    assert "unless you have already run it" in advice
    assert command == "  waggle members trust 1a2b --operator"


@pytest.mark.parametrize(
    ("tasks", "subject"), [((TAX,), "this task"), ((TAX, SHIPPING), "these 2 tasks")]
)
def test_ended_rejections_are_explained(tasks: tuple[ReopenedTask, ...], subject: str) -> None:
    result = replace(TRUSTED, lapsed_rejections=tasks)
    *sentences, advice = show_in_terminal("members distrust", result)
    assert sentences[1] == (
        f"Because of this change of trust, rejections on {subject} no longer apply, so the "
        "rejected candidates can win again:"
    )
    assert sentences[2:] == [f"  “{task.title}” ({task.task[:8]})" for task in tasks]
    assert "`waggle reject CANDIDATE --reason TEXT`" in advice
    assert list_result_lines(load_command("members distrust"), result) == sentences
