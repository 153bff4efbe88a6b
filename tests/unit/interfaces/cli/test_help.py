"""`waggle --help`, `waggle help` and the help of each command."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest
from click.shell_completion import ShellComplete

from waggle.base.errors import ERROR_KINDS, OUTCOME_DESCRIPTIONS
from waggle.interfaces.cli import click_app
from waggle.interfaces.cli.help_topics import (
    GROUP_SUMMARIES,
    GUIDES,
    OPTION_GROUPS,
    TOPIC_NAMES,
    TOPICS,
    get_command_summary,
)
from waggle.interfaces.cli.main import run_command_line
from waggle.interfaces.commands.operation import COMMAND_NAMES, load_command
from waggle.interfaces.commands.parameters import list_parameters

Capture = pytest.CaptureFixture[str]
ALL_NAMES = sorted({*COMMAND_NAMES, *(name.split()[0] for name in COMMAND_NAMES), "help"})


def get_output(capsys: Capture, *argv: str) -> str:
    assert run_command_line(argv) == 0
    return capsys.readouterr().out


def list_rows(text: str) -> list[str]:
    """Return the first column of the command tables in `text`."""
    return re.findall(r"^  ([a-z]+(?: [a-z]+)?)  ", text, re.MULTILINE)


def complete(*arguments: str) -> list[str]:
    completer = ShellComplete(click_app.build_root_group(), {}, "waggle", "_WAGGLE_COMPLETE")
    return [item.value for item in completer.get_completions([*arguments[:-1]], arguments[-1])]


def test_root_help_shows_the_main_commands_and_the_topics(capsys: Capture) -> None:
    shown = get_output(capsys, "--help")
    assert list_rows(shown) == [
        "race", "work", "task", "status", "choose", "diff", "web", "approve", "apply", "land",
        "sync", "once", "demo", "init", "doctor",
    ]  # fmt: skip
    assert " ".join(shown.split()).endswith(
        "More: waggle help review | queue | forges | sync | agents | effects | maintenance | "
        "tables | goals | settings | all | exit-codes"
    )
    assert get_output(capsys, "-h") == get_output(capsys, "help") == get_output(capsys) == shown


def test_every_command_is_in_exactly_one_topic() -> None:
    assert sorted(name for topic in TOPICS.values() for name in topic.commands) == ALL_NAMES
    assert GROUP_SUMMARIES.keys() == {*ALL_NAMES} - {*COMMAND_NAMES}


@pytest.mark.parametrize("name", TOPICS)
def test_topic_lists_one_command_for_each_job(name: str, capsys: Capture) -> None:
    expected = [command for command in TOPICS[name].commands if command not in {"ruling", "tasks"}]
    assert list_rows(get_output(capsys, "help", name)) == expected


def parse_example(example: str):
    return click_app.try_parse_command_line(example.replace("\\\n", ""))


@pytest.mark.parametrize("name", GUIDES)
def test_a_guide_has_an_example_that_parses_and_a_page_that_exists(name, capsys) -> None:
    guide = GUIDES[name]
    assert guide.example.splitlines()[0] in get_output(capsys, "help", name)
    assert parse_example(guide.example)
    assert (Path(__file__).parents[4] / guide.page).is_file()


def test_the_options_of_race_are_grouped_by_job(capsys: Capture) -> None:
    sections = re.split(r"\n(?=\S)", get_output(capsys, "help", "race"))
    flags = {item.name: item.flag for item in list_parameters(load_command("race"))}
    for group in OPTION_GROUPS["race"]:
        (section,) = [text for text in sections if text.startswith(f"{group.title}:")]
        listed = re.findall(r"^  (--[a-z-]+)", section, re.MULTILINE)
        assert sorted(listed) == sorted(flags[name] for name in group.options)
        assert group.example.splitlines()[0] in section
        assert parse_example(group.example)
        assert any(flag in group.example for flag in listed)


def test_a_mistyped_command_gets_every_close_one(capsys: Capture) -> None:
    assert run_command_line(["stauts"]) == 2
    suggestions = re.findall("`waggle ([a-z]+)`", capsys.readouterr().err)
    assert sorted(suggestions) == ["stats", "status"]


def test_help_all_lists_every_command(capsys: Capture) -> None:
    assert sorted(list_rows(get_output(capsys, "help", "all"))) == ALL_NAMES


def test_exit_codes_topic_lists_every_status(capsys: Capture) -> None:
    shown = get_output(capsys, "help", "exit-codes")
    for status in (0, *OUTCOME_DESCRIPTIONS):
        assert f"\n  {status} " in shown
    for code, kind in ERROR_KINDS.items():
        assert re.search(rf"\n  {kind.status} +{code}: ", shown)


@pytest.mark.parametrize("name", ALL_NAMES)
def test_all_ways_to_ask_for_help_agree(name: str, capsys: Capture) -> None:
    shown = get_output(capsys, *name.split(), "--help")
    assert shown.startswith(f"Usage: waggle {name} ")
    assert f"\n\n  {get_command_summary(name)}.\n\n" in shown, "the summary fits on one line"
    assert get_output(capsys, *name.split(), "-h") == shown
    if name not in TOPICS:
        assert get_output(capsys, "help", *name.split()) == shown


@pytest.mark.parametrize("name", COMMAND_NAMES)
def test_help_shows_a_numeric_default_as_a_number(name: str, capsys: Capture) -> None:
    shown = " ".join(get_output(capsys, *name.split(), "--help").split())
    for parameter in list_parameters(load_command(name)):
        is_number = parameter.value_type in (int, float) and not parameter.multiple
        if is_number and parameter.flag and isinstance(parameter.default, int | float):
            assert f"[default: {parameter.default}]" in shown, parameter.flag


def test_command_help_has_details_and_arguments(capsys: Capture) -> None:
    shown = " ".join(get_output(capsys, "help", "vote").split())
    assert load_command("vote").help_paragraphs[1] in shown
    assert "Arguments: CANDIDATE " in shown


def test_group_help_lists_its_subcommands(capsys: Capture) -> None:
    assert {"add", "list", "take"} <= {*list_rows(get_output(capsys, "task", "--help"))}


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("vote", ["--key", "--model", "--vendor", "--as", "--space"]),
        ("choose", ["--after", "--wait", "--token", "--as", "--space"]),
        ("lock", ["--as", "--space"]),  # Its --wait is its own option.
    ],
)
def test_scripting_options_are_listed_separately(
    name: str, expected: list[str], capsys: Capture
) -> None:
    scripting = get_output(capsys, name, "-h").partition("\nScripting options:\n")[2]
    assert re.findall(r"^  (--[a-z]+)", scripting, re.MULTILINE) == expected


@pytest.mark.parametrize("subject", [["revew"], ["task", "dance"], ["vote", "up"], ["all", "x"]])
def test_unknown_topic_is_a_usage_error(subject: list[str], capsys: Capture) -> None:
    assert run_command_line(["help", *subject]) == 2
    out, err = capsys.readouterr()
    assert not out
    assert f"no help topic or command named {' '.join(subject)!r}" in err
    assert "`waggle help all`" in err
    if subject == ["revew"]:
        assert "Did you mean `waggle help review`?" in err


def test_completion_offers_every_command_topic_and_alias() -> None:
    assert {*complete("")} == {name.split()[0] for name in ALL_NAMES}
    assert {*TOPIC_NAMES, "race", "task"} <= {*complete("help", "")}
    assert complete("help", "task", "re") == ["ready", "release", "remove"]
    assert {*complete("work", "--no-")} >= {"--no-sandbox", "--no-box"}
    assert complete("race", "--hidden") == ["--hidden-test", "--hidden-test-dir"]
    assert complete("race", "--exam") == ["--exam", "--exam-files"]
    assert "--verbose" in complete("--ver")


def test_lists_of_commands_import_no_more_of_waggle_than_the_version() -> None:
    program = """
import sys
from waggle.interfaces.cli.main import run_command_line
run_command_line(["--version"])
loaded = set(sys.modules)
for line in sys.argv[1:]:
    assert run_command_line(line.split()) == 0
sys.stderr.write(" ".join(name for name in sys.modules.keys() - loaded if "waggle" in name))
"""
    lines = ["", "--help", "-h", "help", *(f"help {topic}" for topic in TOPIC_NAMES)]
    process = subprocess.run(
        [sys.executable, "-c", program, *lines], capture_output=True, text=True, check=False
    )
    assert (process.returncode, process.stderr) == (0, "")
