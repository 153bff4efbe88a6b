"""Functions run at most once, and sagas complete or roll back, however the script stops."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
import threading
import warnings
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from examples.once.service import Service
from tests.conftest import git

import waggle
from waggle import NothingHappenedError, Space, WaggleError
from waggle.base.git.locate import find_repository
from waggle.core.ledger import effects, factory
from waggle.core.log.space import LocalSpace
from waggle.interfaces import system
from waggle.interfaces.registry import REGISTRY

TRIP = Path(__file__).parents[3] / "examples" / "once" / "trip.py"
TIMEOUT_S = 90


@pytest.fixture
def top(tmp_path: Path) -> Path:
    """Return a repository with a store and no remote, so that its ledger is local."""
    git(tmp_path, "init", "-q")
    waggle.open(str(tmp_path), init=True).close()
    return tmp_path


@pytest.fixture
def space(top: Path) -> Iterator[Space]:
    with waggle.open(str(top)) as opened:
        yield opened


class StallingService(Service):
    """Performs every request, but delays its response to the first cancellation."""

    def __init__(self) -> None:
        super().__init__()
        self.request_counts: Counter[str] = Counter()
        self.has_cancelled = threading.Event()
        self.released = threading.Event()

    def perform_once(self, action: str, key: str) -> dict[str, Any]:
        self.request_counts[action] += 1
        answer = super().perform_once(action, key)
        if action.endswith("/cancel") and not self.has_cancelled.is_set():
            self.has_cancelled.set()
            self.released.wait(TIMEOUT_S)
        return answer

    def handle_error(self, *_: object) -> None:
        """Ignore the error, because the client has gone."""


def test_failed_saga_is_undone_once_even_if_killed_during_rollback(top: Path) -> None:
    command = [sys.executable, str(TRIP), "trip-7"]
    with StallingService() as service:
        threading.Thread(target=service.serve_forever, daemon=True).start()
        command.append(f"http://127.0.0.1:{service.server_port}")
        first = subprocess.Popen(command, cwd=top, stderr=subprocess.PIPE)
        while not service.has_cancelled.wait(0.1):
            assert first.poll() is None, first.communicate()
        first.kill()
        first.communicate()
        service.released.set()
        for _ in range(2):
            rerun = subprocess.run(command, cwd=top, capture_output=True, text=True, check=False)
            assert (
                "trip-7 was not run, because it failed earlier, and its completed steps"
                in rerun.stderr
            )
        service.shutdown()
    assert service.counts == {"hotel": 1, "flight": 1, "flight/cancel": 1, "hotel/cancel": 1}
    assert service.request_counts["flight/cancel"] == 2, (
        "the script was killed before it had the answer"
    )


def book(log: list[str], item: str) -> str:
    log.append(item)
    return item


def run_trip(space: Space, log: list[str], last_step: Callable[[], object]) -> None:
    """Run a saga of two steps, and log each undo with its argument."""
    with space.saga("trip") as saga:
        saga.step(
            "hotel", lambda: book(log, "hotel"), undo=lambda booking: book(log, f"no {booking}")
        )
        saga.step("car", last_step, undo=lambda booking: book(log, f"no car: {booking}"))


def run_trip_variant(space: Space, log: list[str], first_step: Callable[[], object]) -> None:
    """Run the same saga from a script that has a different first step."""
    with space.saga("trip") as saga:
        saga.step("flight", first_step)
        saga.step("car", partial(book, log, "car"), undo=lambda _: book(log, "no car"))


def raise_error(error: BaseException) -> object:
    raise error


def test_completed_saga_is_not_undone_by_a_later_error(space: Space) -> None:
    log: list[str] = []
    run_trip(space, log, partial(book, log, "car"))
    with pytest.raises(TimeoutError):
        run_trip_variant(space, log, partial(raise_error, TimeoutError()))
    assert log == ["hotel", "car"]


def test_completed_saga_stays_complete_if_a_step_is_undone_by_hand(space: Space) -> None:
    log: list[str] = []
    run_trip(space, log, partial(book, log, "car"))
    space.once("trip/hotel/undo", partial(book, log, "no hotel"))
    run_trip(space, log, partial(book, log, "car"))
    assert log == ["hotel", "car", "no hotel"]


@pytest.mark.parametrize("is_caught", [False, True])
def test_saga_whose_first_step_did_nothing_can_be_run_again(space, is_caught):
    caught = [NothingHappenedError] if is_caught else []
    with suppress(NothingHappenedError), space.saga("trip") as saga, suppress(*caught):
        saga.step("hotel", partial(raise_error, NothingHappenedError()))
    log: list[str] = []
    with pytest.raises(NothingHappenedError):
        run_trip(space, log, partial(raise_error, NothingHappenedError()))
    assert log == ["hotel", "no hotel"], "a later step still rolls back"

    space.once("word", lambda: "undone")
    undone = [row.key for row in space.effects(all=True).effects if row.undone]
    assert undone == ["trip", "trip/hotel"]


def test_first_step_in_doubt_is_tried_again_once_it_is_resolved(space):
    with pytest.raises(TimeoutError), space.saga("trip") as saga:
        saga.step("hotel", partial(raise_error, TimeoutError()))
    space.effects.resolve("trip/hotel", not_done=True)
    log: list[str] = []
    run_trip(space, log, partial(book, log, "car"))
    assert log == ["hotel", "car"]


def test_rollback_that_an_outage_stops_is_an_item_until_it_is_finished(space):
    def take_down(undo):
        with space.saga("takedown") as saga:
            saga.step("hide", lambda: None, undo=undo)
            saga.step("mail", partial(raise_error, NothingHappenedError()))

    def read_states():
        [saga] = (row for row in space.effects(all=True).effects if row.key == "takedown")
        return saga.rolling_back, saga.undone, [item.kind for item in space.status().attention]

    with pytest.raises(NothingHappenedError, match="stopped its rollback"):
        take_down(lambda _: raise_error(NothingHappenedError()))
    assert read_states() == (True, False, ["stopped saga"])
    with pytest.raises(WaggleError, match="undone"):
        take_down(lambda _: None)
    assert read_states() == (False, True, [])


def list_items(space):
    return [(item.kind, item.title) for item in space.status().attention]


def test_saga_that_is_killed_between_steps_is_an_item_until_it_has_ended(space):
    script = (
        "import os, sys, waggle\n"
        "with waggle.open(sys.argv[1]) as space, space.saga('trip') as saga:\n"
        "    saga.step('hotel', lambda: 'hotel')\n"
        "    print(flush=True)\n"
        "    sys.stdin.read()\n"
    )
    with space.stored() as stored:
        command = [sys.executable, "-c", script, os.path.dirname(os.path.dirname(stored.store_dir))]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as program:
        program.stdout.readline()
        assert not list_items(space), "it is still running"
        assert space.pause().open_sagas == ("trip",)
        space.resume()
        program.kill()
    assert list_items(space) == [("stopped saga", "trip")]
    log: list[str] = []
    run_trip(space, log, partial(book, log, "car"))
    assert (log, list_items(space)) == (["car"], [])


@pytest.mark.parametrize("error", [KeyboardInterrupt, NothingHappenedError])
def test_saga_that_a_person_has_closed_takes_and_undoes_no_step(space, error):
    with pytest.raises(error), space.saga("trip") as saga:  # noqa: PT012
        saga.step("hotel", lambda: None, undo=lambda _: raise_error(error()))
        raise error
    assert space.effects.resolve("trip", done=True).is_saga
    assert not list_items(space)
    with pytest.raises(WaggleError, match="a person has closed it"), space.saga("trip"):
        pytest.fail("the saga has continued")


def test_rollback_names_a_payment_that_has_turned_out_to_have_happened(space):
    def refund():
        with space.saga("refund") as saga:
            saga.step("reserve", lambda: None, undo=lambda _: None)
            saga.step("pay", partial(raise_error, TimeoutError()))

    with pytest.raises(TimeoutError):
        refund()
    assert list_items(space) == [("in doubt", "refund/pay")]
    space.effects.resolve("refund/pay", done=True)
    assert list_items(space) == [("stopped saga", "refund")]
    with pytest.raises(WaggleError) as refusal:
        refund()
    assert "stay in force, because they have no `undo`: refund/pay" in refusal.value.next_step
    assert not list_items(space)


def test_saga_that_waits_for_a_person_does_not_roll_back(space):
    log: list[str] = []

    async def refund():
        with space.saga("refund") as saga:
            saga.step("reserve", partial(book, log, "reserve"), undo=pytest.fail)
            await space.decide("Pay it?", type=bool, person=True, wait=0)
            saga.step("pay", partial(book, log, "pay"))

    for _ in range(2):
        with pytest.raises(waggle.OpenQuestionError) as waiting:
            asyncio.run(refund())
    assert list_items(space) == [("answer", "Pay it?")]
    space.approve(waiting.value.task, text="yes")
    asyncio.run(refund())
    assert (log, list_items(space)) == (["reserve", "pay"], [])


def test_repeated_step_name_warns_and_undoes_only_what_ran(space: Space) -> None:
    log: list[str] = []

    def mail_both() -> None:
        with space.saga("notice") as saga:
            for user in ("ann", "bob"):
                undo = partial(lambda name, _: book(log, f"no {name}"), user)
                assert saga.step("mail", partial(book, log, user), undo=undo) == "ann"
            raise TimeoutError

    with warnings.catch_warnings(action="error"), pytest.raises(UserWarning):
        mail_both()
    assert log == ["ann"], "even a warning that is raised does not roll back"
    with pytest.warns(UserWarning, match="step named 'mail'"), pytest.raises(TimeoutError):
        mail_both()
    assert log == ["ann", "no ann"]


def test_killed_step_blocks_the_saga_until_it_is_resolved(
    space: Space,
) -> None:
    log: list[str] = []
    with pytest.raises(KeyboardInterrupt):
        run_trip(space, log, partial(raise_error, KeyboardInterrupt()))
    with pytest.raises(WaggleError, match="may have happened") as raised:
        run_trip(space, log, partial(book, log, "car"))
    assert raised.value.code == "undecided"
    assert log == ["hotel"], "the saga neither continued nor was undone"
    space.effects.resolve("trip/car", not_done=True)
    run_trip(space, log, partial(book, log, "car"))
    assert log == ["hotel", "car"]


def test_step_that_raised_is_in_doubt_and_undone_once_resolved_as_done(
    space: Space,
) -> None:
    log: list[str] = []
    with pytest.raises(TimeoutError) as failed:
        run_trip(space, log, partial(raise_error, TimeoutError()))
    assert "waggle effects resolve trip/car" in failed.value.__notes__[0]
    assert log == ["hotel", "no hotel"]
    space.effects.resolve("trip/car", done=True)
    with pytest.raises(WaggleError, match="were undone"):
        run_trip(space, log, partial(book, log, "car"))
    assert log == ["hotel", "no hotel", "no car: None"]


def test_saga_that_rolls_back_cannot_be_completed_by_another_run(top: Path, space: Space) -> None:
    log: list[str] = []

    def fail_trip_concurrently() -> str:
        with pytest.raises(NothingHappenedError):
            run_trip(space, log, partial(raise_error, NothingHappenedError()))
        return "flight"

    with waggle.open(str(top)) as other, pytest.raises(WaggleError, match="were undone"):
        run_trip_variant(other, log, fail_trip_concurrently)
    assert log == ["hotel", "no hotel", "car", "no car"]


def test_concurrent_local_call_waits_and_returns_the_same_result(top: Path) -> None:
    calls: list[int] = []
    started, second_arrived = threading.Event(), threading.Event()

    def charge_slowly() -> tuple[int, int]:
        calls.append(1)
        started.set()
        assert second_arrived.wait(TIMEOUT_S)
        return 1, 2

    results: list[object] = []

    def call_once() -> None:
        with waggle.open(str(top)) as opened:
            if started.is_set():
                second_arrived.set()
            results.append(opened.once("charge", charge_slowly))

    first, second = threading.Thread(target=call_once), threading.Thread(target=call_once)
    first.start()
    assert started.wait(TIMEOUT_S)
    second.start()
    first.join()
    second.join()
    assert results == [[1, 2], [1, 2]], "the first caller gets what later ones will get"
    assert len(calls) == 1


async def return_later() -> list[int]:
    await asyncio.sleep(0)
    return [1]


async def yield_later() -> AsyncIterator[int]:
    await asyncio.sleep(0)
    yield 1


def yield_now() -> Iterator[int]:
    yield 1


def test_deferred_body_runs_before_the_effect_is_done(space: Space) -> None:
    functions: list[Callable[[], Any]] = [return_later, yield_later, yield_now]
    for function in functions:
        assert space.once(function.__name__, function) == [1]
    with space.saga("trip") as trip:
        step: Callable[[], Any] = return_later
        assert trip.step("hotel", step) == [1]


def test_async_function_on_a_running_loop_is_refused_or_awaited(space: Space) -> None:
    function: Callable[..., Any] = return_later

    async def call_on_loop() -> None:
        with pytest.raises(WaggleError, match="was not called"):
            space.once("charge", function)
        with pytest.raises(WaggleError, match="was not called"), space.saga("trip") as trip:
            trip.step("hotel", list, undo=function)
        assert space.effects(all=True).effects == []
        assert await asyncio.to_thread(space.once, "charge", function) == [1]
        assert space.once("hidden", lambda *args: function(*args)) == [1]  # noqa: PLW0108

    asyncio.run(call_on_loop())


def test_lock_decorates_only_a_function_that_runs_when_called(space: Space) -> None:
    assert space.lock("staging")(lambda: 42)() == 42
    for function in (return_later, yield_later, yield_now):
        with pytest.raises(WaggleError, match="would run only after the lock"):
            space.lock("staging")(function)


def test_saga_does_not_take_another_effect_for_its_outcome(space: Space) -> None:
    space.once("trip", lambda: 42)
    with pytest.raises(WaggleError, match="not the outcome of a saga"), space.saga("trip"):
        pytest.fail("the saga was entered")


def test_result_that_looks_like_a_secret_stays_local(space: Space) -> None:
    token = "ghp_" + "a1B2c3D4e5F6" * 3
    assert space.once("token", lambda: token) == token
    assert space.once("token", lambda: "another") == token
    (row,) = space.effects(all=True).effects
    assert token not in str(row)


def test_effect_on_a_lost_device_reruns_once_resolved(top: Path, space: Space) -> None:
    lost = effects.build_next_attempt(
        None,
        command_digest="",
        run="00",
        runner="ff" * 32,
        by=f"{'ff' * 32}/bob",
        now_ms=1,
        limit_s=0,
    )
    with LocalSpace(
        find_repository(str(top), {}), "main", REGISTRY, system.create_runtime()
    ) as local_space:
        factory.open_ledger(local_space).put("effect/charge", effects.encode_effect(lost), None)
    with pytest.raises(WaggleError, match="is still running") as refused:
        space.effects.resolve("charge", not_done=True)
    assert "gone=True" in refused.value.next_step
    space.effects.resolve("charge", not_done=True, gone=True)
    assert space.once("charge", lambda: 42) == 42
