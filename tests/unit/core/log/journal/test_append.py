"""Appending: acknowledgements, idempotency keys, limits and settings."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from waggle.base.errors import WaggleError
from waggle.base.git.locate import find_repository
from waggle.base.utils import local_files
from waggle.base.utils.clock import AUTO_COMMIT_ENTRIES, CONTENT_BYTES_HARD_MAX
from waggle.core.log.audit import verify_logs
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal import config
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.store_creation import initialize_store
from waggle.core.state.tasks import TaskAdd, list_visible_tasks
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.votes import Vote

if TYPE_CHECKING:
    from tests.conftest import World

ANN = Agent(name="ann")


def make_candidate_draft(task: str, path: str, data: bytes) -> Draft:
    body = Candidate(task=task, result="ab" * 16, files=(path,))
    return Draft(body=body, content={path: data})


def test_entries_have_consecutive_seqs_and_increasing_timestamps(
    world: World, space: LocalSpace
) -> None:
    written = [world.add_task(space, str(n)) for n in range(5)]
    assert [item.seq for item in written] == [1, 2, 3, 4, 5]
    assert [item.at for item in written] == sorted({item.at for item in written})
    assert {task.id for task in list_visible_tasks(space.refresh_view())} == {
        item.id for item in written
    }


def test_acknowledged_entry_is_visible_to_another_process(world: World, space: LocalSpace) -> None:
    first = world.add_task(space)
    other = world.open_space(space.repository)
    assert [task.id for task in list_visible_tasks(other.refresh_view())] == [first.id]


def test_repeated_key_returns_first_entry(world: World, space: LocalSpace) -> None:
    first = world.add_task(space, "x", key="k")
    world.clock.advance_ms(1000)
    again = world.add_task(space, "another title", key="k")
    assert (again.seq, again.id, again.at) == (first.seq, first.id, first.at)
    assert (first.fresh, again.fresh) == (True, False)
    assert len(list_visible_tasks(space.refresh_view())) == 1


def test_key_is_remembered_after_commit_and_reopen(world: World, space: LocalSpace) -> None:
    first = world.add_task(space, key="k")
    space.commit_journal()
    world.add_task(space, "y")
    space.commit_journal()
    world.close()
    assert world.add_task(world.open_space(space.repository), key="k").id == first.id


def test_repeated_key_in_one_batch_writes_once(space: LocalSpace) -> None:
    drafts = [Draft(body=TaskAdd(title="x"), key="k") for _ in range(3)]
    written = space.append_all(drafts, ANN)
    assert [item.fresh for item in written] == [True, False, False]
    assert len({item.id for item in written}) == 1


def test_keys_are_scoped_to_their_space(world: World, space: LocalSpace) -> None:
    other = world.open_space(space.repository, "other")
    assert world.add_task(space, key="k").id != world.add_task(other, key="k").id


def test_batch_append_is_atomic(space: LocalSpace) -> None:
    good, bad = TaskAdd(title="good"), Vote(candidate="ab" * 32, score=50)
    with pytest.raises(WaggleError) as caught:
        space.append_all(
            [Draft(body=good), Draft(body=bad, content={"../x": b""}), Draft(body=good)], ANN
        )
    assert caught.value.code == "invalid"
    assert list_visible_tasks(space.refresh_view()) == []
    assert space.journal.get_head("main")[0] == 0


@pytest.mark.parametrize(
    "path", ["", "/etc/x", "a//b", "../x", "a/../b", ".", "a/.git/x", ".GIT/config", "a\0b"]
)
def test_unsafe_attachment_paths_are_rejected(world: World, space: LocalSpace, path: str) -> None:
    task = world.add_task(space)
    with pytest.raises(WaggleError) as caught:
        space.append(make_candidate_draft(task.id, path, b"x"), ANN)
    assert caught.value.code == "invalid"
    assert space.journal.get_head("main")[0] == 1


def test_oversized_file_is_rejected_before_writing(world: World) -> None:
    repository = world.create_store()
    config.save_config(repository.store_dir, config.Config(content_bytes_max=10))
    space = world.open_space(repository)
    task = world.add_task(space)
    space.append(make_candidate_draft(task.id, "a", b"0123456789"), ANN)
    with pytest.raises(WaggleError) as caught:
        space.append(make_candidate_draft(task.id, "a", b"0123456789A"), ANN)
    assert caught.value.code == "limit"
    assert "10" in caught.value.message
    assert space.journal.get_head("main")[0] == 2


def test_journal_is_committed_automatically_when_large(space: LocalSpace) -> None:
    space.append_all([Draft(body=TaskAdd(title="x"))] * AUTO_COMMIT_ENTRIES, ANN)
    assert space.journal.get_committed_seq("main") == AUTO_COMMIT_ENTRIES


def test_segment_pruned_before_ref_update_is_rewritten(world: World, space: LocalSpace) -> None:
    def prune_objects(phase: str) -> None:
        if phase == "objects":
            world.git(space.repository, "prune", "--expire=now")

    space.runtime.on_crash_point = prune_objects
    world.add_task(space, "one")
    assert len(space.commit_journal()) == 1
    assert verify_logs(space).sound


def test_missing_store_raises_not_initialised(world: World) -> None:
    with pytest.raises(WaggleError) as caught:
        world.open_space(world.create_repository())
    assert caught.value.code == "not_initialised"
    assert "waggle init" in caught.value.next_step


def test_init_is_idempotent(world: World) -> None:
    repository = world.create_repository()
    owner, fresh = initialize_store(repository, world.runtime)
    again, fresh_again = initialize_store(repository, world.runtime)
    assert (fresh, fresh_again) == (True, False)
    assert owner.replica == again.replica


WRITER_SCRIPT = """
import os, sys
from waggle.interfaces.registry import REGISTRY
from waggle.core.state.tasks import TaskAdd
from waggle.interfaces.system import create_runtime
from waggle.core.log.format.entry import Agent
from waggle.base.git.locate import find_repository
from waggle.core.log.space import Draft, LocalSpace
with LocalSpace(find_repository(sys.argv[1], {}), "main", REGISTRY, create_runtime()) as space:
    for n in range(40):
        space.append(Draft(body=TaskAdd(title=f"{sys.argv[2]} {n}")), Agent(name=sys.argv[2]))
        if n % 8 == int(sys.argv[2]):
            space.commit_journal()
            space.compute_digest()
