"""An agent that is unavailable rests, as an author or as a reviewer, and no other agent does."""

from __future__ import annotations

from msgspec.structs import replace

from waggle.agents.records.query_costs import AgentOutage
from waggle.workqueue.integration.model import Attempt
from waggle.workqueue.scheduling.usage_limits import get_agent_backoffs

ATTEMPT = Attempt(task="t", replica="a", slot=1, agent="x", vendor="x", command="x", at=0)
OUTAGE = AgentOutage(replica="a", command="x", kind="limit", at_ms=1000)


def test_a_task_that_is_too_large_neither_starts_nor_ends_a_backoff() -> None:
    attempt = replace(ATTEMPT, outcome="spent")
    early = replace(attempt, ended_early=True)
    too_large = replace(early, prompt_too_long=True)
    assert get_agent_backoffs([early, too_large, too_large], (), "a", 1) == {}
    assert [*get_agent_backoffs([early, early, too_large], (), "a", 1)] == ["x"]


def test_only_a_client_at_a_limit_backs_off() -> None:
    """A client that its worker stopped may start again immediately."""
    attempt = replace(ATTEMPT, outcome="paused")
    assert get_agent_backoffs([attempt], (), "a", 1) == {}
    limited = replace(attempt, at_limit=True, until_ms=9_000_000)
    without_time = replace(limited, until_ms=0, ended_ms=1)
    assert get_agent_backoffs([limited, without_time], (), "a", 1)["x"].until_ms == 9_000_000
    already_over = replace(limited, ended_ms=9_000_001)
    assert [*get_agent_backoffs([already_over], (), "a", 9_000_002)] == ["x"]
    assert [*get_agent_backoffs([replace(attempt, at_limit=True)], (), "a", 1)] == ["x"]


def test_backoff_gives_the_reason_that_was_observed() -> None:
    attempt = replace(ATTEMPT, outcome="spent")
    paused = replace(attempt, outcome="paused", at_limit=True, note="wrong key")
    assert get_agent_backoffs([paused], (), "a", 1)["x"].reason == "x was paused: wrong key."
    limited = replace(paused, until_ms=9_000_000, note="weekly limit")
    assert "weekly limit" in get_agent_backoffs([limited, paused], (), "a", 1)["x"].reason
    early = replace(attempt, ended_early=True)
    assert "without changes 3 times" in get_agent_backoffs([early] * 3, (), "a", 1)["x"].reason


def test_early_exits_are_not_called_a_usage_limit() -> None:
    """A client that lacks a login, or has nothing to do, ends just as quickly."""
    early = replace(ATTEMPT, outcome="spent", ended_early=True)
    reason = get_agent_backoffs([early] * 2, (), "a", 1)["x"].reason
    assert "limit" not in reason
    assert "exited within a minute without changes 2 times" in reason
    assert "`waggle transcript t`" in reason


def test_an_outage_of_another_kind_is_not_called_a_usage_limit() -> None:
    outage = replace(OUTAGE, kind="one of a later version")
    assert "limit" not in get_agent_backoffs((), [outage], "a", 2000)["x"].reason
    silent = replace(ATTEMPT, outcome="paused", at_limit=True)
    reason = get_agent_backoffs([silent], (), "a", 1)["x"].reason
    assert reason == "x was paused: it was unavailable."


def test_limit_of_one_model_neither_pauses_another_nor_ends_with_its_success() -> None:
    opus = replace(ATTEMPT, vendor="anthropic", command="claude:opus", outcome="paused")
    opus = replace(opus, at_limit=True, until_ms=9_000_000)
    sonnet = replace(
        ATTEMPT, vendor="anthropic", command="claude:sonnet", outcome="done", ended_ms=5
    )
    assert [*get_agent_backoffs([opus, sonnet], (), "a", 6)] == ["claude:opus"]


def test_outage_of_a_query_pauses_its_agent_on_its_device() -> None:
    (backoff,) = get_agent_backoffs((), [OUTAGE], "a", 2000).values()
    assert (backoff.until_ms, backoff.reason) == (
        301_000,
        "x was paused: it reported a usage limit.",
    )
    assert get_agent_backoffs((), [OUTAGE], "b", 2000) == {}


def test_outage_lasts_until_its_named_end_or_until_the_next_worker() -> None:
    outages = [replace(OUTAGE, until_ms=9_000_000), OUTAGE]
    assert get_agent_backoffs((), outages, "a", 2000)["x"].until_ms == 9_000_000
    assert get_agent_backoffs((), outages, "a", 2000, started_ms=1500) == {}


def test_a_request_for_another_try_ends_each_earlier_backoff_once() -> None:
    limited = replace(ATTEMPT, outcome="paused", at_limit=True, until_ms=9_000_000, ended_ms=1000)
    early = replace(ATTEMPT, outcome="spent", ended_early=True, ended_ms=1000)
    for earlier in (limited, early):
        assert get_agent_backoffs([earlier] * 2, [OUTAGE], "a", 2000, retry_ms=1500) == {}
        again = [earlier, earlier, replace(earlier, ended_ms=1600)]
        assert [*get_agent_backoffs(again, (), "a", 2000, retry_ms=1500)] == ["x"]
