"""A forge, a log and a team as plain values, on which the pull request planner's actions work."""

from __future__ import annotations

import itertools
import random

from msgspec.structs import replace

from waggle.forge import pull_actions
from waggle.forge.actions import Action, AddLabel, AppendEntries, PostComment, RemoveLabel
from waggle.forge.feedback import join_comments
from waggle.forge.model import CiCheck, CommitStatus, PullRequest, Review, ReviewComment
from waggle.forge.pull_description import wrap_text
from waggle.forge.pull_model import (
    STATUS_NAME,
    BranchChange,
    BranchHead,
    FailedRevision,
    Lane,
    ObservedPull,
    Offer,
    PullsState,
    format_issue_branch,
)
from waggle.forge.pull_planner import plan_pulls
from waggle.forge.round import format_marker
from waggle.workqueue.integration import forge_state
from waggle.workqueue.integration.model import Attempt, QueuedCandidate
from waggle.workqueue.records.forge import StoredPull
from waggle.workqueue.records.forge_entries import ForgeFeedback, ForgePull
from waggle.workqueue.settings.forge_settings import NEEDS_HUMAN_LABEL, ForgeSettings

ISSUES = range(1, 4)
EVENT_WEIGHTS = {
    "failure": 8, "success": 4, "pending": 2, "gate": 1, "changes_requested": 6, "approved": 2,
    "line comment": 4, "chat": 2, "command": 3, "update branch": 2, "commit": 3,
    "conflicting commit": 3, "remove needs-human": 3, "toggle label": 1, "toggle base": 1,
    "revise": 14, "change nothing": 4, "closed": 1, "merged": 0.3,
}  # fmt: skip


