"""What was observed about the issues and their tasks, as plain values for the planner."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal

from msgspec import Struct

from waggle.agents.records.agent_questions import AgentQuestion
from waggle.forge.model import Issue, IssueLink
from waggle.workqueue.records import forge
from waggle.workqueue.scheduling.scheduler import ScheduledTask

TaskStatus = Literal["active", "finished", "withdrawn", "dismissed"]
"""The reconciler dropped a `withdrawn` task and can bring it back. A person dropped or removed a
`dismissed` one. A `finished` task has landed, or a person marked it as done."""
RefusalKind = Literal["unapproved", "edited", "maybe_edited", "too_long", "secret"]


class IssueTask(Struct, frozen=True, kw_only=True):
    """The task that represents an issue."""

    link: forge.TaskIssueLink
    scheduled: ScheduledTask
    status: TaskStatus = "active"
    depends: tuple[str, ...] = ()
    heads: Mapping[str, tuple[str, ...]] = {}
    """For each field, the entries that a new edit supersedes."""
    has_landed: bool = False
    questions: tuple[AgentQuestion, ...] = ()
    """The questions that it waits for."""
    open_pull: str = ""
    """Its open pull request, such as `#12`, or empty."""
    is_merged: bool = False
    hook_quote: str = ""
    """The output of the hook that made it fail for good, as Markdown."""
    edited_at: int = 0
    prompt: str = ""
    answers: tuple[str, ...] = ()
    """The answers that its agents have received."""
    started_ms: int = 0
    """When its latest attempt started, or 0 if it has had none."""


class ApprovedText(Struct, frozen=True, kw_only=True):
    """An issue's text as agents receive it."""

    title: str
    prompt: str
    text_hash: str


class TextRefusal(Struct, frozen=True):
    """Why an issue's current text does not reach an agent."""

    kind: RefusalKind
    place: str = ""
    """Where a suspected secret is, such as `line 3 of the description`."""


class MaintainerComment(Struct, frozen=True, kw_only=True):
    """A comment by a person with write access, without hidden text."""

    id: int
    position: int
    """Its index among all comments of the issue."""
    author: str
    text: str
    has_secret: bool = False
    is_command: bool = False


class IssueDiscussion(Struct, frozen=True, kw_only=True):
    """The comments of an issue that count."""

    markers: Mapping[str, int] = {}
    """The position of each of waggle's own comments, by its marker."""
    remarks: tuple[MaintainerComment, ...] = ()
    unread: tuple[MaintainerComment, ...] = ()
    """The remarks that the issue's task lacks."""
    omitted: tuple[MaintainerComment, ...] = ()
    """Those of them that a new prompt would lack too."""

    @property
    def news(self) -> list[MaintainerComment]:
        """The remarks that a new prompt would add."""
        return [remark for remark in self.unread if remark not in self.omitted]


class WantedIssue(Struct, frozen=True, kw_only=True):
    """An open issue that has the label, or is a sub-issue of one that has a task.

    A closed issue counts too if it asks for something that its merged change was not made for.
    """

    issue: Issue
    links: tuple[IssueLink, ...] = ()
    text: ApprovedText | TextRefusal | None = None
    """None if its task already has the current text."""
    approval: str = ""
    """The id of the latest label event, if it was read."""
    conversation: IssueDiscussion = IssueDiscussion()


class IssueFacts(Struct, frozen=True, kw_only=True):
    """Everything that the plan for the issues depends on. Keys are issue numbers."""

    forge: str
    repository: str
    repository_id: str
    label: str
    tasks: Mapping[int, IssueTask] = {}
    wanted: Mapping[int, WantedIssue] = {}
    unwanted: Mapping[int, str] = {}
    """The issues that were seen to be closed, unlabelled or deleted, with the reason."""
    forge_task_ids: frozenset[str] = frozenset()
    """All tasks from issues. A dependency on any other task was added by hand, and is kept."""


def has_label(issue: Issue | None, label: str) -> bool:
    """Return whether `issue` is open and has `label`."""
    return (
        issue is not None and issue.is_open and label.casefold() in map(str.casefold, issue.labels)
    )


def format_subject(number: int) -> str:
    """Return the subject of the actions that concern an issue."""
    return f"issue #{number}"
