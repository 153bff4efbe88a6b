"""Submit the two changes of an application, configured only as waggle itself proposes."""

from __future__ import annotations

import contextlib
import re
import shlex
import tomllib
from pathlib import Path
from typing import Any, Literal

import tomlkit
from msgspec import Struct

from bench.applications.catalog import Application
from bench.applications.workspace import Workspace, create_workspace
from bench.replay.history import BenchmarkError
from bench.speed.timing import report_progress

Outcome = Literal["landed", "held for review", "stopped", "failed"]
FIXES_MAX = 3
_FIX = re.compile(
    r"`(?P<line>(?:tests|setup|ports|test_timeout) = [^`]+)`"
    r"|(?P<option>--(?:port|timeout|readable|writable) [\d/][\w/.-]*(?<!\.))"
)
"""A setting or option with a concrete value. Overrides, such as `known_failures`, are no fix."""


class Result(Struct, frozen=True, kw_only=True):
    """What became of one change."""

    outcome: Outcome
    reason: str
    applied: list[str]
    """The settings and options that waggle proposed."""


def measure_application(
    name: str, application: Application, *, keep: bool = False
) -> tuple[Result, Result]:
    """Return what becomes of the correct and of the breaking change."""
    results = []
    with create_workspace(application, keep=keep) as workspace:
        verify_changes(workspace)
        with workspace.start_server():
            for change in ("correct", "breaking"):
                results.append(result := Trial(workspace, change).submit())
                report_progress(f"{name}, {change}: {result.outcome} ({result.reason})")
    return results[0], results[1]


def verify_changes(workspace: Workspace) -> None:
    """Check, in a clone and without waggle, that CI passes one change and fails the other."""
    application = workspace.application
    workspace.run("git clone -q . ../ci")
    steps = "\n".join(f"({step})" for step in application.oracle or application.ci)
    with workspace.start_server() if application.is_server_in_ci else contextlib.nullcontext():
        for change in ("correct", "breaking"):
            workspace.run(
                f"cd ../ci; git reset -q --hard; git clean -qfdx; sh ../agent/{change}.sh"
            )
            status, output = workspace.run(
                f"cd ../ci\n{steps}", check=False, CI="true", HOME=str(Path.home())
            )
            if bool(status) != (change == "breaking"):
                raise BenchmarkError(f"CI exits with {status} for the {change} change:\n{output}")


class Trial:
    """One change on its way from `waggle init` to the remote's branch."""

    def __init__(self, workspace: Workspace, change: str) -> None:
        self.workspace = workspace
        self.agent = f"sh {workspace.root}/agent/{change}.sh"
        self.options = list(workspace.application.options)
        self.applied: list[str] = []

    def submit(self) -> Result:
        """Submit the change to a new repository, and return what became of it."""
        workspace = self.workspace
        workspace.reset()
        proposal = workspace.run_waggle("init").get("proposal") or {}
        # Where a project has settings of its own, they are the set-up under test.
        if ".waggle.toml" not in workspace.application.files:
            self._apply_settings(proposal.get("toml", ""))
        outcome, reason = (
            self._combine() if workspace.application.route == "combine" else self._work()
        )
        changed = workspace.run("git fetch -q; git diff --name-only start origin/main")[1].split()
        has_landed = bool(set(changed) - {".waggle.toml"})
        return Result(
            outcome="landed" if has_landed else outcome, reason=reason, applied=self.applied
        )

    def _apply_settings(self, lines: str) -> None:
        if proposed := tomllib.loads(lines):
            path = self.workspace.project / ".waggle.toml"
            settings = tomllib.loads(path.read_text()) if path.exists() else {}
            path.write_text(tomlkit.dumps(settings | proposed))
            self.workspace.run(
                "git add .waggle.toml; git commit --allow-empty -qm Set; git push -q"
            )
            self.applied += proposed

    def _work(self) -> tuple[Outcome, str]:
        workspace = self.workspace
        workspace.run_waggle("task", "add", "Change the shop")
        for _ in range(FIXES_MAX):
            error = self._run_worker().get("error") or {}
            fix = _FIX.search(error.get("next", ""))
            if not fix:
                break
            if fix["line"]:
                self._apply_settings(fix["line"])
            else:
                self.options += shlex.split(fix["option"])
                self.applied.append(fix["option"].split()[0])
        workspace.run_waggle("sync")
        branch = workspace.run_waggle("next")
        (task,) = branch["results"] + branch["tasks"]
        refusal = workspace.run_waggle("land").get("error") or {}
        verdict = task.get("verdict") or {}
        if error and not workspace.agent_starts:
            return "stopped", error["message"].splitlines()[0]
        reasons = (verdict.get("reason"), task["why"], error.get("message"), refusal.get("message"))
        reason = "; ".join(filter(None, reasons))
        return "held for review" if task["state"] == "review" else "failed", reason

    def _run_worker(self) -> dict[str, Any]:
        workspace = self.workspace
        work = ("work", "--no-reviewer", f"--agent={self.agent}", *self.options)
        if workspace.application.route != "invited":
            return workspace.run_waggle(*work)
        invite = workspace.run_waggle("members", "invite", "--pool=ci")["secret"]
        workspace.run("rm -rf ../worker; git clone -q ../remote.git ../worker")
        variables = {"WAGGLE_INVITE": invite, "PATH": workspace.path_without_bin}
        return workspace.run_waggle(*work, directory="../worker", variables=variables)

    def _combine(self) -> tuple[Outcome, str]:
        """Race two agents that make the change, merge their candidates, and apply the winner."""
        workspace = self.workspace
        agents = []
        for name in ("ann", "bob"):
            path = workspace.root / "agent" / name
            path.write_text(f"#!/bin/sh\n{self.agent}\necho {name} > {name}.md\n")
            path.chmod(0o755)
            agents.append(f"--agent={path}")
        workspace.run_waggle("race", "Change the shop", *agents, *self.options)
        verdict = workspace.run_waggle("combine", "ann", "bob")["verdict"]
        if verdict["kind"] not in {"failed", "needs_review"}:
            workspace.run_waggle("apply", "--yes")
            workspace.run("git add -A; git commit -qm Change; git push -q")
        return "held for review" if verdict["kind"] == "needs_review" else "failed", verdict[
            "reason"
        ]
