"""The fast vote path writes the same bytes as the full command and imports nothing heavy."""

from __future__ import annotations

import json
import os
import shutil
import sqlite3
import subprocess
import sys
from collections import Counter

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from tests.support.race.workspace import Workspace

import waggle
from waggle.cli import fast_vote
from waggle.cli.main import main
from waggle.shapes import Candidate, TaskAdd
from waggle.space import Draft

HEAVY = ("pygit2", "click", "rich", "msgspec", "cryptography", "asyncio", "subprocess")
TRACE = """
import sys
import threading  # makes the command exit normally instead of through os._exit
import waggle.__main__
sys.argv = ["waggle", *sys.argv[1:]]
try:
    waggle.__main__.main()
finally:
    print(" ".join(sorted(sys.modules)), file=sys.stderr)
"""


class Ballot:
    """A store with one candidate that can be reset, so that both paths vote from one state."""

    def __init__(self, workspace: Workspace) -> None:
        self.workspace = workspace
        self.store = workspace.repo_root / ".git" / "waggle"
        self.saved = workspace.directory / "saved"
        workspace.json("init")
        with workspace.space() as space:
            ann = waggle.Agent(name="ann")
            task = space.append(Draft(body=TaskAdd(title="x")), ann).id
            body = Candidate(task=task, result="00" * 16, size=1)
            self.candidate = space.append(Draft(body=body), ann).id
            assert space.refresh_view(), "the view is up to date, as after any read"

    def read_log_lines(self) -> list[tuple[int, bytes]]:
        """Return each entry's sequence number and line, without the timestamp."""
        db = sqlite3.connect(self.store / "journal.db")
        rows = db.execute("SELECT seq, line FROM entry ORDER BY seq").fetchall()
        self.keys = db.execute("SELECT seq, key FROM keyed ORDER BY seq").fetchall()
        db.close()
        assert len(self.keys) == len({key for _, key in self.keys})
        return [(seq, line.partition(b",")[2]) for seq, line in rows]

    def reset_votes(self) -> None:
        """Delete all votes, so that the log ends with the candidate again."""
        db = sqlite3.connect(self.store / "journal.db")
        db.execute("DELETE FROM entry WHERE seq > 2")
        db.execute("DELETE FROM keyed")
        db.commit()
        db.close()
        shutil.rmtree(self.store / "view", ignore_errors=True)
        with self.workspace.space() as space:
            assert space.refresh_view()


@pytest.fixture
def ballot(workspace: Workspace, monkeypatch: pytest.MonkeyPatch) -> Ballot:
    monkeypatch.chdir(workspace.repo_root)
    monkeypatch.setenv("USER", "tester")
    for name in [name for name in os.environ if name.startswith("WAGGLE_")]:
        monkeypatch.delenv(name)
    return Ballot(workspace)


def compare_both_paths(ballot: Ballot, arguments: list[str]) -> bool:
    """Vote on both paths and compare the logs. Return whether the fast path accepted it."""
    ballot.reset_votes()
    status = fast_vote.try_fast_vote(arguments)
    fast = ballot.read_log_lines()
    if status is None:
        assert len(fast) == 2, "declined, but wrote something"
        return False
    assert status == 0
    ballot.reset_votes()
    assert main(["vote", *arguments]) == 0, "the fast path accepted what the CLI rejects"
    assert ballot.read_log_lines() == fast
    assert len(fast) == 3
    return True


NAMES = st.text(min_size=1, max_size=20) | st.sampled_from(
    [
        "ann",
        "o'neil",
        'quo"te',
        "é ☃",
        "日本",
        "back\\slash",
        "a\u0301",
        "\u202e",
        "{}",
        "--up",
        "-x",
    ]
)
VALUES = st.sampled_from(["--as", "--model", "--vendor", "--key"])
ARGUMENTS = st.lists(
    st.sampled_from([["--up"], ["--down"], ["--json"], ["--blind"], ["--"], ["--bogus"], ["extra"]])
    | st.builds(lambda flag, text: [flag, text], VALUES, NAMES)
    | st.builds(lambda n: ["--score", str(n)], st.integers(-5, 120))
    | st.sampled_from([["--score", "abc"], ["--score", "\uff15"], ["--score=7"], ["--score", " 7"],
                       ["--score", "007"], ["--score", "7_0"], ["--score"], ["--space", "main"],
                       ["--space", "Bad"], ["--as"], ["--reason", "x"], ["--reason", ""],
                       ["--reason", 'reads "well", \\o/'], ["--reason", "token 1a2b3c4d5e6f7a8b"]]),
    max_size=5,
)  # fmt: skip


@settings(
    max_examples=120,
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
)
@given(arguments=ARGUMENTS, position=st.integers(0, 5), prefix=st.sampled_from([4, 8, 64]))
def test_both_paths_write_the_same_for_any_arguments(
    ballot: Ballot, arguments: list[list[str]], position: int, prefix: int
) -> None:
    flat = [
        word
        for part in [*arguments[:position], [ballot.candidate[:prefix]], *arguments[position:]]
        for word in part
    ]
    compare_both_paths(ballot, flat)


