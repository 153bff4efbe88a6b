"""Propose test commands for the checks that are not run.

A step is proposed whole or not at all. `doctor` runs what is proposed, and an unknown program might
deploy, so every command behind a proposal must be a known test runner, linter or text utility.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from msgspec import Struct, structs

from waggle.base.utils.text import sanitize_line
from waggle.testrunner.changes.relative_paths import prepend_cd, strip_leading_cd
from waggle.testrunner.discovery import step_matching
from waggle.testrunner.discovery.check_trace import CheckTracer, mark_as_checks
from waggle.testrunner.discovery.ci_coverage import (
    CheckSettings,
    ProjectCheck,
    classify_steps,
    compute_fingerprint,
)
from waggle.testrunner.discovery.ci_workflows import CiStep, read_jobs
from waggle.testrunner.discovery.detect import PackageTests
from waggle.testrunner.discovery.same_suite import have_same_variables, includes_suite
from waggle.testrunner.ecosystems import CI_PATTERNS
from waggle.testrunner.ecosystems.inspection import checks, tasks
from waggle.testrunner.ecosystems.packages import scripts
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.readers.shell import SimpleCommand, join_path, parse_script

COMMAND_CHARS_MAX = 500
SCRIPTS_MAX = 30
"""Maximum number of package scripts, make targets and script files behind one proposal."""
_GOAL_RUNNERS = "|".join(name for patterns in CI_PATTERNS for name in patterns.goal_runners)
_LAUNCHERS = "|".join(name for patterns in CI_PATTERNS for name in patterns.launchers)
_DOES_MORE = re.compile(
    r"(?i)deploy|publish|(?<!--)release|upload|\bpush|--(?:fix|write|watch)(?!\S)|\$"
    rf"|^(?:{_GOAL_RUNNERS})\b.* (?!-|(?:clean|build|package|verify|\S*(?:test|check))(?!\S))"
)
"""The arguments with which even a known tool may ship, change files or wait."""
_UTILITY = re.compile(
    r"(?:|cd|set|export|echo|printf|exit|true|false|test|'\[+'|grep|tee|cat|wc|diff|git diff)"
    r"(?: |$)"
)
_INTERPRETER = re.compile(rf"^(?:{_LAUNCHERS}) ")


class Proposal(Struct, frozen=True, kw_only=True):
    """The project's checks, and the settings that run as many of them as is safe."""

    checks: list[ProjectCheck]
    """Their states under the current settings. One that is not run and has no reason is added."""
    settings: CheckSettings


def propose_tests(
    project: Project, packages: Sequence[PackageTests], settings: CheckSettings, commands_max: int
) -> Proposal:
    """Return the steps of CI and the untested `packages`, and `settings` extended to run them."""
    found = [(check, "") for check in classify_steps(read_jobs(project), settings)]
    if not found:
        for script in tasks.list_check_scripts(project):  # they stand in for CI
            declared = PackageTests(directory="", command=script, reason="", is_run=False)
            packages = [*packages, declared]
    tracer = CheckTracer(project)
    guesses = settings.tests if settings.are_tests_detected else ()
    is_guess_in_ci = any(check.state == "run" for check, _ in found)
    results = []
    for check, install in (*_list_untested_packages(project, packages, settings), *found):
        step = check.step
        if (
            check.state != "not run"
            or check.reason
            or step_matching.is_run(step, settings.collect_executions())
        ):
            results.append(check)
            continue
        local = localize_step(project, step)
        command = step_matching.format_step(local)
        reason = find_obstacle(project, step, settings) or find_missing_program(project, local)
        # CI's own command takes the place of a guess. With other variables it may be another
        # suite, so a guess that CI runs too has to stay.
        superseded = [
            guess
            for guess in guesses
            if includes_suite(tracer, command, guess)
            and (not is_guess_in_ci or have_same_variables(command, guess))
        ]
        kept = [test for test in settings.tests if test not in superseded]
        reason = reason or _find_same_suite(tracer, command, kept)
        extended = structs.replace(settings, tests=(*kept, command))
        if len(extended.tests) > commands_max:
            reason = (
                reason
                or f"waggle allows at most {commands_max} test commands, and has that many already"
            )
        if not reason:
            settings = structs.replace(extended, setup=_extend_setup(settings.setup, install))
        results.append(structs.replace(check, reason=reason))
    return Proposal(checks=results, settings=settings)


def _find_same_suite(tracer: CheckTracer, command: str, tests: Sequence[str]) -> str:
    """Return which of `tests` makes `command` redundant, as a reason; or else ""."""
    for test in tests:
        if includes_suite(tracer, test, command) and have_same_variables(test, command):
            return (
                f"`{sanitize_line(test, 60)}` already runs the same tests with other options; in "
                ".waggle.toml, use this step's command instead of it, or add the step to that "
                "command's `replaces`"
            )
    return ""


def _extend_setup(setup: str | None, install: str) -> str | None:
    if setup and install:
        return f"({setup}) && ({install})"
    return install or setup


