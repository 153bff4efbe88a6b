"""Scan text for secrets before it enters a log, from which nothing can be removed.

Tokens with a recognizable prefix or header are matched by the table below. Secrets that follow a
keyword are handled in assignments.py, and the secrets that this device uses in local_values.py.
Entropy alone is not a signal, because logs are full of ids, hashes and signatures, and IP addresses
are not reported.

Nothing is verified over the network, and no comment can disable a rule, because agents write the
scanned text. Each pattern starts with a literal and reads a bounded distance from there, so
scanning takes linear time on any input.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Iterator, Mapping, Sequence
from itertools import accumulate

from msgspec import Struct

from waggle.base.secretscan import assignments, markers

FINDINGS_MAX = 1_000
"""The most findings that one scan reports."""

WRAPPED_TOKENS_MAX = 1_000
"""The most tokens at the end of a line that are joined with the following lines."""

UNSCANNED_RULE = "Too Costly To Scan"
"""The rule reported for a line that was too costly to scan. It is not known to be clean."""


class SecretFinding(Struct, frozen=True, kw_only=True):
    """The location and type of a suspected secret, never the secret itself."""

    place: str
    """The file path or field name."""
    line: int
    """The line number, starting at 1."""
    rule: str
    """The name of the matching rule, such as "AWS Access Key"."""


class DiffFormatError(ValueError):
    """The text is not a complete unified git diff, so it cannot be confirmed to be clean."""


_URL_PART = r"[^\s:/?#\[\]@!$&'()*+,;=]"
_TOKEN_RULES = (
    ("AWS Access Key", "A", r"A(?:3T[A-Z\d]|BIA|CCA|KIA|SIA)[\dA-Z]{16}(?<!EXAMPLE)"),
    ("Anthropic API Key", "sk-ant-", r"sk-ant-[a-z]{3,10}\d\d-[\w-]{80}"),
    ("Artifactory Credentials", "AKC", r"AKC(?<![^\s=:\"]AKC)[A-Za-z\d]{10,99}+(?![^\s\"])"),
    ("Artifactory Credentials", "AP", r"AP[\dA-F](?<![^\s=:\"]AP.)[A-Za-z\d]{8,99}+(?![^\s\"])"),
    ("Azure Storage Account access key", "AccountKey=", r"AccountKey=[\w+/=]{88}"),
    ("Basic Auth Credentials", "://", rf"://{_URL_PART}{{1,200}}+:({_URL_PART}{{1,200}}+)@"),
    (
        "Discord Bot Token", ".", (r"\.(?=[\w-]{6}\.[\w-]{27})"
        r"(?:(?<=[MNO][\w-]{23}\.)|(?<=[MNO][\w-]{24}\.)|(?<=[MNO][\w-]{25}\.))"),
    ),
    ("Encrypted Private Key", "BEGIN ENC", r"BEGIN ENCRYPTED PRIVATE[ ]KEY"),
    ("GitHub Token", "gh", r"gh[oprsu]_\w{36}"),
    ("GitHub Token", "github_pat_", r"github_pat_\w{82}"),
    ("GitLab Token", "gl", r"gl(?:pat|dt|ft|soat|rt|cbt|imt|ptt|agent|oas)-[\w-]{20}"),
    ("GitLab Token", "GR1348941", r"GR1348941[\w-]{20}"),
    ("Google API Key", "AIza", r"AIza(?<![\w-]AIza)[\w-]{35}(?![\w-])"),
    ("Hugging Face Token", "hf_", r"hf_(?<!\whf_)[A-Za-z]{34}(?!\w)"),
    ("JSON Web Token", "eyJ", r"eyJ[\w-]*+(?:\.(e[yw][\w-]{6}))?"),
    ("Mailchimp Access Key", "-us", r"-us\d(?<=[\da-z]{32}-us\d)"),
    ("NPM tokens", "_authToken=", r"_authToken=[ \t]*+(?:npm_|[A-Fa-f\d-]{36})"),
    ("NPM tokens", "npm_", r"npm_(?<!\wnpm_)[A-Za-z\d]{36}(?!\w)"),
    ("OpenAI Token", "T3BlbkFJ", r"T3BlbkFJ(?<=[A-Za-z\d]{20}T3BlbkFJ)[A-Za-z\d]{20}"),
    ("OpenAI Token", "sk-", r"sk-(?<!\wsk-)(?:proj|svcacct|admin)-[\w-]{40}"),
    (
        "Private Key", "PRIVATE",
        r"BEGIN (?:(?:DSA|EC|OPENSSH|PGP|RSA|SSH2 ENCRYPTED) )?PRIVATE[ ]KEY",
    ),
    ("Private Key", "PuTTY-User-Key-File-", r"PuTTY-User-Key-File-\d"),
    # Base64-encoded keys, by their prefix: an encoded PEM text, and the body of one.
    (
        "Private Key", "LS0tLS1CRUdJTi",
        r"LS0tLS1CRUdJTi[\w+/]{0,15}(?:UFJJVkFUR|BSSVZBVE|QUklWQVRF)",
    ),
    (
        "Private Key", "MI",
        r"MI[IG](?<!\wMI.)[\w+/]{3,5}(?:IBADANBgkqhkiG9w0BAQEFAAS|IBAAKC|AgEAMBMGBy)",
    ),
    ("Private Key", "b3BlbnNzaC1rZXkt", r"b3BlbnNzaC1rZXkt[d]jEA"),
    ("PyPI Token", "pypi-Ag", r"pypi-Ag(?:EIcHlwaS5vcmc|ENdGVzdC5weXBpLm9yZw)[\w-]{70}"),
    ("SendGrid API Key", "SG.", r"SG\.[\w-]{22}\.[\w-]{43}"),
    ("Slack Token", "xox", r"xox[abposr]-\d{1,20}+-[\dA-Za-z]"),
    ("Slack Token", "xapp-", r"xapp-\d-[A-Z\d]{8,20}+-\d{8,20}+-[a-z\d]{32}"),
    ("Slack Token", "hooks.slack.com", r"hooks\.slack\.com/services/T\w{1,50}+/B\w{1,50}+/\w"),
    ("Square OAuth Secret", "sq0csp-", r"sq0csp-[\w\\-]{43}"),
    ("Stripe Access Key", "k_live_", r"k_live_(?<=[rs]k_live_)[A-Za-z\d]{24}"),
    ("Telegram Bot Token", ":", r":(?<=\d{8}:)(?![\da-f]{35})[\w-]{35}"),
    ("Twilio API Key", "AC", r"AC[a-z\d]{32}"),
    ("Twilio API Key", "SK", r"SK[a-z\d]{32}"),
    ("waggle Invitation", "waggle_invite_", r"waggle_invite_[\w-]{40}"),
)  # fmt: skip
"""`(rule name, literal that every match contains, pattern)` for each token format."""
_PLACEHOLDERS = frozenset({"pass", "passwd", "password", "pwd", "pw", "secret", "token"})
_HUNK = re.compile(r"@@ -\d+(?:,(\d+))? \+(\d+)(?:,(\d+))? @@")
_COMBINED_DIFF_HEADERS = ("diff --cc ", "diff --combined ", "@@@ ")
_HUNK_LINE_COUNTS = {"+": (0, 1), "-": (1, 0), " ": (1, 1), "": (1, 1), "\\": (0, 0)}
"""The number of old and new lines that a hunk line represents, by its first character."""
_ESCAPE = re.compile(rb'\\([abtnvfr"\\]|[0-7]{3})')
_ESCAPE_VALUES = {
    b"a": b"\a",
    b"b": b"\b",
    b"t": b"\t",
    b"n": b"\n",
    b"v": b"\v",
    b"f": b"\f",
    b"r": b"\r",
    b'"': b'"',
    b"\\": b"\\",
}


def scan_text(
    text: str, *, location: str, local_secrets: Mapping[str, str] = {}
) -> tuple[SecretFinding, ...]:
    """Return the suspected secrets in `text`: one finding per line and rule, sorted by both.

    `location` names the text in the findings. `local_secrets` maps this device's secret values to
    their variable names. Lines are split only at LF. At most FINDINGS_MAX findings are returned,
    and nothing is raised.
    """
    lines = text.split("\n")
    return _scan_lines(
        lines, [(location, number) for number in range(1, len(lines) + 1)], local_secrets
    )


def find_local_secrets(
    text: str, local_secrets: Mapping[str, str], *, location: str
) -> tuple[SecretFinding, ...]:
    """Return findings like `scan_text`, but only for this device's own secret values."""
    matches = _find_local_secret_lines(text.split("\n"), local_secrets)
    return tuple(
        SecretFinding(place=location, line=index + 1, rule=rule) for index, rule in matches
    )


