"""Run a benchmark: `python -m bench NAME [OPTION]...`."""

from __future__ import annotations

import argparse
import runpy
import sys

BENCHMARKS = {
    "speed": ("speed", "the cost of commands, appends and a large log"),
    "pace": ("pace", "what waggle adds to a task, beside a plain script"),
    "fleet": ("fleet", "many short-lived workers on one git remote"),
    "steering": ("steering", "the delay until a running agent has a message"),
    "sandbox": ("sandbox", "the cost of each sandbox backend, also with a large node_modules"),
    "services": ("services", "the cost and the isolation of a PostgreSQL server for every run"),
    "forge": ("forge", "API requests to GitHub, GitLab and Gitea, when idle and for each task"),
    "coordination": ("coordination", "per-device logs compared with a coordinator"),
    "replay": ("replay", "replay the commits of a clone through `waggle work`"),
    "replay-table": ("replay.table", "turn the result files of `replay` into its page"),
    "pairs": ("replay.pairs", "race real commits against wrong variants of themselves"),
    "applications": ("applications", "steps of CI that are lost in public applications"),
    "cheats": ("cheats", "attempts to pass the tests without doing the task"),
    "ranking": ("ranking", "the vote weighting, compared with other methods"),
    "agreement": ("ranking.agreement", "the choice and the review order, on recorded patches"),
    "question": ("ranking.question", "the value of one tie-breaking question"),
    "comparison-cpu": ("ranking.cpu", "the CPU time of comparing the candidates of a race"),
    "projects": ("projects", "races in third-party projects, without configuration"),
    "clients": ("clients", "real coding clients against a scripted model"),
    "shared-files": ("shared_files", "lines lost when several programs edit one file"),
}
"""The module and the description of each benchmark, by name."""


def main() -> None:
    """Run the named benchmark with the remaining arguments."""
    rows = (f"  {name:<14}{description}" for name, (_, description) in BENCHMARKS.items())
    parser = argparse.ArgumentParser(
        prog="python -m bench",
        usage="%(prog)s NAME [OPTION]...",
        description="Run a benchmark and update its page in docs/benchmarks.",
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
