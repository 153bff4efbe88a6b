"""Shared by the sandbox tests: a user's home and repository, and programs run as in a race."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

DRIVER = """
import json, os, subprocess, sys
from waggle.base.git.locate import find_repository
from waggle.isolation.sandbox import backend
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.worktree import capture, run_dirs

options = json.loads(sys.argv[1])
repository, base = find_repository(options["repo_root"], {}), options["base"]
sandbox = backend.select_sandbox(
    repository, options["runs_dir"], SandboxPolicy(**options["access"]), os.environ,
    choice=options["choice"] if options["sandboxed"] else "none",
)
def check_out(name):
    directory = os.path.join(options["runs_dir"], name)
    tree = run_dirs.reopen_worktree(directory, base)
    return tree or run_dirs.create_worktree(repository, directory, base)
prepared = check_out(options["prepared"]) if options["prepared"] else None
if options["tested_commit"]:  # a test run, alone or layered over a checkout of the base
    directory, lower = os.path.join(options["runs_dir"], options["run"]), None
    if options["layered"]:
        lower = run_dirs.create_worktree(repository, f"{directory}-shared", base, plain=True)
        sandbox.provision_worktree(lower, prepared)
    tree = run_dirs.create_worktree(
        repository, directory, options["tested_commit"], plain=True, lower=lower
    )
    sandbox.provision_layered(tree, lower) if lower else sandbox.provision_worktree(tree, prepared)
else:
    tree = check_out(options["run"])
    sandbox.provision_worktree(tree, prepared)
start = sandbox.wrap_command(
    tree, options["argv"], os.environ, network=options["network"],
    broker_socket=options["broker_socket"], exposed_paths=options["exposed_paths"],
    is_key_allowed=lambda name: name in options["allowed_keys"],
)
done = subprocess.run(start.argv, cwd=start.cwd, env=start.env, capture_output=True, text=True)
print(json.dumps({
    "status": done.returncode, "out": done.stdout, "err": done.stderr,
    "backend": sandbox.name, "isolation_message": backend.describe_isolation(sandbox),
    "confines_writes": sandbox.capabilities.confines_writes,
    "tree": capture.capture_tree(repository, tree),
    "changed_submodules": capture.find_changed_submodules(repository, tree),
}))
"""
ACCESS_FIELDS = ("writable", "readable", "ports", "hidden")
AS_USER = ("unshare", "--user", "--map-user=1000", "--map-group=1000")
"""Runs a program as a non-root user who owns what root owns here."""


class SandboxOutcome:
    """The outcome of a program in a sandbox."""

    def __init__(self, fields: dict[str, Any]) -> None:
        self.status: int = fields["status"]
        self.out: str = fields["out"]
        self.err: str = fields["err"]
        self.backend: str = fields["backend"]
        self.isolation_message: str = fields["isolation_message"]
        self.confines_writes: bool = fields["confines_writes"]
        self.tree: str = fields["tree"]
        self.changed_submodules: list[str] = fields["changed_submodules"]

    def __repr__(self) -> str:
        return f"exit {self.status} in {self.backend}\n--- out\n{self.out}\n--- err\n{self.err}"


class Host:
    """A user's home directory, with a repository and the parent of the run directories."""

    def __init__(self, directory: Path, *, as_root: bool) -> None:
        self.directory = directory
        self.home = directory / "home"
        self.repo_root = self.home / "work" / "project"
        self.runs_dir = self.home / ".cache" / "waggle"
        self.user_prefix: tuple[str, ...] = () if as_root else AS_USER
        """The command prefix that runs a program as the racing user."""
        self.choice = "auto"
        """The sandbox backend to ask for."""
        self.env = {**os.environ, "HOME": str(self.home)}
        self.env.pop("XDG_CONFIG_HOME", None)
        self.repo_root.mkdir(parents=True)
        self.git("init", "-q", "-b", "main")
        self.base = self.commit({"a.txt": "one\n", ".gitignore": "*.log\n/build\n/.venv\n"})

    def git(self, *args: str, cwd: Path | None = None) -> str:
        """Run git as the user."""
        directory = cwd or self.repo_root
        completed = subprocess.run(
            ["git", *args], cwd=directory, capture_output=True, text=True, check=False
        )
        assert completed.returncode == 0, f"git {args}: {completed.stderr}"
        return completed.stdout.rstrip("\n")

    def write(self, files: dict[str, str], root: Path | None = None) -> None:
        """Write files into the user's working tree, or into `root`."""
        for name, text in files.items():
            path = (root or self.repo_root) / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)

    def commit(self, files: dict[str, str]) -> str:
        """Commit files as the user, and make that commit the base of later runs."""
        self.write(files)
        self.git("add", "-A")
        self.git("commit", "-q", "-m", "work")
        self.base = self.git("rev-parse", "HEAD")
        return self.base

    def start(self, script: str, **options: object) -> subprocess.Popen[str]:
        """Start a shell script in a run. `options` override the defaults of a plain test run."""
        all_options = {
            "repo_root": str(self.repo_root),
            "runs_dir": str(self.runs_dir),
            "base": self.base,
            "run": "one",
            "prepared": None,
            "network": False,
            "broker_socket": None,
            "exposed_paths": (),
            "allowed_keys": (),
            "sandboxed": True,
            "choice": self.choice,
            "argv": ["sh", "-c", script],
            "tested_commit": None,
            "layered": False,
            "access": {name: options[name] for name in ACCESS_FIELDS if name in options},
            **options,
        }
        command = [*self.user_prefix, sys.executable, "-c", DRIVER, json.dumps(all_options)]
        pipe = subprocess.PIPE
        return subprocess.Popen(command, stdout=pipe, stderr=pipe, text=True, env=self.env)

    def run(self, script: str, **options: object) -> SandboxOutcome:
        """Run a shell script in a run and return its outcome."""
        with self.start(script, **options) as process:
            out, err = process.communicate()
        assert process.returncode == 0, err
        return SandboxOutcome(json.loads(out))
