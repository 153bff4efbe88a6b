"""Session tokens are honored across processes and devices, as an external checker verifies."""

from __future__ import annotations

import json
import os
import random
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.conftest import World, git
from tests.support.sessions.checker import Record, find_violations

from waggle.base.errors import WaggleError
from waggle.core.log.format.session_token import decode_token, encode_token
from waggle.core.log.space import LocalSpace
from waggle.core.sync import session_wait

REPLICAS = st.integers(0, 2**128 - 1).map(lambda number: f"{number:032x}")
POSITIONS = st.tuples(st.integers(1, 2**40), st.integers(0, 2**32 - 1).map(lambda n: f"{n:08x}"))
VECTORS = st.dictionaries(REPLICAS, POSITIONS, max_size=6)


@given(VECTORS)
def test_token_round_trips(vector: dict[str, tuple[int, str]]) -> None:
    assert decode_token(encode_token(vector)) == vector


@given(st.text(max_size=60))
def test_invalid_token_is_rejected(text: str) -> None:
    try:
        vector = decode_token(text)
    except WaggleError as error:
        if error.code != "invalid":
            raise
    else:
        assert encode_token(vector) == text


def test_token_of_a_single_write_is_short() -> None:
    assert len(encode_token({"ab" * 16: (10**9, "cd" * 32)})) < 50


class FakeSleepClock:
    """A clock that advances when it is asked to sleep."""

    def __init__(self) -> None:
        self.now = 0.0

    def wait(self, space: LocalSpace, token: str, seconds: float) -> None:
        session_wait.wait_for_token(space, token, seconds, lambda: self.now, self.sleep)

    def sleep(self, seconds: float) -> None:
        self.now += seconds


def test_store_has_its_own_writes_immediately(world: World) -> None:
    first = world.open_space()
    world.add_task(first)
    FakeSleepClock().wait(first, session_wait.get_own_log_session_token(first), 0)
    assert decode_token(session_wait.get_view_token(first)) == decode_token(
        session_wait.get_own_log_session_token(first)
    )


def test_other_store_waits_until_the_timeout_and_reports_what_is_missing(world: World) -> None:
    first, second = world.open_space("one"), world.open_space("two")
    world.add_task(first)
    token, clock = session_wait.get_own_log_session_token(first), FakeSleepClock()
    with pytest.raises(WaggleError, match=first.replica[:12]) as caught:
        clock.wait(second, token, 5)
    assert caught.value.code == "behind"
    assert clock.now == pytest.approx(5)
    first.commit_journal()
    world.fetch_logs(second, first)
    clock.wait(second, token, 0)


def test_arriving_entries_end_the_wait(world: World) -> None:
    first, second = world.open_space("one"), world.open_space("two")
    world.add_task(first)
    first.commit_journal()

    def sleep(_seconds: float) -> None:
        world.fetch_logs(second, first)

    session_wait.wait_for_token(
        second, session_wait.get_own_log_session_token(first), 60, lambda: 0.0, sleep
    )


def test_token_from_a_different_history_is_never_satisfied(world: World) -> None:
    first, second = world.open_space("one"), world.open_space("two")
    for title in "abc":
        world.add_task(first, title)
    first.commit_journal()
    world.fetch_logs(second, first)
    for seq in (1, 3):
        with pytest.raises(
            WaggleError, match="differs from the one that the token names"
        ) as caught:
            FakeSleepClock().wait(second, encode_token({first.replica: (seq, "00000000")}), 60)
        assert caught.value.code == "behind"


def test_token_of_a_copied_store_is_honored_under_its_new_identity(world: World) -> None:
    first = world.open_space("one")
    world.add_task(first)
    first.commit_journal()
    last = world.add_task(first, "only here")
    token = encode_token({first.replica: (last.seq, last.id)})
    twin = world.open_space(world.copy_repository(first, "twin"))
    world.add_task(twin, "after the copy")
    assert twin.replica != first.replica
    FakeSleepClock().wait(twin, token, 0)


# --- Real processes on two devices, with a recorded history --------------------------------------


class Client:
    """A session that alternates writes and reads, each on a random device."""

    def __init__(self, name: str, devices: list[Path], *, keeps_tokens: bool = True) -> None:
        self.name = name
        self.devices = devices
        self.keeps_tokens = keeps_tokens
        self.tokens: list[str] = []
        self.history: list[Record] = []

    def write(self, rng: random.Random, number: int) -> None:
        title = f"{self.name}-{number}"
        result = _run_waggle_json(rng.choice(self.devices), "task", "add", title)
        self.tokens.append(str(result["token"]))
        self.history.append(Record(self.name, "wrote", frozenset({title})))

    def read(self, rng: random.Random) -> None:
        token_args = [word for token in self.tokens for word in ("--after", token)]
        args = token_args if self.keeps_tokens else []
        result = _run_waggle_json(
            rng.choice(self.devices), "tasks", "--token", "--wait", "60", *args
        )
        tasks = result["tasks"]
        assert isinstance(tasks, list)
        shown = frozenset(str(task["title"]) for task in tasks)
        self.tokens = [str(result["token"])]
        self.history.append(Record(self.name, "read", shown))


def _run_waggle_json(directory: Path, *args: str) -> dict[str, object]:
    result = subprocess.run(
        [sys.executable, "-m", "waggle", *args, "--json"],
        cwd=directory,
        env={**os.environ, "WAGGLE_AGENT": "tester"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    output = json.loads(result.stdout)
    assert isinstance(output, dict)
    return output


@pytest.fixture
def devices(tmpfs_path: Path) -> list[Path]:
    """Return two clones of one remote."""
    git(tmpfs_path, "init", "-q", "--bare", "hub.git")
    directories = [tmpfs_path / name for name in ("one", "two")]
    for directory in directories:
        git(tmpfs_path, "clone", "-q", "hub.git", directory.name)
        _run_waggle_json(directory, "init", "--remote", "origin")
    return directories


@pytest.fixture
def background_sync(devices: list[Path]) -> Iterator[None]:
    """Sync the devices periodically."""
    stop = threading.Event()

    def sync() -> None:
        while not stop.wait(0.3):
            for directory in devices:
                _run_waggle_json(directory, "sync")

    thread = threading.Thread(target=sync)
    thread.start()
    yield
    stop.set()
    thread.join()


def _record_history(devices: list[Path], seed: int, *, keeps_tokens: bool = True) -> list[Record]:
    clients = [Client(name, devices, keeps_tokens=keeps_tokens) for name in ("ann", "bob")]

    def run_session(client: Client) -> None:
        rng = random.Random(f"{seed} {client.name}")
        for number in range(6):
            client.write(rng, number)
            client.read(rng)

    threads = [threading.Thread(target=run_session, args=(client,)) for client in clients]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert all(len(client.history) == 12 for client in clients), "a client failed"
    return [record for client in clients for record in client.history]


@pytest.mark.long
@pytest.mark.usefixtures("background_sync")
def test_sessions_have_read_your_writes_and_monotonic_reads(devices: list[Path]) -> None:
    assert find_violations(_record_history(devices, seed=1)) == []


def test_checker_detects_both_violations_without_tokens(devices: list[Path]) -> None:
    # The devices never sync, so the seed alone decides which reads miss a write.
    history = _record_history(devices, seed=2, keeps_tokens=False)
    assert [
        violation
        for violation in find_violations(history)
        if violation.startswith("read your writes")
    ]
    assert [
        violation
        for violation in find_violations(history)
        if violation.startswith("monotonic reads")
    ]
