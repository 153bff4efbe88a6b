"""The tasks that an agent proposes for a goal: its prompt, and what is accepted of its answer."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Sequence

import msgspec
from msgspec import Struct

from waggle.agents.runs.query import ANSWER_BYTES_MAX, ClientAnswer
from waggle.base.errors import WaggleError
from waggle.base.utils.files import write_private_file
from waggle.base.utils.parsing import format_byte_limit
from waggle.base.utils.text import escape_invisible
from waggle.core.state.task_entries import TITLE_CHARS_MAX
from waggle.workqueue.taskfile.formats.model import UnimportedPart
from waggle.workqueue.taskfile.line import LineError, QueueLine, format_line, parse_line

PROPOSED_TASKS_MAX = 50
"""The maximum number of tasks in a plan. Any further tasks are left out."""
PLAN_FILE = "waggle-plan.md"
_PROMPT = """\
Plan the work for this goal:

{goal}

Other agents will do the work, one per task and several in parallel. They cannot ask you questions.
Inspect this repository without changing it. Write the tasks to a new file {file} in its root
directory, one per line, like this:

- [seq:1] add prices.py with load(path), which reads a price list from CSV, and test_prices.py
- [seq:2] [depends:1] add the command `shop prices`, which prints that list, one price per line

Each agent sees only its own line and the repository, so state what to do, where, and how to verify
it. [depends:1,3] lists the tasks whose changes it needs; list only those that it really needs.
Tasks that can run in parallel should change different files. Write as few tasks as the goal
needs, at most {most}, and put nothing else in that file."""
_NUMBERED_LINE = re.compile(r"(\d{1,3})[.)] (?:\[seq:\d+\] )?")
"""The start of a line in a numbered list, which some agents write instead."""


class StoredProposal(Struct, frozen=True, kw_only=True):
    """An agent's proposal, as it is stored on disk."""

    agent: str
    lines: tuple[QueueLine, ...]
    """Numbered from 1."""
    not_read: tuple[UnimportedPart, ...]
    left_out: int
    tokens: int | None
    cost_microusd: int | None
    denied_hosts: tuple[str, ...] = ()


def build_planning_prompt(goal: str) -> str:
    """Return the prompt that asks an agent to write the tasks for `goal` to `PLAN_FILE`."""
    return _PROMPT.format(goal=goal, file=PLAN_FILE, most=PROPOSED_TASKS_MAX)


def read_proposal(answer: ClientAnswer, log_path: str) -> StoredProposal:
    """Return the tasks in `answer`. Raise `failed`, naming `log_path`, if it is not usable."""
    if answer.is_too_long:
        raise WaggleError(
            "failed",
            f"the plan of {answer.command.name} is larger than the limit of "
            f"{format_byte_limit(ANSWER_BYTES_MAX)}",
            f"Nothing was added. Plan a smaller goal. The agent's output is in {log_path}.",
        )
    proposal = _parse_proposal(answer)
    if answer.process_end.exit or not proposal.lines:
        problem = (
            f"exited with status {answer.process_end.exit}"
            if answer.process_end.exit
            else "proposed no tasks"
        )
        raise WaggleError(
            "failed",
            f"{proposal.agent} {problem}: {answer.summary.last_message or 'no output'}",
            f"Nothing was added. The full output is in {log_path}.",
        )
    return proposal


def _parse_proposal(answer: ClientAnswer) -> StoredProposal:
    """Parse an agent's answer into tasks, keeping only titles, dependencies and priorities.

    An agent may not specify commands to run or assign agents, so such tags are dropped.
    """
    prompt_lines = _PROMPT.splitlines()  # some clients echo the prompt or repeat lines
    output_lines = [
        row for row in dict.fromkeys(answer.text.splitlines()) if row not in prompt_lines
    ]
    rows = [row for row in output_lines if row.startswith(("- ", "* ", "["))]
    rows = rows or [
        _NUMBERED_LINE.sub(r"- [seq:\1] ", row) for row in output_lines if _NUMBERED_LINE.match(row)
    ]
    lines, invalid = list[QueueLine](), list[UnimportedPart]()
    for number, row in enumerate(rows[:PROPOSED_TASKS_MAX], 1):
        try:
            lines.append(_keep_allowed_task_fields(parse_line(row)))
        except LineError as error:
            invalid.append(UnimportedPart(line=number, text=row, reason=str(error)))
    numbers = {line.seq: str(number) for number, line in enumerate(lines, 1) if line.seq}
    return StoredProposal(
        agent=answer.command.name,
        lines=tuple(
            msgspec.structs.replace(
                line,
                seq=str(number),
                depends=tuple(
                    numbers[dependency] for dependency in line.depends if dependency in numbers
                ),
            )
            for number, line in enumerate(lines, 1)
        ),
        not_read=tuple(invalid),
        left_out=max(0, len(rows) - PROPOSED_TASKS_MAX),
        tokens=answer.summary.tokens,
        cost_microusd=answer.summary.cost_microusd,
        denied_hosts=answer.denied_hosts,
    )


def _keep_allowed_task_fields(line: QueueLine) -> QueueLine:
    """Keep only the fields that an agent may set. Raise LineError if the title is invalid."""
    title = escape_invisible(line.title)
    if not title:
        raise LineError("it has no title")
    if len(title) > TITLE_CHARS_MAX:
        raise LineError(f"it is longer than {TITLE_CHARS_MAX} characters")
    return QueueLine(seq=line.seq, title=title, depends=line.depends, priority=line.priority)


def select_lines(lines: Sequence[QueueLine], numbers: Collection[int]) -> list[QueueLine]:
    """Return the `lines` with these `numbers`, without their dependencies on the other lines."""
    selected = []
    for line in lines:
        if int(line.seq) in numbers:
            depends = tuple(other for other in line.depends if int(other) in numbers)
            selected.append(msgspec.structs.replace(line, depends=depends))
    return selected


def save_plan(path: str, lines: Sequence[QueueLine]) -> None:
    """Write the lines as a task file."""
    name = os.path.basename(path).removesuffix(".md")
    write_private_file(path, "\n".join([f"# Plan {name}", "", *map(format_line, lines), ""]))
