"""Detect a project's test commands, and tell the user what was found and what is left out."""

from __future__ import annotations

import json
import os
from collections.abc import Collection, Iterator, Sequence
from itertools import groupby

from msgspec import structs

from waggle.base.errors import WaggleError
from waggle.base.shared_types import ProposedTests
from waggle.base.utils.text import format_count, format_truncated_list, sanitize_line
from waggle.core.events import Event
from waggle.isolation.worktree import commits
from waggle.testrunner.changes.relative_paths import strip_leading_cd
from waggle.testrunner.discovery.ci_coverage import CheckSettings, ProjectCheck
from waggle.testrunner.discovery.ci_plan import plan_ci_steps
from waggle.testrunner.discovery.detect import (
    PackageTests,
    find_package_tests,
    suggest_build_options,
)
from waggle.testrunner.discovery.proposal import Proposal, propose_tests
from waggle.testrunner.discovery.step_matching import list_relevant_variables, summarize_step
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.runs.settings import Excuses
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.hook_commands import propose_skip_hooks
from waggle.workqueue.settings.policy_sources import read_checkout_policy, read_committed_policy

LISTED_MAX = 6
"""Maximum number of checks that one warning names."""
DETAILED_MAX = 25
"""With more steps that are not run, `init` has one line for each job."""


def detect_test_commands(
    checkout: Checkout, near: str = "", setup: str | None = None
) -> tuple[str, ...]:
    """Detect the project's test commands, report them and return them.

    Tests in the directory `near` are preferred. `setup` is the command that prepares them.
    """
    root = checkout.repository.work_tree
    packages = [package for package in find_packages(checkout, near, setup) if package.is_run]
    if root is None or not packages:
        message = (
            "waggle found no tests in this project to run on the agents' changes. To have the "
            "changes tested, give a test command to `waggle race` or `waggle work` with --test."
        )
        checkout.warn(message)
        return ()
    for package in packages:
        announce_test_command(checkout, package.command, package.reason)
        project = Project(root, checkout.environ).enter(package.directory)
        command = strip_leading_cd(package.directory, package.command)
        if build := suggest_build_options(project, command):
            checkout.warn(
                "The tests use the compiled code that you have already built, so they will not "
                "notice an agent's changes to its source. To rebuild it for each change, give "
                "these options to `waggle race` or `waggle work`: "
                f"{build}"
            )
    return tuple(checkout.make_command_portable(package.command) for package in packages)


def announce_test_command(checkout: Checkout, command: str, reason: str) -> None:
    """Tell the user that `command` tests the project, and the `reason` for choosing it."""
    checkout.on_event(Event(event="tests", task="", message=reason, command=command))


def find_packages(checkout: Checkout, near: str, setup: str | None) -> list[PackageTests]:
    """Return the tests of the committed packages in the project around the directory `near`."""
    root = checkout.repository.work_tree
    if root is None:
        return []
    try:
        files = commits.list_file_changes(checkout.repository, None, "HEAD")
    except WaggleError:  # there is no commit yet
        files = []
    tracked = [file.path for file in files]
    return find_package_tests(Project(root, checkout.environ), near, setup, tracked)


def list_service_keys(settings: policy.WorkPolicy) -> set[str | int]:
    """Return each service's port, its kind or else its name, and `$NAME` for its variables."""
    keys: set[str | int] = set()
    for name, service in settings.services.items():
        keys |= {service.kind or name, service.usual_port, *(f"${key}" for key in service.env)}
    return keys


def build_proposal(
    checkout: Checkout, settings: policy.WorkPolicy, services: Collection[str | int] = ()
) -> Proposal:
    """Return the state of each check under `settings`, or under the detected tests if it has none.

    `services` are the `list_service_keys` of services that are about to be declared.
    """
    packages, current = _build_check_settings(checkout, settings, services)
    return propose_tests(_open_project(checkout), packages, current, policy.COMMANDS_MAX)


def _open_project(checkout: Checkout) -> Project:
    return Project(checkout.repository.work_tree or os.devnull, checkout.environ)


def _build_check_settings(
    checkout: Checkout, settings: policy.WorkPolicy, services: Collection[str | int]
) -> tuple[list[PackageTests], CheckSettings]:
    """Return the project's packages, and what `settings` or else the detected tests run."""
    packages = find_packages(checkout, "", settings.setup)
    tests = settings.tests or [package.command for package in packages if package.is_run]
    inits = [item.init for item in settings.services.values() if item.init and item.init_for_tests]
    current = CheckSettings(
        tests=tuple(command for command in tests if command not in settings.slow_tests),
        are_tests_detected=not settings.tests,
        setup=settings.setup,
        other_commands=(*settings.slow_tests, *inits),
        env=settings.env,
        skipped=settings.skipped,
        replaced=_list_replacements(checkout, settings),
        services={*services, *list_service_keys(settings)},
    )
    return packages, current


def _list_replacements(checkout: Checkout, settings: policy.WorkPolicy) -> dict[str, str]:
    """Return the command for each entry of `replaces`, if it runs and has to pass."""
    running = {*settings.tests, *settings.slow_tests}
    excuses = Excuses(known_failures=settings.known_failures)
    replacements: dict[str, str] = {}
    for command, entries in settings.replaced_steps.items():
        is_running = command in running or checkout.make_command_portable(command) in running
        if is_running and not excuses.is_listed(f"`{command}`"):
            replacements |= dict.fromkeys(entries, command)
    return replacements


