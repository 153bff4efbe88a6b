"""The log goes only to a remote that a person has chosen."""

from __future__ import annotations

import asyncio
import json
import re
import shlex
from contextlib import closing
from pathlib import Path

import pytest
from tests.support.mcp.local_server import LocalServer
from tests.support.race.workspace import Workspace

import waggle
from waggle.base.errors import WaggleError
from waggle.core.log.journal.config import Config, get_remote_variable, load_config
from waggle.core.sync.node import create_daemon
from waggle.interfaces import system
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.race.demo_clones import call_command
from waggle.isolation.sandbox.variables import filter_variables

DEVICE = "0123456789abcdef" * 2
COMMANDS = {
    "sync": ((), {}),
    "members trust": ((DEVICE, "--operator"), {"replica": DEVICE, "operator": True}),
    "members invite": (("--pool", "ci"), {"pool": "ci"}),
}
"""The commands that need a remote, with their arguments for a shell and for a direct call."""


@pytest.fixture(autouse=True)
def hub(workspace: Workspace) -> Path:
    """Return the project's `origin`, which nobody has chosen for its log of one task."""
    path = create_hub(workspace, "hub")
    workspace.git("remote", "add", "origin", str(path))
    workspace.json("init")
    workspace.json("task", "add", "private")
    return path


def create_hub(workspace: Workspace, name: str) -> Path:
    workspace.git("clone", "-q", "--bare", ".", f"../{name}.git")
    return workspace.directory / f"{name}.git"


def has_log(workspace: Workspace, hub: Path) -> bool:
    return "waggle" in workspace.git("for-each-ref", cwd=hub)


def read_settings(workspace: Workspace) -> Config:
    return load_config(str(workspace.repo_root / ".git/waggle"))


def follow_advice(workspace: Workspace, next_step: str) -> None:
    command = re.findall(r"`waggle (.*?)`", next_step)[0]
    workspace.json(*shlex.split(command))


def open_context(workspace: Workspace) -> closing[Context]:
    runtime = system.create_runtime()
    return closing(Context(cwd=str(workspace.repo_root), environ=workspace.env, runtime=runtime))


def call_in_terminal(workspace: Workspace, name: str, *, answer: bool) -> list[str]:
    """Run a command for a person who gives `answer`, and return the questions."""
    questions: list[str] = []
    with open_context(workspace) as context:
        context.interactive = True
        context.confirm = lambda question: questions.append(question) or answer
        call_command(context, name, **COMMANDS[name][1])
    return questions


@pytest.mark.parametrize("name", COMMANDS)
def test_a_script_is_refused_and_told_the_command(workspace, hub, name):
    command = (*name.split(), *COMMANDS[name][0])
    status, error = workspace.expect_error(*command)
    assert (status, has_log(workspace, hub)) == (7, False)
    assert str(hub) in error["next"]
    assert len(workspace.json("log")["entries"]) == 1
    follow_advice(workspace, error["next"])
    workspace.json(*command)


@pytest.mark.parametrize("name", COMMANDS)
def test_a_person_is_shown_the_url_and_asked_once(workspace, hub, name):
    (question,) = call_in_terminal(workspace, name, answer=True)
    assert str(hub) in question
    assert call_in_terminal(workspace, "sync", answer=False) == []
    assert has_log(workspace, hub)


def test_a_no_chooses_nothing_and_stops_all_but_trusting(workspace, hub):
    for name in ("sync", "members invite"):
        with pytest.raises(waggle.EnvironmentError):
            call_in_terminal(workspace, name, answer=False)
    call_in_terminal(workspace, "members trust", answer=False)
    assert len(workspace.json("members")["members"]) == 2
    assert (read_settings(workspace).remotes, has_log(workspace, hub)) == ((), False)


def test_commands_that_sync_by_themselves_leave_origin_alone(workspace, hub):
    call_in_terminal(workspace, "members trust", answer=False)
    path = workspace.repo_root / ".git/waggle/config.toml"
    path.write_text(path.read_text().replace("# sync_after_write", "sync_after_write"))
    task = workspace.json("task", "add", "Which?", "--answer", "--attempts", "2")["task"]["id"]
    workspace.json("remark", task, "Be brief.")
    assert workspace.expect_error("members", "archive")[1]["code"] == "environment"
    with closing(LocalServer(workspace)) as server:
        assert server.expect_error("sync")["code"] == "environment"

    async def run_program():
        async with waggle.open(workspace.repo_root) as space:
            space.task.add("from a program")

    with pytest.warns(UserWarning, match="waggle init --remote"):  # it trusts another device
        asyncio.run(run_program())
    assert not has_log(workspace, hub)
    assert workspace.json("status")["has_remote"] is False


