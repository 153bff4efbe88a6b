"""Declares commands. A command is one typed function, from which every interface is derived.

  @operation("task take", example="waggle task take 3fa2b1c0", show=_format_claim, writes=True)
  def task_take(context: Context, task: TaskArg = None, *, anyway: AnywayOpt = False) -> Taken:
      "Claim a task, or renew your claim."

The signature defines the CLI command, the MCP tool, the reference entry and the Python method, and
the docstring is their help text. A command with many options takes one Struct with them as its
fields. A trailing underscore (`as_`, `id_`) only avoids a Python keyword or builtin, and is not
part of the option's name.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import closing
from functools import cached_property, reduce
from importlib import import_module
from operator import or_
from types import FunctionType, NoneType
from typing import (
    TYPE_CHECKING,
    Annotated,
    Any,
    Concatenate,
    Literal,
    TypeAlias,
    cast,
    get_args,
    get_type_hints,
)

import msgspec
from msgspec import Meta, Struct

from waggle.base.errors import WaggleError
from waggle.base.unexpected import explain_failed_imports
from waggle.interfaces.commands.registry import OPERATIONS

if TYPE_CHECKING:
    from waggle.base.actions import UserAction
    from waggle.interfaces.commands.context import Context, ProgressStyle, RaceAccess

Consistency = Literal["local", "eventual", "causal", "strong"]
"""A command's consistency guarantee.

`local` concerns only this device. `eventual` writes reach the other devices. `causal` reads can
wait for everything that a session has seen. `strong` commands exclude all other devices.
"""
OutputStyle = Literal["fitted", "as it is", "diff"]
"""How output is printed: fitted to the terminal, verbatim for programs, or like `git diff`."""
NUMBER_MAX = 2**53
"""The limit for integers: JSON is exact up to here, and SQLite accepts none beyond 2**63."""


class Arg(Struct, frozen=True):
    """An argument of an MCP tool, and the request field that it sets."""

    field: str
    description: str | None = None
    """Defaults to the field's CLI help."""
    name: str | None = None
    """Defaults to the field's name."""
    required: bool = False
    """Whether the tool requires it even though the CLI has a default."""

    @property
    def public_name(self) -> str:
        """The name that agents use."""
        return self.name or self.field


class Tool(Struct, frozen=True):
    """A command as an MCP tool, with deliberately short descriptions.

    The whole tool list is loaded into every agent's context, and a test limits its size. A tool
    that writes also takes `key` and `as`. A tool whose result depends on the caller takes `as`.
    """

    description: str
    arguments: tuple[Arg, ...] = ()
    name: str = ""
    """Defaults to the command's name, with underscores for spaces."""
    fixed: tuple[tuple[str, object], ...] = ()
    """Request fields with fixed values that agents cannot set."""
    hidden: tuple[str, ...] = ()
    """Result fields that are emptied before agents see them."""
    depth: int = 0
    """How many levels below the result's own fields the output schema describes."""
    operation: str = ""
    """The name of the command, which is filled in by its declaration."""


TASK = Arg("task", "id; default newest")
REQUIRED_TASK = Arg("task", "task id")
SUPERSEDES = Arg("supersedes", "`seen` from task_show")
CANDIDATE = Arg("candidate", "candidate id")


def arg(metavar: str, description: str) -> Meta:
    """Mark a parameter as a positional argument of the command."""
    return Meta(description=description, extra={"metavar": metavar, "positional": True})


def opt(
    description: str,
    metavar: str | None = None,
    *,
    minimum: float | None = None,
    maximum: float | None = None,
    flag: str = "",
) -> Meta:
    """Mark a parameter as the option `--its-name` or `flag`, with optional bounds for a number."""
    if minimum is not None and maximum is None:
        maximum = NUMBER_MAX
    return Meta(
        description=description, extra={"metavar": metavar, "flag": flag}, ge=minimum, le=maximum
    )


def build_validation_type(hint: Any) -> Any:  # noqa: ANN401 - a type
    """Return the type that msgspec should check a supplied value against: no None, no help.

    msgspec accepts bounds only on a number, not on an optional one.
    """
    base, meta = get_args(hint)[0], get_args(hint)[-1]
    if NoneType in get_args(base):
        base = reduce(or_, (member for member in get_args(base) if member is not NoneType))
    return Annotated[base, Meta(ge=meta.ge, le=meta.le)]


TaskArg = Annotated[
    str | None, arg("[TASK]", "the task id (default: WAGGLE_TASK or your newest task)")
]
TaskWithCandidatesArg = Annotated[
    str | None,
    arg("[TASK]", "the task id (default: WAGGLE_TASK or your newest task with candidates)"),
]
RequiredTaskArg = Annotated[str, arg("TASK", "the task id or a unique prefix")]
CandidateArg = Annotated[str, arg("CANDIDATE", "an agent name, or a candidate id or unique prefix")]
LimitOpt = Annotated[int, opt("the maximum number to show (0 for all)", "N", minimum=0)]
ReasonOpt = Annotated[
    str,
    opt(
        "your reason, which is recorded in the log, where other people and agents can read it",
        "TEXT",
    ),
]


AnyOperation: TypeAlias = "Operation[Any, Any]"


