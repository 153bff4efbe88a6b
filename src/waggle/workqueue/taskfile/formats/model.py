"""The common model into which every task format is read."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct, field

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import NAME_CHARS_MAX
from waggle.base.utils.model import Model
from waggle.core.state.task_entries import State
from waggle.workqueue.taskfile.file_errors import TaskFileFormatError

Status = Literal["open", "started", "blocked", "deferred", "done", "cancelled", "unknown"]
STATUS_BY_STATE: dict[State, Status] = {"open": "open", "done": "done", "dropped": "cancelled"}
Format = Literal[
    "markdown", "spec-kit", "kiro", "openspec", "backlog", "task-master", "ralph", "beads",
    "github", "jira", "linear", "csv", "headings",
]  # fmt: skip


class SourceTask(Struct, kw_only=True):
    """A task as its file describes it."""

    title: str
    line: int = 0
    """Its line number, or 0 in formats whose line numbers are unknown."""
    id: str = ""
    """The name by which other tasks in the file refer to it, if it has one."""
    number: str = ""
    """Its `[seq:N]`, which rendered files keep."""
    details: str = ""
    status: Status = "open"
    status_text: str = ""
    """The status in the file's own words."""
    priority: int | None = None
    labels: tuple[str, ...] = ()
    depends: tuple[str, ...] = ()
    """The references of the tasks that the author says must be done first."""
    after: tuple[str, ...] = ()
    """The references of the tasks that come first because of the plan's order."""
    parent: str = ""
    """The reference of the task that this one is part of."""
    kind: str = ""
    """Its type in a tracker, such as `Epic`."""
    headings: tuple[str, ...] = ()
    """The headings above it, outermost first, without the file's title."""
    is_in_test_first_section: bool = False
    optional: bool = False
    agent: str = ""
    tests: tuple[str, ...] = ()
    wants_answer: bool = False
    attempts: int = 1
    lead: int = 0
    check: str = ""
    schema: str = ""
    wants_reasoning: bool = False
    vote_on: tuple[str, ...] = ()
    problem: str = ""
    """Why it cannot be imported, if it cannot."""
    is_unparsed: bool = False
    """Whether its line is invalid. Its title is then that line, and its tags are unknown."""

    @property
    def reference(self) -> str:
        """Its id, or else a name derived from its line."""
        return self.id or f"line {self.line}"


class UnimportedPart(Model, frozen=True):
    """A part of a file that was not imported, with the reason."""

    line: int
    """Its line number, or 0 if the format has none."""
    text: str
    """Its text."""
    reason: str
    """Whole sentences if it was skipped. For an invalid line, a clause that queue files quote."""


NotRead = UnimportedPart  # the released name


class ParsedTaskList(Struct, kw_only=True):
    """The tasks of one file, in the author's order."""

    format: Format
    tasks: list[SourceTask]
    skipped: list[UnimportedPart] = field(default_factory=list)
    """The parts that are not tasks, such as notes."""
    unread: list[UnimportedPart] = field(default_factory=list)
    """The parts that look like tasks but were not read as such. They make an import partial."""
    notes: list[str] = field(default_factory=list)
    scope: str = ""
    """Tells apart independent lists that use the same ids, such as Task Master's tags."""
    is_export: bool = False
    """Whether the tasks come from a tracker.

    Their ids are then permanent whatever the file is called, and the file may list only some.
    """
    absent_fields: frozenset[str] = frozenset()
    """The task fields that an export left out, and that an import must therefore not change."""


def build_file_id(file_format: Format, name: str) -> str:
    """Return the name by which other files refer to the item `name`, or "" if it has none."""
    # Every tool counts from 1, so its third task is not the `[seq:3]` of a list.
    if file_format != "markdown" and name[:1].isdigit():
        name = f"{name} ({file_format})"
    return name[:NAME_CHARS_MAX]


def build_format_error(reason: str, next_step: str = "") -> WaggleError:
    """Return the error for a file that is not a task list."""
    return TaskFileFormatError(
        "invalid",
        f"is not a task list: {reason}",
        next_step or "To see the formats that waggle reads, run `waggle import --help`.",
    )


def join_sections(*sections: tuple[str, str]) -> str:
    """Join (heading, text) pairs into a task's details, leaving out those without text."""
    return "\n\n".join(
        f"{heading}:\n{text.strip()}" if heading else text.strip()
        for heading, text in sections
        if text.strip()
    )
