"""The options that say how a question is decided, which `task add` and `race` share."""

from __future__ import annotations

from enum import IntEnum
from functools import partial
from typing import Annotated, Protocol

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import SAMPLES_MAX
from waggle.base.utils.text import shorten_id
from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import Task
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import opt

SCHEMA_FILE_BYTES_MAX = 1024 * 1024
LeadOpt = Annotated[
    int | None,
    opt(
        "keep asking agents until one answer is K votes ahead of every other; weaker models and "
        "longer chains of steps need a larger K",
        "K",
        minimum=1,
        maximum=SAMPLES_MAX,
    ),
]
CheckOpt = Annotated[
    str | None,
    opt(
        "a command that checks each final answer: it gets the answer on standard input, and must "
        "exit with 0 for the answer to count",
        "CMD",
    ),
]
SchemaOpt = Annotated[
    str | None,
    opt("a JSON Schema that each final answer must fit, as text or as the name of a file", "FILE"),
]
ExplainOpt = Annotated[
    bool,
    opt(
        "ask agents to explain briefly before they answer; only the final answer counts in the vote"
    ),
]
VoteOnOpt = Annotated[
    tuple[str, ...],
    opt(
        "if --schema describes a JSON object, compare answers only by this field (repeatable)",
        "FIELD",
    ),
]


class QuestionOptions(Protocol):
    """The options of a request that a question keeps."""

    @property
    def lead(self) -> int | None: ...
    @property
    def check(self) -> str | None: ...
    @property
    def schema(self) -> str | None: ...
    @property
    def explain(self) -> bool: ...
    @property
    def vote_on(self) -> tuple[str, ...]: ...


class Attempts(IntEnum):
    """The default of `--attempts`. It is 1, but unlike a typed 1 it leaves the number to a lead."""

    UNSPECIFIED = 1

    __repr__ = int.__repr__


def add_terms(context: Context, body: TaskAdd, options: QuestionOptions, attempts: int) -> TaskAdd:
    """Return the new task `body` with these options. Raise `usage`, `invalid` or `not_found`."""
    has_value = any(value is not None for value in (options.lead, options.check, options.schema))
    is_plain = not (has_value or options.explain or options.vote_on or body.rule)
    if is_plain and attempts == 1:
        return body
    from waggle.core.state.question_terms import apply_terms  # slow to load

    body = apply_terms(
        body,
        lead=options.lead,
        attempts=None if attempts is Attempts.UNSPECIFIED else attempts,
        schema=read_schema(context, options.schema),
        check=options.check and context.make_cwd_command_portable(options.check),
        explain=options.explain,
        vote_on=options.vote_on,
    )
    if body.margin:
        context.emit(
            "notice",
            f"The rule ahead({body.margin}) counts equal answers and approvals, but does not ask "
            "more agents if no answer is far enough ahead. To keep asking until one is, use "
            f"--lead {body.margin} instead.",
        )
    return body


def is_inline_schema(option: str) -> bool:
    """Return whether `option` is a schema itself, and not the name of its file."""
    return option.lstrip().startswith("{")


def read_schema(context: Context, option: str | None) -> str:
    """Return the schema that `option` holds or names, as a task stores it."""
    if option is None:
        return ""
    from waggle.core.votes.answer_schemas import accept_schema, decode_schema_file  # slow to load

    warn = partial(context.emit, "warning")
    if is_inline_schema(option):
        return accept_schema(option, warn)
    if not context.may_name_schema_files:
        raise WaggleError(
            "invalid",
            "--schema must be the text of a JSON object, and not a file name; nothing was done",
            'Pass the schema itself as a string, such as {"type": "integer"}.',
        )
    is_list = option.lstrip().startswith("[") or "," in option
    if is_list and not context.has_path(option):
        raise WaggleError(
            "not_found",
            "--schema is a list, which is neither a JSON Schema nor a file here; nothing was done",
            'To allow only those values, pass {"enum": [...]}, as in '
            """`--schema '{"enum": ["first", "second"]}'`.""",
        )
    content = context.read_file(option, SCHEMA_FILE_BYTES_MAX)
    return accept_schema(decode_schema_file(content, warn), warn)


def require_same_terms(context: Context, task: Task, options: QuestionOptions) -> None:
    """Raise `usage` if one of these options is given and differs from what `task` has."""
    body = task.body
    comparisons = (
        ("lead", options.lead, body.lead),
        ("check", options.check and context.make_cwd_command_portable(options.check), body.check),
        ("schema", read_schema(context, options.schema), body.schema),
        ("explain", options.explain, body.wants_reasoning),
        ("vote-on", set(options.vote_on), set(body.vote_on)),
    )
    for name, requested, stored in comparisons:
        if requested and requested != stored:
            task_id = shorten_id(task.id)
            next_step = (
                f"Omit --{name}, or ask again with `waggle race --answer PROMPT --{name} ...`."
            )
            if name == "lead":
                command = f"waggle task edit {task_id} --answer --lead {options.lead}"
                next_step += (
                    f" If the task has not started yet, you can change its lead with `{command}`."
                )
            raise WaggleError(
                "usage",
                f"nothing was started, because task {task_id} was created with a different "
                f"--{name}, or without one",
                next_step,
            )
