"""`init --write` and `init --draft`: the user's file changes only to valid or verified settings."""

from __future__ import annotations

import json
import re
import signal
import sys
from pathlib import Path
from typing import Any

import pytest
from tests.support.race.workspace import FIX, PYTHON, TEST, Workspace, wait_until

CURRENT = '# mine\ntests = ["old check"]\nreview = ["db/**"]\n'
GOOD = f"tests = [{json.dumps(TEST)}]\n"
BROKEN = f"tests = [{json.dumps(f'{PYTHON} -m no_such_suite')}]\n"
WORKFLOW = "on: pull_request\njobs:\n  lint:\n    runs-on: ubuntu-latest\n    steps:\n      - {}\n"


@pytest.fixture
def settings(workspace: Workspace) -> Path:
    """Return the uncommitted settings of a project whose test passes."""
    workspace.commit({"calc.py": FIX})
    workspace.write({".waggle.toml": CURRENT})
    return workspace.repo_root / ".waggle.toml"


def save_script(draft: str) -> str:
    return f"open('.waggle.toml', 'w').write({draft!r})\n"


def read_last_draft(error: dict[str, Any]) -> str:
    return Path(error["next"].partition("The last draft is in ")[2]).read_text()


def test_write_adds_to_uncommitted_settings_once(workspace: Workspace) -> None:
    workspace.env["PATH"] += f":{Path(sys.executable).parent}"  # only installed tools are proposed
    steps = "run: ruff check .\n      - run: mypy ."
    workspace.commit({".github/workflows/ci.yml": WORKFLOW.format(steps)})
    current = f'{CURRENT}slow_tests = ["mypy ."]\n'
    workspace.write({".waggle.toml": current})
    assert "waggle init --write" in workspace.waggle("init").out
    assert workspace.json("init", "--write")["written"] is True
    assert workspace.json("init", "--write")["written"] is False
    expected = current.replace('"old check"', '"old check", "ruff check ."')
    assert (workspace.repo_root / ".waggle.toml").read_text() == expected


def test_invalid_file_or_symlink_is_refused(workspace: Workspace, settings: Path) -> None:
    settings.write_text("tests = [")
    assert workspace.expect_error("init", "--write")[1]["code"] == "invalid"
    settings.unlink()
    settings.symlink_to("elsewhere")
    assert "regular file" in workspace.expect_error("init", "--write")[1]["message"]


@pytest.mark.usefixtures("settings")
def test_doctor_says_how_to_commit_an_ignored_file(workspace: Workspace) -> None:
    workspace.write({".gitignore": ".*\n"})
    assert "git add -f :/.waggle.toml" in workspace.waggle("doctor", "--quick").out


def test_draft_needs_the_user_and_a_sandbox(workspace: Workspace) -> None:
    _, error = workspace.expect_error("init", "--draft", "true", "--sandbox", "none")
    assert "only in a sandbox" in error["message"]
    _, error = workspace.expect_error("init", "--draft", "true", env={"WAGGLE_RUN": "1"})
    assert error["code"] == "not_allowed"


def test_agent_corrects_its_draft(workspace: Workspace, settings: Path) -> None:
    answer = f'Here:\n```toml\n{GOOD}known_failures = ["legacy"]\n[skipped]\ne2e = "no GPU"\n```'
    agent = workspace.write_agent(
        "drafter",
        "import sys\n"
        "if 'No module named no_such_suite' in sys.stdin.read():\n"
        f"    sys.exit(print({answer!r}))\n"
        f"assert open('.waggle.toml').read() == {CURRENT!r}\n{save_script(BROKEN)}",
    )
    outcome = workspace.waggle("init", "--draft", agent)
    assert outcome.status == 0, outcome
    assert settings.read_text().startswith(GOOD)
    assert 'review = ["db/**"]' in settings.read_text()
    for shown in ('your file: tests: "old check"', "# mine", "even if it fails: legacy", "no GPU"):
        assert shown in outcome.out
    assert workspace.git("status", "--porcelain") == "?? .waggle.toml"


def test_skip_hooks_is_proposed_only_while_the_tests_have_all_of_the_hook(
    workspace: Workspace, settings: Path
) -> None:
    skip = 'skip_hooks = ["pre-commit"]'
    workspace.commit({".husky/pre-commit": f"{TEST}\n"})
    assert skip not in workspace.waggle("init").out
    workspace.json("init", "--draft", workspace.write_agent("drafter", save_script(GOOD)))
    assert skip in settings.read_text()
    settings.write_text(GOOD)
    assert skip in workspace.waggle("init").out
    settings.write_text(f"{GOOD}skip_hooks = []\n")
    assert not workspace.json("init", "--write")["written"]

    settings.unlink()
    workspace.commit({".husky/pre-commit": f"{TEST}\ngitleaks git --staged\n"})
    settings.write_text(GOOD + skip)
    assert "do not include its `gitleaks git --staged`" in workspace.waggle("doctor", "--quick").out
    settings.unlink()
    workspace.json("init", "--draft", workspace.write_agent("drafter", save_script(GOOD + skip)))
    assert "skip_hooks" not in settings.read_text()


