"""`diff` shows what `apply` writes, and `apply` is atomic and can be undone."""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from tests.support.race.user_files import snapshot_files
from tests.support.race.workspace import BUG, FIX, TEST, TREE_BOMB_SCRIPT, Workspace

from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.votes.candidates import Candidate

OLD = "def add(a, b):\n    return a - b\n\n\ndef name():\n    return 'calc'\n"
NEW = OLD.replace("a - b", "a + b")


def publish_change(workspace: Workspace, agent: str, change: Callable[[Path], object]) -> str:
    """Publish a working-tree change as an agent's candidate, then reset the working tree."""
    if not (workspace.repo_root / ".git/waggle").exists():
        workspace.json("init")
        workspace.json("task", "add", "make the test pass")
    change(workspace.repo_root)
    candidate_id = workspace.json("publish", "--as", agent)["candidate"]["id"]
    workspace.git("reset", "-q", "--hard")
    workspace.git("clean", "-qffd")
    return str(candidate_id)


def make_file_writer(**texts: str) -> Callable[[Path], None]:
    """Return a function that writes files. In a name, `_dot_` means a dot and `__` a slash."""

    def write(top: Path) -> None:
        for name, text in texts.items():
            place = top / name.replace("__", "/").replace("_dot_", ".")
            place.parent.mkdir(parents=True, exist_ok=True)
            place.write_text(text)

    return write


# --- diff ------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("# comment\rimport os\n", r"+# comment\rimport os"),
        ("# x\u2028evil()\n", r"+# x\u2028evil()"),
        ("# x\u202eevil\n", r"+# x\u202eevil"),
        ("# x\x1b[2Kevil\n", r"+# x\x1b[2Kevil"),
        ("# x\u200b\ufe0f\U000e0041\n", r"+# x\u200b\ufe0f\U000e0041"),
        ("x = 1\0\n", r"+x = 1\x00"),
        ("x\x0cy\n", r"+x\x0cy"),
    ],
)
def test_diff_escapes_invisible_characters(workspace: Workspace, text: str, expected: str) -> None:
    publish_change(workspace, "ann", make_file_writer(new_dot_py=text))
    printed = workspace.waggle("diff").out
    assert expected in printed.split("\n")
    assert "shown as escapes" in printed
    assert printed.replace("\n", "").isprintable()
    assert f"+{text}" in workspace.json("diff", "ann")["diff"], "a pipe receives the exact bytes"


def test_diff_shows_file_candidates(workspace: Workspace) -> None:
    workspace.json("init")
    workspace.json("task", "add", "name the bees")
    results = []
    for agent, names in (("ann", "Bea\n"), ("bob", "Bea\nMaya\n")):
        workspace.write({"names.txt": names})
        published = workspace.json("publish", "--file", "names.txt", "--as", agent)
        results.append(published["candidate"]["id"])
    assert "+Bea" in workspace.json("diff", results[0])["diff"]
    assert "\n Bea\n+Maya\n" in workspace.json("diff", *reversed(results))["diff"]


def test_gitattributes_cannot_hide_text_from_diff(workspace: Workspace) -> None:
    hidden = make_file_writer(calc_dot_py=FIX, _dot_gitattributes="*.py -diff binary\n")
    publish_change(workspace, "ann", hidden)
    output = workspace.waggle("diff", "ann").out
    assert "+    return a + b" in output
    assert "! read the change to .gitattributes: configures git" in output
    workspace.json("apply")
    assert "+    return a + b" in workspace.waggle("diff", "ann").out, (
        "the same holds if the file exists"
    )


def test_diff_preserves_non_utf8_bytes(workspace: Workspace) -> None:
    publish_change(workspace, "ann", lambda top: (top / "old.txt").write_bytes(b"caf\xe9 \\xe9\n"))
    result = workspace.json("diff", "ann")
    assert b"+caf\xe9 \\xe9\n" in result["diff"].encode(result["encoding"])
    assert r"+caf\xe9" in workspace.waggle("diff", "ann").out


def test_binary_file_is_summarized_unless_text_is_requested(workspace: Workspace) -> None:
    image = b"\x89PNG\r\n\x1a\n\0\0" + bytes(range(256)) * 9

    def change(top: Path) -> None:
        (top / "a.png").write_bytes(image)
        (top / "b.py").write_bytes(b"evil()  # " + bytes(range(11, 32)) * 99 + b"\n\0")

    publish_change(workspace, "ann", change)
    output = workspace.waggle("diff", "ann").out
    assert "binary, " in output
    assert "PNG" not in output
    assert "+evil()" in output, "a script with stray bytes is not treated as binary"
    assert "PNG" in workspace.waggle("diff", "ann", "--text").out


