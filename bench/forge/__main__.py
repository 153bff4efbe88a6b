"""Count the API requests that the reconciler makes while it is idle, and for each task."""

from __future__ import annotations

import argparse
import os
import statistics
import tempfile
import time
from collections import deque
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest import mock

from tests.conftest import World
from tests.support.forge.bare_repository import IDENTITY
from tests.support.forge.devices import create_devices
from tests.support.forge.github.world import DESCRIPTIONS, GitHubWorld
from tests.support.forge.world import ForgeWorld

from bench import pages
from bench.forge import gitlab
from bench.speed.timing import report_progress
from waggle.forge.drivers.github import GitHubDriver
from waggle.forge.http import RECALL_AGE_S_MAX, SETTLE_MS, HttpClient, HttpOptions
from waggle.forge.http_transport import HttpTransport, Response
from waggle.forge.model import PullRequest
from waggle.forge.pull_model import format_issue_branch
from waggle.forge.tokens import Token

POLL_S = 60
POLLS_PER_HOUR = 3600 // POLL_S
GITHUB_REQUESTS_PER_HOUR = 5000


@dataclass(frozen=True)
class Sizes:
    """The size of the repository and the length of the measurement."""

    open_issues: int = 100
    pull_requests: int = 5
    few_closed: int = 10
    many_closed: int = 300
    finished_tasks: int = 3
    idle_polls: int = RECALL_AGE_S_MAX // POLL_S
    """The requests repeat with this period, in which each cached detail expires once."""


@dataclass
class Count:
    """A number of requests, and how many of them were not answered with 304 Not Modified."""

    total: float = 0
    full: float = 0


@dataclass
class Meter:
    """Runs the rounds of one device, each a simulated minute after the one before."""

    forge: ForgeWorld
    world: World
    clone_url: str
    sizes: Sizes
    skipped_s: float = 0
    waiting: deque[int] = field(default_factory=deque)
    """The issues that have no pull request yet, oldest first."""
    pulls: deque[PullRequest] = field(default_factory=deque)

    def __post_init__(self) -> None:
        [self.device] = create_devices(
            self.world, self.forge, self.clone_url, max_pull_requests=self.sizes.pull_requests
        )

    def skip_time(self, seconds: float) -> None:
        self.skipped_s += seconds

    def poll(self, *, is_idle: bool = False) -> Count:
        """Run one round with a new driver, and count its requests."""
        count, exchange = Count(), HttpTransport.exchange

        def count_exchange(*args: Any, **options: Any) -> Response:  # noqa: ANN401 - passed on
            response = exchange(*args, **options)
            count.total += 1
            count.full += response.status != 304
            return response

        self.skip_time(POLL_S)
        options = HttpOptions(
            now_ms=lambda: int(self.skipped_s * 1000),
            sleep_s=self.skip_time,
            cache_dir=str(self.world.directory / "measured-cache"),
        )
        client = HttpClient(self.forge.location, Token(self.forge.get_token()), options)
        driver = GitHubDriver(client)
        with closing(driver), mock.patch.object(HttpTransport, "exchange", count_exchange):
            report = self.device.reconcile(driver)
        assert (report.failed, report.planned) == ((), ()), report
        assert not (is_idle and report.done), report
        return count

    def add_closed_issues(self, count: int) -> None:
        for _ in range(count):
            self.forge.close_issue(self.forge.create_issue("An old issue"))

    def add_open_issues(self) -> None:
        """Add the backlog. Every fifth issue has a comment, and every tenth a blocker."""
        for index in range(1, self.sizes.open_issues + 1):
            number = self.forge.create_issue(f"Issue {index}", "Add a file.")
            if index % 5 == 0:
                self.forge.comment_on_issue(number, "Keep it short.")
            if index % 10 == 0:
                self.forge.add_blocker(number, self.waiting[-1])
            else:
                self.waiting.append(number)

    def open_pull_request(self) -> list[Count]:
        """Take the next task to a green and approved pull request, in two rounds."""
        number = self.waiting.popleft()
        self.device.publish(number, {f"{number}.txt": "Done\n"})
        opening = self.poll()
        [pull] = self.forge.open_driver().find_pull_requests(format_issue_branch(number), "main")
        self.pulls.append(pull)
        self.forge.report_check(pull.head, "test", "success")
        self.forge.submit_review(pull.number, "approved")
        return [opening, self.poll()]

    def replace_task(self) -> list[Count]:
        """Run the four rounds in which one task each is merged, added, offered and approved."""
        self.forge.merge_pull_request(self.pulls.popleft().number)
        merging = self.poll()
        self.waiting.append(self.forge.create_issue("A new issue", "Add a file."))
        return [merging, self.poll(), *self.open_pull_request()]

    def measure_idle_polls(self) -> list[Count]:
        # The drivers do not cache the details of an item that has only just changed.
        time.sleep(SETTLE_MS / 1000 + 1)
        self.poll()
        return [self.poll(is_idle=True) for _ in range(self.sizes.idle_polls)]


