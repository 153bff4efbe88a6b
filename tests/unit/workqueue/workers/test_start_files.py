"""A retry is told that its files hold the rejected change exactly when they do."""

from __future__ import annotations

from pathlib import Path

import pytest

from waggle.workqueue.integration.model import AttemptPlan
from waggle.workqueue.workers.start_files import prepare_start_commit


@pytest.mark.parametrize(
    ("later_files", "is_rejected", "is_applied", "is_told"),
    [
        pytest.param({"other": "x"}, True, True, True, id="applies"),
        pytest.param({"notes": "teammate"}, True, False, False, id="conflicts"),
        pytest.param({"notes": "attempt"}, True, False, False, id="adds nothing"),
        pytest.param({"other": "x"}, False, True, False, id="checkpoint"),
    ],
)
def test_prompt_names_the_rejected_change_only_if_it_was_applied(
    world, later_files, is_rejected, is_applied, is_told
):
    repository = world.create_repository()

    def commit(files):
        for name, text in files.items():
            Path(repository.work_tree, name).write_text(f"{text}\n")
        world.git(repository, "add", ".")
        world.git(repository, "commit", "-qm", "x")
        return world.git(repository, "rev-parse", "HEAD")

    change = commit({"notes": "old"}), commit({"notes": "attempt"})
    world.git(repository, "reset", "-q", "--hard", change[0])
    base = commit(later_files)
    plan = AttemptPlan(
        task="t", agent="claude", base=base, initial_change=change, continues_rejected=is_rejected
    )

    start_commit, adjusted = prepare_start_commit(repository, base, plan)

    assert (start_commit is not None) == is_applied
    assert ("already contain the rejected change" in adjusted.extra_prompt) == is_told
    has_conflict = later_files == {"notes": "teammate"}
    assert ("+attempt" in adjusted.extra_prompt) == has_conflict
    assert adjusted.has_conflicting_progress == has_conflict
