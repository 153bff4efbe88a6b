"""Decodes text files in the encodings that editors, shells and spreadsheets save. Pure."""

from __future__ import annotations

import codecs
import re

from waggle.base.errors import WaggleError

WINDOWS_ENCODING = "Windows-1252"
_BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF32_LE, "UTF-32"),
    (codecs.BOM_UTF32_BE, "UTF-32"),
    (codecs.BOM_UTF16_LE, "UTF-16"),
    (codecs.BOM_UTF16_BE, "UTF-16"),
)
_SAMPLE_BYTES = 4096
_NOT_WINDOWS_TEXT = re.compile(rb"[\xc2\xc3][\x80-\xbf]|\xe2\x80|[\x80-\xff]{4}")
"""Matches UTF-8 sequences, and the runs of high bytes that other alphabets' code pages have."""
_BINARY_CHARS = re.compile(r"[\x00-\x06]")
_LINE_END = re.compile(r"\r\n?|\n")
_NOT_ASCII = re.compile(r"[^\x00-\x7f]{1,3}")
_BINARY_SIGNATURES = {
    b"PK\x03\x04": "a ZIP archive, such as an Excel workbook",
    b"\xd0\xcf\x11\xe0": "an Excel or Word file",
    b"%PDF": "a PDF document",
    b"SQLite format": "an SQLite database",
}


def decode_saved_text(
    path: str, data: bytes, *, binary_hint: str, has_raw_cells: bool = False
) -> tuple[str, str]:
    """Return the text of a file and the name of its encoding; raise `invalid`.

    A UTF-8 byte order mark is kept as the first character, so that it can be written back.
    `binary_hint` is the next step if the file is not text. If it `has_raw_cells`, such as pasted
    logs, any line but the first may contain control characters.
    """
    for signature, description in _BINARY_SIGNATURES.items():
        if data.startswith(signature):
            raise _build_binary_error(path, description, binary_hint)
    encoding = _detect_wide_encoding(data) or "UTF-8"
    has_nul = encoding == "UTF-8" and b"\0" in data
    if has_nul and not has_raw_cells:
        raise _build_binary_error(path, "a binary file", binary_hint)
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        text = _try_decode_windows_text(data) if encoding == "UTF-8" else ""
        if not text and has_nul:
            raise _build_binary_error(path, "a binary file", binary_hint) from error
        if not text:
            line = _count_lines(data[: error.start].decode(encoding, errors="replace"))
            raise WaggleError(
                "invalid",
                f"line {line} of {path} is not valid {encoding}; nothing was changed",
                "Save it as UTF-8.",
            ) from error
        encoding = WINDOWS_ENCODING
    sample = text[:_SAMPLE_BYTES]
    if has_raw_cells:
        sample = _LINE_END.split(sample, maxsplit=1)[0]
    if _BINARY_CHARS.search(sample):
        raise _build_binary_error(path, "a binary file", binary_hint)
    return text, encoding


def list_decoding_warnings(name: str, text: str, encoding: str) -> list[str]:
    """Return why the `text` and `encoding` from `decode_saved_text` may be garbled."""
    warnings = []
    if encoding == WINDOWS_ENCODING and (guessed := _NOT_ASCII.search(text)):
        line = _count_lines(text[: guessed.start()])
        warnings.append(
            f"waggle read {name} as {encoding}, because it is not UTF-8. If the character "
            f"{guessed[0]!r} on line {line} is wrong, save the file as UTF-8."
        )
    if "\0" in text:  # so does the UTF-16 that PowerShell appends to a file in UTF-8
        line = _count_lines(text[: text.index("\0")])
        warnings.append(
            f"There is a NUL character on line {line} of {name}, which waggle kept as part of the "
            "text. If you did not intend that, save the file again as UTF-8."
        )
    return warnings


def _count_lines(text: str) -> int:
    return len(_LINE_END.findall(text)) + 1


def _detect_wide_encoding(data: bytes) -> str | None:
    """Recognize UTF-16 and UTF-32 by a byte order mark, or UTF-16 by its zero bytes."""
    for mark, encoding in _BYTE_ORDER_MARKS:
        if data.startswith(mark):
            return encoding
    sample = data[:_SAMPLE_BYTES]
    even, odd = sample[::2].count(0), sample[1::2].count(0)
    if max(even, odd) > len(sample) // 4 and min(even, odd) <= len(sample) // 40:
        return "UTF-16-BE" if even > odd else "UTF-16-LE"
    return None


def _try_decode_windows_text(data: bytes) -> str:
    """Decode `data` as Windows-1252; return "" if it is probably something else."""
    if data.startswith(codecs.BOM_UTF8) or _NOT_WINDOWS_TEXT.search(data):
        return ""
    try:
        return data.decode(WINDOWS_ENCODING)
    except UnicodeDecodeError:  # The caller reports the line.
        return ""


def _build_binary_error(path: str, description: str, hint: str) -> WaggleError:
    return WaggleError("invalid", f"{path} is {description}, not text; nothing was changed", hint)
