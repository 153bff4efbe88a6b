"""Every error has a stable code and exit status, says what happened, and gives a next step."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from tests.conftest import ANN
from tests.support.race.workspace import FIX, Workspace

from waggle.base.errors import ERROR_KINDS
from waggle.core.log.space import Draft
from waggle.shapes import TaskAdd

COMMANDS = (
    ["tasks"], ["task", "add", "x"], ["publish", "--text", "x"], ["vote", "abcd", "--up"],
    ["check", "abcd"], ["choose"], ["ruling", "abcd", "none"], ["show"], ["diff", "abcd"],
    ["apply"], ["checkpoint"], ["log"], ["verify"], ["rebuild"], ["digest"], ["seal"], ["held"],
)  # fmt: skip


@pytest.mark.parametrize("arguments", COMMANDS, ids=lambda arguments: arguments[0])
def test_every_command_suggests_init_without_a_store(
    workspace: Workspace, arguments: list[str]
) -> None:
    if arguments[0] == "ruling":
        create_other_store(workspace)
    status, error = workspace.expect_error(*arguments)
    assert (status, error["code"]) == (7, "not_initialised")
    assert "waggle init" in error["next"]
    assert not (workspace.repo_root / ".git" / "waggle").exists(), "a read does not create a store"


def create_other_store(workspace: Workspace) -> None:
    """Create a store in another repository, so that an operator key exists."""
    other_repo = workspace.directory / "elsewhere"
    other_repo.mkdir()
    workspace.git("init", "-q", cwd=other_repo)
    workspace.json("init", cwd=other_repo)


def test_outside_a_repository(workspace: Workspace) -> None:
    nowhere = workspace.directory / "nowhere"
    nowhere.mkdir()
    for arguments in (["init"], ["tasks"], ["vote", "abcd", "--up"], ["doctor"]):
        status, error = workspace.expect_error(*arguments, cwd=nowhere)
        assert (status, error["code"]) == (7, "no_repository")
        assert "git init" in error["next"]


def test_text_errors_go_to_stderr_and_json_errors_to_stdout(
    subprocess_workspace: Workspace,
) -> None:
    subprocess_workspace.json("init")
    text = subprocess_workspace.waggle("choose", "abcd1234")
    assert text.status == 3
    assert text.out == ""
    first, second = text.err.splitlines()
    assert first.startswith("waggle: no task has an id that starts with abcd1234")
    assert second.startswith("Run `waggle task list`")
    program = subprocess_workspace.waggle("choose", "abcd1234", "--json")
    assert program.status == 3
    assert program.err == ""
    error = program.object["error"]
    assert set(error) == {"code", "message", "happened", "fault", "next"}
    assert (error["happened"], error["fault"]) == ("no", "caller")


@pytest.mark.parametrize(
    ("arguments", "hint"),
    [
        ("take 3fa2", "`waggle task take`"),
        ("add x", "`waggle task add` or `waggle fact add`"),
        ("vtoe 3fa2 --up", "`waggle vote`"),
        ("fact set a b c", "`waggle fact` takes one of these subcommands: add, get,"),
        ("facts", "`waggle fact` takes one of these subcommands: add, get,"),
        ("vote 3fa2 up", "Example: `waggle vote "),
        ("publish --bogus", "`waggle publish --help`"),
        ("sing", "See `waggle --help`."),
        ("--as ann prime", "Options must come after the command."),
        ("race go --agnt true", "Did you mean `--agent`? Example: `waggle race "),
    ],
)
def test_usage_errors_suggest_the_intended_command(
    workspace: Workspace, arguments: str, hint: str
) -> None:
    status, error = workspace.expect_error(*arguments.split())
    assert (status, error["code"]) == (2, "usage")
    assert "?" not in error["message"], "it is printed as a sentence"
    assert hint in error["next"]


def test_every_refusal_has_its_code_and_status(workspace: Workspace) -> None:
    workspace.json("init")
    task = workspace.json("task", "add", "x")["task"]["id"]
    candidate = workspace.json("publish", "--text", "x", "--as", "ann")["candidate"]["id"]
    workspace.json("task", "add", "y")
    other = workspace.json("publish", "--text", "y", "--as", "ann")["candidate"]["id"]
    absent = "0123456789" if not candidate.startswith("0123") else "f123456789"
    cases = {
        ("vote", candidate): "usage",
        ("vote", candidate, "--up", "--down"): "usage",
        ("vote", candidate, "--score", "101"): "usage",
        ("vote", candidate, "--score", "many"): "usage",
        ("vote", candidate, "--up", "--score", "abc"): "usage",
        ("vote", candidate, "--up", "--bogus"): "usage",
        ("vote",): "usage",
        ("nonsense",): "usage",
        ("task", "nonsense"): "usage",
        ("vote", candidate[:3], "--up"): "invalid",
        ("vote", "no-hex!", "--up"): "invalid",
        ("diff", "nobody"): "invalid",
        ("vote", absent, "--up"): "not_found",
        ("vote", candidate, "--up", "--as", "x" * 129): "invalid",
        ("vote", candidate, "--up", "--as", " x"): "invalid",
        ("vote", candidate, "--up", "--key", "k" * 257): "invalid",
        ("vote", candidate, "--up", "--space", "No Space"): "invalid",
        ("choose", task, "--rule", "best"): "invalid",
        ("choose", task, "--rule", "threshold"): "invalid",
        ("show", absent): "not_found",
        ("ruling", task, other): "invalid",
        ("publish", "--file", "nowhere"): "not_found",
        ("publish", "--commit", "nowhere"): "not_found",
        ("publish", "--confidence", "101", "--text", "x"): "usage",
        ("publish", "--text", "x", "--path", "."): "usage",
        ("publish",): "invalid",
        ("task", "add", ""): "invalid",
        ("task", "add", "x", "--rule", "bogus"): "invalid",
        ("task", "add", "x", "--base", "nowhere"): "not_found",
        ("task", "add", "x", "--label", "y" * 65): "invalid",
        ("check", candidate): "usage",
        ("check", candidate, "--test", "true"): "invalid",
        ("diff", absent): "not_found",
        ("apply", "--candidate", candidate): "invalid",
        ("release", "abcdef"): "not_found",
        ("log", "--limit", "-1"): "usage",
        ("tasks", "--limit", "-1"): "usage",
        ("choose", "--top", "0"): "usage",
    }
    count = len(workspace.json("log", "--limit", "0")["entries"])
    for arguments, code in cases.items():
        status, error = workspace.expect_error(*arguments)
        assert error["code"] == code, (arguments, error)
        assert status == ERROR_KINDS[code].status
        assert error["message"]
        assert error["next"]
    assert len(workspace.json("log", "--limit", "0")["entries"]) == count, (
        "a refused command wrote something"
    )
    assert "`waggle held`" in workspace.expect_error("release", "abcdef")[1]["next"]


def test_ambiguous_id_lists_the_matches(workspace: Workspace) -> None:
    """Add tasks until two ids share a prefix, which is quick with only 16^4 prefixes."""
    workspace.json("init")
    with workspace.space() as space:
        seen: dict[str, str] = {}
        while True:
            added = space.append(Draft(body=TaskAdd(title="x")), ANN).id
            if twin := seen.get(added[:4]):
                break
            seen[added[:4]] = added
    status, error = workspace.expect_error("choose", added[:4])
    assert (status, error["code"]) == (3, "ambiguous")
    for task_id in (added, twin):
        assert task_id[:8] in error["message"]
        assert workspace.json("choose", task_id[:12])["task"] == task_id


def test_agent_cannot_decide_or_release_quarantined_entries(workspace: Workspace) -> None:
    workspace.json("init")
    task = workspace.json("task", "add", "x")["task"]["id"]
    candidate = workspace.json("publish", "--text", "x")["candidate"]["id"]
    for arguments in (["ruling", task, candidate], ["release", "abcdef"]):
        status, error = workspace.expect_error(*arguments, env={"WAGGLE_RUN": "run-1"})
        assert (status, error["code"]) == (6, "not_allowed")
        assert "vote" in error["next"]


def test_non_utf8_argument_is_a_caller_error(subprocess_workspace: Workspace) -> None:
    subprocess_workspace.json("init")
    task = subprocess_workspace.json("task", "add", "go")["task"]["id"]
    for arguments in (("task", "add", "\udcff"), ("ruling", task, "none", "--reason", "\udcff")):
        status, error = subprocess_workspace.expect_error(*arguments)
        assert (status, error["code"], error["happened"]) == (2, "invalid", "no")


def test_decision_requires_the_operator_key_of_this_store(workspace: Workspace) -> None:
    workspace.json("init")
    task = workspace.json("task", "add", "x")["task"]["id"]
    foreign_key = workspace.directory / "stranger.key"
    env = {"WAGGLE_OPERATOR_KEY": str(foreign_key)}
    assert workspace.expect_error("ruling", task, "none", env=env)[1]["code"] == "not_found"
    foreign_key.write_text("not a key\n")
    assert workspace.expect_error("ruling", task, "none", env=env)[1]["code"] == "damaged"
    foreign_key.write_text("ab" * 32 + "\n")
    status, error = workspace.expect_error("ruling", task, "none", env=env)
    assert (status, error["code"]) == (6, "not_allowed")
    workspace.json("init", env=env)
    assert workspace.json("ruling", task, "none", env=env)["candidate"] is None


def test_unwritable_store_is_reported(workspace: Workspace) -> None:
    if os.geteuid() == 0:
        place = workspace.repo_root / ".git" / "waggle"
        place.write_text("a file in the way\n")
    else:
        (workspace.repo_root / ".git").chmod(0o500)
    try:
        status, error = workspace.expect_error("init")
        assert (status, error["code"], error["happened"]) == (7, "environment", "no")
    finally:
        (workspace.repo_root / ".git").chmod(0o700)


def test_a_damaged_journal_is_reported_and_left_alone(workspace: Workspace) -> None:
    workspace.json("init")
    journal = Path(workspace.repo_root / ".git/waggle/journal.db")
    for beside in journal.parent.glob("journal.db-*"):
        beside.unlink()
    garbage = b"no database" * 1000
    journal.write_bytes(garbage)
    for arguments in (["tasks"], ["vote", "abcd", "--up"], ["task", "add", "x"]):
        status, error = workspace.expect_error(*arguments)
        assert (status, error["code"]) == (8, "damaged")
        assert "waggle doctor" in error["next"]
    assert journal.read_bytes() == garbage


def test_oversized_content_is_refused_before_writing(workspace: Workspace) -> None:
    workspace.json("init")
    (workspace.repo_root / ".git/waggle/config.toml").write_text("content_bytes_max = 100\n")
    workspace.json("task", "add", "x")
    workspace.write({"calc.py": FIX + "#" * 200, "big.txt": "x" * 200})
    for arguments in (["publish"], ["publish", "--file", "big.txt"]):
        status, error = workspace.expect_error(*arguments)
        assert (status, error["code"]) == (4, "limit")
        assert "content_bytes_max" in error["next"]
    assert workspace.json("show")["candidates"] == []


def test_invalid_settings_error_names_the_file(workspace: Workspace) -> None:
    workspace.json("init")
    (workspace.repo_root / ".git/waggle/config.toml").write_text("content_bytes_max = 'many'\n")
    status, error = workspace.expect_error("tasks")
    assert (status, error["code"]) == (2, "invalid")
    assert "config.toml" in error["message"]


@pytest.mark.skipif(os.geteuid() != 0, reason="changing file ownership requires root")
def test_repository_of_another_user_requires_safe_directory(workspace: Workspace) -> None:
    """Its config can name programs, which anyone who can write it could run as the reader."""
    workspace.json("init")
    workspace.git("config", "filter.x.clean", f"touch {workspace.marks}/ran; cat")
    workspace.write({".gitattributes": "* filter=x\n", "calc.py": FIX})
    workspace.json("task", "add", "x")
    os.chown(workspace.repo_root / ".git", 12345, 12345)
    for arguments in (["publish"], ["prime"], ["sync"], ["doctor"]):
        status, error = workspace.expect_error(*arguments)
        assert (status, error["code"], error["happened"]) == (7, "environment", "no")
        assert error["next"].endswith(f"--add safe.directory {workspace.repo_root}`.")
    assert not (workspace.marks / "ran").exists()
    git_config = {"COUNT": "1", "KEY_0": "safe.directory", "VALUE_0": str(workspace.repo_root)}
    env = {**workspace.env, **{f"GIT_CONFIG_{name}": value for name, value in git_config.items()}}
    assert workspace.json("publish", env=env)["candidate"]
    assert workspace.json("seal", env=env)


def test_no_command_leaves_a_task_without_text(workspace: Workspace) -> None:
    workspace.json("init")
    plain = workspace.json("task", "add", "Add notes")["task"]["id"]
    untitled = workspace.json("task", "add", " ", "--prompt", "Add notes")["task"]["id"]
    workspace.write({"empty.txt": ""})
    for arguments in (
        ("task", "add", " \t"),
        ("task", "add", "Add notes", "--prompt", "\n"),
        ("task", "edit", plain, "--title", " "),
        ("task", "edit", plain, "--prompt", " "),
        ("task", "edit", untitled, "--prompt", ""),
        ("race", " ", "--agent", "true"),
        ("race", "@empty.txt", "--agent", "true"),
    ):
        assert workspace.expect_error(*arguments)[1]["code"] == "invalid", arguments
    assert (len(workspace.entries("task.add")), workspace.entries("task.edit")) == (2, [])
