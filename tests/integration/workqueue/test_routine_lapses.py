"""Failed sends, late periods, removals and manual runs, on a store without agents."""

from __future__ import annotations

import os

import pytest
from tests.support.attention import open_context
from tests.support.queue.answering import answer_question
from tests.support.queue.routine_life import HOUR_MS, Routine

from waggle.agents.records.runs import RunEnd, RunPlan
from waggle.agents.records.steering import AgentMessage
from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_cost
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.effect_tasks import build_effect_key
from waggle.core.state.effects import (
    WITHIN_S_MAX,
    EffectApproval,
    EffectEnd,
    EffectReport,
    EffectRequest,
    EffectResolution,
)
from waggle.core.state.pauses import WorkPause
from waggle.core.state.tasks import build_state_edit, find_task
from waggle.interfaces.commands.attention.reader import read_attention
from waggle.interfaces.commands.output.routine_text import format_routines
from waggle.interfaces.diagnostics.routines import check_routines
from waggle.workqueue.effects.routine_holds import find_routine_hold
from waggle.workqueue.integration.target import read_primary_target
from waggle.workqueue.routines.lapses import LapseReader
from waggle.workqueue.routines.manual_runs import ManualRun
from waggle.workqueue.routines.routine_status import list_routine_statuses

BRIEF = """
[schedules.brief]
cron = "30 * * * *"
tasks = '''
[seq:1] [answer] Write
[seq:2] [depends:1] [agent:mail] Send
{more}'''
"""
SECOND_EFFECT = "[seq:3] [depends:2] [agent:chat] Announce"
RUN = "a" * 16


class MailRoutine(Routine):
    """The test plays the device that offers its effects."""

    def configure(self, settings="", more=""):
        self.set_schedule(text=BRIEF.format(more=more) + settings)

    def commit_settings(self, text):
        """Change the target as `set_schedule` does, but let no worker see it."""
        blob = self.git("hash-object", "-w", "--stdin", data=text)
        self.commit(self.git("mktree", data=f"100644 blob {blob}\t.waggle.toml\n"), "Settings")

    def write_next_brief(self, state="needs approval"):
        """Go to 30 minutes after the next period, answer its question, and return its effect."""
        self.wait(1)
        question, send = (self.find_latest(title) for title in ("Write", "Send"))
        answer_question(self.space, question, "All is well.")
        self.report(send, state)
        return send

    def find_latest(self, title):
        return [task.id for task in self.list_open() if task.body.title == title][-1]

    def get(self, task):
        return find_task(self.space.refresh_view(), task)

    def report(self, task, state):
        offer = self.get(task).body.assignee
        self.append(EffectReport(task=task, offer=offer, state=state, reason="as it says"))

    def end_attempt(self, task, outcome, run=RUN):
        key = build_effect_key(self.get(task))
        self.append(EffectEnd(effect=key, run=run, state=outcome, ended_ms=1))
        self.report(task, "failed" if outcome == "open" else outcome)
        if outcome == "done":
            self.edit(task, state="done")

    def read_hold(self, task):
        """Return the state in which an offering device would keep `task`, or "" if it may run."""
        lapses = LapseReader(self.space, read_primary_target(self.repository))
        hold = find_routine_hold(lapses, self.get(task))
        return hold.state if hold else ""

    def list_items(self):
        self.refresh()
        return [(item.kind, item.task) for item in read_attention(open_context(self.space)).items]

    def run_now(self, key=None, name="brief"):
        run = ManualRun(self.space, self.refresh().target, name, self.messages.append)
        return run.add_tasks(os.environ, key)


@pytest.fixture
def routine(world):
    created = MailRoutine(world)
    created.configure()
    return created


# --- failed sends --------------------------------------------------------------------------------


def test_failed_sends_stay_listed_and_notify_once_until_one_succeeds(routine):
    sends, notices = [], []
    for outcome in ("open", "open", "in doubt", "in doubt", "done", "in doubt"):
        sends.append(routine.write_next_brief("running"))
        routine.end_attempt(sends[-1], outcome)
        routine.wait(0)
        notices.append(len(routine.send_notices()))
    assert routine.list_states() == ["failed", "failed", "failed", "failed", "done", "failed"]
    assert notices == [1, 0, 1, 0, 0, 1]
    expected = {("failed", send) for send in sends[:2]}
    expected |= {("in doubt", send) for send in (sends[2], sends[3], sends[5])}
    assert set(routine.list_items()) == expected


