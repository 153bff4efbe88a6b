"""The `doctor` command, which reports problems with this device or a remote and how to fix them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import Annotated

from waggle.base.errors import ERROR_KINDS, WaggleError
from waggle.base.git.transport import Transport
from waggle.base.shared_types import SECONDS_MAX
from waggle.base.utils.model import Model
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.store_setup import ensure_store, has_store
from waggle.interfaces.commands.device.sync import TIMEOUT_S
from waggle.interfaces.commands.operation import operation, opt
from waggle.interfaces.commands.sandbox_options import (
    EnvOpt,
    PortOpt,
    ReadableOpt,
    SandboxOpt,
    WritableOpt,
)
from waggle.interfaces.diagnostics import connected_clients, forge, routines, settings
from waggle.interfaces.diagnostics.device import run_checks
from waggle.interfaces.diagnostics.findings import (
    Diagnoses,
    Diagnosis,
    format_diagnoses,
    make_warning,
)
from waggle.interfaces.diagnostics.ledger_host import (
    delete_leftover_probe_refs,
    probe_ledger_support,
)
from waggle.interfaces.diagnostics.protection import Protection, run_sandbox_checks
from waggle.interfaces.diagnostics.remotes import diagnose_remote_sync
from waggle.workqueue.attention.queue_notices import (
    UPGRADE_STEP,
    describe_older_devices,
    list_older_devices,
)
from waggle.workqueue.settings.detection import find_packages
from waggle.workqueue.settings.policy_sources import read_checkout_file
from waggle.workqueue.settings.suite_config import TestOptions

DEFAULT_TIMEOUT_S = 120
"""The released default of --timeout. As a limit it would fail settings that work in the queue."""
_RemoteOpt = Annotated[
    tuple[str, ...],
    opt(
        "check this remote instead of the tests, including which git refs it lets waggle "
        "push (repeatable)",
        "NAME",
    ),
]
_MinutesOpt = Annotated[
    float,
    opt(
        "push to the remote concurrently for N minutes, to find out whether it can host the "
        "ledger, which makes sure that a command such as a deployment runs at most once",
        "N",
        minimum=0,
    ),
]
_TimeoutOpt = Annotated[
    float,
    opt(
        "the time limit in seconds for each test command; if you omit this or give the default "
        "value, the limit that a worker would use applies",
        "S",
        minimum=0.001,
        maximum=SECONDS_MAX,
    ),
]


class DoctorReport(Model, frozen=True, kw_only=True):
    """The findings of all checks."""

    healthy: bool
    """Whether no finding has the severity `error`."""
    diagnoses: list[Diagnosis]
    """The finding of each check."""
    sandbox: Protection | None = None
    """What protects the user from agents here, unless the sandbox was not checked."""


Examined = DoctorReport  # the released name


def _format_diagnoses(result: DoctorReport) -> Iterator[str]:
    yield from format_diagnoses(result.diagnoses)
    if not result.healthy:
        yield "waggle found problems. The errors above say how to fix them."
    elif any(finding.severity == "warning" for finding in result.diagnoses):
        yield "waggle found no errors, but see the warnings above."
    else:
        yield "no problems found"


@operation(
    "doctor",
    example="waggle doctor --remote origin",
    show=_format_diagnoses,
    progress_style="progress",
    status=lambda result: 0 if result.healthy else ERROR_KINDS["damaged"].status,
)
def doctor(  # noqa: PLR0913 - one for each option
    context: Context,
    *,
    remote: _RemoteOpt = (),
    minutes: _MinutesOpt = 0,
    quick: Annotated[
        bool, opt("skip the checks that run your tests and coding clients in the sandbox")
    ] = False,
    test: Annotated[
        tuple[str, ...], opt("the test command (default: the project's own)", "CMD")
    ] = (),
    setup: Annotated[
        str | None, opt("command to run once before the tests, with network access", "CMD")
    ] = None,
    timeout: _TimeoutOpt = DEFAULT_TIMEOUT_S,
    writable: WritableOpt = (),
    readable: ReadableOpt = (),
    env: EnvOpt = (),
    port: PortOpt = (),
    sandbox: SandboxOpt = None,
) -> DoctorReport:
    """Check for problems and suggest fixes.

    This verifies the .waggle.toml in your working tree: it runs each test command on your last
    commit as a worker would, and lists which steps of your CI those commands cover. It fails if the
    settings cannot tell a good change from a bad one. If the file has a [forge] table, it also
    checks the token for GitHub, GitLab or Gitea. --remote and --minutes check the remote instead.
    """
    runs_tests = not (quick or remote or minutes)
    if runs_tests and not has_store(context):
        _create_store_for_tests(context, test, setup)
    findings = run_checks(context.repository, context.environ, context.runtime)
    is_healthy = all(item.severity != "error" for item in findings)
    if remote or (is_healthy and has_store(context)):
        findings += _check_remotes_and_devices(context, remote)
    if minutes:
        findings += _probe_ledger_hosts(context, remote, minutes * 60)
    report = None
    if is_healthy and not (remote or minutes):
        options = TestOptions(
            tests=tuple(map(context.make_cwd_command_portable, test)),
            setup=setup and context.make_cwd_command_portable(setup),
            timeout=None if timeout == DEFAULT_TIMEOUT_S else timeout,
            writable=writable,
            readable=readable,
            env=env,
            port=port,
            sandbox=sandbox,
        )
        report, sandbox_findings = run_sandbox_checks(
            context.checkout, context.runtime, options, starts_clients=not quick
        )
        findings += sandbox_findings
        findings += _check_settings(context, options, sandbox_findings, runs_tests=runs_tests)
        findings += _check_routines(context)
        findings += connected_clients.check_connected_clients(context.repository, context.environ)
        findings += forge.check_forge(context.checkout, context.runtime)
    is_healthy = all(item.severity != "error" for item in findings)
    return DoctorReport(healthy=is_healthy, diagnoses=findings, sandbox=report)


def _open_transport(context: Context) -> Transport:
    return Transport(context.repository.common_dir, context.environ, TIMEOUT_S)


def _probe_ledger_hosts(
    context: Context, remote_names: tuple[str, ...], seconds: float
) -> Diagnoses:
    for remote in context.space.resolve_remotes(remote_names, context.cwd):
        if remote.can_push:
            yield from probe_ledger_support(
                context.space,
                remote,
                seconds,
                open_transport=partial(_open_transport, context),
                register_stop=context.register_stop,
                on_progress=partial(context.emit, "remote"),
            )


def _check_remotes_and_devices(context: Context, remote_names: tuple[str, ...]) -> Diagnoses:
    yield from delete_leftover_probe_refs(
        context.repository.store_dir, _open_transport(context), context.runtime.now_ms()
    )
    yield from diagnose_remote_sync(
        context.space, _open_transport(context), remote_names, context.cwd
    )
    if older := list_older_devices(context.space):
        yield make_warning("versions", describe_older_devices(older), UPGRADE_STEP)


def _create_store_for_tests(context: Context, tests: tuple[str, ...], setup: str | None) -> None:
    """Create the store, which keeps the logs, if the project may have tests to run."""
    with suppress(WaggleError):  # the checks report what prevents it
        if (
            tests
            or read_checkout_file(context.checkout)
            or find_packages(context.checkout, "", setup)
        ):
            ensure_store(context)


def _check_settings(
    context: Context, options: TestOptions, reported: list[Diagnosis], *, runs_tests: bool
) -> Diagnoses:
    """Verify the settings in the working tree, unless an error in them is `reported` already."""
    if any(finding.severity == "error" for finding in reported):
        return
    content = read_checkout_file(context.checkout)
    trial = settings.BaselineTrial(lambda: context.space, context.run_async) if runs_tests else None
    yield from settings.verify_settings(context.checkout, content, options, trial)
    yield from settings.check_settings_apply(context.checkout)


def _check_routines(context: Context) -> Diagnoses:
    with suppress(WaggleError):  # other checks report a file or a store that cannot be read
        space = context.space if has_store(context) else None
        content = read_checkout_file(context.checkout)
        yield from routines.check_routines(content, space, context.runtime.now_ms())
