"""Writing agents' commits with a neutral author, and reading commits exactly as stored."""

from __future__ import annotations

import functools
import os
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git import lookups
from waggle.base.git.commit_objects import NEUTRAL_AUTHOR
from waggle.base.git.locate import Repository
from waggle.base.git.repo import TREE_MODE, parse_tree
from waggle.base.git.subprocess_git import EMPTY_TREE, Git
from waggle.base.utils.text import format_truncated_list

DIFF_OPTIONS = ("-p", "-M", "--text", "--unified=0")
"""Options for a diff from which a candidate's attributes or drivers cannot hide content."""
DIFFED_BYTES_MAX = 32 << 20
CACHED_DIFFS_MAX = 8
ABSENT = "000000"
"""The mode of a file that does not exist."""
LINK = "120000"
SUBMODULE = "160000"


class FileChange(Struct, frozen=True, kw_only=True):
    """A changed file, with its mode and blob in the base and in the candidate."""

    path: str
    """Relative to the repository root, with `/`. Non-UTF-8 bytes are surrogate escapes."""
    old_mode: str
    mode: str
    old_blob: str
    blob: str

    @property
    def is_new(self) -> bool:
        """Whether the base has no such file."""
        return self.old_mode == ABSENT

    @property
    def is_deleted(self) -> bool:
        """Whether the candidate has no such file."""
        return self.mode == ABSENT

    @property
    def is_regular_file(self) -> bool:
        """Whether the candidate has a regular file at this path, executable or not."""
        return self.mode.startswith("100")

    @property
    def is_submodule(self) -> bool:
        """Whether the path is a submodule on either side."""
        return SUBMODULE in {self.old_mode, self.mode}


def is_object_id(revision: str) -> bool:
    """Return whether `revision` is a full id, so that what it names can never change."""
    return re.fullmatch("[0-9a-f]{40}|[0-9a-f]{64}", revision) is not None


def open_common_git(repository: Repository) -> Git:
    """Return a Git for the repository's common directory, which holds its objects and refs."""
    return Git(repository.common_dir)


# --- Limits on the size of a tree ----------------------------------------------------------------
# A directory that contains the same subdirectory ten times, eight levels deep, takes a few hundred
# bytes but has a hundred million files. Git would walk them all, and a checkout would write them.
# Everything that walks a commit therefore goes through `run_diff_tree` or `run_ls_tree`, which
# count first and read identical directories only once.

FILES_MAX = 2_000_000
"""The limit for the files and directories of one commit. Some projects have half a million."""
CHANGED_MAX = 250_000
"""The limit for the files and directories that differ between two commits."""
DEPTH_MAX = 256
DIFF_TREE = (
    "-c", "core.quotePath=false", "-c", "diff.suppressBlankEmpty=false",
    "diff-tree", "-r", "--no-ext-diff", "--no-textconv", "--ignore-submodules=none",
)  # fmt: skip
"""Overrides the few settings that plumbing obeys. `.gitmodules` could hide a submodule's change."""
_TreePair = tuple[str | None, str | None]
"""The tree IDs of a directory before and after a change; None if it does not exist."""
_SIZE_CHECKED: set[tuple[str, str | None, str]] = set()
"""The commits that passed `enforce_changed_file_limit` in this process. A race checks each many
times.
"""


def run_diff_tree(repository: Repository, base: str | None, commit: str, *options: str) -> bytes:
    """Return the output of `git diff-tree` for two commits, after `enforce_changed_file_limit`.

    The user's `git diff` settings do not affect it.
    """
    enforce_changed_file_limit(repository, base, commit)
    return open_common_git(repository).run(*DIFF_TREE, *options, base or EMPTY_TREE, commit)


def run_ls_tree(repository: Repository, commit: str, *options: str) -> bytes:
    """Return the NUL-terminated output of `git ls-tree -r`, after `enforce_changed_file_limit`."""
    enforce_changed_file_limit(repository, None, commit)
    return open_common_git(repository).run("ls-tree", "-r", "-z", "--full-tree", *options, commit)


