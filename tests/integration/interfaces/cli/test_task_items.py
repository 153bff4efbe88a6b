"""The further actions of the items about tasks, and the times at which those items arose."""

from __future__ import annotations

import json
import shlex

import msgspec
import pytest
from tests.conftest import git
from tests.support import item_causes as causes
from tests.support.item_causes import list_items
from tests.support.race.fixtures import workspace
from tests.support.race.workspace import FIX, TEST

from waggle.base.actions import UserAction, format_command_line
from waggle.base.errors import WaggleError
from waggle.workqueue.landing import target_mover
from waggle.workqueue.scheduling import retries

__all__ = ["workspace"]


def find_item(workspace):
    (item,) = list_items(workspace)
    return item


def press(workspace, label, text="more"):
    actions = msgspec.convert(find_item(workspace)["actions"], list[UserAction])
    (action,) = (action for action in actions if action.label == label)
    _, *words = shlex.split(format_command_line(action))
    outcome = workspace.waggle(*(text if word == "TEXT" else word for word in words))
    assert outcome.status == 0, outcome


def test_asking_for_changes_leaves_a_review_to_the_worker(workspace):
    workspace.json("init")
    causes.leave_change_in_review(workspace)
    first = find_item(workspace)

    press(workspace, "Ask for changes")

    assert list_items(workspace) == []
    causes.work(workspace, f"open('calc.py', 'w').write({FIX + '# more'!r})\n")
    assert find_item(workspace)["candidate"] != first["candidate"]


def test_a_lost_race_is_retried_with_a_note(workspace):
    workspace.json("init")
    script = (
        "import os\n"
        f"if os.path.exists('notes.txt'): open('calc.py', 'w').write({FIX!r})\n"
        "open('notes.txt', 'w').write('later')\n"
    )
    workspace.race("--agent", workspace.write_agent("lazy", script), "--test", TEST, status=10)

    press(workspace, "Retry with a note")

    assert find_item(workspace)["kind"] == "winner"


def test_a_stop_arises_anew_and_is_news_only_from_an_agent(workspace):
    workspace.json("init")
    causes.stop_task(workspace)
    first = find_item(workspace)
    press(workspace, "Continue")

    workspace.json("stop", first["task"], "--as", "bee")

    second = find_item(workspace)
    assert second["since_ms"] > first["since_ms"]
    assert (first["is_own_decision"], second.get("is_own_decision", False)) == (True, False)


def test_a_dependency_that_is_dropped_again_arises_anew(workspace):
    workspace.json("init")
    causes.drop_dependency(workspace)
    first = find_item(workspace)
    (needed,) = first["actions"][1]["operands"]
    workspace.json("task", "edit", needed, "--note", "never mind")
    assert find_item(workspace)["since_ms"] == first["since_ms"]

    title = workspace.json("task", "show", needed)["task"]["title"]
    assert f"it depends on “{title}” (task {needed}), which was dropped" in first["cause"]
    press(workspace, f"Reopen “{title}”")
    assert list_items(workspace) == []
    workspace.json("task", "edit", needed, "--state", "dropped")

    assert find_item(workspace)["since_ms"] > first["since_ms"]


def test_a_task_that_has_a_change_does_not_offer_to_start_without_its_dependency(workspace):
    workspace.json("init")
    needed = causes.add_task(workspace)
    causes.fix_in_queue(workspace)
    workspace.json("task", "add", "Describe the sum", "--depends", needed)
    causes.work(workspace, "open('README.md', 'w').write('It adds.')\n")
    workspace.json("task", "edit", needed, "--state", "dropped")
    causes.work(workspace, "")  # the worker takes both changes out of the merge queue
    assert "already has a change, but it depends on “Fix the sum”" in find_item(workspace)["cause"]

    press(workspace, "Use the change anyway")

    assert list_items(workspace, "dependency") == []


def test_a_second_doubt_arises_anew_but_a_restart_does_not(workspace):
    workspace.json("init")
    causes.leave_effect_in_doubt(workspace)
    first = find_item(workspace)
    workspace.waggle("work")
    assert find_item(workspace)["since_ms"] == first["since_ms"]

    press(workspace, "It did not happen")
    workspace.waggle("work")

    assert find_item(workspace)["since_ms"] > first["since_ms"]


def test_a_denial_is_no_news(workspace):
    workspace.json("init")
    causes.request_effect(workspace)
    assert "is_own_decision" not in find_item(workspace)

    press(workspace, "Deny")

    assert find_item(workspace)["is_own_decision"]


def test_a_goal_that_stops_again_arises_anew_but_a_restart_does_not(workspace):
    workspace.json("init")
    causes.stop_goal(workspace)
    first = find_item(workspace)
    workspace.waggle("work", "--agent", "ant=echo ANSWER: no")
    assert find_item(workspace)["since_ms"] == first["since_ms"]

    press(workspace, "Another round")
    workspace.waggle("work", "--agent", "ant=echo ANSWER: no")

    assert find_item(workspace)["since_ms"] > first["since_ms"]


