"""The pace of an endpoint, against simulated limiters. All times are simulated."""

import random

import pytest
from tests.support.rate_limiters import Batch, TokenBucket, Window

from waggle.agents.runs.endpoint_pace import COLD_PATIENCE_S, PATIENCE_S

with_and_without_wait = pytest.mark.parametrize("names_wait", [True, False])


def serve_all(_now_s):
    return 0


@with_and_without_wait
@pytest.mark.parametrize(
    ("per_s", "size", "count"), [(10, 10, 600), (50, 50, 1200), (500 / 60, 500, 2000)]
)
def test_batch_stays_close_to_the_limit(per_s, size, count, names_wait):
    batch = Batch(TokenBucket(per_s, size), names_wait).run(count)
    assert not batch.failed_s
    assert batch.refused <= 0.05 * count
    assert batch.now_s <= 1.15 * (count - size) / per_s


@with_and_without_wait
@pytest.mark.parametrize("slides", [True, False])
def test_batch_outlasts_a_window_of_a_minute(slides, names_wait):
    batch = Batch(Window(60, 60, slides=slides), names_wait).run(600)
    assert not batch.failed_s
    assert batch.now_s <= 1.15 * 600


@pytest.mark.parametrize(("per_s", "size", "models"), [(50 / 60, 50, 1), (10, 10, 3)])
def test_low_or_shared_limit_refuses_few_requests(per_s, size, models):
    batch = Batch(TokenBucket(per_s, size), models=models).run(600)
    assert not batch.failed_s
    assert batch.refused <= 0.07 * 600


def test_limit_is_forgotten_after_an_idle_time():
    batch = Batch(TokenBucket(1, 1), reply_s=0).run(20)
    batch.limiter = serve_all
    batch.now_s = 1000
    assert batch.run(8).now_s == pytest.approx(1000)


def test_no_request_fails_under_any_limit_of_up_to_a_minute():
    for seed in range(150):
        draw = random.Random(seed)
        size = draw.choice([1, 3, 15, 60])
        length_s = draw.choice([1, 10, 60])
        windows = [Window(size, length_s, slides=slides) for slides in (True, False)]
        batch = Batch(
            draw.choice([TokenBucket(size / length_s, size), *windows]),
            names_wait=draw.random() < 0.5,
            reply_s=draw.choice([0.01, 1, 20, 200]),
            refusal_s=draw.choice([0.001, 0.1, 1]),
            seed=seed,
        )
        assert not batch.run(draw.choice([2, 20, 150])).failed_s, seed


def test_limits_of_the_user_are_never_exceeded():
    assert not Batch(Window(30, 60, slides=True)).run(100, requests_per_minute=30).refused
    assert not Batch(Window(3, 7, slides=True), reply_s=10).run(100, concurrency=3).refused


def test_samples_of_one_question_start_together():
    assert Batch(serve_all, reply_s=0).run(8).now_s == pytest.approx(0)


@with_and_without_wait
@pytest.mark.parametrize(("served", "patience_s"), [(0, COLD_PATIENCE_S), (1, PATIENCE_S)])
def test_server_that_refuses_everything_ends_all_and_recovers(served, patience_s, names_wait):
    batch = Batch(serve_all, names_wait).run(served)
    batch.limiter = lambda _: 1
    (ended_s,) = set(batch.run(600).failed_s.values())
    assert patience_s <= ended_s <= patience_s + 10
    assert batch.refused < 100
    batch.limiter = serve_all
    assert len(batch.run(100).served_s) == served + 100
    assert batch.now_s < ended_s + 5


def test_limit_on_requests_in_flight_costs_few_long_waits():
    places = Window(4, 7, slides=True)
    batch = Batch(lambda now_s: places(now_s) and 120, reply_s=10, limits_in_flight=True).run(600)
    assert not batch.failed_s
    assert batch.now_s <= 1.4 * 600 * 10 / 4


@pytest.mark.parametrize("wait_s", [120, 300])
def test_limit_on_requests_in_flight_that_never_clears_ends_all(wait_s):
    batch = Batch(lambda _: wait_s, limits_in_flight=True).run(600)
    assert len(batch.failed_s) == 600
    assert 3 * wait_s <= batch.now_s < 4 * wait_s


def test_long_wait_ends_all_at_the_first_refusal():
    batch = Batch(lambda _: 3600).run(600)
    assert (len(batch.failed_s), batch.refused) == (600, 1)


@with_and_without_wait
@pytest.mark.parametrize("too_large", [{0}, {0, 1, 300}])
def test_request_that_is_always_refused_ends_alone(too_large, names_wait):
    batch = Batch(TokenBucket(10, 10), names_wait, too_large=too_large).run(2000)
    assert set(batch.failed_s) == too_large
    assert batch.served_s[-1] <= 1.15 * 200


def test_request_that_is_always_refused_also_ends_after_the_others():
    assert set(Batch(serve_all, too_large={0}).run(5).failed_s) == {0}


def test_rate_recovers_when_a_limit_is_lifted():
    bucket = TokenBucket(2, 2)
    batch = Batch(lambda now_s: now_s < 30 and bucket(now_s)).run(3000)
    assert batch.now_s < 150


def test_refusals_at_any_rate_cause_no_standstill():
    draw = random.Random(1)
    batch = Batch(lambda _: draw.random() < 0.3).run(200)
    assert not batch.failed_s
    assert batch.now_s < 300
