"""Pull requests when a project has several targets, or its target is rewritten."""

import os

from tests.support.forge.devices import TESTS
from tests.support.forge.pull_fixtures import device, forge, publish_for_new_issues
from tests.support.forge.pull_scenarios import list_open_pulls, offer_one_change, run_git, settle

from waggle.forge.reconciler import reconcile
from waggle.workqueue.records.targets import TargetMove

__all__ = ["device", "forge"]


def test_each_target_handles_only_its_own_pull_requests(device, forge):
    run_git(device, "push", "-q", "origin", "origin/main:refs/heads/release")
    _, fix = publish_for_new_issues(device, {"feature": "1"}, {"fix": "1"})
    device.append(TargetMove(task=device.get_task(fix).id, onto="release"))
    arguments = (device.space, forge.open_driver(), device.settings, os.environ)
    settle(device)
    assert reconcile(*arguments, tests=TESTS, onto="release").done
    assert sorted(pull.base for pull in list_open_pulls(forge)) == ["main", "release"]
    assert settle(device) == []
    assert not reconcile(*arguments, tests=TESTS, onto="release").done


def test_a_merge_that_was_removed_is_done_again_only_if_its_issue_is_reopened(device, forge):
    issue, pull = offer_one_change(device)
    before = run_git(device, "rev-parse", "origin/main")
    forge.merge_pull_request(pull.number)
    settle(device)
    run_git(device, "push", "-qf", "origin", f"{before}:main")
    settle(device)
    snapshot = device.open_round().take_snapshot()
    assert snapshot.list_notices().keys() == {device.get_task(issue).id}
    assert not list_open_pulls(forge)
    forge.reopen_issue(issue)
    settle(device)
    assert device.get_scheduled(issue).state == "ready"
