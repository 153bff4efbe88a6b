"""Tasks that are assigned to an effect, on real clones with a git ledger."""

from __future__ import annotations

import os
import shlex
import signal

import pytest
from tests.support.queue.effect_tasks import add_effect, list_deployed_files, offer
from tests.support.queue.finished_tasks import record_finished_task
from tests.support.queue.team import RELEASE
from tests.support.race.workspace import is_alive, wait_until

from waggle.interfaces import system

pytestmark = pytest.mark.usefixtures("without_sandbox")

QUEUE = "[seq:1] build\n[seq:2] [depends:1] [agent:deploy] publish the site\n"
UNIQUE_BUILD = "build: open('build.txt', 'w').write(os.urandom(4).hex())"
AS_AGENT = {"WAGGLE_RUN": "run-1"}


def serve(team, *args, cwd=None, status=0):
    """Run a worker without agents, and return the effect tasks that are left."""
    ran = team.waggle("work", *args, "--json", cwd=cwd)
    assert ran.status == status, ran
    return ran.result["effects"]


def land_task(team, title="build", *args):
    task = team.add_task(title, *args)
    team.work("--land")
    return task


def import_queue(team, text=QUEUE, *args, cwd=None):
    ((cwd or team.repo_root) / "QUEUE.md").write_text(text)
    team.json("import", "QUEUE.md", *args, cwd=cwd)


def test_one_run_builds_lands_deploys_and_continues(team):
    offer(team)
    build = team.add_task("build")
    team.add_task("announce", "--depends", add_effect(team, build))
    team.write({"draft.txt": "not committed"})
    team.work("--land", "--agent", f"deploy={team.agent}")
    assert list_deployed_files(team) == [["build.txt"]]
    assert team.list_changes() == {"build", "announce"}
    rejected = team.waggle("reject", build, "--reason", "x").out
    assert "deployed by the effect “deploy”" in rejected


def test_other_devices_see_what_it_waits_for_and_leave_it_alone(team):
    other = team.add_device()
    path = offer(team)
    add_effect(team, team.add_task("build"))
    team.work()
    team.work("--agent", f"deploy={team.agent}", cwd=other)
    status = team.json("status", cwd=other)
    assert "to land on main" in status["effects"][0]["why"]
    assert status["work"]["counts"] == {"done": 1, "waiting": 1}
    assert team.count_marks("publish") == team.count_marks("deployed") == 0

    path.unlink()
    team.work()
    assert team.work("--agent", f"deploy={team.agent}", cwd=other)["effects"] == []
    assert team.count_marks("publish") == 1


def test_status_shows_progress_that_the_offering_device_has_not_reported(team):
    def explain_wait():
        return team.json("status", cwd=other)["effects"][0]["why"]

    other = team.add_device()
    offer(team)
    add_effect(team, team.add_task("build"))
    serve(team)
    team.work(cwd=other)
    assert "to land on main" in explain_wait()
    team.json("land", cwd=other)
    assert explain_wait().startswith("Everything that this effect needs is done")


@pytest.mark.parametrize("command", ["revert --no-edit HEAD", "reset -q --hard HEAD~"])
def test_a_change_that_a_person_took_out_holds_the_effect(team, command):
    build, _ = record_finished_task(team, "build")
    team.json("land")
    landed = team.git("rev-parse", "main", cwd=team.hub).strip()
    middle = team.add_task("check", "--depends", build)
    team.json("task", "done", middle)
    team.push_as_colleague(command)
    offer(team)
    add_effect(team, middle)
    assert serve(team)[0]["state"] == "on hold"
    assert list_deployed_files(team) == []
    team.push_as_colleague(f"cherry-pick {landed}")
    assert serve(team) == []
    assert list_deployed_files(team) == [["build.txt"]]


