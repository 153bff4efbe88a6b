"""The user's own edits to `.waggle.toml`, as opposed to a copy that is only behind the target.

Copies are compared by their settings, so comments, layout and line endings are not edits.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from waggle.base.git import lookups
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import decode_text, read_file
from waggle.base.utils.parsing import parse_toml
from waggle.workqueue.settings.policy_file import POLICY_FILE

Key = tuple[str, ...]
Settings = Mapping[Key, object]
Edits = Mapping[Key, object]
"""The new value of each edited key, which is None if the key was removed."""
WHOLE_FILE: Key = ()
"""The only key of a file that is not valid TOML. Its value is the file's content."""


class LocalCopy(NamedTuple):
    """The file in one place of the user's clone, with those of its edits that the target lacks."""

    where: str
    data: bytes
    edits: Edits
    commit: str = ""
    is_only_staged: bool = False


def flatten_settings(data: bytes) -> Settings:
    """Return each value in the file `data` by its path of keys."""
    try:
        return dict(_iter_values(parse_toml(decode_text(data).replace("\r\n", "\n")), ()))
    except ValueError:
        return {WHOLE_FILE: data.replace(b"\r\n", b"\n")}


def _iter_values(table: Mapping[str, Any], path: Key) -> Iterator[tuple[Key, object]]:
    for name, value in table.items():
        if isinstance(value, Mapping):
            yield from _iter_values(value, (*path, name))
        else:
            yield (*path, name), value


def compute_edits(before: Settings, after: Settings) -> Edits:
    """Return the edits that turn the settings `before` into those `after`."""
    return {key: after.get(key) for key in {**before, **after} if before.get(key) != after.get(key)}


def filter_lacking(edits: Edits, versions: Sequence[Settings]) -> Edits:
    """Return those of `edits` that none of the `versions` has."""
    return {
        key: value
        for key, value in edits.items()
        if all(version.get(key) != value for version in versions)
    }


def list_edited_copies(repository: Repository, target_commit: str) -> list[LocalCopy]:
    """Return the copies with edits that `target_commit` lacks: committed, staged, then unstaged."""
    git = Git(repository.git_dir, repository.work_tree)
    copies, committed = [], b""
    if head := git.find_commit("HEAD"):
        copies.append(read_commit_copy(git, head, target_commit, "in your last commit"))
        committed = copies[0].data
    # A clone that was made with --no-checkout has no index, and has not deleted the file.
    if repository.work_tree and os.path.exists(os.path.join(repository.git_dir, "index")):
        staged, working = _read_uncommitted_files(git, repository.work_tree, committed)
        target = [_read_settings(git, target_commit)]
        for where, data in (("in git's index", staged), ("in your working tree", working)):
            edits = compute_edits(flatten_settings(committed), flatten_settings(data))
            lacking = filter_lacking(edits, target)
            copies.append(LocalCopy(where, data, lacking, is_only_staged=data != working))
    return [copy for copy in copies if copy.edits]


def read_commit_copy(git: Git, commit: str, target_commit: str, where: str) -> LocalCopy:
    """Return the file in `commit`, with what it has edited since it left `target_commit`."""
    data = lookups.read_committed_file(git, commit, POLICY_FILE)
    settings, current = flatten_settings(data), _read_settings(git, target_commit)
    if settings == current:
        return LocalCopy(where, data, {}, commit)
    base = _find_base(git, commit, target_commit)
    edits = compute_edits(_read_settings(git, base) if base else {}, settings)
    if (edits := filter_lacking(edits, [current])) and base:
        # An edit that was squashed into the target is published, even if it was changed later.
        revisions = (f"{base}..{target_commit}", "--", f":/{POLICY_FILE}")
        later = git.run_text("rev-list", "--first-parent", *revisions).split()
        edits = filter_lacking(edits, [_read_settings(git, item) for item in later])
    return LocalCopy(where, data, edits, commit)


def _find_base(git: Git, commit: str, target_commit: str) -> str | None:
    base = lookups.find_merge_base(git, commit, target_commit)
    if base is None and os.path.exists(os.path.join(git.common_dir, "shallow")):
        # The histories meet below the cut, and the oldest commit here came from the remote.
        return git.run_text("rev-list", "--max-parents=0", "--max-count=1", commit)
    return base


def _read_settings(git: Git, commit: str) -> Settings:
    return flatten_settings(lookups.read_committed_file(git, commit, POLICY_FILE))


def _read_uncommitted_files(git: Git, work_tree: str, committed: bytes) -> tuple[bytes, bytes]:
    """Return the file in the index and in the working tree."""
    entry = git.run_text("ls-files", "-t", "--stage", "--", f":/{POLICY_FILE}").split()
    tag, _, blob, stage = entry[:4] or ("", "", "", "")
    # A deletion or a conflict shows in the working tree.
    staged = lookups.read_objects(git, [blob])[blob] if stage == "0" else committed
    path = os.path.join(work_tree, POLICY_FILE)
    if os.path.islink(path):  # git stores the link, not what it points to
        return staged, os.fsencode(os.readlink(path))
    if os.path.isfile(path):
        return staged, read_file(path)
    is_outside_sparse_checkout = tag == "S"
    return staged, staged if is_outside_sparse_checkout else b""