def test_modes_links_renames_and_sizes_are_shown(workspace: Workspace) -> None:
    workspace.commit({"long.txt": "a line\n" * 40, "run.sh": "echo\n"})

    def change(top: Path) -> None:
        (top / "long.txt").rename(top / "wide.txt")
        (top / "run.sh").chmod(0o755)
        (top / "link").symlink_to("calc.py")

    workspace.json("init")
    workspace.json("task", "add", "x")
    publish_change(workspace, "ann", change)
    output = workspace.waggle("diff", "ann").out
    assert "rename to wide.txt" in output
    assert "new mode 100755" in output
    assert "new file mode 120000" in output
    assert "wide.txt" in workspace.waggle("diff", "ann", "--stat").out


def test_terminal_diff_uses_git_colors_and_pager(subprocess_workspace: Workspace) -> None:
    publish_change(subprocess_workspace, "ann", make_file_writer(calc_dot_py=FIX))
    pager = "sed 's/^/paged /'"
    output = run_in_terminal(subprocess_workspace, "waggle diff ann", GIT_PAGER=pager)
    assert "paged \x1b[32m+    return a + b\x1b[m" in output
    subprocess_workspace.git("config", "color.ui", "false")
    assert "paged +    return a + b" in run_in_terminal(
        subprocess_workspace, "waggle diff ann", GIT_PAGER=pager
    )