def test_a_send_that_happened_after_its_worker_stopped_does_not_cost_the_next_period(routine):
    send = routine.write_next_brief("running")
    key = build_effect_key(routine.get(send))
    routine.append(EffectEnd(effect=key, run=RUN, state="done", ended_ms=1))
    routine.wait(1)
    assert routine.list_states() == ["unfinished", "unfinished"]


def test_a_local_time_that_comes_again_in_a_new_zone_is_neither_announced_nor_due(routine):
    daily = BRIEF.format(more="").replace("30 * * * *", "30 0 * * *")
    routine.set_schedule(text=daily)
    routine.end_attempt(routine.write_next_brief("running"), "done")
    routine.set_schedule(text=f'{daily}timezone = "Etc/GMT+6"\n')
    (status,) = list_routine_statuses(routine.space)
    assert status.next_ms - status.periods[0].start_ms == 30 * HOUR_MS
    routine.wait(7)
    assert routine.list_states() == ["done"]


def test_a_failed_send_is_retried_until_the_next_period_and_then_only_on_request(routine):
    send = routine.write_next_brief()
    routine.end_attempt(send, "open")
    assert routine.read_hold(send) == ""
    routine.wait(1)
    assert routine.read_hold(send) == "on hold"
    routine.append(AgentMessage(task=send, text="The server is back."))
    assert routine.read_hold(send) == ""
    routine.end_attempt(send, "open", run="b" * 16)
    assert routine.read_hold(send) == "on hold"


def test_a_doubt_holds_only_its_dependents_and_runs_again_once_it_is_resolved(routine):
    routine.configure(more=SECOND_EFFECT)
    send = routine.write_next_brief()
    announce = routine.find_latest("Announce")
    routine.end_attempt(send, "in doubt")
    routine.wait(1)
    assert routine.list_states() == ["failed", "unfinished"]
    assert (routine.get(announce).state, routine.read_hold(send)) == ("open", "on hold")
    routine.append(EffectResolution(effect=build_effect_key(routine.get(send)), run=RUN))
    assert (routine.read_hold(send), routine.read_hold(announce)) == ("", "on hold")


@pytest.mark.parametrize("is_after_next_period", [False, True])
@pytest.mark.parametrize("decision", ["remark", "resolution", "approval"])
def test_only_a_decision_after_the_next_period_releases_a_send(
    routine, decision, is_after_next_period
):
    send = routine.write_next_brief()
    key = build_effect_key(routine.get(send))
    request = EffectRequest(offer="task:mail", effect=key, within_s=WITHIN_S_MAX)
    request_id = routine.space.append(Draft(body=request), Agent(name="effect:mail")).id
    routine.end_attempt(send, "in doubt")
    if is_after_next_period:
        routine.wait(1)
    if decision == "remark":
        routine.append(AgentMessage(task=send, text="Send it."))
    elif decision == "resolution":
        routine.append(EffectResolution(effect=key, run=RUN, is_open=True))
    else:
        routine.decide(EffectApproval, request=request_id, refused=False)
    for _ in range(2):  # no device gets to it before further periods are added
        routine.end_attempt(routine.write_next_brief(), "done")
    assert routine.read_hold(send) == ("" if is_after_next_period else "on hold")


def test_a_period_that_was_skipped_behind_a_send_runs_once_that_is_in_doubt(routine):
    send = routine.write_next_brief("running")
    routine.wait(1)
    assert routine.list_states() == ["unfinished", "skipped"]
    routine.report(send, "in doubt")
    routine.wait(0)
    assert routine.list_states() == ["failed", "unfinished"]


# --- overlap and max_delay -----------------------------------------------------------------------


