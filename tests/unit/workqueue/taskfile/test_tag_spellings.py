"""A near miss of a tag is read or reported, and nothing starts before what it may depend on."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.queue.importing_device import Device, device

from waggle.agents.runs.query import build_answer
from waggle.core.state import tasks
from waggle.interfaces.commands.taskfile.render import render
from waggle.interfaces.commands.tasks.edit import task_done
from waggle.isolation.clients.output.reply import ModelReply, ReplyMessage
from waggle.isolation.clients.output.transcript_parser import TranscriptSummary
from waggle.isolation.sandbox.process import ProcessEnd
from waggle.workqueue.taskfile import proposal
from waggle.workqueue.taskfile.item_warnings import explain_doubtful_item
from waggle.workqueue.taskfile.line import LineError, QueueLine, format_line, parse_line

__all__ = ["device"]

CLEAR = [
    "[depends-on:1]", "[blocked-by:1]", "[Depends On: #1]", "[depends_on : 1]", "[blockedBy=1]",
    "[depends on 1]", "[dependsOn:: 1]", "[deps:1]", "[depends\uff1a1]", "[ DEPENDS 1 ]",
]  # fmt: skip
UNCLEAR = [
    "[waits-for:1]", "[depnds-on:1]", "[due date: May]", "[after 1]", "[blocked by legal]",
    "[depends on 1 and 2]", "[deps: bump]", "[anwser]", "[agent deploy]", "[test=rm]",
    "(depends:1)", "[depends:1", "[[depends-on:1]]", "**[wait_on:1]**", "[WIP] [depends-on:1]",
    "[WIP] [foo-bar:1]", "[WIP] [Answer]", "[dépend:1]", "do [blocked-by:1]",
]  # fmt: skip
ORDINARY = [
    "[WIP]", "[P] [US1]", "[Design doc: auth](x.md)", "[Design doc: auth][1]", "[Phase 1: Set-up]",
    "[main.py:12]", "[10:30]", "[https://example.org]", "[needs review]", "[type=checkbox]",
    "[deps]", "[Agent SDK]", "[Priority 1]", "`[depends-on:1]`", "fix a[after:1]",
    "[requires 3.12]",
]  # fmt: skip


@pytest.mark.parametrize("tag", CLEAR)
def test_a_clear_spelling_is_read(tag: str) -> None:
    expected = QueueLine(seq="2", depends=("1",), wants_answer=True, title="a")
    assert parse_line(f"1. [ ] [Seq 2] {tag} [Answer] a") == expected


@pytest.mark.parametrize("tag", UNCLEAR)
def test_another_near_miss_is_reported_with_a_way_to_keep_it(tag: str) -> None:
    with pytest.raises(LineError, match="put a backslash before it"):
        parse_line(f"- [ ] [seq:2] {tag} a")
    escaped = tag.replace("[", "\\[").replace("(", "\\(")
    assert parse_line(f"- [ ] [seq:2] {escaped} a").title == f"{tag} a"


@pytest.mark.parametrize("text", ORDINARY)
def test_ordinary_brackets_are_title_text(text: str) -> None:
    assert parse_line(f"- {text} a") == QueueLine(title=f"{text} a")


@given(st.lists(st.sampled_from([*CLEAR, *UNCLEAR, *ORDINARY, " ", "{seq:1}"]), min_size=1))
def test_any_title_is_rendered_so_that_it_stays_one(parts: list[str]) -> None:
    line = QueueLine(seq="1", title="".join(parts))
    assert parse_line(format_line(line)) == line


@pytest.mark.parametrize("is_rendered", [False, True])
def test_nothing_is_imported_ahead_of_a_reported_line(device: Device, *, is_rendered: bool) -> None:
    header = ""
    if is_rendered:
        render(device.context, ".")
        header = (device.root / "QUEUE.md").read_text() + "\n"
    text = (
        "- [waits-for:9] [seq:1] build\n  - [ ] compile\n- [seq:2] [blocked-by:1] publish\n"
        "- [seq:3] test\n  - [ ] [after 2] probe\n- [seq:4] other\n"
    )
    assert len(device.import_text(header + text, "QUEUE.md").not_read) == 5
    assert device.list_tasks() == ["other: open"]


@pytest.mark.parametrize(
    "text",
    [
        "- [ ] T001 [P] build\n- [ ] T002 [P] [depends-on:T001] publish\n",
        "| Task | Status |\n|---|---|\n| build | open |\n| [depends:1] publish | open |\n",
    ],
)
def test_a_format_without_tags_reports_a_dependency_tag(device: Device, text: str) -> None:
    (refusal,) = device.import_text(text).not_read
    assert "as a dependency in this file's format" in refusal.reason
    assert device.list_tasks() == ["build: open"]


def test_titles_that_kept_a_near_miss_are_not_duplicated(device: Device) -> None:
    text = (
        "- [seq:1] go\n- [depends-on:1] ship\n- [blocked-by:1] do\n"
        "- [Answer] why\n- [wait-on:1] x\n"
    )
    # The backslashes give the tasks the titles that version 0.16.0 gave them.
    added = device.import_text(text.replace("- [", "- \\[").replace("\\[seq", "[seq")).added
    for task in added[2:4]:
        task_done(device.context, task)
    result = device.import_text(text)
    assert (result.added, result.removed) == ([], [])
    assert [part.line for part in result.not_read] == [5]
    assert added[4][:8] in result.not_read[0].reason
    assert device.count_changes(text.replace("wait-on", "depends")) == (0, 1, 0)
    found = [tasks.find_task(device.space.refresh_view(), task).body for task in added]
    assert [body.title for body in found] == [
        "go",
        "ship",
        "[blocked-by:1] do",
        "[Answer] why",
        "x",
    ]
    assert found[1].depends == found[4].depends == (added[0],)


def test_a_rendered_title_that_lacks_its_backslash_is_pointed_out(device: Device) -> None:
    device.import_text("- [seq:1] go\n- [seq:2] \\[depends-on:1] ship\n")
    render(device.context, ".")
    text = (device.root / "QUEUE.md").read_text().replace("\\[", "[")
    (note,) = device.import_text(text, "QUEUE.md").notes
    assert "has no effect" in note
    device.import_text(text.replace("depends-on", "depends"), "QUEUE.md")
    assert device.list_tasks() == ["go: open", "ship: open"]


def test_an_agents_task_does_not_start_before_an_invalid_one() -> None:
    texts = ["[seq:1] a", "[waits-for:1] [seq:2] b", "[seq:3] [depends:2] c", "[depends:3] d"]
    follow_ups = proposal.parse_follow_ups(texts)
    assert [line.depends for line in follow_ups] == [(), ("1",), ("2",), ("3",)]
    reply = ModelReply((ReplyMessage(whole="\n".join(texts)),))
    process_end = ProcessEnd(exit=0, timed_out=False, duration_ms=1)
    answer = build_answer("planner", TranscriptSummary(), reply, process_end)
    plan = proposal.read_proposal(answer, "plan.log")
    assert [line.title for line in plan.lines] == ["a"]
    assert [part.line for part in plan.not_read] == [2, 3, 4]


@pytest.mark.parametrize(
    ("title", "cause"),
    [
        ("BLOCKED migrate the database", "BLOCKED"),
        ("Migrate (on hold)", "on hold"),
        ("Migrate - blocked by legal", "blocked"),
        ("~~Migrate~~ not needed", "struck out"),
        ("This file lists our open work", "remark about the file"),
        ("Tasks are ordered by priority", "remark about the file"),
        ("Last updated: May", "remark about the file"),
        ("List the blocked users", ""),
        ("Blocked users cannot log in", ""),
        ("Add the state `BLOCKED`", ""),
    ],
)
def test_doubtful_items_are_recognized(title: str, cause: str) -> None:
    warning = explain_doubtful_item(title)
    assert cause in warning if cause else not warning


def test_the_preview_flags_only_what_would_be_open(device: Device) -> None:
    text = "- Ask Ann first.\n\n## Work\n\n- a\n- ON HOLD: b\n\n## On hold\n\n- BLOCKED: c\n"
    planned = device.import_text(text, dry_run=True).planned
    assert [bool(change.warning) for change in planned] == [True, False, True, False]
