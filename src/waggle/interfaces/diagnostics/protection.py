"""The report on what protects the user from agents and tests on this machine."""

from __future__ import annotations

from typing import cast

from msgspec import structs

from waggle.base.errors import WaggleError
from waggle.base.shared_types import SandboxChoice
from waggle.base.utils.model import Model
from waggle.core.log.space import Runtime
from waggle.interfaces.diagnostics import client_logins
from waggle.interfaces.diagnostics.findings import (
    Diagnoses,
    Diagnosis,
    make_error,
    make_note,
    make_ok,
    make_warning,
)
from waggle.isolation.sandbox import tool_trials
from waggle.isolation.sandbox.backend import MISSING_TOOL_HINT
from waggle.isolation.sandbox.base import BackendName, Sandbox
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.policy_sources import read_committed_policy
from waggle.workqueue.settings.sandbox_access import SandboxOptions, build_test_environment
from waggle.workqueue.settings.suite_config import TestOptions

_CAPABILITY_TEXTS = {
    "withholds_secrets": (
        "secret variables are withheld from agents and tests",
        "agents and tests get your secret variables",
    ),
    "has_own_home": (
        "each agent and each test run has its own home directory",
        "agents and tests use your home directory",
    ),
    "confines_writes": (
        "agents and tests can write only to their own directories",
        "agents and tests can change everything that you can",
    ),
    "hides_waggle_files": (
        (
            "agents and tests cannot read your working tree, waggle's keys and data, or each "
            "other's files"
        ),
        (
            "agents and tests can read your working tree, waggle's keys and data, and each other's "
            "files"
        ),
    ),
    "hides_files": (
        "agents and tests cannot read your other files",
        "agents and tests can read your other files",
    ),
    "blocks_sockets": (
        "agents and tests cannot connect to Unix sockets that you did not grant",
        "agents and tests may reach Unix sockets that you did not grant",
    ),
    "keeps_repository_path": (
        "agents and tests see the project at its own path",
        "agents and tests see the project at another path",
    ),
    "has_private_network": (
        "each test run has a private network",
        "test runs share this machine's ports",
    ),
    "restricts_network": (
        "a network allow-list can be enforced",
        "a network allow-list cannot be enforced",
    ),
    "ends_processes": (
        "every process that an agent or a test starts ends with it",
        "a process that detaches itself may outlive the agent or test that started it",
    ),
    "runs_unattended": (
        "agents run any command without asking",
        "agents keep their own permission checks",
    ),
}
"""For each capability, what holds with it and what holds without it."""
_COMPARISON_HINT = "docs/reference/sandbox.md compares the sandbox backends."


class Protection(Model, frozen=True, kw_only=True):
    """The sandbox backend that is used here, and what it does."""

    backend: BackendName
    """The kind of sandbox."""
    capabilities: dict[str, bool]
    """Whether the sandbox provides each kind of protection."""
    canary: list[str]
    """What the canary could and could not do. Empty if the backend has nothing to prove."""


def _build_report(sandbox: Sandbox) -> Protection:
    """Return what `sandbox` does."""
    return Protection(
        backend=sandbox.name,
        capabilities=structs.asdict(sandbox.capabilities),
        canary=list(sandbox.canary_observations),
    )


def _check_protection(sandbox: Sandbox) -> Diagnoses:
    """Yield the backend, the canary's outcome and the capabilities."""
    if sandbox.is_disabled:
        message = "agents and tests run without a sandbox because you disabled it"
        yield make_note("sandbox", message, _COMPARISON_HINT)
    else:
        yield make_ok("sandbox", f"agents and tests run in the {sandbox.name} sandbox")
    if sandbox.canary_observations:
        observations = "; ".join(sandbox.canary_observations)
        yield make_ok(
            "sandbox-canary", f"waggle's test of the sandbox passed: a program in it {observations}"
        )
    missing = []
    for name, is_present in structs.asdict(sandbox.capabilities).items():
        with_it, without_it = _CAPABILITY_TEXTS[name]
        if is_present:
            yield make_ok("sandbox-capability", with_it)
        else:
            missing.append(without_it)
    if missing:
        yield make_note("sandbox-capability", "; ".join(missing), _COMPARISON_HINT)


def _check_tools(sandbox: Sandbox) -> Diagnoses:
    """Yield whether each of the common tools that work in the user's shell works in `sandbox`."""
    for trial in tool_trials.try_tools(sandbox):
        if trial.error is None:
            message = f"in the sandbox, {trial.program} can {tool_trials.ABILITIES}"
            yield make_ok("sandbox-tool", message)
        elif trial.fails_outside:
            yield make_note(
                "sandbox-tool",
                f"a short test of {trial.program} fails both in the sandbox and outside it, so "
                f"waggle cannot tell whether the sandbox suits that program: {trial.error}",
                "If your project and your agents do not use that program, nothing needs doing.",
            )
        else:
            yield make_warning(
                "sandbox-tool",
                f"a short test of {trial.program} passes outside the sandbox but fails inside it, "
                f"so agents and tests that use that program may fail too: {trial.error}",
                f"{sandbox.denial_hint} {MISSING_TOOL_HINT}".lstrip(),
            )


def run_sandbox_checks(
    checkout: Checkout, runtime: Runtime, options: TestOptions, *, starts_clients: bool
) -> tuple[Protection | None, list[Diagnosis]]:
    """Report on the sandbox and, with `starts_clients`, start the clients in it.

    An invalid network allow-list is an error, because no agent can start. The other findings are at
    most warnings, because the exit status describes the store, the machine and their settings.
    """
    report, findings = None, list[Diagnosis]()
    access = SandboxOptions(
        writable=options.writable,
        readable=options.readable,
        variables=options.env,
        ports=(*read_committed_policy(checkout).ports, *options.port),
        choice=cast("SandboxChoice | None", options.sandbox),
    )
    try:
        test_env = build_test_environment(checkout, runtime, access)
        report = _build_report(test_env.sandbox)
        findings += _check_protection(test_env.sandbox)
        findings += _check_tools(test_env.sandbox)
        if starts_clients:
            findings += client_logins.check_client_logins(checkout.cwd_repository, test_env)
    except WaggleError as caught:
        if caught.code in {"usage", "interrupted"}:
            raise
        make_finding = make_error if caught.code == "invalid" and report is None else make_warning
        findings.append(make_finding("sandbox", caught.message, caught.next_step))
    except OSError as caught:
        message = f"cannot run the sandbox checks: {caught.filename}: {caught.strerror}"
        hint = "Fix that, then run `waggle doctor` again."
        findings.append(make_warning("sandbox", message, hint))
    return report, findings
