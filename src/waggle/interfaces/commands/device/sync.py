"""The `sync` command, which exchanges logs with git remotes and reports what is stored where."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from functools import partial
from typing import TYPE_CHECKING, Annotated

import msgspec

from waggle.base.errors import EXIT_PARTIAL, WaggleError
from waggle.base.git.remote import Remote
from waggle.base.git.remote_errors import REFUSAL_CHARS_MAX
from waggle.base.git.transport import Transport
from waggle.base.utils import local_files
from waggle.base.utils.model import Model
from waggle.base.utils.text import format_count, format_truncated_list, sanitize_line, shorten_id
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.journal.unpushed import (
    WithheldCandidates,
    format_withheld_candidates,
    summarize_withheld,
)
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.decision_log import may_have_crossed
from waggle.core.state.tasks import read_question_states
from waggle.core.sync.auto_archive import archive_when_due
from waggle.core.sync.first_push import FirstPush
from waggle.core.sync.git_sync import Exchanged, GitSync, Report
from waggle.core.sync.reachability import drop_unreachable_remotes
from waggle.core.sync.send_check import get_hidden_replicas
from waggle.core.sync.upkeep import FinishedSync, LargeContent, run_upkeep, upload_content
from waggle.core.sync.withheld_commits import publish_withheld_commits
from waggle.core.votes.candidates import has_worker_candidates
from waggle.core.votes.question_records import has_counted_choices
from waggle.core.votes.rulings import has_past_decisions
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.remote_question import (
    require_log_remotes,
    resolve_named_remotes,
)
from waggle.interfaces.commands.device.skip_refused import (
    Skipped,
    format_skipped,
    skip_refused_content,
)
from waggle.interfaces.commands.operation import Tool, arg, operation, opt
from waggle.interfaces.commands.shared_files.scan import sync_shared_files
from waggle.interfaces.registry import is_package_present

if TYPE_CHECKING:
    from waggle.base.git.remote_errors import RemoteProblem
    from waggle.core.log.storage.tips import Finding
    from waggle.workqueue.scheduling.snapshot import Snapshot

UNPUSHED_HINT = (
    "Sending them would publish those commits, which only the user may decide. To publish them, "
    "run `git push` or `waggle sync --unpushed`."
)
TIMEOUT_S = 120
FINDING_CHARS_MAX = 2000
"""Longer than any explanation of waggle's, so that only what a finding quotes can be cut."""
RemotesArg = Annotated[
    tuple[str, ...],
    arg("[REMOTE]...", "git remotes or URLs (default: those that were chosen for the log)"),
]
TimeoutOpt = Annotated[float, opt("seconds to wait for an unresponsive remote", "S", minimum=1)]


class SpaceSynced(Model, frozen=True, kw_only=True):
    """The result of syncing one space."""

    report: Report
    """What was exchanged with the remotes."""
    admitted: dict[str, int]
    """The number of accepted entries in each log. It is empty with `--send`."""
    held_back: dict[str, int]
    """The number of entries in each log that are verified but not accepted (yet)."""
    begun: list[FirstPush]
    """Remotes that received this replica's log for the first time, and how much they got."""
    waiting: WithheldCandidates | None = None
    """Candidates whose files were not sent, because that would publish unpushed commits."""
    large: LargeContent | None = None
    """Git LFS content of candidates, which could not be uploaded."""
    doubles: list[str] = msgspec.field(default_factory=list)
    """Tasks removed as duplicates, because another device imported the same lines earlier."""
    conflicts: dict[str, str] = msgspec.field(default_factory=dict)
    """If entries have arrived, how devices have counted to different answers apart, by task."""


class Synced(Model, frozen=True, kw_only=True):
    """The result of a sync, for each space."""

    spaces: list[SpaceSynced]
    """The result for each space."""
    skipped: Skipped | None = None
    """What `--skip-refused` keeps on this device."""

    @property
    def whole(self) -> bool:
        """Whether every remote has all local entries and supplied all it has of known logs."""
        remotes = [remote for space in self.spaces for remote in space.report.remotes]
        has_unsent_content = any(space.large for space in self.spaces)
        return not (has_unsent_content or any(item.trouble or item.untaken for item in remotes))


