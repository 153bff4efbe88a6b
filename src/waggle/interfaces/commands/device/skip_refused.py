"""`sync --skip-refused`, which gets this device's log past a host that refuses part of it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from waggle.base.git.remote import Remote
from waggle.base.git.transport import Transport
from waggle.base.utils.model import Model
from waggle.base.utils.text import format_count, format_truncated_list, shorten_id
from waggle.core.sync import refused_log
from waggle.core.sync.git_sync import Report
from waggle.core.sync.refused_spaces import continue_as_trusted_device, find_refused_pushes
from waggle.core.votes.candidates import list_ids_by_commits
from waggle.interfaces.commands.context import Context


class Skipped(Model, frozen=True, kw_only=True):
    """What stays on this device because a host refuses it."""

    entries: dict[str, str]
    """The kind of each such entry, by id."""
    candidates: list[str]
    """The candidates whose files stay here."""
    was: str
    """The device id whose log contains them."""
    replica: str
    """The id under which this store continues."""


def skip_refused_content(
    context: Context, remotes: Sequence[Remote], reports: Sequence[Report], timeout_s: float
) -> Skipped | None:
    """Continue the logs that `reports` show as refused, without the refused parts.

    Return None if no log was refused. This needs the operator's key, because the store gets a new
    device id and both ids must be trusted.
    """
    sent_seqs = find_refused_pushes(reports)
    if not any(sent_seqs.values()):
        return None
    key = context.load_operator_key()
    transport = Transport(context.repository.common_dir, context.environ, timeout_s)
    context.register_stop(transport.cancel)
    refused, candidates = dict[str, refused_log.RefusedLog](), list[str]()
    for name, seqs in sent_seqs.items():
        if seqs:
            context.emit(
                "remote",
                f"{name}: Making trial pushes to find out which parts of the log "
                f"{', '.join(seqs)} refuses.",
            )
            refusing = [remote for remote in remotes if remote.name in seqs]
            with context.open_space(name) as space:
                refused[name] = refused_log.find_refused_parts(
                    space, transport, refusing, min(seqs.values())
                )
                candidates += list_ids_by_commits(space.refresh_view(), refused[name].commits)
    previous = context.space.replica
    continue_as_trusted_device(context.space, context.open_space, refused, key, context.agent)
    return Skipped(
        entries={entry: kind for log in refused.values() for entry, kind in log.entries.items()},
        candidates=candidates,
        was=previous,
        replica=context.space.replica,
    )


def format_skipped(skipped: Skipped) -> Iterator[str]:
    """Describe what stays on this device, and what the user may want to do about it."""
    if skipped.entries:
        names = [f"{kind} {shorten_id(entry)}" for entry, kind in skipped.entries.items()]
        count = format_count(len(names), "entry")
        yield (
            f"The remote refuses {count} of the log, which waggle kept on this device and left out "
            f"of the sync: {format_truncated_list(names, 5)}."
        )
    for candidate in map(shorten_id, skipped.candidates):
        yield (
            f"The remote refuses the files of candidate {candidate}, so waggle kept them on this "
            "device, and other devices will not get them."
        )
        yield (
            f"  To keep that candidate out of the merge queue too, run `waggle reject {candidate}`."
        )
    yield (
        "To send the rest, waggle started a new log, so this clone is now device "
        f"{shorten_id(skipped.replica)} instead of {shorten_id(skipped.was)}. Nothing was deleted "
        "from this clone."
    )
    yield (
        "  On each device that trusted the old id without --operator, run `waggle members trust "
        f"{shorten_id(skipped.replica)} --reason TEXT`."
    )