@pytest.mark.parametrize("code", ["open('build.txt', 'w').write('2')", "os.remove('build.txt')"])
@pytest.mark.usefixtures("without_remote")
def test_a_later_dependency_may_replace_an_earlier_change(team, code):
    offer(team)
    add_effect(team, team.add_task(f"polish: {code}", "--depends", team.add_task("build")))
    team.work("--land")
    assert team.count_marks("deployed") == 1


@pytest.mark.usefixtures("without_remote")
def test_a_pending_revert_and_a_pause_hold_it(team):
    bad = land_task(team, "bad")
    assert team.json("reject", bad, "--reason", "no")["deployed"] == []
    offer(team)
    add_effect(team)
    assert "rejected change" in serve(team)[0]["why"]
    team.json("land")
    team.json("pause")
    team.follow_advice(serve(team)[0]["why"])
    assert list_deployed_files(team) == []
    serve(team)
    assert list_deployed_files(team) == [[]]


@pytest.mark.usefixtures("without_remote")
def test_a_denial_stands_while_a_revert_is_pending(team):
    bad = land_task(team, "bad")
    offer(team, settings="")
    add_effect(team)
    team.json("effects", "approve", serve(team)[0]["request"], "--refuse")
    team.json("reject", bad, "--reason", "no")
    assert serve(team)[0]["state"] == "refused"


@pytest.mark.parametrize("names_result", [True, False])
@pytest.mark.usefixtures("without_remote")
def test_a_change_that_is_only_marked_done_has_not_landed(team, names_result):
    offer(team)
    build = team.add_task("build")
    team.write({"build.txt": "by hand"})
    result = team.json("publish", build)["candidate"]["id"]
    team.json("task", "done", build, *(["--result", result] if names_result else []))
    add_effect(team, build)
    assert "to land" in serve(team)[0]["why"]
    team.commit({"build.txt": "by hand"})
    serve(team)
    assert list_deployed_files(team) == [["build.txt"]]


@pytest.mark.usefixtures("without_remote")
def test_it_runs_on_the_target_of_its_dependencies(team):
    offer(team)
    add_effect(team, team.add_task("fix", "--onto", RELEASE))
    land_task(team, "feature")
    assert list_deployed_files(team) == []
    team.work("--land", "--onto", RELEASE)
    assert list_deployed_files(team) == [["fix.txt"]]


@pytest.mark.usefixtures("without_remote")
def test_an_approval_names_the_dependencies_that_are_unreviewed_prose(team):
    offer(team, settings="")
    read = land_task(team, "manual")
    team.json("approve", team.json("show", read)["candidates"][0]["id"])
    notes = team.add_task("build: open('NOTES.md', 'w').write('I gave up')")
    code = team.add_task("shop: open('shop.py', 'w').write('x = 1')", "--depends", notes)
    add_effect(team, code, read)
    (row,) = team.work("--land")["effects"]
    assert f"({notes[:8]})" in row["warning"]
    assert "only documentation (NOTES.md, build.txt)" in row["warning"]
    assert row["warning"].count("Nobody has reviewed") == 1
    assert row["warning"] in team.entries("effect.report")[-1]["reason"]
    assert row["warning"] in team.waggle("status").out
    for command in ("status --verbose", "effects", f"effects approve {row['request']}"):
        assert row["warning"] in team.waggle(*command.split()).out
    assert serve(team) == []


@pytest.mark.usefixtures("without_remote")
def test_an_approval_covers_one_commit_and_lapses_after_another_run(team):
    offer(team, settings="")
    first, second = add_effect(team), add_effect(team)
    rows = {row["task"]: row for row in serve(team)}
    land_task(team, "later")
    for row in rows.values():
        assert f"`waggle effects approve {row['request'][:8]}`" in team.waggle("status").out
        assert row["why"] in team.waggle("effects").out
        team.follow_advice(row["why"])
    assert "is approved" in team.json("effects")["tasks"][0]["why"]
    (left,) = serve(team)
    assert list_deployed_files(team) == [[]]
    assert (left["task"], left["state"]) == (second, "needs approval")
    assert (
        team.expect_error("effects", "approve", rows[second]["request"])[1]["code"] == "not_found"
    )
    team.json("effects", "approve", left["key"], "--refuse")
    team.json("task", "edit", first, "--state", "open", "--supersedes", "all")
    assert [row["state"] for row in serve(team)] == ["refused"]
    team.json("effects", "approve", left["key"])
    serve(team)
    assert list_deployed_files(team) == [[], ["later.txt"]]


