"""Look up objects, paths and submodules. Git is started only for what the files do not tell."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress

from waggle.base.git.locate import NeedsGitError
from waggle.base.git.object_files import ObjectFiles, ObjectType
from waggle.base.git.repo import TREE_MODE, TreeEntries, encode_tree, parse_tree
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import list_dir_if_present, read_file

_CANONICAL_MODES = frozenset({b"100644", b"100755", b"120000", b"160000", TREE_MODE})
"""Git reports any other mode as one of these."""
_TREE_SUFFIX = "^{tree}"
_SUBMODULE_MODE = (0o160000).to_bytes(4, "big")
"""How every version of the index stores the mode of a submodule (gitformat-index(5))."""
_SPARSE_SIGNATURE = b"sdir"
"""Marks an index in which one entry can stand for a whole directory."""


def read_objects(git: Git, oids: Iterable[str]) -> Mapping[str, bytes]:
    """Return the content of each object by id. They must all exist."""
    wanted = list(oids)
    with suppress(NeedsGitError):  # git reads them below
        found = git.open_object_files().read_all(wanted)
        return {oid: data for oid, (_, data) in zip(wanted, found, strict=True)}
    raw = git.run("cat-file", "--batch", data=_encode_query(wanted))
    contents, offset = {}, 0
    for oid in wanted:
        end = raw.index(b"\n", offset)
        size = int(raw[offset:end].split(b" ")[2])
        contents[oid] = raw[end + 1 : end + 1 + size]
        offset = end + size + 2
    return contents


def is_partial_clone(common_dir: str) -> bool:
    """Return whether the repository may lack objects, which git downloads on first use."""
    packs = list_dir_if_present(os.path.join(common_dir, "objects", "pack"))
    return any(name.endswith(".promisor") for name in packs)


def read_object_sizes(git: Git, oids: Iterable[str]) -> list[int]:
    """Return the size of each object in bytes. They must all exist."""
    wanted = list(oids)
    with suppress(NeedsGitError):  # git reads them below
        return [len(data) for _, data in git.open_object_files().read_all(wanted)]
    output = git.run("cat-file", "--batch-check=%(objectsize)", data=_encode_query(wanted))
    return [int(size) for size in output.split()]


def filter_present_blobs(git: Git, oids: Iterable[str]) -> set[str]:
    """Return those of `oids` that are blobs in the repository."""
    wanted = list(oids)
    with suppress(NeedsGitError):  # git reads them below
        found = git.open_object_files().read_all(wanted)
        return {oid for oid, (kind, _) in zip(wanted, found, strict=True) if kind == "blob"}
    rows = git.run("cat-file", "--batch-check", "--buffer", data=_encode_query(wanted)).decode()
    return {row[:40] for row in rows.splitlines() if row[41:].startswith("blob ")}


def read_commit(git: Git, oid: str) -> bytes:
    """Return the content of a commit object, or b"" if there is none."""
    with suppress(NeedsGitError):  # git reads it below
        return _read_as(git.open_object_files(), oid, "commit")
    return git.run("cat-file", "commit", oid, ok_statuses=(0, 128))


def resolve_tree_id(git: Git, revision: str) -> str:
    """Return the id of the tree of `revision`, or raise GitFailedError."""
    with suppress(NeedsGitError):  # git resolves it below
        return _read_root_tree(git, git.open_object_files(), revision)[0]
    return git.run_text("rev-parse", f"{revision}{_TREE_SUFFIX}")


def find_tree_entry(git: Git, revision: str, path: str) -> tuple[str, str] | None:
    """Return the mode and id of `path` in `revision`, or None if it has nothing there.

    Raise GitFailedError if `revision` cannot be read, which must not pass as a missing file.
    """
    with suppress(NeedsGitError):  # git looks it up below
        return _find_entry(git, git.open_object_files(), revision, path)
    row = git.run("ls-tree", "-z", "--full-tree", revision, "--", path)
    if not row:
        return None
    mode, _, oid = row.partition(b"\t")[0].decode().split(" ")
    return mode, oid


def read_committed_file(git: Git, revision: str, path: str) -> bytes:
    """Return the content of `path` in `revision`, or b"" if there is no such file to read."""
    with suppress(NeedsGitError):  # git reads it below
        files = git.open_object_files()
        entry = _find_entry(git, files, revision, path)
        return _read_as(files, entry[1], "blob") if entry else b""
    return git.run("cat-file", "blob", f"{revision}:{path}", ok_statuses=(0, 128))


def find_merge_base(git: Git, first: str, second: str) -> str | None:
    """Return the newest common ancestor of two commits, or None if they have none."""
    with suppress(NeedsGitError):  # git walks the history below
        if _is_same_or_only_parent(git, first, second):
            return first
    return git.run_text("merge-base", first, second, ok_statuses=(0, 1)) or None


@contextmanager
def open_tree_reader(git: Git) -> Iterator[Callable[[str], bytes]]:
    """Yield a function that reads a tree, named by id or as `REVISION^{tree}`; b"" if missing."""
    files = git.open_object_files()
    read_with_git: Callable[[str], bytes] | None = None
    with ExitStack() as stack:

        def read_tree(name: str) -> bytes:
            nonlocal read_with_git
            if not name:
                return b""
            if read_with_git is None:
                with suppress(NeedsGitError):  # git reads this tree and all later ones
                    return _read_root_tree(git, files, name.removesuffix(_TREE_SUFFIX))[1]
                read_with_git = stack.enter_context(git.open_batch_reader())
            return read_with_git(name)

        yield read_tree


def list_submodules(git: Git) -> list[str]:
    """Return the paths of the submodules in the index."""
    if _index_lacks_submodules(git):
        return []
    rows = git.run("ls-files", "--stage", "-z").split(b"\0")
    gitlinks = (row for row in rows if row.startswith(b"160000 "))
    return [os.fsdecode(row.partition(b"\t")[2]) for row in gitlinks]


def _index_lacks_submodules(git: Git) -> bool:
    """Return whether the index is complete and a submodule's mode occurs nowhere in it."""
    try:
        index = read_file(git.environ.get("GIT_INDEX_FILE", f"{git.git_dir}/index"))
        is_split = any(name.startswith("sharedindex.") for name in os.listdir(git.git_dir))
    except OSError:  # git knows whether that is an error
        return False
    is_complete = index.startswith(b"DIRC") and not is_split and _SPARSE_SIGNATURE not in index
    return is_complete and _SUBMODULE_MODE not in index


