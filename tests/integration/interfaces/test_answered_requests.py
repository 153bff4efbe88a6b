"""The requests that a candidate's page names are exactly those that were in its agent's prompt."""

from __future__ import annotations

import pytest
from tests.support.queue.queue_project import TEST, QueueProject, queue_project

from waggle.agents.records.runs import list_runs
from waggle.interfaces.web.answered_requests import list_answered_requests

__all__ = ["queue_project"]

SAVE_PROMPT = "open('prompt.txt', 'w').write(os.environ['WAGGLE_PROMPT'])"
REQUESTS = {
    "rejection": "Use euros.",
    "note": "Round down.",
    "message": "Keep the old name.",
    "comment": "Explain this line.",
}


def list_candidates(project: QueueProject, task: str) -> list[str]:
    with project.space() as space:
        return [run.candidate for run in list_runs(space.refresh_view(), task)]


@pytest.mark.parametrize("options", [(), ("--review",)])
def test_each_candidate_names_the_requests_in_its_prompt(
    queue_project: QueueProject, options: tuple[str, ...]
) -> None:
    project = queue_project
    task = project.task(SAVE_PROMPT, *options)
    agent = project.write_agent("agent", f"import os\n{SAVE_PROMPT}")

    def work() -> str:
        project.waggle("work", "--agent", agent, *TEST)
        return list_candidates(project, task)[-1]

    project.json("reject", work(), "--reason", REQUESTS["rejection"])
    work()
    project.json("task", "edit", task, "--note", REQUESTS["note"])
    work()
    project.json("remark", task, REQUESTS["message"])
    project.waggle("remark", work(), REQUESTS["comment"], "--at", "prompt.txt:1")
    # No agent gets these, and they hide nothing that an agent did get.
    project.json("task", "edit", task, "--note", "Too late.", "--prompt", "Something else.")
    project.json("reject", list_candidates(project, task)[-2], "--reason", "Also too late.")

    kinds = []
    for candidate in list_candidates(project, task):
        prompt = project.waggle("diff", candidate).out
        with project.space() as space:
            requests = list_answered_requests(space, candidate)
        assert all(REQUESTS[request.kind] == request.text in prompt for request in requests)
        kinds.append([request.kind for request in requests])
    assert kinds == [
        [],
        ["rejection"],
        ["rejection", "note"],
        ["rejection", "note", "message"],
        ["note", "message", "comment"],
    ]
