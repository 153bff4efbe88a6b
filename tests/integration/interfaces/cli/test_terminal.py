"""Text from a log cannot control the terminal, and a closed pipe breaks nothing."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.race.workspace import Workspace
from tests.support.terminal import is_harmless

from waggle.base.utils.text import (
    escape_confusables,
    escape_invisible,
    escape_json_controls,
    replace_control_chars,
    sanitize_line,
)
from waggle.interfaces.cli import click_app
from waggle.interfaces.cli.main import main

EVIL = "\x1b[31mred\x1b]0;owned\x07 \x9b2J \u202ereversed\u2066 \r\nfake: line\x08\x7f\u2028x"
PLAIN = "Maß & ☃ 日本 🐝\tindented"


@pytest.mark.parametrize(
    "text",
    [
        "\u0645\u06cc\u200c\u0631\u0648\u0645",
        "\u0915\u094d\u200d\u0937",
        "\u26a0\ufe0f",
        "\u2764\ufe0f\u200d\U0001f525",
    ],
)
def test_single_joiners_in_text_and_emoji_are_kept(text: str) -> None:
    """A Persian word needs its joiner, but repeated or misplaced joiners can hide data."""
    assert sanitize_line(text) == replace_control_chars(text) == escape_invisible(text) == text
    assert escape_confusables(text) != text
    for hidden in ("a\u200cb", f"{text[0]}\u200d\u200d{text[-1]}", "a\ufe0f"):
        assert not {"\u200c", "\u200d", "\ufe0f"} & {
            *sanitize_line(hidden),
            *escape_invisible(hidden),
        }


def test_visible_escapes_only_control_characters() -> None:
    assert replace_control_chars(PLAIN) == PLAIN
    assert is_harmless(replace_control_chars(EVIL))
    assert "\n" not in replace_control_chars(EVIL)


def test_escaped_json_has_the_same_value() -> None:
    value = {"text": EVIL + PLAIN + "\U000e0001"}
    shown = escape_json_controls(json.dumps(value, ensure_ascii=False))
    assert shown.isprintable()
    assert json.loads(shown) == value


def test_control_characters_never_reach_the_terminal(workspace: Workspace) -> None:
    """Covers titles, prompts, reasons, summaries, file names and file contents."""
    workspace.json("init")
    task = workspace.json("task", "add", f"title {EVIL}", "--prompt", f"prompt {EVIL}")["task"][
        "id"
    ]
    workspace.write({"calc.py": f"content {EVIL}\n", "evil\x1b[2J.txt": "x\n",
                 "tests/evil\x9b.py": "x\n"})  # fmt: skip
    candidate = workspace.json("publish", "--summary", f"summary {EVIL}", "--as", "ann")[
        "candidate"
    ]["id"]
    workspace.json("vote", candidate, "--down", "--reason", f"reason {EVIL}")
    workspace.json("ruling", task, candidate, "--reason", f"because {EVIL}\nfake: line")
    workspace.json("checkpoint", "--note", EVIL)
    for argv in (["tasks"], ["show"], ["show", candidate], ["choose"], ["diff", candidate], ["log"],
                  ["log", "--raw"], ["apply"], ["publish", EVIL], ["choose", EVIL],
                  ["choose", "--rule", EVIL], ["vote", EVIL, "--up"], [EVIL]):  # fmt: skip
        ran = workspace.waggle(*argv)
        assert is_harmless(ran.out), argv
        assert is_harmless(ran.err), argv
        assert "\nfake:" not in ran.out + ran.err, argv
    shown = workspace.waggle("show", "--json")
    assert shown.out.rstrip("\n").isprintable()
    assert shown.object["prompt"] == f"prompt {EVIL}"
    assert "red" in workspace.waggle("show").out, "precondition: the text itself is shown"


@pytest.mark.parametrize("argv", [["log", "--limit", "0"], ["--help"], ["race", "--help"],
                                   ["log", "--json"]], ids=" ".join)  # fmt: skip
def test_closed_pipe_is_not_an_error(workspace: Workspace, argv: list[str]) -> None:
    """`waggle log | head -0` is silent and exits with the command's status."""
    workspace.json("init")
    for n in range(3):
        workspace.json("task", "add", f"task {n}")
    process = subprocess.Popen(
        [sys.executable, "-m", "waggle", *argv], cwd=workspace.repo_root, env=workspace.env,
        stdout=subprocess.PIPE, stderr=subprocess.PIPE,
    )  # fmt: skip
    assert process.stdout is not None
    process.stdout.close()
    _, err = process.communicate()
    assert err == b""
    assert process.returncode == 0


