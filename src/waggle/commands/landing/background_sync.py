"""Background sync for long-running commands: all remotes, quietly, within their rate limits."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator, Sequence

from waggle.commands.context import Context
from waggle.errors import WaggleError
from waggle.git.remote import Remote, get_remote_url, load_mirror
from waggle.git.transport import REMOTE_JOBS, Transport
from waggle.space import LocalSpace
from waggle.state.retirement import get_retired_replicas
from waggle.sync.git_sync import GitSync, Report
from waggle.sync.lfs_upload import upload_candidate_content
from waggle.sync.rate_limit import compute_worker_delay_s
from waggle.sync.send_check import get_hidden_replicas
from waggle.sync.withheld_commits import publish_withheld_commits
from waggle.utils.process import start_daemon_thread
from waggle.workqueue.integration.duplicate_tasks import (
    describe_removed_duplicates,
    remove_duplicate_tasks,
)
from waggle.workqueue.workers.auto_archive import archive_when_due

TIMEOUT_S = 120.0
LAST_SEND_TIMEOUT_S = 10.0
LOCAL_POLL_INTERVAL_S = 2.0
"""The refresh interval when there is no remote. Other local processes may still write."""
_LFS_KEY = "Git LFS"
"""The key in `remote_errors` for uploads. No remote's name contains a space."""


def sync_and_get_next_delay(context: Context, remote_errors: dict[str, str]) -> float:
    """Sync this space's logs, and return the number of seconds to wait before the next sync.

    Work continues if no remote is reachable, since all writes are stored locally. `remote_errors`
    holds the last error kind for each remote, so that a failure and the recovery from it are each
    reported once.
    """
    with context.open_space() as space:
        remotes = space.list_log_remotes()
        if not remotes:
            return LOCAL_POLL_INTERVAL_S  # there is no remote, so this device works alone
        report, _ = _exchange_logs(context, space, remotes, remote_errors, TIMEOUT_S)
        if duplicates := remove_duplicate_tasks(space, context.agent):
            context.emit(
                "remote", f"{describe_removed_duplicates(duplicates)}; continuing with those"
            )
        addresses = [get_remote_url(space.objects.git, remote) for remote in remotes]
        retired = get_retired_replicas(space.refresh_view())
        devices = len(space.count_accepted_and_unaccepted()[0].keys() - retired)
    failures = {remote.remote: remote.trouble for remote in report.remotes}
    jitter = int.from_bytes(context.runtime.entropy(4), "big") / 2**32
    return max(
        (
            compute_worker_delay_s(address, devices, failures.get(remote.name), jitter)
            for remote, address in zip(remotes, addresses, strict=True)
        ),
        default=LOCAL_POLL_INTERVAL_S,
    )


@contextlib.contextmanager
def sync_while_running(context: Context) -> Iterator[None]:
    """Sync during the block and send the log after it, if a remote already has this one's log."""
    space = context.space
    has_ended = threading.Event()
    is_shared = any(
        remote.get_ref_dir(space.name) + space.replica
        in load_mirror(space.store_dir, remote, space.name).refs
        for remote in space.list_log_remotes()
    )
    if not is_shared:
        yield
        return

    def sync_until_ended() -> None:
        remote_errors: dict[str, str] = {}
        try:
            while not has_ended.wait(sync_and_get_next_delay(context, remote_errors)):
                pass
            send_own_log(context, remote_errors, LAST_SEND_TIMEOUT_S)
        except WaggleError as error:
            context.emit("warning", f"syncing has stopped: {error.message}. {error.next_step}")

    thread = start_daemon_thread(sync_until_ended)
    try:
        yield
    finally:
        has_ended.set()
        thread.join(LAST_SEND_TIMEOUT_S)
        if thread.is_alive():
            with REMOTE_JOBS.suspend():
                thread.join(LAST_SEND_TIMEOUT_S)


def try_sync(context: Context, space: LocalSpace, names: Sequence[str]) -> bool:
    """Sync with the remotes `names` or the usual ones; return False if none could be read."""
    remotes = space.resolve_remotes(names, context.cwd) if names else space.list_log_remotes()
    if not remotes:
        return True  # there is no remote, so this device works alone
    report, _ = _exchange_logs(context, space, remotes, {}, TIMEOUT_S)
    return any(remote.fetched or not remote.trouble for remote in report.remotes)


def send_own_log(
    context: Context, remote_errors: dict[str, str], timeout_s: float = TIMEOUT_S
) -> bool:
    """Send this device's log without receiving, and return whether every remote has all of it.

    `remote_errors` is as for `sync_and_get_next_delay`.
    """
    with context.open_space() as space:
        remotes = space.list_log_remotes()
        if not remotes:
            return True  # there is no remote, so this device works alone
        report, has_unsent_content = _exchange_logs(
            context, space, remotes, remote_errors, timeout_s, send_only=True
        )
    return not (has_unsent_content or any(remote.trouble for remote in report.remotes))


def _exchange_logs(
    context: Context,
    space: LocalSpace,
    remotes: Sequence[Remote],
    remote_errors: dict[str, str],
    timeout_s: float,
    *,
    send_only: bool = False,
) -> tuple[Report, bool]:
    """Sync or only send. Return the report, and whether Git LFS content is still unsent."""
    publish_withheld_commits(space, remotes, lambda _item: False)
    unsent = upload_candidate_content(space, remotes, timeout_s)
    if unsent and not remote_errors.get(_LFS_KEY):
        context.emit("remote", f"Git LFS content was not sent: {unsent.reason}")
    remote_errors[_LFS_KEY] = unsent.reason if unsent else ""
    transport = Transport(context.repository.common_dir, context.environ, timeout_s)
    git_sync = GitSync(
        space,
        transport,
        hidden=get_hidden_replicas(space, send_only=send_only),
    )
    report = git_sync.send(remotes) if send_only else git_sync.sync(remotes)
    for message in () if send_only else archive_when_due(space, transport, remotes, report):
        context.emit("remote", message)
    for remote in report.remotes:
        kind, previous_kind = (
            remote.trouble.kind if remote.trouble else "",
            remote_errors.get(remote.remote, ""),
        )
        remote_errors[remote.remote] = kind
        if remote.trouble and kind != previous_kind:
            message = f"{remote.remote}: {remote.trouble.text}; continuing locally"
            advice = f". {remote.trouble.next_step}" if remote.trouble.refusal else ""
            context.emit("remote", message + advice)
        elif previous_kind and not kind:
            context.emit("remote", f"{remote.remote} is reachable again")
    return report, unsent is not None
