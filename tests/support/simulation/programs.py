"""The agents, tests and effects that workers start, as functions in this process."""

from __future__ import annotations

import os
import re
import signal
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from waggle import NothingHappenedError, Space, WaggleError

from .runtime import Killed, Process

AGENT, PLANNER, TESTS, GOAL_TEST = NAMES = ("sim-agent", "sim-planner", "sim-tests", "sim-goal")
AGENT_S = 0.5
TESTS_S = 0.2


@dataclass
class Mood:
    """How the programs of one process behave."""

    answer: str = "1"
    plan: str = "good"
    mail: str = "sent"
    """`sent`, `refused` (nothing happens), `lost` (it is sent, but fails) or `killed`."""
    do_tests_die: bool = False
    """Whether a run that would fail is killed by a signal before it reports that."""


def passes_tests(files: Mapping[str, str]) -> bool:
    """Return whether the project's tests pass. Two `clash` files pass only apart."""
    words = [text.split()[0] for text in files.values()]
    return "bad" not in words and words.count("clash") < 2


def read_project(directory: str) -> dict[str, str]:
    return {path.name: path.read_text() for path in Path(directory).glob("f?.py")}


def is_goal_met(files: Mapping[str, str]) -> bool:
    return files.get("f0.py", "").startswith("good")


class Programs:
    """Runs what one process starts, and tells the world what has happened."""

    def __init__(
        self,
        process: Process,
        mood: Mood,
        on_agent: Callable[[str, str], None],
        on_mail: Callable[[str, str, dict[str, str]], None],
        open_runner: Callable[[], tuple[Process, Space]],
    ) -> None:
        self._process = process
        self._mood = mood
        self._on_agent = on_agent
        self._on_mail = on_mail
        self._open_runner = open_runner

    def run_program(self, argv, options) -> tuple[int, float]:
        """Do the work of `argv`, and return its exit status and how long it takes."""
        command = " ".join(argv)
        files = read_project(options["cwd"])
        if TESTS in command:
            return self._run_tests(files), TESTS_S
        if GOAL_TEST in command:
            return int(not is_goal_met(files)), TESTS_S
        if PLANNER in command:
            output = f"- write {self._mood.plan} to f0.py"
        else:
            assert AGENT in command, f"the simulation has no program for {command!r}"
            output = self._run_agent(options, files)
        os.write(options["stdout"].fileno(), f"{output}\n".encode())
        return 0, AGENT_S

    def _run_tests(self, files) -> int:
        if passes_tests(files):
            return 0
        return -signal.SIGKILL if self._mood.do_tests_die else 1

    def _run_agent(self, options, files) -> str:
        prompt = options["stdin"].read().decode()
        environ = options["env"]
        self._on_agent(environ.get("WAGGLE_TASK", ""), prompt)
        if "WAGGLE_ANSWER" in environ:
            return self._answer(prompt, files)
        if order := re.search(r"write (\w+) to (f\d\.py)", prompt):
            word, name = order.groups()
            serial = self._process.runtime.entropy(2).hex()
            Path(options["cwd"], name).write_text(f"{word} = '{serial}'\n")
        return "done"

    def _answer(self, prompt: str, files) -> str:
        if "goal is met" in prompt:
            if is_goal_met(files):
                return "ANSWER: yes"
            return "ANSWER: no\nFOLLOW-UP: write good to f0.py"
        if period := re.search(r"the period that began at ([^.]+)", prompt):
            return f"ANSWER: brief of {period[1]}"
        return f"ANSWER: {self._mood.answer}"

    def spawn_effect(self, argv, *, env, **_options) -> _EndedEffect:
        """Do what `waggle once` does in a process of its own, with the real ledger."""
        self._process.read_clock()  # a dead process starts nothing
        key = argv[argv.index("--") + 1]
        runner, space = self._open_runner()

        def send_mail():
            if self._mood.mail == "refused":
                raise NothingHappenedError
            answer_file = env.get("WAGGLE_ANSWER_FILE")
            text = Path(answer_file).read_text().strip() if answer_file else ""
            self._on_mail(key, text, read_project(env["WAGGLE_TREE"]))
            if self._mood.mail == "killed":
                runner.is_dead = True
            if self._mood.mail == "lost":
                raise ConnectionError

        return run_once(space, key, send_mail)


def run_once(space: Space, key: str, effect: Callable[[], None]) -> _EndedEffect:
    """Run `effect` as `waggle once` would in a process that has opened `space`."""
    try:
        with space:
            space.once(key, effect)
    except NothingHappenedError:
        return _EndedEffect(75)
    except Killed, ConnectionError, WaggleError:
        return _EndedEffect(1)
    return _EndedEffect(0)


@dataclass
class _EndedEffect:
    """As much of `subprocess.Popen` as is used for a process that has exited."""

    returncode: int

    def poll(self):
        return self.returncode

    def wait(self, *_, **_options):
        return self.returncode

    def terminate(self):
        """Do nothing, because it has exited."""

    kill = terminate
