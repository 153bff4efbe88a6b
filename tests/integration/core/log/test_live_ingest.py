"""Live lines are accepted if their writer signed them, and dropped once git has them."""

from __future__ import annotations

import os
import shutil
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from typing import TYPE_CHECKING

import msgspec
import pytest
from tests.support.logstore.live_writers import LiveWriter, make_segment_reader

from waggle.core.log.format.chain import Head
from waggle.core.log.format.signed_lines import Signer, sign_lines, verify_signed_head
from waggle.core.log.journal import identity
from waggle.core.log.space import LocalSpace
from waggle.core.log.storage import fork_proofs, live_buffer, live_ingest
from waggle.core.log.storage.live_buffer import LiveBuffer
from waggle.core.log.storage.live_ingest import LiveIngester
from waggle.core.log.storage.log_state import LOOKBACK_SEGMENTS
from waggle.core.log.storage.reader import LogReader
from waggle.core.state.tasks import list_visible_tasks

if TYPE_CHECKING:
    from tests.conftest import World


def execute_sql(node: LiveIngester, query: str) -> list[tuple[object, ...]]:
    """Query or modify the buffer file directly."""
    db = sqlite3.connect(node.path, isolation_level=None)
    rows = db.execute(query).fetchall()
    db.close()
    return rows


def get_total_bytes(node: LiveIngester) -> int:
    """Return the total size of the buffered ranges according to the file."""
    (row,) = execute_sql(node, "SELECT sum(length(line) + 256) FROM line")
    assert row == execute_sql(node, "SELECT sum(bytes) FROM run")[0]
    assert isinstance(row[0], int)
    return row[0]


@pytest.fixture
def ingester(space: LocalSpace) -> Iterator[LiveIngester]:
    listener = LiveIngester(space.store_dir, "main", space.journal, make_segment_reader(space))
    yield listener
    listener.close()


def read_buffered_lines(live_buffer: LiveBuffer, writer: LiveWriter, after: int = 0) -> list[bytes]:
    """Return the lines that a reader gets after the seq `after`."""
    head = Head(after, writer.compute_ids()[after], 0)
    return [link.line for link in live_buffer.read_links(writer.replica, head)]


def open_reader(space: LocalSpace) -> LiveBuffer:
    return LiveBuffer(space.store_dir, "main")


# --- ingesting -----------------------------------------------------------------------------------


def test_ingested_lines_are_visible_to_another_reader(
    space: LocalSpace, ingester: LiveIngester
) -> None:
    writer, other = LiveWriter(1).append_lines(5), open_reader(space)
    assert (other.get_heads(), read_buffered_lines(other, writer)) == ({}, [])
    assert ingester.ingest_message(writer.make_message(1, 3)).count == 3
    before = other.get_change_token(), ingester.get_change_token()
    assert ingester.ingest_message(writer.make_message(4, 5)).status == "appended"
    assert other.get_change_token() != before[0]
    assert ingester.get_change_token() != before[1], "the daemon reads through its own connection"
    assert read_buffered_lines(other, writer) == writer.lines
    assert read_buffered_lines(other, writer, 3) == writer.lines[3:]
    end = other.get_heads()[writer.replica]
    assert (end.seq, end.id) == (5, writer.compute_ids()[5])
    other.close()


def test_buffer_is_empty_if_no_daemon_ever_ran(space: LocalSpace) -> None:
    other = open_reader(space)
    assert (other.get_heads(), other.get_change_token()) == ({}, (0, 0))
    assert read_buffered_lines(other, LiveWriter(1)) == []
    assert other.get_signed_lines("ab" * 16, 0) is None
    assert not os.path.exists(os.path.dirname(other.path))


