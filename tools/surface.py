"""Lists waggle's public interface, one promise per line.

tests/surface.txt holds everything that was ever released, and only grows. The compatibility tests
compare it with the code. `make generate` adds new features to it.

A missing line is a breaking change. Three forms are compared by meaning instead: a new `X needs Y`
breaks callers of X, and so does a tighter `X at most N` or `X at least N`.
"""

from __future__ import annotations

import inspect
import re
import sys
import typing
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import click
from msgspec import Struct
from tools.generators.mcp_schema import build_input_schema, build_output_schema

import waggle
from waggle import shapes
from waggle.base.errors import ERROR_KINDS, OUTCOME_DESCRIPTIONS
from waggle.base.utils.model import Model
from waggle.core.log.format.entry import Body
from waggle.core.log.journal.config import Config
from waggle.core.sync.zenoh import LiveSettings
from waggle.interfaces import compat
from waggle.interfaces.api import space
from waggle.interfaces.api.methods import METHODS, build_signature, to_python_name
from waggle.interfaces.api.step_options import ProgramOptions
from waggle.interfaces.cli.click_app import build_root_group
from waggle.interfaces.cli.help_topics import TOPIC_NAMES
from waggle.interfaces.commands.operation import load_command
from waggle.interfaces.mcp import tools

FILE = Path(__file__).parent.parent / "tests" / "surface.txt"
_RELEASED_NAMES = {
    getattr(shapes, name).__name__: name
    for name in shapes.__all__
    if getattr(shapes, name).__name__ != name
} | {"BallotCandidate": "Standing"}  # reached through `waggle.Outcome`
"""The name under which each renamed type was released. Fields are recorded under that name."""


def collect_surface() -> set[str]:
    """Return the current public interface."""
    return {
        *_describe_command(build_root_group(), "waggle"),
        *(f"waggle help {topic}" for topic in TOPIC_NAMES),
        *_describe_errors(),
        *_describe_tools(),
        *_describe_public_names(),
        *_describe_methods(),
        *_describe_settings(),
    }


def _describe_command(command: click.Command, path: str) -> Iterator[str]:
    context = click.Context(command, info_name=path)
    yield path
    positional = [item for item in command.params if isinstance(item, click.Argument)]
    for position, argument in enumerate(positional, 1):
        subject = f"{path} argument {position}"
        yield f"{subject}{' and more' if argument.nargs == -1 else ''}"
        yield f"{path} {'needs' if argument.required else 'without'} {subject}"
        yield from _describe_type(subject, argument.type)
    for option in command.params:
        if isinstance(option, click.Option):
            value = "" if option.is_flag else " VALUE"
            repetition = " many times" if option.multiple else ""
            for flag in option.opts:  # An alias makes the same promises as the first name.
                yield f"{path} {flag}{value}{repetition}"
                yield f"{path} {'needs' if option.required else 'without'} {flag}"
                yield from _describe_default(f"{path} {flag}", option.default)
                yield from _describe_type(f"{path} {flag}", option.type)
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            subcommand = command.get_command(context, name)
            if subcommand is not None:
                yield from _describe_command(subcommand, f"{path} {name}")


def _describe_type(subject: str, value_type: object) -> Iterator[str]:
    if isinstance(value_type, click.Choice):
        yield from (f"{subject} choice {choice}" for choice in value_type.choices)
    if isinstance(value_type, click.types.FuncParamType):
        bounds = inspect.getclosurevars(value_type.func).nonlocals
        yield from _describe_bounds(subject, bounds.get("low"), bounds.get("high"))


def _describe_default(subject: str, value: object) -> Iterator[str]:
    if isinstance(value, int | float | str) and value not in ("", False):
        yield f"{subject} default {value}"


def _describe_bounds(subject: str, least: object, most: object) -> Iterator[str]:
    for side, value in (("least", least), ("most", most)):
        if isinstance(value, int | float) and abs(value) != float("inf"):
            yield f"{subject} at {side} {value}"


_HAPPENED = {
    "no": "it did not happen",
    "maybe": "it may have happened",
    "yes": "it happened",
}


def _describe_errors() -> Iterator[str]:
    for code, kind in ERROR_KINDS.items():
        yield f"error {code}: exit status {kind.status}, {_HAPPENED[kind.happened]}"
    for status in OUTCOME_DESCRIPTIONS:
        yield f"outcome: exit status {status}"


