"""Forked processes use waggle, and no acknowledged entry is lost whichever process ends first."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from multiprocessing import get_context
from pathlib import Path
from textwrap import dedent

import pytest
from tests.conftest import git
from tests.support.race.workspace import WAIT_TIMEOUT_S, wait_until

import waggle
from waggle.base.utils.sqlite import hold_lock
from waggle.interfaces.api import fork_guard, fork_safe_sqlite
from waggle.interfaces.commands.context import Context

pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork.*:DeprecationWarning")

PRELUDE = """
import asyncio, multiprocessing, os, signal, sys, waggle
from concurrent.futures import ProcessPoolExecutor

def die():
    os.kill(os.getpid(), signal.SIGKILL)
"""


def run_program(top: Path, source: str) -> None:
    """Run a program until it and all of its children have closed their output."""
    git(top, "commit", "-q", "--allow-empty", "-m", "Start")
    argv = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", PRELUDE + dedent(source)]
    env = {**os.environ, "XDG_RUNTIME_DIR": str(top)}
    process = subprocess.run(
        argv, cwd=top, env=env, capture_output=True, text=True, timeout=WAIT_TIMEOUT_S, check=False
    )
    assert process.stderr == ""
    assert process.returncode in {0, -signal.SIGKILL}


def list_titles(top: Path) -> list[str]:
    with waggle.open(top) as space:
        return sorted(task.title for task in space.task.list().tasks)


def run_forked(work: Callable[[], object]) -> int | None:
    """Run `work` in a forked process and return its exit status. A hang counts as failure."""

    def run_with_timeout() -> None:
        signal.alarm(int(WAIT_TIMEOUT_S))
        work()

    child = get_context("fork").Process(target=run_with_timeout)
    child.start()
    child.join()
    return child.exitcode


def test_workers_write_beside_the_sync_daemon(top: Path) -> None:
    run_program(
        top,
        """
        from waggle.core.log.journal.wakeup import is_daemon_running

        def add(title):
            space.task.add(f"{title} inherited")
            with waggle.open() as own:
                own.task.add(f"{title} own")
                return own.replica, space.replica

        async def main():
            global space
            async with waggle.open(init=True) as space:
                replica, fork = space.replica, multiprocessing.get_context("fork")
                with fork.Pool(2) as pool:
                    assert pool.map(add, ["pool"]) == [(replica, replica)]
                with ProcessPoolExecutor(2, fork) as executor:
                    await asyncio.wrap_future(executor.submit(add, "executor"))
                files = set(os.listdir(space.store_dir))
                if (pid := os.fork()) == 0:
                    add("fork")
                    sys.exit()  # leaves the block
                assert os.waitpid(pid, 0)[1] == 0
                assert is_daemon_running(space.store_dir)
                assert {name for name in files if name.startswith("node") and "-" not in name} <= {
                    *os.listdir(space.store_dir)
                }
            assert not is_daemon_running(".git/waggle")

        async def run_until_exit():
            try:
                await main()
            except SystemExit:  # asyncio cannot end a task in a forked child, and would hang
                os._exit(0)

        asyncio.run(run_until_exit())
        """,
    )
    assert list_titles(top) == [
        f"{worker} {space}"
        for worker in ("executor", "fork", "pool")
        for space in ("inherited", "own")
    ]


@pytest.mark.parametrize("parent_end", ["space.close(); os.close(to_child)", "sys.exit()", "die()"])
@pytest.mark.parametrize("child_end", ["sys.exit()", "die()"])
def test_writes_survive_when_the_parent_ends_first(
    top: Path, parent_end: str, child_end: str
) -> None:
    """The last process to close a store deletes its WAL, so it must see the child's lock."""
    run_program(
        top,
        f"""
        import subprocess

        with waggle.open(init=True) as space:
            space.task.add("before")
            rows = space.journal.db.execute("SELECT * FROM sqlite_master")  # a pending statement
            (from_child, to_parent), (from_parent, to_child) = os.pipe(), os.pipe()
            if os.fork() == 0:
                os.close(to_child)
                space.task.add("first")
                os.close(to_parent)
                os.read(from_parent, 1)
                subprocess.run([sys.executable, "-c", "import sqlite3, sys;"
                    "db = sqlite3.connect('.git/waggle/journal.db');"
                    "db.execute('SELECT * FROM sqlite_master').fetchall(); db.close()"], check=True)
                space.task.add("last")
                {child_end}
            os.close(to_parent)
            os.read(from_child, 1)
            {parent_end}
        """,  # noqa: S608 - the queries are constant
    )
    assert list_titles(top) == ["before", "first", "last"]


def test_late_child_keeps_the_log_of_a_killed_writer(top: Path) -> None:
    """A child that closes its stale connections last must not delete a newer WAL."""
    run_program(
        top,
        """
        import subprocess

        reader, writer = os.pipe()
        os.register_at_fork(after_in_child=lambda: (os.close(writer), os.read(reader, 1)))
        with waggle.open(init=True) as space:  # registers waggle's hook after the one above
            space.task.add("before")
            if os.fork() == 0:
                os._exit(0)
        subprocess.run([sys.executable, "-c",
            "import os, waggle; s = waggle.open(); s.task.add('after'); os._exit(0)"], check=True)
        """,
    )
    assert list_titles(top) == ["after", "before"]