def enforce_changed_file_limit(repository: Repository, base: str | None, commit: str) -> None:
    """Raise `limit` if `commit` differs from `base` in too many files to process.

    Without a base, every file counts. Trees that git does not have are not counted.
    """
    cache_key = (repository.common_dir, base, commit)
    if cache_key in _SIZE_CHECKED:
        return
    limit, is_complete = FILES_MAX if base is None else CHANGED_MAX, True
    with lookups.open_tree_reader(open_common_git(repository)) as read_object:

        def read_tree(name: str) -> bytes:
            nonlocal is_complete
            tree = read_object(name)
            is_complete = is_complete and bool(tree or not name)
            return tree

        count = _count_changed_entries(read_tree, base, commit, limit)
    if count > limit:
        raise WaggleError(
            "limit",
            f"commit {commit[:12]} has more than {limit} new files, or directories that are "
            "nested too deeply",
            "Nothing was written. Add generated files to .gitignore. If the commit comes from an "
            "untrusted device, ignore it.",
        )
    if is_complete:  # otherwise the count may grow once git has the missing trees
        _SIZE_CHECKED.add(cache_key)


def _count_changed_entries(
    read_tree: Callable[[str], bytes], base: str | None, commit: str, limit: int
) -> int:
    """Count the files and directories that differ, stopping once the count exceeds `limit`.

    The trees are compared level by level, and each distinct pair is read only once.
    """
    pairs = Counter[_TreePair]({(base and f"{base}^{{tree}}", f"{commit}^{{tree}}"): 1})
    changed = visited = 0
    for _ in range(DEPTH_MAX):
        next_level = Counter[_TreePair]()
        for (before, after), occurrences in pairs.items():
            old, new = parse_tree(read_tree(before or "")), parse_tree(read_tree(after or ""))
            names = [name for name in old.keys() | new.keys() if old.get(name) != new.get(name)]
            changed += occurrences * len(names)
            visited += len(old) + len(new)
            if changed > limit or visited > 2 * FILES_MAX:
                return limit + 1
            for name in names:
                next_level[_get_subtree_id(old.get(name)), _get_subtree_id(new.get(name))] += (
                    occurrences
                )
        del next_level[None, None]
        if not next_level:
            return changed
        pairs = next_level
    return limit + 1


def _get_subtree_id(entry: tuple[bytes, str] | None) -> str | None:
    return entry[1] if entry is not None and entry[0] == TREE_MODE else None


def list_uncommitted_paths(repository: Repository) -> list[str]:
    """Return the paths that the user has changed or created since the last commit."""
    if repository.work_tree is None:
        return []
    git = Git(repository.git_dir, repository.work_tree)
    rows = git.run_text("status", "--porcelain", "-z", "--no-renames").split("\0")
    return [to_display_path(row[3:]) for row in rows if row]


def list_commit_files(repository: Repository, commit: str) -> list[str]:
    """Return the paths of all files in `commit`."""
    rows = run_ls_tree(repository, commit, "--name-only")
    return [os.fsdecode(row) for row in rows.split(b"\0") if row]


def is_tracked_or_ignored(repository: Repository, directory: str) -> bool:
    """Return whether git tracks any file in `directory`, or ignores the directory."""
    repo_root = os.path.realpath(repository.work_tree or repository.git_dir)
    if not f"{directory}/".startswith(f"{repo_root}/"):
        return False
    git, relative_dir = Git(repository.git_dir, repo_root), os.path.relpath(directory, repo_root)
    ignore_status, _ = git.run_with_status(
        "check-ignore", "-q", "--", relative_dir, ok_statuses=(0, 1)
    )
    return ignore_status == 0 or bool(git.run("ls-files", "--", relative_dir))


