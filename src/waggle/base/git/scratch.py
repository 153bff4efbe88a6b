"""Run git's merge in a temporary repository that borrows the objects of a real one.

The temporary repository has its own configuration and attributes and ignores the user's. Devices
therefore agree on the outcome, and no merge driver, filter or hook can run.
"""

from __future__ import annotations

import os
import re
import shutil
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import NamedTuple

from waggle.base.errors import WaggleError
from waggle.base.git.hook_config import build_hook_overrides
from waggle.base.git.libgit2 import Objects
from waggle.base.git.pack import Pack
from waggle.base.git.subprocess_git import Git, GitFailedError
from waggle.base.utils.grouping import group_pairs

MERGE_TREE_VERSION_MIN = (2, 38)
"""The first version of git that has `merge-tree --write-tree`."""
MARKER_CHARS = 67
"""The length of conflict markers in `merge_with_markers`; no ordinary text has such a line."""

_IDENTITY = b"waggle <waggle@localhost> 0 +0000"
_CONFIG = f"""\
[core]
    repositoryFormatVersion = 0
    attributesFile = {os.devnull}
    excludesFile = {os.devnull}
    sparseCheckout = true
[user]
    name = waggle
    email = waggle@localhost
"""
_ISOLATION = {
    "GIT_CONFIG_GLOBAL": os.devnull,
    "GIT_CONFIG_NOSYSTEM": "1",
    "GIT_ATTR_NOSYSTEM": "1",
}
_BUILT_IN_DRIVERS = frozenset({b"unspecified", b"set", b"unset", b"text", b"binary", b"union"})
"""The values of the `merge` attribute that name no program."""
_STAGE = re.compile(r"([0-7]{6}) ([0-9a-f]{40}) ([123])\t(.*)", re.DOTALL)
_STRUCTURAL_CONFLICT = re.compile(rb"CONFLICT ?\((?!contents?\))")
_OURS, _THEIRS = "current-code", "task-change"
"""The branches of a merge, whose names an agent reads in the conflict markers."""
_MOVED_ASIDE = re.compile(rf"~(HEAD|{_OURS}|{_THEIRS})(_\d+)?$")
"""The suffix that git gives a file when a directory needs its name."""


class UnmergedEntry(NamedTuple):
    """One version of a conflicted path, as git's index holds it."""

    mode: str
    oid: str
    stage: str
    """1 for the merge base, 2 for ours and 3 for theirs."""
    path: str


class MergeOutcome(NamedTuple):
    """The outcome of a git merge."""

    tree: str
    """The merged tree; conflicted text files have conflict markers."""
    is_clean: bool
    conflicts: tuple[str, ...]
    """The conflicted paths. Some conflicts between directory renames have none."""
    only_content_conflicts: bool
    """Whether every conflict is between two edits of a regular file."""
    unmerged: tuple[UnmergedEntry, ...]


class _ScratchGit(Git):
    """Runs git in a repository that has only _CONFIG, and does not have to survive a crash."""

    def build_overrides(self) -> list[str]:
        return [*build_hook_overrides(()), "-c", "core.fsync=none"]


@cache
def has_merge_tree(common_dir: str) -> bool:
    """Return whether the installed git can merge without a working tree."""
    numbers = re.findall(r"\d+", Git(common_dir).run_text("version"))
    return tuple(map(int, numbers[:2])) >= MERGE_TREE_VERSION_MIN


@contextmanager
def open_scratch_repository(common_dir: str) -> Iterator[ScratchRepository]:
    """Yield a temporary repository that can read the objects in `common_dir`."""
    try:
        with tempfile.TemporaryDirectory(prefix="waggle-merge-") as directory:
            yield ScratchRepository(Path(directory), common_dir)
    except OSError as error:
        raise WaggleError(
            "environment",
            f"cannot merge in a temporary directory: {error}",
            "Nothing was merged. Free disk space, or set TMPDIR to a writable directory.",
        ) from error


