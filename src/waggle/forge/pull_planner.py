"""Decide what to do about each branch and its pull requests. All of this is pure.

A comment about an event comes before the log entry that records the event. A round that is killed
in between plans it again, and it is posted once. A comment about a lasting state comes last, and is
planned for as long as the pull request lacks it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from waggle.base.actions import Reason, UserAction, format_reason
from waggle.base.utils.text import format_count
from waggle.forge import feedback, pull_notices
from waggle.forge.actions import (
    Action,
    AddLabel,
    AppendEntries,
    Plan,
    PostComment,
    RemoveLabel,
    RoundFailure,
)
from waggle.forge.model import CommitStatus, PullRequest
from waggle.forge.pull_actions import (
    CloseIssue,
    ClosePullRequest,
    CommentOnIssue,
    OpenPullRequest,
    PushBranch,
    ReportRevision,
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
    format_pull_subject,
)
from waggle.forge.pull_offers import OUTDATED_STATUS
from waggle.forge.round import format_marker
from waggle.workqueue.attention.forge_waits import ForgeWait
from waggle.workqueue.records.forge import CI_LABELS, format_review_label
from waggle.workqueue.records.forge_entries import ForgeFeedback, ForgePull
from waggle.workqueue.scheduling.retries import CLOSED_PULLS_MAX
from waggle.workqueue.settings.forge_settings import NEEDS_HUMAN_LABEL, ForgeSettings

_CLOSED_BATCH = "the batch's pull request was closed"
"""It is stored in the log and matched later, so it must not be reworded."""
_UNTESTED = CommitStatus(
    name=STATUS_NAME, state="success", description="no known conflict; not yet tested with others"
)


def plan_pulls(state: PullsState, settings: ForgeSettings) -> Plan:
    """Return the actions that bring branches, pull requests and the log into agreement."""
    actions: list[Action] = []
    failures: list[RoundFailure] = []
    notes: list[str] = []
    waits: list[ForgeWait] = []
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
            notes.append(notice.format_note(lane.name))
        waits += _iter_waits(lane, notice)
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
        wait = _describe_full_limit(waiting, settings.max_pull_requests)
        notes.append(format_reason(wait.reason))
        waits.append(wait)
    return Plan(
        actions=tuple(actions), failures=tuple(failures), notes=tuple(notes), waits=tuple(waits)
    )


def _iter_waits(lane: Lane, notice: Notice | None) -> Iterator[ForgeWait]:
    """Yield why `lane`, which has `notice`, gets no pull request until a person acts."""
    if notice is not None and notice.remedies:
        yield notice.build_wait(lane.name, is_posted=lane.is_notice_posted)
    if _is_declined_batch(lane):
        yield _describe_declined_batch(lane)


def _describe_full_limit(waiting_count: int, open_max: int) -> ForgeWait:
    waiting = format_count(waiting_count, "finished change")
    limit = format_count(open_max, "open pull request")
    cause = (
        f"waggle cannot open a pull request for {waiting} yet, because it has reached its limit of "
        f"{limit}."
    )
    remedies = (
        UserAction(label="To make room, merge one of waggle's open pull requests"),
        UserAction(
            label="To allow more at once, raise `max_pull_requests` under [forge] in .waggle.toml"
        ),
    )
    return ForgeWait(subject="open pull requests", key="limit", reason=Reason(cause, remedies))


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
        return offer if lane.rejections < CLOSED_PULLS_MAX else None
    return None if _is_declined_batch(lane) else offer


def _is_declined_batch(lane: Lane) -> bool:
    """Return whether a person has closed the pull request for exactly what the batch offers."""
    if lane.offer is None or lane.open_pull is not None or not lane.records:
        return False
    last = lane.list_records(lane.records[-1].number)
    declined = {item.candidate for item in last if item.needs_human == _CLOSED_BATCH}
    return declined == {change.candidate for change in lane.offer.changes}


def _describe_declined_batch(lane: Lane) -> ForgeWait:
    cause = (
        "The pull request that holds all queued changes was closed without merging. Those changes "
        "are still queued, but waggle opens no other pull request until the queue has different "
        "changes."
    )
    remedies = (
        UserAction(label="If you want these changes after all, reopen the pull request"),
        UserAction(
            label="If only some of them should land, reject the others with `waggle reject`"
        ),
    )
    return ForgeWait(
        subject=format_pull_subject(lane.records[-1].number),
        key="closed",
        reason=Reason(cause, remedies),
        was_announced=True,  # the comment comes before the record that it was closed
    )


def find_notice(lane: Lane) -> Notice | None:
    """Return why the lane's task gets no pull request, if a person has to know."""
    if lane.remote_head is not None and _is_blocked_by_foreign_branch(lane):
        return pull_notices.describe_foreign_branch(lane.branch, lane.remote_head.commit)
    return lane.notice


