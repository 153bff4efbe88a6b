"""A state in which one round makes every kind of write, and a process that is killed in it.

    python -m tests.support.forge.busy_round DIRECTORY URL REPOSITORY NOW_MS WHEN [WRITE...]

runs one round against Gitea with the token in `GITEA_TOKEN`. It kills itself `before` or `after`
the first call of one of the named writes, and prints that name.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, cast
from unittest.mock import patch

from tests.support.snapshots import trusting

from waggle.base.git.locate import find_repository
from waggle.base.utils.process import Job, ProcessResult
from waggle.core.log.space import LocalSpace, Runtime
from waggle.forge.driver import ForgeDriver
from waggle.forge.drivers.gitea import GiteaDriver
from waggle.forge.http import HttpClient, HttpOptions
from waggle.forge.model import ForgeLocation
from waggle.forge.reconciler import reconcile
from waggle.forge.tokens import Token
from waggle.interfaces import system
from waggle.interfaces.registry import REGISTRY
from waggle.workqueue.integration.loader import compute_tests_digest
from waggle.workqueue.records.branch import TreeCheck
from waggle.workqueue.records.forge import list_feedback, list_pulls
from waggle.workqueue.records.forge_entries import ForgeRevision
from waggle.workqueue.settings.forge_settings import ForgeSettings

if TYPE_CHECKING:
    from tests.support.forge.devices import Device

WRITES = {
    "push branch", "create_comment", "create_pull_request", "update_pull_request",
    "close_pull_request", "set_status", "add_label",
}  # fmt: skip
"""The writes that the round makes on any forge."""
CI_ROUNDS = 0
"""Failing CI then needs a person immediately."""
READY, ASKING, RED, MERGED, ABANDONED, REVISED = range(1, 7)
Observer = Callable[[str, str], None]
"""Receives `before` or `after`, and the name of a call."""


def prepare_busy_round(device: Device) -> None:
    """Leave work for every kind of action."""
    forge = device.forge
    for number in range(READY, REVISED + 1):
        assert forge.create_issue(f"Issue {number}") == number
    device.reconcile_cleanly()
    candidates = {
        number: device.publish(number, {f"file-{number}": "first\n"})
        for number in (RED, MERGED, ABANDONED, REVISED)
    }
    device.reconcile_cleanly()
    listed = forge.open_driver().list_pull_requests("waggle/")
    pulls = {int(pull.branch.rpartition("-")[2]): pull for pull in listed}
    forge.submit_review(pulls[REVISED].number, "changes_requested", "Say second.")
    device.reconcile_cleanly()
    (feedback,) = list_feedback(trusting(device.space.refresh_view(), [device.space.replica]))
    device.append(
        ForgeRevision(
            task=feedback.task,
            slot=2,
            candidate=candidates[REVISED],
            feedback=(feedback.feedback_key,),
        )
    )
    device.publish(REVISED, {f"file-{REVISED}": "second\n"})
    device.publish(READY, {f"file-{READY}": "first\n"})
    device.ask(ASKING, "Which currency?")
    forge.merge_pull_request(pulls[MERGED].number)
    first_tree = device.open_round().take_snapshot().review_trees[1]
    device.append(
        TreeCheck(tree=first_tree, tests=compute_tests_digest(device.open_round().tests), exit=0)
    )
    device.sync()
    forge.report_check(pulls[RED].head, "ci", "failure")
    forge.close_issue(ABANDONED)
    forge.add_blocker(forge.create_issue("Blocked"), forge.create_issue("Blocker"))


def describe_outcome(device: Device) -> dict[str, object]:
    """Describe the forge and the log without ids, so that a duplicate makes a difference."""
    driver, round_ = device.forge.open_driver(), device.open_round()
    links, snapshot = device.read_links(), round_.take_snapshot()
    view = device.space.read_snapshot()
    outcome: dict[str, object] = {}
    for number, link in sorted(links.items()):
        issue = driver.get_issue(number)
        assert issue is not None
        pulls = driver.find_pull_requests(f"waggle/issue-{number}", "main")
        records = [item.body for item in list_pulls(view) if item.body.task == link.task]
        assert [item.number for item in records] == [pull.number for pull in pulls]
        assert not any(item.taken_over for item in records)
        outcome[issue.title] = (
            snapshot.tasks[link.task].state,
            issue.is_open,
            len(driver.list_comments(issue)),
            [(pull.state, pull.labels, len(driver.list_comments(pull))) for pull in pulls],
        )
        for record, pull in zip(records, pulls, strict=True):
            assert record.state == pull.state
            if pull.state == "open":
                assert record.candidate == snapshot.tasks[link.task].candidate
                assert record.head == pull.head
    shown = [task for task in snapshot.queue.tasks.values() if not task.dropped]
    return outcome | {"tasks": len(shown), "feedback": len(list_feedback(view))}


OUTCOME = {
    "Issue 1": ("done", True, 0, [("open", (), 0)]),
    "Issue 2": ("needs_input", True, 1, []),
    "Issue 3": ("done", True, 0, [("open", ("needs-human",), 1)]),
    "Issue 4": ("done", False, 0, [("merged", (), 0)]),
    "Issue 5": ("dropped", False, 0, [("closed", (), 1)]),
    "Issue 6": ("done", True, 0, [("open", (), 1)]),
    "Blocked": ("waiting", True, 1, []),
    "Blocker": ("ready", True, 0, []),
    "tasks": 7,
    "feedback": 1,
}
"""What `describe_outcome` returns once the work is done."""


class _ObservedDriver:
    def __init__(self, driver: ForgeDriver, observe: Observer) -> None:
        self._driver, self._observe = driver, observe
        self.location = driver.location

    def __getattr__(self, name: str) -> Callable[..., object]:
        return partial(self._call, name)

    def _call(self, method: str, /, *args: object, **keywords: object) -> object:
        self._observe("before", method)
        result = getattr(self._driver, method)(*args, **keywords)
        self._observe("after", method)
        return result


@contextmanager
def observe_calls(driver: ForgeDriver, observe: Observer) -> Iterator[ForgeDriver]:
    """Yield `driver`, and report its calls, git's pushes and the appends to any log."""
    run_job, write_lines = Job.run, LocalSpace.write

    def run_observed(job: Job, argv: Sequence[str], data: bytes = b"") -> ProcessResult:
        if "push" not in argv:
            return run_job(job, argv, data)
        name = "push branch" if ":refs/heads/" in argv[-1] else "push other"
        observe("before", name)
        result = run_job(job, argv, data)
        observe("after", name)
        return result

    def write_observed(*args: object) -> object:
        observe("before", "append")
        written = write_lines(*args)  # type: ignore[arg-type]
        observe("after", "append")
        return written

    with patch.object(Job, "run", run_observed), patch.object(LocalSpace, "write", write_observed):
        yield cast("ForgeDriver", _ObservedDriver(driver, observe))


def run_until_killed(
    directory: str, url: str, repository: str, now_ms: str, when: str, *writes: str
) -> None:
    def kill_at_write(moment: str, name: str) -> None:
        if moment == when and name in writes:
            os.write(1, name.encode())
            os.kill(os.getpid(), signal.SIGKILL)

    location = ForgeLocation(kind="gitea", url=url, repository=repository)
    options = HttpOptions(now_ms=system.now_ms, sleep_s=system.sleep_s)
    gitea = GiteaDriver(HttpClient(location, Token(os.environ["GITEA_TOKEN"]), options))
    runtime = Runtime(now_ms=lambda: int(now_ms), entropy=os.urandom)
    space = LocalSpace(find_repository(directory, {}), "main", REGISTRY, runtime)
    settings = ForgeSettings(kind="gitea", url=url, repository=repository, ci_rounds=CI_ROUNDS)
    with observe_calls(gitea, kill_at_write) as driver:
        report = reconcile(space, driver, settings, os.environ, tests=("true",), wait_s=1)
    assert (report.failed, report.busy) == ((), ""), report


if __name__ == "__main__":
    run_until_killed(*sys.argv[1:])
