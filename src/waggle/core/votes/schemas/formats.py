"""The values of `format`, and their checks. Pure.

Where Pydantic and Zod mean more by a standard name than its RFC does, the check follows them.
"""

from __future__ import annotations

import base64
import ipaddress
import json
import re
from collections.abc import Callable
from functools import cache, partial

import jsonschema_rs

FormatCheck = Callable[[str], bool]

OFFSET_PATTERN = "([Zz]|[+-][0-9]{2}:[0-9]{2})$"
_TIME = re.compile(r"(\d\d:\d\d)(:[\d.]+)?([Zz+-].*)?")
_DURATION = re.compile(
    "[+-]?P(?=.)(#Y)?(#M)?(#W)?(#D)?(T(?=.)(#H)?(#M)?(#S)?)?".replace("#", "[0-9]+([.,][0-9]+)?")
)
_UNCHECKED_FORMATS = frozenset({
    "binary", "password", "path", "file-path", "directory-path", "color", "decimal", "fraction",
    "multi-host-uri", "name-email", "time-delta", "zoneinfo", "int64", "uint64",
})  # fmt: skip
"""Pydantic, msgspec and OpenAPI write these without a pattern. The manual lists them."""


def is_known_format(name: str) -> bool:
    """Return whether the format `name` is checked, or documented as not checked."""
    return name in build_checks() or name in _UNCHECKED_FORMATS


@cache
def build_checks() -> dict[str, FormatCheck]:
    """Return the check of each format. It is the same in every draft."""
    standard = jsonschema_rs.known_formats(jsonschema_rs.Draft202012)
    parsers: dict[str, Callable[[str], object]] = {
        "base64": partial(base64.b64decode, validate=True),
        "byte": partial(base64.b64decode, validate=True),
        "base64url": _decode_base64url,
        "json-string": json.loads,
        "jwt": _read_token_header,
        "ipvanyaddress": ipaddress.ip_address,
        "ipvanyinterface": ipaddress.ip_interface,
        "ipvanynetwork": ipaddress.ip_network,
        "ipv4interface": ipaddress.IPv4Interface,
        "ipv4network": ipaddress.IPv4Network,
        "ipv6interface": ipaddress.IPv6Interface,
        "ipv6network": ipaddress.IPv6Network,
    }
    return {
        **{name: partial(_fits_standard, name) for name in standard},
        **{name: partial(_can_parse, parse) for name, parse in parsers.items()},
        **{f"uuid{version}": partial(_is_uuid, version) for version in "1345678"},
        "date-time": _is_date_time,
        "time": _is_time,
        "duration": lambda text: _DURATION.fullmatch(text) is not None,
        "email": partial(_fits_standard, "idn-email"),
        "uri": partial(_fits_standard, "iri"),
        "url": partial(_fits_standard, "iri"),
    }


@cache
def _build_standard_check(name: str) -> FormatCheck:
    return jsonschema_rs.Draft202012Validator({"format": name}, validate_formats=True).is_valid


def _fits_standard(name: str, text: str) -> bool:
    return _build_standard_check(name)(text)


def _can_parse(parse: Callable[[str], object], text: str) -> bool:
    try:
        parse(text)
    except ValueError, RecursionError:  # the validator reports that it does not fit
        return False
    return True


def _decode_base64url(text: str) -> bytes:
    padding = "=" * (-len(text) % 4)
    return base64.b64decode(text + padding, altchars="-_", validate=True)


def _read_token_header(text: str) -> object:
    header, _payload, _signature = map(_decode_base64url, text.split("."))
    return json.loads(header)


def _is_uuid(version: str, text: str) -> bool:
    return _fits_standard("uuid", text) and text.split("-")[2].startswith(version)


def _is_time(text: str) -> bool:
    """Return whether `text` is a time of RFC 3339, whose seconds and offset may be missing."""
    match = _TIME.fullmatch(text)
    if match is None:
        return False
    minutes, seconds, offset = match.groups()
    return _fits_standard("time", minutes + (seconds or ":00") + (offset or "Z"))


def _is_date_time(text: str) -> bool:
    date, _, time = text.upper().replace(" ", "T").partition("T")
    return _fits_standard("date", date) and _is_time(time)
