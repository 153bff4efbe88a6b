"""Generates the list of local files in docs/reference/refs-and-files.md. The rest is kept."""

from __future__ import annotations

from pathlib import Path

from waggle.base.utils.local_files import FileRoot, LocalFile, Loss, list_local_files

_PAGE = Path(__file__).resolve().parents[2] / "docs/reference/refs-and-files.md"
_START = "| What is lost | Files |\n|---|---|\n"
_PREFIXES = {FileRoot.STORE: "", FileRoot.TARGET: "TARGET/", FileRoot.TABLE: "TABLE/"}


def generate_files_reference() -> str:
    """Return the page, with a row of its table of local files for each kind of loss."""
    before, rest = _PAGE.read_text(encoding="utf-8").split(_START)
    _, _, after = rest.partition("\n\n")
    rows = []
    for loss in Loss:
        files = [_format_file(file) for file in list_local_files() if file.loss is loss]
        rows.append(f"| {loss.value} | {', '.join(files)} |\n")
    return f"{before}{_START}{''.join(rows)}\n{after}"


def _format_file(file: LocalFile) -> str:
    prefix = _PREFIXES.get(file.root, f"{file.root.value}/")
    return f"`{prefix}{file.pattern.replace('{}', '*')}` ({file.purpose})"
