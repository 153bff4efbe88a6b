"""Reads `[schedules]` from `.waggle.toml` in a commit. An invalid one affects no other."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from hashlib import blake2b

import msgspec
from msgspec import Struct

from waggle.base.errors import InvalidError, WaggleError
from waggle.base.git import lookups
from waggle.base.git.locate import Repository
from waggle.base.utils.files import decode_text
from waggle.base.utils.parsing import parse_duration_s, parse_toml, prepare_type
from waggle.base.utils.text import describe_validation_error, sanitize_line
from waggle.core.state.task_entries import TaskAdd
from waggle.core.votes.answer_schemas import compact_schema
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.routines.timing import Timing, parse_timing
from waggle.workqueue.settings.known_keys import ScheduleTable
from waggle.workqueue.settings.policy import POLICY_FILE, read_policy, read_schedule_tables
from waggle.workqueue.taskfile.list_plan import ImportStep
from waggle.workqueue.taskfile.proposal import PROPOSED_TASKS_MAX
from waggle.workqueue.taskfile.set_import import read_set_steps
from waggle.workqueue.taskfile.term_tags import apply_tagged_terms, require_voted_fields

PROBLEM_CHARS_MAX = 500
DELAY_S_MIN = 60
"""The least `max_delay`. Devices take some seconds to notice a period."""
DELAY_S_MAX = 366 * 24 * 3600
_NAME = re.compile(r"[A-Za-z0-9_-]{1,64}")


class Schedule(Struct, frozen=True, kw_only=True):
    """A valid schedule."""

    name: str
    timing: Timing
    steps: tuple[ImportStep, ...]
    digest: str
    timing_digest: str
    replaces: bool = False
    """Whether a new period drops an unfinished one, instead of being skipped."""
    max_delay_ms: int | None = None

    def is_too_late(self, start_ms: int, now_ms: int) -> bool:
        """Return whether `max_delay` has passed for the period that began at `start_ms`."""
        return self.max_delay_ms is not None and now_ms > start_ms + self.max_delay_ms


class Schedules(Struct, frozen=True):
    """The schedules in one commit, by name."""

    valid: Mapping[str, Schedule] = {}
    problems: Mapping[str, str] = {}
    """Why each of the others does not run."""
    typo: str = ""
    """A mistake in the file, because of which a schedule that it seems to lack may be meant."""


def read_schedules(repository: Repository, commit: str) -> Schedules:
    """Return the schedules in `commit`. Raise `invalid` if its file cannot be read at all."""
    schedules = parse_schedules(read_schedule_tables(repository, commit))
    return msgspec.structs.replace(schedules, typo=_find_typo(repository, commit))


def parse_schedules(tables: Mapping[str, object]) -> Schedules:
    """Return the schedules that the `tables` below `[schedules]` describe."""
    valid, problems = {}, {}
    for name, table in tables.items():
        try:
            valid[name] = _parse_schedule(name, table)
        except ValueError as error:
            problems[name] = sanitize_line(str(error), PROBLEM_CHARS_MAX)
    return Schedules(valid, problems)


def _find_typo(repository: Repository, commit: str) -> str:
    try:
        read_policy(repository, commit)
    except InvalidError as error:
        return sanitize_line(error.message, PROBLEM_CHARS_MAX)
    data = lookups.read_committed_file(open_common_git(repository), commit, POLICY_FILE)
    return explain_misplaced_schedule(parse_toml(decode_text(data)))


def explain_misplaced_schedule(document: Mapping[str, object]) -> str:
    """Return where `document` has the settings of a schedule under a wrong heading, or ""."""
    for path in _iter_schedule_paths(document, ()):
        if not (len(path) == 2 and path[0] == "schedules" and _NAME.fullmatch(path[1])):
            place = f"in [{sanitize_line('.'.join(path), 80)}]" if path else "outside any table"
            return f"`cron` and `tasks` are {place}, but belong in a table [schedules.NAME]"
    return ""


def _iter_schedule_paths(value: object, path: tuple[str, ...]) -> Iterator[tuple[str, ...]]:
    if isinstance(value, list):
        for item in value:
            yield from _iter_schedule_paths(item, path)
    elif isinstance(value, Mapping):
        if "cron" in value and "tasks" in value:
            yield path
        for key, item in value.items():
            yield from _iter_schedule_paths(item, (*path, key))


def describe_problem(name: str, problem: str) -> str:
    """Return that the schedule `name` does not run because of `problem`, and what to do."""
    return (
        f"The routine [schedules.{sanitize_line(name, 64)}] does not run, because its settings are "
        f"invalid: {problem}. Correct them in {POLICY_FILE}, commit that to the branch on which "
        "changes land, and push it if that branch has a remote."
    )


def _parse_schedule(name: str, table: object) -> Schedule:
    if not _NAME.fullmatch(name):
        raise ValueError(
            "its name may have only letters, digits, `-` and `_`, and at most 64 of them"
        )
    if not isinstance(table, dict):
        raise ValueError("it must be a table with `cron` and `tasks`")  # noqa: TRY004 - a setting
    try:
        settings = msgspec.convert(table, prepare_type(ScheduleTable))
    except msgspec.ValidationError as error:
        raise ValueError(describe_validation_error(error)) from error
    timing = parse_timing(settings.cron, settings.timezone)
    try:
        steps = _read_steps(settings.tasks)
    except WaggleError as error:
        raise ValueError(f"tasks: {error.message}") from error
    if settings.overlap not in {"skip", "replace"}:
        raise ValueError(f"overlap = {settings.overlap!r} is neither 'skip' nor 'replace'")
    texts = [settings.cron, settings.timezone, settings.tasks]
    # Earlier versions hash only those three, and must agree on a schedule that they can read.
    if settings.overlap != "skip" or settings.max_delay is not None:
        texts += [settings.overlap, settings.max_delay or ""]
    return Schedule(
        name=name,
        timing=timing,
        steps=steps,
        digest=_hash_texts(*texts),
        timing_digest=_hash_texts(*timing.fields.split(), settings.timezone),
        replaces=settings.overlap == "replace",
        max_delay_ms=None if settings.max_delay is None else _parse_delay_ms(settings.max_delay),
    )


def _parse_delay_ms(text: str) -> int:
    with suppress(ValueError):  # reported below
        delay_s = parse_duration_s(text)
        if DELAY_S_MIN <= delay_s <= DELAY_S_MAX:
            return round(delay_s * 1000)
    raise ValueError(f"max_delay = {text!r} is not a duration from 1m to 366d, such as 90m or 2h")


def _read_steps(text: str) -> tuple[ImportStep, ...]:
    steps = read_set_steps(text)
    if len(steps) > PROPOSED_TASKS_MAX:
        raise ValueError(f"tasks: a routine has at most {PROPOSED_TASKS_MAX} tasks")
    for step in steps:
        item = step.item
        if item.schema and not item.schema.lstrip().startswith("{"):
            # An agent can change a file without anyone's approval.
            raise ValueError(
                f"tasks: line {item.line}: [schema:...] must contain the JSON itself, not a file "
                "name"
            )
        if item.schema:
            item.schema = compact_schema(item.schema)
        # Terms that contradict each other must show now, and not when a period is due.
        require_voted_fields(item)
        apply_tagged_terms(TaskAdd(title=item.title, wants_answer=item.wants_answer), item)
    return tuple(steps)


def _hash_texts(*texts: str) -> str:
    return blake2b(msgspec.json.encode(texts), digest_size=16).hexdigest()
