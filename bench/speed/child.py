"""Child processes for measuring memory use and concurrent writers.

    python -m bench.speed.child rebuild|verify REPOSITORY
    python -m bench.speed.child append|insert PATH CANDIDATE COUNT NUMBER
    python -m bench.speed.child batches PATH TASK BATCHES SIZE VOTER

The first form prints one JSON object. A writer prints `ready`, waits for a line on stdin, writes,
and prints `done`.
"""

from __future__ import annotations

import json
import re
import resource
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from time import perf_counter

from bench.speed import fixtures
from waggle.audit import verify_logs
from waggle.log.line import prepend_timestamp
from waggle.logstore.segments import SegmentReader
from waggle.ranking.votes import Vote
from waggle.space import Draft, LocalSpace

ROOT = Path(__file__).resolve().parents[2]
_STATUS = Path("/proc/self/status")
_PEAK = re.compile(r"^VmHWM:\s+(\d+) kB$", re.MULTILINE)


def start_child(*arguments: str) -> subprocess.Popen[str]:
    """Start a child process."""
    return subprocess.Popen(
        [sys.executable, "-m", "bench.speed.child", *arguments],
        cwd=ROOT,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )


def read_child_line(process: subprocess.Popen[str]) -> str:
    """Return the child's next line of output; raise if it has died."""
    assert process.stdout is not None
    output_line = process.stdout.readline()
    if not output_line:
        raise RuntimeError(f"{process.args!r} exited with status {process.wait()}")
    return output_line


def release_writer(process: subprocess.Popen[str]) -> None:
    """Let a writer start."""
    assert process.stdin is not None
    process.stdin.write("go\n")
    process.stdin.flush()


def wait_for_success(process: subprocess.Popen[str]) -> None:
    """Wait for a child to exit; raise if it fails."""
    process.communicate()
    if process.returncode:
        raise RuntimeError(f"{process.args!r} exited with status {process.returncode}")


def run_for_report(*arguments: str) -> dict[str, float]:
    """Run a child to completion and return the object that it printed."""
    process = start_child(*arguments)
    measurements: dict[str, float] = json.loads(read_child_line(process))
    wait_for_success(process)
    return measurements


def _read_peak_memory() -> int:
    """Return this process's peak resident memory in bytes."""
    # On Linux a child inherits its parent's ru_maxrss, even across exec. VmHWM is the program's
    # own.
    if _STATUS.exists() and (match := _PEAK.search(_STATUS.read_text())):
        return int(match[1]) * 1024
    unit = 1 if sys.platform == "darwin" else 1024
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit


def _time_json_parsing(space: LocalSpace) -> float:
    """Return the seconds that `json` takes to parse all committed lines from memory."""
    logs, name = SegmentReader(space.objects), f"refs/waggle/main/{space.replica}"
    oid = space.objects.refs.get(name)
    assert oid is not None
    elapsed = 0.0
    for segment, _ in logs.walk_backward(oid):
        data = space.objects.read_file(segment, "entries.jsonl")
        started_at = perf_counter()
        for item in data.splitlines():
            json.loads(item)
        elapsed += perf_counter() - started_at
    return elapsed


def _rebuild(space: LocalSpace) -> int:
    return space.rebuild_view()


def _verify(space: LocalSpace) -> int:
    audit = verify_logs(space)
    assert audit.sound, audit.problems
    return audit.entries


def _measure_whole_log(work: Callable[[LocalSpace], int], directory: Path) -> None:
    """Print the time that `work` takes on a whole log, and its memory beyond an open space."""
    with fixtures.open_space(directory) as space:
        _ = space.objects, space.replica
        before = _read_peak_memory()
        started_at = perf_counter()
        entries = work(space)
        seconds, peak = perf_counter() - started_at, _read_peak_memory()
        measurements = {"seconds": seconds, "entries": entries, "peak": peak, "before": before}
        print(json.dumps({**measurements, "floor": _time_json_parsing(space)}), flush=True)


def _write_on_signal(write: Callable[[int], object], count: int) -> None:
    print("ready", flush=True)
    sys.stdin.readline()
    for number in range(count):
        write(number)
    print("done", flush=True)


def _append_batches(path: Path, task: str, batches: int, size: int, first: int) -> None:
    """Append one batch of votes on a task's candidates per voter, starting at voter `first`."""
    poll = fixtures.Poll(tasks=(), candidates=(), voters=1000, families=20)
    with fixtures.open_space(path) as space:
        _ = space.replica
        rows = space.refresh_view().execute(
            "SELECT id FROM candidate WHERE task=? ORDER BY id", (task,)
        )
        candidates = [item for (item,) in rows]
        ready = [
            [
                Draft(body=Vote(candidate=candidates[n % len(candidates)], score=n % 101))
                for n in range(size)
            ]
            for _ in range(batches)
        ]
        _write_on_signal(
            lambda number: space.append_all(ready[number], poll.get_voter(first + number)), batches
        )


def main(arguments: list[str]) -> None:
    """Run the job that `arguments` specify."""
    job, path = arguments[0], Path(arguments[1])
    if job == "batches":
        _append_batches(path, arguments[2], int(arguments[3]), int(arguments[4]), int(arguments[5]))
        return
    if job in {"rebuild", "verify"}:
        _measure_whole_log(_rebuild if job == "rebuild" else _verify, path)
        return
    poll = fixtures.Poll(tasks=(), candidates=(), voters=1000, families=20)
    by, candidate, count = poll.get_voter(int(arguments[4])), arguments[2], int(arguments[3])
    votes = [Vote(candidate=candidate, score=number % 101) for number in range(count)]
    if job == "append":
        with fixtures.open_space(path) as space:
            _ = space.replica
            drafts = [Draft(body=vote) for vote in votes]
            _write_on_signal(lambda number: space.append(drafts[number], by), count)
        return
    lines = [
        prepend_timestamp(1_767_225_600_000 << 16, fixtures.encode_vote(by, vote).encoded)
        for vote in votes
    ]
    bare = fixtures.PlainSqlite(path)
    _write_on_signal(lambda number: bare.insert(lines[number]), count)


if __name__ == "__main__":
    main(sys.argv[1:])
