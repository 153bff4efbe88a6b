"""Removing credentials from the text of settings, as pure functions.

Everything else is kept, above all the address of each registry. A package manager that lost it
would ask the public registry for a private package.
"""

from __future__ import annotations

import base64
import functools
import re
from collections.abc import Iterator
from urllib.parse import unquote

from msgspec import Struct

from waggle.base.secretscan.local_values import looks_random
from waggle.isolation.catalog.tools import Syntax

PLACEHOLDER = "withheld"
"""Replaces a value whose absence would be an error, as that of a Gradle property is."""

_SECRET_WORD = re.compile(
    r"token|passw|passphrase|secret|credential|_auth\b|auth_?ident|authorization|oauth|bearer"
    r"|(?:key|pass|pwd|[_.-]pat)\b",
    re.IGNORECASE,
)
_HARMLESS_KEY = re.compile(
    r"(?:registry|server|index|url|providers?|helper|file|path|dir|type|always.auth)$",
    re.IGNORECASE,
)
_BUNDLER_HOST = re.compile(r"BUNDLE_(?!(?:BUILD|MIRROR|LOCAL|GEM|OVERRIDE)__)\S*(?:__|://|:\d)")
"""Bundler stores the login for a host under the host's name."""
_SWITCH = re.compile(r"|true|false|yes|no|on|off|[01]", re.IGNORECASE)
_URL_LOGIN = re.compile(
    r"(?<=://)([^/\s:\"'<>]*:[^/\s\"<>]*)@|(?:(?<=https://)|(?<=http://))([^/\s\"'<>,]+)@"
)
_EMBEDDED_SECRET = re.compile(
    r"(?<=\w)/t/([\w-]{8,})(?=/)"  # a conda channel's token
    r"|(?<=[?&])\w{0,30}(?:token|key|password|secret)=([^&\s\"'<]+)"
    r"|-D[\w.]{0,80}(?:password|token|secret)=([^\s\"'<]+)",  # an option of the JVM
    re.IGNORECASE,
)
_ASSIGNMENT = re.compile(
    r"""(?P<indent>\s*)(?:-\s+)?(?P<key>"[^"]*"|'[^']*'|[^\s="']+?)"""
    r"""(?:\s*=\s*|:(?:\s+|$)|\s+(?=["']))(?P<value>.*)"""
)
_PROPERTY = re.compile(r"(?P<indent>\s*)(?P<key>[^\s=:]+)\s*[=:\s]\s*(?P<value>.*)")
_INLINE_PAIR = re.compile(
    r"""(?<![\w.-])(?P<key>[\w.-]+)(?P<separator>["']?\s*[=:(]\s*|\s+)"""
    r"""(?P<value>"(?:[^"\\]|\\.)*"|'[^']*'|(?<=:\s)[^\s,{}\[\]"']+(?=\s*[,}]))"""
)
_URL_VALUE = re.compile(r"[\"']?(?:\w+\+)?https?://")
"""A registry's address, which stays even if the name of its scope sounds like a secret."""
_TOKEN_TABLE = re.compile(
    r'("(?:[\w-]+-(?:oauth|token)|bearer)"\s*:\s*)\{((?:[^{}]|\{[^{}]*\})*)\}'
)
"""Composer's tokens, which are stored by host."""
_XML_SECRET = re.compile(
    r"<(?P<key>[\w.-]+)>(?P<value><!\[CDATA\[.*?\]\]>|[^<]+)(?=</(?P=key)>)"
    r'|key="(?P<name>[^"]*)"\s+value="(?P<attribute>[^"]*)',
    re.DOTALL,
)
_SHELL_HINT = re.compile(r"token|passw|secret|_auth|_key|credential|://[^/@\s]+@", re.IGNORECASE)
_SHELL_ASSIGNMENT = re.compile(
    r"""\s*(?:export\s+)?\w+=("[^"]*"|'[^']*'|[^\s"'\\;(]*)\s*(?:#.*)?"""
)


class Redacted(Struct, frozen=True):
    """A text without its credentials, and the strings by which to recognize copies of them."""

    text: str | None
    """None if nothing can be kept."""
    secrets: tuple[str, ...] = ()


def is_secret_key(key: str) -> bool:
    """Return whether the setting `key` holds a credential. A host or scope in it is ignored."""
    key = key.strip("\"'").removesuffix("[]")
    name = key.rpartition(":")[2]
    return is_bundler_login(key) or bool(
        _SECRET_WORD.search(name) and not _HARMLESS_KEY.search(name)
    )


def is_bundler_login(name: str) -> bool:
    """Return whether the Bundler setting or variable `name` holds the login for a host."""
    return _BUNDLER_HOST.match(name) is not None


def is_switch(value: str) -> bool:
    """Return whether `value` is empty or a boolean, and so cannot be a secret."""
    return _SWITCH.fullmatch(value) is not None


def redact_value(text: str) -> tuple[str, list[str]]:
    """Return `text` without the credentials in its URLs and JVM options, and those credentials."""
    secrets = []
    for match in _URL_LOGIN.finditer(text):
        login = match[1] or match[2]
        user, _, password = login.partition(":")
        is_user_secret = not password or password == "x-oauth-basic"  # noqa: S105 - a convention
        secret = user if is_user_secret else password
        encoded = base64.b64encode(unquote(login).encode(errors="replace")).decode()
        secrets += [f"{login}@", secret, unquote(secret), encoded]
    text = _URL_LOGIN.sub("", text)
    secrets += [match[match.lastindex or 0] for match in _EMBEDDED_SECRET.finditer(text)]
    return _EMBEDDED_SECRET.sub("", text), secrets


