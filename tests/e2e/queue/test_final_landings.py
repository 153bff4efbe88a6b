"""A landing is recorded in the log, and only a person makes a change land a second time."""

import pytest
from tests.support.queue.finished_tasks import record_finished_task

from waggle.base.errors import EXIT_FAILED
from waggle.core.log.space import Draft
from waggle.workqueue.records.branch import RECORDING_AGENT, ResultLanded

pytestmark = pytest.mark.usefixtures("without_sandbox")

DROP = "reset -q --hard HEAD^"


def test_a_removed_change_holds_its_dependents_until_it_is_offered_again(team):
    first, _ = record_finished_task(team, "first")
    team.json("land")
    team.push_as_colleague(DROP)
    team.git("fetch", "-q")
    assert team.read_notices().keys() == {"first"}
    team.add_task("dependent", "--depends", first)
    team.add_task("other")
    team.work("--land")
    assert (team.list_changes(), team.count_marks("dependent")) == ({"other"}, 0)
    notice = team.read_notices()["first"]
    assert notice.split("`")[1] in team.waggle("status").out
    for command in ("next", "land"):
        assert notice in team.waggle(command).out

    team.follow_advice(notice)
    team.work("--land")
    assert team.list_changes() == {"first", "dependent", "other"}
    assert not team.read_notices()

    team.push_as_colleague(DROP, DROP)
    team.work("--land")
    assert team.list_changes() == {"other"}, "an offer counts once"
    for notice in team.read_notices().values():
        team.follow_advice(notice, 1)
    assert (team.json("land")["results"], team.read_notices()) == ([], {})


def test_a_fresh_clone_finds_a_reverted_squash_of_changes_to_the_same_lines(team):
    first = team.add_task("first: open('NEWS', 'w').write('one')")
    team.add_task("second: open('NEWS', 'w').write('two')", "--depends", first)
    team.work()
    team.squash_proposal()
    team.push_as_colleague("revert --no-edit HEAD")
    result = team.work("--land", cwd=team.add_device("--depth=1"))
    assert (result["started"], result["branch"]["counts"]) == (0, {"done": 2})
    assert not team.list_changes()


def test_a_partial_clone_fetches_what_it_needs_to_recognize_a_squash(team):
    team.commit({"NEWS": "a\nb\nc\nd\ne\n"})
    team.git("push", "-q")
    team.add_task("first: open('NEWS', 'a').write('f')")
    team.work()
    team.git("merge", "-q", "--squash", "waggle/next")
    team.commit({"NEWS": "edited\nb\nc\nd\ne\nf"})
    team.git("revert", "--no-edit", "HEAD")
    team.git("push", "-q")
    team.git("config", "uploadpack.allowFilter", "true", cwd=team.hub)
    result = team.work("--land", cwd=team.add_device("--filter=blob:none"))
    assert (result["started"], result["branch"]["counts"]) == (0, {"done": 1})
    assert not team.list_changes()


@pytest.mark.parametrize("was_pushed", [False, True])
def test_a_landing_without_an_outcome_waits_for_a_person_and_the_rest_lands(team, was_pushed):
    record_finished_task(team, "first")
    assert team.kill_during_push("land", after=was_pushed)
    if was_pushed:
        team.push_as_colleague(DROP)
    other = team.add_device()
    team.add_task("second", cwd=other)
    team.work("--land", cwd=other, statuses=[EXIT_FAILED])
    assert team.list_changes() == {"second"}
    assert team.follow_advice(team.read_notices(other)["first"])["notices"] == []
    assert team.list_changes() == {"first", "second"}


@pytest.mark.parametrize("refused_refs", ["refs/heads/", "refs/waggle/"])
def test_a_refused_push_leaves_no_doubt(team, refused_refs):
    record_finished_task(team, "first")
    hook = team.hub / "hooks/pre-receive"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(f"#!/bin/sh\n! grep -q {refused_refs}\n")
    hook.chmod(0o755)
    team.work("--land", statuses=[EXIT_FAILED])
    assert not team.list_changes()
    hook.unlink()
    team.work("--land")
    assert team.list_changes() == {"first"}


def test_a_device_that_cannot_fetch_a_landing_reports_no_loss(team):
    other = team.add_device()
    record_finished_task(team, "first")
    team.json("land")
    team.git("config", "remote.origin.uploadpack", "false", cwd=other)
    team.json("sync", str(team.hub), cwd=other)
    branch = team.json("next", cwd=other)
    assert (branch["results"], branch["notices"], branch["counts"]) == ([], [], {"waiting": 1})


def test_an_untrusted_device_cannot_record_a_landing_or_move_a_task(team):
    task, candidate = record_finished_task(team, "first")
    team.json("sync")
    owner, team.repo_root = team.repo_root, team.colleague
    team.choose_origin()
    team.json("sync")
    team.json("task", "edit", task, "--onto", "release/1")
    with team.space() as space:
        body = ResultLanded(candidates=(candidate,), commit=team.start_commit, onto="main")
        space.append(Draft(body=body), RECORDING_AGENT)
    team.json("sync")
    assert team.json("land", cwd=owner)["results"] == [candidate]


def test_a_shallow_clone_that_cannot_be_deepened_stops(team):
    record_finished_task(team, "first")
    team.squash_proposal()
    team.push_as_colleague("revert --no-edit HEAD")
    shallow = team.add_device("--depth=1")
    team.git("config", "remote.origin.uploadpack", "false", cwd=shallow)
    team.json("sync", str(team.hub), cwd=shallow)
    assert "--unshallow" in team.expect_error("next", cwd=shallow)[1]["next"]


def test_the_git_calls_of_next_do_not_grow_with_squash_merges(team):
    calls = []
    for name in ("first", "second", "third"):
        record_finished_task(team, name)
        team.squash_proposal()
        team.json("next")
        trace = team.directory / f"{name}.trace"
        team.json("next", env={"GIT_TRACE": str(trace)})
        calls.append(trace.read_text().count("built-in: git"))
    assert calls[0] == calls[-1] > 0
