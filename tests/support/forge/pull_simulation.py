"""A forge, a log and a queue as plain values, on which the pull request planner's actions work."""

from __future__ import annotations

import itertools
import random

from msgspec.structs import replace

from waggle.forge import pull_actions
from waggle.forge.actions import Action, AddLabel, AppendEntries, PostComment
from waggle.forge.model import CiCheck, CommitStatus, PullRequest, Review
from waggle.forge.pull_description import wrap_text
from waggle.forge.pull_model import (
    STATUS_NAME,
    BranchChange,
    BranchHead,
    Lane,
    ObservedPull,
    Offer,
    PullsState,
    format_issue_branch,
)
from waggle.forge.pull_planner import plan_pulls
from waggle.state.forge_entries import ForgeFeedback, ForgePull
from waggle.workqueue.settings.forge_settings import ForgeSettings

ISSUES = range(1, 5)


class PullSimulation:
    """Each issue's task is named after its branch, and always has a candidate."""

    def __init__(self, settings: ForgeSettings) -> None:
        self.settings = settings
        self._ids = (f"{number:040x}" for number in itertools.count(1))
        self.candidates = {format_issue_branch(issue): next(self._ids) for issue in ISSUES}
        self.dropped: set[str] = set()
        self.heads: dict[str, BranchHead] = {}
        self.pulls: dict[int, ObservedPull] = {}
        self.records: dict[int, ForgePull] = {}
        self.feedback: list[ForgeFeedback] = []
        self.comments: set[str] = set()
        self.status = "tested"

    def list_open(self) -> list[ObservedPull]:
        return [item for item in self.pulls.values() if item.pull.state == "open"]

    def plan(self) -> tuple[Action, ...]:
        lanes = tuple(map(self._observe_lane, ISSUES))
        state = PullsState(target="main", lanes=lanes, feedback=tuple(self.feedback))
        return plan_pulls(state, self.settings).actions

    def _observe_lane(self, issue: int) -> Lane:
        branch = format_issue_branch(issue)
        records = tuple(item for _, item in sorted(self.records.items()) if item.branch == branch)
        is_over = branch in self.dropped or any(item.state == "merged" for item in records)
        head = self.heads.get(branch)
        return Lane(
            branch=branch,
            issue=issue,
            offer=None
            if is_over
            else Offer(changes=(BranchChange(branch, self.candidates[branch]),)),
            withdrawal="it is over" if is_over else "",
            is_notice_posted=head is not None and f"foreign-branch-{head.commit}" in self.comments,
            remote_head=head,
            pulls=tuple(item for item in self.pulls.values() if item.pull.branch == branch),
            records=records,
            status=CommitStatus(name=STATUS_NAME, state="success", description=self.status),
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

    def apply(self, action: Action) -> None:
        """Apply one of waggle's actions, and check that it destroys and duplicates nothing."""
        if isinstance(action, AppendEntries):
            for body in action.bodies:
                self._append(body)
        elif isinstance(action, pull_actions.PushBranch):
            old = self.heads.get(action.branch)
            assert action.expected == (old.commit if old else "")
            assert old is None or old.is_own
            head = BranchHead(commit=next(self._ids), changes=action.offer.changes)
            self._move_branch(action.branch, head)
        elif isinstance(action, pull_actions.OpenPullRequest):
            self._open(action.branch, action.offer)
        elif isinstance(action, pull_actions.UpdateDescription):
            self._edit_pull(action.number, body=wrap_text(action.offer, ""))
        elif isinstance(action, pull_actions.ClosePullRequest):
            self._edit_pull(action.number, state="closed")
        elif isinstance(action, pull_actions.SetStatus):
            check = CiCheck(
                name=STATUS_NAME, state="success", description=action.status.description
            )
            assert check not in self.pulls[action.pull.number].checks
            self._report(action.pull.number, check)
        elif isinstance(action, pull_actions.CommentOnIssue):
            self.comments.add(action.notice.key)
        else:
            assert isinstance(action, PostComment | AddLabel), action

    def _append(self, body: object) -> None:
        if isinstance(body, ForgeFeedback):
            assert body.feedback_key not in {item.feedback_key for item in self.feedback}
            self.feedback.append(body)
            return
        assert isinstance(body, ForgePull)
        assert body != self.records.get(body.number)
        self.records[body.number] = body
        if body.state == "closed" and not body.withdrawn:
            self.candidates[body.branch] = next(self._ids)

    def _open(self, branch: str, offer: Offer) -> None:
        assert branch not in {item.pull.branch for item in self.list_open()}
        head, number = self.heads[branch], len(self.pulls) + 1
        assert head.changes == offer.changes
        pull = PullRequest(
            number=number, title="", body=wrap_text(offer, ""), branch=branch, base="main",
            head=head.commit,
        )  # fmt: skip
        self.pulls[number] = ObservedPull(pull=pull, head=head)

    def act_as_others(self, rng: random.Random) -> None:
        """Let CI, a person or an agent do one thing."""
        self.status = rng.choice([self.status] * 5 + [next(self._ids)])
        if rng.random() < 0.05:
            self.dropped ^= {rng.choice(list(self.candidates))}
        if not self.list_open():
            return
        observed = rng.choice(self.list_open())
        number, branch = observed.pull.number, observed.pull.branch
        weights = {"ci": 10, "review": 10, "revise": 14, "closed": 2, "merged": 0.3, "push": 0.5}
        (event,) = rng.choices(list(weights), list(weights.values()))
        if event == "ci":
            self._report(number, CiCheck(name=rng.choice("ab"), state="failure"))
        elif event == "review":
            review = Review(id=next(self._ids), author="a", state="changes_requested", body="No")
            self.pulls[number] = replace(observed, reviews=(*observed.reviews, review))
        elif event == "revise":
            self.candidates[branch] = next(self._ids)
        elif event == "push":
            self._move_branch(branch, replace(observed.head, commit=next(self._ids), is_own=False))
        else:
            self._edit_pull(number, state=event)
