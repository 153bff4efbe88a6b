"""Unpacks the stores in tests/stores, which earlier versions wrote."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from tests.conftest import rebind_key_to_journal
from tests.support.archives import extract_archive
from tests.support.model_server import Completion, LlamaServer, Request, run_model_server, text
from tests.support.race.workspace import WAIT_TIMEOUT_S, InProcessWorkspace

from waggle.interfaces import system

ROOT_PLACEHOLDER = b"@TOP@"
"""The placeholder for the root directory in the archives."""
DAY_MS = 24 * 3600 * 1000
SHOWN_FILE = "shown.json"
"""The file in a recorded store with what its own version showed."""
ORIGIN_URL = "recorded://localhost/project"
"""An address of remote.git that stays the same wherever a store is unpacked, and needs no network.

A ledger signs its own address, so the placeholder cannot stand for that.
"""
LABEL_COMMAND = (
    "race", "Which team handles this? <{{text}}>", "--rows", "tickets.csv", "--out", "labelled.csv",
    "--known", "team", "--agent", "openai:small --price 100/200", "--agent", "openai:large",
)  # fmt: skip
TEAMS_BY_TICKET = {
    "refund": {"small": "billing", "large": "billing"},
    "crash": {"small": "support", "large": "support"},
    "locked": {"small": "billing", "large": "support"},
    "quote": {"small": "billing", "large": "sales"},
    "invoice": {"small": "billing", "large": "billing"},
}
"""What each model answers."""


def unpack_store(archive: Path, root: Path) -> None:
    """Unpack `archive` so that its clones are the devices that wrote it."""
    extract_archive(archive, root)
    for path in root.rglob("*"):
        if path.is_file() and ROOT_PLACEHOLDER in (data := path.read_bytes()):
            path.write_bytes(data.replace(ROOT_PLACEHOLDER, bytes(root)))
    for journal in root.glob("*/.git/waggle/**/journal.db"):
        rebind_key_to_journal(str(journal.parent))


def build_environment(root: Path, path: str) -> dict[str, str]:
    """Return the variables of the user of the recorded store in `root`. `path` is added to PATH."""
    return {
        "PATH": f"{root / 'bin'}:{path}",
        "HOME": str(root / "home"),
        "XDG_CONFIG_HOME": str(root / "home" / ".config"),
        "XDG_CACHE_HOME": str(root / "home" / ".cache"),
        "USER": "user",
        "TZ": "UTC",
        "CALLS": str(root / "calls" / "all"),
        "WAGGLE_ENV": "CALLS",
        "WAGGLE_WRITABLE": str(root / "calls"),
        "WAGGLE_READABLE": str(root / "bin"),
        "WAGGLE_KEEP_AWAKE": "0",
    }


def shift_clock(offset_ms: int) -> dict[str, str]:
    """Return the variables that shift waggle's clock in new processes."""
    directory = Path(__file__).parents[1] / "stores" / "clock"
    return {"PYTHONPATH": str(directory), "CLOCK_OFFSET_MS": str(offset_ms)}


@contextmanager
def serve_table_models(calls: Path) -> Iterator[dict[str, str]]:
    """Run the models of `LABEL_COMMAND`, which add lines to `calls`, and yield their variables."""

    def answer(request: Request) -> Completion:
        model = request.body["model"]
        ticket = next(name for name in TEAMS_BY_TICKET if f"<{name}>" in request.prompt)
        with calls.open("a") as file:
            file.write(f"ask {model} about {ticket}\n")
        return text(TEAMS_BY_TICKET[ticket][model])

    with run_model_server(LlamaServer(), answer) as server:
        yield {"OPENAI_BASE_URL": server.base_url, "OPENAI_API_KEY": "unused"}


class RecordedStore(InProcessWorkspace):
    """A store from record.py, on which this version runs with that user's environment."""

    def __init__(
        self,
        archive: Path,
        directory: Path,
        monkeypatch: pytest.MonkeyPatch,
        capfd: pytest.CaptureFixture[str],
    ) -> None:
        super().__init__(directory, monkeypatch, capfd)
        self.root = directory / "recorded"
        unpack_store(archive, self.root)
        self.repo_root, self.origin = self.root / "one", self.root / "remote.git"
        # An upgrade must work without any variable that other tests set.
        inherited = {name: value for name, value in os.environ.items() if "WAGGLE_" not in name}
        self.env = {**inherited, **build_environment(self.root, os.environ["PATH"])}
        monkeypatch.setenv("PATH", self.env["PATH"])  # git needs it for `ORIGIN_URL`
        self.shown = json.loads((self.root / SHOWN_FILE).read_text())
        self.calls = Path(self.env["CALLS"])
        self.calls.write_text("")

    def set_clock(self, *, days_after_recording: int) -> None:
        """Let the commands' clock run on from that time, however old the archive has become."""
        now_ms = self.shown["now_ms"] + days_after_recording * DAY_MS
        offset_ms = now_ms - time.time_ns() // 1_000_000
        self._monkeypatch.setattr(system, "now_ms", lambda: time.time_ns() // 1_000_000 + offset_ms)
        self.env |= shift_clock(offset_ms)

    def take_calls(self) -> list[str]:
        """Return the calls of agents, models and effects since the recording or the last take."""
        calls = self.calls.read_text().splitlines()
        self.calls.write_text("")
        return calls

    def work(self, *args: str, cwd: Path | None = None) -> dict[str, Any]:
        """Run a worker with the agent of the recording, and return its summary."""
        outcome = self.waggle("work", "--agent", "claude", "--no-join", *args, "--json", cwd=cwd)
        assert outcome.status == 0, outcome
        return outcome.result

    def run_service(self, job: str, cwd: Path | None = None) -> dict[str, str]:
        """Run the user's program, and return what became of each invoice or trip."""
        completed = subprocess.run(
            [sys.executable, self.root / "bin" / "service.py", job],
            cwd=cwd or self.repo_root,
            env=self.env,
            capture_output=True,
            text=True,
            timeout=WAIT_TIMEOUT_S,
            check=False,
        )
        assert completed.returncode == 0, completed.stderr
        return json.loads(completed.stdout)

    def list_origin_refs(self) -> dict[str, str]:
        """Return the object id of each ref on origin that is not a branch."""
        rows = self.git("for-each-ref", "--format=%(refname) %(objectname)", cwd=self.origin)
        refs = dict(row.split() for row in rows.splitlines())
        return {name: oid for name, oid in refs.items() if not name.startswith("refs/heads/")}
