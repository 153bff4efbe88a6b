"""Changes are laid onto a tree, one after another, and commits come of it."""

from __future__ import annotations

import random
import subprocess
from collections.abc import Iterable, Mapping
from itertools import permutations
from pathlib import Path

import pytest
from tests.conftest import World
from tests.race.field import NESTED

from waggle.base.errors import WaggleError
from waggle.git.locate import Repository
from waggle.git.program import MissingObjectError
from waggle.work.laying import Collision, Layer, NewCommit, PathChange, write

Files = Mapping[str, str]
"""What a commit has: text by path. A path may have a mode before it: `100755 run.sh`."""


class Yard:
    """A repository in which commits are made of texts, without a work tree."""

    def __init__(self, world: World, name: str = "one", *settings: str) -> None:
        self.world = world
        self.repository: Repository = world.repository(name, "--bare", *settings)
        self.layer = Layer(self.repository)

    def git(self, *words: str, data: str = "") -> str:
        return self.world.git(self.repository, *words, data=data.encode())

    def commits(self, versions: Iterable[Files]) -> list[str]:
        rows = list[str]()
        for mark, files in enumerate(versions, 1):
            rows += ["commit refs/heads/x", f"mark :{mark}", "committer a <a@b.invalid> 1 +0000"]
            rows += ["data 0", "deleteall"]
            for name, text in files.items():
                mode, _, path = name.rpartition(" ")
                if mode == "160000":
                    rows.append(f"M {mode} {text} {path}")
                else:
                    rows.append(f"M {mode or '100644'} inline {path}\ndata {len(text.encode())}")
                    rows.append(text)
            rows.append(f"\nget-mark :{mark}")
        return self.git("fast-import", "--quiet", "--force", data="\n".join(rows) + "\n").split()

    def commit(self, files: Files) -> str:
        return self.commits([files])[0]

    def lay(self, *versions: Files) -> Files | tuple[str, ...]:
        """Lay on the first version what each other one changes in it; give the files, or paths."""
        base, *others = self.commits(versions)
        laid, steps = self.layer.onto(base), list[NewCommit]()
        for other in others:
            changes = laid.lay(base, other)
            if isinstance(changes, Collision):
                return changes.paths
            steps.append(step(changes))
        return self.files(write(self.repository, base, steps)[-1].commit)

    def files(self, commit: str) -> Files:
        found = {}
        for row in self.git("ls-tree", "-r", "-z", commit).split("\0")[:-1]:
            (mode, _, name), path = row.split("\t")[0].split(" "), row.split("\t")[1]
            text = name if mode == "160000" else self.git("cat-file", "blob", name) + "\n"
            found[path if mode == "100644" else f"{mode} {path}"] = text
        return found


def step(changes: tuple[PathChange, ...], message: str = "x", name: str = "ann") -> NewCommit:
    return NewCommit(changes=changes, message=message, name=name, email="a@b.invalid", at_s=1)


@pytest.fixture
def yard(world: World) -> Yard:
    return Yard(world)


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
def test_a_change_finds_what_others_made_of_its_files(yard: Yard, name: str) -> None:
    versions, expected = CASES[name]
    assert yard.lay(*versions) == expected


def results(chance: random.Random, count: int) -> tuple[Files, list[Files]]:
    """Give a base, and versions of it that change other files, or other lines of one."""
    base = {f"d{n % 3}/{n}": f"{n}\n" for n in range(12)} | {"all": "".join(MANY[:3])}
    versions = list[Files]()
    for number in range(count):
        rows = base["all"].splitlines(keepends=True)
        rows[number * 4] = f"by {number}\n"
        files = {**base, f"new/{number}/x": "new\n", "all": "".join(rows)}
        touched = f"d{number % 3}/{number}"
        if chance.randrange(2):
            del files[touched]
        else:
            files[touched] += "more\n"
        versions.append(files)
    return base, versions