"""


@pytest.mark.slow
def test_concurrent_processes_write_one_log_and_one_view(world: World) -> None:
    repository = world.create_repository()
    path = repository.work_tree or ""
    from waggle.interfaces.system import create_runtime

    initialize_store(repository, create_runtime())
    writers = [
        subprocess.Popen(
            [sys.executable, "-c", WRITER_SCRIPT, path, str(n)], stderr=subprocess.PIPE
        )
        for n in range(3)
    ]
    for writer in writers:
        _, stderr = writer.communicate(timeout=60)
        assert writer.returncode == 0, stderr.decode()
    from waggle.interfaces.registry import REGISTRY

    with LocalSpace(find_repository(path, {}), "main", REGISTRY, create_runtime()) as space:
        version, admitted, digest = space.compute_digest()
        assert [head.seq for head in admitted.values()] == [120]
        assert len(list_visible_tasks(space.refresh_view())) == 120
        space.commit_journal()
        space.rebuild_view()
        assert space.compute_digest() == (version, admitted, digest)


# --- settings ----------------------------------------------------------------------------------

KEY = "ssh-ed25519 " + "A" * 68


def write_config(store_dir: str, data: bytes) -> None:
    with open(f"{store_dir}/{local_files.CONFIG.pattern}", "wb") as file:
        file.write(data)


@pytest.mark.parametrize(
    ("data", "expected_text"),
    [
        (b"content_bytes_max = 7\noperators = \n", "line 2"),
        (b"operators = 7", "operators"),
        (b'operators = ["no key"]', "no key"),
        (b"content_bytes_max = 0", "content_bytes_max"),
        (b"content_bytes_max = true", "content_bytes_max"),
        (b"content_bytes_max = %d" % (CONTENT_BYTES_HARD_MAX + 1), "content_bytes_max"),
        (b'trust = "listed"\noperators = ["\xff"]', "line 2 is not valid UTF-8"),
        (b'[live]\nprefix = "refs/heads/waggle"', "prefix is inside the table [live]"),
    ],
)
def test_invalid_settings_are_named_in_error(world: World, data: bytes, expected_text: str) -> None:
    repository = world.create_store()
    write_config(repository.store_dir, data)
    with pytest.raises(WaggleError) as caught:
        world.open_space(repository)
    assert caught.value.code == "invalid"
    assert "config.toml" in caught.value.message
    assert expected_text in caught.value.message


def test_settings_round_trip_and_have_defaults(world: World) -> None:
    directory = world.create_repository().common_dir
    assert config.load_config(directory) == config.Config()
    settings = config.Config(operators=(KEY,), content_bytes_max=5)
    config.save_config(directory, settings)
    assert config.load_config(directory) == settings


def test_edited_settings_take_effect_immediately(tmp_path: Path) -> None:
    directory, file = str(tmp_path), tmp_path / local_files.CONFIG.pattern
    for remotes in (("a",), ("b",), ("b",)):
        file.write_text(f"remotes = {list(remotes)}\n[live]\nsince = 1979-05-27\n")
        assert config.load_config(directory).remotes == remotes
        file.write_text(f"remotes = {list(remotes)}\n")
        assert (
            config.load_config(directory)
            == config.load_config(directory)
            == config.Config(remotes=remotes)
        )


def test_operator_key_comment_is_ignored(world: World) -> None:
    repository = world.create_store()
    write_config(repository.store_dir, f'operators = ["{KEY} ann@home"]'.encode())
    assert config.load_config(repository.store_dir).operators == (KEY,)


def test_init_adds_operators_and_validates_keys(world: World) -> None:
    repository = world.create_store()
    initialize_store(repository, world.runtime, (f"{KEY} ann@home",))
    initialize_store(repository, world.runtime, (KEY,))
    assert config.load_config(repository.store_dir).operators == (KEY,)
    with pytest.raises(WaggleError) as caught:
        initialize_store(repository, world.runtime, ('"]\nx = ["',))
    assert caught.value.code == "invalid"
    assert config.load_config(repository.store_dir).operators == (KEY,)
