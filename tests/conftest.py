"""Shared fixtures: isolated repositories, a manual clock and seeded randomness."""

from __future__ import annotations

import gc
import itertools
import json
import os
import random
import shutil
import signal
import subprocess
import tempfile
from collections import Counter
from collections.abc import Generator, Iterator, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, ClassVar, cast

import msgspec
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from tests.support.fast_tier import PROCESSES_PER_TEST_MAX, is_in_fast_tier, limit_processes
from tests.support.git.memory import MemoryRepo
from tests.support.hypothesis_profiles import load_profile
from tests.support.soak import IS_SOAK
from tests.support.space_threads import forbid_shared_spaces

from waggle.base.git.commit_objects import encode_commit
from waggle.base.git.locate import Repository, find_repository
from waggle.base.git.repo import Repo
from waggle.base.utils import local_files
from waggle.base.utils.ids import compute_genesis_hash, compute_next_hash, derive_replica_id
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.format.line import encode_body, prepend_timestamp
from waggle.core.log.format.segment import (
    ENTRIES_FILE,
    SegmentStatement,
    add_commit_signature,
    format_commit_identity,
    format_segment_message,
)
from waggle.core.log.format.sshsig import sign_message
from waggle.core.log.journal.identity import get_birth_time_ns
from waggle.core.log.journal.journal import Written
from waggle.core.log.space import Draft, LocalSpace, Runtime
from waggle.core.log.storage.commit import format_log_ref
from waggle.core.log.store_creation import initialize_store
from waggle.core.state.tasks import TaskAdd
from waggle.interfaces.registry import REGISTRY

if TYPE_CHECKING:
    from waggle.base.git.libgit2 import Objects

for _name in ("SIGINT", "SIGHUP"):
    # A suite run in the background ignores these signals, and its subprocesses would inherit that.
    if signal.getsignal(getattr(signal, _name)) is signal.SIG_IGN:
        signal.signal(getattr(signal, _name), signal.default_int_handler)

START_MS = 1_767_225_600_000
"""2026-01-01 UTC, the time at which every test starts."""
ANN = Agent(name="ann")
_home_numbers = itertools.count()

load_profile(os.environ.get("WAGGLE_TESTS", "waggle"))


@pytest.fixture(autouse=True)
def clean_up_test(
    request: pytest.FixtureRequest, tmp_path: Path, temporary_home: Path
) -> Iterator[None]:
    """Free the test's files.

    A failed test keeps its files. The directories stay, so that no later test gets the same path.
    """
    failures_before = request.session.testsfailed
    yield
    if request.session.testsfailed == failures_before:
        for directory in (tmp_path, temporary_home):
            if not _is_empty_directory(directory):
                shutil.rmtree(directory, ignore_errors=True)
                directory.mkdir(exist_ok=True)


def _is_empty_directory(path: Path) -> bool:
    try:
        return not os.listdir(path)
    except OSError:  # the test removed it or made it unreadable
        return False


