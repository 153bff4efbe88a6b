"""Reuse git's listing of a remote on this machine, as long as that remote's files are unchanged.

Such a remote is polled every second, and starting git would be most of an idle worker's cost. The
result is always one that git has given. The files only show when it has to be asked again.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence

from msgspec import Struct

from waggle.base.git.locate import NeedsGitError
from waggle.base.git.ref_files import RefFiles
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import read_file
from waggle.base.utils.process import ProcessResult


class _RemoteState(Struct, frozen=True):
    """What the files say about a remote."""

    rows: set[str]
    """Its refs, as git would print them."""
    settings: object
    """All that decides whether git lists them, here and at the remote."""


_listings: dict[tuple[str, ...], tuple[_RemoteState, ProcessResult]] = {}


def list_unless_unchanged(
    git: Git, location: str, patterns: Sequence[str], run_ls_remote: Callable[[], ProcessResult]
) -> ProcessResult:
    """Return the result of `run_ls_remote`, which lists the refs with `patterns` at `location`."""
    state = _read_remote_state(git, location, patterns)
    if state is None:
        return run_ls_remote()
    key = git.git_dir, location, *patterns
    last_state, result = _listings.get(key, (None, None))
    if result is not None and last_state == state:
        return result
    result = run_ls_remote()
    # They differ if a ref is hidden, lacks its commit or has just moved. Then only git can tell.
    rows = set(result.stdout.decode(errors="replace").splitlines())
    if result.status == 0 and rows == state.rows:
        _listings[key] = state, result
    return result


def _read_remote_state(git: Git, location: str, patterns: Sequence[str]) -> _RemoteState | None:
    """Return the state of the remote `location`, or None if it cannot be read from files."""
    path = _find_address(git, location)
    if not os.path.isabs(path):
        return None
    if os.path.exists(f"{path}/.git"):
        path = f"{path}/.git"
    try:
        refs = RefFiles(path, path, git.environ).list_refs(patterns)
        remote_config = read_file(f"{path}/config")
    except NeedsGitError, OSError:  # git is then asked, and reports any real problem
        return None
    rows = {f"{oid}\t{name}" for name, (oid, _) in refs.items()}
    return _RemoteState(rows, settings=(remote_config, git.list_config(), git.environ))


def _find_address(git: Git, location: str) -> str:
    """Return the address that git itself reads the remote `location` from, or "" if in doubt."""
    names = {entry.name for entry in git.list_config()}
    if f"remote.{location}.uploadpack" in names or f"remote.{location}.vcs" in names:
        return ""
    if f"remote.{location}.url" in names and not location.startswith("-"):
        return (git.find_remote_url(location) or "").removeprefix("file://")
    if any(name.endswith(".insteadof") for name in names):
        return ""
    return location.removeprefix("file://")
