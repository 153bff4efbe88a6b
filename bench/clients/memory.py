"""Check that a memory written by Claude Code on one device reaches its model on another."""

from __future__ import annotations

import re
import tempfile
from pathlib import Path

from bench.clients.model import ScriptedModel
from bench.clients.race import SampleProject, create_sample_project
from bench.clients.script import Conversation, Reply
from bench.pages import write_results_section
from waggle.agents import command_lines

FACT = "the hive stands in the south"
_DIRECTORY = re.compile(r"file-based memory at `([^`]+)`")


class MemoryScript:
    """A scripted model that saves a fact to the client's memory, then checks if it is sent back."""

    def __init__(self) -> None:
        self.knew = False

    def __call__(self, conversation: Conversation) -> Reply:
        """Write the fact, then its line in the index."""
        match = _DIRECTORY.search(conversation.text)
        if conversation.results == 0:
            self.knew = FACT in conversation.text
        if match is None or self.knew or conversation.results > 1:
            return Reply(text="I know.")
        name, text = (
            ("hive.md", f"---\nname: hive\nmetadata:\n  type: project\n---\n\nIndeed {FACT}.\n"),
            ("MEMORY.md", f"- [Hive](hive.md) — {FACT}\n"),
        )[conversation.results]
        return Reply(tool="Write", arguments={"file_path": match[1] + name, "content": text})


def is_memory_shared(programs: Path) -> bool:
    """Return whether a fact saved on one device is sent to the model on another."""
    model = MemoryScript()
    with (
        ScriptedModel(model) as server,
        tempfile.TemporaryDirectory(prefix="waggle-memory-") as work,
    ):
        first = create_sample_project(
            Path(work) / "one", programs, server.get_scenario_url("repair")
        )
        first.run("git", "init", "-q", "--bare", "../hub").check_returncode()
        first.run("git", "remote", "add", "origin", str(first.directory / "hub")).check_returncode()
        first.run("git", "push", "-q", "-u", "origin", "main").check_returncode()
        second = create_sample_project(
            Path(work) / "two", programs, server.get_scenario_url("repair")
        )
        for args in (
            ("remote", "add", "origin", str(first.directory / "hub")),
            ("fetch", "-q"),
            ("reset", "-q", "--hard", "origin/main"),
        ):
            second.run("git", *args).check_returncode()
        for device in (first, second):
            device.waggle("init").check_returncode()
            device.waggle("share", "--claude").check_returncode()
        _run_claude(first)
        for device in (first, second):
            device.waggle("sync").check_returncode()
        _run_claude(second)
    return model.knew


def _run_claude(project: SampleProject) -> None:
    start = command_lines.build_launch(
        command_lines.resolve_agent_spec("claude"), "Where is the hive?", sandboxed=True
    )
    variables = (f"{name}={value}" for name, value in start.env.items())
    project.run("env", *variables, *start.argv, start.stdin.decode())


def write_section(programs: Path, page: Path) -> None:
    """Run the check and write its section of the page."""
    answer = "yes" if is_memory_shared(programs) else "no"
    line = f"A memory saved on one device is sent to the model on another: {answer}."
    write_results_section(page, f"## Claude Code's memory with `waggle share --claude`\n\n{line}")
