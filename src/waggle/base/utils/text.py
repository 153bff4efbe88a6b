"""Sanitize untrusted text, and format sizes, times and ids for display.

Logs contain text from untrusted devices, which may include escape sequences, line breaks that
imitate waggle's own output, bidirectional overrides and invisible characters.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection

from waggle.base.utils.clock import make_timestamp, timestamp_to_millis

INVISIBLE_CHARS = (
    "[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180d\u180f\u2800\u3164\ufe00-\ufe0f\uffa0"
    "\U000e0100-\U000e01ef]"
)
"""Characters that Python considers printable although they are invisible."""
_JOINER_PATTERN = (
    r"(?<=[^\x00-\x7f\s\u200c\u200d])[\u200c\u200d](?=[^\x00-\x7f\s\u200c\u200d])"
    "|(?<=[\xa9\xae\u203c-\u3299\U0001f000-\U0001faff])\ufe0f"
)
"""Matches single joiners within some scripts and within emoji, which cannot hide anything."""
ELLIPSIS = "…"
WORD_CHARS_MAX = 40
"""A longer run of characters is cut anywhere. Some scripts do not separate their words."""
TITLE_CHARS_MAX = 80
WITHHELD_TEXT = "(withheld: it looks like it contains a secret)"


GENERATED_MARKER = "<!-- waggle:"
"""The prefix of every line of metadata in the Markdown files that waggle generates."""


def _find_joiners(text: str) -> set[int]:
    """Return the positions of the joiners that belong to the spelling of a word or an emoji."""
    return {match.start() for match in re.finditer(_JOINER_PATTERN, text)}


def replace_control_chars(text: str) -> str:
    """Replace unprintable characters with spaces, so that `text` cannot control a terminal."""
    if text.isprintable():
        return text
    joiner_positions = _find_joiners(text)
    return "".join(
        char if char.isprintable() or char == "\t" or index in joiner_positions else " "
        for index, char in enumerate(text)
    )


def sanitize_line(text: str, limit: int = 200) -> str:
    """Return `text` on one line of at most `limit` characters, none invisible or control."""
    sanitized = replace_control_chars(text).replace("\t", " ")
    if not sanitized.isascii():
        joiner_positions = _find_joiners(sanitized)
        sanitized = re.sub(
            INVISIBLE_CHARS,
            lambda match: match[0] if match.start() in joiner_positions else " ",
            sanitized,
        )
    return sanitized if len(sanitized) <= limit else sanitized[: limit - 1] + "…"


def remove_invisible(text: str) -> str:
    """Return `text` without invisible and control characters. Line feeds and tabs stay."""
    joiner_positions = _find_joiners(text)

    def replace_char(match: re.Match[str]) -> str:
        char = match[0]
        is_visible = char.isprintable() and not re.match(INVISIBLE_CHARS, char)
        if is_visible or match.start() in joiner_positions:
            return char
        return " " if char.isspace() else ""

    return re.sub(r"[^\n\t -~]", replace_char, text)


def format_truncated_list(names: Collection[str], max_items: int, max_chars: int = 200) -> str:
    """Join the first `max_items` sanitized names and say how many more there are."""
    omitted_count = len(names) - max_items
    listed = ", ".join(sanitize_line(name, max_chars) for name in [*names][:max_items])
    return f"{listed} and {omitted_count} more" if omitted_count > 0 else listed


def truncate_text(text: str, max_chars: int) -> str:
    """Return the first `max_chars` characters of `text` and say how many more there are."""
    excess = len(text) - max_chars
    return f"{text[:max_chars]}… ({excess} more characters)" if excess > 0 else text


def count_columns(text: str) -> int:
    """Return how many columns of a terminal `text` needs at most. A wide character takes two."""
    if text.isascii():
        return len(text)
    from unicodedata import east_asian_width  # imported lazily: few commands need it

    return len(text) + sum(east_asian_width(char) in {"W", "F"} for char in text)


def truncate_at_word(text: str, chars_max: int) -> str:
    """Return at most `chars_max` characters of `text`. A cut follows a whole word if it can."""
    if len(text) <= chars_max:
        return text
    whole_words = re.match(r"(?s)(.*\S)\s", text[:chars_max])
    is_wide = count_columns(text[chars_max - 1]) > 1  # such scripts can be cut anywhere
    if whole_words and not is_wide and chars_max - whole_words.end() <= WORD_CHARS_MAX:
        return whole_words[1] + ELLIPSIS
    return text[: chars_max - 1] + ELLIPSIS


def shorten_prose(text: str, chars_max: int) -> str:
    """Return untrusted `text` like `sanitize_line`, but cut it after a whole word."""
    return truncate_at_word(sanitize_line(text, len(text)), chars_max)


def quote_title(title: str) -> str:
    """Return a title that a user or an agent wrote, on one line, shortened and in quotes."""
    line = " ".join(sanitize_line(title, len(title)).split())
    return f"“{truncate_at_word(line, TITLE_CHARS_MAX)}”"


def start_sentence(text: str) -> str:
    """Return `text`, such as the message of an error, with its first letter in upper case."""
    return text[:1].upper() + text[1:]


def end_sentence(text: str) -> str:
    """Return `text` with a final period, unless it is empty or already ends a sentence.

    This is for a sentence that ends with a quotation, such as the error of another program.
    """
    text = text.rstrip()
    if not text or text.endswith((".", "?", "!", ELLIPSIS)):
        return text
    return f"{text}."


def join_sentences(*sentences: str) -> str:
    """Return `sentences` as one paragraph, without the empty ones."""
    return " ".join(end_sentence(sentence) for sentence in sentences if sentence.strip())


def format_test_name(name: str) -> str:
    """Return a stored test name for display, without the directory `.` of Go's root package."""
    return name.removeprefix(".::")


