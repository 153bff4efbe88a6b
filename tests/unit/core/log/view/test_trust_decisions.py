"""The operator's trust decisions determine which entries are accepted, without blocking others."""

from __future__ import annotations

import os
from collections.abc import Iterator

import msgspec
import pytest
from tests.conftest import World
from tests.support.logstore.live_writers import LiveWriter, make_segment_reader
from tests.support.logstore.trust_decisions import (
    SETTINGS,
    append_decision,
    deliver_log,
    make_decision,
    make_two_histories,
    open_with_settings,
)
from tests.support.properties.worlds import key

from waggle.base.utils.clock import DRIFT_MS_MAX, make_timestamp
from waggle.core.log.audit import verify_logs
from waggle.core.log.format import statements
from waggle.core.log.journal import config
from waggle.core.log.space import LocalSpace
from waggle.core.log.storage.live_ingest import LiveIngester
from waggle.core.log.view.trust import Admit, Distrust, Trust
from waggle.core.state.replicas import Replica, list_replicas
from waggle.core.state.tasks import TaskAdd, list_visible_tasks


@pytest.fixture
def space(world: World) -> LocalSpace:
    return open_with_settings(world)


def list_titles(space: LocalSpace) -> list[str]:
    return sorted(task.body.title for task in list_visible_tasks(space.refresh_view()))


def get_member(space: LocalSpace, replica: str) -> Replica:
    (member,) = (
        replica_info for replica_info in list_replicas(space) if replica_info.replica == replica
    )
    return member


def has_unresolved_fork(space: LocalSpace) -> bool:
    """Return whether the last read found an unresolved fork."""
    return space.updater.forked


# --- trust and distrust ------------------------------------------------------------------------


