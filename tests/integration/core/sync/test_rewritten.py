"""What can happen to a log's ref on a remote, and how each replica restores its log there."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest
from tests.conftest import ANN, World, git
from tests.support.sync.remotes import (
    create_bare_repo,
    get_only_remote,
    make_remote,
    read_accepted_seqs,
    sync,
)
from tests.support.sync.rewritten_logs import (
    clone,
    filter_out_secret,
    hub,
    list_reachable_objects,
    read_titles,
)

from waggle.base.errors import WaggleError
from waggle.base.git.remote import Remote
from waggle.core.log.space import Draft
from waggle.core.log.storage.commit import format_log_ref
from waggle.core.votes.candidates import Candidate

__all__ = ["hub"]


def test_logs_that_a_filter_only_unsigned_are_restored(world: World, hub: Path) -> None:
    space_a, space_b = clone(world, hub, "one"), clone(world, hub, "two")
    for space in (space_a, space_b, space_a):
        world.add_task(space, "before")
        sync(space, make_remote(hub))
    filter_out_secret(world, hub)
    world.add_task(space_a, "after")
    report = sync(space_a, make_remote(hub))
    assert set(get_only_remote(report).pushed) == {space_a.replica, space_b.replica}, (
        "the other's device may be gone"
    )
    assert (get_only_remote(report).own, get_only_remote(report).trouble, report.was) == (
        3,
        None,
        None,
    )
    assert get_only_remote(sync(space_b, make_remote(hub))).findings == ()
    assert read_accepted_seqs(space_b) == {space_a.replica: 3, space_b.replica: 1}


def test_filtered_content_stays_removed_and_the_rest_syncs(world: World, hub: Path) -> None:
    space_a, space_b = clone(world, hub, "one"), clone(world, hub, "two")
    task = world.add_task(space_a, "before")
    commit = git(world.directory / "one", "rev-parse", "HEAD")
    body = Candidate(task=task.id, commit=commit, result="11" * 16, size=1)
    candidate = space_a.append(Draft(body=body, commits=(commit,)), ANN)
    sync(space_a, make_remote(hub))
    sync(space_b, make_remote(hub))
    assert " secret" in list_reachable_objects(hub)
    filter_out_secret(world, hub)
    assert " secret" not in list_reachable_objects(hub)
    assert get_only_remote(sync(space_b, make_remote(hub))).untaken == ()
    world.add_task(space_a, "after")
    report = sync(space_a, make_remote(hub))
    assert report.was is None, "its entries are unchanged, so it keeps its id"
    assert (get_only_remote(report).own, get_only_remote(report).trouble) == (3, None)
    late = clone(world, hub, "late")
    for space in (space_b, space_a, late):
        assert get_only_remote(sync(space, make_remote(hub))).trouble is None
        assert read_titles(space) == {"before", "after"}
        assert space.refresh_view().execute("SELECT id FROM candidate").fetchall() == [
            (candidate.id,)
        ]
    assert " secret" not in list_reachable_objects(hub), "a device restored the removed secret"


def replace_with_junk(hub: Path, ref: str) -> None:
    git(hub, "update-ref", ref, "refs/heads/main")


def replace_with_directory(hub: Path, ref: str) -> None:
    git(hub, "update-ref", "-d", ref)
    git(hub, "update-ref", f"{ref}/x", "refs/heads/main")


def delete_ref(hub: Path, ref: str) -> None:
    git(hub, "update-ref", "-d", ref)


def shadow_with_space_ref(hub: Path, ref: str) -> None:
    """Create a ref named after the space, which blocks every log."""
    git(hub, "update-ref", "-d", ref)
    git(hub, "update-ref", ref.rpartition("/")[0], "refs/heads/main")


def replace_with_protected_junk(hub: Path, ref: str) -> None:
    """Put an unrelated commit there, on a host that denies non-fast-forward pushes."""
    replace_with_junk(hub, ref)
    git(hub, "config", "receive.denyNonFastForwards", "true")


@pytest.mark.parametrize(
    "damage",
    [
        replace_with_junk,
        replace_with_directory,
        delete_ref,
        shadow_with_space_ref,
        replace_with_protected_junk,
    ],
)
def test_replica_pushes_its_log_whatever_is_in_its_place(
    world: World, hub: Path, damage: Callable[[Path, str], None]
) -> None:
    space_a = world.open_space("one")
    ref = format_log_ref("main", space_a.replica)
    world.add_task(space_a)
    sync(space_a, make_remote(hub))
    damage(hub, ref)
    world.add_task(space_a)
    report = get_only_remote(sync(space_a, make_remote(hub)))
    assert (report.own, report.trouble) == (2, None)
    assert get_only_remote(sync(world.open_space("two"), make_remote(hub))).received == {
        space_a.replica: 2
    }


def test_foreign_segment_on_top_of_a_log_is_not_mistaken_for_a_filter(
    world: World, hub: Path
) -> None:
    space_a = world.open_space("one")
    ref = format_log_ref("main", space_a.replica)
    world.add_task(space_a)
    sync(space_a, make_remote(hub))
    text = git(hub, "log", "-1", "--format=%B", ref)
    text = text.replace("first: 1", "first: 2").replace("last: 1", "last: 2")
    git(hub, "update-ref", ref, git(hub, "commit-tree", f"{ref}^{{tree}}", "-p", ref, "-m", text))
    world.add_task(space_a)
    space_a.commit_journal()
    report = sync(space_a, make_remote(hub))
    assert (report.was, get_only_remote(report).own) == (None, 2), "nothing was cut out of its log"


def test_lost_segments_are_fetched_from_any_remote_that_has_them(world: World, hub: Path) -> None:
    space_a, empty = world.open_space("one"), create_bare_repo(world, "empty.git")
    for _ in range(2):
        world.add_task(space_a)
        sync(space_a, make_remote(hub))
    world.close()
    for ref in space_a.objects.refs.list_refs("refs/"):
        git(world.directory / "one", "update-ref", "-d", ref)
    git(world.directory / "one", "gc", "-q", "--prune=now")
    space_a = world.open_space(space_a.repository)
    world.add_task(space_a)
    with pytest.raises(WaggleError, match="None of the remotes that waggle contacted") as caught:
        sync(space_a, make_remote(empty))
    assert "waggle sync PATH" in caught.value.next_step
    assert sync(space_a, make_remote(empty), make_remote(hub)).remotes[1].own == 3
    assert get_only_remote(sync(space_a, make_remote(empty))).own == 3


def test_preexisting_junk_is_replaced(world: World, hub: Path) -> None:
    space_a = world.open_space("one")
    replace_with_junk(hub, format_log_ref("main", space_a.replica))
    world.add_task(space_a)
    assert get_only_remote(sync(space_a, make_remote(hub))).own == 1


def test_mirror_clone_pushes_its_log_although_fetches_prune_it(world: World, hub: Path) -> None:
    space_a = clone(world, hub, "one.git", "--mirror")
    origin = Remote(name="origin", location="origin", cache_key="origin", prefix="refs/waggle")
    world.add_task(space_a)
    space_a.commit_journal()
    git(world.directory / "one.git", "fetch", "-q", "--prune")
    assert space_a.objects.refs.list_refs("refs/waggle/") == {}
    assert get_only_remote(sync(space_a, origin)).own == 1
    world.add_task(space_a)
    space_a.commit_journal()
    git(world.directory / "one.git", "fetch", "-q", "--prune")
    assert get_only_remote(sync(space_a, origin)).own == 2
