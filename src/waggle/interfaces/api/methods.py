"""Commands as Python methods: `space.vote("8c1d22aa", up=True)`, `space.task.take()`.

The methods come from the command registry. Editors read methods.pyi, which `make generate`
generates from the same signatures.
"""

from __future__ import annotations

import asyncio
import inspect
import os
import warnings
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from functools import partial
from typing import Protocol, get_args

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.utils.parsing import prepare_type
from waggle.core.log.format.entry import Agent
from waggle.interfaces import compat
from waggle.interfaces.api import references
from waggle.interfaces.api.error_text import (
    NON_METHOD_COMMANDS,
    rewrite_errors_in_python_syntax,
    to_python_name,
)
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import (
    COMMAND_NAMES,
    AnyOperation,
    build_validation_type,
    load_command,
)
from waggle.interfaces.commands.parameters import Parameter, RequestSchema, list_request_parameters


class ContextOpener(Protocol):
    """Opens a space for one call."""

    def __call__(
        self, by: str | Agent | None, key: str | None, *, reads: bool
    ) -> AbstractContextManager[Context]:
        """Return the context for an agent and an idempotency key. `reads` means read-only."""


METHODS = tuple(name for name in COMMAND_NAMES if name not in NON_METHOD_COMMANDS)


class MethodGroup:
    """The commands whose names start with the same words."""

    _prefix = ""

    def __init__(self, open_context: ContextOpener, prefix: str = "") -> None:
        self._context_opener = open_context
        self._prefix = prefix

    def __getattr__(self, name: str) -> MethodGroup:
        """Return the command or command group called `name`."""
        full_name = f"{self._prefix} {name.rstrip('_')}".strip()
        if full_name in NON_METHOD_COMMANDS:
            raise AttributeError(
                f"{full_name!r} is not a method; use {NON_METHOD_COMMANDS[full_name]}"
            )
        if name.startswith("_") or not any(
            f"{method} ".startswith(f"{full_name} ") for method in METHODS
        ):
            raise AttributeError(f"waggle has no command {full_name!r}")
        group = MethodGroup(self._context_opener, full_name)
        if full_name in METHODS:
            group.__doc__ = load_command(full_name).description
        return group

    def __repr__(self) -> str:
        description = (
            load_command(self._prefix).help_paragraphs[0]
            if self._prefix in METHODS
            else ", ".join(self._list_subcommands())
        )
        return f"<{self._prefix}: {description}>"

    def _list_subcommands(self) -> list[str]:
        prefix = f"{self._prefix} ".lstrip()
        names = {
            method.removeprefix(prefix).split()[0]
            for method in METHODS
            if method.startswith(prefix)
        }
        return sorted(map(to_python_name, names))

    def __dir__(self) -> list[str]:
        return [*super().__dir__(), *self._list_subcommands()]

    @property
    def __signature__(self) -> inspect.Signature:
        """The signature that notebooks show. Editors read methods.pyi instead."""
        if self._prefix not in METHODS:
            raise AttributeError
        return build_signature(load_command(self._prefix))

    def __call__(
        self, *args: object, by: str | Agent | None = None, key: str | None = None, **given: object
    ) -> Struct:
        """Run the command as the agent `by`. Repeating a `key` returns the first result."""
        if self._prefix not in METHODS:
            subcommands = ", ".join(self._list_subcommands())
            raise TypeError(f"{self._prefix!r} is a command group; call one of: {subcommands}")
        operation = load_command(self._prefix)
        request = build_request(operation, args, given)

        def run_command() -> Struct:
            with (
                rewrite_errors_in_python_syntax(operation),
                self._context_opener(by, key, reads=operation.reads) as context,
            ):
                context.warn_program = partial(warnings.warn, stacklevel=1)
                result: Struct = context.execute(operation, request)
                return result

        if operation.progress_style == "nothing" or not _is_loop_running():
            return run_command()
        # The command runs its own event loop, which a thread with a running loop cannot do.
        with ThreadPoolExecutor(1) as executor:
            return executor.submit(run_command).result()


def _is_loop_running() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:  # raised when no loop is running
        return False
    return True