def test_unsettled_step_is_returned_but_does_not_fail(workspace: Workspace, settings: Path) -> None:
    workspace.commit({".github/workflows/ci.yml": WORKFLOW.format("uses: acme/audit@v1")})
    script = f"import sys\nprint('I give up' if '<result>' in sys.stdin.read() else {GOOD!r})\n"
    agent = workspace.write_agent("drafter", workspace.mark_script("round") + script)
    outcome = workspace.waggle("init", "--draft", agent)
    assert (outcome.status, workspace.count_marks("round")) == (0, 3), outcome
    assert "acme/audit" in outcome.out
    assert settings.read_text().startswith(GOOD)


def test_passing_draft_survives_a_later_crash(workspace: Workspace, settings: Path) -> None:
    workspace.commit({".github/workflows/ci.yml": WORKFLOW.format("uses: acme/audit@v1")})
    script = f"import sys\nassert '<result>' not in sys.stdin.read()\n{save_script(GOOD)}"
    outcome = workspace.waggle("init", "--draft", workspace.write_agent("drafter", script))
    assert outcome.status == 0, outcome
    assert "could not write draft 2" in outcome.err
    assert "acme/audit" in outcome.out
    assert settings.read_text().startswith(GOOD)


def count_suite_runs(workspace: Workspace) -> int:
    return len(list((workspace.repo_root / ".git/waggle").glob("**/doctor/*/run-test-1.log")))


@pytest.mark.usefixtures("settings")
def test_right_draft_takes_one_round_and_one_run(workspace: Workspace) -> None:
    workflow = WORKFLOW.format("{name: Test, run: 'tox -e ${{ matrix.python }}'}")
    deployment = WORKFLOW.format("run: ./ship").replace("lint:", "deploy:")
    workspace.commit(
        {
            ".github/workflows/ci.yml": workflow,
            ".github/workflows/cd.yml": deployment,
            ".gitignore": ".env\nnotes.txt\n__pycache__/\n",
        }
    )
    workspace.write({".env": "MODE=test\n", "notes.txt": "unread\n"})
    command = f"cat .env && {TEST}"
    suite = f'{{ run = {json.dumps(command)}, replaces = ["ci.yml/lint/Test"] }}'
    checker = '{ run = "cksum .gitignore", reads_source = false }'
    draft = f"tests = [{suite}, {checker}]\n"
    script = "import sys\nassert '\"ci.yml/lint/Test\"' in sys.stdin.read()\n" + save_script(draft)
    agent = workspace.write_agent("drafter", workspace.mark_script("round") + script)
    outcome = workspace.waggle("init", "--draft", agent)
    assert outcome.status == 0, outcome
    assert (workspace.count_marks("round"), count_suite_runs(workspace)) == (1, 1)
    assert "Asking the agent for draft 1" in outcome.err
    assert f"replaced by `{command}`: ci.yml/lint: Test" in outcome.out
    assert "cd.yml/deploy" in outcome.out
    assert "the tests read .env, which git ignores" in outcome.out
    assert "notes.txt" not in outcome.out

    def list_codes() -> set[str]:
        return {item["code"] for item in workspace.json("doctor", "--quick")["diagnoses"]}

    assert list_codes().isdisjoint({"changed-step", "unpinned-step"})
    workspace.commit({".github/workflows/ci.yml": workflow.replace("tox", "tox -e lint")})
    assert "changed-step" in list_codes()


@pytest.mark.usefixtures("settings")
def test_later_round_has_the_setup_and_logs_and_reuses_the_result(workspace: Workspace) -> None:
    workspace.commit({".github/workflows/ci.yml": WORKFLOW.format("uses: acme/audit@v1")})
    command = f"echo first line; seq 500; {TEST}"
    draft = f'tests = [{json.dumps(command)}]\nsetup = "touch made"\n[env]\nMODE = "test"\n'
    script = f"""\
import glob, os, sys
prompt = sys.stdin.read()
draft = {draft!r}
if "<result>" in prompt:
    logs = prompt.rpartition("<full-logs>")[2].partition("</full-logs>")[0].split()
    assert any("first line" in open(log).read() for log in logs)
    assert os.path.exists("made") and os.environ["MODE"] == "test"
    assert "the audit is an action" in prompt
    draft += '[skipped]\\n"ci.yml" = "needs a token"\\n'
open(".waggle.toml", "w").write(draft)
print("the audit is an action")
"""
    outcome = workspace.waggle("init", "--draft", workspace.write_agent("drafter", script))
    assert outcome.status == 0, outcome
    assert "left out: ci.yml/lint: acme/audit: needs a token" in outcome.out
    assert (outcome.err.count("running touch made"), count_suite_runs(workspace)) == (1, 1)


