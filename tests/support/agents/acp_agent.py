"""A minimal Agent Client Protocol agent for tests: `acp_agent.py SCENARIO MARKS`.

It records the messages and permissions that it receives in the directory MARKS.
"""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path
from typing import Any

FIX = "def add(a, b):\n    return a + b\n"
SCENARIO, MARKS = sys.argv[1], Path(sys.argv[2])
SESSION_FILE = MARKS / "talk"
"""The saved conversation."""


def send(**message: object) -> None:
    sys.stdout.write(json.dumps({"jsonrpc": "2.0", **message}) + "\n")
    sys.stdout.flush()


def print_lines(*lines: str) -> None:
    sys.stdout.write("".join(f"{line}\n" for line in lines))


def receive() -> dict[str, Any]:
    line = sys.stdin.readline()
    if not line:
        raise SystemExit(0)
    message: dict[str, Any] = json.loads(line)
    with open(MARKS / f"{SCENARIO}.received", "a") as file:
        file.write(line)
    return message


def send_update(kind: str, /, **update: object) -> None:
    send(
        method="session/update",
        params={"sessionId": "s-1", "update": {"sessionUpdate": kind, **update}},
    )


def send_agent_message(text: str) -> None:
    send_update("agent_message_chunk", content={"type": "text", "text": "Info: I try again."})
    for chunk in (text[:7], text[7:]):
        send_update("agent_message_chunk", content={"type": "text", "text": chunk})


def send_adapter_error(text: str) -> None:
    """Report an error as Codex's adapter does: as a message in one chunk."""
    send_update("agent_message_chunk", content={"type": "text", "text": text})


def send_request(method: str, **params: object) -> dict[str, Any]:
    send(id=f"mine {method}", method=method, params={"sessionId": "s-1", **params})
    while (message := receive()).get("id") != f"mine {method}":
        pass
    return message


def request_permission(kind: str, **call: object) -> bool:
    """Report a tool call with its input, ask for permission, and return whether it was granted."""
    send_update(
        "tool_call", toolCallId="c", title=f"To {kind}", kind=kind, rawInput={}, status="pending"
    )
    send_update("tool_call_update", toolCallId="c", **call)
    options = [
        {"optionId": f"x-{option}", "name": option, "kind": option}
        for option in ("allow_always", "allow_once", "reject_once")
    ]
    message = send_request(
        "session/request_permission", toolCall={"toolCallId": "c"}, options=options
    )
    allowed: bool = message["result"]["outcome"].get("optionId") == "x-allow_once"
    send_update("tool_call_update", toolCallId="c", status="completed" if allowed else "failed")
    return allowed


def fix_bug() -> None:
    Path("calc.py").write_text(FIX)


def run_scenario(prompt: str) -> str:
    """Play the scenario and return the turn's stop reason."""
    if SCENARIO == "asks":
        inside_path, outside_path = os.path.join(os.getcwd(), "calc.py"), "/etc/hosts"
        test = (MARKS / "test").read_text()
        allowed = {
            "edits": request_permission("edit", locations=[{"path": inside_path}]),
            "edits elsewhere": request_permission(
                "edit", locations=[{"path": inside_path}, {"path": outside_path}]
            ),
            "edits nothing": request_permission("edit", locations=[{"path": "a\0b"}]),
            "edits git": request_permission(
                "edit", locations=[{"path": os.path.join(os.getcwd(), ".git")}]
            ),
            "tests": request_permission("execute", rawInput={"command": test}),
            "tests there": request_permission(
                "execute", rawInput={"command": f"cd {os.getcwd()} && {test}"}
            ),
            "tests elsewhere": request_permission(
                "execute", rawInput={"command": f"cd /etc && {test}"}
            ),
            "runs": request_permission("execute", rawInput={"command": "touch calc.py"}),
            "fetches": request_permission("fetch", rawInput={"url": "https://example.invalid"}),
        }
        (MARKS / "allowed").write_text(json.dumps(allowed))
    if SCENARIO == "strange":
        print_lines("no JSON at all, 3 passed", '{"id": 1, "result"', "[" * 100_000, "7", "null")
        print_lines(json.dumps({"method": "session/update", "params": "x" * 9_000_000}))
        print_lines(
            '{"method": ["session/update"], "params": 3, "id": []}', '{"id": 99, "result": 1}'
        )
        send_update(
            "tool_call", toolCallId=["c"], title={}, kind=[], rawInput=3, content=4, status=[]
        )
        for amount in ("much", float("inf"), float("nan"), -1):
            send_update("usage_update", cost={"amount": amount, "currency": "USD"})
        (MARKS / "refused").write_text(
            json.dumps(send_request("fs/read_text_file", path="/etc/hosts"))
        )
    if SCENARIO == "forgets" and not SESSION_FILE.exists():
        SESSION_FILE.touch()
        send_adapter_error("You've hit your usage limit.")
        return "end_turn"
    if SCENARIO == "dies":
        fix_bug()
        sys.stderr.write("it broke\n")
        sys.stderr.flush()
        os._exit(7)
    if SCENARIO == "plans":
        send_agent_message("I looked.\n- name the bees\n- count them")
        return "end_turn"
    if SCENARIO == "limit":
        send_adapter_error("You've hit your usage limit. Try again in 3 hours.")
        return "end_turn"
    if SCENARIO in {"waits", "deaf", "upset"} or (
        SCENARIO == "remembers" and not SESSION_FILE.exists()
    ):
        SESSION_FILE.write_text(prompt)
        fix_bug()
        send_agent_message("I wait. ")
        send_update("tool_call", toolCallId="w", title="wait", kind="other", status="completed")
        while receive().get("method") != "session/cancel" or SCENARIO == "deaf":
            pass
        return "cancelled" if SCENARIO == "waits" else ""
    fix_bug()
    send_agent_message("It adds now, and reports a lost connection.")
    return "end_turn"


def main() -> None:
    options = [
        {"value": option, "name": option} for option in ("auto", "acceptEdits", "bypassPermissions")
    ]
    is_authenticated = False
    mode = {"id": "m", "category": "mode", "type": "select", "options": options}
    while True:
        message = receive()
        method, params, answer = message.get("method"), message.get("params"), {}
        if method == "initialize":
            can_load = {"loadSession": SCENARIO != "forgets"}
            auth_methods = [{"id": "browser"}, {"id": "some-api-key"}]
            answer = {
                "protocolVersion": 1, "agentCapabilities": can_load, "authMethods": auth_methods,
                "agentInfo": {"name": "codex-acp"},
            }  # fmt: skip
        elif method == "authenticate" and params:
            is_authenticated = params["methodId"] == "some-api-key"
        elif method == "session/new" and SCENARIO == "locked" and not is_authenticated:
            send(id=message["id"], error={"code": -32000, "message": "Authentication required"})
            continue
        elif method == "session/new":
            answer = {"sessionId": "s-1", "configOptions": [mode]}
        elif method == "session/load":
            send_agent_message(f"I was told: {SESSION_FILE.read_text()}")
            answer = {"configOptions": [mode]}
        elif method == "session/prompt" and params:
            stop_reason = run_scenario(params["prompt"][0]["text"])
            send_update("usage_update", used=9, size=99, cost={"amount": 0.5, "currency": "USD"})
            answer = {"stopReason": stop_reason, "usage": {"totalTokens": 70}}
            if not stop_reason:
                send(id=message["id"], error={"code": -32603, "message": "Connection aborted"})
                continue
        if "id" in message:
            send(id=message["id"], result=answer)


if __name__ == "__main__":
    main()
