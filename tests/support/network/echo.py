"""A UDP echo program for testing the simulated network, controlled through stdin.

Each line in either direction is one JSON array. It reads `["send", ADDRESS, FIRST, COUNT]` (send
that many numbered requests) and `["join", ADDRESS]` (also listen to a multicast group). It prints
`["ready"]`, `["joined"]`, `["heard", NUMBER]` for each request, which it answers, and `["answered",
NUMBER, SECONDS]` for each response with its round-trip time.
"""

from __future__ import annotations

import json
import os
import select
import socket
import sys
import time

PORT = 7000
_INPUT = 0


def print_event(*event: object) -> None:
    sys.stdout.write(json.dumps(event) + "\n")
    sys.stdout.flush()


def handle_datagram(udp_socket: socket.socket, data: bytes, sender: tuple[str, int]) -> None:
    kind, number, sent_s = json.loads(data)
    if kind == "answer":
        print_event("answered", number, time.monotonic() - sent_s)
    else:
        print_event("heard", number)
        udp_socket.sendto(json.dumps(["answer", number, sent_s]).encode(), sender)


def run_command(udp_socket: socket.socket, command: bytes) -> None:
    match json.loads(command):
        case ["send", address, first, count]:
            for number in range(first, first + count):
                question = json.dumps(["question", number, time.monotonic()])
                udp_socket.sendto(question.encode(), (address, PORT))
        case ["join", address]:
            group = socket.inet_aton(address) + socket.inet_aton(sys.argv[1])
            udp_socket.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, group)
            print_event("joined")


def main(address: str) -> None:
    udp_socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    udp_socket.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton(address))
    udp_socket.bind(("", PORT))
    print_event("ready")
    rest = b""
    while True:
        ready, _, _ = select.select([_INPUT, udp_socket.fileno()], [], [])
        if udp_socket.fileno() in ready:
            handle_datagram(udp_socket, *udp_socket.recvfrom(1 << 16))
        if _INPUT in ready:
            data = os.read(_INPUT, 1 << 16)
            *commands, rest = (rest + data).split(b"\n")
            for command in commands:
                run_command(udp_socket, command)
            if not data:
                return


if __name__ == "__main__":
    main(sys.argv[1])