def test_only_the_first_named_remote_is_stored(workspace):
    assert workspace.expect_error("sync", "../mistyped.git")[1]["code"] == "unreachable"
    assert read_settings(workspace).remotes == ()
    workspace.json("sync", "origin")
    stick = create_hub(workspace, "stick")
    workspace.json("sync", str(stick))
    assert has_log(workspace, stick)
    assert read_settings(workspace).remotes == ("origin",)


def test_an_agent_a_button_or_a_tool_cannot_choose(workspace, hub):
    _, error = workspace.expect_error("sync", "origin", env={"WAGGLE_AGENT": "claude"})
    assert error["code"] == "not_allowed"
    with open_context(workspace) as context:
        context.may_choose_remote = False
        with pytest.raises(waggle.NotAllowedError):
            call_command(context, "sync", remotes=("origin",))
    assert (read_settings(workspace).remotes, has_log(workspace, hub)) == ((), False)


@pytest.mark.parametrize("option", [(), ("--push",), ("--add",)])
@pytest.mark.parametrize("is_written_by_hand", [False, True])
def test_a_repointed_remote_must_be_chosen_again(workspace, option, is_written_by_hand):
    if is_written_by_hand:
        workspace.choose_only("origin")
    else:
        workspace.choose_origin()
    workspace.json("sync")
    public = create_hub(workspace, "public")
    workspace.git("remote", "set-url", *option, "origin", str(public))
    _, error = workspace.expect_error("sync")
    assert (error["code"], has_log(workspace, public)) == ("not_allowed", False)
    assert not workspace.json("doctor", "--quick", status=8)["healthy"]
    follow_advice(workspace, error["next"])
    workspace.json("sync")
    assert has_log(workspace, public)


def test_choosing_another_remote_drops_a_repointed_one(workspace, hub):
    workspace.choose_origin()
    public = create_hub(workspace, "public")
    workspace.git("remote", "set-url", "origin", str(public))
    workspace.json("sync", str(hub))
    workspace.json("sync")
    assert (read_settings(workspace).remotes, has_log(workspace, public)) == ((str(hub),), False)


def test_nothing_lands_while_the_logs_remote_is_repointed(workspace):
    workspace.choose_origin()
    workspace.json("members", "trust", DEVICE, "--operator")
    workspace.git("remote", "set-url", "origin", str(public := create_hub(workspace, "public")))
    before = workspace.git("for-each-ref", cwd=public)
    workspace.waggle("work", "--agent", "touch new.txt", "--test", "true")
    assert workspace.waggle("land").status != 0
    assert workspace.git("for-each-ref", cwd=public) == before


def test_a_running_daemon_stops_syncing_with_a_repointed_remote(workspace):
    workspace.choose_origin()
    public = create_hub(workspace, "public")

    async def serve(context):
        reported = asyncio.Queue()
        daemon = create_daemon(
            context.open_space, ["main"], context.cwd, context.environ, report=reported.put_nowait
        )
        workspace.git("remote", "set-url", "origin", str(public))
        async with daemon.serve():
            while (event := await reported.get()).kind not in {"trouble", "synced"}:
                pass
        return event.kind

    with open_context(workspace) as context:
        assert asyncio.run(serve(context)) == "trouble"
    assert not has_log(workspace, public)


def test_a_daemon_without_a_remote_does_not_meet_one_that_would_forward_its_log(workspace):
    def find_meeting_place():
        with open_context(workspace) as context:
            daemon = create_daemon(context.open_space, ["main"], context.cwd, context.environ)
        return daemon.config.live.meeting

    alone = find_meeting_place()
    workspace.choose_origin()
    assert find_meeting_place() != alone


def test_credentials_are_neither_shown_nor_part_of_the_choice(workspace):
    workspace.git("remote", "set-url", "origin", "https://me:hunter2@git.invalid/a.git")
    refused, chosen = workspace.waggle("sync"), workspace.waggle("init", "--remote", "origin")
    assert "hunter2" not in repr((refused, chosen, read_settings(workspace)))
    workspace.git("remote", "set-url", "origin", "git@git.invalid:a")
    with workspace.space() as space:
        assert [remote.name for remote in space.resolve_remotes([], ".")] == ["origin"]
        workspace.git("remote", "set-url", "origin", "https://me:hunter2@git.invalid/b.git")
        with pytest.raises(WaggleError) as raised:
            space.resolve_remotes([], ".")
    assert "hunter2" not in repr(raised.value.to_dict())


@pytest.mark.parametrize("is_named", [True, False])
def test_the_variable_chooses_for_one_command(workspace, hub, is_named):
    before = read_settings(workspace)
    env = {"WAGGLE_REMOTE": "origin" if is_named else hub.as_uri()}
    for name, (arguments, _) in COMMANDS.items():
        workspace.json(*name.split(), *arguments, env=env)
    workspace.json("sync", "origin", env=env)
    assert has_log(workspace, hub)
    assert workspace.expect_error("sync")[1]["code"] == "environment"
    assert read_settings(workspace) == before


