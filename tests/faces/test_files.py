"""`render` and `import`: the state as files, edited by hand, and entries again."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from tests.conftest import git
from tests.race.field import Field

from waggle.ops.pages.page import digest

PAGES = ("QUEUE.md", "FACTS.md", "MEMBERS.md")


@pytest.fixture
def notes(field: Field) -> Path:
    """A folder with the pages of a store with a few tasks."""
    field.json("init")
    first = field.json("task", "add", "build the thing")["task"]["id"]
    field.json("task", "add", "push to staging", "--depends", first)
    field.json("task", "add", "clean up", "--priority", "7", "--label", "later")
    render(field)
    return field.top / "notes"


def render(field: Field) -> dict[str, bool]:
    pages = field.json("render", "notes")["pages"]
    return {os.path.basename(one["path"]): one["written"] for one in pages}


def queue(folder: Path) -> list[str]:
    rows = (folder / "QUEUE.md").read_text().splitlines()
    return [row.removeprefix("- ") for row in rows if row.startswith("- ")]


def change(folder: Path, how: Callable[[str], str]) -> None:
    path = folder / "QUEUE.md"
    path.write_text(how(path.read_text()))


def take_in(field: Field, path: str = "notes/QUEUE.md") -> dict[str, Any]:
    return field.json("import", path)


def titles(field: Field, *words: str) -> list[str]:
    return sorted(one["title"] for one in field.json("task", "list", *words)["tasks"])


def test_the_queue_has_a_line_for_each_open_task(notes: Path) -> None:
    assert queue(notes) == [
        "[seq:1] build the thing",
        "[seq:3] [priority:7] [label:later] clean up",
        "[seq:2] [depends:1] push to staging",
    ]


def test_an_unchanged_state_leaves_the_files_untouched(field: Field, notes: Path) -> None:
    before = [(notes / name).stat() for name in PAGES]
    assert render(field) == dict.fromkeys(PAGES, False)
    after = [(notes / name).stat() for name in PAGES]
    assert [(one.st_ino, one.st_mtime_ns) for one in after] == [
        (one.st_ino, one.st_mtime_ns) for one in before
    ]
    field.json("fact", "add", "staging", "host", "10.0.0.7")
    assert render(field) == {"QUEUE.md": False, "FACTS.md": True, "MEMBERS.md": False}
    assert "- host: 10.0.0.7" in (notes / "FACTS.md").read_text()


def test_edits_of_the_queue_become_entries(field: Field, notes: Path) -> None:
    def edited(text: str) -> str:
        text = text.replace("- [seq:1] build the thing", "- [x] [seq:1] build the thing")
        text = text.replace("- [seq:3] [priority:7] [label:later] clean up\n", "")
        text = text.replace("push to staging", "push to production")
        return text + "[agent:deploy] [depends:2] tell everybody\n"

    change(notes, edited)
    done = take_in(field)
    assert (len(done["added"]), len(done["edited"]), len(done["removed"])) == (1, 2, 1)
    assert done["not_read"] == []
    assert titles(field, "--state", "open") == ["push to production", "tell everybody"]
    assert titles(field, "--state", "done") == ["build the thing"]
    shown = field.json("task", "show", done["added"][0])
    assert shown["task"]["holder"].endswith("/deploy")
    numbers = [row.split("]")[0] for row in queue(notes)]
    assert numbers == ["[seq:2", "[seq:4"], "the page shows the state as it is now"


@pytest.mark.parametrize(
    "saved",
    [
        lambda text: text.replace("\n", "\r"),
        lambda text: text.replace("\n", "\r\n"),
        lambda text: text.replace(" ", "\xa0"),
    ],
    ids=["old Macs' line ends", "Windows' line ends", "no-break spaces"],
)
def test_a_page_is_known_again_however_it_was_saved(
    field: Field, notes: Path, saved: Callable[[str], str]
) -> None:
    text = (notes / "QUEUE.md").read_text().replace("build the thing", "build it all")
    (notes / "QUEUE.md").write_bytes(saved(text).encode())
    done = take_in(field)
    assert (len(done["added"]), len(done["edited"]), len(done["removed"])) == (0, 1, 0)
    assert titles(field) == ["build it all", "clean up", "push to staging"]


def test_what_happened_meanwhile_stands_beside_the_edit(field: Field, notes: Path) -> None:
    change(notes, lambda text: text.replace("clean up", "clean up well"))
    task = field.json("task", "list", "--label", "later")["tasks"][0]["id"]
    words = ("--title", "clean up now", "--as", "other")
    field.json("task", "edit", task, *words)
    field.json("task", "add", "came meanwhile")
    take_in(field)
    assert "came meanwhile" in titles(field), "a task that the page never showed is none to remove"
    (conflict,) = field.json("task", "show", task)["conflicts"]
    assert {one["value"] for one in conflict["values"]} == {"clean up well", "clean up now"}
    assert any("[conflict:title]" in row for row in queue(notes))


def test_a_line_that_cannot_be_read_is_kept_marked_and_reported(field: Field, notes: Path) -> None:
    change(notes, lambda text: text + "- [priority:urgent] call home\n- water the plants\n")
    ran = field.waggle("import", "notes/QUEUE.md", "--json")
    assert ran.status == 11
    (lost,) = ran.object["not_read"]
    assert lost["text"] == "- [priority:urgent] call home"
    assert "water the plants" in titles(field)
    text = (notes / "QUEUE.md").read_text()
    assert f"<!-- waggle: {lost['reason']} -->\n\n- [priority:urgent] call home\n" in text
    change(notes, lambda text: text.replace("[priority:urgent]", "[priority:0]"))
    assert take_in(field)["not_read"] == []
    assert "call home" in titles(field)
    assert "Not understood" not in (notes / "QUEUE.md").read_text()


def test_the_same_edit_taken_in_twice_counts_once(field: Field, notes: Path) -> None:
    change(notes, lambda text: text + "- water the plants\n- water the plants\n")
    edited = (notes / "QUEUE.md").read_text()
    first = take_in(field)
    (notes / "QUEUE.md").write_text(edited)
    assert take_in(field)["added"] == first["added"]
    assert titles(field).count("water the plants") == 2


def test_the_same_line_on_a_page_that_looks_the_same_is_another_task(field: Field) -> None:
    field.json("init")
    folder = field.top / "notes"
    found = []
    for _ in range(2):
        render(field)
        assert queue(folder) == []
        change(folder, lambda text: text + "- water the plants\n")
        found += take_in(field)["added"]
        change(folder, lambda text: text.replace("- [seq:", "- [x] [seq:"))
        assert len(take_in(field)["edited"]) == 1
    assert len(set(found)) == 2


def test_nothing_that_somebody_wrote_is_written_over(field: Field, notes: Path) -> None:
    change(notes, lambda text: text + "- an edit\n")
    status, error = field.refused("render", "notes")
    assert (status, error["code"]) == (6, "would_lose")
    assert "waggle import" in error["next"]
    take_in(field)
    (notes / "FACTS.md").write_text((notes / "FACTS.md").read_text() + "my own notes\n")
    before = (notes / "QUEUE.md").read_bytes()
    field.json("task", "add", "more")
    assert field.refused("render", "notes")[1]["code"] == "would_lose"
    assert (notes / "QUEUE.md").read_bytes() == before, "all or nothing"


def test_a_platforms_own_files_stay_and_the_others_are_written(field: Field) -> None:
    field.json("init")
    field.json("task", "add", "count the bees")
    for name, text in {"MEMBERS.md": "Ann, Bob\n", "QUEUE.md": "- feed the bees\n"}.items():
        (field.top / name).write_text(text)
    pages = field.json("render")["pages"]
    assert [(one["written"], one["left"]) for one in pages] == [
        (False, True),
        (True, False),
        (False, True),
    ]
    assert (field.top / "MEMBERS.md").read_text() == "Ann, Bob\n"
    assert (field.top / "QUEUE.md").read_text() == "- feed the bees\n"
    (field.top / "FACTS.md").write_text("mine\n")
    assert field.refused("render")[1]["code"] == "would_lose", "there is nothing left to write"


@pytest.mark.parametrize("name", ["STATUS.md", "TODO.txt", "todo"])
def test_the_queue_can_have_a_file_of_any_name(field: Field, name: str) -> None:
    field.json("init")
    path = field.top / name
    path.write_text("# Status\n\n- feed the bees\n")
    assert "waggle import" in field.refused("render", name)[1]["next"]
    field.json("import", name)
    field.json("task", "add", "count the bees")
    assert [one["written"] for one in field.json("render", name)["pages"]] == [True]
    assert path.read_text().startswith("# Status\n\n- [seq:1] feed the bees\n")
    assert "- [seq:2] count the bees" in path.read_text()
    assert not (field.top / "QUEUE.md").exists()


def test_what_is_no_page_is_not_imported(field: Field, notes: Path) -> None:
    assert field.refused("import", "notes/nowhere.md")[1]["code"] == "not_found"
    assert field.refused("import", "notes/FACTS.md")[1]["code"] == "invalid"
    (notes / "QUEUE.md").write_bytes(b"\xff\xfe")
    assert field.refused("import", "notes/QUEUE.md")[1]["code"] == "invalid"
    page = f"<!-- waggle: queue {'0' * 16} -->\n- [seq:77] x\n"
    (notes / "QUEUE.md").write_text(page)
    status, error = field.refused("import", "notes/QUEUE.md")
    assert (status, error["code"]) == (3, "not_found")
    assert "line 2" in error["message"]
    assert field.refused("render", "notes")[1]["code"] == "not_found"
    assert (notes / "QUEUE.md").read_text() == page


def test_a_claim_of_another_device_is_theirs_to_give_up(field: Field, tmp_path: Path) -> None:
    git(tmp_path, "init", "-q", "--bare", "hub.git")
    field.git("remote", "add", "origin", str(tmp_path / "hub.git"))
    field.json("init")
    task = field.json("task", "add", "shared")["task"]["id"]
    field.json("sync")
    git(tmp_path, "clone", "-q", str(tmp_path / "hub.git"), "second")
    there = tmp_path / "second"
    field.json("init", cwd=there)
    field.json("sync", cwd=there)
    field.json("task", "take", task, "--as", "eve", cwd=there)
    field.json("sync", cwd=there)
    render(field)
    page = (field.top / "notes" / "QUEUE.md").read_text()
    (there / "QUEUE.md").write_text(page.replace("- [", "- [x] [") + "- new there\n")
    done = field.json("import", cwd=there)
    assert (len(done["added"]), done["edited"], done["removed"]) == (1, [task], [])
    field.json("task", "edit", task, "--state", "open", "--supersedes", "all", cwd=there)
    field.json("task", "remove", *done["added"], cwd=there)
    field.json("sync", cwd=there)
    field.json("sync")
    render(field)
    (row,) = queue(field.top / "notes")
    assert row.startswith("[seq:1] [agent:eve@")
    change(field.top / "notes", lambda text: text.replace(row, "[seq:1] shared"))
    ran = field.waggle("import", "notes/QUEUE.md", "--json")
    assert ran.status == 11
    assert "theirs to give up" in ran.object["not_read"][0]["reason"]


def test_a_queue_that_somebody_else_wrote_is_taken_over(field: Field) -> None:
    field.json("init")
    (field.top / "QUEUE.md").write_text(
        "# Ours\n\n[seq:142] build it\n[seq:143] [depends:142] [agent:deploy] push it\n- [ ] rest\n"
    )
    assert len(field.json("import")["added"]) == 3
    assert titles(field) == ["build it", "push it", "rest"]
    text = (field.top / "QUEUE.md").read_text()
    assert text.startswith("# Ours\n\n- [seq:1] build it\n- [seq:2] [depends:1] [agent:deploy] ")
    assert "\n- [ ] [seq:4] rest\n" in text
    again = field.json("import")
    assert not again["added"]
    assert not again["removed"]
    (field.top / "QUEUE.md").write_text("# Ours\n\nRead this first.\n")
    assert field.refused("import")[1]["code"] == "invalid"
    assert (field.top / "QUEUE.md").read_text() == "# Ours\n\nRead this first.\n"


def test_agents_are_told_what_stands_below_a_task(field: Field) -> None:
    field.json("init")
    text = "- mend it\n  - only on Safari\n  - [ ] test it\n\n  As Ann said.\n- rest\n"
    (field.top / "QUEUE.md").write_text(text)
    added = field.json("import")["added"]

    def told() -> set[str]:
        return {field.json("show", task)["prompt"] for task in added}

    mend = "mend it\n\nBelow it in the list stands:\n\n- only on Safari\n\nAs Ann said."
    assert told() == {mend, "test it", "rest"}
    change(field.top, lambda text: text.replace("mend it", "mend all").replace("Safari", "iOS"))
    assert len(take_in(field, "QUEUE.md")["edited"]) == 1
    assert told() == {mend.replace("it\n", "all\n", 1).replace("Safari", "iOS"), "test it", "rest"}
    assert not take_in(field, "QUEUE.md")["edited"]


def test_a_number_of_another_page_is_noted_and_nothing_waits_for_it(field: Field) -> None:
    field.json("init")
    line = "[seq:142] [depends:141] [agent:code-intel] [test:pytest -q] build frontend\n"
    (field.top / "QUEUE.md").write_text(line)
    done = field.json("import")
    assert "141" in done["notes"][0]
    task = field.json("task", "show", *done["added"])["task"]
    assert task["holder"].endswith("/code-intel")
    assert task["assignee"] == "code-intel"
    change(field.top, lambda text: text.replace(" [agent:code-intel]", ""))
    assert take_in(field, "QUEUE.md")["edited"] == done["added"]
    freed = field.json("task", "show", *done["added"])["task"]
    assert (freed["holder"], freed["assignee"]) == (None, "")
    assert task["depends"] == []
    (field.top / "QUEUE.md").write_text(f"- fine\n- [due:monday] {line}")
    assert "line 2" in field.refused("import")[1]["message"]
    assert titles(field) == ["build frontend"]


def test_a_page_of_an_earlier_version_is_read(field: Field, notes: Path) -> None:
    """Its lines had no bullets, and what it showed was kept without saying so."""
    text = (notes / "QUEUE.md").read_text().partition("\n")[2].replace("- [", "[").lstrip("\n")
    (kept,) = field.top.glob(".git/waggle/**/rendered/*/*.json")
    before = json.loads(kept.read_text())
    del before["bullets"], before["whole"]
    name = digest("queue", text)
    kept.with_name(f"{name}.json").write_text(json.dumps(before))
    head = f"<!-- waggle: queue {name} edit lines -->\n"
    (notes / "QUEUE.md").write_text(head + text + "water the plants\n")
    done = take_in(field)
    assert (len(done["added"]), done["edited"], done["removed"]) == (1, [], [])
    (notes / "QUEUE.md").write_text(head + text)
    assert render(field)["QUEUE.md"]
    assert "- [seq:1] build the thing" in (notes / "QUEUE.md").read_text()
