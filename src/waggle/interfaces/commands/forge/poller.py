"""A worker's rounds with the forge, and what it reports about them."""

from __future__ import annotations

from contextlib import suppress

from waggle.base.errors import WaggleError
from waggle.forge.round_hooks import RoundOptions
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.forge import rounds
from waggle.interfaces.commands.forge.rounds import ForgeProblem, ForgeSynced
from waggle.workqueue.integration.work_settings import WorkSettings
from waggle.workqueue.workers.worker_factory import WorkerFactory
from waggle.workqueue.workers.worker_setup import WorkerOptions

LEASE_WAIT_S = 10.0
"""Short, because a worker that is stopped waits for its current round."""
RELEASE_WAIT_S = 2.0
"""How long a stopped worker waits for a round that still holds the lease."""
UNCONFIGURED_INTERVAL_S = 3600.0
"""Without `[forge]` there is nothing to poll. A new target commit triggers a round anyway."""


class ForgePoller:
    """The worker's companion. It reports a lasting problem or note once, not in every round."""

    def __init__(self, context: Context, factory: WorkerFactory, worker_name: str) -> None:
        """Store the dependencies. `factory` has the worker's current policy and environment."""
        self._context = context
        self._factory = factory
        self._name = f"{worker_name}-forge"
        self._result: ForgeSynced | None = None
        self._is_round_unfinished = False
        self._notes: tuple[str, ...] = ()
        self._reported: set[tuple[str, str]] = set()
        """The subject and error code of each problem that was reported and has not ended."""
        self.interval_s = UNCONFIGURED_INTERVAL_S
        self.problems: tuple[ForgeProblem, ...] = ()
        """The problems of the latest round."""

    def run_round(self, options: WorkerOptions) -> None:
        """Reconcile with the forge that the target's policy names now, if there is one."""
        policy = self._factory.get_policy()
        if policy.forge is None:
            self.interval_s, self.problems, self._result = UNCONFIGURED_INTERVAL_S, (), None
            return
        self.interval_s = policy.forge.poll_seconds
        round_options = RoundOptions(
            forge=policy.forge,
            work=WorkSettings(onto=options.onto, tests=options.tests, setup=policy.setup),
            name=self._name,
            build_test_env=lambda: self._factory.test_env,
            wait_s=LEASE_WAIT_S,
        )
        self._is_round_unfinished = True
        self._result = self._reconcile(round_options)

    def release_lease(self) -> None:
        """Release the forge's lease if the worker was stopped during a round."""
        if self._is_round_unfinished:
            from waggle.forge import reconciler  # slow to load, and most workers have no forge

            with suppress(WaggleError), self._context.open_space() as space:  # or else it expires
                reconciler.release_abandoned_lease(space, RELEASE_WAIT_S)

    def _reconcile(self, options: RoundOptions) -> ForgeSynced:
        shared = self._context
        context = Context(  # a space belongs to one thread
            cwd=shared.cwd,
            environ=shared.environ,
            runtime=shared.runtime,
            space=shared.space_name,
            on_event=shared.on_event,
        )
        try:
            return rounds.run_round(context, options)
        except WaggleError as error:
            problem = ForgeProblem(
                subject="forge", code=error.code, message=error.message, next_step=error.next_step
            )
            return ForgeSynced(failed=(problem,))
        finally:
            context.close()

    def report_round(self) -> None:
        """Emit the problems and notes of the latest round that the previous one did not have."""
        self._is_round_unfinished = False
        if (result := self._result) is None:
            return
        emit, self.problems = self._context.emit, result.failed
        # A device that holds the lease is doing the same work.
        problems = {
            (item.subject, item.code): item for item in result.failed if item.code != "busy"
        }
        was_stopped = any(subject == "forge" for subject, _ in self._reported)
        is_stopped = any(subject == "forge" for subject, _ in problems)
        if was_stopped and not is_stopped:
            emit("forge", "syncing works again")
        for key, problem in problems.items():
            if key not in self._reported:
                emit("warning", f"{rounds.format_problem(problem)} Agents keep working meanwhile.")
        for note in result.notes:
            if note not in self._notes:
                emit("forge", note)
        # A round that was cut short says nothing about the items that it did not reach.
        self._reported = {*problems, *(self._reported if is_stopped else ())}
        self._notes = (*{*self._notes, *result.notes},) if is_stopped else result.notes
