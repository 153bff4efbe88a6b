"""Every view shows the same state for a task, throughout a race, a queue run and a question."""

from __future__ import annotations

import re

from tests.support.race.workspace import FIX, TEST
from tests.support.web.fixtures import PASSPHRASE, WebProject

from waggle.core.state.task_stage import STAGES

_STAGE = "|".join(STAGES)


def find_match(pattern: str, text: str) -> str | None:
    found = re.search(pattern, text, re.MULTILINE)
    return found[1] if found else None


def read_list_row(task_list: str, task: str) -> str | None:
    return find_match(rf'(?s)data-task="{task}".*?data-stage>(.*?)<', task_list)


def read_overview_row(overview: str, task: str) -> str | None:
    rows = (row for row in overview.split("<li") if task in row)
    labels = (find_match(rf'class="aside">({_STAGE})<', row) for row in rows)
    return next(filter(None, labels), None)


def assert_stage(project: WebProject, task: str, expected: str, *, summary: str = "") -> None:
    """Check the views that list every task, and the summaries wherever they name a state.

    `summary` is text that `status` must print.
    """
    name = task[:8]
    row = rf"^{name}  p\d  ({_STAGE}) "
    heading = rf"task {name} .*\[({_STAGE})\]$"
    shown = {
        "task list": find_match(row, project.waggle("task", "list", "--all").out),
        "task show": find_match(row, project.waggle("task", "show", task).out),
        "tasks": find_match(rf"^{name} .* candidates? +({_STAGE}) ", project.waggle("tasks").out),
        "show": find_match(heading, project.waggle("show", task).out),
        "choose": find_match(heading, project.waggle("choose", task).out),
        "JSON": project.json("task", "show", task)["task"]["stage"],
        "list": read_list_row(project.get("tasks").text, task),
        "page": find_match(r'id="stage">(.*?)<', project.get(f"task/{task}").text),
    }
    status = project.waggle("status").out
    summaries = {
        "status": find_match(rf"{name} .*\[({_STAGE})\]", status),
        "overview": read_overview_row(project.get().text, task),
    }
    shown |= {view: stage for view, stage in summaries.items() if stage}
    assert shown == dict.fromkeys(shown, expected)
    assert summary in status


def add_task(project: WebProject, *arguments: str) -> str:
    task: str = project.json("task", "add", *arguments)["task"]["id"]
    return task


def test_a_race_has_one_state(web_project: WebProject) -> None:
    project = web_project
    project.start_web_ui()
    wrong = project.write_agent("wrong", project.write_script("calc.py", "add = max\n"))
    failed = project.race("--agent", wrong, "--test", TEST, status=10).result["task"]
    assert_stage(project, failed, "failed", summary="1 open (1 failed), 0 done")

    script = project.wait_script("go") + project.write_script("calc.py", FIX)
    slow = project.write_agent("slow", script)
    race = project.start("race", "fix it", "--agent", slow, "--agent", wrong, "--test", TEST)
    race.wait_for_event("started", "slow")
    task = project.json("tasks")["tasks"][0]["id"]
    assert_stage(project, task, "running", summary=f"running  task {task[:8]}")
    project.unblock("go")
    race.finish()
    assert_stage(project, task, "has a winner", summary="[has a winner] slow")
    project.json("apply", task)
    assert_stage(project, task, "done", summary="[done] slow")
    project.json("apply", "--undo")
    assert_stage(project, task, "has a winner")

    swapped = project.write_script("calc.py", FIX.replace("a + b", "b + a"))
    agents = ("--agent", slow, "--agent", project.write_agent("swapped", swapped))
    tied = project.race(*agents, "--test", TEST).result
    assert_stage(project, tied["task"], "tied", summary="[tied]")
    approve(project, tied["winner"]["id"])
    assert_stage(project, tied["task"], "decided", summary="[decided]")


def approve(project: WebProject, candidate: str) -> None:
    notice = project.submit_form("approve", result=candidate, passphrase=PASSPHRASE)
    assert notice.startswith("done"), notice


def test_a_task_of_the_queue_has_one_state(web_project: WebProject) -> None:
    project = web_project
    project.start_web_ui()
    task = add_task(project, "Fix the sum", "--review")
    later = add_task(project, "Describe it", "--depends", task, "--assignee", "ann")
    assert_stage(project, task, "ready")
    assert read_overview_row(project.get().text, task) == "ready"
    assert_stage(project, later, "waiting")

    project.waggle("work", "--agent", project.write_fixer(), "--test", TEST, "--until", "empty")
    assert_stage(project, task, "in review", summary="1 thing needs you")
    assert '"Fix the sum" [in review]' in project.waggle("prime").out
    approve(project, project.json("choose", task)["winner"]["id"])
    assert_stage(project, task, "accepted", summary="1 ready, 1 accepted")
    assert "All queued tasks: 1 ready, 1 accepted" in project.waggle("next").out
    project.json("land")
    assert_stage(project, task, "landed", summary="1 ready, 1 landed")
    assert_stage(project, later, "ready")

    project.json("task", "done", later)
    assert_stage(project, later, "done", summary="1 landed, 1 done")


def test_a_question_has_one_state(web_project: WebProject) -> None:
    project = web_project
    project.start_web_ui()
    task = add_task(project, "Which day?", "--answer", "--review")
    assert_stage(project, task, "ready")
    project.waggle("race", "--task", task, "--agent", "ant=echo Thursday")
    assert_stage(project, task, "on hold", summary="[on hold]")
    approve(project, project.json("choose", task)["answers"]["others"][0]["candidate"])
    assert_stage(project, task, "answered", summary=f"answered task {task[:8]}")
