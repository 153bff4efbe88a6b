"""Logs continue after a history filter, and a forgery cannot pass for the result of one."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.conftest import ANN, World, git
from tests.support.sync.remotes import create_bare_repo, get_only_remote, make_remote, sync
from tests.support.sync.rewritten_logs import (
    clone,
    filter_out_secret,
    hub,
    list_reachable_objects,
    read_titles,
)

from waggle.base.errors import WaggleError
from waggle.base.git.libgit2 import Objects
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.storage.archive import write_archive
from waggle.core.log.storage.commit import format_log_ref
from waggle.core.state.tasks import TaskAdd
from waggle.core.votes.candidates import Candidate

__all__ = ["hub"]

EDIT_ENTRY = (
    "if [ -f entries.jsonl ]; then sed s/before/forged/ entries.jsonl > x; mv x entries.jsonl; fi"
)
EDIT_FILE = "if [ -d content ]; then echo forged > content/1/prompt.md; fi"


@pytest.fixture(autouse=True)
def _skip_filter_warning(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FILTER_BRANCH_SQUELCH_WARNING", "1")


def add_candidate(world: World, space: LocalSpace) -> None:
    task = world.add_task(space, "before")
    commit = world.git(space.repository, "rev-parse", "HEAD")
    body = Candidate(task=task.id, commit=commit, result="11" * 16, size=1)
    space.append(Draft(body=body, commits=(commit,)), ANN)


def delete_and_prune(directory: Path, prefix: str) -> None:
    for ref in git(directory, "for-each-ref", "--format=%(refname)", prefix).split():
        git(directory, "update-ref", "-d", ref)
    git(directory, "reflog", "expire", "--expire=now", "--all")
    git(directory, "gc", "-q", "--prune=now")


def filter_in_place(directory: Path, script: str = "rm -f secret") -> None:
    git(directory, "filter-branch", "--tree-filter", script, "--", "--all")
    delete_and_prune(directory, "refs/original")


@pytest.mark.parametrize("is_committed", [False, True])
def test_an_unsent_candidate_stays_behind(world: World, hub: Path, *, is_committed: bool) -> None:
    space = clone(world, hub, "one")
    world.add_task(space)
    sync(space, make_remote(hub))
    add_candidate(world, space)
    if is_committed:
        space.commit_journal()
    filter_out_secret(world, hub)
    assert get_only_remote(sync(space, make_remote(hub))).own == 3
    assert " secret" not in list_reachable_objects(hub)


def test_the_old_chain_on_another_remote_does_not_return(world: World, hub: Path) -> None:
    owner, other = clone(world, hub, "one"), clone(world, hub, "two")
    backup = create_bare_repo(world, "backup.git")
    add_candidate(world, owner)
    sync(owner, make_remote(hub), make_remote(backup))
    sync(other, make_remote(hub))
    filter_out_secret(world, hub)
    for remote in (hub, backup, hub):
        for space in (other, owner, other):
            assert get_only_remote(sync(space, make_remote(remote))).trouble is None
        assert other.journal.get_all_tips("main") == owner.journal.get_all_tips("main")
        assert " secret" not in list_reachable_objects(remote)


@pytest.mark.parametrize("is_archived", [False, True])
@pytest.mark.parametrize("is_pruned", [False, True])
def test_the_log_of_a_device_that_is_gone_is_read_but_not_pushed(
    world: World, hub: Path, *, is_archived: bool, is_pruned: bool
) -> None:
    gone, space = clone(world, hub, "gone"), clone(world, hub, "two")
    add_candidate(world, gone)
    sync(gone, make_remote(hub))
    if is_archived:
        ref = format_log_ref("main", gone.replica)
        head = write_archive(Objects(str(hub)), None, {gone.replica: git(hub, "rev-parse", ref)}, 0)
        git(hub, "update-ref", "refs/waggle/_archive/main/logs", head)
        git(hub, "update-ref", "-d", ref)
    sync(space, make_remote(hub))
    filter_out_secret(world, hub)
    if is_pruned:
        filter_in_place(world.directory / "two")
        space = world.open_space(space.repository)
    world.add_task(space, "after")
    for remote in (hub, hub, create_bare_repo(world, "empty.git")):
        report = get_only_remote(sync(space, make_remote(remote)))
        assert (report.own, report.trouble, report.untaken) == (1, None, ())
        assert " secret" not in list_reachable_objects(remote)
    space.rebuild_view()
    assert read_titles(space) == {"before", "after"}


def test_a_local_filter_is_followed_if_the_remote_has_no_logs(world: World, hub: Path) -> None:
    space = clone(world, hub, "one")
    add_candidate(world, space)
    sync(space, make_remote(hub))
    filter_in_place(world.directory / "one")
    empty = create_bare_repo(world, "empty.git")
    assert get_only_remote(sync(world.open_space(space.repository), make_remote(empty))).own == 2
    assert " secret" not in list_reachable_objects(empty)


@pytest.mark.parametrize("script", ["true", EDIT_ENTRY, EDIT_FILE])
def test_a_remotes_copy_of_a_lost_log_is_signed_only_if_it_is_intact(
    world: World, hub: Path, script: str
) -> None:
    space = clone(world, hub, "one")
    content = {"prompt.md": b"text"} if script == EDIT_FILE else {}
    space.append(Draft(body=TaskAdd(title="before"), content=content), ANN)
    space.commit_journal()
    world.add_task(space, "second")
    sync(space, make_remote(hub))
    filter_in_place(hub, script)
    delete_and_prune(world.directory / "one", "refs/waggle")
    space = world.open_space(space.repository)
    if script == "true":
        assert get_only_remote(sync(space, make_remote(hub))).own == 2
        return
    refs = git(hub, "for-each-ref")
    with pytest.raises(WaggleError, match="None of the remotes that waggle contacted"):
        sync(space, make_remote(hub))
    assert git(hub, "for-each-ref") == refs


def test_a_changed_entry_is_left_out_under_a_new_id(world: World, hub: Path) -> None:
    space = clone(world, hub, "one")
    for title in ("before", "second"):
        world.add_task(space, title)
    sync(space, make_remote(hub))
    filter_in_place(hub, EDIT_ENTRY)
    assert sync(space, make_remote(hub)).was is not None
    late = clone(world, hub, "late")
    sync(late, make_remote(hub))
    assert read_titles(late) == {"second"}
