"""Which output shows that the machine, and not the code, makes a test fail."""

from __future__ import annotations

from pathlib import Path

import pytest

from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.runs import environment_errors


def find_cause(output: str, root: Path) -> str:
    (root / "requirements.txt").write_text("psycopg2\n")
    text = environment_errors.select_error_lines(output)
    cause = environment_errors.find_machine_cause("make test", text, Project(str(root), {}))
    return f"{cause.message}. {cause.next_step}" if cause else ""


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        ("E   ConnectionRefusedError: [Errno 111] Connection refused", "--port N"),
        ("Error: connect ECONNREFUSED 127.0.0.1:4010", "--port 4010"),
        ("dial tcp 127.0.0.1:5432: connect: connection refused", "PostgreSQL"),
        ("AssertionError: 1\n/bin/sh: 1: ffmpeg: not found", "`ffmpeg` is missing"),
        ("ModuleNotFoundError: No module named 'psycopg2'", "--setup"),
        ("PermissionError: [Errno 13] Permission denied: '/srv/data'", "--readable"),
        ("open /srv/data: permission denied", "--readable"),
        ('could not translate host name "db" to address', "network"),
        ("dial tcp: lookup db on 127.0.0.53:53: no such host", "network"),
    ],
)
def test_a_sign_names_its_remedy(output: str, expected: str, tmp_path: Path) -> None:
    assert expected in find_cause(output, tmp_path)


def test_a_program_in_the_virtual_environment_needs_no_install(tmp_path: Path) -> None:
    (tmp_path / ".venv/bin").mkdir(parents=True)
    (tmp_path / ".venv/bin/psycopg2").touch()
    cause = find_cause("/bin/sh: 1: psycopg2: not found", tmp_path)
    assert "`. .venv/bin/activate`" in cause
    assert "--setup" not in cause


@pytest.mark.parametrize(
    "output",
    [
        "Cannot connect to the Docker daemon at unix:///var/run/docker.sock. Is it running?",
        "dial unix /run/user/1000/podman/podman.sock: connect: no such file or directory",
        "Cannot connect to the Docker daemon at unix:///Users/me/.colima/default/docker.sock.",
        'connection to server on socket "/tmp/.s.PGSQL.5432" failed: No such file or directory',
        "Error: connect ECONNREFUSED 127.0.0.1:2375",
    ],
)
def test_a_socket_or_an_engine_is_answered_with_services(output: str, tmp_path: Path) -> None:
    cause = find_cause(output, tmp_path)
    assert "[services]" in cause
    assert "--" not in cause


@pytest.mark.parametrize(
    "output",
    [
        "AssertionError: 'ok' != 'Connection refused'",
        "E   assert 'ok' == 'Connection refused'\nE     - Connection refused\nE     + ok",
        '    Expected: "connect ECONNREFUSED"',
        ">       with pytest.raises(OSError, match='Connection refused'):",
        "django.core.exceptions.PermissionDenied: Permission denied",
        "ModuleNotFoundError: No module named 'module_that_a_task_adds'",
        "sh: 1: ./script-that-a-task-adds: not found",
    ],
)
def test_a_failure_of_the_code_shows_no_sign(output: str, tmp_path: Path) -> None:
    assert not find_cause(output, tmp_path)


@pytest.mark.parametrize(
    "output",
    [
        "FileNotFoundError: [Errno 2] No such file or directory: '/srv/a.db'",
        "Error: ENOENT: no such file or directory, open '/srv/a.db'",
        "    store_test.go:9: open /srv/a.db: no such file or directory",
        "java.io.FileNotFoundException: /srv/a.db (No such file or directory)",
        "Errno::ENOENT: No such file or directory @ rb_sysopen - /srv/a.db",
        "ls: cannot access '/srv/a.db': No such file or directory",
    ],
)
def test_a_missing_file_is_recognized(output: str) -> None:
    assert environment_errors.list_missing_files(output) == ["/srv/a.db"]
