"""Selecting a sandbox backend: the requested one or this system's, once its canary has passed."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Collection, Mapping

from msgspec import Struct, structs

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.shared_types import SandboxChoice
from waggle.base.utils.text import format_truncated_list
from waggle.isolation.sandbox import bubblewrap_support, canary, container, seatbelt
from waggle.isolation.sandbox.access_advice import Grant, advise_access
from waggle.isolation.sandbox.base import (
    BackendName,
    Sandbox,
    SandboxUnavailableError,
)
from waggle.isolation.sandbox.copies import UnconfinedSandbox
from waggle.isolation.sandbox.network.gateway import LIFT_ADVICE
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.sandbox.refusal import build_refusal

GAPS_NAMED_MAX = 4
"""The most directories with working sockets that a warning names."""
MISSING_TOOL_HINT = advise_access(
    "If it needs files that the sandbox hides, grant them with", Grant("read")
)
_BROKEN_SANDBOX_HINT = "This is a bug in waggle or in the sandbox; report it with `waggle bug`."


def _explain_launcher_failure(error_output: str) -> tuple[str, str]:
    last_line = error_output.splitlines()[-1] if error_output else "no output"
    return f"the launcher that applies Landlock failed ({last_line})", _BROKEN_SANDBOX_HINT


class Backend(Struct, frozen=True, kw_only=True):
    """How to create the sandboxes of one backend."""

    create: Callable[[Repository, str, SandboxPolicy, Mapping[str, str]], list[Sandbox]]
    """Returns the variants to try, best first. Raises SandboxUnavailableError if there are none."""
    explain_failure: Callable[[str], tuple[str, str]] = _explain_launcher_failure
    """Returns the cause and the next step, given the error output of a failed start."""
    platform: str | None = None
    """The system on which it is the default. Without one, it is used only on request."""


BACKENDS: dict[BackendName, Backend] = {
    "bubblewrap": Backend(
        create=bubblewrap_support.create_sandboxes,
        explain_failure=bubblewrap_support.explain_failure,
        platform="linux",
    ),
    "seatbelt": Backend(
        create=seatbelt.create_sandboxes,
        explain_failure=seatbelt.explain_failure,
        platform="darwin",
    ),
    "container": Backend(create=container.create_sandboxes),
    "none": Backend(create=lambda *arguments: [UnconfinedSandbox(*arguments)]),
}


def select_sandbox(
    repository: Repository,
    runs_dir: str,
    policy: SandboxPolicy,
    environ: Mapping[str, str],
    *,
    choice: SandboxChoice = "auto",
    request_fields: Collection[str] = (),
) -> Sandbox:
    """Return the backend `choice`, or for "auto" this system's sandbox.

    `runs_dir` is the parent of all run directories. Raises `not_found` if a path in `policy` does
    not exist. Raises NoSandboxError if the backend does not work here, with advice for a command
    that has the options `request_fields`.
    """
    for path in (*policy.writable, *policy.readable):
        if not os.path.exists(path):
            raise WaggleError(
                "not_found",
                f"cannot give agents access to {path}: it does not exist",
                "Correct the path in --writable, --readable, WAGGLE_WRITABLE or WAGGLE_READABLE.",
            )
    try:
        name = _get_system_backend() if choice == "auto" else choice
        variants = BACKENDS[name].create(repository, runs_dir, policy, environ)
        return _find_proven_variant(name, variants)
    except SandboxUnavailableError as error:
        raise build_refusal(error.reason, error.next_step, request_fields) from error


def _get_system_backend() -> BackendName:
    for name, backend in BACKENDS.items():
        if backend.platform == sys.platform:
            return name
    raise SandboxUnavailableError(f"waggle has none for {sys.platform}")


def needs_isolation_warning(sandbox: Sandbox) -> bool:
    """Return whether `sandbox` lacks a protection that the user must hear of before a run."""
    return not (sandbox.capabilities.hides_files and sandbox.capabilities.blocks_sockets)


def is_enforced(sandbox: Sandbox) -> bool:
    """Return whether `sandbox` keeps programs from the user's files, sockets and network."""
    return sandbox.capabilities.restricts_network and not needs_isolation_warning(sandbox)


def describe_isolation(sandbox: Sandbox) -> str:
    """Return the message that tells the user before a race how agents are isolated."""
    message = _describe_file_access(sandbox)
    if sandbox.capabilities.runs_unattended and not sandbox.capabilities.blocks_sockets:
        message = f"{message} {_describe_socket_access(sandbox)}"
    if sandbox.has_own_ports and not sandbox.policy.ports:
        return message
    shared = "the ports that you granted" if sandbox.has_own_ports else "this machine's ports"
    return f"{message} Test runs share {shared}, so only one runs at a time, even across races."


def _describe_socket_access(sandbox: Sandbox) -> str:
    if not sandbox.capabilities.hides_files:
        return "They can connect to any Unix socket here, such as Docker's."
    places = "the system's and your tools' directories"
    if sandbox.socket_gaps:
        places = format_truncated_list(sandbox.socket_gaps, GAPS_NAMED_MAX)
    return (
        "Agents may be able to reach programs outside the sandbox through a Unix socket in "
        f"{places}, because waggle cannot mount an overlay there. It hides only the sockets that "
        "the kernel lists when a run starts; see docs/reference/sandbox.md."
    )


def _describe_file_access(sandbox: Sandbox) -> str:
    capabilities = sandbox.capabilities
    if capabilities.hides_files:
        return (
            "Agents run in a sandbox: they see this repository and your tools, but not your "
            "other files."
        )
    if capabilities.hides_waggle_files:
        return (
            "Running in container mode: agents act without asking and can read this container's "
            "files, except your working tree, waggle's own files and other runs. They can write "
            "only to their own directories."
        )
    if capabilities.runs_unattended:
        return (
            "Running in container mode without Landlock, the Linux feature that limits file "
            "access: agents act without asking and can read and change everything in this "
            "container, including waggle's keys."
        )
    return "Running without a sandbox because you disabled it: agents have your full permissions."


def _find_proven_variant(name: BackendName, variants: list[Sandbox]) -> Sandbox:
    """Return the first of `variants` whose canary passes, or raise SandboxUnavailableError."""
    results = []
    for sandbox in variants:
        if sandbox.is_disabled:
            return sandbox  # it starts programs as they are, so there is nothing to prove
        result = canary.run_canary(sandbox)
        if result.start_error is None and not result.failed:
            sandbox.canary_observations = result.passed
            if result.socket_gaps:
                sandbox.socket_gaps = result.socket_gaps
                sandbox.capabilities = structs.replace(sandbox.capabilities, blocks_sockets=False)
            return sandbox
        results.append(result)
    for result in results:
        if result.failed:
            hint = MISSING_TOOL_HINT if result.is_tool_missing else _BROKEN_SANDBOX_HINT
            if result.fails_only_allow_list:  # the user can keep its other protections
                hint = f"{hint} {LIFT_ADVICE}"
            raise SandboxUnavailableError(f"the {name} canary {' and '.join(result.failed)}", hint)
    error_output = "\n".join(result.start_error for result in results if result.start_error)
    raise SandboxUnavailableError(*BACKENDS[name].explain_failure(error_output))
