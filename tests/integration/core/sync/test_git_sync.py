"""One sync between stores and remotes: what is transferred and how failures are classified."""

from __future__ import annotations

import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from tests.conftest import World, rebind_key_to_journal
from tests.support.sync.remotes import (
    create_bare_repo,
    get_only_remote,
    make_remote,
    read_accepted_seqs,
    sync,
)

from waggle.base.errors import WaggleError
from waggle.base.git.locate import LOG_REF_PREFIX, find_repository
from waggle.base.git.remote import Remote, find_remotes
from waggle.core.log.audit import verify_logs
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal import config
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.storage.commit import format_log_ref
from waggle.core.log.storage.tips import REFUSED_TIPS_PER_LOG_MAX
from waggle.core.sync.git_sync import Report
from waggle.core.votes.candidates import Candidate
from waggle.interfaces.registry import REGISTRY


@pytest.fixture
def hub(world: World) -> Path:
    """Return a bare repository that all devices can reach."""
    return create_bare_repo(world, "hub.git")


def test_entries_reach_the_other_device(world: World, hub: Path) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    for number in range(3):
        world.add_task(space_a, str(number))
    sent = sync(space_a, make_remote(hub))
    assert (sent.sealed, sent.head, get_only_remote(sent).own) == (3, 3, 3)
    assert get_only_remote(sent).pushed == (space_a.replica,)
    remote_report = get_only_remote(sync(space_b, make_remote(hub)))
    assert remote_report.received == {space_a.replica: 3}
    assert remote_report.trouble is None
    assert remote_report.findings == ()
    assert space_b.compute_digest()[1:] == space_a.compute_digest()[1:]


def test_sync_without_changes_transfers_nothing(world: World, hub: Path) -> None:
    space_a = world.open_space("one")
    world.add_task(space_a)
    sync(space_a, make_remote(hub))
    second_report = sync(space_a, make_remote(hub))
    assert (
        second_report.sealed,
        get_only_remote(second_report).pushed,
        get_only_remote(second_report).received,
    ) == (0, (), {})
    assert get_only_remote(second_report).own == 1


def test_log_is_relayed_to_a_remote_that_its_writer_never_used(world: World, hub: Path) -> None:
    space_a, space_b, space_c = (world.open_space(name) for name in ("one", "two", "three"))
    other = create_bare_repo(world, "other.git")
    world.add_task(space_a)
    sync(space_a, make_remote(hub))
    relay_report = sync(space_b, make_remote(hub), make_remote(other))
    assert space_a.replica in relay_report.remotes[1].pushed
    assert get_only_remote(sync(space_c, make_remote(other))).received == {space_a.replica: 1}
    original_tip = world.git(
        space_a.repository, "rev-parse", format_log_ref("main", space_a.replica)
    )
    assert world.git(other, "rev-parse", format_log_ref("main", space_a.replica)) == original_tip


def test_clone_of_a_clone_replicates_through_its_origin(world: World, hub: Path) -> None:
    space_a, space_b, clone = (world.open_space(name) for name in ("one", "two", "clone"))
    for number in (1, 2):  # first as an unknown log, then as a known one
        world.add_task(clone, str(number))
        sync(clone, make_remote(world.directory / "one"))
        sync(space_a, make_remote(hub))
        assert get_only_remote(sync(space_b, make_remote(hub))).received == {clone.replica: 1}
        assert (
            space_b.compute_digest()[1:]
            == space_a.compute_digest()[1:]
            == clone.compute_digest()[1:]
        )


def test_unreachable_remote_does_not_affect_others(world: World, hub: Path) -> None:
    space_a = world.open_space("one")
    world.add_task(space_a)
    gone = Remote(
        name="gone", location=str(world.directory / "gone"), cache_key="gone", prefix="refs/waggle"
    )
    report = sync(space_a, gone, make_remote(hub))
    error = report.remotes[0].trouble
    assert error is not None
    assert error.kind == "absent"
    assert not report.remotes[0].fetched
    assert report.remotes[1].own == 1


def test_concurrent_syncs_of_one_store_both_succeed(world: World, hub: Path) -> None:
    space_a = world.open_space("one")
    for number in range(6):
        world.add_task(space_a, str(number))
        with ThreadPoolExecutor() as pool:
            reports = list(pool.map(lambda _: _reopen_and_sync(space_a, hub), range(2)))
        assert [get_only_remote(report).trouble for report in reports] == [None, None]
        assert [get_only_remote(report).own for report in reports] == [number + 1] * 2


