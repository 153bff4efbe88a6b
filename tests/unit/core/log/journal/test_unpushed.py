"""A withheld commit is kept by a pin or by a durable ref at every moment."""

from __future__ import annotations

from unittest import mock

from waggle.base.git.commit_objects import NEUTRAL_AUTHOR
from waggle.base.git.subprocess_git import EMPTY_TREE
from waggle.core.log.journal.unpushed import list_withheld_commits, withhold_commits
from waggle.core.log.space import LocalSpace


def test_ref_is_durable_before_the_pin_is_removed(space: LocalSpace) -> None:
    objects, calls = space.objects, mock.Mock()
    commit = objects.git.run_text("commit-tree", EMPTY_TREE, "-m", "x", env=NEUTRAL_AUTHOR)
    with (
        mock.patch.object(type(objects.refs), "fsync_ref", calls.fsync_ref),
        mock.patch.object(type(objects), "unpin_commits", calls.unpin_commits),
    ):
        withhold_commits(objects, space.name, [commit])
    assert [name for name, _, _ in calls.mock_calls] == ["fsync_ref", "unpin_commits"]
    assert list_withheld_commits(objects, space.name) == [commit]
