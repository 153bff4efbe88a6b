"""Searches seeds for broken promises, or replays and shrinks one history."""

# ruff: noqa: T201 - this is a program

from __future__ import annotations

import argparse
import logging
import os
import sys
from collections import Counter
from functools import partial

from . import history as short_history
from .history import format_history, parse_history, shrink_history
from .month import history as month_history


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("python -m tests.support.simulation", description=__doc__)
    parser.add_argument("--month", action="store_true", help="run workers for 30 days")
    parser.add_argument("--days", type=int, default=month_history.DAYS, help="shorten a --month")
    parser.add_argument("--seeds", default="0:20", metavar="FIRST[:END]")
    parser.add_argument("--with", dest="needed", default="", metavar="OPERATION,...")
    parser.add_argument("--without", dest="excluded", default="", metavar="OPERATION,...")
    parser.add_argument("--cpu", type=float, metavar="SECONDS", help="stop after so much CPU")
    parser.add_argument("--first", action="store_true", help="stop at the first broken promise")
    parser.add_argument("--replay", metavar="HISTORY", help="run this, and print what happens")
    parser.add_argument("--shrink", metavar="PROMISE", help="shorten a history that breaks this")
    return parser.parse_args()


def measure_cpu_s() -> float:
    """Return the CPU time of this process and its children."""
    return sum(os.times()[:4])


def iter_histories(arguments: argparse.Namespace):
    if arguments.replay:
        yield "replay", parse_history(arguments.replay)
        return
    generate_history = short_history.generate_history
    if arguments.month:
        generate_history = partial(month_history.generate_history, days=arguments.days)
    first, _, end = arguments.seeds.partition(":")
    needed = list(filter(None, arguments.needed.split(",")))
    for seed in range(int(first), int(end or int(first) + 1)):
        yield f"seed {seed}", generate_history(seed, needed, arguments.excluded.split(","))


def main() -> int:
    arguments = parse_arguments()
    is_verbose = bool(arguments.replay or arguments.shrink)
    if arguments.replay:  # the workers' progress is logged
        logging.basicConfig(stream=sys.stdout, format="      %(message).200s")
        logging.getLogger("waggle").setLevel(logging.INFO)
    kind = month_history if arguments.month else short_history
    command = "--month --replay" if arguments.month else "--replay"
    situations = Counter()
    totals = Counter()
    for label, history in iter_histories(arguments):
        if arguments.shrink:
            history = shrink_history(history, arguments.shrink, kind.run_history)  # noqa: PLW2901
        log = print if is_verbose else lambda _text: None
        outcome = kind.run_history(history, arguments.shrink or "", log)
        situations += outcome.situations
        totals.update(histories=1, operations=len(history), failures=int(bool(outcome.broken)))
        for promise, (text, count) in outcome.broken.items():
            print(f"{label} breaks {promise} at operation {count}: {text}", flush=True)
        if outcome.broken:
            print(f'  {command} "{format_history(history)}"', flush=True)
        elif arguments.month:  # each takes minutes
            print(f"{label} keeps every promise", flush=True)
        is_over = arguments.cpu is not None and measure_cpu_s() >= arguments.cpu
        if is_over or (arguments.first and outcome.broken):
            break
    for situation, count in sorted(situations.items()):
        print(f"{count:7} {situation}")
    print(
        f"{totals['failures']} of {totals['histories']} histories broke a promise; "
        f"{totals['operations']} operations took {measure_cpu_s():.1f} s of CPU"
    )
    return 1 if totals["failures"] else 0


if __name__ == "__main__":
    sys.exit(main())