def test_the_variable_applies_neither_to_agents_nor_to_tables():
    environ = {"WAGGLE_REMOTE": "origin"}
    assert get_remote_variable(environ, "main") == "origin"
    assert not get_remote_variable({**environ, "WAGGLE_RUN": "run-1"}, "main")
    assert not get_remote_variable(environ, "table-" + "0" * 12)
    assert not filter_variables(environ, lambda _name: False, network=True)


def test_an_invitation_chooses_only_the_remote_that_has_it(workspace, hub):
    workspace.choose_origin()
    env = {"WAGGLE_INVITE": workspace.json("members", "invite", "--pool", "ci")["secret"]}
    workspace.json("task", "remove", workspace.json("task", "list")["tasks"][0]["id"])
    workspace.json("sync")
    unrelated = create_hub(workspace, "unrelated")
    for source, remotes in ((hub, ["origin"]), (unrelated, [])):
        clone = workspace.directory / source.stem
        workspace.git("clone", "-q", str(source), str(clone))
        if source == unrelated:
            workspace.json("init", cwd=clone)
            workspace.json("fact", "add", "a", "private", "fact", cwd=clone)
        workspace.waggle("work", "--agent", "true", "--test", "true", cwd=clone, env=env)
        assert workspace.json("init", cwd=clone)["remotes"] == remotes
    assert not has_log(workspace, unrelated)


# --- stores of version 0.38.1 and earlier --------------------------------------------------------


def make_store_old(workspace: Workspace, settings: str = "") -> None:
    """Leave the store as an earlier version would have, with only `settings` beside its keys."""
    with workspace.space() as space:
        space.journal.db.execute("DELETE FROM meta WHERE name = 'remotes are explicit'")
        operators = f"operators = {list(space.config.operators)}\n"
    (workspace.repo_root / ".git/waggle/config.toml").write_text(operators + settings)


USES = {
    "a trusted device": ["sync", f"members trust {DEVICE} --reason mine"],
    "a device in another space": ["sync --space x", f"members trust {DEVICE} --operator --space x"],
    "an invitation": ["members invite --pool ci"],
    "a ledger": ["ledger init origin"],
}


@pytest.mark.parametrize("use", [*USES, "a forge", "settings"])
def test_an_old_store_keeps_a_remote_that_it_needs(workspace, hub, use):
    workspace.choose_origin()
    for command in USES.get(use, ["sync"]):
        workspace.json(*command.split())
    if use == "a forge":
        workspace.write({".waggle.toml": '[forge]\nkind = "gitea"\n'})
    make_store_old(workspace, 'remotes = ["origin"]' if use == "settings" else "")
    workspace.json("sync")
    settings = read_settings(workspace)
    assert (settings.remotes, settings.remote_urls) == (("origin",), {"origin": (str(hub),)})
    workspace.choose_only()
    assert workspace.expect_error("sync")[1]["code"] == "environment", "the upgrade happens once"


def test_an_old_store_does_not_gain_a_remote_that_it_never_used(workspace):
    workspace.json("sync", str(create_hub(workspace, "stick")))
    workspace.json("members", "trust", DEVICE, "--reason", "mine")
    make_store_old(workspace)
    assert workspace.expect_error("sync")[1]["code"] == "environment"


def test_any_other_old_store_stops_and_doctor_says_how_to_delete_its_log(workspace, hub):
    workspace.json("sync", "origin")
    workspace.json("join")
    workspace.json("beat")
    workspace.json("sync")
    kept = ["refs/heads/main", "refs/waggle-ledger/main", f"refs/waggle/main/{DEVICE}"]
    for ref in kept[1:]:
        workspace.git("update-ref", ref, "main", cwd=hub)
    make_store_old(workspace)

    def list_hints():
        diagnoses = workspace.json("doctor", "--quick")["diagnoses"]
        return [item["next_step"] for item in diagnoses if item["code"] == "remote"]

    assert "waggle doctor" in workspace.waggle("status").err
    assert not workspace.waggle("status").err
    assert workspace.expect_error("sync")[1]["code"] == "environment"
    (hint,) = list_hints()
    workspace.git(*shlex.split(re.findall(r"`git (.*?)`", hint)[0]))
    assert workspace.git("for-each-ref", "--format=%(refname)", cwd=hub).split() == kept
    assert list_hints() == []


