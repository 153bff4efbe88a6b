"""A command-line parser for the common case, which does not import click.

Almost every command line that agents write has only known options and valid values. This module
parses those in about the time that importing click alone would take. Help, completion and usage
errors are left to click (click_app.py), which builds its commands from the same parameters.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

from waggle.commands.operation import COMMAND_NAMES, load_command
from waggle.commands.parameters import Parameter, ParsedCommand, list_parameters

DIGITS_MAX = 15
"""The most digits in a number that the fast parser accepts."""


class _NeedsClickError(Exception):
    """The fast parser cannot handle this input, so click must parse it or report the error."""


def try_parse_without_click(arguments: Sequence[str]) -> ParsedCommand | None:
    """Parse a command line without click. Return None if anything about it is unusual."""
    name_length = next((n for n in (2, 1) if " ".join(arguments[:n]) in COMMAND_NAMES), 0)
    if not name_length:
        return None
    operation = load_command(" ".join(arguments[:name_length]))
    parameters = list_parameters(operation)
    try:
        values = _parse_values(parameters, arguments[name_length:])
    except _NeedsClickError:
        return None  # click parses it or reports the usage error
    return ParsedCommand(
        operation,
        {parameter.name: values.get(parameter.name, parameter.default) for parameter in parameters},
    )


def _parse_values(parameters: Sequence[Parameter], arguments: Sequence[str]) -> dict[str, Any]:
    """Return the values given in `arguments` by name, or raise _NeedsClickError."""
    options = {flag: parameter for parameter in parameters for flag in parameter.flags}
    positionals = [parameter for parameter in parameters if not parameter.flag]
    values: dict[str, Any] = {}
    remaining, options_ended = iter(arguments), False
    for argument in remaining:
        if argument == "--" and not options_ended:
            options_ended = True  # everything after `--` is positional
            continue
        parameter = (None if options_ended else options.get(argument)) or next(
            iter(positionals), None
        )
        if parameter is None or (
            argument.startswith("-") and not (parameter.flag or options_ended)
        ):
            raise _NeedsClickError(argument)
        if parameter.value_type is bool:
            values[parameter.name] = True
            continue
        text = next(remaining, "-") if parameter.flag else argument
        value = (
            text
            if options_ended and parameter.value_type is str
            else _convert_value(parameter, text)
        )
        values[parameter.name] = (
            (*values.get(parameter.name, ()), value) if parameter.multiple else value
        )
        if parameter in positionals and not parameter.multiple:
            positionals.remove(parameter)
    if any(parameter.required and parameter.name not in values for parameter in parameters):
        raise _NeedsClickError("a required parameter is missing")
    return values


def _convert_value(parameter: Parameter, text: str) -> int | float | str:
    """Convert `text` to the parameter's type, or raise _NeedsClickError if in any doubt."""
    if text.startswith("-"):
        raise _NeedsClickError(text)
    if isinstance(parameter.value_type, tuple) and text not in parameter.value_type:
        raise _NeedsClickError(text)
    if parameter.value_type not in {int, float}:
        return text
    is_short_number = text.isascii() and text.isdecimal() and len(text) <= DIGITS_MAX
    if not is_short_number or not (parameter.minimum or 0) <= int(text) <= (
        parameter.maximum or math.inf
    ):
        raise _NeedsClickError(text)
    return float(text) if parameter.value_type is float else int(text)
