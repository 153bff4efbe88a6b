"""One device's rounds over the tasks of the effects that it offers, for `work` and `up`.

Each round derives everything from the log, the target and the ledger, so a process can be killed at
any point and another continues. Only the delays between failed tries are kept in memory.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import cache, partial

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.actions import format_reason
from waggle.base.errors import WaggleError
from waggle.base.git.transport import REMOTE_JOBS
from waggle.base.utils import local_files
from waggle.base.utils.ids import get_writer_name
from waggle.base.utils.text import end_sentence, join_sentences
from waggle.core.ledger import factory, requests
from waggle.core.ledger.answer_gate import require_open_gate
from waggle.core.ledger.effects import Effect
from waggle.core.ledger.once import acquire_file_lock
from waggle.core.ledger.requests import OfferedEffect
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.view.accepted_vector import join_accepted_head_ids
from waggle.core.state import claims, effect_tasks, fields
from waggle.core.state.answers import AnswersUsed
from waggle.core.state.assignees import matches_assignee
from waggle.core.state.effects import (
    MESSAGE_CHARS_MAX,
    EffectReport,
    list_unended_reports,
)
from waggle.core.state.task_lists import list_assigned_tasks, list_open_assigned_tasks
from waggle.core.state.tasks import Task, list_tasks_by_id, read_task_fields
from waggle.core.votes.candidate_entries import split_candidates
from waggle.core.votes.candidates import get_origin, iter_task_ids
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.workqueue.effects.dependency_holds import build_dependency_link
from waggle.workqueue.effects.facts import (
    FactReader,
    build_task_request,
    explain_invalid_order,
    list_needed_tasks,
)
from waggle.workqueue.effects.launcher import Launcher
from waggle.workqueue.effects.obstacle_reader import read_last_edit_ms, read_reason
from waggle.workqueue.effects.rule import EffectDecision, EffectFacts, decide_effect
from waggle.workqueue.integration.duplicate_tasks import find_duplicate_tasks
from waggle.workqueue.integration.task_targets import load_targets
from waggle.workqueue.integration.work_settings import WorkSettings, load_settings
from waggle.workqueue.scheduling.snapshot import take_snapshot

RETRY_DELAYS_MS = (10_000, 60_000, 300_000, 1_800_000)
"""The delay after the first, second, third and each later try that did not complete an effect."""
IDLE_INTERVAL_MS_MIN = 5000
"""The shortest time between two rounds while the log does not change."""
IDLE_LEDGER_POLLS = 4
"""That time for a remote with a rate limit, in polling intervals of its ledger."""


class EffectContext(Struct, frozen=True, kw_only=True):
    """The external dependencies and the scope of an `EffectService`."""

    environ: Mapping[str, str]
    worktrees_dir: str
    sync: Callable[[LocalSpace], None]
    """Syncs the logs, and raises `not_run` if entries of a trusted device may be missing."""
    notify: Callable[[Task, str], None]
    onto: str = ""
    """The only target to serve, or "" for all."""
    labels: tuple[str, ...] = ()


class _FailedTry(Struct, frozen=True):
    reason: str
    count: int
    retry_ms: int


class EffectService:
    """Claims, requests, starts and completes the tasks of this device's effects."""

    def __init__(self, space: LocalSpace, context: EffectContext) -> None:
        self._space = space
        self._context = context
        self._now_ms = space.runtime.now_ms
        self._merge_cache = MergeCache(space.repository)
        self._launcher = Launcher(space, context.environ, context.worktrees_dir)
        self._failures: dict[str, _FailedTry] = {}
        self._announced: dict[str, EffectDecision] = {}
        self._seen_log = ""
        self._last_round_ms = 0
        self._ledger_interval_ms = 0
        self._is_round_due = True
        self._expects_progress = False
        """Whether an effect is running on this device, or only waits for its `after`."""

    def poll(self, *, force: bool = False) -> bool:
        """Do a round if one is due, and return whether more will happen without anyone's help."""
        for key, end in self._launcher.collect_ended().items():
            # The rule ignores this if the ledger has another outcome.
            self._record_failure(
                key,
                end_sentence(f"The attempt to run this effect did nothing, and ended with {end}"),
            )
            self._is_round_due = True
        self._is_round_due = self._is_round_due or force or self._has_interval_passed()
        if self._is_round_due:
            path = local_files.LOCKS.get_path(self._space.store_dir, f"effects-{self._space.name}")
            lock_fd = acquire_file_lock(path)
            if lock_fd is not None:  # otherwise another process in this clone is in a round
                try:
                    self._run_round()
                finally:
                    os.close(lock_fd)
                    self._last_round_ms = self._now_ms()
        is_following = bool(self._launcher.list_followed_keys())
        return self._is_round_due or self._expects_progress or is_following

    def sync_logs(self) -> None:
        """Sync the logs, and raise `not_run` if entries of a trusted device may be missing."""
        self._context.sync(self._space)

    def detach(self) -> None:
        """Stop following the running effects. Their commands keep running."""
        self._launcher.detach()

    def _has_interval_passed(self) -> bool:
        elapsed_ms = self._now_ms() - self._last_round_ms
        if self._seen_log != join_accepted_head_ids(self._space.refresh_view()):
            return elapsed_ms >= self._ledger_interval_ms
        return elapsed_ms >= max(IDLE_INTERVAL_MS_MIN, IDLE_LEDGER_POLLS * self._ledger_interval_ms)

    def _run_round(self) -> None:
        self._is_round_due = self._expects_progress = False
        self._seen_log = join_accepted_head_ids(self._space.refresh_view())
        offers = requests.load_task_offers(self._space)
        self._link_arrived_dependencies(offers)
        pending = self._list_pending_tasks(offers)
        self._withdraw_from_other_tasks(pending)
        for task in pending:
            self._claim_task(task)
        fetch_records = cache(self._fetch_records)
        open_reader = cache(partial(self._open_reader, pending))
        for task in filter(self._is_in_scope, pending):
            offer = offers[task.body.assignee]
            key = effect_tasks.build_effect_key(task)
            records, failure = fetch_records(task.body.assignee)
            try:
                reader = open_reader(self._find_target(task))
                facts = reader.read_facts(task, offer, records, failure or self._get_failure(key))
                if self._advance_task(task, offer, facts):
                    self._is_round_due = True
                    return  # what was read is out of date for the other tasks
            except (WaggleError, OSError) as error:
                if REMOTE_JOBS.is_suspended:  # this process is stopping, and has interrupted git
                    return
                self._record_failure(key, _describe_error(error))
                self._report(task, EffectDecision("failed", _describe_error(error)))

    # --- reading ---------------------------------------------------------------------------------

    def _list_pending_tasks(self, offers: Collection[str]) -> list[Task]:
        db = self._space.refresh_view()
        assigned = list_assigned_tasks(db, offers, closed_among=iter_task_ids(db))
        pending = list(filter(self._is_pending, assigned))
        duplicates = find_duplicate_tasks(self._space) if pending else {}
        return [task for task in pending if task.id not in duplicates]

    def _is_pending(self, task: Task) -> bool:
        """Return whether `task` is open, or an older worker has let some other agent finish it."""
        if task.state != "done":
            return task.state == "open"
        db = self._space.refresh_view()
        registers = read_task_fields(db, task.id)
        result = fields.get_task_state_candidate(registers)
        if not result or not fields.is_bookkeeping("state", registers["state"].latest_head):
            return False
        if explain_invalid_order(self._space, task):
            return False
        author = get_writer_name(get_origin(db, result).author)
        return not matches_assignee(author, task.body.assignee)

    def _find_target(self, task: Task) -> str:
        """Return the target of `task`, else that of its dependencies, else the primary one."""
        needed = effect_tasks.list_all_dependencies(self._space.refresh_view(), [task])
        targets = load_targets(self._space, [task.id, *needed]).by_task
        if targets.get(task.id):
            return targets[task.id]
        inherited = {targets[other] for other in needed if targets.get(other)}
        if len(inherited) == 1:
            return inherited.pop()
        return (load_settings(self._space.store_dir) or WorkSettings()).onto

    def _is_in_scope(self, task: Task) -> bool:
        has_labels = set(self._context.labels).issubset(task.body.labels)
        return has_labels and self._context.onto in {"", self._find_target(task)}

    def _open_reader(self, pending: Sequence[Task], onto: str) -> FactReader:
        space = self._space
        tests = (load_settings(space.store_dir, onto) or WorkSettings()).branch_tests
        snapshot = take_snapshot(
            space,
            self._merge_cache,
            onto,
            tests,
            self._context.environ,
            is_read_only=True,
            is_complete=False,
            including=list_needed_tasks(space, pending),
        )
        return FactReader(space, self._merge_cache, snapshot, {task.id for task in pending})

    def _fetch_records(self, name: str) -> tuple[dict[str, Effect], str]:
        """Return the ledger's records of the effect `name`, or why they cannot be read."""
        try:
            ledger = factory.open_ledger(self._space, may_search=False)
            self._ledger_interval_ms = int(ledger.poll_interval_s * 1000)
            return self._launcher.fetch_records(name), ""
        except WaggleError as error:
            return {}, _describe_error(error)

    def _get_failure(self, key: str) -> str:
        failure = self._failures.get(key)
        if failure is None or self._now_ms() >= failure.retry_ms:
            return ""
        return failure.reason

    def _record_failure(self, key: str, reason: str) -> None:
        count = self._failures[key].count if key in self._failures else 0
        delay_ms = RETRY_DELAYS_MS[min(count, len(RETRY_DELAYS_MS) - 1)]
        self._failures[key] = _FailedTry(reason, count + 1, self._now_ms() + delay_ms)

    # --- acting ----------------------------------------------------------------------------------

    def _advance_task(self, task: Task, offer: OfferedEffect, facts: EffectFacts) -> bool:
        """Do what the rule says, and return whether that may have changed any facts."""
        name = task.body.assignee
        if facts.key in self._launcher.list_followed_keys():
            return False  # the end of its process causes a round
        decision = decide_effect(facts, self._now_ms())
        if decision.action or decision.state == "needs approval":
            requests.require_no_values(name, offer)
        if decision.action == "request":
            self._append(name, build_task_request(name, facts))
            return True
        if decision.action == "start":
            self._start_effect(task, offer, facts)
            return True
        record = facts.record
        if decision.state in {"done", "in doubt"}:
            self._launcher.remove_all_checkouts(facts.key)
        self._report(task, decision, facts)
        is_own_attempt = record is not None and record.runner == self._space.replica
        if decision.action == "delay" or (decision.state == "running" and is_own_attempt):
            self._expects_progress = True
        return decision.state == "done"

    def _start_effect(self, task: Task, offer: OfferedEffect, facts: EffectFacts) -> None:
        """Start the effect of `task`, unless the newest log, ledger or target changes `facts`."""
        name = task.body.assignee
        tree = self._launcher.check_out(facts.key, facts.commit)
        try:
            # This device may have been off while someone paused the work or rejected a change.
            self.sync_logs()
            with self._launcher.lock_effect(name) as lock:
                if self._read_facts_again(task, offer) != facts:
                    return
                self._pass_gate(facts)
                answers = [item.answer for item in facts.dependencies if item.answer]
                answers += [item.candidate for item in facts.answers]
                for batch in split_candidates(list(dict.fromkeys(answers))):
                    use = AnswersUsed(task=task.id, candidates=batch, effect=facts.key)
                    self._append(name, use)
                self._report(task, decide_effect(facts, self._now_ms()), facts)
                self._launcher.start(facts.key, offer, facts.commit, tree, lock, facts.answers)
        finally:
            if facts.key not in self._launcher.list_followed_keys():
                self._launcher.remove_checkout(tree)

    def _pass_gate(self, facts: EffectFacts) -> None:
        """Raise `not_run` unless the effect may act on its answers now, as for `once --after`."""
        given = {answer.question: answer.candidate for answer in facts.answers}
        tasks = list_tasks_by_id(self._space.refresh_view(), given)
        answers = [(task, given[task.id]) for task in tasks if task.body.wants_answer]
        require_open_gate(self._space, facts.key, answers)

    def _read_facts_again(self, task: Task, offer: OfferedEffect) -> EffectFacts | None:
        """Return the facts as they are now, or None if `task` itself has changed."""
        records = self._launcher.fetch_records(task.body.assignee)
        pending = self._list_pending_tasks(requests.load_task_offers(self._space))
        if task not in pending:
            return None
        reader = self._open_reader(pending, self._find_target(task))
        return reader.read_facts(task, offer, records, "")

    # --- writing ---------------------------------------------------------------------------------

    def _append(self, name: str, *bodies: Body) -> None:
        by = Agent(name=effect_tasks.build_agent_name(name))
        self._space.append_all([Draft(body=body) for body in bodies], by)

    def _link_arrived_dependencies(self, offers: Collection[str]) -> None:
        """Make each effect depend on the tasks that were unknown at its import, and exist now."""
        for task in list_open_assigned_tasks(self._space.refresh_view()):
            if task.body.assignee not in offers:
                continue
            link = build_dependency_link(self._space, task)
            # This device's write must not make an agent's dependencies look like a person's.
            if link and not explain_invalid_order(self._space, task):
                self._append(task.body.assignee, link)

    def _list_own_claims(self, name: str, task: str) -> list[claims.Claim]:
        writer = f"{self._space.replica}/{effect_tasks.build_agent_name(name)}"
        active = claims.list_active_claims(self._space.refresh_view(), task, self._now_ms())
        return [claim for claim in active if claim.by == writer]

    def _claim_task(self, task: Task) -> None:
        """Hold a long claim on an ordered `task`, which keeps workers of every version off it."""
        name = task.body.assignee
        if explain_invalid_order(self._space, task):
            return
        own = self._list_own_claims(name, task.id)
        if not own:
            active = claims.list_active_claims(self._space.refresh_view(), task.id, self._now_ms())
            over = tuple(item.id for item in active if not effect_tasks.is_effect_writer(item.by))
            claim = claims.TaskClaim(task=task.id, lease_s=claims.LEASE_S_MAX, over=over)
            reason = (
                "This effect is waiting for `waggle up`, or for a worker that takes tasks with "
                "its branch and labels."
            )
            report = EffectReport(task=task.id, offer=name, state="waiting", reason=reason)
            self._append(name, claim, report)
        elif own[0].ends_ms - self._now_ms() < claims.LEASE_S_MAX * 1000 // 2:
            self._append(name, claims.TaskRenew(claim=own[0].id, lease_s=claims.LEASE_S_MAX))

    def _build_releases(self, name: str, task: str) -> list[Body]:
        own = self._list_own_claims(name, task)
        return [claims.TaskRelease(claims=(claim.id,)) for claim in own]

    def _withdraw_from_other_tasks(self, pending: Sequence[Task]) -> None:
        """Let go of the tasks that were closed or reassigned, or whose effect is not offered."""
        wanted = {(task.id, task.body.assignee) for task in pending}
        for task, report in read_own_open_reports(self._space).items():
            if (task, report.offer) not in wanted:
                withdrawal = EffectReport(task=task, offer=report.offer, state="withdrawn")
                self._append(report.offer, withdrawal, *self._build_releases(report.offer, task))

    def _report(
        self, task: Task, decision: EffectDecision, facts: EffectFacts | None = None
    ) -> None:
        """Tell the user and the other devices about `decision`, if it is news to them."""
        name = task.body.assignee
        text = format_reason(
            read_reason(self._space, task, decision.reason, decision.obstacle, decision.other)
        )
        is_news = self._announced.get(task.id) != decision
        if is_news:
            self._announced[task.id] = decision
            self._context.notify(task, f"{name}: {decision.state}: {text}")
        report = self._build_report(task, decision, text)
        if facts is not None and facts.request is not None:
            report = replace(report, request=facts.request.id, commit=facts.request.commit)
            if facts.request.is_approved_unread:
                # With a commit, an older version would say that it is approved, and not the reason.
                report = replace(report, commit=None)
        if facts is not None and decision.action == "start":
            report = replace(report, commit=facts.commit, starts=True)
        if decision.state == "done":
            completion = effect_tasks.build_completion(self._space.refresh_view(), task.id)
            self._append(name, report, completion, *self._build_releases(name, task.id))
        elif report != read_own_open_reports(self._space).get(task.id) or (
            is_news and self._is_contradicted(report)
        ):
            self._append(name, report)

    def _build_report(self, task: Task, decision: EffectDecision, text: str) -> EffectReport:
        """Return the report of `decision`, whose `text` includes the remedies."""
        reason, cause = text[:MESSAGE_CHARS_MAX], decision.reason[:MESSAGE_CHARS_MAX]
        if self._space.scan_for_secrets(reason, place="reason"):
            reason = cause = (
                "The reason is not shown, because it may contain a secret. The device that runs "
                "the effect has printed it."
            )
        offer = task.body.assignee
        report = EffectReport(task=task.id, offer=offer, state=decision.state, reason=reason)
        if not decision.obstacle:
            return report
        other = decision.other or None
        report = replace(report, obstacle=decision.obstacle, other=other, cause=cause)
        if decision.state != "on hold":
            return report
        # Readers take a hold for outdated after a later edit, which this value makes it report on.
        return replace(report, edited_ms=read_last_edit_ms(self._space, task.id, decision.other))

    def _is_contradicted(self, report: EffectReport) -> bool:
        """Return whether `status` shows another report on the task than `report`."""
        standing = effect_tasks.read_standing_reports(self._space.read_snapshot()).get(report.task)
        return standing is not None and standing.body != report


def read_own_open_reports(space: LocalSpace) -> dict[str, EffectReport]:
    """Return this device's last report on each task that it has not finished with."""
    own_prefix = f"{space.replica}/{effect_tasks.build_agent_name('')}"
    reports = list_unended_reports(space.refresh_view(), own_prefix)
    return {report.body.task: report.body for report in reports}


def _describe_error(error: WaggleError | OSError) -> str:
    if isinstance(error, WaggleError):
        return join_sentences(f"waggle could not run this effect: {error.message}", error.next_step)
    return end_sentence(f"waggle could not run this effect: {error}")
