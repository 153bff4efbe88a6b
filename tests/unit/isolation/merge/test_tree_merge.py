"""Changes are merged into a tree one after another, and a commit is written for each."""

from __future__ import annotations

import random
import subprocess
from itertools import permutations
from pathlib import Path
from unittest import mock

import pytest
from tests.conftest import World
from tests.support.git.bare_repo import COMMIT_TAIL, BareRepo, Files, make_new_commit
from tests.support.race.workspace import TREE_BOMB_SCRIPT

from waggle.base.errors import WaggleError
from waggle.base.git.repo import parse_tree, parse_tree_row
from waggle.base.git.subprocess_git import MissingObjectError
from waggle.isolation.merge.tree_merge import (
    MergeConflict,
    NewCommit,
    write_commits,
)


@pytest.fixture
def repo(world: World) -> BareRepo:
    return BareRepo(world)


LONG = "".join(f"line {number}\n" for number in range(9))
OTHER = LONG.replace("line 7", "other")
MANY = [LONG.replace("line", f"file {number}, line") for number in range(40)]
MODULE = '[submodule "s"]\n\tpath = s\n\turl = ../s\n'
CASES: dict[str, tuple[tuple[Files, ...], Files | tuple[str, ...]]] = {
    "both add to a list": (({"a": "1\n"}, {"a": "1\n2\n"}, {"a": "1\n3\n"}), {"a": "1\n2\n3\n"}),
    "both change a line": (({"a": "1\n"}, {"a": "2\n"}, {"a": "3\n"}), ("a",)),
    "both add a file": (({}, {"a": "2\n"}, {"a": "3\n"}), ("a",)),
    "both add the same": (({}, {"a": "2\n"}, {"a": "2\n", "b": "2\n"}), {"a": "2\n", "b": "2\n"}),
    "mode and text": (({"a": "1\n"}, {"100755 a": "1\n"}, {"a": "2\n"}), {"100755 a": "2\n"}),
    "two kinds": (({"a": "1\n"}, {"a": "2\n"}, {"120000 a": "b"}), ("a",)),
    "submodules": (
        ({"160000 s": "1" * 40}, {"160000 s": "2" * 40}, {"160000 s": "3" * 40}),
        ("s",),
    ),
    "a file where a folder came": (
        ({"x": "1\n"}, {"x": "1\n", "d/a": "2\n"}, {"x": "1\n", "d": "3\n"}),
        ("d",),
    ),
    "a folder where a file came": (
        ({"x": "1\n"}, {"x": "1\n", "d": "2\n"}, {"x": "1\n", "d/a/b": "3\n"}),
        ("d",),
    ),
    "a folder becomes a file": (
        ({"d/a": "1\n", "b": "1\n"}, {"d/a": "1\n", "b": "2\n"}, {"d": "1\n", "b": "1\n"}),
        {"d": "1\n", "b": "2\n"},
    ),
    "one deletes what the other changes": (
        ({"a": LONG, "b": ""}, {"a": OTHER, "b": ""}, {"b": ""}),
        ("a",),
    ),
    "one renames what the other changed": (
        ({"a": LONG}, {"a": OTHER}, {"d/b": LONG + "more\n"}),
        {"d/b": OTHER + "more\n"},
    ),
    "one changes what the other renamed": (
        ({"a": LONG}, {"d/b": LONG + "more\n"}, {"a": OTHER}),
        {"d/b": OTHER + "more\n"},
    ),
    "renamed twice": (({"a": LONG}, {"b": LONG}, {"c": LONG}), ("a", "b", "c")),
    "git's own folder": (
        ({"a": "1\n"}, {"a": "1\n", "b": "1\n"}, {"a": "1\n", "d/.GIT/hooks/x": "1\n"}),
        ("d/.GIT/hooks/x",),
    ),
    "an edited directory is removed": (
        ({"d/a": "1\n", "d/b": "2\n"}, {"d/a": "1\n"}, {"d/b": "2\n"}),
        {},
    ),
    "a file is added to a renamed directory": (
        ({"d/a": LONG}, {"e/a": LONG}, {"d/a": LONG, "d/new": "1\n"}),
        ("e/new",),
    ),
    "a directory with a new file is renamed": (
        ({"d/a": LONG}, {"d/a": LONG, "d/new": "1\n"}, {"e/a": LONG}),
        ("e/new",),
    ),
    "one deletes what the other renamed": (({"a": LONG}, {"b": LONG}, {}), ("b",)),
    "many files are renamed": (
        (
            {f"old{n}": text for n, text in enumerate(MANY)},
            {f"new{n}": f"{text}more\n" for n, text in enumerate(MANY)},
            {f"old{n}": f"first\n{text}" for n, text in enumerate(MANY)},
        ),
        {f"new{n}": f"first\n{text}more\n" for n, text in enumerate(MANY)},
    ),
    "attributes follow a rename": (
        (
            {"a": LONG, "d/.gitattributes": "* merge=union\n"},
            {"d/b": LONG.replace("line 7", "ours"), "d/.gitattributes": "* merge=union\n"},
            {"a": OTHER, "d/.gitattributes": "* merge=union\n"},
        ),
        {"d/b": LONG.replace("line 7", "ours\nother"), "d/.gitattributes": "* merge=union\n"},
    ),
    "a change does not choose its own attributes": (
        ({"a": "1\n"}, {"a": "2\n"}, {"a": "3\n", ".gitattributes": "* merge=union\n"}),
        ("a",),
    ),
    "git's own directory in an overlapping change": (
        ({"a": "1\n"}, {"a": "1\n2\n"}, {"a": "0\n1\n", "git~1/x": "1\n"}),
        ("git~1/x",),
    ),
    "git's own directory behind a backslash": (({}, {"a\\.git": "1\n"}), ("a\\.git",)),
    ".gitmodules is a link": (({}, {"120000 .gitmodules": "a"}), (".gitmodules",)),
    ".gitmodules is a directory": (({}, {".gitmodules/a": "1\n"}), (".gitmodules/a",)),
    ".gitmodules is valid": (({}, {".gitmodules": MODULE}), {".gitmodules": MODULE}),
    ".gitmodules has an option for a URL": (
        ({}, {".gitmodules": MODULE.replace("../s", "--s")}),
        (".gitmodules",),
    ),
    "odd names": (
        ({"a": "1\n"}, {"a": "1\n", "é'b": "1\n"}, {"a": "1\n", ".gitignore": "1\n"}),
        {"a": "1\n", "é'b": "1\n", ".gitignore": "1\n"},
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_change_merges_with_other_changes_to_its_files(repo: BareRepo, name: str) -> None:
    versions, expected = CASES[name]
    assert repo.merge_versions(*versions) == expected


def generate_versions(rng: random.Random, count: int) -> tuple[Files, list[Files]]:
    """Return a base, and versions that change different files or different lines of one."""
    base = {f"d{n % 3}/{n}": f"{n}\n" for n in range(12)} | {"all": "".join(MANY[:3])}
    versions = list[Files]()
    for number in range(count):
        rows = base["all"].splitlines(keepends=True)
        rows[number * 4] = f"by {number}\n"
        files = {**base, f"new/{number}/x": "new\n", "all": "".join(rows)}
        touched = f"d{number % 3}/{number}"
        if rng.randrange(2):
            del files[touched]
        else:
            files[touched] += "more\n"
        versions.append(files)
    return base, versions


@pytest.mark.slow
def test_independent_changes_give_the_same_tree_in_any_order(repo: BareRepo) -> None:
    base, versions = generate_versions(random.Random(1), 4)
    start, *commits = repo.commits([base, *versions])
    repo.merge_cache.prefetch_diffs((start, item) for item in commits)
    trees = set[str]()
    for order in permutations(commits):
        tree, steps = repo.merge_cache.create_memory_tree(start), list[NewCommit]()
        for item in order:
            changes = tree.merge(start, item)
            assert isinstance(changes, tuple)
            steps.append(make_new_commit(changes))
        trees.add(write_commits(repo.repository, start, steps)[-1].tree)
    assert len(trees) == 1


def test_change_is_merged_once_and_can_be_reverted(repo: BareRepo) -> None:
    base, versions = generate_versions(random.Random(2), 5)
    start, *commits = repo.commits([base, *versions])
    tree, steps = repo.merge_cache.create_memory_tree(start), list[NewCommit]()
    for item in commits:
        before, difference = tree.copy(), repo.merge_cache.get_diff(start, item)
        assert difference is not None
        changes = tree.merge(start, item)
        assert isinstance(changes, tuple)
        steps.append(make_new_commit(changes))
        assert changes
        assert tree.merge(start, item) == ()
        there = before.copy()
        there.merge(start, item)
        undone = there.merge(item, start)
        assert isinstance(undone, tuple)
        for back in undone:
            was = before.files.get(back.path)
            assert back.file == (was.file if was else difference[back.path][0])
    *_, last = write_commits(repo.repository, start, steps)
    # A tree that got all the changes another way, such as by a squash merge, has them.
    again = repo.merge_cache.create_memory_tree(last.commit)
    assert [again.merge(start, item) for item in commits] == [()] * len(commits)


def test_conflict_leaves_the_tree_unchanged(repo: BareRepo) -> None:
    start, item = repo.commit({"a": "1\n"}), repo.commit({"a": "2\n"})
    other = repo.commit({"a": "3\n", "b": "1\n"})
    tree = repo.merge_cache.create_memory_tree(start)
    tree.merge(start, item)
    assert tree.merge(start, other) == MergeConflict(("a",))
    assert [*tree.files] == ["a"]


def test_oversized_change_conflicts_and_missing_object_raises(repo: BareRepo) -> None:
    start = repo.commit({"a": "1\n"})
    repo.git("symbolic-ref", "HEAD", "refs/heads/x")
    arguments, place = ("sh", "-c", TREE_BOMB_SCRIPT), repo.repository.git_dir
    nested = (
        subprocess.run(arguments, cwd=place, capture_output=True, check=True)
        .stdout.decode()
        .strip()
    )
    fine = repo.commit({"a": "2\n"})
    repo.merge_cache.prefetch_diffs([(start, nested), (start, fine), (start, "1" * 40)])
    assert repo.merge_cache.create_memory_tree(start).merge(start, nested) == MergeConflict((".",))
    assert repo.merge_cache.get_changed_paths(start, fine) == {"a"}
    with pytest.raises(MissingObjectError):
        repo.merge_cache.get_changed_paths(start, "1" * 40)


SETTINGS = ("core.ignoreCase true", "i18n.commitEncoding latin1", "pack.depth 1", "user.name b")


@pytest.mark.slow
def test_commits_ignore_git_settings_and_survive_gc(world: World) -> None:
    base = {f"d/{n}": f"{n}\n" for n in range(99)} | {"all": LONG * 99, "d/A": "x\n"}
    versions, written = list[Files](), []
    for number in range(60):
        rows = base["all"].splitlines(keepends=True)
        rows[number * 3] = f"by {number}\n"
        versions.append(base | {f"d/a{number}/é": "x", "all": "".join(rows)})
    for name, settings in (("one", ()), ("two", SETTINGS)):
        repo = BareRepo(world, name)
        start, *commits = repo.commits([base, *versions])
        for item in settings:
            repo.git("config", *item.split())
        tree, steps = repo.merge_cache.create_memory_tree(start), list[NewCommit]()
        for number, item in enumerate(commits):
            changes = tree.merge(start, item)
            assert isinstance(changes, tuple)
            steps.append(
                make_new_commit(changes, f"é {number}\0\ud800\n\n", "a\n<x>\ncommit refs/heads/y")
            )
        written.append(write_commits(repo.repository, start, steps))
        repo.git("update-ref", "-d", "refs/heads/x")
        repo.git("gc", "--quiet", "--prune=now")
        repo.git("fsck", "--strict", "--full")
        assert repo.git("rev-list", "--count", written[-1][-1].commit) == "61"
        assert not repo.git("for-each-ref", "refs/heads")
        assert write_commits(repo.repository, start, steps) == written[-1]
    assert written[0] == written[1]


def test_merging_the_same_changes_again_starts_no_process(
    repo: BareRepo, monkeypatch: pytest.MonkeyPatch
) -> None:
    base, versions = generate_versions(random.Random(3), 3)
    extra = [{**base, "all": "conflict\n"}, {**base, ".gitattributes": "* text\n"}]
    start, *commits = repo.commits([base, *versions, *extra])

    def merge_all() -> list[object]:
        repo.merge_cache.prefetch_diffs((start, commit) for commit in commits)
        tree = repo.merge_cache.create_memory_tree(start)
        return [tree.merge(start, commit) for commit in commits]

    first = merge_all()
    assert MergeConflict(("all",)) in first
    monkeypatch.delattr(subprocess, "Popen")
    assert merge_all() == first


def test_users_settings_and_merge_drivers_are_ignored(
    repo: BareRepo, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    mark, settings, union = tmp_path / "driver-ran", tmp_path / "config", tmp_path / "attributes"
    union.write_text("* merge=union\n")
    settings.write_text(
        f'[merge "custom"]\ndriver = touch {mark}\n[core]\nattributesFile = {union}\n'
    )
    repo.git("config", "include.path", str(settings))
    Path(repo.repository.git_dir, "info").mkdir(exist_ok=True)
    Path(repo.repository.git_dir, "info", "attributes").write_text(union.read_text())
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(settings))
    monkeypatch.setenv("GIT_CONFIG_PARAMETERS", "'merge.default'='union'")
    versions = [{".gitattributes": "a merge=custom\n", "a": text, "b": text} for text in "123"]
    assert repo.merge_versions(*versions) == ("a", "b")
    assert not mark.exists()


def test_a_malformed_change_is_refused_and_leaves_the_tree_as_it_was(repo: BareRepo) -> None:
    start = repo.commit({"a": "1\n"})
    objects = repo.merge_cache.objects
    blob, directory = objects.write_blob(b"2\n"), objects.write_tree({"x": b"1\n"})

    def commit_entries(*rows: tuple[str, str]) -> str:
        data = b"".join(b"%b\0%b" % (head.encode(), bytes.fromhex(oid)) for head, oid in rows)
        return objects.write_commit(
            f"tree {objects.write_object('tree', data)}\n".encode() + COMMIT_TAIL
        )

    tree = repo.merge_cache.create_memory_tree(start)
    for damaged in (
        commit_entries(("100644 a", blob), ("100644 missing", "1" * 40)),
        commit_entries(("100644 a", directory)),
        commit_entries(("100644 a", blob), ("40000 missing", "1" * 40)),
        objects.write_blob(b"\xff" * 50),
    ):
        with pytest.raises(WaggleError):
            tree.merge(start, damaged)
    for invalid in (
        commit_entries(("100644 b", blob), ("40000 b", directory)),
        commit_entries(("40000 ..", directory)),
        commit_entries(("160000 s", "0" * 40)),
    ):
        assert isinstance(tree.merge(start, invalid), MergeConflict)
    assert not tree.files
    # A tree that gives one name to a file and a directory never passes that on.
    both = commit_entries(("100644 a", objects.write_blob(b"1\n")), ("40000 a", directory))
    for base in (start, repo.commit({"a/x": "1\n"})):
        changes = repo.merge_cache.create_memory_tree(base).merge(base, both)
        if not isinstance(changes, MergeConflict):
            assert (
                len(
                    repo.files(
                        write_commits(repo.repository, base, [make_new_commit(changes)])[0].commit
                    )
                )
                == 1
            )


def test_chain_written_in_steps_equals_the_chain_written_at_once(world: World) -> None:
    repo = BareRepo(world)
    base = repo.commit({"a": "a"})
    steps = []
    for commit in repo.commits({"a": "a", name: name} for name in "bcd"):
        changes = repo.merge_cache.create_memory_tree(base).merge(base, commit)
        assert not isinstance(changes, MergeConflict)
        steps.append(make_new_commit(changes))
    one, two, three = steps
    for chain in ([one], [one, two], [one, two], [one, three, two], [one], [], [two, one]):
        written = repo.merge_cache.write_chain(repo.repository, base, chain)
        assert all(repo.files(item.commit) for item in written)
        assert written == write_commits(repo.repository, base, chain)
    write_commits(repo.repository, base, [three])
    repo.git("gc", "--quiet", "--prune=now")
    assert repo.files(repo.merge_cache.write_chain(repo.repository, base, chain)[-1].commit)


def test_diff_parses_only_the_entries_that_differ(repo: BareRepo) -> None:
    """Every candidate would otherwise pay for all the files in each directory that it touches."""
    files = {f"file{number}": "1\n" for number in range(50)}
    before, after = repo.commits([files, {**files, "file7": "2\n"}])
    with mock.patch(
        "waggle.isolation.merge.tree_diff.parse_tree_row", wraps=parse_tree_row
    ) as parse:
        assert repo.merge_cache.get_changed_paths(before, after) == {"file7"}
    assert parse.call_count == 2


@pytest.mark.parametrize(
    "rest", [b"1", b"100644 b\0short", b"9 b\0" + bytes(20), pytest.param(b"1 " * 10**6, id="long")]
)
def test_tree_with_a_malformed_end_is_refused(rest: bytes) -> None:
    row = b"100644 a\n b\0" + bytes(20)
    assert parse_tree(row) == {b"a\n b": (b"100644", "0" * 40)}
    with pytest.raises(ValueError, match="not a tree"):
        parse_tree(row + rest)
