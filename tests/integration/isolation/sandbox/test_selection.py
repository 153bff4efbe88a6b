"""A backend is used only after its canary has passed; otherwise waggle refuses and says why."""

from __future__ import annotations

import os
import shutil
import sys
from pathlib import Path

import pytest
from tests.support.sandbox.host import AS_USER, Host

from waggle.base.git.locate import find_repository
from waggle.base.shared_types import SandboxChoice
from waggle.isolation.sandbox import backend, canary, landlock
from waggle.isolation.sandbox.base import Capabilities, Sandbox
from waggle.isolation.sandbox.copies import UnconfinedSandbox
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.sandbox.refusal import NoSandboxError, RefusingSandbox

LINUX = pytest.mark.skipif(sys.platform != "linux", reason="bubblewrap requires Linux")
NO_ENFORCEMENT = 'while [ "$1" != -- ]; do shift; done; shift; exec "$@"'
"""A launcher that enforces nothing."""
NO_NAMESPACES = (
    *(*AS_USER, "--keep-caps", "sh", "-c"),
    'echo 0 > /proc/sys/user/max_user_namespaces; exec setpriv --ambient-caps=-all "$@"',
    "sh",
)
"""Runs a program in a user namespace in which no further namespaces can be created."""


class BoastfulSandbox(UnconfinedSandbox):
    """A backend that enforces nothing, whatever capabilities it is given."""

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
    with pytest.raises(NoSandboxError, match="canary could write outside its run"):
        select(host)


@LINUX
@pytest.mark.parametrize(
    ("bwrap_error", "cause", "hint"),
    [
        ("setting up uid map: Permission denied", "AppArmor", "apparmor-profiles"),
        ("loopback: Failed RTM_NEWADDR: Operation not permitted", "AppArmor", "apparmor-profiles"),
        (
            "Creating new namespace failed: Operation not permitted",
            "create namespaces",
            "--privileged",
        ),
        ("No permissions to create new namespace, likely", "create namespaces", "userns_clone=1"),
        ("Can't mount proc on /newroot/proc: Operation not permitted", "/proc", "systempaths"),
        ("Unknown option --unshare-ipc", "Unknown option --unshare-ipc", "bwrap --ro-bind"),
    ],
)
def test_refusal_names_why_bubblewrap_does_not_work(
    host: Host, bwrap_error: str, cause: str, hint: str
) -> None:
    put_on_path(host, "bwrap", f'echo "bwrap: {bwrap_error}" >&2; exit 1')
    with pytest.raises(NoSandboxError, match=cause) as caught:
        select(host)
    assert hint in caught.value.next_step
    assert "install bubblewrap" not in caught.value.next_step


@LINUX
def test_exhausted_namespaces_are_reported(host: Host) -> None:
    host.user_prefix = NO_NAMESPACES
    with pytest.raises(AssertionError, match=r"NoSandboxError: .*max_user_namespaces"):
        host.run("true")


def test_stand_in_for_a_missing_sandbox_starts_nothing(host: Host) -> None:
    repository = find_repository(str(host.repo_root), {})
    sandbox = RefusingSandbox(repository, str(host.runs_dir), SandboxPolicy(), host.env)
    with pytest.raises(NoSandboxError):
        canary.run_canary(sandbox)


def test_system_without_a_backend_is_refused(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "platform", "freebsd14")
    with pytest.raises(NoSandboxError, match="freebsd14"):
        select(host)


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
    with pytest.raises(NoSandboxError, match=f"not run {host.directory}/tools/node") as caught:
        select(host)
    assert "--readable" in caught.value.next_step


def test_canary_runs_no_program_that_the_project_contains(host: Host) -> None:
    marker = host.directory / "ran"
    host.write({".venv/bin/python": f"#!/bin/sh\n: > {marker}\n"})
    (host.repo_root / ".venv/bin/python").chmod(0o755)
    select(host, "container")
    assert not marker.exists()


@LINUX
def test_container_mode_is_refused_if_landlock_fails_its_canary(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    host.write({"launcher.py": "raise SystemExit('blocked')"}, host.directory)
    monkeypatch.setattr(landlock, "__file__", str(host.directory / "launcher.py"))
    monkeypatch.setattr(landlock, "get_abi_version", lambda: 1)
    with pytest.raises(NoSandboxError, match="blocked"):
        select(host, "container")