def run_in_terminal(workspace: Workspace, command: str, typed: str = "", **env: str) -> str:
    """Run `command` in a pseudo-terminal and return its output."""
    path = f"{os.path.dirname(sys.executable)}{os.pathsep}{os.environ['PATH']}"
    process = subprocess.run(
        ["script", "-qefc", command, os.devnull],
        cwd=workspace.repo_root,
        env={**workspace.env, "PATH": path, "TERM": "xterm", **env},
        input=typed,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    return process.stdout.replace("\r\n", "\n")


# --- apply -----------------------------------------------------------------------------------


def test_apply_accepts_agent_name_or_id(workspace: Workspace) -> None:
    ids = {
        agent: publish_change(workspace, agent, make_file_writer(**{f"{agent}_dot_txt": "x\n"}))
        for agent in ("ann", "bob")
    }
    for name in ("ann", ids["bob"][:8]):
        assert workspace.json("apply", name)["candidate"] in ids.values()
    assert (workspace.repo_root / "ann.txt").exists()
    assert (workspace.repo_root / "bob.txt").exists()
    assert workspace.expect_error("apply", "nobody")[1]["code"] == "invalid"


def test_apply_works_before_first_commit(workspace: Workspace) -> None:
    empty_repo = workspace.directory / "young"
    empty_repo.mkdir()
    workspace.git("init", "-q", cwd=empty_repo)
    workspace.json("init", cwd=empty_repo)
    task = workspace.json("task", "add", "begin", cwd=empty_repo)["task"]["id"]
    (empty_repo / "first.py").write_text(FIX)
    workspace.json("publish", task, cwd=empty_repo)
    (empty_repo / "first.py").unlink()
    assert workspace.json("apply", cwd=empty_repo)["paths"] == ["first.py"]
    assert (empty_repo / "first.py").read_text() == FIX
    workspace.json("apply", "--undo", cwd=empty_repo)
    assert not (empty_repo / "first.py").exists()


def test_apply_merges_with_unrelated_local_edit(workspace: Workspace) -> None:
    workspace.commit({"calc.py": OLD})
    publish_change(workspace, "ann", make_file_writer(calc_dot_py=NEW))
    workspace.write({"calc.py": OLD.replace("'calc'", "'mine'")})
    before = snapshot_files(workspace.repo_root)
    workspace.json("apply")
    assert (workspace.repo_root / "calc.py").read_text() == NEW.replace("'calc'", "'mine'")
    workspace.json("apply", "--undo")
    assert snapshot_files(workspace.repo_root) == before


def test_apply_changes_nothing_if_one_file_cannot_be_written(workspace: Workspace) -> None:
    def change(top: Path) -> None:
        make_file_writer(calc_dot_py=FIX, a__deep__new_dot_py="1\n", z="1\n")(top)
        (top / ".gitignore").unlink()

    publish_change(workspace, "ann", change)
    (workspace.repo_root / "z").mkdir()
    before = snapshot_files(workspace.repo_root)
    status, error = workspace.expect_error("apply")
    assert (status, error["happened"]) == (7, "no")
    assert "z" in error["message"]
    assert snapshot_files(workspace.repo_root) == before
    assert not (workspace.repo_root / "a").exists()
    (workspace.repo_root / "z").rmdir()
    workspace.json("apply")
    assert (workspace.repo_root / "calc.py").read_text() == FIX


def test_apply_swaps_directory_and_file(workspace: Workspace) -> None:
    workspace.commit({"one/a": "a\n", "one/b": "b\n", "two": "2\n"})

    def change(top: Path) -> None:
        (top / "one/a").unlink()
        (top / "one/b").unlink()
        (top / "one").rmdir()
        (top / "two").unlink()
        make_file_writer(one="1\n", two__a="a\n")(top)

    publish_change(workspace, "ann", change)
    before = snapshot_files(workspace.repo_root)
    workspace.json("apply")
    assert (workspace.repo_root / "one").read_text() == "1\n"
    assert (workspace.repo_root / "two/a").read_text() == "a\n"
    workspace.json("apply", "--undo")
    assert snapshot_files(workspace.repo_root) == before


def test_apply_does_not_write_through_symlink(workspace: Workspace, tmp_path: Path) -> None:
    publish_change(workspace, "ann", make_file_writer(out__new_dot_py="1\n"))
    (tmp_path / "else").mkdir()
    (workspace.repo_root / "out").symlink_to(tmp_path / "else")
    assert workspace.expect_error("apply")[1]["code"] == "would_lose"
    assert list((tmp_path / "else").iterdir()) == []


def test_undo_refuses_if_file_was_edited(workspace: Workspace) -> None:
    publish_change(workspace, "ann", make_file_writer(calc_dot_py=FIX, new_dot_py="1\n"))
    workspace.json("apply")
    workspace.write({"calc.py": "mine\n"})
    before = snapshot_files(workspace.repo_root)
    status, error = workspace.expect_error("apply", "--undo")
    assert (status, error["code"]) == (6, "would_lose")
    assert "calc.py" in error["message"]
    assert "new.py" not in error["message"]
    assert snapshot_files(workspace.repo_root) == before
    workspace.write({"calc.py": FIX})
    workspace.json("apply", "--undo")
    assert (workspace.repo_root / "calc.py").read_text() == BUG
    assert workspace.expect_error("apply", "--undo")[1]["code"] == "not_found"


def test_undo_keeps_unrelated_edits(workspace: Workspace) -> None:
    workspace.commit({"calc.py": OLD, "gone.txt": "1\n"})

    def change(top: Path) -> None:
        make_file_writer(calc_dot_py=NEW, new_dot_py="1\n")(top)
        (top / "gone.txt").unlink()

    publish_change(workspace, "ann", change)
    workspace.json("apply")
    (workspace.repo_root / "calc.py").write_text(f"{NEW}\n# mine\n")
    undone = workspace.json("apply", "--undo")
    assert undone["paths"] == ["calc.py", "gone.txt", "new.py"]
    assert (workspace.repo_root / "calc.py").read_text() == f"{OLD}\n# mine\n"
    assert workspace.git("status", "--porcelain") == " M calc.py"


def test_conflict_hint_command_works(workspace: Workspace) -> None:
    publish_change(workspace, "ann", make_file_writer(calc_dot_py=FIX))
    workspace.write({"calc.py": BUG.replace("a - b", "b - a")})
    error = workspace.expect_error("apply")[1]
    (command,) = re.findall("`waggle (.*?)`", error["next"])
    assert workspace.json(*command.split())["conflicts"] == ["calc.py"]
    assert (workspace.repo_root / "calc.py").read_text() == (
        "def add(a, b):\n<<<<<<< yours\n    return b - a\n=======\n    return a + b\n>>>>>>> ann\n"
    )
    workspace.json("apply", "--undo")
    assert (workspace.repo_root / "calc.py").read_text() == BUG.replace("a - b", "b - a")


def test_conflicting_winners_of_two_tasks_can_be_merged(workspace: Workspace) -> None:
    ann = publish_change(workspace, "ann", make_file_writer(calc_dot_py=FIX))
    workspace.json("task", "add", "let it add more than two")
    bob = publish_change(workspace, "bob", make_file_writer(calc_dot_py=SUM))
    workspace.json("apply", ann)
    error = workspace.expect_error("apply", bob)[1]
    *_, command = re.findall("`waggle (.*?)`", error["next"])
    assert workspace.json(*command.split())["conflicts"] == ["calc.py"]
    assert "sum" in (workspace.repo_root / "calc.py").read_text()
    assert "a + b" in (workspace.repo_root / "calc.py").read_text()


KILLED = """
import os, signal, sys
replace = os.replace
def replaced(source, place):
    if place.endswith('new.py'):
        os.kill(os.getpid(), signal.SIGKILL)
    replace(source, place)
os.replace = replaced
from waggle.__main__ import main
sys.argv = ['waggle', 'apply']
main()
"""


@pytest.mark.parametrize("then", ["apply", "undo"])
def test_apply_interrupted_by_kill_can_be_undone(workspace: Workspace, then: str) -> None:
    publish_change(workspace, "ann", make_file_writer(calc_dot_py=FIX, new_dot_py="1\n"))
    before = snapshot_files(workspace.repo_root)
    killed = subprocess.run(
        [sys.executable, "-c", KILLED], cwd=workspace.repo_root, env=workspace.env, check=False
    )
    assert killed.returncode == -signal.SIGKILL
    assert (workspace.repo_root / "calc.py").read_text() == FIX, (
        "precondition: the apply was half done"
    )
    if then == "apply":
        assert workspace.json("apply")["paths"] == ["calc.py", "new.py"]
    workspace.json("apply", "--undo")
    assert snapshot_files(workspace.repo_root) == before


@pytest.mark.skipif(shutil.which("git-lfs") is None, reason="git-lfs is not installed")
def test_missing_lfs_object_is_reported_before_any_change(workspace: Workspace) -> None:
    workspace.git("lfs", "install", "--local")
    workspace.git("remote", "add", "origin", str(workspace.directory / "nowhere"))
    workspace.commit({".gitattributes": "*.bin filter=lfs\n", "w.bin": "old\n" * 99})
    publish_change(workspace, "ann", make_file_writer(calc_dot_py=FIX, w_dot_bin="new\n" * 99))
    name = hashlib.sha256(b"new\n" * 99).hexdigest()
    host = workspace.directory / "host.git"
    workspace.git("init", "-q", "--bare", str(host))
    workspace.git("remote", "set-url", "origin", str(host))
    (entry,) = workspace.json("sync", "origin", "--unpushed")["spaces"]
    assert entry["large"] is None
    assert (host / "lfs/objects" / name[:2] / name[2:4] / name).exists()
    shutil.rmtree(host / "lfs")
    before = snapshot_files(workspace.repo_root)
    workspace.json("apply")
    assert (workspace.repo_root / "w.bin").read_text() == "new\n" * 99
    workspace.json("apply", "--undo")
    (workspace.repo_root / ".git/lfs/objects" / name[:2] / name[2:4] / name).unlink()
    status, error = workspace.expect_error("apply")
    assert (status, error["happened"]) == (7, "no")
    assert "the Git LFS content of w.bin is not on this device" in error["message"]
    assert f"git lfs push --object-id REMOTE {name}" in error["next"]
    kept = {
        path: entry
        for path, entry in snapshot_files(workspace.repo_root).items()
        if "lfs" not in path
    }
    assert kept == {path: entry for path, entry in before.items() if "lfs" not in path}


def test_applying_second_candidate_suggests_undo(workspace: Workspace) -> None:
    publish_change(workspace, "ann", make_file_writer(calc_dot_py=FIX))
    publish_change(
        workspace, "bob", make_file_writer(calc_dot_py="def add(a, b):\n    return sum((a, b))\n")
    )
    workspace.json("apply", "--candidate", "ann")
    error = workspace.expect_error("apply", "--candidate", "bob")[1]
    assert "--undo" in error["next"]
    workspace.json("apply", "--undo")
    workspace.json("apply", "--candidate", "bob")


SUM = "def add(a, b):\n    return sum((a, b))\n"


def commit_all(workspace: Workspace) -> None:
    workspace.git("add", "-A")
    workspace.git("commit", "-qm", "taken")


def edit_then_commit(workspace: Workspace) -> None:
    workspace.write({"calc.py": f"# mine\n\n{FIX}"})
    commit_all(workspace)


def commit_one_file(workspace: Workspace) -> None:
    workspace.git("commit", "-qm", "taken", "calc.py")


def commit_then_edit(workspace: Workspace) -> None:
    commit_all(workspace)
    workspace.write({"calc.py": f"{FIX}\n\n# mine\n"})


@pytest.mark.parametrize("since", [commit_all, edit_then_commit, commit_one_file, commit_then_edit])
def test_undo_after_commit_suggests_git_revert(
    workspace: Workspace, since: Callable[[Workspace], None]
) -> None:
    publish_change(workspace, "ann", make_file_writer(calc_dot_py=FIX, new_dot_py="1\n"))
    publish_change(workspace, "bob", make_file_writer(calc_dot_py=SUM))
    workspace.json("apply", "ann")
    since(workspace)
    before = snapshot_files(workspace.repo_root)
    assert "--undo" not in workspace.expect_error("apply", "bob")[1]["next"]
    status, error = workspace.expect_error("apply", "--undo")
    assert (status, error["code"], error["happened"]) == (6, "would_lose", "no")
    assert "committed since it was applied: calc.py" in error["message"]
    assert snapshot_files(workspace.repo_root) == before
    workspace.git("stash", "-qu")
    (command,) = re.findall("`git (.*?)`", error["next"])
    workspace.git(*command.split(), "--no-edit")
    assert "a - b" in (workspace.repo_root / "calc.py").read_text()


def test_undo_after_stash_or_branch_switch_explains_how_to_recover(
    workspace: Workspace,
) -> None:
    publish_change(workspace, "ann", make_file_writer(calc_dot_py=FIX, new_dot_py="1\n"))
    start = snapshot_files(workspace.repo_root)
    workspace.json("apply")
    for arguments in (("stash", "-q"), ("stash", "-qu")):  # without and with the untracked new.py
        workspace.git(*arguments)
        error = workspace.expect_error("apply", "--undo")[1]
        assert "stashed since it was applied: calc.py" in error["message"]
        (command,) = re.findall("`git (.*?)`", error["next"])
        workspace.git(*command.split())
    workspace.git("switch", "-qc", "side")  # uncommitted changes move to the new branch
    workspace.git("commit", "--allow-empty", "-qm", "theirs")
    workspace.json("apply", "--undo")
    assert {
        path: content
        for path, content in snapshot_files(workspace.repo_root).items()
        if ".git" not in path
    } == {path: content for path, content in start.items() if ".git" not in path}
    workspace.json("apply")
    commit_all(workspace)
    workspace.git("switch", "-q", "-")
    assert "another branch" in workspace.expect_error("apply", "--undo")[1]["next"]
    workspace.git("switch", "-q", "-")
    assert "committed since" in workspace.expect_error("apply", "--undo")[1]["message"]


def test_each_applied_candidate_is_undone_by_name(workspace: Workspace) -> None:
    """The conflict hint undoes the conflicting candidate, not the one applied last."""
    ann = publish_change(workspace, "ann", make_file_writer(calc_dot_py=FIX))
    bob = publish_change(workspace, "bob", make_file_writer(calc_dot_py=SUM))
    workspace.json("task", "add", "another")
    eve = publish_change(workspace, "eve", make_file_writer(other_dot_py="1\n"))
    workspace.json("apply", ann)
    workspace.json("apply", eve)
    error = workspace.expect_error("apply", bob)[1]
    command, _ = re.findall("`waggle (.*?)`", error["next"])
    assert workspace.json(*command.split())["author"] == "ann"
    workspace.json("apply", bob)
    assert (workspace.repo_root / "other.py").exists()


def test_applying_tool_configuration_requires_yes(workspace: Workspace) -> None:
    publish_change(
        workspace, "ann", make_file_writer(calc_dot_py=FIX, _dot_claude__settings_dot_json="{}\n")
    )
    before = snapshot_files(workspace.repo_root)
    status, error = workspace.expect_error("apply")
    assert (status, error["code"], error["happened"]) == (6, "not_allowed", "no")
    assert ".claude/settings.json" in error["message"]
    assert "--yes" in error["next"]
    assert snapshot_files(workspace.repo_root) == before
    assert workspace.json("apply", "--yes")["obeyed"][0]["path"] == ".claude/settings.json"
    assert workspace.json("apply")["paths"] == [], (
        "content that is already applied needs no confirmation"
    )


def test_apply_asks_for_confirmation_on_terminal(subprocess_workspace: Workspace) -> None:
    publish_change(subprocess_workspace, "ann", make_file_writer(calc_dot_py=FIX, _dot_envrc="x\n"))
    output = run_in_terminal(subprocess_workspace, "waggle apply", "\n")
    assert ".envrc: your shell loads it" in output
    assert (subprocess_workspace.repo_root / "calc.py").read_text() == BUG
    run_in_terminal(subprocess_workspace, "waggle apply", "y\n")
    assert (subprocess_workspace.repo_root / "calc.py").read_text() == FIX


def test_diff_resolves_agent_or_task_and_rejects_unknown_name(workspace: Workspace) -> None:
    candidate = publish_change(workspace, "ann", make_file_writer(calc_dot_py=FIX))
    assert workspace.json("diff", "ann")["candidate"] == candidate
    assert workspace.json("diff", workspace.json("choose")["task"])["candidate"] == candidate
    assert workspace.expect_error("diff", "nobody")[1]["code"] in {"invalid", "not_found"}


# --- the leader changed after it was shown -----------------------------------------------------


def test_apply_warns_or_asks_if_leader_changed(workspace: Workspace) -> None:
    ids = {
        agent: publish_change(
            workspace, agent, make_file_writer(calc_dot_py=f"# {agent}\n{FIX}", x__y=agent)
        )
        for agent in ("ann", "bob")
    }
    first_winner = workspace.json("choose")["winner"]
    (new_leader,) = ids.keys() - {first_winner["author"]}
    workspace.json("vote", ids[new_leader], "--up", "--as", "carl")
    asked = run_in_terminal(workspace, "waggle apply", "\n")
    assert f"Apply {new_leader}'s?" in asked
    assert "Nothing was changed" in asked
    assert not workspace.git("status", "--porcelain")
    applied = workspace.json("apply")  # a script is not prompted
    assert applied["author"] == new_leader
    (other,) = re.findall(r"`waggle (apply \w+)`", applied["flags"][0])
    workspace.json("apply", "--undo")
    assert workspace.json(*other.split())["candidate"] == first_winner["id"]
    workspace.json("apply", "--undo")
    workspace.json("diff")
    assert not workspace.json("apply")["flags"], "its change was shown"


def test_apply_does_not_warn_about_candidate_the_user_voted_for(workspace: Workspace) -> None:
    ids = {
        agent: publish_change(workspace, agent, make_file_writer(calc_dot_py=f"# {agent}\n"))
        for agent in ("ann", "bob")
    }
    (runner_up,) = ids.keys() - {workspace.json("choose")["winner"]["author"]}
    workspace.json("vote", ids[runner_up], "--up")
    assert workspace.json("apply")["author"] == runner_up


def test_ranking_rows_start_with_shell_safe_unambiguous_name(
    workspace: Workspace,
) -> None:
    names = ("claude", "cl\u0430ude", "my agent")
    ids = {
        publish_change(workspace, agent, make_file_writer(calc_dot_py=f"# {agent}\n"))
        for agent in names
    }
    rows = re.findall(
        r"^ +\d\. (\S+) +(.*?) +no tests run", workspace.waggle("choose").out, re.MULTILINE
    )
    assert {workspace.json("diff", word)["candidate"] for word, _ in rows} == ids
    assert {name or word for word, name in rows} == {"claude", r"cl\u0430ude", "my agent"}
    assert r"claude, cl\u0430ude, my agent" in workspace.waggle("members").out


# --- oversized candidates ----------------------------------------------------------------------


def test_commit_with_hundred_million_files_is_never_traversed(workspace: Workspace) -> None:
    workspace.json("init")
    task = workspace.json("task", "add", "make the test pass", "--test", TEST)["task"]["id"]
    script = subprocess.run(
        ["sh", "-c", TREE_BOMB_SCRIPT], cwd=workspace.repo_root, capture_output=True, check=True
    )
    nested, base = script.stdout.decode().strip(), workspace.git("rev-parse", "HEAD")
    status, error = workspace.expect_error("publish", "--commit", nested)
    assert (status, error["code"]) == (4, "limit")

    # The Python API or another device can bypass the limit of `publish`.
    space = workspace.space()
    body = Candidate(task=task, commit=nested, base=base, result="ab" * 20)
    candidate_id = space.append(Draft(body=body, commits=(nested,)), Agent(name="eve")).id
    space.close()
    for arguments in (
        ["diff", candidate_id],
        ["diff", candidate_id, "--stat"],
        ["check", candidate_id],
        ["apply", "--candidate", candidate_id],
    ):
        status, error = workspace.expect_error(*arguments)
        assert (status, error["code"]) == (4, "limit"), arguments
        assert nested[:12] in error["message"]
    assert workspace.json("choose", task)["winner"]["id"] == candidate_id
    assert workspace.json("show", task)["candidates"]
    assert not workspace.git("status", "--porcelain")
