"""Reads `[schedules]` from `.waggle.toml` in a commit. An invalid one affects no other."""

from __future__ import annotations

import re
from collections.abc import Mapping
from hashlib import blake2b

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.parsing import prepare_type
from waggle.base.utils.text import describe_validation_error, sanitize_line
from waggle.core.state.task_entries import TaskAdd
from waggle.core.votes.answer_schemas import compact_schema
from waggle.workqueue.routines.timing import Timing, parse_timing
from waggle.workqueue.settings.policy import POLICY_FILE, read_schedule_tables
from waggle.workqueue.taskfile.list_plan import ImportStep
from waggle.workqueue.taskfile.proposal import PROPOSED_TASKS_MAX
from waggle.workqueue.taskfile.set_import import read_set_steps
from waggle.workqueue.taskfile.term_tags import apply_tagged_terms, require_voted_fields

PROBLEM_CHARS_MAX = 500
_NAME = re.compile(r"[A-Za-z0-9_-]{1,64}")


class _ScheduleTable(Struct, frozen=True, forbid_unknown_fields=True):
    """A misspelt `timezone` must not leave a routine running at another time."""

    cron: str
    tasks: str
    timezone: str = "UTC"


class Schedule(Struct, frozen=True, kw_only=True):
    """A valid schedule."""

    name: str
    timing: Timing
    steps: tuple[ImportStep, ...]
    digest: str
    timing_digest: str


class Schedules(Struct, frozen=True):
    """The schedules in one commit, by name."""

    valid: Mapping[str, Schedule] = {}
    problems: Mapping[str, str] = {}
    """Why each of the others does not run."""


def read_schedules(repository: Repository, commit: str) -> Schedules:
    """Return the schedules in `commit`. Raise `invalid` if its file cannot be read at all."""
    return parse_schedules(read_schedule_tables(repository, commit))


def parse_schedules(tables: Mapping[str, object]) -> Schedules:
    """Return the schedules that the `tables` below `[schedules]` describe."""
    valid, problems = {}, {}
    for name, table in tables.items():
        try:
            valid[name] = _parse_schedule(name, table)
        except ValueError as error:
            problems[name] = sanitize_line(str(error), PROBLEM_CHARS_MAX)
    return Schedules(valid, problems)


def describe_problem(name: str, problem: str) -> str:
    """Return that the schedule `name` does not run because of `problem`, and what to do."""
    return (
        f"[schedules.{sanitize_line(name, 64)}] does not run: {problem}. "
        f"Correct {POLICY_FILE} on the target"
    )


def _parse_schedule(name: str, table: object) -> Schedule:
    if not _NAME.fullmatch(name):
        raise ValueError("its name must have up to 64 letters, digits, `-` and `_`")
    if not isinstance(table, dict):
        raise ValueError("it must be a table with `cron` and `tasks`")  # noqa: TRY004 - a setting
    try:
        settings = msgspec.convert(table, prepare_type(_ScheduleTable))
    except msgspec.ValidationError as error:
        raise ValueError(describe_validation_error(error)) from error
    timing = parse_timing(settings.cron, settings.timezone)
    try:
        steps = _read_steps(settings.tasks)
    except WaggleError as error:
        raise ValueError(f"tasks: {error.message}") from error
    return Schedule(
        name=name,
        timing=timing,
        steps=steps,
        digest=_hash_texts(settings.cron, settings.timezone, settings.tasks),
        timing_digest=_hash_texts(*settings.cron.split(), settings.timezone),
    )


def _read_steps(text: str) -> tuple[ImportStep, ...]:
    steps = read_set_steps(text)
    if len(steps) > PROPOSED_TASKS_MAX:
        raise ValueError(f"tasks: a routine has at most {PROPOSED_TASKS_MAX} tasks")
    for step in steps:
        item = step.item
        if item.schema and not item.schema.lstrip().startswith("{"):
            # An agent can change a file without anyone's approval.
            raise ValueError(f"tasks: line {item.line}: [schema:...] must be JSON, not a file")
        if item.schema:
            item.schema = compact_schema(item.schema)
        # Terms that contradict each other must show now, and not when a period is due.
        require_voted_fields(item)
        apply_tagged_terms(TaskAdd(title=item.title, wants_answer=item.wants_answer), item)
    return tuple(steps)


def _hash_texts(*texts: str) -> str:
    return blake2b(msgspec.json.encode(texts), digest_size=16).hexdigest()
