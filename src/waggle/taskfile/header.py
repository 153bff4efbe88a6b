"""The header line of a rendered Markdown file, which holds its kind and a digest of the rest.

The digest shows whether the file was edited. An unedited file can be replaced safely, and a file
without the header is never touched.
"""

from __future__ import annotations

import re
from hashlib import blake2b

from msgspec import Struct

from waggle.errors import WaggleError
from waggle.utils.files import open_atomic_write
from waggle.utils.text import GENERATED_MARKER

DIGEST_CHARS = 16
PAGE_BYTES_MAX = 16 * 1024 * 1024
MARK = GENERATED_MARKER
BOM = "\ufeff"
"""The byte order mark, which some Windows programs put at the start of a file."""
_HEADER = re.compile(
    r"<!--\s*waggle:\s*([a-z]+)\s+([0-9a-f]{16})\b(?:\s+([0-9a-f]{16})\b)?[^\n]*-->\n?"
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
    text = re.sub(r"^\s*[-+*]\s", "- ", text, flags=re.MULTILINE)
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
    text = text.replace("\r\n", "\n")
    match = _HEADER.search(text)
    if not match:
        return None
    body = text[: match.start()].lstrip(BOM) + text[match.end() :]
    return RenderedFile(match[1], match[2], body, match[3] or "")


def read_text_file(path: str) -> str | None:
    """Return a file's text, or None if it is missing; raise `invalid`, `limit`, `environment`.

    A byte order mark is kept as the first character, so that it can be written back.
    """
    try:
        with open(path, "rb") as file:
            data = file.read(PAGE_BYTES_MAX + 1)
        if len(data) > PAGE_BYTES_MAX:
            raise WaggleError(
                "limit",
                f"{path} is larger than {PAGE_BYTES_MAX} bytes",
                "Nothing was written. Import a smaller file.",
            )
        text = data.decode()
        return text if "\n" in text else text.replace("\r", "\n")  # classic Mac OS line endings
    except FileNotFoundError:
        return None
    except UnicodeDecodeError as error:
        raise WaggleError(
            "invalid", f"{path} is not valid UTF-8 (at byte {error.start})", "Save it as UTF-8."
        ) from error
    except OSError as error:
        raise WaggleError(
            "environment", f"cannot read {path}: {error.strerror}", "Specify another path."
        ) from error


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
