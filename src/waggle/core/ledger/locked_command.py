"""Runs a command for as long as a lock is held."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from subprocess import Popen

from waggle.base.errors import WaggleError
from waggle.base.utils.keep_awake import keep_awake
from waggle.base.utils.process import terminate_process, watch_exit
from waggle.base.utils.signals import defer_interrupts
from waggle.core.ledger.locks import Lock


def run_with_lock(
    held_lock: Lock,
    lease_s: int,
    fence: int,
    argv: Sequence[str],
    cwd: str,
    environ: Mapping[str, str],
    stdin_fd: int | None = None,
) -> int:
    """Run `argv` and return its exit status. Stop it if `held_lock` cannot be renewed."""
    process = None
    renew_in_s = lease_s / 2
    try:
        with defer_interrupts():
            process = _spawn_with_fence(held_lock, fence, argv, cwd, environ, stdin_fd)
        exited = watch_exit(process)
        with keep_awake():
            while not exited.wait(renew_in_s):
                renew_in_s = held_lock.renew(lease_s)
    except BaseException:  # Ctrl-C or a lost lock: the command must not outlive the lock.
        if process is not None:
            terminate_process(process)
            # The command was cut short, so its children may still be doing the protected work.
            held_lock.leave_to_children()
        raise
    return process.returncode


def _spawn_with_fence(
    held_lock: Lock,
    fence: int,
    argv: Sequence[str],
    cwd: str,
    environ: Mapping[str, str],
    stdin_fd: int | None,
) -> Popen[bytes]:
    inherited_fds = []
    if held_lock.lock_fd is not None:
        inherited_fds.append(held_lock.lock_fd)
    env = {**environ, "WAGGLE_FENCE": str(fence)}
    try:
        return Popen(argv, cwd=cwd, env=env, stdin=stdin_fd, pass_fds=inherited_fds)
    except OSError as error:
        raise WaggleError(
            "not_run",
            "Check the command's name, and that its directory is in PATH.",
            "Check its name and PATH.",
        ) from error
