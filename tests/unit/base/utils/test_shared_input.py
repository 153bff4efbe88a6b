"""A command and its caller both get all of a shared input, or a warning says that one did not."""

from __future__ import annotations

import errno
import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from waggle.base.errors import WaggleError
from waggle.base.utils import streams
from waggle.base.utils.shared_input import is_input_shared, open_input, select_input_mode

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux can peek into a pipe")


@pytest.fixture
def stack():
    with ExitStack() as opened:
        yield opened


def open_stream(stack, kind="pipe"):
    if kind == "pipe":
        read_fd, write_fd = os.pipe()
    else:
        read_fd, write_fd = (end.detach() for end in socket.socketpair())
    stack.callback(os.close, read_fd)
    return read_fd, stack.enter_context(open(write_fd, "wb", buffering=0))


def read_to_end(fd):
    with open(fd, "rb", closefd=False) as file:
        return file.read()


def write_and_close(writer, data):
    with writer:
        writer.write(data)


@pytest.mark.parametrize("keeps_input", [True, False])
@pytest.mark.parametrize("kind", ["pipe", "socket"])
@pytest.mark.parametrize("size", [0, 9, 300_000, 3 * streams.PEEK_BYTES_MAX])
def test_command_gets_everything_and_the_caller_does_or_is_told(stack, kind, size, keeps_input):
    data = os.urandom(size)
    source_fd, writer = open_stream(stack, kind)
    opened = open_input(source_fd, is_shared=True, keeps_input=keeps_input)
    with ThreadPoolExecutor() as pool:
        pool.submit(write_and_close, writer, data)
        assert read_to_end(opened.fd) == data
    warning = opened.finish()
    rest = read_to_end(source_fd)
    assert rest == (b"" if warning else data)
    assert opened.is_intact == (not warning)
    if kind == "pipe" and size:
        assert bool(warning) == (size > streams.PEEK_BYTES_MAX or not keeps_input)


@pytest.mark.parametrize(("keeps_input", "rest"), [(True, b"abc"), (False, b"bc")])
def test_command_takes_at_most_what_it_reads_of_a_running_pipe(stack, keeps_input, rest):
    source_fd, writer = open_stream(stack)
    opened = open_input(source_fd, is_shared=True, keeps_input=keeps_input)
    writer.write(b"ab")
    assert os.read(opened.fd, 1) == b"a"
    assert bool(opened.finish()) != keeps_input
    writer.write(b"c")
    assert os.read(source_fd, 9) == rest


@pytest.mark.parametrize("keeps_input", [True, False])
@pytest.mark.parametrize("kind", ["pipe", "socket"])
def test_command_that_does_not_read_takes_nothing(stack, kind, keeps_input):
    source_fd, writer = open_stream(stack, kind)
    writer.write(b"ab")
    assert open_input(source_fd, is_shared=True, keeps_input=keeps_input).finish() == ""
    assert os.read(source_fd, 9) == b"ab"


def test_reader_beside_the_command_is_reported(stack):
    source_fd, writer = open_stream(stack)
    writer.write(b"ab")
    opened = open_input(source_fd, is_shared=True, keeps_input=True)
    assert os.read(opened.fd, 9) == b"ab"
    os.read(source_fd, 1)
    assert os.read(opened.fd, 9) == b""
    assert "at the same time" in opened.finish()
    assert os.read(source_fd, 9) == b"b"


def test_reader_that_outlives_the_command_is_reported(stack):
    opened = open_input(open_stream(stack)[0], is_shared=True, keeps_input=True)
    stack.callback(os.close, os.dup(opened.fd))
    assert "left a process running" in opened.finish()


@pytest.mark.parametrize("has_ended", [True, False])
@pytest.mark.parametrize("size", [0, 1])
def test_system_that_cannot_peek_reports_what_was_read(stack, monkeypatch, size, has_ended):
    def refuse(_fd):
        raise OSError(errno.ENOSYS, "not implemented")

    monkeypatch.setattr(streams, "peek_stream", refuse)
    monkeypatch.setattr(streams, "PROCESSES_DIR", os.devnull)
    source_fd, writer = open_stream(stack)
    writer.write(b"ab")
    if has_ended:
        writer.close()
    opened = open_input(source_fd, is_shared=is_input_shared(source_fd, "auto"), keeps_input=True)
    os.read(opened.fd, size)
    assert ("--no-stdin" in opened.finish()) == bool(size)


def test_file_is_shared_once_the_caller_has_read_from_it(stack, tmp_path):
    (tmp_path / "list").write_bytes(b"ab")
    fd = stack.enter_context((tmp_path / "list").open("rb", buffering=0)).fileno()
    assert not is_input_shared(fd, "auto")
    os.read(fd, 1)
    assert (is_input_shared(fd, "auto"), is_input_shared(fd, "pass")) == (True, False)
    opened = open_input(fd, is_shared=True, keeps_input=False)
    os.read(opened.fd, 1)
    assert "--no-stdin" in opened.finish()


@pytest.mark.parametrize(
    ("script", "is_shared"),
    [
        ('yes | "$@"', False),
        ('exec "$@"', False),
        ('yes | while read line; do "$@"; break; done', True),
    ],
)
def test_pipe_is_shared_if_an_ancestor_can_read_it(script, is_shared):
    code = "from waggle.base.utils import streams; input(); print(streams.may_have_other_reader(0))"
    argv = ["sh", "-c", script, "sh", sys.executable, "-c", code]
    ran = subprocess.run(argv, input=b"\n", capture_output=True, check=True)
    assert ran.stdout.decode().strip() == str(is_shared)


def test_both_options_are_refused():
    with pytest.raises(WaggleError, match="nothing was run"):
        select_input_mode(stdin=True, no_stdin=True)
