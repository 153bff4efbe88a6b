"""Shell completion is correct, fast and safe, and never prints an error."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.race.workspace import Workspace

from waggle.interfaces.commands import operation
from waggle.interfaces.commands.device.completion import SHELLS
from waggle.interfaces.commands.operation import COMPLETION_VARIABLE

TITLE = "a,b\x1b[2J `rm`\n$(rm)"


def complete(
    workspace: Workspace, command_line: str, *, shell: str = "zsh", cwd: Path | None = None
) -> list[str]:
    """Return the completions for the last word of `command_line`."""
    environ = {
        COMPLETION_VARIABLE: f"{shell}_complete",
        "COMP_WORDS": command_line,
        "COMP_CWORD": str(len(command_line.split(" ")) - 1),
    }
    result = workspace.waggle(env=environ, cwd=cwd)
    assert result.status == 0, result
    assert result.err == ""
    return result.out.splitlines()[1::3]


@pytest.fixture
def task(workspace: Workspace) -> str:
    """Return the id of a task with a hostile title."""
    workspace.waggle("init")
    added: str = workspace.waggle("task", "add", TITLE, "--json").object["task"]["id"]
    return added


def test_commands_are_completed(workspace: Workspace) -> None:
    first = {name.partition(" ")[0] for name in operation.COMMAND_NAMES}
    assert set(complete(workspace, "waggle ")) == {*first, "help"}
    assert complete(workspace, "waggle ta") == ["task", "tasks"]
    assert "take" in complete(workspace, "waggle task ")
    assert complete(workspace, "waggle members tr") == ["trust"]
    assert complete(workspace, "waggle members distrust --re") == ["--reason"]


def test_fixed_choices_are_completed(workspace: Workspace) -> None:
    assert complete(workspace, "waggle task list --state ") == ["open", "done", "dropped"]
    assert complete(workspace, "waggle completion ") == [*SHELLS]


def test_open_task_ids_are_completed(workspace: Workspace, task: str) -> None:
    other = workspace.waggle("task", "add", "other", "--json").object["task"]["id"]
    gone = workspace.waggle("task", "add", "gone", "--json").object["task"]["id"]
    workspace.waggle("task", "done", gone)
    workspace.waggle("tasks")
    assert complete(workspace, "waggle show ") == [other[:8], task[:8]]
    assert complete(workspace, f"waggle show {task[:5]}") == [task[:8]]
    assert complete(workspace, f"waggle publish {task[:20].upper()}") == [task[:20]]
    assert complete(workspace, "waggle show zz") == []
    assert complete(workspace, "waggle show %") == []


def test_candidates_and_spaces_are_completed(workspace: Workspace, task: str) -> None:
    candidate = workspace.waggle("publish", task, "--text", "x", "--json").object["candidate"]["id"]
    assert complete(workspace, "waggle vote ") == [candidate[:8]]
    assert complete(workspace, f"waggle vote {candidate[:3]}") == [candidate[:8]]
    workspace.waggle("task", "add", "there", "--space", "else")
    workspace.waggle("tasks", "--space", "else")
    assert complete(workspace, "waggle tasks --space ") == ["else", "main"]
    assert complete(workspace, "waggle vote --space else ") == []
    assert len(complete(workspace, "waggle show --space else ")) == 1


@pytest.mark.parametrize("shell", SHELLS)
def test_task_title_cannot_inject_into_shell(workspace: Workspace, task: str, shell: str) -> None:
    workspace.waggle("tasks")
    environ = {
        COMPLETION_VARIABLE: f"{shell}_complete",
        "COMP_WORDS": "waggle show ",
        "COMP_CWORD": "2",
    }
    if shell == "fish":
        environ["COMP_CWORD"] = ""
    out = workspace.waggle(env=environ).out
    assert task[:8] in out
    assert "\x1b" not in out
    rows = out.rstrip("\n").split("\n")
    assert len(rows) == (3 if shell == "zsh" else 1)
    if shell == "bash":
        assert rows == [f"plain,{task[:8]}"]


def test_missing_or_corrupt_store_gives_no_completions(
    workspace: Workspace, tmp_path: Path
) -> None:
    nowhere = tmp_path / "nowhere"
    nowhere.mkdir()
    assert complete(workspace, "waggle show ", cwd=nowhere) == []
    assert complete(workspace, "waggle show ") == [], "there is no store yet"
    workspace.waggle("init")
    assert complete(workspace, "waggle show --space ../../x ") == []
    assert complete(workspace, "waggle tasks --space ") == []
    workspace.waggle("task", "add", "one")
    workspace.waggle("tasks")
    [view] = workspace.repo_root.glob(".git/waggle/view/main.*.sqlite")
    view.write_bytes(b"no database" * 100)
    assert complete(workspace, "waggle show ") == []


@pytest.mark.parametrize("instruction", ["", "zsh", "zsh_complete", "tcsh_source", "zsh_nonsense"])
def test_malformed_completion_request_prints_nothing(
    workspace: Workspace, instruction: str
) -> None:
    result = workspace.waggle(env={COMPLETION_VARIABLE: instruction})
    assert result.status == 1
    assert result.out + result.err == ""


@pytest.mark.parametrize("shell", SHELLS)
def test_completion_script_is_valid_for_its_shell(workspace: Workspace, shell: str) -> None:
    result = workspace.waggle("completion", shell)
    assert result.status == 0
    assert COMPLETION_VARIABLE in result.out
    program = shutil.which(shell)
    if program is None:
        pytest.skip(f"{shell} is not installed")
    subprocess.run([program, "-n"], input=result.out, text=True, check=True)


def test_bash_completes_through_generated_script(subprocess_workspace: Workspace) -> None:
    bash = shutil.which("bash")
    if bash is None:
        pytest.skip("bash is not installed")
    subprocess_workspace.waggle("init")
    added = subprocess_workspace.waggle("task", "add", "the parser", "--json").object["task"]["id"]
    subprocess_workspace.waggle("tasks")
    script = subprocess_workspace.waggle("completion", "bash").out
    lines = (
        script,
        "COMP_WORDS=(waggle show '')",
        "COMP_CWORD=2",
        "_waggle_completion waggle",
        'printf "%s\\n" "${COMPREPLY[@]}"',
    )
    path = f"{os.path.dirname(sys.executable)}{os.pathsep}{os.environ['PATH']}"
    result = subprocess.run(
        [bash, "--norc", "-c", "\n".join(lines)],
        cwd=subprocess_workspace.repo_root,
        env={**os.environ, **subprocess_workspace.env, "PATH": path},
        text=True,
        capture_output=True,
        check=True,
    )
    assert result.stdout.split() == [added[:8]]


def test_an_unknown_shell_is_refused(workspace: Workspace) -> None:
    result = workspace.waggle("completion", "tcsh", "--json")
    assert result.object["error"]["code"] == "invalid"


def test_completing_command_names_imports_no_command(subprocess_workspace: Workspace) -> None:
    code = (
        "import os, sys; from waggle.interfaces.cli.main import main; main([]);"
        "print([name for name in sys.modules if name.startswith('waggle.agents')"
        " or name in ('pygit2', 'rich', 'zenoh', 'mcp')], file=sys.stderr)"
    )
    environ = {COMPLETION_VARIABLE: "zsh_complete", "COMP_WORDS": "waggle ", "COMP_CWORD": "1"}
    result = subprocess.run(
        [sys.executable, "-c", code],
        cwd=subprocess_workspace.repo_root,
        env={**os.environ, **environ},
        text=True,
        capture_output=True,
        check=True,
    )
    assert "prime" in result.stdout
    assert "pygit2" not in result.stderr
    assert "rich" not in result.stderr
