"""Run the commit hooks that `land` will need, so that nobody has to wait for them there."""

from __future__ import annotations

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.core.log.space import LocalSpace
from waggle.core.votes.verdicts import REASON_CHARS_MAX, Verdict
from waggle.isolation.worktree.hooks import find_commit_hooks
from waggle.testrunner.verdicts.gate import record_verdict
from waggle.workqueue.integration.branch_tests import QueueTests
from waggle.workqueue.integration.model import QueueState
from waggle.workqueue.landing.landing import HookRejectedError, run_hooks_on_commits
from waggle.workqueue.scheduling.snapshot import Snapshot


def record_hook_rejection(space: LocalSpace, queue: QueueState, error: HookRejectedError) -> bool:
    """Fail the candidate that a hook rejected. Return False if the operator has approved it."""
    candidate = queue.candidates[error.candidate]
    if candidate.approved:
        return False
    reason = error.rejection[:REASON_CHARS_MAX]
    verdict = replace(candidate.verdict or Verdict(kind="failed"), kind="failed", reason=reason)
    record_verdict(space, candidate.id, verdict)
    return True


class HookChecks:
    """Checks each tip of the branch once. The results are stored by `commit_hooks`."""

    def __init__(self) -> None:
        self._settled_tip = ""
        """The last tip that was checked, or that has no hooks."""
        self._due_tip = ""

    def is_due(self, tests: QueueTests, snapshot: Snapshot) -> bool:
        """Return whether the branch has passed its tests, and has hooks that were not checked."""
        landable = snapshot.for_landing()
        if not landable.branch.commits or landable.branch.blocked_reason:
            return False
        awaits_tests = bool(tests.branch_commands) and not snapshot.has_passing_tip
        if awaits_tests or landable.tip == self._settled_tip:
            return False
        if landable.tip != self._due_tip:
            env = tests.test_env
            if not find_commit_hooks(env.repository, landable.target.commit, env.environ).names:
                self._settled_tip = landable.tip
                return False
            self._due_tip = landable.tip
        return True

    async def run(self, tests: QueueTests, snapshot: Snapshot) -> HookRejectedError | None:
        """Run the hooks on what would land, and return the first rejection, if there is one."""
        landable, runner = snapshot.for_landing(), tests.runner
        self._settled_tip = landable.tip
        try:
            await run_hooks_on_commits(
                tests.test_env,
                landable.target.commit,
                landable.tip,
                runner.directory,
                runner.environments,
            )
        except HookRejectedError as error:
            return error
        except WaggleError as error:
            # No pass was stored, so `land` tries again. It explains why the hooks cannot run, or
            # have refused a revert, for which no candidate is to blame.
            if error.code not in {"environment", "failed"}:
                raise
        return None
