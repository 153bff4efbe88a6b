"""Read log segments from git and verify them before they are used.

Anything that fails verification is rejected with a reason, and tips.py decides what to do with it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from hashlib import blake2b

import msgspec
from msgspec import Struct

from waggle.base.errors import DamagedError
from waggle.base.git.repo import Repo
from waggle.base.git.subprocess_git import SEGMENT_OBJECT_BYTES_MAX, MissingObjectError
from waggle.base.utils.clock import SEGMENT_BYTES_MAX, is_in_future
from waggle.base.utils.ids import derive_replica_id
from waggle.base.utils.parsing import prepare_type
from waggle.core.log.format.chain import Head, Link, Refusal, make_initial_head
from waggle.core.log.format.entry import decode_envelope
from waggle.core.log.format.segment import (
    CONTENT_DIR,
    ENTRIES_FILE,
    SegmentStatement,
    parse_segment_message,
    split_entry_lines,
    validate_segment,
)
from waggle.core.log.format.sshsig import format_public_key, verify_and_get_public_key
from waggle.core.log.journal.identity import encode_reappended_body
from waggle.core.log.journal.journal import Journal, PendingLine

SIGNING_KEYS_MAX = 1 << 16
"""The number of commits whose verified signature a process remembers, at about 170 bytes each."""


class Segment(Struct, frozen=True):
    """A log segment as stored in git: its statement and raw lines."""

    statement: SegmentStatement
    lines: list[bytes]


class MissingObjectRefusal(Refusal, frozen=True):
    """A temporary refusal: an object is missing but may arrive later."""

    name: str


class InvalidSegmentError(DamagedError):
    """A commit is not a valid segment of its log."""

    def __init__(self, detail: str) -> None:
        super().__init__(
            "damaged",
            f"a device's log is damaged, so waggle cannot read it: {detail}",
            "Run `waggle verify` to see what is damaged, then `waggle sync` to fetch the log "
            "again.",
        )
        self.detail = detail


class SegmentReader:
    """Reads log segments from a repository."""

    def __init__(self, objects: Repo) -> None:
        self.objects = objects

    def read_segment(self, oid: str, space: str, replica: str) -> Segment:
        """Read and authenticate a segment, or raise InvalidSegmentError or MissingObjectError."""
        try:
            commit = self.objects.read_bytes(oid, SEGMENT_OBJECT_BYTES_MAX)
            statement = verify_segment_commit(commit, space, replica)
            lines = split_entry_lines(
                self.objects.read_file_in_raw_commit(oid, commit, ENTRIES_FILE, SEGMENT_BYTES_MAX)
            )
        except ValueError as error:
            raise InvalidSegmentError(f"log segment {oid[:12]}: {error}") from error
        return Segment(statement, lines)

    def get_signing_key(self, oid: str) -> str:
        """Return the one-line public key that signed an already verified segment."""
        return format_public_key(_verify_commit_signature(self.objects.read_bytes(oid)))

    def is_signed(self, oid: str) -> bool:
        """Return whether a commit has a valid signature from any key. Rewritten commits do not."""
        try:
            self.get_signing_key(oid)
        except MissingObjectError, ValueError:
            return False  # missing or unsigned
        return True

    def get_parents(self, oid: str) -> list[str]:
        """Return all parents of a commit, or raise MissingObjectError."""
        return parse_commit_parents(self.objects.read_bytes(oid))

    def get_last_timestamp(self, oid: str) -> int:
        """Return the timestamp of a verified segment's last entry, or 0 if it is unreadable."""
        try:
            lines = split_entry_lines(self.objects.read_file(oid, ENTRIES_FILE))
            return decode_envelope(lines[-1]).at
        except MissingObjectError, ValueError:
            # Its objects are missing, which reading the chain reports in detail.
            return 0

    def find_entry_files_revision(self, tip: str, timestamp: int) -> str | None:
        """Return the `COMMIT:PATH` of the files attached to the entry with `timestamp`, or None."""
        for oid, statement in self.walk_backward(tip):
            lines = split_entry_lines(self.objects.read_file(oid, ENTRIES_FILE))
            if decode_envelope(lines[0]).at > timestamp:
                continue
            for seq, line in enumerate(lines, statement.first):
                if decode_envelope(line).at == timestamp:
                    return f"{oid}:{CONTENT_DIR}/{seq}"
            break
        return None

    def walk_backward(self, oid: str) -> Iterator[tuple[str, SegmentStatement]]:
        """Yield unverified `(commit, statement)` pairs from the segment `oid` back to the first.

        Raise InvalidSegmentError or MissingObjectError if the chain is broken.
        """
        commit_id = oid
        next_first_seq = 2**62  # above every seq
        while True:
            try:
                commit = self.objects.read_bytes(commit_id, SEGMENT_OBJECT_BYTES_MAX)
                statement = parse_segment_message(commit.partition(b"\n\n")[2].decode())
            except ValueError as error:
                raise InvalidSegmentError(f"log segment {commit_id[:12]}: {error}") from error
            if not 0 < statement.first <= statement.last < next_first_seq:
                raise InvalidSegmentError(f"log segment {commit_id[:12]} is out of order")
            next_first_seq = statement.first
            yield commit_id, statement
            if statement.first == 1:
                return  # all parents of the first segment are attached commits
            parents = parse_commit_parents(commit)
            if not parents:
                return
            commit_id = parents[0]

    def walk_forward(
        self, oid: str, space: str, replica: str, after: Head | None = None
    ) -> Iterator[tuple[str, list[Link]] | Refusal]:
        """Yield the commit id and verified entries of each segment after `after`, up to `oid`.

        By default this starts at the first entry. If the chain is invalid, the last item is a
        Refusal.
        """
        head = after or make_initial_head(space, replica)
        try:
            for commit_id in self._list_commits_after(oid, head.seq):
                segment = self.read_segment(commit_id, space, replica)
                result = validate_segment(head, *_skip_known_lines(segment, head))
                if isinstance(result, Refusal):
                    yield result
                    return
                yield commit_id, result
                head = Head(result[-1].seq, result[-1].id, result[-1].envelope.at)
        except MissingObjectError as error:
            yield MissingObjectRefusal(
                head.seq + 1, f"the git object {error} is missing", error.name
            )
        except InvalidSegmentError as error:
            yield Refusal(head.seq + 1, error.detail)

    def _list_commits_after(self, oid: str, seq: int) -> list[str]:
        """Return the segments that follow `seq`, oldest first."""
        commits: list[str] = []
        for commit_id, statement in self.walk_backward(oid):
            if statement.last <= seq:
                break
            commits.append(commit_id)
            if statement.first <= seq + 1:
                break
        return commits[::-1]

    def iter_valid_links(
        self, oid: str, space: str, replica: str, after: Head | None = None
    ) -> Iterator[tuple[str, Link]]:
        """Yield each entry with its segment's commit id, until a segment fails verification."""
        for part in self.walk_forward(oid, space, replica, after):
            if isinstance(part, Refusal):
                return
            commit_id, links = part
            for link in links:
                yield commit_id, link


