"""What `doctor` and a worker do if the target's tests fail, perhaps through a wrong set-up."""

from __future__ import annotations

import re
import sys
from pathlib import Path

from tests.support.queue.gate_project import APP, CHECK, TEST, project, write_test
from tests.support.queue.queue_project import AGENT

__all__ = ["project"]
SETTINGS = f'tests = ["{TEST}"]\n'
WORKING = f'{SETTINGS}[env]\nSTOCK = "ready"\n'
STOCK = (
    "import os\n\n\ndef worth():\n    if not os.getenv('STOCK'):\n"
    "        raise RuntimeError('the jar is empty')\n    return 6\n"
)
FILES = {
    ".waggle.toml": SETTINGS,
    "stock.py": STOCK,
    "tests/test_stock.py": write_test("self.assertEqual(stock.worth(), 6)", "worth", "stock"),
}
HARMLESS = {"app.py": f"{APP}\n\nLIMIT = 3\n"}


def work(project, *options):
    agent = project.write_agent("agent", AGENT)
    return project.waggle("work", "--agent", agent, "--no-join", "--land", *options)


def test_printed_line_releases_held_changes_without_an_agent(project):
    project.commit(FILES)
    task = project.change(HARMLESS)
    project.change({"notes.md": "prose\n"})
    outcome = work(project)
    output = outcome.out + outcome.err
    assert "the jar is empty" in output
    assert outcome.status == 10
    assert (
        "not landed: waggle is holding 1 change for approval, because some tests already"
        in outcome.out
    )
    assert project.git("show", "main:notes.md").strip() == "prose"
    project.waggle("check", task)
    project.waggle("land")
    assert "LIMIT" not in project.git("show", "main:app.py")
    line = re.search(r"known_failures = \[.*\]", output)[0]
    project.commit({".waggle.toml": f"{line}\n{SETTINGS}"})
    project.json("land")
    assert "LIMIT" in project.git("show", "main:app.py")


def test_corrected_settings_release_only_the_change_that_then_passes(project):
    project.commit(FILES)
    project.change(HARMLESS)
    project.change({"stock.py": STOCK.replace("6", "7")})
    work(project)
    assert "LIMIT" not in project.git("show", "main:app.py")
    project.commit({".waggle.toml": WORKING})
    work(project)
    assert "LIMIT" in project.git("show", "main:app.py")
    assert "return 6" in project.git("show", "main:stock.py")


def test_earlier_pass_is_evidence_only_under_the_same_settings(project):
    project.commit({**FILES, ".waggle.toml": WORKING})
    assert project.json("doctor")["healthy"]
    project.commit({"stock.py": STOCK.replace("return 6", "raise NotImplementedError")})
    project.change(HARMLESS)
    work(project)
    assert "LIMIT" in project.git("show", "main:app.py")
    project.write({".waggle.toml": SETTINGS})
    outcome = project.waggle("doctor")
    assert outcome.status == 8
    assert "1 passed, 1 failed, 0 skipped" in outcome.out
    assert "| RuntimeError: the jar is empty" in outcome.out
    assert "git commit" in outcome.out
    assert "the jar is empty" in Path(re.search(r"log: (.*)", outcome.out)[1]).read_text()


def test_doctor_accepts_an_ordinary_failure_and_names_unpushed_settings(project):
    project.git("remote", "add", "origin", str(project.repo_root))
    project.git("fetch", "origin")
    project.commit(
        {".waggle.toml": SETTINGS, "tests/test_red.py": write_test(CHECK.replace("3", "9"))}
    )
    outcome = project.waggle("doctor")
    assert outcome.status == 0
    assert "known_failures = " in outcome.out
    assert "git push origin main" in outcome.out


def test_doctor_fails_if_the_runner_runs_none_of_the_tests(project):
    settings = f'tests = ["{sys.executable} -m pytest --collect-only"]\n'
    project.commit({".waggle.toml": settings})
    outcome = project.waggle("doctor")
    assert outcome.status == 8
    assert "no command reported a test" in outcome.out
    project.write({".waggle.toml": f"{settings}placeholder_tests = true\n"})
    assert project.json("doctor")["healthy"]


def test_no_agent_starts_if_no_test_starts_unless_a_task_is_the_fix(project):
    broken = "raise RuntimeError('login on port 5432 failed')\n"
    project.commit({".waggle.toml": SETTINGS, "app.py": broken})
    project.change({"app.py": APP})
    outcome = work(project)
    assert outcome.status == 7
    assert "login on port 5432 failed" in outcome.err
    assert not project.entries("candidate.publish")
    work(project, re.search(r"repeat this command with (--[\w-]+)", outcome.err)[1])
    assert project.git("show", "main:app.py").strip() == APP.strip()


def test_a_later_fix_releases_a_held_change_even_if_only_prose_follows(project):
    project.commit(FILES)
    held = project.change(HARMLESS)
    fix = project.change({"stock.py": "def worth():\n    return 6\n"}, "--depends", held)
    project.change({"notes.md": "prose\n"}, "--depends", fix)
    assert work(project).status == 0
    assert "LIMIT" in project.git("show", "main:app.py")