@pytest.mark.usefixtures("without_remote")
def test_an_approval_lapses_when_a_result_is_replaced(team):
    offer(team, settings="")
    build = land_task(team, UNIQUE_BUILD)
    add_effect(team, build)
    team.follow_advice(serve(team)[0]["why"])
    team.json("reject", build, "--reason", "again")
    assert team.work("--land")["effects"][0]["state"] == "needs approval"
    assert list_deployed_files(team) == []


@pytest.mark.usefixtures("without_remote")
@pytest.mark.usefixtures("with_sandbox")
def test_an_agent_cannot_order_or_release_an_effect(team):
    offer(team)
    check = team.add_task("check")
    add_effect(team, check)
    team.json("task", "done", check, env=AS_AGENT)
    team.json("task", "add", "added", "--assignee", "deploy", env=AS_AGENT)
    team.json("task", "edit", team.add_task("edited"), "--assignee", "deploy", env=AS_AGENT)
    rewired = add_effect(team, team.add_task("never"))
    team.json("task", "edit", rewired, "--no-depends", env=AS_AGENT)
    rows = serve(team)
    assert [row["state"] for row in rows] == ["on hold"] * 4
    assert list_deployed_files(team) == []
    for row in rows:
        if row["task"] != rewired:
            team.follow_advice(row["why"])
    assert [row["task"] for row in serve(team)] == [rewired]
    assert team.count_marks("deployed") == 3


def test_an_untrusted_device_cannot_order_or_release_an_effect(team):
    offer(team)
    check = team.add_task("check")
    add_effect(team, check)
    team.json("sync")
    team.choose_origin(team.colleague)
    team.json("sync", cwd=team.colleague)
    team.json("task", "done", check, "--supersedes", "all", cwd=team.colleague)
    add_effect(team, cwd=team.colleague)
    team.json("sync", cwd=team.colleague)
    assert [row["state"] for row in serve(team)] == ["on hold"] * 2
    assert list_deployed_files(team) == []


def test_both_copies_of_an_imported_chain_deploy_once(team):
    other = team.add_device()
    for number, device in enumerate(team.devices):
        offer(team, cwd=device)
        import_queue(team, QUEUE.replace("build", UNIQUE_BUILD), cwd=device)
        for task in team.json("tasks", cwd=device)["tasks"]:  # edited copies are not removed
            team.json("task", "edit", task["id"], "--label", f"copy{number}", cwd=device)
    team.work("--land")
    team.work("--land", cwd=other)
    tasks = team.json("task", "list", "--all", cwd=other)["tasks"]
    assert [task["state"] for task in tasks] == ["done"] * 4
    assert list_deployed_files(team) == [["build.txt"]]


def test_unclear_dependencies_hold_it_until_a_person_or_an_import_settles_them(team):
    other = team.add_device()
    offer(team)
    import_queue(team, QUEUE.replace("depends:1", "depends:7"))
    assert "effect depends on 7" in team.waggle("status").out
    team.json("sync")
    team.set_online(other, is_online=False)
    (other / "QUEUE.md").write_text(QUEUE)
    assert "fetch from a remote failed" in team.json("import", "QUEUE.md", cwd=other)["notes"][0]
    team.set_online(other, is_online=True)
    team.sync_all()
    effects = serve(team)
    assert [row["state"] for row in effects] == ["on hold"] * 2
    reason = next(row["why"] for row in effects if "one depends on the unknown 7" in row["why"])
    team.json(*reason.split("`")[1].split()[1:])
    assert "effect depends on 7" in serve(team)[0]["why"]

    (other / "MORE.md").write_text("[seq:7] migrate\n")
    team.json("import", "MORE.md", cwd=other)
    team.json("sync", cwd=other)
    assert serve(team)[0]["state"] == "waiting"
    assert team.work("--land")["effects"] == []
    assert ["migrate.txt" in files for files in list_deployed_files(team)] == [True]


