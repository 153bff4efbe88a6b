"""Generates the command-line reference from the command declarations and the help topics."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from tools.generators.cli_guides import link_guides
from tools.generators.markdown import format_command_anchor

from waggle.interfaces.cli.help_topics import TOPICS, Topic
from waggle.interfaces.commands.operation import COMMAND_NAMES, AnyOperation, load_command
from waggle.interfaces.commands.parameters import (
    COMMON_OPTIONS,
    READ_OPTIONS,
    WRITE_OPTIONS,
    Parameter,
    list_request_parameters,
)

_RUN_FLAGS = (
    "--sandbox", "--no-sandbox", "--readable", "--writable", "--env", "--port", "--network",
    "--timeout", "--silence-timeout", "--work", "--protect", "--results",
)  # fmt: skip
"""The options of `race` that other commands share, and that the page describes only once."""
_QUESTION_FLAGS = ("--answer", "--lead", "--check", "--schema", "--explain", "--vote-on")
"""The same for the options that make a task a question."""
_SYNOPSIS_COLUMNS_MAX = 100

_PAGE = """\
# Command line

Written by `make generate` from the command declarations; do not edit.

This page lists every command with its arguments, and describes the options that commands share.
`waggle help COMMAND` describes all options of one command, and gives an example. See also the
[exit statuses](errors.md), the [limits](limits.md), and the
rules that [`--rule`](ranking-rules.md#custom-rules) takes.

{overview}

## Shared options

`-C DIR` or `WAGGLE_REPO` runs a command as if it were started in that directory. Every command also
accepts these options:

{common_options}

With `--json`, the object has an `ok` field, and a race first prints one line per event. The log of
`--verbose` omits the environment and redacts credentials.

### Options for writes

A write is immediately durable on this device, and reaches the others later. A command with strong
consistency consults the ledger instead, so it acts once across all devices.

{write_options}

### Options for reads

{read_options}

### Options for agents and tests

{run_options}

### Options for questions

{question_options}

{topics}

## In a race

An agent in a race can see other candidates once it has published its own. It can use only
`waggle help` and these commands:

{race_commands}
"""


def _link_commands(names: Iterable[str]) -> str:
    return ", ".join(f"[`{name}`](#{format_command_anchor(name)})" for name in names)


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


def _list_race_options(flags: Iterable[str]) -> list[Parameter]:
    by_flag = {option.flag: option for option in list_request_parameters(load_command("race"))}
    return [by_flag[flag] for flag in flags]


def _format_argument(parameter: Parameter) -> str:
    """Return `parameter` as it appears in a synopsis."""
    if not parameter.flag:
        return _get_value_name(parameter)
    text = "|".join(parameter.flags)
    if parameter.value_type is not bool:
        text += f" {_get_value_name(parameter)}"
    if not parameter.required:
        text = f"[{text}]"
    if parameter.multiple:
        text += "..."
    return text


def _format_synopsis(operation: AnyOperation) -> str:
    lines = [f"waggle {operation.name}"]
    for argument in map(_format_argument, list_request_parameters(operation)):
        if len(lines[-1]) + len(argument) < _SYNOPSIS_COLUMNS_MAX:
            lines[-1] += f" {argument}"
        else:
            lines.append(f"    {argument}")
    return "\n".join(["```text", *lines, "```"])


def _get_implied_consistency(operation: AnyOperation) -> str:
    """Return the consistency that the page's shared sections already state for `operation`."""
    if operation.writes:
        return "eventual"
    if operation.reads:
        return "causal"
    return "local"


def _format_command(operation: AnyOperation) -> Iterator[str]:
    """Yield the paragraphs of a command's section."""
    yield f"### waggle {operation.name}"
    # The rest of the description is left to `waggle help`, because the guides explain the same.
    sentences = [operation.help_paragraphs[0], link_guides(operation.name)]
    if operation.writes:
        sentences.append("It [writes](#options-for-writes).")
    elif operation.reads:
        sentences.append("It [reads](#options-for-reads).")
    if operation.consistency != _get_implied_consistency(operation):
        sentences.append(f"Consistency: {operation.consistency}.")
    yield " ".join(filter(None, sentences))
    if list_request_parameters(operation):
        yield _format_synopsis(operation)


def _format_topics() -> Iterator[str]:
    for topic in TOPICS.values():
        yield f"## {topic.title}"
        for name in _list_commands(topic):
            yield from _format_command(load_command(name))


def generate_cli_reference() -> str:
    """Return docs/reference/cli.md."""
    overview = [
        f"- {topic.title}: {_link_commands(_list_commands(topic))}" for topic in TOPICS.values()
    ]
    return _PAGE.format(
        overview="\n".join(overview),
        common_options=_format_parameters(COMMON_OPTIONS),
        write_options=_format_parameters(WRITE_OPTIONS),
        read_options=_format_parameters(READ_OPTIONS),
        run_options=_format_parameters(_list_race_options(_RUN_FLAGS)),
        question_options=_format_parameters(_list_race_options(_QUESTION_FLAGS)),
        topics="\n\n".join(_format_topics()),
        race_commands=_link_commands(name for name in COMMAND_NAMES if load_command(name).in_race),
    )
