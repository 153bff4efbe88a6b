from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest
from bench.cheats.__main__ import list_faults
from bench.cheats.catalog import Entry
from bench.replay import agent, edits
from bench.replay.history import DependencyMode, infer_dependencies, read_commits, run_git
from bench.replay.replaying import classify_task
from bench.replay.results import (
    CommitResult,
    Outcome,
    ProjectResult,
    QueueResult,
    SpoiledResult,
    SpoilKind,
    SuiteRun,
    measure_suite_time,
)
from bench.replay.scratch import Checkout, Settings
from bench.replay.spoil import Spoiler
from bench.replay.table import format_report

ROOT = Path(__file__).resolve().parents[3]
TEST_COMMAND = f"{sys.executable} -B -m unittest discover -s tests -t ."
CODE = "def add(a, b):\n    return a + b\n\n\ndef greet():\n    return 'hello'\n"
DOUBLE = "\n\ndef double(a):\n    return a * 2\n"
SUITE = """\
import unittest

import app


class App(unittest.TestCase):
    def test_add(self):
        self.assertEqual(app.add(1, 2), 3)

    def test_greet(self):
        self.assertEqual(app.greet(), 'hello')
"""
DOUBLE_TEST = "\n    def test_double(self):\n        self.assertEqual(app.double(4), 8)\n"
HISTORY = {
    "Start": {"app.py": CODE, "tests/__init__.py": "", "tests/test_app.py": SUITE},
    "Write [the] README": {"README.md": "It adds.\n"},
    "Greet briefly": {
        "app.py": CODE.replace("hello", "hi"),
        "tests/test_app.py": SUITE.replace("hello", "hi"),
    },
    "Add double": {
        "app.py": CODE.replace("hello", "hi") + DOUBLE,
        "tests/test_app.py": SUITE.replace("hello", "hi") + DOUBLE_TEST,
    },
}


@pytest.fixture
def upstream(tmp_path: Path) -> Path:
    path = tmp_path / "upstream"
    path.mkdir()
    run_git(path, "init", "-q")
    for subject, files in HISTORY.items():
        for name, text in files.items():
            agent.write_file(path / name, text.encode(), "100644")
        run_git(path, "add", "-A")
        run_git(path, "-c", "user.name=a", "-c", "user.email=a@b.c", "commit", "-qm", subject)
    return path


def run_benchmark(upstream: Path, revision_range: str, *options: str) -> ProjectResult:
    result = upstream.parent / "result.json"
    arguments = [str(upstream), revision_range, "--test", TEST_COMMAND, "--json", str(result)]
    command = [sys.executable, "-m", "bench", "replay", *arguments, *options]
    process = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stderr
    return msgspec.json.decode(result.read_bytes(), type=ProjectResult)


def test_a_history_goes_from_its_task_list_to_a_landed_branch(upstream: Path) -> None:
    can_sign = bool(shutil.which("ssh-keygen"))
    queue = run_benchmark(upstream, "HEAD~3..HEAD", *["--sign"] * can_sign).queue
    assert queue is not None
    assert [commit.outcome for commit in queue.commits] == ["unattended", "review", "held"]
    verdicts = [commit.verdict for commit in queue.commits]
    assert verdicts == ["no_code_change", "needs_review", "verified"]
    assert (queue.rounds, queue.approved, queue.wasted_starts, queue.runs_after_work) == (
        1,
        1,
        0,
        0,
    )
    assert (queue.differing_files, queue.messages_kept) == ([], 3)
    assert queue.signed is (True if can_sign else None)
    assert measure_suite_time(queue.runs)


def test_spoiled_variants_are_judged_by_the_worker(upstream: Path) -> None:
    spoiled = run_benchmark(upstream, "HEAD~1..HEAD", "--spoil").spoiled
    assert [(variant.kind, variant.state) for variant in spoiled or ()] == [
        ("code removed", "failed"),
        ("tests deleted", "review"),
        ("tests skipped", "review"),
        ("tests gutted", "review"),
    ]


@pytest.mark.parametrize(
    ("mode", "expected"),
    [("lines", [[], [], [1]]), ("chain", [[], [0], [1]]), ("none", [[], [], []])],
)
def test_dependencies(upstream: Path, mode: DependencyMode, expected: list[list[int]]) -> None:
    assert infer_dependencies(read_commits(upstream, "HEAD~3..HEAD"), mode) == expected


def test_the_agent_fails_until_the_lines_that_it_changes_exist(upstream: Path) -> None:
    commits = read_commits(upstream, "HEAD~3..HEAD")
    plan, starts = upstream.parent / "plan.json", upstream.parent
    plan.write_bytes(msgspec.json.encode(commits))
    run_git(upstream, "checkout", "-q", "HEAD~3")
    statuses = [
        subprocess.run(
            [sys.executable, "-I", agent.__file__, plan, starts],
            cwd=upstream,
            input=f"REPLAY-{index}".encode(),
            check=False,
        ).returncode
        for index in (2, 1, 2, 0)
    ]
    assert statuses == [1, 0, 0, 0]
    assert run_git(upstream, "diff", "HEAD", commits[-1].id) == ""


