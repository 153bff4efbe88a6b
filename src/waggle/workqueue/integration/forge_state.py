"""What issues, pull requests and their feedback mean for the queue. Pure.

A merged pull request approves its candidate, and a closed one rejects it. Feedback asks for a
revision, which replaces the candidate once it is accepted. Until then the candidate stays on the
branch, so its dependents keep building on it. What others push to the pull request becomes part
of its candidate, so that the queue tests what would really be merged. From then on, no candidate
that was made without it takes that one's place.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.grouping import group_pairs
from waggle.workqueue.integration.model import Attempt, QueuedCandidate, QueuedTask
from waggle.workqueue.records.forge import StoredPull, TaskIssueLink
from waggle.workqueue.records.forge_entries import (
    FEEDBACK_PER_REVISION_MAX,
    ForgeFeedback,
    ForgePull,
    ForgeRevision,
    is_left_alone,
)

REVISION_FAILURES_MAX = 2
"""After this many failed revisions for the same feedback, it is left to a person."""
REVISION_STARTS_MAX = 8
"""The same applies once this many were started and never ended, because their worker was killed."""


class ForgeRecords(Struct, frozen=True, kw_only=True):
    """What trusted devices have recorded about the forge."""

    links: Mapping[str, TaskIssueLink] = {}
    pulls: Sequence[StoredPull] = ()
    feedback: Sequence[ForgeFeedback] = ()
    revision_runs: Mapping[tuple[str, str, int], ForgeRevision] = {}
    """What each run revises, by task, device and slot."""


def apply_issue_links(
    tasks: Mapping[str, QueuedTask], records: ForgeRecords
) -> Mapping[str, QueuedTask]:
    """Return `tasks` with their holds, and with one task for each issue."""
    if not records.links:
        return tasks
    originals = {task: link.duplicate_of or task for task, link in records.links.items()}
    merged = {pull.body.task for pull in records.pulls if pull.body.state == "merged"}
    closed = Counter(
        pull.body.task
        for pull in records.pulls
        if pull.body.state == "closed" and not pull.body.withdrawn and pull.body.task in tasks
        if pull.at > tasks[pull.body.task].edited_at
    )
    linked = {}
    for task in tasks.values():
        depends = tuple(dict.fromkeys(originals.get(other, other) for other in task.depends))
        linked[task.id] = replace(task, depends=depends)
        if link := records.links.get(task.id):
            linked[task.id] = replace(
                linked[task.id],
                is_from_forge=True,
                hold=link.hold,
                closed_pulls=closed[task.id],
                # Merging closes the issue, which must not drop the work that has landed.
                dropped=task.id not in merged and (task.dropped or link.duplicate_of is not None),
            )
    return linked


def apply_pull_requests(
    candidates: Mapping[str, QueuedCandidate],
    pulls: Sequence[StoredPull],
    revised: Mapping[str, str],
) -> dict[str, QueuedCandidate]:
    """Return `candidates` with the decisions that their pull requests stand for.

    `revised` maps each accepted revision to the candidate that it revises.
    """
    decided = dict(candidates)
    for old in decided.keys() & revised.values():
        decided[old] = replace(decided[old], is_superseded=True)
    for new in revised:  # the winner of a race does not lose its place by being revised
        if first := candidates.get(_follow_chain(new, revised)):
            decided[new] = replace(decided[new], chosen=first.chosen or decided[new].chosen)
    # All revisions of a candidate share one fate: a reviewer who closes it wants none of them.
    latest: dict[str, StoredPull] = {}
    for pull in sorted(pulls, key=lambda pull: pull.body.state == "merged"):
        if pull.body.candidate in candidates and not pull.body.withdrawn:
            latest[_follow_chain(pull.body.candidate, revised)] = pull
    explained_at = {
        pull.body.task: pull.at
        for pull in pulls
        if pull.body.state == "closed" and pull.body.reason
    }
    for candidate in list(decided.values()) if latest else ():
        if deciding := latest.get(_follow_chain(candidate.id, revised)):
            decided[candidate.id] = _apply_pull_request(candidate, deciding)
        elif candidate.at < explained_at.get(candidate.task, 0) and not candidate.approved:
            # A runner-up was made without knowing why its rival would be closed.
            decided[candidate.id] = replace(candidate, is_superseded=True)
    return decided


def _apply_pull_request(candidate: QueuedCandidate, pull: StoredPull) -> QueuedCandidate:
    at_ms = timestamp_to_millis(pull.at)
    if pull.body.state == "merged":
        if pull.body.candidate != candidate.id:
            return replace(candidate, is_superseded=True)
        # If the merge is real, the target has its commit, and the candidate has landed anyway.
        approved_at = 0 if pull.is_from_invited else at_ms
        return replace(
            candidate,
            is_superseded=False,
            approved_at=max(candidate.approved_at, approved_at),
            merged_as=pull.body.merge_commit or "",
            merged_at=at_ms,
            is_merged_by_invited=pull.is_from_invited,
        )
    if pull.body.state == "open":
        return _include_shared_change(candidate, pull)
    if candidate.rejected or candidate.approved_at > at_ms:
        return candidate
    rejection = f"pull request #{pull.body.number} was closed without being merged"
    if pull.body.reason:
        rejection += f"; take into account what its reviewers wrote\n{pull.body.reason}"
    return replace(
        candidate,
        rejected_at=at_ms,
        rejection=rejection,
        is_declined=True,
        closed_pull=pull.body.number,
    )


def _include_shared_change(candidate: QueuedCandidate, pull: StoredPull) -> QueuedCandidate:
    """Return `candidate` with the contents of its open pull request."""
    body = pull.body
    if body.candidate != candidate.id:
        return candidate
    if candidate.blame and candidate.blame.at < pull.changed_at:
        candidate = replace(candidate, blame=None)
    if body.base is None or body.commit is None:
        return candidate
    return replace(
        candidate,
        base=body.base,
        commit=body.commit,
        published_change=(candidate.base, candidate.commit),
        promised_tests=None,
        is_from_invited=candidate.is_from_invited or pull.is_from_invited,
    )


def protect_shared_changes(
    candidates: Mapping[str, QueuedCandidate],
    pulls: Sequence[StoredPull],
    attempts: Sequence[Attempt],
) -> dict[str, QueuedCandidate]:
    """Return the `candidates` that are affected by what others pushed to open pull requests."""
    changed = {}
    for pull in pulls:
        current = candidates.get(pull.body.candidate)
        if current is None or pull.body.state != "open" or not pull.shared_changes:
            continue
        is_wanted = not (current.rejected or current.is_outdated)
        for other in candidates.values():
            if other.task != current.task or other.id == current.id:
                continue
            # Such a candidate may well merge where the others' commits conflict or break a test.
            lacks_changes = other.at < pull.changed_at and current.id not in list_versions(
                other.id, attempts
            )
            gives_way = is_wanted and lacks_changes and not other.approved
            changed[other.id] = replace(
                other,
                is_superseded=other.is_superseded or gives_way,
                former_shared_change=pull.shared_changes.get(other.id),
            )
    return changed


def _follow_chain(start: str, steps: Mapping[str, str]) -> str:
    """Return the end of the chain of `steps` from `start`. Forged entries may form a cycle."""
    seen = set()
    while start in steps and start not in seen:
        seen.add(start)
        start = steps[start]
    return start


def iter_lineage(candidate: str, attempts: Sequence[Attempt]) -> Iterator[Attempt]:
    """Yield the attempt that made `candidate`, then those of the versions it was made from."""
    by_candidate = {attempt.candidate: attempt for attempt in attempts if attempt.candidate}
    while attempt := by_candidate.pop(candidate, None):
        yield attempt
        candidate = attempt.revises or attempt.rebases or ""


def list_versions(candidate: str, attempts: Sequence[Attempt]) -> list[str]:
    """Return `candidate` and those from which it was made by revisions and rebases."""
    origins = (attempt.revises or attempt.rebases for attempt in iter_lineage(candidate, attempts))
    return [candidate, *filter(None, origins)]


def compute_revisions(
    records: ForgeRecords, candidates: Mapping[str, QueuedCandidate], attempts: Sequence[Attempt]
) -> dict[str, tuple[ForgeFeedback, ...]]:
    """Return the feedback that an agent has yet to answer, by the candidate to revise."""
    if not records.feedback:
        return {}
    successors = {
        old: attempt.candidate
        for attempt in sorted(attempts, key=lambda attempt: attempt.at, reverse=True)
        if (old := attempt.revises or attempt.rebases)
        and attempt.candidate
        and candidates[attempt.candidate].accepted
    }
    valid = {
        item.task: item.id
        for item in candidates.values()
        if item.is_eligible_for_branch or item.awaits_review
    }
    successors = {
        item.id: valid[item.task]
        for item in candidates.values()
        if item.is_outdated and item.task in valid
    } | successors
    pulls = {(pull.body.task, pull.body.number): pull.body for pull in records.pulls}
    responses = group_attempts_by_feedback(attempts)
    pending: dict[str, list[ForgeFeedback]] = {}
    for feedback in records.feedback:
        tried = responses.get((feedback.task, feedback.feedback_key), [])
        current = _follow_chain(feedback.candidate, successors)
        is_answered = any(item.candidate and candidates[item.candidate].accepted for item in tried)
        is_obsolete = _is_obsolete(feedback, current, pulls.get((feedback.task, feedback.pull)))
        if not (is_answered or is_obsolete or explain_failed_revision(tried)):
            pending.setdefault(current, []).append(feedback)
    return {name: tuple(items[:FEEDBACK_PER_REVISION_MAX]) for name, items in pending.items()}


def _is_obsolete(feedback: ForgeFeedback, current: str, pull: ForgePull | None) -> bool:
    """Return whether `feedback` needs no answer, now that its candidate has become `current`."""
    if pull is not None and (pull.state != "open" or is_left_alone(pull)):
        return True
    # CI runs again after a push or on demand, but a reviewer's request stands until it is answered.
    is_rerun = pull is not None and (
        pull.ci in {"pending", "passed"} or feedback.head not in {None, pull.head}
    )
    return feedback.source == "ci" and (current != feedback.candidate or is_rerun)


def group_attempts_by_feedback(attempts: Sequence[Attempt]) -> dict[tuple[str, str], list[Attempt]]:
    """Return the attempts that responded to each piece of feedback, by task and key."""
    return group_pairs(((item.task, key), item) for item in attempts for key in item.feedback)


def explain_failed_revision(attempts: Sequence[Attempt]) -> str:
    """Return why no further revision follows `attempts` at the same feedback; "" if one does."""
    spent = sorted(
        (attempt for attempt in attempts if attempt.outcome == "spent"), key=lambda item: item.at
    )
    if any(attempt.changed_nothing for attempt in spent):
        return "the agent changed nothing"
    if len(spent) >= REVISION_FAILURES_MAX:
        note = spent[-1].note.partition("\n")[0].rstrip(".:")
        reason = f"the agent tried {len(spent)} times to revise the change, and failed each time"
        if note:
            reason += f". What went wrong the last time: {note}"
        return reason
    if sum(attempt.outcome == "running" for attempt in attempts) >= REVISION_STARTS_MAX:
        return "its revisions were killed again and again"
    return ""
