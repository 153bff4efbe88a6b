"""What leaves `waggle/next` follows the user's git policy, and only tested trees are pushed."""

from __future__ import annotations

import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.work.test_work import TEST, Desk, desk

from waggle.base.errors import FAILED
from waggle.choice.verdicts import Verdict, VerdictRecord
from waggle.log.entry import Agent
from waggle.space import Draft

__all__ = ["desk"]


def queue_files(desk: Desk, *names: str, content: str = "x") -> list[str]:
    """Run one task for each file, and return the candidates on the branch."""
    for name in names:
        desk.task(f"open({name!r}, 'w').write({content!r})")
    return [row["result"] for row in desk.work(*TEST).result["branch"]["results"]]


def land(desk: Desk, *args: str) -> dict[str, object]:
    ran = desk.waggle("land", *args, "--json")
    assert ran.status == 0, ran
    return ran.result


def add_hook(desk: Desk, name: str, script: str) -> None:
    desk.write({f".git/hooks/{name}": f"#!/bin/sh\n{script}\n"})
    (desk.top / ".git/hooks" / name).chmod(0o755)


def sign_with_ssh(desk: Desk) -> Path:
    if not shutil.which("ssh-keygen"):
        pytest.skip("needs ssh-keygen")
    key, signers = desk.folder / "key", desk.folder / "signers"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    signers.write_text(f"test@waggle.invalid {key.with_suffix('.pub').read_text()}")
    desk.git("config", "gpg.format", "ssh")
    desk.git("config", "gpg.ssh.allowedSignersFile", str(signers))
    desk.git("config", "user.signingkey", str(key))
    desk.git("config", "commit.gpgsign", "true")
    return key


