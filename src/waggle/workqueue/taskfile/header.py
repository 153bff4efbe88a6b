"""The header line of a rendered Markdown file, which holds its kind and a digest of the rest.

The digest shows whether the file was edited. An unedited file can be replaced safely, and a file
without the header is never touched.
"""

from __future__ import annotations

import re
from hashlib import blake2b

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.utils.files import open_atomic_write, read_first_bytes
from waggle.base.utils.text import GENERATED_MARKER
from waggle.workqueue.taskfile.encoding import decode_task_file
from waggle.workqueue.taskfile.limits import FILE_BYTES_MAX

DIGEST_CHARS = 16
MARK = GENERATED_MARKER
BOM = "\ufeff"
"""The byte order mark, which some Windows programs put at the start of a file."""
_HEADER = re.compile(
    r"<!--\s*waggle:\s*([a-z]+)\s+([0-9a-f]{16})\b(?:\s+([0-9a-f]{16})\b)?[^\n]*-->\n?"
)
_FENCE_OR_COMMENT = re.compile(
    r"^\ufeff?[^\S\n]{0,3}(?:(`{3,}+(?![^\n]*`)|~{3,})|(<!--))", re.MULTILINE
)


class RenderedFile(Struct, frozen=True):
    """A rendered file as it was read."""

    name: str
    """Its kind: `queue`, `facts` or `members`."""
    digest: str
    """The digest of the original rendering."""
    body: str
    state: str = ""
    """Identifies the state that was rendered, since different states can render alike."""

    @property
    def is_edited(self) -> bool:
        """Whether it differs from the original rendering by more than formatting."""
        return self.digest not in {
            compute_digest(self.name, strip_formatting(self.body)),
            compute_digest(self.name, self.body),  # as computed by earlier versions
        }


def compute_digest(name: str, body: str) -> str:
    """Return the 16 hex digits that identify a rendering."""
    text = f"waggle page\0{name}\0{body}".encode(errors="surrogatepass")
    return blake2b(text, digest_size=DIGEST_CHARS // 2).hexdigest()


def strip_formatting(text: str) -> str:
    """Remove what Markdown formatters change: wrapping, escapes, bullet and emphasis style."""
    text = re.sub(r"\\(?=[!-/:-@\[-`{-~])", "", text.replace(BOM, ""))
    text = re.sub(r"^[^\S\n]*[-+*]\s", "- ", text, flags=re.MULTILINE)
    return " ".join(text.replace("*", "_").split())


def add_header(name: str, body: str, hint: str, preamble: str = "", state: str = "") -> str:
    """Return `body` with a header line. `hint` tells readers how they may edit the file.

    `preamble` is the text above the header, and `state` identifies the rendered state.
    """
    body_digest = compute_digest(name, strip_formatting(preamble + body))
    newline = "\r\n" if "\r\n" in preamble or body.startswith("\r\n") else "\n"
    header_fields = " ".join(filter(None, (name, body_digest, state, hint)))
    return f"{preamble}{MARK} {header_fields} -->{newline}{body}"


def parse_rendered_file(text: str) -> RenderedFile | None:
    """Parse `text` as a rendered file; return None if it has no waggle header.

    Editors may add a byte order mark or lines before the header. CRLF line endings are read as
    newlines.
    """
    if "waggle:" not in text:
        return None
    text = text.replace("\r\n", "\n")
    match = _find_header(text)
    if not match:
        return None
    body = text[: match.start()].lstrip(BOM) + text[match.end() :]
    return RenderedFile(match[1], match[2], body, match[3] or "")


def _find_header(text: str) -> re.Match[str] | None:
    """Return the header, ignoring one that the file only quotes in a sentence or a code block."""
    fence, first_fenced = "", None
    for line in _FENCE_OR_COMMENT.finditer(text):
        if marks := line[1]:
            if not fence:
                fence = marks
            elif marks.startswith(fence):
                fence, first_fenced = "", None
        elif match := _HEADER.match(text, line.start(2)):
            if not fence:
                return match
            first_fenced = first_fenced or match
    return first_fenced  # A fence that is never closed does not hide the header.


def read_limited_bytes(path: str) -> bytes | None:
    """Return a file's content, or None if it is missing; raise `limit` or `environment`."""
    try:
        data = read_first_bytes(path, FILE_BYTES_MAX + 1)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise WaggleError(
            "environment",
            f"cannot read {path}: {error.strerror}",
            "Make sure that it is a file that you may read, or give another path.",
        ) from error
    if len(data) > FILE_BYTES_MAX:
        raise WaggleError(
            "limit",
            f"{path} is larger than {FILE_BYTES_MAX:,} bytes",
            "Nothing was written. Import a smaller file.",
        )
    return data


def convert_mac_line_ends(text: str) -> str:
    """Replace the carriage returns of a file that has no other line ends."""
    return text if "\n" in text else text.replace("\r", "\n")


def read_text_file(path: str) -> str | None:
    """Return a file's text, or None if it is missing; raise `invalid`, `limit`, `environment`.

    A byte order mark is kept as the first character, so that it can be written back.
    """
    data = read_limited_bytes(path)
    return None if data is None else convert_mac_line_ends(decode_task_file(path, data)[0])


def write_if_changed(path: str, text: str) -> bool:
    """Write `text` to `path` unless it is already there; return whether the file changed.

    A reformatted version of the same rendering is left as it is.
    """
    existing = read_text_file(path)
    if existing == text:
        return False
    before, after = parse_rendered_file(existing or ""), parse_rendered_file(text)
    if before and after and before.digest == after.digest and not before.is_edited:
        return False
    with open_atomic_write(path) as file:
        file.write(text.encode())
    return True