def test_results_that_do_not_touch_make_one_tree_in_any_order(yard: Yard) -> None:
    base, versions = results(random.Random(1), 4)
    start, *commits = yard.commits([base, *versions])
    yard.layer.read_ahead((start, one) for one in commits)
    trees = set[str]()
    for order in permutations(commits):
        laid, steps = yard.layer.onto(start), list[NewCommit]()
        for one in order:
            changes = laid.lay(start, one)
            assert isinstance(changes, tuple)
            steps.append(step(changes))
        trees.add(write(yard.repository, start, steps)[-1].tree)
    assert len(trees) == 1


def test_a_change_is_laid_once_and_comes_out_again(yard: Yard) -> None:
    base, versions = results(random.Random(2), 5)
    start, *commits = yard.commits([base, *versions])
    laid, steps = yard.layer.onto(start), list[NewCommit]()
    for one in commits:
        before, difference = laid.copy(), yard.layer.difference(start, one)
        assert difference is not None
        changes = laid.lay(start, one)
        assert isinstance(changes, tuple)
        steps.append(step(changes))
        assert changes
        assert laid.lay(start, one) == ()
        there = before.copy()
        there.lay(start, one)
        undone = there.lay(one, start)
        assert isinstance(undone, tuple)
        for back in undone:
            was = before.files.get(back.path)
            assert back.file == (was.file if was else difference.files[back.path][0])
    *_, last = write(yard.repository, start, steps)
    # Whoever has all of it by another way, as by a squashed merge, has it.
    again = yard.layer.onto(last.commit)
    assert [again.lay(start, one) for one in commits] == [()] * len(commits)


def test_a_collision_leaves_the_tree_as_it_was(yard: Yard) -> None:
    start, one = yard.commit({"a": "1\n"}), yard.commit({"a": "2\n"})
    other = yard.commit({"a": "3\n", "b": "1\n"})
    laid = yard.layer.onto(start)
    laid.lay(start, one)
    assert laid.lay(start, other) == Collision(("a",))
    assert [*laid.files] == ["a"]


def test_what_is_too_much_collides_and_what_is_missing_is_told(yard: Yard) -> None:
    start = yard.commit({"a": "1\n"})
    yard.git("symbolic-ref", "HEAD", "refs/heads/x")
    words, place = ("sh", "-c", NESTED), yard.repository.git_dir
    nested = (
        subprocess.run(words, cwd=place, capture_output=True, check=True).stdout.decode().strip()
    )
    fine = yard.commit({"a": "2\n"})
    yard.layer.read_ahead([(start, nested), (start, fine), (start, "1" * 40)])
    assert yard.layer.onto(start).lay(start, nested) == Collision((".",))
    assert yard.layer.touched(start, fine) == {"a"}
    with pytest.raises(MissingObjectError):
        yard.layer.touched(start, "1" * 40)


SETTINGS = ("core.ignoreCase true", "i18n.commitEncoding latin1", "pack.depth 1", "user.name b")


def test_commits_are_the_same_whatever_git_is_told_and_outlive_its_cleaning(world: World) -> None:
    base = {f"d/{n}": f"{n}\n" for n in range(99)} | {"all": LONG * 99, "d/A": "x\n"}
    versions, made = list[Files](), []
    for number in range(60):
        rows = base["all"].splitlines(keepends=True)
        rows[number * 3] = f"by {number}\n"
        versions.append(base | {f"d/a{number}/é": "x", "all": "".join(rows)})
    for name, settings in (("one", ()), ("two", SETTINGS)):
        yard = Yard(world, name)
        start, *commits = yard.commits([base, *versions])
        for one in settings:
            yard.git("config", *one.split())
        laid, steps = yard.layer.onto(start), list[NewCommit]()
        for number, one in enumerate(commits):
            changes = laid.lay(start, one)
            assert isinstance(changes, tuple)
            steps.append(step(changes, f"é {number}\0\ud800\n\n", "a\n<x>\ncommit refs/heads/y"))
        made.append(write(yard.repository, start, steps))
        yard.git("update-ref", "-d", "refs/heads/x")
        yard.git("gc", "--quiet", "--prune=now")
        yard.git("fsck", "--strict", "--full")
        assert yard.git("rev-list", "--count", made[-1][-1].commit) == "61"
        assert not yard.git("for-each-ref", "refs/heads")
        assert write(yard.repository, start, steps) == made[-1]
    assert made[0] == made[1]


