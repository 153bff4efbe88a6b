"""Generates the reference from the code: commands, errors, exit statuses, rules and limits.

Each fact is stated once, in the code, and a test checks that the generated text is up to date.
`make generate` runs this.
"""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterator
from pathlib import Path

import click

from waggle import errors
from waggle.cli.click_app import build_click_parameters
from waggle.commands import operation as registry
from waggle.ranking.rules import DEFAULT_RULE, RULES
from waggle.utils import clock

_COMMANDS = """\
Every command accepts `--json` and then prints one object with an `ok` field. A race
first prints one line per event. `-C DIR` or `WAGGLE_REPO` runs a command as if it were started in
that directory. Commands that involve other devices state their consistency. *Eventual*: a write is
immediately durable on this device, and eventually reaches all others. *Causal*: a read can wait for
everything that a session has seen. *Strong*: the ledger is consulted, so the action happens once
across all devices."""
_RACE_ACCESS = """\
An agent in a race acts as its own run, in its own worktree. It can see other
candidates once it has published its own. It can use the following commands, and no others:"""
_ERRORS = "Every error says whether the command took effect, and gives a safe next step."
_OUTCOMES = "These exit statuses do not indicate an error:"


def _format_row(*cells: object) -> str:
    return "| " + " | ".join(str(cell).replace("|", "\\|") for cell in cells) + " |"


def _format_table_header(*heading: str) -> Iterator[str]:
    yield _format_row(*heading)
    yield _format_row(*("---" for _ in heading))


def format_commands() -> Iterator[str]:
    """Yield the section for each command, with its options."""
    for name in registry.COMMAND_NAMES:
        operation = registry.load_command(name)
        yield f"### waggle {name}\n"
        yield f"{operation.description}\n"
        yield f"    {operation.example}\n"
        if operation.consistency != "local":
            yield f"Consistency: {operation.consistency}.\n"
        yield from _format_table_header("argument or option", "description")
        for parameter in build_click_parameters(operation):
            if isinstance(parameter, click.Option):
                value = "" if parameter.is_flag else f" {parameter.metavar or parameter.type.name}"
                mentions_repeat = "repeat" in (parameter.help or "")
                repeat_note = "; repeatable" if parameter.multiple and not mentions_repeat else ""
                yield _format_row(f"`{parameter.opts[0]}{value}`", f"{parameter.help}{repeat_note}")
            else:
                yield _format_row(
                    f"`{parameter.metavar}`", _get_field_help(operation, parameter.name or "")
                )
        yield ""


def _get_field_help(operation: registry.AnyOperation, field: str) -> str:
    from typing import get_args, get_type_hints

    meta = get_args(get_type_hints(operation.request_type, include_extras=True)[field])[-1]
    return str(meta.description)


def format_error_table() -> Iterator[str]:
    """Yield the table of error codes."""
    yield from _format_table_header("code", "exit status", "took effect", "cause", "meaning")
    for code, kind in errors.ERROR_KINDS.items():
        yield _format_row(f"`{code}`", kind.status, kind.happened, kind.fault, kind.meaning)


def format_outcome_table() -> Iterator[str]:
    """Yield the table of exit statuses that are not errors."""
    yield from _format_table_header("exit status", "meaning")
    for status, meaning in errors.OUTCOME_DESCRIPTIONS.items():
        yield _format_row(status, meaning)


def format_rule_table() -> Iterator[str]:
    """Yield the table of ranking rules."""
    yield from _format_table_header("rule", "prefers", "can decide")
    for rule in RULES.values():
        name = f"{rule.name}({rule.takes})" if rule.takes else rule.name
        yield _format_row(
            f"`{name}`", rule.prefers, "yes" if rule.monotone else "no, only a provisional lead"
        )


def format_limit_table() -> Iterator[str]:
    """Yield the table of limits, each described by its constant's docstring."""
    yield from _format_table_header("limit", "value", "description")
    body = ast.parse(Path(clock.__file__).read_text(encoding="utf-8")).body
    for node, after in zip(body, [*body[1:], None], strict=True):
        if isinstance(node, ast.Assign) and isinstance(node.targets[0], ast.Name):
            name = node.targets[0].id
            description = ""
            if isinstance(after, ast.Expr) and isinstance(after.value, ast.Constant):
                description = str(after.value.value)
            if description:
                yield _format_row(f"`{name}`", f"{getattr(clock, name):,}", description)


def reference() -> str:
    """Return the whole document."""
    race_commands = [name for name in registry.COMMAND_NAMES if registry.load_command(name).in_race]
    parts = [
        "# Reference\n\nGenerated from the code by `python tools/reference.py`; do not edit.\n",
        f"## Commands\n\n{_COMMANDS}\n",
        *format_commands(),
        f"## In a race\n\n{_RACE_ACCESS}\n\n{', '.join(f'`{name}`' for name in race_commands)}\n",
        f"## Errors\n\n{_ERRORS}\n",
        *format_error_table(),
        f"\n{_OUTCOMES}\n",
        *format_outcome_table(),
        f"\n## Rules\n\nRules are combined with `>`. The default is `{DEFAULT_RULE}`.\n",
        *format_rule_table(),
        "\n## Limits\n",
        *format_limit_table(),
    ]
    return "\n".join(parts) + "\n"


if __name__ == "__main__":
    sys.stdout.write(reference())
