"""Follow a command to the tests, type checks and linters that it runs, without running it.

Detection uses this to see which packages a command already tests. It is approximate, so it never
decides a verdict or whether a step of CI is run.
"""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Iterable, Iterator
from itertools import pairwise

from msgspec import Struct, structs

from waggle.base.utils.text import sanitize_line
from waggle.testrunner.ecosystems.check_tools import CheckTool
from waggle.testrunner.ecosystems.inspection import checks, tasks
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.readers.shell import join_path, parse_script

DEPTH_MAX = 8
"""Maximum number of scripts that call one another."""
STEPS_MAX = 3000
"""Maximum number of different commands that one tracer follows."""
SCRIPT_CHARS_MAX = 20_000
STEP_CHARS_MAX = 1000
CHECK_NAME = re.compile(
    r"(?i)(?<![a-z])(?:\w*tests?|specs?|lint\w*|(?:type)?checks?|types|typing|verify|validate|e2e"
    r"|mypy|tsc|style)(?![a-z])"
)
"""Matches the name of a script or target that checks something."""
_USUAL_TARGETS = frozenset(("test", "tests", "spec", "src", "lib"))
"""Directories that, as a tool's only arguments, stand for the whole package."""


class Step(Struct, frozen=True):
    """One simple command or pipeline, and its directory relative to the root."""

    directory: str
    command: str


class Invocation(Struct, frozen=True, kw_only=True):
    """One program that a command runs in the end."""

    step: Step
    tool: str
    """The name of a known tool, or else the whole command line."""
    is_check: bool = False
    paths: frozenset[str] = frozenset()
    """The files and directories that the tool is told to check, relative to the root."""


def split_script(script: str, directory: str = "") -> Iterator[Step]:
    """Yield the commands of a shell script that starts in `directory`, following `cd`."""
    earlier = ""
    for command in parse_script(script[:SCRIPT_CHARS_MAX], directory).commands:
        # A pipeline, or a command with its fallback, is one step.
        text = earlier + re.sub(r"(?:\\\n|[ \t])+", " ", command.text)
        earlier = f"{text} {command.operator} " if command.operator.startswith("|") else ""
        if text and not earlier and not text.startswith(("cd ", "pushd ")):
            yield Step(command.directory, text[:STEP_CHARS_MAX])


def is_within(path: str, directory: str) -> bool:
    """Return whether `path` is `directory` or is below it."""
    return not directory or f"{path}/".startswith(f"{directory}/")


class CheckTracer:
    """Finds and compares the invocations behind the commands of one project."""

    def __init__(self, project: Project) -> None:
        self.project = project
        self.visited: dict[Step, list[Invocation]] = {}
        """The invocations behind each command that was followed, including intermediate ones."""
        self.chains: list[list[Step]] = []
        """The commands of each script that ends at its first failure."""

    def trace_script(self, script: str, directory: str = "", depth: int = 0) -> list[Invocation]:
        """Return the invocations behind a shell script, in order."""
        steps = list(split_script(script, directory))
        if re.search(r"&&|\bset -\w*e", script):
            self.chains.append(steps)
        return list(dict.fromkeys(item for step in steps for item in self.trace_step(step, depth)))

    def trace_step(self, step: Step, depth: int = 0) -> list[Invocation]:
        """Return the invocations behind one command, in order."""
        if step not in self.visited and len(self.visited) < STEPS_MAX:
            self.visited[step] = []  # a script may call itself
            self.visited[step] = self._expand_step(step, depth)
        return self.visited.get(step, [])

    def _expand_step(self, step: Step, depth: int) -> list[Invocation]:
        command = checks.strip_launcher(step.command)
        plain = Invocation(step=step, tool=command, is_check=" --check" in command)
        project = self.project.enter(step.directory)
        expanded = tasks.expand_tasks(project, command) if depth < DEPTH_MAX else []
        if checks.NO_CHECK.match(command) and not (expanded and "--if-present" in command):
            return []
        tool, arguments = checks.identify_tool(command)
        if tool and not any(task.script for task in expanded):
            paths = frozenset(self._list_named_paths(step.directory, arguments))
            return [Invocation(step=step, tool=tool, is_check=True, paths=paths)]
        found = [] if expanded else [plain]
        for task in expanded:
            directory = join_path(step.directory, task.directory)
            inner = self.trace_script(task.script, directory, depth + 1) if task.script else [plain]
            found += mark_as_checks(inner) if CHECK_NAME.search(task.name) else inner
        return list(dict.fromkeys(found))

    def _list_named_paths(self, directory: str, arguments: str) -> Iterator[str]:
        for word in re.sub(
            r"--[\w-]+ [^-]\S*|[|>].*", "", checks.VARIANT.sub("", arguments)
        ).split():
            path = join_path(directory, re.split(r"::|\.\.\.|[^/]*\*", word.strip("'\""))[0])
            if path != directory and self.project.find_existing(path):
                yield path

    def is_covered(self, needed: Iterable[Invocation], running: list[Invocation]) -> bool:
        """Return whether `running` does the work of every check among `needed`."""
        return all(
            any(self._covers(run, check, path) for run in running)
            for check in needed
            if check.is_check
            for path in check.paths or [check.step.directory]
        )

    def _covers(self, run: Invocation, check: Invocation, path: str) -> bool:
        tool = checks.KNOWN_CHECKS.get(run.tool, CheckTool(run.tool))
        if all(check.tool != other.program for other in (tool, *tool.includes)):
            return False
        if any(part not in run.step.command for part in checks.VARIANT.findall(check.step.command)):
            return False
        here, there = run.step.directory, check.step.directory
        if run.paths:
            is_whole = path == here and _USUAL_TARGETS & set(map(posixpath.basename, run.paths))
            return bool(is_whole) or any(is_within(path, named) for named in run.paths)
        if is_within(there, here) and there != here:
            below = os.path.relpath(there, here or ".")
            project = self.project.enter(here)
            return tool.reaches is not None and tool.reaches(project, run.step.command, below)
        return is_within(path, here)


def mark_as_checks(invocations: list[Invocation]) -> list[Invocation]:
    """Return the invocations of something that is named like a check.

    If none of them is a known tool, any of them may be the check.
    """
    if any(item.is_check for item in invocations):
        return invocations
    return [structs.replace(item, is_check=True) for item in invocations]


def explain_early_stop(project: Project, command: str) -> str:
    """Return what a failing test may keep `command` from running and how to fix that, or ""."""
    tracer = CheckTracer(project)
    runners = [item for item in tracer.trace_script(command) if item.tool in checks.TEST_RUNNERS]
    for chain in tracer.chains:
        for step, following in pairwise(filter(tracer.trace_step, chain)):
            if any(map(may_run_tests, tracer.trace_step(step))):
                return (
                    f"`{sanitize_line(following.command)}` does not run while "
                    f"`{sanitize_line(step.command)}` fails; list them as separate test commands"
                )
    causes = [
        f"`{sanitize_line(step.command)}`"
        for step in tracer.visited
        if checks.STOPS_EARLY.search(step.command) and not checks.KEEPS_GOING.search(command)
    ]
    causes += [
        f"the `bail` setting in {sanitize_line(path)}"
        for item in runners
        for name in checks.TEST_RUNNERS[item.tool].bail_files
        if checks.BAIL_SETTING.search(
            project.read_text(path := join_path(item.step.directory, name))
        )
    ]
    advice = "may skip the tests after a failing one; make the command keep going"
    return f"{causes[0]} {advice}" if causes else ""


def may_run_tests(invocation: Invocation) -> bool:
    return invocation.is_check and invocation.tool not in checks.LINTERS
