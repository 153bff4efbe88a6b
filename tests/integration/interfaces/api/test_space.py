"""waggle embedded in another program: threads, event loops, forks and notebooks."""

from __future__ import annotations

import asyncio
import inspect
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import anyio
import psutil
import pytest
from tests.support.race.workspace import FIX, TEST, WAIT_TIMEOUT_S, Workspace, wait_until

import waggle
from waggle.shapes import TaskAdd


def test_space_can_be_used_from_many_threads(space: waggle.Space) -> None:
    async def program() -> str | None:
        task = (await asyncio.to_thread(space.task.add, "name the bees")).task.id
        await asyncio.to_thread(space.publish, task, text="Bea", by="ann")
        assert await asyncio.to_thread(space.once, "greet", lambda: "hello") == "hello"
        await asyncio.to_thread(space.wait_for, space.token())
        winner = space.choose(task).winner
        return winner.author if winner else None

    def trip(name: str) -> str:
        with space.saga(name) as saga:
            return saga.step("book", lambda: space.task.add(name).task.title)

    assert asyncio.run(program()) == "ann"
    with ThreadPoolExecutor(8) as others:
        names = [f"trip {number}" for number in range(16)]
        assert list(others.map(trip, names)) == names
        others.submit(space.seal).result()
        assert others.submit(space.digest).result() == space.digest()
        others.submit(space.close).result()
    assert not count_open_stores()


def count_open_stores() -> int:
    """Return how many times this process has a store open."""
    return sum(file.path.endswith("/journal.db") for file in psutil.Process().open_files())


def test_recreated_repository_is_reopened(top: Path, space: waggle.Space) -> None:
    """Writes to the deleted files would succeed, but nothing would ever read them."""
    space.task.add("gone")
    shutil.rmtree(top / ".git")
    subprocess.run(["git", "init", "-q", str(top)], check=True)
    with pytest.raises(waggle.WaggleError, match="waggle is not set up"):
        space.task.add("name the bees")
    with waggle.open(top, init=True) as other:
        space.task.add("name the bees")
        assert [task.title for task in other.tasks().tasks] == ["name the bees"]


def test_closed_space_raises_in_every_thread(space: waggle.Space) -> None:
    space.close()
    with ThreadPoolExecutor(1) as other:
        for call in (space.status, other.submit(space.status).result):
            with pytest.raises(waggle.WaggleError, match="closed"):
                call()