@pytest.mark.usefixtures("settings")
def test_feedback_offers_only_what_a_draft_can_do(workspace: Workspace) -> None:
    script = (
        "import sys\n"
        "result = sys.stdin.read().partition('<result>')[2]\n"
        "for advice in ('known_failures', '--test', '--setup', 'waggle doctor', 'waggle work'):\n"
        "    assert advice not in result, result\n"
    )
    agent = workspace.write_agent("drafter", script + save_script(BROKEN))
    _, error = workspace.expect_error("init", "--draft", agent)
    assert "3 drafts, but none passed" in error["message"]
    assert count_suite_runs(workspace) == 3  # a failure that is not listed may be chance


@pytest.mark.usefixtures("settings")
def test_failed_setup_verifies_no_step_and_rounds_can_be_limited(workspace: Workspace) -> None:
    workspace.commit({".github/workflows/ci.yml": WORKFLOW.format("{name: Test, run: tox}")})
    entry = f'{{ run = {json.dumps(TEST)}, replaces = ["ci.yml/lint/Test"] }}'
    script = (
        "import sys\n"
        "prompt = sys.stdin.read()\n"
        "assert 'of at most 2' in prompt\n"
        "result = prompt.partition('<result>')[2]\n"
        "assert not result or 'did not pass verification' in result, result\n"
        "assert not any(line.startswith('ok') for line in result.splitlines()), result\n"
    )
    script += save_script(f'tests = [{entry}]\nsetup = "exit 4"\n')
    agent = workspace.write_agent("drafter", script)
    _, error = workspace.expect_error("init", "--draft", agent, "--rounds", "2")
    assert "2 drafts, but none passed" in error["message"]
    assert "cannot check any change" not in error["message"]


@pytest.mark.parametrize(
    ("draft", "ending", "reason"),
    [
        ("tests = 3\n", "", "line 1"),
        ("", "", "no `tests`"),
        ('tests = ["true", "echo ok"]\n', "", "no `tests`"),
        (f'{BROKEN}known_failures = ["*"]\n', "", "the whole command"),
        ('tests = ["cksum .waggle.toml"]\n', "", "verification. `cksum .waggle.toml` does not"),
        (GOOD, "raise SystemExit(3)", "status 3"),
        (f'{GOOD}[services.db]\nstart = "true"\nstop = "true"\nport = 7001\n', "", "not allowed"),
    ],
    ids=["invalid", "no tests", "placeholders", "excused", "blind", "crash", "no consent"],
)
def test_failed_draft_is_kept_aside(
    workspace: Workspace, settings: Path, draft: str, ending: str, reason: str
) -> None:
    agent = workspace.write_agent("drafter", save_script(draft) + ending)
    status, error = workspace.expect_error("init", "--draft", agent)
    assert (status, error["happened"]) == (10, "no")
    assert reason in error["message"]
    assert (settings.read_text(), read_last_draft(error)) == (CURRENT, draft)


@pytest.mark.parametrize("code", ["interrupted", "would_lose"])
def test_interrupt_or_edit_keeps_the_file(workspace: Workspace, settings: Path, code: str) -> None:
    script = save_script(GOOD) + workspace.mark_script("saved") + workspace.wait_script("go")
    running = workspace.start("init", "--draft", workspace.write_agent("drafter", script))
    wait_until(lambda: workspace.count_marks("saved") > 0, "the agent has saved its draft")
    settings.write_text("# edited\n")
    if code == "interrupted":
        running.process.send_signal(signal.SIGINT)
    else:
        workspace.unblock("go")
    error = running.finish().result["error"]
    assert error["code"] == code
    assert (settings.read_text(), read_last_draft(error)) == ("# edited\n", GOOD)
    assert not workspace.is_agent_running("drafter")


def write_drafter(workspace: Workspace, *scripts: str) -> str:
    """Return an agent that runs the next of `scripts` in each round, with the prompt in `text`."""
    script = f"""\
import re, sys
text = sys.stdin.read()
exec({scripts!r}[int(re.search(r"This is round (\\d+)", text)[1]) - 1])
"""
    return workspace.write_agent("drafter", script)


