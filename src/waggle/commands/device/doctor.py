"""The `doctor` command, which reports problems with this device or a remote and how to fix them.

The checks repair nothing, and write only what test runs record. Each one is a function that yields
findings. A check that yields none is reported as `ok`, so the user can see that it ran. No
suggested step destroys data; at most it moves a file away. The sandbox checks start the user's own
programs, but only in copies of the project.
"""

from __future__ import annotations

import os
import shutil
import sqlite3
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, suppress
from typing import Annotated, cast

import msgspec

from waggle.commands.context import Context
from waggle.commands.device.checks import (
    client_logins,
    forge,
    leftovers,
    logs,
    machine,
    protection,
    settings,
    store,
)
from waggle.commands.device.checks.findings import (
    DeviceState,
    Diagnoses,
    Diagnosis,
    format_diagnoses,
    make_error,
    make_ok,
    make_warning,
)
from waggle.commands.device.checks.protection import Protection
from waggle.commands.device.host_probe import delete_leftover_probe_refs, probe_ledger_support
from waggle.commands.device.store_setup import ensure_store, has_store
from waggle.commands.device.sync import TIMEOUT_S, format_withheld_candidates
from waggle.commands.operation import operation, opt
from waggle.commands.queue_notices import UPGRADE_STEP, describe_older_devices, list_older_devices
from waggle.commands.sandbox_options import (
    SECONDS_MAX,
    EnvOpt,
    PortOpt,
    ReadableOpt,
    SandboxOpt,
    WritableOpt,
)
from waggle.errors import ERROR_KINDS, WaggleError
from waggle.git.locate import Repository
from waggle.git.refusals import COMMIT_CAUSES
from waggle.git.remote import UNKNOWN_REFS_MAX, Remote, load_mirror, select_refs_under
from waggle.git.remote_errors import (
    FailureKind,
    RemoteProblem,
    find_prompt_step,
    make_remote_failure,
)
from waggle.git.subprocess_git import GitFailedError
from waggle.git.transport import PrefixSupport, Transport, probe_ref_prefixes
from waggle.logstore.archive import ArchiveReader
from waggle.logstore.tips import get_verified_seq
from waggle.project.detection import find_packages
from waggle.project.policy_sources import read_checkout_file, read_committed_policy
from waggle.project.sandbox_access import SandboxOptions, build_test_environment
from waggle.sandbox.backend import SandboxChoice
from waggle.space import LocalSpace, Runtime
from waggle.store.journal import JOURNAL_FILE
from waggle.store.unpushed import list_withheld_commits, summarize_withheld
from waggle.sync.replication_status import RemoteStatus, load_remote_statuses
from waggle.utils.model import Model
from waggle.workqueue.settings.suite_config import TestOptions

DEFAULT_TIMEOUT_S = 120
"""The released default of --timeout. As a limit it would fail settings that work in the queue."""
_TimeoutOpt = Annotated[
    float,
    opt(
        "time limit in seconds for each test command; the default value selects a worker's",
        "S",
        minimum=0.001,
        maximum=SECONDS_MAX,
    ),
]


def run_checks(
    repository: Repository, environ: Mapping[str, str], runtime: Runtime
) -> list[Diagnosis]:
    """Run all applicable checks and return their findings. Problems are never raised."""
    with closing(DeviceState(repository, environ, runtime)) as device:
        return [
            finding for check in _select_checks(device) for finding in _run_check(device, check)
        ]


_DeviceCheck = Callable[[DeviceState], Diagnoses]


def _select_checks(device: DeviceState) -> tuple[_DeviceCheck, ...]:
    """Return the checks that apply. Most need git and a store."""
    always: tuple[_DeviceCheck, ...] = (
        machine.check_git,
        machine.check_ssh_keygen,
        machine.check_medium,
        machine.check_disk,
        store.check_store,
    )
    if not os.path.exists(os.path.join(device.store_dir, JOURNAL_FILE)):
        return always
    local: tuple[_DeviceCheck, ...] = (
        store.check_config,
        store.check_journal,
        machine.check_shared_files,
    )
    if shutil.which("git", path=device.environ.get("PATH")) is None:
        return always + local
    return (
        *always,
        store.check_format,
        machine.check_filters,
        *local,
        store.check_key,
        logs.check_clock,
        logs.check_log_size,
        logs.check_unsealed,
        logs.check_ref,
        logs.check_mirror,
        logs.check_objects,
        leftovers.check_lock,
        leftovers.check_temporary,
        store.check_held,
        store.check_view,
        leftovers.check_worktree,
    )


