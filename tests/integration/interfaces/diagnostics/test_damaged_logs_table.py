"""For each row of the damaged-logs table, `doctor` reports it and its command repairs it."""

from __future__ import annotations

import re
import shlex
import shutil
import sqlite3
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from tests.conftest import ANN, World, git
from tests.support.sync.hostile import User

from waggle.base.git.locate import find_repository
from waggle.core.log.space import Draft, LocalSpace, Runtime
from waggle.core.state.tasks import TaskAdd
from waggle.interfaces.registry import REGISTRY

PAGE = Path(__file__).parents[4] / "examples/walkthroughs/damaged-logs.md"
HOUR_MS = 3_600_000


class Setup:
    """A remote, a clone that has written and synced two entries, and another device's clone."""

    def __init__(self, world: World, user: User) -> None:
        self.directory = world.directory
        self.hub = world.directory / "hub.git"
        self.user = user
        self.titles = ["one", "two"]
        git(self.directory, "init", "-q", "--bare", "hub.git")
        self.clone_and_write()

    def clone_and_write(self, *options: str) -> None:
        """Clone the hub, and write two entries that each have a segment on the remote."""
        git(self.directory, "clone", "-q", *options, str(self.hub), str(self.user.directory))
        self.user.json("init", "--remote", "origin")
        for title in self.titles:
            self.user.json("task", "add", title)
            self.user.json("sync")

    @property
    def ref(self) -> str:
        """The ref of the user's log."""
        (ref,) = self.user.read_refs("refs/waggle/main/")
        return ref

    def strip_signatures(self, repository: Path) -> None:
        """Rewrite every commit of the log without its signature, as a history filter does."""
        parent: tuple[str, ...] = ()
        for oid in git(repository, "rev-list", "--first-parent", "--reverse", self.ref).split():
            text = git(repository, "log", "-1", "--format=%B", oid)
            new = git(repository, "commit-tree", f"{oid}^{{tree}}", *parent, "-m", text)
            parent = ("-p", new)
        git(repository, "update-ref", self.ref, parent[1])


def overwrite_remote_ref(setup: Setup) -> None:
    junk = git(setup.hub, "commit-tree", "-m", "x", git(setup.hub, "mktree"))
    git(setup.hub, "update-ref", setup.ref, junk)


def delete_remote_ref(setup: Setup) -> None:
    git(setup.hub, "update-ref", "-d", setup.ref)


def roll_back_remote_ref(setup: Setup) -> None:
    git(setup.hub, "update-ref", setup.ref, f"{setup.ref}^")


def filter_remote_history(setup: Setup) -> None:
    setup.strip_signatures(setup.hub)


def filter_local_history(setup: Setup) -> None:
    setup.strip_signatures(setup.user.directory)


def delete_local_ref(setup: Setup) -> None:
    setup.user.git("update-ref", "-d", setup.ref)


def lose_local_segments(setup: Setup) -> None:
    """Delete every segment in this clone, as a filter that prunes does."""
    for ref in setup.user.read_refs("refs/"):
        setup.user.git("update-ref", "-d", ref)
    setup.user.git("gc", "-q", "--prune=now")


def lose_local_and_remote_segments(setup: Setup) -> None:
    """Delete the local segments and reset the remote, so that only another device has the log."""
    other = setup.directory / "other"
    git(setup.directory, "clone", "-q", str(setup.hub), str(other))
    git(other, "fetch", "-q", "origin", "refs/waggle/*:refs/waggle/*")
    lose_local_segments(setup)
    shutil.rmtree(setup.hub)
    git(setup.directory, "init", "-q", "--bare", "hub.git")


def corrupt_journal_entry(setup: Setup) -> None:
    """Change one letter of a journal entry that is already committed to git."""
    with sqlite3.connect(setup.user.directory / ".git/waggle/journal.db") as db:
        db.execute("UPDATE entry SET line=CAST(replace(line, 'two', 'tuo') AS BLOB)")
    db.close()


def write_with_fast_clock(setup: Setup) -> None:
    """Write an entry with a clock that is an hour ahead and is correct again afterwards."""
    fast_runtime = Runtime(
        now_ms=lambda: int(time.time() * 1000) + HOUR_MS, entropy=lambda n: b"\1" * n
    )
    with LocalSpace(
        find_repository(str(setup.user.directory), {}), "main", REGISTRY, fast_runtime
    ) as space:
        space.append(Draft(body=TaskAdd(title="three")), ANN)
    setup.titles.append("three")


def reclone_as_mirror(setup: Setup) -> None:
    shutil.rmtree(setup.user.directory)
    setup.titles += ["three", "four"]
    setup.clone_and_write("--mirror")


SCENARIOS: dict[str, Callable[[Setup], None]] = {
    "An unrelated commit replaces a log on the remote": overwrite_remote_ref,
    "A log's ref is deleted on the remote, or the remote is reset": delete_remote_ref,
    "The remote is restored from a backup": roll_back_remote_ref,
    "The remote's history is filtered without changing the log's files": filter_remote_history,
    "This clone's history is filtered": filter_local_history,
    "Log refs are deleted in this clone": delete_local_ref,
    "Log commits are lost in this clone": lose_local_segments,
    "Log commits are lost in this clone and on the remote": lose_local_and_remote_segments,
    "A journal entry is corrupted on disk": corrupt_journal_entry,
    "The clock was ahead and has been corrected": write_with_fast_clock,
    "This clone is a mirror": reclone_as_mirror,
}


def read_table_rows() -> dict[str, tuple[str, str]]:
    """Return, for each scenario, the diagnosis and the command that repairs it."""
    rows = {}
    table = PAGE.read_text().partition("| Problem |")[2].partition("\n\n")[0]
    for row in table.split("\n")[2:]:
        scenario, diagnosis, remedy = (cell.strip() for cell in row.strip("|").split(" | "))
        command = re.search(r"`([^`]+)`", remedy)
        assert command, row
        rows[scenario] = (diagnosis.strip("`"), command[1])
    return rows


def test_every_row_has_its_test() -> None:
    assert [*read_table_rows()] == [*SCENARIOS]


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_damage_is_diagnosed_and_repaired(
    scenario: str, world: World, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    setup = Setup(world, User(world.directory / "user", monkeypatch, capfd))
    SCENARIOS[scenario](setup)
    diagnosis, command = read_table_rows()[scenario]
    messages = [item["what"] + item["next_step"] for item in run_doctor(setup.user)]
    matching = [item for item in messages if diagnosis in item]
    assert matching, messages
    assert command.replace("PATH", "")[:11] in matching[0], "doctor suggests a different command"
    argv = shlex.split(command.replace("PATH", str(world.directory / "other")))
    if argv[0] == "git":
        setup.user.git(*argv[1:])
        setup.user.git("fetch", "-q", "--prune")
        setup.user.git("gc", "-q", "--prune=now")
    else:
        assert setup.user.waggle(*argv[1:]).status == 0
    assert setup.user.waggle("sync").status == 0
    assert not [item for item in run_doctor(setup.user) if diagnosis in item["what"]]
    fresh = User(world.directory / "fresh", monkeypatch, capfd)
    git(world.directory, "clone", "-q", str(setup.hub), str(fresh.directory))
    fresh.json("init", "--remote", "origin")
    fresh.sync()
    assert set(fresh.list_titles()) == set(setup.titles)


def run_doctor(user: User) -> list[dict[str, str]]:
    diagnoses: list[dict[str, str]] = user.waggle("doctor", "--remote", "origin", "--json").object[
        "diagnoses"
    ]
    return diagnoses
