"""Each task format is read as its author meant it, however the file was saved."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from waggle.base.errors import WaggleError
from waggle.workqueue.taskfile import limits
from waggle.workqueue.taskfile.list_plan import ListPlan, plan_import, preview_plan
from waggle.workqueue.taskfile.source import load_source

SPEC_KIT = """\
# Tasks: Prices

## Format
- **[P]**: can run in parallel

## Phase 1: Setup
- [X] T001 Create the café package
- [ ] T002 [P] Add linting
- [ ] **T003** [P] Add CI
  - Use the matrix

## Phase 2: User Story 1
- [ ] T004 [P] [US1] Add the model
- [ ] T005 [P] [US1] Add the view (depends on T001-T002, T004)
- [ ] T006 Add the route

## Validation
- [ ] All tasks name a file
"""
KIRO = """\
# Implementation Plan

- [x] 1. Create the café package
- [ ] 2. Add prices
  - Keep amounts in cents
  - [-] 2.1 Add the model
    - _Requirements: 1.1_
  - [ ]* 2.2 Add property tests
- [ ] 2.3 Add the view
- [ ] 3. Checkpoint

## Notes
- Do not add a database
"""
OPENSPEC = "## 1. Café\n- [x] 1.1 Add it\n- [ ] 1.2 Test it\n\n## 2. Docs\n- [ ] 2.1 Describe it\n"
BACKLOG = """\
---
id: BACK-007.10
title: 'Café: add prices'
status: To Do
assignee: @ann
labels: [shop]
dependencies: []
priority: high
---

