"""A scripted client that asks a question, and continues with the answer."""

from __future__ import annotations

import sys

from tests.support.race.workspace import FIX, Workspace

SECRET = "ghp_" + "aB3dE6gH9jK2mN5pQ8sT1vW4yZ7bC0eF3hJ6"
WRITE_FIX = f"open('calc.py', 'w').write({FIX!r})\n"
CLIENT = f"""#!{sys.executable} -S
import json, os, sys
path = os.path.expanduser("~/.claude/projects/here/talk.jsonl")
os.makedirs(os.path.dirname(path), exist_ok=True)
with open(path, "a+" if "--resume" in sys.argv else "w+") as file:
    file.write(json.dumps(sys.stdin.read()) + "\\n")
    file.seek(0)
    prompts = [json.loads(row) for row in file]
text = "QUESTION: Round " + str(len(prompts)) + "?"
if len(prompts) == 1:
    open("partial.txt", "w").write("begun")
if len(prompts) == 3:
    {WRITE_FIX}
    json.dump(prompts, open("prompts.json", "w"))
    text = "Done.\\n\\nCOMMIT MESSAGE:\\nFix add\\n\\nIt subtracted."
message = dict(content=[dict(type="text", text=text)])
print(json.dumps(dict(type="assistant", session_id="talk", message=message)))
usage = dict(m=dict(inputTokens=100 * len(prompts)))
print(json.dumps(dict(type="result", total_cost_usd=len(prompts), modelUsage=usage)))
"""
"""Asks twice, then finishes. Like Claude Code, it reports the whole conversation's cost."""


def install_client(workspace: Workspace) -> None:
    """Put the scripted client on PATH as `claude`."""
    path = workspace.agents / "claude"
    path.write_text(CLIENT)
    path.chmod(0o755)
    workspace.env["PATH"] = f"{workspace.agents}:{workspace.env['PATH']}"