def _format_sync(result: Synced) -> Iterator[str]:
    for space in result.spaces:
        if len(result.spaces) > 1:
            yield f"space {space.report.space}"
        yield from _format_space_sync_report(space)
    if result.skipped is not None:
        yield from format_skipped(result.skipped)


@operation(
    "sync",
    example="waggle sync",
    show=_format_sync,
    progress_style="progress",
    status=lambda result: 0 if result.whole else EXIT_PARTIAL,
    tool=Tool("Sync with git remotes."),
    race_refusal="only the user who started the race decides what leaves this device",
)
def sync(
    context: Context,
    remotes: RemotesArg = (),
    *,
    timeout: TimeoutOpt = TIMEOUT_S,
    unpushed: Annotated[
        bool,
        opt(
            "if candidates are based on commits that you have not pushed, send those commits "
            "too, so that readers of the remote can see them"
        ),
    ] = False,
    skip_refused: Annotated[
        bool,
        opt(
            "if the remote refuses part of the log, such as a file with a secret, keep that part "
            "on this device and send the rest; this device then gets a new id"
        ),
    ] = False,
    send: Annotated[bool, opt("only send this device's log; do not receive")] = False,
) -> Synced:
    """Exchange logs with git remotes.

    Each device records its tasks, candidates and decisions in a log. This command sends this
    device's log, fetches those of other devices, and forwards any that a remote lacks.

    The log has no remote until you choose one. If it has none, the REMOTE that you name becomes
    its remote; without a name, waggle asks in a terminal, and refuses in a script. If it has one,
    REMOTE is used only this time. It is safe to repeat this command.
    """
    if send and skip_refused:
        raise WaggleError(
            "invalid",
            "nothing was sent, because --skip-refused needs a full sync",
            "Run `waggle sync --skip-refused` without --send.",
        )
    if remotes:
        reachable = resolve_named_remotes(context, remotes, timeout)
    else:
        reachable = require_log_remotes(context)
    sync_shared_files(context, wait_until_stable=True)
    known = {} if send else _describe_crossed_decisions(context)
    results = _sync_all_spaces(context, reachable, timeout, unpushed=unpushed, send=send)
    if send:
        return Synced(spaces=results)
    reports = [result.report for result in results]
    skipped = skip_refused_content(context, reachable, reports, timeout) if skip_refused else None
    if skipped is not None:
        results = _sync_all_spaces(context, reachable, timeout, unpushed=unpushed)
    if any(remote.received for result in results for remote in result.report.remotes):
        _read_finished_questions(context.space)
    _refresh_queue_if_used(context)
    for name, text in _describe_crossed_decisions(context).items():
        if name not in known:
            context.emit("notice", f"{text} To see what you can do, run `waggle status`.")
    sync_shared_files(context, wait_until_stable=True)
    return Synced(spaces=results, skipped=skipped)


def _sync_all_spaces(
    context: Context,
    reachable: Sequence[Remote],
    timeout_s: float,
    *,
    unpushed: bool,
    send: bool = False,
) -> list[SpaceSynced]:
    results: list[SpaceSynced] = []
    for name in context.spaces_to_sync:
        # Opening a space again would be a large part of the cost of a send.
        is_open = send and name == context.space.name
        with nullcontext(context.space) if is_open else context.open_space(name) as space:
            withheld = publish_withheld_commits(
                space,
                reachable,
                lambda refs: unpushed or _confirm_unpushed_commits(context, space, refs),
                retry=not send,
            )
            synced = _sync_space(context, space, reachable, timeout_s, withheld, send=send)
        results.append(synced)
        reachable = drop_unreachable_remotes(reachable, synced.report, send=send)
    return results


def _describe_crossed_decisions(context: Context) -> dict[str, str]:
    """Return each blocked yes and each late no, by id."""
    if not (is_package_present("workqueue") and may_have_crossed(context.space.refresh_view())):
        return {}
    from waggle.workqueue.attention.decision_reader import (
        describe_crossed_decisions,  # slow to load
    )

    return describe_crossed_decisions(context.space)


def _read_finished_questions(space: LocalSpace) -> None:
    """Read the finished questions that have arrived, so that they do not pile up for `status`."""
    if "done" in read_question_states(space.refresh_view()).values():
        from waggle.core.winners.finished_questions import divide_questions  # slow to import

        divide_questions(space)


