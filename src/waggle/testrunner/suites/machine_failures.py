"""Find the failures of the target that this machine causes, which must never be excused.

A test that fails for lack of a database fails with every candidate too, so excusing it would let a
change that breaks it through. An assertion failure, or a missing file or module that a task may
create, is a fact about the repository and shows no such sign.
"""

from __future__ import annotations

import asyncio
import os
import re
import tempfile
from collections.abc import Collection

from waggle.base.secretscan.markers import has_placeholder
from waggle.base.utils.process import read_last_lines
from waggle.base.utils.text import format_count, sanitize_line
from waggle.isolation.sandbox import ports, withheld
from waggle.isolation.sandbox.access_advice import Grant, advise_access
from waggle.isolation.sandbox.host_tools import TEMPORARY_DIRS, is_within
from waggle.isolation.worktree import commits
from waggle.testrunner.ecosystems.base import Blocker
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.runs import environment_errors
from waggle.testrunner.runs.command_results import OUTPUT_LINES_MAX
from waggle.testrunner.runs.runner import TestEnvironment, TestRun
from waggle.testrunner.suites import interruptions
from waggle.testrunner.suites.command_order import list_rerun_commands
from waggle.testrunner.suites.suite_run import explain_interruption
from waggle.testrunner.suites.suite_runner import SuiteRunner, TestedTree

CONNECT_TIMEOUT_S = 2.0
MISSING_FILES_CHECKED_MAX = 20
PATH_CHARS_MAX = 200


class FailedConnections(Blocker, frozen=True, kw_only=True):
    """Connections that failed while the failing tests ran."""


async def find_machine_failure(
    suite_runner: SuiteRunner,
    commit: str,
    baseline: TestedTree,
    test_run: TestRun,
    names: Collection[str],
) -> Blocker | None:
    """Return a sign that this machine makes `names`, the failures of `test_run`, fail.

    It is not fatal if it may just as well come from a test that passed.
    """
    if test_run.interruption == interruptions.KILLED:  # a full disk is among the signs below
        return Blocker(
            message=explain_interruption(baseline.suite.select_command(test_run.command)),
            next_step=(
                "The system kills programs when it runs out of memory. Free some memory, or let "
                "the tests use less, and then run the command again."
            ),
        )
    env = suite_runner.environments.base_env
    sign = await asyncio.to_thread(_find_sign, env, test_run, names)
    if (sign or test_run.failed_connections) and set(names) < test_run.outcomes.keys():
        # Other tests may log errors and try connections on purpose, so these have to run alone.
        alone = await suite_runner.run_tests_with_modified_files(
            commit,
            "diagnose",
            None,
            sorted(names),
            list_rerun_commands(baseline.test_runs, test_run),
        )
        if alone.suite.failing.issuperset(names):
            test_run = alone.test_runs[-1]
            sign = await asyncio.to_thread(_find_sign, env, test_run, names)
    if sign or not test_run.failed_connections:
        return sign
    results = test_run.results
    ran_alone = results is None or results.tests <= len(names)
    count = format_count(test_run.failed_connections, "connection")
    company = "alone" if ran_alone else "among others, so they may need a service"
    return FailedConnections(
        message=f"{count} failed while the failing tests ran {company}",
        next_step=environment_errors.format_port_hint(),
        is_fatal=ran_alone,
    )


def shows_placeholder(env: TestEnvironment, test_run: TestRun) -> bool:
    """Return whether the failed `test_run` printed a value that the sandbox has made up."""
    if test_run.exited_with_zero or not env.sandbox.list_withheld_secrets():
        return False
    return has_placeholder(read_last_lines(test_run.log, OUTPUT_LINES_MAX))


def describe_skipped_tests(test_run: TestRun) -> str:
    """Return a warning if tests may have skipped themselves because a service is unreachable."""
    skipped = sum(outcome == "skipped" for outcome in test_run.outcomes.values())
    if not skipped or not test_run.failed_connections:
        return ""
    return (
        f"`{test_run.command}` skipped {format_count(skipped, 'test')}, perhaps because a server "
        "that the tests need is not running: "
        f"{format_count(test_run.failed_connections, 'network connection')} failed during the run. "
        f"Skipped tests do not check any change. {environment_errors.format_port_hint()}"
    )


def _find_sign(env: TestEnvironment, test_run: TestRun, names: Collection[str]) -> Blocker | None:
    """Return the sign in the output of `test_run`, or in the failure messages of `names`."""
    results = test_run.results
    messages = {**results.unloaded, **results.messages} if results else {}
    output = read_last_lines(test_run.log, OUTPUT_LINES_MAX)
    text = environment_errors.select_error_lines(
        "\n".join([output, *(messages[name] for name in names if name in messages)])
    )
    suspects = withheld.find_suspects(env.sandbox, test_run.command, text)
    if causes := [suspect for suspect in suspects if suspect.is_cause]:
        message, next_step = withheld.format_withheld(env.sandbox, causes)
        return Blocker(message=message, next_step=next_step)
    project = Project(env.repository.work_tree or "", env.environ)
    return (
        _find_closed_port(env)
        or environment_errors.find_machine_cause(test_run.command, text, project)
        or _find_missing_file(env, project.root, text)
    )


def _find_closed_port(env: TestEnvironment) -> Blocker | None:
    """Check the user's service ports, since the sandbox accepts connections to them regardless."""
    for port in env.sandbox.policy.ports:
        try:
            ports.connect_to_local_port(port, CONNECT_TIMEOUT_S).close()
        except OSError:
            return Blocker(
                message=f"nothing is listening on port {port}",
                next_step="Start the server that the tests expect on that port.",
            )
    return None


def _find_missing_file(env: TestEnvironment, root: str, text: str) -> Blocker | None:
    """Return a blocker for a missing file that no commit can add."""
    text = re.sub(rf"{re.escape(env.sandbox.runs_dir)}/\S*?/tree/", "", text)
    scratch_dirs = (*TEMPORARY_DIRS, tempfile.gettempdir(), env.sandbox.runs_dir)
    for name in environment_errors.list_missing_files(text)[:MISSING_FILES_CHECKED_MAX]:
        path = os.path.normpath(os.path.join(root, name.replace("\0", "")))
        shown = sanitize_line(name, PATH_CHARS_MAX)
        if is_within(path, [root]):
            # A file that the user has may only be uncommitted, or new on another branch.
            if not os.path.lexists(path) and commits.is_tracked_or_ignored(env.repository, path):
                return Blocker(
                    message=f"the tests need {shown}, which git ignores and your checkout lacks",
                    next_step="Create it in your checkout, or let --setup CMD create it.",
                )
        elif is_within(path, [env.home]) or not is_within(path, scratch_dirs):
            lead = "Provide it, and share it with the sandbox:"
            return Blocker(
                message=f"the tests need {shown}, which is outside the project and missing",
                next_step=advise_access(lead, Grant("read", path), environ=env.environ),
            )
    return None
