"""The context of a call of the Python API, whose events go to the logger `waggle`."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from typing import TYPE_CHECKING

from waggle.base.errors import NoRepositoryError, WaggleError
from waggle.base.git.locate import find_repository
from waggle.base.git.table_dirs import is_table_name
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal import invitation_secret
from waggle.interfaces import system
from waggle.interfaces.cli.chdir import get_repo_dir_from_env
from waggle.interfaces.commands.context import Context

if TYPE_CHECKING:
    from waggle.core.events import Event
    from waggle.core.sync.space_session import DaemonEvent

_LOG = logging.getLogger("waggle")
_LOG_LEVELS = {
    "warning": logging.WARNING,
    "trouble": logging.WARNING,
    "notice": logging.WARNING,
    "doing": logging.DEBUG,
    "checkpoint": logging.DEBUG,
}


def _log_event(event: Event) -> None:
    """Send `event` to the `waggle` logger if its level is enabled."""
    level = _LOG_LEVELS.get(event.event, logging.INFO)
    if _LOG.isEnabledFor(level):
        parts = filter(None, (event.agent, event.event, event.status, event.message))
        _LOG.log(level, "%s", ": ".join(parts), extra={"event": event})


def log_notice(text: str) -> None:
    _LOG.warning("%s", text)


def log_daemon_warning(event: DaemonEvent) -> None:
    if event.kind == "warning":
        _LOG.warning("%s", event.text)


def create_context(
    path: str | os.PathLike[str],
    space: str | None,
    by: str | Agent | None = None,
    key: str | None = None,
    listen: Callable[[Event], None] = lambda _event: None,
) -> Context:
    """Create the context for an API call. The path is resolved now, in case of a later chdir."""

    def log_and_forward_event(event: Event) -> None:
        _log_event(event)
        listen(event)

    directory, env_dir = os.fspath(path), get_repo_dir_from_env()
    if not os.path.isabs(directory):
        directory = os.path.join(
            os.path.abspath(env_dir) if env_dir else system.get_cwd(), directory
        )
    identity = by.fields() if isinstance(by, Agent) else {"name": by}
    # Git hooks set GIT_DIR, which would override the path that the caller passed.
    ignored_variables = {"GIT_DIR", "GIT_WORK_TREE"}
    environ = invitation_secret.remove_from(os.environ)
    return Context(
        cwd=directory,
        environ={name: text for name, text in environ.items() if name not in ignored_variables},
        runtime=system.create_runtime(),
        space=space,
        key=key,
        acting=identity["name"],
        model=identity.get("model"),
        vendor=identity.get("vendor"),
        session=identity.get("session"),
        on_event=log_and_forward_event,
    )


def is_outside_repository(context: Context) -> bool:
    """Return whether the caller is in a directory that belongs to no repository."""
    try:
        find_repository(context.cwd, context.environ)
    except NoRepositoryError:
        return os.path.isdir(context.cwd) and not is_table_name(context.space_name)
    return False


def create_store_as_operator(context: Context) -> None:
    """Create the store and, as `waggle init` does, make the caller its operator."""
    from waggle.core.log.store_creation import initialize_store
    from waggle.interfaces.commands.device.store_setup import ensure_operators  # these load libgit2

    try:
        operators = ensure_operators(context)
    except (WaggleError, OSError) as error:  # a service may have no writable home directory
        _LOG.warning(
            "waggle could not create the operator key that signs your approvals, so this space "
            "has no operator to approve anything. To use a key, name its file in "
            "WAGGLE_OPERATOR_KEY and run `waggle init`. The error was: %s",
            error,
        )
        operators = ()
    initialize_store(context.cwd_repository, context.runtime, operators)
