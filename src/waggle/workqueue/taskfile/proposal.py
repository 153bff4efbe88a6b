"""The tasks that an agent proposes for a goal: its prompt, and what is accepted of its answer."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Mapping, Sequence

import msgspec
from msgspec import Struct

from waggle.agents.runs.query import ANSWER_BYTES_MAX, ClientAnswer
from waggle.base.errors import WaggleError
from waggle.base.utils.files import write_private_file
from waggle.base.utils.parsing import format_byte_limit
from waggle.base.utils.text import escape_invisible, sanitize_line, truncate_text
from waggle.core.state.task_entries import TITLE_CHARS_MAX
from waggle.workqueue.taskfile.formats.model import UnimportedPart
from waggle.workqueue.taskfile.line import LineError, QueueLine, format_line, parse_line
from waggle.workqueue.taskfile.tag_spellings import iter_tags, list_seq_numbers

PROPOSED_TASKS_MAX = 50
"""The maximum number of tasks in a plan. Any further tasks are left out."""
PLAN_FILE = "waggle-plan.md"
_PROMPT = """\
Plan the work for this goal:

{goal}{test}

Other agents will do the work, one per task and several in parallel. They cannot ask you questions.
Inspect this repository without changing it. Write the tasks to a new file {file} in its root
directory, like this:

- [seq:1] [answer] Decide the columns of the price list
  Read the three samples in data/, and say which columns all of them have.
- [seq:2] [depends:1] Read price lists from CSV
  Add prices.py with load(path), and test_prices.py.
- [seq:3] [depends:2] Add the command `shop prices`
  It prints the list, one price per line. Test it in test_cli.py.

Give each task a title of a few words, and an indented description. No agent sees another's task or
what you have found, so state what to do, where, and how to verify it. [answer] marks a
question, whose result is a text and not a change; the tasks that depend on it get that text. Use it
for what has to be decided or found out first. [depends:1,3] lists the tasks whose results it needs;
list only those that it really needs. Tasks that can run in parallel should change different files.
Write as few tasks as the goal needs, at most {most}, and put nothing else in that file."""
_TASK_STARTS = ("- ", "* ", "[")
_NUMBERED_LINE = re.compile(r"(\d{1,3})[.)] (?:\[seq:\d+\] )?")
"""The start of a line in a numbered list, which some agents write instead."""
_DESCRIPTION_START = "Details: "
"""With it, no importer takes an agent's description for a task or for one of its tags."""
DESCRIPTION_CHARS_MAX = 8000
FOLLOW_UP_TITLE_CHARS_MAX = 200


class ProposedLine(QueueLine, frozen=True, kw_only=True):
    """A proposed task."""

    description: str = ""


class StoredProposal(Struct, frozen=True, kw_only=True):
    """An agent's proposal, as it is stored on disk."""

    agent: str
    lines: tuple[ProposedLine, ...]
    """Numbered from 1."""
    not_read: tuple[UnimportedPart, ...]
    left_out: int
    tokens: int | None
    cost_microusd: int | None
    denied_hosts: tuple[str, ...] = ()


def build_planning_prompt(goal: str, test: str = "") -> str:
    """Return the prompt that asks an agent to write the tasks for `goal` to `PLAN_FILE`.

    `test` has the paragraphs about the goal's test, if it has one.
    """
    return _PROMPT.format(goal=goal, test=test, file=PLAN_FILE, most=PROPOSED_TASKS_MAX)


def read_proposal(answer: ClientAnswer, log_path: str) -> StoredProposal:
    """Return the tasks in `answer`. Raise `failed`, naming `log_path`, if it is not usable."""
    if answer.is_too_long:
        raise WaggleError(
            "failed",
            f"the plan that {answer.command.name} wrote is larger than the limit of "
            f"{format_byte_limit(ANSWER_BYTES_MAX)}",
            "No tasks were added. Run `waggle plan` with a smaller goal. The agent's output is "
            f"in {log_path}.",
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
            f"there is no plan, because the agent {proposal.agent} {problem}. Its last message: "
            f"{answer.summary.last_message or 'no output'}",
            f"No tasks were added. The agent's full output is in {log_path}. Read it, and then "
            "run `waggle plan` again.",
        )
    return proposal


def _parse_proposal(answer: ClientAnswer) -> StoredProposal:
    """Parse an agent's answer into tasks."""
    rows = _split_into_rows(answer.text)
    lines, invalid = _parse_rows(rows)
    return StoredProposal(
        agent=answer.command.name,
        lines=lines,
        not_read=invalid,
        left_out=max(0, len(rows) - PROPOSED_TASKS_MAX),
        tokens=answer.summary.tokens,
        cost_microusd=answer.summary.cost_microusd,
        denied_hosts=answer.denied_hosts,
    )


