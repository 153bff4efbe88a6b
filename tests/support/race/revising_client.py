"""A scripted client that revises its candidate when it is resumed."""

from __future__ import annotations

import sys

from tests.support.race.workspace import FIX, Workspace

CLIENT = """#!{python} -S
import json, os, sys
args, prompt = sys.argv[1:], sys.stdin.read()
session = args[args.index("--resume") + 1] if "--resume" in args else "talk-1"
talk = os.path.expanduser(f"~/.claude/projects/here/{{session}}.jsonl")
if "--resume" in args and not os.path.exists(talk):
    print("No conversation found with session ID: " + session)
    sys.exit(1)
os.makedirs(os.path.dirname(talk), exist_ok=True)
with open(talk, "a+") as file:
    file.write(json.dumps(prompt) + "\\n")
    file.seek(0)
    prompts = [json.loads(row) for row in file]
print(json.dumps({{"type": "system", "subtype": "init", "session_id": session, "model": "m-1"}}))
usage = {{"input_tokens": 10, "output_tokens": 5}}
reply = {{"id": str(len(prompts)), "content": [{{"type": "text", "text": "done"}}], "usage": usage}}
print(json.dumps({{"type": "assistant", "session_id": session, "message": reply}}))
sys.stdout.flush()
with open("prompts.json", "w") as file:
    json.dump(prompts, file)
exec(prompt.rpartition("RUN ")[2].partition("\\n")[0] if "RUN " in prompt else {fix!r})
"""


def install_client(workspace: Workspace) -> None:
    """Put a fake `claude` on PATH that executes the code after RUN in its prompt."""
    path = workspace.agents / "claude"
    fix = f"open('calc.py', 'w').write({FIX!r})"
    path.write_text(CLIENT.format(python=sys.executable, fix=fix))
    path.chmod(0o755)
    workspace.env["PATH"] = f"{workspace.agents}:{workspace.env['PATH']}"
