"""Other replicas are untrusted until verified, and nothing they write blocks the other logs.

Every invalid log is refused or delayed, is reported with its position and reason, and never stops a
fold.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
from tests.support.logstore.forged_logs import (
    ENVELOPE,
    INVALID_LOGS,
    OTHER_KEY,
    make_raw_line,
    make_two_histories,
)

from waggle.base.utils.clock import DRIFT_MS_MAX, make_timestamp
from waggle.core.log.audit import verify_logs
from waggle.core.log.format.entry import Agent
from waggle.core.log.format.line import encode_body, prepend_timestamp
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.storage import tips
from waggle.core.log.storage.commit import format_log_ref
from waggle.core.log.storage.segments import Segment, SegmentReader
from waggle.core.log.storage.tips import advance_tips_from_local_refs
from waggle.core.state.tasks import TaskAdd, list_visible_tasks

if TYPE_CHECKING:
    from tests.conftest import World


VALID_ENTRIES_BEFORE = {"a gap": 2, "the same segment twice": 2}
"""The number of entries in valid segments before the invalid one, which are accepted."""


@pytest.mark.parametrize("case", INVALID_LOGS)
def test_invalid_log_is_refused_and_reported_without_blocking_others(
    world: World, space: LocalSpace, case: str
) -> None:
    make, expected_reasons = INVALID_LOGS[case]
    forger = world.create_forger(space)
    own_task = world.add_task(space)
    space.commit_journal()
    honest = world.create_forger(space, b"\5" * 32)
    honest.set_ref(honest.write_segment([honest.make_line(TaskAdd(title="honest"))]))
    forger.set_ref(make(forger))

    findings = space.discover_logs()
    assert [item.replica for item in findings] == [forger.replica]
    assert any(part in findings[0].what for part in expected_reasons.split("|")), findings
    accepted_count = VALID_ENTRIES_BEFORE.get(case, 0)
    expected = {"x", "honest", *(f"forged {n}" for n in range(accepted_count))}
    assert {task.body.title for task in list_visible_tasks(space.refresh_view())} == expected
    space.rebuild_view()
    assert own_task.id in {task.id for task in list_visible_tasks(space.refresh_view())}

    report = verify_logs(space)
    assert not report.sound
    errors = [item for item in report.problems if item.harm == "error"]
    assert {item.replica for item in errors} == {forger.replica}
    assert any(part in errors[0].reason for part in expected_reasons.split("|")), errors
    assert report.entries >= 2


@pytest.mark.parametrize("target", ["blob", "tree", "tag"])
def test_ref_to_non_commit_is_reported(world: World, space: LocalSpace, target: str) -> None:
    forger = world.create_forger(space)
    oids = {
        "blob": lambda: forger.objects.write_blob(b"hello"),
        "tree": lambda: forger.objects.write_tree({"a": b"b"}),
        "tag": lambda: world.git(
            space.repository, "mktag",
            data=f"object {forger.write_segment(forger.make_lines(1))}\ntype commit\ntag v\n"
            "tagger A <a@b> 1 +0000\n\nwaggle\n".encode(),
        ),
    }  # fmt: skip
    path = f"{space.repository.common_dir}/{forger.ref}"
    world.git(space.repository, "update-ref", forger.ref, oids[target]())
    assert [item.replica for item in space.discover_logs()] == [forger.replica], path
    world.add_task(space)
    assert len(list_visible_tasks(space.refresh_view())) == 1
    assert not verify_logs(space).sound


def test_segment_under_another_replicas_ref_is_refused(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    other = world.create_forger(space, b"\5" * 32)
    other.set_ref(forger.write_segment(forger.make_lines(2)))
    findings = space.discover_logs()
    assert [(item.replica, "another" in item.what) for item in findings] == [(other.replica, True)]
    assert list_visible_tasks(space.refresh_view()) == []


def test_ref_not_named_after_replica_is_reported(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    oid = forger.write_segment(forger.make_lines(1))
    forger.set_ref(oid)
    space.objects.refs.set_ref("refs/waggle/main/0", oid)
    assert [item.replica for item in space.discover_logs()] == ["0"]
    assert len(list_visible_tasks(space.refresh_view())) == 1, "the log itself is accepted"
    assert "not the log of any device" in verify_logs(space).problems[0].reason


def test_segments_before_invalid_one_are_accepted_regardless_of_timing(
    world: World, space: LocalSpace
) -> None:
    forger = world.create_forger(space)
    lines = forger.make_lines(3)
    ids = forger.compute_ids(lines)
    first = forger.write_segment(lines[:2])
    second = forger.write_segment(
        lines[2:], first=3, before=ids[1], parents=(first,), key=OTHER_KEY
    )
    forger.set_ref(second)
    assert [item.seq for item in space.discover_logs()] == [3]
    late = space.rebuild_view(), space.compute_digest()

    early = world.open_space("early")
    world.fetch_objects(early, space)
    world.create_forger(early).set_ref(first)
    early.discover_logs()
    world.create_forger(early).set_ref(second)
    assert [item.seq for item in early.discover_logs()] == [3]
    assert (early.rebuild_view(), early.compute_digest()) == late
    assert late[0] == 2


def test_same_entries_with_different_segment_boundaries_are_not_a_fork(
    world: World, space: LocalSpace
) -> None:
    forger = world.create_forger(space)
    lines = forger.make_lines(4)
    ids = forger.compute_ids(lines)
    forger.set_ref(forger.write_segment(lines[:3]))
    assert space.discover_logs() == []
    recut = forger.write_segment(lines[:2])
    forger.set_ref(forger.write_segment(lines[2:], first=3, before=ids[1], parents=(recut,)))
    assert space.discover_logs() == []
    assert len(list_visible_tasks(space.refresh_view())) == 4
    assert verify_logs(space).sound


def test_rewound_ref_is_ignored(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    lines = forger.make_lines(4)
    first = forger.write_segment(lines[:2])
    second = forger.write_segment(
        lines[2:], first=3, before=forger.compute_ids(lines[:2])[-1], parents=(first,)
    )
    forger.set_ref(second)
    assert space.discover_logs() == []
    forger.set_ref(first)
    assert ["moved backward" in item.what for item in space.discover_logs()] == [True]
    assert len(list_visible_tasks(space.refresh_view())) == 4
    report = verify_logs(space)
    assert report.sound
    assert "was rewound" in report.problems[0].reason
    forger.set_ref(second)
    assert space.discover_logs() == []


# --- equivocation ------------------------------------------------------------------------------


def test_both_histories_are_kept_and_accepted_up_to_fork(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    left, right = make_two_histories(forger)
    forger.set_ref(left)
    assert space.discover_logs() == []
    assert "left" in {task.body.title for task in list_visible_tasks(space.refresh_view())}
    forger.set_ref(right)
    assert ["two histories" in item.what for item in space.discover_logs()] == [True]
    assert sorted(task.body.title for task in list_visible_tasks(space.refresh_view())) == [
        "forged 0",
        "forged 1",
    ]
    assert space.view.get_accepted_heads()[forger.replica].seq == 2

    forks = space.objects.refs.list_refs("refs/waggle-fork,main,*")
    assert set(forks.values()) == {left, right}
    (fork,) = verify_logs(space).forks
    assert (fork.replica, fork.seq, set(fork.frames)) == (forger.replica, 3, {left, right})
    assert len(set(fork.ids)) == 2
    assert not verify_logs(space).sound


def test_fork_result_does_not_depend_on_arrival_order(world: World) -> None:
    digests = set()
    for name, order in (("one", (0, 1)), ("two", (1, 0))):
        space = world.open_space(name)
        forger = world.create_forger(space)
        ends = make_two_histories(forger)
        for n in order:
            forger.set_ref(ends[n])
            space.discover_logs()
            space.compute_digest()
        _, admitted, digest = space.compute_digest()
        digests.add((str(admitted), digest))
    assert len(digests) == 1


def test_forked_log_stays_forked_as_it_grows(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    left, right = make_two_histories(forger)
    for end in (left, right):
        forger.set_ref(end)
        space.discover_logs()
    statement = SegmentReader(space.objects).read_segment(right, "main", forger.replica).statement
    more = forger.write_segment(
        [forger.make_line()], first=statement.last + 1, before=statement.hash, parents=(right,)
    )
    forger.set_ref(more)
    space.discover_logs()
    assert space.compute_digest()[1][forger.replica].seq == 2
    assert len(verify_logs(space).forks) == 1


# --- time --------------------------------------------------------------------------------------


def test_future_entries_wait_until_their_time(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    now = forger.make_line(TaskAdd(title="now"))
    ahead = DRIFT_MS_MAX + 60_000
    later = forger.make_line(TaskAdd(title="later"), at=make_timestamp(world.START_MS + ahead))
    forger.set_ref(forger.write_segment([now, later]))
    assert space.discover_logs() == []
    assert [task.body.title for task in list_visible_tasks(space.refresh_view())] == ["now"]
    report = verify_logs(space)
    assert report.sound
    assert [(item.seq, "future" in item.reason) for item in report.problems] == [(2, True)]

    world.clock.advance_ms(60_000)
    assert len(list_visible_tasks(space.refresh_view())) == 2
    assert verify_logs(space).problems == []
    incremental = space.compute_digest()
    space.rebuild_view()
    assert space.compute_digest() == incremental


def test_future_entry_does_not_advance_local_clock(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    forger.set_ref(forger.write_segment([forger.make_line(at=make_timestamp(world.START_MS * 2))]))
    space.discover_logs()
    assert world.add_task(space).at == make_timestamp(world.START_MS)


# --- bodies ------------------------------------------------------------------------------------


def test_invalid_body_skips_only_its_entry(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    bodies: list[dict[str, object]] = [
        {"title": 7},
        {"title": ""},
        {},
        {"title": "x", "timeout_s": 1.5},
        {"title": "x", "timeout_s": 2**70},
        {"title": "x" * 2000},
    ]
    lines = []
    for fields in bodies:
        forger.at += 1
        lines.append(prepend_timestamp(forger.at, encode_body("task.add", {"name": "eve"}, fields)))
    forger.set_ref(forger.write_segment([*lines, forger.make_line(TaskAdd(title="right"))]))
    assert space.discover_logs() == []
    assert [task.body.title for task in list_visible_tasks(space.refresh_view())] == ["right"]
    report = verify_logs(space)
    assert report.sound
    assert [item.seq for item in report.problems] == [1, 2, 3, 4, 5, 6]
    assert all("is skipped" in item.reason for item in report.problems)


def test_duplicate_json_keys_are_read_consistently_and_reported(
    world: World, space: LocalSpace
) -> None:
    forger = world.create_forger(space)
    line = make_raw_line(forger, ENVELOPE + b',"title":"last"')
    forger.set_ref(forger.write_segment([line]))
    space.discover_logs()
    assert [task.body.title for task in list_visible_tasks(space.refresh_view())] == ["last"]
    assert "canonical" in verify_logs(space).problems[0].reason


def test_unknown_kinds_and_fields_are_preserved(world: World, space: LocalSpace) -> None:
    """Lines from another version survive the segment, the log and a rebuild byte for byte."""
    forger = world.create_forger(space)
    forger.at += 1
    unknown = prepend_timestamp(
        forger.at, encode_body("dance.waggle", {"name": "eve"}, {"new": [1, {"deep": None}]})
    )
    forger.at += 1
    wider = prepend_timestamp(
        forger.at, encode_body("task.add", {"name": "eve"}, {"title": "wider", "zeal": {"x": 1}})
    )
    forger.set_ref(forger.write_segment([unknown, wider]))
    assert space.discover_logs() == []
    assert [task.body.title for task in list_visible_tasks(space.refresh_view())] == ["wider"]
    assert [link.line for link in space.get_accepted_entries().iter_links(forger.replica)] == [
        unknown,
        wider,
    ]
    rows = space.refresh_view().execute("SELECT replica, seq, kind FROM skipped").fetchall()
    assert rows == [(forger.replica, 1, "dance.waggle")]
    assert verify_logs(space).unknown == {"dance.waggle": 1}
    digest = space.compute_digest()
    space.rebuild_view()
    assert space.compute_digest() == digest


def test_unknown_kinds_in_own_journal_survive_commit(world: World, space: LocalSpace) -> None:
    from waggle.core.log.journal.journal import PendingLine

    encoded = encode_body("dance.waggle", {"name": "ann"}, {"new": [1]})
    space.write([PendingLine(encoded)])
    world.add_task(space)
    before = [link.line for link in space.get_accepted_entries().iter_links(space.replica)]
    assert len(list_visible_tasks(space.refresh_view())) == 1
    (segment,) = space.commit_journal()
    stored = SegmentReader(space.objects).read_segment(segment.oid, "main", space.replica)
    assert stored.lines == before
    assert before[0].endswith(encoded[1:])
    assert space.rebuild_view() == 2


# --- who may write what ------------------------------------------------------------------------


def test_own_ref_moved_by_someone_else_is_restored(world: World, space: LocalSpace) -> None:
    world.add_task(space)
    space.commit_journal()
    forger = world.create_forger(space)
    name = format_log_ref("main", space.replica)
    foreign_segment = forger.write_segment(forger.make_lines(1))
    space.objects.refs.set_ref(name, foreign_segment)
    world.add_task(space)
    (segment,) = space.commit_journal()
    assert space.objects.refs.get(name) == segment.oid
    assert list(space.objects.refs.list_refs("refs/waggle-refused,*").values()) == [
        foreign_segment
    ], "kept for inspection"
    assert space.discover_logs() == []
    assert len(list_visible_tasks(space.refresh_view())) == 2


def test_discovery_reads_only_new_segments(world: World, space: LocalSpace) -> None:
    """The cost depends on the new segments, not on the length of the log."""
    forger = world.create_forger(space)
    lines = forger.make_lines(3)
    ids = forger.compute_ids(lines)
    first = forger.write_segment(lines[:1])
    second = forger.write_segment(lines[1:2], first=2, before=ids[0], parents=(first,))
    forger.set_ref(second)
    assert space.discover_logs() == []
    assert len(list_visible_tasks(space.refresh_view())) == 2
    third = forger.write_segment(lines[2:], first=3, before=ids[1], parents=(second,))
    read: list[str] = []

    class RecordingReader(SegmentReader):
        def read_segment(self, oid: str, space: str, replica: str) -> Segment:
            read.append(oid)
            return super().read_segment(oid, space, replica)

    forger.set_ref(third)
    assert advance_tips_from_local_refs(space.journal, RecordingReader(space.objects), "main") == []
    assert read == [third]
    assert len(list_visible_tasks(space.refresh_view())) == 3


def test_tips_of_many_logs_are_moved_in_batches(
    world: World, space: LocalSpace, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tips, "MOVE_BATCH_SIZE", 2)
    for seed in range(5):
        forger = world.create_forger(space, bytes([seed]) * 32)
        forger.set_ref(forger.write_segment(forger.make_lines(1)))
    statements: list[str] = []
    space.journal.db.set_trace_callback(statements.append)
    assert space.discover_logs() == []
    space.journal.db.set_trace_callback(None)
    assert statements.count("BEGIN IMMEDIATE") == 3
    assert len(list_visible_tasks(space.refresh_view())) == 5


def test_same_agent_name_on_two_replicas_is_two_writers(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    forger.set_ref(forger.write_segment(forger.make_lines(1)))
    space.append(Draft(body=TaskAdd(title="x")), Agent(name="eve"))
    space.discover_logs()
    assert {task.by for task in list_visible_tasks(space.refresh_view())} == {
        f"{forger.replica}/eve",
        f"{space.replica}/eve",
    }