def shorten_test_name(name: str, chars_max: int) -> str:
    """Return a stored test name for display. A long one loses whole parts of its start."""
    name = sanitize_line(format_test_name(name), len(name))
    if len(name) <= chars_max:
        return name
    end = name[-chars_max:]
    for separator in (r":+|[./]| > ", r"[\s_-]+|[a-z0-9](?=[A-Z])"):
        boundary = re.search(separator, end)
        if boundary and boundary.end() <= chars_max // 2:
            return ELLIPSIS + end[boundary.end() :]
    return ELLIPSIS + end[1:]


def format_test_names(names: Collection[str], max_items: int, max_chars: int = 200) -> str:
    """Join the first `max_items` stored test names for display, and say how many more there are."""
    shortened = [shorten_test_name(name, max_chars) for name in names]
    return format_truncated_list(shortened, max_items, max_chars)


def format_count(count: int, noun: str) -> str:
    """Format a count with its noun, such as `1 entry` or `2 entries`."""
    if count == 1:
        return f"1 {noun}"
    return f"{count} {noun[:-1]}ies" if noun.endswith(("ry", "ly")) else f"{count} {noun}s"


def quote_untrusted(text: str, max_bytes: int) -> str:
    """Return untrusted text in quotes, on one line, truncated to `max_bytes` bytes of UTF-8.

    Invisible characters and bidirectional overrides become spaces.
    """
    sanitized = " ".join(sanitize_line(text, len(text)).split()).replace('"', "'")
    encoded = sanitized.encode()
    if len(encoded) > max_bytes:
        fitting = encoded[: max_bytes - len(ELLIPSIS.encode())].decode(errors="ignore")
        # The padding forces a cut even if only the last character is too long.
        sanitized = truncate_at_word(f"{sanitized} ", len(fitting) + len(ELLIPSIS))
    return f'"{sanitized}"'


def escape_invisible(text: str) -> str:
    """Return `text` with invisible and control characters written as escape sequences.

    Otherwise an agent could obey, or a person could apply, text that nobody can see.
    """
    if text.isprintable() and not re.search(INVISIBLE_CHARS, text):
        return text
    joiner_positions = _find_joiners(text)
    return "".join(
        char if index in joiner_positions else _escape_char(char) for index, char in enumerate(text)
    )


def escape_confusables(name: str) -> str:
    r"""Escape the invisible characters in `name` and the letters that look like Latin ones.

    This distinguishes `cl\u0430ude` from `claude`. A name written entirely in another script is
    unchanged.
    """
    if name.isascii():
        return name
    visible = "".join(map(_escape_char, name))  # even a joiner makes it another name
    return re.sub(r"[^\W\d_]+", _escape_confusable_word, visible)


def _escape_confusable_word(word: re.Match[str]) -> str:
    from unicodedata import category, name, normalize  # imported lazily: few commands need it

    # Scripts without upper and lower case do not resemble Latin.
    non_latin = {
        char for char in word[0] if category(char) in {"Ll", "Lu"} and name(char)[:5] != "LATIN"
    }
    if non_latin == {*word[0]} and not normalize("NFKC", word[0]).isascii():
        return word[0]
    return "".join(
        char.encode("unicode_escape").decode() if char in non_latin else char for char in word[0]
    )


def _escape_char(char: str) -> str:
    if char in "\n\t" or (char.isprintable() and not re.match(INVISIBLE_CHARS, char)):
        return char
    if "\udc80" <= char <= "\udcff":
        return f"\\x{ord(char) - 0xDC00:02x}"  # a byte that is not valid UTF-8
    return char.encode("unicode_escape").decode()


