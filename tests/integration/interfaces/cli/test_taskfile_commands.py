"""`render` writes the state to files, and `import` turns manual edits into entries."""

from __future__ import annotations

import json
import os
import re
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from tests.conftest import git
from tests.support.race.workspace import Workspace

from waggle.core.state.prompts import NOTES_SEPARATOR
from waggle.workqueue.taskfile.header import compute_digest

PAGES = ("QUEUE.md", "FACTS.md", "MEMBERS.md")


@pytest.fixture
def notes(workspace: Workspace) -> Path:
    """Return a directory with the rendered files of a store that has a few tasks."""
    workspace.json("init")
    first = workspace.json("task", "add", "build the thing")["task"]["id"]
    workspace.json("task", "add", "push to staging", "--depends", first)
    workspace.json("task", "add", "clean up", "--priority", "7", "--label", "later")
    render(workspace)
    return workspace.repo_root / "notes"


def render(workspace: Workspace) -> dict[str, bool]:
    pages = workspace.json("render", "notes")["pages"]
    return {os.path.basename(item["path"]): item["written"] for item in pages}


def read_queue_lines(directory: Path) -> list[str]:
    rows = (directory / "QUEUE.md").read_text().splitlines()
    return [row.removeprefix("- ") for row in rows if row.startswith("- ")]


def edit_queue_file(directory: Path, transform: Callable[[str], str]) -> None:
    path = directory / "QUEUE.md"
    path.write_text(transform(path.read_text()))


def import_file(workspace: Workspace, path: str = "notes/QUEUE.md") -> dict[str, Any]:
    return workspace.json("import", path)


def list_titles(workspace: Workspace, *arguments: str) -> list[str]:
    return sorted(item["title"] for item in workspace.json("task", "list", *arguments)["tasks"])


def test_the_queue_has_a_line_for_each_open_task(notes: Path) -> None:
    assert read_queue_lines(notes) == [
        "[seq:1] build the thing",
        "[seq:3] [priority:7] [label:later] clean up",
        "[seq:2] [depends:1] push to staging",
    ]


def test_an_unchanged_state_leaves_the_files_untouched(workspace: Workspace, notes: Path) -> None:
    before = [(notes / name).stat() for name in PAGES]
    assert render(workspace) == dict.fromkeys(PAGES, False)
    after = [(notes / name).stat() for name in PAGES]
    assert [(item.st_ino, item.st_mtime_ns) for item in after] == [
        (item.st_ino, item.st_mtime_ns) for item in before
    ]
    workspace.json("fact", "add", "staging", "host", "10.0.0.7")
    assert render(workspace) == {"QUEUE.md": False, "FACTS.md": True, "MEMBERS.md": False}
    assert "- host: 10.0.0.7" in (notes / "FACTS.md").read_text()


def test_edits_of_the_queue_become_entries(workspace: Workspace, notes: Path) -> None:
    def apply_edits(text: str) -> str:
        text = text.replace("- [seq:1] build the thing", "- [x] [seq:1] build the thing")
        text = text.replace("- [seq:3] [priority:7] [label:later] clean up\n", "")
        text = text.replace("push to staging", "push to production")
        return text + "[agent:deploy] [depends:2] tell everybody\n"

    edit_queue_file(notes, apply_edits)
    imported = import_file(workspace)
    assert (len(imported["added"]), len(imported["edited"]), len(imported["removed"])) == (1, 2, 1)
    assert imported["not_read"] == []
    assert list_titles(workspace, "--state", "open") == ["push to production", "tell everybody"]
    assert list_titles(workspace, "--state", "done") == ["build the thing"]
    shown = workspace.json("task", "show", imported["added"][0])
    assert shown["task"]["holder"].endswith("/deploy")
    numbers = [row.split("]")[0] for row in read_queue_lines(notes)]
    assert numbers == ["[seq:2", "[seq:4"], "the file shows the current state"


