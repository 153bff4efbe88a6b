"""Running clients stop at their shares of a budget, and continue when there is more.

The stand-ins do what Codex 0.183 and Claude Code 2.1 were seen to do.
"""

import os
import sys

import pytest
from tests.support.race.workspace import wait_until

pytestmark = pytest.mark.usefixtures("without_remote")

SETTINGS = 'tests = ["true"]\nplaceholder_tests = true\n'
CODEX = """
import json, os, signal, sys
prompt = sys.stdin.read()
print(json.dumps({"type": "thread.started", "thread_id": "one"}), flush=True)
usage = {"input_tokens": 0, "output_tokens": 200_000}
if "APPROVE" in prompt or not os.path.exists("begun.txt"):
    open("begun.txt", "w").write("work")
    os.makedirs(directory := os.path.expanduser("~/.codex/sessions"), exist_ok=True)
    with open(f"{directory}/rollout-one.jsonl", "w") as file:
        print(json.dumps({"type": "turn_context", "payload": {"model": "gpt-5"}}), file=file)
        payload = {"type": "token_count", "info": {"total_token_usage": usage}}
        print(json.dumps({"type": "event_msg", "payload": payload}), file=file)
    signal.pause()
open("ended.txt", "w").write("work")
print(json.dumps({"type": "turn.completed", "usage": {**usage, "output_tokens": 210_000}}))
"""
CLAUDE = """
import json, os, sys
def emit(**event):
    print(json.dumps({**event, "session_id": "one"}), flush=True)
def say(**part):
    emit(type="assistant", message={"content": [part]})
if "APPROVE" in sys.stdin.read():
    say(type="text", text="RISK: low\\nAPPROVE")
    emit(type="result", subtype="success", total_cost_usd=0.05)
    sys.exit()
limit = float(dict(zip(sys.argv, sys.argv[1:])).get("--max-budget-usd", "inf"))
steps = first = len(open("steps.txt").read()) if os.path.exists("steps.txt") else 0
is_over = False
while steps < 12 and not is_over:
    steps += 1
    open("steps.txt", "w").write("x" * steps)
    say(type="tool_use", name="Bash") if steps < 12 else say(type="text", text="Done.")
    is_over = (steps - first) / 8 >= limit
subtype = "error_max_budget_usd" if is_over else "success"
emit(type="result", subtype=subtype, is_error=is_over, total_cost_usd=steps / 8)
sys.exit(is_over)
"""


@pytest.fixture(autouse=True)
def clients(team):
    directory = team.directory / "clients/bin"
    directory.mkdir(parents=True)
    for name, source in (("codex", CODEX), ("claude", CLAUDE)):
        (directory / name).write_text(f"#!{sys.executable}{source}")
        (directory / name).chmod(0o755)
    team.env["PATH"] = f"{directory}{os.pathsep}{team.env['PATH']}"


def set_budget(team, budget):
    team.commit({".waggle.toml": f"{SETTINGS}[budget]\n{budget}\n"})


def get_total(team):
    return team.json("cost")["total"]["cost_microusd"]


def test_a_worker_stops_a_client_by_its_session_file_and_continues_its_work(team):
    team.add_task("first")
    team.add_task("second", "--priority=4")
    work = ("work", "--agent=codex", "--no-reviewer", "--json")
    stopped = team.waggle(*work, "--budget=1")
    assert (stopped.status, stopped.result["started"]) == (0, 1)
    assert stopped.result["branch"]["counts"] == {"ready": 2}
    assert team.json("cost")["list_prices"] == ["openai/gpt-5"]
    assert get_total(team) == 2_000_000
    assert not team.json("status")["work"]["resting"]

    continued = team.waggle(*work, "--budget=10", "--max-tasks=1")
    assert continued.result["branch"]["counts"] == {"done": 1, "ready": 1}
    assert get_total(team) == 2_100_000


def test_status_names_the_budget_that_paused_an_assigned_task(team):
    team.add_task("count", "--assignee=claude")
    team.waggle("work", "--agent=claude", "--no-reviewer", "--budget=1.1")
    status = team.json("status")
    assert "kept for reviews" in status["assignments"][0]["budget_pause"]
    assert [actor["who"] for actor in status["next_actors"]] == ["nobody"]


