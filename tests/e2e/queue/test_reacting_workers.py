"""Workers react to news from a command or a daemon, and go on while their remote does not."""

from __future__ import annotations

import asyncio
import tempfile
from contextlib import ExitStack
from functools import partial

import pytest
from tests.support.gossip.daemons import run_daemon
from tests.support.queue.effect_tasks import list_deployed_files, offer
from tests.support.queue.paced_remote import PacedRemote
from tests.support.race.workspace import wait_until

from waggle.base.utils.clock import ENTRY_BYTES_MAX
from waggle.core.state.tasks import find_task
from waggle.core.sync.daemon_link import request_live_exchange
from waggle.core.winners.chosen_answers import AnswerReader, read_answer_text
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.workqueue.integration.target import Target
from waggle.workqueue.scheduling.snapshot import take_snapshot
from waggle.workqueue.scheduling.target_queue import FetchedTarget

pytestmark = pytest.mark.long

ANSWER = "print(len(os.environ['WAGGLE_PROMPT']))"
HANGING_HOOK = """#!/bin/sh
grep -q ' refs/heads/' || exit 0
echo x >> '{marks}/push'
until [ -e '{marks}/go' ]; do sleep 0.2; done
"""


def start_worker(team, device, *options):
    command = ("work", "--agent", team.agent, "--no-join", "--until", "stopped", *options)
    return team.start(*command, cwd=device)


def wait_for(worker, event, task="", message=""):
    def is_match(row):
        is_for_task = task in {"", row.get("task")}
        return row.get("event") == event and is_for_task and message in row.get("message", "")

    if not any(map(is_match, worker.seen)):
        assert any(map(is_match, worker.iter_events())), worker.seen


def stop(worker):
    worker.process.terminate()
    outcome = worker.finish()
    assert "saved and pushed" in outcome.result["error"]["message"], outcome


def read_answer(team, task):
    with team.space() as space:
        chosen = AnswerReader(space).read_decision(find_task(space.refresh_view(), task)).chosen
        return chosen and read_answer_text(space, chosen)


def can_exchange_claims_live(device):
    return asyncio.run(request_live_exchange(str(device / ".git/waggle"), "main"))


def list_landed_titles(team):
    subjects = team.git("log", "--format=%s", f"{team.start_commit}..main", cwd=team.hub)
    return sorted(subjects.splitlines())


def test_work_goes_on_while_the_remote_stalls_and_refuses_and_is_sent_once_it_returns(team):
    laptop, server = team.repo_root, team.add_device()
    remote = PacedRemote(team, "localhost")
    offer(team, cwd=server)
    team.sync_all()
    workers = {
        device: start_worker(team, device, "--land", "--label", device.name)
        for device in (laptop, server)
    }

    def add_task(device, title, *options):
        return team.add_task(title, "--label", device.name, *options, cwd=device)

    add_task(laptop, "before")
    wait_for(workers[laptop], "landed")

    remote.set_mode("stalls")
    question = add_task(laptop, f"question: {ANSWER}", "--answer")
    stalled = add_task(server, "stalled")
    team.add_task(
        "publish", "--assignee=deploy", f"--depends={stalled}", f"--label={server.name}", cwd=server
    )
    wait_for(workers[laptop], "ended", question)
    wait_for(workers[server], "ended", stalled)
    wait_until(lambda: read_answer(team, question) is not None, "the answer is chosen")
    wait_for(workers[laptop], "remote", message="has not responded")
    assert "has been waiting for a git remote" in team.waggle("status").out

    remote.set_mode("refuses")
    refused = add_task(laptop, "refused")
    wait_for(workers[laptop], "ended", refused)
    wait_for(workers[laptop], "warning", message="nothing landed")
    assert (list_landed_titles(team), list_deployed_files(team)) == (["before"], [])

    remote.set_mode("works")
    wait_until(lambda: len(team.list_changes()) == 3, "the changes have landed")
    wait_until(lambda: bool(list_deployed_files(team)), "the effect has run")
    assert team.json("status")["remote_stalled_ms"] is None
    for worker in workers.values():
        stop(worker)

    assert list_landed_titles(team) == ["before", "refused", "stalled"]
    runs = [team.count_marks(name) for name in ("before", "question", "stalled", "refused")]
    assert (runs, len(list_deployed_files(team))) == ([1, 1, 1, 1], 1)
    written = {team.devices[item]: team.json("status", cwd=item)["entries"] for item in workers}
    reader = team.add_device()
    team.json("sync", cwd=reader)
    assert written.items() <= team.json("status", cwd=reader)["admitted"].items()


def test_tests_go_on_beside_a_landing_that_hangs(team):
    hook = team.hub / "hooks/pre-receive"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(HANGING_HOOK.format(marks=team.marks))
    hook.chmod(0o755)
    worker = start_worker(team, team.repo_root, "--land")
    team.add_task("first")
    wait_until(lambda: team.count_marks("push") > 0, "the landing hangs")
    worker.wait_for_event("ended")
    # A push of the branch would hang too.
    outside = team.commit({"NEWS": "more news\n"})
    team.git("fetch", "-q", str(team.repo_root), f"{outside}:main", cwd=team.hub)
    assert "baseline" in worker.wait_for_event("target")["message"]
    assert (list_landed_titles(team), team.count_marks("push")) == (["work"], 1)
    team.unblock("go")
    wait_until(lambda: bool(team.list_changes()), "the change has landed")
    stop(worker)
    assert list_landed_titles(team) == ["first", "work"]


