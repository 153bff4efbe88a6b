"""Options that have a preferred name besides their released one."""

from __future__ import annotations

import pytest

from waggle.base.errors import WaggleError
from waggle.interfaces.api.error_text import format_python_call, rewrite_errors_in_python_syntax
from waggle.interfaces.cli.click_app import parse_with_click, try_parse_command
from waggle.interfaces.cli.main import run_command_line
from waggle.interfaces.commands.operation import load_command


@pytest.mark.parametrize(
    ("command", "flags", "value", "field", "expected"),
    [
        ("race", ("--no-sandbox", "--no-box"), (), "no_box", True),
        ("work", ("--no-sandbox", "--no-box"), (), "no_box", True),
        ("race", ("--hidden-test", "--exam"), ("true",), "exam", ("true",)),
        ("race", ("--hidden-test-dir", "--exam-files"), ("hidden",), "exam_files", "hidden"),
    ],
)
def test_both_names_are_accepted(
    command: str, flags: tuple[str, str], value: tuple[str, ...], field: str, expected: object
) -> None:
    for flag in flags:
        parsed = try_parse_command([command, flag, *value])
        assert parsed is not None
        assert parsed.values[field] == expected
        assert parse_with_click([command, flag, *value]) == parsed


def test_repeated_option_can_mix_names() -> None:
    argv = ["race", "--exam", "a", "--hidden-test", "b", "--exam", "c"]
    parsed = try_parse_command(argv)
    assert parsed is not None
    assert parsed.values["exam"] == ("a", "b", "c")
    assert parse_with_click(argv) == parsed


def test_help_shows_the_preferred_name_first(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command_line(["race", "--help"]) == 0
    shown = capsys.readouterr().out
    for names in ("--no-sandbox, --no-box", "--hidden-test, --exam", "--hidden-test-dir, --exam-"):
        assert f"\n  {names}" in shown


def test_hints_for_python_callers_name_the_keyword() -> None:
    with (
        pytest.raises(WaggleError) as caught,
        rewrite_errors_in_python_syntax(load_command("race")),
    ):
        raise WaggleError("usage", "add --hidden-test-dir DIR", "Use --no-sandbox or --no-box.")
    assert caught.value.message == "add exam_files=DIR"
    assert caught.value.next_step == "Use no_box=True or no_box=True."
    assert format_python_call("waggle work --no-sandbox") == "space.work(no_box=True)"
