"""The result of `land`, and its text for the terminal and the web UI."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from waggle.base.actions import UserAction
from waggle.base.utils.model import Model
from waggle.base.utils.text import format_count, sanitize_line
from waggle.core.votes.doubts import Doubt
from waggle.core.votes.skipped_tests import SkippedTests
from waggle.interfaces.commands.landing.risky_changes import (
    RiskyChange,
    WarnedChange,
    format_risky_changes,
    format_warned_changes,
)
from waggle.interfaces.commands.output.notice_text import format_notices, format_other_targets
from waggle.interfaces.commands.output.untrusted_candidates import format_untrusted_candidates
from waggle.workqueue.attention.queue_notices import QueueNotice
from waggle.workqueue.integration.reverts import RevertedChange, describe_revert
from waggle.workqueue.landing.host_notices import PULL_REQUEST_ACTION, HostNotice, quote_host_notice
from waggle.workqueue.landing.landing import describe_skipped_hooks
from waggle.workqueue.landing.pull_request_text import summarize_tests


class Landed(Model, frozen=True, kw_only=True):
    """The outcome of landing: which branch moved, and to which commit."""

    branch: str
    """The name of the branch."""
    commit: str
    """The commit that the branch now points to."""
    before: str | None
    """The branch's previous commit, or None for a new branch."""
    results: list[str]
    """The ids of the candidates that landed."""
    text: str
    """Suggested text for a pull request."""
    pushed: bool
    """Whether it was pushed to a remote, rather than only updated locally."""
    taken_back: tuple[str, ...] = ()
    """Landed candidates that are now reverted: the rejected ones, and those taken out with them."""
    signed: bool = False
    """Whether the commits were signed, as `commit.gpgsign` requires."""
    tested: bool = True
    """False if the project has no test command."""
    already_failing: tuple[str, ...] = ()
    """Tests that fail on `commit` and are excused because the target failed them too."""
    awaiting_review: int = 0
    """The number of candidates that did not land because they await review."""
    in_pull_requests: int = 0
    """The number of candidates that land only through a forge's pull requests, or after them."""
    test_commands: tuple[str, ...] = ()
    """The commands with which `commit` was tested."""
    untrusted: dict[str, int] = msgspec.field(default_factory=dict)
    """The number of passing candidates that are ignored, by the untrusted device that made them."""
    remote: str | None = None
    """The remote that has the branch, if there is one."""
    update_command: str = ""
    """The command that brings the local branch up to date after a push to the target."""
    notices: tuple[QueueNotice, ...] = ()
    """The tasks that do not start or land until a person acts."""
    other_targets: dict[str, int] = msgspec.field(default_factory=dict)
    """The number of tasks that have yet to land on each other branch."""
    awaiting_rebase: int = 0
    """The number of tasks whose change conflicts or breaks the tests, and will be redone."""
    high_risk: tuple[RiskyChange, ...] = ()
    """The candidates that landed although a reviewer graded their risk as high."""
    host_notice: HostNotice | None = None
    """What the host said when it accepted the push of the target."""
    stale_log: str = ""
    """Why the log could not be synced first, and what was therefore not seen."""
    skipped_tests: SkippedTests | None = None
    """The tests that were skipped when `commit` passed."""
    missing_ci_steps: Doubt | None = None
    """The steps of the project's CI that the tests leave out, and `[skipped]` does not name."""
    failed_tasks: int = 0
    """The number of failed tasks whose changes conflict or break the tests."""
    warned: tuple[WarnedChange, ...] = ()
    """Those of `results` that have warnings."""
    skipped_hooks: tuple[str, ...] = ()
    """The git hooks that did not run because of the setting `skip_hooks`."""
    reverted: tuple[RevertedChange, ...] = ()
    """Why each of `taken_back` is reverted, and which candidate its task has afterwards."""


def format_landed(result: Landed) -> Iterator[str | UserAction]:
    """Yield the outcome of a landing, and then the Markdown for its pull request, if it has one."""
    yield from format_landing_outcome(result)
    if result.text:
        yield from ("Text for its pull request:", "", *result.text.splitlines())


