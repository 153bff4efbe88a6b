"""Every command judges a candidate on the same evidence, and none is lost to a fault."""

from __future__ import annotations

import shutil
import subprocess
import sys

from tests.support.race.workspace import PYTHON, TEST, WAIT_TIMEOUT_S, CommandOutcome, Workspace

LOOKUP = "open('calc.py', 'w').write('def add(a, b): return 3')\n"
WAGGLE_WITH_FAULTY_GATE = """
import sys
from waggle.agents.reviews import judging
from waggle.__main__ import main
def fail(*_):
    raise SystemError("a fault")
judging.run_gate = fail
sys.argv[0] = "waggle"
sys.exit(main())
"""
FAILS_ONCE = """import os, unittest, calc
class Sums(unittest.TestCase):
    def test_once(self):
        if not os.path.exists({mark!r}):
            open({mark!r}, "w").close()
            self.fail()
    def test_zero(self):
        self.assertEqual(calc.add(0, 0), 0)
"""


def test_combine_and_check_run_the_hidden_tests_or_say_that_they_did_not(
    workspace: Workspace,
) -> None:
    hidden = workspace.directory / "hidden"
    hidden.mkdir()
    (hidden / "more.py").write_text("import calc\nassert calc.add(2, 2) == 4\n")
    ann, bob = (
        workspace.write_agent(name, f"{LOOKUP}open('{name}.md', 'w').write('x')\n")
        for name in ("ann", "bob")
    )
    race = workspace.race(
        "--agent", ann, "--agent", bob, "--agent", workspace.write_fixer(), "--test", TEST,
        "--hidden-test", f"PYTHONPATH=. {PYTHON} {hidden}/more.py",
        "--hidden-test-dir", str(hidden),
    ).result  # fmt: skip
    combined = workspace.waggle("combine", "ann", "bob", "--json")
    assert (combined.status, combined.result["verdict"]["reason"]) == (10, "hidden tests fail")

    check = ("check", race["winner"]["id"], "--json")
    shutil.rmtree(hidden)
    assert "hidden tests" in workspace.expect_error(*check[:2])[1]["message"]
    (saved,) = (workspace.repo_root / ".git").rglob("hidden-tests.json")
    saved.unlink()  # as on another device
    checked = workspace.waggle(*check)
    assert (checked.status, checked.result["verdict"]["kind"]) == (10, "needs_review")


def test_a_test_that_failed_once_on_the_base_proves_nothing(workspace: Workspace) -> None:
    workspace.commit({"test_sums.py": FAILS_ONCE.format(mark=str(workspace.marks / "ran"))})
    test = f"{sys.executable} -m unittest test_sums"
    verdict = workspace.race("--agent", workspace.write_fixer(), "--test", test).result["winner"][
        "verdict"
    ]
    assert (verdict["kind"], verdict["flaky_tests"]) == ("unverified", ["test_sums.Sums.test_once"])


def test_a_candidate_survives_a_fault_while_it_is_judged(workspace: Workspace) -> None:
    arguments = ("race", "go", "--agent", workspace.write_fixer(), "--test", TEST, "--json")
    completed = subprocess.run(
        [sys.executable, "-c", WAGGLE_WITH_FAULTY_GATE, *arguments],
        cwd=workspace.repo_root, env=workspace.env, capture_output=True, text=True,
        timeout=WAIT_TIMEOUT_S, check=False,
    )  # fmt: skip
    faulty = CommandOutcome(completed.returncode, completed.stdout, completed.stderr)
    assert faulty.status == 10
    assert "a fault" in faulty.result["unfinished"][0]
    resumed = workspace.waggle("race", "--resume", "--json").result
    assert (resumed["winner"]["verdict"]["kind"], len(resumed["runs"])) == ("verified", 1)
