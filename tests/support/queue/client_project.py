"""A project whose queue is worked on by a coding client that records what it is told."""

from __future__ import annotations

import json

from tests.support.race.workspace import InProcessWorkspace

CLIENT = """
import json, os, sys
resumed = None
for request in map(json.loads, sys.stdin):
    if request["method"] == "session/load":
        resumed = request["params"]["sessionId"]
    if request["method"] == "session/prompt":
        prompt = request["params"]["prompt"][0]["text"]
        seen = {"prompt": prompt, "resumed": resumed, "notes": open("notes.md").read()}
        reply = "Done."
        exec(ACTION)
        print(json.dumps(seen), file=open(LOG, "a"))
        content = {"type": "text", "text": reply}
        update = {"sessionUpdate": "agent_message_chunk", "content": content}
        params = {"sessionId": os.environ["WAGGLE_RUN"], "update": update}
        print(json.dumps({"jsonrpc": "2.0", "method": "session/update", "params": params}))
    result = {"protocolVersion": 1, "sessionId": os.environ["WAGGLE_RUN"], "stopReason": "end_turn"}
    result["agentCapabilities"] = {"loadSession": True}
    print(json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": result}), flush=True)
"""


class ClientProject(InProcessWorkspace):
    def work(self, action, *args):
        """Run an ACP agent that executes `action`, and return what it saw at each start."""
        log = self.directory / "seen"
        log.write_text("")
        agent = self.write_agent("client", f"LOG = {str(log)!r}\nACTION = {action!r}\n{CLIENT}")
        options = args or ("--no-reviewer",)
        ran = self.waggle("work", "--no-box", "--test=true", f"--agent=acp:{agent}", *options)
        self.output = str(ran)
        return [json.loads(line) for line in log.read_text().splitlines()]