@pytest.mark.parametrize(
    "convert",
    [
        lambda text: text.replace("\n", "\r"),
        lambda text: text.replace("\n", "\r\n"),
        lambda text: text.replace(" ", "\xa0"),
    ],
    ids=["old Macs' line ends", "Windows' line ends", "no-break spaces"],
)
def test_file_is_recognized_after_whitespace_conversion(
    workspace: Workspace, notes: Path, convert: Callable[[str], str]
) -> None:
    text = (notes / "QUEUE.md").read_text().replace("build the thing", "build it all")
    (notes / "QUEUE.md").write_bytes(convert(text).encode())
    imported = import_file(workspace)
    assert (len(imported["added"]), len(imported["edited"]), len(imported["removed"])) == (0, 1, 0)
    assert list_titles(workspace) == ["build it all", "clean up", "push to staging"]


def test_concurrent_changes_are_kept_alongside_file_edits(
    workspace: Workspace, notes: Path
) -> None:
    edit_queue_file(notes, lambda text: text.replace("clean up", "clean up well"))
    task = workspace.json("task", "list", "--label", "later")["tasks"][0]["id"]
    arguments = ("--title", "clean up now", "--as", "other")
    workspace.json("task", "edit", task, *arguments)
    workspace.json("task", "add", "came meanwhile")
    import_file(workspace)
    assert "came meanwhile" in list_titles(workspace), (
        "a task that the file never listed is not removed"
    )
    (conflict,) = workspace.json("task", "show", task)["conflicts"]
    assert {item["value"] for item in conflict["values"]} == {"clean up well", "clean up now"}
    assert any("[conflict:title]" in row for row in read_queue_lines(notes))


def test_unparsable_line_is_kept_marked_and_reported(workspace: Workspace, notes: Path) -> None:
    edit_queue_file(
        notes, lambda text: text + "- [priority:urgent] call home\n- water the plants\n"
    )
    ran = workspace.waggle("import", "notes/QUEUE.md", "--json")
    assert ran.status == 11
    (lost,) = ran.object["not_read"]
    assert lost["text"] == "- [priority:urgent] call home"
    assert "water the plants" in list_titles(workspace)
    text = (notes / "QUEUE.md").read_text()
    assert f"<!-- waggle: {lost['reason']} -->\n\n- [priority:urgent] call home\n" in text
    edit_queue_file(notes, lambda text: text.replace("[priority:urgent]", "[priority:0]"))
    assert import_file(workspace)["not_read"] == []
    assert "call home" in list_titles(workspace)
    assert "Not understood" not in (notes / "QUEUE.md").read_text()


def test_importing_the_same_edit_twice_applies_it_once(workspace: Workspace, notes: Path) -> None:
    edit_queue_file(notes, lambda text: text + "- water the plants\n- water the plants\n")
    edited = (notes / "QUEUE.md").read_text()
    first = import_file(workspace)
    (notes / "QUEUE.md").write_text(edited)
    assert import_file(workspace)["added"] == first["added"]
    assert list_titles(workspace).count("water the plants") == 2


def test_same_line_in_identical_later_file_adds_another_task(workspace: Workspace) -> None:
    workspace.json("init")
    directory = workspace.repo_root / "notes"
    added = []
    for _ in range(2):
        render(workspace)
        assert read_queue_lines(directory) == []
        edit_queue_file(directory, lambda text: text + "- water the plants\n")
        added += import_file(workspace)["added"]
        edit_queue_file(directory, lambda text: text.replace("- [seq:", "- [x] [seq:"))
        assert len(import_file(workspace)["edited"]) == 1
    assert len(set(added)) == 2


def test_render_never_overwrites_manual_edits(workspace: Workspace, notes: Path) -> None:
    edit_queue_file(notes, lambda text: text + "- an edit\n")
    status, error = workspace.expect_error("render", "notes")
    assert (status, error["code"]) == (6, "would_lose")
    assert "waggle import" in error["next"]
    import_file(workspace)
    (notes / "FACTS.md").write_text((notes / "FACTS.md").read_text() + "my own notes\n")
    before = (notes / "QUEUE.md").read_bytes()
    workspace.json("task", "add", "more")
    assert workspace.expect_error("render", "notes")[1]["code"] == "would_lose"
    assert (notes / "QUEUE.md").read_bytes() == before, "all or nothing"