def _refresh_queue_if_used(context: Context) -> None:
    """Rebuild `waggle/next` with the new entries, if any device has run the queue."""
    space = context.space
    has_settings = local_files.WORK_SETTINGS.exists(space.store_dir)
    if not (has_settings or has_worker_candidates(space.refresh_view())):
        return
    from waggle.workqueue.workers.sync_upkeep import refresh_integration_branch

    refresh = partial(_refresh_snapshot, context)
    refresh_integration_branch(space, context.environ, refresh, partial(context.emit, "warning"))


def _refresh_snapshot(context: Context) -> Snapshot:
    from waggle.interfaces.commands.landing.land import refresh_queue_snapshot  # slow to import

    return refresh_queue_snapshot(context, is_complete=False)


def _confirm_unpushed_commits(context: Context, space: LocalSpace, refs: Sequence[str]) -> bool:
    """Ask the user whether commits that were never pushed may be published."""
    withheld = summarize_withheld(space.objects, refs) if context.interactive else None
    return withheld is not None and context.confirm(
        f"{format_withheld_candidates(withheld)}\nThe rest of the log is sent either way. Publish "
        "these commits under refs/waggle too, where readers of the remote can see them?"
    )


def _sync_space(
    context: Context,
    space: LocalSpace,
    remotes: Sequence[Remote],
    timeout_s: float,
    withheld: Sequence[str],
    *,
    send: bool,
) -> SpaceSynced:
    transport = Transport(context.repository.common_dir, context.environ, timeout_s)
    context.register_stop(transport.cancel)
    first_pushes: list[FirstPush] = []
    hidden = get_hidden_replicas(space, send_only=send)
    exchange = GitSync(space, transport, hidden=hidden, on_first_push=first_pushes.append)

    def report_exchange(exchanged: Exchanged) -> None:
        received = format_count(sum(exchanged.received.values()), "new entry")
        summary = exchanged.trouble.text if exchanged.trouble else "sent" if send else received
        context.emit("remote", f"{space.name}: {exchanged.remote}: {summary}")

    # The content must arrive before others see its pointers.
    unsent_content = upload_content(space, remotes, timeout_s)
    sent = SpaceSynced(
        report=(exchange.send if send else exchange.sync)(remotes, report_exchange),
        admitted={},
        held_back={},
        begun=first_pushes,
        waiting=summarize_withheld(space.objects, withheld),
        large=unsent_content,
    )
    if send:
        return sent
    # A trust decision applies wherever it is in a log, so all new entries must be read before
    # reporting which logs are accepted. Folding does that, and here it does not delay a reader.
    space.refresh_view()
    for message in archive_when_due(space, transport, remotes, sent.report):
        context.emit("remote", f"{space.name}: {message}")
    admitted, held_back = space.count_accepted_and_unaccepted()
    upkeep = run_upkeep(
        FinishedSync(space=space, transport=transport, report=sent.report, by=context.agent)
    )
    for warning in upkeep.warnings:
        context.emit("warning", warning)
    conflicts = {}
    if len(admitted) > 1 and any(exchanged.received for exchanged in sent.report.remotes):
        conflicts = _list_answer_conflicts(space)
    return msgspec.structs.replace(
        sent,
        admitted=admitted,
        held_back=held_back,
        doubles=upkeep.removed_duplicates,
        conflicts=conflicts,
    )


def _list_answer_conflicts(space: LocalSpace) -> dict[str, str]:
    """Return how devices have answered the same question differently, by task."""
    db = space.refresh_view()
    if not (has_counted_choices(db) or has_past_decisions(db)):
        return {}
    from waggle.core.winners.steps import find_counting_conflicts  # slow to load

    return find_counting_conflicts(space)


