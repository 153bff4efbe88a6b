"""What leaves `waggle/next` follows the user's git policy, and only tested trees are pushed."""

from __future__ import annotations

import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.queue.queue_project import TEST, QueueProject, queue_project

from waggle.base.errors import EXIT_FAILED
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.votes.verdicts import Verdict, VerdictRecord

__all__ = ["queue_project"]


def queue_files(project: QueueProject, *names: str, content: str = "x") -> list[str]:
    """Run one task for each file, and return the candidates on the branch."""
    for name in names:
        project.task(f"open({name!r}, 'w').write({content!r})")
    return [row["result"] for row in project.work(*TEST).result["branch"]["results"]]


def land(project: QueueProject, *args: str) -> dict[str, object]:
    ran = project.waggle("land", *args, "--json")
    assert ran.status == 0, ran
    return ran.result


def add_hook(project: QueueProject, name: str, script: str) -> None:
    project.write({f".git/hooks/{name}": f"#!/bin/sh\n{script}\n"})
    (project.repo_root / ".git/hooks" / name).chmod(0o755)


def sign_with_ssh(project: QueueProject) -> Path:
    if not shutil.which("ssh-keygen"):
        pytest.skip("needs ssh-keygen")
    key, signers = project.directory / "key", project.directory / "signers"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    signers.write_text(f"test@waggle.invalid {key.with_suffix('.pub').read_text()}")
    project.git("config", "gpg.format", "ssh")
    project.git("config", "gpg.ssh.allowedSignersFile", str(signers))
    project.git("config", "user.signingkey", str(key))
    project.git("config", "commit.gpgsign", "true")
    return key