def test_landing_that_the_target_lacks_counts_as_lost_only_after_a_later_fetch(team):
    task = team.add_task("landed")
    team.work("--land")
    team.git("update-ref", "refs/remotes/origin/main", team.start_commit)
    ref = "refs/remotes/origin/main"
    target = Target(name="main", remote="origin", ref=ref, commit=team.start_commit)
    with team.space() as space:
        take = partial(take_snapshot, space, MergeCache(space.repository), "main", (), team.env)
        before = take(fetched=FetchedTarget(target))
        after = take(fetched=FetchedTarget(target, before.remote_checks))
    assert before.target.commit == team.start_commit, "it has contacted the remote"
    assert (before.tasks[task].state, before.list_notices()) == ("waiting", {})
    assert "no longer has its commit" in after.list_notices()[task].reason.cause


def test_worker_without_a_remote_leaves_a_ledger_that_can_move_to_one(team):
    team.remove_origin()
    team.add_task(f"question: {ANSWER}", "--answer")
    team.work()
    team.git("remote", "add", "origin", team.hub.as_uri())
    team.json("ledger", "move", "origin")
    assert "waggle-ledger" in team.git("ls-remote", "origin")


@pytest.fixture
def live_team(team):
    """Yield two devices with connected daemons, and their remote."""
    devices = (team.repo_root, team.add_device())
    remote = PacedRemote(team, "hub.invalid")
    team.sync_all()
    # Unix socket paths must be short.
    with tempfile.TemporaryDirectory(prefix="wg") as runtime, ExitStack() as stack:
        for device in devices:
            env = {"XDG_RUNTIME_DIR": runtime, "REMOTE_CALLER": device.name}
            stack.enter_context(run_daemon(device, env=env))
        wait_until(lambda: bool(team.json("status")["replicas"]), "the daemons are connected")
        yield devices, remote
        remote.set_mode("works")


def test_with_daemons_workers_need_no_remote_to_share_tasks_and_wait_for_files(team, live_team):
    (laptop, server), remote = live_team
    workers = {item: start_worker(team, item, "--label", item.name) for item in (laptop, server)}
    everywhere = [f"--label={device.name}" for device in workers]
    first = team.add_task(f"first: {ANSWER}", "--answer", "--attempts=2", *everywhere)
    for worker in workers.values():
        wait_for(worker, "ended", first)
    # The first change makes a worker look at the remote's branches.
    team.add_task("warmup", *everywhere)
    wait_until(lambda: team.count_marks("warmup") > 0, "a change is made")
    for device in workers:
        wait_until(
            lambda here=device: "warmup.txt" in team.git("ls-tree", "waggle/next", cwd=here),
            "each device has the change",
        )

    remote.set_mode("stalls")
    # A sync that has got through would end by sending the newest files to the other daemon.
    for device in workers:
        wait_until(partial(remote.has_held, device.name), "each daemon's sync has stalled")
    prompt = f"long: {ANSWER}\n{'€' * (ENTRY_BYTES_MAX // 3)}"  # too many bytes for an entry
    on_server = f"--label={server.name}"
    long = team.add_task("long", "--answer", "--prompt", prompt, on_server)
    news = next(row for row in workers[server].iter_events() if row.get("task") == long)
    assert "files that have not arrived" in news["message"], workers[server].seen
    change = team.add_task("change", *everywhere)
    question = team.add_task(f"question: {ANSWER}", "--answer", on_server)
    wait_for(workers[server], "ended", question)
    wait_until(lambda: team.count_marks("change") > 0, "the second change is made")
    started = [row for row in team.json("log", "--limit=0")["entries"] if row["kind"] == "run.plan"]
    (author,) = {row["replica"] for row in started if change in row["line"]}
    (other,) = (device for device in workers if team.devices[device] != author)
    wait_for(workers[other], "waiting", change, "files that have not arrived")
    wait_until(partial(can_exchange_claims_live, laptop), "the daemons confirm an exchange")

    remote.set_mode("works")
    wait_for(workers[server], "ended", long)
    wait_until(lambda: read_answer(team, long) is not None, "the answer has come back")
    assert int(read_answer(team, long)) >= len(prompt)
    team.commit({"fresh": "pushed just before its task"})
    team.git("push", "-q", "origin", "main")
    fresh = team.add_task("fresh: print(os.path.exists('fresh'))", "--answer", on_server)
    wait_until(lambda: read_answer(team, fresh) is not None, "the question is answered")
    assert read_answer(team, fresh).strip() == "True"
    team.push_as_colleague("commit -q --allow-empty -m Outside")
    for device in workers:
        wait_until(
            lambda here=device: "Outside" in team.git("log", "waggle/next", cwd=here),
            "the daemon has fetched the target",
        )
    runs = [team.count_marks(name) for name in ("first", "warmup", "long", "change", "question")]
    assert runs == [2, 1, 1, 1, 1]
    team.json("members", "invite", "--pool", "ci", "--expires", "1d")
    assert not can_exchange_claims_live(laptop), "an invited worker may be claiming through git"
