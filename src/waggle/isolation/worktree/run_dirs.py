"""Run directories: outside the repository, each with its own repository, read by the user's git.

    RUN/tree    the agent's working tree, with its own `.git`, which nothing outside trusts
    RUN/home    its home directory
    RUN/tmp     its temporary files
    RUN/tmp-*   a link to its TMPDIR, if that is elsewhere; see sandbox/temp_dirs.py
    RUN/over    its changes to mounted environments, caches and submodules
    RUN/index   waggle's index of the tree; the agent cannot reach it
    RUN/plain   for test runs: a repository that checks out files without any conversion

Outside the sandbox, only the user's repository operates on the tree, with RUN/tree as its working
tree and RUN/index as its index. Files are therefore converted as in the user's own checkout (LFS,
line endings), and an agent's configuration, hooks and programs never take effect.
"""

from __future__ import annotations

import contextlib
import errno
import glob
import hashlib
import os
import re
import shutil
import stat
import time
from collections.abc import Iterable, Mapping, Sequence

from msgspec import Struct, field

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.scratch import UnmergedEntry
from waggle.base.git.subprocess_git import ZERO_OID, Git, GitFailedError
from waggle.base.utils.files import read_file, read_first_bytes, remove_if_present, write_file
from waggle.base.utils.globs import escape_ignore_pattern
from waggle.base.utils.spelling import ignores_case
from waggle.isolation.worktree import filters, lfs, provided_files
from waggle.isolation.worktree.commits import open_common_git, to_display_path
from waggle.isolation.worktree.run_index import write_index
from waggle.isolation.worktree.run_refs import RunTarget, write_refs

_CONFIG_OVERRIDES = (
    "core.safecrlf=false", "core.splitIndex=false", "core.untrackedCache=false",
    "core.fsmonitor=false", "index.sparse=false", "submodule.recurse=false", "checkout.workers=1",
)  # fmt: skip
"""Overrides the speed and safety settings that users choose for their own working tree.

A race checks out several trees concurrently, which already uses all cores, so parallel checkout
would only add overhead.
"""
_INHERITED_CONFIG = re.compile(
    r"core\.(autocrlf|eol|filemode|symlinks|ignorecase)|extensions\.objectformat"
    r"|filter\..*|init\.defaultbranch|user\.(name|email)"
)
"""The user's settings that an agent's git inherits. Others may contain secrets or name programs."""
ANSWER_COPIES_DIR = ".waggle-answers"
"""The directory in a run's tree with the answers that do not fit into its agent's prompt."""
REMOVE_ATTEMPTS = 20
REMOVE_PAUSE_S = 0.2
"""The number of attempts to remove a directory that is still being written, and their delay."""
_REMOTE_URL_CONFIG = re.compile(r"remote\..*\.url")
"""Remote URLs, which tests may read. Agents do not get them, so that they cannot push."""
_DEFAULT_IDENTITY = {"user.name": "agent", "user.email": "agent@waggle.invalid"}
"""Lets an agent commit even if the user has configured no identity."""


class Worktree(Struct, frozen=True, kw_only=True):
    """The directories of one agent run or test run, with the commit `base` checked out."""

    run_dir: str = field(name="folder")
    base: str

    def _get_path(self, name: str) -> str:
        return os.path.join(self.run_dir, name)

    @property
    def tree(self) -> str:
        """The working tree. In a sandbox it is mounted at the repository's path."""
        return self._get_path("tree")

    @property
    def home(self) -> str:
        return self._get_path("home")

    @property
    def tmp(self) -> str:
        return self._get_path("tmp")

    def list_temp_dirs(self) -> list[str]:
        """Return every directory that holds temporary files of this run."""
        links = glob.glob(f"{glob.escape(self.tmp)}-*")
        return [self.tmp, *map(os.path.realpath, links)]

    @property
    def is_plain(self) -> bool:
        """Whether this is the checkout of a test run or a query, and not that of an author."""
        return os.path.exists(self._get_path("plain"))

    @property
    def overlay_dir(self) -> str:
        """The directory that holds the changes to mounted files."""
        return self._get_path("over")

    @property
    def index(self) -> str:
        """The path of waggle's own index of the tree."""
        return self._get_path("index")

    @property
    def initial_index_path(self) -> str:
        """A copy of the index from when the checkout finished.

        After a crash, only a tree that has this file is reused. It is also the only record of what
        a sparse checkout omits.
        """
        return self._get_path("laid")

    @property
    def excludes(self) -> str:
        """A file with .gitignore patterns for paths in the tree that are not the agent's work."""
        return self._get_path("excludes")


