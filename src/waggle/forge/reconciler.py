"""One round of reconciling the log with the forge: observe, plan, apply.

A round that plans nothing takes no lease. Otherwise it takes the lease, syncs the log and plans
again, so that it acts on everything that the previous holder did. It needs no state of its own,
which is why it can be killed anywhere. A backlog of issues becomes tasks in batches, so the log
keeps the progress of a round that is killed or meets a long rate limit.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.git.remote import Remote
from waggle.base.git.transport import Transport
from waggle.base.utils.model import Model
from waggle.core.log.space import LocalSpace
from waggle.core.sync.git_sync import GitSync
from waggle.core.sync.withheld_commits import publish_withheld_commits
from waggle.forge.actions import Action, Plan, RoundFailure, StagePlanner, is_fatal
from waggle.forge.driver import ForgeDriver
from waggle.forge.findings import collect_findings
from waggle.forge.issue_stage import plan_issues
from waggle.forge.lease import ForgeLease, LeaseLostError
from waggle.forge.pacer import Pacer
from waggle.forge.pull_stage import plan_pull_requests
from waggle.forge.repository_stage import plan_repository_change
from waggle.forge.round import CommitRewriter, Round
from waggle.isolation.worktree.lfs_upload import upload_candidate_content
from waggle.workqueue.attention.forge_waits import ROUND_SUBJECT, RoundFindings, record_findings
from waggle.workqueue.settings.forge_settings import ForgeSettings

STAGES: tuple[StagePlanner, ...] = (plan_repository_change, plan_issues, plan_pull_requests)
PASSES_MAX = 6
"""How often a stage is planned and applied in one round. What remains is left for the next."""
NEW_TASKS_PER_BATCH = 20
"""Each batch costs a list of the issues and a push, and a killed round loses at most one."""
SYNC_TIMEOUT_S = 120.0


class ReportedAction(Model, frozen=True, kw_only=True):
    """An action, as it is reported."""

    subject: str
    action: str


class RoundReport(Model, frozen=True, kw_only=True):
    """What one round did."""

    done: tuple[ReportedAction, ...] = ()
    planned: tuple[ReportedAction, ...] = ()
    """What was not tried: in a dry run, after a failure, or because another device is busy."""
    failed: tuple[RoundFailure, ...] = ()
    notes: tuple[str, ...] = ()
    """What waits for a person."""
    busy: str = ""
    """Who holds the lease, if that kept this round from acting."""


def reconcile(  # noqa: PLR0913 - the options of a round are keywords
    space: LocalSpace,
    driver: ForgeDriver,
    settings: ForgeSettings,
    environ: Mapping[str, str],
    *,
    tests: Sequence[str],
    onto: str = "",
    dry_run: bool = False,
    wait_s: float = 0.0,
    rewrite: CommitRewriter | None = None,
    on_done: Callable[[ReportedAction], None] = lambda _step: None,
    pacer: Pacer | None = None,
) -> RoundReport:
    """Run one round, and report errors instead of raising them. Record what is left to a person.

    `tests` and `onto` are the queue's test commands and target. `wait_s` is how long to wait for
    the lease. `on_done` receives each action as soon as it has been applied. `pacer` is the one
    that `driver` was opened with.
    """
    round_ = Round(
        space,
        driver,
        settings,
        environ,
        tests=tests,
        onto=onto,
        is_dry_run=dry_run,
        rewrite=rewrite,
    )
    runner = _RoundRunner(round_, on_done, pacer or Pacer())
    runner.run_and_record_error(lambda: runner.run(wait_s))
    report = runner.build_report()
    if not dry_run:
        record_findings(space, runner.collect_findings(report.failed), onto)
    return report


def record_failure_to_connect(space: LocalSpace, error: WaggleError, onto: str) -> None:
    """Record that no round for the target `onto` could start, for example without a token."""
    failure = RoundFailure.from_error(ROUND_SUBJECT, error)
    record_findings(space, collect_findings(space, (), [failure], is_complete=False), onto)


def release_abandoned_lease(space: LocalSpace, wait_s: float) -> None:
    """Release the lease of a round that was cut short, or wait `wait_s` seconds for it to end.

    The log must have been pushed, because the next holder has to see what that round recorded.
    """
    lease = ForgeLease(space, _list_remotes(space)[0])
    lease.acquire(wait_s)  # this device can take over its own lease
    lease.release()


def _list_remotes(space: LocalSpace) -> list[Remote]:
    """Return the remotes of the log. The first one has the lease."""
    return sorted(space.resolve_remotes((), os.getcwd()), key=lambda remote: not remote.can_push)


def sync_log(
    round_: Round,
    remotes: Sequence[Remote],
) -> None:
    """Exchange logs with `remotes`. Raise `unreachable` if that fails for the first of them."""
    space = round_.space
    publish_withheld_commits(space, remotes)
    upload_candidate_content(space, remotes)  # `waggle sync` reports a failure
    transport = Transport(space.repository.common_dir, round_.environ, SYNC_TIMEOUT_S)
    hidden = space.get_distrusted_replicas()
    report = GitSync(space, transport, hidden=hidden).sync(remotes)
    round_.discard_snapshot()
    if trouble := report.remotes[0].trouble:
        raise WaggleError(
            "unreachable",
            f"waggle could not sync its log with the remote {remotes[0].name}, which it must do "
            f"before and after it changes issues and pull requests: {trouble.text}",
            trouble.next_step,
        )


def _to_step(action: Action) -> ReportedAction:
    return ReportedAction(subject=action.subject, action=action.describe())


class _RoundRunner:
    """Runs the stages and collects the report."""

    def __init__(
        self,
        round_: Round,
        on_done: Callable[[ReportedAction], None],
        pacer: Pacer,
    ) -> None:
        self._round = round_
        self._pacer = pacer
        self._on_done = on_done
        self._plans: dict[StagePlanner, Plan] = {}
        """The latest plan of each stage."""
        self._done: list[Action] = []
        self._failed: list[tuple[Action | None, RoundFailure]] = []
        self._holder = ""
        self._unannounced: set[tuple[str, str]] = set()
        """The waits that had no comment yet in some plan of this round."""
        self._has_tried_all = False

    def run(self, wait_s: float) -> None:
        round_ = self._round
        if round_.is_dry_run:
            self._plan_all_stages()
            return
        remotes = _list_remotes(round_.space)
        # This also publishes what a killed round left in the journal.
        is_synced = self.run_and_record_error(lambda: sync_log(round_, remotes))
        round_.new_tasks_max = 1  # one is reason enough to take the lease, and to plan again then
        if not self._plan_all_stages():
            self._has_tried_all = True
            return
        if not is_synced:
            return
        lease = ForgeLease(round_.space, remotes[0])
        try:
            self._holder = lease.acquire(wait_s)
            if not self._holder:
                round_.confirm_lease = self._pacer.keep_lease = lease.renew_if_due
                round_.record_own_login()  # the sync publishes it before the first comment
                sync_log(round_, remotes)
                self.run_and_record_error(lambda: self._apply_all_stages(remotes))
                sync_log(round_, remotes)
        finally:
            lease.release()

    def run_and_record_error(self, work: Callable[[], None]) -> bool:
        """Call `work` and return whether it succeeded."""
        try:
            work()
        except WaggleError as error:
            if error.code == "interrupted":
                raise
            self._failed.append((None, RoundFailure.from_error(ROUND_SUBJECT, error)))
            return False
        return True

    def _plan_all_stages(self) -> bool:
        """Plan the stages up to the first partial plan, and return whether any has an action."""
        for stage in STAGES:
            plan = self._plan_stage(stage)
            if plan.stopped_by:
                raise plan.stopped_by
            if plan.is_partial:
                break
        return any(plan.actions for plan in self._plans.values())

    def _plan_stage(self, stage: StagePlanner) -> Plan:
        try:
            plan = stage(self._round)
        except WaggleError as error:
            if is_fatal(error) or error.code == "interrupted":
                raise
            plan = Plan(failures=(RoundFailure.from_error(ROUND_SUBJECT, error),))
        self._plans[stage] = plan
        self._unannounced.update(wait.identity for wait in plan.waits if not wait.was_announced)
        return plan

    def _apply_all_stages(self, remotes: Sequence[Remote]) -> None:
        """Plan and apply the stages in turn, until none of them has anything left to do."""
        idle_count = 0
        for stage in STAGES * PASSES_MAX:
            done_before = len(self._done)
            if not self._apply_stage(stage, remotes):
                return
            idle_count = 0 if len(self._done) > done_before else idle_count + 1
            if idle_count == len(STAGES):
                break
        self._has_tried_all = True

    def _apply_stage(self, stage: StagePlanner, remotes: Sequence[Remote]) -> bool:
        """Plan and apply `stage`, batch by batch, and return whether the round can continue."""
        while True:
            tried_before = len(self._done) + len(self._failed)
            # An issue whose task could not be added is found again, and must not fill the batch.
            self._round.new_tasks_max = NEW_TASKS_PER_BATCH + len(self._failed)
            plan = self._plan_stage(stage)
            for action in plan.actions:
                # A forge may still show the old state, so a finished action is not repeated.
                if action not in self._done and not self._has_failed(action.subject):
                    self._round.confirm_lease()
                    if not self._apply_action(action):
                        return False
            if plan.stopped_by:
                raise plan.stopped_by
            if not plan.is_partial or len(self._done) + len(self._failed) == tried_before:
                return True
            try:
                sync_log(self._round, remotes)  # if this device dies, another goes on from here
            except WaggleError as error:  # the round's last sync tries again, and reports a failure
                if error.code == "interrupted":
                    raise

    def _has_failed(self, subject: str) -> bool:
        return any(failure.subject == subject for _, failure in self._failed)

    def _apply_action(self, action: Action) -> bool:
        """Apply `action`, and return whether the round can continue."""
        try:
            action.apply(self._round)
        except WaggleError as error:
            if error.code == "interrupted" or isinstance(error, LeaseLostError):
                raise
            failure = RoundFailure.from_error(action.subject, error, action.describe())
            self._failed.append((action, failure))
            return not is_fatal(error)
        self._done.append(action)
        self._on_done(_to_step(action))
        return True

    def collect_findings(self, failures: Sequence[RoundFailure]) -> RoundFindings:
        """Return what waits after this round, whose report has `failures`."""
        plans = self._plans.values()
        waits = [
            replace(wait, was_announced=wait.identity not in self._unannounced)
            for plan in plans
            for wait in plan.waits
        ]
        has_unread_stage = any(
            failure.subject == ROUND_SUBJECT for plan in plans for failure in plan.failures
        )
        is_complete = self._has_tried_all and not has_unread_stage
        return collect_findings(self._round.space, waits, failures, is_complete=is_complete)

    def _redact_token(self, failure: RoundFailure) -> RoundFailure:
        redact = self._round.driver.redact_token  # git's remote and its hooks may print the token
        return replace(
            failure,
            message=redact(failure.message),
            next_step=redact(failure.next_step),
            remedies=tuple(replace(item, label=redact(item.label)) for item in failure.remedies),
        )

    def build_report(self) -> RoundReport:
        plans = self._plans.values()
        tried = [*self._done, *(action for action, _ in self._failed)]
        failures = [failure for plan in plans for failure in plan.failures]
        failures += [failure for _, failure in self._failed]
        return RoundReport(
            done=tuple(map(_to_step, self._done)),
            planned=tuple(
                _to_step(action) for plan in plans for action in plan.actions if action not in tried
            ),
            failed=tuple(map(self._redact_token, dict.fromkeys(failures))),
            notes=tuple(dict.fromkeys(note for plan in plans for note in plan.notes)),
            busy=self._holder,
        )
