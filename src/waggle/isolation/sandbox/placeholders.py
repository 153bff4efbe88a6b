"""Made-up values that pass an application's checks of form, as pure functions.

A placeholder depends only on the variable's name, and on the kind and length of its value. It does
not follow the value character by character, which would give away much of a password.
"""

from __future__ import annotations

import base64
import hashlib
import re
import string
import uuid

from waggle.base.secretscan.markers import BASE32_MARKER, HEX_MARKER, WORD_MARKER

_VENDOR_PREFIX = re.compile(
    r"(?:[spr]k_(?:live|test)_|sk-(?:ant-|proj-|or-)?|whsec_|gh[pousr]_|github_pat_|glpat-"
    r"|xox[abpr]-|hf_|re_|SG\.|AKIA|AIza|AC(?=[0-9a-f]{32}$)|0x|base64:|Bearer )(?=.{16})"
)
"""What all keys of one vendor or format start with. Libraries check for it."""
_UUID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
_BASE64 = re.compile(r"[\w+/-]{2,}={0,2}", re.ASCII)
_WEB_TOKEN = re.compile(r"(eyJ[\w-]+)\.([\w-]+)\.([\w-]*)", re.ASCII)
_EMAIL = re.compile(r"([\w.+-]+)@([\w-]+(?:\.[\w-]+)*\.[a-z]{2,})", re.ASCII)
_IP_ADDRESS = re.compile(r"\d{1,3}(?:\.\d{1,3}){3}")
_HOST = re.compile(r"[a-z\d-]+(?:\.[a-z\d-]+)*\.[a-z]{2,}")
_HOST_AND_PORT = re.compile(r"([a-z\d-]+(?:\.[a-z\d-]+)+)(:\d{2,5})")
_PATH = re.compile(r"(?:\.{1,2}|~)?(?:/[\w.-]+)+/?", re.ASCII)
_LAYOUT = re.compile(r"(-----(?:BEGIN|END) [A-Z ]{1,30}-----|\\n|\r|\n)")
"""Line breaks, also escaped ones, and the first and last line of a key in PEM format."""
_HEX_DIGITS = "0123456789abcdef"


def make_placeholder(name: str, value: str) -> str:
    """Return a made-up value for the variable `name`, of the same kind as `value`."""
    if len(parts := _LAYOUT.split(value)) > 1:
        parts[::2] = [_make_token(name, part) for part in parts[::2]]
        return "".join(parts)
    if prefix := _VENDOR_PREFIX.match(value):
        return prefix[0] + _make_token(name, value[prefix.end() :])
    if _UUID.fullmatch(value):
        return str(uuid.UUID(_draw(name, 32, _HEX_DIGITS, HEX_MARKER), version=4))
    if token := _WEB_TOKEN.fullmatch(value):
        header = _encode_padded('{"alg":"HS256"}', len(token[1]))
        return f"{header}.{_encode_padded('{}', len(token[2]))}.{_make_token(name, token[3])}"
    return _make_address(name, value) or _make_token(name, value)


def _make_address(name: str, value: str) -> str | None:
    """Return a placeholder if `value` is an e-mail address, a host or a path."""
    if address := _EMAIL.fullmatch(value):
        # Validators of addresses reject the reserved top-level domains.
        return f"{make_word(name, len(address[1])).lower()}@example.com"
    if server := _HOST_AND_PORT.fullmatch(value):
        return make_host(name, server[1]) + server[2]
    if _IP_ADDRESS.fullmatch(value) or _HOST.fullmatch(value):
        return make_host(name, value)
    if _PATH.fullmatch(value) and value.islower():  # base64 can start with a slash too
        return re.sub(r"[\w-][\w.-]*", lambda part: make_word(name, len(part[0])).lower(), value)
    return None


def make_host(name: str, host: str) -> str:
    """Return a host that exists nowhere, so that no program sends anything to a stranger."""
    if _IP_ADDRESS.fullmatch(host):
        return "192.0.2.1"  # reserved for documentation
    suffix = ".invalid"
    return make_word(name, min(max(len(host) - len(suffix), 1), 63)).lower() + suffix


def make_word(name: str, length: int) -> str:
    """Return `length` letters and digits, which are also valid in base64 and in a URL."""
    return _draw(name, length, string.ascii_letters + string.digits, WORD_MARKER)


def _make_token(name: str, value: str) -> str:
    """Return a string as long as `value`, from the narrowest usual alphabet that `value` fits."""
    length = len(value)
    if re.fullmatch(r"\+?[0-9]+", value):
        sign = "+" if value.startswith("+") else ""
        return sign + _draw(name, length - len(sign), "123456789")
    for spell in (str.lower, str.upper):
        if set(value) <= set(spell(_HEX_DIGITS)):
            return spell(_draw(name, length, _HEX_DIGITS, HEX_MARKER))
    body = value.rstrip("=")
    padding = value[len(body) :]
    # Strict decoders require the unused bits of the last character to be zero, as in "A".
    if re.fullmatch(r"[A-Z0-9]+", body):  # base32, as in the secrets of one-time passwords
        return f"{_draw(name, len(body) - 1, string.ascii_uppercase, BASE32_MARKER)}A{padding}"
    if _BASE64.fullmatch(value) and (padding or not value.islower()):
        return f"{make_word(name, len(body) - 1)}A{padding}"
    word = make_word(name, length)
    return word.lower() if value.islower() else word


def _encode_padded(json_text: str, length: int) -> str:
    """Return `json_text` in base64 for URLs, with spaces added until that has `length`."""
    padded = json_text.ljust(length * 3 // 4)
    return base64.urlsafe_b64encode(padded.encode()).decode().rstrip("=")


def _draw(name: str, length: int, alphabet: str, marker: str = "") -> str:
    """Return `length` characters. `marker` tells agents and the scanner that they are made up."""
    digest = hashlib.shake_128(name.encode(errors="replace")).digest(length)
    return (marker + "".join(alphabet[byte % len(alphabet)] for byte in digest))[:length]
