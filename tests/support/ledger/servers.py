"""Servers that run on loopback for a test or a benchmark."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.support.ports import reserve_port


@contextmanager
def run_server(argv: Sequence[str], ready: str) -> Iterator[None]:
    """Run a server, and enter the context once it prints `ready`."""
    with subprocess.Popen(
        argv, stderr=subprocess.PIPE, text=True, start_new_session=True
    ) as server:
        assert server.stderr is not None
        output = list[str]()
        drain_thread = threading.Thread(
            target=server.stderr.read
        )  # otherwise it blocks on a full pipe
        try:
            while ready not in (row := server.stderr.readline()):
                output.append(row)
                if not row:
                    raise RuntimeError(f"{argv[0]} did not start:\n{''.join(output[-5:])}")
            drain_thread.start()
            yield
        finally:
            os.killpg(server.pid, signal.SIGKILL)  # git runs its daemon as a child process
            if drain_thread.ident:
                drain_thread.join()


def has_etcd() -> bool:
    """Return whether etcd is installed (Debian: etcd-server)."""
    return shutil.which("etcd") is not None


@contextmanager
def run_etcd(directory: Path, ports: tuple[int, int] | None = None) -> Iterator[str]:
    """Run a single etcd member with its data in `directory`, and yield the ledger's address."""
    client, peer = (
        f"http://127.0.0.1:{port}" for port in ports or (reserve_port(), reserve_port())
    )
    argv = (
        "etcd", "--name=one", f"--data-dir={directory / 'etcd'}", f"--initial-cluster=one={peer}",
        f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
        f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
    )  # fmt: skip
    with run_server(argv, "serving insecure client requests"):
        yield client.replace("http", "etcd")