def escape_json_controls(text: str) -> str:
    """Escape the unprintable characters in one line of JSON without changing its value."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else json.dumps(char)[1:-1] for char in text)


def wrap_line(text: str, columns: int) -> list[str]:
    """Wrap `text` to `columns`, with a hanging indent."""
    if len(text) <= columns:
        return [text]
    import textwrap

    indent = " " * (len(text) - len(text.lstrip()) + 2)
    return textwrap.wrap(
        text,
        columns,
        subsequent_indent=indent,
        replace_whitespace=False,
        break_long_words=False,
        break_on_hyphens=False,
    )


_TYPE_DESCRIPTIONS = {
    "str": "a string", "int": "an integer", "float": "a number", "bool": "true or false",
    "array": "a list", "object": "a table", "null": "nothing",
}  # fmt: skip


def describe_validation_error(error: Exception) -> str:
    """Rephrase a msgspec validation error for the person who typed the value."""
    if isinstance(error, UnicodeDecodeError) or str(error).startswith("Invalid UTF-8"):
        return "it is not valid UTF-8"
    message, _, path = str(error).partition(" - at `$.")
    if length := re.fullmatch(r"Expected `(str|array)` of length <= (\d+)", message):
        unit = "characters" if length[1] == "str" else "items"
        return f"{path.rstrip('`') or 'it'} has more than {int(length[2]):,} {unit}"
    message = message.replace("`str | object`", "`str` or `object`")
    message = re.sub(
        r"`(\w+)(?: \| null)?`", lambda match: _TYPE_DESCRIPTIONS.get(match[1], match[0]), message
    )
    message = message.replace("Object missing required field", "missing required field").replace(
        "Expected", "expected"
    )
    return f"{path.rstrip('`')}: {message}" if path else message


def format_size(size: int) -> str:
    """Format a number of bytes, such as `1.5 MB`."""
    for unit, unit_bytes in (("GB", 10**9), ("MB", 10**6), ("KB", 10**3)):
        if size >= unit_bytes:
            return f"{size / unit_bytes:.1f} {unit}"
    return f"{size} bytes"


def format_dollars(microusd: int) -> str:
    """Format millionths of a dollar to the cent, or exactly if they are less than one."""
    dollars = microusd / 1_000_000
    if 0 < dollars < 0.01:
        return f"${dollars:.6f}".rstrip("0")
    return f"${dollars:,.2f}"


def format_cost(microusd: int, unpriced: int) -> str:
    """Format a sum of costs, and say so if it leaves out `unpriced` runs or calls."""
    if not unpriced:
        return format_dollars(microusd)
    return (
        f"{format_dollars(microusd)} (not counting {format_count(unpriced, 'run')} of unknown cost)"
    )


def format_duration(seconds: float) -> str:
    """Format a duration, such as `40 s`, `1:30 min` or `2:05 h`."""
    rounded = round(seconds)
    if rounded < 60:
        return f"{rounded} s"
    unit, unit_s = ("min", 60) if rounded < 3600 else ("h", 3600)
    remainder = rounded % unit_s * 60 // unit_s
    return (
        f"{rounded // unit_s}:{remainder:02} {unit}" if remainder else f"{rounded // unit_s} {unit}"
    )


def format_age(ms: int) -> str:
    """Format a duration in milliseconds as days, hours, minutes or seconds."""
    seconds = ms // 1000
    for unit_seconds, unit in ((86_400, "days"), (3600, "hours"), (60, "minutes")):
        if seconds >= 2 * unit_seconds:
            return f"{seconds // unit_seconds} {unit}"
    return format_count(seconds, "second")


def shorten_id(full_id: str) -> str:
    """Return the abbreviated form of an id that is shown to users."""
    return full_id[:8]


def format_local_time(epoch_ms: int, now_ms: int) -> str:
    """Format milliseconds since 1970 as a local time, with its day unless that is today.

    The result can follow "at", "since" or "until": `07:00`, or `07:00 on Tue 5 Jan`. For a text
    that is stored or read later, pass 0 as `now_ms`, which always gives the whole date.
    """
    from datetime import UTC, datetime  # imported lazily: few commands need it

    today = datetime.fromtimestamp(now_ms / 1000, UTC).astimezone().date()
    moment = datetime.fromtimestamp(epoch_ms / 1000, UTC).astimezone()
    if moment.date() == today:
        return f"{moment:%H:%M}"
    text = f"{moment:%H:%M} on {moment:%a} {moment.day} {moment:%b}"
    if moment.year != today.year:
        text += f" {moment.year}"
    return text


def format_timestamp(timestamp: int) -> str:
    """Format a hybrid logical timestamp as a UTC date and time."""
    from datetime import UTC, datetime  # imported lazily: few commands need it

    moment = datetime.fromtimestamp(timestamp_to_millis(timestamp) / 1000, UTC)
    return moment.strftime("%Y-%m-%d %H:%M:%SZ")


def format_epoch_ms(epoch_ms: int) -> str:
    """Format milliseconds since 1970 as a UTC date and time."""
    return format_timestamp(make_timestamp(epoch_ms))
