"""A live sync peer in its own process, which prints what it receives and runs commands from stdin.

Each line in either direction is one JSON array. It reads `["said", TEXT]` (publish it), `["ask",
NODE, TEXT]` and `["close"]`. It prints `["open"]`, `["heard", NODE, TOPIC, TEXT]`, `["answer",
TEXT, ...]` and `["closed", IN_TIME]`. It responds to a request by echoing it twice.
"""

from __future__ import annotations

import asyncio
import json
import sys
import threading

import msgspec

from waggle.core.sync.peer import Peer, make_loop_waker
from waggle.core.sync.zenoh import LiveSettings

SPACE = "main"
PROJECT = "ab" * 16
TEXT_MAX = 100
"""How much of a message is printed."""
TIMEOUT_S = 90
"""How long a response or closing may take. Only a failing test waits this long."""


def print_event(*event: object) -> None:
    sys.stdout.write(json.dumps(event) + "\n")
    sys.stdout.flush()


def run_stdin_commands(peer: Peer, loop: asyncio.AbstractEventLoop, done: asyncio.Event) -> None:
    for row in sys.stdin:
        match json.loads(row):
            case ["said", text]:
                peer.publish(SPACE, "said", text.encode())
            case ["ask", node, text]:
                responses = peer.send_request(SPACE, node, text.encode(), timeout_s=TIMEOUT_S)
                print_event("answer", *(response.decode() for response in responses))
            case ["close"]:
                print_event("closed", peer.close(TIMEOUT_S))
    loop.call_soon_threadsafe(done.set)


async def main(replica: str, settings: LiveSettings) -> None:
    loop, arrived, done = asyncio.get_running_loop(), asyncio.Event(), asyncio.Event()
    peer = Peer(settings, PROJECT, replica, [SPACE], make_loop_waker(loop, arrived.set))
    peer.open()
    print_event("open")
    threading.Thread(target=run_stdin_commands, args=(peer, loop, done), daemon=True).start()
    ended = asyncio.ensure_future(done.wait())
    while not ended.done():
        waiting = asyncio.ensure_future(arrived.wait())
        await asyncio.wait((waiting, ended), return_when=asyncio.FIRST_COMPLETED)
        waiting.cancel()
        arrived.clear()
        while events := peer.take_events():
            for event in events:
                print_event("heard", event.node, event.kind, event.data[:TEXT_MAX].decode())
        while queries := peer.take_queries():
            for query in queries:
                request = query.request
                await asyncio.to_thread(request.send_response, [request.data] * 2)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], msgspec.json.decode(sys.argv[2], type=LiveSettings)))
