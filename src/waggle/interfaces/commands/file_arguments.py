"""Reads an `@FILE` argument, and tells a name with spaces from a text such as `@ann fix it`."""

from __future__ import annotations

import os
import re
from collections.abc import Callable

from waggle.base.errors import WaggleError

_DOCUMENT_SUFFIXES = frozenset({".md", ".markdown", ".txt", ".text", ".rst", ".prompt"})
_SUFFIX = re.compile(r"\.[A-Za-z]\w{0,7}\Z")
_AS_TEXT_HINT = "To pass the text itself, put a space before the @."


def read_file_argument(
    text: str,
    *,
    read_file: Callable[[str], bytes],
    exists: Callable[[str], bool],
    warn: Callable[[str], object],
) -> str:
    """Return the content of the file that `text` names after its `@`, or `text` if it names none.

    Raise `not_found`, `limit` or `invalid` if it names a file that cannot be read.
    """
    path = text.removeprefix("@")
    if path.startswith("~/"):  # A shell expands it only at the start of a word.
        path = os.path.expanduser(path)
    has_spaces = any(map(str.isspace, path))
    if has_spaces and not exists(path):
        if "\n" in path or not _SUFFIX.search(path):
            return text
        if not _is_meant_as_path(path, exists):
            warn(
                f"There is no file {path!r}, so waggle uses the argument itself as the text. If "
                "you meant a file, correct its name and run the command again."
            )
            return text
    try:
        return read_file(path).decode()
    except UnicodeDecodeError as error:
        raise WaggleError(
            "invalid", f"{path} is not UTF-8 text", "Nothing was started. Specify a text file."
        ) from error
    except WaggleError as error:
        if error.code != "not_found":
            raise
        next_step = f"Nothing was done. {error.next_step} {_AS_TEXT_HINT}"
        raise WaggleError(error.code, error.message, next_step) from error


def _is_meant_as_path(path: str, exists: Callable[[str], bool]) -> bool:
    """Return whether `path`, which has spaces and does not exist, can hardly be a sentence."""
    directory = os.path.dirname(path)
    if " " in directory and exists(directory):
        return True
    words = path.split()
    # A prompt can mention files, as `@src/app.py needs a section in README.md` does.
    if _SUFFIX.search(words[0]) or exists(words[0]) or exists(words[-1]):
        return False
    if os.path.splitext(path)[1].lower() not in _DOCUMENT_SUFFIXES:
        return False
    if directory and exists(directory):
        return True
    # Between its first and last words, a sentence has others in lower case.
    return not any(word.islower() for word in words[1:-1])
