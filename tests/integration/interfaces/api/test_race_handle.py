"""Races from Python: streaming events, and functions as agents."""

from __future__ import annotations

import asyncio
import functools
import logging
import subprocess
import sys
from collections.abc import Callable

import pytest
from tests.support.race.workspace import FIX, TEST, WAIT_TIMEOUT_S, Workspace

import waggle

MODULE = """
import asyncio, os
from . import repairs

class Team:
    @staticmethod
    async def careful(prompt):
        await asyncio.sleep(0)
        return f"{repairs.write()} for {prompt!r}"

def lazy(prompt):
    assert os.path.exists("calc.py")
"""
REPAIRS = f"""
def write():
    open("calc.py", "w").write({FIX!r})
    return "fixed"
"""


@pytest.fixture
def program(workspace: Workspace, monkeypatch: pytest.MonkeyPatch) -> Workspace:
    """Return a test repository whose environment is applied to this process."""
    for name, value in workspace.env.items():
        monkeypatch.setenv(name, value)
    return workspace


def test_events_are_streamed_before_the_result(
    program: Workspace, caplog: pytest.LogCaptureFixture
) -> None:
    async def platform() -> tuple[list[str], waggle.RaceResult]:
        race = waggle.start_race(
            "go", agents=program.write_fixer(), test=TEST, path=program.repo_root
        )
        names: list[str] = [event.event async for event in race]
        assert [event async for event in race] == []
        return names, await race

    caplog.set_level(logging.INFO, "waggle")
    names, result = asyncio.run(platform())
    assert "planned" in names
    assert names.index("started") < names.index("ended") < names.index("check")
    assert result.winner is not None
    assert "fixer: ended: done" in caplog.messages


def test_cancelling_the_event_reader_stops_the_race(program: Workspace) -> None:
    async def platform() -> None:
        agent = program.write_agent("slow", program.wait_script("never"))
        race = waggle.start_race("go", agents=agent, test=TEST, path=program.repo_root)

        async def read() -> None:
            async for event in race:
                if event.event == "started":
                    reader.cancel()

        reader = asyncio.create_task(read())
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            await asyncio.wait({reader})
            with pytest.raises(asyncio.CancelledError):
                await race

    asyncio.run(platform())
    assert not program.is_agent_running("slow")


def test_an_error_ends_the_events(program: Workspace) -> None:
    async def platform() -> None:
        async for _ in waggle.start_race("go", agents="there-is-none", path=program.repo_root):
            pass

    with pytest.raises(waggle.EnvironmentError, match="there-is-none not found"):
        asyncio.run(platform())


def test_functions_are_agents(program: Workspace, monkeypatch: pytest.MonkeyPatch) -> None:
    package = program.directory / "platform" / "hive"
    package.mkdir(parents=True)
    for name, text in (("__init__", ""), ("agents", MODULE), ("repairs", REPAIRS)):
        (package / f"{name}.py").write_text(text)
    monkeypatch.syspath_prepend(str(package.parent))
    from hive.agents import Team, lazy  # type: ignore[import-not-found]

    result = asyncio.run(
        waggle.race("fix it", agents=[Team.careful, lazy], test=TEST, path=program.repo_root)
    )
    assert [(run.agent, run.status) for run in result.runs] == [
        ("careful", "done"), ("lazy", "empty"),
    ]  # fmt: skip
    assert result.winner is not None
    assert result.winner.summary == "fixed for 'fix it'"


class Bot:
    def work(self, prompt: str) -> None:
        """Stand for a bound method, whose instance another process does not have."""


@functools.wraps(Bot)
def wrapping(_prompt: str) -> None:
    """Stand for a function that reports another object's name."""


@pytest.mark.parametrize("agent", [lambda _: None, Bot().work, wrapping])
def test_unimportable_function_is_rejected_as_agent(
    program: Workspace, agent: Callable[[str], None]
) -> None:
    with pytest.raises(waggle.InvalidError, match="another process, which cannot import it"):
        asyncio.run(waggle.race("go", agents=agent, path=program.repo_root))


def test_a_script_races_its_own_functions(program: Workspace) -> None:
    script = program.directory / "own.py"
    script.write_text(
        "import asyncio, waggle\n\n"
        f"def fix(prompt):\n    open('calc.py', 'w').write({FIX!r})\n\n"
        "if __name__ == '__main__':\n"
        f"    result = asyncio.run(waggle.race('go', agents=fix, test={TEST!r}))\n"
        "    print(result.winner.author)\n"
    )
    process = subprocess.run(
        [sys.executable, str(script)],
        cwd=program.repo_root,
        capture_output=True,
        text=True,
        check=False,
    )
    assert process.stdout == "fix\n", process.stderr