def test_child_leaves_the_lock_and_saga_of_its_parent_alone(top: Path) -> None:
    run_program(
        top,
        """
        with waggle.open(init=True) as space, space.lock("one"), space.saga("trip") as saga:
            saga.step("book", lambda: 1, undo=lambda _: space.task.add("undone").task.id)
            if (pid := os.fork()) == 0:
                space.task.add("child")
                sys.stderr = open(os.devnull, "w")
                raise RuntimeError
            os.waitpid(pid, 0)
            space.task.add("parent")
            try:
                with space.lock("one"):
                    space.task.add("the lock was free")
            except waggle.WaggleError:
                pass
        """,
    )
    assert list_titles(top) == ["child", "parent"]


def test_fork_is_safe_while_threads_use_spaces(
    top: Path, space: waggle.Space, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fork_guard, "WAIT_S", 0)  # fork in the middle of their calls
    ended = threading.Event()
    acknowledged: list[object] = []

    def write() -> None:
        while not ended.is_set():
            acknowledged.append(space.fact.add("thread", "count", str(len(acknowledged))))
            space.seal()

    def open_and_read() -> None:
        while not ended.is_set():
            with waggle.open(top) as other:
                other.task.list()

    def add_and_commit(number: int) -> None:
        space.fact.add("forks", str(number), "x")
        space.seal()

    with ThreadPoolExecutor(3) as threads:
        working = [threads.submit(work) for work in (write, open_and_read, open_and_read)]
        try:
            statuses = [run_forked(partial(add_and_commit, number)) for number in range(20)]
        finally:
            ended.set()
        assert [future.result() for future in working] == [None] * 3
    assert statuses == [0] * 20
    assert len(space.fact.get("forks").registers) == 20
    assert space.journal.get_head("main")[0] == 20 + len(acknowledged)


def test_child_can_use_a_property_that_a_thread_was_computing(
    space: waggle.Space, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fork_guard, "WAIT_S", 0)
    started, forked = threading.Event(), threading.Event()
    compute_agent = Context.agent.func

    def compute_agent_slowly(context: Context) -> object:
        if not started.is_set():
            started.set()
            forked.wait()
        return compute_agent(context)

    monkeypatch.setattr(Context.agent, "func", compute_agent_slowly)
    with ThreadPoolExecutor(1) as threads:
        adding = threads.submit(space.fact.add, "thread", "a", "x")
        try:
            assert started.wait(WAIT_TIMEOUT_S)
            assert run_forked(partial(space.fact.add, "child", "a", "x")) == 0
        finally:
            forked.set()
        adding.result()


def test_child_can_take_a_lock_that_was_held_at_the_fork(space: waggle.Space) -> None:
    space.task.add("name the bees")
    with hold_lock(space.store_dir, "seal"):
        child = get_context("fork").Process(target=space.seal)
        child.start()
    child.join()
    assert child.exitcode == 0


def test_child_keeps_no_pipe_to_git_open(space: waggle.Space) -> None:
    """Otherwise git would wait for its input to end for as long as the child lives."""
    context, reading = get_context("fork"), threading.Event()
    git_has_ended = context.Event()

    def read_objects() -> None:
        with space.stored() as local_space, local_space.objects.git.open_batch_reader():
            reading.set()
            wait_until(lambda: bool(fork_safe_sqlite._table.forking_thread or child.pid), "a fork")  # noqa: SLF001
        git_has_ended.set()

    child = context.Process(target=lambda: sys.exit(not git_has_ended.wait(WAIT_TIMEOUT_S)))
    with ThreadPoolExecutor(1) as thread:
        reader = thread.submit(read_objects)
        assert reading.wait(WAIT_TIMEOUT_S)
        child.start()
        child.join()
        reader.result()
    assert child.exitcode == 0


def test_child_repeats_an_import_that_another_thread_had_begun(top: Path) -> None:
    (top / "slow.py").write_text("import __main__\n__main__.pause()\nVALUE = 'imported'\n")
    run_program(
        top,
        """
        import threading

        parent, began, forked = os.getpid(), threading.Event(), threading.Event()
        def pause():
            if os.getpid() == parent:
                began.set()
                forked.wait()

        with waggle.open(init=True) as space:
            threading.Thread(target=__import__, args=["slow"]).start()
            began.wait()
            if os.fork() == 0:
                signal.alarm(60)
                space.task.add(__import__("slow").VALUE)
            forked.set()
        """,
    )
    assert list_titles(top) == ["imported"]


def test_inherited_connection_is_refused_and_a_new_one_works(space: waggle.Space) -> None:
    db = space.db

    def query() -> None:
        with pytest.raises(waggle.UsageError, match="forked from"):
            db.execute("SELECT 1")
        assert space.db.execute("SELECT 1").fetchone() == (1,)

    assert run_forked(query) == 0


def test_fork_inside_a_transaction_is_refused_in_the_child(space: waggle.Space) -> None:
    def add() -> None:
        with pytest.raises(waggle.EnvironmentError, match="was in use"):
            space.task.add("x")

    space.journal.db.execute("BEGIN IMMEDIATE")
    assert run_forked(add) == 0
    space.journal.db.execute("COMMIT")
    assert run_forked(partial(space.task.add, "x")) == 0