def test_render_skips_existing_foreign_files(workspace: Workspace) -> None:
    workspace.json("init")
    workspace.json("task", "add", "count the bees")
    for name, text in {"MEMBERS.md": "Ann, Bob\n", "QUEUE.md": "- feed the bees\n"}.items():
        (workspace.repo_root / name).write_text(text)
    pages = workspace.json("render")["pages"]
    assert [(item["written"], item["left"]) for item in pages] == [
        (False, True),
        (True, False),
        (False, True),
    ]
    assert (workspace.repo_root / "MEMBERS.md").read_text() == "Ann, Bob\n"
    assert (workspace.repo_root / "QUEUE.md").read_text() == "- feed the bees\n"
    (workspace.repo_root / "FACTS.md").write_text("mine\n")
    assert workspace.expect_error("render")[1]["code"] == "would_lose", (
        "there is nothing left to write"
    )


@pytest.mark.parametrize("name", ["STATUS.md", "TODO.txt", "todo"])
def test_the_queue_can_have_a_file_of_any_name(workspace: Workspace, name: str) -> None:
    workspace.json("init")
    path = workspace.repo_root / name
    path.write_text("# Status\n\n- feed the bees\n")
    assert f"waggle import {path} --rewrite" in workspace.expect_error("render", name)[1]["next"]
    workspace.json("import", name, "--rewrite")
    workspace.json("task", "add", "count the bees")
    assert [item["written"] for item in workspace.json("render", name)["pages"]] == [True]
    assert path.read_text().startswith("# Status\n\n- [seq:1] feed the bees\n")
    assert "- [seq:2] count the bees" in path.read_text()
    assert not (workspace.repo_root / "QUEUE.md").exists()


def test_invalid_file_is_not_imported(workspace: Workspace, notes: Path) -> None:
    assert workspace.expect_error("import", "notes/nowhere.md")[1]["code"] == "not_found"
    assert workspace.expect_error("import", "notes/FACTS.md")[1]["code"] == "invalid"
    (notes / "QUEUE.md").write_bytes(b"\xff\xfe")
    assert workspace.expect_error("import", "notes/QUEUE.md")[1]["code"] == "invalid"
    page = f"<!-- waggle: queue {'0' * 16} -->\n- [seq:77] x\n"
    (notes / "QUEUE.md").write_text(page)
    status, error = workspace.expect_error("import", "notes/QUEUE.md")
    assert (status, error["code"]) == (3, "not_found")
    assert "line 2" in error["message"]
    assert workspace.expect_error("render", "notes")[1]["code"] == "not_found"
    assert (notes / "QUEUE.md").read_text() == page


def test_import_cannot_release_claim_of_another_device(
    workspace: Workspace, tmp_path: Path
) -> None:
    git(tmp_path, "init", "-q", "--bare", "hub.git")
    workspace.git("remote", "add", "origin", str(tmp_path / "hub.git"))
    workspace.json("init", "--remote", "origin")
    task = workspace.json("task", "add", "shared")["task"]["id"]
    workspace.json("sync")
    git(tmp_path, "clone", "-q", str(tmp_path / "hub.git"), "second")
    other_clone = tmp_path / "second"
    workspace.json("init", "--remote", "origin", cwd=other_clone)
    workspace.json("sync", cwd=other_clone)
    workspace.json("task", "take", task, "--as", "eve", cwd=other_clone)
    workspace.json("sync", cwd=other_clone)
    render(workspace)
    page = (workspace.repo_root / "notes" / "QUEUE.md").read_text()
    (other_clone / "QUEUE.md").write_text(page.replace("- [", "- [x] [") + "- new there\n")
    imported = workspace.json("import", cwd=other_clone)
    assert (len(imported["added"]), imported["edited"], imported["removed"]) == (1, [task], [])
    workspace.json("task", "edit", task, "--state", "open", "--supersedes", "all", cwd=other_clone)
    workspace.json("task", "remove", *imported["added"], cwd=other_clone)
    workspace.json("sync", cwd=other_clone)
    workspace.json("sync")
    render(workspace)
    (row,) = read_queue_lines(workspace.repo_root / "notes")
    assert row.startswith("[seq:1] [agent:eve@")
    edit_queue_file(workspace.repo_root / "notes", lambda text: text.replace(row, "[seq:1] shared"))
    ran = workspace.waggle("import", "notes/QUEUE.md", "--json")
    assert ran.status == 11
    assert "only that agent can release" in ran.object["not_read"][0]["reason"]


