"""Generates the command-line reference from the command declarations and the help topics."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from tools.generators.markdown import format_table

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

_PAGE = """\
# Command line

Written by `make generate` from the command declarations; do not edit.

`waggle help TOPIC` shows one section of this page, and `waggle help COMMAND` shows one command. See
also the [exit statuses](errors.md), the [limits](limits.md) and the rules that
[`--rule`](ranking-rules.md#custom-rules) takes.

{overview}

## Shared options

`-C DIR` or `WAGGLE_REPO` runs a command as if it were started in that directory. Every command also
accepts these options:

{common_options}

With `--json`, a command prints one object with an `ok` field. A race first prints one line per
event. `--verbose` may also come before the command, and `WAGGLE_VERBOSE=1` has the same effect. Its
log omits the environment and redacts credentials.

### Options for writes

A write is eventually consistent: it is immediately durable on this device, and reaches the others
later. A command with strong consistency consults the ledger, so it acts once across all devices.

{write_options}

### Options for reads

A read is causally consistent: it can wait for everything that a session has seen.

{read_options}

### Options for agents and tests

Each command lists which of these it takes.

{run_options}

{topics}

## In a race

An agent in a race acts as its own run, in its own worktree. It can see other candidates once it has
published its own. `--verbose` has no effect for it. It can use `waggle help` and the following
commands, and no others:

{race_commands}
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
    has_default = type(parameter.default) in {int, float, str} and parameter.default != ""
    if has_default and "(default: " not in text:
        text += f" (default: {parameter.default})"
    return text


def _format_parameter(parameter: Parameter) -> str:
    return f"- {_format_usage(parameter)}: {_describe_parameter(parameter)}"


def _format_parameters(parameters: Iterable[Parameter]) -> str:
    return "\n".join(map(_format_parameter, parameters))


def _list_run_options() -> list[Parameter]:
    by_flag = {option.flag: option for option in list_request_parameters(load_command("race"))}
    return [by_flag[flag] for flag in _RUN_FLAGS]


def _format_command_parameters(operation: AnyOperation) -> Iterator[str]:
    """Yield a list item for each parameter of `operation`, and links for the shared options."""
    # Whole items are compared, because a flag such as --port means something else to some commands.
    shared_items = {_format_parameter(option) for option in _list_run_options()}
    shared_flags = []
    for parameter in list_request_parameters(operation):
        item = _format_parameter(parameter)
        if item in shared_items:
            shared_flags.append(f"`{parameter.flag}`")
        else:
            yield item
    if shared_flags:
        flags = ", ".join(shared_flags)
        yield f"- {flags}: see the [options for agents and tests](#options-for-agents-and-tests)"
    if operation.writes:
        yield "- [Options for writes](#options-for-writes)"
    elif operation.reads:
        yield "- [Options for reads](#options-for-reads)"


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
    yield from operation.help_paragraphs
    if operation.example != f"waggle {operation.name}":
        yield f"    {operation.example}"
    if items := list(_format_command_parameters(operation)):
        yield "\n".join(items)
    if operation.consistency != _get_implied_consistency(operation):
        yield f"Consistency: {operation.consistency}."


def _format_topics() -> Iterator[str]:
    for topic in TOPICS.values():
        yield f"## {topic.title}"
        yield topic.introduction
        for name in _list_commands(topic):
            yield from _format_command(load_command(name))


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
        run_options=_format_parameters(_list_run_options()),
        topics="\n\n".join(_format_topics()),
        race_commands=_link_commands(name for name in COMMAND_NAMES if load_command(name).in_race),
    )
