"""One fetch or one send of a space's logs, for a caller that must know whether it was complete."""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from waggle.base import errors
from waggle.base.errors import WaggleError
from waggle.base.git.remote import Remote
from waggle.base.git.transport import Transport
from waggle.base.utils.text import end_sentence, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.start_gate import has_authority
from waggle.core.sync.git_sync import Exchanged, GitSync
from waggle.core.sync.send_check import get_hidden_replicas
from waggle.core.sync.upkeep import upload_content
from waggle.core.sync.withheld_commits import publish_withheld_commits


def resolve_log_remotes(space: LocalSpace) -> list[Remote]:
    """Return the remotes that have the logs. Raise `not_allowed` if one points elsewhere now."""
    try:
        return space.resolve_remotes((), space.repository.work_tree or os.curdir)
    except errors.EnvironmentError:  # there is no remote, so this device works alone
        return []


@contextmanager
def _open_transport(space: LocalSpace, limit_s: float) -> Iterator[Transport]:
    transport = Transport(space.repository.common_dir, space.objects.git.environ, limit_s)
    deadline = threading.Timer(limit_s, transport.cancel)  # its own timeout is for each call
    deadline.start()
    try:
        yield transport
    except errors.InterruptedError as error:
        message = f"the sync with the remotes did not finish within {limit_s:g} s"
        raise WaggleError("not_run", message, "To find out why, run `waggle sync`.") from error
    finally:
        deadline.cancel()


def fetch_logs(space: LocalSpace, limit_s: float) -> str:
    """Fetch the logs and push nothing. Return why entries may be missing, or ""."""
    hidden = get_hidden_replicas(space, send_only=False)
    try:
        remotes = resolve_log_remotes(space)
        if not remotes:
            return ""
        with _open_transport(space, limit_s) as transport:
            report = GitSync(space, transport, hidden=hidden).receive(remotes)
    except WaggleError as error:
        return f"waggle could not fetch the logs of other devices: {error.message}."
    return explain_incomplete_fetch(space, report.remotes)


def send_log(space: LocalSpace, limit_s: float) -> str:
    """Send this device's log as the sync daemon does. Return why a remote lacks it, or ""."""
    remotes = resolve_log_remotes(space)
    if not remotes:
        return ""
    publish_withheld_commits(space, remotes)
    upload_content(space, remotes, limit_s)
    hidden = get_hidden_replicas(space, send_only=True)
    with _open_transport(space, limit_s) as transport:
        report = GitSync(space, transport, hidden=hidden).send(remotes)
    for item in report.remotes:
        if item.trouble:
            reason = end_sentence(item.trouble.text)
            return f"waggle could not send this device's log to {item.remote}: {reason}"
    return ""


def explain_incomplete_fetch(space: LocalSpace, exchanges: Sequence[Exchanged]) -> str:
    """Return why `exchanges` may have left out entries of a trusted device, or "" if not."""
    for exchange in exchanges:
        # Each remote counts, because another device may have reached only the one that failed here.
        if exchange.trouble and not exchange.fetched:
            reason = (
                f"The logs of other devices could not be fetched from {exchange.remote} "
                f"({exchange.trouble.kind})."
            )
            if exchange.trouble.kind == "denied":  # waiting does not help, so say what does
                reason += f" {exchange.trouble.next_step}"
            return reason
    return explain_rejected_log(space, exchanges)


def explain_rejected_log(space: LocalSpace, exchanges: Sequence[Exchanged]) -> str:
    """Return which trusted device's log one of `exchanges` has rejected, or ""."""
    for exchange in exchanges:
        for replica in exchange.untaken:
            if has_authority(space, replica):
                return (
                    f"waggle rejected the log of device {shorten_id(replica)} on "
                    f"{exchange.remote}, so that device's latest decisions may be missing."
                )
    return ""
