"""A project with a small web application and a service, for the tests of `waggle try`."""

from __future__ import annotations

import json
from collections.abc import Mapping

from tests.support.race.workspace import PYTHON, RunningCommand, Workspace

SERVICE_PORT, APPLICATION_PORT = 18025, 18000
COUNTER = """\
import itertools, socket, sys
server = socket.create_server(("127.0.0.1", int(sys.argv[1])))
counts = itertools.count(1)
while True:
    with server.accept()[0] as client:
        if client.recv(1):
            client.sendall(b"%d" % next(counts))
"""
APPLICATION = """\
import http.server, os, socket, sys
name = open("name.txt").read()
class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if self.headers["Upgrade"]:
            self.wfile.write(b"HTTP/1.1 101 Switching Protocols\\r\\n\\r\\n")
            for line in self.rfile:
                self.wfile.write(line.upper())
        elif self.path == "/":
            with socket.create_connection(("127.0.0.1", int(os.environ["COUNTER"]))) as counter:
                counter.sendall(b"+")
                visit = counter.recv(9).decode()
            self.send_response(200)
            self.send_header("Content-Type", "text/html")
            self.send_header("Set-Cookie", "seen=" + name)
            self.end_headers()
            self.wfile.write(f"{name}, visit {visit}, cookie {self.headers['Cookie']}".encode())
        else:
            self.send_error(404)
http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Page).serve_forever()
"""


def format_settings(run: str = f"{PYTHON} app.py {{port}}", init: str = "true") -> str:
    """Return a `.waggle.toml` that ends in its [try] table."""
    return f"""\
[services.counter]
run = {json.dumps(f"{PYTHON} counter.py {{port}}")}
port = {SERVICE_PORT}
init = {json.dumps(init)}
env = {{ COUNTER = "{{port}}" }}

[try]
run = {json.dumps(run)}
port = {APPLICATION_PORT}
"""


def publish_candidates(
    workspace: Workspace, changes: Mapping[str, Mapping[str, str]], settings: str | None = None
) -> str:
    """Commit the application, publish each agent's `changes` to it, and return the task's id."""
    files = {"app.py": APPLICATION, "counter.py": COUNTER, "name.txt": "base"}
    workspace.commit({**files, ".waggle.toml": format_settings() if settings is None else settings})
    workspace.json("init")
    task: str = workspace.json("task", "add", "change the page")["task"]["id"]
    for agent, changed in changes.items():
        workspace.write(changed)
        workspace.json("publish", task, "--as", agent)
        workspace.git("checkout", "--", ".")
    return task


def wait_for_url(command: RunningCommand, agent: str) -> str:
    """Return the link to the candidate of `agent`."""
    command.ensure_event("serving", agent)
    return next(
        str(event["url"]) for event in command.seen if "url" in event and event["agent"] == agent
    )
