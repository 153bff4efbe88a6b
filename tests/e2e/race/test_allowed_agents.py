"""No command shows the project's code to an agent that its setting `agents` leaves out."""

from __future__ import annotations

import asyncio

import pytest
from tests.support.model_server import LlamaServer, run_model_server, text
from tests.support.race.workspace import Workspace

import waggle
from waggle.workqueue.settings.policy import POLICY_FILE

ONLY_CLAUDE = 'agents = ["claude"]\n'


@pytest.fixture
def outsider(workspace: Workspace) -> str:
    workspace.commit({POLICY_FILE: ONLY_CLAUDE})
    return workspace.write_agent("outsider", workspace.mark_script("ran"))


@pytest.mark.parametrize(
    "command",
    [
        ("race", "fix it", "--agent"),
        ("race", "why?", "--answer", "--agent"),
        ("race", "why?", "--answer", "--agent", "ollama:m", "--judge"),
        ("race", "{{text}}", "--rows", "rows.csv", "--out", "out.csv", "--agent"),
        ("plan", "a goal", "--yes", "--agent"),
        ("init", "--draft"),
    ],
    ids=["race", "answer", "judge", "table", "plan", "draft"],
)
def test_a_program_that_is_not_listed_does_not_start(workspace, outsider, command):
    workspace.write({"rows.csv": "text\nhello\n"})
    _, error = workspace.expect_error(*command, outsider)
    assert (error["code"], workspace.count_marks("ran")) == ("not_allowed", 0)


def test_a_step_does_not_start_a_program_that_is_not_listed(workspace, outsider):
    with (
        waggle.open(workspace.repo_root, init=True) as space,
        pytest.raises(waggle.WaggleError) as caught,
    ):
        asyncio.run(space.decide("1 + 1 =", agents=[outsider], lead=1))
    assert (caught.value.code, workspace.count_marks("ran")) == ("not_allowed", 0)


def test_an_uncommitted_file_can_only_allow_fewer_agents(workspace, outsider):
    workspace.write({POLICY_FILE: ""})
    assert workspace.expect_error("race", "fix it", "--agent", outsider)[1]["code"] == "not_allowed"
    workspace.commit({POLICY_FILE: ""})
    workspace.write({POLICY_FILE: ONLY_CLAUDE})
    assert workspace.expect_error("race", "fix it", "--agent", outsider)[1]["code"] == "not_allowed"


def test_a_resumed_race_obeys_the_list_of_today(workspace):
    task = workspace.race("--agent", workspace.write_fixer()).result["task"]
    workspace.commit({POLICY_FILE: ONLY_CLAUDE})
    assert workspace.expect_error("race", "--resume", "--task", task)[1]["code"] == "not_allowed"


def test_a_model_that_is_not_listed_answers_questions_but_judges_no_change(workspace):
    workspace.commit({POLICY_FILE: ONLY_CLAUDE})
    (workspace.agents / "claude").symlink_to("/bin/false")
    workspace.env["PATH"] = f"{workspace.agents}:{workspace.env['PATH']}"
    with run_model_server(LlamaServer(), lambda _: text("ANSWER: 42")) as server:
        model = f"openai:m --base-url {server.base_url}"
        _, error = workspace.expect_error("race", "fix it", "--agent", "claude", "--judge", model)
        assert (error["code"], server.requests) == ("not_allowed", [])
        assert (
            workspace.waggle("race", "why?", "--answer", "--lead=1", "--agent", model).status == 0
        )