def scan_diff(diff: str, *, local_secrets: Mapping[str, str] = {}) -> tuple[SecretFinding, ...]:
    """Return the suspected secrets in the lines that a diff adds, by new path and line number.

    `diff` is the output of ``git diff``, decoded without newline translation, with or without the
    a/ and b/ prefixes and with any amount of context. Produce it with ``--text --no-color
    --no-ext-diff --no-textconv``. Otherwise an agent could use attributes to declare a file binary,
    which omits its content from the diff. Without prefixes, a rename from ``a/…`` to ``b/…`` is
    reported without its ``b/``. The limits are the same as for `scan_text`.

    Raise DiffFormatError if the diff is truncated, combined, colored or not from git.
    """
    if any(_has_line_starting_with(diff, header) for header in _COMBINED_DIFF_HEADERS):
        raise DiffFormatError("A combined diff cannot be scanned. Diff against a single parent.")
    if diff.strip() and not _has_line_starting_with(diff, "diff --git "):
        raise DiffFormatError("This is not a git diff. Create it with git diff --no-color.")
    added = list(_iter_added_lines(diff))
    return _scan_lines(
        [text for _, _, text in added],
        [(location, line) for location, line, _ in added],
        local_secrets,
    )


def _has_line_starting_with(text: str, prefix: str) -> bool:
    return text.startswith(prefix) or f"\n{prefix}" in text


