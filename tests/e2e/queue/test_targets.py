"""A task has one target, and the queues of several branches do not mix."""

import pytest
from tests.support.queue.team import RELEASE

pytestmark = pytest.mark.usefixtures("without_sandbox")


def test_two_workers_in_one_clone_keep_their_own_tasks_refs_and_settings(team):
    team.add_task("feature", "--onto", "main")
    team.write({"QUEUE.tmp": "- [ ] hotfix\n"})
    team.json("import", "QUEUE.tmp", "--onto", f"origin/{RELEASE}")
    only_release = "test ! -e feature.txt"
    workers = [
        team.start("work", "--agent", team.agent, *options)
        for options in ((), ("--onto", RELEASE, "--test", only_release))
    ]
    assert [worker.finish().status for worker in workers] == [0, 0]
    assert team.json("status")["other_targets"] == {RELEASE: 1}
    name = f"waggle/onto/{RELEASE}/next"
    assert name in team.waggle("next", "--onto", RELEASE).out
    for ref, path in (("waggle/next", "feature.txt"), (name, "hotfix.txt")):
        assert team.git("diff", "--name-only", "main", ref) == path
    assert team.json("land")["test_commands"] == ["true"]
    assert team.json("land", "--onto", RELEASE)["test_commands"] == ["true", only_release]
    assert (team.list_changes(), team.list_changes(RELEASE)) == ({"feature"}, {"hotfix"})
    assert not team.json("status")["other_targets"]


def test_a_single_target_has_the_usual_refs_whatever_its_name(team):
    team.add_task("first")
    team.json("next")
    team.work("--onto", RELEASE)
    assert team.content("waggle/next", "first.txt") == "first"
    assert not team.refs("refs/heads/waggle/onto")
    assert team.json("land")["branch"] == RELEASE


@pytest.mark.usefixtures("without_remote")
def test_a_task_can_be_moved_and_decided_until_it_lands(team):
    feature, task = team.add_task("feature"), team.add_task("fix", "--review")
    team.work()
    assert team.json("task", "edit", task, "--onto", RELEASE)["task"]["onto"] == RELEASE
    team.follow_advice(team.waggle("approve", task).out)
    team.json("land")
    assert (team.list_changes(), team.list_changes(RELEASE)) == ({"feature"}, {"fix"})
    assert team.expect_error("task", "edit", feature, "--onto", RELEASE)[1]["code"] == "invalid"
    assert team.expect_error("task", "add", "x", "--onto", "typo")[1]["code"] == "not_found"
    team.follow_advice(team.waggle("reject", task, "--reason", "no").out, -2)
    assert not team.list_changes(RELEASE)


@pytest.mark.usefixtures("without_remote")
def test_a_dependency_on_another_target_counts_once_its_change_is_here(team):
    fix = team.add_task("fix", "--base", RELEASE)
    team.add_task("feature", "--depends", fix, "--onto", "main")
    team.work("--onto", RELEASE, "--land")
    (waiting,) = team.work("--land")["branch"]["tasks"]
    assert RELEASE in waiting["why"]
    team.git("merge", "-q", RELEASE)
    team.work("--land")
    assert (team.list_changes(), team.list_changes(RELEASE)) == ({"fix", "feature"}, {"fix"})


def test_a_base_that_the_queue_would_ignore_holds_the_task(team):
    team.commit({"later": ""})
    team.git("push", "-q")
    team.add_task("old", "--base", "HEAD^")
    team.add_task("current", "--base", "HEAD")
    team.commit({"unpushed": ""})
    team.add_task("unpushed", "--base", "main")
    assert team.work("--land")["started"] == 1
    assert team.read_notices().keys() == {"old", "unpushed"}
    team.follow_advice(team.read_notices()["old"])
    team.work("--land")
    assert team.list_changes() == {"old", "current"}


@pytest.mark.parametrize("is_fresh", [False, True])
def test_a_renamed_default_branch_keeps_its_queue_but_inherits_no_other(team, is_fresh):
    team.add_task("feature")
    team.work()
    team.add_task("fix")
    team.work("--onto", RELEASE)
    team.git("branch", "-m", "main", "trunk", cwd=team.hub)
    team.git("branch", "-D", RELEASE, cwd=team.hub)
    landed = team.json("land", cwd=team.add_device() if is_fresh else None)
    assert (team.list_changes("trunk"), landed["other_targets"]) == ({"feature"}, {RELEASE: 1})


def test_a_renamed_local_branch_keeps_its_queue(team):
    team.remove_origin()
    team.add_task("feature")
    team.work()
    team.git("branch", "-m", "trunk")
    team.work("--land")
    assert team.content("trunk", "feature.txt") == "feature"
