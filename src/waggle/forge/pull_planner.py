"""Decide what to do about each branch and its pull requests. All of this is pure.

Comments and labels come before the log entry that records their cause. A round that is killed in
between plans them again, and they are idempotent; once the entry exists, they are never planned.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from waggle.forge import feedback, pull_notices
from waggle.forge.actions import Action, AddLabel, AppendEntries, Plan, PostComment, RoundFailure
from waggle.forge.model import CommitStatus, PullRequest
from waggle.forge.pull_actions import (
    CloseIssue,
    ClosePullRequest,
    CommentOnIssue,
    OpenPullRequest,
    PushBranch,
    SetStatus,
    UpdateDescription,
)
from waggle.forge.pull_description import is_text_outdated
from waggle.forge.pull_model import (
    STATUS_NAME,
    Lane,
    Notice,
    ObservedPull,
    Offer,
    OutdatedOffer,
    PullsState,
)
from waggle.forge.pull_offers import OUTDATED_STATUS
from waggle.state.forge import CI_LABELS, format_review_label
from waggle.state.forge_entries import ForgePull
from waggle.utils.text import format_count
from waggle.workqueue.scheduling.scheduler import CLOSED_PULLS_MAX
from waggle.workqueue.settings.forge_settings import NEEDS_HUMAN_LABEL, ForgeSettings

_CLOSED_BATCH = "the batch's pull request was closed"
_UNTESTED = CommitStatus(
    name=STATUS_NAME, state="success", description="no known conflict; not yet tested with others"
)


def plan_pulls(state: PullsState, settings: ForgeSettings) -> Plan:
    """Return the actions that bring branches, pull requests and the log into agreement."""
    actions: list[Action] = []
    failures: list[RoundFailure] = []
    notes: list[str] = []
    ready: list[tuple[Lane, Offer]] = []
    for lane in state.lanes:
        # A merge or a rejection changes what the queue offers, so the rest waits for the next pass.
        if endings := [action for item in lane.pulls for action in _plan_ending(lane, item, state)]:
            actions += endings
            continue
        if lane.open_pull is not None:
            actions += _plan_open_pull(lane, lane.open_pull, state, settings)
        notice = find_notice(lane)
        if notice is not None:
            if lane.issue is not None and not lane.is_notice_posted:
                actions.append(CommentOnIssue(subject=lane.name, number=lane.issue, notice=notice))
            notes.append(f"{lane.name}: {notice.summary}")
        if _is_blocked_by_foreign_branch(lane):
            failures.append(_report_foreign_branch(lane))
        elif offer := find_unopened_offer(lane):
            ready.append((lane, offer))
    open_count = state.unobserved_count + sum(lane.open_pull is not None for lane in state.lanes)
    free = max(settings.max_pull_requests - open_count, 0)
    # Pushes that keep failing must not use up the places of those that would succeed.
    ready.sort(key=lambda item: item[0].was_refused)
    for lane, offer in ready[:free]:
        actions += _plan_opening(lane, offer)
    if waiting := len(ready[free:]):
        limit = format_count(settings.max_pull_requests, "open pull request")
        notes.append(f"the limit of {limit} holds back {format_count(waiting, 'candidate')}")
    return Plan(actions=tuple(actions), failures=tuple(failures), notes=tuple(notes))


# --- opening -------------------------------------------------------------------------------------


def find_unopened_offer(lane: Lane) -> Offer | None:
    """Return the lane's offer if it needs a new pull request."""
    offer = lane.offer
    if offer is None or lane.open_pull is not None:
        return None
    offered = {change.candidate for change in offer.changes}
    if any(item.state == "merged" and item.candidate in offered for item in lane.records):
        return None  # this device has not fetched the merge yet
    if lane.issue is not None:
        return offer if _count_rejections(lane.records) < CLOSED_PULLS_MAX else None
    last = lane.list_records(lane.records[-1].number) if lane.records else []
    declined = {item.candidate for item in last if item.needs_human == _CLOSED_BATCH}
    return None if declined == offered else offer


def find_notice(lane: Lane) -> Notice | None:
    """Return why the lane's task gets no pull request, if a person has to know."""
    if lane.remote_head is not None and _is_blocked_by_foreign_branch(lane):
        return pull_notices.describe_foreign_branch(lane.branch, lane.remote_head.commit)
    return lane.notice


def _count_rejections(records: Sequence[ForgePull]) -> int:
    return len({item.number for item in records if item.state == "closed" and not item.withdrawn})


def _is_blocked_by_foreign_branch(lane: Lane) -> bool:
    head = lane.remote_head
    if head is None or head.is_own or find_unopened_offer(lane) is None:
        return False
    return not any(item.state == "merged" and item.head == head.commit for item in lane.records)


def _report_foreign_branch(lane: Lane) -> RoundFailure:
    return RoundFailure(
        subject=lane.name,
        action="open a pull request",
        code="would_lose",
        message=f"branch {lane.branch} has commits that waggle did not make; it was not touched, "
        "and the candidate is kept",
        next_step="Rename that branch on the forge, then run `waggle forge sync`.",
    )