def _describe_tools() -> Iterator[str]:
    for tool in (*tools.load_all_tools(), *compat.LEGACY_TOOLS.values()):
        yield f"tool {tool.name}"
        yield from _describe_schema(f"tool {tool.name}", build_input_schema(tool), is_input=True)
        yield from _describe_schema(
            f"tool {tool.name} gives", build_output_schema(tool), is_input=False
        )
    for resource in tools.RESOURCES:
        yield f"resource {resource.uri}"


def _describe_schema(subject: str, schema: Mapping[str, Any], *, is_input: bool) -> Iterator[str]:
    """Yield what a caller can rely on in a JSON schema for input or output."""
    required = schema.get("required", ())
    for name, item in schema.get("properties", {}).items():
        options = item.get("anyOf", [item])
        yield from (f"{subject} {name}: {option.get('type', 'any')}" for option in options)
        if is_input:
            yield f"{subject} {'needs' if name in required else 'without'} {name}"
            for option in options:
                yield from (
                    f"{subject} {name} choice {choice}" for choice in option.get("enum", ())
                )
                yield from _describe_bounds(
                    f"{subject} {name}", option.get("minimum"), option.get("maximum")
                )


def _describe_public_names() -> Iterator[str]:
    for name in vars(waggle)["_EXPORT_MODULES"]:
        value = getattr(waggle, name)
        yield f"waggle.{name}"
        if isinstance(value, type):
            yield from _describe_fields(f"waggle.{name}", value)
            if value is waggle.WaggleError or issubclass(value, (Body, waggle.Agent, waggle.Draft)):
                yield from _describe_signature(f"waggle.{name}", inspect.signature(value))
        else:
            yield from _describe_signature(f"waggle.{name}", inspect.signature(value))
    for name in shapes.__all__:
        yield f"shapes.{name}"
        if name not in _RELEASED_NAMES:
            yield from _describe_fields(f"shapes.{name}", getattr(shapes, name))


def _describe_methods() -> Iterator[str]:
    for name in METHODS:
        method_path = ".".join(map(to_python_name, name.split()))
        yield from _describe_signature(f"space.{method_path}", build_signature(load_command(name)))
    for owner in (space.Space, compat.Entries):
        for name, member in vars(owner).items():
            if name.startswith("_"):
                continue
            yield f"space.{name}"
            if inspect.isfunction(member):
                yield from _describe_signature(f"space.{name}", inspect.signature(member))
    for name, arguments in compat.RENAMED_ARGUMENTS.items():
        yield from (f"space.{name}() takes {item}" for item in arguments)


def _describe_signature(subject: str, call_signature: inspect.Signature) -> Iterator[str]:
    yield f"{subject}()"
    position = 0
    for name, item in call_signature.parameters.items():
        if name == "self":
            continue
        if item.kind is item.VAR_KEYWORD and name == "options":
            yield from (f"{subject}() takes {option}" for option in _list_options(subject))
            continue
        if item.kind in {item.POSITIONAL_ONLY, item.POSITIONAL_OR_KEYWORD}:
            position += 1
            yield f"{subject}() place {position} is {name}"
        yield f"{subject}() takes {name}"
        if item.kind not in {item.VAR_KEYWORD, item.VAR_POSITIONAL}:
            yield f"{subject}() {'needs' if item.default is item.empty else 'without'} {name}"
            yield from _describe_default(f"{subject}() {name}", item.default)


def _list_options(subject: str) -> list[str]:
    """Return what `subject` takes as **options: those of a race, or of the programs in a step."""
    if subject == "space.decide":
        return list(ProgramOptions.__annotations__)
    return list(build_signature(load_command("race")).parameters)


def _describe_fields(subject: str, struct: type) -> Iterator[str]:
    """Yield a struct's fields with their types, and each choice of a Literal."""
    if not issubclass(struct, Struct):
        return
    hints = typing.get_type_hints(struct)
    for name in struct.__struct_fields__:
        type_text = re.sub(r"\b(?:[A-Za-z_]\w*\.)+(?=[A-Za-z_])", "", _format_type(hints[name]))
        type_text = re.sub(r"\w+", lambda word: _RELEASED_NAMES.get(word[0], word[0]), type_text)
        for literal in re.findall(r"Literal\[(.*?)\]", type_text):
            yield from (f"{subject}.{name} choice {choice}" for choice in literal.split(", "))
        kind = re.sub(r"Literal\[.*?\]", "str", type_text)
        yield f"{subject}.{name}: {kind}"


