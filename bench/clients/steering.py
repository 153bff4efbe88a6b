"""Redirect the real Claude Code and Codex in the middle of a task, against the scripted model.

    python -m bench.clients.steering [--install DIR] [--out FILE] [--verbose]

The model has the agent write a file, and then stalls until the agent is interrupted. The requests
that follow show whether the client kept its conversation.
"""

from __future__ import annotations

import json
import tempfile
import threading
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench.clients import work_queue
from bench.clients.model import ScriptedModel
from bench.clients.script import TEST, Conversation, Reply, build_shell_call

TASK = "Write the shop's currency into currency.py"
MESSAGE = "Use Swiss francs."
EDITED = "Write the shop's currency into money.py"
REMEMBERED = "echo 'first step' > notes.txt"
"""A tool call that only the conversation holds."""
STALL_S_MAX = 120.0


class Script(work_queue.Script):
    """Stalls after the first step and after the message, and finishes after the edit."""

    def __init__(self) -> None:
        super().__init__()
        self.stalled = threading.Semaphore(0)
        self.ended = threading.Event()

    def __call__(self, conversation: Conversation) -> Reply:
        """Return the model's next step in `conversation`."""
        self.requests.append(conversation)
        if not conversation.tools:  # a title, for example
            return Reply(text="Work")
        if EDITED in conversation.text:
            command = "echo 'CURRENCY = \"CHF\"' > money.py"
            return work_queue.run_then_reply(conversation, command, "Done.", earlier_calls=1)
        if not conversation.results and MESSAGE not in conversation.text:
            return build_shell_call(conversation, REMEMBERED) or Reply()
        self.stalled.release()
        self.ended.wait(STALL_S_MAX)
        return Reply(text="I was not interrupted.")


def run_scenario(
    client: str, programs: Mapping[str, Path], directory: Path, *, verbose: bool = False
) -> dict[str, bool]:
    """Send `client` a message and then edit its task; return each check and its outcome."""
    script = Script()
    with ScriptedModel(script) as model, ThreadPoolExecutor(1) as pool:
        project = work_queue.create_project(directory, programs, model.get_scenario_url("repair"))
        project.waggle("init")
        task = json.loads(project.waggle("task", "add", TASK, "--json").stdout)["task"]["id"]
        options = ("--agent", client, "--test", TEST, "--no-join", "--no-reviewer", "--land")
        worker = pool.submit(project.waggle, "work", *options)
        script.stalled.acquire(timeout=STALL_S_MAX)
        remark = project.waggle("remark", task, MESSAGE)
        script.stalled.acquire(timeout=STALL_S_MAX)
        edit = project.waggle("task", "edit", task, "--title", EDITED)
        outputs = [remark, edit, worker.result(), project.waggle("transcript", task)]
        script.ended.set()
    if verbose:
        print(*(f"{output.stdout}{output.stderr}" for output in outputs), sep="\n", flush=True)
    told, edited = script.list_texts(MESSAGE), script.list_texts(EDITED)
    files = project.run("git", "ls-tree", "--name-only", "main").stdout.split()
    return {
        "`waggle remark` reports the delivery": "delivered to" in remark.stdout,
        "the message arrives in the same conversation": bool(told)
        and all("first step" in text for text in told),
        "so does the edited task": bool(edited)
        and all("first step" in text and MESSAGE in text for text in edited),
        "the message is given once": all(text.count(MESSAGE) == 1 for text in told),
        "the transcript shows the message": MESSAGE in outputs[-1].stdout,
        "the work from before and after lands": {"notes.txt", "money.py"} <= set(files),
    }


def write_section(programs: Mapping[str, Path], page: Path, *, verbose: bool = False) -> bool:
    """Redirect each client, write the table into `page`; return whether all checks passed."""
    with tempfile.TemporaryDirectory(prefix="waggle-steering-") as directory:
        outcomes = {
            client: run_scenario(client, programs, Path(directory, client), verbose=verbose)
            for client in work_queue.CLIENTS
        }
    return work_queue.write_table(page, "Redirecting a running agent", outcomes)


if __name__ == "__main__":
    work_queue.main(write_section)
