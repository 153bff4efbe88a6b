"""What the forge, a pull request or a refused landing needs is listed while its cause lasts."""

from __future__ import annotations

import shlex

import msgspec
import pytest
from tests.conftest import World
from tests.support.attention import send_notifications
from tests.support.forge import item_causes as causes
from tests.support.forge.devices import Device, create_devices
from tests.support.forge.memory import MemoryForge, make_error
from tests.support.forge.pull_fixtures import forge
from tests.support.forge.pull_scenarios import get_only_pull, offer_one_change, pass_branch_tests
from tests.support.forge.world import OUTSIDER, ForgeWorld
from tests.support.race.fixtures import workspace

from waggle.base.actions import UserAction, format_command_line
from waggle.base.errors import EXIT_FAILED, EXIT_PARTIAL
from waggle.forge.tokens import HOST_VARIABLE, TOKEN_VARIABLE
from waggle.interfaces.commands.attention.forge_reader import read_forge_items, read_forge_waits
from waggle.isolation.sandbox.forge_tokens import TOKEN_VARIABLES
from waggle.workqueue.attention.forge_items import OUTAGE_MS_MAX

__all__ = ["forge", "workspace"]

POLICY = '[forge]\nkind = "gitea"\nurl = "https://forge.invalid"\nrepository = "owner/project"\n'


def connect(world: World, forge: ForgeWorld, count: int = 1, **settings: object) -> list[Device]:
    forge.push_commit("main", ".waggle.toml", POLICY)
    return create_devices(world, forge, forge.clone_url, count, **settings)


@pytest.fixture
def device(world: World, forge: MemoryForge) -> Device:
    return connect(world, forge)[0]


def sync_and_list(device: Device, driver=None):
    device.reconcile(driver)
    return read_forge_items(device.space)


def break_driver(forge: MemoryForge, failure):
    def fail(*_arguments):
        raise make_error(failure)

    driver = forge.open_driver()
    driver.list_issues = fail
    return driver


def list_items(workspace):
    return workspace.json("status")["attention"]


def run_action(workspace, item, label):
    (action,) = (action for action in item["actions"] if action["label"] == label)
    _, *words = shlex.split(format_command_line(msgspec.convert(action, UserAction)))
    return workspace.json(*("for-review" if word == "NAME" else word for word in words))


# --- the forge -----------------------------------------------------------------------------------


def test_a_rejected_token_outlasts_an_outage_and_is_new_when_it_returns(world, device, forge):
    (first,) = sync_and_list(device, forge.open_driver("wrong"))
    assert (first.kind, first.device) == ("forge", device.space.replica)
    world.clock.advance_ms(1000)
    assert sync_and_list(device, forge.open_driver("wrong")) == (first,)
    assert sync_and_list(device, break_driver(forge, "unreachable")) == (first,)
    assert sync_and_list(device) == ()
    (second,) = sync_and_list(device, forge.open_driver("wrong"))
    assert second.id == first.id
    assert second.since_ms > first.since_ms


def test_a_rejected_token_is_notified_once_each_time(world, device, forge):
    sent = []
    for token in ("wrong", "wrong", "valid", "wrong"):
        world.clock.advance_ms(60_000)
        device.reconcile(forge.open_driver(token))
        sent.append([notification.kind for notification in send_notifications(device.space)])
    assert sent == [["forge"], [], [], ["forge"]]


@pytest.mark.parametrize("failure", ["unreachable", "rate_limited", "bad_response"])
def test_a_passing_fault_is_no_item(device, forge, failure):
    assert sync_and_list(device, break_driver(forge, failure)) == ()
    assert len(read_forge_waits(device.space)) == 1


def test_an_outage_that_lasts_is_listed_until_it_ends(world, device, forge):
    device.reconcile(break_driver(forge, "unreachable"))
    world.clock.advance_ms(OUTAGE_MS_MAX)
    assert read_forge_items(device.space) == ()
    assert len(sync_and_list(device, break_driver(forge, "rate_limited"))) == 1
    assert sync_and_list(device) == ()


