"""A run's unfinished edits to shared files can be read back, and are not in the log."""

from __future__ import annotations

from functools import partial

import pytest

from waggle.agents.records.file_drafts import FileCheckpoint, FileDraft
from waggle.agents.runs.edit_checkpoints import read_run_edits, save_run_edits
from waggle.base.errors import NotFoundError
from waggle.core.files.merged_text import build_edit_draft
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.task_entries import TaskAdd

ME = Agent(name="ann")
EDITS = {"MEMORY.md": ("- a\n", "- a\n- b\n"), "notes/new.md": (None, ""), "old.md": ("x", None)}
UNPUSHED = "1" * 40


@pytest.fixture
def task(space):
    return space.append(Draft(body=TaskAdd(title="paint")), ME).id


def read(space, task):
    return read_run_edits(space, task, "run-1", space.replica)


def test_each_checkpoint_replaces_the_last_and_the_drafts_of_an_earlier_version(space, task):
    assert read(space, task) is None
    make_draft = partial(FileDraft, task=task, run="run-1", version=0)
    space.append(build_edit_draft(space, make_draft, "MEMORY.md", ("", "- old\n")), ME)
    assert read(space, task) == {"MEMORY.md": ("", "- old\n")}
    for edits in (EDITS, {}):
        save_run_edits(space, edits, task, "run-1", ME)
        assert read(space, task) == edits
        assert len(space.objects.refs.list_refs("refs/waggle-checkpoint,*")) == bool(edits)


def test_the_latest_checkpoint_that_is_here_stands_in_for_a_missing_one(space, task):
    missing = Draft(body=FileCheckpoint(task=task, run="run-1", commit=UNPUSHED))
    space.append(missing, ME)
    with pytest.raises(NotFoundError, match="has not arrived"):
        read(space, task)
    save_run_edits(space, EDITS, task, "run-1", ME)
    space.append(missing, ME)
    assert read(space, task) == EDITS


def test_a_line_that_looks_like_a_secret_is_left_out(space, task):
    token = "ghp_" + "aB3dE6gH9jK2mN5pQ8sT1vW4yZ7cF0iL3oR6"
    save_run_edits(space, {"MEMORY.md": ("", f"- a\n- {token}\n")}, task, "run-1", ME)
    assert read(space, task) == {"MEMORY.md": ("", "- a\n")}
