"""The next step of each error that a first week can meet works when it is followed literally."""

from __future__ import annotations

import json
import re
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from tests.support.mcp.local_server import LocalServer
from tests.support.race.workspace import InProcessWorkspace, Workspace

import waggle
from waggle.interfaces.web.forms import explain_options

TASK = "waggle task add names"
CANDIDATE = f"{TASK}; waggle publish --text Bea --as ann"
HUB = "git init -q --bare ../hub.git"
PLACEHOLDERS = {"URL": "../hub.git", "CANDIDATE": "ann", "DIR": "notes", "NAME": "claude"}
"""What the user puts in place of the capitalized words that stand for a particular value."""


class Mistake(NamedTuple):
    """A command that fails, and the commands before it, separated by semicolons."""

    before: str
    command: str
    is_repeated: bool = False
    """Whether the advice repairs something, after which the command itself must succeed."""


MISTAKES = (
    Mistake("mv .git ../moved", "waggle init", is_repeated=True),
    Mistake("mv .git/waggle ../moved", "waggle task list", is_repeated=True),
    Mistake("", "waggle statsu"),
    Mistake("", "waggle task add"),
    Mistake("", "waggle task list --limit many"),
    Mistake("", "waggle help taks"),
    Mistake("ln -s /usr/bin/true deploy.sh", "waggle once deploy"),
    Mistake("", "waggle choose"),
    Mistake("", "waggle import"),
    Mistake("", "waggle init --remove"),
    Mistake(HUB, "waggle sync", is_repeated=True),
    Mistake(
        f"{HUB}; git remote add a ../hub.git; git remote add b ../hub.git",
        "waggle sync",
        is_repeated=True,
    ),
    Mistake(TASK, "waggle task show ffffffff"),
    Mistake(TASK, "waggle show ff"),
    Mistake(TASK, "waggle apply"),
    Mistake(CANDIDATE, "waggle vote ann"),
    Mistake(CANDIDATE, "waggle vote nobody --up"),
    Mistake(
        f"{CANDIDATE}; mv {{key}} ../old; mv {{key}}.pub ../old.pub",
        "waggle approve ann",
        is_repeated=True,
    ),
    Mistake("", "waggle release ffffffffffff"),
    Mistake("", "waggle members trust ffffffff --reason mine"),
    Mistake("", "waggle files log MEMORY.md"),
    Mistake("", "waggle share MEMORY.md --stop"),
    Mistake("", "waggle effects resolve deploy --done --reason checked"),
)


@pytest.fixture
def project(
    tmpfs_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Iterator[Workspace]:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmpfs_path))
    with closing(InProcessWorkspace(tmpfs_path, monkeypatch, capfd)) as created:
        waggle.open(created.repo_root, init=True).close()
        yield created


def run_successfully(project: Workspace, command: str) -> None:
    program, *arguments = (PLACEHOLDERS.get(word, word) for word in shlex.split(command))
    if program == "waggle":
        outcome = project.waggle(*arguments)
        assert outcome.status == 0, (command, outcome)
    else:
        subprocess.run([program, *arguments], cwd=project.repo_root, check=True)


def prepare(project: Workspace, commands: str) -> None:
    key = project.directory / "waggle/operator.key"
    for command in filter(None, commands.format(key=key).split(";")):
        run_successfully(project, command)


def find_advised_command(advice: str) -> str:
    commands: list[str] = re.findall(r"`([^`]+)`", advice)
    assert commands, advice
    return commands[0]


@pytest.mark.parametrize("mistake", MISTAKES, ids=lambda mistake: mistake.command)
def test_advice_works_on_the_command_line(project: Workspace, mistake: Mistake) -> None:
    prepare(project, mistake.before)
    _, error = project.expect_error(*shlex.split(mistake.command)[1:])
    advised = find_advised_command(error["next"])
    assert advised != mistake.command
    run_successfully(project, advised)
    if mistake.is_repeated:
        run_successfully(project, mistake.command)


