"""A board with sections such as Ready and Blocked yields only its ready work as ready."""

from __future__ import annotations

import pytest
from tests.support.queue.importing_device import Device

from waggle.core.state.task_lists import list_ready_tasks
from waggle.workqueue.taskfile.formats.checklist import PLACEHOLDER_REASON


@pytest.fixture
def device(world):
    return Device(world, "one")


def list_ready(device):
    return sorted(task.body.title for task in list_ready_tasks(device.space.refresh_view(), 0, -1))


@pytest.mark.parametrize("rewrite", [False, True])
@pytest.mark.parametrize(
    "heading",
    ["## 🔵 Blocked", "## Blocked on legal", "## Waiting / external", "**Parked**", "## On hold"],
)
def test_a_blocked_item_and_its_dependents_are_not_ready(device, heading, rewrite):
    text = f"## Ready\n- [ ] a\n- [ ] [depends:7] b\n\n{heading}\n\n- [ ] [seq:7] c\n"
    device.import_text(text, rewrite=rewrite)
    assert device.count_changes((device.root / "TODO.md").read_text()) == (0, 0, 0)
    assert list_ready(device) == ["a"]


def test_only_an_unfinished_dependency_keeps_a_blocked_item_open(device):
    items = "".join(f"- [ ] [depends:{number}] after {number}\n" for number in (1, 2, 9))
    device.import_text(f"- [ ] [seq:1] a\n- [x] [seq:2] b\n## Blocked\n{items}")
    assert device.list_tasks()[1:4] == ["after 1: open", "after 2: dropped", "after 9: dropped"]


@pytest.mark.parametrize("rewrite", [False, True])
def test_moving_an_item_below_blocked_takes_it_out_of_the_queue(device, rewrite):
    device.import_text("## Ready\n- [ ] a\n\n## Later\n- [ ] b\n", rewrite=rewrite)
    device.import_text((device.root / "TODO.md").read_text().replace("Later", "Blocked"))
    assert list_ready(device) == ["a"]


@pytest.mark.parametrize("rewrite", [False, True])
@pytest.mark.parametrize("item", ["[ ] *(none)*", "_Nothing yet._", "N/A", "(Add tasks here)", "—"])
def test_a_placeholder_is_reported_and_never_becomes_a_task(device, item, rewrite):
    result = device.import_text(f"## Ready\n- (a) or (b)\n## Doing\n- {item}\n", rewrite=rewrite)
    assert PLACEHOLDER_REASON in [part.reason for part in result.skipped]
    assert device.count_changes((device.root / "TODO.md").read_text()) == (0, 0, 0)
    assert [item for item in list_ready(device) if item != "(a) or (b)"] == []


def test_bullets_that_explain_a_board_are_not_tasks(device):
    device.import_text("# Queue\n- take the top item\n## Ready (pick one)\n- a\n")
    assert list_ready(device) == ["a"]
    device.import_text("## Blocked\n- [ ] b\n## Ideas\n- only a thought\n", "b.md")
    assert list_ready(device) == ["a"]


def test_tables_are_read_with_their_statuses_headings_and_dependencies(device):
    text = (
        "| # | Task | Status | Depends on | Notes |\n|-|-|-|-|-|\n"
        "| 1 | a | ✅ Done (May) | — | |\n| 2 | b | todo | 1 | use x \\| y |\n"
        "| 3 | c | todo | 2 | |\n| 4 | d | blocked | | |\n| 5 | e | QA | | |\n\n"
        "## Ready\n| Task |\n|-|\n| f |\n| (none) |\n\n## Blocked\n| Task |\n|-|\n| g |\n"
    )
    result = device.import_text(text)
    assert list_ready(device) == ["b", "f"]
    assert [part.line for part in result.not_read] == [7]
    assert "Notes:\nuse x | y" in device.context.resolve_task(result.added[1]).prompt
    assert device.import_text(text).added == []


@pytest.mark.parametrize("item", ["- [ ] a", "- [ ] T001 a\n- [ ] T002 b"])
def test_every_unread_block_is_reported(device, item):
    text = f"| Day | Cost |\n|-|-|\n\n> - quoted\n\n```\n- code\n```\n\n---\n\nprose\n\n{item}\n"
    result = device.import_text(text)
    assert [part.line for part in result.skipped] == [1, 4, 6]
    (note,) = result.notes
    assert note.startswith("Ignored 1 line of plain text")


@pytest.mark.parametrize("rewrite", [False, True])
@pytest.mark.parametrize("heading", ["", "## Tasks\n"])
@pytest.mark.parametrize(
    ("header", "first", "second"),
    [
        ("Done | Task", "[ ] | a", "[x] | b"),
        (" | Task", "☐ | a", "☑ | b"),
        ("Task | ✓", "a | ", "b | ✅"),
        ("Task | Labels", "- [ ] a | docs", "- [X] b | docs"),
        ("Task | Status", "a | [ ]", "b | [-]"),
        ("Task | Status", "a | todo", "b | done"),
    ],
)
def test_bullets_beside_a_table_that_marks_its_tasks_are_notes(
    device, header, first, second, heading, rewrite
):
    text = f"# Queue\n- run the tests\n\n{heading}| {header} |\n|-|-|\n| {first} |\n| {second} |\n"
    result = device.import_text(text, rewrite=rewrite)
    assert [part.line for part in result.skipped] == [2]
    assert device.count_changes((device.root / "TODO.md").read_text()) == (0, 0, 0)
    assert list_ready(device) == ["a"]


def test_an_import_that_queues_nothing_says_why(device):
    (note,) = device.import_text("- [x] a\n- [x] b\n").notes
    assert "done or cancelled" in note


@pytest.mark.parametrize(
    "table",
    [
        "| Browser | Tested |\n|-|-|\n| Firefox | [x] |\n| Safari | [ ] |\n",
        "| Browser | Works |\n|-|-|\n| Firefox | ✅ |\n",
        "## Legend\n| Mark | Meaning |\n|-|-|\n| [ ] | open |\n",
        "## Done\n| Task | Status |\n|-|-|\n| c | done |\n",
        "| Task | Status |\n|-|-|\n| a | todo |\n",
    ],
)
def test_other_tables_leave_a_plain_list_alone(device, table):
    device.import_text(f"- a\n- b\n\n{table}")
    assert list_ready(device) == ["a", "b"]
