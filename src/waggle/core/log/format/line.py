"""Encode log lines as canonical JSON.

Canonical JSON has sorted keys, no whitespace, UTF-8, and integers but no floats. Lines are stored
and hashed exactly as written and never re-encoded, so only the writer has to be canonical. Every
field of a kind sorts after `at`, so the timestamp can be prepended to a body that was encoded
before the journal was locked.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from hashlib import blake2b

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import ENTRY_BYTES_MAX, KEY_CHARS_MAX, NAME_CHARS_MAX
from waggle.core.log.format.entry import encode_canonical

_TIMESTAMP_BYTES_MAX = 32
"""The room that an encoded body leaves for `prepend_timestamp`."""


def validate_name(label: str, text: str) -> str:
    """Return the name of an agent, session, model or vendor, or raise `invalid`."""
    if not 0 < len(text) <= NAME_CHARS_MAX or not text.isprintable() or text != text.strip():
        raise WaggleError(
            "invalid",
            f"{text!r} is not a valid {label}",
            f"Use 1 to {NAME_CHARS_MAX} printable characters, without leading or trailing spaces.",
        )
    return text


def validate_attachment(path: str, data: bytes, limit: int) -> None:
    """Raise `invalid` for a file's unsafe `path`, or `limit` if its `data` is too large."""
    parts = path.split("/")
    if not path or any(part in {"", ".", ".."} or "\0" in part for part in parts):
        raise WaggleError(
            "invalid",
            f"a candidate cannot contain a file with the path {path!r}",
            "Use a relative path without `..`.",
        )
    if ".git" in {part.lower() for part in parts}:
        raise WaggleError(
            "invalid",
            f"a candidate cannot contain {path!r}, because that is inside a .git directory",
            "Omit that file.",
        )
    if len(data) > limit:
        raise WaggleError(
            "limit",
            f"{path} is too large for a candidate: it has {len(data)} bytes, and the limit is "
            f"{limit}",
            "Omit the file, or raise content_bytes_max in .git/waggle/config.toml.",
        )


# --- idempotency keys ----------------------------------------------------------------------------
# A caller's key is scoped to the caller and the request. The journal stores it as four lines: the
# agent, the key, a digest of the request, and which of the request's entries it is for. Keys that
# waggle generates are a single line that identifies the write, regardless of the writer.


def format_caller_key(agent: str, key: str, request_digest: str, part: str = "") -> str:
    """Return a caller's key as the journal stores it. `part` distinguishes a request's entries."""
    return f"{agent}\n{key}\n{request_digest}\n{part}"


def hash_request(command: str, arguments: Mapping[str, object]) -> str:
    """Return a digest of a command's name and its non-default arguments."""
    text = json.dumps([command, arguments], sort_keys=True)
    return blake2b(text.encode(), digest_size=8).hexdigest()


def to_line_key(key: str | None) -> str | None:
    """Convert a journal key to the form that appears in the log line, or raise `invalid`."""
    if key is not None and key.count("\n") == 3:
        _, key, _, part = key.split("\n")
        if part:
            key = f"{key}/{part}"
    return validate_idempotency_key(key)


def make_key_reused_error(key: str, entry_id: str) -> WaggleError:
    """Return the error for a key that the caller has already used for a different request."""
    return WaggleError(
        "invalid",
        f"nothing was written, because you have already used the key {key!r} for a different "
        f"write ({entry_id})",
        "Try again with a new key. Reuse a key only to retry exactly the same command.",
    )


def validate_idempotency_key(key: str | None) -> str | None:
    """Return an idempotency key unchanged, or raise `invalid`."""
    if key is not None and not (0 < len(key) <= KEY_CHARS_MAX and key.isprintable()):
        raise WaggleError(
            "invalid",
            "the key that makes a retry safe (--key) must have 1 to 256 printable characters",
            "Use a shorter, printable key; it only has to be unique among your own writes on "
            "this device.",
        )
    return key


def validate_caller_key(key: str | None) -> str | None:
    """Return a key supplied by a caller, or raise `invalid`.

    Keys under `race/` are reserved. A caller who used one first could keep a race's test result out
    of the log.
    """
    if key is not None and key.partition("/")[0] == "race":
        raise WaggleError(
            "invalid",
            f"the key {key!r} is reserved for races",
            'Use a key that does not start with "race"; nothing was written.',
        )
    return validate_idempotency_key(key)


def encode_body(
    kind: str,
    by: Mapping[str, str],
    fields: Mapping[str, object],
    *,
    key: str | None = None,
    was: str | None = None,
) -> bytes:
    """Encode everything in a line except its timestamp. Raise `limit` if it would be too long."""
    line_fields: dict[str, object] = {**fields, "by": by, "kind": kind}
    if key is not None:
        line_fields["key"] = key
    if was is not None:
        line_fields["was"] = was
    try:
        encoded = encode_canonical(line_fields)
    except UnicodeEncodeError as error:
        raise WaggleError(
            "invalid",
            f"nothing was recorded, because the text of this {kind} entry is not valid Unicode: "
            f"{error.reason}",
            "Convert the text to valid UTF-8, and try again.",
        ) from error
    if len(encoded) + _TIMESTAMP_BYTES_MAX > ENTRY_BYTES_MAX:
        raise WaggleError(
            "limit",
            "this is too long for one entry in waggle's log, so it was not recorded. It has "
            f"{len(encoded)} bytes, and the limit is {ENTRY_BYTES_MAX}",
            "Shorten the text, or attach it to the candidate as a file with `waggle publish "
            "--file`.",
        )
    return encoded


def prepend_timestamp(timestamp: int, encoded: bytes) -> bytes:
    """Return the complete log line for an encoded body."""
    return b'{"at":%d,' % timestamp + encoded[1:]
