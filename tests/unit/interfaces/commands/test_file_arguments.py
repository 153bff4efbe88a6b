"""An argument that starts with `@` is a file, a file that is missing, or a text."""

import pytest

from waggle.base.errors import WaggleError
from waggle.interfaces import system
from waggle.interfaces.commands.context import Context


@pytest.fixture
def context(tmp_path):
    (tmp_path / "My Notes").mkdir()
    for name in ("My Notes/task.md", "my next task", "README.md"):
        (tmp_path / name).write_text("content")
    return Context(cwd=str(tmp_path), environ={}, runtime=system.create_runtime())


@pytest.mark.parametrize("text", ["@My Notes/task.md", "@my next task", "@~/My Notes/task.md"])
def test_a_name_with_spaces_is_read(context, text, monkeypatch):
    monkeypatch.setenv("HOME", context.cwd)
    assert context.expand_file_argument(text) == "content"


@pytest.mark.parametrize(
    "text", ["@My Notes/tsak.md", "@My Notes/the new one.org", "@Old Notes/task.md", "@My Notes"]
)
def test_a_file_that_cannot_be_read_is_an_error_with_a_way_to_keep_the_text(context, text):
    with pytest.raises(WaggleError, match="cannot read") as caught:
        context.expand_file_argument(text)
    assert "space before the @" in caught.value.next_step
    assert context.expand_file_argument(f" {text}") == f" {text}"


@pytest.mark.parametrize(
    ("text", "is_doubtful"),
    [
        ("@alice please fix this", False),
        ("@ alice", False),
        ("@alice\nupdate README.md", False),
        ("@alice " + "very " * 2000 + "long", False),
        ("@alice please fix src/app.py", True),
        ("@alice write docs/new.md", True),
        ("@alice README.md", True),
        ("@src/app.py Document In new.md", True),
    ],
    ids=range(8),
)
def test_a_text_stays_a_text(context, text, is_doubtful):
    events = []
    context.on_event = events.append
    assert context.expand_file_argument(text) == text
    assert bool(events) == is_doubtful