def test_merging_the_same_changes_again_starts_no_process(
    yard: Yard, monkeypatch: pytest.MonkeyPatch
) -> None:
    base, versions = results(random.Random(3), 3)
    extra = [{**base, "all": "conflict\n"}, {**base, ".gitattributes": "* text\n"}]
    start, *commits = yard.commits([base, *versions, *extra])

    def merge_all() -> list[object]:
        yard.layer.read_ahead((start, commit) for commit in commits)
        tree = yard.layer.onto(start)
        return [tree.lay(start, commit) for commit in commits]

    first = merge_all()
    assert Collision(("all",)) in first
    monkeypatch.delattr(subprocess, "Popen")
    assert merge_all() == first


def test_the_users_settings_and_merge_drivers_play_no_part(
    yard: Yard, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    mark, settings, union = tmp_path / "driver-ran", tmp_path / "config", tmp_path / "attributes"
    union.write_text("* merge=union\n")
    settings.write_text(
        f'[merge "custom"]\ndriver = touch {mark}\n[core]\nattributesFile = {union}\n'
    )
    yard.git("config", "include.path", str(settings))
    Path(yard.repository.git_dir, "info").mkdir(exist_ok=True)
    Path(yard.repository.git_dir, "info", "attributes").write_text(union.read_text())
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(settings))
    monkeypatch.setenv("GIT_CONFIG_PARAMETERS", "'merge.default'='union'")
    versions = [{".gitattributes": "a merge=custom\n", "a": text, "b": text} for text in "123"]
    assert yard.lay(*versions) == ("a", "b")
    assert not mark.exists()


COMMIT_TAIL = b"author a <a@b.invalid> 1 +0000\ncommitter a <a@b.invalid> 1 +0000\n\nx\n"


def test_a_malformed_change_is_refused_and_leaves_the_tree_as_it_was(yard: Yard) -> None:
    start = yard.commit({"a": "1\n"})
    objects = yard.layer.objects
    blob, directory = objects.blob(b"2\n"), objects.tree({"x": b"1\n"})

    def commit_entries(*rows: tuple[str, str]) -> str:
        data = b"".join(b"%b\0%b" % (head.encode(), bytes.fromhex(oid)) for head, oid in rows)
        return objects.commit(f"tree {objects.write('tree', data)}\n".encode() + COMMIT_TAIL)

    tree = yard.layer.onto(start)
    for damaged in (
        commit_entries(("100644 a", blob), ("100644 missing", "1" * 40)),
        commit_entries(("100644 a", directory)),
        commit_entries(("100644 a", blob), ("40000 missing", "1" * 40)),
        objects.blob(b"\xff" * 50),
    ):
        with pytest.raises(WaggleError):
            tree.lay(start, damaged)
    for invalid in (
        commit_entries(("100644 b", blob), ("40000 b", directory)),
        commit_entries(("40000 ..", directory)),
        commit_entries(("160000 s", "0" * 40)),
    ):
        assert isinstance(tree.lay(start, invalid), Collision)
    assert not tree.files
    # A tree that gives one name to a file and a directory never passes that on.
    both = commit_entries(("100644 a", objects.blob(b"1\n")), ("40000 a", directory))
    for base in (start, yard.commit({"a/x": "1\n"})):
        changes = yard.layer.onto(base).lay(base, both)
        if not isinstance(changes, Collision):
            assert len(yard.files(write(yard.repository, base, [step(changes)])[0].commit)) == 1