@pytest.mark.parametrize("is_old", [True, False])
def test_local_only_always_means_no_remote_and_no_network(workspace, is_old):
    workspace.choose_origin()
    workspace.json("members", "invite", "--pool", "ci")
    text = (
        'local_only = true\nremotes = ["origin"]\nprefix = "refs/mine"\n[live]\ndiscover = true\n'
    )
    if is_old:
        make_store_old(workspace, text)
    else:
        (workspace.repo_root / ".git/waggle/config.toml").write_text(text)
    for _ in range(2):
        assert workspace.expect_error("sync")[1]["code"] == "environment"
    settings = read_settings(workspace)
    assert (settings.remotes, settings.live, settings.unknown) == ((), {}, ())
    assert settings.prefix == "refs/mine"


def test_local_only_that_was_off_changes_nothing(workspace):
    make_store_old(workspace, 'local_only = false\nremotes = ["origin"]\n')
    outcome = workspace.waggle("sync")
    assert (outcome.status, outcome.err, read_settings(workspace).unknown) == (0, "", ())


def test_a_new_store_whose_settings_were_replaced_is_not_taken_for_an_old_one(workspace):
    workspace.json("members", "invite", "--pool", "ci", env={"WAGGLE_REMOTE": "origin"})
    operators = list(read_settings(workspace).operators)
    (workspace.repo_root / ".git/waggle/config.toml").write_text(f"operators = {operators}\n")
    assert workspace.expect_error("sync")[1]["code"] == "environment"


def create_trusting_server(workspace: Workspace, hub: Path) -> Path:
    """Return a clone that trusts the project's device, which has its log but trusts nobody."""
    server = workspace.directory / "server"
    workspace.git("clone", "-q", str(hub), str(server))
    workspace.choose_origin(workspace.repo_root, server)
    env = {"WAGGLE_OPERATOR_KEY": str(workspace.directory / "server.key")}
    workspace.json("init", cwd=server, env=env)
    laptop = workspace.json("init")["replica"]
    workspace.json("members", "trust", laptop, "--operator", cwd=server, env=env)
    workspace.json("sync", cwd=server)
    workspace.json("sync")
    return server


def test_an_old_store_that_another_device_trusts_keeps_sending_its_decisions(workspace, hub):
    server = create_trusting_server(workspace, hub)
    make_store_old(workspace, "sync_after_write = true\n")
    workspace.json("task", "add", "after the upgrade")
    workspace.json("sync", cwd=server)
    titles = [
        json.loads(item["line"]).get("title")
        for item in workspace.json("log", cwd=server)["entries"]
    ]
    assert "after the upgrade" in titles


def test_a_decision_that_cannot_reach_other_devices_says_so(workspace, hub):
    assert not workspace.waggle("task", "add", "alone").err
    create_trusting_server(workspace, hub)
    workspace.choose_only()
    assert "waggle init --remote" in workspace.waggle("pause").err


def test_doctor_finds_the_log_on_a_remote_that_was_replaced(workspace):
    def list_hints():
        diagnoses = workspace.json("doctor", "--quick")["diagnoses"]
        return [item for item in diagnoses if "git push origin --delete" in item["next_step"]]

    workspace.json("sync", "origin")
    assert not list_hints()
    workspace.choose_only(str(create_hub(workspace, "private")))
    assert list_hints()


def test_a_worker_in_a_fresh_clone_says_where_its_log_goes(workspace, hub):
    workspace.choose_origin()
    workspace.json("task", "remove", workspace.json("task", "list")["tasks"][0]["id"])
    invitation = {"WAGGLE_INVITE": workspace.json("members", "invite", "--pool", "ci")["secret"]}
    for name, env, text in (("a", {}, "init --remote origin"), ("b", invitation, str(hub))):
        workspace.git("clone", "-q", str(hub), str(clone := workspace.directory / name))
        ran = workspace.waggle("work", "--agent", "true", "--test", "true", cwd=clone, env=env)
        assert text in ran.out + ran.err


def test_a_renamed_remote_needs_a_person(workspace):
    workspace.choose_origin()
    workspace.git("remote", "rename", "origin", "nas")
    assert [item["kind"] for item in workspace.json("status")["attention"]] == ["sync"]
    text = " ".join(workspace.waggle("status", "--verbose").out.split())
    assert "`waggle sync`" not in text
    assert "`waggle init --remote nas`" in text, text
    workspace.json("init", "--remote", "nas")
    assert workspace.json("status")["attention"] == []


def test_a_repointed_remote_needs_a_person(workspace):
    workspace.choose_origin()
    workspace.git("remote", "set-url", "origin", str(create_hub(workspace, "public")))
    assert [item["kind"] for item in workspace.json("status")["attention"]] == ["sync"]
    text = workspace.waggle("status").out
    assert "`waggle sync`" not in text
    assert "`waggle init --remote origin`" in " ".join(text.split()), text
    workspace.choose_origin()
    assert workspace.json("status")["attention"] == []
