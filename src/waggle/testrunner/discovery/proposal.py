"""Compare the test commands with the project's own checks, and propose the missing ones.

CI decides which checks a project has. Without any there, its package scripts and task runners do.
Nothing is run: a command that only looks like a check might deploy.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection, Iterator, Sequence
from itertools import islice

from msgspec import Struct, structs

from waggle.testrunner.changes.relative_paths import prepend_cd
from waggle.testrunner.discovery import ci_workflows
from waggle.testrunner.discovery.check_trace import (
    CHECK_NAME,
    STEP_CHARS_MAX,
    STEPS_MAX,
    CheckTracer,
    Invocation,
    Step,
    join_path,
    mark_as_checks,
    may_run_tests,
    split_script,
)
from waggle.testrunner.discovery.ci_workflows import CiJob, CiStep
from waggle.testrunner.discovery.containers import list_job_containers
from waggle.testrunner.discovery.detect import PackageTests
from waggle.testrunner.ecosystems.inspection import checks
from waggle.testrunner.ecosystems.project_files import Project

DIRECTORY_CHARS_MAX = 200
_NEEDS_SERVICES = "CI starts services for it that [services] does not declare"
_SHIPS = re.compile(r"(?i)\b(?:deploy|publish|release|push|upload|ssh|scp|kubectl)\b(?<!--release)")
_NOT_FOR_CHANGES = re.compile(r"(?i)deploy|publish|release|pages|docs?\b|bench|docker|image")
_CHANGES_OR_WAITS = re.compile(r"fix|watch|update|write|debug|\b(?:dev|ui|open|cov\w*)\b")
_ONLY_A_CHECK = re.compile(r"(?i)(?:run )?(?:[\w-]+ )?(?:tests?|lint\w*|(?:type.?)?checks?)")
"""Matches the whole name of a CI step that checks, as opposed to `Upload test results`."""
_HELPER_ACTION = re.compile(r"^\./|setup|install|upload|report|publish|result|summary|commit|pr-")
_CI_VALUE = re.compile(r"\$[\w{]|\{\w+\}")
_CONTROL_FLOW = re.compile(r"(?m)^\s*(?:for|while|case)\b|<<")


class UnrunCheck(Struct, frozen=True, kw_only=True):
    """A check of the project that no test command runs."""

    name: str
    """Its command or action."""
    source: str
    """The file or directory that declares it."""
    obstacle: str = ""
    """Why waggle does not propose it, or "" if it does."""


class Proposal(Struct, frozen=True, kw_only=True):
    """The test commands and the setup that leave out as few checks as possible."""

    tests: tuple[str, ...]
    setup: str | None
    unrun: tuple[UnrunCheck, ...]


class _Check(Struct, frozen=True, kw_only=True):
    step: Step
    source: str
    invocations: list[Invocation]
    variables: str = ""
    obstacle: str = ""
    setup: tuple[Step, ...] = ()
    """The steps that must precede it, even if a test command already runs it."""


def propose_tests(
    project: Project,
    packages: Sequence[PackageTests],
    *,
    tests: Sequence[str],
    setup: str | None,
    slow_tests: Sequence[str] = (),
    services: Collection[str | int] = (),
    commands_max: int,
) -> Proposal:
    """Return `tests` and `setup`, extended by the checks of `project` that they do not run.

    `services` has the kinds, names and ports of the services that the tests get.
    """
    tracer = CheckTracer(project)
    prepared = tracer.trace_script(setup or "")
    running = [item for command in (*tests, *slow_tests) for item in tracer.trace_script(command)]
    proposed, setup_steps = list(tests), list[Step]()
    unrun: dict[UnrunCheck, list[Invocation]] = {}
    declared = list(_list_ci_checks(tracer, services))
    for check in (*_list_package_checks(tracer, packages, has_tests=bool(tests)), *declared):
        obstacle = _find_obstacle(project, check)
        if not check.invocations or not tracer.is_covered(check.invocations, running + prepared):
            if len(proposed) >= commands_max:
                obstacle = obstacle or f"at most {commands_max} test commands are allowed"
            name = prepend_cd(check.step.directory, check.step.command)
            unrun[UnrunCheck(name=name, source=check.source, obstacle=obstacle)] = check.invocations
            if obstacle:
                continue
            proposed.append(_format_command(project, check.step, check.variables))
            running += check.invocations
        elif not (build := _find_unrun_build(tracer, check, running + prepared)):
            continue
        else:
            name = prepend_cd(build.directory, build.command)
            unrun[UnrunCheck(name=name, source=check.source)] = []
        setup_steps += check.setup
        prepared += [item for step in check.setup for item in tracer.trace_step(step)]
    named = {
        (check.name, check.obstacle): check
        for check, needed in unrun.items()
        if not (check.obstacle and needed and tracer.is_covered(needed, running))
    }
    return Proposal(
        tests=tuple(proposed),
        setup=_extend_setup(project, setup, setup_steps),
        unrun=tuple(named.values()),
    )


def _find_unrun_build(tracer: CheckTracer, check: _Check, running: list[Invocation]) -> Step | None:
    builds = (step for step in check.setup if checks.BUILD.match(step.command))
    unrun = (step for step in builds if not tracer.is_covered(_trace_build(tracer, step), running))
    return next(unrun, None)


def _format_command(project: Project, step: Step, variables: str = "") -> str:
    local = checks.localize_command(project.enter(step.directory), step.command)
    return prepend_cd(step.directory, f"{variables}{local}")


def _extend_setup(project: Project, setup: str | None, steps: list[Step]) -> str | None:
    existing = set(split_script(setup or ""))
    commands = [
        _format_command(project, step) for step in dict.fromkeys(steps) if step not in existing
    ]
    parts = [*filter(None, [setup]), *commands]
    is_chain = len(parts) > 1  # then a `cd` must not affect the next part
    return (
        " && ".join(f"({part})" if is_chain and "cd " in part else part for part in parts) or None
    )


def _find_obstacle(project: Project, check: _Check) -> str:
    """Return why `check` would not work, or not be safe, as a test command. Return "" if it is."""
    step, package = check.step, project.enter(check.step.directory)
    lines = "\n".join([step.command, *(item.step.command for item in check.invocations)])
    command = _format_command(project, step, check.variables)
    local = checks.localize_command(package, step.command)
    program = re.sub(r"^(?:\w+=\S* +)*", "", local).partition(" ")[0]
    is_outside = step.directory.startswith(("/", "..")) or not package.find_existing(".")
    is_installed = "/" in program or package.is_program_installed(program)
    obstacles = (
        (check.obstacle, check.obstacle),
        (_SHIPS.search(lines), "it may also deploy or publish"),
        (checks.NEEDS_CONTAINER.search(lines), "it needs a container"),
        (_CI_VALUE.search(step.command + step.directory), "it uses a value that only CI knows"),
        (checks.NEEDS_DOWNLOAD.search(local), "it downloads its tools"),
        (len(command) >= STEP_CHARS_MAX or not command.isprintable(), "it is not one short line"),
        (is_outside, "its directory is not in the repository"),
        (not is_installed, f"{program} is not installed"),
    )
    return next((reason for applies, reason in obstacles if applies), "")


def _list_package_checks(
    tracer: CheckTracer, packages: Sequence[PackageTests], *, has_tests: bool
) -> Iterator[_Check]:
    """Yield the tests of each package, except those in the root that the user has replaced."""
    for package in packages:
        if package.directory or not package.is_run or not has_tests:
            command = package.command.removeprefix(f"cd {shlex.quote(package.directory)} && ")
            yield _Check(
                step=Step(package.directory, command),
                source="dependencies not installed" if package.install else "detected",
                invocations=mark_as_checks(tracer.trace_script(package.command)),
                obstacle=package.obstacle,
                setup=(Step(package.directory, package.install),) if package.install else (),
            )


def _list_ci_checks(tracer: CheckTracer, services: Collection[str | int]) -> Iterator[_Check]:
    """Yield the checks of every job. A build is the setup of later tests, or else a check."""
    for job in islice(ci_workflows.read_jobs(tracer.project), STEPS_MAX):
        if job.is_unreadable:
            obstacle = "it is too large, or not valid YAML"
            yield _Check(step=Step("", job.file), source="CI", invocations=[], obstacle=obstacle)
        installs: list[Step] = []
        builds: list[_Check] = []
        has_tests = False
        lacks_service = not all(item.is_replaced(services) for item in list_job_containers(job))
        for check in (item for step in job.steps for item in _list_step_checks(tracer, job, step)):
            if checks.INSTALL.match(check.step.command):
                installs += [] if _find_obstacle(tracer.project, check) else [check.step]
            elif checks.BUILD.match(check.step.command) and not CHECK_NAME.search(
                check.step.command
            ):
                builds.append(check)
            else:
                usable = [
                    build.step for build in builds if not _find_obstacle(tracer.project, build)
                ]
                if not any(map(may_run_tests, check.invocations)):
                    yield check
                    continue
                has_tests = True
                yield structs.replace(
                    check,
                    setup=(*installs, *usable) if usable else (),
                    obstacle=_NEEDS_SERVICES if lacks_service else check.obstacle,
                )
        if has_tests or not _NOT_FOR_CHANGES.search(f"{job.file} {job.name}"):
            yield from builds


def _trace_build(tracer: CheckTracer, step: Step) -> list[Invocation]:
    return [structs.replace(item, is_check=True) for item in tracer.trace_step(step)]


def _list_step_checks(tracer: CheckTracer, job: CiJob, ci_step: CiStep) -> Iterator[_Check]:
    """Yield the commands of a step that install, build or check."""
    directory = re.sub(r"^\$\{\{ *github.workspace *\}\}/?", "", ci_step.directory)
    directory = join_path("", directory[:DIRECTORY_CHARS_MAX])
    known = (item for end, item in checks.ACTION_COMMANDS.items() if ci_step.action.endswith(end))
    script = ci_step.script or next(known, "")
    action = ci_step.action.partition("/")[2]
    if not script and CHECK_NAME.search(action) and not _HELPER_ACTION.search(ci_step.action):
        step = Step("", ci_step.action)
        needed = mark_as_checks(
            tracer.trace_step(Step(directory, re.sub(r"\W|action", " ", action)))
        )
        yield _Check(step=step, source=job.file, invocations=needed, obstacle="it is a CI action")
    steps = list(split_script(script, directory))
    is_unknown_check = _ONLY_A_CHECK.fullmatch(ci_step.name) and not any(
        item.is_check for step in steps for item in tracer.trace_step(step)
    )
    for step in steps:
        invocations = tracer.trace_step(step)
        if is_unknown_check or checks.BUILD.match(step.command):
            invocations = _trace_build(tracer, step)
        if any(item.is_check for item in invocations) or checks.INSTALL.match(step.command):
            yield _Check(
                step=step,
                source=job.file,
                invocations=invocations,
                variables=ci_step.variables,
                obstacle="it is part of a longer script" if _CONTROL_FLOW.search(script) else "",
            )
