"""The actions on branches and pull requests."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.base.utils.inert_markdown import render_inert_markdown
from waggle.base.utils.text import format_truncated_list, shorten_id
from waggle.core.votes.candidates import read_summary
from waggle.forge import pull_notices
from waggle.forge.actions import Action, PostComment
from waggle.forge.errors import ForgeError
from waggle.forge.hook_output import quote_hook_output
from waggle.forge.issue_stage import needs_more_work
from waggle.forge.model import CommitStatus, PullRequest
from waggle.forge.pull_commits import PullCommits
from waggle.forge.pull_description import describe_offer
from waggle.forge.pull_model import BranchChange, BranchHead, Notice, Offer
from waggle.forge.round import Round
from waggle.isolation.merge.tree_merge import MergeConflict
from waggle.workqueue.integration.push_errors import PushRefusedError
from waggle.workqueue.landing.landing import HookRejectedError
from waggle.workqueue.landing.push_hook import BranchPush
from waggle.workqueue.records.forge_entries import ForgePull
from waggle.workqueue.workers.hook_checks import record_hook_rejection


def load_refused_branches(store_dir: str) -> set[str]:
    """Return the branches whose last push from this device failed."""
    return set(local_files.REFUSED_BRANCHES.load(store_dir, list[str]) or ())


def _remember_refusal(store_dir: str, branch: str, *, is_refused: bool) -> None:
    before = load_refused_branches(store_dir)
    after = before | {branch} if is_refused else before - {branch}
    if after != before:
        local_files.REFUSED_BRANCHES.save(store_dir, sorted(after))


def read_issue_numbers(round_: Round) -> dict[str, int]:
    """Return the issue of each task that comes from the round's repository."""
    links = round_.read_links(round_.space.read_snapshot())
    return {task: link.number for task, link in links.items()}


def _find_open_pull(round_: Round, number: int) -> PullRequest | None:
    """Read a pull request again, because a person may have ended it since the plan was made."""
    pull = round_.driver.get_pull_request(number)
    return pull if pull is not None and pull.state == "open" else None


@contextmanager
def _ignore_refusal() -> Iterator[None]:
    """Go on if the forge refuses something optional, unless every request would fail."""
    try:
        yield
    except ForgeError as error:
        if error.affects_all_requests:
            raise


class PushBranch(Action, frozen=True, kw_only=True):
    """Push an offer to its branch, unless the branch has moved from `head`."""

    branch: str
    offer: Offer
    head: BranchHead | None
    """None if the branch does not exist."""
    extends: bool = False
    """Whether to add a commit to `head`, instead of replacing it with commits on the target."""
    number: int | None = None
    """The branch's open pull request."""

    def describe(self) -> str:
        names = [shorten_id(change.candidate) for change in self.offer.changes]
        return f"push {format_truncated_list(names, 3)} to the branch {self.branch}"

    def apply(self, round_: Round, /) -> None:
        snapshot, store_dir = round_.take_snapshot(), round_.space.store_dir
        git = PullCommits(round_.space, snapshot, round_.merge_cache, round_.environ)
        expected = self.head.commit if self.head else ""
        try:
            base, tip = self._build_commits(git, snapshot.target.commit)
            push = BranchPush(target=snapshot.target, branch=self.branch, old=expected, new=tip)
            commit = round_.rewrite(base, push)
            if self.number is None or _find_open_pull(round_, self.number):
                git.push_branch(self.branch, commit, expected)
        except WaggleError as error:
            _remember_refusal(store_dir, self.branch, is_refused=True)
            if isinstance(error, PushRefusedError) and error.refusal.is_rule:
                output = error.refusal.explanation.replace(" / ", "\n")
                self._explain_refusal(round_, self.offer.changes, output, is_remote=True)
            elif isinstance(error, HookRejectedError):
                refused = [item for item in self.offer.changes if item.candidate == error.candidate]
                # A failed candidate is not pushed again, so the comment comes first.
                self._explain_refusal(round_, refused, error.rejection, is_remote=False)
                error.is_retried = record_hook_rejection(round_.space, snapshot.queue, error)
            raise
        _remember_refusal(store_dir, self.branch, is_refused=False)

    def _build_commits(self, git: PullCommits, target: str) -> tuple[str, str]:
        """Return the commit that the new ones start from, and the last of them."""
        if self.head is None or not self.extends:
            return target, git.build_commits(self.offer)
        tip = git.extend_branch(self.offer, self.head)
        if isinstance(tip, MergeConflict):
            raise WaggleError(
                "busy",
                "nothing was pushed, because the agent's change conflicts with commits that "
                f"others pushed to {self.branch}",
                "Run `waggle forge sync` again, which reads those commits and decides how to go "
                "on.",
            )
        return self.head.commit, tip

    def _explain_refusal(
        self, round_: Round, changes: Sequence[BranchChange], output: str, *, is_remote: bool
    ) -> None:
        """Post a hook's `output` on the open pull request, or else on the first change's issue."""
        driver, issues = round_.driver, read_issue_numbers(round_)
        change = next((item for item in changes if self.number or item.task in issues), None)
        if change is None:
            return
        quote = quote_hook_output(round_, output)
        notice = (
            pull_notices.describe_refused_push(self.branch, change.candidate, quote)
            if is_remote
            else pull_notices.describe_refused_commit(change.candidate, quote)
        )
        with _ignore_refusal():  # a locked issue must not hide the refusal, which is reported
            item = (
                driver.get_pull_request(self.number)
                if self.number
                else driver.get_issue(issues[change.task])
            )
            if item is not None:
                key, text = notice.key, notice.text
                PostComment(subject=self.subject, item=item, key=key, text=text).apply(round_)


