"""Run one agent on one task: its starting point, its prompt and the delivery of its candidate."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from functools import partial
from typing import Protocol

from msgspec import Struct, field
from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.agent_prices import is_free
from waggle.agents.logins.credentials import LoginManager
from waggle.agents.races.resume import build_resume_prompt_and_work
from waggle.agents.races.run_planning import build_next_run_plan
from waggle.agents.records.charges import build_charged_draft
from waggle.agents.records.remarks import list_comments_for_run
from waggle.agents.records.runs import Run, RunEnd, list_runs, list_worker_runs
from waggle.agents.reviews.answer_jury import AnswerJury, Judges, announce_named_judge
from waggle.agents.reviews.comparison import compare_candidates, release_comparisons
from waggle.agents.reviews.reviewer import describe_requested_changes
from waggle.agents.runs.attempt import AttemptRunner
from waggle.agents.runs.author_reports import quote_commit_message
from waggle.agents.runs.endpoint_attempt import EndpointAttempt, get_attempt_class
from waggle.agents.runs.inherited_edits import ContinuedWork
from waggle.agents.runs.instructions import build_commit_hook_prompt_hint, build_instructions
from waggle.agents.runs.run_context import BrokerPool, RunContext, RunOptions, prepare_for_agents
from waggle.agents.runs.sessions import EarlierWork, build_earlier_work
from waggle.agents.runs.submission import NOTE_CHARS_MAX, REFUSAL_CODES, DeliveryResult, Submission
from waggle.agents.runs.task_text import load_prompt_with_answers
from waggle.agents.runs.time_limits import REBASE_TIMEOUT_S
from waggle.base.errors import WaggleError
from waggle.base.unexpected import needs_restart
from waggle.base.utils.text import join_sentences
from waggle.core.events import Event
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.claims import TaskClaim, TaskRelease, TaskRenew
from waggle.core.state.pauses import find_active_pause
from waggle.core.state.task_lists import add_dependencies_and_parents, is_forge_task
from waggle.core.state.tasks import Task, find_task
from waggle.core.votes.candidates import get_origin
from waggle.core.votes.choices import ResultChosen
from waggle.core.votes.verdicts import Verdict
from waggle.core.winners import leaderboard
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.isolation.worktree import commits
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.workqueue.integration.loader import load_queue_state, read_tree_test_results
from waggle.workqueue.integration.model import LEASE_S, AttemptPlan, QueueState
from waggle.workqueue.records.forge import read_issue_links, read_revision_runs
from waggle.workqueue.records.forge_entries import ForgeRevision
from waggle.workqueue.scheduling.rivals import (
    group_rivals_by_task,
    is_lead_substantial,
    list_passing_ids,
)
from waggle.workqueue.settings.untrusted_tasks import ForgeGuard
from waggle.workqueue.workers import finished_runs, progress_text
from waggle.workqueue.workers.background import to_waggle_error
from waggle.workqueue.workers.delivery import Delivery, DeliveryContext, HoldTestSlot
from waggle.workqueue.workers.no_change import build_no_change_check
from waggle.workqueue.workers.owed_reviews import find_turn_to_compare, run_owed_review
from waggle.workqueue.workers.pull_request_prompt import describe_pull_request
from waggle.workqueue.workers.revision_prompts import (
    build_revision_prompt_and_work,
    describe_forge_requests,
)
from waggle.workqueue.workers.start_files import prepare_start_commit

TASK_DIR_CHARS = 16
"""The length of the task id prefix that names the directory of its attempts."""

JUDGE_RETRY_DELAYS_S = (5.0, 60.0)
"""The pauses after which finished work is judged again if judging it raised an error."""
_COMPARISON_SLOT = 0
"""Stands for a comparison among the runs that are being judged, whose slots start at 1."""


class NotJudgedError(WaggleError):
    """An agent's finished work could not be judged. The next worker resumes its run."""


class AttemptProgress(Struct, kw_only=True):
    """How far the agents under one claim have come."""

    working: int
    """How many of them have not submitted their work."""
    hold_test_slot: HoldTestSlot
    wakeup: asyncio.Event
    """Set when one of them submits its work."""
    authors: set[str] = field(default_factory=set)
    """Their names, as `replica/agent`."""
    list_busy_authors: Callable[[], set[str]] = set
    """Returns the names of all of this worker's agents on the same task."""
    stopped_ms: int | None = None
    """When the worker canceled them."""
    has_unsaved_work: bool = False
    """Whether one of them has ended without its final checkpoint."""


