"""A worker's options, dependencies, name and final summary."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import Literal, Protocol

from msgspec import Struct

from waggle.agents.command_lines import is_endpoint
from waggle.base.errors import BusyError, WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.sqlite import hold_lock
from waggle.core.events import EventName
from waggle.core.log.space import LocalSpace
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.isolation.clients.pricing import SpendingLimits
from waggle.workqueue.effects.service import EffectContext
from waggle.workqueue.integration.branch_tests import QueueTests
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.settings.ci_outcome import CiStepOutcome
from waggle.workqueue.workers.background_sync import SyncOutcome
from waggle.workqueue.workers.task_runner import AttemptContext

WORKERS_MAX = 64
"""How many workers may run in one clone."""
AwaitedQuestions = Literal["none", "for a person", "all"]


class WorkerOptions(Struct, frozen=True, kw_only=True):
    """The options of a worker."""

    agents: tuple[str, ...]
    onto: str = ""
    tests: tuple[str, ...] = ()
    ci_steps: tuple[CiStepOutcome, ...] = ()
    """The steps of CI, if the user has not chosen the tests."""
    jobs: int = 1
    """The number of agents that run concurrently."""
    race: int = 1
    """The number of agents that attempt each task. One of their candidates is chosen."""
    joins: bool = True
    """Whether an idle agent joins a task that another agent is working on."""
    cheapest_first: bool = False
    """Whether agents are preferred by their price instead of by their order in `agents`."""
    labels: tuple[str, ...] = ()
    until_ms: int | None = None
    """The end time, or None to stop when nothing is left to do."""
    awaited_questions: AwaitedQuestions = "none"
    """The open questions that count as something left to do, if the worker has no agents."""
    manual_start_ms: int = 0
    """When a person started the worker, or 0 if a service manager may have done so."""
    max_tasks: int | None = None
    """How many tasks the worker takes before it exits."""
    allows_failing_target: bool = False
    """Whether agents start even if the target's tests have never started here."""
    land: bool = False
    """Whether the target moves whenever the branch passes."""
    budget: SpendingLimits = SpendingLimits()
    """The limits for a day across all devices, and for all attempts at one task."""
    has_policy: bool = True
    """False until the target has had a valid policy. No agent, test or landing starts before."""

    @property
    def has_coding_agent(self) -> bool:
        """Whether one of its agents can make a change, as an endpoint cannot."""
        return not all(map(is_endpoint, self.agents))


class WorkerConfig(Struct, frozen=True, kw_only=True):
    """A worker's configuration, valid until the target's policy changes."""

    options: WorkerOptions
    attempts: AttemptContext
    tests: QueueTests


class Companion(Protocol):
    """Work that runs beside the agents and may add to the log, such as a forge's reconciler."""

    interval_s: float
    """The time between two rounds, unless the queue changes earlier."""

    def run_round(self, options: WorkerOptions) -> None:
        """Do one round. It runs in a thread, never twice at once, and keeps its own errors."""

    def stop_waiting(self) -> None:
        """Make a round that is waiting for something give up, because the worker stops."""

    def report_round(self) -> None:
        """Report those errors. A round that the worker's stop cut short is not reported."""

    def release_lease(self) -> None:
        """Release what such a round still holds. The log has been pushed by then."""


class WorkerContext(Struct, frozen=True, kw_only=True):
    """A worker's external dependencies."""

    repository: Repository
    environ: Mapping[str, str]
    open_space: Callable[[], LocalSpace]
    sync: Callable[[], SyncOutcome]
    review_news: Callable[[LocalSpace], None]
    """Acts on other devices' new entries, however they came. An error stops the worker."""
    send: Callable[[], bool]
    """Pushes this device's log without fetching, and returns whether every remote has it."""
    sign_off: Callable[[], bool]
    """Like `send`, but as the worker's last act, which retires an invited device."""
    reload_config: Callable[[str], Awaitable[WorkerConfig | None]]
    """Returns the configuration for a new target commit, or None if the policy is unchanged.

    Raises an error if that policy does not allow any work.
    """
    now_ms: Callable[[], int]
    random_below: Callable[[int], int]
    """Returns a random integer below its argument, which spreads workers across tasks."""
    notify: Callable[[EventName, str, str], None]
    """Receives progress reports: the event name, a message and the task."""
    reserve: Callable[[str], bool] = lambda _task: True
    """Reserves a task in the ledger, if there is one. Returns False if another device has it."""
    unreserve: Callable[[str], None] = lambda _task: None
    """Releases that reservation."""
    knows_ledger: Callable[[], bool] = lambda: False
    """Returns whether there is a ledger as far as this device has seen, without contacting it."""
    look_for_ledger: Callable[[], None] = lambda: None
    """Asks the remote whether another device has created one."""
    get_failed_fetch: Callable[[], str] = lambda: ""
    """Returns why the last `sync` could not read a remote, or "" if it read them all."""
    keep_accepted_edits: Callable[[LocalSpace], Awaitable[None]] | None = None
    """Applies the edits that newly accepted candidates make to shared files."""
    companion: Companion | None = None
    effects: EffectContext | None = None
    observe: Callable[[Snapshot, int], None] = lambda _snapshot, _running: None
    """Receives each snapshot with the number of running attempts. An error stops the worker."""
    check_attention: Callable[[], None] = lambda: None
    """Has a person notified, in the background, of anything that has begun to wait for them."""
    finish_notifications: Callable[[], None] = lambda: None
    """Sends the last ones and waits, so that the worker's last push has their records."""
    record_failure: Callable[[str], None] = lambda _message: None
    """Keeps the repeated error that ends the worker, so that `waggle status` can show it."""


class WorkerSummary(Struct, frozen=True, kw_only=True):
    """The final snapshot of a worker, and what it started and landed."""

    snapshot: Snapshot
    started: int
    landed: tuple[str, ...]
    kept_both: dict[str, tuple[str, ...]] = {}
    """For each of `landed`: the files in which its merge kept two insertions."""
    not_landed: str | None = None
    """Why the branch's final tip could not land."""
    not_started: str | None = None
    """Why it started none of the ready tasks, and what to do about that."""
    not_reviewed: str | None = None
    """Which reviews stay owed because its reviewers failed, and what to do about that."""
    is_pushed: bool = True
    """False if it ran agents and could not push its log."""
    not_achieved: tuple[str, ...] = ()
    """The goals that it could not advance, and the schedules that cannot run."""


@contextlib.contextmanager
def acquire_worker_name(store_dir: str) -> Iterator[str]:
    """Lock and yield the lowest free worker name.

    A new worker reuses the name of a killed one, so it can take over that worker's claims
    immediately instead of waiting for them to expire.
    """
    for number in range(1, WORKERS_MAX + 1):
        with contextlib.ExitStack() as stack:
            try:
                stack.enter_context(
                    hold_lock(store_dir, f"{WORKER_NAME_PREFIX}{number}", wait_ms=0)
                )
            except BusyError:  # another worker has this name
                continue
            yield f"{WORKER_NAME_PREFIX}{number}"
            return
    raise WaggleError(
        "busy",
        f"no worker was started, because {WORKERS_MAX} workers are already running in this clone, "
        "which is the limit",
        "Wait for one of them to finish, or stop one, and then run the command again.",
    )