def test_ambiguous_edit_of_another_clones_file_suggests_a_working_command(
    workspace: Workspace, notes: Path
) -> None:
    shutil.rmtree(workspace.repo_root / ".git" / "waggle" / "rendered")
    edit_queue_file(notes, lambda text: text.replace("[priority:7]", "[priority:2]"))
    _, error = workspace.expect_error("import", "notes/QUEUE.md")
    assert "its task differ in `priority`" in error["message"]
    (command,) = re.findall("`waggle (task .*?)`", error["next"])
    edited = workspace.json(*command.split(), "--priority", "2")["task"]
    assert (edited["title"], edited["priority"]) == ("clean up", 2)


def test_handwritten_queue_file_is_tagged_on_request(workspace: Workspace) -> None:
    workspace.json("init")
    (workspace.repo_root / "QUEUE.md").write_text(
        "# Ours\n\n[seq:142] build it\n[seq:143] [depends:142] [agent:deploy] push it\n- [ ] rest\n"
    )
    assert len(workspace.json("import", "--rewrite")["added"]) == 3
    assert list_titles(workspace) == ["build it", "push it", "rest"]
    text = (workspace.repo_root / "QUEUE.md").read_text()
    assert text.startswith(
        "# Ours\n\n- [seq:142] build it\n- [seq:143] [depends:142] [agent:deploy] "
    )
    assert "\n- [ ] [seq:3] rest\n" in text
    again = workspace.json("import")
    assert not again["added"]
    assert not again["removed"]
    (workspace.repo_root / "QUEUE.md").write_text("# Ours\n\nRead this first.\n")
    assert workspace.expect_error("import")[1]["code"] == "invalid"
    assert (workspace.repo_root / "QUEUE.md").read_text() == "# Ours\n\nRead this first.\n"


def test_nested_text_becomes_part_of_the_prompt(workspace: Workspace) -> None:
    workspace.json("init")
    text = "- fix it\n  - only on Safari\n  - [ ] test it\n\n  As Ann said.\n- rest\n"
    (workspace.repo_root / "QUEUE.md").write_text(text)
    added = workspace.json("import")["added"]

    def read_prompts() -> set[str]:
        return {workspace.json("show", task)["prompt"] for task in added}

    first_prompt = "fix it\n\nBelow it in the list stands:\n\n- only on Safari\n\nAs Ann said."
    assert read_prompts() == {first_prompt, "test it", "rest"}
    edit_queue_file(
        workspace.repo_root,
        lambda text: text.replace("fix it", "fix all").replace("Safari", "iOS"),
    )
    assert len(import_file(workspace, "QUEUE.md")["edited"]) == 1
    assert read_prompts() == {
        first_prompt.replace("it\n", "all\n", 1).replace("Safari", "iOS"),
        "test it",
        "rest",
    }
    assert not import_file(workspace, "QUEUE.md")["edited"]


def test_text_views_omit_the_separator_before_nested_text(workspace: Workspace) -> None:
    workspace.json("init")
    (workspace.repo_root / "QUEUE.md").write_text("- fix it\n\n  As Ann said.\n")
    (task,) = workspace.json("import")["added"]
    for command in (("show",), ("task", "show")):
        text = workspace.waggle(*command, task).out
        assert "As Ann said." in text
        assert NOTES_SEPARATOR.strip() not in text


