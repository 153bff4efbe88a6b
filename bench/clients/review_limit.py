"""Run `waggle work --land` with the real Claude Code and Codex while the reviewer is at its limit.

    python -m bench.clients.review_limit [--install DIR] [--out FILE] [--verbose]

The queue has three tasks, and the first attempt at the second one is a stub that passes the tests.
The reviewer reaches its usage limit after one review. The model records each decision that it
serves, and what the target contains at that moment.
"""

from __future__ import annotations

import json
import re
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Mapping
from pathlib import Path

from msgspec import Struct

from bench.clients.model import ScriptedModel
from bench.clients.scenarios import create_project, main, run_then_reply, write_table
from bench.clients.script import TEST, Conversation, Reply
from bench.clients.settings import KEY

REVIEW_REQUEST = "Review a change that another agent made"
PARTS = ("first", "second", "third")
REJECTION = "This is only a stub."
_REPORT = "I wrote it.\n\nCOMMIT MESSAGE:\nAdd a part"
"""Clients send the latest commits to the model, so those must not look like a task."""
_TASK = re.compile(r"(?<!- )Write the file (\w+)\.txt")


class Night(Struct, frozen=True, kw_only=True):
    """Who works, and whose limit is reached for how long."""

    author: str
    limited: str
    options: tuple[str, ...]
    limit_s: int


NIGHTS = {
    "claude reviews in place of codex": Night(
        author="claude", limited="codex", options=("--agent=claude", "--agent=codex"), limit_s=7200
    ),
    "the worker waits for codex": Night(
        author="claude", limited="codex", options=("--agent=claude", "--reviewer=codex"), limit_s=90
    ),
    "the worker waits for claude": Night(
        author="codex", limited="claude", options=("--agent=codex", "--reviewer=claude"), limit_s=90
    ),
}


class LimitScript:
    """Plays the author and the reviewers, one of which reaches its limit."""

    def __init__(self, night: Night) -> None:
        self.read_target: Callable[[str], str] = lambda _part: ""
        self.attempts: Counter[str] = Counter()
        self.approved: set[str] = set()
        self.landed_early: set[str] = set()
        """The parts that were on the target when they were still being reviewed."""
        self.refusals = 0
        self._night = night
        self._limit_ends = 0

    def __call__(self, conversation: Conversation) -> Reply:
        """Return the model's next step in `conversation`."""
        task = _TASK.search(conversation.text)
        if task is None or not conversation.tools:  # a title, for example
            return Reply(text="Work")
        is_limited = self._night.limited == ("claude" if "Bash" in conversation.tools else "codex")
        if is_limited and time.time() < self._limit_ends:
            self.refusals += 1
            return Reply(limit_ends=self._limit_ends)
        if REVIEW_REQUEST not in conversation.text:
            return self._write_part(conversation, task[1])
        if is_limited and not self._limit_ends:
            self._limit_ends = int(time.time()) + self._night.limit_s
        return self._review_part(conversation, task[1])

    def _write_part(self, conversation: Conversation, part: str) -> Reply:
        if not conversation.results:
            self.attempts[part] += 1
        is_stub = part == PARTS[1] and REJECTION not in conversation.text
        content = "stub" if is_stub else "complete"
        return run_then_reply(conversation, f"echo {content} > {part}.txt", _REPORT)

    def _review_part(self, conversation: Conversation, part: str) -> Reply:
        if self.read_target(part):
            self.landed_early.add(part)
        if "+stub" in conversation.text:
            return Reply(text=f"{REJECTION}\nRISK: high\nREJECT")
        self.approved.add(part)
        return Reply(text="It is complete.\nRISK: low\nAPPROVE")


def run_night(
    night: Night, programs: Mapping[str, Path], directory: Path, *, verbose: bool = False
) -> dict[str, bool]:
    """Process the tasks in a new project; return each check and its outcome."""
    script = LimitScript(night)
    with ScriptedModel(script) as model:
        project = create_project(directory, programs, model.get_scenario_url("repair"))
        del project.environ["ANTHROPIC_API_KEY"]  # only subscribers have a usage limit
        project.environ["CLAUDE_CODE_OAUTH_TOKEN"] = KEY
        script.read_target = lambda part: project.run("git", "show", f"main:{part}.txt").stdout
        project.waggle("init")
        for part in PARTS:
            project.waggle("task", "add", f"Write the file {part}.txt", "--assignee", night.author)
        worked = project.waggle("work", *night.options, "--test", TEST, "--jobs=1", "--land")
        if verbose:
            print(worked.stdout, worked.stderr, project.waggle("status").stdout, flush=True)
        summary = json.loads(project.waggle("status", "--json").stdout)["work"]
    landed = {part: script.read_target(part).strip() for part in PARTS}
    return {
        "the reviewer reaches its limit, and is then left alone": script.refusals == 1,
        "nothing lands before its review": not script.landed_early and not summary["unreviewed"],
        "every change is approved and lands, except the stub": (
            script.approved == {*PARTS} and landed == dict.fromkeys(PARTS, "complete")
        ),
        "only the rejected work is done again": script.attempts == Counter([*PARTS, PARTS[1]]),
        "the worker exits with 0": worked.returncode == 0,
    }


def write_section(programs: Mapping[str, Path], page: Path, *, verbose: bool = False) -> bool:
    """Run each night, write their table into `page`, and return whether all checks passed."""
    with tempfile.TemporaryDirectory(prefix="waggle-limit-") as directory:
        outcomes = {
            name: run_night(night, programs, Path(directory, str(number)), verbose=verbose)
            for number, (name, night) in enumerate(NIGHTS.items())
        }
    return write_table(page, "A reviewer at its usage limit", outcomes)


if __name__ == "__main__":
    main(write_section)