def test_gap_is_requested_and_overlap_adds_only_new_lines(ingester: LiveIngester) -> None:
    writer = LiveWriter(1).append_lines(9)
    assert ingester.ingest_message(writer.make_message(1, 2)).status == "appended"
    gap = ingester.ingest_message(writer.make_message(5, 6))
    assert (gap.status, gap.request_after) == ("gap", 2)
    assert ingester.ingest_message(writer.make_message(1, 6)).count == 4
    assert ingester.ingest_message(writer.make_message(5, 6)).status == "duplicate"
    assert ingester.ingest_message(writer.make_message(2, 9)).count == 3
    assert read_buffered_lines(ingester, writer) == writer.lines


CHANGES: dict[str, dict[str, object]] = {
    "another signature": {"signature": bytes(64)},
    "another seq": {"seq": 4},
    "another hash": {"hash": "ab" * 32},
    "another space": {"space": "other"},
    "another replica": {"replica": "ab" * 16},
}


@pytest.mark.parametrize("change", CHANGES)
def test_head_not_signed_by_writer_is_refused(change: str, ingester: LiveIngester) -> None:
    message = LiveWriter(1).append_lines(9).make_message(1, 3)
    head = msgspec.structs.replace(message.head, **CHANGES[change])
    lines = (*message.lines, message.lines[-1])[: head.seq]
    outcome = ingester.ingest_message(msgspec.structs.replace(message, head=head, lines=lines))
    assert (outcome.status, bool(outcome.reason)) == ("refused", True)
    assert ingester.get_heads() == {}


@pytest.mark.parametrize("count", [0, 2, 4])
def test_wrong_line_count_is_refused(count: int, ingester: LiveIngester) -> None:
    writer = LiveWriter(1).append_lines(9)
    message = msgspec.structs.replace(writer.make_message(1, 3), lines=tuple(writer.lines[:count]))
    assert ingester.ingest_message(message).status == "refused"
    assert ingester.get_heads() == {}


