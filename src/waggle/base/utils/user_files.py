"""Read a file that the user provides, with errors that say what to do about it."""

from __future__ import annotations

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import CONTENT_BYTES_HARD_MAX
from waggle.base.utils.parsing import InputLimitError, read_limited


def read_user_file(path: str, bytes_max: int = CONTENT_BYTES_HARD_MAX) -> bytes:
    """Return the content of `path`. Raise `not_found` or `limit`."""
    try:
        with open(path, "rb") as file:
            return read_limited(file, bytes_max)
    except InputLimitError as error:
        raise WaggleError(
            "limit", f"cannot read {path}: {error}", "Specify a smaller file."
        ) from error
    except OSError as error:
        raise WaggleError(
            "not_found",
            f"cannot read {path}: {error.strerror}",
            "Specify a readable file.",
        ) from error
