"""Web UI response times, with far more data than one queue run produces."""

from __future__ import annotations

import json
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.request import urlopen

from bench.speed import fixtures
from bench.speed.commands import WAGGLE, run_process
from bench.speed.sizes import Sizes
from bench.speed.table import Goal, Row, Section
from bench.speed.timing import Samples, make_timer, measure_alternately, report_progress
from waggle.agents.runs.publish import Claims, publish_commit
from waggle.log.entry import Agent
from waggle.state.tasks import find_task

_SETTING = (
    "A space with {tasks:,} tasks, one of which has {results} candidates. Two of them rewrite a "
    "lock file of {lines:,} lines. The baseline is the UI's script, a static file from the same "
    "server."
)
SMALL, SMALL_MIN = 7, 2
"""The number of candidates in the demo's race."""
PAGES = {"the summary": "", "the task board": "tasks", "the log": "log", "the agents": "agents"}
PAGE_S, PAGE_KB, PAINT_S = 1.0, 1000, 0.2


def measure(sizes: Sizes, directory: Path) -> Section:
    """Request each page alternately with a static file."""
    candidate_count, lines = max(SMALL_MIN, sizes.base_size // 20), 25 * sizes.base_size
    report_progress("the web UI")
    repo_dir = fixtures.create_repository(directory / "pages")
    queue = directory / "pages.md"
    queue.write_text("".join(f"- [ ] task number {n}\n" for n in range(5 * sizes.base_size)))
    run_process((WAGGLE, "import", queue), repo_dir)
    large, small = (
        _create_compared_task(repo_dir, candidate_count, lines),
        _create_compared_task(repo_dir, min(SMALL, candidate_count), 0),
    )
    rows: list[Row] = []
    with _run_web_server(repo_dir) as link:
        for label, path in (*PAGES.items(), (f"comparing {candidate_count} candidates", large)):
            rows += _measure_page(label, link, path, PAGE_S)
        rows += _measure_page(f"comparing {SMALL} candidates", link, small, PAINT_S)
    setting = _SETTING.format(tasks=5 * sizes.base_size, results=candidate_count, lines=lines)
    return Section(title="Web UI", setting=setting, rows=tuple(rows))


def _create_compared_task(repo_dir: Path, candidate_count: int, lines: int) -> str:
    """Create a task with candidates, two of which rewrite a file of `lines` lines.

    Returns the path of the page that compares those two.
    """
    lock = repo_dir / "package-lock.json"
    lock.write_text("".join(f"package {n}\n" for n in range(lines)))
    (repo_dir / "calc.py").write_text("def add(a, b):\n    return a - b\n")
    fixtures.run_git(repo_dir, "add", ".")
    fixtures.run_git(repo_dir, "commit", "--quiet", "--allow-empty", "-m", "begin")
    base = fixtures.run_git(repo_dir, "rev-parse", "HEAD")
    task: str = json.loads(run_process((WAGGLE, "task", "add", "x", "--json"), repo_dir).stdout)[
        "task"
    ]["id"]
    ids: list[str] = []
    with fixtures.open_space(repo_dir) as space:
        for number in range(candidate_count):
            (repo_dir / "calc.py").write_text(f"def add(a, b):\n    return a + b + {number}\n")
            if lines and number < 2:
                lock.write_text("".join(f"package {n} {number}\n" for n in range(lines)))
            fixtures.run_git(repo_dir, "add", ".")
            fixtures.run_git(repo_dir, "commit", "--quiet", "-m", "result")
            commit = fixtures.run_git(repo_dir, "rev-parse", "HEAD")
            by = Agent(name=f"agent-{number}")
            published = publish_commit(
                space, find_task(space.refresh_view(), task), commit, by, claims=Claims()
            )
            assert published is not None
            ids.append(published.id)
            fixtures.run_git(repo_dir, "reset", "--quiet", "--hard", base)
    return f"task/{task}?a={ids[0]}&b={ids[1]}"


@contextmanager
def _run_web_server(repo_dir: Path) -> Iterator[str]:
    argv = (WAGGLE, "web", "--json")
    with subprocess.Popen(argv, cwd=repo_dir, stdout=subprocess.PIPE, text=True) as server:
        assert server.stdout is not None
        try:
            yield next(
                event["message"]
                for event in map(json.loads, server.stdout)
                if event["event"] == "page"
            )
        finally:
            server.send_signal(signal.SIGINT)


def _measure_page(label: str, link: str, path: str, limit: float) -> list[Row]:
    responses: list[bytes] = []

    def fetch(address: str) -> None:
        with urlopen(address) as answer:  # noqa: S310 - our own server
            responses.append(answer.read())

    first = Samples((make_timer(lambda: fetch(link + path))(),))
    size = Samples((len(responses[0]) / 1000,), "KB")
    measured, file = measure_alternately(
        9,
        make_timer(lambda: fetch(link + path)),
        make_timer(lambda: fetch(f"{link}static/page.js")),
    )
    goal = Goal(limit=limit, of="figure")
    return [
        Row(
            label=label,
            measured=measured,
            baseline=file,
            baseline_label="the static script",
            goals=(goal,),
        ),
        Row(label="… first request", measured=first),
        Row(label="… size", measured=size, goals=(Goal(limit=PAGE_KB, of="figure"),)),
    ]
