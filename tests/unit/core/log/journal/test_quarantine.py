"""Suspected secrets stay out of the log. They are quarantined, listed and can be released."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from waggle.base.errors import WaggleError
from waggle.core.log.audit import verify_logs
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal import quarantine
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.tasks import TaskAdd, list_visible_tasks
from waggle.core.votes.candidates import Candidate

if TYPE_CHECKING:
    from tests.conftest import World

ANN = Agent(name="ann")
SECRET = "ghp" + "_" + "a1B2c3D4e5F6g7H8i9J0k1L2m3N4o5P6q7R8"


def append_expecting_quarantine(space: LocalSpace, draft: Draft) -> WaggleError:
    with pytest.raises(WaggleError) as caught:
        space.append(draft, ANN)
    assert caught.value.code == "held"
    return caught.value


def dump_log(world: World, space: LocalSpace) -> str:
    """Return the full text of all segments and the journal."""
    space.commit_journal()
    git = world.git(space.repository, "log", "--glob=refs/waggle/*", "-p", "--root")
    rows = space.journal.read_entries(space.name, 0)
    return git + "".join(line.decode() for _, _, line in rows)


def test_suspect_text_is_quarantined_not_appended(space: LocalSpace) -> None:
    error = append_expecting_quarantine(
        space, Draft(body=TaskAdd(title="x", prompt=f"a\nuse {SECRET}"))
    )
    assert list_visible_tasks(space.refresh_view()) == []
    assert space.journal.get_head("main")[0] == 0
    (draft,) = quarantine.list_quarantined(space.objects, "main")
    assert space.objects.refs.get(f"refs/waggle-held,main,{draft.id}") == draft.id
    assert draft.id[:12] in error.message
    assert SECRET in draft.draft.encoded
    assert verify_logs(space).entries == 0


def test_error_names_location_and_rule_but_not_secret(space: LocalSpace) -> None:
    error = append_expecting_quarantine(
        space, Draft(body=TaskAdd(title="x", prompt=f"a\nuse {SECRET}"))
    )
    assert "prompt:2" in error.message
    assert "GitHub" in error.message
    output = f"{error.message} {error.next_step} {error!r}"
    assert not any(SECRET[i : i + 8] in output for i in range(len(SECRET) - 7))


def test_files_and_diffs_are_scanned(world: World, space: LocalSpace) -> None:
    task = world.add_task(space)
    body = Candidate(task=task.id, result="ab" * 16, files=("a/b.env",))
    in_file = append_expecting_quarantine(
        space, Draft(body=body, content={"a/b.env": f"x\ny={SECRET}".encode()})
    )
    assert "a/b.env:2" in in_file.message
    diff = (
        f"diff --git a/c.py b/c.py\n--- a/c.py\n+++ b/c.py\n@@ -1,0 +7,1 @@\n+token = '{SECRET}'\n"
    )
    in_diff = append_expecting_quarantine(space, Draft(body=body, diff=diff))
    assert "c.py:7" in in_diff.message
    world.add_task(space, "harmless")
    assert SECRET not in dump_log(world, space)


def test_one_suspect_entry_blocks_whole_batch(space: LocalSpace) -> None:
    drafts = [Draft(body=TaskAdd(title="fine")), Draft(body=TaskAdd(title=f"t {SECRET}"))]
    with pytest.raises(WaggleError, match="looks like"):
        space.append_all(drafts, ANN)
    assert list_visible_tasks(space.refresh_view()) == []


def test_release_appends_exactly_the_quarantined_entry(world: World, space: LocalSpace) -> None:
    task = world.add_task(space)
    body = Candidate(task=task.id, result="ab" * 16, files=("a/k", "b"), summary="é")
    content = {"a/k": f"k={SECRET}".encode(), "b": b"\x00\xff"}
    append_expecting_quarantine(space, Draft(body=body, content=content, key="once"))
    (draft,) = quarantine.list_quarantined(space.objects, "main")
    written = space.release_quarantined(draft.id[:10])
    assert quarantine.list_quarantined(space.objects, "main") == []
    (segment,) = space.commit_journal()
    for path, data in content.items():
        assert space.objects.read_file(segment.oid, f"content/{written.seq}/{path}") == data
    link = list(space.get_accepted_entries().iter_links(space.replica))[-1]
    assert link.envelope.key == "once"
    assert link.line.split(b",", 1)[1] == draft.draft.encoded.encode()[1:]
    assert verify_logs(space).sound


def test_releasing_unknown_id_raises_not_found(space: LocalSpace) -> None:
    append_expecting_quarantine(space, Draft(body=TaskAdd(title=SECRET)))
    with pytest.raises(WaggleError) as caught:
        space.release_quarantined("0" * 12)
    assert caught.value.code == "not_found"
    assert len(quarantine.list_quarantined(space.objects, "main")) == 1


def test_quarantining_same_draft_twice_stores_it_once(space: LocalSpace) -> None:
    draft = Draft(body=TaskAdd(title=SECRET))
    assert (
        append_expecting_quarantine(space, draft).message
        == append_expecting_quarantine(space, draft).message
    )
    assert len(quarantine.list_quarantined(space.objects, "main")) == 1
