"""When a worker tries a stalled question again."""

from __future__ import annotations

import pytest

from waggle.agents.reviews.answer_jury import QuestionStalledError
from waggle.workqueue.workers.question_retries import QuestionRetries


@pytest.mark.parametrize(
    ("has_end_time", "outage_until_ms", "gives_up"),
    [(False, None, True), (True, None, False), (False, 0, False)],
)
def test_a_worker_keeps_retrying_only_with_a_reason_to_wait(
    has_end_time, outage_until_ms, gives_up
):
    retries = QuestionRetries(has_end_time=has_end_time)
    error = QuestionStalledError("failed", "no vote", "Look.")
    error.outage_until_ms = outage_until_ms
    due = [retries.record_failure("task", error, 0) for _ in range(3)]
    assert 0 < due[0] < due[1]
    assert retries.is_waiting("task", due[0])
    assert (due[2] is None, "task" in retries.abandoned) == (gives_up, gives_up)


def test_a_usage_limit_pauses_its_judge_and_uses_no_try():
    retries = QuestionRetries(has_end_time=False)
    limit = QuestionStalledError("failed", "at its limit", "Wait.")
    limit.outage_until_ms, limit.paused_judges = 900_000, ("judy-judge",)
    assert {retries.record_failure("task", limit, 0) for _ in range(5)} == {900_000}
    assert retries.is_any_judge_paused(["judy-judge"], 899_999)
    assert not retries.is_any_judge_paused(["judy-judge"], 900_000)
    assert not retries.is_any_judge_paused(["other-judge"], 0)
    crash = QuestionStalledError("failed", "no vote", "Look.")
    due = [retries.record_failure("task", crash, 900_000) for _ in range(3)]
    assert due == [905_000, 920_000, None]