def test_other_lines_under_signed_head_are_refused_without_fork_proof(
    space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(4)
    ingester.ingest_message(writer.make_message(1, 2))
    mangled = msgspec.structs.replace(
        writer.make_message(3, 4), lines=tuple(LiveWriter(2).append_lines(4).lines[2:])
    )
    outcome = ingester.ingest_message(mangled)
    assert (outcome.status, outcome.request_after) == ("refused", 0)
    assert ingester.ingest_message(writer.make_message(3, 4)).status == "appended"
    assert fork_proofs.get_fork_seqs_by_replica(space.journal, "main") == {}


@pytest.mark.parametrize(
    "bad",
    [b"[]", b'{"at":1,"by":{"name":"ann"},"kind":"a.b"}', b'{"at":%d,"x":%s}' % (2**60, b"[" * 99)],
    ids=["not a valid entry", "its clock goes back", "nested"],
)
def test_invalid_line_is_refused_even_if_signed(bad: bytes, ingester: LiveIngester) -> None:
    writer = LiveWriter(1).append_lines(2)
    ingester.ingest_message(writer.make_message(1, 2))
    writer.lines.append(bad)
    outcome = ingester.ingest_message(writer.make_message(3, 3))
    assert (outcome.status, outcome.request_after) == ("refused", None)
    assert "entry 3" in outcome.reason
    assert len(read_buffered_lines(ingester, writer)) == 2


def test_buffered_lines_can_be_relayed_under_original_signature(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(9)
    for first, last in ((1, 2), (3, 5), (6, 9)):
        ingester.ingest_message(writer.make_message(first, last))
    assert ingester.get_signed_lines(writer.replica, 0) == writer.make_message(1, 9)
    assert ingester.get_signed_lines(writer.replica, 1, limit=7) == writer.make_message(2, 5)
    assert ingester.get_signed_lines(writer.replica, 5, limit=3) is None
    assert ingester.get_signed_lines(
        writer.replica, 0, bytes_max=3 * len(writer.lines[0])
    ) == writer.make_message(1, 2)
    assert ingester.get_signed_lines(writer.replica, 9) is None
    writer.commit_through(world, space, 4)
    ingester.drop_lines_already_in_git(writer.replica)
    assert ingester.get_signed_lines(writer.replica, 2) is None
    relayed = ingester.get_signed_lines(writer.replica, 4)
    assert relayed == writer.make_message(5, 9)
    verify_signed_head(relayed.head)


# --- reconciling with git ------------------------------------------------------------------------


def test_lines_delivered_by_git_are_dropped(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer, other = LiveWriter(1).append_lines(8), open_reader(space)
    ingester.ingest_message(writer.make_message(1, 6))
    writer.commit_through(world, space, 4)
    assert ingester.drop_lines_already_in_git(writer.replica) is None
    assert read_buffered_lines(other, writer, 4) == writer.lines[4:6]
    assert read_buffered_lines(other, writer, 2) == [], "it begins where git ends"
    writer.commit_through(world, space, 8)
    assert ingester.ingest_message(writer.make_message(6, 8)).status == "duplicate"
    assert other.get_heads() == {}
    writer.append_lines(2)
    assert ingester.ingest_message(writer.make_message(9, 10)).count == 2
    assert read_buffered_lines(other, writer, 8) == writer.lines[8:]
    other.close()


def test_entry_is_found_when_git_delivers_it_during_check(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(6)
    ingester.ingest_message(writer.make_message(1, 6))

    class RacingBuffer(LiveBuffer):
        """A reader during whose call the daemon trims the lines that git has delivered."""

        def has_entry(self, replica: str, head: Head) -> bool:
            writer.commit_through(world, space, 6)
            assert ingester.drop_lines_already_in_git(replica) is None
            return super().has_entry(replica, head)

    live_buffer = RacingBuffer(space.store_dir, "main")
    log_reader = LogReader("main", space.journal, live_buffer, lambda: space.objects)
    ends, head = log_reader.get_log_ends()[writer.replica], live_buffer.get_heads()[writer.replica]
    assert log_reader.has_entry(writer.replica, ends, head)
    live_buffer.close()


@pytest.mark.parametrize("before", [0, 2])
def test_no_entry_is_missed_when_git_delivers_it_during_read(
    world: World, space: LocalSpace, ingester: LiveIngester, before: int
) -> None:
    """`before` is how many entries git had when the reader looked up the end of the log."""
    writer = LiveWriter(1).append_lines(8)
    if before:
        writer.commit_through(world, space, before)
    ingester.ingest_message(writer.make_message(before + 1, 6))
    log_reader = LogReader("main", space.journal, open_reader(space), lambda: space.objects)
    ((oid, _),) = log_reader.get_log_ends()[writer.replica]
    writer.commit_through(world, space, 5)
    ingester.drop_lines_already_in_git(writer.replica)
    batches = log_reader.read_batches(
        writer.replica, oid, log_reader.get_initial_head(writer.replica)
    )
    assert [link.line for links in batches for link in links] == writer.lines[:6]
    log_reader.live_buffer.close()


def test_log_end_is_found_when_git_delivers_it_during_lookup(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(6)
    ingester.ingest_message(writer.make_message(1, 6))

    class RacingBuffer(LiveBuffer):
        """A reader during whose call the daemon trims the lines that git has delivered."""

        def get_heads(self) -> dict[str, Head]:
            writer.commit_through(world, space, 6)
            assert ingester.drop_lines_already_in_git(writer.replica) is None
            return super().get_heads()

    live_buffer = RacingBuffer(space.store_dir, "main")
    log_reader = LogReader("main", space.journal, live_buffer, lambda: space.objects)
    assert [seq for _, seq in log_reader.get_log_ends()[writer.replica]] == [6]
    live_buffer.close()


def test_message_can_extend_log_known_only_from_git(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(6)
    writer.commit_through(world, space, 2)
    writer.commit_through(world, space, 4)
    assert ingester.ingest_message(writer.make_message(6, 6)).request_after == 4
    assert ingester.ingest_message(writer.make_message(2, 3)).status == "duplicate"
    assert ingester.ingest_message(writer.make_message(3, 6)).count == 2


def test_timestamps_must_increase_after_entries_in_git(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(3)
    writer.commit_through(world, space, 3)
    writer.lines.append(writer.lines[2])
    assert ingester.ingest_message(writer.make_message(4, 4)).status == "refused"


def test_buffer_is_dropped_when_its_base_in_git_is_lost(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(6)
    writer.commit_through(world, space, 4)
    ingester.ingest_message(writer.make_message(5, 6))
    space.journal.db.execute("DELETE FROM tip")  # as if the journal were restored from a backup
    outcome = ingester.ingest_message(writer.make_message(6, 6))
    assert (outcome.status, outcome.request_after) == ("gap", 0)
    assert ingester.ingest_message(writer.make_message(1, 6)).count == 6


# --- forks ---------------------------------------------------------------------------------------


def assert_fork_proven(
    space: LocalSpace, node: LiveIngester, writer: LiveWriter
) -> fork_proofs.ForkProof:
    log = ("main", writer.replica)
    proof = fork_proofs.load_proof(space.journal, log)
    assert proof is not None
    fork_proofs.verify_proof(log, proof)
    assert fork_proofs.get_fork_seqs_by_replica(space.journal, "main") == {
        writer.replica: proof.seq
    }
    assert writer.replica not in node.get_heads()
    assert node.ingest_message(writer.make_message(1, 1)).status == "forked"
    return proof


def test_conflict_with_buffered_entry_proves_fork(
    space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(6)
    other = writer.fork(3, 2)
    ingester.ingest_message(writer.make_message(1, 4))
    ingester.ingest_message(writer.make_message(5, 6))
    assert ingester.ingest_message(other.make_message(5, 5)).status == "forked"
    proof = assert_fork_proven(space, ingester, writer)
    assert [side.id for side in proof.sides] == [writer.compute_ids()[5], other.compute_ids()[5]]
    assert proof.sides[0].lines == (writer.lines[5],)


def test_conflict_with_entry_in_git_proves_fork(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(6)
    other = writer.fork(1, 9)
    for last in (2, 4, 6):
        writer.commit_through(world, space, last)
    assert ingester.ingest_message(other.make_message(3, 3)).status == "forked"
    proof = assert_fork_proven(space, ingester, writer)
    assert (proof.seq, proof.sides[0].frame) == (3, writer.segments[1][1])
    assert proof.sides[0].id == writer.compute_ids()[3]


def test_search_for_old_head_is_limited_to_recent_segments(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(LOOKBACK_SEGMENTS + 3)
    for last in range(1, len(writer.lines) + 1):
        writer.commit_through(world, space, last)
    other = writer.fork(0, len(writer.lines))
    assert ingester.ingest_message(other.make_message(1, 1)).status == "duplicate"
    assert ingester.ingest_message(other.make_message(4, 4)).status == "forked"
    assert_fork_proven(space, ingester, writer)


def test_longer_history_diverging_within_git_proves_fork(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(6)
    writer.commit_through(world, space, 6)
    assert ingester.ingest_message(writer.fork(4, 9).make_message(5, 9)).status == "forked"
    assert assert_fork_proven(space, ingester, writer).sides[0].frame == writer.segments[0][1]


def test_git_contradicting_buffer_proves_fork(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(6)
    ingester.ingest_message(writer.make_message(1, 6))
    other = writer.fork(4, 5)
    other.commit_through(world, space, 9)
    outcome = ingester.drop_lines_already_in_git(writer.replica)
    assert outcome is not None
    assert outcome.status == "forked"
    assert assert_fork_proven(space, ingester, writer).sides[1].frame == other.segments[0][1]


def test_git_history_is_accepted_after_conflicting_buffer_is_lost(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(3)
    ingester.ingest_message(writer.make_message(1, 3))
    assert len(list_visible_tasks(space.refresh_view())) == 3
    ingester.discard_log(writer.replica)
    writer.fork(0, 4).commit_through(world, space, 4)
    assert [" other " in task.body.title for task in list_visible_tasks(space.refresh_view())] == [
        True
    ] * 4


def test_pending_head_proves_fork_later(space: LocalSpace, ingester: LiveIngester) -> None:
    writer = LiveWriter(1).append_lines(9)
    assert ingester.ingest_message(writer.fork(2, 5).make_message(7, 7)).status == "gap"
    assert ingester.ingest_message(writer.make_message(1, 6)).status == "appended"
    assert ingester.ingest_message(writer.make_message(7, 9)).status == "forked"
    assert_fork_proven(space, ingester, writer)


def test_pending_head_is_checked_against_git(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(9)
    assert ingester.ingest_message(writer.fork(2, 5).make_message(7, 7)).status == "gap"
    writer.commit_through(world, space, 8)
    assert ingester.ingest_message(writer.make_message(9, 9)).status == "forked"
    assert_fork_proven(space, ingester, writer)


def test_log_forked_in_git_is_not_ingested(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(6)
    other = writer.fork(2, 3)
    ingester.ingest_message(writer.make_message(1, 6))
    writer.commit_through(world, space, 4)
    other.commit_through(world, space, 5)
    assert ingester.ingest_message(writer.make_message(6, 6)).status == "forked"
    outcome = ingester.drop_lines_already_in_git(writer.replica)
    assert outcome is not None
    assert (outcome.status, ingester.get_heads()) == ("forked", {})


def test_fork_proof_outlives_buffer(space: LocalSpace, ingester: LiveIngester) -> None:
    writer = LiveWriter(1).append_lines(3)
    ingester.ingest_message(writer.make_message(1, 3))
    ingester.ingest_message(writer.fork(1, 1).make_message(2, 2))
    shutil.rmtree(os.path.dirname(ingester.path))
    again = LiveIngester(space.store_dir, "main", space.journal, make_segment_reader(space))
    assert_fork_proven(space, again, writer)
    again.close()


def test_journal_without_proof_table_works(space: LocalSpace) -> None:
    names = "SELECT name FROM sqlite_master WHERE name='proof'"
    assert space.journal.db.execute(names).fetchone() is None
    assert fork_proofs.load_proof(space.journal, ("main", "ab" * 16)) is None
    assert fork_proofs.get_fork_seqs_by_replica(space.journal, "main") == {}


def test_proofs_for_unknown_logs_do_not_evict_others(
    world: World, space: LocalSpace, ingester: LiveIngester, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fork_proofs, "PROOFS_MAX", 3)
    member = LiveWriter(1).append_lines(3)
    member.commit_through(world, space, 1)
    for writer in (member, *(LiveWriter(seed).append_lines(3) for seed in range(2, 9))):
        ingester.ingest_message(writer.make_message(1, 3))
        assert ingester.ingest_message(writer.fork(1, 1).make_message(2, 2)).status == "forked"
    proven = fork_proofs.get_fork_seqs_by_replica(space.journal, "main")
    assert len(proven) == 3
    assert {member.replica, writer.replica} <= proven.keys()


def test_proof_omits_lines_beyond_size_limit(space: LocalSpace, ingester: LiveIngester) -> None:
    writer = LiveWriter(1).append_lines(9, size=20_000)
    ingester.ingest_message(writer.make_message(1, 9))
    assert ingester.ingest_message(writer.fork(1, 1).make_message(2, 2)).status == "forked"
    assert assert_fork_proven(space, ingester, writer).sides[0].lines is None


# --- messages signed with this store's key -------------------------------------------------------


def test_echo_of_own_entries_is_duplicate(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = Signer(space.owner.get_private_key())
    for number in range(4):
        world.add_task(space, str(number))
        space.commit_journal()
    world.add_task(space)
    links = list(space.get_accepted_entries().iter_links(space.replica))
    for link in links:
        assert (
            ingester.ingest_message(
                sign_lines(writer, "main", link.seq, [link.line], link.id)
            ).status
            == "duplicate"
        )
    assert ingester.get_heads() == {}


@pytest.mark.parametrize("entries", [0, 2, 5])
def test_another_store_using_our_key_is_detected(
    entries: int, world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(int.from_bytes(space.owner.seed)).append_lines(3)
    for number in range(entries):
        world.add_task(space, str(number))
    assert ingester.ingest_message(writer.make_message(3, 3)).status == "copied"
    identity.rotate_identity(space.store_dir, space.journal, world.runtime.entropy, world.clock())
    assert ingester.ingest_message(writer.make_message(1, 3)).status == "appended", (
        "it is a log like any other now"
    )


# --- limits --------------------------------------------------------------------------------------


def test_log_at_buffer_limit_waits_for_git(
    world: World, space: LocalSpace, ingester: LiveIngester, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(live_ingest, "BUFFERED_LINES_MAX", 5)
    writer = LiveWriter(1).append_lines(9)
    assert ingester.ingest_message(writer.make_message(1, 5)).status == "appended"
    assert ingester.ingest_message(writer.make_message(6, 6)).status == "full"
    writer.commit_through(world, space, 4)
    assert ingester.ingest_message(writer.make_message(6, 9)).status == "appended"
    monkeypatch.setattr(live_ingest, "BUFFERED_BYTES_MAX", get_total_bytes(ingester))
    writer.append_lines(1)
    assert ingester.ingest_message(writer.make_message(10, 10)).status == "full"


def test_eviction_drops_whole_logs_oldest_and_unknown_first(
    world: World, space: LocalSpace, ingester: LiveIngester, monkeypatch: pytest.MonkeyPatch
) -> None:
    member, *unknown_writers = (LiveWriter(seed).append_lines(4, size=1000) for seed in range(1, 5))
    member.commit_through(world, space, 1)
    for writer in (member, *unknown_writers[:2]):
        ingester.ingest_message(writer.make_message(1, 4))
    size = get_total_bytes(ingester)
    monkeypatch.setattr(live_buffer, "TOTAL_BYTES_MAX", size)
    assert ingester.ingest_message(unknown_writers[2].make_message(1, 4)).status == "appended"
    assert ingester.get_heads().keys() == {
        member.replica,
        *(item.replica for item in unknown_writers[1:]),
    }
    assert get_total_bytes(ingester) <= size


def test_number_of_unknown_logs_is_limited(
    space: LocalSpace, ingester: LiveIngester, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(live_buffer, "UNKNOWN_LOGS_MAX", 4)
    writers = [LiveWriter(seed).append_lines(3) for seed in range(1, 8)]
    for number, writer in enumerate(writers):
        ingester.ingest_message(
            writer.make_message(1 + number % 2, 2)
        )  # every second one sends only a pending head
    assert {row[0] for row in execute_sql(ingester, "SELECT replica FROM run")} == {
        writer.replica for writer in writers[-4:]
    }
    assert fork_proofs.get_fork_seqs_by_replica(space.journal, "main") == {}


def test_number_of_pending_heads_is_limited(ingester: LiveIngester) -> None:
    writer = LiveWriter(1).append_lines(40)
    for last in range(40, 2, -1):
        assert ingester.ingest_message(writer.make_message(last, last)).status == "gap"
    pending_rows = execute_sql(ingester, "SELECT seq FROM ahead ORDER BY seq")
    assert [seq for (seq,) in pending_rows] == list(range(3, 3 + live_buffer.PENDING_HEADS_MAX))
    assert ingester.ingest_message(writer.make_message(1, 40)).count == 40
    assert execute_sql(ingester, "SELECT * FROM ahead") == []


# --- the file ----------------------------------------------------------------------------------


@pytest.mark.parametrize("damage", [b"", b"no database", b"SQLite format 3\0" + bytes(4096)])
def test_corrupt_file_reads_as_empty_and_is_recreated_by_daemon(
    damage: bytes, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(3)
    ingester.ingest_message(writer.make_message(1, 3))
    ingester.close()
    with open(ingester.path, "wb") as file:
        file.write(damage)
    other = open_reader(space)
    assert (other.get_heads(), read_buffered_lines(other, writer)) == ({}, [])
    assert ingester.ingest_message(writer.make_message(1, 2)).status == "appended"
    assert read_buffered_lines(other, writer) == writer.lines[:2]
    other.close()


def test_deleted_file_is_recreated_and_found_by_readers(
    space: LocalSpace, ingester: LiveIngester
) -> None:
    writer, other = LiveWriter(1).append_lines(3), open_reader(space)
    ingester.ingest_message(writer.make_message(1, 3))
    assert read_buffered_lines(other, writer) == writer.lines
    shutil.rmtree(os.path.dirname(ingester.path))
    assert (other.get_change_token(), read_buffered_lines(other, writer)) == ((0, 0), [])
    assert ingester.ingest_message(writer.make_message(1, 1)).status == "appended"
    assert read_buffered_lines(other, writer) == writer.lines[:1]
    other.close()
    assert read_buffered_lines(ingester, writer) == writer.lines[:1], (
        "closing a reader discards nothing"
    )


def test_missing_tables_are_recreated(ingester: LiveIngester) -> None:
    writer = LiveWriter(1).append_lines(3)
    ingester.ingest_message(writer.make_message(1, 2))
    execute_sql(ingester, "DROP TABLE line")
    assert ingester.ingest_message(writer.make_message(3, 3)).request_after == 0
    assert ingester.ingest_message(writer.make_message(1, 3)).status == "appended"


def test_corrupt_buffered_line_is_not_read_and_proves_no_fork(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(6)
    ingester.ingest_message(writer.make_message(1, 6))
    execute_sql(ingester, "UPDATE line SET id=hex(randomblob(32)), line=x'7b7d' WHERE seq=4")
    assert read_buffered_lines(ingester, writer) == writer.lines[:3]
    writer.commit_through(world, space, 4)
    outcome = ingester.drop_lines_already_in_git(writer.replica)
    assert outcome is not None
    assert (outcome.status, ingester.get_heads()) == ("refused", {})
    assert fork_proofs.get_fork_seqs_by_replica(space.journal, "main") == {}
    assert ingester.ingest_message(writer.make_message(5, 6)).status == "appended"


INGESTER_SCRIPT = """
import sys
from tests.support.logstore.live_writers import LiveWriter, make_segment_reader
from waggle.base.git.locate import find_repository
from waggle.core.log.storage.live_ingest import LiveIngester
from waggle.core.log.space import LocalSpace
from waggle.interfaces.registry import REGISTRY
from waggle.interfaces.system import create_runtime

space = LocalSpace(find_repository(sys.argv[1], {}), "main", REGISTRY, create_runtime())
ingester = LiveIngester(space.store_dir, "main", space.journal, make_segment_reader(space))
writer = LiveWriter(1).append_lines(3000)
ids = writer.compute_ids()
writer.compute_ids = lambda: ids
seq = max((head.seq for head in ingester.get_heads().values()), default=0)
while True:
    seq += ingester.ingest_message(writer.make_message(seq + 1, seq + 3)).count
    print(f"{seq:<999}", flush=True)  # long lines fill the pipe, so that it cannot run far ahead
"""


def test_killed_daemon_leaves_valid_prefix_for_next_one(world: World, space: LocalSpace) -> None:
    writer, other = LiveWriter(1).append_lines(3000), open_reader(space)
    command = [sys.executable, "-c", INGESTER_SCRIPT, str(space.repository.work_tree)]
    environ = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    seen = 0
    for _ in range(6):
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environ) as daemon:
            assert daemon.stdout
            for _ in range(world.random.randint(1, 80)):
                reported_seq = int(daemon.stdout.readline())
                assert len(read_buffered_lines(other, writer, seen)) + seen >= reported_seq, (
                    "ingested lines are present"
                )
            daemon.kill()
        lines = read_buffered_lines(other, writer)
        assert lines == writer.lines[: len(lines)]
        assert len(lines) >= reported_seq > seen, "ingested lines are kept"
        seen = reported_seq
    other.close()