@pytest.fixture
def temporary_home(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the directory that replaces the user's home during a test."""
    home = tmp_path_factory.getbasetemp() / "h" / str(next(_home_numbers))
    home.mkdir(parents=True)
    return home


@pytest.fixture(autouse=True)
def isolate_debug_log(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep `--verbose`, which lasts as long as the process, from reaching later tests."""
    monkeypatch.setattr("waggle.base.utils.debug._logger", None)


@pytest.fixture(autouse=True)
def isolate_git_environment(
    tmp_path: Path, temporary_home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Hide the machine's and the user's configuration from git."""
    for name in [name for name in os.environ if name.startswith(("GIT_", "SSH_", "GPG_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(temporary_home))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(temporary_home / ".config"))
    monkeypatch.delenv("XDG_DATA_HOME", raising=False)
    monkeypatch.delenv("WAGGLE_REMOTE", raising=False)
    monkeypatch.delenv("INVOCATION_ID", raising=False)  # a CI runner may be a systemd service
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    monkeypatch.setenv("GIT_CONFIG_SYSTEM", os.devnull)
    monkeypatch.setenv("GIT_CEILING_DIRECTORIES", str(tmp_path.parent))
    monkeypatch.setenv("WAGGLE_KEEP_AWAKE", "0")
    # Loading this project's plugins would double the time of a small project's pytest run.
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    for role in ("AUTHOR", "COMMITTER"):
        monkeypatch.setenv(f"GIT_{role}_NAME", "Test")
        monkeypatch.setenv(f"GIT_{role}_EMAIL", "test@waggle.invalid")
        monkeypatch.setenv(f"GIT_{role}_DATE", f"{START_MS // 1000} +0000")


def git(location: str | os.PathLike[str], *args: str, data: bytes = b"") -> str:
    """Run git in a directory and return its output without trailing newlines."""
    completed = subprocess.run(
        ["git", *args], cwd=location, input=data, capture_output=True, check=False
    )
    assert completed.returncode == 0, f"git {args}: {completed.stderr.decode()}"
    return completed.stdout.decode().rstrip("\n")


def rebind_key_to_journal(store_dir: str) -> None:
    """Bind a copied key to the copied journal, as on a cloned virtual disk."""
    path = os.path.join(store_dir, local_files.KEY.pattern)
    journal = os.path.join(store_dir, "journal.db")
    with open(path, encoding="utf-8") as file:
        fields = json.load(file)
    fields["inode"], fields["born"] = os.stat(journal).st_ino, get_birth_time_ns(journal)
    with open(path, "w", encoding="utf-8") as file:
        json.dump(fields, file)


class FakeClock:
    """A wall clock, in milliseconds since 1970, that only moves when a test advances it."""

    def __init__(self, now: int = START_MS) -> None:
        self.now = now

    def __call__(self) -> int:
        return self.now

    def advance_ms(self, ms: int) -> None:
        """Move the clock forward, or backward if `ms` is negative."""
        self.now += ms


class World:
    """Creates directories, repositories and spaces for a test, and closes them afterwards."""

    START_MS: ClassVar[int] = START_MS

    def __init__(self, directory: Path, seed: int = 1) -> None:
        self.directory = directory
        self.clock = FakeClock()
        self.random = random.Random(seed)
        self.runtime = Runtime(now_ms=self.clock, entropy=self.random.randbytes)
        self._open_spaces: list[LocalSpace] = []
        self._memory_repos: dict[str, MemoryRepo] = {}

    def git(
        self, location: Repository | str | os.PathLike[str], *args: str, data: bytes = b""
    ) -> str:
        """Run git in a repository or directory."""
        directory = (
            location.work_tree or location.git_dir if isinstance(location, Repository) else location
        )
        return git(directory, *args, data=data)

    def create_repository(self, name: str = "one", *args: str) -> Repository:
        """Create an empty repository without a store."""
        path = self.directory / name
        path.mkdir(parents=True)
        git(path, "init", "-q", *args)
        return find_repository(str(path), {})

    def create_store(self, name: str = "one") -> Repository:
        """Create a repository with a store."""
        repository = self.create_repository(name)
        initialize_store(repository, self.runtime)
        return repository

    def open_space(self, location: Repository | str = "one", name: str = "main") -> LocalSpace:
        """Open a space, creating a new store if `location` is a name."""
        repository = self.create_store(location) if isinstance(location, str) else location
        space = LocalSpace(repository, name, REGISTRY, self.runtime)
        self._open_spaces.append(space)
        return space

    def open_memory_space(
        self, location: Repository | str = "one", name: str = "main"
    ) -> LocalSpace:
        """Open a space that keeps segments and refs in memory, for tests that never run git."""
        space = self.open_space(location, name)
        memory_repo = self._memory_repos.setdefault(space.repository.common_dir, MemoryRepo())
        space._objects = cast("Objects", memory_repo)  # noqa: SLF001 - spaces normally open the on-disk repository
        return space

    def copy_repository(self, space: LocalSpace, name: str) -> Repository:
        """Close all spaces and copy a whole repository with `cp -a`."""
        self.close()
        source = space.repository.work_tree or space.repository.git_dir
        subprocess.run(["cp", "-a", source, str(self.directory / name)], check=True)
        return find_repository(str(self.directory / name), {})

    def add_task(self, space: LocalSpace, title: str = "x", key: str | None = None) -> Written:
        """Append a task."""
        return space.append(Draft(body=TaskAdd(title=title), key=key), ANN)

    def create_forger(self, space: LocalSpace, seed: bytes = b"\7" * 32) -> Forger:
        """Return another replica that writes segments directly into the space's repository."""
        return Forger(space.objects, seed, space.name)

    def fetch_objects(self, into: LocalSpace, source: LocalSpace) -> None:
        """Fetch the objects of another store's logs without updating any log ref."""
        path = source.repository.common_dir
        into.objects.git.run("fetch", "-q", path, "+refs/waggle/*:refs/waggle-remote/other/*")

    def fetch_logs(self, into: LocalSpace, source: LocalSpace) -> None:
        """Fetch all logs of another store through git and verify them."""
        self.fetch_objects(into, source)
        for name, oid in into.objects.refs.list_refs("refs/waggle-remote/other").items():
            ref = name.replace("refs/waggle-remote/other", "refs/waggle")
            current_oid = into.objects.refs.get(ref)
            if current_oid is None or _is_ancestor(into, current_oid, oid):
                into.objects.refs.set_ref(ref, oid)
        into.discover_logs()

    def close(self) -> None:
        """Close every open space."""
        while self._open_spaces:
            self._open_spaces.pop().close()


def _is_ancestor(space: LocalSpace, older: str, newer: str) -> bool:
    status, _ = space.objects.git.run_with_status(
        "merge-base", "--is-ancestor", older, newer, ok_statuses=(0, 1)
    )
    return status == 0


class Forger:
    """Writes valid and invalid segments of its own replica directly into a repository."""

    def __init__(self, objects: Repo, seed: bytes = b"\7" * 32, space: str = "main") -> None:
        self.objects = objects
        self.space = space
        self.key = Ed25519PrivateKey.from_private_bytes(seed)
        self.replica = derive_replica_id(self.key.public_key().public_bytes_raw())
        self.at = START_MS << 16

    @property
    def ref(self) -> str:
        """The ref of this replica's log."""
        return format_log_ref(self.space, self.replica)

    def make_line(self, value: Body | None = None, *, at: int | None = None) -> bytes:
        """Return the next line, with a timestamp one above the previous one by default."""
        self.at = self.at + 1 if at is None else at
        body = value or TaskAdd(title="forged")
        fields: Mapping[str, object] = msgspec.to_builtins(body)
        return prepend_timestamp(self.at, encode_body(body.KIND, {"name": "eve"}, fields))

    def make_lines(self, count: int) -> list[bytes]:
        """Return the next `count` lines."""
        return [self.make_line(TaskAdd(title=f"forged {n}")) for n in range(count)]

    def compute_ids(self, lines: list[bytes], before: str | None = None) -> list[str]:
        """Return the chain hash at each line."""
        last, ids = before or compute_genesis_hash(self.space, self.replica), []
        for line in lines:
            last = compute_next_hash(last, line)
            ids.append(last)
        return ids

    def make_statement(
        self, lines: list[bytes], first: int = 1, before: str | None = None
    ) -> SegmentStatement:
        """Return the correct statement for a segment of `lines`."""
        return SegmentStatement(
            space=self.space,
            replica=self.replica,
            first=first,
            last=first + len(lines) - 1,
            hash=self.compute_ids(lines, before)[-1],
        )

    def write_segment(
        self,
        lines: list[bytes],
        *,
        first: int = 1,
        before: str | None = None,
        parents: tuple[str, ...] = (),
        overrides: Mapping[str, object] | None = None,
        blob: bytes | None = None,
        key: Ed25519PrivateKey | None = None,
        files: Mapping[str, bytes] | None = None,
    ) -> str:
        """Write a segment and return its commit. `overrides`, `blob` and `key` make it invalid."""
        statement = self.make_statement(lines, first, before)
        statement = msgspec.structs.replace(statement, **(overrides or {}))
        data = b"".join(line + b"\n" for line in lines) if blob is None else blob
        unsigned = encode_commit(
            tree=self.objects.write_tree({ENTRIES_FILE: data, **(files or {})}),
            parents=parents,
            author=format_commit_identity(self.replica, START_MS // 1000),
            text=format_segment_message(statement, ["task.add"] * len(lines)),
        )
        return self.objects.write_commit(
            add_commit_signature(unsigned, sign_message(key or self.key, unsigned))
        )

    def set_ref(self, oid: str) -> None:
        """Point this replica's ref at a commit."""
        self.objects.refs.set_ref(self.ref, oid)


@pytest.fixture
def tmpfs_path(tmp_path: Path) -> Iterator[Path]:
    """Yield a directory in memory if possible, because stores are slow on a real disk.

    Data written by a killed process survives there just the same.
    """
    shm_dir = "/dev/shm"  # noqa: S108 - a private directory is created inside
    if not os.access(shm_dir, os.W_OK):
        yield tmp_path
        return
    directory = tempfile.mkdtemp(dir=shm_dir, prefix="waggle-test-")
    yield Path(directory)
    shutil.rmtree(directory, ignore_errors=True)


@pytest.fixture
def world(tmpfs_path: Path) -> Iterator[World]:
    """Yield a `World` in its own directory."""
    test_world = World(tmpfs_path)
    yield test_world
    test_world.close()


@pytest.fixture
def space(world: World) -> LocalSpace:
    """Return a space in a new store."""
    return world.open_space()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark each test with its directory's name, and run the tests marked `long` first."""
    for item in items:
        item.add_marker(item.path.relative_to(Path(__file__).parent).parts[0])
    items.sort(key=lambda item: item.get_closest_marker("long") is None)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    """Fail a test that shares a space between threads, or is too slow for `make test`.

    The processes that its fixtures start do not count.
    """
    # The number depends on the examples, which change with every edit of the test.
    has_examples = item.get_closest_marker("hypothesis") is not None
    is_simulation = item.get_closest_marker("simulation") is not None
    with ExitStack() as checks:
        checks.enter_context(forbid_shared_spaces())
        if is_in_fast_tier(item) and not (IS_SOAK or has_examples or is_simulation):
            checks.enter_context(limit_processes(PROCESSES_PER_TEST_MAX))
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector from scanning modules and collected tests, now and later."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


TALLY = "tally: "
"""The prefix of report properties that carry a tally. The rest is the summary's title."""


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print the tests' tallies. This hook also works under xdist."""
    totals: dict[str, Counter[str]] = {}
    for reports in terminalreporter.stats.values():
        for report in reports:
            if getattr(report, "when", "") != "teardown":
                continue
            for name, counts in getattr(report, "user_properties", ()):
                if name.startswith(TALLY):
                    totals.setdefault(name.removeprefix(TALLY), Counter()).update(counts)
    for title, total in sorted(totals.items()):
        terminalreporter.section(title)
        for name, count in sorted(total.items()):
            terminalreporter.write_line(f"{count:>8}  {name}")