@pytest.mark.parametrize(
    "mistake",
    [
        Mistake("", "space.choose()"),
        Mistake(TASK, "space.task.show('ffffffff')"),
        Mistake(CANDIDATE, "space.vote('ann')"),
        Mistake("", "space.files.log('MEMORY.md')"),
        Mistake(HUB, "space.sync()", is_repeated=True),
        Mistake(
            f"{CANDIDATE}; mv {{key}} ../old; mv {{key}}.pub ../old.pub",
            "space.approve('ann')",
            is_repeated=True,
        ),
    ],
    ids=lambda mistake: mistake.command,
)
def test_advice_works_in_python(
    project: Workspace, mistake: Mistake, monkeypatch: pytest.MonkeyPatch
) -> None:
    def evaluate(call: str) -> None:
        filled = re.sub(r"[A-Z]{3,}", lambda word: PLACEHOLDERS.get(word[0], word[0]), call)
        with waggle.open() as space:
            result = eval(filled, {"space": space, "waggle": waggle})  # noqa: S307 - waggle's advice
        if isinstance(result, waggle.Space):
            result.close()

    prepare(project, mistake.before)
    monkeypatch.chdir(project.repo_root)
    with pytest.raises(waggle.WaggleError) as caught:
        evaluate(mistake.command)
    evaluate(find_advised_command(caught.value.next_step))
    if mistake.is_repeated:
        evaluate(mistake.command)


@pytest.mark.parametrize(
    ("before", "tool", "arguments"),
    [
        ("", "choose", {}),
        (TASK, "task_show", {"task": "ffffffff"}),
        (CANDIDATE, "vote", {"candidate": "nobody", "score": 100}),
    ],
)
def test_advice_works_over_mcp(
    project: Workspace, before: str, tool: str, arguments: dict[str, Any]
) -> None:
    prepare(project, before)
    with closing(LocalServer(project)) as server:
        advised = find_advised_command(server.expect_error(tool, **arguments)["next"])
        name, _, fields = advised.partition(" ")
        server.call(name, **json.loads(fields or "{}"))


def test_mcp_error_names_arguments_instead_of_options(project: Workspace) -> None:
    with closing(LocalServer(project)) as server:
        server.call("task_add", title="names")
        message = server.expect_error("publish", commit="HEAD", text="Bea")["message"]
    assert re.findall(r"`(\w+)`", message) == ["commit", "text"]


def test_web_advice_says_where_to_pass_an_option() -> None:
    assert "`waggle land` in a terminal" in explain_options("Pass --setup CMD.", "land")
    complete = "Run `waggle land --no-verify`."
    assert explain_options(complete, "land") == complete


@pytest.mark.parametrize(
    ("command", "status"),
    [
        ("once key true -h db", 2),
        ("once key true --help", 2),
        ("lock name true -h", 2),
        ("fact add ls option -h", 2),
        ("once -h", 0),
        ("once key --help", 0),
        ("once key -- true -h", 0),
        ("task add title --help", 0),
    ],
)
def test_help_is_not_mistaken_for_success(project: Workspace, command: str, status: int) -> None:
    assert project.waggle(*command.split()).status == status


def test_doctor_leads_to_a_prefix_that_the_host_accepts(project: Workspace) -> None:
    prepare(project, f"{HUB}; git remote add origin ../hub.git; {TASK}")
    project.choose_origin()
    hook = project.directory / "hub.git/hooks/update"
    hook.write_text('#!/bin/sh\ncase "$1" in refs/heads/TEAM/*) ;; *) exit 1;; esac\n')
    hook.chmod(0o755)
    advice = project.waggle("doctor", "--remote", "origin").out
    assert "doctor --remote" not in advice
    (prefix,) = re.findall(r'"refs/\S+"', advice)
    config = project.repo_root / ".git/waggle/config.toml"
    config.write_text(re.sub(r"(?m)^prefix = .*", f"prefix = {prefix}", config.read_text()))
    prepare(project, "waggle sync; waggle doctor --remote origin")


def test_a_linked_worktree_neither_shares_nor_deletes_files(project: Workspace) -> None:
    assert project.json("share", "notes.md")["empty"] == ["notes.md"]
    project.write({"notes.md": "Use tabs.\n"})
    assert project.json("share", "notes.md")["empty"] == []
    linked = project.directory / "linked"
    project.git("worktree", "add", "-q", str(linked))
    _, error = project.expect_error("share", "--claude", cwd=linked)
    assert "main working tree" in error["message"]
    project.json("status", cwd=linked)
    assert not (linked / "notes.md").exists()
    assert len(project.json("files", "log", "notes.md")["saves"]) == 1
