"""`waggle once` reports success only for a command that ended by itself, with all its input."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path

import pytest
from tests.conftest import git

import waggle

TIMEOUT_S = 90
APPLY = "echo started; cat >> applied"


@pytest.fixture
def top(tmp_path: Path) -> Path:
    git(tmp_path, "init", "-q")
    waggle.open(str(tmp_path), init=True).close()
    return tmp_path


def start_once(top: Path, script: str, *options: str) -> subprocess.Popen[bytes]:
    """Start `once` with an open pipe as its input."""
    argv = [sys.executable, "-m", "waggle", "once", "key", *options, "--", "sh", "-c", script]
    pipe = subprocess.PIPE
    return subprocess.Popen(argv, cwd=top, stdin=pipe, stdout=pipe, stderr=pipe, bufsize=0)


@pytest.mark.parametrize(("is_interrupted", "status"), [(False, 0), (True, 124)])
def test_late_input_counts_only_if_it_ends_before_the_caller(top, is_interrupted, status):
    with start_once(top, APPLY) as first:
        assert first.stdout.readline() == b"started\n"
        first.stdin.write(b"late")
        if is_interrupted:
            first.send_signal(signal.SIGINT)
            first.wait(TIMEOUT_S)
        first.communicate(timeout=TIMEOUT_S)
    with start_once(top, APPLY) as repeat:
        assert repeat.wait(TIMEOUT_S) == status
    assert (top / "applied").read_text() == "late"


def test_service_does_not_hold_the_key_and_a_closed_output_hides_no_failure(top):
    # The service ends when the first call's input is closed.
    script = "exec 8<&0; cat <&8 >/dev/null & echo started; exit 75"
    with start_once(top, script) as first:
        first.stdout.close()
        assert first.wait(TIMEOUT_S) == 75
        with start_once(top, "true") as second:
            assert second.wait(TIMEOUT_S) == 0


def test_command_that_exits_with_0_at_its_timeout_is_no_success(top):
    with start_once(top, "trap 'exit 0' TERM; cat", "--timeout", "3") as call:
        assert call.wait(TIMEOUT_S) == 124


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can peek into a pipe")
@pytest.mark.parametrize(
    ("call", "seen", "warns"),
    [
        ("once", "a:b b:", False),
        ("once --no-stdin", "a: b:", False),
        ("once --stdin", "a:b", False),
        ("lock", "a:b", True),
        ("lock --no-stdin", "a: b:", False),
    ],
)
def test_loop_over_a_running_pipe_gets_every_line_or_is_told(top, call, seen, warns):
    command = "echo started; echo $0:$(cat) >> seen"
    loop = f"while read line; do \"$0\" -m waggle {call} $line -- sh -c '{command}' $line; done"
    pipe = subprocess.PIPE
    with subprocess.Popen(
        ["sh", "-ec", loop, sys.executable],
        cwd=top,
        stdin=pipe,
        stdout=pipe,
        stderr=pipe,
        bufsize=0,
    ) as shell:
        shell.stdin.write(b"a\n")
        assert shell.stdout.readline() == b"started\n"
        _, stderr = shell.communicate(b"b\n", timeout=TIMEOUT_S)
    assert (shell.returncode, (top / "seen").read_text().split()) == (0, seen.split())
    assert (b"--no-stdin" in stderr) == warns
