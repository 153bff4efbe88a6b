"""What is an item, who acts next, and when a notification is due, from made-up facts."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from waggle.agents.runs.paused_agents import ClientBackoff
from waggle.base.actions import Reason, UserAction
from waggle.core.state.effect_shapes import EffectTask
from waggle.core.state.effects import EffectRequest, RecordedRequest
from waggle.core.state.start_gate import StartBlock
from waggle.core.sync.replication_status import RemoteStatus
from waggle.core.task_actions import build_drop_action
from waggle.workqueue.attention import notifications
from waggle.workqueue.attention.facts import Activity, AttentionFacts, TaskStop
from waggle.workqueue.attention.inbox_rule import list_inbox_items, list_skipped_routines
from waggle.workqueue.attention.items import add_onset_to_id, build_item, build_item_id
from waggle.workqueue.attention.next_actors import list_next_actors
from waggle.workqueue.attention.notifications import NoticeHistory
from waggle.workqueue.attention.queue_notices import QueueNotice
from waggle.workqueue.attention.rule import list_attention_items
from waggle.workqueue.attention.summary_shapes import QueueSummary, WaitingTask
from waggle.workqueue.attention.task_items import LANDING_OUTCOME_MS, WORKER_REACTION_MS
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.integration.worker_notes import WorkerNote, WorkerPlans
from waggle.workqueue.monitoring.notifier import MESSAGE_CHARS_MAX
from waggle.workqueue.routines.routine_status import PeriodStatus, RoutineStatus

HERE, THERE = "1" * 64, "2" * 64
A, B, C = "a" * 64, "b" * 64, "c" * 64
NOW_MS = 10**12
HOUR_MS = 3_600_000
FACTS = AttentionFacts(now_ms=NOW_MS, replica=HERE, unfinished={A: (), B: (A,), C: (B,)})
QUEUE = QueueSummary(
    seen="", onto="main", to_land=0, tested=True, stuck="", counts={}, failed=[], for_you=[],
    resting=[], cost_microusd=None,
)  # fmt: skip
PAUSE = StartBlock("work is paused", is_pause=True, since_ms=5)
VOTE = QueueNotice(task=A, title="Which?", why="a tie; `waggle approve 1` accepts one", answer=B)
ITEM = build_item("failed", A, "A task", Reason("It broke.", (build_drop_action(A),)))


def with_worker(facts, **plans):
    note = WorkerNote(remote=None, branch="main", plans=WorkerPlans(**plans))
    return replace(facts, has_worker=True, workers=[note])


def list_kinds(facts):
    return [item.kind for item in list_attention_items(facts)]


def map_actors(facts):
    actors = list_next_actors(facts, list_attention_items(facts))
    return {task: actor.who for actor in actors for task in actor.tasks}


@pytest.mark.parametrize(
    ("plans", "age_ms", "is_listed"),
    [
        (None, 0, True),
        ({"will_advance": (A,)}, HOUR_MS, False),
        ({"cannot_advance": (A,)}, 0, True),
        ({}, 0, False),
        ({}, WORKER_REACTION_MS, True),
        ({"is_exiting": True}, 0, True),
    ],
)
def test_a_vote_needs_a_person_only_if_no_worker_will_take_it(plans, age_ms, is_listed):
    facts = replace(FACTS, notices=(VOTE,), activity={A: Activity(NOW_MS - age_ms, HERE)})
    facts = facts if plans is None else with_worker(facts, **plans)
    assert list_kinds(facts) == (["answer"] if is_listed else [])


@pytest.mark.parametrize(
    ("kind", "until", "lasted_ms", "is_listed"),
    [
        ("login", None, 0, True),
        ("credit", None, 0, True),
        ("limit", "07:00", 5 * HOUR_MS, False),
        ("busy", None, 0, False),
        ("busy", None, HOUR_MS, True),
        ("", None, HOUR_MS, True),
    ],
)
def test_a_paused_agent_needs_a_person_unless_its_pause_ends_by_itself(
    kind, until, lasted_ms, is_listed
):
    agent = ClientBackoff(
        name="ann", why="it said so", until=until, device=HERE, error_kind=kind, last_ms=lasted_ms
    )
    facts = replace(FACTS, queue=replace(QUEUE, resting=[agent]))
    assert list_kinds(facts) == (["agent"] if is_listed else [])


@pytest.mark.parametrize(("trouble", "kinds"), [("offline", []), ("denied", ["sync"]), (None, [])])
def test_a_failed_sync_needs_a_person_unless_it_is_transient(trouble, kinds):
    remotes = {"origin": RemoteStatus(tried_ms=1, trouble=trouble)}
    assert list_kinds(replace(FACTS, remotes=remotes)) == kinds


DEPLOYMENT = EffectTask(
    task=B, title="Deploy", offer="deploy", key="k", state="waiting", why="", request=None,
    device=HERE, since="", needs=(A,),
)  # fmt: skip
CHANGE = WaitingTask(task=A, title="", why="", result=C)
READY_TO_LAND = replace(
    FACTS,
    unfinished={B: ()},
    queue=replace(QUEUE, to_land=1, results=[CHANGE], landing_results=(C,)),
)
READY_TO_REVERT = replace(READY_TO_LAND, queue=replace(QUEUE, to_land=1))


@pytest.mark.parametrize(("lands", "kinds"), [(False, ["landing"]), (True, [])])
def test_a_change_that_an_effect_waits_for_needs_landing(lands, kinds):
    facts = with_worker(READY_TO_LAND, lands=lands)
    assert list_kinds(facts) == []
    assert list_kinds(replace(facts, effects=(DEPLOYMENT,))) == kinds


def test_a_revert_needs_landing_while_any_effect_waits():
    effect = replace(DEPLOYMENT, needs=())
    assert list_kinds(READY_TO_REVERT) == []
    assert list_kinds(replace(READY_TO_REVERT, effects=(effect,))) == ["landing"]


@pytest.mark.parametrize("ready", [READY_TO_LAND, READY_TO_REVERT])
@pytest.mark.parametrize(
    "obstacle",
    [
        {"unfinished": {B: (C,), C: ()}},
        {"block": PAUSE},
        {"stops": {B: TaskStop(5, is_by_user=True)}},
    ],
)
def test_a_landing_is_asked_for_only_if_it_is_the_last_obstacle(ready, obstacle):
    facts = replace(ready, effects=(DEPLOYMENT,))
    assert "landing" in list_kinds(facts)
    assert "landing" not in list_kinds(replace(facts, **obstacle))


def test_the_request_for_a_landing_names_the_effect_and_the_branch():
    (item,) = list_attention_items(replace(READY_TO_LAND, effects=(DEPLOYMENT,)))
    message = notifications.build_notification(item, None).message
    assert "“Deploy” needs changes that are not on main yet" in message
    assert "`--land`" in message
    assert [action.command for action in item.actions] == ["land"]


def test_a_skipped_routine_names_the_run_that_has_not_finished():
    periods = (
        PeriodStatus(start_ms=2, time="Wed 07:00", state="skipped"),
        PeriodStatus(start_ms=1, time="Tue 07:00", state="unfinished", open_tasks=(A,)),
    )
    routine = RoutineStatus(name="brief", periods=periods)
    (item,) = list_attention_items(replace(FACTS, routines=(routine,)))
    assert "did not run on Wed 07:00, because its run of Tue 07:00 has not finished" in item.cause
    assert "`waggle task show aaaaaaaa`" in item.action


def build_skipping_facts(effect_state, period_state, dependents):
    """Return the facts of a routine whose last run has ended with an effect in `effect_state`."""
    periods = (
        PeriodStatus(start_ms=2, time="Wed 07:00", state="skipped"),
        PeriodStatus(start_ms=1, time="Tue 07:00", state=period_state, open_tasks=(B,)),
    )
    approve = UserAction(label="Approve", command="effects approve", operands=(C,))
    return replace(
        FACTS,
        unfinished={B: (), **dependents},
        effects=(replace(DEPLOYMENT, state=effect_state, actions=(approve,)),),
        routines=(RoutineStatus(name="brief", periods=periods),),
    )


@pytest.mark.parametrize(("dependents", "rows"), [({}, 0), ({C: (B,)}, 1)])
def test_a_denied_effect_has_a_row_only_while_others_wait_for_it(dependents, rows):
    items = list_attention_items(build_skipping_facts("refused", "refused", dependents))
    assert [item.kind for item in items] == ["on hold"]
    assert len(list_inbox_items(items)) == rows


def test_a_skipped_routine_shares_the_row_of_the_item_that_holds_it_up():
    items = list_attention_items(build_skipping_facts("needs approval", "unfinished", {}))
    (row,) = list_inbox_items(items)
    (skip,) = list_skipped_routines(row, items)
    assert (row.kind, skip.kind, skip.subject) == ("effect", "routine", "brief")


def test_a_time_in_a_cause_has_its_day_and_stays_the_same_when_the_day_changes():
    body = EffectRequest(offer="deploy", effect="k", within_s=1)
    request = RecordedRequest(
        id=C, by=f"{HERE}/ann", body=body, requested_ms=NOW_MS, until_ms=NOW_MS + 1
    )
    today, tomorrow = (
        list_attention_items(replace(FACTS, requests=[request], now_ms=now_ms))
        for now_ms in (NOW_MS, NOW_MS + 24 * HOUR_MS)
    )
    assert today == tomorrow
    assert "Sep 2001" in today[0].cause


def test_the_time_of_the_next_attempt_gains_its_day_when_that_is_not_today():
    def name_actor(now_ms):
        facts = with_worker(replace(FACTS, now_ms=now_ms, start_times_ms={A: NOW_MS + 1}))
        (actor,) = list_next_actors(facts, ())
        return actor.text

    assert "Sep" not in name_actor(NOW_MS)
    assert "Sep" in name_actor(NOW_MS - 24 * HOUR_MS)


def test_the_text_of_a_notification_about_a_goal_is_its_whole_cause():
    goal = GoalStatus(task=A, title="", state="stopped", round=1, rounds_max=1, tasks=1, done=1)
    item = replace(ITEM, cause="goal posts have moved.", goal=goal)
    assert notifications.build_notification(item, None).text == item.cause


def test_what_only_a_worker_knows_is_listed_also_while_it_exits():
    facts = with_worker(FACTS, is_exiting=True, routine_problems={"brief": "it is too long"})
    (item,) = list_attention_items(facts)
    assert (item.routine, item.summary) == ("brief", "it is too long")


def find_notice_subject(facts):
    (item,) = list_attention_items(facts)
    return notifications.build_notice_subject(item)


def test_a_failure_has_one_notice_on_all_devices_until_the_task_fails_again():
    queue = replace(QUEUE, failed=[WaitingTask(task=A, title="", why="3 attempts")])
    facts = replace(FACTS, queue=queue, activity={A: Activity(7, THERE)})
    (item,) = list_attention_items(facts)
    assert (item.since_ms, item.blocks, item.device) == (7, 1, THERE)
    subject = find_notice_subject(facts)
    assert find_notice_subject(replace(facts, replica=THERE, now_ms=0)) == subject
    for at_ms in (8, 6):  # the second device's clock may be behind
        assert find_notice_subject(replace(facts, activity={A: Activity(at_ms, HERE)})) != subject


def test_a_review_is_no_news_when_another_attempt_of_its_task_ends():
    queue = replace(QUEUE, for_you=[WaitingTask(task=A, title="", why="asked for", result=B)])
    before, after = (replace(FACTS, queue=queue, activity={A: Activity(at, HERE)}) for at in (7, 8))
    assert find_notice_subject(before) == find_notice_subject(after)


def test_an_assigned_task_that_a_budget_has_paused_waits_for_a_worker():
    assigned = replace(FACTS, assignees={A: "claude"})
    assert map_actors(assigned)[A] == "agent"
    assert map_actors(replace(assigned, budget_pauses={A: "It is used up."}))[A] == "nobody"


def test_a_spent_budget_is_no_news_after_a_restart():
    before, after = (with_worker(FACTS, obstacle="spent", obstacle_ms=at) for at in (7, 8))
    assert find_notice_subject(before) == find_notice_subject(after)


def test_notices_keep_the_subjects_that_version_0_27_has_recorded():
    review = build_item("review", B, "", Reason("asked for"))
    assert notifications.build_notice_subject(review) == f"item {build_item_id('review', B, '')}"
    failure = add_onset_to_id(replace(ITEM, since_ms=7))
    assert notifications.build_notice_subject(failure) == f"item {build_item_id('failed', A, 7)}"


@pytest.mark.parametrize(("blocks", "due_ms"), [(0, None), (1, 50 + notifications.REMINDER_MS)])
def test_a_persons_own_decision_gets_only_reminders(blocks, due_ms):
    item = replace(ITEM, blocks=blocks, is_own_decision=True)
    history = NoticeHistory(seen_ms=100, listed_ms=50)
    assert notifications.compute_due_ms(item, history, 0, is_exiting=True) == due_ms


@pytest.mark.parametrize(
    ("facts", "who"),
    [
        (FACTS, "nobody"),
        (replace(FACTS, holders={A: f"{HERE}/worker-1"}), "nobody"),
        (replace(FACTS, holders={A: f"{THERE}/worker-1"}), "worker"),
        (replace(FACTS, holders={A: f"{THERE}/ann"}), "agent"),
        (replace(FACTS, assignees={A: "ann"}), "agent"),
        (replace(FACTS, assignees={A: "mail"}, offered_effects=["mail"]), "nobody"),
        (with_worker(replace(FACTS, assignees={A: "mail"}, offered_effects=["mail"])), "worker"),
        (replace(FACTS, notices=(VOTE,)), "you"),
        (replace(FACTS, unknown={A: "a file is missing"}), "unknown"),
        (replace(FACTS, unfinished={A: (C,), B: (A,), C: (B,)}), "you"),
        (with_worker(FACTS), "worker"),
        (with_worker(FACTS, ignored=(A[:12],)), "nobody"),
        (with_worker(FACTS, is_blocked=True), "you"),
        (with_worker(FACTS, resume_ms=NOW_MS + 1), "time"),
        (with_worker(replace(FACTS, start_times_ms={A: NOW_MS + 1})), "time"),
        (with_worker(replace(FACTS, block=PAUSE)), "you"),
    ],
)
def test_tasks_name_whoever_acts_on_what_they_wait_for(facts, who):
    assert map_actors(facts) == {A: who, B: who, C: who}


@given(st.dictionaries(st.sampled_from("abcdef"), st.lists(st.sampled_from("abcdefg"), max_size=3)))
def test_every_unfinished_task_has_exactly_one_actor(unfinished):
    actors = list_next_actors(replace(FACTS, unfinished=unfinished), ())
    assert sorted(task for actor in actors for task in actor.tasks) == sorted(unfinished)


@pytest.mark.parametrize(
    ("blocks", "history", "turn", "due_ms"),
    [
        (0, {}, 0, 100 + notifications.SETTLE_MS),
        (0, {}, 1, 100 + notifications.SETTLE_MS + notifications.TURN_MS),
        (0, {"sent_ms": 500}, 0, None),
        (1, {"sent_ms": 500}, 0, 500 + notifications.REMINDER_MS),
        (0, {"failures": 1, "failed_ms": 5000}, 0, 15_000),
        (0, {"failures": 99, "failed_ms": 5000}, 0, 1_805_000),
    ],
)
def test_when_a_notification_is_due(blocks, history, turn, due_ms):
    item, history = replace(ITEM, blocks=blocks), NoticeHistory(seen_ms=100, **history)
    assert notifications.compute_due_ms(item, history, turn, is_exiting=False) == due_ms


@pytest.mark.parametrize(
    ("at_ms", "history", "turn", "due_ms"),
    [
        (50, {}, 0, 50),
        (50, {}, 1, 50 + notifications.TURN_MS),
        (900, {}, 0, 100),  # the other device's clock is ahead
        (50, {"sent_ms": 60}, 1, None),
        (50, {"failures": 1, "failed_ms": 5000}, 0, 15_000),
    ],
)
def test_when_a_met_goal_is_reported(at_ms, history, turn, due_ms):
    history = NoticeHistory(seen_ms=100, **history)
    assert notifications.compute_news_due_ms(at_ms, history, turn) == due_ms


@given(st.sets(st.sampled_from("abcd"), min_size=1), st.sampled_from(["a", "b", "z", None]))
def test_devices_take_turns_and_the_origin_of_an_item_goes_first(senders, origin):
    turns = {name: notifications.count_devices_before(name, origin, senders) for name in senders}
    assert sorted(turns.values()) == list(range(len(senders)))
    assert turns.get(origin, 0) == 0


def test_a_message_has_no_command_and_a_long_cause_gives_way_to_an_instruction():
    notification = notifications.build_notification(replace(ITEM, task=A), None)
    assert notification.message == "Failed: “A task”. It broke."
    assert "`waggle task edit" in notification.action
    item = build_item("agent", A, "t" * 5000, Reason("c\n" * 5000, (UserAction(label="Log in"),)))
    message = notifications.build_notification(item, None).message
    assert len(message) <= MESSAGE_CHARS_MAX
    assert message.endswith("… Log in.")


@pytest.mark.parametrize(
    ("device", "is_landing", "age_ms", "is_listed"),
    [
        (HERE, True, HOUR_MS, False),
        (HERE, False, 0, True),
        (THERE, False, 0, False),
        (THERE, True, LANDING_OUTCOME_MS, True),
        (THERE, False, -HOUR_MS, True),
    ],
)
def test_a_landing_needs_a_person_only_once_it_is_over(device, is_landing, age_ms, is_listed):
    notice = QueueNotice(task=A, title="", why="", since_ms=NOW_MS - age_ms, landing_device=device)
    facts = replace(FACTS, notices=(notice,), is_landing=is_landing)
    assert list_kinds(facts) == (["on hold"] if is_listed else [])


def test_the_obstacles_of_a_worker_are_told_apart_by_their_codes():
    def find_subject(cause, code):
        reason = Reason(cause, code=code)
        return find_notice_subject(with_worker(FACTS, obstacle=cause, obstacle_reason=reason))

    assert find_subject("until 7:00", "budget") == find_subject("until 8:00", "budget")
    assert find_subject("until 7:00", "budget") != find_subject("until 7:00", "disk")