class OpenPullRequest(Action, frozen=True, kw_only=True):
    """Open the pull request of a pushed branch, and record it."""

    branch: str
    offer: Offer

    def describe(self) -> str:
        return f"open a {'draft ' if self.offer.is_draft else ''}pull request for {self.branch}"

    def apply(self, round_: Round, /) -> None:
        title, body = describe_offer(round_, self.offer, read_issue_numbers(round_))
        pull = round_.driver.create_pull_request(
            branch=self.branch,
            base=round_.take_snapshot().target.name,
            title=title,
            body=body,
            is_draft=self.offer.is_draft,
        )
        # The head is left out, so that the next pass checks what the branch really contains.
        round_.append(
            *(
                ForgePull(
                    task=change.task,
                    candidate=change.candidate,
                    number=pull.number,
                    url=pull.url,
                    branch=self.branch,
                    draft=pull.is_draft,
                    repository_id=round_.repository_id,
                )
                for change in self.offer.changes
            )
        )


class UpdateDescription(Action, frozen=True, kw_only=True):
    """Bring the text and the draft state of a pull request in line with its offer."""

    number: int
    offer: Offer
    shared: tuple[str, ...] = ()
    """The candidates that others have added to. The text says so, once that is recorded."""

    def describe(self) -> str:
        return "update the description"

    def apply(self, round_: Round, /) -> None:
        if pull := _find_open_pull(round_, self.number):
            title, body = describe_offer(round_, self.offer, read_issue_numbers(round_), pull)
            round_.driver.update_pull_request(
                pull, title=title, body=body, is_draft=self.offer.is_draft
            )


class ReportRevision(Action, frozen=True, kw_only=True):
    """Say what changed between two records of a pull request, and ask for another review."""

    pull: PullRequest
    old: ForgePull
    new: ForgePull
    reviewers: tuple[str, ...]

    def describe(self) -> str:
        return "comment that the agent has revised it"

    def apply(self, round_: Round, /) -> None:
        git = PullCommits(round_.space, round_.take_snapshot(), round_.merge_cache, round_.environ)
        head, candidate = self.new.head or "", self.new.candidate
        queued = round_.take_snapshot().queue.candidates
        old, new = (queued.get(item.candidate) for item in (self.old, self.new))
        message = new.message if new and not (old and old.message == new.message) else ""
        summary = render_inert_markdown(read_summary(round_.space.view.db, candidate) or message)
        paths = git.list_revised_paths(self.old.head, head)
        notice = pull_notices.describe_revision(head, candidate, summary, paths)
        with _ignore_refusal():  # a locked conversation must not keep the revision from its record
            key, text = notice.key, notice.text
            PostComment(subject=self.subject, item=self.pull, key=key, text=text).apply(round_)
        if self.reviewers:
            with _ignore_refusal():  # a forge refuses to ask bots, and the pull request's author
                round_.driver.request_review(self.pull, self.reviewers)


class ClosePullRequest(Action, frozen=True, kw_only=True):
    """Close a pull request that is no longer wanted."""

    number: int
    reason: str

    def describe(self) -> str:
        return f"close it, because {self.reason}"

    def apply(self, round_: Round, /) -> None:
        if pull := _find_open_pull(round_, self.number):
            round_.driver.close_pull_request(pull)


class CloseIssue(Action, frozen=True, kw_only=True):
    """Close the issue of a merged pull request. Forges do that only for their default branch."""

    number: int
    pull: PullRequest
    record: ForgePull

    def describe(self) -> str:
        return f"close issue #{self.number}, unless it is closed already or asks for more work"

    def apply(self, round_: Round, /) -> None:
        issue = round_.driver.get_issue(self.number)
        if issue and issue.is_open and not needs_more_work(round_, issue, self.pull, self.record):
            round_.driver.close_issue(issue)


class CommentOnIssue(Action, frozen=True, kw_only=True):
    """Explain in an issue why it has no pull request."""

    number: int
    notice: Notice

    def describe(self) -> str:
        return f"comment that {self.notice.summary}"

    def apply(self, round_: Round, /) -> None:
        if issue := round_.driver.get_issue(self.number):
            key, text = self.notice.key, self.notice.text
            PostComment(subject=self.subject, item=issue, key=key, text=text).apply(round_)


class SetStatus(Action, frozen=True, kw_only=True):
    """Set waggle's commit status on the head of a pull request."""

    pull: PullRequest
    status: CommitStatus

    def describe(self) -> str:
        return f'set the commit status to "{self.status.description}"'

    def apply(self, round_: Round, /) -> None:
        round_.driver.set_status(self.pull, self.status)
