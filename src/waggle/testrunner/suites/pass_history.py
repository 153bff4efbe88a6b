"""Remember on this device which tests have passed on the target, and with which settings.

Only baselines are recorded, because a candidate can make its runner report anything.
"""

from __future__ import annotations

from hashlib import blake2b

from msgspec import Struct

from waggle.base.utils import local_files
from waggle.isolation.worktree import commits
from waggle.testrunner.suites.excuses import find_failures_without_evidence
from waggle.testrunner.suites.suite_run import SuiteRun, format_command_as_test_name
from waggle.testrunner.suites.suite_runner import SuiteRunner


class _CommandHistory(Struct, frozen=True, kw_only=True):
    """What the baselines of one test command have shown."""

    passed: dict[str, frozenset[str]] = {}
    """The tests that last passed on each tree."""
    has_machine_sign: bool = False
    """Whether something in the latest baseline pointed to the machine."""


def record_baseline(
    suite_runner: SuiteRunner, commit: str, command: str, run: SuiteRun, *, has_machine_sign: bool
) -> None:
    """Add the result of `command` in `run`, the baseline of `commit`, to the history."""
    passing = run.select_command(command).passing
    if not run.commands[command].exit:
        passing |= {format_command_as_test_name(command)}
    earlier = _load_history(suite_runner, command).passed
    passed = {tree: names - passing for tree, names in earlier.items() if names - passing}
    if passing:
        tree = commits.get_tree_id(suite_runner.space.repository, commit)
        passed[tree] = passing.union(passed.get(tree, ()))
    history = _CommandHistory(passed=passed, has_machine_sign=has_machine_sign)
    digest = _hash_settings(suite_runner, command)
    local_files.PASS_HISTORY.save(suite_runner.space.store_dir, history, digest)


def has_ever_passed(suite_runner: SuiteRunner, command: str) -> bool:
    """Return whether `command`, or one of its tests, has passed here with these settings."""
    return bool(_load_history(suite_runner, command).passed)


def find_unexcused_failures(suite_runner: SuiteRunner, commit: str, run: SuiteRun) -> set[str]:
    """Return the named failures of `run` that neither `known_failures` nor evidence excuses.

    `commit` is the target. If a test passed on its very tree, only the machine has changed since.
    """
    if not run.failing_cases:
        return set()
    sandbox = suite_runner.environments.base_env.sandbox
    access = sandbox.policy
    current = commits.get_tree_id(suite_runner.space.repository, commit)
    failures: set[str] = set()
    for command in run.commands:
        history = _load_history(suite_runner, command)
        earlier = [names for tree, names in history.passed.items() if tree != current]
        failures |= find_failures_without_evidence(
            run.select_command(command),
            frozenset().union(*earlier),
            may_affect_single_tests=bool(
                access.services or access.ports or sandbox.list_withheld_secrets()
            ),
            has_machine_sign=history.has_machine_sign,
        )
    return {name for name in failures if not suite_runner.settings.excuses.is_listed(name)}


def _load_history(suite_runner: SuiteRunner, command: str) -> _CommandHistory:
    digest = _hash_settings(suite_runner, command)
    history = local_files.PASS_HISTORY.load(suite_runner.space.store_dir, _CommandHistory, digest)
    return history or _CommandHistory()


def _hash_settings(suite_runner: SuiteRunner, command: str) -> str:
    sandbox = suite_runner.environments.base_env.sandbox
    access = sandbox.policy
    services = access.services and (access.services.declared, access.services.files)
    grants = (access.ports, access.variables, access.readable, access.env_key)
    setup = suite_runner.environments.setup_command
    # A pass with a real secret says nothing about a failure with its placeholder.
    settings = (command, setup, sandbox.name, services, grants, *sandbox.list_withheld_secrets())
    return blake2b(repr(settings).encode(), digest_size=16).hexdigest()