def redact_settings(text: str, syntax: Syntax) -> Redacted:
    """Return the content of a settings file without its credentials."""
    if syntax == "credentials":
        return Redacted(None, tuple(_list_credentials(text)))
    if syntax == "shell":
        return _redact_shell_script(text)
    kept, secrets = redact_value(text)
    kept = _redact_xml(kept, secrets) if syntax == "xml" else _redact_lines(kept, syntax, secrets)
    return Redacted(kept if secrets else text, tuple(secrets))


def _list_credentials(text: str) -> Iterator[str]:
    """Yield the secrets in a file such as .netrc, but not its host names."""
    yield from redact_settings(text, "lines").secrets
    for match in re.finditer(r"\bpassword\s+\"?([^\s\"]+)", text):
        yield from (match[0], match[1])
    yield from filter(looks_random, re.findall(r"[=:>]\s*\"?([\w+/={}-]{16,})(?![\w.:])", text))


def _redact_lines(text: str, syntax: Syntax, secrets: list[str]) -> str:
    """Remove the settings that hold credentials, and add their values to `secrets`."""
    for table in _TOKEN_TABLE.finditer(text):
        secrets += re.findall(r':\s*"([^"]+)"', table[2])
    lines, kept, index = _TOKEN_TABLE.sub(r"\1{}", text).splitlines(keepends=True), [], 0
    while index < len(lines):
        line = lines[index]
        index += 1
        if line.lstrip().startswith(("#", ";")):
            if _SECRET_WORD.search(line):  # it may be an old credential that still works
                secrets.append(line.strip())
            else:
                kept.append(line)
            continue
        match = (_PROPERTY if syntax == "properties" else _ASSIGNMENT).match(line.rstrip())
        end = _find_secret_end(match, lines, index) if match else None
        if match is None or end is None:
            kept.append(_INLINE_PAIR.sub(functools.partial(_blank_pair, secrets), line))
            continue
        values = [part.strip().strip("\"'\\") for part in (match["value"], *lines[index:end])]
        secrets += [line.strip(), *values, values[0].split(" #")[0].strip("\"' ").split(":")[-1]]
        index = end
        if syntax == "properties":
            kept.append(f"{match['key']}={PLACEHOLDER}\n")
    return "".join(kept)


def _find_secret_end(match: re.Match[str], lines: list[str], start: int) -> int | None:
    """Return the index of the line after a secret's value, or None if `match` is not secret."""
    value, end = match["value"], start
    is_inline = re.fullmatch(r"""\{.*|["'].*["']\s*[,}].*""", value)  # others share the line
    is_json = re.match(r'\s*"[^"]*":\s*"', match.string)  # removing it could leave a stray comma
    if not is_secret_key(match["key"]) or is_inline or is_json or _URL_VALUE.match(value):
        return None
    if value[:3] in {'"""', "'''"} and value.count(value[:3]) == 1:
        closing = (n + 1 for n in range(start, len(lines)) if value[:3] in lines[n])
        return next(closing, len(lines))
    while end < len(lines) and lines[end - 1].rstrip().endswith("\\"):
        end += 1
    if value in {"", "|", "|-", ">", ">-"}:  # in YAML and INI, an indented block follows
        while end < len(lines) and re.match(rf"{match['indent']}[ \t]+\S", lines[end]):
            end += 1
        is_mapping = end > start and re.match(r"\s*\S+:(?:\s|$)", lines[start])
        return None if end == start or is_mapping else end
    return None if is_switch(value.strip("\"'")) else end


def _blank_pair(secrets: list[str], pair: re.Match[str]) -> str:
    """Empty a secret value in an inline table, whose other values must stay."""
    value = pair["value"].strip("\"'")
    if not is_secret_key(pair["key"]) or is_switch(value) or _URL_VALUE.match(value):
        return pair[0]
    secrets.append(value)
    return f'{pair["key"]}{pair["separator"]}""'


def _redact_xml(text: str, secrets: list[str]) -> str:
    def replace_secret(match: re.Match[str]) -> str:
        key, group = (match["key"], "value") if match["key"] else (match["name"], "attribute")
        # Maven keeps HTTP headers in <value>, and NuGet keeps API keys under the feed's URL.
        if not (is_secret_key(key) or key == "value" or "://" in key):
            return match[0]
        value = match[group].strip()
        secrets.extend([value, value.removeprefix("Bearer ").removeprefix("Basic ")])
        return match[0][: match.start(group) - match.start()] + PLACEHOLDER

    return _XML_SECRET.sub(replace_secret, text)


def _redact_shell_script(text: str) -> Redacted:
    """Replace assignments of secrets with no-ops. Keep nothing if a secret may be elsewhere."""
    if not _SHELL_HINT.search(text):
        return Redacted(text)
    kept = []
    for line in text.splitlines():
        assignment = _SHELL_ASSIGNMENT.fullmatch(line)
        if line.lstrip().startswith("#"):
            continue
        if assignment and (_SHELL_HINT.search(line) or looks_random(assignment[1].strip("\"'"))):
            kept.append(":\n")
        elif _SHELL_HINT.search(line):
            return Redacted(None)
        else:
            kept.append(f"{line}\n")
    return Redacted("".join(kept))
