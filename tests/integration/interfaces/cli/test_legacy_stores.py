"""Current commands can read the stores that earlier versions wrote.

The `stores` directory has one archive, created by write.sh, for each version that changed the
storage format. The expected values here come from that script. The keys in the archives are only
for testing.
"""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from tests.conftest import git
from tests.support.legacy_stores import unpack_store
from tests.support.race.workspace import CommandOutcome

from waggle.interfaces.cli.main import main

STORES = sorted((Path(__file__).parents[3] / "stores").glob("*.tar.xz"))
LEGACY_LAYOUT_VERSIONS = {"7d4a00b", "976fd65"}
"""The versions that used an older layout for run directories."""


class LegacyStore:
    """Runs commands in an unpacked store."""

    def __init__(self, capfd: pytest.CaptureFixture[str]) -> None:
        self._capfd = capfd

    def run(self, *args: str, status: int = 0) -> CommandOutcome:
        """Run a command and assert its exit status."""
        self._capfd.readouterr()
        result = CommandOutcome(main(args), *self._capfd.readouterr())
        assert result.status == status, result
        return result

    def run_json(self, *args: str, status: int = 0) -> dict[str, Any]:
        """Run a command and return its JSON output."""
        return self.run(*args, "--json", status=status).object


@pytest.fixture(params=STORES, ids=lambda path: path.name.partition(".")[0])
def store(
    request: pytest.FixtureRequest,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
) -> LegacyStore:
    unpack_store(request.param, tmp_path)
    monkeypatch.chdir(tmp_path / "one")
    monkeypatch.setenv("WAGGLE_WORKTREES", str(tmp_path / "worktrees"))
    return LegacyStore(capfd)


def summarize_ranking(choice: dict[str, Any]) -> list[tuple[str, int, int]]:
    """Return each candidate's author and its passed and failed checks, in rank order."""
    candidates = [item["candidate"] for item in choice["places"]]
    return [
        (item["author"], item["checks"]["passed"], item["checks"]["failed"]) for item in candidates
    ]


TASKS = {
    "end the story": ("open", 1, "ann", []),
    "name the bees": ("open", 2, "ann", ["dan", "ann"]),
    "already done": ("done", 5, "ann", []),
    "gone": ("removed", 5, "ann", []),
    "ruled upon": ("open", 5, "bob", ["bob", "ann"]),
    "put a hive in": ("open", 5, "user", ["good", "bad"]),
    "write it all": ("open", 5, "user", []),
}
"""Each task's state, priority, author and candidate authors (best first), by title."""


def test_tasks_and_rankings_are_preserved(store: LegacyStore) -> None:
    actual, rows = {}, store.run_json("task", "list", "--all", "--limit", "0")["tasks"]
    ids = {item["title"]: item["id"] for item in rows}
    chosen = {title: store.run_json("choose", task) for title, task in ids.items()}
    for item in rows:
        state = "removed" if item["removed"] else item["state"]
        author, ranking = item["by"].rpartition("/")[2], summarize_ranking(chosen[item["title"]])
        actual[item["title"]] = (state, item["priority"], author, [name for name, *_ in ranking])
    assert actual == TASKS
    assert summarize_ranking(chosen["put a hive in"]) == [("good", 1, 0), ("bad", 0, 1)], (
        "races tested them"
    )
    decided = {title for title, choice in chosen.items() if choice["status"] == "decided"}
    assert decided == {"name the bees", "ruled upon"}
    bees, story = (
        store.run_json("task", "show", ids[item]) for item in ("name the bees", "end the story")
    )
    assert (bees["note"], bees["task"]["depends"]) == ("see the hive", [ids["end the story"]])
    assert (story["prompt"], story["task"]["labels"]) == ("make it end well", ["tale"])
    assert store.run_json("task", "show", ids["already done"])["note"] == "it was easy"
    votes = {
        item["author"]: (item["votes"]["up"], item["votes"]["down"])
        for item in store.run_json("show", ids["name the bees"])["candidates"]
    }
    assert votes == {"dan": (2, 0), "ann": (0, 1)}
    (elsewhere,) = store.run_json("task", "list", "--space", "side")["tasks"]
    assert elsewhere["title"] == "elsewhere"


def test_facts_members_and_log_are_preserved(store: LegacyStore) -> None:
    facts = store.run_json("fact", "get", "hive")["registers"]
    assert {item["attribute"]: item["value"] for item in facts} == {
        "colour": "red",
        "entrance": "south",
    }
    assert [item["value"] for item in store.run_json("fact", "history", "pond")["facts"]] == [
        None,
        "2",
    ]
    store.run("fact", "get", "pond", status=3)
    (member,) = store.run_json("members")["agents"]
    assert (member["name"], member["state"], member["reason"]) == ("ann", "left", "done")
    assert len(store.run_json("held")["held"]) == 1
    assert store.run_json("verify")["verified"]
    assert store.run_json("doctor")["healthy"]
    assert store.run_json("status")["remotes"] == [], "a device that works alone stops pushing"
    store.run("init", "--remote", "origin")
    status = store.run_json("status")
    entries = len(store.run_json("log", "--limit", "0")["entries"])
    assert status["entries"] == entries == status["admitted"][status["replica"]]
    (remote,) = status["remotes"]
    assert 30 < remote["own"] < entries, "entries after the last sync are only local"
    store.run("sync")
    assert store.run_json("status")["remotes"][0]["own"] == entries


@pytest.mark.usefixtures("store")
@pytest.mark.parametrize(
    "store", [item for item in STORES if item.name[:7] in LEGACY_LAYOUT_VERSIONS], indirect=True
)
def test_killed_race_resumes_with_agents_files(tmp_path: Path) -> None:
    (partial_file,) = tmp_path.glob("worktrees/*/*/run-1/**/part.txt")
    partial_file.write_text("first half\nand more\n")  # after the last checkpoint
    command = [sys.executable, "-m", "waggle", "race", "--resume", "--json"]
    completed = subprocess.run(command, capture_output=True, text=True, check=False)
    assert completed.returncode == 0, completed.stdout + completed.stderr
    winner = json.loads(completed.stdout.splitlines()[-1])["winner"]
    assert git(tmp_path / "one", "show", f"{winner['commit']}:part.txt").split("\n") == [
        "first half", "and more", "second half",
    ]  # fmt: skip
    assert not list(tmp_path.glob("worktrees/*/*")), "nothing of it is left"
    assert len(git(tmp_path / "one", "worktree", "list").split("\n")) == 1