def test_vote_is_cast_despite_closed_pipe(workspace: Workspace) -> None:
    workspace.json("init")
    workspace.json("task", "add", "x")
    candidate = workspace.json("publish", "--text", "x", "--as", "ann")["candidate"]["id"]
    workspace.json("choose")
    process = subprocess.Popen(
        [sys.executable, "-m", "waggle", "vote", candidate, "--up"],
        cwd=workspace.repo_root,
        env=workspace.env,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    assert process.stdout is not None
    process.stdout.close()
    _, err = process.communicate()
    assert (process.returncode, err) == (0, b"")
    assert len(workspace.entries("vote.cast")) == 1


def run_shell(workspace: Workspace, line: str) -> subprocess.CompletedProcess[str]:
    """Run a shell command in which `$waggle` is the waggle command."""
    env = {**workspace.env, "waggle": f"{sys.executable} -m waggle"}
    return subprocess.run(
        ["sh", "-c", line],
        cwd=workspace.repo_root,
        env=env,
        capture_output=True,
        text=True,
        check=False,
    )


def test_closed_standard_streams_are_not_an_error(workspace: Workspace) -> None:
    """Some service managers start programs this way."""
    workspace.json("init")
    process = run_shell(workspace, "$waggle task add recorded <&- >&-")
    assert (process.returncode, process.stdout, process.stderr) == (0, "", "")
    assert "recorded" in workspace.waggle("tasks").out


def test_deleted_working_directory_is_reported(workspace: Workspace) -> None:
    for argv in ("tasks", "vote abcd --up", "beat", "mcp --help"):
        process = run_shell(workspace, f"mkdir gone && cd gone && rmdir ../gone && $waggle {argv}")
        assert "Traceback" not in process.stderr
        assert process.returncode == (0 if "--help" in argv else 7), process


def test_output_to_full_disk_is_a_failure(workspace: Workspace) -> None:
    workspace.json("init")
    process = run_shell(workspace, "$waggle task add kept > /dev/full")
    assert process.returncode == 8
    assert (
        "cannot write the output: No space left on device. The command may have" in process.stderr
    )
    assert "kept" in workspace.waggle("tasks").out


def test_paths_and_text_are_utf8_in_any_locale(tmp_path: Path) -> None:
    workspace = Workspace(tmp_path, "märz")
    locale = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    assert workspace.waggle("init", env=locale).status == 0
    workspace.write({"calc.py": "größer\n"})
    workspace.json("task", "add", "Prüfung", env=locale)
    assert workspace.waggle("publish", env=locale).status == 0
    assert "größer" in workspace.waggle("diff", env=locale).out
    assert "Prüfung" in workspace.waggle("tasks", env=locale).out


def test_internal_error_uses_standard_error_format(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    def raise_error(_name: str) -> None:
        raise ZeroDivisionError("nobody thought of that")

    monkeypatch.setattr(click_app, "load_command", raise_error)
    assert main(["tasks", "--json"]) == 1
    captured = capfd.readouterr()
    (line,) = captured.out.splitlines()
    assert '"code":"internal"' in line
    assert '"happened":"maybe"' in line
    assert "ZeroDivisionError: nobody thought of that" in captured.err
