"""The reply to a form that a script has submitted, which gets JSON instead of another page."""

from __future__ import annotations

from typing import TYPE_CHECKING

from starlette.responses import JSONResponse

from waggle.base.utils.text import escape_invisible, start_sentence
from waggle.interfaces.web.table_form import RefusedFieldError

if TYPE_CHECKING:
    from starlette.requests import Request

    from waggle.base.errors import WaggleError
    from waggle.interfaces.web.forms import FormAction


def is_from_script(request: Request) -> bool:
    """Return whether `request` asks for JSON."""
    return request.headers.get("accept") == "application/json"


def build_action_reply(action: FormAction) -> JSONResponse:
    """Return the state of `action`. While it is running, the script submits the form again."""
    status = action.status  # read first, because the action sets it last
    if status == "failed":
        message = _join_sentences(action.output[0], action.next_step)
        return _build_failure(message, 200, needs_passphrase=action.error_code == "not_allowed")
    return JSONResponse({"status": status})


def build_refusal(
    error: WaggleError, status: int, *, needs_passphrase: bool = False
) -> JSONResponse:
    """Return the reply to a form whose command was not started because of `error`."""
    message = _join_sentences(f"{start_sentence(error.message)}.", error.next_step)
    field = error.field if isinstance(error, RefusedFieldError) else ""
    return _build_failure(message, status, field, needs_passphrase=needs_passphrase)


def _build_failure(
    message: str, status: int, field: str = "", *, needs_passphrase: bool
) -> JSONResponse:
    reply = {"status": "failed", "message": message, "needs_passphrase": needs_passphrase}
    return JSONResponse({**reply, "field": field}, status)


def _join_sentences(problem: str, next_step: str) -> str:
    # An error can quote an answer, which is untrusted.
    return escape_invisible(f"{problem} {next_step}")