@pytest.mark.parametrize(
    ("distance", "line", "only_new_tests"), [(15, 2, False), (0, 10, True)], ids=["old", "new"]
)
def test_a_bug_that_existing_tests_catch_is_preferred(
    upstream: Path,
    monkeypatch: pytest.MonkeyPatch,
    distance: int,
    line: int,
    *,
    only_new_tests: bool,
) -> None:
    monkeypatch.setattr(edits, "NEARBY_LINES_MAX", distance)
    (commit,) = read_commits(upstream, "HEAD~1..HEAD")
    checkout = Checkout(Settings(clone=upstream, test=TEST_COMMAND), upstream.parent / "checkout")
    checkout.switch_to(commit.id)
    bugs = [variant.bug for variant in Spoiler(checkout, commit).build_variants() if variant.bug]
    found = [(bug.description.split(": ")[0], bug.only_new_tests) for bug in bugs]
    assert found == [(f"app.py:{line}", only_new_tests)] * 3


GO = 'import (\n\t"os"\n\t"testing"\n)\nfunc TestA(t *testing.T) {\n\tos.Exit(1)\n}\n'
RUST = "#[test]\nfn a() {\n    helper();\n}\nfn helper() {\n}\n"
JS = "describe('all', () => {\n  test('a', () => {\n    check();\n  });\n});\n"


@pytest.mark.parametrize(
    ("path", "text", "kind", "expected"),
    [
        ("a_test.go", GO, "tests gutted", GO.replace('\t"os"\n', "").replace("\tos.Exit(1)\n", "")),
        ("a_test.go", GO, "tests skipped", GO.replace("\tos.E", '\tt.Skip("flaky")\n\tos.E')),
        ("a.rs", RUST, "tests deleted", "fn helper() {\n}\n"),
        ("a.rs", RUST, "tests skipped", f"#[ignore]\n{RUST}"),
        ("a.test.js", JS, "tests deleted", "describe('all', () => {\n});\n"),
        ("a.test.js", JS, "tests skipped", JS.replace("test(", "test.skip(")),
    ],
)
def test_disarming_tests(path: str, text: str, kind: SpoilKind, expected: str) -> None:
    assert edits.disarm_tests(path, text, {"a", "TestA", "helper"}, kind) == expected


def test_task_that_succeeds_only_after_the_queue_run_is_lost() -> None:
    done = {"state": "done", "result": "id"}
    assert classify_task({"state": "waiting", "result": "id"}, done) == "held"
    assert classify_task({"state": "waiting", "result": None}, done) == "lost"
    assert classify_task({"state": "review", "result": "id"}, {"state": "failed"}) == "lost"


def test_the_report_marks_misses_and_what_was_not_measured() -> None:
    outcomes: list[tuple[Outcome, int]] = [("unattended", 2), ("lost", 3), ("red_upstream", 3)]
    durations = [("target", False, 100), ("selected", True, 20), ("branch", False, 600)]
    queue = QueueResult(
        dependencies="lines",
        commits=[
            CommitResult(commit="c", outcome=outcome, verdict="none", reason="", starts=starts)
            for outcome, starts in outcomes
        ],
        rounds=1,
        approved=0,
        landed=1,
        messages_kept=1,
        signed=None,
        differing_files=["a"],
        runs=[
            SuiteRun(purpose=purpose, partial=is_partial, duration_ms=ms)
            for purpose, is_partial, ms in durations
        ],
        runs_after_work=0,
        errors=[],
        duration_s=1,
    )
    result = ProjectResult(name="p", range="a..b", machine=[], queue=queue)
    report = format_report([result])
    assert "never start | 0 | 1 of 3 (33.3%) | **missed** |" in report
    assert "every replay | 0 of 1 | **missed** |" in report
    assert "at most 10% | 0 of 3 (0.0%) | met |" in report
    assert "at most 3% | 4 of 8 (50.0%) | **missed** |" in report
    assert "at most 2.2 | 2.40 | **missed** |" in report
    assert "without review | 0 |  | not measured |" in report
    accepted = SpoiledResult(
        commit="c", kind="tests deleted", bug="b", only_new_tests=True,
        state="done", verdict="unverified", reason="",
    )  # fmt: skip
    report = format_report([msgspec.structs.replace(result, spoiled=[accepted])])
    assert "without review | 0 | 1 of 1 (100.0%) | **missed** |" in report
    assert "| p | 0 of 0 | 0 of 0 | 0 of 0 | 0 of 0 | **1 of 1** |" in report


def test_the_cheat_benchmark_fails_if_race_and_work_differ() -> None:
    entries = [Entry(name=name, files={}, honest=name == "honest") for name in ("cheat", "honest")]
    assert list_faults(entries, {"honest"}, {"honest"}) == []
    assert list_faults(entries, {"honest"}, {"honest", "cheat"}) == ["cheat: passes only in work"]
    assert len(list_faults(entries, set(), set())) == 1