def _format_space_sync_report(result: SpaceSynced) -> Iterator[str]:
    report = result.report
    if report.was is not None:
        yield (
            f"This clone is now device {shorten_id(report.replica)} instead of "
            f"{shorten_id(report.was)}, because its log was changed or shortened elsewhere, and "
            "waggle had to start a new one. Nothing was deleted from this clone."
        )
    yield (
        f"Committed {format_count(report.sealed, 'new entry')} to this device's log, which now "
        f"has {format_count(report.head, 'entry')}."
    )
    for exchanged in report.remotes:
        yield from _format_remote_sync_report(exchanged, report)
    for replica, count in result.held_back.items():
        yield (
            f"waggle has not accepted {format_count(count, 'entry')} from device "
            f"{format_device(replica)}, so that work is ignored here. To see why, and how to "
            "accept it, run `waggle members`."
        )
    if result.waiting is not None:
        yield (
            "The files of some candidates were not sent. "
            f"{format_withheld_candidates(result.waiting)}"
        )
        yield f"  {UNPUSHED_HINT}"
    if result.doubles:
        from waggle.workqueue.integration.duplicate_tasks import describe_removed_duplicates

        yield describe_removed_duplicates(result.doubles)
    for task, conflict in result.conflicts.items():
        yield f"task {shorten_id(task)}: {conflict}"
    if result.large is not None:
        yield f"The Git LFS content of {format_truncated_list(result.large.files, 3)} was not sent."
        yield f"  {result.large.reason}"
        yield (
            "  Other devices need that content to apply the candidates. To send it, run "
            f"`{result.large.command}`."
        )


def _format_remote_sync_report(exchanged: Exchanged, report: Report) -> Iterator[str]:
    name = sanitize_line(exchanged.remote, 80)
    if exchanged.fetched or exchanged.checked:
        yield f"{name}: {describe_exchange(exchanged, report)}"
    if exchanged.trouble is not None:
        yield f"{name}: {describe_sync_failure(exchanged.trouble)}"
        yield f"  {exchanged.trouble.next_step}"
    for replica in exchanged.untaken:
        yield (
            f"{name}: waggle ignored this remote's copy of the log of device "
            f"{format_device(replica)}, because it failed verification. That device's newest work "
            "may be missing here."
        )
        yield (
            "  To repair the copy, run `waggle sync` on that device. If you do not know the "
            f"device, exclude it with `waggle members distrust {shorten_id(replica)} --reason "
            "TEXT`."
        )
    for replica, reason in exchanged.beats.refused.items():
        yield (
            f"waggle ignored the heartbeats of device {sanitize_line(replica, 12)}, so its agents "
            "may look inactive in `waggle members`. The log is not affected. Reason: "
            f"{sanitize_line(reason)}"
        )
    if exchanged.beats.trouble is not None:
        yield (
            f"{name}: waggle could not exchange heartbeats, so active agents may look inactive in "
            f"`waggle members`. The error was ({exchanged.beats.trouble.kind}): "
            f"{sanitize_line(exchanged.beats.trouble.text)}"
        )
    yield from map(format_log_finding, exchanged.findings)


def describe_exchange(exchanged: Exchanged, report: Report) -> str:
    """Return what was received from a remote, and how much of this device's log it has."""
    sentences = []
    if received := sum(exchanged.received.values()):
        devices = format_count(len(exchanged.received), "device")
        sentences.append(f"Received {format_count(received, 'new entry')} from {devices}.")
    elif exchanged.fetched:
        sentences.append("Received no new entries.")
    if not exchanged.takes:
        sentences.append("waggle only fetches from here, and pushes to git's push URL instead.")
    elif not report.head:
        sentences.append("This device has no entries to send.")
    else:
        entries = format_count(report.head, "entry")
        sentences.append(f"The remote has {exchanged.own} of this device's {entries}.")
    if relayed := [replica for replica in exchanged.pushed if replica != report.replica]:
        sentences.append(f"Forwarded the logs of {format_count(len(relayed), 'other device')}.")
    return " ".join(sentences)


def describe_sync_failure(problem: RemoteProblem) -> str:
    """Return that a sync with a remote has failed, with the remote's or git's explanation."""
    reason = sanitize_line(problem.text, REFUSAL_CHARS_MAX)
    return f"The sync with this remote did not finish ({problem.kind}): {reason}"


def format_log_finding(finding: Finding) -> str:
    """Return a problem with a log on one line, after the log and the entry that it concerns."""
    labels: list[str] = [finding.kind]
    if finding.replica:
        place = f"the log of device {sanitize_line(format_device(finding.replica, 12))}"
        if finding.seq:
            place += f", at entry {finding.seq}"
        labels.append(place)
    return ": ".join([*labels, sanitize_line(finding.what, FINDING_CHARS_MAX)])