def test_distrust_removes_entries_and_trust_restores_them(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    deliver_log(space, forger, *forger.make_lines(4))
    append_decision(space, Distrust, forger.replica, last=2)
    assert list_titles(space) == ["forged 0", "forged 1"]
    assert get_member(space, forger.replica).held_back == "distrusted"
    assert space.get_distrusted_replicas() == frozenset()
    append_decision(space, Distrust, forger.replica, made_ms=2, last=0)
    assert list_titles(space) == []
    assert forger.replica not in space.compute_digest()[1]
    assert space.get_distrusted_replicas() == {forger.replica}
    append_decision(space, Trust, forger.replica, made_ms=3)
    assert len(list_titles(space)) == 4
    append_decision(space, Distrust, forger.replica, made_ms=2, last=1)
    assert len(list_titles(space)) == 4, "an older decision changes nothing"
    assert get_member(space, forger.replica).held_back is None
    assert len(space.get_accepted_entries().read_latest(forger.replica, 2)) == 2


def test_device_named_only_in_decision_has_no_entries(space: LocalSpace) -> None:
    append_decision(space, Distrust, "ab" * 16, last=0)
    member = get_member(space, "ab" * 16)
    assert (member.entries, member.admitted, member.at, member.future) == (0, 0, 0, 0)
    assert (member.last, member.held_back, member.forked) == ("", None, "no")


def test_read_latest_returns_last_accepted_entries(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    ids = deliver_log(space, forger, *forger.make_lines(9))
    append_decision(space, Distrust, forger.replica, last=5)
    assert [link.id for link in space.get_accepted_entries().read_latest(forger.replica, 2)] == ids[
        3:5
    ]
    append_decision(space, Distrust, forger.replica, made_ms=2, last=0)
    assert space.get_accepted_entries().read_latest(forger.replica, 2) == []
    assert list(space.get_accepted_entries().iter_links(forger.replica)) == []


def test_decision_in_distrusted_log_is_valid(world: World, space: LocalSpace) -> None:
    first, second = world.create_forger(space), world.create_forger(space, b"\5" * 32)
    deliver_log(
        space,
        first,
        first.make_line(),
        first.make_line(make_decision(Distrust, second.replica, last=0)),
    )
    deliver_log(
        space,
        second,
        second.make_line(),
        second.make_line(make_decision(Distrust, first.replica, last=0)),
    )
    assert list_titles(space) == []
    assert space.get_distrusted_replicas() == {first.replica, second.replica}
    append_decision(space, Trust, first.replica, made_ms=2)
    assert list_titles(space) == ["forged"]


def test_log_may_contain_decision_about_itself(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    lines = [
        forger.make_line(),
        forger.make_line(),
        forger.make_line(make_decision(Distrust, forger.replica, last=1)),
    ]
    deliver_log(space, forger, *lines, forger.make_line())
    assert list_titles(space) == ["forged"]
    assert space.compute_digest()[1][forger.replica].seq == 1
    append_decision(space, Trust, forger.replica, made_ms=2)
    assert len(list_titles(space)) == 3


def test_own_log_can_be_distrusted_and_still_written(world: World, space: LocalSpace) -> None:
    world.add_task(space, "before")
    append_decision(space, Distrust, space.replica, last=1)
    world.add_task(space, "after")
    assert list_titles(space) == ["before"]
    space.commit_journal()
    assert space.rebuild_view() == 1
    append_decision(space, Trust, space.replica, made_ms=2)
    assert list_titles(space) == ["after", "before"]


def test_unaccepted_entries_are_read_only_once(world: World, space: LocalSpace) -> None:
    """Only the new entries of a distrusted log are read, so earlier segments may be missing."""
    forger = world.create_forger(space)
    append_decision(space, Distrust, forger.replica, last=0)
    first, second = forger.make_lines(2)
    root = forger.write_segment([first])
    forger.set_ref(root)
    space.discover_logs()
    assert list_titles(space) == []
    os.remove(f"{space.repository.common_dir}/objects/{root[:2]}/{root[2:]}")
    before = forger.compute_ids([first])[-1]
    forger.set_ref(forger.write_segment([second], first=2, before=before, parents=(root,)))
    space.discover_logs()
    assert list_titles(space) == []
    assert get_member(space, forger.replica).entries == 2


def test_another_process_sees_effect_of_decision(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    deliver_log(space, forger, *forger.make_lines(3))
    other = world.open_space(space.repository)
    assert len(list_titles(other)) == 3
    append_decision(space, Distrust, forger.replica, last=1)
    assert len(list_titles(other)) == len(list_titles(space)) == 1
    assert other.compute_digest() == space.compute_digest()


# --- who may decide ------------------------------------------------------------------------------


def test_decision_not_signed_by_operator_is_only_reported(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    good = make_decision(Distrust, space.replica, last=0)
    wrongly_signed = statements.sign_statement(key(12), good, "main")
    changed = msgspec.structs.replace(good, made=2)
    lines = [
        forger.make_line(wrongly_signed),
        forger.make_line(changed),
        forger.make_line(TaskAdd(title="no decree")),
    ]
    lines[2] = lines[2].replace(b'"kind":"task.add"', b'"kind":"member.trust"')
    deliver_log(space, forger, *lines)
    world.add_task(space, "mine")
    assert list_titles(space) == ["mine"]
    assert space.refresh_view().execute("SELECT count(*) FROM decree").fetchone() == (0,)
    report = verify_logs(space)
    assert report.sound
    assert [(problem.seq, problem.harm) for problem in report.problems] == [
        (n, "note") for n in (1, 2, 3)
    ]
    assert "not an operator" in report.problems[0].reason
    assert "signature" in report.problems[1].reason


def test_replayed_decision_has_no_effect(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    old = make_decision(Distrust, space.replica, last=0)
    world.add_task(space, "mine")
    append_decision(space, Trust, space.replica, made_ms=2)
    deliver_log(space, forger, *(forger.make_line(old) for _ in range(50)))
    assert list_titles(space) == ["mine"]
    assert space.refresh_view().execute("SELECT count(*) FROM decree").fetchone() == (2,)


def test_changing_operators_changes_accepted_entries(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    deliver_log(space, forger, forger.make_line())
    append_decision(space, Distrust, forger.replica, last=0)
    assert list_titles(space) == []
    config.save_config(space.store_dir, config.Config())
    assert list_titles(world.open_space(space.repository)) == ["forged"]
    config.save_config(space.store_dir, SETTINGS)
    assert list_titles(world.open_space(space.repository)) == []


# --- admission ---------------------------------------------------------------------------------


@pytest.mark.parametrize("which", [0, 1])
def test_fork_is_resolved_by_admitting_entry_of_one_history(
    which: int, world: World, space: LocalSpace
) -> None:
    forger = world.create_forger(space)
    ends = make_two_histories(forger)
    for oid, _ in ends:
        forger.set_ref(oid)
        space.discover_logs()
    assert len(list_titles(space)) == 2
    assert has_unresolved_fork(space)
    member = get_member(space, forger.replica)
    assert (member.forked, member.held_back) == ("open", "forked")
    append_decision(space, Admit, forger.replica, entry=ends[which][1])
    assert ("left", "right")[which] in list_titles(space)
    assert not has_unresolved_fork(space)
    assert get_member(space, forger.replica).forked == "settled"
    assert get_member(space, forger.replica).held_back is None
    oid, last = ends[which]
    extra_line = forger.make_line(TaskAdd(title="more"))
    forger.set_ref(forger.write_segment([extra_line], first=4, before=last, parents=(oid,)))
    space.discover_logs()
    assert "more" in list_titles(space), "the accepted history continues"
    append_decision(space, Admit, forger.replica, made_ms=2, entry=ends[1 - which][1])
    assert ("right", "left")[which] in list_titles(space), "the operator reverses the decision"
    assert "more" not in list_titles(space)
    before = space.compute_digest()
    space.rebuild_view()
    assert space.compute_digest() == before


def test_fork_can_be_resolved_before_second_history_arrives(
    world: World, space: LocalSpace
) -> None:
    forger = world.create_forger(space)
    (left, _), (right, entry) = make_two_histories(forger)
    append_decision(space, Admit, forger.replica, entry=entry)
    forger.set_ref(left)
    space.discover_logs()
    assert "left" in list_titles(space)
    forger.set_ref(right)
    space.discover_logs()
    assert "left" not in list_titles(space)
    assert "right" in list_titles(space)
    assert not has_unresolved_fork(space)


def test_future_entries_are_accepted_up_to_admitted_entry(world: World, space: LocalSpace) -> None:
    forger = world.create_forger(space)
    ahead = make_timestamp(world.START_MS + DRIFT_MS_MAX * 2)
    lines = [forger.make_line(TaskAdd(title="now"))]
    lines += [forger.make_line(TaskAdd(title=f"later {n}"), at=ahead + n) for n in range(3)]
    ids = deliver_log(space, forger, *lines)
    assert list_titles(space) == ["now"]
    assert get_member(space, forger.replica).held_back == "future"
    assert get_member(space, forger.replica).future == ahead
    assert get_member(space, forger.replica).last == ids[-1]
    append_decision(space, Admit, forger.replica, entry=ids[2])
    assert list_titles(space) == ["later 0", "later 1", "now"]
    append_decision(space, Distrust, forger.replica, last=2)
    assert list_titles(space) == ["later 0", "now"], "admitting does not lift distrust"
    append_decision(space, Trust, forger.replica, made_ms=2)
    world.clock.advance_ms(DRIFT_MS_MAX)
    assert len(list_titles(space)) == 4
    assert get_member(space, forger.replica).future == 0


# --- listed trust --------------------------------------------------------------------------------


def test_listed_policy_accepts_only_own_and_trusted_logs(world: World) -> None:
    listed = LiveWriter(3).replica
    settings = msgspec.structs.replace(SETTINGS, trust="listed", trusted=(listed,))
    space = open_with_settings(world, "strict", settings)
    unlisted, friend = world.create_forger(space), world.create_forger(space, LiveWriter(3).seed)
    world.add_task(space, "mine")
    deliver_log(space, unlisted, unlisted.make_line(TaskAdd(title="stranger's")))
    deliver_log(space, friend, friend.make_line(TaskAdd(title="friend's")))
    assert list_titles(space) == ["friend's", "mine"]
    assert get_member(space, unlisted.replica).held_back == "unlisted"
    assert get_member(space, unlisted.replica).agents == ("eve",)
    assert space.get_distrusted_replicas() == frozenset(), (
        "it is fetched, as it may contain decisions"
    )
    append_decision(space, Trust, unlisted.replica)
    assert len(list_titles(space)) == 3
    append_decision(space, Distrust, friend.replica, last=0)
    assert list_titles(space) == ["mine", "stranger's"], "a decision overrides the settings"


# --- with live sync ------------------------------------------------------------------------------


@pytest.fixture
def ingester(space: LocalSpace) -> Iterator[LiveIngester]:
    listener = LiveIngester(space.store_dir, "main", space.journal, make_segment_reader(space))
    yield listener
    listener.close()


def test_dropped_live_lines_of_distrusted_log_leave_nothing_to_fold(
    space: LocalSpace, ingester: LiveIngester
) -> None:
    writer = LiveWriter(1).append_lines(6)
    append_decision(space, Distrust, writer.replica, last=0)
    ingester.ingest_message(writer.make_message(1, 6))
    assert list_titles(space) == []
    assert get_member(space, writer.replica).entries == 6
    ingester.close()
    os.remove(ingester.path)
    assert list_titles(space) == []
    assert get_member(space, writer.replica).entries == 0
    changes = space.view.db.total_changes
    assert list_titles(space) == []
    assert space.view.db.total_changes == changes, "nothing is left to fold"


def test_git_history_replaces_dropped_live_lines_from_future(
    world: World, space: LocalSpace, ingester: LiveIngester
) -> None:
    world.clock.now -= DRIFT_MS_MAX * 2
    writer = LiveWriter(1).append_lines(6)
    ingester.ingest_message(writer.make_message(1, 6))
    assert list_titles(space) == []
    assert get_member(space, writer.replica).held_back == "future"
    ingester.close()
    os.remove(ingester.path)
    forger = world.create_forger(space, writer.seed)
    deliver_log(space, forger, forger.make_line(at=make_timestamp(world.clock.now)))
    assert list_titles(space) == ["forged"]
