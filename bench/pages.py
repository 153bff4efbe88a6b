"""The results block of a benchmark's page. The prose around it is edited by hand."""

from __future__ import annotations

from pathlib import Path

from bench.registry import BENCHMARKS

ROOT = Path(__file__).resolve().parents[1]
BEGIN, END = "<!-- results -->", "<!-- /results -->"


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
    """Replace the results block of `page` with `text`, or append one."""
    before, marker, rest = _read_page(page).partition(BEGIN)
    after = rest.partition(END)[2] if marker else "\n"
    if before and not marker:
        before = before.rstrip("\n") + "\n\n"
    page.parent.mkdir(parents=True, exist_ok=True)
    page.write_text(f"{before}{BEGIN}\n\n{text.strip()}\n\n{END}{after}", encoding="utf-8")


def write_results_section(page: Path, section: str) -> None:
    """Replace or append one section of the results block. `section` starts with its heading."""
    heading = section.partition("\n")[0]
    before, _, rest = f"\n{read_results(page)}\n".partition(f"\n{heading}\n")
    _, next_heading, after = rest.partition("\n## ")
    write_results(page, f"{before.strip()}\n\n{section.strip()}\n{next_heading}{after}")


def _read_page(page: Path) -> str:
    return page.read_text(encoding="utf-8") if page.exists() else ""
