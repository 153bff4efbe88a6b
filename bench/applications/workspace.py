"""A developer's checkout of one application, and the commands that run in it."""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import shlex
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import Any

import msgspec

from bench.applications.catalog import Application
from bench.projects.fetch import run_checked
from bench.projects.projects import get_cache_dir
from bench.replay import launcher
from bench.replay.history import BenchmarkError, build_environment

TIMEOUT_S = 600
PARENT = Path("/var/tmp")  # noqa: S108 - not /tmp, which one project shares with its tests
INSTALL_TOOLS = f"""
{shlex.quote(sys.executable)} -m venv .
bin/pip install pytest pytest-django 'django<6' mypy redis
npm install --global --prefix . pnpm@10.18.0
touch installed
"""
IGNORED = "__pycache__ .*_cache .turbo dist node_modules report.xml target test-results"
WORKFLOW = """\
on: [push, pull_request]
jobs:
  test:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
"""


@cache
def install_tools() -> Path:
    """Install the developer's Python packages and pnpm once, and return their `bin` directory."""
    digest = hashlib.sha256(INSTALL_TOOLS.encode()).hexdigest()[:8]
    directory = get_cache_dir() / f".applications-{digest}"
    if not (directory / "installed").exists():
        directory.mkdir(parents=True, exist_ok=True)
        run_checked("sh", "-ec", INSTALL_TOOLS, cwd=directory)
    return directory / "bin"


class Workspace:
    """The directory `root`, with the checkout in `project` and everything else beside it."""

    def __init__(self, application: Application, root: Path) -> None:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            port = str(listener.getsockname()[1])
        text = msgspec.json.encode(application).decode()
        text = text.replace("@ROOT@", str(root)).replace("@PORT@", port)
        self.application = msgspec.json.decode(text, type=Application)
        self.root = root
        self.agent_starts = 0
        self.project = root / "project"
        self.path_without_bin = f"{install_tools()}:{os.environ['PATH']}"
        self.environ = {
            **build_environment(),
            **{f"GIT_{role}_NAME": "bench" for role in ("AUTHOR", "COMMITTER")},
            **{f"GIT_{role}_EMAIL": "bench@example.org" for role in ("AUTHOR", "COMMITTER")},
            **({"HOME": str(root / "home")} if application.has_own_home else {}),
            "PATH": f"{root / 'bin'}:{self.path_without_bin}",
            "TURBO_TELEMETRY_DISABLED": "1",
            "WAGGLE_WORKTREES": str(root / "worktrees"),
            "WAGGLE_READABLE": f"{root}/agent:{root}/bin",
        }

    def create(self) -> None:
        """Write the files, prepare the checkout as its developer would, and commit it."""
        application = self.application
        steps = "".join(f"      - run: {step}\n" for step in application.ci)
        files = {
            ".gitignore": IGNORED.replace(" ", "\n") + "\n",
            ".github/workflows/ci.yml": WORKFLOW + steps,
            "../agent/correct.sh": application.correct,
            "../agent/breaking.sh": application.breaking,
            **application.files,
        }
        for name, text in files.items():
            path = self.project / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, encoding="utf-8")
            path.chmod(0o755 if text.startswith("#!") else 0o644)
        self.run(f"mkdir -p ../bin ../home\n{application.prepare}")
        self.run("git init -q -b main; git add -A; git commit -qm Start; git tag start")

    def reset(self) -> None:
        """Return to the first commit, with a new remote and without any state of waggle."""
        self.agent_starts = 0
        self.run(f"""
            git reset -q --hard start
            chmod -R u+rwx ../worktrees 2>/dev/null || true
            rm -rf .git ../remote.git ../worker ../worktrees
            git init -q -b main; git add -A; git commit -qm Start; git tag start
            git init -q -b main --bare ../remote.git
            git remote add origin {self.root}/remote.git; git push -qu origin main
            {self.application.before}
        """)

    def run(self, script: str, *, check: bool = True, **variables: str) -> tuple[int, str]:
        """Run `script` in the checkout and log it; return its exit status and standard output."""
        with (self.root / "log").open("a") as log:
            print(f"$ {script.strip()}", file=log, flush=True)
            process = subprocess.run(
                ["timeout", str(TIMEOUT_S), "sh", "-ec", script], cwd=self.project,
                env=self.environ | variables, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                stderr=log, text=True, check=False,
            )  # fmt: skip
            log.write(process.stdout)
        if check and process.returncode:
            raise BenchmarkError(f"a command failed:\n{(self.root / 'log').read_text()[-3000:]}")
        return process.returncode, process.stdout

    def run_waggle(
        self, *arguments: str, directory: str = ".", variables: Mapping[str, str] = {}
    ) -> dict[str, Any]:
        """Run waggle with one attempt for each task, and return its JSON result or error."""
        command = shlex.join([sys.executable, "-P", launcher.__file__, "1", *arguments, "--json"])
        _, output = self.run(f"cd {directory}; exec {command}", check=False, **variables)
        result: dict[str, Any] = json.loads((output.splitlines() or ["{}"])[-1])
        if not result or (result.get("error") or {}).get("code") in {"internal", "usage"}:
            raise BenchmarkError(f"waggle failed:\n{(self.root / 'log').read_text()[-3000:]}")
        self.agent_starts += output.count('"event":"started"')
        return result

    @contextlib.contextmanager
    def start_server(self) -> Iterator[None]:
        """Keep the application's server running, if it has one."""
        command = shlex.split(self.application.server or "echo")
        with subprocess.Popen(
            command, cwd=self.project, env=self.environ, stdout=subprocess.PIPE
        ) as server:
            try:
                if not (server.stdout and server.stdout.readline()):
                    raise BenchmarkError(f"`{self.application.server}` did not start")
                yield
            finally:
                server.terminate()


@contextlib.contextmanager
def create_workspace(application: Application, *, keep: bool = False) -> Iterator[Workspace]:
    """Yield a new workspace for `application`."""
    with contextlib.ExitStack() as stack:
        root = tempfile.mkdtemp(prefix="waggle-application-", dir=PARENT)
        if keep:
            print(f"Keeping {root}", file=sys.stderr)
        else:
            stack.callback(subprocess.run, ["sh", "-c", 'chmod -R u+rwx "$0"; rm -rf "$0"', root])
        workspace = Workspace(application, Path(root).resolve())
        workspace.create()
        yield workspace
