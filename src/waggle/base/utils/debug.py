"""The debug log, which `--verbose` turns on (see cli/verbose.py).

Importing `logging` would slow down every command, so other modules log through these
functions, which do nothing until a logger is set.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from logging import Logger

_logger: Logger | None = None
_last_states: dict[str, str] = {}


def set_debug_logger(logger: Logger | None) -> None:
    """Send debug messages to `logger`, or discard them if it is None."""
    global _logger  # noqa: PLW0603 - like `logging` itself, the log belongs to the process
    _logger = logger
    _last_states.clear()


def is_debug_enabled() -> bool:
    """Return whether messages are logged, so that a caller can skip building a costly one."""
    return _logger is not None


def log_debug(component: str, message: str) -> None:
    """Log `message` under the name of a `component`, such as `git` or `scheduler`."""
    if _logger is not None:
        _logger.getChild(component).debug(message)


def log_state_if_changed(component: str, subject: str, state: str) -> None:
    """Log the `state` of `subject` unless it is unchanged, so that a loop does not repeat it."""
    if _logger is not None and _last_states.get(subject) != state:
        _last_states[subject] = state
        log_debug(component, f"{subject} {state}")
