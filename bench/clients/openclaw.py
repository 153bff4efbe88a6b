"""Check that OpenClaw can use waggle after nothing but `waggle init --agent openclaw`.

    python -m bench.clients.openclaw [--install DIR] [--out FILE]

OpenClaw needs Node.js 24.16 or later on PATH. It runs one turn outside the repository, in which the
scripted model reads the skill, records a fact and adds a task. A second device must see both.
"""

from __future__ import annotations

import argparse
import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from bench.clients.install import PACKAGES, install
from bench.clients.model import ScriptedModel
from bench.clients.protocols import NAME
from bench.clients.race import SampleProject, create_sample_project
from bench.clients.script import Conversation, Reply
from bench.clients.settings import KEY
from bench.pages import get_page, write_results_section

TURN_TIMEOUT_S = 600
FACT = "in the south"
TITLE = "Move the hive"
OFFLINE_ENVIRONMENT = {
    "DO_NOT_TRACK": "1",
    "OPENCLAW_DISABLE_BONJOUR": "1",
    "OPENCLAW_NO_AUTO_UPDATE": "1",
    "OPENCLAW_OFFLINE": "1",
    "OPENCLAW_SKIP_CHANNELS": "1",
}
_SETTINGS = """\
// Written by hand, in JSON5.
{
  update: { checkOnStart: false },
  telemetry: { enabled: false },
  discovery: { mdns: { mode: 'off' } },
  memory: { search: { enabled: false } }, // it would call an embedding service
  agents: { defaults: { model: { primary: 'scripted/%(name)s' } } },
  models: { catalogRefresh: { enabled: false }, providers: { scripted: %(provider)s } },
}
"""
_SKILL_LOCATION = re.compile(r"<location>([^<]*/waggle/SKILL\.md)</location>")
_SKILL_BODY_PHRASE = "Your shell does not start there"
_CALLS: tuple[tuple[str, dict[str, str]], ...] = (
    ("waggle__fact_add", {"entity": "hive", "attribute": "place", "value": FACT}),
    ("waggle__task_add", {"title": TITLE}),
    ("waggle__sync", {}),
)


class OpenClawScript:
    """The scripted model's behavior."""

    def __init__(self) -> None:
        self.listed = False
        self.loaded = False

    def __call__(self, conversation: Conversation) -> Reply:
        """Read the skill, then call waggle's tools."""
        location = _SKILL_LOCATION.search(conversation.text)
        if location is None:
            return Reply(text="There is no such skill.")
        self.listed = True
        if conversation.results == 0:
            return Reply(tool="read", arguments={"path": location[1]})
        self.loaded = _SKILL_BODY_PHRASE in conversation.text
        if conversation.results > len(_CALLS):
            return Reply(text="It is noted.")
        tool, arguments = _CALLS[conversation.results - 1]
        # OpenClaw keeps MCP tools in a catalog, and offers one tool that calls them.
        return Reply(tool="tool_call", arguments={"id": tool, "args": arguments})


def configure_openclaw(home: Path, model: str) -> Path:
    """Write settings for the scenario at the URL `model` into `home`, and return their path."""
    provider = {
        "baseUrl": f"{model}/v1",
        "apiKey": KEY,
        "api": "openai-completions",
        "models": [{"id": NAME, "name": NAME, "contextWindow": 200_000}],
    }
    path = home / ".openclaw" / "openclaw.json"
    path.parent.mkdir(mode=0o700)
    path.write_text(_SETTINGS % {"name": NAME, "provider": json.dumps(provider)}, encoding="utf-8")
    return path


def _create_devices(work: Path, programs: Path, model: str) -> tuple[SampleProject, SampleProject]:
    """Return two clones of one remote, each with its own home directory."""
    first = create_sample_project(work / "one", programs, model)
    second = create_sample_project(work / "two", programs, model)
    hub = str(work / "hub.git")
    first.run("git", "clone", "-q", "--bare", ".", hub).check_returncode()
    for device in (first, second):
        device.run("git", "remote", "add", "origin", hub).check_returncode()
        device.waggle("init", "--remote", "origin").check_returncode()
        device.run("git", "fetch", "-q").check_returncode()
        device.run("git", "reset", "-q", "--hard", "origin/main").check_returncode()
    return first, second


def _run_turn(device: SampleProject) -> None:
    """Run one turn in the home directory. As for a service, PATH need not lead to waggle."""
    subprocess.run(
        ("openclaw", "agent", "--local", "--agent", "main", "--message", "Note where the hive is."),
        cwd=device.environ["HOME"],
        env={name: device.environ[name] for name in ("HOME", "PATH")} | OFFLINE_ENVIRONMENT,
        stdin=subprocess.DEVNULL,
        check=False,
        timeout=TURN_TIMEOUT_S,
    )


def check_connection(programs: Path, work: Path) -> dict[str, bool]:
    """Connect OpenClaw, run a turn, disconnect it, and return the result of each check."""
    script = OpenClawScript()
    with ScriptedModel(script) as model:
        url = model.get_scenario_url("repair")
        first, second = _create_devices(work, programs, url)
        settings = configure_openclaw(Path(first.environ["HOME"]), url)
        before = settings.read_bytes()
        path = f"PATH={Path(sys.executable).parent}:{first.environ['PATH']}"
        first.run("env", path, "waggle", "init", "--agent", "openclaw").check_returncode()
        _run_turn(first)
    second.waggle("init").check_returncode()
    second.waggle("sync").check_returncode()
    facts = second.waggle("fact", "get", "hive").stdout
    tasks = second.waggle("task", "list").stdout
    first.waggle("init", "--agent", "openclaw", "--remove").check_returncode()
    return {
        "it lists the skill to its model": script.listed,
        "the model can read the skill": script.loaded,
        "another device sees the fact that it records": FACT in facts,
        "another device sees the task that it adds": TITLE in tasks,
        "`--remove` restores its settings and their comments": settings.read_bytes() == before,
    }


def main() -> None:
    """Install OpenClaw, test it, and write its section of the page."""
    parser = argparse.ArgumentParser(prog="python -m bench.clients.openclaw", description=__doc__)
    parser.add_argument("--install", type=Path, default=Path.home() / ".cache" / "waggle-clients")
    parser.add_argument("--out", type=Path, default=get_page("clients"))
    args = parser.parse_args()
    programs = install("openclaw", args.install)
    with tempfile.TemporaryDirectory(prefix="waggle-openclaw-") as work:
        checks = check_connection(programs, Path(work))
    lines = ["## OpenClaw after `waggle init --agent openclaw`", ""]
    lines += [f"| check | {PACKAGES['openclaw'].version} |", "|---|---|"]
    lines += [f"| {check} | {'yes' if passed else 'no'} |" for check, passed in checks.items()]
    write_results_section(args.out, "\n".join(lines))


if __name__ == "__main__":
    main()
