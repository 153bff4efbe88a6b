"""The clones of a simulation and their remote, and the processes that run in them."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import subprocess
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from tests.conftest import rebind_key_to_journal

from waggle import Space, WaggleError
from waggle.base.git.locate import find_repository
from waggle.core.log.journal.config import update_config
from waggle.core.log.store_creation import initialize_store

from . import programs
from .programs import Mood, Programs
from .promises import Memory, Oracle
from .runtime import Clock, Killed, Process, SteppedCall

START_MS = int(datetime(2026, 3, 26, 12, tzinfo=UTC).timestamp() * 1000)
"""Three days before the clocks change in the time zone of the routine."""
SETTINGS = f'tests = ["{programs.TESTS}"]\n'
FIRST_ADDRESS = "../hub"
"""git finds `hub.git` by this name, but the ledger does not bind itself to an absolute path."""
ROUND_S = 0.001
"""Without any duration, a round could never get past a deadline that is a rounding error away."""
PATIENCE_S = 6.0
SKIPPED_WAIT_S = 1000.0
"""A worker that has been idle for `PATIENCE_S` waits for a lease, so time passes in such leaps."""
ROUNDS_MAX = 150
"""A worker that needs more rounds than this for a few tasks is stuck."""


def build_environ(root: Path) -> dict[str, str]:
    """Return all variables of a world in `root`, so that nothing of this machine gets in."""
    environ = {
        "PATH": f"{root}/bin{os.pathsep}{os.environ['PATH']}",
        "HOME": str(root),
        "USER": "user",
        "GIT_CONFIG_NOSYSTEM": "1",
        "WAGGLE_KEEP_AWAKE": "0",
    }
    for role in ("AUTHOR", "COMMITTER"):
        environ[f"GIT_{role}_NAME"] = "user"
        environ[f"GIT_{role}_EMAIL"] = "user@example.org"
        environ[f"GIT_{role}_DATE"] = f"{START_MS // 1000} +0000"
    return environ


@dataclass
class Worker:
    """A running `waggle work`."""

    process: Process
    call: SteppedCall
    rounds: int = 0


@dataclass
class Device:
    """A clone, with the process of its user's commands and perhaps a worker."""

    name: str
    replicas: list[str] = field(default_factory=list)
    """Every identity that it has had, oldest first."""
    is_online: bool = True
    process: Process | None = None
    space: Space | None = None
    worker: Worker | None = None