def _encode_query(oids: Iterable[str]) -> bytes:
    return "".join(f"{oid}\n" for oid in oids).encode()


def _read_as(files: ObjectFiles, oid: str, expected: ObjectType) -> bytes:
    kind, data = files.read(oid)
    if kind != expected:
        raise NeedsGitError
    return data


def _read_root_tree(git: Git, files: ObjectFiles, revision: str) -> tuple[str, bytes]:
    """Return the id and content of the tree that `revision` is or, as a commit, has."""
    oid = git.resolve_without_git(revision)
    kind, data = files.read(oid)
    if kind == "tree":
        return oid, data
    if kind != "commit":
        raise NeedsGitError
    tree = data.partition(b"\n")[0].removeprefix(b"tree ").decode()
    return tree, _read_as(files, tree, "tree")


def _parse_ordinary_tree(tree: bytes) -> TreeEntries:
    """Parse a tree that git could have written. In others, git's search may find something else."""
    try:
        entries = parse_tree(tree)
    except ValueError as error:
        raise NeedsGitError from error
    has_ordinary_rows = all(
        name and b"/" not in name and mode in _CANONICAL_MODES
        for name, (mode, _) in entries.items()
    )
    if not has_ordinary_rows or encode_tree(entries) != tree:
        raise NeedsGitError
    return entries


def _find_entry(git: Git, files: ObjectFiles, revision: str, path: str) -> tuple[str, str] | None:
    names = os.fsencode(path).split(b"/")
    # Git normalizes such paths, or reads more than a name into them.
    if {b"", b".", b".."} & set(names) or path.startswith(":") or not path.isascii():
        raise NeedsGitError
    tree = _read_root_tree(git, files, revision)[1]
    for name in names[:-1]:
        mode, oid = _parse_ordinary_tree(tree).get(name, (b"", ""))
        if mode != TREE_MODE:
            return None
        tree = _read_as(files, oid, "tree")
    entry = _parse_ordinary_tree(tree).get(names[-1])
    if entry is None:
        return None
    return entry[0].decode().zfill(6), entry[1]


def _is_same_or_only_parent(git: Git, parent: str, child: str) -> bool:
    """Return whether `child` is `parent` or directly on top of it, as most candidates are."""
    # These files change the parents that git sees.
    if any(os.path.exists(f"{git.common_dir}/{name}") for name in ("shallow", "info/grafts")):
        return False
    files = git.open_object_files()
    _read_as(files, parent, "commit")  # git fails if it is missing
    after_tree = _read_as(files, child, "commit").partition(b"\n")[2]
    return parent == child or after_tree.startswith(f"parent {parent}\nauthor ".encode())