def parse_follow_ups(follow_ups: Sequence[str]) -> tuple[ProposedLine, ...]:
    """Return the tasks that these texts of `FOLLOW-UP:` lines become, with the tags of a plan.

    Nobody can correct them, so one that is not a valid line becomes a task as it is. If it has
    something like a tag, it waits for all before it, since it may depend on any of them.
    """
    lines = []
    unclear = set()
    for text in follow_ups[:PROPOSED_TASKS_MAX]:
        try:
            lines.append(_keep_allowed_task_fields(parse_line(f"- [ ] {text}"), ""))
        except LineError:
            whole = sanitize_line(text, DESCRIPTION_CHARS_MAX)
            title = truncate_text(whole, FOLLOW_UP_TITLE_CHARS_MAX)
            line = ProposedLine(
                seq="".join(list_seq_numbers(text)[:1]),
                title=title,
                description="" if title == whole else whole,
            )
            lines.append(line)
            if any(iter_tags(text)):
                unclear.add(title)
    numbered = list(_renumber_lines([line for line in lines if line.title]))
    for index, line in enumerate(numbered):
        if line.title in unclear:
            earlier = tuple(other.seq for other in numbered[:index])
            numbered[index] = msgspec.structs.replace(line, depends=earlier)
    # Tasks that wait for each other would never start.
    return tuple(
        msgspec.structs.replace(
            line, depends=tuple(other for other in line.depends if int(other) < int(line.seq))
        )
        for line in numbered
    )


def _split_into_rows(text: str) -> dict[str, str]:
    """Return each distinct line of `text` that starts a task, with the indented text below it."""
    prompt_lines = set(_PROMPT.splitlines()) - {""}  # some clients echo the prompt or repeat lines
    output_lines = [row for row in text.splitlines() if row not in prompt_lines]
    if not any(row.startswith(_TASK_STARTS) for row in output_lines):
        output_lines = [
            _NUMBERED_LINE.sub(r"- [seq:\1] ", row) if _NUMBERED_LINE.match(row) else row
            for row in output_lines
        ]
    rows: dict[str, list[str]] = {}
    description: list[str] = []
    for row in output_lines:
        if row.startswith(_TASK_STARTS):
            description = []
            rows.setdefault(row, description)
        elif row[:1].isspace():
            description += row.split()
        elif row:
            description = []  # what follows belongs to no task
    return {row: " ".join(words) for row, words in rows.items()}


def _parse_rows(
    rows: Mapping[str, str],
) -> tuple[tuple[ProposedLine, ...], tuple[UnimportedPart, ...]]:
    """Return the tasks in `rows`, numbered from 1, and the rows that are not tasks."""
    texts = dict(enumerate(list(rows)[:PROPOSED_TASKS_MAX], 1))
    lines: dict[int, ProposedLine] = {}
    reasons: dict[int, str] = {}
    for number, row in texts.items():
        try:
            lines[number] = _keep_allowed_task_fields(parse_line(row), rows[row])
        except LineError as error:
            reasons[number] = str(error)
    # A task must not start without one that it needs.
    pending = list(reasons)
    while pending:
        missing = pending.pop()
        names = set(list_seq_numbers(texts[missing]))
        for number in [number for number, line in lines.items() if names & set(line.depends)]:
            del lines[number]
            reasons[number] = f"it depends on line {missing}, which was not read"
            pending.append(number)
    invalid = (UnimportedPart(number, texts[number], reasons[number]) for number in sorted(reasons))
    return _renumber_lines(list(lines.values())), tuple(invalid)


def _renumber_lines(lines: Sequence[ProposedLine]) -> tuple[ProposedLine, ...]:
    numbers = {line.seq: str(number) for number, line in enumerate(lines, 1) if line.seq}
    return tuple(
        msgspec.structs.replace(
            line,
            seq=str(number),
            depends=tuple(numbers[other] for other in line.depends if other in numbers),
        )
        for number, line in enumerate(lines, 1)
    )


def _keep_allowed_task_fields(line: QueueLine, description: str) -> ProposedLine:
    """Keep only the fields that an agent may set. Raise LineError if a text is invalid.

    An agent may not specify commands, assign agents or multiply attempts, so such tags are dropped.
    """
    title = escape_invisible(line.title)
    if not title:
        raise LineError("it has no title")
    if len(title) > TITLE_CHARS_MAX:
        raise LineError(f"it is longer than {TITLE_CHARS_MAX} characters")
    if len(description) > DESCRIPTION_CHARS_MAX:
        raise LineError(f"its description is longer than {DESCRIPTION_CHARS_MAX} characters")
    return ProposedLine(
        seq=line.seq,
        title=title,
        depends=line.depends,
        priority=line.priority,
        wants_answer=line.wants_answer,
        description=escape_invisible(description),
    )


def select_lines(lines: Sequence[QueueLine], numbers: Collection[int]) -> list[QueueLine]:
    """Return the `lines` with these `numbers`, without their dependencies on the other lines."""
    selected = []
    for line in lines:
        if int(line.seq) in numbers:
            depends = tuple(other for other in line.depends if int(other) in numbers)
            selected.append(msgspec.structs.replace(line, depends=depends))
    return selected


def format_plan(lines: Sequence[QueueLine], bullet: str = "") -> str:
    """Return the lines as a task list, each after `bullet`."""
    descriptions = [line.description if isinstance(line, ProposedLine) else "" for line in lines]
    if any(descriptions):  # only an item of a list can have text below it
        bullet = bullet or "- "
    rows = []
    for line, description in zip(lines, descriptions, strict=True):
        rows.append(bullet + format_line(line))
        if description:  # without the blank line, it would continue the title
            rows += ["", f"  {_DESCRIPTION_START}{description}", ""]
    return "\n".join(rows).rstrip("\n") + "\n"


def save_plan(path: str, lines: Sequence[QueueLine]) -> None:
    """Write the lines as a task file."""
    name = os.path.basename(path).removesuffix(".md")
    write_private_file(path, f"# Plan {name}\n\n{format_plan(lines)}")