class World:
    """Two or three clones of one remote. Only one process runs at a time."""

    def __init__(self, root: Path, names: str, log: Callable[[str], None]) -> None:
        self.root = root
        self.log = log
        self.clock = Clock(START_MS)
        self.devices = {name: Device(name) for name in names}
        self.oracle = Oracle(log)
        self.oracle.replicas = {name: device.replicas for name, device in self.devices.items()}
        self.has_live_sync = False
        self.address = FIRST_ADDRESS
        """The remote's present address, which all clones use."""
        self.backups: dict[str, tuple[tuple[str, int], Memory]] = {}
        """For each clone with a backup, the end of its log then and what its user had seen."""
        self.mood = Mood()
        """That of the programs which the users' own commands start."""
        self.on_mail: Callable[[str, str, str, dict[str, str]], None] = lambda *_: None
        self._processes = Counter[str]()

    # --- setting up ------------------------------------------------------------------------------

    def create(self) -> None:
        """Create the remote and the clones, which do not trust each other yet."""
        (self.root / "bin").mkdir()
        for name in programs.NAMES:  # waggle checks that they exist, but they are never executed
            (self.root / "bin" / name).touch(0o755)
        self.git("init", "--template=", "--bare", "-b", "main", "hub.git")
        self.git("init", "--template=", "-b", "main", "editor")
        self.push_settings(SETTINGS)
        for name in self.devices:
            (self.root / f"home-{name}").mkdir()
            self.clone(name)
        with self.use("a") as space:
            space.ledger.init()

    def clone(self, name: str) -> None:
        """Give the device `name` a new clone."""
        self.create_store(name)
        self.offer_mail(name, needs_approval=False)
        with self.use(name) as space:
            self.devices[name].replicas.append(space.init().replica)

    def create_store(self, directory: str) -> None:
        self.git("clone", "--template=", "--no-hardlinks", "hub.git", directory)
        self.git("-C", directory, "remote", "set-url", "origin", self.address)
        runtime = self.start_process(directory).runtime
        initialize_store(find_repository(str(self.root / directory), {}), runtime)
        self.choose_origin(directory)

    def choose_origin(self, directory: str) -> None:
        """Let the log go to the address that `origin` has now."""
        urls = {"origin": [self.git("-C", directory, "remote", "get-url", "origin").strip()]}
        store_dir = str(self.root / directory / ".git/waggle")
        update_config(store_dir, remotes=["origin"], remote_urls=urls)

    def copy_from(self, template: World) -> None:
        """Start from the files of the closed world `template`, with the same identities."""
        shutil.copytree(template.root, self.root, symlinks=True, dirs_exist_ok=True)
        self.clock.now_ms = template.clock.now_ms
        self._processes = template._processes.copy()
        for name, device in self.devices.items():
            device.replicas.extend(template.devices[name].replicas)
            rebind_key_to_journal(str(self.root / name / ".git/waggle"))

    def offer_mail(self, name: str, *, needs_approval: bool) -> None:
        offer = f'[mail]\nrun = ["true"]\napprove = {str(needs_approval).lower()}\n'
        (self.root / name / ".git/waggle/effects.toml").write_text(offer)

    # --- the remote ------------------------------------------------------------------------------

    def git(self, *args: str) -> str:
        command = ["git", *args]
        return subprocess.run(
            command, cwd=self.root, check=True, capture_output=True, text=True
        ).stdout

    def move_remote(self) -> None:
        """Give the remote another address. The former ones still lead there, as on a forge."""
        self.address += "-moved"
        (self.root / f"{Path(self.address).name}.git").symlink_to("hub.git")
        for name in self.devices:
            self.set_address(name, self.address)

    def set_address(self, name: str, address: str) -> None:
        self.git("-C", name, "remote", "set-url", "origin", address)
        self.choose_origin(name)
        self._close_space(self.devices[name])

    def push_settings(self, text: str) -> None:
        self.push_files({".waggle.toml": text})

    def push_files(self, texts: Mapping[str, str]) -> None:
        """Commit `texts`, by their paths, to the remote's target, as a colleague would."""
        if (self.root / "editor/.waggle.toml").exists():
            self.git("-C", "editor", "fetch", "../hub.git", "main")
            self.git("-C", "editor", "reset", "--hard", "FETCH_HEAD")
        for path, text in texts.items():
            (self.root / "editor" / path).parent.mkdir(exist_ok=True)
            (self.root / "editor" / path).write_text(text)
        self.git("-C", "editor", "add", *texts)
        self.git("-C", "editor", "commit", "--allow-empty", "-m", "Change the settings")
        self.git("-C", "editor", "push", "../hub.git", "main")

    def read_target(self) -> str:
        return (self.root / "hub.git/refs/heads/main").read_text().strip()

    def read_target_files(self) -> dict[str, str]:
        names = self.git("-C", "hub.git", "ls-tree", "--name-only", "main").split()
        changed = [name for name in names if name.endswith(".py")]
        return {name: self.git("-C", "hub.git", "show", f"main:{name}") for name in changed}

    # --- processes -------------------------------------------------------------------------------

    def start_process(self, name: str, mood: Mood | None = None) -> Process:
        self._processes[name] += 1
        process = Process(self.clock, f"{name} {self._processes[name]}")
        self.attach_programs(name, process, mood or self.mood)
        return process

    def attach_programs(self, name: str, process: Process, mood: Mood) -> None:
        """Give `process`, which runs on the device `name`, the programs that it can start."""

        def open_runner():
            runner = self.start_process(name)
            return runner, self.open_space(name, runner)

        def record_agent(task, prompt):
            self.oracle.check_agent_call(name, self.get_space(name), task, prompt)

        def record_mail(key, text, files):
            self.on_mail(name, key, text, files)

        started = Programs(process, mood, record_agent, record_mail, open_runner)
        process.run_program = started.run_program
        process.runtime.spawn_effect = started.spawn_effect

    def open_space(self, name: str, process: Process) -> Space:
        return Space(find_repository(str(self.root / name), {}), "main", process.runtime)

    def get_space(self, name: str) -> Space:
        """Return the space in which the user of `name` runs commands. `use` adds the network."""
        os.environ["HOME"] = str(self.root / f"home-{name}")
        device = self.devices[name]
        if device.space is None:
            device.process = self.start_process(name)
            device.space = self.open_space(name, device.process)
        return device.space

    @contextlib.contextmanager
    def use(self, name: str) -> Iterator[Space]:
        """Act on the device `name`. A refusal is a legal outcome, but a crash is not."""
        device = self.devices[name]
        with self._cut_network(device):
            try:
                yield self.get_space(name)
            except Killed:
                self.oracle.count("kill")
                self.log(f"    {name}: killed")
            except asyncio.CancelledError:
                # asyncio swallows a kill in one of its callbacks, whose waiters are then cancelled.
                if device.process is None or not device.process.is_dead:
                    raise
                self.oracle.count("kill")
                self.log(f"    {name}: killed in a callback")
            except WaggleError as error:
                self.log(f"    {name}: {error.code}: {error.message}. {error.next_step}")
                is_killed = device.process is not None and device.process.is_dead
                is_refusal = error.code != "internal" or is_killed
                self.oracle.require("no-crash", is_refusal, f"{name}: {error.message}")
        if device.process is not None and device.process.is_dead:
            self._close_space(device)

    @contextlib.contextmanager
    def _cut_network(self, device: Device) -> Iterator[None]:
        head = self.root / "hub.git/HEAD"  # without it, git finds no repository there
        if device.is_online or not head.exists():
            yield
            return
        hidden = head.rename(head.with_name("hidden"))
        try:
            yield
        finally:
            hidden.rename(head)

    def start_worker(self, name: str, mood: Mood, *, lands: bool) -> None:
        """Start a worker on `name`, unless it has one. It runs only in `step_worker`."""
        if self.devices[name].worker is None:
            self.oracle.record_worker_start(name)
            self.launch_worker(name, mood, agent=programs.AGENT, land=lands)

    def launch_worker(self, name: str, mood: Mood | None, **options) -> None:
        """Give `name` a worker with the `options` of `waggle work`, before its first round."""
        process = self.start_process(name, mood)

        def work():
            with self.open_space(name, process) as space:
                space.work(no_box=True, **options)

        def end_round():
            process.wait(ROUND_S)
            self.oracle.count("a worker does a round")
            call.pause()

        call = SteppedCall(work)
        process.runtime.on_worker_round = end_round
        self.devices[name].worker = Worker(process, call)

    def step_worker(self, name: str, rounds: int) -> None:
        """Let the worker on `name` do `rounds`, or fewer if it exits."""
        device = self.devices[name]
        worker = device.worker
        target = self.read_target()
        with self.use(name) as space:
            was_blocked = self.oracle.is_blocked(space)
            for _ in range(rounds):
                worker.rounds += 1
                if worker.rounds > ROUNDS_MAX:
                    # The manual says that it waits for the end of a pause.
                    may_wait = self.oracle.may_be_paused(space)
                    self.oracle.require("worker-ends", may_wait, f"{name}'s does not")
                    worker.process.is_dead = True
                worker.call.step()
                if worker.call.has_ended:
                    break
                if worker.process.uptime_s > worker.process.busy_until_s + PATIENCE_S:
                    self.clock.advance(SKIPPED_WAIT_S)
                    worker.process.busy_until_s = worker.process.uptime_s
        if worker.call.has_ended:
            device.worker = None
        for error in worker.process.loop_errors:
            self.oracle.require("no-crash", holds=False, text=f"{name}: {error}")
        if self.read_target() != target:
            self.oracle.check_landing(name, self.read_target_files(), was_blocked=was_blocked)

    def kill_worker(self, name: str) -> None:
        worker = self.devices[name].worker
        if worker is not None:
            worker.process.is_dead = True
            self.step_worker(name, ROUNDS_MAX)

    def shut_down(self, name: str) -> None:
        """End every process on the device `name`."""
        self.kill_worker(name)
        self._close_space(self.devices[name])

    def close(self) -> None:
        for name in self.devices:
            self.shut_down(name)

    def _close_space(self, device: Device) -> None:
        if device.space is not None:
            device.space.close()
        device.space = None
        device.process = None

    def copy_directory(self, source: str, target: str) -> None:
        shutil.rmtree(self.root / target, ignore_errors=True)
        shutil.copytree(self.root / source, self.root / target, symlinks=True)
