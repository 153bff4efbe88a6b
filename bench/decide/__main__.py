"""Measure the cost and the accuracy of `space.decide`, and update the page."""

from __future__ import annotations

import argparse
import os
import tempfile
from pathlib import Path

from bench.decide.accuracy import measure_accuracy
from bench.decide.chain_length import measure_chain_length
from bench.decide.cold_choose import measure_cold_choose
from bench.decide.https import measure_https
from bench.decide.peers import measure_peers
from bench.decide.vote_cost import measure_vote_cost
from bench.decide.workload import EARLY_STEP
from bench.pages import get_page, write_results_section
from bench.speed.fixtures import isolate_environment
from bench.speed.machine_info import format_machine_info

HEADINGS = {
    "peers": "A linked step, compared with DBOS and LangGraph",
    "https": "A linked step over https, compared with LangGraph",
    "length": "The end of a long chain",
    "choose": "`waggle choose` in a new process",
    "vote": "A vote among many questions",
    "accuracy": "Accuracy on recorded answers",
}
COUNTS = {
    "--repeats": (5, "rounds of peers, https, choose and vote"),
    "--steps": (300, "steps of each chain of peers and https"),
    "--length": (10_000, "steps of the long chain"),
    "--window": (100, "steps that are compared at each end of the long chain"),
    "--choose-step": (200, "the step at which choose runs"),
    "--questions": (300, "questions among which a vote is cast"),
    "--draws": (20, "orders of the models for each recorded question"),
    "--checked": (50, "questions of each population that also go through space.decide"),
}


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench decide", description=__doc__)
    parser.add_argument(
        "parts",
        nargs="*",
        metavar="PART",
        help=f"{', '.join(HEADINGS)} (default: all, but accuracy only with --data)",
    )
    for option, (default, meaning) in COUNTS.items():
        parser.add_argument(
            option, type=int, default=default, metavar="N", help=f"{meaning} (default: {default})"
        )
    parser.add_argument("--data", type=Path, help="the recorded answers, as a .csv.gz file")
    parser.add_argument("--seed", type=int, default=1, help="for the orders of the models")
    parser.add_argument(
        "--install",
        type=Path,
        default=Path.home() / ".cache" / "waggle-peers",
        help="the environment for DBOS and LangGraph",
    )
    parser.add_argument("--out", type=Path, default=get_page("decide"))
    options = parser.parse_args()
    if not options.parts:
        options.parts = [part for part in HEADINGS if part != "accuracy" or options.data]
    if unknown := set(options.parts) - set(HEADINGS):
        parser.error(f"unknown part {min(unknown)}; choose from {', '.join(HEADINGS)}")
    for option in COUNTS:
        if getattr(options, option.removeprefix("--").replace("-", "_")) < 1:
            parser.error(f"{option} must be at least 1")
    if "accuracy" in options.parts and not (options.data and options.data.is_file()):
        parser.error("accuracy needs --data with an existing file")
    length_min = EARLY_STEP + max(2 * options.window, 10)  # no tenth of the chain may be empty
    if "length" in options.parts and options.length < length_min:
        parser.error(f"--length must be at least {length_min} for this --window")
    return options


def measure_part(part: str, work_dir: Path, options: argparse.Namespace) -> str:
    """Run `part` in `work_dir`, and return its tables."""
    if part == "peers":
        return measure_peers(work_dir, options.install.resolve(), options.steps, options.repeats)
    if part == "https":
        return measure_https(work_dir, options.install.resolve(), options.steps, options.repeats)
    if part == "length":
        return measure_chain_length(work_dir, options.length, options.window)
    if part == "choose":
        return measure_cold_choose(work_dir, options.choose_step, options.repeats)
    if part == "vote":
        return measure_vote_cost(work_dir, options.questions, options.repeats)
    return measure_accuracy(work_dir, options.data, options.draws, options.checked, options.seed)


def main() -> None:
    """Run the requested parts, print their tables, and write the page."""
    options = parse_options()
    load = os.getloadavg()[0]
    for part in options.parts:
        with tempfile.TemporaryDirectory(prefix="waggle-") as directory:
            work_dir = Path(directory)
            isolate_environment(work_dir)
            section = f"## {HEADINGS[part]}\n\n{measure_part(part, work_dir, options)}"
            print(section, end="\n\n", flush=True)
            if part != "accuracy":  # the only part that does not depend on the machine
                section += "\n\n" + "\n".join(format_machine_info(work_dir, load))
        write_results_section(options.out, section)


if __name__ == "__main__":
    main()
