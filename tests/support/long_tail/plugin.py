"""The pytest option `--groups`, with which `.ci/run` runs some groups and reports the others."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.long_tail.groups import (
    MAIN,
    PASSES_FILE,
    compute_digest,
    find_group,
    load_groups,
    load_passes,
    save_passes,
    select_groups,
)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--groups",
        metavar="SELECTION",
        help="default, all, main, long-tail, or one group in tests/long_tail.toml",
    )
    parser.addoption(
        "--record-passes",
        action="store_true",
        help="with --groups, record those that pass; only for a run of all slow tests",
    )


def pytest_configure(config: pytest.Config) -> None:
    selection = config.getoption("groups")
    if selection is None:
        return
    try:
        run = GroupRun(config.rootpath, selection)
    except ValueError as error:
        raise pytest.UsageError(f"No slow tests were run. {error}") from error
    config.pluginmanager.register(run)


class GroupRun:
    """Deselects the tests of other groups, and keeps the outcome of each selected group."""

    def __init__(self, root: Path, selection: str) -> None:
        self.root = root
        self.groups = load_groups(root)
        # Hash before the tests start, so that an edit during the run is not recorded as tested.
        self.digests = {name: compute_digest(root, group) for name, group in self.groups.items()}
        passes = load_passes(root)
        self.changed = {name for name in self.groups if passes.get(name) != self.digests[name]}
        self.selected = select_groups(selection, self.groups, self.changed)
        self.collected: Counter[str] = Counter()
        self.passed: Counter[str] = Counter()
        self.seconds: Counter[str] = Counter()
        self.failed_or_skipped: set[str] = set()

    # Run last, so that the counts do not include the tests that `-m` deselects.
    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(
        self, config: pytest.Config, items: list[pytest.Item]
    ) -> None:
        kept = []
        left_out = []
        for item in items:
            name = find_group(self.groups, item.nodeid)
            self.collected[name] += 1
            if name in self.selected:
                kept.append(item)
            else:
                left_out.append(item)
        items[:] = kept
        config.hook.pytest_deselected(items=left_out)
        if hasattr(config, "workeroutput"):
            config.workeroutput["collected"] = dict(self.collected)

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node) -> None:
        """Take the counts from a worker, because xdist's controller collects nothing itself."""
        output = getattr(node, "workeroutput", {})  # a worker that crashed has none
        self.collected |= Counter(output.get("collected"))

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        """Keep a group from passing if one of its files yields no tests at all."""
        if report.passed:
            return
        for name, group in self.groups.items():
            if any(path.startswith(report.nodeid) for path in group.tests):
                self.failed_or_skipped.add(name)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        name = find_group(self.groups, report.nodeid)
        self.seconds[name] += report.duration
        if not report.passed:
            self.failed_or_skipped.add(name)
        elif report.when == "call":
            self.passed[name] += 1

    def pytest_terminal_summary(
        self, terminalreporter: pytest.TerminalReporter, config: pytest.Config
    ) -> None:
        if hasattr(config, "workeroutput"):
            return
        terminalreporter.section("groups, with the time of their tests summed over all workers")
        for line in self.format_groups():
            terminalreporter.write_line(line)
        if not config.getoption("record_passes"):
            return
        # Options such as -k, --ignore and --lf would let a part of a group stand for all of it.
        if os.environ.get("PYTEST_ADDOPTS"):
            terminalreporter.write_line("No group was recorded, because PYTEST_ADDOPTS is set.")
        elif self.record_passes():
            terminalreporter.write_line(f"Updated {PASSES_FILE}. Commit it with your change.")

    def format_groups(self) -> Iterator[str]:
        """Yield a line for each group, and how to run those that were left out."""
        names = [MAIN, *self.groups]
        width = max(map(len, names))
        for name in names:
            yield f"{name:<{width}}  {self.collected[name]:>4} tests  {self.format_outcome(name)}"
        left_out = set(names) - self.selected
        if left_out:
            count = sum(self.collected[name] for name in left_out)
            yield (
                f"Left out {count} tests. `.ci/run --all` runs every group, "
                "and `.ci/run GROUP` runs one."
            )

    def format_outcome(self, name: str) -> str:
        """Say what this run did with a group."""
        if name in self.selected:
            return f"{self.passed[name]} passed in {self.seconds[name]:.0f} s"
        if name == MAIN:
            return "left out"
        summary = self.groups[name].summary
        if name in self.changed:
            return f"left out, though it has not passed with these files: {summary}"
        return f"left out: {summary}"

    def has_passed(self, name: str) -> bool:
        """Return whether every test of a group ran and passed."""
        if name in self.failed_or_skipped:
            return False
        return 0 < self.passed[name] == self.collected[name]

    def record_passes(self) -> bool:
        """Save the digests of the groups that passed. Return whether the record changed."""
        before = load_passes(self.root)
        passes = {name: digest for name, digest in before.items() if name in self.groups}
        for name in self.groups:
            if self.has_passed(name):
                passes[name] = self.digests[name]
            elif name in self.selected and name in self.failed_or_skipped:
                # Code outside its sources may have broken it, so the next run must try it again.
                passes.pop(name, None)
        if passes == before:
            return False
        save_passes(self.root, passes)
        return True
