"""Runs the command of `waggle work --notify` in the background."""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable, Mapping
from typing import Literal

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle.base.secretscan.local_values import SECRET_CHARS_MIN
from waggle.base.utils.process import Job, start_daemon_thread
from waggle.base.utils.text import format_count, sanitize_line
from waggle.core.ledger.etcd_backend import PASSWORD_VARIABLE
from waggle.core.log.journal import invitation_secret
from waggle.isolation.sandbox.forge_tokens import remove_tokens

NOTIFY_TIMEOUT_S = 30.0
"""How long one run of the command may take."""
MESSAGE_CHARS_MAX = 1000
PROJECT_CHARS_MAX = 60
_SECRET_VARIABLES = (PASSWORD_VARIABLE, "WAGGLE_OPERATOR_KEY")
"""The variables that hold or locate waggle's secrets, apart from invitations and forge tokens."""
NotificationEvent = Literal[
    "question", "review", "effect", "goal", "routine", "attention", "summary", "finished"
]


class Notification(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What the command reads on its standard input."""

    event: NotificationEvent
    message: str
    """A summary on one line."""
    project: str | None = None
    """The name of the repository's directory. The notifier adds it, here and to `message`."""
    task: str | None = None
    title: str | None = None
    candidate: str | None = None
    text: str | None = None
    """The whole question, or why the candidate needs a review."""
    exit: int | None = None
    """The worker's exit status."""
    error: str | None = None
    """The code of the error that ended the worker."""
    tasks: Mapping[str, int] | None = None
    """The number of tasks in each state when the worker ended."""
    state: str | None = None
    """`met` or `stopped` for a goal, and `failed` for a routine."""
    limit: str | None = None
    """What has stopped a goal."""
    item: str | None = None
    """The id of the item that it is about. The next five fields are that item's."""
    kind: str | None = None
    cause: str | None = None
    action: str | None = None
    since_ms: int | None = None
    blocks: int | None = None
    is_reminder: bool = False
    url: str | None = None
    """The item's page, if `waggle web --public-url` has run in this clone. It has no secret."""
    items: tuple[Notification, ...] = ()
    """The notifications that a `summary` stands for."""


class Notifier:
    """Delivers notifications in order, without ever blocking or failing the worker."""

    def __init__(
        self,
        command: str,
        cwd: str,
        environ: Mapping[str, str],
        warn: Callable[[str], None],
        timeout_s: float = NOTIFY_TIMEOUT_S,
        project: str = "",
    ) -> None:
        self._project = sanitize_line(project, PROJECT_CHARS_MAX)
        self._command, self._cwd, self._warn, self._timeout_s = command, cwd, warn, timeout_s
        self._environ = _remove_secrets(environ)
        self._queue = queue.SimpleQueue[Notification | None]()
        self._lock = threading.Lock()
        self._jobs: set[Job] = set()
        self._is_abandoned = False
        self._pending = 0
        self._thread = start_daemon_thread(self._deliver_all)

    def send(self, notification: Notification) -> None:
        """Queue `notification` for one try, and return immediately."""
        with self._lock:
            self._pending += 1
        self._queue.put(notification)

    def deliver(self, notification: Notification) -> bool:
        """Run the command for `notification`, and return whether it succeeded."""
        if self._project:
            notification = _add_project(notification, self._project)
        job = Job(self._cwd, self._environ | _build_variables(notification), self._timeout_s)
        with self._lock:
            if self._is_abandoned:
                return False
            self._jobs.add(job)
        problem = self._run_command(job, notification)
        with self._lock:
            self._jobs.remove(job)
        if problem and not self._is_abandoned:  # `close` reports what it has stopped
            self._warn(
                f"A notification (event: {notification.event}) may not have been delivered, "
                f"because the --notify command {problem}"
            )
        return not problem

    def close(self, wait_s: float) -> None:
        """Wait up to `wait_s` for the queued notifications, and then stop the command."""
        self._queue.put(None)
        try:
            self._thread.join(wait_s)
        finally:  # Ctrl-C must not leave the command running
            with self._lock:
                self._is_abandoned, jobs, pending = True, list(self._jobs), self._pending
            for job in jobs:
                job.stop()
            if pending:
                lost = format_count(pending, "notification")
                self._warn(
                    f"The worker is exiting and has stopped the --notify command, with {lost} not "
                    "delivered."
                )

    def _deliver_all(self) -> None:
        while notification := self._queue.get():
            self.deliver(notification)
            with self._lock:
                self._pending -= 1

    def _run_command(self, job: Job, notification: Notification) -> str:
        """Run the command, and return what went wrong or ""."""
        try:
            with job:
                data = msgspec.json.encode(notification) + b"\n"
                result = job.run(["/bin/sh", "-c", self._command], data)
        except OSError as error:
            return f"could not start: {error.strerror}"
        if result.status is None:
            return f"was stopped after {self._timeout_s:g} s"
        last_line = sanitize_line(result.stderr.strip().rpartition("\n")[2])
        detail = f": {last_line}" if last_line else ""
        return f"exited with {result.status}{detail}" if result.status else ""


def _add_project(notification: Notification, project: str) -> Notification:
    """Return `notification` with the name of `project`, since one phone can serve several."""
    return replace(
        notification,
        project=project,
        message=sanitize_line(f"[{project}] {notification.message}", MESSAGE_CHARS_MAX),
        items=tuple(_add_project(part, project) for part in notification.items),
    )


def _remove_secrets(environ: Mapping[str, str]) -> dict[str, str]:
    """Return `environ` without waggle's secrets, under any name."""
    password = environ.get(PASSWORD_VARIABLE, "")
    return {
        name: value
        for name, value in remove_tokens(invitation_secret.remove_from(environ), environ).items()
        if name not in _SECRET_VARIABLES
        and (len(password) < SECRET_CHARS_MIN or password not in value)
    }


def _build_variables(notification: Notification) -> dict[str, str]:
    return {
        "WAGGLE_NOTIFY_EVENT": notification.event,
        "WAGGLE_NOTIFY_MESSAGE": sanitize_line(notification.message, MESSAGE_CHARS_MAX),
        "WAGGLE_NOTIFY_TASK": notification.task or "",
        "WAGGLE_NOTIFY_URL": notification.url or "",
    }
