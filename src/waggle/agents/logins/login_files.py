"""Reading and changing the content of a client's login file, as pure functions."""

from __future__ import annotations

import base64
import contextlib
from datetime import datetime
from typing import Any

import msgspec

from waggle.base.utils.parsing import get_nested
from waggle.isolation.clients.files import Login


def strip_refresh_tokens(data: bytes) -> bytes:
    """Return a login file with every refresh token emptied, including those of MCP servers."""
    document = _parse_json_object(data)
    if document is None:
        return data
    pending = [document]
    while pending:
        entry = pending.pop()
        entry.update({key: "" for key in ("refreshToken", "refresh_token") if entry.get(key)})
        pending += [value for value in entry.values() if isinstance(value, dict)]
    return msgspec.json.encode(document)


def is_complete(data: bytes) -> bool:
    """Return whether `data` is a whole login file. Some clients do not write theirs atomically."""
    return _parse_json_object(data) is not None


def have_same_content(first: bytes, second: bytes) -> bool:
    """Return whether two login files differ at most in their formatting."""
    return _parse_json_object(first) == _parse_json_object(second)


def find_expiry_ms(login: Login, data: bytes) -> float | None:
    """Return when the first access token in a login file expires, or None if none does."""
    document = _parse_json_object(data) or {}
    entries = document if login.freshness_field.startswith("*.") else [""]
    values = [_get_field(document, login.freshness_field.replace("*", key, 1)) for key in entries]
    expiries = [value for value in values if isinstance(value, int | float)]
    for refreshed_at in (value for value in values if isinstance(value, str)):
        with contextlib.suppress(ValueError):  # the client reports an invalid file
            refreshed_ms = datetime.fromisoformat(refreshed_at).timestamp() * 1000
            expiries.append(refreshed_ms + login.lifetime_ms)
    token = _get_field(document, "tokens.access_token")
    with contextlib.suppress(ValueError, IndexError):  # it is not a JSON web token
        claims = _parse_json_object(base64.urlsafe_b64decode(f"{token}".split(".")[1] + "=="))
        if claims and isinstance(claims.get("exp"), int | float):
            return float(claims["exp"] * 1000)
    return min(expiries, default=None)


def merge_refreshed_tokens(
    login: Login, current: bytes, incoming: bytes, *, is_expected: bool = False
) -> bytes | None:
    """Return the `current` login with the tokens of `incoming`, or None if that is not newer.

    All other fields are unchanged, so `incoming` cannot inject an account, a URL or a command.
    If a refresh `is_expected`, its tokens may also expire sooner than the current ones.
    """
    current_json, incoming_json = _parse_json_object(current), _parse_json_object(incoming)
    if current_json is None or incoming_json is None:
        return None
    changed = False
    for entry in current_json if login.freshness_field.startswith("*.") else [""]:
        freshness_field = login.freshness_field.replace("*", entry, 1)
        before = _get_field(current_json, freshness_field)
        after = _get_field(incoming_json, freshness_field)
        if not (_is_newer(before, after) or (is_expected and after and _is_newer(after, before))):
            continue
        tokens = {path.replace("*", entry, 1) for path in login.token_fields}
        values = {
            path: _get_field(incoming_json, path)
            for path in tokens
            if _get_field(current_json, path)
        }
        if all(isinstance(value, str) and value.isascii() and value for value in values.values()):
            for path, value in {**values, freshness_field: after}.items():
                _set_field(current_json, path, value)
            changed = True
    return msgspec.json.format(msgspec.json.encode(current_json)) if changed else None


def _is_newer(before: object, after: object) -> bool:
    if isinstance(before, str) and isinstance(after, str):
        return after > before and len(after) < len(before) + 8  # ISO timestamps sort as text
    if isinstance(before, bool) or isinstance(after, bool):
        return False
    return isinstance(before, int | float) and isinstance(after, int | float) and after > before


def _parse_json_object(data: bytes) -> dict[str, Any] | None:
    try:
        return msgspec.json.decode(data, type=dict[str, Any])
    except msgspec.MsgspecError, RecursionError:  # partly written, or not a login file
        return None


def _get_field(document: dict[str, Any], path: str) -> object:
    return get_nested(document, *path.split("."))


def _set_field(document: dict[str, Any], path: str, value: object) -> None:
    *parents, last = path.split(".")
    for name in parents:
        document = document[name]
    document[last] = value
