"""Decide which setup a commit needs, and compute the key of its environment."""

from __future__ import annotations

import functools
import hashlib
import os
import posixpath
import re
import shlex
import shutil
from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.shared_types import POLICY_FILE
from waggle.base.utils.files import read_file
from waggle.base.utils.text import format_test_names
from waggle.testrunner.changes.commit_files import CommitFiles, read_blobs
from waggle.testrunner.changes.path_classifier import is_test_path
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.packages.formats import (
    FILE_BYTES_MAX,
    Dependencies,
    find_format,
    read_dependencies,
)
from waggle.testrunner.ecosystems.packages.installers import LockedInstall, find_locked_installs
from waggle.testrunner.ecosystems.packages.versions import is_in_range, list_changed_ranges
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.readers.shell import SCRIPT_CHARS_MAX
from waggle.testrunner.runs.ignored_code import IgnoredCode, find_ignored_code
from waggle.testrunner.setup.setup_inputs import SetupInputs, find_setup_inputs

USER_ENVIRONMENT_KEY = "0"
PLANS_CACHED_MAX = 1024
NAMES_MAX = 3
_DIRECTORY = "/"
"""The kind of a directory that a setup has listed."""
SAMPLE_PROJECT = re.compile(
    r"(?:^|/)_*(?:tests?|testdata|fixtures?|examples?|templates?|vendor|node_modules)_*/"
)
"""Manifests in such directories are usually data, and often cannot be installed."""
_NO_SCHEMA_SUFFIXES = (".md", ".rst", ".py", ".js", ".jsx", ".ts", ".tsx", ".vue", ".css")
"""An install is taken to generate nothing from such files, unless the project's scripts do."""


class SetupPlan(Struct, frozen=True, kw_only=True):
    """The setup of one commit."""

    key: str
    command: str | None = None
    """None if the commit uses the user's own environment."""
    withheld: tuple[str, ...] = ()
    """The user's directories that the setup must not start from, since they may be stale."""
    uninstalled: tuple[str, ...] = ()
    """Files whose dependencies differ from the user's checkout, and that nothing installs."""
    missing_installer: str = ""
    """The program that would install one of them if it were on PATH."""
    base_key: str = ""
    """The key without the files that its install scripts may read, or "" if it has no others."""