def _scan_lines(
    lines: Sequence[str], locations: Sequence[tuple[str, int]], local_secrets: Mapping[str, str]
) -> tuple[SecretFinding, ...]:
    local_matches = list(_find_local_secret_lines(lines, local_secrets))
    text = "\n".join(lines)
    if (blanked := markers.blank_placeholders(text)) != text:
        text, lines = blanked, blanked.split("\n")
    starts = list(accumulate((len(line) + 1 for line in lines), initial=0))
    # Invariant: `starts` has one more item than `lines`, so every line has a next start.
    matches = {(bisect_right(starts, offset) - 1, rule) for offset, rule in _find_tokens(text)}
    matches.update(assignments.find_assigned_secrets(lines, text, starts))
    token_offsets = assignments.find_tokens_at_line_ends(text)
    wrapped_indexes = {bisect_right(starts, offset) - 1 for offset in token_offsets}
    for number, index in enumerate(sorted(wrapped_indexes)):
        if number == WRAPPED_TOKENS_MAX:
            matches.add((index, UNSCANNED_RULE))
            break
        matches.update(
            (index, rule) for _, rule in _find_tokens(assignments.join_wrapped_token(lines, index))
        )
    matches.update(local_matches)
    return tuple(
        SecretFinding(place=locations[index][0], line=locations[index][1], rule=name)
        for index, name in sorted(matches)[:FINDINGS_MAX]
    )


def _find_tokens(text: str) -> Iterator[tuple[int, str]]:
    """Yield the offset and rule name of each token in `text`."""
    for rule, literal, pattern in _TOKEN_RULES:
        if literal in text:
            for match in re.finditer(pattern, text, re.ASCII):
                if not match.re.groups or _is_non_placeholder_value(match[1] or ""):
                    yield match.start(), rule


def _is_non_placeholder_value(value: str) -> bool:
    """Return whether a captured value, such as a URL's password, exists and is no placeholder."""
    return not (
        value.casefold() in _PLACEHOLDERS
        or markers.is_placeholder(value)
        or len(set(value)) == 1
        or value[:1] == "%"
        or value[:1] + value[-1:] in {"{}", "<>"}
        or not any(map(str.isalpha, value))
    )


def _find_local_secret_lines(
    lines: Sequence[str], local_secrets: Mapping[str, str]
) -> Iterator[tuple[int, str]]:
    """Yield the line index at which each local secret starts, even if it is wrapped."""
    if not local_secrets:
        return
    stripped_lines = ["".join(line.split()) for line in lines]
    joined = "".join(stripped_lines)
    for value, name in local_secrets.items():
        if value in joined:
            starts = list(accumulate(map(len, stripped_lines), initial=0))
            yield bisect_right(starts, joined.index(value)) - 1, f"the value of {name}"


def _iter_added_lines(diff: str) -> Iterator[tuple[str, int, str]]:
    """Yield each added line's path, number and text. Hunks are delimited only by their counts."""
    location: str | None = None
    prefixed = False
    number = old_remaining = new_remaining = 0
    for line in diff.split("\n"):
        if old_remaining or new_remaining:
            mark = line[:1]
            removed, added = _HUNK_LINE_COUNTS.get(mark, (old_remaining + 1, new_remaining + 1))
            old_remaining, new_remaining = old_remaining - removed, new_remaining - added
            if old_remaining < 0 or new_remaining < 0:
                raise DiffFormatError(
                    f"The diff has a malformed hunk in {location}. Create it again."
                )
            if mark == "+":
                yield location or "", number, line[1:]
            number += added
        elif line.startswith("diff --git "):
            location = None
            prefixed = line.startswith(("diff --git a/", 'diff --git "a/'))
        elif line.startswith("+++ "):
            location = _parse_diff_path(line[4:], prefixed=prefixed)
        elif hunk := _HUNK.match(line):
            if location is None:
                raise DiffFormatError(
                    "A hunk appears before its file header. Pass git's complete output."
                )
            old_remaining, number, new_remaining = map(int, hunk.groups(default="1"))
    if old_remaining or new_remaining:
        raise DiffFormatError(
            f"The diff ends inside a hunk of {location}. Pass git's complete output."
        )


def _parse_diff_path(name: str, *, prefixed: bool) -> str:
    """Return the path in a ``+++`` line, which git may quote or terminate with a tab."""
    name = name.removesuffix("\r").removesuffix("\t")
    if len(name) > 1 and name[0] == name[-1] == '"':
        raw = name[1:-1].encode("utf-8", "surrogateescape")
        name = _ESCAPE.sub(_decode_escape, raw).decode("utf-8", "replace")
    return name.removeprefix("b/") if prefixed else name


def _decode_escape(match: re.Match[bytes]) -> bytes:
    code = match[1]
    return _ESCAPE_VALUES[code] if code in _ESCAPE_VALUES else bytes([int(code, 8) & 0xFF])
