"""Unlanded work goes only to the log's remotes, and checkpoints stay only while they are needed."""

from __future__ import annotations

import asyncio
import re
import signal
import subprocess
import sys
from pathlib import Path
from typing import get_args
from unittest.mock import Mock

import pytest
from msgspec.structs import replace
from tests.support.queue.worker_clones import Clones, clones, signal_process_tree
from tests.support.race.workspace import RunningCommand, wait_until

from waggle.base.git.private_refs import PrivateKind
from waggle.base.git.transport import Transport
from waggle.workqueue.integration.loader import load_queue_state
from waggle.workqueue.workers.worker_checkpoints import CheckpointPusher

__all__ = ["clones"]

REFERENCE_PAGE = Path(__file__).parents[3] / "docs/reference/refs-and-files.md"
RECORD = ".git/waggle/checkpoints-main.json"


def create_remote(clones: Clones, name: str) -> Path:
    path = clones.directory / f"{name}.git"
    clones.git("init", "-q", "--bare", str(path))
    return path


def start_draft(clones: Clones, name: str = "draft", *options: str) -> tuple[str, RunningCommand]:
    """Start a worker whose agent writes the file `name`, and renames it once it is unblocked."""
    code = f"open('{name}', 'w').write('{name}')\n{clones.mark_script(name)}"
    code += f"{clones.wait_script('go')}os.rename('{name}', 'final')"
    task = clones.json("task", "add", name, "--prompt", code)["task"]["id"]
    worker = clones.start(*clones.work, *options)
    wait_until(lambda: clones.count_marks(name) > 0, "the agent has written its draft")
    return task, worker


def leave_draft(clones: Clones, name: str = "draft", *options: str) -> str:
    """Return a task whose worker was stopped halfway."""
    task, worker = start_draft(clones, name, *options)
    worker.process.terminate()
    assert "progress is saved" in worker.finish().result["error"]["message"]
    return task


def list_drafts(clones: Clones, remote: Path) -> set[str]:
    objects = clones.git("rev-list", "--objects", "--all", cwd=remote)
    return set(re.findall(r"draft\w*", objects))


def has_checkpoint_ref(clones: Clones, remote: Path) -> bool:
    return "waggle-work" in clones.git("for-each-ref", cwd=remote)