class TreeGit(Git):
    """The user's repository with waggle's index, on a run's tree or another working tree."""

    def __init__(
        self, repository: Repository, tree: Worktree, work_tree: str | None = None
    ) -> None:
        super().__init__(repository.git_dir, work_tree or tree.tree)
        self.environ["GIT_INDEX_FILE"] = tree.index
        # Git starts in the tree, where a relative entry would find an agent's programs.
        search_path = filter(os.path.isabs, os.get_exec_path(self.environ))
        self.environ["PATH"] = os.pathsep.join(search_path) or os.defpath
        self._user_dir = _find_user_dir(repository)
        self._settings = [*_CONFIG_OVERRIDES, f"core.excludesFile={tree.excludes}"]
        if work_tree is None:  # the run may be on another kind of disk than the repository
            self._settings.append(f"core.ignorecase={ignores_case(tree.run_dir)}")

    def build_command(self, args: Sequence[str]) -> list[str]:
        config_args = [arg for setting in self._settings for arg in ("-c", setting)]
        return super().build_command([*config_args, *args])

    def build_overrides(self) -> list[str]:
        """Return the options that switch hooks off and start filters in the user's checkout."""
        overrides = super().build_overrides()
        if self.work_tree == self._user_dir:
            return overrides
        return overrides + filters.build_filter_overrides(self.list_config(), self._user_dir)


def _find_user_dir(repository: Repository) -> str:
    """Return the user's checkout, or the git directory if none is known."""
    work_tree = repository.work_tree
    if work_tree is None:
        return repository.git_dir
    # For an agent's request, the broker opens the repository with that agent's tree.
    run = Worktree(run_dir=os.path.dirname(work_tree), base="")
    is_agents_tree = work_tree == run.tree and os.path.exists(run.excludes)
    if not is_agents_tree:
        return work_tree
    return repository.common_dir.removesuffix("/.git")


class PlainGit(TreeGit):
    """A Git that writes and compares a test run's files exactly as they are in its commit.

    It has its own repository, with the user's objects and settings and with attributes that
    override all others. Only Git LFS still applies, and it can only supply what a pointer names.
    """

    def __init__(self, repository: Repository, tree: Worktree) -> None:
        super().__init__(repository, tree)
        self.git_dir = os.path.join(tree.run_dir, "plain")
        if os.path.exists(self.git_dir):
            return
        for subdir in ("refs", "objects/info", "info"):
            os.makedirs(os.path.join(self.git_dir, subdir))
        version = {"core.repositoryformatversion": "0"}
        if len(tree.base) > len(ZERO_OID):
            version = {"core.repositoryformatversion": "1", "extensions.objectformat": "sha256"}
        user_configs = [os.path.join(repository.common_dir, "config")]
        user_configs += [os.path.join(repository.git_dir, "config.worktree")]
        files = {
            "config": _format_git_config(version)
            + "".join(_format_git_config({"include.path": path}) for path in user_configs),
            "HEAD": f"{tree.base}\n",
            "objects/info/alternates": "".join(
                f"{subdir}\n" for subdir in list_object_dirs(repository)
            ),
            "info/attributes": "* -text -ident -filter -working-tree-encoding\n",
        }
        for name, text in files.items():
            write_file(os.path.join(self.git_dir, name), text.encode(errors="surrogateescape"))
        for name in ("info/sparse-checkout", "info/exclude"):
            for git_dir in (repository.common_dir, repository.git_dir):
                if os.path.exists(os.path.join(git_dir, name)):
                    shutil.copyfile(os.path.join(git_dir, name), os.path.join(self.git_dir, name))


# --- Checkouts -------------------------------------------------------------------------------