def _plan_opening(lane: Lane, offer: Offer) -> Iterator[Action]:
    if _needs_push(lane, offer):
        yield _plan_push(lane, offer, lane.name, None)
    yield OpenPullRequest(subject=lane.name, branch=lane.branch, offer=offer)


def _needs_push(lane: Lane, offer: Offer) -> bool:
    head = lane.remote_head
    if head is None or not head.is_own or head.has_conflicts:
        return True
    return (head.changes, head.reverted) != (offer.changes, offer.reverted)


def _plan_push(lane: Lane, offer: Offer, subject: str, number: int | None) -> PushBranch:
    expected = lane.remote_head.commit if lane.remote_head else ""
    return PushBranch(
        subject=subject, branch=lane.branch, offer=offer, expected=expected, number=number
    )


# --- merged and closed ---------------------------------------------------------------------------


def _plan_ending(lane: Lane, observed: ObservedPull, state: PullsState) -> Iterator[Action]:
    """Record that a pull request was merged or closed, unless the log knows."""
    pull = observed.pull
    if pull.state == "open":
        return
    is_elsewhere = pull.base != state.target
    is_merged = pull.state == "merged" and not is_elsewhere
    known = {item.state for item in lane.list_records(pull.number)}
    if "merged" in known or (known == {"closed"} and not is_merged):
        return
    if not (records := _build_records(lane, observed)):
        return
    if is_merged:
        issues = state.issue_by_task
        for number in [issues[item.task] for item in records if item.task in issues]:
            yield CloseIssue(subject=_format_subject(pull), number=number)
        commit = pull.merge_commit or None
        records = [
            replace(item, state="merged", merge_commit=commit, needs_human="", withdrawn=False)
            for item in records
        ]
    elif lane.withdrawal or is_elsewhere:
        records = [
            replace(item, state="closed", withdrawn=True, needs_human="") for item in records
        ]
    elif lane.issue is None:
        yield _plan_comment(pull, pull_notices.describe_closed_batch(pull.number))
        records = [
            replace(item, state="closed", withdrawn=True, needs_human=_CLOSED_BATCH)
            for item in records
        ]
    else:
        is_last = _count_rejections(lane.records) + 1 >= CLOSED_PULLS_MAX
        notice = pull_notices.describe_rejection(pull.number, records[0].candidate, is_last=is_last)
        yield _plan_comment(pull, notice)
        records = [
            replace(item, state="closed", withdrawn=False, needs_human="") for item in records
        ]
    yield from _plan_recording(lane, pull, records, f"record that it was {records[0].state}")


# --- open ----------------------------------------------------------------------------------------


def _plan_open_pull(
    lane: Lane, observed: ObservedPull, state: PullsState, settings: ForgeSettings
) -> Iterator[Action]:
    pull, before = observed.pull, lane.list_records(observed.pull.number)
    subject = _format_subject(pull)
    records = _build_open_records(lane, observed, state.target)
    if not records:
        return
    if any(item.state == "closed" for item in before):
        # That takes back a rejection, and so changes what the queue offers.
        yield from _plan_recording(lane, pull, records, "record that it was reopened")
        return
    if records[0].taken_over:
        if not any(item.taken_over for item in before):
            yield _plan_comment(pull, pull_notices.describe_takeover(pull.number))
        yield from _plan_recording(lane, pull, records, _describe_recording(records[0]))
        return
    if lane.withdrawal and not records[0].withdrawn:
        yield from _plan_recording(lane, pull, records, _describe_recording(records[0]))
        yield _plan_comment(pull, pull_notices.describe_withdrawal(pull.number, lane.withdrawal))
        yield ClosePullRequest(subject=subject, number=pull.number, reason=lane.withdrawal)
        return
    yield from _plan_updates(lane, observed, records, state, settings)


