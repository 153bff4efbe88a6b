"""Have the real Claude Code and Codex answer a question and vote, against the scripted model.

    python -m bench.clients.answers [--install DIR] [--out FILE] [--verbose]

The wrong answer is the more confident one, so only the votes can make the right one win. This says
nothing about a real model's accuracy.
"""

from __future__ import annotations

import json
import tempfile
from collections.abc import Mapping
from pathlib import Path

from bench.clients import work_queue
from bench.clients.model import ScriptedModel
from bench.clients.script import Conversation, Reply

HEADING = "Answers and votes"
MODES = ("race --answer", "task add --answer --attempts 2")
QUESTION = "Why does add give wrong sums?"
VOTE_REQUEST = "Judge the answers that other agents gave"
RIGHT, WRONG = "It subtracts. Is that intended?", "It hits a rate limit: 429 Too Many Requests."


class Script(work_queue.Script):
    """Plays both authors, and judges that read the answers."""

    def __call__(self, conversation: Conversation) -> Reply:
        """Return the model's next step in `conversation`."""
        self.requests.append(conversation)
        text = conversation.text
        if VOTE_REQUEST in text:
            up, down = (1, 2) if text.index(RIGHT) < text.index(WRONG) else (2, 1)
            return Reply(text=f"**VOTE {up}: UP** - see calc.py\nVOTE {down}: DOWN - no requests")
        if not conversation.tools:
            return Reply(text="Sums")
        answer, confidence = (WRONG, 95) if "Bash" in conversation.tools else (RIGHT, 60)
        message = f"ANSWER: {answer}\n\nCONFIDENCE: {confidence}"
        return work_queue.run_then_reply(conversation, "cp calc.py scratch.py", message)


def run_scenario(
    mode: str, programs: Mapping[str, Path], directory: Path, *, verbose: bool = False
) -> dict[str, bool]:
    """Ask the question with the command `mode`; return each check and its outcome."""
    script = Script()
    with ScriptedModel(script) as model:
        project = work_queue.create_project(directory, programs, model.get_scenario_url("repair"))
        command = [*mode.split(), QUESTION]
        if command[0] == "task":
            project.waggle("init")
            project.waggle(*command)
            command = ["work"]
        completed = project.waggle(*command, "--agent=claude", "--agent=codex")
    if verbose:
        print(f"$ waggle {mode}\n{completed.stdout}{completed.stderr}", flush=True)
    listed = json.loads(project.waggle("log", "--limit=0", "--json").stdout)["entries"]
    entries = [json.loads(entry["line"]) for entry in listed]
    candidates = [entry for entry in entries if entry["kind"] == "candidate.publish"]
    voters = [entry["by"]["name"] for entry in entries if entry.get("reason")]
    winner = json.loads(project.waggle("choose", "--json").stdout)["winner"]
    costs = json.loads(project.waggle("cost", "--json").stdout)["total"]
    answers = {(entry.get("text"), entry.get("confidence")) for entry in candidates}
    return {
        "each final message is an answer, and files are discarded": (
            answers == {(RIGHT, 60), (WRONG, 95)}
        ),
        "each client votes on both answers, with reasons": (
            voters.count("claude-judge") == voters.count("codex-judge") == 2
        ),
        "the votes outweigh the stated confidence": (
            not completed.returncode and RIGHT in project.waggle("diff", winner["id"]).stdout
        ),
        "`waggle cost` counts each vote": costs["answers"] == 2,
    }


def write_section(programs: Mapping[str, Path], page: Path, *, verbose: bool = False) -> bool:
    """Run the scenario in each mode, write its table into `page`; return whether all passed."""
    with tempfile.TemporaryDirectory(prefix="waggle-answers-") as directory:
        outcomes = {
            f"`{mode}`": run_scenario(mode, programs, Path(directory, str(number)), verbose=verbose)
            for number, mode in enumerate(MODES)
        }
    return work_queue.write_table(page, HEADING, outcomes)


if __name__ == "__main__":
    work_queue.main(write_section)