def propose_test_settings(
    checkout: Checkout, services: Collection[str | int] = ()
) -> ProposedTests | None:
    """Return the settings that add the project's other checks, or None in a bare repository."""
    if checkout.repository.work_tree is None:
        return None
    configured = read_checkout_policy(checkout)
    proposal = build_proposal(checkout, configured, services)
    unrun = [check for check in proposal.checks if check.state == "not run"]
    added = tuple(describe_check(check) for check in unrun if not check.reason)
    tried_steps: tuple[str, ...] = ()
    if added and not configured.tests:
        current = _build_check_settings(checkout, configured, services)[1]
        tried_steps = _list_steps_lost_by(proposal, current, checkout)
    toml = ""
    if added and not tried_steps:
        entries = (_format_test(command, configured) for command in proposal.settings.tests)
        toml += f"tests = [{', '.join(entries)}]\n"
        if proposal.settings.setup != configured.setup:
            toml += f"setup = {_format_toml(proposal.settings.setup)}\n"
    if configured.skip_hooks is None and not tried_steps:
        proposed = structs.replace(configured, tests=proposal.settings.tests)
        if hooks := propose_skip_hooks(checkout.cwd_repository, proposed):
            toml += f"skip_hooks = {_format_toml(hooks)}\n"
    return ProposedTests(
        tests=proposal.settings.tests,
        setup=proposal.settings.setup,
        toml=toml,
        added=() if tried_steps else added,
        untranslated=tuple(_describe_checks([check for check in unrun if check.reason])),
        tried_steps=tried_steps,
    )


def _list_steps_lost_by(
    proposal: Proposal, current: CheckSettings, checkout: Checkout
) -> tuple[str, ...]:
    """Return the steps that waggle tries under `current`, but not with the `proposal`'s tests."""
    proposed = {check.keys for check in proposal.checks if not check.reason}
    steps = plan_ci_steps(_open_project(checkout), current, is_confined=True)
    return tuple(
        step.keys[-1]
        for step in steps
        if (step.commands or step.linters) and step.keys not in proposed
    )


def _format_test(command: str, settings: policy.WorkPolicy) -> str:
    fields = {
        "paths": settings.test_paths.get(command),
        "replaces": settings.replaced_steps.get(command),
    }
    extras = [f"{name} = {_format_toml(value)}" for name, value in fields.items() if value]
    if command in settings.non_source_commands:
        extras.append("reads_source = false")
    if extras:
        return f"{{ run = {_format_toml(command)}, {', '.join(extras)} }}"
    return _format_toml(command)


def _format_toml(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)  # JSON's strings and lists are also TOML's


def describe_check(check: ProjectCheck) -> str:
    """Return the key of a check that is not run, what it does, and why it is not proposed."""
    step = check.step
    parts = [f'"{check.keys[-1]}"']
    if (summary := summarize_step(step)) not in check.name:
        parts.append(f"`{sanitize_line(summary, 100)}`")
    if step.script and step.directory:
        parts.append(f"in {sanitize_line(step.directory)}")
    if step.script and (variables := dict(list_relevant_variables(step.variables))):
        parts.append(f"with {format_truncated_list(variables, 3)}")
    if check.reason:
        parts.append(f"({sanitize_line(check.reason, len(check.reason))})")
    return " ".join(parts)


def _describe_checks(checks: Sequence[ProjectCheck]) -> Iterator[str]:
    for job, group in groupby(checks, lambda check: check.job_key):
        steps = list(group)
        if len(checks) > DETAILED_MAX and len(steps) > 1:
            yield f'"{job}": {"; ".join(step.name for step in steps)}'
        else:
            yield from map(describe_check, steps)


def summarize_unrun_checks(steps: Sequence[ProjectCheck]) -> str:
    """Return one line about the `steps` that are not run, which names only the checks."""
    keys = [step.keys[-1] for step in steps if not step.is_automation]
    if not keys:
        count = format_count(len(steps), "step")
        return (
            f"Your CI has {count} that waggle does not run. None looks like a test or another "
            "check."
        )
    listed = format_truncated_list(keys, 3)
    count = format_count(len(keys), "step")
    return (
        f"waggle does not run {count} of this project's checks: {listed}. A change can therefore "
        "pass in waggle and still fail those checks."
    )


def announce_unrun_checks(
    checkout: Checkout,
    commands: Sequence[str],
    setup: str | None,
    settings: policy.WorkPolicy | None = None,
    *,
    has_tried_ci: bool,
) -> None:
    """Print one line if a check is neither skipped nor run by the test `commands` or `setup`.

    If waggle `has_tried_ci`, that has named the steps, and only the tests of packages are left.
    """
    settings = structs.replace(
        settings or read_committed_policy(checkout),
        tests=tuple(commands) or ("",),  # a run without tests does not run the detected ones
        slow_tests=(),
        setup=setup,
    )
    checks = build_proposal(checkout, settings).checks
    if has_tried_ci:
        checks = [check for check in checks if check.is_package]
    if unrun := [check for check in checks if check.state == "not run"]:
        checkout.warn(
            f"{summarize_unrun_checks(unrun)} To see the steps and how to add them, run `waggle "
            "doctor --quick`."
        )
