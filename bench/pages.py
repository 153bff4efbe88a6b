"""Update a generated section, delimited by markers, in a hand-written document."""

from __future__ import annotations

from pathlib import Path


def write_section(page: Path, section: str, text: str) -> None:
    """Replace a generated section of `page`, or append it if it is missing."""
    begin, end = f"<!-- {section}: written by a program -->", f"<!-- end of {section} -->"
    old = page.read_text(encoding="utf-8") if page.exists() else ""
    before, marker, rest = old.partition(begin)
    after = rest.partition(end)[2] if marker else "\n"
    if not marker and before:
        before = before.rstrip("\n") + "\n\n"
    page.write_text(f"{before}{begin}\n\n{text.strip()}\n\n{end}{after}", encoding="utf-8")