## Acceptance Criteria
<!-- AC:BEGIN -->
- [ ] #1 Prices are shown
<!-- AC:END -->
"""
TASK_MASTER_TASKS = [
    {"id": 1, "title": "Café", "status": "done", "subtasks": [{"id": 1, "title": "Old"}]},
    {"id": 2, "title": "Model", "status": "pending", "dependencies": [1], "details": "In cents"},
    {
        "id": "3", "title": "View", "status": "in-progress", "dependencies": ["2"],
        "subtasks": [
            {"id": 1, "title": "List", "status": "pending"},
            {"id": 2, "title": "Detail", "status": "pending", "dependencies": [1, "1.1"]},
        ],
    },
    {"id": 4, "title": "Later", "status": "deferred"},
]  # fmt: skip
RALPH = {
    "branchName": "ralph/café",
    "userStories": [
        {"id": "US-2", "title": "View", "priority": 2, "passes": False},
        {"id": "US-1", "title": "Model", "priority": 1, "passes": True},
    ],
}
BEADS = [
    {"id": "s-1", "title": "Café", "status": "open", "issue_type": "epic"},
    {"id": "s-2", "title": "Model", "status": "closed", "issue_type": "task"},
    {
        "id": "s-3", "title": "View", "status": "open", "priority": 0,
        "dependencies": [
            {"depends_on_id": "s-1", "type": "parent-child"},
            {"depends_on_id": "s-2", "type": "blocks"},
            {"depends_on_id": "s-9", "type": "related"},
        ],
    },
    {"id": "s-4", "title": "Deleted", "status": "tombstone"},
]  # fmt: skip
GITHUB = [
    {"number": 3, "title": "Café", "state": "OPEN", "body": "Blocked by #2\r\n- [ ] a step"},
    {"number": 2, "title": "Model", "state": "CLOSED", "stateReason": "COMPLETED", "body": ""},
    {"number": 1, "title": "Idea", "state": "CLOSED", "stateReason": "NOT_PLANNED", "body": ""},
]
JIRA = """\
Summary,Issue key,Issue id,Status,Status Category,Resolution,Description,Parent,Outward issue link (Blocks)
Café,APP-1,101,To Do,To Do,,"Steps:
* open the page",,
Model,APP-2,102,Signed off,Done,Done,,,APP-3
View,APP-3,103,To Do,To Do,,,101,
Idea,APP-4,104,Done,Done,Won't Do,,,
"""  # noqa: E501 - a row cannot be wrapped
LINEAR = """\
ID,Team,Title,Status,Priority,Completed,Blocked by
ENG-1,Eng,Café,Deployed,High,2026-01-02,
ENG-2,Eng,View,Backlog,No priority,,ENG-1
ENG-3,Eng,Idea,Canceled,Low,,
"""
TASK_MASTER_ROWS = [
    "1.1 done Old", "1 done Café < 1.1", "2 open Model < 1", "3.1 open List < 2",
    "3.2 open Detail < 1.1 2 3.1", "3 open View < 2 3.1 3.2", "4 dropped Later",
]  # fmt: skip
SAMPLES = {
    "spec-kit.md": (
        SPEC_KIT,
        [
            "T001 done Create the café package",
            "T002 open Add linting < T001",
            "T003 open Add CI < T001",
            "T004 open Add the model < T002 T003",
            "T005 open Add the view (depends on T001-T002, T004) < T001 T002 T003 T004",
            "T006 open Add the route < T004 T005",
        ],
    ),
    "kiro.md": (
        KIRO,
        [
            "1 done Create the café package",
            "2.1 open Add the model < 1",
            "2.3 open Add the view < 2.1",
            "2 open Add prices < 2.1 2.3",
            "3 open Checkpoint < 2",
        ],
    ),
    "openspec.md": (
        OPENSPEC,
        ["1.1 done Add it", "1.2 open Test it < 1.1", "2.1 open Describe it < 1.2"],
    ),
    "backlog.md": (BACKLOG, ["task-7.10 open Café: add prices"]),
    "task-master.json": (
        json.dumps({"master": {"tasks": TASK_MASTER_TASKS}}, indent=1, ensure_ascii=False),
        TASK_MASTER_ROWS,
    ),
    "task-master.legacy.json": (json.dumps({"tasks": TASK_MASTER_TASKS}), TASK_MASTER_ROWS),
    "ralph.json": (json.dumps(RALPH, indent=1), ["US-1 done Model", "US-2 open View < US-1"]),
    "beads.jsonl": (
        "\n".join(map(json.dumps, BEADS)),
        ["s-2 done Model", "s-3 open View < s-2", "s-4 dropped Deleted"],
    ),
    "github.json": (json.dumps(GITHUB), ["#2 done Model", "#3 open Café < #2", "#1 dropped Idea"]),
    "jira.csv": (
        JIRA,
        [
            "APP-2 done Model",
            "APP-3 open View < APP-2",
            "APP-1 open Café < APP-3",
            "APP-4 dropped Idea",
        ],
    ),
    "linear.csv": (LINEAR, ["ENG-1 done Café", "ENG-2 open View < ENG-1", "ENG-3 dropped Idea"]),
}
ENCODERS: dict[str, Callable[[str], bytes]] = {
    "plain": str.encode,
    "CRLF": lambda text: text.replace("\n", "\r\n").encode(),
    "CR": lambda text: text.replace("\n", "\r").encode(),
    "BOM": lambda text: text.encode("utf-8-sig"),
    "UTF-16": lambda text: text.encode("utf-16"),
    "UTF-16 without BOM": lambda text: text.encode("utf-16-be"),
    "Windows-1252": lambda text: text.encode("cp1252"),
}


def plan_file(path: Path, content: str | bytes | None = None, tag: str | None = None) -> ListPlan:
    if content is not None:
        path.write_bytes(content.encode() if isinstance(content, str) else content)
    task_list = load_source(str(path)).read_tasks(tag, ())
    return plan_import(task_list, (), origin=path.name, statuses={})


def list_rows(plan: ListPlan) -> list[str]:
    return [
        f"{task.name} {task.state} {task.title} < {' '.join(task.depends)}".removesuffix(" < ")
        for task in preview_plan(plan).planned
    ]


@pytest.mark.parametrize("name", SAMPLES)
def test_format_is_read_in_every_encoding(tmp_path: Path, name: str) -> None:
    text, expected = SAMPLES[name]
    for encoding, encode in ENCODERS.items():
        plan = plan_file(tmp_path / name, encode(text))
        assert list_rows(plan) == expected, encoding
        assert plan.outcome.format == name.partition(".")[0]
        assert plan.outcome.refused == plan.outcome.unresolved == []


@pytest.mark.parametrize(
    "text",
    [
        LINEAR.replace(",", ";"),
        LINEAR.replace(",", "\t"),
        "sep=;\n" + LINEAR.replace(",", ";"),
        "Sprint 4 status,,\nExported today\n\n" + LINEAR,
        LINEAR.replace("\n", "\n,,,\n\n"),
        LINEAR.replace("Title,Status", " TITLE , status").replace("Canceled", "CANCELED"),
        LINEAR + LINEAR.partition("\n")[0],
    ],
)
def test_table_is_read_as_spreadsheets_save_it(tmp_path: Path, text: str) -> None:
    for name in ("export.csv", "export.txt"):
        plan = plan_file(tmp_path / name, text)
        assert (list_rows(plan), plan.outcome.refused) == (SAMPLES["linear.csv"][1], [])


def test_links_survive_number_formats_and_a_total_row(tmp_path: Path) -> None:
    text = JIRA.replace(",,,101,", ",,,1.01E+02,") + "Total,,410,,,,,101,\n"
    plan = plan_file(tmp_path / "jira.csv", text)
    assert list_rows(plan) == SAMPLES["jira.csv"][1]
    assert [part.text for part in plan.outcome.refused] == ["Total"]


def test_details_reach_the_prompt_and_notes_are_listed(tmp_path: Path) -> None:
    plan = plan_file(tmp_path / "tasks.md", KIRO)
    prompt = plan.steps[1].prompt
    assert prompt.startswith("Add the model\n\n- _Requirements: 1.1_")
    assert "Keep amounts in cents" in prompt
    assert prompt.endswith("Source: tasks.md 2.1")
    assert sorted(part.line for part in plan.outcome.skipped) == [8, 13]
    skipped = plan_file(tmp_path / "tasks.md", SPEC_KIT).outcome.skipped
    assert [part.line for part in skipped] == [4, 18]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("- [ ] a\n- never do b\n", ["open a"]),
        ("- a\n\n## Done\n- b\n- c\n\n## Next\n- d\n", ["open a", "done b", "done c", "open d"]),
        ("**Completed (2):**\n- a\n\nTo do\n---\n- b\n", ["done a", "open b"]),
        ("## Won't do\n- a\n### Old\n- b\n## Notes\n- c\n", ["dropped a", "dropped b"]),
        ("- [ ] a\n\n## Definition of Done\n- [ ] reviewed\n", ["open a"]),
        ("- [ ] a\n\n## Done\n- [ ] b\n", ["open a", "done b"]),
        ("# Notes\n- a\n", ["open a"]),
        ("### T001: a ✅\n- [ ] x\n### T002 b\n- [ ] y\n", ["done a ✅", "open b"]),
    ],
)
def test_headings_and_checkboxes_decide_what_is_a_task(
    tmp_path: Path, text: str, expected: list[str]
) -> None:
    planned = preview_plan(plan_file(tmp_path / "TODO.md", text)).planned
    assert [f"{task.state} {task.title}" for task in planned] == expected


def test_unknown_statuses_and_broken_dependencies_are_reported(tmp_path: Path) -> None:
    rows = ["1,a,QA,", "2,b,Open,1", "3,c,Open,4", "4,d,Open,3", "5,e,Open,9", "6,f,Open,,x"]
    plan = plan_file(tmp_path / "a.csv", "\n".join(["ID,Title,Status,Depends on", *rows]))
    assert list_rows(plan) == ["5 open e"]
    reasons = [part.reason for part in plan.outcome.refused]
    for reason, words in zip(reasons, ("'QA'", "on 1", "cycle", "cycle", "5 cells"), strict=True):
        assert words in reason
    assert "depends on 9" in plan.outcome.unresolved[0].reason


def test_stated_dependency_overrides_the_order_of_a_plan(tmp_path: Path) -> None:
    text = "- [ ] T001 a (depends on T002)\n- [ ] T002 b\n"
    assert list_rows(plan_file(tmp_path / "tasks.md", text)) == [
        "T002 open b",
        "T001 open a (depends on T002) < T002",
    ]


def test_step_done_out_of_order_does_not_release_later_steps(tmp_path: Path) -> None:
    text = "- [ ] 1.1 a\n- [x] 1.2 b\n- [ ] 1.3 c\n"
    assert list_rows(plan_file(tmp_path / "tasks.md", text))[-1] == "1.3 open c < 1.1"


def test_other_task_master_tags_are_listed_and_can_be_chosen(tmp_path: Path) -> None:
    tags = {name: {"tasks": [{"id": 1, "title": name}]} for name in ("master", "next")}
    plan = plan_file(tmp_path / "tasks.json", json.dumps(tags))
    assert (list_rows(plan), plan.outcome.skipped[0].text) == (
        ["1 open master"],
        "tag next (1 task)",
    )
    assert list_rows(plan_file(tmp_path / "tasks.json", tag="next")) == ["1 open next"]


def test_backlog_directory_includes_completed_tasks(tmp_path: Path) -> None:
    done = "---\nid: task-2\ntitle: Model\nstatus: Done\n---\n"
    for name, text in {"tasks": BACKLOG.replace("[]", "[task-02]"), "completed": done}.items():
        (tmp_path / name).mkdir()
        (tmp_path / name / "task.md").write_text(text)
    assert list_rows(plan_file(tmp_path)) == [
        "task-2 done Model",
        "task-7.10 open Café: add prices < task-2",
    ]


UNREADABLE: dict[str, tuple[str | bytes, str]] = {
    "books.csv": ('id,title\n1,"x\n- y"\n', "Status"),
    "open-quote.csv": ('Title,Status\n"a,Open\n', "line 2"),
    "package.json": ('{"name": "shop"}', "fields name"),
    "broken.json": ('{\n"tasks": [\n}', "line 3"),
    "tasks.yaml": ("- name: a\n", ".yaml"),
    "export.xlsx": (b"PK\x03\x04", "Excel"),
    "image.md": (b"\x89PNG\r\n\x1a\n\x00\x00\x00\rIHDR" + bytes(range(256)), "binary"),
    "cyrillic.md": ("- \u0437\u0430\u0434\u0430\u0447\u0430".encode("cp1251"), "UTF-8"),
    "empty.md": ("\n", "empty"),
    "deep.md": ("".join("  " * n + "- a\n" for n in range(60)), "nesting"),
    "quotes.md": ("- a\n" + ">" * 5000 + " x", "nesting"),
    "bullets.md": ("- " * 5000 + "x", "nesting"),
    "deep.json": ("[" * 100_000, "nested"),
    "long.md": ("- a\n" * (limits.TASKS_MAX + 1), "list items"),
    "wide.json": ("[" + "0," * limits.JSON_VALUES_MAX + "0]", "commas"),
    "wide.csv": ("Title,Status\n" + "," * limits.CSV_CELLS_MAX, "cells"),
}


@pytest.mark.parametrize("name", UNREADABLE)
def test_unreadable_file_is_refused_with_the_cause(tmp_path: Path, name: str) -> None:
    content, cause = UNREADABLE[name]
    with pytest.raises(WaggleError) as caught:
        plan_file(tmp_path / name, content)
    assert caught.value.code in {"invalid", "limit"}
    assert cause in caught.value.message.replace(str(tmp_path), "")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("## Contents\n- [a](#a)\n## Constraints\n- b\n## Tasks\n- c\n", ["line 6 open c"]),
        ("## Context\n- [ ] a\n", ["line 2 open a"]),
        ("## Done in v1.2\n- a\n## Done when\n- b\n", ["line 2 done a", "line 4 open b"]),
        ("## Phase 1 (done)\n- a\n## On hold\n- b\n", ["line 2 done a", "line 4 dropped b"]),
        ("- [ ] ~~a~~\n- [ ] ~~b~~ c\n", ["line 1 dropped ~~a~~", "line 2 open ~~b~~ c"]),
        ("- [-] a\n  - [ ] b\n", ["line 1 dropped a", "line 2 dropped b"]),
        ("- [ ] 1. a\n- [ ] 2. b\n## Notes\n- [ ] c\n", ["1 open a", "2 open b < 1"]),
        ("- [ ] 1. a\n  - Depends on 2 services\n- [ ] 2. b\n", ["1 open a", "2 open b < 1"]),
        ("- [ ] 1. a\n  - Depends on task 2 only\n- [ ] 2. b\n", ["2 open b", "1 open a < 2"]),
        (
            "- [ ] 1. a\n- [ ] 2. ~~b~~\n  - [ ] 2.1 c\n- [ ] 3. d\n",
            ["1 open a", "2 dropped ~~b~~ < 1", "2.1 dropped c < 1", "3 open d < 1"],
        ),
        ("- [ ] T001 a\n## Checks\n- [ ] T001 has a test\n- [ ] b\n", ["T001 open a"]),
        (
            "### T001 a\n**Status**: Deferred\n### T002 Add a DONE column\n",
            ["T001 dropped a", "T002 open Add a DONE column"],
        ),
    ],
)
def test_only_wanted_work_is_open(tmp_path: Path, text: str, expected: list[str]) -> None:
    assert list_rows(plan_file(tmp_path / "tasks.md", text)) == expected


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("<!-- For example: Depends on #1 -->", ()),
        ("Depends on:\r\n- #1 (see #7)\r\n- [ ] #2\r\n\r\nSee #8", ("#1", "#2")),
        ("Depends on #1 (the API) and #2", ("#1", "#2")),
        ("Blocked by https://github.com/o/r/issues/1", ("#1",)),
        ("Blocked by https://github.com/o/other/issues/1", ()),
    ],
)
def test_issue_body_states_dependencies(
    tmp_path: Path, body: str, expected: tuple[str, ...]
) -> None:
    issue = {"title": "a", "body": body, "url": "https://github.com/o/r/issues/3"}
    assert plan_file(tmp_path / "a.json", json.dumps([issue])).steps[0].item.depends == expected


def test_table_dependencies_are_read_as_people_type_them(tmp_path: Path) -> None:
    text = "ID,Title,Status,Depends on\n1,a,Todo,None\n2,b,Todo,#1\n3,c,Todo,N/A\n"
    plan = plan_file(tmp_path / "a.csv", text)
    assert list_rows(plan) == ["1 open a", "2 open b < 1", "3 open c"]
    assert plan.outcome.unresolved == []


def test_skipped_story_is_dropped(tmp_path: Path) -> None:
    text = json.dumps([{"id": "US-1", "title": "a", "passes": False, "status": "skipped"}])
    assert list_rows(plan_file(tmp_path / "prd.json", text)) == ["US-1 dropped a"]


@pytest.mark.parametrize(
    "step",
    [
        "Write a failing test for tax", "Add the tax test first; it must fail", "RED: tax test",
        "Test tax (expected to fail)", "Add tax tests, which won't pass until T002",
        "TDD: test tax",
        "Test tax\n  - This test MUST FAIL on unfixed code", "Test tax before implementing it",
    ],
)  # fmt: skip
def test_test_first_step_joins_its_implementation(tmp_path: Path, step: str) -> None:
    text = f"- [ ] T001 {step}\n- [ ] T002 Add tax\n- [ ] T003 Add a basket\n"
    plan = plan_file(tmp_path / "tasks.md", text)
    assert list_rows(plan) == ["T002 open Add tax", "T003 open Add a basket < T002"]
    assert step.partition("\n")[0] in plan.steps[0].prompt
    assert "T001 with T002" in plan.outcome.notes[0]


@pytest.mark.parametrize(
    "step",
    [
        "Fix the failing tests", "Test that a wrong password must fail with 401", "Test tax",
        "Write a failing test, then implement tax", "Test the first login",
    ],
)  # fmt: skip
def test_other_test_steps_stay_tasks(tmp_path: Path, step: str) -> None:
    assert len(plan_file(tmp_path / "a.md", f"- [ ] T001 {step}\n- [ ] T002 b\n").steps) == 2


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            (
                "## Setup\n- [ ] T001 a\n## Story\n### Checks\n> Ensure they FAIL before coding.\n"
                "- [ ] T002 [P] Test b\n- [ ] T003 [P] Test c\n### Code\n- [ ] T004 [P] b\n"
                "- [ ] T005 [P] c\n## Polish\n- [ ] T006 d\n"
            ),
            [
                "T001 open a", "T004 open b < T001", "T005 open c < T001 T004",
                "T006 open d < T004 T005",
            ],
        ),
        (
            "- [ ] 1. Write a test\n  - It must fail.\n- [ ] 2. F\n  - [ ] 2.1 a\n  - [ ] 2.2 b\n",
            ["2.1 open a", "2.2 open b < 2.1", "2 open F < 2.1 2.2"],
        ),
        ("- Write a failing test\n- Make it pass\n", ["line 2 open Make it pass"]),
        (
            "- [x] T001 Add a failing test\n- [ ] T002 b\n",
            ["T001 done Add a failing test", "T002 open b < T001"],
        ),
        (
            (
                "# Plan\n### Task 1: a (finished)\n- **Goal**: x\n- **Needs**: nothing\n"
                "### Task 2: b\n- **Goal**: y\n- **Needs**: Task 1\n### Task 3: c\n"
            ),
            ["1 done a (finished)", "2 open b < 1", "3 open c"],
        ),
        (
            (
                "## Now\n### a\n- Status: \u2705\n- Owner: Ann\n### b\n"
                "- Status: Not started\n- Owner: Bo\n## Done\n### c\n#### Details\n"
                "- Owner: Bo\n- Size: M\n"
            ),
            ["line 2 done a", "line 5 open b", "line 9 done c"],
        ),
        (
            "**1. a**\n- Ziel: x\n- Zeit: 1\n\n**2. b**\n- Ziel: y\n- Zeit: 2\n",
            ["1 open a", "2 open b < 1"],
        ),
        (
            (
                "## Task 1: a\n**Files:**\n- Modify: a.py\n"
                "- [x] **Step 1: Write the failing test**\n"
                "## Task 2: b\n**Files:**\n- Modify: b.py\n"
                "- [ ] **Step 1: Write the failing test**\n"
            ),
            ["1 done a", "2 open b < 1"],
        ),
        ("- a\n  - Status: done\n- b\n  - Status: open\n", ["line 1 done a", "line 3 open b"]),
        ("## A\n- fix: a\n## B\n- fix: b\n", ["line 2 open fix: a", "line 4 open fix: b"]),
        ("# Plan\n- Owner: Ann\n- Status: draft\n## Tasks\n- [ ] a\n", ["line 5 open a"]),
        ("- a\n- [x] b\n## More\n- c\n", ["line 1 open a", "line 2 done b", "line 4 open c"]),
        ("* \u2705 a\n## More\n* b\n", ["line 1 done a", "line 3 open b"]),
        ("- a\n## Done\n- [x] b\n", ["line 1 open a", "line 3 done b"]),
        ("- a (done)\n- Done: b\n- c - finished\n- d\n", ["line 4 open d"]),
        ("- [x] a\n## Risks\n- b\n", ["line 1 done a"]),
    ],
)  # fmt: skip
def test_each_task_is_a_unit_of_work(tmp_path: Path, text: str, expected: list[str]) -> None:
    assert list_rows(plan_file(tmp_path / "tasks.md", text)) == expected


def test_fields_that_belong_to_no_clear_task_are_refused(tmp_path: Path) -> None:
    with pytest.raises(WaggleError, match=r"look like fields .* on line 2\)"):
        plan_file(tmp_path / "a.md", "- a\n- Status: done\n- b\n- Status: open\n")


def test_containers_are_skipped_and_their_contents_awaited(tmp_path: Path) -> None:
    text = (
        "Issue key,Issue Type,Summary,Status,Parent,Blocked by\nA-1,Initiative,Shop,Funnel,,\n"
        "A-2,Epic,UI/UX,To Do,A-1,\nA-3,Story,a,To Do,A-2,\nA-4,Bug,b,To Do,,A-1\n"
        "A-5,Feature,Basket,To Do,,\nA-6,Story,c,To Do,A-5,\nA-7,Feature,d,To Do,,\n"
    )
    plan = plan_file(tmp_path / "jira.csv", text)
    assert list_rows(plan) == ["A-3 open a", "A-4 open b < A-3", "A-6 open c", "A-7 open d"]
    assert ([part.line for part in plan.outcome.skipped], plan.outcome.refused) == ([2, 3, 6], [])
