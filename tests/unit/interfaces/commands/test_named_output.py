"""Every interface that shows a result as text turns its actions into sentences."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest

import waggle
from waggle.interfaces import system
from waggle.interfaces.cli.main import run_command_line
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.forge.rounds import ForgeStep, ForgeSynced


def test_a_command_line_prints_an_action_as_a_sentence(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The broker runs an agent's commands through the same function, in a context of its own."""
    result = ForgeSynced(planned=(ForgeStep(subject="issue #3", action="add the task"),))
    monkeypatch.setattr(Context, "execute", Mock(return_value=result))
    context = Context(cwd=str(tmp_path), environ={}, runtime=system.create_runtime())

    run_command_line(["forge", "sync"], Mock(return_value=context))

    assert capsys.readouterr().out.endswith("To try the rest again, run `waggle forge sync`.\n")


def test_every_caller_of_show_formats_the_actions() -> None:
    package = Path(waggle.__file__).parent
    callers = [path for path in package.rglob("*.py") if "operation.show(" in path.read_text()]
    assert {path.name for path in callers} >= {"named_output.py", "dispatch.py"}
    assert [path for path in callers if "format_lines(" not in path.read_text()] == []