@pytest.fixture
def gpg_home(queue_project: QueueProject, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    if not shutil.which("gpg"):
        pytest.skip("needs gpg")
    with tempfile.TemporaryDirectory() as home:  # the agent's socket needs a short path
        monkeypatch.setenv("GNUPGHOME", home)
        options = ["--batch", "--quiet", "--passphrase", "", "--quick-generate-key"]
        subprocess.run(["gpg", *options, "Test <test@waggle.invalid>", "ed25519"], check=True)
        queue_project.git("config", "commit.gpgsign", "true")
        yield
        subprocess.run(["gpgconf", "--homedir", home, "--kill", "gpg-agent"], check=True)


def test_signed_commits_keep_their_trees_and_can_be_reverted(queue_project: QueueProject) -> None:
    before = queue_project.commit({".waggle.toml": "signoff = true\n"})
    first, _ = queue_files(queue_project, "a.txt", "b.txt")
    key = sign_with_ssh(queue_project)
    add_hook(queue_project, "commit-msg", 'grep -q ^open "$1" && grep -q ^Signed-off-by: "$1"')
    kept = "--format=%T %an %ae %at %s"
    tested = queue_project.git("log", kept, f"{before}..waggle/next")

    key.rename(queue_project.directory / "away")
    key.with_suffix(".pub").unlink()
    _, error = queue_project.expect_error("land")
    assert "could not sign" in error["message"]
    assert queue_project.git("rev-parse", "main") == before

    (queue_project.directory / "away").rename(key)
    landed = land(queue_project)
    assert landed["signed"]
    assert [landed["commit"]] * 2 == queue_project.git("rev-parse", "main", "waggle/next").split()
    assert queue_project.git("log", kept, f"{before}..main") == tested
    policy = "--format=%G? %cn %(trailers:key=Signed-off-by,valueonly,separator=%x2C)"
    expected = "G Test Test <test@waggle.invalid>"
    assert queue_project.git("log", policy, f"{before}..main").splitlines() == [expected] * 2
    assert queue_project.json("next")["results"] == []
    assert "Nothing to land" in queue_project.waggle("land").out

    queue_project.json("reject", first, "--reason", "not needed")
    assert land(queue_project)["taken_back"] == [first]
    assert queue_project.git("log", "-1", policy, "main") == expected
    assert len({"a.txt", "b.txt"} & queue_project.files("main")) == 1


@pytest.mark.usefixtures("gpg_home")
def test_a_race_lands_a_commit_signed_with_gpg(queue_project: QueueProject) -> None:
    agent = queue_project.write_agent("writer", "open('a.txt', 'w').write('x')")
    landed = queue_project.race("--agent", agent, *TEST, "--land").result["landed"]
    assert queue_project.git("log", "-1", "--format=%H %G?", "main") == f"{landed} G"


def test_hook_installed_later_stops_the_landing_with_a_working_hint(
    queue_project: QueueProject,
) -> None:
    queue_files(queue_project, "good.txt")
    good_tip, before = queue_project.git("rev-parse", "waggle/next", "main").split()
    queue_files(queue_project, "bad.txt", content="x \n")
    add_hook(
        queue_project, "pre-commit", f"echo >>{queue_project.marks}/runs; git diff --cached --check"
    )
    for args in ((), ("--as", "topic")):
        status, error = queue_project.expect_error("land", *args)
        assert (status, "trailing whitespace" in error["message"]) == (EXIT_FAILED, True)
    assert queue_project.git("rev-parse", "main") == before
    assert not queue_project.refs("refs/heads/topic")
    queue_project.json(*shlex.split(error["next"].split("`")[1])[1:])
    assert land(queue_project)["commit"] == good_tip, (
        "hooks that change nothing keep the commit ids"
    )
    assert queue_project.count_marks("runs") == 3, "the good change is checked once"


def test_the_worker_runs_the_hooks_that_land_needs_once_for_each_tree(
    queue_project: QueueProject,
) -> None:
    runs = queue_project.marks / "trees"
    add_hook(queue_project, "pre-commit", f"git write-tree >>{runs}")
    before = queue_project.git("rev-parse", "main")
    for content in ("a\n", "b\n"):
        queue_project.task(f"open('{content[0]}.txt', 'w').write({content!r})")
    queue_project.work(*TEST, "--jobs", "2")
    checked = runs.read_text().split()
    land(queue_project)
    assert runs.read_text().split() == checked
    assert len(checked) == len(set(checked))
    landed = queue_project.git("log", "--format=%T", f"{before}..main").split()
    assert len(landed) == 2
    assert set(landed) <= set(checked)


def test_landing_nothing_needs_no_valid_identity(queue_project: QueueProject) -> None:
    queue_project.json("init")
    assert "Nothing to land" in queue_project.waggle("land", env={"WAGGLE_MODEL": "padded "}).out


def test_a_hook_that_cannot_run_can_be_skipped(queue_project: QueueProject) -> None:
    queue_files(queue_project, "a.txt")
    add_hook(queue_project, "pre-commit", "no-such-linter")
    _, error = queue_project.expect_error("land")
    assert error["code"] == "environment"
    assert "no-such-linter" in error["message"]
    assert land(queue_project, "--no-verify")["commit"] == queue_project.git("rev-parse", "main")


def test_a_branch_is_updated_only_while_it_is_waggles_own(queue_project: QueueProject) -> None:
    other, hub = queue_project.clone(), queue_project.directory / "hub.git"
    assert "Nothing to land" in queue_project.waggle("land", "--as", "topic").out
    assert not queue_project.git("branch", "--list", "topic", cwd=hub)
    (first,) = queue_files(queue_project, "a.txt")
    sign_with_ssh(queue_project)
    pushed = land(queue_project, "--as", "topic")["commit"]
    assert queue_project.git("log", "-1", "--format=%H %G?", "origin/topic") == f"{pushed} G"

    queue_project.env["GIT_COMMITTER_DATE"] = "2001-01-01T00:00:00Z"
    assert land(queue_project, "--as", "topic")["commit"] == pushed, "nothing is signed again"
    queue_files(queue_project, "b.txt")
    queue_project.json("reject", first, "--reason", "no")
    updated = land(queue_project, "--as", "topic")
    assert updated["before"] == pushed
    assert queue_project.git("rev-parse", "topic", cwd=hub) == updated["commit"]
    assert "a.txt" not in queue_project.files("topic")

    queue_project.git("pull", "-q", "origin", "topic", cwd=other)
    queue_project.git("commit", "-q", "--allow-empty", "-m", "a colleague's", cwd=other)
    queue_project.git(
        "push", "-q", "origin", "HEAD:topic", "origin/main:refs/heads/theirs", cwd=other
    )
    queue_project.git("branch", "local-only")
    branches = [
        queue_project.git("branch", "-v", cwd=where) for where in (hub, queue_project.repo_root)
    ]
    for name in ("topic", "theirs", "main", "local-only"):
        assert queue_project.expect_error("land", "--as", name)[1]["code"] == "would_lose"
    assert [
        queue_project.git("branch", "-v", cwd=where) for where in (hub, queue_project.repo_root)
    ] == branches


def test_no_branch_is_made_of_a_tree_that_fails(queue_project: QueueProject) -> None:
    (candidate,) = queue_files(queue_project, "numbers/two", content="2")
    queue_project.commit({"numbers/other": "2"})
    for args in ((), (candidate,)):
        assert queue_project.expect_error("land", *args, "--as", "topic")[0] == EXIT_FAILED
    assert not queue_project.refs("refs/heads/topic")


def test_a_candidate_that_needs_review_goes_only_to_a_branch_and_its_text_stays_text(
    queue_project: QueueProject,
) -> None:
    markup = "<img src=x> ![a](b) @team"
    queue_project.task(f"open('a.txt', 'w').write('x') # {markup}")
    (row,) = queue_project.work(*TEST).result["branch"]["results"]
    assert row["verdict"]["commands"] == [TEST[1]]
    verdict = Verdict(kind="needs_review", reason=markup, changed_expectations=("test_old",))
    with queue_project.space() as space:
        record = VerdictRecord(candidate=row["result"], verdict=verdict)
        space.append(Draft(body=record), Agent(name="checker"))
    queue_project.waggle("land")
    assert "a.txt" not in queue_project.files("main")
    text = str(land(queue_project, row["result"], "--as", "topic")["text"])
    assert "The tests cannot vouch for it**. Reason: &lt;img" in text
    assert "whose expectations it changes: `test_old`" in text
    assert not [live for live in ("<", "![", "@team") if live in text]
    queue_project.json("approve", row["result"])
    assert land(queue_project)["results"] == [row["result"]]
