"""Check that effects run at most once while callers, runners and the ledger's host are killed.

    python -m bench effects [--effects 1000] [--devices 8] [--races 10000] [--seed N]
                            [--out PAGE]

Fails if an effect happened twice or a lock had two holders.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

from bench.effects.effects import ALLOWED_OUTCOMES, ENGINES, Trial, create_device, git
from bench.effects.races import race_for_locks
from bench.effects.servers import run_etcd
from bench.pages import get_page, write_results
from bench.speed.timing import report_progress

RACERS = 4
GIT_RACE_FRACTION = 0.01
"""The fraction of the races that use a git remote as the ledger, where each write is a push."""
_METHOD_TEXT = (
    "{effects:,} effects were each requested by three of {devices} devices, half through a git "
    "remote and half through etcd. Then {racers} devices competed for locks. The run took "
    "{seconds:.0f} s with seed {seed}."
)


def format_table(outcomes: Counter[str], events: Counter[str]) -> str:
    """Return the outcomes and the injected faults as a Markdown table."""
    rows = [
        f"| {label} | {count:,} |" for part in (outcomes, events) for label, count in part.items()
    ]
    return "\n".join(["| Outcome | Count |", "|---|---|", *sorted(rows)])


def run_races(directory: Path, address: str, count: int) -> Counter[str]:
    """Race for locks on one backend, and count the races by their number of winners."""
    hub = directory / "races.git"
    git(directory, "init", "--quiet", "--bare", str(hub))
    name = "etcd" if address else "git"
    devices = [create_device(directory / f"{name}-racer-{n}", hub, address) for n in range(RACERS)]
    winners = race_for_locks(devices, [f"lock-{n}" for n in range(count)])
    labels = ("one winner" if count == 1 else f"{count} winners" for count in winners)
    return Counter(f"{name}: lock races with {label}" for label in labels)


def main() -> None:
    """Run the benchmark, print the results, and exit with an error if a guarantee was violated."""
    parser = argparse.ArgumentParser(
        prog="python -m bench effects", description="Check that effects run at most once."
    )
    parser.add_argument("--effects", type=int, default=1000)
    parser.add_argument("--devices", type=int, default=8)
    parser.add_argument(
        "--races",
        type=int,
        default=10_000,
        help="the number of lock races, 1 in 100 of them through git",
    )
    parser.add_argument("--seed", type=int, default=time.time_ns() % 1_000_000)
    parser.add_argument("--out", type=Path, default=get_page("effects"), help="the page")
    options = parser.parse_args()
    report_progress(f"seed {options.seed}")
    started, is_good = time.monotonic(), True
    with tempfile.TemporaryDirectory(prefix="waggle-once-") as name:
        directory = Path(name)
        outcomes, events = Counter[str](), Counter[str]()
        for engine in ENGINES:
            trial = Trial(directory / engine, options.seed, options.devices, engine)
            keys = [f"effect-{n}" for n in range(options.effects // len(ENGINES))]
            states = trial.run(keys)
            is_good = is_good and set(states) <= ALLOWED_OUTCOMES
            outcomes.update({f"{engine}: {label}": count for label, count in states.items()})
            events += trial.events
            report_progress(f"{engine}: {dict(states)}, {time.monotonic() - started:.0f} s")
        git_races = int(options.races * GIT_RACE_FRACTION)
        with run_etcd(directory) as address:
            races = run_races(directory, "", git_races) + run_races(
                directory, address, options.races - git_races
            )
    sizes = {"effects": options.effects, "devices": options.devices, "seed": options.seed}
    method = _METHOD_TEXT.format(racers=RACERS, seconds=time.monotonic() - started, **sizes)
    text = f"{method}\n\n{format_table(outcomes + races, events)}"
    print(text)
    write_results(options.out, text)
    if not is_good or any("one winner" not in label for label in races):
        sys.exit(
            "an effect happened twice or disagrees with the ledger, or a lock race did not have "
            "one winner"
        )


if __name__ == "__main__":
    os.environ["GIT_CONFIG_GLOBAL"] = os.environ["GIT_CONFIG_SYSTEM"] = os.devnull
    main()