@pytest.mark.usefixtures("without_remote")
def test_a_line_runs_again_only_for_new_work(team):
    offer(team)
    reworded = QUEUE.replace("publish the site", "go live")
    for text in (QUEUE, reworded, "[seq:1] build\n", QUEUE):
        import_queue(team, text)
        assert team.work("--land")["effects"] == []
        assert team.count_marks("deployed") == 1
    import_queue(team, "[seq:1] paging\n[seq:2] [depends:1] [agent:deploy] second release\n")
    team.work("--land")
    assert team.count_marks("deployed") == 2


def test_a_rendered_file_deploys_once_on_a_device_that_has_not_synced(team):
    other = team.add_device()
    offer(team)
    import_queue(team, QUEUE, "--rewrite")
    rendered = (team.repo_root / "QUEUE.md").read_text()
    (other / "QUEUE.md").write_text(rendered)
    team.waggle("import", "QUEUE.md", cwd=other)
    team.json("sync", cwd=other)
    team.work("--land")
    import_queue(team, rendered.replace("publish the site", "go live"))
    team.work("--land")
    assert team.count_marks("deployed") == 1


@pytest.mark.parametrize(("resolution", "runs"), [("--done", 1), ("--not-done", 2)])
@pytest.mark.usefixtures("without_remote")
def test_a_failure_is_in_doubt_and_holds_the_dependents(team, resolution, runs):
    offer(team, "raise SystemExit(3 if os.environ['WAGGLE_ATTEMPT'] == '1' else 0)")
    team.add_task("announce", "--depends", add_effect(team))
    for _ in range(2):
        (row,) = team.work(statuses=(10,))["effects"]
    assert (row["state"], team.count_marks("announce")) == ("in doubt", 0)
    team.json("effects", "resolve", row["key"], resolution)
    assert "in doubt" not in team.waggle("status").out
    team.work()
    assert (team.count_marks("deployed"), team.count_marks("announce")) == (runs, 1)


def test_what_prevents_a_start_fails_the_run_and_is_explained(team):
    path = offer(team, "raise SystemExit(75)", has_ledger=False)
    add_effect(team)
    assert "waggle ledger init" in serve(team, status=10)[0]["why"]
    assert "waggle ledger init" in team.waggle("effects").out
    team.json("ledger", "init")
    assert "exit status 75" in serve(team, status=10)[0]["why"]
    assert team.count_marks("deployed") == 1
    path.write_text('[deploy]\nrun = ["./missing"]\napprove = false\n')
    assert (
        "did nothing, and ended with exit status 75: cannot start"
        in serve(team, status=10)[0]["why"]
    )
    offer(team, settings="version = '.+'")
    assert "needs the value version" in serve(team, status=10)[0]["why"]
    offer(team)
    assert serve(team) == []


def test_tasks_run_one_at_a_time_even_if_the_first_worker_is_killed(team):
    other = team.add_device()
    for device in team.devices:
        offer(team, team.wait_script("go"), cwd=device)
    add_effect(team)
    add_effect(team)
    worker = team.start("work")
    wait_until(lambda: team.count_marks("deployed") == 1, "the first effect runs")
    worker.process.kill()
    daemon = team.start("up")
    assert sorted(row["state"] for row in serve(team, cwd=other)) == ["running", "waiting"]
    assert team.count_marks("deployed") == 1
    team.unblock("go")
    wait_until(lambda: team.json("status")["tasks"]["done"] == 2, "`up` has completed both")
    daemon.process.terminate()
    assert daemon.finish().status == 0
    assert team.count_marks("deployed") == 2


