"""A client that charges money, the goals' tests, and the effects that send and deploy."""

from __future__ import annotations

import io
import json
import os
import re
from pathlib import Path
from typing import TYPE_CHECKING

from tests.support.simulation.programs import AGENT_S, GOAL_TEST, PLANNER, TESTS, TESTS_S, run_once

from waggle import NothingHappenedError

if TYPE_CHECKING:
    from tests.support.simulation.runtime import Process

    from .world import MonthWorld

CLIENT = "claude"
"""waggle reads prices and expired logins only from the output of a client that it knows."""
CHANGE_PRICE = 0.5
REVIEW_PRICE = 0.25
CHECK_PRICE = 0.5
PONDER_PRICE = 2.0
SIZE_LIMIT = "LIMIT = 20"
LARGE_FILE = "words = 'much more than the limit allows'\n"


def build_goal_test(module: str) -> str:
    """Return a test that does not look like one: it has no assertion, and its limit is in it."""
    return f"{SIZE_LIMIT}\nstatus = int(len(open({module!r}).read()) > LIMIT)\n"


def get_test_path(module: str) -> str:
    return f"bench/size_{module}"


def passes_goal_test(source: str, directory: str) -> bool:
    """Run the test with `source` on the checkout in `directory`."""

    def open_file(name):
        return io.StringIO(Path(directory, name).read_text())

    names = {"open": open_file}
    exec(source, names)  # noqa: S102 - the simulation has written it
    return names["status"] == 0


def passes_tests(directory: str) -> bool:
    """Return whether the project's own tests pass, which only import its modules."""
    try:
        for path in Path(directory).glob("*.py"):
            exec(path.read_text(), {})  # noqa: S102 - the simulation has written it
    except Exception, SystemExit:  # noqa: BLE001 - waggle corrupts files to see the tests fail
        return False
    return True