def commit_has_path(repository: Repository, commit: str | None, path: str) -> bool:
    """Return whether `commit` has a file or directory at `path`."""
    if not commit:
        return False
    status, _ = open_common_git(repository).run_with_status(
        "cat-file", "-e", f"{commit}:{os.path.normpath(path)}", ok_statuses=(0, 1, 128)
    )
    return status == 0


def to_display_path(path: str) -> str:
    """Return `path` as valid text, with non-UTF-8 bytes replaced."""
    return path.encode(errors="surrogateescape").decode(errors="replace")


def format_paths(paths: Iterable[str], max_items: int = 5) -> str:
    """Format `paths` for a message, showing only the first `max_items`."""
    return format_truncated_list([to_display_path(path) for path in paths], max_items)


def find_merge_base(repository: Repository, first: str, second: str) -> str | None:
    """Return the newest common ancestor of two commits, or None if they have none."""
    return lookups.find_merge_base(open_common_git(repository), first, second)


def get_tree_id(repository: Repository, commit: str) -> str:
    return _get_cached_tree_id(repository.common_dir, commit)


@functools.lru_cache
def _get_cached_tree_id(common_dir: str, commit: str) -> str:
    return lookups.resolve_tree_id(Git(common_dir), commit)


def commit_tree(repository: Repository, tree: str, base: str | None, message: str) -> str:
    """Commit `tree` on top of `base` with the neutral author, and return the commit's ID."""
    parents = ("-p", base) if base else ()
    return open_common_git(repository).run_text(
        "commit-tree", tree, *parents, "-m", message, env=NEUTRAL_AUTHOR
    )


def create_empty_commit(repository: Repository) -> str:
    """Return a new commit without files or parents, on no branch."""
    tree = open_common_git(repository).run_text("hash-object", "-w", "-t", "tree", os.devnull)
    return commit_tree(repository, tree, None, "no files")


def write_modified_tree(
    repository: Repository, base: str, entries: bytes, removed: Iterable[bytes] = ()
) -> str:
    """Write the tree of `base` without the `removed` paths and with `entries`, and return its ID.

    `entries` is in the format of `git ls-tree -z`.
    """
    import tempfile  # imported lazily: `task add` only needs HEAD

    git = open_common_git(repository)
    removals = b"".join(b"0 %s\t%s\0" % (b"0" * len(base), path) for path in removed)
    with tempfile.TemporaryDirectory(prefix="waggle-") as directory:
        env = {"GIT_INDEX_FILE": os.path.join(directory, "index")}
        git.run("read-tree", base, env=env)
        git.run("update-index", "-z", "--index-info", data=removals + entries, env=env)
        return write_index_tree(repository, git, env)


def write_index_tree(repository: Repository, git: Git, env: Mapping[str, str] | None = None) -> str:
    """Write the index that `git` uses with `env` as a tree, and return its ID."""
    # To check that every file exists, git would download those that a partial clone lacks.
    options = ("--missing-ok",) if lookups.is_partial_clone(repository.common_dir) else ()
    return git.run_text("write-tree", *options, env=env)


def restrict_changes_to_path(repository: Repository, base: str, tree: str, path: str) -> str:
    """Return the tree of `base` with only the changes that `tree` has under `path`.

    Raises `not_found` if there are none.
    """
    git, normalized = open_common_git(repository), os.path.normpath(path)
    if normalized == os.curdir:
        return tree
    diff_args = ("diff-tree", "-r", "-z", "--name-only", "--no-renames")
    is_outside = normalized.split(os.sep)[0] == os.pardir
    # No size check is needed, because this tree was captured from the local disk.
    changed = b"" if is_outside else git.run(*diff_args, base, tree, "--", normalized)
    if not changed:
        raise WaggleError(
            "not_found",
            f"nothing under {path} differs from the commit that the task starts from",
            "Give another path, or omit it.",
        )
    tree_entries = git.run("ls-tree", "-r", "-z", tree, "--", normalized)
    return write_modified_tree(repository, base, tree_entries, removed=changed.split(b"\0")[:-1])