PLAIN = [
    [],
    ["--json"],
    ["--as", 'o\'neil "x" é'],
    ["--as", "ann", "--model", "m 1", "--vendor", "ü", "--key", "k"],
    ["--key", "päper/1", "--space", "main"],
    ["--reason", 'reads well, passes 41 of 44 tests; "calc" is fine'],
]


@pytest.mark.parametrize("score", [["--up"], ["--down"], ["--score", "0"], ["--score", "50"],
                                   ["--score", "100"]], ids="-".join)  # fmt: skip
def test_the_fast_path_takes_every_plain_vote(
    ballot: Ballot, score: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    for arguments in PLAIN:
        assert compare_both_paths(ballot, [ballot.candidate[:8], *score, *arguments]), arguments
        assert compare_both_paths(ballot, [*arguments, *score, ballot.candidate]), arguments
    monkeypatch.setenv("WAGGLE_AGENT", "agent é")
    monkeypatch.setenv("WAGGLE_MODEL", "model")
    monkeypatch.setenv("WAGGLE_VENDOR", "vendor")
    monkeypatch.setenv("WAGGLE_SESSION", "s1")
    assert compare_both_paths(ballot, [ballot.candidate, *score])


def test_both_paths_print_the_same(ballot: Ballot, capfd: pytest.CaptureFixture[str]) -> None:
    for arguments in (["--up"], ["--score", "7", "--json"]):
        assert compare_both_paths(ballot, [ballot.candidate, *arguments])
        fast, ordinary = capfd.readouterr().out.splitlines()
        if "--json" in arguments:
            first, second = json.loads(fast), json.loads(ordinary)
            assert list(first) == list(second)
            for name in ("vote", "token"):  # the ids differ because they hash the timestamp
                del first[name], second[name]
            assert first == second
        else:
            assert fast.split(":", 1)[1] == ordinary.split(":", 1)[1]


def test_fast_path_imports_no_heavy_modules(workspace: Workspace, ballot: Ballot) -> None:
    def list_imported_modules(*arguments: str) -> set[str]:
        process = subprocess.run(
            [sys.executable, "-c", TRACE, "vote", ballot.candidate, *arguments],
            cwd=workspace.repo_root, env=workspace.env, capture_output=True, text=True, check=True,
        )  # fmt: skip
        assert "vote" in process.stdout
        return {name.partition(".")[0] for name in process.stderr.split()}

    for arguments in (["--up"], ["--down", "--json", "--as", "x", "--key", "y"]):
        assert not list_imported_modules(*arguments) & set(HEAVY)
    ordinary = list_imported_modules("--up", "--reason", "a reason to scan: what is a=b?")
    assert "msgspec" in ordinary
    assert "click" not in ordinary


def test_candidate_missing_from_view_uses_full_command(
    workspace: Workspace, ballot: Ballot
) -> None:
    shutil.rmtree(ballot.store / "view")
    assert fast_vote.try_fast_vote([ballot.candidate, "--up"]) is None
    assert workspace.json("vote", ballot.candidate, "--up")["score"] == 100


def test_prefix_that_may_match_unfolded_entry_uses_full_command(
    ballot: Ballot,
) -> None:
    """A prefix is known to be unique only once every local entry has been considered."""
    ann = waggle.Agent(name="ann")
    with ballot.workspace.space() as space:
        task = space.append(Draft(body=TaskAdd(title="x")), ann).id
        body = Candidate(task=task, result="00" * 16, size=1)
        many = [entry.id for entry in space.append_all([Draft(body=body)] * 600, ann)]
        prefix_counts = Counter(entry[:4] for entry in [*many, ballot.candidate])
        unique_by_prefix = {entry[:4]: entry for entry in many if prefix_counts[entry[:4]] == 1}
        assert space.refresh_view(), "the view has the candidates but not the later entries"
        twin = ""
        while twin not in unique_by_prefix:
            added = space.append_all([Draft(body=TaskAdd(title="x"))] * 200, ann)
            twin = next((entry.id[:4] for entry in added if entry.id[:4] in unique_by_prefix), "")
    assert fast_vote.try_fast_vote([twin, "--up"]) is None
    assert fast_vote.try_fast_vote([unique_by_prefix[twin], "--up"]) == 0, (
        "a full id is always unique"
    )


def test_a_copied_store_never_votes_on_the_fast_path(workspace: Workspace, ballot: Ballot) -> None:
    copy = workspace.directory / "copy"
    subprocess.run(["cp", "-a", str(workspace.repo_root), str(copy)], check=True)
    before = workspace.json("log", "--limit", "0", cwd=copy)["entries"][0]["replica"]
    workspace.json("vote", ballot.candidate, "--up", cwd=copy)
    entries = workspace.json("log", "--limit", "0", cwd=copy)["entries"]
    (vote,) = [entry for entry in entries if entry["kind"] == "vote.cast"]
    assert vote["replica"] != before