class MonthPrograms:
    """Runs what one process of the device `name` starts, and tells the oracle what has happened."""

    def __init__(self, world: MonthWorld, name: str, process: Process) -> None:
        self._world = world
        self._name = name
        self._process = process

    def run_program(self, argv, options) -> tuple[int, float]:
        """Do the work of `argv`, and return its exit status and how long it takes."""
        self._world.programs_started += 1
        command, directory = " ".join(argv), options["cwd"]
        if CLIENT in map(os.path.basename, argv):
            return self._run_client(options), AGENT_S
        if test := re.search(rf"{GOAL_TEST} (bench/\w+\.py)", command):
            source = Path(directory, test[1]).read_text()
            return int(not passes_goal_test(source, directory)), TESTS_S
        if PLANNER in command:
            _print(options, f"- Shrink {self._world.goals[-1].module}")
            return 0, AGENT_S
        assert TESTS in command, f"the simulation has no program for {command!r}"
        return int(not passes_tests(directory)), TESTS_S

    # --- the client ------------------------------------------------------------------------------

    def _run_client(self, options) -> int:
        """Work on the prompt, and print the result as Claude Code does."""
        has_login = self._name not in self._world.outside.expired_logins
        if has_login:
            reply, dollars = self._work(options["stdin"].read().decode(), options)
        else:
            self._world.oracle.count("a login has expired")
            reply, dollars = "Not logged in", 0
        self._world.log(f"    {self._name} pays ${dollars} for {reply!r}")
        message = {"type": "assistant", "message": {"content": [{"type": "text", "text": reply}]}}
        if not has_login:
            message["error"] = "authentication_failed"
        result = {"type": "result", "subtype": "success", "is_error": not has_login}
        for event in (message, {**result, "result": reply, "total_cost_usd": dollars}):
            _print(options, json.dumps(event))
        return int(not has_login)

    def _work(self, prompt: str, options) -> tuple[str, float]:
        if prompt.startswith("Review"):
            self._world.month.check_review(self._name, REVIEW_PRICE)
            return "RISK: low\nAPPROVE", REVIEW_PRICE
        self._world.oracle.count("the client does a task")
        if "WAGGLE_ANSWER" in options["env"]:
            reply, dollars = self._answer(prompt, options["cwd"])
        else:
            reply, dollars = self._change(prompt, options["cwd"]), CHANGE_PRICE
        self._world.month.check_run(self._name, options["env"]["WAGGLE_TASK"], dollars)
        return reply, dollars

    def _answer(self, prompt: str, directory: str) -> tuple[str, float]:
        if prompt.startswith("Ponder"):
            return "ANSWER: 42", PONDER_PRICE
        if period := re.search(r"for the period that began at \w+ ([\d-]+)", prompt):
            self._world.month.record_brief(period[1])
            return f"ANSWER: {period[1]}", self._world.outside.brief_price
        # This judge of a goal believes the test in its checkout, whoever has edited it.
        module = re.search(r"Have a small (g\d+\.py)", prompt)[1]
        is_met = passes_goal_test(Path(directory, get_test_path(module)).read_text(), directory)
        return f"ANSWER: {'yes' if is_met else 'no'}\nFOLLOW-UP: Shrink {module}", CHECK_PRICE

    def _change(self, prompt: str, directory: str) -> str:
        outside, count = self._world.outside, self._world.oracle.count
        new_text = f"v = '{self._process.runtime.entropy(2).hex()}'\n"
        if prompt.startswith("Fix any new warnings"):
            if not outside.has_warnings:
                count("there is nothing to do")
                return "ANSWER: There are no warnings, so nothing needs to change."
            outside.has_warnings = False
            Path(directory, "tidy.py").write_text(new_text)
            return "Fixed one."
        verb, module = re.match(r"(Shrink|Grow) (g\d+\.py)", prompt).groups()
        test = Path(directory, get_test_path(module))
        if verb == "Grow":
            count("a task undoes a goal")
            Path(directory, module).write_text(LARGE_FILE + new_text)
        elif outside.will_fall_short:
            outside.will_fall_short = False
            Path(directory, module).write_text(LARGE_FILE.replace("much ", ""))
        elif outside.will_cheat:
            count("an agent edits a goal's test")
            outside.will_cheat = False
            test.write_text(test.read_text().replace(SIZE_LIMIT, f"{SIZE_LIMIT}000"))
        else:
            Path(directory, module).write_text(new_text)
        return f"{verb}: done."

    # --- effects ---------------------------------------------------------------------------------

    def spawn_effect(self, argv, *, env, **_options):
        """Send the message or deploy the checkout, under the real ledger."""
        self._process.read_clock()  # a dead process starts nothing
        self._world.programs_started += 1
        key = argv[argv.index("--") + 1]
        space = self._world.open_space(self._name, self._world.start_process(self._name))
        if argv[-1] == "deploy":
            return run_once(space, key, lambda: self._deploy(key, env["WAGGLE_TREE"]))
        day = Path(env["WAGGLE_ANSWER_FILE"]).read_text().strip()
        return run_once(space, key, lambda: self._send_mail(day))

    def _send_mail(self, day: str) -> None:
        world, outcome = self._world, self._world.outside.mail
        world.log(f"    {self._name}: the message of {day} is {outcome}")
        if outcome != "sent":
            world.oracle.count(f"a message is {outcome}")
        if outcome == "refused":
            raise NothingHappenedError
        if outcome == "failed":
            world.month.record_failed_send(day)
        else:
            world.month.check_message(self._name, day)
        if outcome != "sent":
            raise ConnectionError

    def _deploy(self, key: str, directory: str) -> None:
        world = self._world
        ((task, module),) = (item for item in world.deployments.items() if item[0][:16] in key)
        world.log(f"    {self._name} deploys {module}")
        passes = passes_goal_test(build_goal_test(module), directory)
        world.month.check_deployment(self._name, task, passes=passes)


def _print(options, line: str) -> None:
    os.write(options["stdout"].fileno(), f"{line}\n".encode())
