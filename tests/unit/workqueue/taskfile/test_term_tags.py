"""A line gives a question its lead, check and schema, and keeps them through every round trip."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.queue.importing_device import Device

from waggle.core.state import tasks
from waggle.core.state.question_terms import TermsError, is_counted
from waggle.interfaces.commands.taskfile.render import render
from waggle.interfaces.commands.tasks.add import TaskAddRequest, task_add
from waggle.workqueue.taskfile.line import (
    LineError,
    QueueLine,
    format_line,
    parse_line,
    starts_with_attribute,
)
from waggle.workqueue.taskfile.term_tags import HIDDEN_CHECK_REASON, describe_refused_terms

if TYPE_CHECKING:
    from tests.conftest import World

CHECK = '[[ "$(cat)" != "]" ]]'
SCHEMA = '{"enum":[[1],"]"]}'
LINE = f"- [answer] [lead: 2] [attempts:40] [check: {CHECK}] [schema: deck.json] which deck?\n"
TERMS = (2, 40, CHECK, SCHEMA)


@pytest.fixture
def device(world: World) -> Device:
    device = Device(world, "one")
    (device.root / "deck.json").write_text('{"enum": [[1], "]"]}\n')
    return device


def list_terms(device: Device) -> list[tuple[int, int, str | None, str]]:
    bodies = [task.body for task in tasks.list_visible_tasks(device.space.refresh_view())]
    assert all(map(is_counted, bodies))
    return [(body.lead, body.attempts, body.check, body.schema) for body in bodies]


def render_queue(device: Device) -> str:
    render(device.context, ".")
    return (device.root / "QUEUE.md").read_text()


@pytest.mark.parametrize(
    ("tags", "terms"),
    [
        ("[lead:2]", (2, 8, "", "")),
        ("[Lead: 2] [attempts:100] [agent:ann]", (2, 100, "", "")),
        (f"[check:{CHECK}]", (1, 4, CHECK, "")),
        ("[check:grep -q '[' %5D]", (1, 4, "grep -q '[' ]", "")),
        (f"[schema: {SCHEMA} ]", (0, 1, "", SCHEMA)),
    ],
)
def test_terms_are_parsed(tags: str, terms: tuple[int, int, str, str]) -> None:
    for text in (f"[answer] {tags} it's a[0]", f"{tags} [answer] it's a[0]"):
        line = parse_line(text)
        assert (line.lead, line.attempts, line.check, line.schema) == terms
        assert line.title == "it's a[0]"
        assert starts_with_attribute(text)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("[lead:2] q", "Add [answer]"),
        ("[answer] [lead:0] q", "from 1 to 100"),
        ("[answer] [lead:2] [attempts:1] q", "a lead of 2 is out of reach with [attempts:1]"),
        ("[answer] [lead:2] [attempts:101] q", "from 1 to 100"),
        ("[answer] [schema:{}] [attempts:17] q", "at most 16 without [lead:...]"),
        ("[answer] [check:] q", "is empty"),
        ("[answer] [check:a] [check:b] q", "appears twice"),
        ("[answer] [check:grep [] q", "is not closed"),
    ],
)
def test_invalid_terms_are_refused(text: str, reason: str) -> None:
    with pytest.raises(LineError, match=re.escape(reason)):
        parse_line(text)


def test_refused_terms_are_worded_from_the_problem_and_not_from_the_message() -> None:
    error = TermsError("usage", "any other words", "Add --answer, or omit --explain.")
    error.problem = "--lead 2 needs --attempts"
    described = describe_refused_terms(error)
    assert described == "[lead:2] needs [attempts:...]. Add [answer], or omit [explain]"


@pytest.mark.parametrize("title", ["write docs [lead: Ann]", "[schema: v2](a.md) is out of date"])
def test_titles_can_still_use_these_words(title: str) -> None:
    assert parse_line(title) == QueueLine(title=title)
    assert not starts_with_attribute(title)
    assert not starts_with_attribute("[check: the logs] is a note")


_PIECES = st.sampled_from([*"[]'\"\\%(/ a\n`<", "5D", "[check:", "[answer]"])
_VALUES = st.lists(_PIECES, min_size=1, max_size=8).map("".join).filter(str.strip)


@given(_VALUES, _VALUES, _VALUES)
def test_formatted_terms_parse_back(check: str, schema: str, title: str) -> None:
    line = QueueLine(title=title, wants_answer=True, lead=1, check=check, schema=schema)
    assert parse_line(format_line(line)) == line


def test_list_keeps_its_terms_through_imports_and_rewrites(device: Device) -> None:
    assert device.count_changes(LINE) == (1, 0, 0)
    assert device.count_changes(LINE) == (0, 0, 0)
    for old, new in (("lead: 2", "lead: 3"), ("!=", "="), ("deck.json", "{}")):
        (refusal,) = device.import_text(LINE.replace(old, new)).not_read
        assert "cannot be changed" in refusal.reason
    assert not device.import_text(LINE, rewrite=True).added
    rewritten = (device.root / "TODO.md").read_text()
    assert device.count_changes(rewritten.replace("which deck", "what deck")) == (0, 1, 0)
    assert list_terms(device) == [TERMS]


def test_rendered_queue_keeps_the_terms(world: World, device: Device) -> None:
    assert device.count_changes(render_queue(device) + LINE, "QUEUE.md") == (1, 0, 0)
    rendered = render_queue(device)
    (refusal,) = device.import_text(rendered.replace("!=", "="), "QUEUE.md").not_read
    assert "cannot be changed" in refusal.reason
    without_tags = re.sub(r"\[seq:1\].*\] which", "which", rendered)
    assert device.count_changes(without_tags, "QUEUE.md") == (0, 0, 0)
    (line,) = re.findall(r"- \[seq:1\].*\n", rendered)
    assert device.count_changes(line, "copy.md") == (0, 0, 0)
    other = Device(world, "two")
    assert other.count_changes(line) == (1, 0, 0)
    assert list_terms(device) == list_terms(other) == [TERMS]


def test_another_devices_check_is_not_rendered(world: World, device: Device) -> None:
    task_add(device.context, TaskAddRequest(title="which?", answer=True, check="sh own.sh"))
    own = render_queue(device)
    other = Device(world, "two")
    device.space.commit_journal()
    world.fetch_logs(other.space, device.space)
    rendered = render_queue(other)
    assert "own.sh" not in rendered
    assert other.count_changes(rendered.replace("which?", "which one?"), "QUEUE.md") == (0, 1, 0)
    for text in (render_queue(other), ""):
        copy = f"{text}- [answer] [check:...] something else\n"
        (refusal,) = other.import_text(copy, "QUEUE.md" if text else "TODO.md").not_read
        assert refusal.reason == HIDDEN_CHECK_REASON
    edited = own.replace("[seq:1]", "[x] [seq:1]")
    assert other.count_changes(edited, "THEIRS.md") == (0, 1, 0)


@pytest.mark.parametrize(
    "schema", ["../outside.json", "link.json", "ignored.json", ".git/a.json", ".", '{"type":1}']
)
def test_unusable_schema_adds_nothing(device: Device, schema: str) -> None:
    for name in ("../outside.json", "ignored.json", ".git/a.json"):
        (device.root / name).write_text("{}")
    (device.root / "link.json").symlink_to("../outside.json")
    (device.root / ".gitignore").write_text("ignored.json\n")
    text = f"# Questions\n- [answer] [schema:{schema}] which?\n"
    for dry_run in (True, False):
        (refusal,) = device.import_text(text, dry_run=dry_run).not_read
        assert refusal.line == 2
        assert "schema" in refusal.reason
    assert list_terms(device) == []


def test_check_is_made_portable(device: Device) -> None:
    text = f"- [answer] [check:sh {device.root}/ok.sh] which?\n"
    assert device.count_changes(text) == (1, 0, 0)
    assert device.count_changes(text) == (0, 0, 0)
    assert list_terms(device) == [(1, 4, "sh ./ok.sh", "")]


def test_term_after_the_title_is_noted(device: Device) -> None:
    (note,) = device.import_text("- [answer] which? [lead:2]\n").notes
    assert note.startswith("On line 1, [lead:...] is part of the title")