def _list_untested_packages(
    project: Project, packages: Sequence[PackageTests], settings: CheckSettings
) -> Iterator[tuple[ProjectCheck, str]]:
    """Yield the tests of each package that no command reaches, and what installs the package.

    Tests that a command does reach are yielded as run if the settings use their key.
    """
    tracer = CheckTracer(project)
    running = [item for command in settings.commands for item in tracer.trace_script(command)]
    for package in packages:
        is_replaced = settings.tests and package.is_run and not package.directory
        if is_replaced:
            continue
        script = strip_leading_cd(package.directory, package.command)
        check = ProjectCheck(
            keys=_list_package_keys(package, packages),
            step=CiStep(script=script, directory=package.directory, variables=dict(settings.env)),
            fingerprint=compute_fingerprint(CiStep(script=script, directory=package.directory)),
            reason=package.obstacle,
        )
        needed = mark_as_checks(tracer.trace_script(package.command))
        if not tracer.is_covered(needed, running):
            install = package.install and prepend_cd(package.directory, package.install)
            yield check.apply_declarations(settings), install
        elif check.apply_declarations(settings) != check:
            # Otherwise the key would be reported as unknown, although waggle has printed it.
            yield structs.replace(check, state="run", reason=""), ""


def _list_package_keys(package: PackageTests, packages: Sequence[PackageTests]) -> tuple[str, ...]:
    """Return the key of the directory of `package`, and its own if it shares that directory."""
    if not package.directory:
        return (strip_leading_cd("", package.command),)
    key = f"{sanitize_line(package.directory)}/"
    if sum(other.directory == package.directory for other in packages) == 1:
        return (key,)
    return key, f"{key}{package.ecosystem}"


def localize_step(project: Project, step: CiStep) -> CiStep:
    """Return `step` with this machine's spelling of its program, if that still covers it."""
    script = checks.localize_command(project.enter(step.directory[:COMMAND_CHARS_MAX]), step.script)
    local = structs.replace(step, script=script)
    running = set(step_matching.list_executions(step_matching.format_step(local), {}))
    return local if step_matching.is_run(step, running) else step


def find_obstacle(
    project: Project, step: CiStep, settings: CheckSettings, *, may_guess: bool = False
) -> str:
    """Return why `step` would not be safe, or not the same, as a test command; or else "".

    With `may_guess`, the caller decides about the commands that waggle does not know.
    """
    command = step_matching.format_step(step)
    if (
        len(command) > COMMAND_CHARS_MAX
        or not re.sub(r"[\n\t]", "", command + step.script).isprintable()
    ):
        return "this step's command is too long for a test command, or has unprintable characters"
    if step.condition:
        return step.condition
    if not may_guess and (reason := find_unknown_command(project, step)):
        return reason
    if not step_matching.is_run(step, set(step_matching.list_executions(command, settings.env))):
        own = step.variables.keys() | step_matching.list_assigned_names(step.script)
        extra = ", ".join(sorted(settings.env.keys() - own))
        if not extra:
            return (
                "this step's script sets variables that [env] in .waggle.toml also sets, so "
                "waggle cannot tell whether the step would run as it does in CI"
            )
        return (
            f"[env] in .waggle.toml sets {extra}, but this CI step does not, so it could behave "
            "differently here; to run it without a variable, write `env -u NAME COMMAND`"
        )
    return ""


def find_unknown_command(project: Project, step: CiStep) -> str:
    """Return why `step` is not known to only check, or "" if it is."""
    pending = [parse_script(step.script, join_path("", step.directory))]
    has_check = False
    for script in pending:  # the list grows during the loop
        if not script.is_complete or len(pending) > SCRIPTS_MAX:
            return (
                "waggle cannot read all of this step's script, so it cannot tell whether the step "
                "is safe to run"
            )
        for command in script.commands:
            directory = command.directory
            text = step_matching.normalize_command(command)
            if directory.startswith(("/", "..")) or not project.has_directory(directory):
                return "this step's directory is not in the repository"
            if _UTILITY.match(text):
                continue
            is_plain = not _DOES_MORE.search(text)
            if is_plain and (inner := _read_called_script(project, command)):
                pending.append(parse_script(inner, directory))
            elif is_plain and _is_known_check(text):
                has_check = True
            else:
                return (
                    f"waggle cannot tell whether `{sanitize_line(command.text, 40)}` only checks "
                    "the code or also changes something"
                )
    return "" if has_check else "this step runs no test runner or linter that waggle knows"


def _read_called_script(project: Project, command: SimpleCommand) -> str | None:
    """Return the shell script, package script or make recipes that `command` runs, if certain."""
    match command.argv:
        case ("sh" | "bash", path) | (path,) if path.endswith(".sh"):
            return project.read_text(join_path(command.directory, path))
    return scripts.expand_task_runner_command(
        command.argv, command.directory, project.files, project.read_text
    )


def _is_known_check(text: str) -> bool:
    """Return whether the program of the command `text`, and not an argument, is a known tool."""
    text = _INTERPRETER.sub("", text)
    arguments = text.partition(" ")[2]
    return checks.identify_tool(text)[0] not in ("", checks.identify_tool(arguments)[0])


def find_missing_program(project: Project, step: CiStep) -> str:
    """Return which program of `step` is not installed, as a reason; or else ""."""
    for command in parse_script(step.script).commands:
        if not _UTILITY.match(step_matching.normalize_command(command)):
            program = command.argv[0]
            if "/" not in program and not project.is_program_installed(program):
                return f"{program} is not installed"
    return ""
