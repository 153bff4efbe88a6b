"""The body of a submitted form."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from urllib.parse import parse_qs

from starlette.requests import ClientDisconnect, Request

FORM_BYTES_MAX = 1 << 20
TOO_LARGE_MESSAGE = "The form is too large. Nothing was done."


async def read_body(request: Request) -> bytes | None:
    """Return the body of `request`, or None if it exceeds FORM_BYTES_MAX or was aborted."""
    body = b""
    try:
        async for chunk in request.stream():
            body += chunk
            if len(body) > FORM_BYTES_MAX:
                return None
    except ClientDisconnect:  # half a form must not run, and nobody is left to read the refusal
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
