"""Keep what git has said about its configuration until a file that it may come from changes.

Only git parses the files, so includes, `insteadOf` and the `GIT_CONFIG_*` variables mean what they
mean to git. Each use compares the files with what they were before git read them.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import lru_cache
from typing import NamedTuple

from waggle.base.git.locate import resolve_common_dir
from waggle.base.utils.files import read_file

LIST_ARGS = ("config", "--list", "--show-scope", "--show-origin", "-z")
_CACHED_CONFIGS_MAX = 128
"""Each running agent and each test run needs one or two."""
_LOCATING_VARIABLES = ("GIT_CONFIG", "HOME", "XDG_CONFIG_HOME", "PATH")
"""The prefixes of the variables that hold settings, or decide which files do."""
_FileState = tuple[int, int, int, bytes] | None


class ConfigEntry(NamedTuple):
    """One setting. A name can occur several times, and usually the last one counts."""

    scope: str
    """Such as `system`, `global`, `local`, or `command` for variables and waggle's own settings."""
    origin: str
    name: str
    """The section and the key are in lower case."""
    value: str | None
    """None for a name without `=`, which means true."""


class ConfigSnapshot(NamedTuple):
    """The configuration at one moment."""

    entries: Sequence[ConfigEntry]
    answers: dict[tuple[str, ...], tuple[int, bytes]]
    """The status and output of commands that depend on nothing else, by their arguments."""
    sources: Sequence[str]
    """The files that matter, including those that do not exist yet."""
    states: Mapping[str, _FileState] | None
    """The files before git read them, or None if a change could go unnoticed."""


def load_config(
    git_dir: str,
    command: Sequence[str],
    environ: Mapping[str, str],
    run: Callable[[], bytes],
) -> ConfigSnapshot:
    """Return the configuration that `command` would list now. If needed, call `run` for that."""
    variables = [item for item in environ.items() if item[0].startswith(_LOCATING_VARIABLES)]
    slot = _get_cache_slot(tuple(command), frozenset(variables))
    previous = slot[0]
    sources = previous.sources if previous else _list_standard_files(git_dir, environ)
    states = {path: _read_file_state(path) for path in sources}
    if previous and previous.states == states:
        return previous
    entries = _parse_entries(run())
    named_files = _iter_named_files(git_dir, entries, environ)
    # A file that only this listing reveals has no state yet, so the next call lists once more.
    sources = list(dict.fromkeys([*_list_standard_files(git_dir, environ), *named_files]))
    can_watch = all(map(os.path.isabs, sources)) and not _depends_on_reftable(entries)
    snapshot = ConfigSnapshot(entries, {}, sources, states if can_watch else None)
    slot[0] = snapshot
    return snapshot


@lru_cache(_CACHED_CONFIGS_MAX)
def _get_cache_slot(
    _command: tuple[str, ...], _variables: frozenset[tuple[str, str]]
) -> list[ConfigSnapshot | None]:
    """Return the place for the last snapshot. Threads replace it whole, so it needs no lock."""
    return [None]


def _parse_entries(output: bytes) -> list[ConfigEntry]:
    fields = output.decode(errors="surrogateescape").split("\0")[:-1]
    entries = []
    for scope, origin, row in zip(fields[::3], fields[1::3], fields[2::3], strict=True):
        name, has_value, value = row.partition("\n")
        entries.append(ConfigEntry(scope, origin, name, value if has_value else None))
    return entries


def _read_file_state(path: str) -> _FileState:
    """Return a value that changes with a file. Timestamps alone are too coarse for that."""
    try:
        status = os.stat(path)
        if not stat.S_ISREG(status.st_mode):  # such as /dev/null
            return None
        return status.st_ino, status.st_mtime_ns, status.st_ctime_ns, read_file(path)
    except OSError:  # git cannot read it either
        return None


def _list_standard_files(git_dir: str, environ: Mapping[str, str]) -> list[str]:
    """Return the files that git looks for by itself (git-config(1), FILES)."""
    files = [f"{resolve_common_dir(git_dir)}/config", f"{git_dir}/config.worktree"]
    if "GIT_CONFIG_GLOBAL" in environ:
        files.append(environ["GIT_CONFIG_GLOBAL"])
    else:
        home = environ.get("HOME", "")
        config_home = environ.get("XDG_CONFIG_HOME") or f"{home}/.config"
        files += [f"{home}/.gitconfig", f"{config_home}/git/config"]
    if "GIT_CONFIG_SYSTEM" in environ:
        files.append(environ["GIT_CONFIG_SYSTEM"])
    else:
        # The path is compiled into git. If it is neither of these, the listing names it.
        files.append("/etc/gitconfig")
        for directory in os.get_exec_path(environ):
            if os.path.isabs(directory) and os.path.exists(f"{directory}/git"):
                files.append(os.path.normpath(f"{directory}/../etc/gitconfig"))
                files.append(_find_config_beside(f"{directory}/git"))
                break
    return [path for path in files if path]


def _find_config_beside(program: str) -> str:
    """Return the system configuration of the installation that `program` may be a link into."""
    return os.path.normpath(f"{os.path.realpath(program)}/../../etc/gitconfig")


def _iter_named_files(
    git_dir: str, entries: Sequence[ConfigEntry], environ: Mapping[str, str]
) -> Iterator[str]:
    """Yield the files that `entries` come from or include. A relative path is one not located."""
    for entry in entries:
        origin = entry.origin.removeprefix("file:")
        if origin != entry.origin:
            yield origin
        if entry.name.startswith("includeif.onbranch:"):
            yield f"{git_dir}/HEAD"
        is_include = entry.name.startswith(("include.", "includeif."))
        if not (is_include and entry.name.endswith(".path") and entry.value):
            continue
        if entry.value.startswith("~/"):
            yield environ.get("HOME", "~") + entry.value[1:]
        elif entry.value.startswith(("~", "%(")):  # another user's home, or git's own prefix
            yield entry.value
        else:
            yield os.path.join(os.path.dirname(origin), entry.value)


def _depends_on_reftable(entries: Sequence[ConfigEntry]) -> bool:
    """Return whether the settings depend on a current branch that the file HEAD does not name."""
    names = [entry.name for entry in entries]
    return "extensions.refstorage" in names and any(
        name.startswith("includeif.onbranch:") for name in names
    )
