"""Generates the command-line reference from the command declarations and the help topics."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from tools.generators.cli_guides import link_guides

from waggle.interfaces.cli.help_topics import TOPICS, Topic
from waggle.interfaces.commands.operation import COMMAND_NAMES, AnyOperation, load_command
from waggle.interfaces.commands.parameters import (
    COMMON_OPTIONS,
    READ_OPTIONS,
    WRITE_OPTIONS,
    Parameter,
    list_request_parameters,
)

_PAGE = """\
# Command line

Written by `make generate` from the command declarations; do not edit.

This page lists every command with its arguments, and the options that most commands share.
`waggle help COMMAND` describes all options of one command, and gives an example. See also the
[exit statuses](errors.md), the [limits](limits.md), and the
rules that [`--rule`](ranking-rules.md#custom-rules) takes.

## Shared options

`-C DIR` or `WAGGLE_REPO` runs a command as if it were started in that directory. Every command also
accepts these options:

{common_options}

With `--json`, the object has an `ok` field, and a race first prints one line per event. The log of
`--verbose` omits the environment and redacts credentials.

### Options for writes

A command that appends to the log takes these options. The write is immediately durable on this
device, and reaches the others later. A command with strong consistency consults the ledger instead,
so it acts once across all devices.

{write_options}

### Options for reads

A command that reads the shared state takes these options:

{read_options}

{topics}

## In a race

An agent in a race can see other candidates once it has published its own. It can use only
`waggle help` and these commands:

{race_commands}
"""


def _list_commands(topic: Topic) -> list[str]:
    """Return the topic's commands, without the names that only group other commands."""
    return [name for name in topic.commands if name in COMMAND_NAMES]


def _get_value_name(option: Parameter) -> str:
    choices = "|".join(option.value_type) if isinstance(option.value_type, tuple) else ""
    return option.metavar or choices or "VALUE"


def _format_usage(parameter: Parameter) -> str:
    if parameter.value_type is bool:
        return ", ".join(f"`{flag}`" for flag in parameter.flags)
    return ", ".join(f"`{flag} {_get_value_name(parameter)}`" for flag in parameter.flags)


def _describe_parameter(parameter: Parameter) -> str:
    text = parameter.help or ""
    if parameter.multiple and "repeat" not in text:
        text += "; repeatable"
    has_default = type(parameter.default) in {int, float, str} and parameter.default != ""
    if has_default and "(default: " not in text:
        text += f" (default: {parameter.default})"
    return text


def _format_parameter(parameter: Parameter) -> str:
    return f"- {_format_usage(parameter)}: {_describe_parameter(parameter)}"


def _format_parameters(parameters: Iterable[Parameter]) -> str:
    return "\n".join(map(_format_parameter, parameters))


def _format_synopsis(operation: AnyOperation) -> str:
    """Return the command with its arguments. Its options are left to `waggle help`."""
    parameters = list_request_parameters(operation)
    arguments = [_get_value_name(parameter) for parameter in parameters if not parameter.flag]
    return " ".join([operation.name, *arguments])


def _get_implied_consistency(operation: AnyOperation) -> str:
    """Return the consistency that the page's shared sections already state for `operation`."""
    if operation.writes:
        return "eventual"
    if operation.reads:
        return "causal"
    return "local"


def _format_command(operation: AnyOperation) -> str:
    """Return the list item of a command."""
    # The rest of the description is left to `waggle help`, because the guides explain the same.
    sentences = [operation.help_paragraphs[0], link_guides(operation.name)]
    if operation.consistency != _get_implied_consistency(operation):
        sentences.append(f"Consistency: {operation.consistency}.")
    description = " ".join(filter(None, sentences))
    return f"- `{_format_synopsis(operation)}`: {description}"


def _format_topics() -> Iterator[str]:
    for topic in TOPICS.values():
        yield f"## {topic.title}"
        yield "\n".join(_format_command(load_command(name)) for name in _list_commands(topic))


def generate_cli_reference() -> str:
    """Return docs/reference/cli.md."""
    race_commands = [f"`{name}`" for name in COMMAND_NAMES if load_command(name).in_race]
    return _PAGE.format(
        common_options=_format_parameters(COMMON_OPTIONS),
        write_options=_format_parameters(WRITE_OPTIONS),
        read_options=_format_parameters(READ_OPTIONS),
        topics="\n\n".join(_format_topics()),
        race_commands=", ".join(race_commands),
    )
