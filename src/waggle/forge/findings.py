"""Turn what a round has planned and failed to do into the waits that outlast it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from waggle.base.actions import Reason, UserAction
from waggle.base.utils.text import join_sentences
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.forge.actions import RoundFailure
from waggle.forge.failure_text import describe_failure
from waggle.forge.issue_facts import format_subject
from waggle.forge.pull_model import format_pull_subject
from waggle.workqueue.attention.forge_waits import ROUND_SUBJECT, ForgeWait, RoundFindings
from waggle.workqueue.landing.host_notices import clean_host_text
from waggle.workqueue.records.forge import list_pulls, read_issue_links

_TOKEN_FAILURES = frozenset({"no_token", "bad_token", "missing_scope"})
_PROJECT_FAILURES = _TOKEN_FAILURES | {
    "missing_repository", "missing_label", "rate_limited", "unreachable",
}  # fmt: skip
"""They have one remedy, whichever issue or pull request has met them."""
_RESTART_STEP = (
    "If a running worker got the token from an environment variable, restart that worker."
)


def collect_findings(
    space: LocalSpace,
    waits: Iterable[ForgeWait],
    failures: Sequence[RoundFailure],
    *,
    is_complete: bool,
) -> RoundFindings:
    """Return what a round has found, given the `waits` of its plans and its `failures`."""
    # A device that holds the lease is doing the same work, and a branch that moved is read again.
    found = [*waits, *(_build_wait(space, item) for item in failures if item.code != "busy")]
    unsettled = {item.subject for item in failures if item.may_pass or not item.action}
    return RoundFindings(
        waits=tuple(_add_links(space.read_snapshot(), found)),
        is_complete=is_complete,
        unsettled=unsettled - {ROUND_SUBJECT},
    )


def _build_wait(space: LocalSpace, failure: RoundFailure) -> ForgeWait:
    message = clean_host_text(space, failure.message)
    step = failure.next_step
    if failure.forge_failure in _TOKEN_FAILURES:
        step = join_sentences(step, _RESTART_STEP)
    is_about_project = failure.forge_failure in _PROJECT_FAILURES
    subject = ROUND_SUBJECT if is_about_project else failure.subject
    cause = describe_failure(subject, failure.action, message)
    return ForgeWait(
        subject=subject,
        # An outage is one fault, although its errors vary.
        key="passing" if failure.may_pass else failure.forge_failure or failure.code,
        reason=Reason(cause, failure.remedies or (UserAction(label=step),)),
        candidate=failure.candidate,
        is_failure=True,
        may_pass=failure.may_pass,
    )


def _add_links(view: ViewSnapshot, waits: Sequence[ForgeWait]) -> list[ForgeWait]:
    """Give the waits without an address the task and the address that the log has for them."""
    if not waits or not view.has_entries("forge"):
        return list(waits)
    links: dict[str, tuple[str | None, str]] = {
        format_subject(link.number): (link.task, link.url)
        for link in read_issue_links(view).values()
        if link.duplicate_of is None
    }
    for pull in (stored.body for stored in list_pulls(view)):
        subject = format_pull_subject(pull.number)
        is_batch = subject in links
        links[subject] = (None if is_batch else pull.task, pull.url)
    linked = []
    for wait in waits:
        if wait.url or wait.subject not in links:
            linked.append(wait)
        else:
            task, url = links[wait.subject]
            linked.append(replace(wait, task=wait.task or task, url=url))
    return linked