def _reopen_and_sync(space: LocalSpace, hub: Path) -> Report:
    """Sync a store that is also open elsewhere, as another process would."""
    with LocalSpace(space.repository, space.name, REGISTRY, space.runtime) as reopened:
        return sync(reopened, make_remote(hub))


def test_rolled_back_remote_is_not_followed(world: World, hub: Path) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    world.add_task(space_a)
    sync(space_a, make_remote(hub))
    shutil.copytree(hub, world.directory / "backup")
    world.add_task(space_a)
    sync(space_a, make_remote(hub))
    sync(space_b, make_remote(hub))
    shutil.rmtree(hub)
    shutil.copytree(world.directory / "backup", hub)
    report = sync(space_b, make_remote(hub))
    assert [finding.kind for finding in get_only_remote(report).findings] == ["rewound"]
    assert read_accepted_seqs(space_b)[space_a.replica] == 2
    assert space_a.replica in get_only_remote(report).pushed, "the lost logs were not pushed again"
    assert get_only_remote(sync(space_a, make_remote(hub))).findings == ()


def test_stale_git_lock_is_removed_after_a_while(world: World, hub: Path) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    world.add_task(space_a)
    sync(space_a, make_remote(hub))
    lock = Path(space_b.repository.common_dir, "refs/waggle/main", f"{space_a.replica}.lock")
    lock.parent.mkdir(parents=True, exist_ok=True)
    lock.touch()
    with pytest.raises(WaggleError) as caught:
        sync(space_b, make_remote(hub))
    assert caught.value.code == "busy"
    os.utime(lock, (0, 0))
    assert get_only_remote(sync(space_b, make_remote(hub))).trouble is None
    assert read_accepted_seqs(space_b) == {space_a.replica: 1}


def test_a_reset_remote_gets_everything_again(world: World, hub: Path) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    world.add_task(space_a)
    world.add_task(space_b)
    sync(space_a, make_remote(hub))
    sync(space_b, make_remote(hub))
    shutil.rmtree(hub)
    world.create_repository("hub.git", "--bare")
    assert set(get_only_remote(sync(space_b, make_remote(hub))).pushed) == {
        space_a.replica,
        space_b.replica,
    }
    assert read_accepted_seqs(space_b) == {space_a.replica: 1, space_b.replica: 1}


def rewrite_history(world: World, space: LocalSpace) -> None:
    """Rewrite every reachable commit and prune the old ones, as when removing secrets."""
    repository = space.repository
    world.git(repository, "commit", "-q", "--allow-empty", "-m", "work")
    world.git(repository, "filter-branch", "-f", "--msg-filter", "cat", "--", "--all")
    for ref in world.git(
        repository, "for-each-ref", "--format=%(refname)", "refs/original"
    ).split():
        world.git(repository, "update-ref", "-d", ref)
    world.git(repository, "reflog", "expire", "--expire=now", "--all")
    world.git(repository, "gc", "-q", "--prune=now")