def _plan_updates(
    lane: Lane,
    observed: ObservedPull,
    records: Sequence[ForgePull],
    state: PullsState,
    settings: ForgeSettings,
) -> Iterator[Action]:
    """Plan the feedback, the push, the text and the status of a pull request that waggle owns."""
    pull, subject = observed.pull, _format_subject(observed.pull)
    offer = _choose_offer(lane, observed)
    is_replaced = offer is not None and _needs_push(lane, offer)
    is_current = not is_replaced and pull.head == observed.head.commit
    responses: list[Action] = []
    if is_current and offer is not None and not records[0].needs_human:
        plan = feedback.plan_feedback(observed, state.feedback, state.failed_revisions, settings)
        if plan.needs_human:
            yield AddLabel(subject=subject, item=pull, label=NEEDS_HUMAN_LABEL)
            quotes = (state.hook_quotes.get(item.candidate) for item in observed.head.changes)
            quote = next(filter(None, quotes), "")
            notice = pull_notices.describe_needs_human(pull.number, plan.needs_human, quote)
            yield _plan_comment(pull, notice)
            records = [replace(item, needs_human=plan.needs_human) for item in records]
        if plan.entries:
            sources = {"ci": "the failing CI", "review": "the requested changes"}
            what = " and ".join(dict.fromkeys(sources[entry.source] for entry in plan.entries))
            summary = f"send {what} to the agent"
            responses.append(AppendEntries(subject=subject, summary=summary, bodies=plan.entries))
    # The record comes before the push, so that a push that keeps failing does not hide the state.
    yield from _plan_recording(lane, pull, records, _describe_recording(records[0]))
    yield from responses
    if offer is not None and is_replaced:
        yield _plan_push(lane, offer, subject, pull.number)
    elif offer is None and lane.status == OUTDATED_STATUS:
        head = observed.head
        offer = OutdatedOffer(changes=head.changes, reverted=head.reverted, is_draft=pull.is_draft)
    if offer is not None and is_text_outdated(pull.body, offer):
        yield UpdateDescription(
            subject=subject, number=pull.number, offer=offer, replaces_title=lane.issue is None
        )
    if is_current and (status := _find_status_change(lane, observed)):
        yield SetStatus(subject=subject, pull=pull, status=status)


def _choose_offer(lane: Lane, observed: ObservedPull) -> Offer | None:
    """Return the offer. An approved batch takes no more tasks, which would void the approval."""
    offer, head = lane.offer, observed.head
    if (
        offer is not None
        and feedback.summarize_reviews(observed.reviews) == "approved"
        and head.changes
        and offer.changes[: len(head.changes)] == head.changes
    ):
        return replace(offer, changes=head.changes)
    return offer


def _find_status_change(lane: Lane, observed: ObservedPull) -> CommitStatus | None:
    shown = next((check for check in observed.checks if check.name == STATUS_NAME), None)
    status = lane.status
    if status is None and shown is not None and shown.state != "success":
        status = _UNTESTED  # a past test run remains a fact, but a past obstacle would mislead
    if status is None or not observed.can_set_status:
        return None
    return None if shown is not None and shown.description == status.description else status


# --- records -------------------------------------------------------------------------------------


def _build_records(lane: Lane, observed: ObservedPull) -> list[ForgePull]:
    """Return a record for each task in a pull request, which keeps what the log says otherwise."""
    pull, before = observed.pull, lane.list_records(observed.pull.number)
    by_task = {item.task: item for item in before}
    contents = {change.task: change.candidate for change in observed.head.changes}
    records = []
    for task, candidate in (contents or {item.task: item.candidate for item in before}).items():
        new = ForgePull(task=task, candidate=candidate, number=pull.number, branch=lane.branch)
        head = observed.head.commit or None
        records.append(
            replace(
                by_task.get(task, new),
                candidate=candidate,
                url=pull.url,
                head=head,
                repository_id=lane.repository_id,
            )
        )
    return records


def _build_open_records(lane: Lane, observed: ObservedPull, target: str) -> list[ForgePull]:
    pull, before = observed.pull, lane.list_records(observed.pull.number)
    needs_human = next((item.needs_human for item in before if item.state == "open"), "")
    # A person who reopens what waggle has closed wants it open.
    is_kept_open = bool(lane.withdrawal) and any(item.withdrawn for item in before)
    return [
        replace(
            item,
            state="open",
            draft=pull.is_draft,
            ci=feedback.summarize_ci(observed.checks),
            review=feedback.summarize_reviews(observed.reviews),
            review_answered=observed.is_review_answered,
            taken_over=not observed.head.is_own or pull.base != target,
            needs_human=needs_human,
            withdrawn=is_kept_open,
        )
        for item in _build_records(lane, observed)
    ]


def _describe_recording(record: ForgePull) -> str:
    """Name the state of an open pull request, so that the output shows what has changed."""
    facts = (
        "draft" if record.draft else "open",
        CI_LABELS.get(record.ci),
        format_review_label(record.review, is_answered=record.review_answered),
    )
    return f"record its state ({', '.join(filter(None, facts))})"


def _plan_recording(
    lane: Lane, pull: PullRequest, records: Sequence[ForgePull], summary: str
) -> Iterator[Action]:
    """Append the `records` that are new, and withdraw the tasks that have left the pull request."""
    tasks = {item.task for item in records}
    left = [
        replace(item, state="closed", withdrawn=True, needs_human="")
        for item in lane.list_records(pull.number)
        if item.task not in tasks and item.state == "open"
    ]
    if changed := [item for item in (*left, *records) if item not in lane.records]:
        yield AppendEntries(subject=_format_subject(pull), summary=summary, bodies=tuple(changed))


def _format_subject(pull: PullRequest) -> str:
    return f"pull request #{pull.number}"


def _plan_comment(pull: PullRequest, notice: Notice) -> PostComment:
    return PostComment(
        subject=_format_subject(pull),
        item=pull,
        key=notice.key,
        text=notice.text,
        summary=f"comment that {notice.summary}",
    )