def build_request(
    operation: AnyOperation | RequestSchema, args: Sequence[object], kwargs: dict[str, object]
) -> Struct:
    """Build a command's request. Raise TypeError for bad arguments, `invalid` for bad values."""
    parameters = {parameter.name: parameter for parameter in list_request_parameters(operation)}
    positional_names = [parameter.name for parameter in parameters.values() if not parameter.flag]
    positionals = dict(zip(positional_names, args, strict=False))
    if len(args) > len(positionals) or positionals.keys() & kwargs.keys():
        raise TypeError(
            f"{operation.name} takes these positional arguments: "
            f"{', '.join(positional_names) or 'none'}"
        )
    renamed = compat.RENAMED_ARGUMENTS.get(operation.name, {})
    keywords = {name.rstrip("_"): value for name, value in kwargs.items()}
    fields = {**positionals, **{renamed.get(name, name): value for name, value in keywords.items()}}
    unknown = [name for name in fields if name not in parameters]
    if unknown:
        raise TypeError(
            f"{operation.name} does not accept {', '.join(unknown)}; it accepts "
            f"{', '.join(parameters)}"
        )
    return operation.request_type(
        **{
            name: _convert_argument(operation.name, parameters[name], value)
            for name, value in fields.items()
        }
    )


def _convert_argument(command: str, parameter: Parameter, value: object) -> object:
    """Convert `value` to the parameter's type. A single item is accepted for a list."""
    if value is None and not parameter.required:
        return parameter.default if parameter.multiple else None
    if parameter.multiple:
        items = value if isinstance(value, Iterable) and not isinstance(value, str) else [value]
        raw: object = [_convert_path_or_result_to_str(item, parameter) for item in items]
    else:
        raw = _convert_path_or_result_to_str(value, parameter)
    try:
        return msgspec.convert(raw, prepare_type(build_validation_type(parameter.annotation)))
    except msgspec.ValidationError as error:
        raise WaggleError(
            "invalid",
            f"invalid {parameter.name} for {command}: {str(error).replace('`null`', '`None`')}",
            "Nothing was done; correct that argument.",
        ) from error


def _convert_path_or_result_to_str(value: object, parameter: Parameter) -> object:
    """Convert a path to a string and a result object to its id. Return other values unchanged."""
    return (
        os.fspath(value)
        if isinstance(value, os.PathLike)
        else references.convert_result_to_id(value, parameter)
    )


# --- signatures for editors and notebooks --------------------------------------------------------


def build_signature(operation: AnyOperation) -> inspect.Signature:
    """Return a command's method signature, with the same types as methods.pyi."""
    parameters = [
        inspect.Parameter(
            to_python_name(parameter.name),
            inspect.Parameter.KEYWORD_ONLY
            if parameter.flag
            else inspect.Parameter.POSITIONAL_OR_KEYWORD,
            default=inspect.Parameter.empty if parameter.required else parameter.default,
            annotation=_format_annotation(parameter),
        )
        for parameter in sorted(
            list_request_parameters(operation), key=lambda parameter: bool(parameter.flag)
        )
    ]
    for name, annotation in (("by", "str | Agent | None"), ("key", "str | None")):
        parameters.append(
            inspect.Parameter(
                name, inspect.Parameter.KEYWORD_ONLY, default=None, annotation=annotation
            )
        )
    result = operation.result_type
    return_type = (
        " | ".join(result_type.__name__ for result_type in get_args(result)) or result.__name__
    )
    return inspect.Signature(parameters, return_annotation=return_type)


def _format_annotation(parameter: Parameter) -> str:
    value_type = parameter.value_type
    annotation = (
        f"Literal[{', '.join(map(repr, value_type))}]"
        if isinstance(value_type, tuple)
        else value_type.__name__
    )
    if (parameter.metavar or "").strip("[]") in {"PATH", "DIR", "FILE"}:
        annotation = "str | PathLike[str]"
    annotation = " | ".join(references.list_accepted_type_aliases(parameter)) or annotation
    if parameter.multiple:
        several = f"{annotation} | Sequence[{annotation}]"
        # An option that has become repeatable must still take the None that it took before.
        return f"{several} | None" if parameter.flag and not parameter.required else several
    return (
        annotation
        if parameter.required or parameter.default is not None
        else f"{annotation} | None"
    )
