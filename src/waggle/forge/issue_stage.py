"""Observe the issues and their tasks, making only the requests that the plan depends on."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.ids import get_writer_name, get_writer_replica
from waggle.base.utils.text import shorten_id
from waggle.core.log.view.pools import is_enrolled
from waggle.core.state.tasks import list_tasks_by_id, read_task_fields
from waggle.core.winners.chosen_answers import find_outdated_candidates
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
from waggle.forge.issue_plan import (
    get_generation,
    is_followed,
    plan_issue_changes,
    plan_new_tasks,
    will_have_task,
)
from waggle.forge.issue_text import (
    asks_for_more,
    build_task_text,
    clean_title,
    compute_text_hash,
    find_missing_approval,
    is_body_vouched_for,
    is_copy_of_body,
    list_missing_remarks,
)
from waggle.forge.model import Issue, LabelEvent, PullRequest
from waggle.forge.pull_model import format_issue_branch
from waggle.forge.round import FORGE_AGENT, Round, find_marker
from waggle.forge.untrusted_text import clean_text, has_command
from waggle.workqueue.records import forge
from waggle.workqueue.records.forge_entries import ForgePull
from waggle.workqueue.scheduling.scheduler import ScheduledTask
from waggle.workqueue.scheduling.snapshot import Snapshot

MERGED_WATCHED_MAX = 10
MERGED_WATCHED_MS = 7 * 24 * 3600 * 1000
"""Closed issues are not listed, so only those of the latest merges are read, and for this long."""


def plan_issues(round_: Round) -> Plan:
    """Observe the issues, and return the plan for their tasks and comments."""
    # The list comes before the snapshot, so that the target has whatever closed an issue.
    observer = _IssueObserver(round_, round_.driver.list_issues(round_.settings.label))
    try:
        is_complete = observer.observe()
    except WaggleError as error:
        if not (observer.new_task_count and is_fatal(error)):
            raise
        # Adding a task needs no request, so what was read before a rate limit is not lost.
        plan = replace(plan_new_tasks(observer.build_facts()), stopped_by=error)
    else:
        facts = observer.build_facts()
        plan = plan_issue_changes(facts) if is_complete else plan_new_tasks(facts)
    return replace(plan, failures=tuple(observer.failures.values()))


def needs_more_work(round_: Round, issue: Issue, pull: PullRequest, record: ForgePull) -> bool:
    """Return whether the issue of the merged `pull` must stay open, which gives it a new task."""
    return (
        _is_outdated(round_, record) or round_.driver.find_reopening_ms(issue) >= pull.merged_ms > 0
    )


def _is_outdated(round_: Round, record: ForgePull) -> bool:
    """Return whether a pull request's candidate was made for an earlier text of its task."""
    tasks = list_tasks_by_id(round_.space.view.db, [record.task])
    return any(record.candidate in find_outdated_candidates(round_.space, task) for task in tasks)


def _load_linked_task(
    round_: Round, snapshot: Snapshot, link: forge.TaskIssueLink, pull: ForgePull | None
) -> IssueTask:
    db = round_.space.view.db
    (task,) = list_tasks_by_id(db, [link.task])
    fields = read_task_fields(db, task.id)
    queued = snapshot.queue.tasks[task.id]
    # The state of another target's task is for that target's rounds to report.
    scheduled = snapshot.tasks.get(task.id) or ScheduledTask(task=task.id, state="running")
    is_merged = pull is not None and pull.state == "merged"
    has_landed = is_merged or scheduled.candidate in snapshot.branch.landed
    status: TaskStatus = "finished" if has_landed or queued.done_manually else "active"
    if not task.visible:
        status = "dismissed"
    elif task.state == "dropped":
        is_withdrawn = get_writer_name(fields["state"].latest_head.by) == FORGE_AGENT.name
        status = "withdrawn" if is_withdrawn else "dismissed"
    attempts = [attempt for attempt in snapshot.queue.attempts if attempt.task == task.id]
    asked = [attempt.question for attempt in attempts if attempt.question]
    prefix = round_.driver.location.traits.pull_request_prefix
    return IssueTask(
        link=link,
        scheduled=scheduled,
        status=status,
        depends=task.body.depends,
        heads={name: tuple(head.id for head in field.heads) for name, field in fields.items()},
        has_landed=has_landed,
        questions=tuple(
            question
            for question in asked
            if scheduled.state == "needs_input"
            and question.answer is None
            and question.at > queued.edited_at
        ),
        open_pull=f"{prefix}{pull.number}" if pull is not None and pull.state == "open" else "",
        is_merged=is_merged,
        hook_quote=quote_last_rejection(round_, snapshot.queue, task.id)
        if scheduled.state == "failed"
        else "",
        edited_at=queued.edited_at,
        prompt=task.prompt,
        answers=tuple(question.answer for question in asked if question.answer),
        started_ms=timestamp_to_millis(max((attempt.at for attempt in attempts), default=0)),
    )