def test_locally_rewritten_history_is_restored_by_the_next_sync(
    world: World, hub: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FILTER_BRANCH_SQUELCH_WARNING", "1")
    space_a, space_b = world.open_space("one"), world.open_space("two")
    for space in (space_a, space_b, space_a, space_b):
        world.add_task(space, f"before {len(read_accepted_seqs(space))}")
        sync(space, make_remote(hub))
    replica = space_a.replica
    world.close()
    shutil.rmtree(f"{space_a.store_dir}/view")
    space_a = world.open_space(space_a.repository)
    rewrite_history(world, space_a)
    world.add_task(space_a, "after")
    with pytest.raises(WaggleError) as caught:
        space_a.commit_journal()
    assert caught.value.code == "damaged"
    assert "waggle sync" in caught.value.next_step
    assert space_a.rebuild_view() == 4, "the unsigned copies have the verified entries"
    assert space_a.get_distrusted_replicas() == frozenset(), "asked before every fetch"
    report = sync(space_a, make_remote(hub))
    assert get_only_remote(report).trouble is None
    assert (report.replica, get_only_remote(report).own) == (replica, 3), (
        "no entry is lost and no replica is new"
    )
    assert space_a.rebuild_view() == 5
    assert space_a.commit_journal() == []
    assert verify_logs(space_a).sound
    space_b = world.open_space(space_b.repository)
    sync(space_b, make_remote(hub))
    assert space_b.compute_digest() == space_a.compute_digest()


def test_cloned_machine_takes_a_new_identity_before_committing(world: World, hub: Path) -> None:
    space_a = world.open_space("one")
    world.add_task(space_a)
    sync(space_a, make_remote(hub))
    repository = world.copy_repository(space_a, "twin")
    rebind_key_to_journal(repository.store_dir)
    space_a = world.open_space(find_repository(str(world.directory / "one"), {}))
    world.add_task(space_a, "written by the original")
    sync(space_a, make_remote(hub))
    twin = world.open_space(repository)
    lost = world.add_task(twin, "written by the twin")
    report = sync(twin, make_remote(hub))
    assert report.was == space_a.replica
    assert report.replica != space_a.replica
    assert get_only_remote(report).findings == ()
    sync(space_a, make_remote(hub))
    assert (
        read_accepted_seqs(space_a)
        == read_accepted_seqs(twin)
        == {space_a.replica: 2, twin.replica: 1}
    )
    titles = {row[0] for row in space_a.refresh_view().execute("SELECT id FROM task")}
    assert lost.id in titles, "it is not known under its first id"


def test_entries_committed_offline_by_a_cloned_machine_are_appended_again(
    world: World, hub: Path
) -> None:
    space_a = world.open_space("one")
    world.add_task(space_a)
    sync(space_a, make_remote(hub))
    repository = world.copy_repository(space_a, "twin")
    rebind_key_to_journal(repository.store_dir)
    space_a = world.open_space(find_repository(str(world.directory / "one"), {}))
    world.add_task(space_a, "written by the original")
    sync(space_a, make_remote(hub))
    twin = world.open_space(repository)
    lost = [world.add_task(twin, "sealed by the twin").id]
    twin.commit_journal()
    body = Candidate(task=lost[0], result="ab" * 16, files=("notes/a.txt",))
    draft = Draft(body=body, content={"notes/a.txt": b"of the twin"})
    lost.append(twin.append(draft, Agent(name="twin")).id)
    twin.commit_journal()
    lost.append(world.add_task(twin, "in no frame yet").id)
    report = sync(twin, make_remote(hub))
    assert report.was == space_a.replica
    assert (report.head, get_only_remote(report).own) == (3, 3), (
        "it was all appended again, and pushed"
    )
    sync(space_a, make_remote(hub))
    assert read_accepted_seqs(space_a) == {space_a.replica: 2, twin.replica: 3}
    for space in (space_a, twin):
        stored_ids = {row[0] for row in space.refresh_view().execute("SELECT id FROM task")}
        stored_ids |= {row[0] for row in space.refresh_view().execute("SELECT id FROM candidate")}
        assert stored_ids.issuperset(lost), "it is not known under its first id"
    assert verify_logs(space_a).sound, "a file of a segment was not transferred"


def test_invalid_segment_is_rejected_and_reported_and_the_rest_syncs(
    world: World, hub: Path
) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    world.add_task(space_a)
    sync(space_a, make_remote(hub))
    forger = world.create_forger(space_a)
    lines = forger.make_lines(3)
    good = forger.write_segment(lines[:2])
    wrong = {"hash": "0" * 64}
    before = forger.compute_ids(lines[:2])[-1]
    bad = forger.write_segment(lines[2:], first=3, before=before, parents=(good,), overrides=wrong)
    space_a.objects.git.run("push", "-q", str(hub), f"{bad}:{forger.ref}")
    remote_report = get_only_remote(sync(space_b, make_remote(hub)))
    assert [(finding.kind, finding.replica) for finding in remote_report.findings] == [
        ("refused", forger.replica)
    ]
    assert read_accepted_seqs(space_b) == {space_a.replica: 1, forger.replica: 2}
    assert space_b.objects.refs.get(forger.ref) == good
    assert list(space_b.objects.refs.list_refs("refs/waggle-refused,*").values()) == [bad]
    world.add_task(space_b)
    assert get_only_remote(sync(space_b, make_remote(hub))).own == 1


def test_rejected_segments_cannot_fill_the_disk(world: World, hub: Path) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    forger = world.create_forger(space_a)
    for _ in range(REFUSED_TIPS_PER_LOG_MAX + 2):
        bad = forger.write_segment(forger.make_lines(1), overrides={"hash": "0" * 64})
        space_a.objects.git.run("push", "-q", "--force", str(hub), f"{bad}:{forger.ref}")
        assert len(get_only_remote(sync(space_b, make_remote(hub))).findings) == 1
    assert len(space_b.objects.refs.list_refs("refs/waggle-refused,*")) == REFUSED_TIPS_PER_LOG_MAX


def test_stray_refs_are_reported_and_left_alone(world: World, hub: Path) -> None:
    space_a = world.open_space("one")
    commit = world.git(hub, "commit-tree", "-m", "x", world.git(hub, "mktree"))
    world.git(hub, "update-ref", "refs/waggle/main/not-a-replica", commit)
    remote_report = get_only_remote(sync(space_a, make_remote(hub)))
    assert [finding.kind for finding in remote_report.findings] == ["stray"]


def test_logs_can_be_stored_under_the_branch_prefix(world: World, hub: Path) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    world.git(hub, "config", "transfer.hideRefs", "refs/waggle")
    world.add_task(space_a)
    refused = get_only_remote(sync(space_a, make_remote(hub))).trouble
    assert refused is not None
    assert refused.kind == "layout", refused
    sync(space_a, make_remote(hub, "refs/heads/waggle"))
    (finding,) = get_only_remote(sync(space_b, make_remote(hub))).findings
    assert 'set `prefix = "refs/heads/waggle"`' in finding.what
    remote_report = get_only_remote(sync(space_b, make_remote(hub, "refs/heads/waggle")))
    assert (remote_report.received, remote_report.findings) == ({space_a.replica: 1}, ())


def test_host_that_accepts_but_hides_logs_is_reported(
    world: World, hub: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("waggle.base.git.transport.HOST_LAG_S", 0)
    space_a = world.open_space("one")
    world.git(hub, "config", "uploadpack.hideRefs", "refs/waggle")
    world.add_task(space_a)
    for _ in range(2):
        remote_report = get_only_remote(sync(space_a, make_remote(hub)))
        assert remote_report.trouble is not None
        assert (remote_report.trouble.kind, remote_report.own) == ("layout", 0)
    assert get_only_remote(sync(space_a, make_remote(hub, "refs/heads/waggle"))).trouble is None


def test_removed_remote_does_not_affect_others(world: World, hub: Path) -> None:
    space_a = world.open_space("one")
    world.add_task(space_a)
    world.git(space_a.repository, "remote", "add", "team", str(hub))
    config.update_config(space_a.store_dir, remotes=("gone", "team"))
    gone, team = sync(
        space_a, *world.open_space(space_a.repository).resolve_remotes([], str(world.directory))
    ).remotes
    assert gone.trouble is not None
    assert gone.trouble.kind == "absent"
    assert team.own == 1


@pytest.mark.parametrize("name", ["--upload-pack=touch /tmp/x", "nowhere", "ext"])
def test_invalid_remote_name_is_rejected(world: World, name: str) -> None:
    space_a = world.open_space("one")
    with pytest.raises(WaggleError, match="is not a configured git remote"):
        find_remotes(space_a.objects.git, [name], LOG_REF_PREFIX, str(world.directory))


def test_an_address_cannot_run_a_command(world: World) -> None:
    space_a = world.open_space("one")
    marker = world.directory / "ran"
    (resolved,) = find_remotes(
        space_a.objects.git, [f"ext::touch {marker}"], LOG_REF_PREFIX, str(world.directory)
    )
    assert get_only_remote(sync(space_a, resolved)).trouble is not None
    assert not marker.exists()


def test_remotes_with_unusual_names_are_tracked_safely(world: World, hub: Path) -> None:
    space_a = world.open_space("one")
    world.add_task(space_a)
    world.git(space_a.repository, "remote", "add", "team/ünï", str(hub))
    (resolved,) = find_remotes(
        space_a.objects.git, ["team/ünï"], LOG_REF_PREFIX, str(world.directory)
    )
    assert "/" not in resolved.cache_key
    assert get_only_remote(sync(space_a, resolved)).own == 1
