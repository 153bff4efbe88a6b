"""Uses each of waggle's dependencies once, in the environment that runs this script.

    python tools/smoke.py [live]

With `live`, it tries only live sync. Otherwise Zenoh must not be installed.
"""

from __future__ import annotations

import asyncio
import json
import os
import pty
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import chdir, closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import httpx

import waggle
from waggle.core.log.journal import config, operator_key
from waggle.forge.http_transport import HttpTransport
from waggle.interfaces.cli.qr_code import format_qr_code
from waggle.isolation.clients import CLIENTS_BY_NAME
from waggle.isolation.clients.output.token_counts import TokenCounts
from waggle.isolation.clients.pricing import Pricing, find_listed_model, price_run
from waggle.isolation.sandbox.network import hosts
from waggle.isolation.sandbox.network.connector import Connector
from waggle.isolation.sandbox.network.server import ProxyServer
from waggle.isolation.sandbox.network.upstream import UpstreamRoutes

WAGGLE = str(Path(sys.executable).with_name("waggle"))
TIMEOUT_S = 120
FILES = {
    "calc.py": "def add(a, b):\n    return a - b\n",
    "test_calc.py": "from calc import add\n\n\ndef test_add():\n    assert add(1, 2) == 3\n",
    "plan.md": "# Plan\n\n- [ ] name the bees\n",
}


def require_text(expected: str, output: str) -> None:
    """Exit unless `output` contains `expected` and no traceback."""
    if expected not in output or "Traceback" in output:
        sys.exit(f"expected {expected!r} in:\n{output}")


def run_waggle(*arguments: str, status: int = 0, stdin: str = "", **env: str) -> str:
    """Run a command and return its output. Exit unless it exits with `status`."""
    process = subprocess.run(
        [WAGGLE, *arguments], input=stdin, env={**os.environ, **env}, text=True, check=False,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=TIMEOUT_S,
    )  # fmt: skip
    if process.returncode != status:
        sys.exit(f"waggle {arguments} exited with {process.returncode}:\n{process.stdout}")
    return process.stdout


@contextmanager
def start_waggle(*arguments: str, until: str) -> Iterator[str]:
    """Run a server during the context, and yield its output up to the line with `until`."""
    with subprocess.Popen([WAGGLE, *arguments], stdout=subprocess.PIPE, text=True) as process:
        try:
            output = ""
            for line in process.stdout or ():
                output += line
                if until in line:
                    break
            require_text(until, output)
            yield output
        finally:
            process.terminate()
            process.communicate(timeout=TIMEOUT_S)


def check_command_line() -> None:
    """Use click for help, usage errors and completion."""
    require_text("race", run_waggle("--help"))
    require_text("--agent", run_waggle("race", "-h"))
    require_text("--nonsense", run_waggle("race", "--nonsense", status=2))
    require_text("add", run_waggle("task", "nonsense", status=2) + run_waggle("task", "-h"))
    for shell in ("bash", "zsh", "fish"):
        require_text("_WAGGLE_COMPLETE", run_waggle("completion", shell))
        for line, expected in (("waggle ra", "race"), ("waggle race --ag", "--agent")):
            words = line.split()
            position = words[-1] if shell == "fish" else str(len(words) - 1)
            request = {"COMP_WORDS": line, "COMP_CWORD": position}
            completion = run_waggle(
                status=0, stdin="", _WAGGLE_COMPLETE=f"{shell}_complete", **request
            )
            require_text(expected, completion)


def check_store() -> None:
    """Use markdown-it, msgspec, pygit2, cryptography with bcrypt, and tomlkit."""
    run_waggle("import", "plan.md")
    require_text("name the bees", run_waggle("task", "list", "--json"))
    run_waggle("seal")
    run_waggle("verify")
    settings = Path(".git/waggle/config.toml")
    settings.write_text("# a comment\n")
    config.update_config(str(settings.parent), spaces=["main"])
    require_text("# a comment", settings.read_text())
    with tempfile.TemporaryDirectory() as home:
        operator_key.ensure_public_key({"HOME": home}, os.urandom(32))
        for _ in ("protect", "unlock"):
            operator_key.load_private_key({"HOME": home}, lambda _prompt: "passphrase")


def check_schema() -> None:
    """Use jsonschema-rs."""
    schema = '{"$ref": "#/$defs/count", "$defs": {"count": {"type": "integer"}}}'
    added = run_waggle("task", "add", "How many?", "--answer", "--schema", schema, "--json")
    task = json.loads(added)["task"]["id"]
    require_text("malformed", run_waggle("publish", task, "--text", "many", status=10))
    run_waggle("publish", task, "--text", "7")


def check_race() -> str:
    """Use psutil, pytest and, on a terminal, rich. Return the task's id."""
    agent = "fixer=sh -c 'sed s/-/+/ calc.py > new && mv new calc.py'"
    test = shlex.join([sys.executable, "-m", "pytest", "-q"])
    argv = [WAGGLE, "race", "fix add", "--agent", agent, "--test", test, "--no-sandbox"]
    screen, terminal = pty.openpty()
    output = b""
    with subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=terminal, stderr=terminal):
        os.close(terminal)
        with suppress(OSError):  # Linux reports the end of a terminal's output as an error
            while chunk := os.read(screen, 4096):
                output += chunk
    os.close(screen)
    require_text("1/1 passed", output.decode())
    return str(json.loads(run_waggle("choose", "--json"))["task"])


