"""Simulate many workers that share one git remote, and update the page."""

from __future__ import annotations

import argparse

from bench.fleet.simulation import simulate_fleets
from bench.pages import get_page, write_results


def main() -> None:
    """Run the simulation, print its table and write the page."""
    argparse.ArgumentParser(prog="python -m bench fleet", description=__doc__).parse_args()
    results = simulate_fleets()
    print(results)
    write_results(get_page("fleet"), results)


if __name__ == "__main__":
    main()
