"""Errors about a whole task file. The parsers that raise them do not know its path."""

from __future__ import annotations

from waggle.base.errors import InvalidError, LimitError, NotFoundError, WaggleError


class TaskFileError(WaggleError):
    """An error whose `predicate`, such as "has no tag 'x'", says what is wrong with a file."""

    def __init__(self, code: str, predicate: str, next_step: str) -> None:
        super().__init__(code, f"the file {predicate}; nothing was changed", next_step)
        self.predicate = predicate

    def add_path(self, path: str) -> WaggleError:
        """Return this error with a message that names the file `path`."""
        message = f"{path} {self.predicate}; nothing was changed"
        return WaggleError(self.code, message, self.next_step)


# Callers can catch an error by the class of its code.
class TaskFileFormatError(TaskFileError, InvalidError):
    """The file is not a task list."""


class TaskFileLimitError(TaskFileError, LimitError):
    """The file exceeds a limit."""


class TaskFileTagError(TaskFileError, NotFoundError):
    """The file lacks the tag that was asked for."""
