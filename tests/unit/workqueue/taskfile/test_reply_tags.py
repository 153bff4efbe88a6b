"""`[explain]` and `[vote-on:FIELD]` reach a question, and survive every round trip."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.queue.importing_device import Device

from waggle.core.state import tasks
from waggle.interfaces.commands.taskfile.render import render
from waggle.workqueue.taskfile.line import LineError, QueueLine, format_line, parse_line

LINE = "- [explain] [answer] [vote-on:team] [schema:ticket.json] [vote-on:due] who is it?\n"
_PIECES = st.sampled_from([*"[]'\\%,( a", "[explain]", "[vote-on:", "[answer]"])
_VALUES = st.lists(_PIECES, min_size=1, max_size=5).map("".join).filter(str.strip)


@pytest.fixture
def device(world):
    device = Device(world, "one")
    (device.root / "ticket.json").write_text('{"properties": {"team": {}, "due": {}, "why": {}}}')
    return device


def render_queue(device):
    render(device.context, ".")
    return (device.root / "QUEUE.md").read_text()


@given(_VALUES, _VALUES, st.booleans())
def test_formatted_tags_parse_back(title, field, explain):
    line = QueueLine(
        title=title, wants_answer=True, schema="{}", vote_on=(field,), wants_reasoning=explain
    )
    assert parse_line(format_line(line)) == line


def test_explain_stays_in_the_title_of_a_change():
    assert parse_line("[seq:1] [explain] the parser") == QueueLine(
        seq="1", title="[explain] the parser"
    )


@pytest.mark.parametrize(
    ("tags", "reason"),
    [
        ("[answer] [vote-on:a]", "needs a [schema:...]"),
        ("[answer] [schema:{}] [vote-on:a] [vote-on:]", "is empty"),
        ("[answer] [explain:no]", "takes no value"),
        ("[schema:{}] [vote-on:a]", "Add [answer]"),
    ],
)
def test_invalid_tags_are_refused(tags, reason):
    with pytest.raises(LineError, match=re.escape(reason)):
        parse_line(f"{tags} who?")


def test_tags_are_kept_and_cannot_be_changed(device):
    assert device.count_changes(LINE) == (1, 0, 0)
    (task,) = tasks.list_visible_tasks(device.space.refresh_view())
    assert (task.body.wants_reasoning, task.body.vote_on) == (True, ("due", "team"))
    for text, name in ((LINE, "TODO.md"), (render_queue(device), "QUEUE.md")):
        assert device.count_changes(text, name) == (0, 0, 0)
        for tag in ("[explain] ", "[vote-on:due] "):
            (refusal,) = device.import_text(text.replace(tag, ""), name).not_read
            assert "cannot be changed" in refusal.reason


@pytest.mark.parametrize("name", ["TODO.md", "QUEUE.md"])
def test_an_unknown_field_refuses_only_its_line(device, name):
    start = render_queue(device) if name == "QUEUE.md" else ""
    result = device.import_text(start + LINE.replace(":due", ":date") + "- fix the parser\n", name)
    (refusal,) = result.not_read
    assert "has 'team', 'due', 'why'" in refusal.reason
    assert len(result.added) == 1