class _IssueObserver:
    """Reads the issues one by one, so that an error about one does not affect the others."""

    def __init__(self, round_: Round, labelled: list[Issue]) -> None:
        self._round = round_
        self._driver = round_.driver
        self._label = round_.settings.label
        self._repository_id = round_.repository_id  # after a fatal error, it could not be read
        self.failures: dict[int, RoundFailure] = {}
        self.new_task_count = 0
        self._issues: dict[int, Issue | None] = {issue.number: issue for issue in labelled}
        self._wanted: dict[int, WantedIssue] = {}
        self._unwanted: dict[int, str] = {}
        self._may_edit_prompts = not is_enrolled(round_.space.view.db, round_.space.replica)
        self._snapshot = round_.take_snapshot()
        view = round_.space.read_snapshot()
        # Another process may have appended a task since the snapshot. It is not a new issue.
        self._links = round_.read_links(view)
        if not self._links.keys() <= self._snapshot.queue.tasks.keys():
            round_.discard_snapshot()
            self._snapshot = round_.take_snapshot()
        self._pulls = forge.read_current_pulls(view)
        self._tasks = {
            link.number: _load_linked_task(round_, self._snapshot, link, self._pulls.get(task))
            for task, link in self._links.items()
            if link.duplicate_of is None
        }
        untrusted = view.trust_only(view.list_untrusted())
        self._untrusted_tasks: Mapping[int, str] = {
            link.number: task for task, link in round_.read_links(untrusted).items()
        }

    def observe(self) -> bool:
        """Read the labelled issues, their sub-issues, and the issues of all active tasks.

        Return False if that stopped early, because the round first adds the tasks found so far.
        """
        active = [number for number, task in self._tasks.items() if task.status == "active"]
        for number in active:
            self._run_for_issue(number, self._get_issue)
        pending = [
            number for number, issue in self._issues.items() if has_label(issue, self._label)
        ]
        # New issues go first, so that the others are not read again for each batch of a backlog.
        pending.sort(key=lambda number: number in self._tasks)
        for number in pending:  # it grows as sub-issues are found
            self._run_for_issue(number, partial(self._observe_wanted, pending=pending))
            if self.new_task_count >= self._round.new_tasks_max:
                return False
        is_complete = not self.failures
        for number in active:
            if number not in self._wanted:
                self._run_for_issue(number, partial(self._observe_gone, is_complete=is_complete))
        for number in self._list_recently_merged():
            self._run_for_issue(number, self._observe_merged)
        return True

    def build_facts(self) -> IssueFacts:
        """Return what has been observed, without making a request."""
        return IssueFacts(
            forge=self._driver.location.kind,
            repository=self._driver.location.repository,
            repository_id=self._repository_id,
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
        wanted = WantedIssue(issue=issue, conversation=self._read_conversation(issue, task))
        if (
            task
            and task.open_pull
            and wanted.conversation.news
            and self._is_recorded_pull_merged(task.link)
        ):
            return  # the comments are for its next task, once the merge is recorded
        if task is None or self._needs_new_text(wanted, task):
            wanted = self._judge_text(wanted, task)
        if will_have_task(wanted, task):
            wanted = replace(wanted, links=tuple(self._driver.list_links(issue)))
        self._wanted[number] = wanted
        if task is None and isinstance(wanted.text, ApprovedText):
            self.new_task_count += 1
        for link in wanted.links:
            is_child = link.kind == "sub_issue" and link.is_open and not link.repository
            if is_child and link.number not in pending:
                pending.append(link.number)

    def _needs_new_text(self, wanted: WantedIssue, task: IssueTask) -> bool:
        """Return whether the issue's task needs a new prompt, or a finished one a successor."""
        issue, news = wanted.issue, wanted.conversation.news
        if task.status == "finished" and task.is_merged:
            # The issue is closed before a merge is recorded, but the list may be older than that.
            current = self._driver.get_issue(issue.number)
            return current is not None and current.is_open
        if task.status == "finished":
            return not task.open_pull and (
                asks_for_more(issue, task, wanted.conversation)
                or 0 < task.started_ms < self._driver.find_reopening_ms(issue)
            )
        if task.status != "active" or task.link.text_hash != compute_text_hash(issue):
            return is_followed(task)
        # A comment after a question is its answer, and only a command interrupts an agent.
        is_free = not task.started_ms and self._may_edit_prompts
        return not task.questions and any(is_free or remark.is_command for remark in news)

    def _judge_text(self, wanted: WantedIssue, task: IssueTask | None) -> WantedIssue:
        issue, remarks = wanted.issue, wanted.conversation.remarks
        event = (
            self._driver.get_label_event(issue, self._label)
            if has_label(issue, self._label)
            else None
        )
        people = [issue.author, *([event.actor, *event.editors] if event else [])]
        writers = {login for login in people if self._round.can_write(login)}
        refusal = find_missing_approval(issue, event, task.link if task else None, writers)
        if refusal == TextRefusal("maybe_edited") and is_body_vouched_for(issue, remarks):
            refusal = None
        wanted = replace(wanted, text=refusal, approval=event.id if event else "")
        is_current = task is not None and task.link.text_hash == compute_text_hash(issue)
        # Writing the prompt of a task that comes back also gives it new attempts.
        is_returning = task is not None and task.status == "withdrawn" and is_current
        if refusal or (is_returning and not self._may_edit_prompts):
            return wanted
        if not (is_current or issue.author in writers or self._is_unchanged(issue, event)):
            # The next round judges the newer text, and passes the comments on.
            return replace(wanted, conversation=replace(wanted.conversation, unread=(), omitted=()))
        return replace(wanted, text=self._build_text(wanted, task))

    def _is_unchanged(self, issue: Issue, event: LabelEvent | None) -> bool:
        """Return whether `event` approved the text of `issue`, which may have been read earlier."""
        current = self._driver.get_issue(issue.number)
        return (
            current is not None
            and (current.title, current.body) == (issue.title, issue.body)
            and self._driver.get_label_event(current, self._label) == event
        )

    def _build_text(
        self, wanted: WantedIssue, task: IssueTask | None
    ) -> ApprovedText | TextRefusal:
        issue = wanted.issue
        text = build_task_text(issue, wanted.conversation.remarks, get_generation(task))
        if isinstance(text, TextRefusal):
            return text
        scan = partial(self._round.space.scan_for_secrets, place="issue")
        if scan(clean_title(issue)):
            return TextRefusal("secret", "the title")
        if findings := scan(clean_text(issue.body)):
            return TextRefusal(
                "secret", f"line {findings[0].line} of the description (not counting hidden text)"
            )
        return text

    def _read_conversation(self, issue: Issue, task: IssueTask | None) -> IssueDiscussion:
        comments = self._driver.list_comments(issue)
        remarks = [
            MaintainerComment(
                id=comment.id,
                position=position,
                author=comment.author,
                text=text,
                has_secret=bool(self._round.space.scan_for_secrets(text, place="comment")),
                is_command=has_command(text),
            )
            for position, comment in enumerate(comments)
            if not find_marker(comment)
            and self._round.is_maintainer(comment.author)
            and (text := clean_text(comment.body))
        ]
        unread = tuple(
            remark
            for remark in list_missing_remarks(remarks, task.prompt if task else "")
            if not is_copy_of_body(remark, issue) and not (task and remark.text in task.answers)
        )
        fresh = build_task_text(issue, remarks, get_generation(task)) if unread else None
        omitted = (
            list_missing_remarks(remarks, fresh.prompt) if isinstance(fresh, ApprovedText) else ()
        )
        return IssueDiscussion(
            markers=self._round.list_own_markers(comments),
            remarks=tuple(remarks),
            unread=unread,
            omitted=tuple(remark for remark in unread if remark in omitted),
        )

    def _make_untrusted_task_error(self, task: str) -> WaggleError:
        (stored,) = list_tasks_by_id(self._round.space.view.db, [task])
        device = shorten_id(get_writer_replica(stored.by))
        return WaggleError(
            "not_allowed",
            f"device {device} already has a task for this issue, but this device does not trust "
            "it and ignores that task. No second task was added, so no agent here works on the "
            "issue",
            f"If {device} belongs to your team, run `waggle members trust {device} --reason TEXT` "
            f"here, and have it trust this device, {shorten_id(self._round.space.replica)}, in "
            f"the same way. Otherwise run `waggle members distrust {device} --reason TEXT`.",
        )

    # --- issues that should not have a task ------------------------------------------------------

    def _list_recently_merged(self) -> list[int]:
        """Return the issues of the latest merges, except those that are listed as open."""
        numbers = {task.link.task: number for number, task in self._tasks.items()}
        since_ms = self._round.space.runtime.now_ms() - MERGED_WATCHED_MS
        pulls = forge.list_pulls(self._round.space.read_snapshot())
        merged = [
            numbers[pull.body.task]
            for pull in sorted(pulls, key=lambda pull: pull.at, reverse=True)
            if pull.body.state == "merged"
            and pull.body.task in numbers
            and timestamp_to_millis(pull.at) > since_ms
        ]
        return [number for number in merged[:MERGED_WATCHED_MAX] if number not in self._wanted]

    def _observe_merged(self, number: int) -> None:
        issue, task = self._get_issue(number), self._tasks[number]
        if issue is None or issue.is_open:
            return
        conversation = self._read_conversation(issue, task)
        is_outdated = _is_outdated(self._round, self._pulls[task.link.task])
        if task.status == "finished" and (is_outdated or asks_for_more(issue, task, conversation)):
            self._wanted[number] = WantedIssue(issue=issue, conversation=conversation)

    def _observe_gone(self, number: int, *, is_complete: bool) -> None:
        issue, link = self._issues[number], self._tasks[number].link
        if issue is not None and issue.is_open:
            # A task without a label event may belong to a parent that could not be read.
            if (is_complete or link.approval) and not self._is_merged(link):
                self._unwanted[number] = "the issue no longer has waggle's label"
        elif not self._is_merged(link):
            self._unwanted[number] = f"the issue was {'closed' if issue else 'deleted or moved'}"

    def _is_recorded_pull_merged(self, link: forge.TaskIssueLink) -> bool:
        recorded = self._pulls.get(link.task)
        pull = self._driver.get_pull_request(recorded.number) if recorded else None
        return pull is not None and pull.state == "merged"

    def _is_merged(self, link: forge.TaskIssueLink) -> bool:
        """Return whether the task's pull request was merged, although the log does not say so."""
        if self._is_recorded_pull_merged(link):
            return True
        if not any(item.task == link.task for item in self._snapshot.queue.candidates.values()):
            return False
        # The device that opened it may have been killed before it recorded that.
        pulls = self._driver.find_pull_requests(
            format_issue_branch(link.number), self._snapshot.target.name
        )
        return any(pull.state == "merged" for pull in pulls)