def test_a_token_that_cannot_write_is_one_item_for_all_issues(device, forge):
    issues = [forge.create_issue(title) for title in ("One", "Two")]
    device.reconcile_cleanly()
    for issue in issues:
        device.publish(issue, {f"{issue}.txt": "x"})
    assert [item.kind for item in sync_and_list(device, forge.open_driver("read_only"))] == [
        "forge"
    ]
    assert sync_and_list(device) == ()


def test_a_dry_run_records_nothing(device, forge):
    assert device.reconcile(forge.open_driver("wrong"), dry_run=True).failed
    assert read_forge_items(device.space) == ()


def test_a_worker_says_it_once_and_removing_the_forge_ends_it(workspace):
    causes.revoke_forge_token(workspace)
    (item,) = list_items(workspace)
    workspace.json("task", "add", "Fix the sum")
    ran = causes.fix_sum(workspace)
    assert ran.status == EXIT_PARTIAL, ran
    assert (ran.out + ran.err).count("Agents keep working") == 1, ran
    assert list_items(workspace) == [item]
    workspace.commit({".waggle.toml": ""})
    workspace.git("push", "-q", "origin", "main")
    assert list_items(workspace) == []


def test_a_missing_token_is_listed(workspace, monkeypatch):
    for name in TOKEN_VARIABLES:
        workspace.env.pop(name, None)
        monkeypatch.delenv(name, raising=False)
    workspace.env[HOST_VARIABLE] = "forge.invalid"
    workspace.commit({".waggle.toml": POLICY})
    causes.add_remote(workspace)
    workspace.expect_error("forge", "sync")
    (item,) = list_items(workspace)
    assert item["kind"] == "forge"
    assert TOKEN_VARIABLE in item["actions"][0]["label"]


# --- issues and pull requests --------------------------------------------------------------------


def test_a_pull_request_that_needs_a_person_is_listed_until_its_label_goes(workspace):
    remove_label = causes.fail_revision_of_pull_request(workspace)
    (item,) = list_items(workspace)
    assert (item["kind"], item["title"]) == ("pull request", "Fix the sum")
    assert item["cause"].startswith("Pull request #2: ")
    assert "CI fails (lint)" in item["cause"]
    assert item["forge_url"].endswith("/2")
    assert "device" not in item
    workspace.json("forge", "sync")
    assert list_items(workspace) == [item]
    remove_label()
    assert list_items(workspace) == []


def test_an_edited_issue_is_news_only_on_the_device_that_saw_it_first(world, forge):
    first, second = connect(world, forge, 2)
    issue = forge.create_issue("Add notes", author=OUTSIDER)
    forge.edit_issue(issue, title="Unapproved words", actor=OUTSIDER)
    (item,) = sync_and_list(first)
    assert (item.kind, item.title, item.task) == ("pull request", "Issue #1", None)
    assert item.since_ms is not None
    assert sync_and_list(first) == (item,)
    assert [(other.id, other.since_ms) for other in sync_and_list(second)] == [(item.id, None)]
    forge.unlabel_issue(issue)
    forge.label_issue(issue)
    assert sync_and_list(first) == ()


def test_a_blocker_is_an_item_only_if_no_agent_works_on_it(device, forge):
    issue, blocker = forge.create_issue("Use it"), forge.create_issue("Build it", labels=())
    forge.add_blocker(issue, blocker)
    (item,) = sync_and_list(device)
    assert item.task == device.get_task(issue).id
    forge.label_issue(blocker)
    assert sync_and_list(device) == ()


