"""Run the checks of this machine and its store.

A check's name is the code of its findings. If it yields none, its docstring is reported as `ok`, so
the user can see that it ran.
"""

from __future__ import annotations

import shutil
import sqlite3
from collections.abc import Callable, Mapping
from contextlib import closing

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import GitFailedError
from waggle.base.utils import local_files
from waggle.core.log.space import Runtime
from waggle.interfaces.diagnostics import leftovers, logs, machine, store
from waggle.interfaces.diagnostics.findings import (
    DeviceState,
    Diagnoses,
    Diagnosis,
    make_error,
    make_ok,
)


def run_checks(
    repository: Repository, environ: Mapping[str, str], runtime: Runtime
) -> list[Diagnosis]:
    """Run all applicable checks and return their findings. Problems are never raised."""
    with closing(DeviceState(repository, environ, runtime)) as device:
        return [
            finding for check in _select_checks(device) for finding in _run_check(device, check)
        ]


_DeviceCheck = Callable[[DeviceState], Diagnoses]


def _select_checks(device: DeviceState) -> tuple[_DeviceCheck, ...]:
    """Return the checks that apply. Most need git and a store."""
    always: tuple[_DeviceCheck, ...] = (
        machine.check_git,
        machine.check_ssh_keygen,
        machine.check_medium,
        machine.check_disk,
        store.check_store,
    )
    if not local_files.JOURNAL.exists(device.store_dir):
        return always
    local: tuple[_DeviceCheck, ...] = (
        store.check_config,
        store.check_journal,
        machine.check_shared_files,
    )
    if shutil.which("git", path=device.environ.get("PATH")) is None:
        return always + local
    return (
        *always,
        store.check_format,
        machine.check_filters,
        *local,
        store.check_key,
        logs.check_clock,
        logs.check_log_size,
        logs.check_unsealed,
        logs.check_ref,
        logs.check_mirror,
        logs.check_objects,
        leftovers.check_lock,
        leftovers.check_temporary,
        store.check_held,
        store.check_view,
        leftovers.check_worktree,
    )


def _run_check(device: DeviceState, check: _DeviceCheck) -> list[Diagnosis]:
    code, ok_message = check.__name__.removeprefix("check_").replace("_", "-"), check.__doc__ or ""
    try:
        findings = list(check(device))
    except GitFailedError as caught:  # its own next step is to run this command
        hint = "Fix what git reports; `git fsck` checks the repository."
        return [make_error(code, caught.message, hint)]
    except WaggleError as caught:
        return [make_error(code, caught.message, caught.next_step)]
    except sqlite3.Error as caught:
        hint = "Do not change the file: it may contain entries that are not in git yet."
        return [
            make_error(
                code, f"waggle's local database (the journal) cannot be read: {caught}", hint
            )
        ]
    except OSError as caught:
        hint = "Make it readable for this user, then run `waggle doctor` again."
        return [make_error(code, f"{caught.filename}: {caught.strerror}", hint)]
    return findings or [make_ok(code, f"{ok_message[:1].lower()}{ok_message[1:-1]}")]
