"""The arguments and options of commands, derived from their signatures."""

from __future__ import annotations

from functools import cache
from typing import Annotated, Any, Literal, get_args, get_origin, get_type_hints

from msgspec import NODEFAULT, Meta, Struct

from waggle.interfaces.commands.operation import AnyOperation

PREFERRED_FLAGS = {
    "--no-box": "--no-sandbox",
    "--exam": "--hidden-test",
    "--exam-files": "--hidden-test-dir",
}
"""Maps the flag derived from a request field to the name that help shows. Both are accepted."""


class RequestSchema(Struct, frozen=True):
    """The name and the arguments of a command, without the code that runs it."""

    name: str
    request_type: type[Struct]


class Parameter(Struct, frozen=True, kw_only=True):
    """A positional argument or an option of a command."""

    name: str
    """The name of the request field or context argument that receives the value."""
    flag: str = ""
    """The option as typed on the command line. Empty for a positional argument."""
    aliases: tuple[str, ...] = ()
    """Other accepted names of the option."""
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

    @property
    def flags(self) -> tuple[str, ...]:
        """All names of the option, with the preferred one first. Empty for a positional."""
        return (self.flag, *self.aliases) if self.flag else ()


VERBOSE_HELP = (
    "also write a debug log to standard error, with git commands, sandbox command lines and "
    "scheduling decisions; the command's result still goes to standard output"
)
COMMON_OPTIONS = (
    Parameter(
        name="acting",
        flag="--as",
        metavar="NAME",
        help=(
            "the agent name under which the command acts (default: WAGGLE_AGENT, or your user name)"
        ),
    ),
    Parameter(
        name="as_json",
        flag="--json",
        value_type=bool,
        default=False,
        help="print the result as one JSON object",
    ),
    Parameter(
        name="verbose",
        flag="--verbose",
        value_type=bool,
        default=False,
        help=VERBOSE_HELP,
    ),
    Parameter(
        name="space",
        flag="--space",
        metavar="NAME",
        help=(
            "the space to use, which is a separate set of tasks and facts in this repository "
            "(default: WAGGLE_SPACE, or main)"
        ),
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
            "first wait until this device has everything that an earlier command wrote or read; "
            "TOKEN is the token that the earlier command printed"
        ),
    ),
    Parameter(
        name="wait",
        flag="--wait",
        value_type=float,
        default=10.0,
        metavar="S",
        help="how many seconds --after may wait before the command fails; 0 checks without waiting",
    ),
    Parameter(
        name="wants_token",
        flag="--token",
        value_type=bool,
        default=False,
        help=(
            "also print a token for what this command read; a later command that gets it with "
            "--after sees at least as much, even on another device"
        ),
    ),
)
WRITE_OPTIONS = (
    Parameter(
        name="key", flag="--key", metavar="KEY",
        help=(
"a name for this call that makes it safe to retry: the same call with the same key "
        "records nothing new, and returns the first result"
),
    ),
    Parameter(
        name="model", flag="--model", metavar="NAME",
        help="record this as the acting agent's model (default: WAGGLE_MODEL)",
    ),
    Parameter(
        name="vendor", flag="--vendor", metavar="NAME",
        help="record this as the vendor of the acting agent's model (default: WAGGLE_VENDOR)",
    ),
)  # fmt: skip
SCRIPTING_OPTIONS = (
    *WRITE_OPTIONS,
    *READ_OPTIONS,
    *(option for option in COMMON_OPTIONS if option.value_type is not bool),
)
"""The shared options that mostly scripts and agents need. Help lists them separately."""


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
def list_request_parameters(operation: AnyOperation | RequestSchema) -> list[Parameter]:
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
    flag = extra.get("flag") or flag
    return Parameter(
        name=name,
        flag="" if extra.get("positional") else PREFERRED_FLAGS.get(flag, flag),
        aliases=(flag,) if flag in PREFERRED_FLAGS else (),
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


class ParsedCommand(Struct, frozen=True):
    """A parsed command line."""

    operation: AnyOperation
    values: dict[str, Any]
    """The value of every parameter by name, with defaults filled in."""
