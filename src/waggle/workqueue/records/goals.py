"""The entries of goals: their rounds, the checks of those, and how each goal stands."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Annotated, ClassVar, Literal, TypeVar

import msgspec
from msgspec import Meta, Struct

from waggle.base.utils.parsing import decode_json
from waggle.core.log.format.entry import Body, Count, Entry, Id, Oid, ShortText
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.log.view.view import Tables, encode_json_array
from waggle.core.state.task_entries import Line

ROUNDS_MAX = 20
MISSING_MAX = 10
"""How many missing parts a report names."""
RoundCount = Annotated[int, Meta(ge=1, le=ROUNDS_MAX)]
GoalLimit = Literal["", "rounds", "budget", "unchanged", "no_follow_up", "question_failed"]
"""What has stopped a goal that is not met."""
_PURSUE_GOALS = "pursue goals"


class GoalRound(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A set of tasks is a round of a goal, and ends in the question whether the goal is met.

    Only a first round has the other fields, which a person chose. A later round's set follows the
    question before it.
    """

    KIND: ClassVar[str] = "goal.round"
    UNINVITED_ACTION: ClassVar[str] = _PURSUE_GOALS
    TEXTS: ClassVar[tuple[str, ...]] = ("test", "task_tests")
    REFS: ClassVar[tuple[str, ...]] = ("set", "question")
    set: Id
    question: Id
    rounds_max: RoundCount = 1
    test: Line | None = None
    """The command that must pass for the goal to be met."""
    task_tests: tuple[Line, ...] = ()
    """The commands that test the candidates of each task."""


class GoalCheck(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A round's tasks have ended, and a device has run the goal's test on their results."""

    KIND: ClassVar[str] = "goal.check"
    UNINVITED_ACTION: ClassVar[str] = _PURSUE_GOALS
    TEXTS: ClassVar[tuple[str, ...]] = ("failure",)
    REFS: ClassVar[tuple[str, ...]] = ("question",)
    question: Id
    basis: Annotated[str, Meta(pattern=r"^[0-9a-f]{32}\Z")]
    """A hash of the goal's text and of the results of all its tasks."""
    commit: Oid
    passed: bool = False
    """Whether the goal's test ran and passed."""
    failure: ShortText = ""


class GoalReport(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A device says that a goal is met, has stopped, or is in progress again."""

    KIND: ClassVar[str] = "goal.report"
    UNINVITED_ACTION: ClassVar[str] = _PURSUE_GOALS
    TEXTS: ClassVar[tuple[str, ...]] = ("reason", "missing")
    REFS: ClassVar[tuple[str, ...]] = ("question", "chosen")
    question: Id
    state: Literal["working", "met", "stopped"] = "working"
    limit: GoalLimit = ""
    reason: ShortText = ""
    missing: Annotated[tuple[ShortText, ...], Meta(max_length=MISSING_MAX)] = ()
    chosen: Id | None = None
    """The answer to the question that the device went by."""
    commit: Oid | None = None
    """The commit that was checked."""
    wanted: Count = 0
    """How many of the goal's tasks were neither dropped nor removed."""


class GoalFold:
    """Keeps every entry about goals. See view/folds.py."""

    name = "goals"
    version = 1
    kinds: tuple[type[Body], ...] = (GoalRound, GoalCheck, GoalReport)
    schema = """
CREATE TABLE goal_entry(kind TEXT, question TEXT, at INTEGER, replica TEXT, body TEXT,
  PRIMARY KEY(kind, question, at, replica, body)) WITHOUT ROWID;
"""
    digest_queries_by_table: Mapping[str, str] = {
        "goal_entry": "SELECT * FROM goal_entry ORDER BY 1, 2, 3, 4, 5"
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        for entry in entries:
            body = entry.body
            if isinstance(body, GoalRound | GoalCheck | GoalReport):
                encoded = msgspec.json.encode(body).decode()
                row = (body.KIND, body.question, entry.at, entry.replica, encoded)
                tables.db.execute("INSERT OR IGNORE INTO goal_entry VALUES(?,?,?,?,?)", row)


GOAL_FOLD = GoalFold()
B = TypeVar("B", GoalRound, GoalCheck, GoalReport)


class RecordedGoalReport(Struct, frozen=True):
    """A report as stored in the view."""

    at: int
    replica: str
    body: GoalReport


def _list_entries(
    view: ViewSnapshot, kind: type[B], question: str = ""
) -> list[tuple[int, str, B]]:
    """Return the time, device and body of each `kind` on `question`, or on all, oldest first."""
    condition = "question = ?3" if question else "?3 = ''"
    rows = view.db.execute(
        "SELECT at, replica, body FROM goal_entry"
        " WHERE replica IN (SELECT value FROM json_each(?1))"
        f" AND kind = ?2 AND {condition} ORDER BY at, replica",
        (encode_json_array(view.deciders), kind.KIND, question),
    )
    return [(at, replica, decode_json(body, kind)) for at, replica, body in rows]


def list_rounds(view: ViewSnapshot) -> list[GoalRound]:
    """Return the rounds of all goals, oldest first."""
    return [body for _, _, body in _list_entries(view, GoalRound)]


def list_checks(view: ViewSnapshot, question: str) -> list[GoalCheck]:
    """Return the checks of the round that ends in `question`, oldest first."""
    return [body for _, _, body in _list_entries(view, GoalCheck, question)]


def find_latest_report(view: ViewSnapshot, question: str) -> RecordedGoalReport | None:
    """Return the latest report on the round that ends in `question`, if it has one."""
    reports = _list_entries(view, GoalReport, question)
    return RecordedGoalReport(*reports[-1]) if reports else None