class ClosableBrokers(BrokerPool, Protocol):
    """Brokers that can be closed."""

    def close(self) -> None:
        """Close the broker sockets."""


class AttemptContext(Struct, frozen=True, kw_only=True):
    """The state that all attempts of a worker share."""

    space: LocalSpace
    by: Agent
    """The worker, which holds the claims."""
    logins: LoginManager
    open_brokers: Callable[[str], ClosableBrokers]
    merge_cache: MergeCache
    options: RunOptions
    delivery: DeliveryContext
    listen: Callable[[Event], None]
    bases: list[str] = field(default_factory=list)
    """The commits whose environments running agents use."""
    forge_guard: ForgeGuard = field(default_factory=ForgeGuard)

    # --- claims ----------------------------------------------------------------------------

    def claim_task(self, task: str, over: Sequence[str] = ()) -> str:
        """Claim a task for this worker and return the claim's id."""
        body = TaskClaim(task=task, lease_s=LEASE_S, over=tuple(over))
        return self.space.append(Draft(body=body), self.by).id

    def release_claim(self, claim: str) -> None:
        """Release a claim so that others can take the task."""
        self.space.append(Draft(body=TaskRelease(claims=(claim,))), self.by)

    async def keep_claim_alive(self, claim: str) -> None:
        """Renew a claim periodically until this coroutine is canceled."""
        while True:
            await asyncio.sleep(LEASE_S / 3)
            self.renew_claim(claim)

    def renew_claim(self, claim: str, lease_s: int = LEASE_S) -> None:
        """Extend a claim until `lease_s` from now."""
        self.space.append(Draft(body=TaskRenew(claim=claim, lease_s=lease_s)), self.by)

    # --- the attempt -----------------------------------------------------------------------

    async def run_attempt(self, plan: AttemptPlan, progress: AttemptProgress) -> None:
        """Run an agent on a task, test its change, and publish the candidate with its verdict."""
        with contextlib.ExitStack() as stack:
            # Prepare before planning the run, because a failed setup is not an attempt at the task.
            await self._hold_environment(plan.base, stack, [plan.agent])
            task = find_task(self.space.refresh_view(), plan.task)
            announce_named_judge(self.space, task, self.delivery.reviewers.named, self.by)
            run = self._find_resumable_run(
                task, plan, progress.authors | progress.list_busy_authors()
            )
            if run is None:
                run = self._plan_new_run(task, plan)
            else:
                # A resumed run has its own files.
                plan = replace(plan, continues_rejected=False, follows_failure=False)
                if run.command != command_lines.abbreviate_home(plan.agent):
                    plan = replace(plan, agent=run.command)
            progress.authors.add(f"{self.space.replica}/{run.name}")
            self.listen(Event(event="planned", task=task.id, slot=run.slot, agent=run.name))

            async def prepare_environment(commit: str) -> TestEnvironment:
                test_env = await self._hold_environment(commit, stack, [plan.agent])
                if is_forge_task(self.space.refresh_view(), task.id):
                    return test_env
                return self.forge_guard.reopen_for_local_task(test_env)

            await self._run_agent(task, run, plan, prepare_environment, progress)

    async def _hold_environment(
        self, commit: str, stack: contextlib.ExitStack, agents: Collection[str]
    ) -> TestEnvironment:
        """Return the environment of `commit` for `agents`, which is kept until `stack` closes."""
        self.bases.append(commit)
        stack.callback(self.bases.remove, commit)
        return await prepare_for_agents(self.delivery.tests.runner.environments, commit, agents)

    async def _run_agent(
        self,
        task: Task,
        run: Run,
        plan: AttemptPlan,
        prepare_environment: Callable[[str], Awaitable[TestEnvironment]],
        progress: AttemptProgress,
    ) -> None:
        base = run.base or plan.base
        test_env = await prepare_environment(base)
        options = self._build_run_options(plan)
        start_commit, plan = await asyncio.to_thread(
            prepare_start_commit, self.space.repository, base, plan
        )
        continued = plan.rebases or (plan.continues if start_commit else None)
        plan = self._add_history(plan, continued)  # threads cannot share the view
        prompt, earlier = self._build_prompt(task, run, plan)
        delivery = Delivery(self.delivery, task, run, plan, progress.hold_test_slot)
        submitted: list[Submission] = []

        async def publish(submission: Submission) -> DeliveryResult:
            submission = finished_runs.restore_submission(self.space, submission, adopted)
            submitted.append(submission)
            progress.working -= 1
            progress.wakeup.set()
            return await self._deliver(delivery, submission)

        brokers = self.open_brokers(task.id)  # after the last wait, where a stop would leak them
        attempt = get_attempt_class(run)(
            self.space,
            task,
            run,
            options,
            RunContext(
                test_env=test_env,
                brokers=brokers,
                logins=self.logins,
                prepare_environment=prepare_environment,
            ),
            self._build_listener(plan, delivery),
            prompt,
            publish=publish,
            start_commit=start_commit,
            earlier=earlier,
        )
        _apply_plan(attempt, plan, start_commit)
        attempt.check_no_change = build_no_change_check(self.delivery.tests, task, base)
        if not task.body.wants_answer:  # nobody joins a question
            attempt.on_finished = delivery.announce_finished_agent
        adopted = None
        try:
            if isinstance(attempt, EndpointAttempt):
                await attempt.answer_question()
                return
            tree = await attempt.get_or_create_worktree()
            adopted, delivery.plan = finished_runs.adopt_finished_work(attempt, plan)
            async with finished_runs.discard_exit_if_signaled(
                attempt, submitted, lambda: progress.stopped_ms
            ):
                await attempt.execute(tree)
        except asyncio.CancelledError:
            self._record_stop(attempt, "its worker stopped", submitted)
            raise
        except NotJudgedError as error:
            self._record_stop(attempt, error.message, submitted)
            raise
        finally:
            progress.has_unsaved_work |= attempt.checkpointer.has_unsaved_work
            await asyncio.to_thread(brokers.close)

    def _build_run_options(self, plan: AttemptPlan) -> RunOptions:
        limit = REBASE_TIMEOUT_S if plan.rebases else self.options.timeout_s
        directory = os.path.join(self.options.directory, plan.task[:TASK_DIR_CHARS])
        return RunOptions(
            directory=directory,
            jobs=self.options.jobs,
            checkpoint_s=self.options.checkpoint_s,
            timeout_s=limit,
            silence_s=self.options.silence_s,
            session=self.options.session,
        )

    async def _deliver(self, delivery: Delivery, submission: Submission) -> DeliveryResult:
        """Judge and publish `submission`. Raise NotJudgedError if that keeps raising an error."""
        delays_s = list(JUDGE_RETRY_DELAYS_S)
        while True:
            try:
                return await delivery.publish(submission)
            except Exception as cause:
                error = to_waggle_error(cause)
                if error.code in REFUSAL_CODES:
                    raise
                message = (
                    "the agent's work is saved, but waggle could not finish testing and "
                    f"recording it: {error.message}"
                )
                if not delays_s or needs_restart(error):
                    next_step = (
                        f"{error.next_step} The next `waggle work` in this clone tries again, "
                        "without rerunning the agent."
                    )
                    raise NotJudgedError(error.code, message, next_step) from cause
            message += f". waggle will try again in {delays_s[0]:g} s."
            self.listen(Event(event="warning", task=delivery.task.id, message=message))
            await asyncio.sleep(delays_s.pop(0))

    def _record_stop(self, attempt: AttemptRunner, note: str, submitted: list[Submission]) -> None:
        """End a run without an outcome. Its work is checkpointed, so any worker can continue."""
        note = command_lines.abbreviate_home(note)[:NOTE_CHARS_MAX]
        price = attempt.conversation.compute_price()
        end = RunEnd(
            task=attempt.task.id,
            slot=attempt.run.slot,
            status="stopped",
            note="" if self.space.scan_for_secrets(note, place="note") else note,
            tokens=attempt.conversation.tokens,
            cost_microusd=price.microusd,
            finished=finished_runs.describe_finished_work(attempt, submitted),
        )
        self.space.append(build_charged_draft(self.space, end), attempt.by)

    def _add_history(self, plan: AttemptPlan, continued: str | None) -> AttemptPlan:
        """Return `plan` with what people have asked for, and the message of what is `continued`."""
        if plan.revises:  # its own prompt has the latest request, which must come last
            return plan
        view = self.space.read_snapshot()
        text = describe_forge_requests(self.space, plan.task, filter(None, [continued]))
        if plan.rebases:  # a retry finds the user's reasons among the failed attempts
            text += describe_requested_changes(view, plan.task)
        if continued:
            text += quote_commit_message(self.space, continued)
            plan = replace(plan, message=get_origin(view.db, continued).commit_message or "")
        return replace(plan, extra_prompt=plan.extra_prompt + text)

    def _build_prompt(
        self, task: Task, run: Run, plan: AttemptPlan
    ) -> tuple[str, EarlierWork | None]:
        """Return the agent's prompt, and the conversation that it resumes, if any."""
        instructions = ""

        if not plan.rebases and task.id in read_issue_links(self.space.read_snapshot()):
            instructions = describe_pull_request(self.space, plan.agent, plan.base)
        if not task.body.wants_answer:
            instructions += build_instructions(
                plan.agent,
                (*self.delivery.tests.commands, *task.body.tests),
                build_commit_hook_prompt_hint(self.space.repository),
                has_notes=bool(plan.extra_prompt),
                is_rebase=bool(plan.rebases),
            )
        if plan.revises:
            prompt, earlier = build_revision_prompt_and_work(
                self.space, task, run, plan.revises, plan.feedback, plan.shared_commit
            )
            earlier = replace(earlier, message=f"{earlier.message}{plan.extra_prompt}")
            return f"{prompt}{plan.extra_prompt}{instructions}", earlier
        prompt = f"{load_prompt_with_answers(self.space, task)}{plan.extra_prompt}{instructions}"
        if plan.answered:
            return build_resume_prompt_and_work(self.space, task, run, plan.answered, prompt)
        command = command_lines.resolve_agent_spec(plan.agent)
        if not (plan.rebases and (command.preset or command.acp)):
            return prompt, None
        local_runs = list_runs(self.space.refresh_view(), task.id, self.space.replica)
        author = next((item for item in local_runs if item.candidate == plan.rebases), None)
        earlier = build_earlier_work(self.space, author, run, prompt)
        return prompt, replace(earlier, candidate=plan.rebases)

    def _build_listener(self, plan: AttemptPlan, delivery: Delivery) -> Callable[[Event], None]:
        """Return a listener that adds what an attempt starts from, and the verdict at its end."""
        description = progress_text.describe_start(plan)
        name = command_lines.resolve_agent_spec(plan.agent).name

        def listen(event: Event) -> None:
            verdict = delivery.verdict
            if event.event == "started":
                message = event.message or description
                if event.agent != name:
                    note = f"{event.agent} is another run of {name}"
                    message = f"{message} ({note})" if message else note
                event = replace(event, message=message or None)
            elif event.event == "ended" and verdict is not None:
                if verdict.is_accepted and verdict.unexcused_failures:
                    reason = (
                        "Some tests could not check this change, because they already fail "
                        "without it."
                    )
                    verdict = Verdict(kind="needs_review", reason=reason)
                message = progress_text.describe_end(event.message or "", verdict)
                if verdict.is_review_owed and not plan.is_race:
                    message = join_sentences(message, "The change has not been reviewed yet.")
                event = replace(event, verdict=verdict.kind, message=message)
            elif event.event == "ended" and event.message:
                event = replace(event, message=progress_text.describe_end(event.message, None))
            self.listen(event)

        return listen

    async def run_race(self, plans: Sequence[AttemptPlan], progress: AttemptProgress) -> None:
        """Run several agents on a task, and choose the best candidate once all have ended."""
        task, attempts = plans[0].task, (self.run_attempt(plan, progress) for plan in plans)
        outcomes = await asyncio.gather(*attempts, return_exceptions=True)
        outcomes += await asyncio.gather(self.choose_result(plans[0]), return_exceptions=True)
        errors = [error for error in outcomes if isinstance(error, BaseException)]
        errors.sort(key=lambda error: not isinstance(error, NotJudgedError))
        for error in errors[1:]:  # only one can be raised
            self.listen(Event(event="warning", task=task, message=str(error) or repr(error)))
        if errors:
            raise errors[0]

    async def choose_result(self, plan: AttemptPlan) -> None:
        """Record which answer or change represents the task of `plan`, or review that change."""
        if plan.reviews:
            await self._review_candidate(plan.task, plan.reviews)
            return
        task = find_task(self.space.refresh_view(), plan.task)
        announce_named_judge(self.space, task, self.delivery.reviewers.named, self.by)
        if not task.body.wants_answer:
            await self.delivery.tests.wait_for_baseline(plan.base)
            await self.choose_candidate(plan.task)
            return
        runner = self.delivery.tests.runner
        jury = AnswerJury(
            space=self.space,
            task=plan.task,
            judges=self.list_judges(plan.resting_agents),
            by=self.by,
            base=plan.base,
            environments=runner.environments,
            directory=runner.directory,
            check_timeout_s=runner.settings.timeout_s,
            report=lambda event, text: self.listen(
                Event(event=event, task=plan.task, message=text)
            ),
            may_ask=lambda judge: plan.may_pay_judges or is_free(judge),
        )
        with contextlib.ExitStack() as stack:
            await self._hold_environment(plan.base, stack, jury.judges.list_specs().values())
            await jury.decide()

    def list_judges(self, resting_agents: Collection[str] = ()) -> Judges:
        """Return the agents that vote on answers. Those at a usage limit do only if all are."""
        reviewers = self.delivery.reviewers
        available = [agent for agent in reviewers.pool if agent not in resting_agents]
        if not Judges(agents=available).list_specs():
            available = list(reviewers.pool)
        return Judges(named=reviewers.named, agents=available)

    async def choose_candidate(self, task: str) -> None:
        """Compare the passing candidates of `task`, review the leader, and record the choice.

        The choice is written last, so that any worker can repeat this if it is interrupted.
        """
        compared: tuple[str, ...] = ()
        while True:  # each review can change the ranking
            queue_state = self._load_task_state(task)
            rivals = group_rivals_by_task(queue_state).get(task, [])
            passing = list_passing_ids(rivals)
            if len(passing) > 1 and passing != compared:
                if not await self._compare_candidates(queue_state, task, passing):
                    return  # the task waits until the reviewer has compared them
                compared = passing
            ranked = leaderboard.rank_among(self.space, task, {item.id for item in rivals})
            order = (place.candidate.id for place in ranked.places)
            choices = [queue_state.candidates[item] for item in order if item in passing]
            if not any(item.awaits_choice for item in choices):
                # Other work may be based on the current candidate, so a tie does not replace it.
                choices = choices[:1] if is_lead_substantial(ranked) else []
            winner = next((item for item in choices if not item.chosen), None)
            due = winner and queue_state.find_due_review(winner.id, ranked.finding)
            if not due:
                break
            was_reviewed = await self._review_candidate(task, due)
            if not was_reviewed:  # the branch leaves the task out until it is
                break
        if winner:
            self.space.append(Draft(body=ResultChosen(candidate=winner.id)), self.by)
        if len(rivals) > 1:
            self.listen(Event(event="tested", task=task, message=ranked.finding.line))

    def _load_task_state(self, task: str) -> QueueState:
        needed = add_dependencies_and_parents(self.space.refresh_view(), [task])
        return load_queue_state(self.space, self.delivery.tests.branch_commands, needed)

    async def _review_candidate(self, task: str, candidate: str) -> bool:
        with self._judging_candidates(task, "reviewed"):
            return await run_owed_review(self.delivery, self._load_task_state(task), candidate)

    @contextlib.contextmanager
    def _judging_candidates(self, task: str, step: str) -> Iterator[None]:
        """Keep the test environments during a `step`, and turn its error into NotJudgedError."""
        self.delivery.publishing.add((task, _COMPARISON_SLOT))
        try:
            yield
        except WaggleError as error:
            raise NotJudgedError(
                error.code,
                f"the task's candidates are saved, but could not be {step}: {error.message}",
                f"{error.next_step} The next `waggle work` tries again.",
            ) from error
        finally:
            self.delivery.publishing.discard((task, _COMPARISON_SLOT))

    async def _compare_candidates(
        self, queue_state: QueueState, task_id: str, passing: Sequence[str]
    ) -> bool:
        """Compare `passing` by their tests and by the reviewer. Return False if that stays owed.

        Raise NotJudgedError if the tests cannot be run.
        """

        def report(message: str) -> None:
            self.listen(Event(event="testing", task=task_id, message=message))

        task, delivery = find_task(self.space.refresh_view(), task_id), self.delivery
        turn = find_turn_to_compare(delivery, queue_state, task_id, passing)
        if turn is None or turn.due_ms > self.space.runtime.now_ms():
            return False
        if turn.agent and (
            find_active_pause(self.space.refresh_view()) or delivery.reviewers.is_held()
        ):
            return False
        # A race waits for its choice, but an accepted candidate could land during the review.
        could_land = any(queue_state.candidates[candidate].accepted for candidate in passing)
        is_review_owed = could_land and bool(turn.agent)
        rank = partial(leaderboard.rank_among, self.space, task_id, passing)
        with self._judging_candidates(task_id, "compared"):
            runner = (await delivery.tests.with_extra_commands(task.body.tests)).runner
            await compare_candidates(
                runner, task, report, among=passing, is_review_owed=is_review_owed
            )
            if turn.agent and not await delivery.request_comparison(turn.agent, task, runner, rank):
                return False
        release_comparisons(self.space, rank(), passing)
        return True

    def _find_resumable_run(
        self, task: Task, plan: AttemptPlan, resumed: Collection[str]
    ) -> Run | None:
        """Return an unfinished local run that serves `plan`, apart from those in `resumed`.

        A run that ended without its outcome being recorded needs no agent, so any plan takes it.
        Otherwise the run must be the same agent's, and its client must keep its conversation.
        """
        if plan.joins_agent:
            return None
        command = command_lines.abbreviate_home(plan.agent)
        db, local_replica = self.space.refresh_view(), self.space.replica
        revisions = read_revision_runs(self.space.read_snapshot().own)
        rebased = {
            run.slot: run.rebases
            for run in list_worker_runs(db, [task.id])
            if run.replica == local_replica
        }
        for run in reversed(list_runs(db, task.id, local_replica)):
            is_unfinished = run.is_pending or (run.status == "stopped" and run.candidate is None)
            if (
                not is_unfinished
                or (plan.is_independent and run.command != command)
                or (run.base and not self.space.objects.is_object_readable(run.base))
                or (run.base != plan.base and self._has_failed_tests(run.base))
                or f"{local_replica}/{run.name}" in resumed
                or rebased.get(run.slot) != plan.rebases
                or revisions.get((task.id, local_replica, run.slot))
                != _describe_revision(plan, run.slot)
                or list_comments_for_run(db, task.id, local_replica, run.slot)
            ):
                continue
            if os.path.exists(self.space.get_run_path(task.id, f"{run.label}.outcome.json")):
                return run
            has_conversation = command_lines.resolve_logged_spec(run.command).output_format
            if run.command == command and has_conversation and not (plan.rebases or plan.answered):
                return run
        return None

    def _has_failed_tests(self, commit: str | None) -> bool:
        """Return whether `commit` has failed a test of the branch, so nothing is judged on it."""
        tree = commit and commits.get_tree_id(self.space.repository, commit)
        checks = read_tree_test_results(self.space, self.delivery.tests.digest, 0, [tree or ""])
        return any(check.exit for check in checks)

    def _plan_new_run(self, task: Task, plan: AttemptPlan) -> Run:
        run_plan = build_next_run_plan(self.space, task.id, plan.agent)
        body = replace(run_plan, base=plan.base, on=plan.based_on, refits=plan.rebases)
        entries = (body, _describe_revision(plan, body.slot))
        self.space.append_all([Draft(body=entry) for entry in entries if entry], self.by)
        local_runs = list_runs(self.space.refresh_view(), task.id, self.space.replica)
        return next(run for run in local_runs if run.slot == body.slot)


def _apply_plan(attempt: AttemptRunner, plan: AttemptPlan, start_commit: str | None) -> None:
    """Tell `attempt` what it continues, and that a stop leaves its work for another worker."""
    attempt.submits_when_stopped = False
    attempt.other_tasks = plan.other_tasks
    attempt.unmerged = plan.unmerged
    if plan.rebases or start_commit:
        attempt.continued_candidate = plan.rebases or plan.continues
        attempt.is_rebase = bool(plan.rebases)
    continued_commit = plan.initial_change[1] if plan.initial_change and start_commit else None
    attempt.continued_work = ContinuedWork(commit=continued_commit, question=plan.answered)


def _describe_revision(plan: AttemptPlan, slot: int) -> ForgeRevision | None:
    """Return the entry that says what the run `slot` has from a pull request, if anything."""
    candidate = plan.revises or plan.rebases
    if candidate is None or not (plan.revises or plan.shared_commit):
        return None
    keys = tuple(feedback.feedback_key for feedback in plan.feedback)
    return ForgeRevision(
        task=plan.task, slot=slot, candidate=candidate, feedback=keys, start=plan.shared_commit
    )
