"""A goal whose test runs on two devices."""

from __future__ import annotations

from tests.support.queue.effect_tasks import add_effect, list_deployed_files, offer

AGENT = """
import os
if os.environ.get("WAGGLE_ANSWER"):
    print("ANSWER: yes")
else:
    open("pears.txt", "w").write("ripe")
"""


def test_a_new_check_that_passes_replaces_another_devices_failure_for_the_deployment(team):
    certificate = team.marks / "certificate"
    team.commit({"goal.sh": f"test -e pears.txt && test -e {certificate}\n"})
    team.git("push", "-q")
    server = team.add_device()
    offer(team, cwd=server)
    planner = team.write_agent("planner", "print('- Write pears.txt')")
    options = ("--yes", "--goal-test", "sh goal.sh", "--sandbox", "none")
    assert team.waggle("plan", "Goal", "--agent", planner, *options).status == 0
    (goal,) = team.json("status")["goals"]
    add_effect(team, goal["task"])
    agent = team.write_agent("author", AGENT)
    work = ("work", "--agent", agent, "--land", "--sandbox", "none")
    assert team.waggle(*work).status == 10

    certificate.touch()
    team.sync_all()
    team.json("task", "edit", goal["task"], "--note", "The certificate is there", cwd=server)
    assert team.waggle(*work, cwd=server).status == 0
    assert list_deployed_files(team) == [["pears.txt"]]
