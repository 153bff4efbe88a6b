"""Stand-ins that review, compare and judge, and whose failure a test can switch on and off."""

from __future__ import annotations

import os
import sys

from waggle.agents.runs import availability

FAULTS = {
    "crash": "sys.exit(1)",
    "silence": "sys.exit(0)",
    "no decision": "print('I have looked at it.'); sys.exit(0)",
    "crash after its reply": "print(reply); sys.exit(3)",
    "kill after its reply": "print(reply, flush=True); os.kill(os.getpid(), 9)",
    "reply on standard error": "print(reply, 'quince-7', sep='\\n', file=sys.stderr); sys.exit(0)",
}
"""The ways in which a plain command gives no decision, although its `reply` is an approval."""
_CRITIC = """
import os, re, sys
marks, prompt = {marks!r}, sys.stdin.read()
def read(name):
    return open(marks + name).read() if os.path.exists(marks + name) else ""
kind = prompt.split()[0].lower()
open(marks + kind, "a").write("call\\n")
sections = re.split("(?m)^# (?:Change|Answer) .$", prompt)[1:]
if kind == "review":
    reply = "RISK: " + ("high" if "+risky" in prompt else "low") + "\\nAPPROVE"
elif kind == "compare":
    reply = "1"
else:
    reply = "VOTE 1: UP - fine\\nVOTE 2: UP - fine"
if faults := read(kind + ".fault").splitlines():
    turn = read("faults").count("call")
    with open(marks + "faults", "a") as calls:
        calls.write("call\\n")
    exec(faults[turn % len(faults)])
added = "".join(re.findall("(?m)^[+].*", prompt))  # the prompt may quote an earlier rejection
flawed = [read("flaw") in section for section in sections or [added]]
if kind == "review" and read("flaw") and flawed[0]:
    reply = "It is flawed.\\nREJECT"
elif kind == "compare":
    reply = "DEFECT: it is flawed\\n" + str(flawed.index(False) + 1)
elif kind == "judge":
    votes = ["DOWN - flawed" if is_flawed else "UP - fine" for is_flawed in flawed]
    reply = "\\n".join(f"VOTE {{n}}: {{vote}}" for n, vote in enumerate(votes, 1))
print(reply)
"""
# The events are those of `claude --output-format stream-json`.
_CLAUDE = """#!{python}
import json, os, sys, time
if sys.argv[1] in ("auth", "--version"):
    sys.exit()
marks, prompt = {marks!r}, sys.stdin.read()
model = sys.argv[sys.argv.index("--model") + 1]
role = "review" if prompt.startswith("Review") else "work"
open(marks + model + "-" + role, "a").write("call\\n")
def emit(**event):
    print(json.dumps(event))
if os.path.exists(marks + model + ".limit"):
    resets = int(time.time()) + int(open(marks + model + ".limit").read())
    if resets <= time.time():
        os.remove(marks + model + ".limit")
    emit(type="rate_limit_event", rate_limit_info=dict(status="rejected", resetsAt=resets))
    sys.exit(1)
text = "RISK: low\\nAPPROVE"
if role == "work":
    name, text = prompt.split()[0], "Done."
    open(name + ".txt", "w").write(name)
emit(type="assistant", message=dict(content=[dict(type="text", text=text)]))
if role == "review" and os.path.exists(marks + "afterword"):
    afterword, final = open(marks + "afterword").read().split("|")
    text = final if "> " + afterword in prompt else afterword
    emit(type="assistant", message=dict(content=[dict(type="text", text=text)]))
emit(type="result", subtype="success", result=text)
"""


def skip_waits(monkeypatch):
    """Make in-process workers repeat a failed review or vote immediately."""
    monkeypatch.setattr(availability, "QUICK_RETRIES_MS", (0, 0))
    monkeypatch.setattr(availability, "PAUSE_S_MIN", 0)


class Critic:
    """A plain command that approves everything except the text that `find_flaw_in` names.

    Its calls leave the marks `review`, `compare` and `judge`.
    """

    def __init__(self, team):
        self._marks = team.marks
        script = _CRITIC.format(marks=f"{team.marks}/")
        self.option = f"--reviewer={team.write_agent('critic', script)}"

    def fail(self, kind, *faults):
        """Make the calls of `kind` fail with `faults` in turn. Each leaves the mark `faults`."""
        (self._marks / f"{kind}.fault").write_text("\n".join(FAULTS[fault] for fault in faults))

    def recover(self, kind):
        (self._marks / f"{kind}.fault").unlink()

    def find_flaw_in(self, text):
        (self._marks / "flaw").write_text(text)


def install_claude(team):
    """Put a `claude` on PATH, which works and approves. Its calls leave the mark MODEL-ROLE."""
    path = team.agents / "claude"
    path.write_text(_CLAUDE.format(python=sys.executable, marks=f"{team.marks}/"))
    path.chmod(0o755)
    team.env["PATH"] = f"{team.agents}{os.pathsep}{team.env['PATH']}"


def add_afterword(team, afterword, *, final):
    """Make `claude` say `afterword` after its approval, or `final` if its prompt quotes that."""
    (team.marks / "afterword").write_text(f"{afterword}|{final}")


def exhaust_model(team, model, *, seconds):
    """Make `model` report a limit that ends in `seconds`. With 0, it does so only once."""
    (team.marks / f"{model}.limit").write_text(str(seconds))