def check_allow_list() -> None:
    """Use idna and h11, by asking a proxy that allows nothing for an international name."""
    host, denied = hosts.parse_rule("b\u00fccher.invalid").host, list[hosts.Destination]()
    server = ProxyServer(Connector(hosts.AllowList(), UpstreamRoutes(), denied.append))
    with (
        closing(server),
        closing(HTTPConnection("127.0.0.1", server.listen_on_loopback())) as client,
    ):
        client.request("GET", f"http://{host}/")
        require_text("xn--bcher-kva.invalid:80 is not on", client.getresponse().read().decode())


def check_prices() -> None:
    """Use genai-prices, for the model with which Codex is counted if nothing names one."""
    pricing = Pricing(listed=find_listed_model(CLIENTS_BY_NAME["codex"].default_model or ""))
    if not price_run(pricing, None, 1000, TokenCounts(900, 100, cache_read=500)).microusd:
        sys.exit("the default model of Codex has no price")


def check_mcp() -> None:
    """Use msgspec's schemas and validation."""
    client = {"name": "smoke", "version": "1"}
    requests = {
        "initialize": {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": client},
        "tools/list": {},
        "tools/call": {"name": "tasks", "arguments": {}},
    }
    argv, pipe, output = [WAGGLE, "mcp"], subprocess.PIPE, ""
    with subprocess.Popen(argv, stdin=pipe, stdout=pipe, text=True) as server:
        for number, (method, params) in enumerate(requests.items()):
            request = {"jsonrpc": "2.0", "id": number, "method": method, "params": params}
            print(json.dumps(request), file=server.stdin, flush=True)
            output = next(server.stdout or iter(()), "")
            require_text('"result"', output)
    require_text("name the bees", output)


def check_web(task: str) -> None:
    """Use uvicorn, starlette, jinja2, pygments and segno, and httpx as forge drivers do."""
    require_text("█", format_qr_code("https://waggle.invalid", color=False)[0])
    opener = build_opener(ProxyHandler({}))
    with start_waggle("web", until="http://") as output:
        url = next(word for word in output.split() if word.startswith("http://"))
        stylesheet = next(Path(waggle.__file__).parent.glob("interfaces/web/static/*.css")).name
        pages = {"": "<html", "tasks": "bees", f"task/{task}": "calc.py"}
        for path, expected in {**pages, f"static/{stylesheet}": "{"}.items():
            with opener.open(url + path, timeout=TIMEOUT_S) as response:
                require_text(expected, response.read().decode())
        with opener.open(f"{url}live", timeout=TIMEOUT_S) as response:
            require_text("event-stream", response.headers["content-type"])
        with closing(HttpTransport({}, lambda: 0)) as transport:
            require_text("<html", transport.exchange("GET", httpx.URL(url), {}).body.decode())


def check_daemon_without_zenoh() -> None:
    """Start the daemon, which says how to install Zenoh and needs it only for a network."""
    with start_waggle("up", until=", project ") as output:
        require_text(f"uv pip install --python {sys.executable} eclipse-zenoh", output)
    Path(".git/waggle/config.toml").write_text('[live]\nlisten = ["tcp/127.0.0.1:0"]\n')
    require_text("eclipse-zenoh is not installed", run_waggle("up", status=7))


async def check_live_sync() -> None:
    """Use Zenoh to pass an entry between two clones that share no remote."""
    async with waggle.open() as sender, waggle.open("../clone", init=True) as receiver:
        entries = receiver.follow()
        sender.task.add("sent live")
        async with asyncio.timeout(TIMEOUT_S):
            require_text("sent live", str(await anext(entries)))


def main() -> None:
    """Run the checks in a new project, with none of the user's settings."""
    with tempfile.TemporaryDirectory() as home:
        path = os.environ["PATH"]
        os.environ.clear()
        os.environ.update(PATH=path, HOME=home, TERM="xterm", COLUMNS="200", LC_ALL="C.UTF-8")
        Path(home, ".gitconfig").write_text("[user]\nname = smoke\nemail = smoke@waggle.invalid\n")
        Path(home, "project").mkdir()
        with chdir(Path(home, "project")):
            for name, text in FILES.items():
                Path(name).write_text(text)
            for step in (("init", "-q", "-b", "main"), ("add", "."), ("commit", "-qm", "Start")):
                subprocess.run(["git", *step], check=True)
            run_waggle("init")
            if sys.argv[1:] == ["live"]:
                subprocess.run(["git", "clone", "-q", ".", "../clone"], check=True)
                subprocess.run(["git", "-C", "../clone", "remote", "remove", "origin"], check=True)
                asyncio.run(check_live_sync())
                return
            check_command_line()
            check_store()
            check_schema()
            check_allow_list()
            check_prices()
            check_mcp()
            check_web(check_race())
            check_daemon_without_zenoh()


if __name__ == "__main__":
    main()
