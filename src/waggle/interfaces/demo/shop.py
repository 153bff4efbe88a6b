"""The demo's queue: how its project is set up, and what the queue run must show in the end."""

from __future__ import annotations

import os
import shlex
import shutil
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Literal, get_args

from msgspec import Struct

from waggle.core.log.space import LocalSpace
from waggle.core.votes.briefings import Briefing, Risk, read_briefings
from waggle.core.votes.stored_reasons import explain_reason
from waggle.interfaces.demo.project import (
    build_demo_environ,
    create_repository,
    find_examples_dir,
    install_agents,
    run_git,
    write_script,
)
from waggle.workqueue.integration.model import QueuedCandidate
from waggle.workqueue.scheduling.snapshot import Snapshot

AUTHORS = ("ann", "bob")
REVIEWER = "cay"
JOBS = 4
"""One for each attempt. Two changes conflict only if neither starts from the other."""
_GIT_SETTINGS = {
    "user.name": "demo",
    "user.email": "demo@waggle.invalid",
    "commit.gpgSign": "false",
    "core.hooksPath": ".git/hooks",
}
"""With these, landing works whatever the user's own git settings have or lack."""

ShopOutcome = Literal["failed", "left out", "ready to land", "in review"]
_OUTCOMES = get_args(ShopOutcome)


class ShopChange(Struct, frozen=True, kw_only=True):
    """What became of an agent's change in the demo's queue."""

    candidate: str
    """Its id."""
    title: str
    """The title of its task."""
    agent: str
    """The agent that made it."""
    outcome: ShopOutcome
    """Where it is now. `left out` is any other case, which the demo does not expect."""
    is_rebased: bool = False
    """Whether it replaces a candidate that conflicted with another change."""
    report: str = ""
    """The agent's final message."""
    reason: str = ""
    """The reason for its verdict."""
    risk: Risk | None = None
    """The reviewer's grade, if it was reviewed."""
    check: str = ""
    """What the reviewer asks a person to check."""


class ShopResult(Struct, frozen=True, kw_only=True):
    """The outcome of the demo's queue run."""

    folder: str
    """The directory of the queue's project."""
    launcher: str
    """The script that runs waggle in `folder`, with the key that can approve its changes."""
    tasks: int
    """The number of tasks in the queue."""
    changes: list[ShopChange]
    """Every change that the agents made, except those that a rebase has replaced."""
    tested: bool
    """Whether the changes that are ready to land passed the tests together."""

    def list_changes(self, outcome: ShopOutcome) -> list[ShopChange]:
        """Return the changes that have `outcome`."""
        return [change for change in self.changes if change.outcome == outcome]

    def list_failures(self) -> list[str]:
        """Return each way in which the outcome differs from what the demo should show."""
        failures = []
        ready = self.list_changes("ready to land")
        in_review = self.list_changes("in review")
        if not self.list_changes("failed"):
            failures.append("the queue did not catch the change that cheats")
        if not any(change.is_rebased for change in ready):
            failures.append("the queue did not rebase the change that conflicts")
        if [change.risk for change in in_review] != ["high"]:
            failures.append("the queue did not hold exactly the risky change for review")
        if not self.tested or len(ready) + len(in_review) != self.tasks:
            failures.append("the queue did not merge the other changes into a tested branch")
        return failures


class Shop:
    """A small project with a file of tasks, its agents, and a script that runs waggle in it."""

    def __init__(self, directory: Path, environ: Mapping[str, str]) -> None:
        """Create `directory` and everything in it."""
        self.path = directory / "shop"
        self.launcher = directory / "waggle"
        source = os.path.join(find_examples_dir(), "scripted", "shop")
        shutil.copytree(source, self.path, ignore=shutil.ignore_patterns("__pycache__"))
        create_repository(self.path, "Add prices")
        for name, value in _GIT_SETTINGS.items():
            run_git(self.path, environ, "config", name, value)
        agents = (*AUTHORS, REVIEWER)
        variables = install_agents(directory / "agents", "scripted/shop_agents.py", agents, environ)
        variables |= build_demo_environ(str(self.path), {})
        if choice := environ.get("WAGGLE_SANDBOX"):  # the launcher's commands run tests too
            variables["WAGGLE_SANDBOX"] = choice
        self.environ = {**environ, **variables}
        self.environ.pop("WAGGLE_REPO", None)  # it would send a child process to that repository
        self._write_launcher(variables)

    def _write_launcher(self, variables: Mapping[str, str]) -> None:
        # Only the demo's own key can approve here, and waggle may not be on the user's PATH.
        argv = [sys.executable, "-P", "-m", "waggle", "-C", str(self.path)]
        write_script(
            self.launcher,
            "# Runs waggle in the demo's project, with the demo's own key and agents.",
            *(f"export {name}={shlex.quote(value)}" for name, value in variables.items()),
            "# Without input, waggle does not offer to set a passphrase for that key.",
            f'exec {shlex.join(argv)} "$@" < /dev/null',
        )


def read_shop_result(shop: Shop, space: LocalSpace, snapshot: Snapshot) -> ShopResult:
    """Return what the log in `space` and its `snapshot` say about the queue run in `shop`."""
    queue = snapshot.queue
    replaced = {attempt.rebases for attempt in queue.attempts}
    briefings = read_briefings(space.read_snapshot(), queue.candidates)
    changes = []
    for attempt in queue.attempts:
        if attempt.candidate is None or attempt.candidate in replaced:
            continue
        candidate = queue.candidates[attempt.candidate]
        briefing = briefings.get(candidate.id, Briefing())
        change = ShopChange(
            candidate=candidate.id,
            title=queue.tasks[attempt.task].title,
            agent=attempt.vendor,
            outcome=_find_outcome(snapshot, candidate),
            is_rebased=attempt.rebases is not None,
            report=briefing.report,
            reason=explain_reason(candidate.verdict.reason) if candidate.verdict else "",
            risk=briefing.risk,
            check=briefing.review.check if briefing.review else "",
        )
        changes.append(change)
    changes.sort(key=lambda change: (_OUTCOMES.index(change.outcome), change.is_rebased))
    return ShopResult(
        folder=str(shop.path),
        launcher=str(shop.launcher),
        tasks=len(queue.tasks),
        changes=changes,
        tested=snapshot.has_passing_tip,
    )


def _find_outcome(snapshot: Snapshot, candidate: QueuedCandidate) -> ShopOutcome:
    if candidate.id in snapshot.branch.candidates:
        return "ready to land"
    if candidate.id in snapshot.review_branch.candidates:
        return "in review"
    if candidate.verdict and candidate.verdict.kind == "failed":
        return "failed"
    return "left out"
