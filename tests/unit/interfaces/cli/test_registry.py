"""Every command is declared once, is documented with an example, and works in any interface."""

from __future__ import annotations

import shlex
from typing import get_args, get_type_hints

import click
import msgspec
import pytest
from msgspec import Meta, Struct
from tests.support.race.workspace import Workspace
from tests.support.writing_commands import WRITES

from waggle.interfaces import system
from waggle.interfaces.cli import click_app
from waggle.interfaces.cli.click_app import CommandGroup, try_parse_command
from waggle.interfaces.cli.main import main
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import (
    COMMAND_NAMES,
    NUMBER_MAX,
    encode_result,
    load_command,
)

CORE_COMMANDS = (
    "init", "race", "task add", "tasks", "publish", "vote", "check", "choose", "ruling", "show",
    "diff", "apply", "checkpoint", "log", "verify", "rebuild", "digest", "doctor", "seal",
)  # fmt: skip


def test_core_commands_exist() -> None:
    assert set(CORE_COMMANDS) <= set(COMMAND_NAMES)


def test_every_write_takes_a_key_and_no_read_does() -> None:
    for name in COMMAND_NAMES:
        flags = {
            flag
            for item in click_app.build_click_parameters(load_command(name))
            for flag in item.opts
        }
        assert "--json" in flags, name
        assert ("--key" in flags) == (name in WRITES), name


@pytest.mark.parametrize("name", COMMAND_NAMES)
def test_command_is_documented(name: str) -> None:
    operation = load_command(name)
    assert operation.name == name
    assert operation.description.endswith(".")
    assert operation.example.startswith(f"waggle {name}")
    assert operation.request_type.__doc__
    hints = get_type_hints(operation.request_type, include_extras=True)
    for field in msgspec.structs.fields(operation.request_type):
        metas = [item for item in get_args(hints[field.name]) if isinstance(item, Meta)]
        assert metas, f"{name}: {field.name} is not documented"
        assert metas[-1].description, f"{name}: {field.name} is not documented"


@pytest.mark.parametrize("name", COMMAND_NAMES)
def test_numeric_parameters_have_both_bounds(name: str) -> None:
    hints = get_type_hints(load_command(name).request_type, include_extras=True)
    for field, hint in hints.items():
        base = get_args(hint)[0]
        if {int, float}.intersection([base, *get_args(base)]):
            (meta,) = (item for item in get_args(hint) if isinstance(item, Meta))
            assert meta.ge is not None, f"{name}: {field} has no lower bound"
            assert meta.le is not None, f"{name}: {field} has no upper bound"
            assert meta.le <= NUMBER_MAX


@pytest.mark.parametrize("argv", [("log", "--limit"), ("fact", "conflicts", "--limit")])
def test_number_too_large_for_sqlite_is_refused(
    workspace: Workspace, argv: tuple[str, ...]
) -> None:
    workspace.json("init")
    ran = workspace.waggle(*argv, str(2**63))
    assert ran.status == 2
    assert "out of range" in ran.err


@pytest.mark.parametrize("name", COMMAND_NAMES)
def test_example_is_accepted(name: str) -> None:
    line = try_parse_command(shlex.split(load_command(name).example)[1:])
    assert line is not None
    assert line.operation.name == name


@pytest.mark.parametrize("line", ["", "--version", "nonsense", "vote", "tasks -h", "tasks --bogus"])
def test_help_and_invalid_lines_are_skipped_silently(
    line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert try_parse_command(line.split()) is None
    assert capsys.readouterr() == ("", "")


def test_approve_collects_its_candidates() -> None:
    argv = ["approve", "one", "two"]
    line = try_parse_command(argv)
    assert line is not None
    assert line.values["result"] == ("one", "two")
    assert line == click_app.parse_with_click(argv)


@pytest.mark.parametrize("name", COMMAND_NAMES)
def test_help_shows_the_example_and_every_option(
    name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main([*name.split(), "--help"]) == 0
    shown = " ".join(capsys.readouterr().out.split())
    assert load_command(name).example in shown
    for parameter in click_app.build_click_parameters(load_command(name)):
        if isinstance(parameter, click.Option):
            assert parameter.opts[0] in shown
            assert parameter.help, f"{name} {parameter.opts[0]}"


def test_commands_are_listed_in_registry_order() -> None:
    group = CommandGroup("", name="waggle")
    listed = group.list_commands(click.Context(group))
    assert listed[:3] == ["init", "race", "demo"]
    assert "task" in listed
    assert len(listed) == len(set(listed))


def test_commands_run_without_an_interface(workspace: Workspace) -> None:
    """Commands need no terminal or subprocess, and return serializable structs."""
    context = Context(
        cwd=str(workspace.repo_root), environ=workspace.env, runtime=system.create_runtime()
    )
    try:
        for name in ("init", "tasks", "seal", "log", "digest", "verify", "rebuild", "held"):
            operation = load_command(name)
            result = operation.run(context, operation.request_type())
            assert isinstance(result, Struct), name
            shown = msgspec.json.decode(encode_result(result))
            assert shown["ok"] is True, name
            assert set(shown) - {"ok"} == set(result.__struct_fields__), name
            assert all(isinstance(row, str) for row in operation.show(result)), name
            assert operation.status(result) == 0, name
    finally:
        context.close()