def test_explicit_path_overrides_git_dir_and_later_chdir(
    top: Path, space: waggle.Space, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Git hooks set GIT_DIR, and a program may change its working directory at any time."""
    other = top / "other"
    subprocess.run(["git", "init", "-q", str(other)], check=True)
    monkeypatch.setenv("GIT_DIR", str(top / ".git"))
    monkeypatch.chdir(top)
    with waggle.open("other", init=True) as named:
        monkeypatch.chdir(other)
        named.task.add("name the bees")
        assert (len(named.tasks().tasks), len(space.tasks().tasks)) == (1, 0)
    shutil.rmtree(other)
    with pytest.raises(waggle.WaggleError, match="has been deleted"):
        waggle.open()


def test_terminal_only_commands_are_not_methods(space: waggle.Space) -> None:
    """`mcp` would take over the host program's stdout."""
    assert {"mcp", "race", "up", "demo", "completion"}.isdisjoint(dir(space))
    with pytest.raises(AttributeError, match=r"use `await waggle.race\(\)`"):
        space.race("make the tests pass")  # type: ignore[attr-defined]


def test_failed_daemon_start_leaks_no_files(top: Path) -> None:
    async def program() -> int:
        with pytest.raises(waggle.WaggleError, match="has no commits"):
            async with waggle.open(top, init=True):
                pass
        return len(os.listdir("/dev/fd"))

    assert asyncio.run(program()) == asyncio.run(program())


def test_default_space_matches_the_cli(
    top: Path, space: waggle.Space, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert space.name == "main"
    monkeypatch.setenv("WAGGLE_SPACE", "reviews")
    with waggle.open(top) as named:
        assert named.name == "reviews"


def test_follow_yields_other_writers_entries_without_daemon(top: Path, space: waggle.Space) -> None:
    async def program() -> list[str]:
        titles = []
        entries = space.follow()

        async def follow() -> None:
            async for entry in entries:
                assert isinstance(entry.body, TaskAdd)
                titles.append(entry.body.title)
                space.close()

        command = [sys.executable, "-m", "waggle", "task", "add", "name the bees"]
        other = await asyncio.create_subprocess_exec(*command, cwd=top)
        await other.wait()
        await asyncio.wait_for(follow(), WAIT_TIMEOUT_S)
        return titles

    assert asyncio.run(program()) == ["name the bees"]


def test_arguments_accept_python_types(top: Path, space: waggle.Space) -> None:
    (top / "names.txt").write_text("Bea\n")
    task = space.task.add("name the bees").task
    space.publish(task.id, file=Path("names.txt"), by="ann")
    space.publish(task.id, file=[top / "names.txt"], by="bob")
    assert space.task.list(all=True).tasks[0].candidates == 2
    with pytest.raises(waggle.InvalidError, match="invalid task for publish: Expected `str`, got"):
        space.publish(7, text="Bea")  # type: ignore[arg-type]


def test_result_objects_are_unambiguous_arguments(space: waggle.Space) -> None:
    first = space.task.add("name the bees")
    first_result = space.publish(first, text="Bea", by="ann")
    second = space.task.add("name the wasps", depends=[first])
    second_result = space.publish(second.task, text="Vic", by="ann")
    assert second.task.id != first.task.id
    assert space.vote("ann", up=True, by="bob").candidate == second_result.candidate.id, (
        "a name refers to the newest task"
    )
    choice = space.choose(first)
    for named in (first_result, first_result.candidate, choice, choice.winner):
        assert named is not None
        assert space.vote(named, up=True, by="eve").candidate == first_result.candidate.id
    assert space.diff(first).diff == space.diff(choice).diff == "Bea"
    assert space.show(first_result).candidates[0].id == first_result.candidate.id
    assert space.task.done(first, result=choice).task.id == first.task.id


def test_result_without_winner_is_rejected_as_argument(space: waggle.Space) -> None:
    """Passing None through would select the newest task's winner."""
    space.publish(space.task.add("name the wasps"), text="Vic", by="ann")
    nothing = space.choose(space.task.add("name the bees"))
    assert nothing.winner is None
    with pytest.raises(waggle.NotFoundError, match="Choice that you passed has no winner"):
        space.vote(nothing, up=True)
    with pytest.raises(waggle.NotFoundError, match="Choice that you passed has no winner"):
        space.diff(nothing)
    with pytest.raises(
        waggle.InvalidError, match="invalid candidate for vote: Expected `str`, got `None`"
    ):
        space.vote(nothing.winner, up=True)  # type: ignore[arg-type]


def test_up_false_votes_down(space: waggle.Space) -> None:
    """A program can pass its finding directly: `up=passed`."""
    space.task.add("name the bees")
    space.publish(text="Bea", by="ann")
    assert [space.vote("ann", up=passed, by="bob").score for passed in (True, False)] == [100, 0]
    assert space.vote("ann", up=False, down=True, by="bob").score == 0
    with pytest.raises(waggle.WaggleError, match="exactly one"):
        space.vote("ann", up=True, down=True, by="bob")


def test_acting_agent_keeps_its_model(space: waggle.Space) -> None:
    ann = waggle.Agent(name="ann", model="large", vendor="hive", session="s1")

    async def program() -> waggle.Entry:
        entries = space.follow()
        space.task.add("name the bees", by=ann)
        return await anext(entries)

    assert asyncio.run(program()).by == ann


def test_notebooks_get_completion_and_help(space: waggle.Space) -> None:
    assert {"open", "race", "Space"} <= set(dir(waggle))
    assert {"task", "import_", "close", "follow"} <= set(dir(space))
    assert str(inspect.signature(space.task.release)) == (
        "(task: 'TaskLike', *, by: 'str | Agent | None' = None, key: 'str | None' = None)"
        " -> 'Released'"
    )
    assert str(inspect.getdoc(space.task.take)).startswith("Claim a task")
    assert repr(space.task.take).startswith("<task take: Claim a task")
    assert repr(space.effects) == "<effects: List effects that need attention or are running.>"
    assert repr(space.ledger) == "<ledger: init, move, restore>"
    assert repr(space).startswith("waggle.open('/")


def test_race_has_ended_when_its_cancel_scope_exits(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    """AnyIO scopes, which many web frameworks use, keep cancelling until the task exits."""
    for name, value in workspace.env.items():
        monkeypatch.setenv(name, value)
    agent = workspace.write_agent("slow", workspace.wait_script("never"))

    async def program() -> None:
        with anyio.CancelScope() as scope:

            def listen(event: waggle.Event) -> None:
                if event.event == "started":
                    loop.call_soon_threadsafe(scope.cancel)

            loop = asyncio.get_running_loop()
            await waggle.race(
                "go", agents=agent, test=TEST, path=workspace.repo_root, listen=listen
            )
        assert scope.cancelled_caught
        assert not workspace.is_agent_running("slow")

    anyio.run(program)


def test_closing_space_stops_running_check(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise a program could not exit before its tests: a loop waits for its threads."""
    for name, value in workspace.env.items():
        monkeypatch.setenv(name, value)
    test = workspace.write_agent("slow", workspace.wait_script("never"))
    with ThreadPoolExecutor(1) as other, waggle.open(workspace.repo_root, init=True) as space:
        space.task.add("make the test pass")
        workspace.write({"calc.py": FIX})
        candidate = space.publish(by="ann").candidate.id
        checking = other.submit(space.check, candidate, test=test)
        wait_until(lambda: workspace.is_agent_running("slow"), "the test runs")
        space.close()
        with pytest.raises(
            waggle.WaggleError, match="closed while this call was running"
        ) as caught:
            checking.result(WAIT_TIMEOUT_S)
    assert caught.value.code == "interrupted"
    assert not workspace.is_agent_running("slow")


@pytest.mark.parametrize("has_started", [False, True])
def test_cancelled_race_stops_and_can_be_resumed(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch, *, has_started: bool
) -> None:
    for name, value in workspace.env.items():
        monkeypatch.setenv(name, value)
    fix_code = f"open('calc.py', 'w').write({FIX!r})\n"
    agent = workspace.write_agent("slow", workspace.wait_script("go") + fix_code)
    loop_errors: list[dict[str, Any]] = []

    async def program() -> waggle.RaceResult:
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(lambda _loop, context: loop_errors.append(context))
        started = asyncio.Event()

        def listen(event: waggle.Event) -> None:
            if event.event == "started":
                loop.call_soon_threadsafe(started.set)

        race = asyncio.create_task(
            waggle.race("go", agents=agent, test=TEST, path=workspace.repo_root, listen=listen)
        )
        await (started.wait() if has_started else asyncio.sleep(0))
        race.cancel()
        with pytest.raises(asyncio.CancelledError):
            await race
        workspace.unblock("go")
        return await waggle.race(resume=True, path=workspace.repo_root)

    result = asyncio.run(program())
    assert result.winner is not None
    assert result.winner.author == "slow"
    assert not loop_errors


def test_races_do_not_occupy_the_default_executor(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A race takes hours, and the loop needs its few threads for work such as DNS lookups."""
    for name, value in workspace.env.items():
        monkeypatch.setenv(name, value)
    agents = [
        workspace.write_agent(name, workspace.wait_script("never")) for name in ("one", "two")
    ]

    async def program() -> None:
        loop, started = asyncio.get_running_loop(), asyncio.Semaphore(0)
        loop.set_default_executor(ThreadPoolExecutor(1))

        def listen(event: waggle.Event) -> None:
            if event.event == "started":
                loop.call_soon_threadsafe(started.release)

        races = [
            asyncio.create_task(
                waggle.race("go", agents=agent, test=TEST, path=workspace.repo_root, listen=listen)
            )
            for agent in agents
        ]
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            for _ in races:
                await started.acquire()
            await asyncio.to_thread(workspace.is_agent_running, "one")
            for race in races:
                race.cancel()
            await asyncio.wait(races)

    asyncio.run(program())
    assert not any(map(workspace.is_agent_running, ("one", "two")))


def test_listener_error_stops_the_race_and_is_raised(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in workspace.env.items():
        monkeypatch.setenv(name, value)

    def listen(event: waggle.Event) -> None:
        if event.event == "started":
            raise KeyError("mine")

    agent = workspace.write_agent("slow", workspace.wait_script("never"))
    with pytest.raises(KeyError, match="mine"):
        asyncio.run(
            waggle.race("go", agents=agent, test=TEST, path=workspace.repo_root, listen=listen)
        )
    assert not workspace.is_agent_running("slow")
