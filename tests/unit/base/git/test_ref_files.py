"""Refs that are read from their files are those that git reports, in every kind of repository."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.conftest import git
from tests.support.fast_tier import limit_processes
from tests.support.git.oracle import assert_same_as_git

from waggle.base.git.libgit2 import Objects
from waggle.base.git.ref_files import LISTED_LOOSE_REFS_MAX
from waggle.base.git.subprocess_git import Git, GitFailedError

MAIN, ORIGIN_HEAD = "refs/heads/main", "refs/remotes/origin/HEAD"
HELD, NESTED, BISECT = "refs/waggle-held,main,x", "refs/heads/a/b", "refs/bisect/bad"
NAMES = ("HEAD", MAIN, ORIGIN_HEAD, NESTED, BISECT, "refs/heads/a", "refs/tags/v1")
PATTERNS = (
    ("refs/",),
    ("refs/heads",),
    ("refs/heads/a", "refs/heads/ma"),
    ("refs/heads/*", f"{MAIN}/"),
    ("refs/waggle-held,main,*", "refs/waggle-held/main/"),
    ("refs/remotes", "refs/tags", "refs/bisect"),
    ("refs/*/m?in",),
)
FILES = {
    "nothing": {},
    "a moved branch": {MAIN: "{old}\n"},
    "a detached HEAD": {"HEAD": "{old}\n"},
    "an unborn branch": {"HEAD": "ref: refs/heads/new\n"},
    "an empty ref": {MAIN: ""},
    "a ref of zeros": {MAIN: "0" * 40 + "\n"},
    "a ref to a missing object": {MAIN: "1" * 40 + "\n"},
    "a ref with more text": {MAIN: "{old} note\n"},
    "a ref without a newline": {MAIN: "{old}"},
    "locks and hidden files": {f"{MAIN}.lock": "{old}\n", "refs/heads/.x": "{old}\n"},
    "unusual names": {"refs/heads/é\u2028": "{old}\n", "refs/heads/a..b": "{old}\n"},
    "a symbolic ref to nowhere": {ORIGIN_HEAD: "ref: refs/remotes/origin/gone\n"},
    "a chain of symbolic refs": {MAIN: f"ref: {ORIGIN_HEAD}\n"},
    "a cycle of symbolic refs": {MAIN: f"ref: {NESTED}\n", NESTED: f"ref: {MAIN}\n"},
    "many refs": {f"refs/heads/{number}": "{old}\n" for number in range(LISTED_LOOSE_REFS_MAX)},
    "an unsorted packed-refs": {"packed-refs": "{old} refs/tags/v1\n{old} refs/heads/a\n"},
}


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    git(tmp_path, "init", "-q", "-b", "main")
    for message in ("old", "new"):
        git(tmp_path, "commit", "-q", "--allow-empty", "-m", message)
    git(tmp_path, "tag", "-a", "-m", "first", "v1")
    names = (HELD, NESTED, BISECT, "refs/remotes/origin/main", "refs/waggle-held/main/y")
    script = "".join(f"create {name} HEAD\n" for name in names)
    git(tmp_path, "update-ref", "--stdin", data=script.encode())
    git(tmp_path, "symbolic-ref", ORIGIN_HEAD, "refs/remotes/origin/main")
    return tmp_path


def compare_all_reads(git_dir: Path) -> None:
    runner = Git(str(git_dir))
    for name in NAMES:
        for read in (runner.read_ref, runner.read_symbolic_ref, runner.find_commit):
            assert_same_as_git(read, name)
    for patterns in PATTERNS:
        assert_same_as_git(runner.list_refs_with_targets, *patterns)


@pytest.mark.parametrize("is_packed", [pytest.param(False, marks=pytest.mark.slow), True])
@pytest.mark.parametrize("change", FILES)
def test_reads_agree_with_git(clone: Path, change: str, *, is_packed: bool) -> None:
    old = git(clone, "rev-parse", "HEAD^")
    if is_packed:
        git(clone, "pack-refs", "--all")
    for name, content in FILES[change].items():
        (clone / ".git" / name).parent.mkdir(parents=True, exist_ok=True)
        (clone / ".git" / name).write_text(content.format(old=old))
    compare_all_reads(clone / ".git")


def test_a_truncated_packed_refs_does_not_pass_as_fewer_refs(clone: Path) -> None:
    git(clone, "pack-refs", "--all")
    path = clone / ".git/packed-refs"
    path.write_bytes(path.read_bytes()[:-5])
    with pytest.raises(GitFailedError):
        Git(str(clone / ".git")).list_refs("refs/heads")


def test_a_linked_worktree_has_its_own_head_and_bisection(clone: Path) -> None:
    git(clone, "worktree", "add", "-q", "-b", "side", "linked", "HEAD^")
    git(clone / "linked", "update-ref", BISECT, "HEAD")
    compare_all_reads(clone / ".git/worktrees/linked")


def test_a_link_is_a_symbolic_ref(clone: Path) -> None:
    git(clone, "-c", "core.preferSymlinkRefs=true", "symbolic-ref", "refs/heads/link", NESTED)
    git(clone, "-c", "core.preferSymlinkRefs=true", "symbolic-ref", "HEAD", NESTED)
    compare_all_reads(clone / ".git")


@pytest.mark.parametrize(
    ("name", "content"), [("HEAD", "ref: refs/heads/.invalid\n"), ("reftable", "")]
)
def test_another_backend_is_left_to_git(
    clone: Path, monkeypatch: pytest.MonkeyPatch, name: str, content: str
) -> None:
    # Older versions of git cannot create such a repository, so this imitates its marks and git.
    (clone / ".git" / name).write_text(content)
    monkeypatch.setattr(Git, "run_with_status", lambda *_args, **_options: (0, b"from git\n"))
    runner = Git(str(clone / ".git"))
    assert runner.read_ref(MAIN) == runner.read_ref("refs/heads/none") == "from git"
    assert not runner.lacks_refs(["refs/heads/none"])


def test_every_move_is_seen_without_starting_git(clone: Path) -> None:
    runner = Git(str(clone / ".git"))
    for commit in git(clone, "rev-list", "HEAD").split() * 2:
        for command in (("update-ref", NESTED, commit), ("pack-refs", "--all")):
            git(clone, *command)
            with limit_processes(0):
                assert runner.read_ref(NESTED) == runner.find_commit(NESTED) == commit
                assert runner.list_refs("refs/heads/a/") == {NESTED: commit}
    refs = Objects(runner.git_dir).refs
    refs.delete_refs([NESTED, "refs/heads/none"])
    with limit_processes(0):
        assert runner.read_ref(NESTED) is None
        refs.delete_refs([NESTED])
