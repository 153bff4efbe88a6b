"""A switch between hosts in network namespaces: a process that delays, loses and blocks packets.

It creates the hosts and prints `{"hosts": [[ADDRESS, FILE], ...], "user": BOOL}`. This process
keeps their namespaces open as those descriptors, and may have its own user namespace. On failure it
prints `{"refused": REASON}`. It then reads JSON lines and responds to each with its counters. A
line is `null`, or `{"cut": [[0, 2], ...], "after": PACKETS}`, which sets the cut pairs of hosts
once that many more packets were forwarded. When its input is closed, it kills the hosts' remaining
processes and exits.

Whether the nth packet from one host to another is lost depends only on the seed and n. A packet is
blocked if the link is cut when it leaves or when it would arrive, so nothing gets through once a
cut is acknowledged.
"""

from __future__ import annotations

import json
import os
import random
import select
import socket
import sys
import time
from collections import Counter, deque
from collections.abc import Sequence

from tests.support.network.namespaces import (
    RefusedError,
    create_tun_interface,
    kill_namespace_processes,
    open_own_namespace,
    unshare_network,
)

FORWARDED = "packets carried"
DELAYED = "packets delayed"
LOST = "packets lost at random"
CUT = "packets stopped by a partition"
QUEUE_FULL = "packets dropped by a full queue"
HOSTS_MAX = 100
FLIGHT_PACKETS_MAX = 50_000
"""How many packets can be in flight. Further ones are dropped."""
_BATCH_PACKETS = 64
"""How many packets are read from one host before the next host is served."""
_PACKET_BYTES_MAX = 65_535
_CONTROL = 0
_IPV4, _MULTICAST, _BROADCAST = 4, 224, 255


class Switch:
    """Forwards packets between the TUN descriptors of hosts, by address."""

    def __init__(
        self, hosts: Sequence[tuple[int, str]], delay_s: float, loss: float, seed: int
    ) -> None:
        self._handles = [handle for handle, _ in hosts]
        self._numbers = {socket.inet_aton(address): n for n, (_, address) in enumerate(hosts)}
        self._delay_s = delay_s
        self._loss = loss
        self._rngs = {
            (source, target): random.Random(f"{seed} {source}>{target}")
            for source in range(len(self._handles))
            for target in range(len(self._handles))
        }
        self._flight: deque[tuple[float, int, int, bytes]] = deque()
        self._input_buffer = b""
        self._cut: set[tuple[int, int]] = set()
        self._next_cut: set[tuple[int, int]] = set()
        self._cut_at: int | None = None
        """The count of forwarded packets at which the next cut takes effect."""
        self._counts = Counter({FORWARDED: 0, DELAYED: 0, LOST: 0, CUT: 0, QUEUE_FULL: 0})

    def run(self) -> None:
        """Forward packets and run commands until the control input is closed."""
        while True:
            due_s = self._flight[0][0] - time.monotonic() if self._flight else None
            wait_s = None if due_s is None else max(0.0, due_s)
            ready, _, _ = select.select([_CONTROL, *self._handles], [], [], wait_s)
            if _CONTROL in ready and not self._process_commands():
                return
            for number, handle in enumerate(self._handles):
                if handle in ready:
                    self._read_packets(number, handle)
            while self._flight and self._flight[0][0] <= time.monotonic():
                self._deliver(*self._flight.popleft()[1:])

    def _process_commands(self) -> bool:
        data = os.read(_CONTROL, 1 << 16)
        *commands, self._input_buffer = (self._input_buffer + data).split(b"\n")
        for command in commands:
            if request := json.loads(command):
                pairs = request["cut"]
                self._next_cut = {(a, b) for a, b in pairs} | {(b, a) for a, b in pairs}
                self._cut_at = self._counts[FORWARDED] + request["after"]
                self._cut_if_due()
            _print_response(self._counts)
        return bool(data)

    def _cut_if_due(self) -> None:
        if self._cut_at is not None and self._counts[FORWARDED] >= self._cut_at:
            self._cut, self._cut_at = self._next_cut, None

    def _read_packets(self, source: int, handle: int) -> None:
        for _ in range(_BATCH_PACKETS):
            try:
                packet = os.read(handle, _PACKET_BYTES_MAX)
            except BlockingIOError:
                return  # no more packets for now
            for target in self._resolve_targets(source, packet):
                self._send(source, target, packet)

    def _resolve_targets(self, source: int, packet: bytes) -> list[int]:
        """Return a packet's recipients. An IPv6 packet has none, as no host has such an address."""
        if packet[0] >> 4 != _IPV4:
            return []
        address = packet[16:20]
        if address[0] >= _MULTICAST or address[3] == _BROADCAST:
            return [number for number in range(len(self._handles)) if number != source]
        number = self._numbers.get(address)
        return [] if number is None else [number]

    def _send(self, source: int, target: int, packet: bytes) -> None:
        if (source, target) in self._cut:
            self._counts[CUT] += 1
        elif self._rngs[source, target].random() < self._loss:
            self._counts[LOST] += 1
        elif not self._delay_s:
            self._deliver(source, target, packet)
        elif len(self._flight) >= FLIGHT_PACKETS_MAX:
            self._counts[QUEUE_FULL] += 1
        else:
            # The delay is constant, so packets are due in their order of arrival.
            self._flight.append((time.monotonic() + self._delay_s, source, target, packet))
            self._counts[DELAYED] += 1

    def _deliver(self, source: int, target: int, packet: bytes) -> None:
        if (source, target) in self._cut:
            self._counts[CUT] += 1
        else:
            os.write(self._handles[target], packet)
            self._counts[FORWARDED] += 1
            self._cut_if_due()


def _print_response(answer: object) -> None:
    sys.stdout.write(json.dumps(answer) + "\n")
    sys.stdout.flush()


def main(count: int, delay_s: float, loss: float, seed: int) -> None:
    """Create `count` hosts, act as their switch, and clean up."""
    addresses = [f"10.77.0.{number + 1}" for number in range(count)]
    handles, namespace_fds = [], []
    user = os.stat("/proc/self/ns/user").st_ino
    try:
        for address in addresses:
            unshare_network()
            handles.append(create_tun_interface(address))
            namespace_fds.append(open_own_namespace())
        unshare_network()  # leave the last host, whose processes will be killed
    except RefusedError as error:
        _print_response({"refused": str(error)})
        return
    _print_response(
        {
            "hosts": list(zip(addresses, namespace_fds, strict=True)),
            "user": os.stat("/proc/self/ns/user").st_ino != user,
        }
    )
    try:
        Switch(list(zip(handles, addresses, strict=True)), delay_s, loss, seed).run()
    finally:
        kill_namespace_processes({os.fstat(namespace_fd).st_ino for namespace_fd in namespace_fds})


if __name__ == "__main__":
    main(int(sys.argv[1]), float(sys.argv[2]), float(sys.argv[3]), int(sys.argv[4]))
