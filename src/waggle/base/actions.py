"""What a person can do about something, as data from which hints and buttons both come."""

from __future__ import annotations

import re
from collections.abc import Sequence

from msgspec import Struct

from waggle.base.utils.model import Model

_PLAIN_WORD = re.compile(r"[\w@%+=:,./-]+", re.ASCII)


class TextChoice(Model, frozen=True, kw_only=True):
    """One of the texts from which the person picks."""

    value: str
    label: str
    """It can quote an agent."""
    source: str = ""
    """Who has proposed it."""


class TextInput(Model, frozen=True, kw_only=True, omit_defaults=True):
    """A text that the person supplies."""

    caption: str
    """What a form calls it."""
    option: str = ""
    """The option that takes it, without dashes. If empty, it is the last operand."""
    placeholder: str = "TEXT"
    """What stands for it in a command line."""
    choices: tuple[TextChoice, ...] = ()
    """If there are any, it is one of them."""
    is_optional: bool = False
    """Whether it may be left out. A command line then does not show it."""


class UserAction(Model, frozen=True, kw_only=True, omit_defaults=True):
    """A waggle command with its arguments or, where none helps, an instruction."""

    label: str
    """The words on its button, such as "Give up". Without a `command`, the whole instruction."""
    command: str = ""
    """The name of a command, such as `task edit`."""
    operands: tuple[str, ...] = ()
    options: tuple[tuple[str, str], ...] = ()
    """Each option's name without dashes, and its value. A switch has the value ""."""
    text: TextInput | None = None
    outcome: str = ""
    """What the command does, as the rest of a sentence that starts with it: "gives it up"."""
    is_reading: bool = False
    """Whether it only shows more, which an item's page does without it."""


class Reason(Struct, frozen=True):
    """Why something waits, and the actions that end that, the best one first."""

    cause: str
    """It names no command."""
    actions: tuple[UserAction, ...] = ()
    code: str = ""
    """Tells it from other reasons for the same wait, whatever times and errors `cause` quotes."""


def format_command_line(action: UserAction) -> str:
    """Return the command of `action` as one would type it, with a placeholder for its text."""
    operands = [_quote_word(operand) for operand in action.operands]
    options = [_format_option(name, value) for name, value in action.options]
    if action.text and not action.text.is_optional:
        if action.text.option:
            options.append(f"--{action.text.option} {action.text.placeholder}")
        else:
            operands.append(action.text.placeholder)
    # Otherwise a value such as -5 would be taken for an option.
    if any(operand.startswith("-") for operand in action.operands):
        return " ".join(["waggle", action.command, *options, "--", *operands])
    return " ".join(["waggle", action.command, *operands, *options])


def format_action(action: UserAction) -> str:
    """Return `action` as a clause for a terminal, with its command in backticks."""
    label = action.label[:1].lower() + action.label[1:]
    if not action.command:
        return label
    if action.outcome:
        return f"`{format_command_line(action)}` {action.outcome}"
    return f"{label}: `{format_command_line(action)}`"


def format_actions(actions: Sequence[UserAction]) -> str:
    """Return `actions` as one text. Those that only show more come first, as one would run them."""
    clauses: dict[str, str] = {}
    for action in sorted(actions, key=lambda action: not action.is_reading):
        # A choice of texts and a free text are two buttons, but one command line.
        key = format_command_line(action) if action.command else action.label
        clauses.setdefault(key, format_action(action))
    return "; ".join(clauses.values())


def format_reason(reason: Reason) -> str:
    """Return the cause and the actions of `reason` as one text."""
    if not reason.actions:
        return reason.cause
    return f"{reason.cause.rstrip('. ')}; {format_actions(reason.actions)}"


def _format_option(name: str, value: str) -> str:
    if not value:
        return f"--{name}"
    if value.startswith("-"):
        return f"--{name}={_quote_word(value)}"
    return f"--{name} {_quote_word(value)}"


def _quote_word(word: str) -> str:
    if _PLAIN_WORD.fullmatch(word):
        return word
    import shlex  # `status` should start quickly

    return shlex.quote(word)
