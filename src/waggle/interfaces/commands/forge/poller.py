"""A worker's rounds with the forge, and what it reports about them."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from threading import Event

from waggle.base.actions import Reason, UserAction, format_reason
from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_duration, join_sentences, sanitize_line
from waggle.forge import rate_limit
from waggle.forge.failure_text import describe_failure
from waggle.forge.pacer import Pacer
from waggle.forge.round_hooks import RefusedPush, RoundOptions
from waggle.interfaces.commands.attention.forge_reader import read_forge_waits
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.forge import rounds
from waggle.interfaces.commands.forge.rounds import ForgeProblem, ForgeSynced
from waggle.workqueue.attention.forge_items import needs_person
from waggle.workqueue.attention.forge_waits import ROUND_SUBJECT, ForgeWait, forget_waits
from waggle.workqueue.integration.work_settings import WorkSettings
from waggle.workqueue.settings.forge_settings import ForgeSettings
from waggle.workqueue.workers.worker_factory import WorkerFactory
from waggle.workqueue.workers.worker_setup import WorkerOptions

LEASE_WAIT_S = 10.0
"""Short, because a worker that is stopped waits for its current round."""
RELEASE_WAIT_S = 2.0
"""How long a stopped worker waits for a round that still holds the lease."""
UNCONFIGURED_INTERVAL_S = 3600.0
"""Without `[forge]` there is nothing to poll. A new target commit triggers a round anyway."""


class ForgePoller:
    """The worker's companion. It reports what waits once, not in every round."""

    def __init__(
        self,
        context: Context,
        factory: WorkerFactory,
        worker_name: str,
        check_attention: Callable[[], None],
    ) -> None:
        """Store the dependencies. `factory` has the worker's current policy and environment."""
        self._context = context
        self._factory = factory
        self._name = f"{worker_name}-forge"
        self._result: ForgeSynced | None = None
        self._is_round_unfinished = False
        self._check_attention = check_attention
        self._waits: list[ForgeWait] = []
        self._warnings: set[str] = set()
        self._refused_pushes: dict[str, RefusedPush] = {}
        self._may_have_waits = True
        """Whether the store may have any. An earlier worker may have left them."""
        self._reported: dict[tuple[str, str], bool] = {}
        """Whether it needs a person, for each wait that was reported and has not ended."""
        self._stopped = Event()
        self._allowance = rate_limit.IDLE_ALLOWANCE
        self._has_reported_slow_polls = False
        self.interval_s = UNCONFIGURED_INTERVAL_S
        self.problems: tuple[ForgeProblem, ...] = ()
        """The problems of the latest round."""

    def run_round(self, options: WorkerOptions) -> None:
        """Reconcile with the forge that the target's policy names now, if there is one."""
        policy = self._factory.get_policy()
        if policy.forge is None:
            self.interval_s, self.problems, self._result = UNCONFIGURED_INTERVAL_S, (), None
            self._forget_waits(options.onto)
            return
        self._may_have_waits = True
        self.interval_s = policy.forge.poll_seconds
        round_options = RoundOptions(
            forge=policy.forge,
            work=WorkSettings(onto=options.onto, tests=options.tests, setup=policy.setup),
            name=self._name,
            build_test_env=lambda: self._factory.test_env,
            wait_s=LEASE_WAIT_S,
            warnings=self._warnings,
            refused_pushes=self._refused_pushes,
        )
        self._is_round_unfinished = True
        pacer = Pacer(partial(self._pause, policy.forge.url, options.until_ms))
        self._result = self._reconcile(round_options, pacer)
        if pacer.has_seen_limit and not self._result.done:
            self._slow_idle_polls(policy.forge, pacer.charged_requests)

    def stop_waiting(self) -> None:
        """End a pause for the forge's rate limit, and start no other."""
        self._stopped.set()

    def _pause(self, url: str, until_ms: int | None, seconds: float) -> bool:
        """Wait for the rate limit of `url`, and return False if the worker ends first."""
        end_ms = self._context.runtime.now_ms() + seconds * 1000
        # The last round starts at the end time, and may pause too to deliver the agents' work.
        is_too_late = until_ms is not None and end_ms > until_ms + rate_limit.PAUSE_S_MAX * 1000
        if self._stopped.is_set() or is_too_late:
            return False
        self._context.emit("forge", rounds.describe_pause(url, seconds))
        return not self._stopped.wait(seconds)

    def _slow_idle_polls(self, forge: ForgeSettings, requests: int) -> None:
        """Delay the next poll if this one's `requests` exceed the worker's share of the limit."""
        self._allowance, wait_s = rate_limit.spend_idle_requests(
            self._allowance, self._context.runtime.now_ms(), requests
        )
        if wait_s <= self.interval_s:
            return
        self.interval_s = wait_s
        if not self._has_reported_slow_polls:
            self._has_reported_slow_polls = True
            self._context.emit(
                "forge",
                "This worker now checks the issues and pull requests less often than every "
                f"{format_duration(forge.poll_seconds)} (`poll_seconds`), to stay within the rate "
                f"limit of {forge.url}. The last check took {requests:,} requests. To check "
                "immediately, run `waggle forge sync`.",
            )

    def release_lease(self) -> None:
        """Release the forge's lease if the worker was stopped during a round."""
        if self._is_round_unfinished:
            from waggle.forge import reconciler  # slow to load, and most workers have no forge

            with suppress(WaggleError), self._context.open_space() as space:  # or else it expires
                reconciler.release_abandoned_lease(space, RELEASE_WAIT_S)

    def _forget_waits(self, onto: str) -> None:
        """Forget what waited for a forge that is gone, so that it is news if that returns."""
        if self._may_have_waits:
            # Without a forge they are not listed, so a record that stays does no harm.
            with suppress(WaggleError), self._context.open_space() as space:
                forget_waits(space, onto)
        self._may_have_waits = False
        self._waits = []

    def _reconcile(self, options: RoundOptions, pacer: Pacer) -> ForgeSynced:
        shared = self._context
        context = Context(  # a space belongs to one thread
            cwd=shared.cwd,
            environ=shared.environ,
            runtime=shared.runtime,
            space=shared.space_name,
            on_event=shared.on_event,
        )
        try:
            return rounds.run_round(context, options, pacer)
        except WaggleError as error:
            problem = ForgeProblem(
                subject=ROUND_SUBJECT,
                code=error.code,
                message=error.message,
                next_step=error.next_step,
            )
            return ForgeSynced(failed=(problem,))
        finally:
            with closing(context), suppress(WaggleError):  # the round has met that error too
                self._waits = read_forge_waits(context.space)

    def report_round(self) -> None:
        """Emit what waits after the latest round and did not before, and have it notified."""
        self._is_round_unfinished = False
        if self._result is not None:
            self.problems = self._result.failed
        waits = {wait.identity: wait for wait in (*self._waits, *self._list_unrecorded())}
        was_stopped = any(subject == ROUND_SUBJECT for subject, _ in self._reported)
        is_stopped = any(subject == ROUND_SUBJECT for subject, _ in waits)
        if self._result is not None and was_stopped and not is_stopped:
            self._context.emit("forge", "Syncing issues and pull requests works again.")
        for identity, wait in waits.items():
            if identity not in self._reported:
                self._report_wait(wait)
        reported = {identity: needs_person(wait) for identity, wait in waits.items()}
        if reported != self._reported:
            self._check_attention()
        self._reported = reported

    def _list_unrecorded(self) -> list[ForgeWait]:
        """Return the round's problems if the store has none, as when its disk is full."""
        if any(wait.is_failure for wait in self._waits):
            return []
        return [
            ForgeWait(
                subject=problem.subject,
                key=problem.code,
                reason=Reason(
                    describe_failure(problem.subject, problem.action, problem.message),
                    (UserAction(label=problem.next_step),),
                ),
                is_failure=True,
            )
            for problem in self.problems
            if problem.code != "busy"  # a device that holds the lease is doing the same work
        ]

    def _report_wait(self, wait: ForgeWait) -> None:
        text = f"{wait.subject}: {format_reason(wait.reason)}"
        text = sanitize_line(text, rounds.MESSAGE_CHARS_MAX)
        if wait.is_failure:
            self._context.emit("warning", join_sentences(text, "Agents keep working meanwhile."))
        else:
            self._context.emit("forge", text)
