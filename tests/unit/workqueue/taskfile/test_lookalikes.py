"""What looks like the tasks around it is imported, or else named as not imported."""

import json

import pytest

from waggle.workqueue.taskfile.formats.backlog import read_backlog
from waggle.workqueue.taskfile.formats.detect import read_task_list
from waggle.workqueue.taskfile.list_plan import plan_import

CRITERIA = "\n\n**Acceptance criteria:**\n- [ ] It works\n\n"
FIELDS = "\n- Status: open\n- Owner: Ann\n\n"


def list_unread(text, name="plan.md"):
    plan = plan_import(read_task_list(name, text), (), origin=name, statuses={})
    return [part.text for part in plan.outcome.refused]


@pytest.mark.parametrize("count", [2, 9, 10, 18])
@pytest.mark.parametrize("body", [CRITERIA, FIELDS, "\n\nThe shop needs it.\n\n"])
@pytest.mark.parametrize("label", ["T{}:", "T-{} -", "**T{}**", "[ ] T{}.", "🔲 T{}:", "Task {}:"])
def test_a_plan_numbered_from_one_keeps_every_task(label, body, count):
    titles = [f"Add part {number}" for number in range(1, count + 1)]
    sections = (f"### {label.format(n)} {title}{body}" for n, title in enumerate(titles, 1))
    result = read_task_list("plan.md", "# Plan\n\n## Phase 1\n\n" + "".join(sections))
    assert [task.title for task in result.tasks] == titles
    assert (result.unread, result.skipped) == ([], [])
    assert result.tasks[1].after == (result.tasks[0].id,)


@pytest.mark.parametrize("label", ["T{}:", "T00{}:", "Task {}:", "{}.", "SHOP-{}:"])
@pytest.mark.parametrize("body", [CRITERIA, FIELDS])
@pytest.mark.parametrize(
    "odd",
    ["### T 3:", "### Tsak 3:", "### 3)", "### Tl:", "###", "#### T3:", "###T3:", "**T3:**", "T3:"],
)
def test_an_odd_heading_is_imported_or_named(label, body, odd):
    headings = [f"### {label.format(number)} Add part {number}" for number in (1, 2, 4)]
    headings.insert(2, f"{odd} Add coupons")
    text = "".join(heading + body for heading in headings)
    tasks = read_task_list("plan.md", text).tasks
    assert "Add coupons" in " ".join([*list_unread(text), *(task.title for task in tasks)])


@pytest.mark.parametrize(
    ("before", "odd"),
    [
        ("- [ ] T001 Add a\n- [ ] T002 Add b\n", "- T003 Add c"),
        ("- [ ] T001 Add a\n- [ ] T002 Add b\n", "-[ ] T003 Add c"),
        ("- [ ] T001 Add a\n- [ ] T002 Add b\n## Later\n", "- [ ] Task 3 Add c"),
        ("- [ ] T001 Add a\n- [ ] T002 Add b\n", "### T003 Add c"),
        ("- [ ] 1.1 Add a\n- [ ] 1.2 Add b\n", "- 1.3 Add c"),
        ("- [ ] Add a\n- [ ] Add b\n\n", "[ ] Add c"),
        ("1. Add a\n2. Add b\n", "3.Add c"),
        ("## Task 1: Shop\n- [ ] Add a\n", "## Task 2: Add c"),
        ("| Task | Status |\n|-|-|\n| Add a | open |\n\n", "| Add c | open |"),
    ],
)
def test_an_odd_item_or_row_is_named(before, odd):
    assert list_unread(f"{before}{odd}\n") == [odd]


@pytest.mark.parametrize(
    "rest",
    [
        "## Dependencies\n- T001 blocks T002\n- T003 was dropped\n\nT002: needs care\n",
        "  ```\n  [ ] T003 Add c\n  ```\n",
        "  1. First step\n  2. Second step\n  3. Third step\n",
        "## Phase 3: Polish\n\nNothing yet.\n",
        "## Notes\n- T003: An idea\n",
    ],
)
def test_mentions_steps_and_notes_are_not_lookalikes(rest):
    assert list_unread(f"- [ ] T001 Add a\n- [ ] T002 Add b\n{rest}") == []


def test_another_heading_among_tasks_is_named_as_skipped():
    result = read_task_list("plan.md", "## T1: Add a\n## Checkpoint\nRest.\n## T2: Add b\n")
    assert ([part.text for part in result.skipped], result.unread) == (["Checkpoint"], [])


def test_tasks_in_an_unknown_place_of_an_export_are_named():
    odd = {"id": 2, "title": "Add c", "status": "pending"}
    task = {"id": 1, "title": "Add a", "status": "pending", "subTasks": [odd]}
    other_tag = {"tasks": [odd | {"title": "Add d"}]}
    document = {"master": {"tasks": [task]}, "other": other_tag}
    assert list_unread(json.dumps(document), "tasks.json") == ["Add c"]
    document = {"userStories": [{"title": "Add a", "passes": False}], "later": [odd]}
    assert list_unread(json.dumps(document), "prd.json") == ["Add c"]
    assert list_unread("Add c,Open\nTitle,Status\nAdd a,Open\n", "a.csv") == ["Add c Open"]
    backlog = read_backlog({"task-2 - Add c.md": "---\nid: 2\n---\n", "README.md": ""})
    assert [part.text for part in backlog.unread] == ["task-2 - Add c.md"]