def create_worktree(
    repository: Repository,
    directory: str,
    commit: str,
    *,
    content: str | None = None,
    unmerged: Sequence[UnmergedEntry] | None = None,
    plain: bool = False,
    lower: Worktree | None = None,
    target: RunTarget | None = None,
) -> Worktree:
    """Check out `commit` below `directory`, with the files of the commit `content` if given.

    No hooks run, and nothing is written to the user's repository. Files are converted as in the
    user's checkout, unless `plain` is set. If `lower` is another plain checkout, only the
    differences from it are written, and a sandbox shows the two as one. `unmerged` stages
    `content`, with these conflicts.
    """
    worktree = Worktree(run_dir=directory, base=commit)
    for subdir in (worktree.tree, worktree.home, worktree.tmp, worktree.overlay_dir):
        os.makedirs(subdir, mode=0o700)
    settings = read_git_config(repository)
    if lower is not None:
        shutil.copyfile(lower.excludes, worktree.excludes)
        shutil.copyfile(lower.index, worktree.index)
    else:
        write_file(worktree.excludes, read_global_excludes(settings))
    git = TreeGit(repository, worktree)
    if lower is not None:
        _check_out_overlay_differences(repository, worktree, lower)
    elif plain:
        _check_out_all_files(repository, worktree)
    else:
        # As in the user's own checkout, nothing needs to be synced to disk, and Git LFS pointers
        # whose content is unavailable stay pointers.
        config_args = ("-c", "core.fsync=none", "-c", "lfs.skipDownloadErrors=true")
        git.run(*config_args, "read-tree", "--reset", "-u", content or commit)
    _create_run_repository(repository, worktree, settings, plain=plain or lower is not None)
    git_dir = os.path.join(worktree.tree, ".git")
    write_refs(repository, git_dir, commit, target)
    if content is not None:
        write_index(repository, git, git_dir, (commit, content), unmerged)
    shutil.copy2(worktree.index, f"{worktree.initial_index_path}.new")
    os.replace(f"{worktree.initial_index_path}.new", worktree.initial_index_path)
    return worktree


def reopen_worktree(directory: str, base: str) -> Worktree | None:
    """Return the worktree that a crashed run left in `directory`, or None if it is incomplete."""
    worktree = Worktree(run_dir=directory, base=base)
    if not os.path.exists(worktree.initial_index_path):
        return None
    reset_index(worktree)
    return worktree


def reset_index(tree: Worktree) -> None:
    """Make the next capture compare with the base, because the last one's outcome is unknown.

    An interrupted capture can leave the index locked or ahead of the last checkpoint.
    """
    remove_if_present(f"{tree.index}.lock")
    shutil.copy2(tree.initial_index_path, tree.index)


def read_git_config(repository: Repository) -> dict[str, str]:
    """Return the git configuration that is in effect in `repository`."""
    entries = Git(repository.git_dir).list_config()
    return {entry.name: "true" if entry.value is None else entry.value for entry in entries}


def read_global_excludes(settings: dict[str, str]) -> bytes:
    """Return the user's global ignore patterns."""
    config_home = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    path = settings.get("core.excludesfile") or os.path.join(config_home, "git", "ignore")
    try:
        return read_file(os.path.expanduser(path)) + b"\n"
    except OSError:  # git also ignores an unreadable file
        return b""


def _create_run_repository(
    repository: Repository, worktree: Worktree, settings: dict[str, str], *, plain: bool
) -> None:
    """Create the run's own repository, which still needs its refs and `write_alternates`."""
    git_dir = os.path.join(worktree.tree, ".git")
    for subdir in ("refs/heads", "refs/tags", "objects/info", "objects/pack", "info"):
        os.makedirs(os.path.join(git_dir, subdir))
    inherited = {
        name: value for name, value in settings.items() if _INHERITED_CONFIG.fullmatch(name)
    }
    inherited = {**_DEFAULT_IDENTITY, **inherited}
    if plain:
        remotes = {
            name: value for name, value in settings.items() if _REMOTE_URL_CONFIG.fullmatch(name)
        }
        inherited |= {name: re.sub("//[^/]*@", "//", value) for name, value in remotes.items()}
        inherited["core.trustctime"] = "false"  # resetting access times changes every ctime
    version = str(int("extensions.objectformat" in inherited))
    fixed = {"core.repositoryformatversion": version, "core.bare": "false"}
    files = {
        os.path.join(git_dir, "config"): _format_git_config({**fixed, **inherited}),
        os.path.join(worktree.home, ".gitconfig"): _format_git_config(
            inherited, "user.", "init.", "filter."
        ),
    }
    for path, text in files.items():
        write_file(path, text.encode(errors="surrogateescape"))
    for name in ("shallow", "info/exclude"):
        user_path = os.path.join(repository.common_dir, name)
        if os.path.exists(user_path):
            shutil.copyfile(user_path, os.path.join(git_dir, name))
    with open(worktree.excludes, "rb") as source, open(f"{git_dir}/info/exclude", "ab") as sink:
        sink.write(source.read())
    shutil.copyfile(worktree.index, os.path.join(git_dir, "index"))


