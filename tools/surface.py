"""What waggle offers to programs and people, one promise a line.

tests/surface.txt holds all that was ever offered, and only grows; tests/test_kept.py compares.
After something new was made, this adds it:

    python tools/surface.py

A line that is gone is a break. Three forms go by their sense: a new `X needs Y` breaks who calls X,
as does a closer `X at most N` or `X at least N`.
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

import waggle
from waggle import shapes
from waggle.base.errors import KINDS, OUTCOMES
from waggle.base.shape import Shape
from waggle.faces import earlier, library, tools
from waggle.faces.calls import input_schema, output_schema
from waggle.faces.commands import whole
from waggle.faces.methods import METHODS, python_name, signature
from waggle.log.entry import Body
from waggle.ops.operation import find
from waggle.store.config import Config
from waggle.sync.zenoh import LiveSettings

FILE = Path(__file__).parent.parent / "tests" / "surface.txt"


def surface() -> set[str]:
    """Give all that is offered today."""
    return {
        *_commands(whole(), "waggle"),
        *_errors(),
        *_tools(),
        *_names(),
        *_methods(),
        *_settings(),
    }


def _commands(command: click.Command, words: str) -> Iterator[str]:
    context = click.Context(command, info_name=words)
    yield words
    places = [one for one in command.params if isinstance(one, click.Argument)]
    for parameter in command.params:
        if isinstance(parameter, click.Argument):
            many = " and more" if parameter.nargs == -1 else ""
            subject = f"{words} argument {places.index(parameter) + 1}"
            yield f"{subject}{many}"
            yield f"{words} {'needs' if parameter.required else 'without'} {subject}"
        elif isinstance(parameter, click.Option):
            subject = f"{words} {parameter.opts[0]}"
            value = "" if parameter.is_flag else " VALUE"
            many = " many times" if parameter.multiple else ""
            yield from (f"{words} {name}{value}{many}" for name in parameter.opts)
            yield f"{words} {'needs' if parameter.required else 'without'} {parameter.opts[0]}"
            yield from _default(subject, parameter.default)
        kind = parameter.type
        if isinstance(kind, click.Choice):
            yield from (f"{subject} choice {one}" for one in kind.choices)
        if isinstance(kind, click.types.FuncParamType):
            bounds = inspect.getclosurevars(kind.func).nonlocals
            yield from _bounds(subject, bounds.get("low"), bounds.get("high"))
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            inner = command.get_command(context, name)
            if inner is not None:
                yield from _commands(inner, f"{words} {name}")


def _default(subject: str, value: object) -> Iterator[str]:
    if isinstance(value, int | float | str) and value not in ("", False):
        yield f"{subject} default {value}"


def _bounds(subject: str, least: object, most: object) -> Iterator[str]:
    for side, value in (("least", least), ("most", most)):
        if isinstance(value, int | float) and abs(value) != float("inf"):
            yield f"{subject} at {side} {value}"


_HAPPENED = {
    "no": "it did not happen",
    "maybe": "it may have happened",
    "yes": "it happened",
}


def _errors() -> Iterator[str]:
    for code, kind in KINDS.items():
        yield f"error {code}: exit status {kind.status}, {_HAPPENED[kind.happened]}"
    for status in OUTCOMES:
        yield f"outcome: exit status {status}"


def _tools() -> Iterator[str]:
    for tool in (*tools.every(), *earlier.TOOLS.values()):
        yield f"tool {tool.name}"
        yield from _schema(f"tool {tool.name}", input_schema(tool), given=True)
        yield from _schema(f"tool {tool.name} gives", output_schema(tool), given=False)
    for resource in tools.RESOURCES:
        yield f"resource {resource.uri}"


def _schema(subject: str, schema: Mapping[str, Any], *, given: bool) -> Iterator[str]:
    """Give what a JSON schema lets a caller rely on; `given` is what the caller sends."""
    needed = schema.get("required", ())
    for name, one in schema.get("properties", {}).items():
        options = one.get("anyOf", [one])
        yield from (f"{subject} {name}: {option.get('type', 'any')}" for option in options)
        if given:
            yield f"{subject} {'needs' if name in needed else 'without'} {name}"
            for option in options:
                yield from (f"{subject} {name} choice {word}" for word in option.get("enum", ()))
                yield from _bounds(
                    f"{subject} {name}", option.get("minimum"), option.get("maximum")
                )


def _names() -> Iterator[str]:
    for name in vars(waggle)["_PLACES"]:
        thing = getattr(waggle, name)
        yield f"waggle.{name}"
        if isinstance(thing, type):
            yield from _fields(f"waggle.{name}", thing)
            if thing is waggle.WaggleError or issubclass(thing, (Body, waggle.Agent, waggle.Draft)):
                yield from _call(f"waggle.{name}", inspect.signature(thing))
        else:
            yield from _call(f"waggle.{name}", inspect.signature(thing))
    for name in shapes.__all__:
        yield f"shapes.{name}"
        yield from _fields(f"shapes.{name}", getattr(shapes, name))


def _methods() -> Iterator[str]:
    for name in METHODS:
        words = ".".join(map(python_name, name.split()))
        yield from _call(f"space.{words}", signature(find(name)))
    for owner in (library.Space, earlier.Entries):
        for name, thing in vars(owner).items():
            if name.startswith("_"):
                continue
            yield f"space.{name}"
            if inspect.isfunction(thing):
                yield from _call(f"space.{name}", inspect.signature(thing))
    for name, arguments in earlier.ARGUMENTS.items():
        yield from (f"space.{name}() takes {one}" for one in arguments)


def _call(subject: str, signed: inspect.Signature) -> Iterator[str]:
    yield f"{subject}()"
    placed = 0
    for name, one in signed.parameters.items():
        if name == "self":
            continue
        if one.kind is one.VAR_KEYWORD and name == "options":
            options = signature(find("race")).parameters  # the one call with the command's own
            yield from (f"{subject}() takes {option}" for option in options)
            continue
        if one.kind in {one.POSITIONAL_ONLY, one.POSITIONAL_OR_KEYWORD}:
            placed += 1
            yield f"{subject}() place {placed} is {name}"
        yield f"{subject}() takes {name}"
        if one.kind not in {one.VAR_KEYWORD, one.VAR_POSITIONAL}:
            yield f"{subject}() {'needs' if one.default is one.empty else 'without'} {name}"
            yield from _default(f"{subject}() {name}", one.default)


def _fields(subject: str, thing: type) -> Iterator[str]:
    """Give the fields of a struct with their types; of a few words, each word."""
    if not issubclass(thing, Struct):
        return
    hints = typing.get_type_hints(thing)
    for name in thing.__struct_fields__:
        words = re.sub(r"\b(?:[A-Za-z_]\w*\.)+(?=[A-Za-z_])", "", _type(hints[name]))
        for literal in re.findall(r"Literal\[(.*?)\]", words):
            yield from (f"{subject}.{name} choice {word}" for word in literal.split(", "))
        kind = re.sub(r"Literal\[.*?\]", "str", words)
        yield f"{subject}.{name}: {kind}"


def _type(hint: Any) -> str:  # noqa: ANN401 - a type
    if any(map(typing.is_typeddict, typing.get_args(hint))):  # to who reads it, a dictionary
        return f"{typing.get_origin(hint).__name__}[dict[str, str | int | None]]"
    return hint.__name__ if isinstance(hint, type) and not typing.get_args(hint) else str(hint)


def _settings() -> Iterator[str]:
    for kind, where in ((Config, ""), (LiveSettings, "[live] ")):
        names = sorted({*kind.__struct_fields__} - {"unknown"})
        yield from (f"setting {where}{name}" for name in names)


# --- comparing -----------------------------------------------------------------------------------

_BOUND = re.compile(r"(.*) at (most|least) (-?[\d.e+]+)")
_WIDER: Mapping[str, Callable[[float, float], float]] = {"most": max, "least": min}


def broken(saved: Iterable[str], now: Iterable[str]) -> list[str]:
    """Give what somebody who relies on a saved surface misses in this one."""
    before, today = {*saved}, {*now}
    lost = [line for line in before - today if " needs " not in line and not _BOUND.fullmatch(line)]
    lost = [line for line in lost if not _is_said_otherwise(line, today)]
    found = [f"gone: {line}" for line in lost]
    for line in today - before:
        subject, needs, _ = line.partition(" needs ")
        if needs and subject in before:
            found.append(f"needed now: {line}")
        subject, choice, _ = line.partition(" choice ")
        had_choices = any(one.startswith(f"{subject} choice ") for one in before)
        if choice and not had_choices and _is_known(subject, before) and not _is_read(subject):
            found.append(f"fewer words: {line}")
    were, are = _limits(before), _limits(today)
    for (subject, side), value in are.items():
        old = were.get((subject, side))
        if _is_known(subject, before) and (old is None or _WIDER[side](old, value) != value):
            found.append(f"closer: {subject} at {side} {value:g}")
    return sorted(found)


def _is_said_otherwise(line: str, today: set[str]) -> bool:
    """Tell whether a type is written in another way, or is any no more but one."""
    if line.endswith(": any"):
        return _is_known(line.removesuffix(": any"), today)
    return re.sub(r"(\w+) \| None$", r"Optional[\1]", line) in today


def _is_read(subject: str) -> bool:
    """Tell whether it is a field of what waggle alone makes: fewer words there break nobody."""
    room, _, rest = subject.partition(".")
    kind = getattr({"waggle": waggle, "shapes": shapes}.get(room), rest.partition(".")[0], None)
    if not isinstance(kind, type) or not issubclass(kind, Shape):
        return False
    return not issubclass(kind, (Body, waggle.Agent))


def _is_known(subject: str, lines: set[str]) -> bool:
    return any(line == subject or line.startswith((f"{subject} ", f"{subject}:")) for line in lines)


def _limits(lines: Iterable[str]) -> dict[tuple[str, str], float]:
    """Give the widest bounds that some lines tell of."""
    found: dict[tuple[str, str], float] = {}
    for bound in filter(None, map(_BOUND.fullmatch, lines)):
        key, value = (bound[1], bound[2]), float(bound[3])
        found[key] = _WIDER[key[1]](found.get(key, value), value)
    return found


def saved() -> set[str]:
    """Give all that was ever offered."""
    return {*FILE.read_text(encoding="utf-8").splitlines()} if FILE.exists() else set()


def main() -> int:
    """Add what is new; where something is broken, say so instead."""
    before, now = saved(), surface()
    if found := broken(before, now):
        sys.stderr.write("\n".join(["nothing was added, since this breaks:", *found]) + "\n")
        return 1
    FILE.write_text("".join(f"{line}\n" for line in sorted(before | now)), encoding="utf-8")
    sys.stdout.write(f"{len(now - before)} lines added to {FILE.name}\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
