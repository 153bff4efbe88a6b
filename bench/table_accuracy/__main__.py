"""Replay tables on recorded answers of language models, or check seeded ones. Update the page."""

from __future__ import annotations

import argparse
import asyncio
import sys
import tempfile
from pathlib import Path

from bench.pages import get_page, write_results_section
from bench.speed.fixtures import isolate_environment
from bench.table_accuracy.real_run import find_differences
from bench.table_accuracy.recordings import (
    DATA_FILE,
    PANEL_KINDS,
    Recordings,
    Sizes,
    iter_panels,
    load_recordings,
)
from bench.table_accuracy.scores import format_scores, score_panel
from bench.table_accuracy.seeded_checks import report_spot_checks


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench table-accuracy", description=__doc__)
    source = parser.add_mutually_exclusive_group(required=True)
    source.add_argument(
        "data", nargs="?", type=Path, metavar="DATA_DIR", help=f"contains {DATA_FILE}"
    )
    source.add_argument(
        "--spot-checks", action="store_true", help="measure the bound on wrong rows instead"
    )
    parser.add_argument("--tables", type=int, help="of each kind, with --spot-checks")
    parser.add_argument("--panels", type=int, default=100, help="of each kind (default: 100)")
    parser.add_argument("--known", type=int, default=100, help="known rows (default: 100)")
    parser.add_argument("--others", type=int, default=700, help="other rows (default: 700)")
    parser.add_argument("--seed", type=int, default=1, help="default: 1")
    parser.add_argument("--out", type=Path, default=get_page("table-accuracy"))
    options = parser.parse_args()
    if options.tables is not None and not (options.spot_checks and options.tables > 0):
        parser.error("--tables needs --spot-checks, and must be at least 1")
    if options.data and not (options.data / DATA_FILE).is_file():
        parser.error(f"{options.data / DATA_FILE} does not exist")
    if options.panels < 2:
        parser.error("--panels must be at least 2, for a standard error")
    if min(options.known, options.others) < 1:
        parser.error("--known and --others must be at least 1")
    return options


def verify_replay(recordings: Recordings, sizes: Sizes, seed: int) -> None:
    """Exit unless the first panel of each kind goes through `decide_rows` as it is replayed."""
    for kind in PANEL_KINDS:
        panel = next(iter_panels(recordings, kind, sizes, seed))
        if differences := asyncio.run(find_differences(recordings, panel)):
            heading = f"The page was not changed, because `decide_rows` differs ({kind.title}):"
            sys.exit("\n".join([heading, *differences]))


def report_panels(recordings: Recordings, sizes: Sizes, seed: int) -> str:
    """Return the page's section with the scores of all panels."""
    scores_by_kind = {}
    for kind in PANEL_KINDS:
        panels = iter_panels(recordings, kind, sizes, seed)
        scores_by_kind[kind.title] = [score_panel(recordings, panel) for panel in panels]
    return (
        "## Results on recorded answers\n\n"
        f"Means of {sizes.panels} panels of each kind, with {sizes.known} known rows, "
        f"{sizes.others} others and seed {seed}.\n\n"
        f"{format_scores(scores_by_kind)}\n\n"
        f"`space.decide_rows` and the replay agree on all {len(PANEL_KINDS) * sizes.others:,} "
        "other rows of the first panel of each kind."
    )


def replay_recordings(options: argparse.Namespace) -> str:
    """Check the replay against real tables, and return the page's section with its results."""
    sizes = Sizes(panels=options.panels, known=options.known, others=options.others)
    recordings = load_recordings(options.data)
    if sizes.known + sizes.others > len(recordings.replies):
        sys.exit(f"The data has only {len(recordings.replies)} questions. Ask for fewer rows.")
    with tempfile.TemporaryDirectory(prefix="waggle-") as directory:
        isolate_environment(Path(directory))
        verify_replay(recordings, sizes, options.seed)
    return report_panels(recordings, sizes, options.seed)


def main() -> None:
    """Print the results, and write the page."""
    options = parse_options()
    if options.spot_checks:
        section = report_spot_checks(options.seed, options.tables)
    else:
        section = replay_recordings(options)
    print(section)
    write_results_section(options.out, section)


if __name__ == "__main__":
    main()