def _format_git_config(settings: Mapping[str, str], *prefixes: str) -> str:
    """Format `settings`, or those that match `prefixes`, as a git configuration file."""

    def quote(text: str) -> str:
        return '"' + text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n") + '"'

    rows = []
    for name, value in settings.items():
        if name.startswith(prefixes or ""):
            section, _, rest = name.partition(".")
            subsection, _, key = rest.rpartition(".")
            rows.append(f"[{section} {quote(subsection)}]" if subsection else f"[{section}]")
            rows.append(f"\t{key} = {quote(value)}")
    return "".join(f"{row}\n" for row in rows)


def list_object_dirs(repository: Repository) -> list[str]:
    """Return the repository's object directory, followed by its alternates."""
    object_dirs = [os.path.realpath(os.path.join(repository.common_dir, "objects"))]
    for directory in object_dirs:
        path = os.path.join(directory, "info", "alternates")
        if os.path.exists(path):
            with open(path, encoding="utf-8", errors="surrogateescape") as file:
                rows = [row.strip() for row in file if row.strip() and not row.startswith("#")]
            alternates = [os.path.realpath(os.path.join(directory, row)) for row in rows]
            object_dirs += [alternate for alternate in alternates if alternate not in object_dirs]
    return object_dirs


def write_alternates(tree: Worktree, object_dirs: Iterable[str]) -> None:
    """Point the run's repository at the user's objects, by the paths at which it sees them."""
    path = os.path.join(tree.tree, ".git", "objects", "info", "alternates")
    with open(path, "w", encoding="utf-8", errors="surrogateescape") as file:
        file.writelines(f"{object_dir}\n" for object_dir in object_dirs)


def list_user_changes(repository: Repository, commit: str) -> set[bytes]:
    """Return the tracked paths in which the user's working tree may differ from `commit`."""
    git = Git(repository.git_dir, repository.work_tree)
    return set(git.run("diff-index", "--name-only", "-z", commit).split(b"\0")[:-1])


def copy_user_timestamps(repository: Repository, worktree: Worktree) -> None:
    """Give unchanged files the timestamps of the user's copies, which build tools rely on.

    No agent may have worked in the tree yet.
    """
    if repository.work_tree is None:
        return
    git = (PlainGit if worktree.is_plain else TreeGit)(repository, worktree)
    changed = list_user_changes(repository, worktree.base)
    run_root, user_root = os.fsencode(worktree.tree), os.fsencode(repository.work_tree)
    for path in git.run("ls-files", "-z").split(b"\0"):
        if path and path not in changed:
            with contextlib.suppress(OSError):  # omitted by a sparse checkout
                user_stat = os.lstat(os.path.join(user_root, path))
                times = (user_stat.st_atime_ns, user_stat.st_mtime_ns)
                os.utime(os.path.join(run_root, path), ns=times, follow_symlinks=False)
    agent_index = os.path.join(worktree.tree, ".git", "index")
    is_copy = read_file(agent_index) == read_file(worktree.index)  # not with earlier work
    git.run_with_status("update-index", "-q", "--refresh", ok_statuses=(0, 1))
    if is_copy:
        shutil.copyfile(worktree.index, agent_index)


def exclude_paths(tree: Worktree, paths: Sequence[str], *, fresh: bool) -> None:
    """Exclude `paths` from the agent's work; see `exclude_patterns`."""
    provided_files.keep_out_of_candidates(tree.run_dir, paths)  # a .gitignore outranks the patterns
    exclude_patterns(tree, [escape_ignore_pattern(path) for path in paths], fresh=fresh)


def exclude_patterns(tree: Worktree, patterns: Sequence[str], *, fresh: bool) -> None:
    """Exclude what the ignore `patterns` match from the agent's work.

    In a `fresh` tree they are also added to the agent's own exclude file. Later that would be
    unsafe, because the agent could have replaced the file with a symlink.
    """
    agent_excludes = os.path.join(tree.tree, ".git", "info", "exclude")
    for name in (tree.excludes, agent_excludes) if fresh else (tree.excludes,):
        with open(name, "a", encoding="utf-8", errors="surrogateescape") as file:
            file.writelines(f"{pattern}\n" for pattern in patterns)


