"""`status` shows a night in the inbox's order, cuts no explanation, and hides nothing silently."""

from __future__ import annotations

import re

import pytest
from msgspec.structs import replace
from tests.support.hints import list_unexplained_ids

from waggle.agents.races.running import RunningAgent
from waggle.base.actions import Reason, TextInput, UserAction, format_command_line
from waggle.base.utils.text import count_columns
from waggle.core import task_actions
from waggle.core.state.effect_shapes import CoveredAnswer, EffectTask
from waggle.core.state.task_lists import Counts
from waggle.core.sync.last_sync import LastSync
from waggle.core.votes.briefings import Briefing, ChangeReview
from waggle.core.votes.finding_text import list_choice_actions
from waggle.core.votes.findings import RankingFinding, RivalFailure
from waggle.core.votes.verdicts import Verdict
from waggle.core.winners.answer_shapes import AnswerShape, TaskAnswers
from waggle.interfaces.commands.attention.text import format_items, format_items_in_full
from waggle.interfaces.commands.status.status import CandidateCount, StatusShape, status
from waggle.workqueue.attention.items import KINDS, build_item
from waggle.workqueue.attention.next_actors import NextActor
from waggle.workqueue.attention.summary_shapes import QueueSummary, WaitingTask
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.routines.routine_status import RoutineStatus

LONG_TEXT = "the gateway has answered with words that go on and on, " * 4 + "THE END"
CHECK = Briefing(
    review=ChangeReview(
        reviewer="critic", decision="approved", risk="high", check="Open orders change too."
    ),
    lines_added=2,
)


def make_id(number):
    return f"{0xA0000000 + number:08x}" * 4


def build_task_item(kind, number, *actions, cause=LONG_TEXT, **fields):
    title = f"Move the carts of shop {number} to the new table"
    item = build_item(kind, make_id(number), title, Reason(cause, actions))
    return replace(item, task=make_id(number), **fields)


def build_failure(number):
    return build_task_item("failed", number, *task_actions.list_failure_actions(make_id(number)))


def build_review(**fields):
    candidate = make_id(100)
    actions = (
        task_actions.build_approve_action(candidate),
        task_actions.build_reject_action(candidate),
        task_actions.build_show_action(candidate, "See the change"),
    )
    return build_task_item("review", 1, *actions, candidate=candidate, **fields)


def build_question(text=LONG_TEXT):
    operands = (make_id(2)[:8],)
    reply = UserAction(
        label="Reply", command="answer", operands=operands, text=TextInput(caption="")
    )
    return build_task_item("question", 2, reply, cause=text)


def build_effect(**fields):
    request = make_id(101)
    effect = EffectTask(
        task=make_id(3),
        title="Mail",
        offer="mail",
        key="mail",
        state="needs approval",
        why="",
        request=request,
        device=make_id(102),
        since="",
        **fields,
    )
    approve = UserAction(
        label="Approve", command="effects approve", operands=(request[:8],), outcome="let it run"
    )
    return build_task_item("effect", 3, approve, effect=effect)


def build_doubt(key="invoice-of-the-hosting-for-2027-01"):
    return build_task_item("in doubt", 4, *task_actions.list_doubt_actions(key))


def build_seven_items():
    return (
        build_review(briefing=CHECK),
        build_question(),
        build_effect(),
        build_doubt(),
        build_failure(5),
        build_task_item("stopped", 6, task_actions.build_continue_action(make_id(6))),
        build_task_item("agent", 7, UserAction(label="Log in to Claude Code on desk")),
    )


def build_queue():
    changes = [
        WaitingTask(
            task=make_id(number),
            title=f"Add discount {number}",
            why="",
            result=make_id(number + 100),
            verdict=Verdict(kind="verified"),
            briefing=CHECK,
        )
        for number in range(10, 14)
    ]
    return QueueSummary(
        seen="07:00",
        onto="main",
        to_land=len(changes),
        tested=True,
        tested_here=True,
        stuck="",
        counts={},
        stages={"ready": 2, "running": 1, "accepted": 4},
        failed=[],
        for_you=[],
        resting=[],
        cost_microusd=2_310_000,
        results=changes,
    )


def build_night(items):
    answer = AnswerShape(candidate=make_id(120), text=LONG_TEXT, state="chosen")
    agent = RunningAgent(
        task=make_id(30),
        title=LONG_TEXT,
        slot=0,
        agent="claude",
        replica="",
        is_local=True,
        phase="agent",
        started_ms=0,
        elapsed_ms=90_000,
        last_action="reads cart.py",
    )
    goal = GoalStatus(
        task=make_id(31), title=LONG_TEXT, state="working", round=1, rounds_max=3, tasks=3, done=1
    )
    return StatusShape(
        **dict.fromkeys(("entries", "unsealed", "fact_conflicts", "held", "unpushed"), 0),
        **{name: {} for name in ("admitted", "replicas", "held_back", "agents")},
        replica="",
        space="main",
        refused=0,
        node=False,
        remotes=[],
        spread=[],
        tasks=Counts(open=9, ready=2, claimed=1, done=7, conflicts=0),
        candidates=CandidateCount(unvoted=3, open=3, tasks=3, older=False),
        attention=items,
        work=build_queue(),
        answers=tuple(
            TaskAnswers(task=make_id(number), title=LONG_TEXT, chosen=answer)
            for number in range(20, 23)
        ),
        goals=(goal,),
        running=(agent,),
        routines=(RoutineStatus(name="brief", is_started=True, last_reply=LONG_TEXT),),
        next_actors=(NextActor(who="worker", text="a worker", tasks=(make_id(32),)),),
        last_sync=LastSync(at="2027-01-04 07:00:00Z", is_connected=False, is_current=True),
    )