def verify_segment_commit(commit: bytes, space: str, replica: str) -> SegmentStatement:
    """Return the statement of a raw segment commit that the log's own replica has signed.

    Raise ValueError with the reason if the commit is not a segment of that log.
    """
    statement = parse_segment_message(commit.partition(b"\n\n")[2].decode())  # may raise ValueError
    is_for_log = (statement.space, statement.replica) == (space, replica)
    if not is_for_log or get_commit_signer(commit) != replica:
        raise ValueError("it was signed for another log or by another device")
    return statement


def get_commit_signer(commit: bytes) -> str:
    """Return the replica that signed a raw commit, or raise ValueError."""
    return derive_replica_id(_verify_commit_signature(commit))


_signing_keys: dict[bytes, bytes] = {}
"""The key that signed each commit that this process has verified, by the commit's digest."""


def _verify_commit_signature(commit: bytes) -> bytes:
    """Return the raw public key that signed a raw commit, or raise ValueError.

    The signature is the largest cost of reading a segment, so the result is remembered. It belongs
    to the bytes that were checked and not to their object id: a commit that has changed on disk is
    checked again.
    """
    digest = blake2b(commit, digest_size=32).digest()
    key = _signing_keys.get(digest)
    if key is None:
        key = verify_and_get_public_key(*_split_signature(commit))
        if len(_signing_keys) >= SIGNING_KEYS_MAX:
            _signing_keys.clear()
        _signing_keys[digest] = key
    return key


def parse_commit_parents(commit: bytes) -> list[str]:
    """Return the parent ids of a raw commit."""
    header = commit.partition(b"\n\n")[0]
    return [row[7:].decode() for row in header.split(b"\n") if row.startswith(b"parent ")]


def _skip_known_lines(segment: Segment, head: Head) -> tuple[SegmentStatement, list[bytes]]:
    """Drop the lines up to `head`. The final chain hash must still match."""
    first = segment.statement.first
    if first > head.seq:
        return segment.statement, segment.lines
    remainder = msgspec.structs.replace(segment.statement, first=head.seq + 1)
    return remainder, segment.lines[head.seq + 1 - first :]


