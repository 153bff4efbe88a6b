"""Command parameters derived from command signatures, and a fast command-line parser.

Almost every command line that agents write has only known options and valid values. This module
parses those in about the time that importing click alone would take. Help, completion and usage
errors are left to click (cli/click_app.py), which builds its commands from the same parameters.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from functools import cache
from typing import Annotated, Any, Literal, get_args, get_origin, get_type_hints

from msgspec import NODEFAULT, Meta, Struct

from waggle.commands.operation import COMMAND_NAMES, AnyOperation, load_command


class Parameter(Struct, frozen=True, kw_only=True):
    """A positional argument or an option of a command."""

    name: str
    """The name of the request field or context argument that receives the value."""
    flag: str = ""
    """The option as typed on the command line. Empty for a positional argument."""
    value_type: type[bool | int | float | str] | tuple[str, ...] = str
    """The type of the value, or a tuple of the allowed choices."""
    multiple: bool = False
    minimum: float | None = None
    maximum: float | None = None
    metavar: str | None = None
    help: str | None = None
    required: bool = False
    default: object = None
    annotation: Any = Annotated[str, Meta()]
    """The type annotation of the request field."""


COMMON_OPTIONS = (
    Parameter(
        name="acting",
        flag="--as",
        metavar="NAME",
        help="Act as this agent (default: WAGGLE_AGENT, or you).",
    ),
    Parameter(
        name="as_json",
        flag="--json",
        value_type=bool,
        default=False,
        help="Print the result as one JSON object.",
    ),
    Parameter(
        name="space",
        flag="--space",
        metavar="NAME",
        help="The space to use (default: WAGGLE_SPACE, or main).",
    ),
)
READ_OPTIONS = (
    Parameter(
        name="after",
        flag="--after",
        multiple=True,
        metavar="TOKEN",
        default=(),
        help=(
            "Wait until this device has the entries named by the token of an earlier write or read."
        ),
    ),
    Parameter(
        name="wait",
        flag="--wait",
        value_type=float,
        default=10.0,
        metavar="S",
        help="Maximum seconds to wait for --after; 0 checks without waiting.",
    ),
    Parameter(
        name="wants_token",
        flag="--token",
        value_type=bool,
        default=False,
        help="Print a token for the state that was read.",
    ),
)
WRITE_OPTIONS = (
    Parameter(
        name="key", flag="--key", metavar="KEY",
        help="Idempotency key: repeating the call returns its first result.",
    ),
    Parameter(
        name="model", flag="--model", metavar="NAME",
        help="The agent's model (default: WAGGLE_MODEL).",
    ),
    Parameter(
        name="vendor", flag="--vendor", metavar="NAME",
        help="The model's vendor (default: WAGGLE_VENDOR).",
    ),
)  # fmt: skip


def list_parameters(operation: AnyOperation) -> list[Parameter]:
    """Return all parameters of a command, starting with its request fields."""
    request_parameters = list_request_parameters(operation)
    access_options = WRITE_OPTIONS if operation.writes else READ_OPTIONS if operation.reads else ()
    flags = {parameter.flag for parameter in request_parameters}
    return [
        *request_parameters,
        *access_options,
        *(parameter for parameter in COMMON_OPTIONS if parameter.flag not in flags),
    ]


@cache
def list_request_parameters(operation: AnyOperation) -> list[Parameter]:
    request = operation.request_type
    names, declared_defaults = request.__struct_fields__, request.__struct_defaults__
    defaults = (*[NODEFAULT] * (len(names) - len(declared_defaults)), *declared_defaults)
    hints = get_type_hints(request, include_extras=True)
    return [
        _build_parameter(name, hints[name], default)
        for name, default in zip(names, defaults, strict=True)
    ]


def _build_parameter(name: str, annotation: Any, default: object) -> Parameter:  # noqa: ANN401 - a type annotation
    base, meta = annotation, Meta()
    if get_args(annotation) and isinstance(get_args(annotation)[-1], Meta):
        base, meta = get_args(annotation)[0], get_args(annotation)[-1]
    extra, value_type = meta.extra or {}, base
    if get_args(base) and get_origin(base) is not Literal:
        value_type = next(part for part in get_args(base) if part is not type(None))
    if get_origin(value_type) is Literal:
        value_type = tuple(map(str, get_args(value_type)))
    flag = f"--{name.replace('_', '-')}" if len(name) > 1 else f"-{name}"
    return Parameter(
        name=name,
        flag="" if extra.get("positional") else flag,
        value_type=value_type,
        multiple=get_origin(base) is tuple,
        minimum=meta.ge,
        maximum=meta.le,
        metavar=extra.get("metavar"),
        help=meta.description,
        required=default is NODEFAULT,
        default=None if default is NODEFAULT else default,
        annotation=annotation,
    )


# --- fast parser ---------------------------------------------------------------------------------


class ParsedCommand(Struct, frozen=True):
    """A parsed command line."""

    operation: AnyOperation
    values: dict[str, Any]
    """The value of every parameter by name, with defaults filled in."""


DIGITS_MAX = 15
"""The most digits in a number that the fast parser accepts."""


class _NeedsClickError(Exception):
    """The fast parser cannot handle this input, so click must parse it or report the error."""


def parse_fast(arguments: Sequence[str]) -> ParsedCommand | None:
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
    options = {parameter.flag: parameter for parameter in parameters if parameter.flag}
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