def test_unknown_dependency_number_is_noted_and_ignored(workspace: Workspace) -> None:
    workspace.json("init")
    line = "[seq:142] [depends:141] [agent:code-intel] [test:pytest -q] build frontend\n"
    (workspace.repo_root / "QUEUE.md").write_text(line)
    imported = workspace.json("import")
    assert "141" in imported["notes"][0]
    task = workspace.json("task", "show", *imported["added"])["task"]
    assert task["holder"].endswith("/code-intel")
    assert task["assignee"] == "code-intel"
    edit_queue_file(workspace.repo_root, lambda text: text.replace(" [agent:code-intel]", ""))
    assert import_file(workspace, "QUEUE.md")["edited"] == imported["added"]
    freed = workspace.json("task", "show", *imported["added"])["task"]
    assert (freed["holder"], freed["assignee"]) == (None, "")
    assert task["depends"] == []
    (workspace.repo_root / "QUEUE.md").write_text(f"- fine\n- [due:monday] {line}")
    assert "line 2" in workspace.expect_error("import", "--rewrite")[1]["message"]
    assert list_titles(workspace) == ["build frontend"]


def test_file_from_earlier_version_is_read(workspace: Workspace, notes: Path) -> None:
    """Its lines had no bullets, and its stored record had no format flags."""
    text = (notes / "QUEUE.md").read_text().partition("\n")[2].replace("- [", "[").lstrip("\n")
    (record_path,) = workspace.repo_root.glob(".git/waggle/**/rendered/*/*.json")
    before = json.loads(record_path.read_text())
    del before["bullets"], before["whole"]
    name = compute_digest("queue", text)
    record_path.with_name(f"{name}.json").write_text(json.dumps(before))
    head = f"<!-- waggle: queue {name} edit lines -->\n"
    (notes / "QUEUE.md").write_text(head + text + "water the plants\n")
    imported = import_file(workspace)
    assert (len(imported["added"]), imported["edited"], imported["removed"]) == (1, [], [])
    (notes / "QUEUE.md").write_text(head + text)
    assert render(workspace)["QUEUE.md"]
    assert "- [seq:1] build the thing" in (notes / "QUEUE.md").read_text()


def test_dry_run_and_refusal_create_no_store(workspace: Workspace) -> None:
    workspace.write({"tasks.md": "- [ ] 1. Add it\n\n## Notes\n- no database\n", "a.json": "{}"})
    ran = workspace.waggle("import", "tasks.md", "--dry-run")
    assert "would add 1 task, edit 0 and remove 0" in ran.out
    assert "the format kiro" in ran.out
    assert "line 4: - no database" in ran.out
    assert "a.json is not a task list" in workspace.expect_error("import", "a.json")[1]["message"]
    assert not (workspace.repo_root / ".git" / "waggle").exists()


def test_imported_question_is_decided_by_its_terms(workspace: Workspace) -> None:
    workspace.json("init")
    line = '- [answer] [check:[ "$(cat)" -gt 1023 ]] [schema:port.json] which port?\n'
    workspace.write({"TODO.md": line, "port.json": '{"type": "integer"}'})
    (task,) = import_file(workspace, "TODO.md")["added"]
    for name, text, state in (("ann", "80", "open"), ("bob", "8080", "done")):
        workspace.json("publish", task, "--text", text, "--as", name)
        assert workspace.json("task", "done", task, "--as", name)["task"]["state"] == state


def test_a_step_that_the_next_plan_repeats_is_named(workspace: Workspace) -> None:
    workspace.json("init")
    plan = workspace.repo_root / "PLAN.md"
    plan.write_text("### Task 1: Add a cart\n\n### Task 2: Update the README\n")
    _, repeated = tasks = import_file(workspace, "PLAN.md")["added"]
    for task in tasks:
        workspace.json("task", "done", task)
    assert repeated[:8] not in " ".join(import_file(workspace, "PLAN.md")["notes"])
    plan.write_text("### Task 1: Add refunds\n\n### Task 2: Update the README\n")
    assert repeated[:8] in " ".join(import_file(workspace, "PLAN.md")["notes"])
