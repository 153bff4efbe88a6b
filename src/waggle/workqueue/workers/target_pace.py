"""Notice when others push to the target more often than its tests can finish.

No test of the branch would then ever count. A worker settles the branch on the target's last tested
commit instead, so that it still finds the candidates that need a rebase. That branch never lands.
"""

from __future__ import annotations

from waggle.base.git.locate import Repository
from waggle.workqueue.integration.refs import find_latest_non_queue_commit
from waggle.workqueue.scheduling.snapshot import Snapshot

OVERTAKEN_RUNS_MAX = 3
"""The target is too fast once it has moved during this many runs before the branch has passed."""


class TargetPace:
    """Counts the test runs that an outside commit made obsolete."""

    def __init__(self, repository: Repository) -> None:
        self._repository = repository
        self._overtaken_runs = 0
        self.tested: Snapshot | None = None
        """The snapshot that the latest run started from."""

    @property
    def is_too_fast(self) -> bool:
        return self._overtaken_runs >= OVERTAKEN_RUNS_MAX

    def record_finished_run(self, snapshot: Snapshot) -> None:
        """Compare the target of the run that has just ended with that of the current `snapshot`."""
        before = (self.tested or snapshot).target.commit
        if before != snapshot.target.commit:
            old = find_latest_non_queue_commit(self._repository, before)
            if old != find_latest_non_queue_commit(self._repository, snapshot.target.commit):
                self._overtaken_runs += 1
        elif snapshot.has_passing_tip and snapshot.for_review_branch().has_passing_tip:
            self._overtaken_runs = 0

    def find_earlier_branch(self, snapshot: Snapshot) -> Snapshot | None:
        """Return the candidates of `snapshot` on the last tested target, if it is too fast."""
        if self.tested is None or not self.is_too_fast:
            return None
        return snapshot.with_earlier_target(self.tested)
