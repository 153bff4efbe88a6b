"""Sharing the ledger does not share the log, and what relies on the log then waits for it."""

import re
import shlex
from contextlib import closing
from unittest.mock import Mock

import pytest
from tests.support.api.invoices import Clerk

import waggle
from waggle.core.log.journal.config import load_config
from waggle.interfaces import system
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.race.demo_clones import call_command

LEDGER_REF = "refs/waggle-ledger/main"


@pytest.fixture(autouse=True)
def hub(workspace):
    """Return the project's `origin`, which nobody has chosen for anything."""
    workspace.git("clone", "-q", "--bare", ".", "../hub.git")
    path = workspace.directory / "hub.git"
    workspace.git("remote", "add", "origin", str(path))
    workspace.json("init")
    return path


def list_pushed_refs(workspace, hub):
    refs = workspace.git("for-each-ref", "--format=%(refname)", cwd=hub).split()
    return [ref for ref in refs if "waggle" in ref]


def list_commands(text):
    return re.findall(r"`(.*?)`", text)


@pytest.mark.parametrize("way", ["share the log", "take the ledger"])
def test_effect_on_an_answer_waits_until_both_or_neither_are_shared(workspace, hub, way):
    with waggle.open(workspace.repo_root) as space:
        clerk = Clerk(space)
        step = clerk.decide("Pay it?", "yes")
        with pytest.raises(waggle.NotRunError) as raised:
            space.after(step).once("pay", clerk.pay, 1)
        assert list_commands(raised.value.next_step) == [
            "space.ledger.init('.')",
            "space.ledger.init()",
        ]
        assert str(hub) in space.ledger.init().note
        space.once("plain", clerk.pay, 2)
        with pytest.raises(waggle.NotRunError), space.after(step).saga("trip") as saga:
            saga.step("book", lambda: clerk.pay(3))
        with pytest.raises(waggle.NotRunError) as raised:
            space.after(step).once("pay", clerk.pay, 1)
        assert list_pushed_refs(workspace, hub) == [LEDGER_REF]

        share, take = list_commands(raised.value.next_step)
        eval(share if way == "share the log" else take, {"space": space})  # noqa: S307
        space.after(step).once("pay", clerk.pay, 1)
        assert clerk.paid == [2, 1]


def test_effect_in_the_queue_names_each_command_that_it_waits_for(workspace, hub):
    deployed = workspace.directory / "deployed"
    offer = f'[deploy]\nrun = ["touch", "{deployed}"]\napprove = false\n'
    (workspace.repo_root / ".git/waggle/effects.toml").write_text(offer)
    workspace.json("task", "add", "Deploy", "--assignee", "deploy")
    work = ("work", "--agent", "true", "--test", "true")
    for pushed, position in (([], 1), ([LEDGER_REF], 0)):
        assert workspace.waggle(*work).status == 10
        assert (list_pushed_refs(workspace, hub), deployed.exists()) == (pushed, False)
        (item,) = workspace.json("status")["attention"]
        workspace.json(*shlex.split(list_commands(item["summary"])[position])[1:])
    assert workspace.waggle(*work).status == 0
    assert deployed.exists()


def test_plain_init_asks_in_a_terminal_before_it_creates_the_ledger(workspace, hub):
    runtime = system.create_runtime()
    context = Context(cwd=str(workspace.repo_root), environ=workspace.env, runtime=runtime)
    with closing(context):
        context.interactive = True
        context.confirm = Mock(side_effect=[False, True])
        with pytest.raises(waggle.WaggleError):
            call_command(context, "ledger init")
        assert list_pushed_refs(workspace, hub) == []
        for _ in range(2):  # once it exists, there is nothing to ask
            call_command(context, "ledger init")
        assert str(hub) in context.confirm.call_args.args[0]
    assert list_pushed_refs(workspace, hub) == [LEDGER_REF]


def test_url_in_the_variable_is_not_stored_and_its_loss_gives_no_other_ledger(workspace, hub):
    workspace.git("remote", "remove", "origin")
    env = {"WAGGLE_REMOTE": str(hub)}
    assert workspace.waggle("once", "first", "--", "true", env=env).status == 125
    workspace.json("ledger", "init", env=env)
    assert workspace.waggle("once", "first", "--", "true", env=env).status == 0
    assert not load_config(str(workspace.repo_root / ".git/waggle")).ledger
    assert workspace.waggle("once", "second", "--", "true").status == 125


def test_new_ledger_of_an_old_store_is_no_choice_of_remote(workspace, hub):
    with workspace.space() as space:
        space.journal.db.execute("DELETE FROM meta WHERE name = 'remotes are explicit'")
    with waggle.open(workspace.repo_root) as space:
        space.ledger.init("origin")
    assert workspace.expect_error("sync")[1]["code"] == "environment"
    assert list_pushed_refs(workspace, hub) == [LEDGER_REF]


@pytest.mark.parametrize("has_effects", [True, False])
def test_ledger_that_local_only_kept_here_stays_if_it_has_effects(workspace, hub, *, has_effects):
    workspace.git("remote", "remove", "origin")
    workspace.waggle("once" if has_effects else "lock", "first", "--", "true")
    workspace.git("remote", "add", "origin", str(hub))
    config = workspace.repo_root / ".git/waggle/config.toml"
    config.write_text(f"local_only = true\n{config.read_text()}")
    assert workspace.waggle("once", "second", "--", "true").status == (0 if has_effects else 125)
    assert list_pushed_refs(workspace, hub) == []
