"""A worker whose program is upgraded, or is at fault, does its tasks or exits with an error."""

from __future__ import annotations

from contextlib import closing
from unittest.mock import AsyncMock, Mock

import pytest
from tests.support.queue.queue_project import TEST, QueueProject, queue_project

from waggle.base import unexpected
from waggle.core.log.view import view
from waggle.interfaces.registry import REGISTRY
from waggle.workqueue.workers import delivery, running_attempts, task_runner

__all__ = ["queue_project"]

CHANGE = "open('one.py', 'w').write('X = 1')"


def test_a_worker_finishes_while_a_newer_version_opens_the_store(
    queue_project: QueueProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    run_attempt = task_runner.AttemptContext.run_attempt

    async def open_newer_view_and_run(self, plan, progress) -> None:
        with monkeypatch.context() as newer:
            newer.setattr(view, "_VERSION", 1000)
            operators = frozenset(self.space.config.operators)
            with closing(view.View(self.space.store_dir, "main", REGISTRY, operators)) as opened:
                opened.db.execute("ALTER TABLE task ADD COLUMN more")
        assert self.space.view.db.execute("SELECT count(*) FROM task").fetchone() == (1,)
        await run_attempt(self, plan, progress)

    monkeypatch.setattr(task_runner.AttemptContext, "run_attempt", open_newer_view_and_run)
    queue_project.task(CHANGE)
    queue_project.work(*TEST)
    assert "one.py" in queue_project.files()


def test_a_worker_whose_files_were_replaced_stops_and_a_restart_finishes(
    queue_project: QueueProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    queue_project.task(CHANGE)
    publish = Mock(side_effect=ImportError("cannot import name 'newer'"))
    with monkeypatch.context() as upgrade:
        upgrade.setattr(unexpected, "_INSTALLATION_AT_START", (0, 0))
        upgrade.setattr(delivery, "publish_commit", publish)
        stopped = queue_project.work(*TEST, status=1)
    assert "Restart this process" in stopped.result["error"]["next"]
    assert publish.call_count == 1
    queue_project.work(*TEST)
    assert "one.py" in queue_project.files()


def test_a_bug_fails_the_worker_even_if_it_does_not_repeat(
    queue_project: QueueProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    finish = AsyncMock(side_effect=AttributeError("newer"))
    monkeypatch.setattr(running_attempts, "ERROR_PAUSE_S", 0)
    monkeypatch.setattr(running_attempts, "finish_if_shared_only", finish)
    queue_project.task(CHANGE)
    stopped = queue_project.work(*TEST, status=1)
    assert (
        stopped.result["error"]["message"] == "an unexpected error occurred: AttributeError: newer"
    )
    assert finish.call_count < running_attempts.ERRORS_MAX
