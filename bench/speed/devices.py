"""Bulk sync benchmarks: many new entries, a new device, and a remote with very many logs."""

from __future__ import annotations

import os
import shutil
from collections.abc import Sequence
from itertools import count
from pathlib import Path

from bench.speed import clones, fixtures
from bench.speed.many_replicas import write_replica_logs
from bench.speed.sizes import Sizes
from bench.speed.table import Row
from bench.speed.timing import Timer, make_timer, measure_alternately, report_progress
from bench.speed.vote_logs import VoteLog
from waggle.git.remote import Remote
from waggle.git.subprocess_git import EMPTY_TREE
from waggle.space import Draft, LocalSpace
from waggle.state.tasks import TaskAdd

_ALL = "+refs/waggle/main/*:refs/waggle/main/*"


def measure(sizes: Sizes, steps: Sequence[VoteLog], work_dir: Path) -> tuple[Row, ...]:
    """Run the bulk sync benchmarks. New devices fetch some of the logs in `steps`."""
    by_votes = {step.votes: step for step in steps}
    return (
        _measure_batch_sync(sizes, work_dir),
        *(_measure_new_device(by_votes[votes], times, work_dir) for votes, times in sizes.devices),
        *_measure_many_logs(sizes, work_dir),
    )


def _measure_batch_sync(sizes: Sizes, work_dir: Path) -> Row:
    """Measure the transfer of many new entries from one store to another."""
    report_progress(f"syncing {sizes.batch:,} new entries")
    hub, plain = (clones.create_bare_remote(work_dir, f"{name}.git") for name in ("batch", "plain"))
    directories = [
        fixtures.create_repository(work_dir / name) for name in ("much", "all", "there", "here")
    ]
    with (
        fixtures.open_space(directories[0]) as writer,
        fixtures.open_space(directories[1]) as reader,
    ):

        def time_waggle() -> float:
            drafts = [Draft(body=TaskAdd(title=f"task {n}")) for n in range(sizes.batch)]
            last = writer.append_all(drafts, fixtures.ANN)[-1]
            return make_timer(lambda: _transfer_with_waggle(writer, reader, hub, last.seq))()

        def time_git() -> float:
            _, lines = zip(*_read_newest_lines(writer, sizes.batch), strict=True)
            (directories[2] / "lines").write_bytes(b"\n".join(lines))
            return make_timer(lambda: _transfer_with_git(directories[2], directories[3], plain))()

        measured, reference = measure_alternately(sizes.git_syncs, time_waggle, time_git)
    return Row(
        label=f"{sizes.batch:,} new entries: committed, pushed, fetched, verified and folded",
        measured=measured,
        baseline=reference,
        baseline_label="the same lines through `git add`, `commit`, `push` and `fetch`",
    )


def _read_newest_lines(space: LocalSpace, limit: int) -> list[tuple[int, bytes]]:
    return [
        (link.seq, link.line)
        for link in space.get_accepted_entries().read_latest(space.replica, limit)
    ]


def _transfer_with_waggle(writer: LocalSpace, reader: LocalSpace, hub: Remote, seq: int) -> None:
    clones.sync_once(writer, hub)
    clones.sync_once(reader, hub)
    reader.refresh_view()
    assert reader.view.get_accepted_heads()[writer.replica].seq == seq


def _transfer_with_git(source: Path, destination: Path, hub: Remote) -> None:
    fixtures.run_git(source, "add", "lines")
    fixtures.run_git(source, "commit", "--quiet", "--message", "lines")
    fixtures.run_git(source, "push", "--quiet", hub.location, "HEAD:refs/heads/log")
    fixtures.run_git(
        destination, "fetch", "--quiet", hub.location, "+refs/heads/log:refs/remotes/log"
    )


