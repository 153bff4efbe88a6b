"""Record stores in the middle of their work with an installed version of waggle; see README.md."""

from __future__ import annotations

import csv
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import psutil
from tests.stores.pack import check_no_leaks, pack_directory, replace_root
from tests.support.legacy_stores import (
    DAY_MS,
    LABEL_COMMAND,
    ORIGIN_URL,
    SHOWN_FILE,
    build_environment,
    serve_table_models,
    shift_clock,
)

HERE = Path(__file__).parent
WAIT_S_MAX = 400
SHOWING_COMMANDS = (
    "status",
    "task list --all --limit 0",
    "log --limit 0",
    "members",
    "cost",
    "effects --all",
    "files",
    "next",
)
PROCESS_NOTES = ("runs/*/*.process", "node.pid", "node.json", "bell", "bells/*")
"""The process ids and ports of killed programs, which belong to others where a test runs."""
WORK = ("work", "--agent", "claude", "--no-join")
SETTINGS = 'tests = ["sh check.sh"]\n'


class Recording:
    """A user's home directory, programs and clones below `root`, and the version in `bin_dir`."""

    def __init__(self, root: Path, bin_dir: Path) -> None:
        self.root = root
        self.python = str(bin_dir / "python")
        self.env = {**build_environment(root, "/usr/bin:/bin"), "GIT_CONFIG_NOSYSTEM": "1"}
        self.spaces = ["main"]
        shutil.copytree(HERE / "programs", root / "bin", ignore=shutil.ignore_patterns("__*"))
        for name in ("home", "calls", "one"):
            (root / name).mkdir()
        self.run("git", "config", "--global", "user.name", "user")
        self.run("git", "config", "--global", "user.email", "user@example.org")

    def run(self, *argv: str, clone: str = "one", status: int = 0, **env: str) -> str:
        """Run a program in `clone`, check its exit status and return its output."""
        completed = subprocess.run(
            argv,
            cwd=self.root / clone,
            env={**self.env, **env},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        assert completed.returncode == status, (argv, completed.stdout, completed.stderr)
        return completed.stdout

    def waggle(self, command: str, *args: str, clone: str = "one", status: int = 0) -> Any:
        """Run a command, and return the last object that it prints."""
        argv = (self.python, "-m", "waggle", *command.split(), "--json", *args)
        return json.loads(self.run(*argv, clone=clone, status=status).splitlines()[-1])

    def create_project(self, files: dict[str, str] | None = None, *, has_origin: bool) -> str:
        """Create the clone `one` with waggle's default settings, and return its device id."""
        self.run("git", "init", "-q", "-b", "main")
        defaults = {".waggle.toml": SETTINGS, "check.sh": "grep -q fruit NEWS\n", "NEWS": "fruit\n"}
        for name, text in {**defaults, **(files or {})}.items():
            (self.root / "one" / name).write_text(text)
        self.run("git", "add", "-A")
        self.run("git", "commit", "-qm", "Start")
        if has_origin:
            remote = str(self.root / "remote.git")
            self.run("git", "init", "-q", "--bare", "-b", "main", remote)
            self.run("git", "remote", "add", "origin", remote)
            self.run("git", "push", "-qu", "origin", "main")
            self.run("git", "remote", "set-head", "origin", "main")
        return self.waggle("init")["replica"]

    def run_service(self, job: str, faults: dict[str, str], status: int = 0) -> None:
        """Run programs/service.py, which fails at the calls in `faults`."""
        program = str(self.root / "bin" / "service.py")
        self.run(self.python, program, job, status=status, FAULTS=json.dumps(faults))

    def kill_worker_after_checkpoint(self, *args: str) -> None:
        """Start a worker whose agent hangs, and kill both once the agent's work is saved."""
        hang = Path(self.env["CALLS"] + ".hang")
        hang.touch()
        argv = (self.python, "-m", "waggle", *args)
        worker = psutil.Popen(argv, cwd=self.root / "one", env=self.env, stdin=subprocess.DEVNULL)
        deadline = time.monotonic() + WAIT_S_MAX
        try:
            while not self.run(
                "git", "log", "--glob=refs/waggle-checkpoint*", "--", "cherries.txt"
            ):
                assert time.monotonic() < deadline, "the worker saved no checkpoint"
                time.sleep(1)
            time.sleep(2)  # for the checkpoint's entry in the log
        finally:
            processes = [worker, *worker.children(recursive=True)]
            for process in processes:
                with suppress(psutil.NoSuchProcess):
                    process.kill()
            worker.wait()
        hang.unlink()

    def read_shown(self) -> dict[str, Any]:
        """Return the time, and what each command that shows something prints at that time."""
        now_ms = time.time_ns() // 1_000_000
        # With a stopped clock, the tests can compare ages and deadlines too.
        env = {**self.env, **shift_clock(0), "CLOCK_STOPPED_MS": str(now_ms)}
        outputs = []

        def show(clone: str, *args: str) -> Any:
            argv = (self.python, "-m", "waggle", *args, "--json")
            completed = subprocess.run(
                argv, cwd=self.root / clone, env=env, capture_output=True, check=False
            )
            output = json.loads(completed.stdout)
            if output["ok"]:  # not so, for example, for `next` in a store without a queue
                status = completed.returncode
                outputs.append({"clone": clone, "args": args, "status": status, "output": output})
            return output

        for store in sorted(self.root.glob("*/.git/waggle")):
            clone = store.parents[1].name
            for space in self.spaces:
                for command in SHOWING_COMMANDS:
                    output = show(clone, *command.split(), "--space", space)
                    if command.startswith("task list"):
                        tasks = output["tasks"]
                for task in tasks:
                    for command in ("task show", "show", "choose"):
                        show(clone, *command.split(), task["id"], "--space", space)
        return {"now_ms": now_ms, "commands": outputs}


def record_queue(recording: Recording) -> None:
    """A lone device whose worker has pushed its log to origin unasked, and was killed."""
    recording.create_project(
        {".waggle.toml": SETTINGS + "[budget]\nnight = 20.0\n"}, has_origin=True
    )
    work = (*WORK, "--network", "defaults", "--budget", "10")
    recording.waggle("task add", "Write apples")
    recording.waggle(*work)
    recording.waggle("land")
    recording.waggle("task add", "Write berries")
    recording.waggle(*work)
    cherries = recording.waggle("task add", "Write cherries")["task"]["id"]
    recording.waggle("task add", "Write dates", "--depends", cherries)
    recording.kill_worker_after_checkpoint(*work)


def record_devices(recording: Recording) -> None:
    """Two devices that trust each other over origin, each with work that the other lacks."""
    first = recording.create_project({".gitignore": "NOTES.md\n"}, has_origin=True)
    recording.run("git", "clone", "-q", str(recording.root / "remote.git"), "../two")
    second = recording.waggle("init", clone="two")["replica"]
    for clone, other in (("one", second), ("two", first)):
        recording.waggle("members trust", other, "--operator", "--reason", "mine", clone=clone)
    (recording.root / "one" / "NOTES.md").write_text("# Notes\n\n- first\n- middle\n- last\n")
    recording.waggle("share", "--stamp", "NOTES.md")
    recording.waggle("task add", "Write apples")
    recording.waggle("sync")
    recording.waggle("share", "--stamp", "NOTES.md", clone="two")
    recording.waggle("sync", clone="two")
    recording.waggle(*WORK, clone="two")
    recording.waggle("sync")

    for clone, line in (("one", "first"), ("two", "last")):
        notes = recording.root / clone / "NOTES.md"
        notes.write_text(notes.read_text().replace(f"- {line}\n", f"- {line}, says {clone}\n"))
    # The first device has recorded its edit, and the second has not noticed its own yet.
    recording.waggle("files")
    recording.waggle("task add", "Write berries")


def record_service(recording: Recording) -> None:
    """A lone device with chains and sagas, whose ledger is on origin without any setting."""
    recording.create_project(has_origin=True)
    recording.run("git", "remote", "set-url", "origin", ORIGIN_URL)
    recording.waggle("ledger init")
    recording.run_service("invoices", {})
    for notice in recording.waggle("status")["notices"]:
        if "A-3" not in notice["title"]:
            recording.waggle("approve", notice["task"], "--text", "yes")
    recording.run_service("invoices", {"pay 30 for A-2": "no reply"})
    faults = {
        "drive in oslo": "refused",
        "cancel oslo flight": "refused",
        "sleep in bern": "killed",
    }
    recording.run_service("trips", faults, status=9)


def record_local_only(recording: Recording) -> None:
    """A device that has an origin, but keeps its log and its ledger to itself."""
    recording.create_project(has_origin=True)
    config = recording.root / "one" / ".git" / "waggle" / "config.toml"
    config.write_text(config.read_text().replace("# local_only = true", "local_only = true"))
    recording.waggle("once", "deploy-1", "--", "effect", "deploy-1")
    recording.waggle("once", "deploy-2", "--", "effect", "deploy-2", "3", status=3)
    recording.waggle("task add", "Write apples")


def record_goal(recording: Recording) -> None:
    """A goal that its first round did not meet, in a project without a remote."""
    recording.create_project({"goal.sh": "test -e pears.txt\n"}, has_origin=False)
    planner = "echo '- Write apples'"
    recording.waggle("plan", "Offer pears", "--agent", planner, "--goal-test=sh goal.sh", "--yes")
    recording.waggle(*WORK, "--max-tasks", "2")


def record_routine(recording: Recording) -> None:
    """A routine with a finished run, and one whose mail waits for approval."""
    schedule = (
        '[schedules.brief]\ncron = "0 7 * * *"\ntasks = """\n'
        '[seq:1] [answer] Summarize the day\n[seq:2] [depends:1] [agent:mail] Send it\n"""\n'
    )
    recording.env |= shift_clock(-2 * DAY_MS)
    recording.create_project({".waggle.toml": SETTINGS + schedule}, has_origin=False)
    offers = recording.root / "one" / ".git" / "waggle" / "effects.toml"
    offers.write_text('[mail]\nrun = ["effect", "mail"]\n')
    recording.waggle(*WORK)
    recording.env |= shift_clock(-DAY_MS)
    recording.waggle(*WORK)
    (request,) = recording.waggle("effects")["requests"]
    recording.waggle("effects approve", request["id"])
    recording.waggle(*WORK)
    recording.env |= shift_clock(0)
    recording.waggle(*WORK)


def record_table(recording: Recording) -> None:
    """A table with a known row, a decided one, a label, an open row and one not asked yet."""
    recording.create_project(has_origin=False)
    rows = "text,team\nrefund,billing\ncrash,\nlocked,\nquote,\ninvoice,\n"
    (recording.root / "one" / "tickets.csv").write_text(rows.removesuffix("invoice,\n"))
    with serve_table_models(Path(recording.env["CALLS"])) as variables:
        recording.env |= variables
        recording.waggle(*LABEL_COMMAND, status=10)
    recording.spaces += [
        path.name for path in recording.root.glob("one/.git/waggle/tables/table-*")
    ]
    with (recording.root / "one" / "labelled.csv").open(newline="") as file:
        locked = next(row for row in csv.DictReader(file) if row["text"] == "locked")
    recording.waggle("approve", locked["answer_task"], "--text", "sales")
    (recording.root / "one" / "tickets.csv").write_text(rows)


SCENES: dict[str, Callable[[Recording], None]] = {
    "queue": record_queue,
    "devices": record_devices,
    "service": record_service,
    "local_only": record_local_only,
    "goal": record_goal,
    "routine": record_routine,
    "table": record_table,
}


def record_store(name: str, bin_dir: Path, archive: Path) -> None:
    """Play the scene `name` with the version in `bin_dir`, and write `archive`."""
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        root, copy = Path(directory, "top"), Path(directory, "copy")
        root.mkdir()
        recording = Recording(root, bin_dir)
        SCENES[name](recording)
        for pattern in PROCESS_NOTES:
            for note in root.glob(f"*/.git/waggle/{pattern}"):
                note.unlink()
        # Even commands that only read update the store, so the archive has it as it was before.
        subprocess.run(["cp", "-a", root, copy], check=True)
        (copy / SHOWN_FILE).write_text(json.dumps(recording.read_shown(), indent=1))
        check_no_leaks(copy, [bin_dir.parent])
        replace_root(copy, root)
        pack_directory(copy, sorted(os.listdir(copy)), archive)


def main(bin_dir: str, commit: str, *names: str) -> None:
    (HERE / commit).mkdir(exist_ok=True)
    for name in names or SCENES:
        record_store(name, Path(bin_dir).absolute(), HERE / commit / f"{name}.tar.xz")


if __name__ == "__main__":
    main(*sys.argv[1:])