# --- Test runs -------------------------------------------------------------------------------


def overwrite_files(
    repository: Repository, tree: Worktree, files: Mapping[str, bytes], layer: str = ""
) -> None:
    """Write `files` over those in the tree until `reset_worktree` undoes that, or into `layer`.

    Git writes them, because it removes any symlink in the way, which could lead out of the tree.
    """
    git = PlainGit(repository, tree)
    if layer:
        os.makedirs(layer, exist_ok=True)
    oids = {
        data: git.run("hash-object", "-w", "--no-filters", "--stdin", data=data).strip()
        for data in set(files.values())
    }
    rows = [b"100644 %s 0\t%s\0" % (oids[data], os.fsencode(path)) for path, data in files.items()]
    git.run("update-index", "-z", "--replace", "--index-info", data=b"".join(rows))
    args = (
        "checkout-index",
        "--force",
        "-z",
        "--stdin",
        *([f"--prefix={layer}/"] if layer else []),
    )
    git.run(*args, data=b"\0".join(map(os.fsencode, files)))


def reset_worktree(repository: Repository, tree: Worktree) -> None:
    """Undo a test run's changes, except to ignored files such as installed dependencies.

    The index is rebuilt so that git compares contents: a test that changes a file can also restore
    its size and timestamps.
    """
    os.remove(tree.index)
    git = PlainGit(repository, tree)
    git.run("read-tree", tree.base)
    git.run_with_status("update-index", "-q", "--refresh", ok_statuses=(0, 1))
    _check_out_all_files(repository, tree)
    git.run("clean", "--quiet", "-ffd")


def _check_out_all_files(repository: Repository, tree: Worktree) -> None:
    """Write all files exactly as they are in the tree's commit, and resolve Git LFS pointers."""
    git = PlainGit(repository, tree)
    git.run("-c", "core.fsync=none", "read-tree", "--reset", "-u", tree.base)
    _resolve_lfs_pointers(repository, tree)


def _check_out_overlay_differences(repository: Repository, tree: Worktree, lower: Worktree) -> None:
    """Write the files that differ from `lower`, and mark deleted ones with overlay whiteouts."""
    git = PlainGit(repository, tree)
    git.run("read-tree", "--reset", tree.base)
    diff_args = ("diff-tree", "-r", "--no-renames", "--name-only", "-z", lower.base, tree.base)
    deleted = git.run(*diff_args, "--diff-filter=D").split(b"\0")[:-1]
    # Git also needs these outside the sandbox, where the lower checkout is not visible.
    ignore_files = git.run("ls-files", "-z", "--", ":(top,glob)**/.gitignore")
    files = git.run(*diff_args, "--diff-filter=d") + ignore_files
    git.run("-c", "core.fsync=none", "checkout-index", "--force", "-u", "-z", "--stdin", data=files)
    _resolve_lfs_pointers(repository, tree)
    parent_dirs = {
        os.path.dirname(path) for path in map(os.fsdecode, deleted) if _create_whiteout(tree, path)
    }
    while parent_dirs:  # a git checkout has no empty directories
        parent_dirs = {
            os.path.dirname(parent)
            for parent in parent_dirs
            if parent and _hide_dir_if_empty(tree, lower, parent)
        }


def is_path_free(root: str, path: str) -> bool:
    """Return whether `path` is unused below `root`, and no symlink or file blocks its parents."""
    *parents, _ = path.split("/")
    current = root
    for name in parents:
        current = os.path.join(current, name)
        if os.path.islink(current) or (os.path.exists(current) and not os.path.isdir(current)):
            return False
    full_path = os.path.join(root, path)
    if os.path.isdir(full_path) and not os.path.islink(full_path):
        return not os.listdir(full_path)  # a submodule's empty directory
    return not os.path.lexists(full_path)


def _create_whiteout(tree: Worktree, path: str) -> bool:
    """Hide `path` of the lower checkout unless something replaces it. Return whether it did."""
    if not is_path_free(tree.tree, path):
        return False
    full_path = os.path.join(tree.tree, path)
    os.makedirs(os.path.dirname(full_path), exist_ok=True)
    os.mknod(full_path, stat.S_IFCHR, os.makedev(0, 0))
    return True


