"""Measure the demo, `--help`, and what `make demo` installs."""

from __future__ import annotations

import argparse
import os
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from bench import pages
from bench.cpu_counter import open_cpu_counter
from bench.decide.tables import format_table
from bench.speed.commands import WAGGLE
from bench.speed.machine_info import format_machine_info
from bench.speed.timing import report_progress

DEMO_RUNS = 3
HELP_PAIRS = 15
BURN_S = 0.5
BURN = f"import time\nwhile time.process_time() < {BURN_S}: pass"
ORPHAN = ("sh", "-c", '"$@" &', "sh", sys.executable, "-c", BURN)
"""A process that nobody waits for, as a daemon is."""
SANDBOXED_ORPHAN = ("bwrap", "--dev-bind", "/", "/", "--unshare-pid", "sh", "-c", '("$@" &) | cat',
                    "sh", sys.executable, "-c", BURN)  # fmt: skip
# As after an installation, processes may keep their bytecode.
ENVIRON = {**os.environ, "PYTHONDONTWRITEBYTECODE": ""}


class Cost(NamedTuple):
    """The seconds that a command took."""

    cpu_s: float
    wall_s: float


def measure_cost(*argv: str | Path) -> Cost:
    """Run `argv` until its output ends, and return its cost with all descendants."""
    with open(open_cpu_counter(), "rb", buffering=0) as counter:
        started, own_started = time.perf_counter(), time.thread_time()
        process = subprocess.run(argv, env=ENVIRON, capture_output=True, text=True, check=False)
        (total_ns,) = struct.unpack("Q", counter.read(8))
        own_s = time.thread_time() - own_started
    if process.returncode != 0:
        raise SystemExit(f"nothing was written: {argv[0]} failed\n{process.stdout}{process.stderr}")
    return Cost(total_ns / 1e9 - own_s, time.perf_counter() - started)


def check_counter() -> str:
    """Return what the counter sees of processes that nobody waits for. Stop if it misses them."""
    orphan_s, sandboxed_s = (measure_cost(*argv).cpu_s for argv in (ORPHAN, SANDBOXED_ORPHAN))
    seen = f"{orphan_s:.2f} s for an orphan, and {sandboxed_s:.2f} s for one in a sandbox"
    if min(orphan_s, sandboxed_s) < 0.9 * BURN_S:
        raise SystemExit(f"nothing was measured: of {BURN_S} s, the counter saw {seen}")
    return f"Of {BURN_S} s that each used, the counter saw {seen}."


def measure_demo() -> Cost:
    """Return the cost of one run of the demo."""
    report_progress("waggle demo")
    with tempfile.TemporaryDirectory(prefix="waggle-bench-") as directory:
        return measure_cost(WAGGLE, "demo", "--folder", directory)


def measure_help_ratio() -> float:
    """Return the median ratio of the CPU time of `--help` to that of `--version`."""
    return statistics.median(
        measure_cost(WAGGLE, "--help").cpu_s / measure_cost(WAGGLE, "--version").cpu_s
        for _ in range(HELP_PAIRS)
    )


def count_demo_packages() -> int:
    """Return how many packages, besides pip's own, `make demo` installs in a fresh clone."""
    report_progress("make demo in a fresh clone")
    with tempfile.TemporaryDirectory(prefix="waggle-bench-") as directory:
        subprocess.run(["git", "clone", "-q", pages.ROOT, directory], check=True)
        make = ["make", "-s", f"PYTHON={sys.executable}"]
        plan = subprocess.check_output([*make, "-n", "demo"], cwd=directory, text=True)
        *installation, _demo = plan.splitlines()
        script = "\n".join(installation)
        subprocess.run(["sh", "-ec", script], cwd=directory, check=True, stdout=sys.stderr)
        installed = Path(directory).glob(".venv/lib/*/site-packages/*.dist-info")
        return sum(not path.name.startswith(("pip-", "setuptools-")) for path in installed)


def main() -> None:
    """Print the results, and with --write also put them on the page."""
    parser = argparse.ArgumentParser(prog="python -m bench first-run", description=__doc__)
    parser.add_argument("--write", action="store_true", help="update the page")
    args = parser.parse_args()
    load, _, _ = os.getloadavg()
    counter_check = check_counter()
    subprocess.run([sys.executable, "-m", "compileall", "-q", pages.ROOT / "src"], check=True)
    runs = sorted(measure_demo() for _ in range(DEMO_RUNS))
    median = runs[DEMO_RUNS // 2]
    rows = [
        ("`waggle demo`, CPU seconds", f"{median.cpu_s:.1f}"),
        ("`waggle demo`, elapsed seconds", f"{median.wall_s:.1f}"),
        ("CPU of `--help`, in multiples of `--version`", f"{measure_help_ratio():.1f}"),
        ("Packages that `make demo` installs", count_demo_packages()),
    ]
    lines = [
        *format_machine_info(Path(tempfile.gettempdir()), load),
        "",
        format_table(("What", "Result"), rows),
        "",
        f"The demo took {runs[0].cpu_s:.1f} to {runs[-1].cpu_s:.1f} s of CPU.",
        counter_check,
    ]
    sys.stdout.write("\n".join(lines) + "\n")
    if args.write:
        pages.write_results(pages.get_page("first-run"), "\n".join(lines))


if __name__ == "__main__":
    main()
