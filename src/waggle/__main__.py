"""Entry point of the `waggle` command."""

from __future__ import annotations

import gc
import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

SANDBOX_BROKER_PATH = "/run/waggle/door"
"""The broker's socket in a sandbox that has its own file system."""
BROKER_POINTER_PATH = ".git/waggle-door"
"""The file that names the socket for any other run."""


def _find_broker_socket() -> str | None:
    """Return the socket of this run's broker, for a client that drops the environment."""
    if os.path.exists(SANDBOX_BROKER_PATH):
        return SANDBOX_BROKER_PATH
    try:
        with open(BROKER_POINTER_PATH, "rb") as pointer:
            path = os.fsdecode(pointer.read())
    except OSError:  # this is not the directory of a run
        return None
    return path if os.path.exists(path) else None


GC_THRESHOLD_OBJECTS = 50_000
"""High enough that importing modules, whose objects stay alive, rarely triggers a collection."""


def main() -> None:
    _reexec_if_needed()
    embedded = "threading" in sys.modules  # loaded by a caller that keeps running afterwards
    # An embedding caller may have passed an invitation to an earlier call.
    if embedded or "WAGGLE_INVITE" in os.environ or "WAGGLE_INVITE_FILE" in os.environ:
        from waggle.core.log.journal import invitation_secret

        invitation_secret.withhold_at_startup()
    gc.set_threshold(GC_THRESHOLD_OBJECTS)
    # On Windows, the CLI prints help and refuses to run commands.
    status = (_run_locally if sys.platform == "win32" else _dispatch)(sys.argv[1:])
    from waggle.interfaces import system

    status = system.finalize_exit_status(status)
    threading = sys.modules.get("threading")
    has_finalizers = "asyncio" in sys.modules  # commands that run programs leave files to remove
    if embedded:
        sys.exit(status)
    if has_finalizers or (threading is not None and threading.active_count() > 1):
        # Exit handlers still run, but the teardown does not collect hundreds of modules.
        gc.freeze()
        sys.exit(status)
    # No other thread is running and every acknowledged write is on disk, so skip the interpreter's
    # teardown, which only costs time.
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(status)


def _reexec_if_needed() -> None:
    """Re-execute Python if the file system encoding is not UTF-8 or a standard stream is closed.

    Git paths and log entries are UTF-8 regardless of the locale. A closed stream's descriptor would
    be reused by the next file opened, which would then receive that stream's output.
    """
    utf8_flags = ["-X", "utf8"]
    if sys.orig_argv[1:3] == utf8_flags:
        return  # already re-executed; never loop
    has_closed_stream = None in (sys.stdin, sys.stdout, sys.stderr)
    if has_closed_stream:
        devnull_fd = os.open(os.devnull, os.O_RDWR)
        for fd, file in enumerate((sys.stdin, sys.stdout, sys.stderr)):
            if file is None:
                os.dup2(devnull_fd, fd)
                # dup2 does not change the inheritable flag if both descriptors are equal
                os.set_inheritable(fd, True)  # noqa: FBT003 - positional-only argument
    if has_closed_stream or sys.getfilesystemencoding() != "utf-8":
        os.execv(sys.executable, [sys.executable, *utf8_flags, *sys.orig_argv[1:]])  # noqa: S606


def _dispatch(arguments: Sequence[str]) -> int:
    """Run a command through the broker if there is one, and otherwise in this process."""
    if "-C" in arguments or "WAGGLE_REPO" in os.environ:
        from waggle.interfaces.cli import chdir

        chdir_result = chdir.apply_directory_options(
            arguments, in_agent_run=_find_broker_socket() is not None
        )
        if isinstance(chdir_result, int):
            return chdir_result
        arguments = chdir_result
    is_verbose = os.environ.get("WAGGLE_VERBOSE", "") not in {"", "0"}
    while arguments[:1] == ["--verbose"]:  # after the command, it is parsed like any other option
        is_verbose, arguments = True, arguments[1:]
    if is_verbose:
        from waggle.interfaces.cli.verbose import enable_debug_log

        enable_debug_log()
    # The commands of an agent in a race run outside its sandbox; see broker/server.py.
    broker_path = os.environ.get("WAGGLE_DOOR") or _find_broker_socket()
    if broker_path is not None:
        from waggle.interfaces.broker import client

        status = client.forward_to_broker(broker_path, arguments)
        if status is not None:
            return status
    return _run_locally(arguments)


def _run_locally(arguments: Sequence[str]) -> int:
    import waggle.interfaces.cli.main

    return waggle.interfaces.cli.main.main(arguments)


if __name__ == "__main__":
    main()
