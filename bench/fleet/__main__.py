"""Measure many short-lived workers that share one git remote.

python -m bench fleet [SECTION]... [--quick]
"""

from __future__ import annotations

import argparse
import importlib
import tempfile
from pathlib import Path

from bench.pages import get_page, write_results_section

PAGE = get_page("fleet")
SECTIONS: tuple[str, ...] = (
    # Each is a module of this package whose `measure(work_dir, quick)` returns a page section.
    "simulation",
    "retired",
)


def main() -> None:
    """Run the selected sections, and update their part of the page."""
    parser = argparse.ArgumentParser(
        prog="python -m bench fleet", description="Measure many workers on one git remote."
    )
    parser.add_argument(
        "sections", nargs="*", metavar="SECTION", help=f"{', '.join(SECTIONS)} (default: all)"
    )
    parser.add_argument(
        "--quick", action="store_true", help="use small sizes, and leave the page unchanged"
    )
    options = parser.parse_args()
    if unknown := [name for name in options.sections if name not in SECTIONS]:
        parser.error(f"unknown section {unknown[0]!r}; choose from {', '.join(SECTIONS)}")
    for name in options.sections or SECTIONS:
        module = importlib.import_module(f"bench.fleet.{name}")
        with tempfile.TemporaryDirectory(prefix="waggle-fleet-") as work_dir:
            section = module.measure(Path(work_dir), options.quick)
        print(section, flush=True)
        if not options.quick:
            write_results_section(PAGE, section)


if __name__ == "__main__":
    main()