def _add_counts(counts: list[Count], factor: float = 1) -> Count:
    return Count(
        factor * sum(count.total for count in counts), factor * sum(count.full for count in counts)
    )


def _summarize_idle_polls(polls: list[Count], closed: int) -> dict[str, Count]:
    median = Count(
        statistics.median(poll.total for poll in polls),
        statistics.median(poll.full for poll in polls),
    )
    return {
        f"Idle poll (median), {closed} closed issues": median,
        f"Idle hour, {closed} closed issues": _add_counts(polls, POLLS_PER_HOUR / len(polls)),
    }


def measure_github(sizes: Sizes) -> dict[str, Count]:
    """Return the requests of each situation, by the name of its row."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        forge = stack.enter_context(GitHubWorld(directory))
        meter = Meter(forge, stack.enter_context(closing(World(directory))), forge.clone_url, sizes)
        meter.add_closed_issues(sizes.few_closed)
        meter.add_open_issues()
        rows = {f"First round, which adds {sizes.open_issues} tasks": meter.poll()}
        for _ in range(sizes.pull_requests):
            meter.open_pull_request()
        rows |= _summarize_idle_polls(meter.measure_idle_polls(), sizes.few_closed)
        report_progress("GitHub is halfway")
        rounds = [count for _ in range(sizes.finished_tasks) for count in meter.replace_task()]
        meter.add_closed_issues(sizes.many_closed - sizes.few_closed - sizes.finished_tasks)
        rows |= _summarize_idle_polls(meter.measure_idle_polls(), sizes.many_closed)
        rows["One finished task"] = _add_counts(rounds, 1 / sizes.finished_tasks)
    report_progress("Measured GitHub")
    return rows


def format_results(rows: dict[str, Count]) -> str:
    lines = ["## GitHub", "", "| Situation | Requests | Not answered with 304 |", "|---|---:|---:|"]
    lines += [f"| {name} | {row.total:,.0f} | {row.full:,.0f} |" for name, row in rows.items()]
    charged = max(row.full for name, row in rows.items() if "hour" in name)
    lines.append(
        f"\nAn idle hour uses {100 * charged / GITHUB_REQUESTS_PER_HOUR:.1f} % of GitHub's "
        f"{GITHUB_REQUESTS_PER_HOUR:,} requests an hour."
    )
    return "\n".join(lines)


def main() -> None:
    """Measure the forges, and update their sections of the page."""
    parser = argparse.ArgumentParser(prog="python -m bench forge", description=__doc__)
    measurements = {
        "github": lambda: format_results(measure_github(Sizes())),
        "gitlab": gitlab.measure_free_plan,
    }
    parser.add_argument(
        "--forge", action="append", choices=measurements, help="measure only this one; repeatable"
    )
    kinds = parser.parse_args().forge or list(measurements)
    if "github" in kinds and not DESCRIPTIONS.is_dir():
        parser.error("the fake GitHub needs its API description, which `make test-all` installs")
    os.environ.update(IDENTITY, GIT_CONFIG_GLOBAL=os.devnull, GIT_CONFIG_SYSTEM=os.devnull)
    for kind in kinds:
        section = measurements[kind]()
        print(section)
        pages.write_results_section(pages.get_page("forge"), section)


if __name__ == "__main__":
    main()