def _is_blocked_by_foreign_branch(lane: Lane) -> bool:
    """Return whether the branch has commits of others that no earlier pull request contained."""
    head, offer = lane.remote_head, find_unopened_offer(lane)
    if head is None or head.is_own or offer is None or not lane.needs_push(offer):
        return False
    return not any(item.head == head.commit for item in lane.records)


def _report_foreign_branch(lane: Lane) -> RoundFailure:
    return RoundFailure(
        subject=lane.name,
        action="open a pull request",
        code="would_lose",
        message=(
            f"the branch {lane.branch} has commits that waggle did not make. waggle has not "
            "touched that branch, and keeps the agent's change"
        ),
        next_step="Rename that branch on the remote, then run `waggle forge sync`.",
        remedies=(
            UserAction(
                label=(
                    f"Rename the branch {lane.branch} on the remote, or delete it if nobody needs "
                    "its commits"
                )
            ),
        ),
    )


def _plan_opening(lane: Lane, offer: Offer) -> Iterator[Action]:
    if lane.needs_push(offer):
        head = lane.remote_head
        merged = {item.head for item in lane.records if item.state == "merged"}
        # Their commits stay in the history, but closing the pull request declined their contents.
        is_kept = head is not None and not head.is_own and head.commit not in merged
        yield PushBranch(
            subject=lane.name,
            branch=lane.branch,
            offer=offer,
            head=head and replace(head, shared=None),
            extends=is_kept,
        )
    yield OpenPullRequest(subject=lane.name, branch=lane.branch, offer=offer)


# --- merged and closed ---------------------------------------------------------------------------


def _plan_ending(lane: Lane, observed: ObservedPull, state: PullsState) -> Iterator[Action]:
    """Record that a pull request was merged or closed, unless the log knows."""
    pull = observed.pull
    if pull.state == "open":
        return
    is_merged, before = pull.state == "merged", lane.list_records(pull.number)
    known = {item.state for item in before}
    if "merged" in known:
        return
    if known == {"closed"} and not is_merged:
        explained = [replace(item, reason=observed.reason) for item in before if not item.withdrawn]
        if explained and observed.reason:  # it may be written after closing
            yield from _plan_recording(lane, pull, explained, "record why it was closed")
        return
    is_elsewhere = pull.base != state.target
    if not (records := _build_records(lane, observed)):
        return
    if is_merged:
        issues = state.issue_by_task
        for record in (item for item in records if item.task in issues):
            yield CloseIssue(
                subject=_format_subject(pull), number=issues[record.task], pull=pull, record=record
            )
        # Without a commit, the candidate counts as landed whatever the target contains.
        commit = None if is_elsewhere else pull.merge_commit or None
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
        is_last = lane.rejections + 1 >= CLOSED_PULLS_MAX
        notice = pull_notices.describe_rejection(
            pull.number, is_explained=bool(observed.reason), is_last=is_last
        )
        yield _plan_comment(pull, notice)
        records = [
            replace(item, state="closed", withdrawn=False, needs_human="", reason=observed.reason)
            for item in records
        ]
    yield from _plan_recording(lane, pull, records, f"record that it was {records[0].state}")


# --- open ----------------------------------------------------------------------------------------