def commit_with_paths_reverted(
    repository: Repository, base: str, commit: str, paths: Sequence[str]
) -> str:
    """Return a commit like `commit`, but with `paths` as they are in `base`."""
    if not paths:
        return commit
    base_entries = open_common_git(repository).run("ls-tree", "-r", "-z", base, "--", *paths)
    tree = write_modified_tree(repository, commit, base_entries, removed=map(os.fsencode, paths))
    return commit_tree(repository, tree, base, "candidate")


def build_contextless_diff(repository: Repository, base: str | None, commit: str) -> str:
    """Return the diff from `base` to `commit` without context lines."""
    return run_diff_tree(repository, base, commit, *DIFF_OPTIONS).decode(errors="replace")


def measure_change_size(repository: Repository, base: str | None, commit: str) -> int:
    """Return the size of the diff in bytes. A file over `DIFFED_BYTES_MAX` counts in full.

    Generating the diff of a disk image would take minutes and as much memory as the image.
    """
    changes = [
        change for change in list_file_changes(repository, base, commit) if not change.is_submodule
    ]
    large: dict[str, int] = {}
    for side in ("old_blob", "blob"):
        path_blobs = [
            (change.path, getattr(change, side))
            for change in changes
            if getattr(change, side).strip("0")
        ]
        with_sizes = zip(
            path_blobs, get_object_sizes(repository, [blob for _, blob in path_blobs]), strict=True
        )
        large |= {path: size for (path, _), size in with_sizes if size > DIFFED_BYTES_MAX}
    reduced_commit = (
        commit_with_paths_reverted(repository, base, commit, list(large))
        if base and large
        else commit
    )
    return len(build_contextless_diff(repository, base, reduced_commit).encode()) + sum(
        large.values()
    )


def list_file_changes(repository: Repository, base: str | None, commit: str) -> list[FileChange]:
    """Return the files that differ between two commits. A rename counts as two changes."""
    if base and is_object_id(base) and is_object_id(commit):
        return list(_list_file_changes(repository, base, commit))
    return _list_file_changes.__wrapped__(repository, base, commit)


@functools.lru_cache(CACHED_DIFFS_MAX)
def _list_file_changes(repository: Repository, base: str | None, commit: str) -> list[FileChange]:
    raw = run_diff_tree(repository, base, commit, "--raw", "--no-abbrev", "--no-renames", "-z")
    return parse_raw_diff(raw)


def parse_raw_diff(raw: bytes) -> list[FileChange]:
    """Parse what git prints for a diff with `--raw --no-abbrev --no-renames -z`."""
    fields = raw.decode(errors="surrogateescape").split("\0")
    changes = []
    for meta, path in zip(fields[::2], fields[1::2], strict=False):
        old_mode, mode, old_blob, blob, _ = meta.removeprefix(":").split(" ")
        changes.append(
            FileChange(path=path, old_mode=old_mode, mode=mode, old_blob=old_blob, blob=blob)
        )
    return changes


def read_blobs(repository: Repository, ids: Sequence[str]) -> Mapping[str, bytes]:
    """Return the content of each blob by ID. All are held in memory, so they should be small."""
    return lookups.read_objects(open_common_git(repository), ids)


def get_object_sizes(repository: Repository, ids: Iterable[str]) -> list[int]:
    """Return the size of each object in bytes."""
    return lookups.read_object_sizes(open_common_git(repository), ids)


def find_oversized_files(repository: Repository, base: str, commit: str, limit: int) -> list[str]:
    """Return the new or changed files that are larger than `limit` bytes."""
    changes = list_file_changes(repository, base, commit)
    files = [change for change in changes if change.mode not in {ABSENT, SUBMODULE}]
    with_sizes = zip(
        files, get_object_sizes(repository, [change.blob for change in files]), strict=True
    )
    return [change.path for change, size in with_sizes if size > limit]
