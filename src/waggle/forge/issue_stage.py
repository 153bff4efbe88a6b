"""Observe the issues and their tasks, making only the requests that the plan depends on."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from msgspec.structs import replace

from waggle.errors import WaggleError
from waggle.forge.actions import Plan, RoundFailure, is_fatal
from waggle.forge.hook_output import quote_last_rejection
from waggle.forge.issue_facts import (
    ApprovedText,
    IssueDiscussion,
    IssueFacts,
    IssueTask,
    MaintainerComment,
    TaskStatus,
    TextRefusal,
    WantedIssue,
    format_subject,
    has_label,
)
from waggle.forge.issue_plan import is_followed, plan_issue_changes, will_have_task
from waggle.forge.issue_text import (
    build_task_text,
    clean_title,
    compute_text_hash,
    find_missing_approval,
    is_copy_of_body,
)
from waggle.forge.model import Issue, LabelEvent
from waggle.forge.pull_model import format_issue_branch
from waggle.forge.round import FORGE_AGENT, Round, find_marker
from waggle.forge.untrusted_text import clean_text
from waggle.state import forge
from waggle.state.agent_questions import AgentQuestion
from waggle.state.tasks import list_tasks_by_id, read_task_fields
from waggle.utils.ids import get_writer_name, get_writer_replica
from waggle.utils.text import shorten_id
from waggle.workqueue.scheduling.snapshot import Snapshot


def plan_issues(round_: Round) -> Plan:
    """Observe the issues, and return the plan for their tasks and comments."""
    # The list comes before the snapshot, so that the target has whatever closed an issue.
    observer = _IssueObserver(round_, round_.driver.list_issues(round_.settings.label))
    plan = plan_issue_changes(observer.observe())
    return replace(plan, failures=tuple(observer.failures.values()))


def _load_linked_task(
    round_: Round, snapshot: Snapshot, link: forge.TaskIssueLink, *, is_merged: bool
) -> IssueTask:
    db = round_.space.view.db
    (task,) = list_tasks_by_id(db, [link.task])
    fields = read_task_fields(db, task.id)
    queued, scheduled = snapshot.queue.tasks[task.id], snapshot.tasks[task.id]
    has_landed = is_merged or scheduled.candidate in snapshot.branch.landed
    status: TaskStatus = "finished" if has_landed or queued.done_manually else "active"
    if not task.visible:
        status = "dismissed"
    elif task.state == "dropped":
        is_withdrawn = get_writer_name(fields["state"].latest_head.by) == FORGE_AGENT.name
        status = "withdrawn" if is_withdrawn else "dismissed"
    questions = _list_open_questions(snapshot, task.id)
    failure = (scheduled.reason or "no reason given") if scheduled.state == "failed" else ""
    return IssueTask(
        link=link,
        status=status,
        depends=task.body.depends,
        heads={name: tuple(head.id for head in field.heads) for name, field in fields.items()},
        has_landed=has_landed,
        questions=questions,
        revised_pull=_format_open_pull(round_, task.id) if questions else "",
        failure=failure,
        hook_quote=quote_last_rejection(round_, snapshot.queue, task.id) if failure else "",
        edited_at=queued.edited_at,
    )


def _format_open_pull(round_: Round, task: str) -> str:
    """Return the forge's reference to the open pull request of `task`, or "" if it has none."""
    pull = forge.read_current_pulls(round_.space.view.db, round_.get_trusted_replicas()).get(task)
    prefix = round_.driver.location.traits.pull_request_prefix
    return f"{prefix}{pull.number}" if pull is not None and pull.state == "open" else ""


def _list_open_questions(snapshot: Snapshot, task: str) -> tuple[AgentQuestion, ...]:
    if snapshot.tasks[task].state != "needs_input":
        return ()
    return tuple(
        question
        for attempt in snapshot.queue.attempts
        if attempt.task == task
        and (question := attempt.question)
        and question.answer is None
        and question.at > snapshot.queue.tasks[task].edited_at
    )


