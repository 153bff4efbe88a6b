"""Rewrites error messages for Python callers: `--up` becomes `up=True`, commands become calls.

Lower layers write their messages for the command line, which most users use.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from keyword import iskeyword

from waggle.base.errors import NotRunError, WaggleError
from waggle.base.unexpected import explain_failed_imports
from waggle.interfaces.cli.click_app import try_parse_command_line
from waggle.interfaces.commands.operation import AnyOperation
from waggle.interfaces.commands.parameters import (
    Parameter,
    RequestSchema,
    list_parameters,
    list_request_parameters,
)

NON_METHOD_COMMANDS = {
    "race": "`await waggle.race()`",
    "up": "the command line, or `async with waggle.open()` if you only need to sync",
    "demo": "the command line",
    "mcp": "the command line, because it takes over stdin and stdout",
    "completion": "the command line",
}
"""The commands that have no method, and what to use instead."""
_MODULE_FUNCTIONS = {"race": "await waggle.race"}
"""The commands that are module-level functions rather than methods of a space."""
_PYTHON_NAMES = {"acting": "by"}
_FLAG = re.compile(r"(--[a-z]+(?:-[a-z]+)*)(?: ([A-Z][A-Z_]*\b|\d[\d.]*\d|\d))?")
_FLAG_AND_WORD = re.compile(r"(--[a-z]+(?:-[a-z]+)*) ([a-z]+)")


def to_python_name(name: str) -> str:
    """Append an underscore to `name` if it is a Python keyword, as in `import_`."""
    return f"{name}_" if iskeyword(name) else name


@contextmanager
def rewrite_errors_in_python_syntax(
    operation: AnyOperation | RequestSchema | None = None,
) -> Iterator[None]:
    """Rewrite the commands and options in any WaggleError raised inside as Python calls."""
    try:
        with explain_failed_imports():
            yield
    except WaggleError as error:
        parameters = list_request_parameters(operation) if operation else []
        message, next_step = (
            _rewrite_cli_syntax_as_python(text, parameters)
            for text in (error.message, error.next_step)
        )
        error.message, error.next_step, error.args = message, next_step, (message,)
        error.__notes__ = [next_step]
        raise


@contextmanager
def rename_wait_option(keyword: str) -> Iterator[None]:
    """Advise `keyword` in place of `--wait`, in a method that no command declares."""
    try:
        yield
    except NotRunError as error:
        error.next_step = error.next_step.replace("`--wait S`", f"`{keyword}=S`")
        raise


def _rewrite_cli_syntax_as_python(text: str, parameters: list[Parameter]) -> str:
    parts = re.split(r"`(waggle [^`]+)`", text)  # the odd-numbered parts are commands
    # A bare option belongs to the failed command or to a command that the text mentions.
    mentioned = [
        list_request_parameters(parsed.operation)
        for parsed in map(try_parse_command_line, parts[1::2])
        if parsed
    ]
    flags = {
        flag: parameter
        for group in (*mentioned, parameters)
        for parameter in group
        for flag in parameter.flags
    }

    def replace_option(match: re.Match[str]) -> str:
        parameter = flags.get(match[1])
        if parameter is None:
            return match[0]
        value = "True" if parameter.value_type is bool else match[2]
        return (
            f"{to_python_name(parameter.name)}={value}" if value else to_python_name(parameter.name)
        )

    def replace_choice(match: re.Match[str]) -> str:
        parameter = flags.get(match[1])
        if parameter is None or not isinstance(choices := parameter.value_type, tuple):
            return match[0]
        return f"{to_python_name(parameter.name)}={match[2]!r}" if match[2] in choices else match[0]

    def replace_options(prose: str) -> str:
        return _FLAG.sub(replace_option, _FLAG_AND_WORD.sub(replace_choice, prose))

    return "".join(
        f"`{format_python_call(part)}`" if index % 2 else replace_options(part)
        for index, part in enumerate(parts)
    )


def format_python_call(command: str) -> str:
    """Return the Python call for a command line, or the command line if there is none.

    `waggle vote 8c1d22aa --up` becomes `space.vote('8c1d22aa', up=True)`.
    """
    parsed = try_parse_command_line(command)
    if parsed is None or (
        parsed.operation.name in NON_METHOD_COMMANDS
        and parsed.operation.name not in _MODULE_FUNCTIONS
    ):
        return command
    values = {
        parameter.name: (parameter, parsed.values[parameter.name])
        for parameter in list_parameters(parsed.operation)
        if parsed.values[parameter.name] != parameter.default
    }
    accepted = {
        *(parameter.name for parameter in list_request_parameters(parsed.operation)),
        "acting",
        "key",
    }
    if not values.keys() <= accepted:
        return command
    name = parsed.operation.name
    arguments = [_format_argument(name, parameter, value) for parameter, value in values.values()]
    if name == "init" and not arguments:
        return "waggle.open(init=True)"
    method = "space." + ".".join(map(to_python_name, name.split()))
    return f"{_MODULE_FUNCTIONS.get(name, method)}({', '.join(arguments)})"


def _format_argument(operation: str, parameter: Parameter, value: object) -> str:
    if isinstance(value, tuple):
        value = value[0] if len(value) == 1 else [*value]
    if not parameter.flag:
        return repr(value)
    name = "agents" if (operation, parameter.name) == ("race", "agent") else parameter.name
    return f"{_PYTHON_NAMES.get(name, to_python_name(name))}={value!r}"
