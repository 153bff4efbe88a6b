"""Run a benchmark: `python -m bench NAME [OPTION]...`."""

from __future__ import annotations

import argparse
import runpy
import sys

from bench.registry import BENCHMARKS


def main() -> None:
    """Run the named benchmark with the remaining arguments."""
    rows = (f"  {name:<16}{description}" for name, (_, description) in BENCHMARKS.items())
    parser = argparse.ArgumentParser(
        prog="python -m bench",
        usage="%(prog)s NAME [OPTION]...",
        description="Run a benchmark and update the page beside its code.",
        epilog="\n".join(["benchmarks:", *rows]),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "name", metavar="NAME", choices=BENCHMARKS, help="`NAME --help` lists its options"
    )
    name = parser.parse_args(sys.argv[1:2]).name
    del sys.argv[1]
    runpy.run_module(f"bench.{BENCHMARKS[name][0]}", run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
