"""Invited workers: fresh clones with empty homes that join a pool with one secret."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.queue.invited_workers import Fleet, fleet
from tests.support.race.workspace import wait_until

from waggle.core.state.task_entries import TaskEdit
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.choices import ResultChosen
from waggle.interfaces import system
from waggle.workqueue.records.forge_entries import ForgePull, ForgeTask
from waggle.workqueue.settings.policy import WorkPolicy

__all__ = ["fleet"]


def test_finished_worker_is_hidden_and_archived_until_it_writes_again(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    secret, worker = fleet.invite(), fleet.clone("worker")
    fleet.add_task("open('a.txt', 'w').write('a')")
    assert fleet.work(worker, WAGGLE_INVITE=secret).status == 0
    monkeypatch.setattr("waggle.core.sync.auto_archive.ARCHIVE_BATCH_LOGS", 1)
    assert fleet.json("sync")["spaces"][0]["report"]["remotes"][0]["received"]
    assert fleet.json("members", "archive")["remotes"][0]["archived"] == 0  # the sync did it
    assert (fleet.json("members")["hidden"], fleet.json("status")["retired"]) == (1, 1)
    assert [item["retired"] for item in fleet.json("members", "--all")["members"]] == [False, True]
    fleet.json("land")
    assert fleet.content("origin/main", "a.txt") == "a"

    assert fleet.run_on(worker, "fact", "add", "late", "is", "1").status == 0
    assert fleet.run_on(worker, "sync", "--send").status == 0
    fleet.json("sync")
    assert fleet.json("members")["hidden"] == 0
    assert fleet.json("members", "retire", "--idle", "24")["devices"] == []
    assert len(fleet.json("members", "retire", "--idle", "0")["devices"]) == 1
    assert fleet.json("members", "retire", "--idle", "0")["devices"] == []
    assert fleet.json("members", "archive")["remotes"][0]["archived"] == 1
    assert fleet.json("members")["hidden"] == 1


def test_worker_joins_and_its_results_outlast_the_revocation(fleet: Fleet) -> None:
    settings = fleet.repo_root / ".git/waggle/config.toml"
    settings.write_text(settings.read_text().replace('trust = "first_use"', 'trust = "listed"'))
    secret = fleet.invite()
    fleet.add_task("open('a.txt', 'w').write('a')")
    worker = fleet.clone("worker")
    outcome = fleet.work(worker, WAGGLE_INVITE=secret)
    assert (outcome.status, fleet.count_marks("started")) == (0, 1), outcome

    task = fleet.json("task", "list")["tasks"][0]["id"]
    (worker / "list.md").write_text("- [ ] more\n")
    for command in (
        ("task", "add", "more"),
        ("task", "edit", task, "--state", "dropped"),
        ("task", "edit", task, "--priority", "0"),
        ("task", "done", task),
        ("import", "list.md"),
        ("members", "invite", "--pool", "own"),
        ("members", "trust", "0" * 32, "--reason", "mine"),
        ("pause",),
    ):
        refused = fleet.run_on(worker, *command)
        assert refused.status != 0
        assert "this device is an invited worker" in refused.err, refused

    assert fleet.json("members", "revoke", "ci", "--reason", "leaked")["workers"] == 1
    assert fleet.run_on(worker, "fact", "add", "late", "is", "1").status == 0
    assert fleet.run_on(worker, "sync").status == 0
    fleet.json("sync")
    listed = fleet.json("members", "--all")
    (member,) = (item for item in listed["members"] if item["pool"] == "ci")
    assert (member["revoked"], member["admitted"]) == (True, member["entries"] - 1)
    assert [(pool["state"], pool["workers"]) for pool in listed["pools"]] == [("revoked", 1)]
    fleet.json("land")
    assert fleet.content("origin/main", "a.txt") == "a"

    fleet.add_task("open('b.txt', 'w').write('b')")
    for outcome in (fleet.work(worker), fleet.work(fleet.clone("late"), WAGGLE_INVITE=secret)):
        assert outcome.status != 0
        assert "was revoked" in outcome.err, outcome
    assert fleet.count_marks("started") == 1
    outcome = fleet.work(worker, WAGGLE_INVITE=fleet.invite())
    assert (outcome.status, fleet.count_marks("started")) == (0, 2), outcome


def test_worker_cannot_approve_by_reporting_a_merge_or_a_race(fleet: Fleet) -> None:
    secret, worker = fleet.invite(), fleet.clone("worker")
    fleet.json("task", "add", "open('a.txt', 'w').write('a')", "--review")
    fleet.json("sync")
    assert fleet.work(worker, WAGGLE_INVITE=secret).status == 0
    fleet.json("sync")
    (held,) = fleet.json("next")["in_review"]

    write_as_worker = partial(fleet.forge_entry, worker)

    def count_tasks(state: str) -> int:
        fleet.fetch_from(worker)
        return int(fleet.json("next")["counts"].get(state, 0))

    (entry,) = fleet.entries("candidate.publish")
    raced = Candidate(**{name: entry[name] for name in ("task", "commit", "base", "result")})
    write_as_worker(ResultChosen(candidate=write_as_worker(raced)))
    write_as_worker(ForgeTask(title="issue", forge="gitea", repository="a/b", number=1))
    assert count_tasks("review") == 1

    merged = ForgePull(
        task=held["task"], candidate=held["result"], number=2, branch="b", state="merged"
    )
    write_as_worker(replace(merged, merge_commit="1" * 40))
    assert count_tasks("review") == 1

    fleet.commit({"a.txt": "edited on the forge"})
    fleet.git("push", "-q", "origin", "main")
    write_as_worker(replace(merged, merge_commit=fleet.git("rev-parse", "HEAD").strip()))
    assert count_tasks("done") == 1


def test_worker_cannot_finish_a_task_without_a_candidate(fleet: Fleet) -> None:
    worker = fleet.clone("worker")
    assert fleet.work(worker, WAGGLE_INVITE=fleet.invite()).status == 0
    task = fleet.json("task", "add", "pass")["task"]["id"]
    fleet.forge_entry(worker, TaskEdit(task=task, over=(task,), state="done", result="1" * 64))
    fleet.fetch_from(worker)
    assert fleet.json("next")["counts"] == {"ready": 1}


@pytest.mark.parametrize("route", ["rename", "pull request"])
def test_review_is_decided_by_the_change_and_not_by_the_workers_report(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, route: str
) -> None:
    text = "".join(f"line {number}\n" for number in range(20))
    fleet.commit({".waggle.toml": 'review = ["deploy/**"]\n', "deploy/a": "", "steps": text})
    fleet.git("push", "-q", "origin", "main")
    path = "steps" if route == "rename" else "deploy/a"
    secret, worker = fleet.invite(), fleet.clone("worker")
    fleet.add_task(f"open('{path}', 'a').write('# changed')")
    with monkeypatch.context() as patch:
        patch.setattr(WorkPolicy, "explain_required_review", lambda *_: "")
        assert fleet.work(worker, WAGGLE_INVITE=secret).status == 0
    fleet.json("sync")
    (entry,) = fleet.entries("candidate.publish")
    assert "changes" not in entry.get("review", "")
    candidate = fleet.entries("run.end")[0]["candidate"]
    if route == "rename":
        path = "deploy/steps"
        fleet.git("mv", "steps", path)
        fleet.git("commit", "-qm", "Move the steps")
        fleet.git("push", "-q", "origin", "main")
    else:
        assert fleet.json("land")["awaiting_review"] == 1, "also before it reports a merge"
        pull = ForgePull(task=entry["task"], candidate=candidate, number=2, branch="b")
        fleet.forge_entry(worker, ForgeTask(title="issue", forge="gitea", repository="a", number=1))
        fleet.forge_entry(worker, replace(pull, state="merged", merge_commit="1" * 40))
        fleet.fetch_from(worker)

    landed = fleet.json("land")
    assert (landed["results"], landed["awaiting_review"]) == ([], 1)
    assert f"needs review: The change edits {path}" in fleet.waggle("next").out
    fleet.json("approve", candidate)
    fleet.json("land")
    assert fleet.content("origin/main", path).endswith("# changed")


def test_race_does_not_land_a_workers_change_that_needs_a_review(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    fleet.commit({".waggle.toml": 'review = ["deploy/**"]\n', "deploy/a": ""})
    fleet.git("push", "-q", "origin", "main")
    secret, worker = fleet.invite(), fleet.clone("worker")
    fleet.add_task("open('deploy/a', 'w').write('changed')")
    with monkeypatch.context() as patch:
        patch.setattr(WorkPolicy, "explain_required_review", lambda *_: "")
        assert fleet.work(worker, WAGGLE_INVITE=secret).status == 0
    fleet.json("sync")
    (entry,) = fleet.entries("candidate.publish")
    race = ("race", "--task", entry["task"], "--agent", "true", "--test", "true", "--no-box")
    outcome = fleet.waggle(*race, "--land")
    assert (
        "edits deploy/a, which agents may change only with a person's approval"
        in outcome.out + outcome.err
    ), outcome
    assert fleet.content("main", "deploy/a") == ""


def test_worker_that_fails_before_its_main_loop_retires(fleet: Fleet) -> None:
    secret, worker = fleet.invite(), fleet.clone("worker")
    outcome = fleet.run_on(worker, "work", "--agent", "no-such-agent", WAGGLE_INVITE=secret)
    assert (outcome.status, "no-such-agent" in outcome.err) == (7, True), outcome
    assert "was recorded" not in outcome.err
    fleet.json("sync")
    listed = fleet.json("members")
    assert (len(listed["members"]), listed["hidden"]) == (1, 1)


@pytest.mark.parametrize("refused", ["refs/waggle-work/", "refs/waggle/"])
def test_stopped_worker_exits_with_11_unless_it_pushed_everything(
    fleet: Fleet, refused: str
) -> None:
    secret, written = fleet.invite(), fleet.marks / "written"
    fleet.add_task(
        f"import time; open('a.txt', 'w').write('a'); open('{written}', 'w'); time.sleep(600)"
    )
    hook = Path(fleet.hub, "hooks/update")
    hook.write_text(f'#!/bin/sh\ncase "$1" in {refused}*) test ! -e {fleet.marks}/down;; esac\n')
    hook.chmod(0o755)
    if "work" in refused:
        (fleet.marks / "down").touch()
    fleet.env["WAGGLE_INVITE"] = secret
    command = ("work", "--agent", fleet.agent, "--test", "true", "--no-box")
    running = fleet.start(*command, cwd=fleet.clone("worker"))
    wait_until(written.exists, "the agent has written its file")
    (fleet.marks / "down").touch()
    running.process.terminate()
    outcome = running.finish()
    error = outcome.result["error"]
    assert (outcome.status, error["code"]) == (11, "not_pushed"), outcome
    assert "Do not delete this clone" in error["next"]


def test_worker_exits_with_11_if_a_checkpoint_is_refused_at_its_end_time(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    secret, written, real_now_ms = fleet.invite(), fleet.marks / "written", system.now_ms
    fleet.add_task(f"import signal; open('a', 'w').close(); open('{written}', 'w'); signal.pause()")
    hook = Path(fleet.hub, "hooks/update")
    hook.write_text('#!/bin/sh\ncase "$1" in refs/waggle-work/*) exit 1;; esac\n')
    hook.chmod(0o755)
    end = datetime.now(UTC) + timedelta(hours=1)
    monkeypatch.setattr(system, "now_ms", lambda: real_now_ms() + written.exists() * 3_600_000)
    outcome = fleet.work(fleet.clone("worker"), "--until", end.isoformat(), WAGGLE_INVITE=secret)
    assert (outcome.status, "checkpoints) was not all pushed" in outcome.err) == (11, True), outcome


def test_restarted_worker_exits_with_11_until_its_earlier_work_is_pushed(fleet: Fleet) -> None:
    secret, worker, down = fleet.invite(), fleet.clone("worker"), fleet.marks / "down"
    fleet.add_task(f"open('a.txt', 'w').write('a'); open('{down}', 'w')")
    hook = Path(fleet.hub, "hooks/update")
    hook.write_text(f"#!/bin/sh\ntest ! -e {down}\n")
    hook.chmod(0o755)
    for args in ((), (), ("--agent", "no-such-agent")):
        outcome = fleet.work(worker, *args, WAGGLE_INVITE=secret)
        assert outcome.status == 11, outcome
    down.unlink()
    assert fleet.work(worker, WAGGLE_INVITE=secret).status == 0
    fleet.json("land")
    assert (fleet.content("origin/main", "a.txt"), fleet.count_marks("started")) == ("a", 1)


def test_worker_whose_clock_is_ahead_stops_no_other_device(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    secret, real_now_ms = fleet.invite(), system.now_ms
    with monkeypatch.context() as patch:
        patch.setattr(system, "now_ms", lambda: real_now_ms() + 3 * 86_400_000)
        assert fleet.work(fleet.clone("ahead"), WAGGLE_INVITE=secret).status == 0
    fleet.add_task("open('a.txt', 'w').write('a')")
    outcome = fleet.work(fleet.clone("worker"), "--max-tasks", "1", WAGGLE_INVITE=secret)
    assert (outcome.status, fleet.count_marks("started")) == (0, 1), outcome


def test_unusable_invitations_start_nothing(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    other_hub = str(fleet.directory / "other.git")
    fleet.git("clone", "-q", "--bare", ".", other_hub)
    secret, brief = fleet.invite(), fleet.invite("--expires", "1s")
    fleet.add_task("pass")
    worker, stranger = fleet.clone("worker"), fleet.clone("stranger", other_hub)
    real_now_ms = system.now_ms
    monkeypatch.setattr(system, "now_ms", lambda: real_now_ms() + 2000)
    for cause, outcome in (
        ("it is empty", fleet.work(worker, WAGGLE_INVITE="")),
        ("malformed", fleet.work(worker, WAGGLE_INVITE=secret[:-5])),
        ("cannot read", fleet.work(worker, WAGGLE_INVITE_FILE=secret)),
        ("expired", fleet.work(worker, WAGGLE_INVITE=brief)),
        ("another space", fleet.work(worker, "--space", "docs", WAGGLE_INVITE=secret)),
        ("another repository", fleet.work(stranger, WAGGLE_INVITE=secret)),
    ):
        assert outcome.status != 0
        assert cause in outcome.err, outcome
        assert secret[-60:-10] not in outcome.out + outcome.err
    assert fleet.count_marks("started") == 0
    assert "operators = []" in (stranger / ".git/waggle/config.toml").read_text()


def test_secret_reaches_no_child_process_or_output(fleet: Fleet) -> None:
    secret, seen = fleet.invite(), fleet.marks / "seen"
    fleet.add_task(f"os.system('env >> {seen}'); open('a.txt', 'w').write('a')")
    worker = fleet.clone("worker")
    hook = worker / ".git/hooks/reference-transaction"
    hook.write_text(f"#!/bin/sh\nenv >> {seen}\n")
    hook.chmod(0o755)
    outcome = fleet.work(
        worker,
        "--test",
        f"cat /proc/self/environ >> {seen}",
        WAGGLE_INVITE=secret,
        COPY=f"is {secret}",
    )
    assert outcome.status == 0, outcome
    assert "WAGGLE_PROMPT" in seen.read_text()
    stored = b"".join(path.read_bytes() for path in worker.rglob("*") if path.is_file())
    for text in (seen.read_text(), outcome.out + outcome.err, stored.decode("latin-1")):
        assert secret[-40:] not in text
    assert fleet.expect_error("task", "add", f"use {secret}")[1]["code"] == "held"


def test_running_worker_stops_when_its_pool_is_revoked(fleet: Fleet) -> None:
    secret_file = fleet.directory / "invitation"
    secret_file.write_text(fleet.invite() + "\n")
    fleet.add_task("import time; time.sleep(600)")
    fleet.env["WAGGLE_INVITE_FILE"] = str(secret_file)
    command = ("work", "--agent", fleet.agent, "--test", "true", "--no-box")
    running = fleet.start(*command, cwd=fleet.clone("worker"))
    running.wait_for_event("started")
    fleet.json("members", "revoke", "ci")
    outcome = running.finish()
    assert outcome.status != 0
    assert "was revoked" in outcome.result["error"]["message"], outcome
    assert not fleet.is_agent_running("agent")
    fleet.json("sync")
    assert fleet.json("members")["hidden"] == 1


def test_shard_keeps_logs_and_checkpoints_off_the_projects_remote(fleet: Fleet) -> None:
    logs, written = str(fleet.directory / "logs.git"), fleet.marks / "written"
    fleet.git("init", "-q", "--bare", logs)
    fleet.env["WAGGLE_SPACE"] = "shard"
    fleet.choose_only(logs)
    fleet.add_task(
        f"import time; open('b' if os.path.exists('{written}') else 'a', 'w').write('x'); "
        f"os.path.exists('{written}') or (open('{written}', 'w'), time.sleep(600))"
    )
    fleet.env["WAGGLE_INVITE"] = fleet.invite()
    first, second = fleet.clone("first"), fleet.clone("second")
    for clone in (first, second):
        assert fleet.run_on(clone, "init", "--remote", logs).status == 0
    running = fleet.start("work", "--agent", fleet.agent, "--test", "true", "--no-box", cwd=first)
    wait_until(written.exists, "the agent has written its file")
    running.process.terminate()
    assert "saved and pushed" in running.finish().result["error"]["message"]
    assert fleet.work(second).status == 0
    fleet.json("land")
    assert [fleet.content("origin/main", name) for name in "ab"] == ["x", "x"]
    assert "refs/waggle" not in fleet.git("ls-remote", "origin")


@pytest.mark.parametrize("is_worker", [False, True])
def test_a_tree_that_only_an_invited_worker_passed_is_tested_before_it_lands(
    fleet: Fleet, *, is_worker: bool
) -> None:
    test = 'test ! -e bad.md -o "${BROKEN_RUNNER:-}" = yes'
    fleet.commit({".waggle.toml": f"tests = ['{test}']\n"})
    fleet.git("push", "-q", "origin", "main")
    secret = fleet.invite()
    fleet.add_task("open('bad.md', 'w').write('x')")
    command = ("work", "--agent", fleet.agent, "--no-box")
    variables = {"WAGGLE_INVITE": secret, "BROKEN_RUNNER": "yes"}
    clone = fleet.clone("worker")
    assert fleet.run_on(clone, *command, "--env", "BROKEN_RUNNER", **variables).status == 0
    fleet.json("sync")
    assert "Only invited workers ran them" in fleet.waggle("status").out
    fleet.waggle(*((*command, "--land", "--budget", "0") if is_worker else ("land",)))
    assert any(check["exit"] for check in fleet.entries("tree.check"))
    assert "bad.md" not in fleet.git("ls-tree", "--name-only", "main", cwd=Path(fleet.hub))
