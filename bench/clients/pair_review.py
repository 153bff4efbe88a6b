"""Have the real Claude Code and Codex review two candidates, against the scripted model.

    python -m bench.clients.pair_review [--install DIR] [--out FILE] [--verbose]

The two clients round in opposite directions, and each adds a test that the other fails. This checks
what the reviewer is sent and what its answers do. It says nothing about a real model's accuracy.
"""

from __future__ import annotations

import json
import shlex
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path

from bench.clients import work_queue
from bench.clients.model import ScriptedModel
from bench.clients.script import Conversation, Reply
from bench.clients.work_queue import REVIEW_REQUEST

HEADING = "Reviews of two candidates"
MODES = ("race --judge codex", "work --race 2")
"""In the queue, the reviewer is the first agent, which is Claude Code."""
TASK = "Write a function half in half.py that rounds up"
PAIR_REQUEST = "Compare two changes that other agents made"
QUESTION_REQUEST = "Which one is correct?"
UP, DOWN = "(x + 1) // 2", "x // 2"
TEST = f"{shlex.quote(sys.executable)} -m pytest -q -p no:cacheprovider"


class Script(work_queue.Script):
    """Plays both authors, and a reviewer that either reads the diffs or always answers 1."""

    is_biased = False

    def __call__(self, conversation: Conversation) -> Reply:
        """Return the model's next step in `conversation`."""
        self.requests.append(conversation)
        text = conversation.text
        if not conversation.tools or REVIEW_REQUEST in text:
            return Reply(text="It does.\nAPPROVE")
        if QUESTION_REQUEST in text:
            return Reply(text="I cannot tell.")
        if PAIR_REQUEST in text:
            return Reply(
                text=f"It rounds up.\n\n{1 if self.is_biased or _is_up_first(text) else 2}"
            )
        body, value = (DOWN, 2) if "Bash" in conversation.tools else (UP, 3)
        test = f"from half import half\ndef test_odd():\n    assert half(5) == {value}"
        command = f"echo 'def half(x): return {body}' > half.py; echo '{test}' > test_half.py"
        return work_queue.run_then_reply(conversation, command, "Done.")


def _is_up_first(prompt: str) -> bool:
    return prompt.index(f"return {UP}") < prompt.index(f"return {DOWN}")


def run_scenario(
    mode: str, programs: Mapping[str, Path], directory: Path, *, verbose: bool = False
) -> dict[str, bool]:
    """Run the command `mode` with each kind of reviewer; return each check and its outcome."""
    findings, landed, costs, prompts = [], [], [], []
    for is_biased in (False, True):
        script = Script()
        script.is_biased = is_biased
        with ScriptedModel(script) as model:
            project = work_queue.create_project(
                directory / str(is_biased), programs, model.get_scenario_url("repair")
            )
            (project.project / "test_add.py").write_text("def test_nothing(): pass\n", "utf-8")
            project.run("git", "add", "-A")
            project.run("git", "commit", "-qm", "Add a test")
            command = [*mode.split(), "--agent=claude", "--agent=codex", "--test", TEST, "--land"]
            if command[0] == "work":
                project.waggle("init")
                project.waggle("task", "add", TASK)
            completed = project.waggle(*command, "--no-join" if command[0] == "work" else TASK)
        if verbose:
            print(f"$ waggle {mode}\n{completed.stdout}{completed.stderr}", flush=True)
        findings.append(json.loads(project.waggle("choose", "--json").stdout)["finding"])
        landed.append(project.run("git", "show", "main:half.py").stdout)
        answers = json.loads(project.waggle("cost", "--json").stdout)["total"]["answers"]
        prompts.append(script.list_texts(PAIR_REQUEST))
        others = [*script.list_texts(REVIEW_REQUEST), *script.list_texts(QUESTION_REQUEST)]
        costs.append(answers == len(prompts[-1]) + len(others))
    return {
        "the pair is sent once in each order": all(
            sorted(map(_is_up_first, texts)) == [False, True] for texts in prompts
        ),
        "each request has the task and both failing assertions": bool(prompts[0])
        and all(TASK in text and "3 == 2" in text and "2 == 3" in text for text in prompts[0]),
        "a consistent answer lands the preferred change": UP in landed[0],
        "a reviewer that always answers 1 lands nothing": (
            findings[1]["needs_person"] and not landed[1]
        ),
        "`waggle cost` counts each review": all(costs),
    }


def write_section(programs: Mapping[str, Path], page: Path, *, verbose: bool = False) -> bool:
    """Run the scenario in each mode, write its table into `page`; return whether all passed."""
    with tempfile.TemporaryDirectory(prefix="waggle-pairs-") as directory:
        outcomes = {
            f"`{mode}`": run_scenario(mode, programs, Path(directory, str(number)), verbose=verbose)
            for number, mode in enumerate(MODES)
        }
    return work_queue.write_table(page, HEADING, outcomes)


if __name__ == "__main__":
    work_queue.main(write_section)
