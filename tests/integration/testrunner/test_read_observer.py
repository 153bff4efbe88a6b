"""A test run reports the files that it read, and its failed connections, in every sandbox."""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path

import pytest
from tests.support.sandbox.host import Host

from waggle.base.git.locate import find_repository
from waggle.base.shared_types import SandboxChoice
from waggle.isolation.sandbox import backend, mounts
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.reads import FileReads

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the sandbox needs Linux")
PROJECT = {
    ".gitignore": "dist\nnode_modules\nlocal.js\n",
    "a.js": "a",
    "b.js": "b",
    "tests/a.csv": "1",
}
IGNORED = ("dist/a.js", "node_modules/left/index.js", "local.js")


@pytest.fixture
def host(tmp_path: Path) -> Host:
    host = Host(tmp_path, as_root=True)
    host.commit(PROJECT)
    for name in IGNORED:
        (host.repo_root / name).parent.mkdir(parents=True, exist_ok=True)
        (host.repo_root / name).write_text("built\n")
    return host


def run_tests(
    host: Host,
    *commands: str,
    choice: SandboxChoice = "auto",
    files: dict[str, bytes] | None = None,
) -> list[runner.TestRun]:
    repository, commit = find_repository(str(host.repo_root), {}), host.commit({"new.txt": "x"})
    sandbox = backend.select_sandbox(
        repository, str(host.runs_dir), SandboxPolicy(), host.env, choice=choice
    )
    env = runner.TestEnvironment(repository=repository, sandbox=sandbox, environ=host.env)
    plan = runner.TestPlan(
        base=commit, commit=commit, tests=commands, timeout_s=60, files=files or {}
    )
    directory, logs = str(host.runs_dir / "test"), str(host.directory / "log")
    return asyncio.run(runner.run_tests(env, plan, directory, logs))


@pytest.mark.parametrize("choice", ["auto", "container", "none"])
def test_each_command_has_its_own_reads(host: Host, choice: SandboxChoice) -> None:
    before = (host.repo_root / "dist/a.js").stat().st_mtime_ns
    test_runs = run_tests(
        host,
        f"cat a.js tests/a.csv {' '.join(IGNORED)}",
        'test "$CI" = true && test -n "$WAGGLE_RUN_ID"',
        "cp b.js dist/a.js",
        "cat dist/a.js",
        choice=choice,
    )
    assert [test_run.ended.exit for test_run in test_runs] == [0, 0, 0, 0]
    assert [test_run.reads for test_run in test_runs] == [
        FileReads(
            tracked=frozenset({"a.js", "tests/a.csv"}),
            prebuilt=frozenset({"dist"}),
            generated=frozenset({"dist", "local.js"}),
            may_have_built=False,
        ),
        FileReads(may_have_built=False),
        FileReads(tracked=frozenset({"b.js"}), may_have_built=True),
        FileReads(),
    ]
    assert (host.repo_root / "dist/a.js").stat().st_mtime_ns == before


@pytest.mark.parametrize("choice", ["auto", "container"])
def test_file_left_in_tmpdir_may_be_a_build(host: Host, choice: SandboxChoice) -> None:
    commands = ("true", 'touch "${TMPDIR:-/tmp}/built"', "echo last")
    test_runs = run_tests(host, *commands, choice=choice)
    assert [test_run.reads.may_have_built for test_run in test_runs[:2]] == [False, True]


def test_a_cache_and_an_empty_lock_file_are_no_build(host: Host) -> None:
    (host.home / ".cache/uv").mkdir(parents=True)
    leaves = "echo x >~/.cache/uv/interpreter && touch /tmp/tool.lock"
    first, _ = run_tests(host, leaves, "echo last")
    assert (first.ended.exit, first.reads.may_have_built) == (0, False)


def test_mounted_output_counts_as_read_and_can_be_overwritten(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mounts, "COPIED_FILES_MAX", 0)
    untouched, rebuilt = run_tests(host, "true", "cp a.js dist/")
    assert untouched.reads == FileReads(prebuilt=frozenset({"dist"}), generated=frozenset({"dist"}))
    assert rebuilt.reads == FileReads(tracked=frozenset({"a.js"}))
    host.commit({"other.txt": "x", "new.txt": "y"})
    (corrupted,) = run_tests(host, "grep -q corrupt dist/a.js", files={"dist/a.js": b"corrupt"})
    assert corrupted.ended.exit == 0
    assert (host.repo_root / "dist/a.js").read_text() == "built\n"


def test_failed_connections_are_counted_in_the_private_network(host: Host) -> None:
    connect = "python3 -c \"import socket; socket.socket().connect_ex(('127.0.0.1', 9))\"; exit 3"
    test_runs = run_tests(host, connect, "true")
    assert [(run.ended.exit, run.failed_connections) for run in test_runs] == [(3, 1), (0, 0)]
