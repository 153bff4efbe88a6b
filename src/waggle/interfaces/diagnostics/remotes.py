"""Checks of the remotes: which refs they accept, and how much of this device's log they have."""

from __future__ import annotations

import shlex
from collections.abc import Sequence

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.git.refusals import COMMIT_CAUSES
from waggle.base.git.remote import (
    UNKNOWN_REFS_MAX,
    Remote,
    find_remotes,
    is_among_remotes,
    load_mirror,
    select_refs_under,
)
from waggle.base.git.remote_errors import (
    FailureKind,
    RemoteProblem,
    find_prompt_step,
    make_remote_failure,
    redact_credentials,
)
from waggle.base.git.transport import PrefixSupport, Transport, probe_ref_prefixes
from waggle.base.utils.parsing import prepare_type
from waggle.core.log.journal.unpushed import (
    format_withheld_candidates,
    list_withheld_commits,
    summarize_withheld,
)
from waggle.core.log.remote_choice import format_choose_command
from waggle.core.log.remote_upgrade import has_synced, list_space_names
from waggle.core.log.space import LocalSpace
from waggle.core.log.storage.archive import ArchiveReader
from waggle.core.log.storage.tips import get_verified_seq
from waggle.core.sync.heartbeats import get_heartbeat_ref_dir
from waggle.core.sync.replication_status import RemoteStatus, load_remote_statuses
from waggle.interfaces.diagnostics.findings import (
    Diagnoses,
    Diagnosis,
    make_error,
    make_ok,
    make_warning,
)
from waggle.workqueue.scheduling.checkpoint_refs import get_checkpoint_ref_dir


def diagnose_remote_sync(
    space: LocalSpace, transport: Transport, remote_names: tuple[str, ...], cwd: str
) -> Diagnoses:
    """Check the sync state: live for the named remotes, otherwise as of the last sync."""
    try:
        remotes = space.resolve_remotes(remote_names, cwd)
    except WaggleError as caught:
        if remote_names:
            raise
        if caught.code == "environment":  # Having no remotes is not a problem.
            yield from _find_logs_left_behind(space, transport, ())
        else:
            yield make_error("remote", caught.message, caught.next_step)
        return
    if not remote_names:
        yield from _find_logs_left_behind(space, transport, remotes)
    last_syncs = load_remote_statuses(space)
    for remote in filter(lambda candidate: candidate.can_push, remotes):
        if remote_names:
            layouts = probe_ref_prefixes(transport, space.objects, remote, space.runtime.entropy)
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


def _find_logs_left_behind(
    space: LocalSpace, transport: Transport, chosen: Sequence[Remote]
) -> Diagnoses:
    """Say how to delete this device's log from the git remotes to which it no longer goes."""
    git, prefix = space.objects.git, space.config.prefix
    spaces = list_space_names(space)
    own = {space.journal.replica, *space.journal.list_former_replicas()}
    for remote in find_remotes(git, list(git.list_remotes()), prefix, space.repository.common_dir):
        if not (remote.can_push and any(has_synced(space, remote, name) for name in spaces)):
            continue
        if is_among_remotes(git, remote, chosen):
            continue
        # Only these hold a device's own data. Deleting the ledger would let effects run again.
        ref_dirs = [
            ref_dir
            for name in spaces
            for ref_dir in (
                remote.get_ref_dir(name),
                get_heartbeat_ref_dir(remote, name),
                get_checkpoint_ref_dir(prefix, name),
            )
        ]
        listed = transport.list_refs(remote, ref_dirs)
        if isinstance(listed, RemoteProblem):
            message = (
                f"this device no longer syncs with {remote.name}, and waggle could not check "
                f"whether its log is still there: {listed.text}"
            )
            yield make_warning("remote", message, "Run `waggle doctor` again when it is reachable.")
        elif refs := [ref for ref in listed if ref.rpartition("/")[2] in own]:
            yield _describe_log_left_behind(remote, refs)


def _describe_log_left_behind(remote: Remote, refs: list[str]) -> Diagnosis:
    message = (
        f"this device no longer syncs with {remote.name}, which still has its earlier log, with "
        "your prompts and the agents' work"
    )
    command = shlex.join(["git", "push", redact_credentials(remote.location), "--delete", *refs])
    hint = (
        f"To delete it there, run `{command}`. Do not delete other refs of waggle's, because the "
        "ledger's are needed to keep effects from running twice. `waggle doctor` on each other "
        "device names that device's refs. To go on syncing there instead, run "
        f"`{format_choose_command(redact_credentials(remote.location))}`."
    )
    return make_warning("remote", message, hint)


def _diagnose_last_sync(remote: Remote, status: RemoteStatus, skipped_refs: int) -> Diagnoses:
    """Report a failed last sync, and more refs from untrusted devices than one sync reads."""
    kind = status.trouble
    if kind == "refused":
        message = (
            f"the remote {remote.name} has copies of devices' logs that fail verification, so "
            "waggle ignores those copies"
        )
        hint = (
            "To list them, run `waggle sync`. To repair one, run `waggle sync` on the device "
            "whose log it is."
        )
        yield make_warning("remote", message, hint)
    elif kind is not None:
        failure = make_remote_failure(msgspec.convert(kind, prepare_type(FailureKind)), "")
        make_finding = make_warning if failure.again else make_error
        yield make_finding(
            "remote",
            f"the last sync with the remote {remote.name} failed ({kind}), so this device and "
            "that remote may lack each other's latest work",
            status.next_step or failure.next_step,
        )
    if skipped_refs:
        total = skipped_refs + UNKNOWN_REFS_MAX
        message = f"{remote.name} has {total} refs from untrusted devices under {remote.prefix}"
        hint = (
            f"Each sync reads only {UNKNOWN_REFS_MAX} of them, so a new device of yours may be "
            "overlooked. If they are junk, delete them on the remote."
        )
        yield make_warning("remote", message, hint)


def _diagnose_own_log_on_remote(space: LocalSpace, remote: Remote, oid: str | None) -> Diagnosis:
    """Report how much of this replica's log `remote` has."""
    log = (space.name, space.journal.replica)
    committed = space.journal.get_committed_seq(space.name)
    on_remote = get_verified_seq(space.journal, space.objects, log, oid) if oid else 0
    if on_remote == committed:
        return make_ok(
            "remote", f"{remote.name} has all {on_remote} of this device's committed entries"
        )
    if oid and not on_remote:
        message = (
            f"on the remote {remote.name}, this device's log has been replaced by something else"
        )
        return make_warning("remote", message, "To restore the log there, run `waggle sync`.")
    message = (
        f"the remote {remote.name} has only {on_remote} of this device's {committed} committed "
        "entries"
    )
    return make_warning("remote", message, "To push the rest, run `waggle sync`.")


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
            f"the remote {remote.name} refuses waggle's logs under the git refs {remote.prefix}, "
            f"so this device cannot sync with it. It accepts them under {accepted[0]}"
        )
        hint = f'Set `prefix = "{accepted[0]}"` in .git/waggle/config.toml, on every device.'
        yield make_error("remote", message, hint)
    for ref in (layout.leftover_ref for layout in layouts if layout.leftover_ref is not None):
        message = (
            f"the remote {remote.name} does not allow deleting refs, so the temporary ref {ref}, "
            "which waggle pushed to test it, remains"
        )
        yield make_warning("remote", message, "Delete that ref in the host's web interface.")