def _hide_dir_if_empty(tree: Worktree, lower: Worktree, path: str) -> bool:
    """Hide a directory of the lower checkout if all its entries are hidden."""
    full_path = os.path.join(tree.tree, path)
    if not os.path.isdir(full_path):  # already hidden
        return False
    if set(os.listdir(os.path.join(lower.tree, path))) - set(os.listdir(full_path)):
        return False
    if not all(
        stat.S_ISCHR(entry.stat(follow_symlinks=False).st_mode) for entry in os.scandir(full_path)
    ):
        return False
    shutil.rmtree(full_path)
    return _create_whiteout(tree, path)


def _resolve_lfs_pointers(repository: Repository, tree: Worktree) -> None:
    """Replace Git LFS pointers with their content."""
    # The base's attributes decide which files use Git LFS. A candidate's are not checked out here.
    args = ("ls-files", "-z", "--", ":(top,attr:filter=lfs)")
    paths = TreeGit(repository, tree).run(*args).split(b"\0")[:-1]
    store = lfs.get_store_dir(repository) if paths else ""
    for path in map(os.fsdecode, paths):
        pointer = _read_pointer_bytes(tree.tree, path)
        if oid := lfs.parse_pointer_oid(pointer):
            if pointer != _read_pointer_bytes(
                repository.work_tree, path
            ):  # otherwise the user lacks it too
                _fetch_lfs_object(repository, path, pointer, lfs.get_object_path(store, oid))
            _replace_lfs_pointer(os.path.join(tree.tree, path), oid, store)


def _read_pointer_bytes(root: str | None, path: str) -> bytes:
    """Return as much of a file as an LFS pointer can hold, or b"" if it is not a regular file."""
    full_path = os.path.join(root or "", path)
    if (
        root is None or os.path.islink(full_path) or not os.path.isfile(full_path)
    ):  # a sparse checkout
        return b""
    return read_first_bytes(full_path, lfs.POINTER_BYTES_MAX)


def _fetch_lfs_object(repository: Repository, path: str, pointer: bytes, object_path: str) -> None:
    """Make Git LFS download the object that `pointer` names into its store."""
    if os.path.exists(object_path) or not shutil.which("git-lfs"):
        return
    try:
        open_common_git(repository).run("lfs", "smudge", data=pointer)
    except GitFailedError as error:
        raise WaggleError(
            "environment",
            f"cannot fetch the Git LFS content of {to_display_path(os.path.basename(path))}",
            "On a device that has it, run `git lfs push --object-id REMOTE "
            f"{lfs.parse_pointer_oid(pointer)}`, then repeat the command here.",
        ) from error


def _replace_lfs_pointer(path: str, oid: str, store: str) -> None:
    """Replace the LFS pointer at `path` with its content, if the store has that."""
    object_path = lfs.get_object_path(store, oid)
    if os.path.exists(object_path):
        with open(object_path, "rb") as file:
            is_intact = hashlib.file_digest(file, "sha256").hexdigest() == oid
        if is_intact:
            shutil.copyfile(object_path, path)


def remove_run_dir(directory: str) -> None:
    """Remove a run's directory, whose work must already have been captured.

    A thread or process that was told to stop may still write to it briefly, so this retries.
    """
    for attempts_left in reversed(range(REMOVE_ATTEMPTS)):
        try:
            _force_remove(directory)
        except OSError as error:
            if not attempts_left or error.errno not in {errno.ENOTEMPTY, errno.ENOENT}:
                raise
            time.sleep(REMOVE_PAUSE_S)
        else:
            return


def _force_remove(directory: str) -> None:
    if not os.path.lexists(directory):
        return
    if os.path.islink(directory) or not os.path.isdir(directory):  # an agent replaced it
        os.remove(directory)
        return
    try:
        shutil.rmtree(directory)
    except PermissionError:
        # An overlay's work directory and Go's module cache deny access even to their owner.
        os.chmod(directory, 0o700)
        for parent, subdirs, _ in os.walk(directory):
            for name in subdirs:
                if not os.path.islink(os.path.join(parent, name)):
                    os.chmod(os.path.join(parent, name), 0o700)
        shutil.rmtree(directory)