class SetupPlanner:
    """Plans the setup of a repository's commits, with the given command or without one."""

    def __init__(
        self, repository: Repository, command: str | None, environ: Mapping[str, str]
    ) -> None:
        self._repository = repository
        self._command = command
        self._environ = environ
        self._always_install = False
        self._dependencies: dict[tuple[str, str], Dependencies] = {}
        self.plan_setup = functools.lru_cache(PLANS_CACHED_MAX)(self._plan_setup)
        """Return the setup of a commit, given by its id."""
        self.plan_clean_setup = functools.lru_cache(PLANS_CACHED_MAX)(self._plan_clean_setup)
        """Return the setup that replaces the user's ignored code, or None if nothing does.

        It takes a commit, and the result of `select_schemas` for an earlier run with that
        `base_key`. Without the latter, every file that may be a schema is part of the key.
        """

    def force_locked_installs(self) -> None:
        """Plan a locked install for all dependencies, since the user has not installed them."""
        self._always_install = True
        self.plan_setup.cache_clear()

    def is_already_installed(self, commit: str, path: str, commands: Sequence[str]) -> bool:
        """Return whether `commit` changes only bounds in `path` that the user's packages meet."""
        root = self._repository.work_tree
        wanted = self._read_commit_dependencies(CommitFiles(self._repository, commit))
        ranges = list_changed_ranges(
            self._checkout_dependencies.get(path, Dependencies()), wanted.get(path, Dependencies())
        )
        if root is None or not ranges or self.plan_setup(commit).command is not None:
            return False
        project = Project(root, self._environ)
        for package, bounds in ranges:
            versions = [
                version
                for ecosystem in ECOSYSTEMS
                for version in ecosystem.list_installed_versions(project, commands, path, package)
                or ()
            ]
            if not versions or not all(is_in_range(version, bounds) for version in versions):
                return False
        return True

    def _plan_setup(self, commit: str) -> SetupPlan:
        files = CommitFiles(self._repository, commit)
        if self._command is None:
            return self._plan_locked_install(files, installs_all=self._always_install)
        inputs = self._find_inputs(self._command, files)
        # Installers add to a directory and rarely remove from it.
        is_stale = bool(inputs.created) and self._does_commit_remove_package(files, inputs)
        return _make_plan(self._command, files, inputs, inputs.created if is_stale else ())

    def select_schemas(self, commit: str, command: str, read: Iterable[str]) -> tuple[str, ...]:
        """Return one file of each kind that `command` has `read` in `commit` without naming it."""
        inputs = self._find_inputs(command, CommitFiles(self._repository, commit))
        unnamed = sorted({*read} - inputs.paths, reverse=True)
        ignored = self._ignored_code
        schemas = (p for p in unnamed if _get_kind(p) == _DIRECTORY or _may_be_schema(p, ignored))
        return tuple(sorted({_get_kind(path): path for path in schemas}.values()))

    def explain_repeats(self, commit: str, schemas: Sequence[str] | None) -> str:
        """Return why the queue repeats the setup for changes to other files than dependencies.

        `schemas` is the result of `select_schemas`, or None if the reads were not observed. Return
        "" if nothing shows that it does.
        """
        plan = self.plan_clean_setup(commit) or self.plan_setup(commit)
        if plan.command is None:
            return ""
        inputs = self._find_inputs(plan.command, CommitFiles(self._repository, commit))
        if inputs.whole_tree:
            step = inputs.unknown_step or plan.command
            return (
                "The setup runs again for every change, because it runs "
                f"`{step}`, which may build something from any file of the project."
            )
        if not plan.base_key:
            return ""
        if read_files := [path for path in schemas or () if _get_kind(path) != _DIRECTORY]:
            return (
                f"The setup reads {format_test_names(read_files, NAMES_MAX)}. In case it generates "
                "code from that, it runs again for every change to a file with the same ending."
            )
        if schemas is None and self._ignored_code.own:
            return (
                "The setup runs again for every change to the source, because it may generate "
                f"{self._ignored_code.own[0]}, which git ignores. waggle could not observe "
                "which files the setup reads."
            )
        return ""

    def _plan_clean_setup(
        self, commit: str, read_schemas: tuple[str, ...] | None = None
    ) -> SetupPlan | None:
        ignored = self._ignored_code
        if not (ignored.own or ignored.environments):
            return None
        files = CommitFiles(self._repository, commit)
        if command := self._command:
            inputs = self._find_inputs(command, files)
            # The setup needs the other environments, for example to run a generator.
            installed = tuple(
                path
                for path in ignored.environments
                if path in inputs.created or posixpath.basename(path) in inputs.environment_names
            )
        else:
            locked = self._plan_locked_install(files, installs_all=True)
            if locked.command is None or not locked.withheld:  # a download generates nothing
                return None
            command, installed = locked.command, locked.withheld
            inputs = self._find_inputs(command, files)
        if not (ignored.own or installed):
            return None
        plan = _make_plan(command, files, inputs, {*ignored.own, *installed})
        if not (inputs.only_downloads or inputs.whole_tree):
            # The install script of a dependency can read a schema that no command names.
            schemas = {path for path in files.entries if _may_be_schema(path, ignored)}
            plan = _add_schemas(plan, files, schemas, read_schemas)
        usual = self.plan_setup(commit)
        return replace(
            plan, uninstalled=usual.uninstalled, missing_installer=usual.missing_installer
        )

    @functools.cached_property
    def _ignored_code(self) -> IgnoredCode:
        return find_ignored_code(self._repository)

    def _find_inputs(self, command: str, files: CommitFiles) -> SetupInputs:
        root = self._repository.work_tree
        command = command.replace(root, ".") if root else command
        return find_setup_inputs(command, files, _read_external_scripts(command, root))

    def _plan_locked_install(self, files: CommitFiles, *, installs_all: bool) -> SetupPlan:
        commands, withheld, uninstalled = set(), set(), []
        missing_installer = ""
        changed = self._find_changed_dependency_files(files)
        listed = self._read_commit_dependencies(files).items() if installs_all else ()
        # Even without dependencies, a locked install runs the project's install scripts.
        needed = [path for path, packages in listed if packages.names or _is_lock_file(path)]
        for path in dict.fromkeys([*changed, *needed]):
            choices = list(self._iter_installs(path, files))
            usable = [choice for choice in choices if self._is_on_path(choice[1].program)]
            if not usable:
                if path in changed:
                    uninstalled.append(path)
                    missing_installer = choices[0][1].program if choices else missing_installer
                continue
            directory, install = usable[0]
            command, marker = install.command, posixpath.join(directory, install.marker)
            if install.variant and re.search(f"(?m){install.variant[0]}", files.read_text(marker)):
                command = install.variant[1]
            quoted_dir = shlex.quote(f"./{directory}")
            commands.add(f"(cd {quoted_dir} && {command})" if directory else command)
            withheld.update(_list_install_output_dirs(directory, install, files))
        plan = SetupPlan(key=USER_ENVIRONMENT_KEY)
        if command := " && ".join(sorted(commands)):
            plan = _make_plan(command, files, find_setup_inputs(command, files), withheld)
        return replace(plan, uninstalled=tuple(uninstalled), missing_installer=missing_installer)

    def _iter_installs(self, path: str, files: CommitFiles) -> Iterator[tuple[str, LockedInstall]]:
        """Yield the locked installs that cover a dependency file, unless it is only data."""
        root = self._repository.work_tree or os.devnull
        for directory, install in find_locked_installs(path, files.entries.__contains__):
            is_in_use = install.output and os.path.isdir(
                os.path.join(root, directory, install.output)
            )
            if SAMPLE_PROJECT.search(f"{directory}/") and not is_in_use:
                return
            yield directory, install

    def _is_on_path(self, program: str) -> bool:
        return shutil.which(program, path=self._environ.get("PATH", os.defpath)) is not None

    def _find_changed_dependency_files(self, files: CommitFiles) -> list[str]:
        """Return the files whose dependencies differ from the user's checkout, manifests first."""
        in_commit, in_checkout = self._read_commit_dependencies(files), self._checkout_dependencies
        changed = [
            path
            for path in sorted(in_commit.keys() | in_checkout.keys())
            if in_commit.get(path, Dependencies()) != in_checkout.get(path, Dependencies())
        ]
        return sorted(changed, key=_is_lock_file)

    def _does_commit_remove_package(self, files: CommitFiles, inputs: SetupInputs) -> bool:
        """Return whether the commit drops a package that the user's checkout still lists."""
        in_commit, in_checkout = self._read_commit_dependencies(files), self._checkout_dependencies
        remaining = {name for dependencies in in_commit.values() for name in dependencies.names}
        if any(dependencies.names - remaining for dependencies in in_checkout.values()):
            return True
        # A list in a format of the project's own has one package a line.
        for path in sorted(inputs.paths - in_commit.keys()):
            if posixpath.splitext(path)[1] in {"", ".txt", ".list", ".lst"}:
                old_lines = set((self._read_checkout_file(path) or b"").splitlines())
                if old_lines - set((files.read_bytes(path) or b"").splitlines()):
                    return True
        return False

    def _read_commit_dependencies(self, files: CommitFiles) -> dict[str, Dependencies]:
        blobs = {
            path: entry.blob
            for path, entry in files.entries.items()
            if entry.mode.startswith("100") and find_format(path)
        }
        unread = [item for item in blobs.items() if item not in self._dependencies]
        contents = read_blobs(self._repository, [blob for _, blob in unread])
        for path, blob in unread:
            too_large = Dependencies(frozenset({("", blob)}))
            content = contents.get(blob)
            parsed = too_large if content is None else read_dependencies(path, content)
            self._dependencies[path, blob] = parsed
        return {path: self._dependencies[path, blob] for path, blob in blobs.items()}

    @functools.cached_property
    def _checkout_dependencies(self) -> dict[str, Dependencies]:
        """The dependencies of the user's checkout, uncommitted edits included. Read once."""
        head = Git(self._repository.git_dir).find_commit("HEAD")
        dependencies = (
            self._read_commit_dependencies(CommitFiles(self._repository, head)) if head else {}
        )
        for path in dependencies:
            content = self._read_checkout_file(path)
            if content is not None:  # a sparse checkout or a bare repository has no such file
                dependencies[path] = read_dependencies(path, content)
        return dependencies

    def _read_checkout_file(self, path: str) -> bytes | None:
        full_path = os.path.join(self._repository.work_tree or os.devnull, path)
        try:
            if not os.path.isfile(full_path) or os.path.getsize(full_path) > FILE_BYTES_MAX:
                return None
            return read_file(full_path)
        except OSError:  # unreadable, so use the committed version
            return None