@pytest.fixture
def gpg_home(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    if not shutil.which("gpg"):
        pytest.skip("needs gpg")
    with tempfile.TemporaryDirectory() as home:  # the agent's socket needs a short path
        monkeypatch.setenv("GNUPGHOME", home)
        options = ["--batch", "--quiet", "--passphrase", "", "--quick-generate-key"]
        subprocess.run(["gpg", *options, "Test <test@waggle.invalid>", "ed25519"], check=True)
        desk.git("config", "commit.gpgsign", "true")
        yield
        subprocess.run(["gpgconf", "--homedir", home, "--kill", "gpg-agent"], check=True)


def test_signed_commits_keep_their_trees_and_can_be_reverted(desk: Desk) -> None:
    before = desk.commit({".waggle.toml": "signoff = true\n"})
    first, _ = queue_files(desk, "a.txt", "b.txt")
    key = sign_with_ssh(desk)
    add_hook(desk, "commit-msg", 'grep -q ^open "$1" && grep -q ^Signed-off-by: "$1"')
    kept = "--format=%T %an %ae %at %s"
    tested = desk.git("log", kept, f"{before}..waggle/next")

    key.rename(desk.folder / "away")
    key.with_suffix(".pub").unlink()
    _, error = desk.refused("land")
    assert "could not sign" in error["message"]
    assert desk.git("rev-parse", "main") == before

    (desk.folder / "away").rename(key)
    landed = land(desk)
    assert landed["signed"]
    assert [landed["commit"]] * 2 == desk.git("rev-parse", "main", "waggle/next").split()
    assert desk.git("log", kept, f"{before}..main") == tested
    policy = "--format=%G? %cn %(trailers:key=Signed-off-by,valueonly,separator=%x2C)"
    expected = "G Test Test <test@waggle.invalid>"
    assert desk.git("log", policy, f"{before}..main").splitlines() == [expected] * 2
    assert desk.json("next")["results"] == []
    assert "Nothing to land" in desk.waggle("land").out

    desk.json("reject", first, "--reason", "not needed")
    assert land(desk)["taken_back"] == [first]
    assert desk.git("log", "-1", policy, "main") == expected
    assert len({"a.txt", "b.txt"} & desk.files("main")) == 1


@pytest.mark.usefixtures("gpg_home")
def test_a_race_lands_a_commit_signed_with_gpg(desk: Desk) -> None:
    agent = desk.agent("writer", "open('a.txt', 'w').write('x')")
    landed = desk.race("--agent", agent, *TEST, "--land").result["landed"]
    assert desk.git("log", "-1", "--format=%H %G?", "main") == f"{landed} G"


def test_a_hook_installed_later_stops_the_landing_with_a_step_that_works(desk: Desk) -> None:
    queue_files(desk, "good.txt")
    good_tip, before = desk.git("rev-parse", "waggle/next", "main").split()
    queue_files(desk, "bad.txt", content="x \n")
    add_hook(desk, "pre-commit", f"echo >>{desk.marks}/runs; git diff --cached --check")
    for args in ((), ("--as", "topic")):
        status, error = desk.refused("land", *args)
        assert (status, "trailing whitespace" in error["message"]) == (FAILED, True)
    assert desk.git("rev-parse", "main") == before
    assert not desk.refs("refs/heads/topic")
    desk.json(*shlex.split(error["next"].split("`")[1])[1:])
    assert land(desk)["commit"] == good_tip, "hooks that change nothing keep the commit ids"
    assert desk.marked("runs") == 3, "the good change is checked once"


def test_a_hook_that_cannot_run_can_be_skipped(desk: Desk) -> None:
    queue_files(desk, "a.txt")
    add_hook(desk, "pre-commit", "no-such-linter")
    _, error = desk.refused("land")
    assert error["code"] == "environment"
    assert "no-such-linter" in error["message"]
    assert land(desk, "--no-verify")["commit"] == desk.git("rev-parse", "main")


def test_a_branch_is_updated_only_while_it_is_waggles_own(desk: Desk) -> None:
    other, hub = desk.clone(), desk.folder / "hub.git"
    assert "Nothing to land" in desk.waggle("land", "--as", "topic").out
    assert not desk.git("branch", "--list", "topic", cwd=hub)
    (first,) = queue_files(desk, "a.txt")
    sign_with_ssh(desk)
    pushed = land(desk, "--as", "topic")["commit"]
    assert desk.git("log", "-1", "--format=%H %G?", "origin/topic") == f"{pushed} G"

    desk.env["GIT_COMMITTER_DATE"] = "2001-01-01T00:00:00Z"
    assert land(desk, "--as", "topic")["commit"] == pushed, "nothing is signed again"
    queue_files(desk, "b.txt")
    desk.json("reject", first, "--reason", "no")
    updated = land(desk, "--as", "topic")
    assert updated["before"] == pushed
    assert desk.git("rev-parse", "topic", cwd=hub) == updated["commit"]
    assert "a.txt" not in desk.files("topic")

    desk.git("pull", "-q", "origin", "topic", cwd=other)
    desk.git("commit", "-q", "--allow-empty", "-m", "a colleague's", cwd=other)
    desk.git("push", "-q", "origin", "HEAD:topic", "origin/main:refs/heads/theirs", cwd=other)
    desk.git("branch", "local-only")
    branches = [desk.git("branch", "-v", cwd=where) for where in (hub, desk.top)]
    for name in ("topic", "theirs", "main", "local-only"):
        assert desk.refused("land", "--as", name)[1]["code"] == "would_lose"
    assert [desk.git("branch", "-v", cwd=where) for where in (hub, desk.top)] == branches


def test_no_branch_is_made_of_a_tree_that_fails(desk: Desk) -> None:
    (candidate,) = queue_files(desk, "numbers/two", content="2")
    desk.commit({"numbers/other": "2"})
    for args in ((), (candidate,)):
        assert desk.refused("land", *args, "--as", "topic")[0] == FAILED
    assert not desk.refs("refs/heads/topic")


def test_a_candidate_that_needs_review_goes_only_to_a_branch_and_its_text_stays_text(
    desk: Desk,
) -> None:
    markup = "<img src=x> ![a](b) @team"
    desk.task(f"open('a.txt', 'w').write('x') # {markup}")
    (row,) = desk.work(*TEST).result["branch"]["results"]
    verdict = Verdict(kind="needs_review", reason=markup, changed_expectations=("test_old",))
    with desk.space() as space:
        record = VerdictRecord(candidate=row["result"], verdict=verdict)
        space.append(Draft(body=record), Agent(name="checker"))
    desk.waggle("land")
    assert "a.txt" not in desk.files("main")
    text = str(land(desk, row["result"], "--as", "topic")["text"])
    assert "verdict: needs review: &lt;img" in text
    assert "changed expectations: test_old" in text
    assert not [live for live in ("<", "![", "@team") if live in text]
    desk.json("approve", row["result"])
    assert land(desk)["results"] == [row["result"]]