def _split_signature(commit: bytes) -> tuple[str, bytes]:
    """Split a commit into its armored signature and the signed payload."""
    header, _, text = commit.partition(b"\n\n")
    field = re.search(rb"\ngpgsig (.*(?:\n .*)*)", header)  # continued lines start with a space
    if field is None:
        raise ValueError("it is not signed")
    unsigned_header = header[: field.start()] + header[field.end() :]
    return field[1].replace(b"\n ", b"\n").decode("ascii"), unsigned_header + b"\n\n" + text


# --- entries that exist only in this store -------------------------------------------------------
# A store that was rolled back (a restored disk, a cloned machine) may commit segments before it
# sees what its other copy wrote in the meantime. The log continues with one of the two histories.
# Entries that exist only in this store's segments are read back so that they can be appended again
# under the new replica.


class _AttachmentFields(Struct):
    """The fields of a log line that name its attached files."""

    files: tuple[str, ...] = ()


_attachment_decoder = msgspec.json.Decoder(prepare_type(_AttachmentFields))


def collect_diverged_entries(objects: Repo, journal: Journal, space: str) -> list[PendingLine]:
    """Return the entries in this journal's segments that no other history of the log contains.

    They are ordered oldest first, and there are none unless the log is forked. The segments are
    verified like any other replica's.
    """
    logs = SegmentReader(objects)
    own_tip, other_tips = _split_own_tips(journal, space)
    if own_tip is None or not other_tips:
        return []
    shared_segments = {oid for tip in other_tips for oid, _ in logs.walk_backward(tip)}
    after = _find_last_head(logs, own_tip, lambda oid: oid in shared_segments)
    other_ids = {
        link.id
        for tip in other_tips
        for _, link in logs.iter_valid_links(tip, space, journal.replica, after)
    }
    return [
        build_pending_line(objects, logs, oid, link)
        for oid, link in logs.iter_valid_links(own_tip, space, journal.replica, after)
        if link.id not in other_ids
    ]


def collect_future_entries(
    objects: Repo, journal: Journal, space: str, wall_ms: int
) -> list[PendingLine]:
    """Return the entries in this store's segments whose timestamps are in the future.

    They were written while the clock was wrong, and every device would ignore them until that time.
    Former replicas of this store are included, because they may have used the same clock.
    """
    logs = SegmentReader(objects)
    tips_by_replica = {
        replica: [oid for oid, _, _ in journal.get_tips(space, replica)]
        for replica in journal.list_former_replicas()
    }
    own_tip, _ = _split_own_tips(journal, space)
    tips_by_replica[journal.replica] = []
    if own_tip:
        tips_by_replica[journal.replica].append(own_tip)

    def is_past(oid: str) -> bool:
        return not is_in_future(logs.get_last_timestamp(oid), wall_ms)

    pending = []
    for replica, tips in tips_by_replica.items():
        if len(tips) != 1:
            continue  # for a fork, the operator chooses the history
        after = _find_last_head(logs, tips[0], is_past)
        for oid, link in logs.iter_valid_links(tips[0], space, replica, after):
            if is_in_future(link.envelope.at, wall_ms):
                pending.append(build_pending_line(objects, logs, oid, link))
    return pending


def _find_last_head(logs: SegmentReader, tip: str, matches: Callable[[str], bool]) -> Head | None:
    """Return the head of the newest segment up to `tip` whose commit id `matches`, or None."""
    for oid, statement in logs.walk_backward(tip):
        if matches(oid):
            return Head(statement.last, statement.hash, logs.get_last_timestamp(oid))
    return None


def _split_own_tips(journal: Journal, space: str) -> tuple[str | None, list[str]]:
    """Return the newest segment that this journal committed, and the tips of other histories."""
    tips = sorted(journal.get_tips(space, journal.replica), key=lambda tip: (-tip[1], tip[0]))
    own_tips = [oid for oid, seq, entry_id in tips if journal.get_id_at(space, seq) == entry_id]
    other_tips = [oid for oid, _, _ in tips if oid not in own_tips]
    if not own_tips:
        return None, other_tips
    return own_tips[0], other_tips


def build_pending_line(objects: Repo, logs: SegmentReader, oid: str, link: Link) -> PendingLine:
    """Prepare an entry of a segment, with its attached files and commits, to be appended again."""
    try:
        paths = _attachment_decoder.decode(link.line).files
    except msgspec.DecodeError:
        paths = ()  # an entry kind from a newer version, where `files` means something else
    content = {path: objects.read_file(oid, f"{CONTENT_DIR}/{link.seq}/{path}") for path in paths}
    # An entry mentions the id of each commit that is attached for it.
    commits = [parent for parent in logs.get_parents(oid) if parent.encode() in link.line]
    _, statement = next(logs.walk_backward(oid))
    encoded = encode_reappended_body(statement.replica, link.id, link.line)
    return PendingLine(encoded, content=content, commits=commits)
