"""A plain Zenoh subscriber in its own process, without any waggle code.

    python -m bench.speed.bare_zenoh ENDPOINT

It prints `ready`, then the arrival time of each message (`perf_counter`, which processes share)
until its input ends. It imports nothing else, because its memory use is a baseline too.
"""

from __future__ import annotations

import json
import sys
import time

import zenoh


def main() -> None:
    """Print the arrival time of each message."""
    config = zenoh.Config()
    config.insert_json5("connect/endpoints", json.dumps(sys.argv[1:]))
    config.insert_json5("scouting/multicast/enabled", "false")

    def on_message(_: zenoh.Sample) -> None:
        print(time.perf_counter(), flush=True)

    with zenoh.open(config) as session:
        subscriber = session.declare_subscriber("bench", on_message)
        print("ready", flush=True)
        sys.stdin.readline()
        subscriber.undeclare()  # type: ignore[no-untyped-call]


if __name__ == "__main__":
    main()
