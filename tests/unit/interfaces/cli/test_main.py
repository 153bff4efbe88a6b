"""What the command line reports when a command does not finish."""

from __future__ import annotations

import pytest

from waggle.interfaces.cli.click_app import try_parse_command
from waggle.interfaces.cli.main import run_command_line


@pytest.mark.parametrize("argv", [["transcript", "--follow"], ["doctor"], ["task", "add", "Fix"]])
def test_interrupted_command_suggests_a_key_only_if_it_takes_one(
    argv: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    def interrupt(**_options: object):
        raise KeyboardInterrupt

    assert run_command_line(argv, interrupt) == 130

    takes_key = try_parse_command([*argv, "--key", "first"]) is not None
    assert ("--key" in capsys.readouterr().err) == takes_key