def test_a_notice_that_an_older_worker_has_cached_is_only_a_cause(workspace):
    workspace.json("init")
    task = causes.add_task(workspace, "--assignee", "ann")
    causes.fix_in_queue(workspace)
    path = workspace.repo_root / ".git/waggle/branch.json"
    cached = json.loads(path.read_text())
    cached["tasks"][task]["notice"] = "it is odd. `waggle land` lands it"
    path.write_text(json.dumps(cached))

    item = find_item(workspace)

    assert item["cause"] == "it is odd. `waggle land` lands it"
    assert [action["label"] for action in item["actions"]] == ["Give up"]


def test_a_landing_is_an_item_only_once_it_has_ended_without_an_outcome(workspace, monkeypatch):
    workspace.json("init")
    causes.add_task(workspace)
    causes.fix_in_queue(workspace)
    meanwhile = []

    def lose_connection(*_arguments):
        status = json.loads(workspace.start("status").finish().out.splitlines()[-1])
        meanwhile.append(status)
        raise WaggleError("unreachable", "the connection was lost", "Try again.")

    monkeypatch.setattr(target_mover, "move_target", lose_connection)
    workspace.waggle("land")

    (status,) = meanwhile
    assert status["notices"]
    assert status["attention"] == []
    assert find_item(workspace)["kind"] == "on hold"


@pytest.mark.parametrize(
    ("cause", "command"),
    [
        (causes.win_race, "task done"),
        (causes.win_race, "approve"),
        (causes.tie_race_without_difference, "approve"),
    ],
)
def test_a_race_of_another_device_is_settled_by_its_first_action(workspace, cause, command):
    ours = workspace.json("init")
    causes.add_remote(workspace)
    cause(workspace)
    workspace.json("sync")
    git(workspace.directory, "clone", "-q", "hub.git", "second")
    second = workspace.directory / "second"
    workspace.json("init", "--remote", "origin", cwd=second)
    workspace.json("sync", cwd=second)
    workspace.json("members", "trust", ours["replica"], "--reason", "colleague", cwd=second)
    if command == "approve":
        workspace.json("next", cwd=second)  # from now on, the project uses the merge queue
    (item,) = workspace.json("status", cwd=second)["attention"]
    first, apply, *_ = msgspec.convert(item["actions"], list[UserAction])
    assert first.command == command
    assert apply.label.endswith("to the files on this device")

    workspace.json(*shlex.split(format_command_line(first))[1:], cwd=second)

    assert workspace.json("status", cwd=second)["attention"] == []
    if command == "approve":
        assert workspace.json("land", cwd=second)["results"]
        assert workspace.json("status", cwd=second)["attention"] == []


def test_an_approved_winner_is_left_to_the_merge_queue(workspace):
    workspace.json("init")
    causes.win_race(workspace)
    workspace.json("approve", find_item(workspace)["candidate"])
    assert find_item(workspace)["is_own_decision"]
    workspace.json("next")
    assert list_items(workspace) == []


def test_a_review_on_top_of_a_rejected_change_still_counts_as_unfinished(workspace, monkeypatch):
    monkeypatch.setattr(retries, "RETRY_DELAYS_MS", (0, 0, 0))
    workspace.json("init")
    causes.leave_change_in_review(workspace)
    below = find_item(workspace)
    workspace.json("task", "add", "Explain the sum", "--review")
    causes.work(workspace, f"open('calc.py', 'w').write({FIX!r})\n")
    (first,) = (item for item in list_items(workspace) if item["id"] != below["id"])
    workspace.json("reject", first["candidate"], "--reason", "again")  # a retry builds on reviews
    causes.work(workspace, "open('calc.py', 'a').write('MORE = 1')\n")
    (above,) = (item for item in list_items(workspace) if item["id"] != below["id"])

    workspace.json("reject", below["candidate"], "--reason", "too short")

    status = workspace.json("status")
    assert status["attention"] == []
    (actor,) = status["next_actors"]
    assert (actor["who"], set(actor["tasks"])) == ("nobody", {below["task"], above["task"]})


def test_a_colleagues_worker_is_trusted_without_its_operator(workspace):
    workspace.json("init")
    causes.work_on_untrusted_device(workspace)
    (item,) = list_items(workspace, "untrusted")
    own, colleague = msgspec.convert(item["actions"], list[UserAction])
    assert "approvals and other decisions count" in own.label
    assert "operator" not in dict(colleague.options)

    workspace.json(*shlex.split(format_command_line(colleague))[1:])

    assert list_items(workspace, "untrusted") == []


def test_each_differing_answer_can_be_accepted(workspace):
    workspace.json("init")
    causes.let_answers_differ(workspace)
    actions = find_item(workspace)["actions"]
    assert len({action["operands"][0] for action in actions if action["command"] == "approve"}) == 2