@pytest.mark.parametrize(
    ("overlap", "state", "states"),
    [
        ("skip", "needs approval", ["unfinished", "skipped"]),
        ("replace", "needs approval", ["dropped", "unfinished"]),
        ("replace", "running", ["unfinished", "skipped"]),
        ("replace", "in doubt", ["failed", "unfinished"]),
    ],
)
def test_a_new_period_replaces_only_one_whose_effect_has_not_started(
    routine, overlap, state, states
):
    routine.configure(f'overlap = "{overlap}"')
    send = routine.write_next_brief(state)
    routine.wait(1)
    assert routine.list_states() == states
    assert (routine.get(send).state == "dropped") == (states[0] == "dropped")


@pytest.mark.parametrize("settings", ['overlap = "replace"', 'max_delay = "45m"'])
def test_an_effect_does_not_start_late_even_before_any_device_has_dropped_it(routine, settings):
    routine.configure(settings)
    send = routine.write_next_brief()
    assert routine.read_hold(send) == ""
    routine.world.clock.advance_ms(HOUR_MS)
    assert routine.read_hold(send) == "waiting"
    routine.wait(0)
    dropped = "run of the routine “brief”, with 1 unfinished task,"
    assert any(dropped in text for text in routine.messages)
    assert "00:30 UTC, did not finish. waggle dropped the run" in "".join(
        format_routines(list_routine_statuses(routine.space))
    )

    routine.edit(send, state="open")  # a person wants it after all
    routine.wait(0)
    assert (routine.get(send).state, routine.read_hold(send)) == ("open", "")


def test_a_period_that_no_device_adds_within_max_delay_is_missed(routine):
    routine.configure('max_delay = "10m"')
    routine.wait(1)
    assert (routine.list_states(), routine.list_open()) == (["missed"], [])


def test_a_late_effect_of_a_started_period_waits_for_a_person_beside_the_routine(routine):
    routine.configure('max_delay = "45m"', more=SECOND_EFFECT)
    routine.end_attempt(routine.write_next_brief(), "done")
    announce = routine.find_latest("Announce")
    routine.report(announce, "needs approval")
    routine.wait(1)
    assert routine.list_states() == ["unfinished", "unfinished"]
    assert routine.read_hold(announce) == "on hold"
    routine.append(AgentMessage(task=announce, text="Go on."))
    assert routine.read_hold(announce) == ""


def test_a_typo_does_not_lift_max_delay(routine):
    routine.configure('max_delay = "45m"')
    send = routine.write_next_brief()
    routine.commit_settings("[schedules")
    routine.world.clock.advance_ms(HOUR_MS)
    assert routine.read_hold(send) == "waiting"


@pytest.mark.parametrize(("outcome", "state"), [("done", "done"), ("in doubt", "open")])
def test_a_drop_is_undone_if_another_device_had_started_the_effect(routine, outcome, state):
    routine.configure('max_delay = "45m"')
    send = routine.write_next_brief()
    completion = build_state_edit(routine.space.refresh_view(), send, "done")
    routine.wait(1)
    assert routine.get(send).state == "dropped"
    key = build_effect_key(routine.get(send))
    routine.append(EffectEnd(effect=key, run=RUN, state=outcome, ended_ms=1))
    if outcome == "done":
        routine.append(completion)  # it does not supersede the drop, which its device had not seen
    routine.keeper.tidy_up(routine.refresh().target)
    routine.wait(0)
    assert (routine.get(send).state, routine.get(send).conflicts) == (state, 0)


# --- removals ------------------------------------------------------------------------------------


@pytest.mark.parametrize("is_rolled_back", [False, True])
def test_removing_a_routine_drops_its_tasks_and_sends_nothing_meanwhile(routine, is_rolled_back):
    send = routine.write_next_brief()
    routine.report(send, "in doubt")
    routine.wait(1)
    if is_rolled_back:
        routine.git("update-ref", "refs/heads/main", "main~2")
    else:
        routine.commit_settings("")
    assert routine.read_hold(routine.find_latest("Send"))
    routine.wait(0)
    assert routine.list_open() == []
    dropped = "“brief”, with 2 unfinished tasks, because its routine was removed"
    assert any(dropped in text for text in routine.messages)