def _may_be_schema(path: str, ignored: IgnoredCode) -> bool:
    """Return whether an install may generate code from `path`, in a checkout with `ignored`."""
    if path == POLICY_FILE:
        return False
    if not path.endswith(_NO_SCHEMA_SUFFIXES):
        return True
    # Leaving out the tests lets a candidate share its setup with its mixed trees.
    return bool(ignored.own) and not is_test_path(path)


def _get_kind(path: str) -> str:
    if path.endswith("/"):
        return _DIRECTORY
    return posixpath.splitext(path)[1] or posixpath.basename(path)


def _add_schemas(
    plan: SetupPlan, files: CommitFiles, schemas: set[str], read: Iterable[str] | None
) -> SetupPlan:
    """Return `plan` with those `schemas` in its key that are of a kind that a run has `read`.

    A whole kind counts, because a generator would find a new file next to those that it has read.
    If the run has searched a directory, so does the first file of a new kind.
    """
    kinds = set(map(_get_kind, schemas))
    read_kinds = kinds if read is None else set(map(_get_kind, read))
    relevant = [path for path in schemas if _get_kind(path) in read_kinds]
    searched = sorted(kinds) if _DIRECTORY in read_kinds else []
    key = _hash_inputs(plan.key, searched, _list_versions(files, relevant))
    return replace(plan, key=key, base_key=_hash_inputs(plan.key))