def format_one(item):
    return list(format_items([item]))[1:]


def list_commands(lines):
    return re.findall("`(waggle [^`]*)`", "\n".join(lines))


def test_a_night_with_seven_items_shows_them_first_and_then_what_would_land():
    lines = list(status.show(build_night(build_seven_items())))
    text = "\n".join(lines)
    assert lines[0].startswith("7 things need you.")
    assert list_commands(lines[:1]) == ["waggle status --verbose"]
    assert [line[:8].strip() for line in lines[1:] if not line.startswith(" ")] == [
        *("in doubt", "failed", "agent"),
        *("review", "input", "effect", "stopped"),
        *("4 change", "goal", "running", "queue", "routine"),
        *("answered", "answered", "answered", "This dev"),
    ]
    assert text.count("| Check: Open orders change too.") == 5, "in review, and 4 ready to land"
    assert sum("Add discount" in line for line in lines) == 4
    assert {"waggle next", "waggle land"} <= set(list_commands(lines))
    assert "replied: the gateway" in text
    assert list_unexplained_ids(text) == []


@pytest.mark.parametrize("filler", ["word ", "請", "\n\x1b[2J"])
def test_every_kind_shows_its_whole_cause_and_each_action_on_a_line(filler):
    cause = f"START {filler * 15} then more {filler * 40} THE END"
    for kind in KINDS.keys() - {"question"}:  # its cause is an agent's text
        for base in (*build_seven_items(), build_doubt("k" * 200)):
            item = replace(base, kind=kind, title=filler * 99, cause=cause, blocks=12)
            heading, shown_cause, *details = lines = format_one(item)
            assert count_columns(heading) <= 100, "a title is quoted text, and is shortened"
            assert shown_cause.startswith("  START"), lines
            assert shown_cause.endswith("THE END"), lines
            assert "…" not in shown_cause
            assert all(line.isprintable() for line in lines), lines
            assert all(len(list_commands([line])) <= 1 for line in details), lines
            commands = {format_command_line(action) for action in item.actions if action.command}
            assert commands <= set(list_commands(details)), lines
            assert list_unexplained_ids("\n".join(lines)) == [], lines


def test_the_full_form_has_every_cause_and_every_action():
    items = build_seven_items()
    lines = list(format_items_in_full(items))
    assert sum(LONG_TEXT in line for line in lines) == len(items)
    actions = [action for item in items for action in item.actions if action.command]
    assert set(list_commands(lines)) >= set(map(format_command_line, actions))


def test_many_items_of_one_kind_leave_room_for_another():
    lines = list(format_items([*map(build_failure, range(10, 50)), build_question()]))
    assert lines[-5].startswith("input ")
    assert "35 more (35 failed)" in lines[-1]
    assert list_commands(lines[-1:]) == ["waggle status --verbose"]


def test_a_long_list_shows_its_first_items_and_one_of_every_other_kind():
    kinds = ("failed", "agent", "worker", "sync", "stopped")
    items = [replace(build_failure(number), kind=kind) for kind in kinds for number in range(4)]
    _, *lines, rest = format_items(items)
    headings = [line.split()[0] for line in lines if not line.startswith(" ")]
    assert set(headings) == set(kinds)
    assert len(headings) < len(items)
    assert f"{len(items) - len(headings)} more" in rest


def test_a_question_is_quoted_and_only_the_quotation_is_shortened():
    _, _, quote, hint = format_one(build_question("EUR\nor USD?"))
    assert quote == "  | EUR or USD?"
    assert hint == "  To reply, run `waggle answer a0000002 TEXT`."
    header, _, _, quote, _ = format_items([build_question()])
    assert quote.endswith("…")
    assert list_commands([header]) == ["waggle status --verbose"]


@pytest.mark.parametrize(
    "fields",
    [
        {"answers": (CoveredAnswer(task="", title="", candidate="", text="Dear all"),)},
        {"warning": LONG_TEXT},
    ],
)
def test_the_approval_of_an_effect_starts_with_what_it_covers(fields):
    commands = list_commands(format_one(build_effect(**fields)))
    assert commands == ["waggle effects", "waggle effects approve a0000065"]


@pytest.mark.parametrize("briefing", [Briefing(), CHECK])
def test_the_hints_offer_both_sides_of_a_dispute(briefing):
    failure = RivalFailure(
        candidate=make_id(100),
        agent="ann",
        test_candidate=make_id(103),
        test_author="bob",
        test="test_odd",
        assertion="1 != 2",
    )
    finding = RankingFinding(kind="disagree", needs_person=True, failures=[failure])
    item = build_review(finding=finding, briefing=briefing)
    item = replace(item, actions=(*list_choice_actions(finding, queued=True), *item.actions[1:]))
    lines = format_one(item)
    assert "disputed" in lines[0]
    approvals = [command for command in list_commands(lines) if "approve" in command]
    assert approvals == ["waggle approve a0000064", "waggle approve a0000067"]
    assert "1 != 2" in "\n".join(format_items_in_full([item]))


@pytest.mark.parametrize("key", ["invoice", "k" * 200])
def test_an_effect_in_doubt_gets_both_outcomes(key):
    options = [command.split()[-1] for command in list_commands(format_one(build_doubt(key)))]
    assert options == ["--done", "--not-done"]
