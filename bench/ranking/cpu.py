"""Measure the CPU time that a race spends on comparing recorded patches, without test runs.

  python -m bench comparison-cpu --name TEXT --repo CLONE --base REV --test CMD PATCH...

Each patch becomes an agent. CLONE is only read. The result is the row called TEXT on the page.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import re
import shlex
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from unittest.mock import patch

from bench.pages import get_page, read_results, write_results
from waggle.agents.reviews import comparison
from waggle.interfaces.cli.main import main as run_waggle
from waggle.testrunner.comparison import differential
from waggle.testrunner.runs import runner
from waggle.testrunner.suites.suite_runner import SuiteRunner
from waggle.testrunner.verdicts import mutation_check

STEPS = ("Mutated tests", "Comparison", "Search", "Calls in the sandbox")


class Meter:
    """CPU seconds by step. The comparison and the search run alone, so all CPU time is theirs."""

    def __init__(self) -> None:
        self.seconds: dict[str, float] = dict.fromkeys(STEPS, 0.0)
        self.calls: Counter[str] = Counter()
        self._stack: list[str] = []
        self._last = 0.0

    def _charge(self) -> None:
        now = sum(os.times()[:4])
        if self._stack and self._stack[-1] in STEPS:
            self.seconds[self._stack[-1]] += now - self._last
        self._last = now

    def wrap_step(
        self, step: str, function: Callable[..., Awaitable[object]]
    ) -> Callable[..., Awaitable[object]]:
        """Return `function`, charging this process and its children to `step` while it runs."""

        async def run(*args: object, **kwargs: object) -> object:
            self._charge()
            self._stack.append(step)
            self.calls[step] += 1
            try:
                return await function(*args, **kwargs)
            finally:
                self._charge()
                self._stack.remove(step)

        return run

    def wrap_thread(self, step: str, function: Callable[..., object]) -> Callable[..., object]:
        """Return `function`, charging only its thread to `step`, because tests run meanwhile."""

        def run(*args: object) -> object:
            start = time.thread_time()
            result = function(*args)
            self.seconds[step] += time.thread_time() - start
            self.calls[step] += 1
            return result

        return run

    def wrap_sandbox(
        self, step: str, function: Callable[..., Awaitable[object]]
    ) -> Callable[..., Awaitable[object]]:
        """Return `run_in_sandbox`, charging the search's commands to `step`.

        Sandboxed processes are not accounted to their parent, so their shell reports their time.
        """

        async def run(
            env: object, tree: object, command: str, log: str, *args: object, **kwargs: object
        ) -> object:
            if self._stack != ["Search"]:
                return await function(env, tree, command, log, *args, **kwargs)
            result = await function(env, tree, f"{command}; times", log, *args, **kwargs)
            output = await asyncio.to_thread(Path(log).read_bytes)
            for minutes, seconds in re.findall(rb"(\d+)m([\d.]+)s", output)[-4:]:
                self.seconds[step] += 60 * int(minutes) + float(seconds)
            self.calls[step] += 1
            return result

        return run


@contextlib.contextmanager
def measure_steps() -> Iterator[Meter]:
    """Measure the races that this process runs. It must not have imported the race command yet."""
    meter = Meter()
    with contextlib.ExitStack() as stack:
        for owner, name, wrap, step in (
            (mutation_check, "mutate_base_tests", meter.wrap_thread, "Mutated tests"),
            (comparison, "compare_candidates", meter.wrap_step, "Comparison"),
            (differential, "run_calls_on_all_candidates", meter.wrap_step, "Search"),
            (runner, "run_in_sandbox", meter.wrap_sandbox, "Calls in the sandbox"),
            (SuiteRunner, "_run", meter.wrap_step, "Test runs"),
        ):
            stack.enter_context(patch.object(owner, name, wrap(step, getattr(owner, name))))
        yield meter


def race_patches(clone: Path, base: str, test: str, patches: Sequence[Path]) -> Meter:
    """Race `patches` in a new repository that has the files of `base`."""
    archive = subprocess.check_output(["git", "-C", clone, "archive", base])
    texts = [path.read_bytes() for path in patches]
    with tempfile.TemporaryDirectory(prefix="waggle-cpu-") as scratch:
        repo, agents = Path(scratch, "repo"), Path(scratch, "agents")
        repo.mkdir()
        agents.mkdir()
        subprocess.run(["tar", "-x", "-C", repo], input=archive, check=True)
        identity = (["config", "user.name", "bench"], ["config", "user.email", "b@waggle.invalid"])
        for command in (["init", "-q"], *identity, ["add", "-Af"], ["commit", "-qm", "Base"]):
            subprocess.run(["git", "-C", repo, *command], check=True)
        arguments = ["race", "Fix the bug.", "--test", test, "--readable", str(agents)]
        for number, text in enumerate(texts, 1):
            script = agents / f"agent{number}"
            script.with_suffix(".patch").write_bytes(text)
            script.write_text('#!/bin/sh\nexec git apply --whitespace=nowarn "$0.patch"\n')
            script.chmod(0o755)
            arguments += ["--agent", shlex.quote(str(script))]
        home = patch.dict(os.environ, HOME=str(Path(scratch, "home")))
        with home, contextlib.chdir(repo), measure_steps() as meter:
            Path.home().mkdir()
            run_waggle(arguments)
    return meter


def main() -> None:
    """Run one race and write its row."""
    parser = argparse.ArgumentParser(prog="python -m bench comparison-cpu", description=__doc__)
    for name in ("--name", "--repo", "--base", "--test"):
        parser.add_argument(name, required=True)
    parser.add_argument("--out", default=get_page("comparison-cpu"), type=Path)
    parser.add_argument("patches", metavar="PATCH", nargs="+", type=Path)
    options = parser.parse_args()
    meter = race_patches(Path(options.repo), options.base, options.test, options.patches)
    if not meter.calls["Comparison"]:
        raise SystemExit("nothing was measured, because the race compared no candidates")
    cells = [f"{meter.seconds[step]:.1f}" if meter.calls[step] else "not run" for step in STEPS]
    row = f"| {options.name} | {' | '.join(cells)} | {sum(meter.seconds.values()):.1f} |"
    header = [f"| Race | {' | '.join(STEPS)} | Total |", "|---" * (len(STEPS) + 2) + "|"]
    rows = read_results(options.out).splitlines()[len(header) :]
    kept = [old for old in rows if not old.startswith(f"| {options.name} |")]
    write_results(options.out, "\n".join([*header, *sorted([*kept, row])]))
    print(row)


if __name__ == "__main__":
    main()
