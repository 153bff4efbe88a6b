"""Continue a log without the entries and commits that a host refuses.

Each segment descends from all earlier ones, so one refused file blocks everything after it, and a
log cannot be rewritten without forking it. The store therefore continues as a new replica and
appends the unsent entries again, except for the refused ones. The old log stays complete on this
device, and is no longer pushed to the hosts that refused it.

Hosts word their objections freely, so the refused parts are found by pushing parts and bisecting.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.commit_objects import encode_commit
from waggle.base.git.remote import Remote
from waggle.base.git.remote_errors import RemoteProblem, get_refusal_next_step
from waggle.base.git.transport import Transport
from waggle.base.utils import local_files
from waggle.base.utils.sqlite import hold_lock
from waggle.core.log.format.chain import Link, Refusal
from waggle.core.log.format.segment import (
    CONTENT_DIR,
    ENTRIES_FILE,
    add_commit_signature,
    format_commit_identity,
)
from waggle.core.log.format.sshsig import sign_message
from waggle.core.log.journal import identity
from waggle.core.log.journal.journal import PendingLine
from waggle.core.log.space import LocalSpace
from waggle.core.log.storage.segments import SegmentReader, build_pending_line

PROBES_MAX = 200
"""The number of trial pushes to one remote. Each refused part takes about a dozen."""
_UNCHANGED = "nothing was skipped"


class UnsentEntry(Struct, frozen=True):
    """An entry that a remote lacks, ready to be appended again."""

    link: Link
    pending: PendingLine


_Part = UnsentEntry | str
"""What a host can refuse separately: an entry with its files, or the id of an attached commit."""


class RefusedLog(Struct, frozen=True, kw_only=True):
    """What hosts refuse of this replica's log in one space."""

    remotes: tuple[Remote, ...]
    sent_seq: int
    """The sequence number up to which all of them have the log."""
    entries: Mapping[str, str]
    """The kind of each refused entry, by id."""
    commits: frozenset[str]


def may_be_about_content(failure: RemoteProblem | None) -> bool:
    """Return whether a push might succeed without some of what it contained."""
    if failure is None:
        return False
    return failure.kind == "full" or (failure.kind == "denied" and failure.refusal is not None)


def list_refused_replicas(space: LocalSpace, remote: Remote) -> set[str]:
    """Return the former replicas of this store whose logs `remote` has refused."""
    return {
        replica
        for name, cache_key, replica in _load_refused_logs(space.store_dir)
        if (name, cache_key) == (space.name, remote.cache_key)
    }


def _load_refused_logs(store_dir: str) -> list[tuple[str, str, str]]:
    return local_files.REFUSED_LOGS.load(store_dir, list[tuple[str, str, str]]) or []


def find_refused_parts(
    space: LocalSpace, transport: Transport, remotes: Sequence[Remote], sent_seq: int
) -> RefusedLog:
    """Find out which entries and commits after `sent_seq` any of `remotes` refuses.

    Raise `not_allowed` if leaving some out would not help, and `unreachable` if a remote fails.
    """
    unsent = _read_unsent_entries(space, space.name, sent_seq)
    commits = dict.fromkeys(commit for entry in unsent for commit in entry.pending.commits)
    parts: list[_Part] = [*commits, *unsent]
    refused = [
        part for remote in remotes for part in _Prober(space, transport, remote).find_refused(parts)
    ]
    return RefusedLog(
        remotes=tuple(remotes),
        sent_seq=sent_seq,
        entries={
            part.link.id: part.link.envelope.kind for part in refused if not isinstance(part, str)
        },
        commits=frozenset(part for part in refused if isinstance(part, str)),
    )


def bisect_refused[T](parts: Sequence[T], is_refused: Callable[[Sequence[T]], bool]) -> list[T]:
    """Return the `parts` that are refused on their own."""
    if not parts or not is_refused(parts):
        return []
    if len(parts) == 1:
        return [*parts]
    half = len(parts) // 2
    return [*bisect_refused(parts[:half], is_refused), *bisect_refused(parts[half:], is_refused)]


