"""The body of a submitted form."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING
from urllib.parse import parse_qs

if TYPE_CHECKING:
    from starlette.requests import Request

FORM_BYTES_MAX = 1 << 20
TOO_LARGE_MESSAGE = "The form is too large. Nothing was done."


async def read_body(request: Request) -> bytes | None:
    """Return the body of `request`, or None if it exceeds FORM_BYTES_MAX."""
    body = b""
    async for chunk in request.stream():
        body += chunk
        if len(body) > FORM_BYTES_MAX:
            return None
    return body


def parse_fields(body: bytes) -> dict[str, list[str]]:
    """Return the values of each field in `body`."""
    return parse_qs(body.decode(errors="replace"), keep_blank_values=True)


def get_back_path(fields: Mapping[str, Sequence[str]], *, can_retry: bool = False) -> str:
    """Return the path of the page that submitted `fields`, or "/" if it could name another site.

    A form that leaves its page can name it in `retry`, for a failure after which one `can_retry`.
    """
    back = (fields.get("back") or ["/"])[0]
    if can_retry and fields.get("retry"):
        back = fields["retry"][0]
    # A browser reads a backslash as a slash, and skips tabs and line breaks.
    if back.startswith("/") and not back.startswith(("//", "/\\")) and back.isprintable():
        return back
    return "/"
