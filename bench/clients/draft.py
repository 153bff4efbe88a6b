"""Run `waggle init --draft` with the real Claude Code and Codex against the scripted model.

    python -m bench.clients.draft [--install DIR] [--out FILE] [--verbose]

The first draft is saved as a file and fails. The second is an answer, which the model gives only
once it has seen that failure. This says nothing about how well a real model drafts.
"""

from __future__ import annotations

import json
import tempfile
from collections.abc import Mapping
from pathlib import Path

from bench.clients import work_queue
from bench.clients.model import ScriptedModel
from bench.clients.script import TEST, Conversation, Reply

HEADING = "Settings from `waggle init --draft`"
CURRENT = "# The sums must be right.\n"
WORKFLOW = f"""\
on: pull_request
jobs:
  arithmetic:
    runs-on: ubuntu-latest
    steps:
      - run: {TEST}
"""
FIRST_DRAFT = 'tests = ["python3 -m test_sums"]'
FIRST_ERROR = "No module named test_sums"
SECOND_DRAFT = f'{CURRENT}tests = ["{TEST}"]\n'


class Script(work_queue.Script):
    """Plays an agent that corrects its draft."""

    def __call__(self, conversation: Conversation) -> Reply:
        """Return the model's next step in `conversation`."""
        self.requests.append(conversation)
        if FIRST_ERROR in conversation.text:
            return Reply(text=f"The name was wrong.\n\n```toml\n{SECOND_DRAFT}```\n")
        command = f"echo '{FIRST_DRAFT}' >> .waggle.toml; echo broken > calc.py"
        return work_queue.run_then_reply(conversation, command, "I saved the file.")


def run_scenario(
    client: str, programs: Mapping[str, Path], directory: Path, *, verbose: bool = False
) -> dict[str, bool]:
    """Have `client` draft the settings of a new project; return each check and its outcome."""
    script = Script()
    with ScriptedModel(script) as model:
        project = work_queue.create_project(directory, programs, model.get_scenario_url("repair"))
        workflow = project.project / ".github/workflows/ci.yml"
        workflow.parent.mkdir(parents=True)
        workflow.write_text(WORKFLOW, encoding="utf-8")
        project.run("git", "add", "-A").check_returncode()
        project.run("git", "commit", "-qm", "Add CI").check_returncode()
        settings = project.project / ".waggle.toml"
        settings.write_text(CURRENT, encoding="utf-8")
        completed = project.waggle("init", "--draft", client)
    if verbose:
        print(f"$ waggle init --draft {client}\n{completed.stderr}{completed.stdout}", flush=True)
    costs = json.loads(project.waggle("cost", "--json").stdout)["total"]
    return {
        "the model gets the current file, the steps of CI and the reference": bool(
            script.list_texts(CURRENT.strip(), "arithmetic", "init_for_tests")
        ),
        "the error of the saved first draft reaches the model": bool(
            script.list_texts(FIRST_ERROR)
        ),
        "the second draft, given as an answer, is written": (
            not completed.returncode and settings.read_text(encoding="utf-8") == SECOND_DRAFT
        ),
        "nothing else changes, and nothing is committed": (
            project.run("git", "status", "--porcelain").stdout == "?? .waggle.toml\n"
        ),
        "`waggle cost` counts each round": costs["answers"] == 2,
    }


def write_section(programs: Mapping[str, Path], page: Path, *, verbose: bool = False) -> bool:
    """Run the scenario with each client, write its table into `page`; return whether all passed."""
    with tempfile.TemporaryDirectory(prefix="waggle-draft-") as directory:
        outcomes = {
            client: run_scenario(client, programs, Path(directory, client), verbose=verbose)
            for client in work_queue.CLIENTS
        }
    return work_queue.write_table(page, HEADING, outcomes)


if __name__ == "__main__":
    work_queue.main(write_section)
