"""Work that could not be judged is tried again, and only failures that are close stop a worker."""

from waggle.base.errors import WaggleError
from waggle.workqueue.workers.unjudged_tasks import SPAN_MS, UnjudgedTasks

ERROR = WaggleError("environment", "the disk is full", "Free some space.")


def test_worker_without_an_end_time_leaves_the_task_to_the_next():
    tasks = UnjudgedTasks(has_end_time=False)
    assert tasks.record_failure("a", ERROR, 0) is None
    assert tasks.list_held(SPAN_MS) == {"a"}
    assert not tasks.list_fatal_errors(0, is_exiting=False)
    assert tasks.list_fatal_errors(SPAN_MS, is_exiting=True) == [ERROR]


def test_worker_that_stays_tries_again_but_not_without_bound():
    tasks = UnjudgedTasks(has_end_time=True)
    minutes, now_ms = [], 0
    while now_ms := tasks.record_failure("a", ERROR, now_ms):
        assert (tasks.list_held(now_ms - 1), tasks.list_held(now_ms)) == ({"a"}, set())
        assert not tasks.list_fatal_errors(now_ms, is_exiting=False)
        minutes.append(now_ms // 60_000)
    assert minutes == [5, 15, 35, 75, 135]


def test_only_two_failures_within_a_day_stop_the_worker():
    tasks = UnjudgedTasks(has_end_time=True)
    tasks.record_failure("a", ERROR, 0)
    tasks.record_failure("b", ERROR, SPAN_MS)
    assert not tasks.list_fatal_errors(SPAN_MS, is_exiting=False)
    tasks.record_failure("c", ERROR, SPAN_MS + 1)
    assert tasks.list_fatal_errors(SPAN_MS + 1, is_exiting=False)


def test_task_that_was_judged_or_has_ended_is_no_error_at_the_exit():
    tasks = UnjudgedTasks(has_end_time=True)
    for task in "abc":
        tasks.record_failure(task, ERROR, 0)
    tasks.record_success("a")
    tasks.forget_all_but({"a", "c"})
    assert tasks.list_held(0) == {"c"}
    assert tasks.list_fatal_errors(0, is_exiting=True) == [ERROR]
