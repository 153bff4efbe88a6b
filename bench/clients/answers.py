"""Have the real Claude Code and Codex answer a question and vote, against the scripted model.

    python -m bench.clients.answers [--install DIR] [--out FILE] [--verbose]

Claude Code makes its model speak again after its answer and after its votes, with and without a
schema. This says nothing about a real model's accuracy.
"""

from __future__ import annotations

import json
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from msgspec import Struct

from bench.clients import scenarios
from bench.clients.model import ScriptedModel
from bench.clients.race import SampleProject
from bench.clients.script import Conversation, Reply, build_shell_call

HEADING = "Answers and votes when Claude Code speaks again"
QUESTION = "Why does add give wrong sums?"
VOTE_REQUEST = "Judge the answers that other agents gave"


class Variant(Struct, frozen=True):
    """A way of asking for a port."""

    schema: str = ""
    obeys_schema: bool = True
    agents: tuple[str, ...] = scenarios.CLIENTS
    served_schemas: int = 0
    """The number of clients that must pass the schema on to the model."""


INTEGER = '{"type": "integer"}'
VARIANTS = {
    "no schema": Variant(),
    "a schema": Variant(INTEGER, served_schemas=2),
    "a model that ignores it": Variant(INTEGER, obeys_schema=False, served_schemas=2),
    "a schema that the clients refuse": Variant('{"type": "integer", "x-unit": "port"}'),
    "`NAME=CLIENT:MODEL OPTIONS`": Variant(
        INTEGER,
        agents=("a=claude:opus --max-turns 20", "b=codex:scripted-1 -c model_verbosity=low"),
        served_schemas=2,
    ),
}
INTERRUPTIONS = ("a Stop hook", "a background task", "a subagent")
TAKEN_PORT, FREE_PORT = 8000, 8002
SUBAGENT_TASK = "Look at the ports by yourself"
AFTERWORD = "That has finished too."
SCHEMA_TOOL = "StructuredOutput"
_STOP_HOOK = """grep -q '"stop_hook_active":true' || { echo Check the list. >&2; exit 2; }"""


class PortScript:
    """Plays Claude Code's model, which finds the free port, and Codex's, which does not."""

    def __init__(self, interruption: str, variant: Variant) -> None:
        self._interruption = interruption
        self._variant = variant
        self.clients_with_schema: set[bool] = set()
        self.afterwords = 0

    def __call__(self, conversation: Conversation) -> Reply:
        """Return the model's next step in `conversation`."""
        text = conversation.text
        is_claude = "Bash" in conversation.tools
        if not conversation.tools:
            return Reply(text="Ports")
        if SUBAGENT_TASK in text and QUESTION not in text:
            return Reply(text="ANSWER: 1\nVOTE 1: DOWN\nVOTE 2: DOWN")
        if is_claude and not conversation.results and (call := self._interrupt(conversation)):
            return call
        has_schema = conversation.has_schema or SCHEMA_TOOL in conversation.tools
        if has_schema:
            self.clients_with_schema.add(is_claude)
        reply = self._conclude(conversation, is_claude=is_claude, has_schema=has_schema)
        if reply.text in text if reply.text else "output provided successfully" in text:
            self.afterwords += 1
            return Reply(text=AFTERWORD)
        return reply

    def _interrupt(self, conversation: Conversation) -> Reply | None:
        """Return a call that ends after the model's turn, if the scenario has one."""
        if self._interruption == "a subagent":
            task = {"description": "Look", "prompt": SUBAGENT_TASK, "run_in_background": True}
            return Reply(tool="Agent", arguments=task)
        call = build_shell_call(conversation, "sleep 2")
        if self._interruption == "a background task" and call:
            return Reply(tool=call.tool, arguments={**call.arguments, "run_in_background": True})
        return None

    def _conclude(self, conversation: Conversation, *, is_claude: bool, has_schema: bool) -> Reply:
        text = conversation.text
        if VOTE_REQUEST in text:
            is_first = text.index(f"> {FREE_PORT}") < text.index(f"> {TAKEN_PORT}")
            up, down = (1, 2) if is_first else (2, 1)
            return Reply(text=f"VOTE {up}: UP - it is free\nVOTE {down}: DOWN - it is taken")
        port = FREE_PORT if is_claude else TAKEN_PORT
        if not (has_schema and self._variant.obeys_schema):
            return Reply(text=f"ANSWER: {port}")
        if is_claude:
            return Reply(tool=SCHEMA_TOOL, arguments={"value": port})
        return Reply(text=json.dumps({"value": port}))


def run_variant(
    interruption: str,
    variant: Variant,
    programs: Mapping[str, Path],
    directory: Path,
    *,
    verbose: bool = False,
) -> bool:
    """Return whether both clients deliver their answers and their votes in one race."""
    script = PortScript(interruption, variant)
    with ScriptedModel(script) as model:
        project = scenarios.create_project(directory, programs, model.get_scenario_url("repair"))
        # waggle switches background tasks off, but a user's settings take precedence.
        content: dict[str, Any] = {"env": {"CLAUDE_CODE_DISABLE_BACKGROUND_TASKS": "0"}}
        if interruption == "a Stop hook":
            content["hooks"] = {"Stop": [{"hooks": [{"type": "command", "command": _STOP_HOOK}]}]}
        settings = directory / "home" / ".claude" / "settings.json"
        settings.parent.mkdir(exist_ok=True)
        settings.write_text(json.dumps(content), encoding="utf-8")
        options = [f"--agent={agent}" for agent in variant.agents]
        if variant.schema:
            options.append(f"--schema={variant.schema}")
        completed = project.waggle("race", "--answer", QUESTION, *options)
    if verbose:
        print(f"{interruption}, {variant}\n{completed.stdout}{completed.stderr}", flush=True)
    entries = _read_entries(project)
    answers = {entry.get("text") for entry in entries if entry["kind"] == "candidate.publish"}
    reasons = sorted(entry["reason"] for entry in entries if entry.get("reason"))
    return (
        not completed.returncode
        and answers == {str(TAKEN_PORT), str(FREE_PORT)}
        and reasons == ["it is free"] * 2 + ["it is taken"] * 2
        and len(script.clients_with_schema) == variant.served_schemas
        and script.afterwords > 0
    )


def _read_entries(project: SampleProject) -> list[dict[str, Any]]:
    listed = json.loads(project.waggle("log", "--limit=0", "--json").stdout)["entries"]
    return [json.loads(entry["line"]) for entry in listed]


def write_section(programs: Mapping[str, Path], page: Path, *, verbose: bool = False) -> bool:
    """Run all scenarios, write their table into `page`; return whether all passed."""
    with tempfile.TemporaryDirectory(prefix="waggle-answers-") as directory:
        deliveries: dict[str, dict[str, bool]] = {name: {} for name in INTERRUPTIONS}
        for interruption, checks in deliveries.items():
            for name, variant in VARIANTS.items():
                place = Path(tempfile.mkdtemp(dir=directory))
                checks[f"both clients answer and vote, with {name}"] = run_variant(
                    interruption, variant, programs, place, verbose=verbose
                )
    return scenarios.write_table(page, HEADING, deliveries)


if __name__ == "__main__":
    scenarios.main(write_section)