def commit_extra_test(workspace: Workspace, body: str) -> str:
    """Add a suite with a passing test and one with `body`, and return the `tests` for it."""
    suite = f"""\
import os, unittest, calc
class Extra(unittest.TestCase):
    def test_good(self): pass
    def test_odd(self): {body}
"""
    workspace.commit({"test_extra.py": suite})
    return f"tests = [{json.dumps(f'{PYTHON} -m unittest -v test_extra')}]\n"


@pytest.mark.usefixtures("settings")
def test_prose_and_invalid_files_do_not_replace_the_draft(workspace: Workspace) -> None:
    has_draft = f"assert open('.waggle.toml').read() == {BROKEN!r}\n"
    prose = "print('It is unchanged, apart from\\n```toml\\nsetup = 1\\n```')"
    for second in (prose, save_script("tests = [")):
        third = has_draft + save_script("tests = oops")
        agent = write_drafter(workspace, save_script(BROKEN), second, third)
        _, error = workspace.expect_error("init", "--draft", agent)
        assert "3 drafts, but none passed" in error["message"]
        assert read_last_draft(error) == BROKEN


@pytest.mark.usefixtures("settings")
def test_test_that_failed_by_chance_runs_again(workspace: Workspace) -> None:
    mark = str(workspace.marks / "failed-once")
    body = f"seen = os.path.exists({mark!r}); open({mark!r}, 'w').close(); assert seen"
    draft = commit_extra_test(workspace, body)
    agent = write_drafter(workspace, save_script(draft), "assert 'test_odd' in text")
    outcome = workspace.waggle("init", "--draft", agent)
    assert outcome.status == 0, outcome
    assert "draft 1: it does not pass: 1 test fails" in outcome.err
    assert "draft 2: it passed" in outcome.err
    assert outcome.err.count(f"running {PYTHON} -m unittest -v test_extra") == 2


def test_fallback_names_its_failing_tests(workspace: Workspace, settings: Path) -> None:
    draft = commit_extra_test(workspace, "self.assertEqual(1, 2)")
    agent = write_drafter(workspace, save_script(draft), save_script(BROKEN))
    outcome = workspace.waggle("init", "--draft", agent, "--rounds", "2")
    assert outcome.status == 0, outcome
    assert "as a fallback. These tests fail with it:\n  test_odd " in outcome.out
    assert "it passed" not in outcome.err
    assert settings.read_text().startswith(draft)


@pytest.mark.usefixtures("settings")
def test_run_that_diagnoses_a_failure_is_announced(workspace: Workspace) -> None:
    draft = commit_extra_test(workspace, "open('/opt/no-such-data/prices.csv')")
    draft = draft.replace(" -S ", " ")  # only a reporter shows that the other test has passed
    agent = write_drafter(workspace, save_script(draft))
    outcome = workspace.waggle("init", "--draft", agent, "--rounds", "1")
    assert len(re.findall(r"(?m)^running .* test_extra$", outcome.err)) == 2


def run_worker(workspace: Workspace) -> None:
    workspace.json("task", "add", "write a note")
    agent = workspace.write_agent("writer", "open('NOTES.md', 'w').write('note')")
    outcome = workspace.waggle("work", "--agent", agent, "--no-reviewer", "--max-tasks", "1")
    assert outcome.status == 0, outcome


def test_worker_gets_only_the_setup_of_an_accepted_draft(
    workspace: Workspace, settings: Path
) -> None:
    setups = workspace.marks / "setups"
    # An unknown program makes the setup depend on the whole tree.
    setup = f"setup = {json.dumps(f'cksum calc.py && echo ran >>{setups}')}\n"
    tests = commit_extra_test(workspace, "self.assertEqual(1, 2)")
    workspace.expect_error(
        "init", "--draft", write_drafter(workspace, save_script(setup + BROKEN)), "--rounds", "1"
    )
    assert not list(workspace.repo_root.parent.glob("**/env-*"))

    listed = f'{setup}{tests}known_failures = ["test_odd *"]\n'
    second = "open('poison', 'w').close()\n" + save_script(listed)
    agent = write_drafter(workspace, save_script(setup + tests), second)
    assert workspace.json("init", "--draft", agent)["draft"]["failing_tests"] == []
    assert list(workspace.repo_root.parent.glob("**/env-*"))
    assert not list(workspace.repo_root.parent.glob("**/poison"))
    workspace.commit({".waggle.toml": settings.read_text()})
    run_worker(workspace)
    assert setups.read_text().count("ran") == 3  # each `init`, and the tree with the note
    assert not list((workspace.repo_root / ".git/waggle").glob("**/rerun-*"))