class _Prober:
    """Pushes parts of a log to a temporary ref, in commits that look like log segments."""

    def __init__(self, space: LocalSpace, transport: Transport, remote: Remote) -> None:
        self._space = space
        self._transport = transport
        self._remote = remote
        self._probe_count = 0

    def find_refused(self, parts: Sequence[_Part]) -> list[_Part]:
        """Return the `parts` that the remote refuses. Raise an error if there are none."""
        failure = self._push_parts(())
        if failure:
            problem = (
                f"refuses even an empty log, so leaving out parts would not help ({failure.text})"
            )
        else:
            refused = bisect_refused(parts, lambda some: bool(self._push_parts(some)))
            if refused:
                return refused
            problem = (
                "refuses this device's log as a whole, but accepts each entry and candidate on "
                "its own, so there is no part to leave out"
            )
        raise WaggleError(
            "not_allowed",
            f"{_UNCHANGED}: {self._remote.name} {problem}",
            get_refusal_next_step("denied", "protected"),
        )

    def _push_parts(self, parts: Sequence[_Part]) -> RemoteProblem | None:
        """Return the remote's refusal of `parts`, or None if it accepts them."""
        remote = self._remote
        self._probe_count += 1
        if self._probe_count > PROBES_MAX:
            raise WaggleError(
                "limit",
                f"{_UNCHANGED}: after {PROBES_MAX} trial pushes, waggle still has not found all "
                f"the parts of the log that {remote.name} refuses",
                get_refusal_next_step("denied", "protected"),
            )
        ref = f"{remote.prefix}/probe-{self._space.runtime.entropy(8).hex()}"
        result = self._transport.push(remote, {ref: self._write_commit(parts)})
        failure = result.failure or result.refs[ref].failure
        if failure is None:
            self._transport.delete_probe_ref(remote, ref)
        elif not may_be_about_content(failure):
            message = f"{_UNCHANGED}: {remote.name}: {failure.text}"
            raise WaggleError("unreachable", message, failure.next_step)
        return failure

    def _write_commit(self, parts: Sequence[_Part]) -> str:
        space = self._space
        entries = [part for part in parts if not isinstance(part, str)]
        files = {
            f"{CONTENT_DIR}/{entry.link.seq}/{path}": data
            for entry in entries
            for path, data in entry.pending.content.items()
        }
        files[ENTRIES_FILE] = b"".join(entry.link.line + b"\n" for entry in entries)
        unsigned = encode_commit(
            tree=space.objects.write_tree(files),
            parents=[part for part in parts if isinstance(part, str)],
            author=format_commit_identity(space.replica, space.runtime.now_ms() // 1000),
            text="waggle probe\n",
        )
        signature = sign_message(space.owner.get_private_key(), unsigned)
        return space.objects.write_commit(add_commit_signature(unsigned, signature))


def _read_unsent_entries(space: LocalSpace, name: str, sent_seq: int) -> list[UnsentEntry]:
    """Return this replica's committed entries after `sent_seq` in the space called `name`."""
    logs = SegmentReader(space.objects)
    log = (name, space.journal.replica)
    unsent = list[UnsentEntry]()
    for tip, _, _ in space.journal.get_tips(*log)[:1]:
        for segment in logs.walk_forward(tip, *log):
            if isinstance(segment, Refusal):
                message = f"{_UNCHANGED}: this device's log fails verification"
                raise WaggleError(
                    "damaged", message, "To see what is wrong with it, run `waggle verify`."
                )
            oid, links = segment
            unsent += [
                UnsentEntry(link, build_pending_line(space.objects, logs, oid, link))
                for link in links
                if link.seq > sent_seq
            ]
    return unsent


def continue_without_refused(space: LocalSpace, refused_logs: Mapping[str, RefusedLog]) -> None:
    """Switch the store to a new replica whose logs lack the refused parts, given by space."""
    with hold_lock(space.store_dir, "seal"):
        journal = space.journal
        runtime = space.runtime
        journal.reload_replica()
        # The logs are read again, because other processes may have extended them.
        kept = {
            name: [
                _detach_commits(entry.pending, refused.commits)
                for entry in _read_unsent_entries(space, name, refused.sent_seq)
                if entry.link.id not in refused.entries
            ]
            for name, refused in refused_logs.items()
        }
        # This record has no effect on the current replica, so a crash after it is harmless.
        records = _load_refused_logs(space.store_dir) + [
            (name, remote.cache_key, journal.replica)
            for name, refused in refused_logs.items()
            for remote in refused.remotes
        ]
        local_files.REFUSED_LOGS.save(space.store_dir, records)
        identity.rotate_identity(space.store_dir, journal, runtime.entropy, runtime.now_ms(), kept)


def _detach_commits(pending: PendingLine, commits: Collection[str]) -> PendingLine:
    pending.commits = [commit for commit in pending.commits if commit not in commits]
    return pending