def _is_lock_file(path: str) -> bool:
    return getattr(find_format(path), "is_lock", False)


def _list_install_output_dirs(
    directory: str, install: LockedInstall, files: CommitFiles
) -> list[str]:
    """Return the directories that an install fills, also in the members of a workspace."""
    if not install.output:
        return []
    members = {
        posixpath.dirname(path)
        for path in files.entries
        if posixpath.basename(path) in install.covers
        and next(find_locked_installs(path, files.entries.__contains__), (None,))[0] == directory
    }
    # Without a workspace, a manifest further down belongs to a project with packages of its own.
    lock = files.read_text(posixpath.join(directory, install.marker))
    root = files.read_text(posixpath.join(directory, install.covers[0]))
    return [
        posixpath.join(member, install.output)
        for member in {directory, *members}
        if member == directory
        or '"workspaces"' in root
        or f"  {posixpath.relpath(member, directory or '.')}:\n" in lock
    ]


def _read_external_scripts(command: str, root: str | None) -> dict[str, str]:
    """Return the shell scripts that the user's own `command` names by their absolute paths."""
    scripts = {}
    for path in re.findall(r"(?<![\w.$})/-])/[\w.@+/-]+\.(?:ba)?sh\b", command):
        is_readable = os.path.isfile(path) and os.access(path, os.R_OK)
        if is_readable and os.path.getsize(path) <= SCRIPT_CHARS_MAX:
            with open(path, encoding="utf-8", errors="replace") as file:
                text = file.read()
            scripts[path] = text.replace(root, ".") if root else text
    return scripts


def _make_plan(
    command: str, files: CommitFiles, inputs: SetupInputs, withheld: Iterable[str]
) -> SetupPlan:
    hidden = tuple(sorted(withheld))
    # The settings that affect a setup are compared by value, so an edit of the others costs none.
    tree_paths = files.entries.keys() - {POLICY_FILE} if inputs.whole_tree else set()
    content = _list_versions(files, tree_paths | inputs.paths)
    key = _hash_inputs(command, hidden, content, inputs.external_scripts)
    return SetupPlan(key=key, command=command, withheld=hidden)


def _list_versions(files: CommitFiles, paths: Iterable[str]) -> list[tuple[str, str, str]]:
    return [(path, files.entries[path].mode, files.entries[path].blob) for path in sorted(paths)]


def _hash_inputs(*inputs: object) -> str:
    return hashlib.sha256(ascii(inputs).encode()).hexdigest()[:20]