class Declaration[R: Struct](Struct, eq=False):
    """A command's properties, other than its function's signature and docstring."""

    name: str
    example: str
    show: Callable[[R], Iterable[str | UserAction]]
    """Formats a result as lines of text."""
    writes: bool = False
    """Whether it writes, and therefore takes `--key`, `--as`, `--model` and `--vendor`."""
    reads: bool = False
    """Whether it reads local state, and therefore takes `--after`, `--wait` and `--token`."""
    personal: bool = False
    """Whether the result of a read depends on the caller. If so, it also takes `--as`."""
    consistency: Consistency | None = None
    """Defaults to `eventual` for writes, `causal` for reads and `local` otherwise."""
    output_style: OutputStyle = "fitted"
    progress_style: ProgressStyle = "nothing"
    is_repeatable: bool = False
    """Whether it is safe to run again after an error, whatever it has recorded by then."""
    status: Callable[[R], int] = lambda _result: 0
    """Returns the exit status for a result that is not an error."""
    tool: Tool | None = None
    in_race: RaceAccess | None = None
    """If None, an agent in a race is refused, with the reason below."""
    race_refusal: str = "it is not available to an agent that waggle has started"


class operation[R: Struct](Declaration[R]):  # noqa: N801 - a decorator
    """A decorator that turns a function into a command."""

    def __call__[**P](self, function: Callable[Concatenate[Context, P], R]) -> Operation[P, R]:
        return Operation(function=function, **msgspec.structs.asdict(self))


class Operation[**P, R: Struct](Declaration[R], kw_only=True, dict=True):
    """A command. It can be called like the function that it wraps."""

    function: Callable[Concatenate[Context, P], R]

    def __post_init__(self) -> None:
        default: Consistency = "eventual" if self.writes else "causal" if self.reads else "local"
        self.consistency = self.consistency or default
        if self.tool is not None:
            name = self.tool.name or self.name.replace(" ", "_")
            self.tool = msgspec.structs.replace(self.tool, name=name, operation=self.name)

    @property
    def description(self) -> str:
        """The command's whole help text on one line, from its docstring."""
        return " ".join(self.help_paragraphs)

    @property
    def help_paragraphs(self) -> list[str]:
        """The paragraphs of the help text, each on one line. The first is the summary."""
        return [" ".join(text.split()) for text in (self.function.__doc__ or "").split("\n\n")]

    @property
    def summary(self) -> str:
        """The first line of the help text, without its period, for lists of commands."""
        return self.help_paragraphs[0].removesuffix(".")

    def __call__(self, context: Context, *args: P.args, **kwargs: P.kwargs) -> R:
        return self.function(context, *args, **kwargs)

    @cached_property
    def _parameter_types(self) -> dict[str, Any]:
        """The annotated types of all parameters except the context."""
        (_context, *parameters, _result) = get_type_hints(
            self.function, include_extras=True
        ).items()
        return dict(parameters)

    @property
    def _defaults(self) -> dict[str, object]:
        """The default values of the optional parameters."""
        function = cast("FunctionType", self.function)
        positional_defaults = function.__defaults__ or ()  # for the last positional parameters
        names = [*self._parameter_types][: function.__code__.co_argcount - 1]
        defaulted_names = names[len(names) - len(positional_defaults) :]
        return {
            **dict(zip(defaulted_names, positional_defaults, strict=True)),
            **(function.__kwdefaults__ or {}),
        }

    @cached_property
    def _options_type(self) -> type[Struct] | None:
        """The Struct whose fields are the command's options, if it has one."""
        types = list(self._parameter_types.values())
        is_single_struct = (
            len(types) == 1 and isinstance(types[0], type) and issubclass(types[0], Struct)
        )
        return types[0] if is_single_struct else None

    @cached_property
    def request_type(self) -> type[Struct]:
        """The Struct type of the arguments, for interfaces that decode them from input."""
        if self._options_type is not None:
            return self._options_type
        defaults = self._defaults
        return msgspec.defstruct(
            self.function.__name__,
            [
                (name.rstrip("_"), hint, defaults.get(name, msgspec.NODEFAULT))
                for name, hint in self._parameter_types.items()
            ],
            namespace={"__doc__": self.description},
            frozen=True,
            kw_only=True,
        )

    @cached_property
    def result_type(self) -> type[R]:
        annotation: type[R] = get_type_hints(self.function)["return"]
        return annotation

    def run(self, context: Context, request: Any) -> R:  # noqa: ANN401 - the type depends on the command
        """Run the command, and then apply the shared-file edits of whatever has been accepted."""
        started_ms = context.runtime.now_ms()
        try:
            result = self._call_function(context, request)
        except WaggleError as error:
            from waggle.interfaces.commands.table_lookup import find_table_of_request

            table = find_table_of_request(context, self.name, request, error)
            if table is None:
                raise
            with closing(context.create_child(table)) as child:
                return cast("R", child.execute(self, request))
        if context.has_open_space:
            from waggle.interfaces.commands.edit_upkeep import keep_edits_if_shared

            keep_edits_if_shared(context, started_ms)
        return result

    def _call_function(self, context: Context, request: Any) -> R:  # noqa: ANN401 - the type depends on the command
        if self._options_type is not None:
            return self.function(context, request)  # type: ignore[call-arg]
        arguments = {name: getattr(request, name.rstrip("_")) for name in self._parameter_types}
        return self.function(context, **arguments)  # type: ignore[call-arg]


COMMAND_NAMES = tuple(OPERATIONS)
COMPLETION_VARIABLE = "_WAGGLE_COMPLETE"
"""The environment variable that a shell sets when it requests completions."""


def load_command(name: str) -> AnyOperation:
    module, _, attribute = OPERATIONS[name].partition(":")
    with explain_failed_imports():
        command: AnyOperation = getattr(import_module(f"waggle.{module}"), attribute)
    return command


def encode_result(result: Struct, token: str | None = None) -> bytes:
    """Return the JSON object that `--json` prints for `result`, with an optional session token."""
    fields = msgspec.to_builtins(result)
    if token is not None:
        fields["token"] = token
    return msgspec.json.encode({"ok": True, **fields})
