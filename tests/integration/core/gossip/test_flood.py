"""A hostile peer floods two honest sync daemons with junk.

It is a bare Zenoh session in its own process that follows no rules: it has seen the honest daemons'
keys and publishes under many names. The honest writes get through and no write blocks.
`test_queue_limits.py` checks that the memory which a flood can occupy is bounded.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO

from tests.support.gossip.daemons import clones, list_titles, run_daemon, run_json
from tests.support.logstore.live_writers import LiveWriter

from waggle.core.sync import wire
from waggle.core.sync.wire import MESSAGE_BYTES_MAX, Hello, LogPosition, LogRequest

__all__ = ["clones"]
FLOOD = """
import itertools, json, queue, sys, zenoh
config = zenoh.Config()
config.insert_json5("connect/endpoints", json.dumps(json.loads(sys.argv[1])))
config.insert_json5("scouting/multicast/enabled", "false")
session = zenoh.open(config)
received = queue.SimpleQueue()
watch = session.declare_subscriber("waggle/1/**", received.put)
space = "/".join(str(received.get(timeout=90).key_expr).split("/")[:3])
watch.undeclare()
messages = [[what, bytes.fromhex(data)] for what, data in json.load(sys.stdin)]
for turn in itertools.count():
    name = f"{turn % 500:032x}"
    for what, data in messages:
        session.put(f"{space}/{name}/{what}", data)
        session.get(f"{space}/*/ask", zenoh.handlers.FifoChannel(1), payload=data[:1000], timeout=1)
    if turn % 100 == 0:
        print("flooding", flush=True)
"""


def build_junk_messages() -> list[tuple[str, str]]:
    """Return garbage, hellos with many logs, lines with bad signatures, and bogus segments."""
    writer = LiveWriter(9).append_lines(20)
    valid = wire.encode_message(writer.make_message(1, 20))
    hello = Hello(
        space="main",
        replica=writer.replica,
        held=tuple(LogPosition(f"{n:032x}", 9, "ab" * 8) for n in range(wire.HELLO_LOGS_MAX)),
    )
    request = LogRequest(space="main", replica=writer.replica, after=0, limit=4096)
    messages = [
        ("said", b"junk"),
        ("said", valid[:-1] + bytes((valid[-1] ^ 1,))),
        ("said", valid.replace(b"task.add", b"task.axx")),
        ("hello", wire.encode_message(hello)),
        ("frame", wire.encode_message(request)),
        ("frame", b"\1\2" + bytes(MESSAGE_BYTES_MAX // 8)),
    ]
    return [(topic, data.hex()) for topic, data in messages]


def wait_for_progress(lines: IO[str]) -> None:
    """Wait until the flood has run for another 200 iterations."""
    assert [lines.readline() for _ in range(2)] == ["flooding\n"] * 2, (
        "the flooding process exited early"
    )


@contextmanager
def run_flood(runtime: Path) -> Iterator[Callable[[], None]]:
    """Flood all daemons in a discovery directory within this context."""
    endpoints = [f"unixsock-stream/{path}" for path in runtime.rglob("*.sock")]
    with subprocess.Popen(
        [sys.executable, "-c", FLOOD, json.dumps(endpoints)],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
    ) as process:  # fmt: skip
        try:
            assert process.stdin
            assert process.stdout
            process.stdin.write(json.dumps(build_junk_messages()))
            process.stdin.close()
            lines = process.stdout
            wait_for_progress(lines)
            yield lambda: wait_for_progress(lines)
        finally:
            process.kill()


def test_flood_blocks_no_honest_writes(clones: list[Path]) -> None:
    clone_a, clone_b = clones
    with run_daemon(clone_a), run_daemon(clone_b):
        list_titles(clone_b, run_json(clone_a, "task", "add", "before")["token"])
        with run_flood(Path(os.environ["XDG_RUNTIME_DIR"])) as wait_for_flood:
            tokens = [run_json(clone_a, "task", "add", f"during {n}")["token"] for n in range(3)]
            wanted = ["before", *(f"during {n}" for n in range(3))]
            assert list_titles(clone_b, tokens[-1]) == wanted
            back = run_json(clone_b, "task", "add", "back")["token"]
            assert list_titles(clone_a, back) == sorted([*wanted, "back"])
            wait_for_flood()
        assert list_titles(clone_b, run_json(clone_a, "task", "add", "later")["token"]) == sorted(
            [*wanted, "back", "later"]
        )
