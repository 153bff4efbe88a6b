"""The last line of a stamped file, which names the version that a writer has read.

"Replaced your line" and "never saw your line" give the same text, so the file has to carry its
base, as an HTTP response carries its entity tag. The stamp exists only on disk.
"""

from __future__ import annotations

import json
import re
from hashlib import sha256

from waggle.core.files.textmerge.front_matter import find_front_matter_end
from waggle.core.files.textmerge.lines import is_fence
from waggle.core.files.textmerge.merge import Text

_PREFIX = "<!-- waggle "
_STAMP = re.compile(rf"[ \t]*{_PREFIX}([0-9a-f]{{6,64}}) -->[ \t]*(?:\r?\n)?")
"""Matches at the start of a line, even if a writer has miscopied it or dropped its line break."""
_LINE = re.compile(r"[^\n]*\n|[^\n]+")


def compute_stamp(text: str) -> str:
    """Return the stamp that names `text`. Equal texts have equal stamps on all devices."""
    return sha256(text.encode()).hexdigest()[:12]


def format_stamp(stamp: str) -> str:
    """Return the line that carries `stamp`, without its line break."""
    return f"{_PREFIX}{stamp} -->"


def can_hold_stamp(text: Text) -> bool:
    """Return whether a line after the `text` of a .md file would be a Markdown comment."""
    text = (text or "").removeprefix("\ufeff")
    if text.startswith(("#!", "<?xml")) or _is_json(text):
        return False
    lines = text.splitlines()
    if lines and lines[0].strip() == "---" and find_front_matter_end(lines) < 0:
        return False
    is_in_code_block = sum(map(is_fence, lines)) % 2 == 1
    return not is_in_code_block


def _is_json(text: str) -> bool:
    """Return whether `text` begins with a line, or is a document, that is a JSON container."""
    text = text.lstrip()
    if not text.startswith(("{", "[")):
        return False
    try:
        _, end = json.JSONDecoder().raw_decode(text)
    except ValueError, RecursionError:  # It is not JSON.
        return False
    rest_of_line = text[end:].partition("\n")[0]  # `[1] A footnote` and `[ ] A task` are Markdown
    return not rest_of_line.strip()


def add_stamp(text: Text) -> Text:
    """Return `text` with the stamp that names it as its last line."""
    text = remove_stamps(text)
    if text is None:
        return None
    if text and not text.endswith("\n"):
        text += "\r\n" if "\r\n" in text else "\n"
    newline = "\r\n" if text.endswith("\r\n") else "\n"
    return f"{text}{format_stamp(compute_stamp(text))}{newline}"


def remove_stamps(text: Text) -> Text:
    """Return `text` without its stamps."""
    return split_off_stamp(text)[0]


def split_off_stamp(text: Text) -> tuple[Text, str]:
    """Return `text` without stamps, and its stamp, which is "" if it has none or several.

    A stamp need not be last, because writers append below it. One in a block of code is a quote.
    """
    if text is None or _PREFIX not in text:
        return text, ""
    lines: list[str] = _LINE.findall(text)
    quoted = _find_fenced_lines(lines)
    stamps = set()
    for index, line in enumerate(lines):
        if index not in quoted and (match := _STAMP.match(line)):
            stamps.add(match[1])
            lines[index] = line[match.end() :]
    stamp = stamps.pop() if len(stamps) == 1 else ""
    return "".join(lines), stamp


def _find_fenced_lines(lines: list[str]) -> set[int]:
    """Return the indexes of the lines in blocks of code that are closed."""
    fences = [index for index, line in enumerate(lines) if is_fence(line)]
    fenced: set[int] = set()
    for start, end in zip(fences[::2], fences[1::2], strict=False):
        fenced.update(range(start, end))
    return fenced