def test_a_foreign_branch_is_listed_until_it_is_deleted(device, forge):
    issue = forge.create_issue("Add notes")
    device.reconcile_cleanly()
    forge.push_commit("waggle/issue-1", "mine.txt", "x")
    device.publish(issue, {"notes.txt": "x"})
    (item,) = sync_and_list(device)
    assert (item.task, item.forge_url[-9:]) == (device.get_task(issue).id, "/issues/1")
    forge.delete_branch("waggle/issue-1")
    assert sync_and_list(device) == ()


def test_a_refused_push_is_listed_without_the_token(device, forge):
    issue = forge.create_issue("Add notes")
    device.reconcile_cleanly()
    hook = causes.refuse_pushes(forge, "refs/heads/waggle/issue-*", f"no: {forge.get_token()}")
    device.publish(issue, {"notes.txt": "x"})
    (item,) = sync_and_list(device)
    assert "refused the push" in item.cause
    assert forge.get_token() not in repr(item)
    assert sync_and_list(device) == (item,)
    hook.unlink()
    assert sync_and_list(device) == ()


def test_approving_a_change_to_ci_ends_its_item_without_a_round(device, forge):
    issue = forge.create_issue("Change CI")
    device.reconcile_cleanly()
    candidate = device.publish(issue, {".github/workflows/ci.yml": "x"})
    (item,) = sync_and_list(device)
    assert item.actions[0].command == "approve"
    device.approve(candidate)
    assert read_forge_items(device.space) == ()


def test_a_closed_batch_is_listed_until_it_changes(world, forge):
    (device,) = connect(world, forge, mode="batch")
    issues = [forge.create_issue(title) for title in ("One", "Two")]
    device.reconcile_cleanly()
    device.publish(issues[0], {"one.txt": "x"})
    pass_branch_tests(device)
    assert sync_and_list(device) == ()
    pull = get_only_pull(forge)
    forge.close_pull_request(pull.number)
    assert [item.forge_url for item in sync_and_list(device)] == [pull.url]
    device.publish(issues[1], {"two.txt": "x"})
    pass_branch_tests(device)
    assert sync_and_list(device) == ()


def test_the_limit_of_open_pull_requests_is_listed_until_one_is_merged(world, forge):
    (device,) = connect(world, forge, max_pull_requests=1)
    _, pull = offer_one_change(device)
    issue = forge.create_issue("Add notes")
    assert sync_and_list(device) == ()
    device.publish(issue, {"notes.txt": "x"})
    assert [item.title for item in sync_and_list(device)] == ["Open pull requests"]
    forge.merge_pull_request(pull.number)
    assert sync_and_list(device) == ()


# --- landing -------------------------------------------------------------------------------------


def test_a_refused_landing_is_listed_until_one_succeeds(workspace):
    allow_push = causes.protect_target(workspace)
    (item,) = list_items(workspace)
    assert (item["kind"], len(item["to_land"])) == ("landing", 1)
    assert causes.PROTECTION in item["cause"]
    assert causes.fix_sum(workspace, "--land").status == EXIT_FAILED
    assert list_items(workspace) == [item]
    allow_push()
    assert list_items(workspace) == []


def test_a_refused_landing_ends_when_its_pull_request_is_merged(workspace):
    causes.protect_target(workspace)
    (item,) = list_items(workspace)
    run_action(workspace, item, "Push a branch for a pull request")
    host = ("--git-dir", str(workspace.directory / "forge.git"))
    workspace.git(*host, "update-ref", "refs/heads/main", "refs/heads/for-review")
    workspace.git("fetch", "-q")
    assert list_items(workspace) == []


def test_a_rule_about_files_offers_to_reject_the_change(workspace):
    remote = causes.add_remote(workspace)
    causes.refuse_pushes(remote, "refs/heads/main", "calc.py is too large: file size limit")
    workspace.json("task", "add", "Fix the sum")
    causes.fix_sum(workspace, "--land")
    (item,) = list_items(workspace)
    assert [action["label"] for action in item["actions"]] == ["Reject the change", "Try again"]
    run_action(workspace, item, "Reject the change")
    assert list_items(workspace) == []
