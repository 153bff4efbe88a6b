"""A bare repository in which tests write the commits that they merge."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from tests.conftest import World
from tests.support.git.unchecked_trees import write_unchecked_tree

from waggle.base.git.locate import Repository
from waggle.isolation.merge.tree_merge import (
    MergeCache,
    MergeConflict,
    NewCommit,
    PathChange,
    write_commits,
)

Files = Mapping[str, str]
"""The text of a commit's files by path. A path may have a mode prefix: `100755 run.sh`."""


class BareRepo:
    """A repository without a working tree, in which commits are built from texts."""

    def __init__(self, world: World, name: str = "one", *settings: str) -> None:
        self.world = world
        self.repository: Repository = world.create_repository(name, "--bare", *settings)
        self.merge_cache = MergeCache(self.repository)

    def git(self, *arguments: str, data: str = "") -> str:
        return self.world.git(self.repository, *arguments, data=data.encode())

    def commits(self, versions: Iterable[Files]) -> list[str]:
        rows = list[str]()
        for mark, files in enumerate(versions, 1):
            rows += ["commit refs/heads/x", f"mark :{mark}", "committer a <a@b.invalid> 1 +0000"]
            entries = {}
            for name, text in files.items():
                mode, _, path = name.rpartition(" ")
                entries[path] = mode or "100644", text
            tree = write_unchecked_tree(self.merge_cache.objects, entries)
            rows += ["data 0", f'M 040000 {tree} ""']
            rows.append(f"\nget-mark :{mark}")
        return self.git("fast-import", "--quiet", "--force", data="\n".join(rows) + "\n").split()

    def commit(self, files: Files) -> str:
        return self.commits([files])[0]

    def merge_versions(self, *versions: Files) -> Files | tuple[str, ...]:
        """Merge each later version's changes into the first. Return the files or conflicts."""
        base, *others = self.commits(versions)
        tree, steps = self.merge_cache.create_memory_tree(base), list[NewCommit]()
        for other in others:
            changes = tree.merge(base, other)
            if isinstance(changes, MergeConflict):
                return changes.paths
            steps.append(make_new_commit(changes))
        return self.files(write_commits(self.repository, base, steps)[-1].commit)

    def files(self, commit: str) -> Files:
        found = {}
        for row in self.git("ls-tree", "-r", "-z", commit).split("\0")[:-1]:
            (mode, _, name), path = row.split("\t")[0].split(" "), row.split("\t")[1]
            text = name if mode == "160000" else self.git("cat-file", "blob", name) + "\n"
            found[path if mode == "100644" else f"{mode} {path}"] = text
        return found


def make_new_commit(
    changes: tuple[PathChange, ...], message: str = "x", name: str = "ann"
) -> NewCommit:
    return NewCommit(changes=changes, message=message, name=name, email="a@b.invalid", at_s=1)


COMMIT_TAIL = b"author a <a@b.invalid> 1 +0000\ncommitter a <a@b.invalid> 1 +0000\n\nx\n"
