"""A command gets all of its input, or waggle notices that it may not have."""

from __future__ import annotations

import os
import select
import socket
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from unittest import mock

import pytest

from waggle.base.errors import NotRunError
from waggle.base.utils import streams
from waggle.core.ledger import command_input
from waggle.core.ledger.command_input import InputGuard, InputSupplier


class Call:
    """Both sides of one call of `once`, in one process."""

    def __init__(self, stack: ExitStack, directory: Path, source_fd: int, mode="pass") -> None:
        self.supplier = stack.enter_context(closing(InputSupplier(source_fd, mode)))
        self.guard = InputGuard(self.supplier.input, str(directory / "input"))

    def launch(self) -> int:
        """Return the descriptor that the command would get."""
        self.guard.require_intact()
        self.guard.record_launch()
        return self.guard.fd


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as opened:
        yield opened


def open_pipe(stack):
    read_fd, write_fd = os.pipe()
    stack.callback(os.close, read_fd)
    return read_fd, stack.enter_context(open(write_fd, "wb", buffering=0))


@pytest.mark.parametrize("has_proc", [True, False])
def test_file_is_read_from_its_position_and_not_used_up(stack, tmp_path, monkeypatch, has_proc):
    (tmp_path / "list").write_bytes(b"ab")
    file = stack.enter_context((tmp_path / "list").open("rb", buffering=0))
    file.read(1)
    if not has_proc:
        monkeypatch.setattr(command_input, "OWN_FDS_DIR", str(tmp_path / "missing"))
    assert os.read(Call(stack, tmp_path, file.fileno()).launch(), 9) == b"b"
    assert file.read() == b"b"


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can peek into a pipe")
@pytest.mark.parametrize("data", [b"", b"x" * 4096])
def test_ended_pipe_is_not_used_up(stack, tmp_path, data):
    read_fd, writer = open_pipe(stack)
    writer.write(data)
    writer.close()
    for _ in range(2):
        assert os.read(Call(stack, tmp_path, read_fd).launch(), 9999) == data


@pytest.mark.parametrize("is_late", [True, False])
def test_retry_is_refused_on_a_pipe_that_was_read(stack, tmp_path, is_late):
    read_fd, writer = open_pipe(stack)
    if not is_late:
        writer.write(b"ab")
    fd = Call(stack, tmp_path, read_fd).launch()
    if is_late:
        writer.write(b"ab")
    assert os.read(fd, 1) == b"a"
    with pytest.raises(NotRunError, match="may have read"):
        Call(stack, tmp_path, read_fd).launch()
    writer.close()
    retry = Call(stack, tmp_path, read_fd)
    retry.supplier.poll()
    with pytest.raises(NotRunError, match="may have read"):
        retry.launch()
    Call(stack, tmp_path, open_pipe(stack)[0]).launch()


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can peek into a pipe")
def test_retry_gets_all_of_a_shared_pipe_and_a_stopped_caller_is_noticed(
    stack, tmp_path, monkeypatch
):
    monkeypatch.setattr(streams, "may_have_other_reader", lambda _fd: True)
    read_fd, writer = open_pipe(stack)
    writer.write(b"ab")
    first = Call(stack, tmp_path, read_fd, "auto")
    assert os.read(first.launch(), 9) == b"ab"
    assert (first.guard.was_cut_off(), first.guard.finish()) == (False, "")

    retry = Call(stack, tmp_path, read_fd, "auto")
    fd = retry.launch()
    with mock.patch.object(retry.supplier, "_runner_fds"):  # the runner would have its own copies
        retry.supplier.close()  # the caller is stopped, and its pipeline with it
    writer.close()
    assert (os.read(fd, 9), os.read(fd, 9)) == (b"ab", b"")
    assert retry.guard.was_cut_off()
    retry.guard.finish()


def test_idle_pipe_or_socket_delays_and_prevents_nothing(stack, tmp_path):
    near, _far = map(stack.enter_context, socket.socketpair())
    for fd in (open_pipe(stack)[0], near.fileno()):
        for _ in range(2):
            call = Call(stack, tmp_path, fd)
            call.launch()
            assert not call.guard.was_cut_off()


def test_terminal_is_relayed_to_a_running_command_until_ctrl_d(stack):
    keyboard_fd, terminal_fd = os.openpty()
    stack.callback(os.close, keyboard_fd)
    stack.callback(os.close, terminal_fd)
    supplier = stack.enter_context(closing(InputSupplier(terminal_fd)))
    os.write(keyboard_fd, b"yes\n\x04")
    select.select([terminal_fd], [], [])
    supplier.poll()
    assert not select.select([supplier.input.fd], [], [], 0)[0], "it may be meant for the shell"
    supplier.command_pid = 1
    command_fd, confirmation_fd = map(os.dup, (supplier.input.fd, supplier.input.confirmation_fd))
    stack.callback(os.close, command_fd)
    stack.callback(os.close, confirmation_fd)
    while not select.select([confirmation_fd], [], [], 0)[0]:
        supplier.poll()
    assert (os.read(command_fd, 9), os.read(confirmation_fd, 1)) == (b"yes\n", b"\n")
