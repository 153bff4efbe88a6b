"""Importing a file again follows its edits, adds no duplicates and leaves the file unchanged."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest
from markdown_it import MarkdownIt
from tests.support.queue.importing_device import Device, device

from waggle.base.errors import WaggleError
from waggle.core.state import cycles, tasks
from waggle.interfaces.commands.taskfile.import_tasks import import_queue
from waggle.interfaces.commands.taskfile.render import render
from waggle.interfaces.commands.tasks.add import TaskAddRequest, task_add
from waggle.interfaces.commands.tasks.edit import task_done

__all__ = ["device"]

if TYPE_CHECKING:
    from tests.conftest import World


def test_hand_written_list_is_followed_without_being_rewritten(device: Device) -> None:
    first = "- feed the bees\n- paint the hive\n- count the frames\n- buy jars\n"
    assert not device.import_text(first).rewritten
    assert device.count_changes(first) == (0, 0, 0)
    edited = "- sell honey\n- [x] feed the bees\n- paint the hive blue\n- buy jars\n"
    assert device.count_changes(edited) == (1, 2, 1)
    assert device.count_changes(edited) == (0, 0, 0)
    assert device.count_changes(first) == (1, 2, 1)
    assert device.list_tasks() == sorted(f"{line[2:]}: open" for line in first.splitlines())


def test_unticked_line_does_not_reopen_a_task_that_waggle_finished(device: Device) -> None:
    task_done(device.context, device.import_text("- [ ] feed the bees\n").added[0])
    assert device.count_changes("- [ ] feed the bees\n") == (0, 0, 0)
    assert device.count_changes("- [x] feed the bees\n") == (0, 0, 0)
    assert device.list_tasks() == ["feed the bees: done"]
    assert device.count_changes("- [ ] feed the bees\n") == (0, 1, 0)
    assert device.list_tasks() == ["feed the bees: open"]


def test_new_work_is_not_mistaken_for_a_finished_task(device: Device) -> None:
    device.import_text("- [x] T001 Fix the login page\n- [ ] T002 Deploy\n")
    assert device.count_changes("- [ ] T001 Add a basket\n- [ ] T002 Deploy\n") == (1, 1, 0)


def test_replacing_the_whole_list_keeps_the_earlier_tasks(device: Device) -> None:
    device.import_text("- feed the bees\n")
    assert device.count_changes("- buy jars\n") == (1, 0, 0)
    assert device.count_changes("- buy jars\n") == (0, 0, 0)
    assert device.count_changes("- feed the bees\n") == (0, 0, 0)


def test_renumbered_and_moved_plan_adds_no_duplicates(device: Device) -> None:
    device.import_text("- [ ] 1. Add the model\n- [ ] 2. Add the view\n")
    longer = "- [ ] 1. Set up\n- [ ] 2. Add the model\n- [ ] 3. Add the view\n"
    assert device.count_changes(longer)[::2] == (1, 0)
    assert device.count_changes(longer, "moved.md")[::2] == (0, 0)
    assert device.count_changes(longer.replace("[ ] 1", "[x] 1"), "moved.md") == (0, 1, 0)
    assert len(device.list_tasks()) == 3


def test_exports_are_matched_by_key_and_may_be_partial(device: Device) -> None:
    head = "Summary,Issue key,Status,Inward issue link (Blocks)\n"
    device.import_text(f"{head}Model,A-1,To Do,\nView,A-2,To Do,\n", "Jira.csv")
    assert device.count_changes(f"{head}Screen,A-2,Done,\n", "Jira (1).csv") == (0, 1, 0)
    result = device.import_text(f"{head}Route,A-3,QA,A-1\n", "a.csv", status=("qa=open",))
    assert result.unresolved == []
    assert tasks.find_task(device.space.refresh_view(), result.added[0]).blockers == 1
    assert device.count_changes("Summary,Issue key\nScreen,A-2\n", "b.csv") == (0, 0, 0)
    assert device.list_tasks() == ["Model: open", "Route: open", "Screen: done"]


def test_exports_with_different_fields_add_no_duplicates(device: Device) -> None:
    def export_issues(count: int, **fields: str) -> str:
        return json.dumps([{"number": n, "title": f"bug {n}", **fields} for n in range(count)])

    url = "https://example.org/ann/shop/issues/1"
    assert device.count_changes(export_issues(1, url=url), "a.json") == (1, 0, 0)
    assert device.count_changes(export_issues(3), "b.json") == (2, 0, 0)
    assert device.count_changes(export_issues(3, url=url), "c.json") == (0, 0, 0)


def test_another_device_continues_the_import(world: World, device: Device) -> None:
    other = Device(world, "two")
    device.import_text("- [ ] 1.1 Add it\n- [ ] 1.2 Test it\n")
    device.space.commit_journal()
    world.fetch_logs(other.space, device.space)
    assert other.count_changes("- [x] 1.1 Add it\n- [ ] 1.2 Test it\n") == (0, 1, 0)


def test_optional_tasks_are_imported_on_request_and_then_kept(device: Device) -> None:
    text = "- [ ] 1. Add it\n- [ ]* 2. Fuzz it\n"
    assert len(device.import_text(text).added) == 1
    assert len(device.import_text(text, optional=True).added) == 1
    assert device.count_changes(text) == (0, 0, 0)


def test_a_done_task_whose_line_was_deleted_is_named_once(device: Device) -> None:
    device.import_text("- [ ] feed the bees\n- [ ] buy jars\n")
    device.import_text("- [ ] feed the bees\n- [x] buy jars\n")
    [note] = device.import_text("- [ ] feed the bees\n").notes
    assert "Kept 1 done task" in note
    assert "buy jars" in note
    assert not device.import_text("- [ ] feed the bees\n").notes


def test_tagged_file_keeps_its_notes_and_survives_losing_its_header(device: Device) -> None:
    text = "- [ ] feed the bees\n- never at night\n\n## Done\n- buy jars\n"
    device.import_text(text)
    assert device.import_text(text, rewrite=True).added == []
    tagged = (device.root / "TODO.md").read_text()
    assert "[seq:1] feed the bees\n- never at night\n" in tagged
    assert device.count_changes(tagged) == (0, 0, 0)
    assert device.count_changes(tagged.partition("<!--")[0], "copy.md") == (0, 0, 0)
    assert device.list_tasks() == ["buy jars: done", "feed the bees: open"]


def test_file_that_quotes_the_header_is_not_taken_for_a_rendered_one(device: Device) -> None:
    quote = "<!-- waggle: queue 0123456789abcdef -->"
    assert not device.import_text(f"- a\n\n```\n{quote}\n```\n").rewritten
    assert not device.import_text(
        f'Title,Status,Description\nb,Open,"\n{quote}"', "a.csv"
    ).rewritten
    for name in ("TODO.md", "a.csv"):
        with pytest.raises(WaggleError, match="not generated by waggle"):
            render(device.context, name)
    with pytest.raises(WaggleError, match="would damage"):
        import_queue(device.context, "a.csv", rewrite=True)


def test_dry_run_previews_what_the_import_does(device: Device) -> None:
    device.import_text("- feed the bees\n- buy jars\n")
    before = device.list_tasks()
    result = device.import_text("- [x] feed the bees\n- [ ] sell honey\n", dry_run=True)
    assert [change.action for change in result.planned] == ["edit", "add", "remove"]
    assert device.list_tasks() == before


@pytest.mark.parametrize(
    "title", ["<img src=x onerror=a()>", "`a` <b> `", "![](https://example.org/a)", "a \\<!-- b"]
)
def test_title_is_not_live_markup_and_round_trips(device: Device, title: str) -> None:
    task_add(device.context, TaskAddRequest(title=title))
    render(device.context, "QUEUE.md")
    text = (device.root / "QUEUE.md").read_text()
    spans = [span for token in MarkdownIt().parse(text) for span in token.children or ()]
    assert {span.type for span in spans} == {"text"}
    device.import_text(text.replace("- [seq", "- [x] [seq"), "QUEUE.md")
    assert device.list_tasks() == [f"{title}: done"]


def test_rendering_a_chain_searches_no_cycles(
    device: Device, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A search from each task would make the cost quadratic."""
    monkeypatch.delattr(cycles, "find_cycle_through")
    chain = "".join(f"- [seq:{n + 1}] [depends:{n}] step {n}\n" for n in range(5))
    assert len(device.import_text(chain, rewrite=True).added) == 5


@pytest.mark.parametrize("text", ["- [ ] a\n", "- [ ] a\n- never at night\n"])
def test_a_new_line_adds_a_task_as_the_header_says(device: Device, text: str) -> None:
    device.import_text(text, rewrite=True)
    tagged = (device.root / "TODO.md").read_text()
    bullet = tagged.partition("a new `")[2].partition("`")[0].strip()
    assert bullet == ("- [ ]" if "night" in text else "-")
    device.import_text(tagged.replace("[ ] [seq:1] a\n", f"[x] [seq:1] a\n{bullet} b\n"))
    assert device.list_tasks() == ["a: done", "b: open"]
