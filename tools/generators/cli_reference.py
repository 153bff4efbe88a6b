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

_PAGE = """\
# Command line

Written by `make generate` from the command declarations; do not edit.

This page lists every command with its options. `waggle help COMMAND` describes what a command does,
and gives an example. See also the [exit statuses](errors.md), the [limits](limits.md), and the
rules that [`--rule`](ranking-rules.md#custom-rules) takes.

{overview}

## Shared options

`-C DIR` or `WAGGLE_REPO` runs a command as if it were started in that directory. Every command also
accepts these options:

{common_options}

With `--json`, the object has an `ok` field, and a race first prints one line per event. The log of
`--verbose` omits the environment and redacts credentials.

A command links to its further options after "Shared", if they are described below or under an
earlier command.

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


def _format_command_parameters(
    operation: AnyOperation, anchors_by_item: dict[str, str]
) -> Iterator[str]:
    """Yield a list of the parameters of `operation`, and a line that links to its shared options.

    An option is shared if it is in `anchors_by_item`. The other options are added there.
    """
    own_items = []
    shared_names = []
    for parameter in list_request_parameters(operation):
        item = _format_parameter(parameter)
        # Whole items are compared, because a flag such as --port has several meanings.
        if item in anchors_by_item:
            shared_names.append(f"[`{parameter.flag}`](#{anchors_by_item[item]})")
            continue
        own_items.append(item)
        # What a command cannot run without is always described in its own section.
        if parameter.flag and not parameter.required:
            anchors_by_item[item] = format_command_anchor(operation.name)
    if operation.writes:
        shared_names.append("[writes](#options-for-writes)")
    elif operation.reads:
        shared_names.append("[reads](#options-for-reads)")
    if own_items:
        yield "\n".join(own_items)
    if shared_names:
        yield f"Shared: {', '.join(shared_names)}."


def _get_implied_consistency(operation: AnyOperation) -> str:
    """Return the consistency that the page's shared sections already state for `operation`."""
    if operation.writes:
        return "eventual"
    if operation.reads:
        return "causal"
    return "local"


def _format_command(operation: AnyOperation, anchors_by_item: dict[str, str]) -> Iterator[str]:
    """Yield the paragraphs of a command's section, with links to options in `anchors_by_item`."""
    yield f"### waggle {operation.name}"
    # The rest of the description is left to `waggle help`, because the guides explain the same.
    summary = operation.help_paragraphs[0]
    yield f"{summary} {link_guides(operation.name)}".rstrip()
    yield from _format_command_parameters(operation, anchors_by_item)
    if operation.consistency != _get_implied_consistency(operation):
        yield f"Consistency: {operation.consistency}."


def _format_topics(anchors_by_item: dict[str, str]) -> Iterator[str]:
    for topic in TOPICS.values():
        yield f"## {topic.title}"
        for name in _list_commands(topic):
            yield from _format_command(load_command(name), anchors_by_item)


def generate_cli_reference() -> str:
    """Return docs/reference/cli.md."""
    overview = [
        f"- {topic.title}: {_link_commands(_list_commands(topic))}" for topic in TOPICS.values()
    ]
    run_options = _list_race_options(_RUN_FLAGS)
    question_options = _list_race_options(_QUESTION_FLAGS)
    sections = {
        "options-for-writes": WRITE_OPTIONS,
        "options-for-agents-and-tests": run_options,
        "options-for-questions": question_options,
    }
    anchors_by_item = {
        _format_parameter(option): anchor
        for anchor, options in sections.items()
        for option in options
    }
    return _PAGE.format(
        overview="\n".join(overview),
        common_options=_format_parameters(COMMON_OPTIONS),
        write_options=_format_parameters(WRITE_OPTIONS),
        read_options=_format_parameters(READ_OPTIONS),
        run_options=_format_parameters(run_options),
        question_options=_format_parameters(question_options),
        topics="\n\n".join(_format_topics(anchors_by_item)),
        race_commands=_link_commands(name for name in COMMAND_NAMES if load_command(name).in_race),
    )
