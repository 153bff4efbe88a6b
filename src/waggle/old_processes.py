"""Serve a process that started before the modules moved, and is still running after an upgrade.

Such a process has loaded nearly all that it needs, but imports a few modules on first use. It has
no finder for old names, so the wheel has a file at each old path (see tools/old_paths.py), which
calls `forward_import`.

New code expects new signatures, and its own copies of classes such as `WaggleError` would not be
recognized. So only the modules that are known to be harmless are loaded, and their imports resolve
to the modules that the process already has. For anything else, the process is told to restart.

This module runs next to old code, so it imports nothing else of waggle except the table of names.
"""

from __future__ import annotations

import os
import signal
import sqlite3
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from importlib import import_module
from types import ModuleType
from typing import NoReturn

from waggle.old_names import find_new_name, is_old_process

LOADABLE_MODULES = frozenset({
    # It only passes entries to the modules that own the tables, so its own version does not matter.
    "waggle.ranking.projection",
    "waggle.sandbox.network.server",
    "waggle.secretscan.line_redaction",
    "waggle.store.quarantine",
    "waggle.utils.memory",
})  # fmt: skip
"""What an old process may load, besides unchanged folds. Remove one whose interface changes."""

_FOLD_PACKAGES = frozenset({"waggle.ranking", "waggle.state"})
_FIRST_BROKER_IMPORT = "waggle.broker.permissions"
"""The broker imports this for an agent's first call, before it opens the store."""
_RESUMABLE_COMMANDS = frozenset({"race", "up", "work"})
"""On SIGTERM, these save their agents' work and exit."""
_NEXT_STEP = "Restart it with the same command."


def forward_import(name: str) -> None:
    """Complete the import of the old module `name`, or stop the process if that is not safe."""
    if name == _FIRST_BROKER_IMPORT or not is_old_process():
        _switch_to_new_version(name)
    elif name in _FOLD_PACKAGES:
        return  # it stays an empty package, so that each of its modules is checked here
    else:
        sys.modules[name] = _load_among_old_modules(name)


def _switch_to_new_version(name: str) -> None:
    """Forget all old modules and import `name`. The process must hold no objects of theirs."""
    for loaded_name in list(sys.modules):
        if loaded_name.partition(".")[0] == "waggle":
            del sys.modules[loaded_name]
    import_module(name.rpartition(".")[0])  # Python adds the module to its package afterwards
    sys.modules[name] = import_module(find_new_name(name) or name)


def _load_among_old_modules(name: str) -> ModuleType:
    expected_versions = _get_expected_fold_versions(name)
    if name not in LOADABLE_MODULES and not expected_versions:
        stop_for_restart(name)
    _share_old_modules()
    try:
        module = _GUARD.import_with_dependencies(find_new_name(name) or name)
        versions = {fold: getattr(module, fold).version for fold in expected_versions}
    except Exception:  # noqa: BLE001 - it needs something that the old modules lack
        stop_for_restart(name)
    # The view is labeled with the old versions, and other processes rely on that label.
    if versions != expected_versions and name not in LOADABLE_MODULES:
        stop_for_restart(name)
    return module


def _get_expected_fold_versions(name: str) -> dict[str, int]:
    """Return the versions that this process expects of the folds in `name`, by variable."""
    versions = {}
    for fold in getattr(sys.modules.get("waggle.state.registry"), "FOLDS", ()):
        module, _, variable = fold._import_path.partition(":")  # noqa: SLF001 - released code
        if f"waggle.{module}" == name:
            versions[variable] = fold.version
    return versions


class _ImportGuard(threading.local):
    """A finder that refuses new code which old code imports under a name that has not changed."""

    is_loading = False

    def import_with_dependencies(self, name: str) -> ModuleType:
        self.is_loading = True
        try:
            return import_module(name)
        finally:
            self.is_loading = False

    def find_spec(self, name: str, _path: object = None, _target: object = None) -> None:
        has_forwarding_file = find_new_name(name) is not None
        if name.startswith("waggle.") and not (self.is_loading or has_forwarding_file):
            stop_for_restart(name)


_GUARD = _ImportGuard()


@cache
def _share_old_modules() -> None:
    """Make new code use the modules that this process has loaded. This happens once."""
    for name, module in list(sys.modules.items()):
        if not name.startswith("waggle.") or name.startswith("waggle.old_"):
            continue
        is_forwarding_file = getattr(module.__spec__, "_initializing", False)
        # An old package would look for its modules in the old directory.
        if not is_forwarding_file and not hasattr(module, "__path__"):
            vars(module).setdefault("__getattr__", _stand_in_for_new_function)
            sys.modules[find_new_name(name) or name] = module
    # The view skips an entry on which a fold fails. From now on, the mixed code may be the cause.
    if view := sys.modules.get("waggle.view.view"):
        vars(view)["_is_error_caused_by_entry"] = _refuse_to_skip_entry
    sys.meta_path.insert(0, _GUARD)


def _stand_in_for_new_function(name: str) -> Callable[..., NoReturn]:
    """Let new code import a function that an old module lacks. Old callers rarely reach it."""
    if not (_GUARD.is_loading and name[0].islower()):
        raise AttributeError(name)
    return lambda *_args, **_kwargs: stop_for_restart(name)


def _refuse_to_skip_entry(error: Exception) -> bool:
    """Replace the view's test for a faulty entry. An error of the storage is raised as before."""
    if not isinstance(error, sqlite3.OperationalError) or error.sqlite_errorname == "SQLITE_ERROR":
        stop_for_restart("a fold")
    return False


def check_import_of_new_code() -> None:
    """Stop this old process unless `forward_import` has started the import that is under way."""
    if not _GUARD.is_loading:
        stop_for_restart("a module")


def stop_for_restart(needed: str) -> NoReturn:
    """Raise the error that asks for a restart, because the old version of `needed` is gone."""
    message = f"waggle was upgraded while this process was running, and it cannot load {needed}"
    if _request_shutdown():
        # Callers may swallow the error, and the shutdown does not know its reason.
        sys.stderr.write(f"waggle: {message}.\n{_NEXT_STEP}\n")
    raise sys.modules["waggle.errors"].WaggleError("environment", message, _NEXT_STEP)


_shutdown_lock = threading.Lock()


def _request_shutdown() -> bool:
    """Send SIGTERM to the worker, race or daemon that this process is or serves, at most once.

    They retry after an error, and could count it against an agent. A program that only uses the
    Python API gets no signal. Return whether this call sent one.
    """
    import psutil

    main_spec = getattr(sys.modules["__main__"], "__spec__", None)
    is_broker = main_spec is not None and main_spec.name == "waggle.broker.server"
    with suppress(psutil.Error):  # the broker's parent has exited
        process = psutil.Process(os.getppid() if is_broker else os.getpid())
        if _is_resumable_command(process.cmdline()) and _shutdown_lock.acquire(blocking=False):
            process.send_signal(signal.SIGTERM)
            return True
    return False


def _is_resumable_command(argv: list[str]) -> bool:
    is_waggle = any(os.path.basename(argument) == "waggle" for argument in argv)
    return is_waggle and not _RESUMABLE_COMMANDS.isdisjoint(argv)
