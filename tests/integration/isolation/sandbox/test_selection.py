"""A backend is used only after its canary has passed; otherwise waggle falls back and says why."""

from __future__ import annotations

import os
import shutil
import sys
from pathlib import Path

import pytest
from tests.support.sandbox.host import Host

from waggle.base.errors import WaggleError
from waggle.base.git.locate import find_repository
from waggle.base.shared_types import SandboxChoice
from waggle.isolation.sandbox import backend, canary, landlock
from waggle.isolation.sandbox.base import Capabilities, ProgramStart, Sandbox
from waggle.isolation.sandbox.fallback import UnconfinedSandbox
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.worktree.run_dirs import Worktree

LINUX = pytest.mark.skipif(sys.platform != "linux", reason="bubblewrap requires Linux")
NO_ENFORCEMENT = 'while [ "$1" != -- ]; do shift; done; shift; exec "$@"'
"""A launcher that enforces nothing."""


class BoastfulSandbox(UnconfinedSandbox):
    """A backend that enforces nothing, whatever capabilities it is given."""

    def confine_program(self, _tree: Worktree, start: ProgramStart, **_: object) -> ProgramStart:  # type: ignore[override]
        return start

    def hides_path(self, path: str) -> bool:
        return os.path.exists(path)


@pytest.fixture
def host(tmp_path: Path) -> Host:
    return Host(tmp_path, as_root=True)


def select(host: Host, choice: SandboxChoice = "auto", *writable: str) -> Sandbox:
    repository = find_repository(str(host.repo_root), {})
    policy = SandboxPolicy(writable=writable)
    return backend.select_sandbox(repository, str(host.runs_dir), policy, host.env, choice=choice)


def put_on_path(host: Host, name: str, script: str) -> None:
    program = host.directory / "tools" / name
    host.write({name: f"#!/bin/sh\n{script}\n"}, program.parent)
    program.chmod(0o755)
    host.env["PATH"] = f"{program.parent}{os.pathsep}{host.env['PATH']}"


@pytest.mark.parametrize(
    ("capability", "observation"),
    [
        ("confines_writes", "could write outside its run"),
        ("hides_waggle_files", "could read another run"),
        ("hides_waggle_files", "could read your .git directory"),
        ("hides_files", "could read a file of yours"),
        ("blocks_sockets", "could reach a Unix socket"),
        ("has_private_network", "could reach a local port"),
        ("restricts_network", "could reach a local port"),
    ],
)
def test_canary_exposes_a_false_claim_and_leaves_nothing_behind(
    host: Host, capability: str, observation: str
) -> None:
    repository = find_repository(str(host.repo_root), {})
    policy = SandboxPolicy(allowed_hosts=())
    sandbox = BoastfulSandbox(repository, str(host.runs_dir), policy, host.env)
    sandbox.capabilities = Capabilities(**{capability: True})
    result = canary.run_canary(sandbox)
    assert observation in result.failed
    assert "could run git" in result.passed
    assert list(host.runs_dir.parent.rglob("*")) == [host.runs_dir]


@LINUX
def test_sandbox_that_enforces_nothing_is_not_used(host: Host) -> None:
    put_on_path(host, "bwrap", NO_ENFORCEMENT)
    sandbox = select(host)
    assert sandbox.name == "copies"
    assert "the bubblewrap canary could write outside its run" in backend.describe_isolation(
        sandbox
    )
    assert [item.backend for item in sandbox.rejections] == ["bubblewrap"]


@LINUX
def test_requested_backend_that_fails_is_an_error_that_names_container_mode(host: Host) -> None:
    put_on_path(host, "bwrap", "echo 'bwrap: Creating new namespace failed' >&2; exit 1")
    with pytest.raises(
        WaggleError, match=r"cannot use the bubblewrap sandbox .* nothing"
    ) as caught:
        select(host, "bubblewrap")
    assert caught.value.code == "environment"
    assert "--sandbox container" in caught.value.next_step


@LINUX
def test_wide_grant_does_not_fail_the_canary(host: Host) -> None:
    assert select(host, "auto", str(host.directory)).name == "bubblewrap"
    assert select(host, "container", str(host.directory)).name == "container"


@LINUX
def test_interpreter_counts_only_if_it_works_outside_the_sandbox(host: Host) -> None:
    host.write({"package.json": "{}"})
    put_on_path(host, "node", f"exec {shutil.which('cat')} {host.home}/node-version")
    assert select(host).name == "bubblewrap"
    host.write({"node-version": "v1\n"}, host.home)
    sandbox = select(host)
    assert f"could not run {host.directory}/tools/node" in sandbox.fallback_reason
    assert "--readable" in sandbox.next_step


def test_canary_runs_no_program_that_the_project_contains(host: Host) -> None:
    marker = host.directory / "ran"
    host.write({".venv/bin/python": f"#!/bin/sh\n: > {marker}\n"})
    (host.repo_root / ".venv/bin/python").chmod(0o755)
    select(host, "container")
    assert not marker.exists()


@LINUX
def test_copies_claim_nothing_if_landlock_fails_its_canary(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    put_on_path(host, "bwrap", "exit 1")
    host.write({"launcher.py": "raise SystemExit('blocked')"}, host.directory)
    monkeypatch.setattr(landlock, "__file__", str(host.directory / "launcher.py"))
    monkeypatch.setattr(landlock, "get_abi_version", lambda: 1)
    sandbox = select(host)
    assert sandbox.capabilities == Capabilities(withholds_secrets=True)
    assert "(blocked)" in sandbox.rejections[1].reason
    with pytest.raises(WaggleError, match="blocked"):
        select(host, "container")
