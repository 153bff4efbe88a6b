"""Keeps a worker's latest test runs, so that neither it nor its successor repeats one.

A successor does repeat a run that timed out, was killed or failed a test that it has to pass,
because the user may have repaired the machine in between.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import glob
import os
import weakref
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from hashlib import blake2b
from pathlib import Path

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle import __version__
from waggle.base.utils.files import (
    list_dir_if_present,
    prune_cache,
    read_cache_file,
    remove_if_present,
    write_cache_file,
)
from waggle.isolation.sandbox import mounts
from waggle.testrunner.ecosystems.inspection.runners import is_static_check
from waggle.testrunner.runs.runner import TestEnvironment, TestPlan, TestRun

RUN_CACHE_NOTES = "run-cache"
ENTRIES_MAX = 64
AGE_MS_MAX = 24 * 3_600_000
_ORDINARY_FAILURES = range(1, 124)
"""Other exit statuses mean a timeout, a missing program or a signal."""
_SESSION_VARIABLES = frozenset({
    "_", "OLDPWD", "PWD", "SHLVL", "INVOCATION_ID", "JOURNAL_STREAM", "SYSTEMD_EXEC_PID",
    "SSH_CLIENT", "SSH_CONNECTION", "SSH_TTY", "TMUX_PANE", "XDG_SESSION_ID",
    "GNOME_TERMINAL_SCREEN", "GPG_TTY", "ITERM_SESSION_ID", "KITTY_WINDOW_ID", "STY",
    "TERM_SESSION_ID", "TMUX", "WEZTERM_PANE", "WINDOWID", "WT_SESSION",
})  # fmt: skip
"""These differ between two starts of the same worker. Every other variable is part of the key."""


class Reuse(Struct, frozen=True):
    """Allows a worker to answer a request with a finished run of the same plan."""

    may_fail: Callable[[str], bool] = lambda _test: True
    """The failures that such a run may have. The machine may have been repaired after others."""
    repeats: str = ""
    """Which rerun of which run it is, since each rerun must be an observation of its own."""


class _CachedRun(Struct, frozen=True):
    started_ms: int
    test_runs: list[TestRun]


class RunCache:
    """Finished runs by tree, selection and environment. `notes` always identifies the tree."""

    def __init__(self, directory: str, env: TestEnvironment) -> None:
        self._directory = directory
        self._env = env
        self._locks = weakref.WeakValueDictionary[str, asyncio.Lock]()

    def compute_key(self, notes: str, env: TestEnvironment, plan: TestPlan, repeats: str) -> str:
        """Return the key of `plan` in `env`. `repeats` sets a rerun apart from every other run."""
        inputs = (
            __version__,
            replace(plan, base="", commit=""),
            repeats,
            env.prepared,
            env.sandbox.name,
            env.sandbox.policy,
            list_lasting_variables(env.environ),
            self._untracked_paths,
        )
        return f"{notes}-{blake2b(ascii(inputs).encode(), digest_size=16).hexdigest()}"

    async def reuse_or_run(
        self,
        keys: Sequence[str],
        run: Callable[[], Awaitable[list[TestRun]]],
        is_acceptable: Callable[[list[TestRun]], bool],
    ) -> list[TestRun]:
        """Return an acceptable run under one of `keys`, or store a new one under the first."""
        async with self._locks.setdefault(keys[0], asyncio.Lock()):
            for key in keys:
                stored = await asyncio.to_thread(self._load, key)
                if stored and is_acceptable(stored):
                    return stored
            started_ms = self._env.now_ms()
            test_runs = await run()
            if all(map(_is_conclusive, test_runs)):
                self._save(keys[0], _CachedRun(started_ms, test_runs))
            return test_runs

    def keep_seed(self, notes: str, seed: bytes) -> bytes:
        """Return the first `seed` that was offered for a tree, so that its mutations repeat."""
        key = f"{notes}-seed"
        seed = read_cache_file(os.path.join(self._directory, key), bytes) or seed
        self._save(key, seed)
        return seed

    def forget(self, notes: str) -> None:
        """Remove every run of a tree."""
        for name in list_dir_if_present(self._directory):
            if name.startswith(notes):
                remove_if_present(os.path.join(self._directory, name))

    def _save(self, key: str, value: _CachedRun | bytes) -> None:
        with contextlib.suppress(UnicodeEncodeError):  # JSON cannot hold every file name
            write_cache_file(os.path.join(self._directory, key), msgspec.json.encode(value))
        prune_cache(Path(self._directory).glob("*"), ENTRIES_MAX)

    def _load(self, key: str) -> list[TestRun]:
        stored = read_cache_file(os.path.join(self._directory, key), _CachedRun)
        if stored is None or not 0 <= self._env.now_ms() - stored.started_ms < AGE_MS_MAX:
            return []
        has_logs = all(os.path.exists(test_run.log) for test_run in stored.test_runs)
        installed_ms = read_last_install_time_ms(self._env, self._untracked_paths)
        if not has_logs or installed_ms >= stored.started_ms:
            return []
        return stored.test_runs

    @functools.cached_property
    def _untracked_paths(self) -> list[str]:
        return mounts.list_provisionable_paths(self._env.repository)


def list_lasting_variables(environ: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return the variables of `environ` that another shell or start of the worker has too."""
    return sorted(item for item in environ.items() if item[0] not in _SESSION_VARIABLES)


def read_last_install_time_ms(env: TestEnvironment, untracked_paths: Sequence[str]) -> float:
    """Return when the programs of `env`, or the `untracked_paths` that runs get, last changed."""
    return max(map(_read_change_time_ms, _iter_installed_paths(env, untracked_paths)), default=0)


def _iter_installed_paths(env: TestEnvironment, untracked_paths: Sequence[str]) -> Iterator[str]:
    """Yield the untracked files that runs get, and the directories that an install changes."""
    for directory in filter(os.path.isabs, os.get_exec_path(env.environ)):
        yield directory
        yield from glob.glob(f"{glob.escape(directory)}/../lib/*/*-packages")
    for path in untracked_paths:
        top = os.path.join(env.repository.work_tree or "", path)
        yield top
        for parent, subdirs, names in os.walk(top):
            subdirs[:] = set(subdirs) - mounts.EXCLUDED_CACHES
            yield from (os.path.join(parent, name) for name in (*subdirs, *names))


def _is_conclusive(test_run: TestRun) -> bool:
    """Return whether a command passed, or ran to its end with no sign of a broken machine."""
    if not test_run.ended.exit:
        return True
    if test_run.interruption or test_run.failed_connections:
        return False
    if test_run.ended.exit not in _ORDINARY_FAILURES:
        return False
    return bool(test_run.results and test_run.results.fails) or is_static_check(test_run.command)


def _read_change_time_ms(path: str) -> float:
    try:
        return os.stat(path).st_ctime * 1000
    except OSError:  # it is missing, or a dangling symlink
        return 0  # a removal shows in the time of its directory