def read_files(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def use_lfs(clones: Clones) -> None:
    clones.git("lfs", "install", "--local")
    clones.commit({".gitattributes": "*.bin filter=lfs -text\n"})
    clones.git("push", "-q", "origin", "main")


def test_origin_gets_only_landed_work_and_pull_requests(clones: Clones) -> None:
    use_lfs(clones)
    private, backup = create_remote(clones, "private"), create_remote(clones, "backup")
    chosen = str(private)
    clones.git("remote", "add", "backup", backup.as_uri())
    clones.choose_only(chosen, "backup")
    untouched = read_files(clones.hub)

    clones.json("ledger", "init")
    task = leave_draft(clones)
    assert list_drafts(clones, private) == list_drafts(clones, backup) == {"draft"}
    workflow = "mkdir -p .github/workflows; echo x >.github/workflows/x.yml; echo big >x.bin"
    clones.race("--agent", f"sh -c '{workflow}'", "--test", "true")
    clones.json("sync", "--send")
    clones.json("sync", "--unpushed", "--skip-refused")
    for remote in (private, backup):
        assert b"big\n" in read_files(remote / "lfs").values()
    assert clones.waggle("once", "deploy", "--", "true").status == 0
    assert clones.waggle("lock", "staging", "--", "true").status == 0
    clones.waggle("doctor", "--remote", chosen, "--minutes", "0.01")

    invitation = {"WAGGLE_INVITE": clones.json("members", "invite", "--pool", "ci")["secret"]}
    clones.unblock("go")
    assert clones.waggle(*clones.work, cwd=clones.other, env=invitation).status != 0
    clones.choose_only(str(private), cwd=clones.other)
    clones.json("remark", task, "keep it short")
    clones.json("sync")
    assert clones.waggle(*clones.work, cwd=clones.other, env=invitation).status == 0
    clones.json("members", "revoke", "ci", "--reason", "finished")
    clones.json("members", "archive")
    before_daemon = clones.git("ls-remote", chosen)
    clones.json("task", "add", "for later")
    daemon = clones.start("up")
    wait_until(lambda: clones.git("ls-remote", chosen) != before_daemon, "the daemon has pushed")
    daemon.process.terminate()
    daemon.finish()
    assert read_files(clones.hub) == untouched

    clones.json("land", "--as", "proposal")
    clones.json("land")
    refs = clones.git("for-each-ref", "--format=%(refname)", cwd=clones.hub).split()
    assert refs == ["refs/heads/main", "refs/heads/proposal"]
    assert clones.git("diff", "--name-only", "main", "origin/main") == "final"
    assert not clones.git("fsck", "--unreachable", cwd=clones.hub)
    assert not list_drafts(clones, clones.hub)
    assert not read_files(clones.hub / "lfs/objects")


def test_the_ledger_stays_on_a_remote_that_is_chosen_by_its_name(clones: Clones) -> None:
    clones.git("remote", "add", "private", str(create_remote(clones, "private")))
    clones.choose_only("private")
    untouched = read_files(clones.hub)
    clones.json("ledger", "init")
    assert clones.waggle("once", "deploy", "--", "true").status == 0
    assert clones.waggle("lock", "staging", "--", "true").status == 0
    clones.waggle("doctor", "--remote", "private", "--minutes", "0.01")
    assert "waggle-ledger" in clones.git("ls-remote", "private")
    assert read_files(clones.hub) == untouched


def test_a_log_without_a_remote_pushes_no_checkpoint(clones: Clones) -> None:
    clones.choose_only()
    untouched = read_files(clones.hub)
    leave_draft(clones)
    assert read_files(clones.hub) == untouched


def test_the_projects_lfs_server_gets_candidates_only_with_consent(clones: Clones) -> None:
    clones.write({".lfsconfig": f"[lfs]\nurl = {clones.hub.as_uri()}\n"})
    use_lfs(clones)
    clones.git("remote", "add", "private", str(create_remote(clones, "private")))
    clones.choose_only("private")
    clones.race("--agent", "sh -c 'echo first >x.bin'", "--test", "true")
    assert ".lfsconfig" in clones.waggle("sync").out
    clones.git("config", "lfs.url", clones.hub.as_uri())
    clones.race("--agent", "sh -c 'echo second >x.bin'", "--test", "true")
    clones.json("sync")
    assert [*read_files(clones.hub / "lfs/objects").values()] == [b"second\n"]


def test_running_worker_deletes_the_ref_when_the_task_finishes(clones: Clones) -> None:
    _, worker = start_draft(clones, "draft", "--until", "stopped")
    wait_until(lambda: has_checkpoint_ref(clones, clones.hub), "the checkpoint is pushed")
    clones.unblock("go")
    wait_until(lambda: not has_checkpoint_ref(clones, clones.hub), "the ref is deleted")
    worker.process.terminate()
    worker.finish()
    assert not list_drafts(clones, clones.hub)


def test_idle_worker_deletes_the_ref_that_a_killed_one_left(clones: Clones) -> None:
    task, worker = start_draft(clones)
    wait_until(lambda: has_checkpoint_ref(clones, clones.hub), "the checkpoint is pushed")
    signal_process_tree(worker, signal.SIGKILL)
    worker.finish()
    clones.json("task", "remove", task)
    assert clones.waggle(*clones.work).status == 0
    assert not has_checkpoint_ref(clones, clones.hub)


def test_sync_deletes_the_ref_of_a_task_that_was_finished_elsewhere(clones: Clones) -> None:
    clones.trust_each_other()
    leave_draft(clones)
    clones.unblock("go")
    assert clones.waggle(*clones.work, cwd=clones.other).status == 0
    clones.set_push_hook("! grep -q waggle-work")
    assert "may still be there" in clones.waggle("sync").err
    clones.set_push_hook("true")
    assert "checkpoint" not in clones.waggle("sync").err
    assert not has_checkpoint_ref(clones, clones.hub)


def test_worker_keeps_the_checkpoints_that_its_snapshot_lacks(
    clones: Clones, monkeypatch: pytest.MonkeyPatch
) -> None:
    removed = leave_draft(clones, "draft1")
    leave_draft(clones, "draft2", "--jobs", "2")
    assert list_drafts(clones, clones.hub) == {"draft1", "draft2"}
    clones.json("task", "remove", removed)
    with clones.space() as space:
        snapshot = Mock(queue=replace(load_queue_state(space, ()), tasks={}, attempts=()))
        context = Mock(repository=space.repository, environ=clones.env, open_space=clones.space)
    pusher = CheckpointPusher(context)
    asyncio.run(pusher.push_if_due(snapshot, clones.devices[0]))
    assert list_drafts(clones, clones.hub) == {"draft2"}

    monkeypatch.setattr(Transport, "_run_git", Mock(side_effect=AssertionError("a round trip")))
    assert pusher.push_latest() is None


@pytest.mark.parametrize("is_upgrade", [True, False])
def test_checkpoints_leave_a_remote_that_was_not_chosen(
    clones: Clones, *, is_upgrade: bool
) -> None:
    leave_draft(clones)
    others_ref = f"refs/waggle-work/main/{clones.devices[1]}"
    clones.git("update-ref", others_ref, "main", cwd=clones.hub)
    if is_upgrade:
        (clones.repo_root / RECORD).unlink()
    private = create_remote(clones, "private")
    clones.choose_only(str(private))
    offline = clones.hub.rename(clones.directory / "offline")
    assert "removed" not in clones.waggle("sync").err
    offline.rename(clones.hub)
    assert "removed this device's unfinished agent work" in clones.waggle("sync").err
    assert (list_drafts(clones, clones.hub), list_drafts(clones, private)) == (set(), {"draft"})
    assert others_ref in clones.git("ls-remote", "origin")
    assert "removed" not in clones.waggle("sync").err


def test_origin_keeps_the_checkpoints_if_it_is_chosen_by_its_url(clones: Clones) -> None:
    leave_draft(clones)
    clones.choose_only(clones.hub.as_uri())
    assert "removed" not in clones.waggle("sync").err
    assert list_drafts(clones, clones.hub) == {"draft"}


def test_advice_for_a_renamed_remote_works(clones: Clones) -> None:
    clones.json("task", "remove", leave_draft(clones))
    clones.git("remote", "rename", "origin", "upstream")
    clones.json("init", "--remote", "upstream")
    assert RECORD in clones.waggle("sync").err
    (clones.repo_root / RECORD).unlink()
    clones.json("sync")
    assert not has_checkpoint_ref(clones, clones.hub)


@pytest.mark.parametrize("prefix", ["refs/waggle", "refs/heads/waggle"])
def test_removal_steps_leave_nothing_of_waggle(clones: Clones, prefix: str) -> None:
    page = REFERENCE_PAGE.read_text()
    assert all(f"`refs/waggle-{kind}" in page for kind in get_args(PrivateKind))
    home = clones.directory / "home"
    del clones.env["WAGGLE_WORKTREES"]
    clones.env |= {"XDG_CACHE_HOME": f"{home}/cache", "XDG_CONFIG_HOME": f"{home}/config"}
    config = clones.repo_root / ".git/waggle/config.toml"
    config.write_text(re.sub(r"(?m)^(# )?prefix = .*", f'prefix = "{prefix}"', config.read_text()))
    clones.git("branch", "waggle-notes")
    clones.git("push", "-q", "origin", "main", "waggle-notes")
    clones.git("remote", "set-head", "origin", "main")  # git's own record, which a worker adds
    repositories = (clones.repo_root, clones.hub)
    refs_before = [clones.git("show-ref", cwd=path) for path in repositories]
    clones.json("init", "--agent", "claude")
    clones.json("ledger", "init")
    leave_draft(clones)
    assert f"{prefix}-work/" in clones.git("ls-remote", "origin")
    clones.write({"calc.py": "unsent = True\n"})
    clones.json("publish")
    clones.git("checkout", "calc.py")
    clones.git("branch", "waggle/onto/release/1/next")

    clones.json("init", "--agent", "claude", "--remove")
    steps = page.partition("## Remove waggle from a project\n")[2]
    script = "".join(re.findall(r"```sh\n(.*?)```", steps, re.DOTALL))
    env = {**clones.env, "PATH": f"{Path(sys.executable).parent}:{clones.env['PATH']}"}
    subprocess.run(["sh", "-ec", script], cwd=clones.repo_root, env=env, check=True)
    assert [clones.git("show-ref", cwd=path) for path in repositories] == refs_before
    assert not clones.git("status", "--porcelain", "--ignored")
    assert not [*home.rglob("waggle*"), *clones.repo_root.rglob("*.keep")]
    assert not (clones.repo_root / ".git/waggle").exists()
    clones.git("fsck")
