"""Choose the commands to try for each step of CI, in a project that names no tests.

A sandbox without a network or secrets may try a program that waggle does not know. Nothing tries a
step that looks as if it ships something, whatever the sandbox.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence

from msgspec import Struct, structs

from waggle.base.utils.text import sanitize_line
from waggle.testrunner.discovery import ci_conditions, proposal, step_matching
from waggle.testrunner.discovery.check_trace import CHECK_NAME, CheckTracer
from waggle.testrunner.discovery.ci_coverage import CheckSettings, ProjectCheck, classify_steps
from waggle.testrunner.discovery.ci_workflows import CiJob, CiStep, read_jobs
from waggle.testrunner.discovery.detect import adapt_to_setup
from waggle.testrunner.discovery.same_suite import have_same_variables, includes_suite
from waggle.testrunner.ecosystems.inspection import checks, tasks
from waggle.testrunner.ecosystems.inspection.wrapped_linters import (
    find_action_command,
    list_wrapped_linters,
)
from waggle.testrunner.ecosystems.project_files import Project

_SHIPS = re.compile(r"(?i)deploy|publish|(?<!--)release|upload|(?<![\w-])push\b")
_CANNOT_BE_TRIED = re.compile(
    r"(?<![\w./-])(?:docker(?:-compose)?|podman|sudo|--watch)(?![\w./=-])"
)
"""Programs that act outside the sandbox if they are given a way, and an option that never ends."""
_STRICTER_OPTION = re.compile(r" -race\b|fail-under")
"""With one of these, the same tests can find a fault that they otherwise miss."""
_INSPECTS_CHECKOUT = re.compile(r"\bgit (?:diff|status)\b")


class CiCommand(Struct, frozen=True, kw_only=True):
    """A command to try."""

    text: str
    programs: tuple[str, ...]
    """The programs that it starts, by name and at each path where a project may install them."""
    is_linter: bool
    """Whether all of them are known linters, whose outcome depends only on the code."""


class PlannedStep(Struct, frozen=True, kw_only=True):
    """A step of CI that may check a change. It has run if all its `commands` have."""

    keys: tuple[str, ...]
    commands: tuple[CiCommand, ...] = ()
    """What it runs besides the detected tests."""
    obstacle: str = ""
    """Why it cannot be tried."""
    needs_sandbox: bool = False
    """Whether its `commands` start a program that waggle does not know."""
    linters: tuple[CiCommand, ...] = ()
    """The linters inside it, which are worth running even if the step itself cannot."""
    absent_linters: tuple[str, ...] = ()
    """The programs of the linters inside it that are not installed."""


def plan_ci_steps(
    project: Project, settings: CheckSettings, *, is_confined: bool
) -> list[PlannedStep]:
    """Return the steps that may check a change, except those in which `settings` skip all.

    Unless a sandbox is enforced (`is_confined`), only known test runners and linters are tried.
    """
    planner = _Planner(project, settings, is_confined=is_confined)
    jobs = list(read_jobs(project))
    if not jobs:  # the usual scripts stand in for CI, each under the key of its command
        scripts = tasks.list_check_scripts(project)
        jobs = [CiJob(file=script, steps=(CiStep(script=script),)) for script in scripts]
    planned: list[PlannedStep] = []
    for job in jobs:
        earlier: list[PlannedStep] = []
        for check in classify_steps([job], settings):
            if check.state == "run":
                earlier.append(PlannedStep(keys=check.keys))
            elif check.state == "not run" and not planner.only_ships(check):
                earlier.append(planner.plan_step(check, earlier))
            elif check.state == "skipped" and (linters := tuple(planner.list_linters(check.step))):
                # To skip tox is to accept that it cannot run, and not to give up its linters.
                earlier.append(
                    PlannedStep(keys=check.keys, obstacle="it is skipped", linters=linters)
                )
        planned += earlier
    return planned


class _Planner:
    def __init__(self, project: Project, settings: CheckSettings, *, is_confined: bool) -> None:
        self._project = project
        self._settings = settings
        self._is_confined = is_confined

    def _trace(self, step: CiStep) -> tuple[set[str], list[str]]:
        """Return the tools that `step` starts in the end, and every command on the way to them."""
        tracer = CheckTracer(self._project)
        invocations = tracer.trace_script(step.script, step.directory)
        return {item.tool for item in invocations}, [item.command for item in tracer.visited]

    def _find_shipping_command(self, step: CiStep) -> str:
        commands = (text for text in self._trace(step)[1] if not text.startswith("echo "))
        return next(filter(_SHIPS.search, (*commands, step.name)), "")

    def only_ships(self, check: ProjectCheck) -> bool:
        """Return whether `check` is a deployment or a bot, and nothing suggests that it checks."""
        step = check.step
        if not checks.KNOWN_CHECKS.keys().isdisjoint(self._trace(step)[0]):
            return False
        is_named_like_check = CHECK_NAME.search(f"{step.name} {step.script}")
        ships = bool(self._find_shipping_command(step))
        return check.is_automation or (ships and not is_named_like_check)

    def plan_step(self, check: ProjectCheck, earlier: Sequence[PlannedStep]) -> PlannedStep:
        """Return what to try for `check`, which follows the `earlier` steps of its job."""
        step, obstacle = check.step, check.reason
        if converted := _convert_action(step):
            step, obstacle = converted, step_matching.explain_unread(converted)
        obstacle = obstacle or self._find_obstacle(step)
        parts = [] if obstacle else self._list_new_parts(step)
        for part in parts:
            obstacle = obstacle or proposal.find_missing_program(self._project, part)
        commands = tuple(map(self._build_command, parts))
        if not obstacle and self._only_inspects_checkout(step):
            commands, obstacle = _join_with_earlier_steps(commands, earlier)
        return PlannedStep(
            keys=check.keys,
            commands=() if obstacle else commands,
            obstacle=obstacle,
            needs_sandbox=not obstacle and bool(proposal.find_unknown_command(self._project, step)),
            linters=tuple(self.list_linters(step)),
            absent_linters=self._list_absent_linters(step),
        )

    def _find_obstacle(self, step: CiStep) -> str:
        tools, commands = self._trace(step)
        if step.condition == ci_conditions.OPTIONAL and _are_linters(tools):
            step = structs.replace(step, condition="")  # many projects lint in one job of a matrix
        if obstacle := proposal.find_obstacle(self._project, step, self._settings, may_guess=True):
            return obstacle
        unknown = proposal.find_unknown_command(self._project, step)
        if not unknown:
            return ""
        if shipping := self._find_shipping_command(step):
            return (
                f"waggle never runs `{sanitize_line(shipping, 40)}`, because its words suggest "
                "that it publishes something"
            )
        if match := _CANNOT_BE_TRIED.search("\n".join(commands)):
            return f"this step uses {match[0]}"
        if not self._is_confined:
            return f"{unknown}, and no sandbox is enforced"
        return ""

    def _list_new_parts(self, step: CiStep) -> list[CiStep]:
        """Return the parts of `step` that do not repeat a detected command."""
        running = self._settings.collect_executions()
        return [
            proposal.localize_step(self._project, part)
            for part in step_matching.split_step(step)
            if not (step_matching.is_run(part, running) or self._repeats_suite(part))
        ]

    def _repeats_suite(self, step: CiStep) -> bool:
        tracer = CheckTracer(self._project)
        command = step_matching.format_step(step)
        if _STRICTER_OPTION.search(" ".join(self._trace(step)[1])):
            return False
        return any(
            includes_suite(tracer, test, command) and have_same_variables(test, command)
            for test in self._settings.tests
        )

    def _only_inspects_checkout(self, step: CiStep) -> bool:
        """Return whether `step` asks git what the steps before it have rewritten."""
        first_line = step.script.strip().partition("\n")[0]
        return bool(_INSPECTS_CHECKOUT.search(re.split(r"&&|;", first_line)[0]))

    def list_linters(self, step: CiStep) -> Iterator[CiCommand]:
        """Yield the installed linters that `step` runs through tox or pre-commit."""
        for linter in self._list_wrapped_linters(step):
            if not proposal.find_missing_program(self._project, linter):
                yield self._build_command(linter)

    def _list_absent_linters(self, step: CiStep) -> tuple[str, ...]:
        programs = (
            linter.script.split()[0]
            for linter in self._list_wrapped_linters(step)
            if proposal.find_missing_program(self._project, linter)
        )
        return tuple(dict.fromkeys(programs))

    def _list_wrapped_linters(self, step: CiStep) -> Iterator[CiStep]:
        step = _convert_action(step) or step
        if step.condition not in {"", ci_conditions.OPTIONAL} or "$" in step.directory:
            return
        package = self._project.enter(step.directory)
        for script in list_wrapped_linters(package, "\n".join(self._trace(step)[1])):
            linter = CiStep(script=script, directory=step.directory)
            if not proposal.find_unknown_command(self._project, linter):
                yield proposal.localize_step(self._project, linter)

    def _build_command(self, step: CiStep) -> CiCommand:
        tracer = CheckTracer(self._project)
        invocations = tracer.trace_script(step.script, step.directory)
        programs = set()
        for item in tracer.visited:
            name = checks.strip_launcher(item.command).partition(" ")[0]
            programs.add(name)
            for directory in ("node_modules/.bin", ".venv/bin", "venv/bin"):
                programs.add(posixpath.join(item.directory, directory, name))
        return CiCommand(
            text=adapt_to_setup(self._settings.setup, step_matching.format_step(step)),
            programs=tuple(sorted(programs)),
            is_linter=_are_linters({item.tool for item in invocations}),
        )


def _convert_action(step: CiStep) -> CiStep | None:
    """Return the step that runs the linter of the action `step`, if there is one."""
    script = find_action_command(step.action, step.inputs)
    if not script:
        return None
    directory = step.inputs.get("working-directory", "")
    return structs.replace(step, script=script, directory=directory, action="", unread="")


def _are_linters(tools: set[str]) -> bool:
    return bool(tools) and tools <= checks.LINTERS.keys()


def _join_with_earlier_steps(
    commands: Sequence[CiCommand], earlier: Sequence[PlannedStep]
) -> tuple[tuple[CiCommand, ...], str]:
    """Return one command for `earlier` and `commands`, or why there is none.

    The checkout is reset after each command, so `git diff` alone would always pass.
    """
    before = [command for step in earlier for command in step.commands]
    text = " && ".join(f"({command.text})" for command in (*before, *commands))
    is_too_long = len(text) > proposal.COMMAND_CHARS_MAX
    if not before or is_too_long or any(step.obstacle for step in earlier):
        return (), "this step checks what earlier steps have changed, which waggle does not run"
    programs = {program for command in before for program in command.programs}
    return (CiCommand(text=text, programs=tuple(sorted(programs)), is_linter=False),), ""
