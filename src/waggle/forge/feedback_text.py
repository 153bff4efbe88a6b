"""Make CI logs and review comments fit for the log and for an agent's prompt."""

from __future__ import annotations

import re
from collections.abc import Sequence

from waggle.base.secretscan.line_redaction import REDACTED, Scanner, redact_secrets
from waggle.base.utils.terminal_codes import strip_terminal_codes
from waggle.base.utils.text import sanitize_line
from waggle.forge.driver import CHECK_LOG_BYTES_MAX
from waggle.forge.log_excerpt import LINE_CHARS_MAX, select_lines
from waggle.forge.untrusted_text import clean_text
from waggle.workqueue.records.forge_entries import CI_LOG_CHARS_MAX, COMMENT_CHARS_MAX

_CUT_NOTICE = "\n[waggle left out the rest: too long.]"
_LOG_LINES_MAX = 200_000
_SCANNED_CHARS_MAX = 64_000
_SCANNED_LINE_CHARS_MAX = 16_000
_TIMESTAMP = re.compile(
    # GitLab adds the number of the stream, and a plus sign if the previous line continues.
    r"\n\d{4}-\d\d-\d\dT[\d:.]+Z \w\w[OE]\+|^\ufeff?\d{4}-\d\d-\d\dT[\d:.]+Z (?:\d\w[OE] )?",
    re.MULTILINE,
)


def _cut_safely(text: str, scan: Scanner) -> str:
    """Return shortened `text` unless the cut made it look like a secret, which the log refuses."""
    text = redact_secrets(text, scan)
    return REDACTED if scan(text) else text


def clean_comment(text: str, scan: Scanner) -> str:
    """Return a comment without hidden text and secrets, short enough for a feedback entry."""
    cleaned = redact_secrets(clean_text(text), scan).strip()
    if len(cleaned) > COMMENT_CHARS_MAX:
        cleaned = cleaned[: COMMENT_CHARS_MAX - len(_CUT_NOTICE)] + _CUT_NOTICE
    shortened = _cut_safely(cleaned, scan)
    return shortened if len(shortened) <= COMMENT_CHARS_MAX else REDACTED


def join_log_tails(logs: Sequence[tuple[str, str]], scan: Scanner) -> str:
    """Return excerpts of the logs of named checks, which share the available space."""
    logs = [(name, log) for name, log in logs if log.strip()]
    sections = []
    for name, log in logs:
        heading = f"--- {sanitize_line(name, 80)} ---"
        chars_max = CI_LOG_CHARS_MAX // len(logs) - len(heading) - 2 * len(REDACTED)
        sections.append(f"{heading}\n{excerpt_log(log, chars_max, scan)}")
    return _cut_safely("\n".join(sections), scan)[-CI_LOG_CHARS_MAX:] if sections else ""


def excerpt_log(log: str, chars_max: int, scan: Scanner) -> str:
    """Return the lines that best explain a failure and fit, without terminal codes and secrets."""
    if len(log.encode(errors="replace")) > CHECK_LOG_BYTES_MAX - 4:
        log = log.partition("\n")[2]  # the driver may have cut a secret in two
    text = strip_terminal_codes(_TIMESTAMP.sub("", log)).rstrip()
    rows = text.rsplit("\n", _LOG_LINES_MAX)[-_LOG_LINES_MAX:]
    # A progress bar overwrites its line, and only the last state was visible.
    visible = [row.rstrip("\r").rpartition("\r")[2][:_SCANNED_LINE_CHARS_MAX] for row in rows]
    # Secrets are removed from a much longer excerpt, because half of one is not recognized.
    scanned = (sanitize_line(row, len(row)) for row in select_lines(visible, _SCANNED_CHARS_MAX))
    lines = redact_secrets("\n".join(scanned), scan).split("\n")
    return "\n".join(
        select_lines([sanitize_line(line.rstrip(), LINE_CHARS_MAX) for line in lines], chars_max)
    )
