"""The results block of a benchmark's page. The prose around it is edited by hand.

Every result is written together with the version of waggle that produced it.
"""

from __future__ import annotations

from pathlib import Path

from bench.registry import BENCHMARKS
from waggle import __version__

ROOT = Path(__file__).resolve().parents[1]
BEGIN, END = "<!-- results -->", "<!-- /results -->"
VERSION_SENTENCE = "Measured with waggle {version}."
VERSION_COLUMN = "waggle"


def get_page(name: str) -> Path:
    """Return the path of the page for the benchmark `name`, which is beside its code."""
    module, _ = BENCHMARKS[name]
    path = ROOT.joinpath("bench", *module.split("."))
    if path.is_dir():
        return path / "README.md"
    return path.with_suffix(".md")


def read_results(page: Path) -> str:
    """Return the results block of `page`, or "" if it has none."""
    return _read_page(page).partition(BEGIN)[2].partition(END)[0].strip()


def write_results(page: Path, text: str) -> None:
    """Replace all results of `page` with `text`, under a sentence that names this version."""
    replace_results_block(page, _prepend_version(text))


def write_results_section(page: Path, section: str) -> None:
    """Replace or append one section of the results, and name this version under its heading.

    `section` starts with that heading.
    """
    heading, _, body = section.partition("\n")
    before, _, rest = f"\n{read_results(page)}\n".partition(f"\n{heading}\n")
    _, next_heading, after = rest.partition("\n## ")
    text = f"{before.strip()}\n\n{heading}\n\n{_prepend_version(body)}\n{next_heading}{after}"
    replace_results_block(page, text)


def write_results_rows(page: Path, table: str, *, heading: str = "") -> None:
    """Merge the rows of `table` into the results, with this version in a last column.

    A row replaces the one with the same first cell, and the other rows keep their versions. If the
    results have no table with that header, it is appended under `heading`.
    """
    header, rule, *new_rows = table.splitlines()
    header, rule = f"{header} {VERSION_COLUMN} |", f"{rule}---|"
    before, found, rest = read_results(page).partition(f"{header}\n{rule}\n")
    if not found:
        before = "".join(f"{part}\n\n" for part in (before, heading) if part)
    old_rows, _, after = rest.partition("\n\n")
    rows = {_get_first_cell(row): row for row in old_rows.splitlines()}
    for row in new_rows:
        rows[_get_first_cell(row)] = f"{row} {__version__} |"
    merged = "\n".join([header, rule, *rows.values()])
    replace_results_block(page, f"{before}{merged}\n\n{after}")


def replace_results_block(page: Path, text: str) -> None:
    """Replace the results block of `page`, or append one. `text` must name its own versions."""
    before, marker, rest = _read_page(page).partition(BEGIN)
    after = rest.partition(END)[2] if marker else "\n"
    if before and not marker:
        before = before.rstrip("\n") + "\n\n"
    page.parent.mkdir(parents=True, exist_ok=True)
    page.write_text(f"{before}{BEGIN}\n\n{text.strip()}\n\n{END}{after}", encoding="utf-8")


def _prepend_version(text: str) -> str:
    return f"{VERSION_SENTENCE.format(version=__version__)}\n\n{text.strip()}"


def _get_first_cell(row: str) -> str:
    return row.split("|")[1]


def _read_page(page: Path) -> str:
    return page.read_text(encoding="utf-8") if page.exists() else ""
