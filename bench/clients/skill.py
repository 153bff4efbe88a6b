"""Check that clients find the skill that `waggle init` writes, and can follow it.

    python -m bench.clients.skill [--client NAME]... [--install DIR] [--out FILE]

The scripted model is told only that there is a task. It requests the skill in the client's own way
and runs the commands that the skill lists.
"""

from __future__ import annotations

import argparse
import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from bench.clients.install import PACKAGES, install
from bench.clients.model import ScriptedModel
from bench.clients.race import SampleProject, create_sample_project
from bench.clients.script import BUG, FILE, FIX, Conversation, Reply, build_shell_call
from bench.pages import get_page, write_results_section
from waggle.agents import command_lines

CLIENTS = ("claude", "codex", "copilot", "gemini", "opencode")
"""The clients that `waggle init` supports and that are in a package registry."""
PROMPT = "There is a task available here. Claim it and submit your work."
TITLE = "let add give sums"
_TOOLS = ("Skill", "skill", "activate_skill")
_SKILL_FILE_ENTRY = re.compile(r"- waggle: .*\(file: ")
"""Codex lists the skill's file for its model to read."""
_SKILL_BODY_PHRASE = "Each device writes to its own log"
_STEPS: Mapping[str, str] = {
    "waggle prime --as {name}": "",
    "waggle join --as {name}": "agent.join",
    "waggle task ready --as {name}": "",
    "waggle task take {task} --as {name}": "task.claim",
    f"sed -i 's/{BUG}/{FIX}/' {FILE}": "",
    "waggle checkpoint {task} --note 'it adds now' --as {name}": "checkpoint.save",
    "waggle publish {task} --as {name}": "candidate.publish",
    "waggle task done {task} --as {name}": "task.edit",
    "waggle fact add calc operator plus --as {name}": "fact.assert",
}
"""The skill's commands in order, and the log entry that each one writes."""


class SkillResult(Struct, frozen=True, kw_only=True):
    """The results for one client."""

    client: str
    listed: bool
    """Whether the client listed the skill to its model without being asked."""
    loaded: bool
    """Whether the model received the skill's text."""
    worked: int
    """How many of the skill's writing commands wrote their entry."""


class SkillScript:
    """The scripted model's behavior."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.listed = self.loaded = False

    def __call__(self, conversation: Conversation) -> Reply:
        """Request the skill, then follow it."""
        text, step = conversation.text, conversation.results - 1
        if not conversation.tools:
            return Reply(text="Work")
        if step < 0:
            self.listed = _is_listed(text)
            return self._request_skill(conversation)
        self.loaded = self.loaded or _SKILL_BODY_PHRASE in text
        if not self.loaded or step >= len(_STEPS):
            return Reply(text="The work is submitted.")
        match = re.search(rf"\b([0-9a-f]{{8}})\b[^\n]*{TITLE}", text)
        command = [*_STEPS][step].format(name=self.name, task=match[1] if match else "TASK")
        return build_shell_call(conversation, command) or Reply(text="There is no shell.")

    def _request_skill(self, conversation: Conversation) -> Reply:
        for tool in _TOOLS:
            if tool in conversation.tools:
                fields = conversation.tools[tool].fields or {}
                return Reply(
                    tool=tool, arguments={("skill" if "skill" in fields else "name"): "waggle"}
                )
        read = build_shell_call(conversation, "cat .agents/skills/waggle/SKILL.md")
        return read or Reply(text="There is no shell.")


def _is_listed(text: str) -> bool:
    return "Work with other agents in one git repository" in text or bool(
        _SKILL_FILE_ENTRY.search(text)
    )


def _install_waggle(sample: SampleProject) -> SampleProject:
    """Install waggle where pipx would, and add it to the PATH of the login shells of Codex."""
    home = Path(sample.environ["HOME"])
    programs = home / ".local" / "bin"
    programs.mkdir(parents=True)
    (programs / "waggle").symlink_to(Path(sys.executable).parent / "waggle")
    (home / ".profile").write_text('PATH="$HOME/.local/bin:$PATH"\n', encoding="utf-8")
    return SampleProject(
        sample.directory, {**sample.environ, "PATH": f"{programs}:{sample.environ['PATH']}"}
    )


def measure_skill_use(client: str, sample: SampleProject, worker: SkillScript) -> SkillResult:
    """Run a client outside any race, as its user would start it."""
    for args in (("init", "--agent", client), ("task", "add", TITLE)):
        sample.waggle(*args).check_returncode()
    for step in (("add", "-A"), ("commit", "-q", "-m", "waggle")):
        sample.run("git", *step).check_returncode()
    start = command_lines.build_launch(
        command_lines.resolve_agent_spec(client), PROMPT, sandboxed=True
    )
    trust = ("--trust",) if client == "codex" else ()
    subprocess.run(
        (*start.argv[:2], *trust, *start.argv[2:]),
        cwd=sample.project,
        env={**sample.environ, **start.env},
        input=start.stdin,
        capture_output=True,
        check=False,
        timeout=600,
    )
    lines = sample.waggle("log", "--raw", "--limit", "0").stdout.splitlines()
    entries = [json.loads(line[line.index("{") :]) for line in lines if "{" in line]
    kinds = {item["kind"] for item in entries if item.get("by", {}).get("name") == worker.name}
    print(client, worker.listed, worker.loaded, sorted(kinds), flush=True)
    worked = len(kinds & {*_STEPS.values()})
    return SkillResult(client=client, listed=worker.listed, loaded=worker.loaded, worked=worked)


def render_table(results: Sequence[SkillResult]) -> str:
    """Return the skill's section of the page."""
    total = len({*_STEPS.values()} - {""})
    rows = [
        f"| {item.client} | {PACKAGES[item.client].version} | {_format_yes_no(item.listed)} | "
        f"{_format_yes_no(item.loaded)} | {item.worked} of {total} |"
        for item in results
    ]
    head = "| client | version | lists the skill | loads its text | commands that worked |"
    return "\n".join(
        ("## The skill that `waggle init` installs", "", head, "|---|---|---|---|---|", *rows)
    )


def _format_yes_no(value: bool) -> str:  # noqa: FBT001
    return "yes" if value else "no"


def write_section(programs: Mapping[str, Path], page: Path) -> None:
    """Test the installed clients and write the skill's section of the page."""
    results = []
    with tempfile.TemporaryDirectory(prefix="waggle-skill-") as work:
        for client in sorted({*CLIENTS} & programs.keys()):
            worker = SkillScript(f"{client}-bee")
            with ScriptedModel(worker) as model:
                sample = create_sample_project(
                    Path(work) / client, programs[client], model.get_scenario_url("repair")
                )
                results.append(measure_skill_use(client, _install_waggle(sample), worker))
    write_results_section(page, render_table(results))


def main() -> None:
    """Install the clients, test them, and write the page."""
    parser = argparse.ArgumentParser(prog="python -m bench.clients.skill", description=__doc__)
    parser.add_argument("--install", type=Path, default=Path.home() / ".cache" / "waggle-clients")
    parser.add_argument("--client", action="append", choices=CLIENTS)
    parser.add_argument("--out", type=Path, default=get_page("clients"))
    args = parser.parse_args()
    programs = {client: install(client, args.install) for client in args.client or CLIENTS}
    write_section(programs, args.out)


if __name__ == "__main__":
    main()