class PullSimulation:
    """Each issue's task is named after its branch, and always has a candidate."""

    def __init__(self, settings: ForgeSettings) -> None:
        self.settings = settings
        self._ids = (f"{number:040x}" for number in itertools.count(1))
        self.queued: dict[str, QueuedCandidate] = {}
        self.candidates: dict[str, str] = {}
        for issue in ISSUES:
            self._publish(format_issue_branch(issue))
        self.attempts: list[Attempt] = []
        self.conflicting: set[str] = set()
        """The candidates that conflict with a person's commit."""
        self.dropped: set[str] = set()
        self.unlabelled: set[str] = set()
        self.heads: dict[str, BranchHead] = {}
        self.pulls: dict[int, ObservedPull] = {}
        self.records: dict[int, ForgePull] = {}
        self.feedback: list[ForgeFeedback] = []
        self.comments: dict[int, dict[str, str]] = {}
        """The text of waggle's comments on each pull request, by key."""
        self.issue_comments: set[str] = set()
        self.status = "tested"

    def list_open(self) -> list[ObservedPull]:
        return [item for item in self.pulls.values() if item.pull.state == "open"]

    def _publish(self, branch: str) -> str:
        name = self.candidates[branch] = next(self._ids)
        self.queued[name] = QueuedCandidate(
            id=name, task=branch, at=0, base="", commit="", author="", accepted=True
        )
        return name

    # --- waggle ----------------------------------------------------------------------------------

    def list_pending(self) -> dict[str, tuple[ForgeFeedback, ...]]:
        pulls = [StoredPull(record, 0) for record in self.records.values()]
        records = forge_state.ForgeRecords(pulls=pulls, feedback=self.feedback)
        return forge_state.compute_revisions(records, self.queued, self.attempts)

    def plan(self) -> tuple[Action, ...]:
        failed = {
            key: FailedRevision(candidate=tried[-1].revises or "", at=tried[-1].at, reason=reason)
            for (_, key), tried in forge_state.group_attempts_by_feedback(self.attempts).items()
            if (reason := forge_state.explain_failed_revision(tried))
        }
        state = PullsState(
            target="main",
            lanes=tuple(map(self._observe_lane, ISSUES)),
            feedback=tuple(self.feedback),
            pending_keys={e.feedback_key for items in self.list_pending().values() for e in items},
            failed_revisions=failed,
        )
        return plan_pulls(state, self.settings).actions

    def _observe_lane(self, issue: int) -> Lane:
        branch = format_issue_branch(issue)
        records = tuple(item for _, item in sorted(self.records.items()) if item.branch == branch)
        is_merged = any(item.state == "merged" for item in records)
        is_over = is_merged or branch in self.dropped | self.unlabelled
        head, candidate = self.heads.get(branch), self.candidates[branch]
        pulls = (item for item in self.pulls.values() if item.pull.branch == branch)
        return Lane(
            branch=branch,
            issue=issue,
            offer=None if is_over else Offer(changes=(BranchChange(branch, candidate),)),
            withdrawal="it is over" if is_over else "",
            is_released=branch in self.unlabelled,
            rejections=sum(item.state == "closed" and not item.withdrawn for item in records),
            overlap=("file",) if candidate in self.conflicting else (),
            is_notice_posted=bool(head and f"foreign-branch-{head.commit}" in self.issue_comments),
            remote_head=head,
            pulls=tuple(map(self._observe_pull, pulls)),
            records=records,
            status=CommitStatus(name=STATUS_NAME, state="success", description=self.status),
        )

    def _observe_pull(self, observed: ObservedPull) -> ObservedPull:
        return replace(
            observed,
            is_reviewed=bool(observed.reviews),
            markers=set(map(format_marker, self.comments[observed.pull.number])),
            reason=join_comments(observed, self.settings),
        )

    def _edit_pull(self, number: int, **changes: object) -> None:
        self.pulls[number] = replace(
            self.pulls[number], pull=replace(self.pulls[number].pull, **changes)
        )

    def _move_branch(self, branch: str, head: BranchHead) -> None:
        self.heads[branch] = head
        for item in self.list_open():
            if item.pull.branch == branch:
                self.pulls[item.pull.number] = replace(item, head=head, checks=())
                self._edit_pull(item.pull.number, head=head.commit)

    def _report(self, number: int, check: CiCheck) -> None:
        others = (item for item in self.pulls[number].checks if item.name != check.name)
        self.pulls[number] = replace(self.pulls[number], checks=(*others, check))

    def apply(self, action: Action) -> None:  # noqa: C901 - one branch for each action
        """Apply one of waggle's actions, and check that it destroys and duplicates nothing."""
        if isinstance(action, AppendEntries):
            for body in action.bodies:
                self._append(body)
        elif isinstance(action, pull_actions.PushBranch):
            self._push(action)
        elif isinstance(action, pull_actions.OpenPullRequest):
            self._open(action.branch, action.offer)
        elif isinstance(action, pull_actions.UpdateDescription):
            self._edit_pull(action.number, body=wrap_text(action.offer, ""))
        elif isinstance(action, pull_actions.ClosePullRequest):
            assert self.pulls[action.number].head.shared is None, "it closes a person's work"
            self._edit_pull(action.number, state="closed")
        elif isinstance(action, pull_actions.SetStatus):
            check = CiCheck(
                name=STATUS_NAME, state="success", description=action.status.description
            )
            assert check not in self.pulls[action.pull.number].checks
            self._report(action.pull.number, check)
        elif isinstance(action, pull_actions.CommentOnIssue):
            self.issue_comments.add(action.notice.key)
        elif isinstance(action, pull_actions.ReportRevision):
            self.comments[action.pull.number][action.new.candidate] = "revised"
        elif isinstance(action, PostComment):
            self.comments[action.item.number].setdefault(action.key, action.text)
        else:
            assert isinstance(action, AddLabel | RemoveLabel), action
            labels = (action.label,) if isinstance(action, AddLabel) else ()
            self._edit_pull(action.item.number, labels=labels)

    def _push(self, push: pull_actions.PushBranch) -> None:
        old = self.heads.get(push.branch)
        assert (push.head and push.head.commit) == (old and old.commit)
        assert push.extends or old is None or old.is_own, "it discards a person's commit"
        head = BranchHead(commit=next(self._ids), changes=push.offer.changes)
        if push.number is not None:
            assert push.extends or not self.pulls[push.number].reviews, "it hides what changed"
            assert push.offer.changes[0].candidate not in self.conflicting
            assert push.head == old, "it drops a person's changes"
        self._move_branch(push.branch, replace(head, is_own=old is None or old.is_own))

    def _append(self, body: object) -> None:
        if isinstance(body, ForgeFeedback):
            assert body.feedback_key not in {item.feedback_key for item in self.feedback}
            self.feedback.append(body)
            return
        assert isinstance(body, ForgePull)
        previous = self.records.get(body.number)
        assert body != previous
        self.records[body.number] = body
        if body.state == "closed" and not (previous and previous.state == "closed"):
            self.conflicting.discard(self.candidates[body.branch])
            if not body.withdrawn:
                self._publish(body.branch)

    def _open(self, branch: str, offer: Offer) -> None:
        assert branch not in {item.pull.branch for item in self.list_open()}
        head, number = self.heads[branch], len(self.pulls) + 1
        assert head.changes == offer.changes
        pull = PullRequest(
            number=number, title="", body=wrap_text(offer, ""), branch=branch, base="main",
            head=head.commit,
        )  # fmt: skip
        self.pulls[number], self.comments[number] = ObservedPull(pull=pull, head=head), {}

    # --- everyone else ---------------------------------------------------------------------------

    def act_as_others(self, rng: random.Random) -> None:
        """Let CI, a person or an agent do one thing."""
        self.status = rng.choice([self.status] * 5 + [next(self._ids)])
        if rng.random() < 0.03:
            self.dropped ^= {rng.choice(list(self.candidates))}
        if self.list_open():
            (event,) = rng.choices(list(EVENT_WEIGHTS), list(EVENT_WEIGHTS.values()))
            self.act(rng.choice(self.list_open()).pull.number, event, rng.choice("ab"))

    def act(self, number: int, event: str, name: str = "a") -> None:
        """Let `event` happen to an open pull request. `name` is the person's or the check's."""
        pull = self.pulls[number].pull
        if event in {"failure", "success", "pending"}:
            self._report(number, CiCheck(name=name, state=event))
        elif event == "gate":
            self._report(number, CiCheck(name="deploy", state="pending", needs_person=True))
        elif event in {"changes_requested", "approved", "line comment", "chat", "command"}:
            self._write(number, event, name)
        elif event in {"update branch", "commit", "conflicting commit"}:
            self._commit(pull.branch, event)
        elif event == "remove needs-human":
            self._edit_pull(number, labels=tuple(set(pull.labels) - {NEEDS_HUMAN_LABEL}))
        elif event == "toggle label":
            self.unlabelled ^= {pull.branch}
        elif event == "toggle base":
            self._edit_pull(number, base="release" if pull.base == "main" else "main")
        elif event in {"revise", "change nothing"}:
            self._run_agent(pull.branch, changes_nothing=event == "change nothing")
        else:
            self._edit_pull(number, state=event)

    def _write(self, number: int, event: str, author: str) -> None:
        name = next(self._ids)
        review = Review(id=name, author=author, state="commented", body=name)
        if event == "line comment":
            review = replace(review, body="", comments=(ReviewComment(body=name, path="file"),))
        elif event == "command":
            review = replace(review, body=f"/waggle {name}")
        elif event != "chat":
            review = replace(review, state=event)
        observed = self.pulls[number]
        self.pulls[number] = replace(observed, reviews=(*observed.reviews, review))

    def _commit(self, branch: str, event: str) -> None:
        head, commit = self.heads[branch], next(self._ids)
        shared = head.shared if event == "update branch" else (commit, commit)
        if event == "conflicting commit" and head.changes[0].candidate != self.candidates[branch]:
            self.conflicting.add(self.candidates[branch])
        self._move_branch(branch, replace(head, commit=commit, is_own=False, shared=shared))

    def _run_agent(self, branch: str, *, changes_nothing: bool) -> None:
        old = self.candidates[branch]
        if not (feedback := self.list_pending().get(old)):
            return
        new = None if changes_nothing else self._publish(branch)
        if new and old in self.conflicting and not any(item.redo_on for item in feedback):
            self.conflicting.add(new)
        self.attempts.append(
            Attempt(
                task=branch, replica="", slot=1, agent="", vendor="", at=len(self.attempts),
                outcome="spent" if changes_nothing else "done", changed_nothing=changes_nothing,
                candidate=new, revises=old, feedback=tuple(item.feedback_key for item in feedback),
            )
        )  # fmt: skip
