"""The SDK client completes a task: add, take, checkpoint, publish, vote, check and choose."""

from __future__ import annotations

import json

import pytest
from tests.support.mcp.pipe_client import PipeClient
from tests.support.mcp.sdk_client import ERAS, Era, connect_agent
from tests.support.race.workspace import BUG, FIX, TEST, Workspace


@pytest.mark.parametrize("era", ERAS)
def test_full_task_workflow(project: Workspace, era: Era) -> None:
    with connect_agent(project, "--model", "m1", era=era, name="ann") as ann:
        ann.call("join", roles=["build"])
        added = ann.call("task_add", title="make the test pass", tests=[TEST], key="add")
        task = added["task"]["id"]
        assert ann.call("task_take", task=task, key="take")["claimed"]

        project.write({"calc.py": FIX})
        saved = ann.call("checkpoint", task=task, note="fixed, not tested", key="save")
        assert project.content(saved["commit"], "calc.py") == FIX.rstrip()
        publish_result = ann.call(
            "publish", task=task, summary="adds", confidence=90, key="publish"
        )
        candidate = publish_result["candidate"]["id"]

        (seen,) = ann.call("candidates", id=task)["candidates"]
        assert seen["id"] == candidate
        assert f"+{FIX.splitlines()[1]}" in ann.call("diff", candidate=candidate)["diff"]
        ann.call("vote", candidate=candidate, score=100, blind=True, as_="bob", key="vote")
        (check,) = ann.call("check", candidate=candidate, as_="bob", key="check")["checks"]
        assert check["exit"] == 0

        choice = ann.call("choose", task=task)
        assert choice["stage"] == ann.call("task_show", task=task)["task"]["stage"]
        assert choice["winner"]["id"] == candidate
        assert choice["winner"]["votes"]["up"] == 1
        assert choice["winner"]["checks"]["passed"] == 1
        done = ann.call("task_done", task=task, result=candidate, key="done")
        assert done["task"]["state"] == "done"
        assert task in ann.read(f"waggle://task/{task[:8]}")
    (vote,) = project.entries("vote.cast")
    assert vote["by"] == {"model": "m1", "name": "bob"}
    assert vote["blind"] is True
    (published,) = project.entries("candidate.publish")
    assert published["by"]["name"] == "ann"


@pytest.mark.parametrize("era", ERAS)
def test_check_reports_progress_on_request(project: Workspace, era: Era) -> None:
    tests = [TEST, f"{TEST} -v"]
    with connect_agent(project, era=era, name="ann") as ann:
        task = ann.call("task_add", title="make the test pass", tests=tests)["task"]["id"]
        project.write({"calc.py": FIX})
        candidate = ann.call("publish", task=task)["candidate"]["id"]
        updates = ann.call_with_progress("check", candidate=candidate, tests=tests)
    assert updates == [(1, None, f"running {tests[0]}"), (2, None, f"running {tests[1]}")]


def test_both_protocol_generations_get_the_same_lists(project: Workspace) -> None:
    lists = []
    for era in ERAS:
        with connect_agent(project, era=era) as item:
            lists.append((item.list_tools(), item.list_resource_uris()))
    assert lists[0] == lists[1]


def test_two_agents_at_two_servers_of_one_store_see_each_other(project: Workspace) -> None:
    with connect_agent(project, name="ann") as ann, connect_agent(project, name="bob") as bob:
        task = ann.call("task_add", title="one for two")["task"]["id"]
        assert bob.call("task_take", task=task)["claimed"]
        taken = ann.call("task_take", task=task)
        assert not taken["claimed"]
        assert taken["holder"].endswith("/bob")
        assert [item["id"] for item in bob.call("tasks", mine=True)["tasks"]] == [task]
        assert task in ann.read("waggle://tasks")


def test_gateway_agents_are_distinguished_by_as_or_warned(project: Workspace) -> None:
    with connect_agent(project, name="gateway") as both:
        task = both.call("task_add", title="one for two", as_="ann")["task"]["id"]
        assert both.call("task_take", task=task, as_="ann")["claimed"]
        taken = both.call("task_take", task=task, as_="bob")
        assert (taken["claimed"], taken["holder"].rpartition("/")[2]) == (False, "ann")
        assert both.call("tasks", mine=True, as_="bob")["tasks"] == []
        both.call("fact_add", entity="hive", attribute="faces", value="south", as_="ann")
        both.call("fact_add", entity="hive", attribute="faces", value="east", as_="bob")
        assert "south" in str(both.call("fact_get", entity="hive")), "two agents, two opinions"

        other = both.call("task_add", title="for anybody")["task"]["id"]
        assert "`as`" not in both.call("task_take", task=other)["note"]
        again = both.call("task_take", task=other)  # this may or may not be the same agent
        assert again["claimed"]
        assert "renewed the claim of gateway" in again["note"]
        assert "pass `as`" in again["note"]


def test_key_is_applied_once_across_repeats_and_servers(
    project: Workspace, pipe_client: PipeClient
) -> None:
    call = {"name": "task_add", "arguments": {"title": "once", "key": "k"}}
    request_ids = {pipe_client.send_request("tools/call", call) for _ in range(20)}
    answers = [pipe_client.receive() for _ in request_ids]
    assert {item["id"] for item in answers} == request_ids
    (task,) = {item["result"]["structuredContent"]["task"]["id"] for item in answers}
    with connect_agent(project, name="wire") as another:
        assert another.call("task_add", title="once", key="k")["task"]["id"] == task
        assert [item["id"] for item in another.call("tasks")["tasks"]] == [task]


def test_an_agent_works_in_its_own_worktree(project: Workspace) -> None:
    worktree = project.directory / "worktree"
    project.git("worktree", "add", "-q", "--detach", str(worktree))
    with connect_agent(project, cwd=worktree) as item:
        task = item.call("task_add", title="x")["task"]["id"]
        (worktree / "calc.py").write_text(FIX)
        commit = item.call("publish", task=task)["candidate"]["commit"]
    assert project.content(commit, "calc.py") == FIX.rstrip()
    assert (project.repo_root / "calc.py").read_text() == BUG
    assert json.loads(project.waggle("show", task, "--json").out)["candidates"]


def test_only_the_assignee_is_offered_a_task_and_can_take_it(project: Workspace) -> None:
    with connect_agent(project, name="ann") as ann:
        task = ann.call("task_add", title="why?", assignee="claude", answer=True)["task"]["id"]
        assert ann.call("prime")["sections"] == []
        assert not ann.call("task_take", task=task)["claimed"]
        taken = ann.call("task_take", as_="claude:opus")
        assert (taken["claimed"], taken["task"]["id"]) == (True, task)


def test_an_agent_delegates_a_question_and_reads_the_answer_and_the_dissent(project):
    with connect_agent(project, name="ann") as ann:
        task = ann.call("task_add", title="Which?", answer=True, attempts=2)["task"]["id"]
        own = ann.call("publish", task=task, text="Amber")["candidate"]["id"]
        ann.call("vote", candidate=own, score=0, reason="too bright", as_="cy")
        assert project.waggle("work", "--agent=bob=echo Blue").status == 0
        answers = ann.call("choose", task=task)["answers"]
        assert "Blue" in str(ann.call("prime")["sections"])
    assert answers["chosen"]["text"] == "Blue"
    assert [(item["text"], item["votes"][0]["reason"]) for item in answers["others"]] == [
        ("Amber", "too bright")
    ]
