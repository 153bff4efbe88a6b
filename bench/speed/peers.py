"""The child processes of the sync benchmarks.

    python -m bench.speed.peers node DIRECTORY OTHERS FIRST STEP
    python -m bench.speed.peers own DIRECTORY HUB COUNT
    python -m bench.speed.peers shared DIRECTORY HUB COUNT LIMIT_S PAUSE_MS PAUSE_MS_MAX

A sync daemon prints `ready`, then the time (`perf_counter`, which processes share) at which its
view has FIRST, FIRST + STEP, ... entries, until its input ends. A writer prints `ready`, waits for
a line, and prints one JSON object when it is done.
"""

from __future__ import annotations

import asyncio
import json
import os
import random
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path

from bench.speed import clones, fixtures
from waggle.git.remote import Remote
from waggle.git.subprocess_git import EMPTY_TREE
from waggle.git.transport import PushResult, Transport
from waggle.space import Draft
from waggle.state.tasks import TaskAdd
from waggle.sync.git_sync import GitSync
from waggle.sync.node import create_daemon
from waggle.sync.space_session import DaemonEvent

REF = "refs/heads/log"
"""The ref to which all shared-branch writers push."""
MAX_LIFETIME_S = 600
"""The longest that a sync daemon runs before it exits with an error."""


def print_line(*values: object) -> None:
    """Print one line and flush it."""
    print(*values, flush=True)


async def run_daemon(directory: str, others: int, first: int, step: int) -> None:
    """Run a sync daemon; report when `others` peers are present and when it reaches each mark."""
    mark = first

    def on_event(event: DaemonEvent) -> None:
        nonlocal mark
        if event.kind == "heard":
            now = time.perf_counter()
            admitted = running.sessions["main"].space.view.get_accepted_heads()
            while sum(head.seq for head in admitted.values()) >= mark:
                print_line(now)
                mark += step

    daemon = create_daemon(
        lambda _: fixtures.open_space(Path(directory)), ["main"], directory, os.environ,
        offline=True, report=on_event,
    )  # fmt: skip
    async with daemon.serve() as running:
        await clones.wait_for_peers(running, others)
        print_line("ready")
        ended = asyncio.Event()
        asyncio.get_running_loop().add_reader(sys.stdin, ended.set)
        async with asyncio.timeout(MAX_LIFETIME_S):  # Fail rather than wait forever for a mark.
            await ended.wait()


class _CountingTransport(Transport):
    """A transport that counts rejected pushes."""

    refused = 0

    def push(
        self,
        remote: Remote,
        refs: Mapping[str, str],
        expected_oids: Mapping[str, str] | None = None,
    ) -> PushResult:
        """Push, and count the refs that did not move."""
        pushed = super().push(remote, refs, expected_oids)
        self.refused += sum(ref_result.failure is not None for ref_result in pushed.refs.values())
        if pushed.failure is not None:
            raise RuntimeError(pushed.failure.text)
        return pushed


def write_own_log(directory: str, hub: str, count: int) -> None:
    """Repeatedly append an entry with waggle and sync until the remote has it."""
    remote, durations = clones.build_remote(Path(hub)), []
    with fixtures.open_space(Path(directory)) as space:
        transport = _CountingTransport(space.repository.common_dir, os.environ, clones.TIMEOUT_S)
        _ = space.objects
        print_line("ready")
        sys.stdin.readline()
        for number in range(count):
            started_at = time.perf_counter()
            written = space.append(Draft(body=TaskAdd(title=f"task {number}")), fixtures.ANN)
            while GitSync(space, transport).sync([remote]).remotes[0].own < written.seq:
                if not transport.refused:
                    raise RuntimeError(
                        "the entry is not on the remote, although no push was rejected"
                    )
            durations.append(time.perf_counter() - started_at)
    print_line(json.dumps({"took": durations, "refused": transport.refused, "left": 0.0}))


def write_shared_branch(
    directory: str, hub: str, count: int, limit_s: int, pause: tuple[int, int]
) -> None:
    """Add to a ref that others also push to: fetch, commit, push, and retry if rejected.

    `pause` holds the initial and the maximum backoff in ms. 0 disables the backoff.
    """
    pause_ms, pause_ms_max = pause
    rng, durations, refused, unfinished_s = random.Random(directory), list[float](), 0, 0.0
    print_line("ready")
    sys.stdin.readline()
    deadline = time.perf_counter() + limit_s
    for number in range(count):
        started_at, tries = time.perf_counter(), 0
        while not (pushed := _commit_and_push(directory, hub, f"{directory} {number}")):
            refused += 1
            if time.perf_counter() >= deadline:
                break
            if pause_ms:
                backoff_ms = min(pause_ms << min(tries, 16), pause_ms_max)
                time.sleep(rng.uniform(0, backoff_ms) / 1000)
            tries += 1
        if not pushed:
            unfinished_s = time.perf_counter() - started_at
            break
        durations.append(time.perf_counter() - started_at)
    print_line(json.dumps({"took": durations, "refused": refused, "left": unfinished_s}))


def _commit_and_push(directory: str, hub: str, text: str) -> bool:
    """Push a commit on top of the shared ref; return whether it was accepted, or raise.

    The entry is the commit message, which is the cheapest option. Messages are unique, because two
    writers would otherwise create the same commit.
    """
    repo_dir = Path(directory)
    fixtures.run_git(repo_dir, "fetch", "--quiet", hub, f"+{REF}:{REF}")
    commit = fixtures.run_git(repo_dir, "commit-tree", EMPTY_TREE, "-p", REF, "-m", text)
    argv = ["git", "push", "--porcelain", hub, f"{commit}:{REF}"]
    process = subprocess.run(
        argv, cwd=repo_dir, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
    )
    if process.returncode and f"!\t{commit}:{REF}\t" not in process.stdout:
        raise RuntimeError(f"{argv} exited with status {process.returncode}: {process.stderr}")
    return process.returncode == 0


def main() -> None:
    """Run the role that the arguments specify."""
    match sys.argv[1:]:
        case ["node", directory, others, first, step]:
            asyncio.run(run_daemon(directory, int(others), int(first), int(step)))
        case ["own", directory, hub, count]:
            write_own_log(directory, hub, int(count))
        case ["shared", directory, hub, count, limit_s, pause_ms, most_ms]:
            write_shared_branch(
                directory, hub, int(count), int(limit_s), (int(pause_ms), int(most_ms))
            )
        case arguments:
            sys.exit(f"unknown arguments: {arguments}")


if __name__ == "__main__":
    main()