class _IssueObserver:
    """Reads the issues one by one, so that an error about one does not affect the others."""

    def __init__(self, round_: Round, labelled: list[Issue]) -> None:
        self._round = round_
        self._driver = round_.driver
        self._label = round_.settings.label
        self.failures: dict[int, RoundFailure] = {}
        self._issues: dict[int, Issue | None] = {issue.number: issue for issue in labelled}
        self._wanted: dict[int, WantedIssue] = {}
        self._unwanted: dict[int, str] = {}
        self._snapshot, trusted = round_.take_snapshot(), round_.get_trusted_replicas()
        # Another process may have appended a task since the snapshot. It is not a new issue.
        self._links = round_.read_links(trusted)
        if not self._links.keys() <= self._snapshot.tasks.keys():
            round_.discard_snapshot()
            self._snapshot = round_.take_snapshot()
        self._pulls = forge.read_current_pulls(round_.space.view.db, trusted)
        self._tasks = {
            link.number: _load_linked_task(
                round_,
                self._snapshot,
                link,
                is_merged=task in self._pulls and self._pulls[task].state == "merged",
            )
            for task, link in self._links.items()
            if link.duplicate_of is None
        }
        untrusted = frozenset(round_.space.view.get_accepted_heads()) - trusted
        self._untrusted_tasks: Mapping[int, str] = {
            link.number: task for task, link in round_.read_links(untrusted).items()
        }

    def observe(self) -> IssueFacts:
        """Read the labelled issues, their sub-issues, and the issues of all active tasks."""
        active = [number for number, task in self._tasks.items() if task.status == "active"]
        for number in active:
            self._run_for_issue(number, self._get_issue)
        pending = [
            number for number, issue in self._issues.items() if has_label(issue, self._label)
        ]
        for number in pending:  # it grows as sub-issues are found
            self._run_for_issue(number, partial(self._observe_wanted, pending=pending))
        is_complete = not self.failures
        for number in active:
            if number not in self._wanted:
                self._run_for_issue(number, partial(self._observe_gone, is_complete=is_complete))
        return IssueFacts(
            forge=self._driver.location.kind,
            repository=self._driver.location.repository,
            repository_id=self._round.repository_id,
            label=self._label,
            tasks=self._tasks,
            wanted=self._wanted,
            unwanted=self._unwanted,
            forge_task_ids=frozenset(self._links),
        )

    def _run_for_issue(self, number: int, observe: Callable[[int], object]) -> None:
        if number in self.failures:
            return
        try:
            observe(number)
        except WaggleError as error:
            if is_fatal(error) or error.code == "interrupted":
                raise
            self.failures[number] = RoundFailure.from_error(format_subject(number), error)

    def _get_issue(self, number: int) -> Issue | None:
        if number not in self._issues:
            self._issues[number] = self._driver.get_issue(number)
        return self._issues[number]

    # --- issues that should have a task ----------------------------------------------------------

    def _observe_wanted(self, number: int, pending: list[int]) -> None:
        issue, task = self._get_issue(number), self._tasks.get(number)
        if issue is None or not issue.is_open:
            return  # a sub-issue that was closed a moment ago
        if task is None and number in self._untrusted_tasks:
            raise self._make_untrusted_task_error(self._untrusted_tasks[number])
        wanted = WantedIssue(issue=issue)
        if task is not None and not is_followed(task):
            self._wanted[number] = wanted
            return
        is_current = task is not None and task.link.text_hash == compute_text_hash(issue)
        if task is None or task.status == "withdrawn" or not is_current:
            wanted = self._judge_text(issue, task, is_current=is_current)
        needs_comments = task is not None and (task.questions or task.failure)
        if needs_comments or isinstance(wanted.text, TextRefusal):
            wanted = replace(wanted, conversation=self._read_conversation(issue))
        if will_have_task(wanted, task):
            wanted = replace(wanted, links=tuple(self._driver.list_links(issue)))
        self._wanted[number] = wanted
        for link in wanted.links:
            is_child = link.kind == "sub_issue" and link.is_open and not link.repository
            if is_child and link.number not in pending:
                pending.append(link.number)

    def _judge_text(self, issue: Issue, task: IssueTask | None, *, is_current: bool) -> WantedIssue:
        event = (
            self._driver.get_label_event(issue, self._label)
            if has_label(issue, self._label)
            else None
        )
        people = [issue.author, *([event.actor, *event.editors] if event else [])]
        writers = {login for login in people if self._round.can_write(login)}
        refusal = find_missing_approval(issue, event, task.link if task else None, writers)
        if refusal == TextRefusal("maybe_edited") and self._is_body_vouched_for(issue):
            refusal = None
        wanted = WantedIssue(issue=issue, text=refusal, approval=event.id if event else "")
        if refusal or is_current:
            return wanted
        if issue.author not in writers and not self._is_unchanged(issue, event):
            return replace(wanted, text=None)  # the next round judges the newer text
        return replace(wanted, text=self._build_text(issue))

    def _is_body_vouched_for(self, issue: Issue) -> bool:
        """Return whether the issue's body is empty, or a maintainer has posted a copy of it."""
        return not clean_text(issue.body) or any(
            is_copy_of_body(remark, issue) for remark in self._read_conversation(issue).remarks
        )

    def _is_unchanged(self, issue: Issue, event: LabelEvent | None) -> bool:
        """Return whether `event` approved the text of `issue`, which may have been read earlier."""
        current = self._driver.get_issue(issue.number)
        return (
            current is not None
            and (current.title, current.body) == (issue.title, issue.body)
            and self._driver.get_label_event(current, self._label) == event
        )

    def _build_text(self, issue: Issue) -> ApprovedText | TextRefusal:
        text = build_task_text(issue, self._read_conversation(issue).remarks)
        if isinstance(text, TextRefusal):
            return text
        scan = partial(self._round.space.scan_for_secrets, place="issue")
        if scan(clean_title(issue)):
            return TextRefusal("secret", "the title")
        if findings := scan(clean_text(issue.body)):
            return TextRefusal("secret", f"visible line {findings[0].line} of the description")
        return text

    def _read_conversation(self, issue: Issue) -> IssueDiscussion:
        comments = self._driver.list_comments(issue)
        remarks = [
            MaintainerComment(
                id=comment.id,
                position=position,
                author=comment.author,
                text=text,
                has_secret=bool(self._round.space.scan_for_secrets(text, place="comment")),
            )
            for position, comment in enumerate(comments)
            if not find_marker(comment)
            and self._round.can_write(comment.author)
            and (text := clean_text(comment.body))
        ]
        return IssueDiscussion(
            markers=self._round.list_own_markers(comments), remarks=tuple(remarks)
        )

    def _make_untrusted_task_error(self, task: str) -> WaggleError:
        (stored,) = list_tasks_by_id(self._round.space.view.db, [task])
        device = shorten_id(get_writer_replica(stored.by))
        return WaggleError(
            "not_allowed",
            f"device {device}, which this device does not trust, already has a task for this "
            "issue; no second task was added",
            f"If the device is your team's, run `waggle members trust {device} --reason TEXT`, "
            f"and have it trust this one, {shorten_id(self._round.space.replica)}. Otherwise run "
            f"`waggle members distrust {device} --reason TEXT`.",
        )

    # --- issues that should not have a task ------------------------------------------------------

    def _observe_gone(self, number: int, *, is_complete: bool) -> None:
        issue, link = self._issues[number], self._tasks[number].link
        if issue is not None and issue.is_open:
            # A task without a label event may belong to a parent that could not be read.
            if (is_complete or link.approval) and not self._is_merged(link):
                self._unwanted[number] = "the issue does not have the label"
        elif not self._is_merged(link):
            self._unwanted[number] = f"the issue was {'closed' if issue else 'deleted or moved'}"

    def _is_merged(self, link: forge.TaskIssueLink) -> bool:
        """Return whether the task's pull request was merged, although the log does not say so."""
        recorded = self._pulls.get(link.task)
        if recorded is not None:
            pull = self._driver.get_pull_request(recorded.number)
            if pull is not None and pull.state == "merged":
                return True
        if not any(item.task == link.task for item in self._snapshot.queue.candidates.values()):
            return False
        # The device that opened it may have been killed before it recorded that.
        pulls = self._driver.find_pull_requests(
            format_issue_branch(link.number), self._snapshot.target.name
        )
        return any(pull.state == "merged" for pull in pulls)