def _plan_open_pull(
    lane: Lane, observed: ObservedPull, state: PullsState, settings: ForgeSettings
) -> Iterator[Action]:
    pull, before = observed.pull, lane.list_records(observed.pull.number)
    subject = _format_subject(pull)
    takeover = _explain_takeover(lane, observed, state.target)
    records = _build_open_records(lane, observed, settings, is_taken_over=bool(takeover))
    if not records:
        return
    if any(item.state == "closed" for item in before):
        # That takes back a rejection, and so changes what the queue offers.
        yield from _plan_recording(lane, pull, records, "record that it was reopened")
    elif _is_reshaped(before, records[0]):  # that too changes what the queue offers and knows
        yield from _plan_recording(lane, pull, records, "record what others have pushed")
    elif takeover:
        yield from _plan_recording(lane, pull, records, _describe_recording(records[0]))
        yield from _plan_notices(observed, [pull_notices.describe_takeover(pull.number, takeover)])
    elif lane.withdrawal and not records[0].withdrawn:
        yield from _plan_recording(lane, pull, records, _describe_recording(records[0]))
        yield _plan_comment(pull, pull_notices.describe_withdrawal(pull.number, lane.withdrawal))
        yield ClosePullRequest(subject=subject, number=pull.number, reason=lane.withdrawal)
    elif records[0].labeled and records[0].needs_human and NEEDS_HUMAN_LABEL not in pull.labels:
        records = [
            replace(item, needs_human="", labeled=False, resets=item.resets + 1) for item in records
        ]
        yield from _plan_recording(
            lane,
            pull,
            records,
            f"let the agent try again, because the label {NEEDS_HUMAN_LABEL} was removed",
        )
    else:
        yield from _plan_updates(lane, observed, records, state, settings)


def _is_reshaped(before: Sequence[ForgePull], record: ForgePull) -> bool:
    """Return whether others have changed the contents of a pull request since its last record."""
    return any(old.candidate == record.candidate and old.commit != record.commit for old in before)


def _explain_takeover(lane: Lane, observed: ObservedPull, target: str) -> str:
    """Return why waggle leaves an open pull request to people, or "" if it does not.

    The clause goes into the marker of a comment, so it must not be reworded.
    """
    if observed.pull.base != target:
        return f"its base is no longer {target}"
    if lane.is_released:
        return "the label was removed from its issue"
    return lane.withdrawal if observed.head.shared else ""


def _plan_updates(
    lane: Lane,
    observed: ObservedPull,
    records: Sequence[ForgePull],
    state: PullsState,
    settings: ForgeSettings,
) -> Iterator[Action]:
    """Plan the feedback, the push, the text and the status of a pull request that waggle serves."""
    pull, head, subject = observed.pull, observed.head, _format_subject(observed.pull)
    offer = _choose_offer(lane, observed)
    is_pushed = offer is not None and lane.needs_push(offer) and not lane.overlap
    is_current = not is_pushed and pull.head == head.commit
    before = {item.task: item for item in lane.list_records(pull.number)}
    replaced = [
        (old, new)
        for new in records
        if (old := before.get(new.task, new)).candidate != new.candidate
    ]
    plan = feedback.FeedbackPlan()
    needs_human = "" if replaced else records[0].needs_human
    if is_current:
        plan = feedback.plan_feedback(lane, observed, records[0].resets, state, settings)
        # Nobody knows yet whether the cause has ended while CI runs again or nothing is offered.
        is_rerun = feedback.is_ci_running(observed.checks, settings)
        kept = needs_human if is_rerun or offer is None else ""
        needs_human = next(iter(plan.stops.values()), kept)
    for old, new in replaced:
        reviewers = {review.author for review in feedback.list_open_requests(observed.reviews)}
        yield ReportRevision(
            subject=subject, pull=pull, old=old, new=new, reviewers=tuple(sorted(reviewers))
        )
    if needs_human and NEEDS_HUMAN_LABEL not in pull.labels:
        yield AddLabel(subject=subject, item=pull, label=NEEDS_HUMAN_LABEL)
    # Neither a revision nor a push that CI has yet to see resets the rounds, or bots could keep
    # waggle going for ever.
    is_unseen = records[0].ci == "none" and any(
        (entry.pull, entry.source) == (pull.number, "ci") for entry in state.feedback
    )
    may_reset = not (replaced or is_unseen)
    records = [_update_stop(item, needs_human, pull, may_reset=may_reset) for item in records]
    # The record comes before the push, so that a push that keeps failing does not hide the state.
    yield from _plan_recording(lane, pull, records, _describe_recording(records[0]))
    if plan.entries:
        summary = f"send {_describe_feedback(plan.entries)} to the agent"
        yield AppendEntries(subject=subject, summary=summary, bodies=tuple(plan.entries))
    if offer is not None and is_pushed:
        yield PushBranch(
            subject=subject,
            branch=lane.branch,
            offer=offer,
            head=lane.remote_head,
            extends=observed.is_reviewed or not head.is_own,
            number=pull.number,
        )
    yield from _plan_text(lane, observed, None if lane.overlap else offer)
    if is_current and (status := _find_status_change(lane, observed)):
        yield SetStatus(subject=subject, pull=pull, status=status)
    yield from _plan_notices(observed, [*plan.stops, *plan.notices])
    if records[0].labeled and not needs_human:
        yield RemoveLabel(subject=subject, item=pull, label=NEEDS_HUMAN_LABEL)