class ScratchRepository:
    """A temporary repository for one merge or one check."""

    def __init__(self, directory: Path, common_dir: str) -> None:
        self._common_dir = common_dir
        self._git_dir, self._work_tree = directory / "git", directory / "tree"
        self._work_tree.mkdir()
        for name in ("objects/info", "refs/heads", "info"):
            (self._git_dir / name).mkdir(parents=True)
        (self._git_dir / "HEAD").write_bytes(b"ref: refs/heads/main\n")
        (self._git_dir / "config").write_bytes(_CONFIG.encode())
        source = os.fsencode(os.path.abspath(os.path.join(common_dir, "objects")))
        (self._git_dir / "objects/info/alternates").write_bytes(source + b"\n")
        with suppress(FileNotFoundError):  # only a shallow clone has this file
            shutil.copyfile(Path(common_dir, "shallow"), self._git_dir / "shallow")
        environ = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith("GIT_") or name == "GIT_EXEC_PATH"
        }
        self.git: Git = _ScratchGit(str(self._git_dir), str(self._work_tree), environ | _ISOLATION)
        self.objects = Objects(str(self._git_dir))
        self.objects.git = self.git

    def passes_fsck(self, pack: Pack) -> bool:
        """Return whether git's checks accept every object in `pack`."""
        status, _ = self.git.run_with_status(
            "index-pack", "--stdin", "--strict", data=bytes(pack), ok_statuses=(0, 128)
        )
        return status == 0

    def prepare_merge(
        self, pack: Pack, base: str, ours: str, theirs: str, attributes: Mapping[str, bytes]
    ) -> None:
        """Set up the merge of three trees, for which `pack` has the objects not yet written.

        `attributes` has the contents of the relevant .gitattributes files of `ours`, by path:
        `git merge` reads them from the work tree of the branch that it merges into.
        """
        # Before git 2.40 a merge base can only be given as a common parent.
        parent = f"parent {_add_commit(pack, base, '', 'base')}\n"
        for branch, tree, side in ((_OURS, ours, "ours"), (_THEIRS, theirs, "theirs")):
            commit = _add_commit(pack, tree, parent, side)
            (self._git_dir / "refs/heads" / branch).write_bytes(f"{commit}\n".encode())
        self.git.run("index-pack", "--stdin", data=bytes(pack))
        if has_merge_tree(self._common_dir):
            for path, content in attributes.items():
                (self._work_tree / path).parent.mkdir(parents=True, exist_ok=True)
                (self._work_tree / path).write_bytes(content)

    def merge(self) -> MergeOutcome:
        """Merge the prepared trees as `git merge` does with its default settings."""
        if has_merge_tree(self._common_dir):
            return self._merge_in_memory()
        return self._merge_in_sparse_checkout()

    def merge_with_markers(self) -> MergeOutcome:
        """Merge again, showing each conflict in full, with its base, between long markers."""
        with (self._git_dir / "config").open("ab") as config:
            config.write(b"[merge]\n    conflictStyle = diff3\n")
        with (self._git_dir / "info/attributes").open("ab") as attributes:
            attributes.write(b"* conflict-marker-size=%d\n" % MARKER_CHARS)
        return self.merge()

    def has_custom_driver(self, path: str) -> bool:
        """Return whether the attributes of the last merge name a custom merge driver for `path`."""
        output = self.git.run("check-attr", "-z", "merge", "--", path)
        _path, _attribute, value, *_ = output.split(b"\0")
        return value not in _BUILT_IN_DRIVERS

    def _merge_in_memory(self) -> MergeOutcome:
        arguments = ("merge-tree", "--write-tree", "-z", _OURS, _THEIRS)
        status, output = self.git.run_with_status(*arguments, ok_statuses=(0, 1))
        if not output:
            raise GitFailedError(arguments, status, "")
        listing, _, messages = output.partition(b"\0\0")
        tree, _, stages = listing.partition(b"\0")
        return _parse_merge_outcome(status, tree.decode(), stages, messages)

    def _merge_in_sparse_checkout(self) -> MergeOutcome:
        """Run `git merge` itself, with nothing but .gitattributes files checked out."""
        (self._git_dir / "info/sparse-checkout").write_bytes(b".gitattributes\n")
        with (self._git_dir / "info/attributes").open("ab") as attributes:
            attributes.write(b"* -text -ident !eol !working-tree-encoding\n")
        self.git.run("checkout", "--quiet", "--force", "--detach", _OURS)
        status, messages = self.git.run_with_status(
            "merge", "--strategy=ort", "--no-ff", "--no-commit", _THEIRS, ok_statuses=(0, 1)
        )
        tree = self.git.run_text("rev-parse", "--verify", "AUTO_MERGE")
        return _parse_merge_outcome(
            status, tree, self.git.run("ls-files", "--unmerged", "-z"), messages
        )


def _add_commit(pack: Pack, tree: str, parent_line: str, message: str) -> str:
    header = f"tree {tree}\n{parent_line}".encode()
    identities = b"author %b\ncommitter %b\n" % (_IDENTITY, _IDENTITY)
    return pack.add("commit", header + identities + f"\n{message}\n".encode())


def _parse_merge_outcome(status: int, tree: str, stages: bytes, messages: bytes) -> MergeOutcome:
    """Parse the unmerged index entries and the messages of a merge."""
    rows = stages.decode(errors="surrogateescape").split("\0")
    matches = filter(None, map(_STAGE.fullmatch, rows))
    unmerged = tuple(UnmergedEntry(*match.groups()) for match in matches)
    modes = group_pairs((entry.path, entry.mode[:3]) for entry in unmerged)
    only_content = bool(modes) and all(kinds == ["100"] * 3 for kinds in modes.values())
    return MergeOutcome(
        tree=tree,
        is_clean=status == 0,
        conflicts=tuple(sorted({_MOVED_ASIDE.sub("", path) for path in modes})),
        only_content_conflicts=only_content and not _STRUCTURAL_CONFLICT.search(messages),
        unmerged=unmerged,
    )
