"""A worker's night with one endpoint: which task is asked next, and what a failure costs."""

from types import SimpleNamespace

import pytest

from waggle.agents.runs.endpoint_faults import EndpointHistory, FailureCause, RunResponse
from waggle.agents.runs.time_limits import SILENCE_TIMEOUT_S, choose_request_timeout_s
from waggle.workqueue.scheduling.endpoint_turns import TASK_FAULT_DELAY_MS, EndpointTurns
from waggle.workqueue.scheduling.scheduler import ScheduledTask

AGENT = "openai:a"
KINDS = ("limit", "busy", "lost", "silent", "credit", "login", "failed")


def make_outcome(task, at_ms, error_kind="", **fields):
    return RunResponse(
        task=task, started_ms=at_ms, ended_ms=at_ms + 1, error_kind=error_kind, **fields
    )


def make_turns(outcomes, started_ms=0):
    queue = SimpleNamespace(
        tasks={task: SimpleNamespace(priority=2, at=ord(task), edited_at=0) for task in "abcd"},
        attempts=[
            SimpleNamespace(command=AGENT, replica="here", request=item) for item in outcomes
        ],
    )
    return EndpointTurns(queue, "here", started_ms)


def simulate(respond):
    """Return the tasks in the order asked. A capital is a failure that has used an attempt."""
    outcomes = []
    asked = ""
    remaining = set("abcd")
    while remaining and len(asked) < 60:
        now_ms = 10 * (len(asked) + 1)
        states = {
            task: ScheduledTask(task=task, state="ready", failures=asked.count(task.upper()))
            for task in remaining
        }
        task = next(
            make_turns(outcomes).iter_startable_tasks(states, lambda _: [AGENT], now_ms)
        ).task
        kind = respond(task, len(asked))
        fault = EndpointHistory(outcomes).attribute_failure(task, kind) if kind else None
        outcomes.append(make_outcome(task, now_ms, kind, task_at_fault=fault is FailureCause.TASK))
        asked += task.upper() if fault in {FailureCause.TASK, FailureCause.REQUEST} else task
        if not kind or asked.count(task.upper()) == 3:
            remaining.remove(task)
    return asked


@pytest.mark.parametrize("kind", KINDS)
def test_outage_of_any_length_costs_at_most_the_first_unknown_refusal(kind):
    for length in range(1, 30):
        asked = simulate(lambda _, number, length=length: kind if number < length else "")
        assert sum(map(str.isupper, asked)) == (kind == "failed")
        assert sorted(asked[length:]) == list("abcd")
        assert "a" in asked[length : length + 2]


@pytest.mark.parametrize(
    ("faulty", "kind", "expected"),
    [("a", "silent", "abAcdAA"), ("a", "failed", "AbAcdA"), ("ab", "limit", "abcABdABAB")],
)
def test_faulty_tasks_use_their_attempts_after_the_others_are_done(faulty, kind, expected):
    assert simulate(lambda task, _: kind if task in faulty else "") == expected


@pytest.mark.parametrize("kind", KINDS[:-1])
def test_outage_that_returns_after_one_reply_costs_one_attempt(kind):
    asked = simulate(lambda _, number: "" if number == 1 else kind)
    assert sum(map(str.isupper, asked)) == 1


def test_another_error_a_long_wait_and_an_earlier_request_prove_nothing():
    failure = make_outcome("a", 10, "limit")
    history = EndpointHistory([failure, make_outcome("b", 20)])
    assert history.attribute_failure("a", "limit") is FailureCause.TASK
    assert history.attribute_failure("a", "credit") is FailureCause.ENDPOINT
    assert history.attribute_failure("a", "limit", wait_ms=3_600_000) is FailureCause.ENDPOINT
    overlapping = RunResponse(task="b", started_ms=5, ended_ms=20)
    assert (
        EndpointHistory([failure, overlapping]).attribute_failure("a", "limit")
        is FailureCause.ENDPOINT
    )


def test_agent_leaves_a_failed_task_to_others_and_waits_for_its_other_task():
    turns = make_turns([make_outcome("a", 10, "limit")])
    assert turns.select_agents("a", [AGENT, "claude"], (), 20) == ["claude"]
    assert turns.select_agents("a", [AGENT], [AGENT], 20) == []
    assert turns.select_agents("a", [AGENT], (), 20) == [AGENT]


def test_task_at_fault_waits_unless_the_worker_was_restarted():
    outcomes = [make_outcome("a", 10, "limit", task_at_fault=True)]
    assert not make_turns(outcomes).select_agents("a", [AGENT], (), 20)
    assert make_turns(outcomes).select_agents("a", [AGENT], (), 20 + TASK_FAULT_DELAY_MS)
    assert make_turns(outcomes, started_ms=15).select_agents("a", [AGENT], (), 20)


@pytest.mark.parametrize(
    ("timeout_s", "silence_s", "expected"),
    [(None, None, 3600), (900, SILENCE_TIMEOUT_S, 900), (900, 300.0, 300), (10, 20, 10)],
)
def test_only_a_given_silence_timeout_shortens_a_request(timeout_s, silence_s, expected):
    assert choose_request_timeout_s(timeout_s, silence_s) == expected
