"""What the issue, the terminal and the inbox are told about an issue that no agent works on."""

from typing import get_args
from unittest.mock import Mock

import pytest

from waggle.forge.issue_comments import list_notices
from waggle.forge.issue_facts import IssueFacts, IssueTask, RefusalKind, TextRefusal, WantedIssue
from waggle.forge.pull_model import Notice
from waggle.workqueue.scheduling.scheduler import ScheduledTask


def find_notice(task: IssueTask | None, refusal: TextRefusal | None, cycle: str = "") -> Notice:
    tasks = {1: task} if task else {}
    facts = IssueFacts(forge="gitea", repository="a/b", repository_id="1", label="go", tasks=tasks)
    wanted = WantedIssue(issue=Mock(number=1, is_open=True), text=refusal)
    (notice,) = list_notices(facts, wanted, cycle)
    return notice


def make_waiting_task(hold: str) -> IssueTask:
    link = Mock(task="t", hold=hold, generation=0)
    return IssueTask(link=link, scheduled=ScheduledTask(task="t", state="waiting"))


@pytest.mark.parametrize("kind", get_args(RefusalKind))
def test_note_about_a_refusal_has_its_cause_and_remedy(kind: RefusalKind) -> None:
    notice = find_notice(None, TextRefusal(kind, "the title"))
    (remedy,) = notice.remedies
    assert notice.cause.endswith(".")
    assert notice.format_note("issue #1") == f"issue #1: {notice.cause} {remedy.label}"
    assert notice.build_wait("issue #1", is_posted=False).reason.cause == notice.cause
    assert "{" not in notice.text + remedy.label


@pytest.mark.parametrize("clause", ["3 attempts, last: the setup failed", ""])
def test_output_of_a_failed_attempt_is_not_posted(clause: str) -> None:
    """An issue can be public, and the reason quotes what the agent or the setup printed."""
    reason = "The setup failed. Its output ends with: private-host.internal"
    scheduled = ScheduledTask(task="t", state="failed", reason=reason, failure_clause=clause)
    task = IssueTask(link=Mock(task="t", hold="", generation=0), scheduled=scheduled)
    notice = find_notice(task, None)
    assert f"> {clause or 'no reason given'}" in notice.text
    assert "private-host" not in repr(notice)


def test_cycle_is_named_once() -> None:
    path = "#1 -> #2 -> #1"
    notice = find_notice(make_waiting_task(f"a cycle: {path}"), None, path)
    assert notice.cause.count(path) == 1
    assert notice.remedies


def test_open_blocker_is_named() -> None:
    notice = find_notice(make_waiting_task("waits for #3 to be closed"), None)
    assert "It waits for #3 to be closed." in notice.cause
    assert notice.remedies