def test_a_removal_does_not_wait_for_a_sync_during_which_an_agent_could_start(routine):
    routine.wait(1)
    routine.commit_settings("")
    routine.keeper.tidy_up(routine.refresh().target)
    assert routine.list_open() == []


def test_a_running_effect_of_a_removed_routine_is_dropped_only_if_it_fails(routine):
    send = routine.write_next_brief("running")
    routine.set_schedule(text="")
    assert routine.get(send).state == "open"
    routine.end_attempt(send, "open")
    routine.wait(0)
    assert routine.get(send).state == "dropped"


def test_a_typo_is_no_removal(routine):
    send = routine.write_next_brief()
    valid = BRIEF.format(more="")
    for text in (
        valid.replace("30 *", "30"),
        valid.replace("[schedules.", "[schedule."),
        valid.replace(".brief]", "]"),
        valid.replace("[schedules.brief]", "[sched"),
        valid + "[",
    ):
        routine.set_schedule(text=text)
        assert (routine.get(send).state, routine.read_hold(send)) == ("open", ""), text
        assert all(status.problem for status in list_routine_statuses(routine.space)), text
        assert list_routine_statuses(routine.space), text


# --- manual runs, costs and doctor ---------------------------------------------------------------


def test_a_manual_run_has_its_own_key_and_cannot_pile_up(routine):
    scheduled = routine.write_next_brief()
    with pytest.raises(WaggleError, match="of an earlier run has not finished"):
        routine.run_now()
    routine.end_attempt(scheduled, "done")
    tasks = routine.run_now("key")
    assert routine.run_now("key") == tasks == [task.id for task in routine.list_open()]
    assert build_effect_key(routine.get(tasks[1])) != build_effect_key(routine.get(scheduled))
    with pytest.raises(WaggleError, match="has not finished"):
        routine.run_now()
    (status,) = list_routine_statuses(routine.space)
    assert [period.is_manual for period in status.periods] == [True, False]


def test_a_manual_run_replaces_as_a_scheduled_one_does_and_stands_in_for_a_due_one(routine):
    routine.configure('overlap = "replace"')
    routine.world.clock.advance_ms(HOUR_MS)
    routine.run_now()
    routine.run_now()
    routine.wait(0)
    assert routine.list_states() == ["missed", "dropped", "unfinished"]


def test_a_manual_run_says_why_it_adds_nothing(routine):
    with pytest.raises(WaggleError, match=r"no \[schedules.breif\]") as unknown:
        routine.run_now(name="breif")
    assert "are: brief." in unknown.value.next_step
    routine.decide(WorkPause)
    with pytest.raises(WaggleError, match="paused"):
        routine.run_now()
    routine.configure('overlap = "never"')
    with pytest.raises(WaggleError, match="overlap = 'never'"):
        routine.run_now()
    assert routine.list_open() == []


def test_status_shows_what_a_routine_has_cost_in_thirty_days(routine):
    def pay(task, microusd):
        routine.append(RunPlan(task=task, slot=1, name="a", command="a"))
        routine.append(RunEnd(task=task, slot=1, status="done", cost_microusd=microusd))

    for hours, microusd in ((1, 4_000_000), (31 * 24, 250_000), (1, 1_000_000), (1, None)):
        routine.wait(hours)
        pay(routine.find_latest("Write"), microusd)
        for task in routine.list_open():
            routine.edit(task.id, state="dropped")
    pay(routine.add(), 9_000_000)
    (status,) = list_routine_statuses(routine.space)
    assert [period.cost_microusd for period in status.periods[:3]] == [None, 1_000_000, 250_000]
    assert next(format_routines([status])).endswith(f"; {format_cost(1_250_000, 1)} in 30 days")


def test_doctor_shows_the_next_runs_and_names_only_unknown_agents(routine):
    routine.write_next_brief()
    settings = BRIEF.format(more="[agent:claude:opus] One\n[agent:mial] Two")
    runs, unknown = check_routines(settings.encode(), routine.space, routine.world.clock())
    assert runs.what.endswith("01:30 UTC, Thu 2026-01-01 02:30 UTC, Thu 2026-01-01 03:30 UTC")
    assert (unknown.severity, "[agent:mial]" in unknown.what) == ("warning", True)