def format_landing_outcome(result: Landed) -> Iterator[str | UserAction]:
    """Yield what has landed or was pushed, and then what was left out."""
    if result.text:
        yield from _format_pull_request_branch(result)
    elif result.before == result.commit:
        yield f"Nothing to land: {result.branch} is up to date, so nothing was pushed."
    else:
        yield from _format_moved_branch(result)
    yield from format_warned_changes(result.warned)
    if result.host_notice:
        yield from quote_host_notice(result.host_notice)
        yield PULL_REQUEST_ACTION
    if result.stale_log:
        yield f"Warning: {result.stale_log}"
    yield from _format_what_did_not_land(result)


def _format_pull_request_branch(result: Landed) -> Iterator[str]:
    changes = format_count(len(result.results), "change")
    branch = f"The branch {result.branch}, with {changes},"
    commit = result.commit[:12]
    if result.before == result.commit:
        yield f"{branch} is already up to date at {commit}."
    elif result.pushed:
        yield f"{branch} was pushed to {result.remote} at {commit}."
    elif result.before is None:
        yield f"{branch} was created locally at {commit}."
    else:
        yield f"{branch} was updated locally to {commit}."
    yield from _format_reverts_and_signing(result)
    if result.pushed:
        yield "To land its changes, open a pull request from that branch, and merge it."
    else:
        yield "It is only in this clone. To land its changes, push it, and open a pull request."


def _format_moved_branch(result: Landed) -> Iterator[str | UserAction]:
    landed = f"Landed {format_count(len(result.results), 'change')} on {result.branch}"
    if not result.results and result.taken_back:
        landed = f"Landed a revert on {result.branch}"
    branch = result.branch
    if result.pushed:
        landed += f", and pushed to {result.remote}"
        branch = f"{result.remote}/{result.branch}"
    yield f"{landed}."
    yield f"{branch} moved from {(result.before or '')[:12]} to {result.commit[:12]}."
    yield from _format_reverts_and_signing(result)
    yield summarize_tests(
        result.already_failing, result.skipped_tests, result.missing_ci_steps, tested=result.tested
    )
    for command in result.test_commands:
        yield f"  tested with: {sanitize_line(command)}"
    yield from format_risky_changes(result.high_risk)
    if result.update_command:
        yield f"Your local branch has not moved. To update it, run `{result.update_command}`."


def _format_reverts_and_signing(result: Landed) -> Iterator[str]:
    yield from describe_revert(result.reverted, "This")
    if result.signed:
        yield "The commits are signed."
    if result.skipped_hooks:
        yield describe_skipped_hooks(result.skipped_hooks)


def _format_what_did_not_land(result: Landed) -> Iterator[str | UserAction]:
    yield from format_untrusted_candidates(result.untrusted)
    yield from format_notices(result.notices)
    yield from format_other_targets(result.other_targets)
    if result.awaiting_review:
        yield (
            f"Left out {format_count(result.awaiting_review, 'change')} still waiting for your "
            "review."
        )
    if result.awaiting_rebase:
        yield (
            f"Left out {format_count(result.awaiting_rebase, 'change')} that would cause a merge "
            "conflict or break the tests. An agent has to rebase such a change before it can land."
        )
        yield UserAction(label="Start a worker", command="work", outcome="have an agent do that")
    if result.failed_tasks:
        yield (
            f"Left out {format_count(result.failed_tasks, 'failed task')}, whose changes would "
            "cause a merge conflict or break the tests. A failed task needs your decision."
        )
    if result.in_pull_requests:
        yield (
            f"Left out {format_count(result.in_pull_requests, 'change')} that can land only when a "
            "pull request is merged."
        )
    if result.awaiting_review or result.failed_tasks or result.in_pull_requests:
        yield UserAction(
            label="See what is left",
            command="status",
            outcome="see what was left out and what you can do about it",
            is_reading=True,
        )