def _run_check(device: DeviceState, check: _DeviceCheck) -> list[Diagnosis]:
    code, ok_message = check.__name__.removeprefix("check_").replace("_", "-"), check.__doc__ or ""
    try:
        findings = list(check(device))
    except GitFailedError as caught:  # its own next step is to run this command
        hint = "Fix what git reports; `git fsck` checks the repository."
        return [make_error(code, caught.message, hint)]
    except WaggleError as caught:
        return [make_error(code, caught.message, caught.next_step)]
    except sqlite3.Error as caught:
        hint = "Do not change the file: it may hold entries that are not in git yet."
        return [make_error(code, f"the journal cannot be read: {caught}", hint)]
    except OSError as caught:
        hint = "Make it readable for this user, then run `waggle doctor` again."
        return [make_error(code, f"{caught.filename}: {caught.strerror}", hint)]
    return findings or [make_ok(code, f"{ok_message[:1].lower()}{ok_message[1:-1]}")]


class DoctorReport(Model, frozen=True, kw_only=True):
    """The findings of all checks."""

    healthy: bool
    diagnoses: list[Diagnosis]
    sandbox: Protection | None = None
    """What protects the user from agents here, unless the sandbox was not checked."""


Examined = DoctorReport  # the released name


def _format_diagnoses(result: DoctorReport) -> Iterator[str]:
    yield from format_diagnoses(result.diagnoses)
    if not result.healthy:
        yield "problems found; see the errors above"
    elif any(finding.severity == "warning" for finding in result.diagnoses):
        yield "no errors; see the warnings above"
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
    remote: Annotated[
        tuple[str, ...],
        opt("also probe which refs this remote accepts (repeatable)", "NAME"),
    ] = (),
    minutes: Annotated[
        float,
        opt(
            "test the remote with concurrent writes for N minutes, to see if it can host the "
            "ledger",
            "N",
            minimum=0,
        ),
    ] = 0,
    quick: Annotated[
        bool, opt("skip the checks that run tests and clients in the sandbox")
    ] = False,
    test: Annotated[
        tuple[str, ...], opt("the test command (default: the project's own)", "CMD")
    ] = (),
    setup: Annotated[
        str | None, opt("command to run before the tests, with network access", "CMD")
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
    commit as a worker would, lists the steps of CI, and fails if the settings cannot judge a
    change. With [forge], it checks the token. --remote and --minutes check the remote instead.
    """
    runs_tests = not (quick or remote or minutes)
    if runs_tests and not has_store(context):
        _create_store_for_tests(context, test, setup)
    findings = run_checks(context.repository, context.environ, context.runtime)
    is_healthy = all(item.severity != "error" for item in findings)
    if remote or (is_healthy and has_store(context)):
        findings += _check_remotes_and_devices(context, remote)
    if minutes:
        for item in context.space.resolve_remotes(remote, context.cwd):
            findings += probe_ledger_support(context, item, minutes * 60) if item.can_push else ()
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
        report, sandbox_findings = _run_sandbox_checks(context, options, starts_clients=not quick)
        findings += sandbox_findings
        findings += _check_settings(context, options, sandbox_findings, runs_tests=runs_tests)
        findings += forge.check_forge(context)
    is_healthy = all(item.severity != "error" for item in findings)
    return DoctorReport(healthy=is_healthy, diagnoses=findings, sandbox=report)


def _check_remotes_and_devices(context: Context, remote_names: tuple[str, ...]) -> Diagnoses:
    yield from delete_leftover_probe_refs(context)
    yield from _diagnose_remote_sync(context, remote_names)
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
    yield from settings.verify_settings(context, content, options, runs_tests=runs_tests)
    yield from settings.check_settings_apply(context, content)


def _run_sandbox_checks(
    context: Context, options: TestOptions, *, starts_clients: bool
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
        ports=(*read_committed_policy(context.checkout).ports, *options.port),
        choice=cast("SandboxChoice | None", options.sandbox),
    )
    try:
        test_env = build_test_environment(context.checkout, context.runtime, access)
        report = protection.build_report(test_env.sandbox)
        findings += protection.check_protection(test_env.sandbox)
        if starts_clients:
            findings += client_logins.check_client_logins(context, test_env)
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


def _diagnose_remote_sync(context: Context, remote_names: tuple[str, ...]) -> Diagnoses:
    """Check the sync state: live for the named remotes, otherwise as of the last sync."""
    space = context.space
    transport = Transport(context.repository.common_dir, context.environ, TIMEOUT_S)
    try:
        remotes = space.resolve_remotes(remote_names, context.cwd)
    except WaggleError as caught:
        if remote_names:
            raise
        if caught.code != "environment":  # Having no remotes is not a problem.
            yield make_error("remote", caught.message, caught.next_step)
        return
    last_syncs = load_remote_statuses(space)
    for remote in filter(lambda candidate: candidate.can_push, remotes):
        if remote_names:
            layouts = probe_ref_prefixes(transport, space.objects, remote, context.runtime.entropy)
            yield from diagnose_ref_layouts(remote, layouts)
            remote_refs = transport.list_refs(remote, [remote.get_ref_dir(space.name)])
            if isinstance(remote_refs, RemoteProblem):
                continue  # The probe has already reported this.
            remote_tips = select_refs_under(remote.get_ref_dir(space.name), remote_refs)
        elif remote.name not in last_syncs:
            continue
        else:
            mirror = load_mirror(space.store_dir, remote, space.name)
            remote_tips = mirror.get_refs_under(remote.get_ref_dir(space.name))
            yield from _diagnose_last_sync(remote, last_syncs[remote.name], mirror.waiting)
        archives = load_mirror(space.store_dir, remote, space.name).get_refs_under(
            remote.get_archive_dir(space.name)
        )
        archived = ArchiveReader(space.objects).read_logs(archives)
        own_tip = {**archived, **remote_tips}.get(space.journal.replica)
        yield _diagnose_own_log_on_remote(space, remote, own_tip)
    withheld = summarize_withheld(space.objects, list_withheld_commits(space.objects, space.name))
    if withheld is not None:
        hint = "To publish those commits, push them or run `waggle sync --unpushed`."
        yield make_warning("remote", f"not sent: {format_withheld_candidates(withheld)}", hint)


def _diagnose_last_sync(remote: Remote, status: RemoteStatus, skipped_refs: int) -> Diagnoses:
    """Report a failed last sync, and more refs from untrusted devices than one sync reads."""
    kind = status.trouble
    if kind == "refused":
        message = f"{remote.name} has copies of known logs that fail verification"
        hint = "`waggle sync` lists them. To repair one, sync on the device that writes it."
        yield make_warning("remote", message, hint)
    elif kind is not None:
        failure = make_remote_failure(msgspec.convert(kind, FailureKind), "")
        make_finding = make_warning if failure.again else make_error
        yield make_finding(
            "remote",
            f"the last sync with {remote.name} failed: {kind}",
            status.next_step or failure.next_step,
        )
    if skipped_refs:
        total = skipped_refs + UNKNOWN_REFS_MAX
        message = f"{remote.name} has {total} refs from untrusted devices under {remote.prefix}"
        hint = (
            f"Each sync reads only {UNKNOWN_REFS_MAX}. If they are junk, delete them on the remote."
        )
        yield make_warning("remote", message, hint)


def _diagnose_own_log_on_remote(space: LocalSpace, remote: Remote, oid: str | None) -> Diagnosis:
    """Report how much of this replica's log `remote` has."""
    log, committed = (
        (space.name, space.journal.replica),
        space.journal.get_committed_seq(space.name),
    )
    on_remote = get_verified_seq(space.journal, space.objects, log, oid) if oid else 0
    if on_remote == committed:
        return make_ok(
            "remote", f"{remote.name} has all {on_remote} of this device's committed entries"
        )
    if oid and not on_remote:
        message = f"{remote.name} has something other than this device's log at its ref"
        return make_warning("remote", message, "`waggle sync` restores the log.")
    message = f"{remote.name} has {on_remote} of this device's {committed} committed entries"
    return make_warning("remote", message, "`waggle sync` pushes the rest.")


def _advise_on_failed_probe(failure: RemoteProblem) -> str:
    """Return the next step if a host accepted no probe. The usual one is to run the probe."""
    is_about_refs = failure.kind in {"layout", "denied"} and failure.refusal not in COMMIT_CAUSES
    if not is_about_refs or find_prompt_step(failure.text):
        return failure.next_step
    return (
        "If `git push` fails too, fix your credentials. Otherwise the host accepts only certain "
        "refs: in .git/waggle/config.toml on every device, set `prefix` to a place where you may "
        'push, such as "refs/heads/TEAM/waggle", or keep the logs in another repository with '
        '`remotes = ["URL"]`. Then run `waggle sync`.'
    )


def diagnose_ref_layouts(remote: Remote, layouts: list[PrefixSupport]) -> Diagnoses:
    """Compare the ref prefixes that `remote` accepts with the configured one."""
    accepted = [layout.prefix for layout in layouts if layout.failure is None]
    first_error = layouts[0].failure
    if not accepted and first_error is not None:
        yield make_error(
            "remote",
            f"{remote.name}: {first_error.kind}: {first_error.text}",
            _advise_on_failed_probe(first_error),
        )
    elif remote.prefix in accepted:
        yield make_ok("remote", f"{remote.name} accepts logs under {remote.prefix}")
    else:
        message = (
            f"{remote.name} rejects logs under {remote.prefix}, but accepts them under "
            f"{accepted[0]}"
        )
        hint = f'Set `prefix = "{accepted[0]}"` in .git/waggle/config.toml, on every device.'
        yield make_error("remote", message, hint)
    for ref in (layout.leftover_ref for layout in layouts if layout.leftover_ref is not None):
        message = f"{remote.name} does not allow deleting refs, so the probe ref {ref} remains"
        yield make_warning("remote", message, "Delete that ref in the host's web interface.")