@pytest.mark.usefixtures("without_remote")
def test_an_effect_that_was_killed_with_its_runner_is_in_doubt(team):
    offer(team, "os.kill(os.getppid(), 9)\n" + team.pid_script("pid") + team.wait_script("go"))
    add_effect(team)
    worker = team.start("work")
    wait_until((team.marks / "pid").exists, "the effect runs")
    worker.process.kill()
    pid = int((team.marks / "pid").read_text())
    os.kill(pid, signal.SIGKILL)
    wait_until(lambda: not is_alive(pid), "the command has ended")
    assert [row["state"] for row in team.json("effects")["tasks"]] == ["in doubt"]
    assert [item["kind"] for item in team.json("status")["attention"]] == ["in doubt"]
    assert "killed while running" in serve(team, status=10)[0]["why"]
    offer(team, settings='approve = false\nonce = ["--probe", "true"]')
    assert serve(team) == []
    assert team.count_marks("deployed") == 1


@pytest.mark.usefixtures("without_remote")
def test_work_does_not_serve_ask(team):
    offer(team)
    team.json("ask", "deploy")
    serve(team)
    assert team.count_marks("deployed") == 0
    assert team.expect_error("ask", "task:deploy")[1]["code"] == "usage"


@pytest.mark.usefixtures("without_remote")
def test_a_change_for_an_answer_that_is_no_longer_chosen_holds_it(team):
    question = team.add_task("Which database?", "--answer")
    first, second = (
        team.json("publish", question, "--text", text, "--as", text)["candidate"]["id"]
        for text in ("sqlite", "postgres")
    )
    team.json("approve", first)
    add_effect(team, land_task(team, UNIQUE_BUILD, "--depends", question))
    offer(team)
    team.json("approve", second)
    (row,) = serve(team)
    assert "That answer has since changed" in row["why"]
    team.follow_advice(row["why"])
    assert team.count_marks("deployed") == 0
    team.work("--land")
    assert (team.count_marks("build"), team.count_marks("deployed")) == (2, 1)
    assert team.entries("answers.used")[-1]["by"]["name"] == "effect:deploy"


def test_up_learns_of_a_pause_before_it_starts_anything(team):
    other = team.add_device()
    offer(team, cwd=other)
    add_effect(team, cwd=other)
    team.json("pause")
    team.json("sync")
    daemon = team.start("up", cwd=other)
    message = next(row["message"] for row in daemon.iter_events() if "deploy: " in row["message"])
    assert "paused" in message


def test_a_pause_from_a_clock_that_is_ahead_holds_it(team, monkeypatch):
    other, real_now_ms = team.add_device(), system.now_ms
    offer(team, cwd=other)
    add_effect(team, cwd=other)
    with monkeypatch.context() as patch:
        patch.setattr(system, "now_ms", lambda: real_now_ms() + 3_600_000)
        team.json("pause")
        team.json("sync")
    reason = serve(team, cwd=other, status=10)[0]["why"]
    assert team.json("status", cwd=other)["effects"][0]["why"] == reason
    team.json(*shlex.split(reason.split("`")[1])[1:], cwd=other)
    assert "paused" in serve(team, cwd=other)[0]["why"]
    assert list_deployed_files(team) == []
    team.json("resume", cwd=other)
    assert serve(team, cwd=other) == []


@pytest.mark.usefixtures("without_remote")
@pytest.mark.usefixtures("with_sandbox")
def test_a_running_agent_cannot_edit_an_order_that_bears_its_name(team):
    offer(team)
    options = ("--assignee", "deploy", "--depends", team.add_task("never"), "--as", "builder")
    effect = team.add_task("publish", *options)
    code = f"os.system('waggle task edit {effect} --no-depends 2> {team.marks}/refusal')"
    team.add_task(f"build: {code}", "--label", "now")
    serve(team, "--agent", f"builder={team.agent}", "--label", "now")
    assert "not available to agents" in (team.marks / "refusal").read_text()
