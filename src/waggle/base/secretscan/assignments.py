"""Detect secrets that have no recognizable format by the keyword that precedes them.

This covers quoted values next to a word such as "password", `env` output, YAML and settings files,
headers and cookies. Source code assigns names, calls and words, which do not match: on 3.8 million
lines (the standard library and a large set of installed packages), the rules for unquoted values
reported one finding.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Iterator, Sequence

from waggle.base.secretscan.local_values import is_secret_name, looks_random

CHUNK_CHARS_MAX = 8_192
"""A longer line is scanned in overlapping chunks of this size."""

OVERLAP_CHARS = 2_048
"""The overlap between chunks, so that a secret up to this length is complete in one of them."""
QUOTED_LINE_CHARS_MAX = 1_000
"""Longer lines are machine-generated and are not searched for quoted values."""
JOINED_LINES_MAX = 8
"""The maximum number of lines that are joined to reassemble a wrapped token."""

_TRIGGER_KEYWORDS = (
    "key", "token", "secret", "pass", "pwd", "credential", "auth", "cookie", "dsn", "bearer", "://:",
    "contrase", "aws",
)  # fmt: skip
"""Every line with such a secret contains one of these keywords."""
_KEYWORD_PATTERN = (
    r"(?:(?:api|auth|service|account|db|database|priv|private|client)_?key|(?:db|database|key)_?pass"
    r"|passw(?:or)?d|pwd|secret|contrase[ñn]a)"
)
_VALUE_PATTERN = r"""(["'`])(\w[^"'\s]{7,200})"""
_QUOTED_PATTERNS = (
    (
        rf"{_KEYWORD_PATTERN}\w{{0,50}}+[\]\[\d'\"]{{0,5}}+\s{{0,50}}+(?:[:=!]=*>?|(?:\.assign)?\((?=\"))"
        rf"\s{{0,50}}+@?{_VALUE_PATTERN}\1"
    ),
    rf"{_KEYWORD_PATTERN}[^\s'\"`]{{0,50}}+\s{{0,50}}+{_VALUE_PATTERN}\1;",
    rf"{_VALUE_PATTERN}\1\s{{0,50}}+[!=]==?\s{{0,50}}+\w{{0,50}}?{_KEYWORD_PATTERN}",
)
"""A keyword that is assigned a value, precedes one or is compared with one."""
_QUOTE = re.compile(r"[\"'`]")
_DIGIT = re.compile(r"\d")
_CALL = re.compile(r"[=:]\s*[\w.]+[\[(]")
_AWS = re.compile(r"(?i)aws.{0,20}(?:key|pwd?|pass|token).{0,20}[\"'][\da-z/+]{40}[\"']")
_ASSIGNMENT = re.compile(
    r"(?<![\w.$-])([\w.-]{2,80})(=|:[ \t]+|[ \t]+=[ \t]+)([^\s\"'`;,|]{8,})(.?)"
)
_HEADER = re.compile(
    r"(?i)(?:(?<!\w)authorization[\"']?\s*[:=]\s*[\"']?(?:\w{1,20}\s+)?|\bbearer\s+)"
    r"([\w.~+/=-]{12,})(?![\w.~+/=(\[-])"
)
_COOKIE = re.compile(r"(?i)\bcookie[\"']?\s*[:=]")
_COOKIE_VALUE = re.compile(r"=([\w%.~+/-]{16,})")
_URL = re.compile(r"://:([^\s/@:]{8,})@")
_CODE = re.compile(r"[()\[\]{}<>\\]")
_DOTTED = re.compile(r"[A-Za-z_]\.[A-Za-z_]")
"""Signs that a value is a code expression."""
_KEYWORD = re.compile(r"(?i)pass|passwd|pwd|secret|token|key")
_IDENTIFIER = re.compile(r"[A-Za-z_]+?(?:\d{1,4}[A-Za-z_]*)?")
"""An identifier that may contain a number, such as Int64Type or user_2."""


def split_into_chunks(line: str) -> Iterator[str]:
    """Yield `line`, or overlapping chunks of it if it is long."""
    if len(line) <= CHUNK_CHARS_MAX:
        yield line
        return
    for start in range(0, len(line) - OVERLAP_CHARS, CHUNK_CHARS_MAX - OVERLAP_CHARS):
        yield line[start : start + CHUNK_CHARS_MAX]


def find_assigned_secrets(
    lines: Sequence[str], text: str, starts: Sequence[int]
) -> Iterator[tuple[int, str]]:
    """Yield the index and the rule name of each line that assigns a secret.

    `text` is the joined lines. `starts` has the offset of each line in it, followed by the end.
    """
    lowered = _to_lower_ascii(text)
    suspect_indexes = set()
    for word in map(str.encode, _TRIGGER_KEYWORDS):
        offset = lowered.find(word)
        while offset >= 0:
            index = bisect_right(starts, offset) - 1
            suspect_indexes.add(index)
            offset = lowered.find(word, starts[index + 1])
    for index in suspect_indexes:
        for chunk in split_into_chunks(lines[index]):
            if rule := _find_matching_rule(chunk, chunk.lower()):
                yield index, rule


def _to_lower_ascii(text: str) -> bytes:
    """Return one byte for each character, which is far cheaper to search than decoded binary."""
    # No other character has an ASCII letter in its lower case.
    text = text.replace("\N{LATIN CAPITAL LETTER I WITH DOT ABOVE}", "I")
    text = text.replace("\N{KELVIN SIGN}", "K")
    return text.encode("ascii", errors="replace").lower()


def _find_matching_rule(line: str, lowered: str) -> str | None:
    if "aws" in lowered and _AWS.search(line):
        return "AWS Access Key"
    headers = _HEADER.findall(line) if "authorization" in lowered or "bearer" in lowered else ()
    if any(map(_looks_like_token, headers)):
        return "Authorization Header"
    if "://:" in line and any(map(looks_random, _URL.findall(line))):
        return "Basic Auth Credentials"
    cookie = _COOKIE.search(line) if "cookie" in lowered else None
    if cookie and any(map(_looks_like_token, _COOKIE_VALUE.findall(line, cookie.end()))):
        return "Session Cookie"
    is_assigned = _has_quoted_secret(line) or any(
        map(_is_secret_assignment, _ASSIGNMENT.finditer(line))
    )
    return "Secret Keyword" if is_assigned else None


def _has_quoted_secret(line: str) -> bool:
    """Return whether a quoted value next to a keyword is more than a name, word or template."""
    if len(line) > QUOTED_LINE_CHARS_MAX:
        return False
    # The patterns are slow, and few lines of code have the quote and the digit that a value needs.
    if not (_QUOTE.search(line) and _DIGIT.search(line)) or _CALL.search(line):
        return False
    values = (
        match[2]
        for pattern in _QUOTED_PATTERNS
        for match in re.finditer(pattern, line, re.IGNORECASE)
    )
    return any(
        _DIGIT.search(value)
        and re.search(r"[^\W\d_]", value)
        and "://" not in value
        and not _KEYWORD.search(value)
        for value in values
    )


def _looks_like_token(value: str) -> bool:
    return looks_random(value) and len(set(value)) >= 8


def _is_secret_assignment(match: re.Match[str]) -> bool:
    """Return whether the match assigns a literal secret rather than an expression."""
    name, separator, value, after = match.groups()
    if not is_secret_name(name) or not looks_random(value):
        return False
    if _CODE.search(value) or _KEYWORD.search(value):
        return False
    if separator == "=" and name == name.upper():  # an environment variable
        return True
    if after.strip() or _DOTTED.search(value):
        return False
    return "passw" in name.lower() or not _IDENTIFIER.fullmatch(value)


# --- tokens wrapped across lines -----------------------------------------------------------------

_TOKEN_STARTS = (
    ("gh", "[pousr]_"), ("github_pat_", ""), ("glpat-", ""), ("sk", "(?:-|_live_)"),
    ("rk_live_", ""), ("AKIA", ""), ("ASIA", ""), ("eyJ", ""), ("xox", "[abposr]-"), ("npm_", ""),
    ("hf_", ""), ("AIza", ""), ("pypi-Ag", ""), ("SG.", ""), ("waggle_invite_", ""),
)  # fmt: skip
"""`(literal, pattern for the rest of the prefix)` for each token that may be wrapped."""
_REST_OF_LINE = r"[\w+/=.-]{0,120}\\?\r?\n"
_CONTINUATION = re.compile(r"[\s>|\"']*([\w+/=.-]+)")


def find_tokens_at_line_ends(text: str) -> Iterator[int]:
    """Yield the offsets of the tokens that extend to the end of their line, in any order."""
    # One search for each literal is many times faster than one search for all of them, which
    # would try every alternative at every character.
    for literal, rest_of_prefix in _TOKEN_STARTS:
        if literal in text:
            start = re.escape(literal)
            pattern = rf"{start}(?<!\w{start}){rest_of_prefix}{_REST_OF_LINE}"
            for match in re.finditer(pattern, text):
                yield match.start()


def join_wrapped_token(lines: Sequence[str], index: int) -> str:
    """Return a line joined with the possible continuation of its last token on later lines."""
    joined = lines[index].rstrip("\r\\")
    for line in lines[index + 1 : index + JOINED_LINES_MAX]:
        continuation = _CONTINUATION.match(line)
        if continuation is None:
            break
        joined += continuation[1]
        if line[continuation.end() :].strip("\r\\"):
            break
    return joined[-CHUNK_CHARS_MAX:]