def _update_stop(
    record: ForgePull, needs_human: str, pull: PullRequest, *, may_reset: bool
) -> ForgePull:
    """Return `record` with what is left to a person now."""
    has_ended = record.needs_human and not needs_human and may_reset
    is_waggles_label = bool(needs_human or record.needs_human or record.labeled)
    return replace(
        record,
        needs_human=needs_human,
        labeled=is_waggles_label and NEEDS_HUMAN_LABEL in pull.labels,
        resets=record.resets + 1 if has_ended else record.resets,
    )


def _describe_feedback(entries: Sequence[ForgeFeedback]) -> str:
    sources = {"ci": "the failing CI", "review": "the requested changes"}
    names = (
        "the conflict with others' commits" if item.redo_on else sources[item.source]
        for item in entries
    )
    return " and ".join(dict.fromkeys(names))


def _plan_text(lane: Lane, observed: ObservedPull, offer: Offer | None) -> Iterator[Action]:
    pull, head = observed.pull, observed.head
    if offer is None and lane.status == OUTDATED_STATUS:
        offer = OutdatedOffer(changes=head.changes, reverted=head.reverted, is_draft=pull.is_draft)
    if offer is not None and (observed.has_old_evidence or is_text_outdated(pull.body, offer)):
        shared = tuple(item.candidate for item in lane.list_records(pull.number) if item.commit)
        yield UpdateDescription(
            subject=_format_subject(pull), number=pull.number, offer=offer, shared=shared
        )


def _plan_notices(observed: ObservedPull, notices: Sequence[Notice]) -> Iterator[Action]:
    for notice in {notice.key: notice for notice in notices}.values():
        if format_marker(notice.key) not in observed.markers:
            yield _plan_comment(observed.pull, notice)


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
                base=None,
                commit=None,
                repository_id=lane.repository_id,
            )
        )
    return records


def _build_open_records(
    lane: Lane, observed: ObservedPull, settings: ForgeSettings, *, is_taken_over: bool
) -> list[ForgePull]:
    pull, head, before = observed.pull, observed.head, lane.list_records(observed.pull.number)
    # A person who reopens what waggle has closed wants it open.
    is_kept_open = bool(lane.withdrawal) and any(item.withdrawn for item in before)
    # In a batch, nobody knows to which candidate the others' changes belong.
    base, commit = head.shared if head.shared and lane.issue is not None else (None, None)
    last = next((item for item in before if item.state == "open"), None)
    return [
        replace(
            item,
            state="open",
            draft=pull.is_draft,
            ci=feedback.summarize_ci(observed.checks, settings),
            review=feedback.summarize_reviews(observed.reviews),
            review_answered=observed.is_review_answered,
            taken_over=is_taken_over or not head.is_own,
            shared=not (is_taken_over or head.is_own),
            base=base,
            commit=commit,
            needs_human=last.needs_human if last else "",
            labeled=last is not None and last.labeled,
            resets=(last or item).resets,
            reason="",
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
    return format_pull_subject(pull.number)


def _plan_comment(pull: PullRequest, notice: Notice) -> PostComment:
    return PostComment(
        subject=_format_subject(pull),
        item=pull,
        key=notice.key,
        text=notice.text,
        summary=f"comment that {notice.summary}",
    )