def _format_type(hint: Any) -> str:  # noqa: ANN401 - a type
    if any(map(typing.is_typeddict, typing.get_args(hint))):  # a plain dictionary to callers
        return f"{typing.get_origin(hint).__name__}[dict[str, str | int | None]]"
    return hint.__name__ if isinstance(hint, type) and not typing.get_args(hint) else str(hint)


def _describe_settings() -> Iterator[str]:
    for kind, section in ((Config, ""), (LiveSettings, "[live] ")):
        names = sorted({*kind.__struct_fields__} - {"unknown"})
        yield from (f"setting {section}{name}" for name in names)


# --- comparing -----------------------------------------------------------------------------------

_BOUND = re.compile(r"(.*) at (most|least) (-?[\d.e+]+)")
_WIDEST_BOUND: Mapping[str, Callable[[float, float], float]] = {"most": max, "least": min}


def find_breaking_changes(saved: Iterable[str], current: Iterable[str]) -> list[str]:
    """Return the changes in `current` that would break someone who relies on `saved`."""
    before, current_lines = {*saved}, {*current}
    lost = [
        line
        for line in before - current_lines
        if " needs " not in line and not _BOUND.fullmatch(line)
    ]
    lost = [line for line in lost if not _has_equivalent_line(line, current_lines)]
    changes = [f"removed: {line}" for line in lost]
    for line in current_lines - before:
        subject, needs, _ = line.partition(" needs ")
        if needs and subject in before:
            changes.append(f"now required: {line}")
        subject, choice, _ = line.partition(" choice ")
        had_choices = any(item.startswith(f"{subject} choice ") for item in before)
        if (
            choice
            and not had_choices
            and _has_subject(subject, before)
            and not _is_output_field(subject)
        ):
            changes.append(f"now restricted: {line}")
    old_bounds, new_bounds = _parse_bounds(before), _parse_bounds(current_lines)
    for (subject, side), value in new_bounds.items():
        old = old_bounds.get((subject, side))
        if _has_subject(subject, before) and (
            old is None or _WIDEST_BOUND[side](old, value) != value
        ):
            changes.append(f"tighter bound: {subject} at {side} {value:g}")
    return sorted(changes)


def _has_equivalent_line(line: str, current_lines: set[str]) -> bool:
    """Return whether an option can now be repeated, or a type was `any` and is specific now."""
    if f"{line} many times" in current_lines:
        return True
    return line.endswith(": any") and _has_subject(line.removesuffix(": any"), current_lines)


def _is_output_field(subject: str) -> bool:
    """Return whether only waggle creates this field, so that narrowing it breaks nobody."""
    namespace, _, rest = subject.partition(".")
    kind = getattr(
        {"waggle": waggle, "shapes": shapes}.get(namespace), rest.partition(".")[0], None
    )
    if not isinstance(kind, type) or not issubclass(kind, Model):
        return False
    return not issubclass(kind, (Body, waggle.Agent))


def _has_subject(subject: str, lines: set[str]) -> bool:
    return any(line == subject or line.startswith((f"{subject} ", f"{subject}:")) for line in lines)


def _parse_bounds(lines: Iterable[str]) -> dict[tuple[str, str], float]:
    """Return the widest bounds that `lines` state."""
    bounds: dict[tuple[str, str], float] = {}
    for bound in filter(None, map(_BOUND.fullmatch, lines)):
        key, value = (bound[1], bound[2]), float(bound[3])
        bounds[key] = _WIDEST_BOUND[key[1]](bounds.get(key, value), value)
    return bounds


def load_saved_surface() -> set[str]:
    """Return everything that was ever released."""
    return {*FILE.read_text(encoding="utf-8").splitlines()} if FILE.exists() else set()


def update_saved_surface() -> int:
    """Add new lines to the saved surface, unless there are breaking changes."""
    before, current = load_saved_surface(), collect_surface()
    if changes := find_breaking_changes(before, current):
        sys.stderr.write(
            "\n".join(["nothing was added, because of these breaking changes:", *changes]) + "\n"
        )
        return 1
    FILE.write_text("".join(f"{line}\n" for line in sorted(before | current)), encoding="utf-8")
    sys.stdout.write(f"{len(current - before)} lines added to {FILE.name}\n")
    return 0