def _measure_new_device(step: VoteLog, times: int, work_dir: Path) -> Row:
    """Measure a new device fetching a whole log."""
    report_progress(f"a new device that fetches {step.votes:,} votes")
    hub = clones.create_bare_remote(work_dir, f"device-{step.votes}.git")
    with fixtures.open_space(step.directory) as space:
        clones.sync_once(space, hub)

    def time_waggle() -> float:
        directory = fixtures.create_repository(work_dir / "device")

        def fetch_and_fold() -> None:
            with fixtures.open_space(directory) as device:
                clones.sync_once(device, hub)
                (votes,) = device.refresh_view().execute("SELECT count(*) FROM vote").fetchone()
                assert votes == step.votes, "a vote is missing"

        elapsed = make_timer(fetch_and_fold)()
        shutil.rmtree(directory)
        return elapsed

    def time_git() -> float:
        # Use git's transport, as a fetch does. A local clone would only hard-link the files.
        arguments = ("clone", "--quiet", "--mirror", "--no-local", hub.location, "mirror.git")
        elapsed = make_timer(lambda: fixtures.run_git(work_dir, *arguments))()
        shutil.rmtree(work_dir / "mirror.git")
        return elapsed

    measured, reference = measure_alternately(times, time_waggle, time_git)
    return Row(
        label=f"a new device: {step.entries:,} entries fetched, verified and folded",
        measured=measured,
        baseline=reference,
        baseline_label=(
            "`git clone --mirror` of the same, which verifies no signature and folds nothing"
        ),
    )


def _measure_many_logs(sizes: Sizes, work_dir: Path) -> tuple[Row, ...]:
    """Measure syncs with a remote that holds very many logs, most of which never change."""
    report_progress(f"a remote with {sizes.replicas:,} logs")
    hub, numbers = clones.create_bare_remote(work_dir, "crowd.git"), count()
    others = write_replica_logs(Path(hub.location), sizes.replicas)
    directories = [
        fixtures.create_repository(work_dir / name) for name in ("one-of-many", "another")
    ]
    mirror = work_dir / "crowd-mirror.git"
    fixtures.run_git(work_dir, "init", "--quiet", "--bare", mirror.name)
    fetch = make_timer(
        lambda: fixtures.run_git(mirror, "fetch", "--quiet", "--prune", hub.location, _ALL)
    )
    with (
        fixtures.open_space(directories[0]) as writer,
        fixtures.open_space(directories[1]) as reader,
    ):
        first, plain = measure_alternately(1, lambda: _time_first_sync(reader, hub, others), fetch)
        clones.sync_once(writer, hub)

        def append() -> int:
            task = Draft(body=TaskAdd(title=f"one more, {next(numbers)}"))
            return writer.append(task, fixtures.ANN).seq

        def time_receive() -> float:
            seq = append()
            clones.sync_once(writer, hub)
            elapsed = make_timer(lambda: _sync_and_fold(reader, hub))()
            assert reader.view.get_accepted_heads()[writer.replica].seq == seq
            return elapsed

        def time_send() -> float:
            append()
            return make_timer(lambda: clones.sync_once(writer, hub))()

        idle, idle_git = measure_alternately(
            sizes.git_syncs, make_timer(lambda: _sync_and_fold(reader, hub)), fetch
        )
        got, got_git = measure_alternately(sizes.git_syncs, time_receive, fetch)
        sent, sent_git = measure_alternately(
            sizes.git_syncs, time_send, _make_git_send_timer(mirror, hub, fetch)
        )
    against = "`git fetch` of the same refs"
    label = f"a remote with {others:,} logs"
    return (
        Row(
            label=f"{label}: the first sync", measured=first, baseline=plain, baseline_label=against
        ),
        Row(
            label=f"{label}: nothing new", measured=idle, baseline=idle_git, baseline_label=against
        ),
        Row(
            label=f"{label}: one new entry received",
            measured=got,
            baseline=got_git,
            baseline_label=against,
        ),
        Row(
            label=f"{label}: one new entry sent",
            measured=sent,
            baseline=sent_git,
            baseline_label="`git fetch` of the same refs and `git push` of a commit",
        ),
    )


def _time_first_sync(reader: LocalSpace, hub: Remote, others: int) -> float:
    elapsed = make_timer(lambda: _sync_and_fold(reader, hub))()
    assert len(reader.view.get_accepted_heads()) == others, "a log is missing"
    return elapsed


def _sync_and_fold(reader: LocalSpace, hub: Remote) -> None:
    clones.sync_once(reader, hub)
    reader.refresh_view()


def _make_git_send_timer(mirror: Path, hub: Remote, fetch: Timer) -> Timer:
    """Return a function that times fetching everything and pushing a commit with plain git."""

    def time_git() -> float:
        fetch()  # Catch up first, as waggle has before its own turn.
        commit = fixtures.run_git(mirror, "commit-tree", EMPTY_TREE, "-m", os.urandom(8).hex())
        arguments = ("push", "--quiet", hub.location, f"+{commit}:refs/heads/sent")
        return fetch() + make_timer(lambda: fixtures.run_git(mirror, *arguments))()

    return time_git
