"""Generates the command-line reference from the command declarations and the help topics."""

from __future__ import annotations

import ast
from collections.abc import Iterable, Iterator
from itertools import pairwise
from pathlib import Path

from tools.generators.markdown import format_table

from waggle.cli.help_topics import TOPICS, Topic
from waggle.commands.operation import COMMAND_NAMES, AnyOperation, load_command
from waggle.commands.parameters import (
    COMMON_OPTIONS,
    READ_OPTIONS,
    WRITE_OPTIONS,
    Parameter,
    list_request_parameters,
)
from waggle.utils import clock

_PAGE = """\
# Command line

Written by `make generate` from the command declarations; do not edit.

`waggle --help` shows the main commands, `waggle help TOPIC` shows one section of this page, and
`waggle help COMMAND` or `waggle COMMAND -h` shows one command. Exit statuses are in the
[error reference](errors.md), and the rules that `--rule` takes are in
[Ranking](../concepts/ranking.md#custom-rules).

{overview}

## Shared options

`-C DIR` or `WAGGLE_REPO` runs a command as if it were started in that directory. Every command also
accepts these options:

{common_options}

With `--json`, a command prints one object with an `ok` field. A race first prints one line per
event. `--verbose` may also come before the command, and `WAGGLE_VERBOSE=1` has the same effect. Its
log omits the environment and redacts credentials.

### Options for writes

{write_options}

### Options for reads

{read_options}

### Consistency

Commands that involve other devices state their consistency:

| Consistency | Guarantee |
| --- | --- |
| eventual | A write is immediately durable on this device, and eventually reaches all others. |
| causal | A read can wait for everything that a session has seen. |
| strong | The ledger is consulted, so the action happens once across all devices. |

{topics}

## In a race

An agent in a race acts as its own run, in its own worktree. It can see other candidates once it has
published its own. `--verbose` has no effect for it. It can use `waggle help` and the following
commands, and no others:

{race_commands}

## Limits

{limits}
"""


def _link_commands(names: Iterable[str]) -> str:
    return ", ".join(f"[`{name}`](#waggle-{name.replace(' ', '-')})" for name in names)


def _list_commands(topic: Topic) -> list[str]:
    """Return the topic's commands, without the names that only group other commands."""
    return [name for name in topic.commands if name in COMMAND_NAMES]


def _format_usage(parameter: Parameter) -> str:
    if not parameter.flag:
        return f"`{parameter.metavar}`"
    if parameter.value_type is bool:
        return ", ".join(f"`{flag}`" for flag in parameter.flags)
    choices = "|".join(parameter.value_type) if isinstance(parameter.value_type, tuple) else ""
    value = parameter.metavar or choices or "VALUE"
    return ", ".join(f"`{flag} {value}`" for flag in parameter.flags)


def _describe_parameter(parameter: Parameter) -> str:
    text = parameter.help or ""
    if parameter.flag and parameter.multiple and "repeat" not in text:
        text += "; repeatable"
    if parameter.flag and parameter.required:
        text += "; required"
    if type(parameter.default) in {int, float, str} and parameter.default != "":
        text += f" (default: {parameter.default})"
    return text


def _format_parameters(parameters: Iterable[Parameter]) -> str:
    rows = [(_format_usage(parameter), _describe_parameter(parameter)) for parameter in parameters]
    return format_table(("Argument or option", "Description"), rows)


def _format_command(operation: AnyOperation) -> Iterator[str]:
    """Yield the paragraphs of a command's section."""
    yield f"### waggle {operation.name}"
    yield from operation.help_paragraphs
    yield f"    {operation.example}"
    if parameters := list_request_parameters(operation):
        yield _format_parameters(parameters)
    notes = []
    if operation.writes or operation.reads:
        access = "writes" if operation.writes else "reads"
        notes.append(f"Takes the [options for {access}](#options-for-{access}).")
    if operation.consistency != "local":
        notes.append(f"Consistency: {operation.consistency}.")
    if notes:
        yield " ".join(notes)


def _format_topics() -> Iterator[str]:
    for topic in TOPICS.values():
        yield f"## {topic.title}"
        yield topic.introduction
        for name in _list_commands(topic):
            yield from _format_command(load_command(name))


def _list_limits() -> Iterator[tuple[str, str, str]]:
    """Yield the name, value and docstring of each documented limit."""
    body = ast.parse(Path(clock.__file__).read_text(encoding="utf-8")).body
    for statements in pairwise(body):
        match statements:
            case ast.Assign(targets=[ast.Name(id=name)]), ast.Expr(ast.Constant(str(docstring))):
                yield f"`{name}`", f"{getattr(clock, name):,}", " ".join(docstring.split())


def generate_cli_reference() -> str:
    """Return docs/reference/cli.md."""
    overview = [
        (f"`{name}`", _link_commands(_list_commands(topic))) for name, topic in TOPICS.items()
    ]
    return _PAGE.format(
        overview=format_table(("Topic", "Commands"), overview),
        common_options=_format_parameters(COMMON_OPTIONS),
        write_options=_format_parameters(WRITE_OPTIONS),
        read_options=_format_parameters(READ_OPTIONS),
        topics="\n\n".join(_format_topics()),
        race_commands=_link_commands(name for name in COMMAND_NAMES if load_command(name).in_race),
        limits=format_table(("Limit", "Value", "Description"), _list_limits()),
    )
