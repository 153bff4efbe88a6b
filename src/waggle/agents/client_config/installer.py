"""Putting a client's configuration into a run.

Settings are copied at every start, because clients write to them. Anything large, and anything that
lives elsewhere, such as a hook in a dotfiles repository, is linked and stays read-only.
"""

from __future__ import annotations

import os
import stat

from waggle.isolation.clients.base import Client
from waggle.isolation.clients.files import ClientConfig
from waggle.isolation.worktree import agent_home

COPIED_BYTES_MAX = 2 * 1024 * 1024
"""A larger part of a settings directory, such as a plugin cache, is linked instead of copied."""
COPIED_FILES_MAX = 200
_WRITABLE_DIRS = frozenset({"plugins", "skills", "extensions", "cache"})
"""The directories in which clients create files when they start, besides their own."""
_WRITABLE_SUFFIXES = (".json", ".jsonc", ".toml", ".yml", ".env")


class HomeInstaller:
    """Installs files in one run's home directory."""

    def __init__(self, client: Client, user_home: str, run_home: str, visible_home: str) -> None:
        """`visible_home` is the path at which the run's programs see `run_home`."""
        self._client = client
        self._user_home = user_home
        self._run_home = run_home
        self._visible_home = visible_home
        self._copied: set[str] = set()
        self.exposed_paths: set[str] = set()
        """The host paths that the sandbox must expose read-only."""
        self.failures: dict[str, str] = {}
        """The paths that could not be installed, each with the reason."""

    def install_config(self, config: ClientConfig) -> None:
        """Install the files of `config`, replacing those of an earlier start."""
        for relative_path, source in config.home_files.items():
            try:
                self._install_entry(relative_path, source)
            except OSError as error:
                self.failures[source] = error.strerror or "it cannot be copied"
        for path in sorted(config.paths):
            self._provide_path(path)

    def _install_entry(self, relative_path: str, source: str) -> None:
        is_moved = os.path.realpath(source) != self._get_plain_path(relative_path)
        if os.path.isdir(os.path.dirname(source)):  # the client must be able to write there
            agent_home.create_parent_dirs(self._run_home, relative_path)
        if os.path.isdir(source):
            if is_moved and os.path.basename(relative_path) not in {
                *_WRITABLE_DIRS,
                self._client.name,
            }:
                self._link(relative_path, source)
            else:
                for name in sorted(os.listdir(source)):
                    self._install_part(f"{relative_path}/{name}", os.path.join(source, name))
            if is_moved:  # settings refer to it by its own path
                self._provide_path(source)
        elif not os.path.isfile(source):
            agent_home.remove_file(self._run_home, relative_path)  # the user has logged out
        elif is_moved and relative_path.endswith(".md"):  # its imports are relative to its target
            self._link(relative_path, source)
        else:
            self._copy(relative_path, source)

    def _install_part(self, relative_path: str, source: str) -> None:
        """Install an entry of a settings directory."""
        if not os.path.exists(source):  # a dangling link
            return
        is_link = os.path.islink(source) and not source.endswith(_WRITABLE_SUFFIXES)
        if is_link or not _is_small(source):
            self._link(relative_path, source)
        elif os.path.isdir(source):
            for name in sorted(os.listdir(source)):
                self._install_part(f"{relative_path}/{name}", os.path.join(source, name))
        elif os.path.isfile(source):
            self._copy(relative_path, source)

    def _copy(self, relative_path: str, source: str) -> None:
        try:
            with open(source, "rb") as file:
                data, mode = file.read(), stat.S_IMODE(os.fstat(file.fileno()).st_mode)
        except OSError as error:
            self.failures[source] = error.strerror or "it cannot be read"
            return
        data = self._client.files.rewrite_copy(relative_path, data, source, self._visible_home)
        agent_home.replace_file(self._run_home, relative_path, data, mode | 0o600)
        self._copied.add(relative_path)

    def _link(self, relative_path: str, source: str) -> None:
        real = os.path.realpath(source)
        if real != os.path.join(self._visible_home, relative_path):
            agent_home.replace_with_symlink(self._run_home, relative_path, real)
        self.exposed_paths.add(real)
        for target in _list_outside_link_targets(real):
            self._provide_path(target)

    def _provide_path(self, path: str) -> None:
        """Make `path` work in the run as it does on the host, including the links on the way."""
        real = os.path.realpath(path)
        homes = (f"{self._user_home}/", f"{os.path.realpath(self._user_home)}/")
        home = next((home for home in homes if path.startswith(home)), None)
        if home is None:
            self.exposed_paths.add(path)
            return
        relative_path = path.removeprefix(home)
        if relative_path in self._copied:
            return
        parts = relative_path.split("/")
        for count in range(1, len(parts) + 1):
            prefix = "/".join(parts[:count])
            target = os.path.realpath(home + prefix)
            if target != self._get_plain_path(prefix) and agent_home.replace_with_symlink(
                self._run_home, prefix, target
            ):
                self._provide_path(os.path.join(target, *parts[count:]))
                return
        if real != os.path.join(self._visible_home, relative_path):
            agent_home.replace_with_symlink(self._run_home, relative_path, real)
        self.exposed_paths.add(real)

    def _get_plain_path(self, relative_path: str) -> str:
        """Return where `relative_path` is on the host if it is neither relocated nor linked."""
        return os.path.join(os.path.realpath(self._user_home), relative_path)


def _is_small(path: str) -> bool:
    count, size = 0, os.lstat(path).st_size
    for directory, subdirs, names in os.walk(path):
        count += len(subdirs) + len(names)
        size += sum(os.lstat(os.path.join(directory, name)).st_size for name in names)
        if count > COPIED_FILES_MAX or size > COPIED_BYTES_MAX:
            return False
    return size <= COPIED_BYTES_MAX


def _list_outside_link_targets(root: str) -> list[str]:
    """Return the targets of the links below `root` that lead out of it, and not to a parent."""
    targets = []
    for directory, subdirs, names in os.walk(root):
        for path in (os.path.join(directory, name) for name in (*subdirs, *names)):
            if os.path.islink(path) and os.path.exists(path):
                real = os.path.realpath(path)
                if os.path.commonpath((root, real)) not in {root, real}:
                    targets.append(os.path.normpath(os.path.join(directory, os.readlink(path))))
        subdirs[:] = set(subdirs) - {"node_modules", ".git"}
    return targets