def test_a_race_keeps_to_the_budget_by_the_clients_own_limit_and_resumes(team):
    set_budget(team, "task = 1")
    paused = team.waggle("race", "count", "--agent=claude", "--json")
    assert (paused.status, [run["status"] for run in paused.result["runs"]]) == (10, ["paused"])
    assert get_total(team) == 1_000_000

    set_budget(team, "task = 2.2")  # the last reply of the author then crosses its share
    finished = team.waggle("race", "--resume", "--task", paused.result["task"], "--json")
    assert (finished.status, [run["status"] for run in finished.result["runs"]]) == (0, ["done"])
    assert get_total(team) == 1_550_000, "the author and the reviewer"


def test_a_reviewer_is_stopped_too_and_its_review_stays_owed(team):
    team.add_task("first")
    worked = team.work("--reviewer=codex", "--budget=1", statuses=(10,))
    assert worked["not_reviewed"]
    total = team.json("cost")["total"]
    assert (total["cost_microusd"], total["answers"], total["unpriced"]) == (2_000_000, 1, 1)


def test_a_subscriber_is_not_limited_by_the_cost_that_the_client_reports(team):
    set_budget(team, "night = 0")
    assert team.waggle("race", "count", "--agent=claude --price 0/0").status == 0
    assert get_total(team) == 0


def test_a_free_client_takes_over_the_reviews_once_the_budget_is_used_up(team):
    team.add_task("first")
    worked = team.waggle(
        "work", "--agent=codex", "--agent=claude --price 0/0", "--budget=0", "--json"
    ).result
    assert worked["branch"]["counts"] == {"done": 1}
    assert team.json("cost")["total"]["queries"] == {"review": 1}


def test_a_client_in_a_table_stops_at_the_budget_of_the_table(team):
    (team.repo_root / "rows.csv").write_text("text\none\ntwo\n")
    race = ("race", "Count {{text}}", "--rows=rows.csv", "--lead=1", "--agent=claude", "--json")
    stopped = team.waggle(*race, "--budget=1").result
    assert stopped["stopped"]
    assert (stopped["cost_microusd"], stopped["counts"]["pending"]) == (1_000_000, 2)
    assert team.waggle(*race, "--budget=5").result["counts"]["decided"] == 2


@pytest.mark.parametrize(
    "command", ["race go --agent", "plan go --agent", "init --draft", "work --agent"]
)
def test_no_command_starts_a_client_that_the_budget_cannot_count(team, command):
    set_budget(team, "night = 5")
    refused = team.waggle(*command.split(), "codex:unheard-of", "--json")
    assert refused.status == 2
    assert "'codex:unheard-of --price 0/0'" in refused.result["error"]["next"]
    assert team.json("cost")["total"]["runs"] == 0


def test_an_uncommitted_budget_keeps_a_planner_from_starting(team):
    (team.repo_root / ".waggle.toml").write_text(f"{SETTINGS}[budget]\nnight = 0\n")
    assert team.waggle("plan", "go", "--agent=claude", "--json").result["error"]["code"] == "limit"


def test_a_worker_obeys_the_budget_of_a_task_and_status_names_it(team):
    team.add_task("first")
    set_budget(team, "task = 1")
    team.waggle("work", "--agent=claude", "--budget=50")
    assert get_total(team) == 1_000_000
    assert "`budget.task`" in team.waggle("status").out


def test_a_running_worker_starts_no_agent_after_an_edit_of_the_budget(team):
    team.add_task("first")
    worker = team.start("work", "--agent", team.agent, "--until=stopped", "--budget=50")
    wait_until(lambda: team.json("cost")["total"]["runs"], "the first task has run")
    (team.repo_root / ".waggle.toml").write_text(f"{SETTINGS}[budget]\nnight = 0\n")
    team.add_task("second")
    wait_until(lambda: "`budget`" in str(team.json("status")), "the budget is named")
    worker.process.terminate()
    worker.finish()
    assert team.json("cost")["total"]["runs"] == 1


def test_a_checkout_that_is_behind_its_target_keeps_no_old_budget_in_force(team):
    set_budget(team, "night = 0")
    set_budget(team, "night = 50")
    team.git("checkout", "-q", "-b", "behind", "HEAD^")
    team.add_task("first")
    assert team.work("--onto=main")["started"] == 1


def test_a_race_with_a_budget_option_is_told_the_setting(team):
    refused = team.waggle("race", "go", "--agent=claude", "--budget=1", "--json")
    assert "budget.night" in refused.result["error"]["next"]
