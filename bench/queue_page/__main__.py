"""Measure what the page of the merge queue costs at two sizes, and update the page."""

from __future__ import annotations

import argparse
import os
import shlex
import subprocess
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path

from bench.decide.processes import create_project
from bench.decide.tables import divide_rounds, format_goal_cells, format_table
from bench.decide.workload import read_children_cpu_s
from bench.pages import get_page, write_results
from bench.speed.fixtures import isolate_environment
from bench.speed.machine_info import format_machine_info
from bench.speed.timing import Samples, report_progress
from waggle.interfaces import system
from waggle.interfaces.commands.context import Context
from waggle.interfaces.web import diff_view, highlight, queue_page
from waggle.interfaces.web.site import PageRequest, Site

RATIO_MAX = 10
AGENT = """\
import os
name = os.environ["WAGGLE_PROMPT"].split()[1]
for path in (f"{name}.py", f"{name}_cli.py"):
    with open(path, "w") as file:
        for number in range(10):
            file.write(f"def {name}_{number}(price):\\n    return price + {number}\\n\\n")
"""


def open_queue(work_dir: Path, changes: int) -> Site:
    """Return the web UI of a new project in which `changes` changes are ready to land."""
    project = create_project(work_dir)
    tasks = project / ".git/tasks.md"
    tasks.write_text("".join(f"- Add module{number}\n" for number in range(changes)))
    agent = f"ann={shlex.join([sys.executable, '-c', AGENT])}"
    work = ["work", "--agent", agent, "--test", "true", "--no-sandbox"]
    for arguments in (["init"], ["import", str(tasks)], work):
        argv = [sys.executable, "-m", "waggle", *arguments]
        subprocess.run(argv, cwd=project, check=True, capture_output=True)
    context = Context(cwd=str(project), environ=os.environ, runtime=system.create_runtime())
    return Site(context, "secret")


def measure_load(site: Site, changes: int) -> float:
    """Return the CPU seconds that one load of the page takes, with git's, and no diff cached."""
    for module in (diff_view, highlight):
        for function in vars(module).values():
            if hasattr(function, "cache_clear"):
                function.cache_clear()
    before_s = time.process_time() + read_children_cpu_s()
    with site.open_context() as context:
        request = PageRequest(path={}, query={}, attention=site.get_attention(context))
        html = site.render_page(context, queue_page.build_queue_page(context, request))
    seconds = time.process_time() + read_children_cpu_s() - before_s
    assert html.count('class="diff-file"') == 2 * changes, "not every diff is unfolded"
    return seconds


def measure_sizes(work_dir: Path, few: int, repeats: int) -> str:
    """Return the table of results for `few` changes, and for ten times as many."""
    many = 10 * few
    report_progress("Running the queues...")
    with closing(open_queue(work_dir, few)) as small, closing(open_queue(work_dir, many)) as large:
        rounds = [(measure_load(small, few), measure_load(large, many)) for _ in range(repeats + 1)]
    # The first round has compiled the templates.
    short, long = (Samples(column) for column in zip(*rounds[1:], strict=True))
    header = ("CPU time of", f"{few} changes", f"{many} changes", "Ratio", "Goal", "Met")
    goal = format_goal_cells(divide_rounds(long, short), RATIO_MAX)
    return format_table(header, [["The page", short, long, *goal]])


def main() -> None:
    """Measure both sizes, print the results, and write them to the page."""
    parser = argparse.ArgumentParser(prog="python -m bench queue-page", description=__doc__)
    parser.add_argument("--repeats", type=int, default=7, help="rounds (default: 7)")
    parser.add_argument("--out", type=Path, default=get_page("queue-page"))
    options = parser.parse_args()
    load = os.getloadavg()[0]
    with tempfile.TemporaryDirectory(prefix="waggle-") as directory:
        work_dir = Path(directory)
        isolate_environment(work_dir)
        results = measure_sizes(work_dir, 5, options.repeats)
        machine = "\n".join(format_machine_info(work_dir, load))
    print(results)
    write_results(options.out, f"{results}\n\n{machine}")


if __name__ == "__main__":
    main()
