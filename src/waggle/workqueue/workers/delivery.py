"""Turn what a worker's agent submitted into a candidate with a verdict.

The candidate is judged before it is published, so every device learns both at the same moment.
A review stays owed if no reviewer gives it now, or if the candidate is one of several attempts;
see owed_reviews.py.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
import tempfile
from collections.abc import Callable, Sequence
from functools import cache, partial

from msgspec import Struct, field
from msgspec.structs import replace

from waggle.agents.records.runs import Run
from waggle.agents.reviews.judging import Judgement, Origin, judge_candidate, record_checks
from waggle.agents.reviews.pair_review import PairReviewer, review_pairs
from waggle.agents.reviews.reviewer import (
    ReviewerVote,
    get_log_name,
    load_task_text,
    record_review,
    review_candidate,
)
from waggle.agents.runs.publish import WorkerReport, publish_commit
from waggle.agents.runs.query import Payer
from waggle.agents.runs.run_context import build_agent_identity
from waggle.agents.runs.submission import DeliveryResult, Submission
from waggle.agents.runs.task_text import list_answer_files
from waggle.base.errors import WaggleError
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.text import end_sentence
from waggle.core.events import Event, EventName
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.claims import list_active_claims
from waggle.core.state.pauses import find_active_pause
from waggle.core.state.task_lists import is_forge_task
from waggle.core.state.tasks import Task, find_task
from waggle.core.sync.trial_push import try_push
from waggle.core.votes.briefings import format_review_for_prompt, read_rejections
from waggle.core.votes.candidate_entries import HELD_FOR_MAX, MESSAGE_CHARS_MAX
from waggle.core.votes.candidates import list_landable
from waggle.core.votes.doubts import Doubt, list_omission_doubts, make_doubt
from waggle.core.votes.outcome import Outcome
from waggle.core.votes.verdicts import Verdict
from waggle.isolation.worktree import commits
from waggle.isolation.worktree.diff import is_same_change
from waggle.testrunner.suites.clean_runs import wants_clean_run
from waggle.testrunner.suites.suite_runner import SuiteRunner
from waggle.testrunner.verdicts.gate import GateResult, to_rejected_result
from waggle.testrunner.verdicts.verdict import Evidence
from waggle.workqueue.integration.branch_tests import QueueTests
from waggle.workqueue.integration.commit_message import build_commit_message, clean_message
from waggle.workqueue.integration.failure_output import read_failure_output
from waggle.workqueue.integration.model import (
    NEWER_EXCUSES,
    NEWER_GATE,
    NEWER_RANKING,
    NEWER_REVIEW,
    NEWER_TARGETS,
    AttemptPlan,
)
from waggle.workqueue.integration.task_targets import load_targets
from waggle.workqueue.landing.commit_hooks import HookScope, run_commit_hooks
from waggle.workqueue.records.branch import read_merge_reviews
from waggle.workqueue.scheduling import joining
from waggle.workqueue.settings.ci_files import explain_ci_change
from waggle.workqueue.settings.policy import WorkPolicy
from waggle.workqueue.workers.reviewers import Reviewers
from waggle.workqueue.workers.revision_prompts import describe_forge_requests

HoldTestSlot = Callable[[Callable[[], None]], contextlib.AbstractAsyncContextManager[object]]
"""Waits until a change may be tested, and first calls its argument if it has to wait."""


class DeliveryContext(Struct, frozen=True, kw_only=True):
    """What all deliveries of one worker share."""

    space: LocalSpace
    by: Agent
    """The worker."""
    tests: QueueTests
    reviewers: Reviewers
    policy: WorkPolicy
    listen: Callable[[Event], None]
    defers_reviews: bool = False
    """Whether a candidate needs a review that only a later worker can give."""
    session: str | None = None
    publishing: set[tuple[str, int]] = field(default_factory=set)
    """The task and slot of each run whose candidate is being tested, reviewed or published."""

    async def request_review(  # noqa: PLR0913 - the arguments are independent
        self,
        reviewer: str,
        task: Task,
        change: tuple[str, str],
        verdict: Verdict,
        started: Event,
        *,
        flags: Sequence[str] = (),
        approved: tuple[str, str] | None = None,
        begun_at: int = sys.maxsize,
        requests: str = "",
    ) -> ReviewerVote | None:
        """Emit `started`, and return the vote of `reviewer` on `change`, or log its failure.

        `begun_at` is the timestamp at which the author began, if others may have worked beside it.
        `requests` is what the author got from the task's pull request.
        """
        self.listen(started)
        space, runner = self.space, self.tests.runner
        _, commit = change
        for directory in (runner.directory, space.get_run_path(task.id)):
            os.makedirs(directory, exist_ok=True)
        label = f"run-{started.slot}" if started.slot else commit[:12]
        try:
            return await review_candidate(
                await runner.environments.prepare(commit),
                change,
                reviewer,
                load_task_text(space, task) + requests,
                tempfile.mkdtemp(prefix="review-", dir=runner.directory),
                space.get_run_path(task.id, get_log_name(reviewer, label)),
                Payer(space, self.by, "reviewer", task.id),
                verdict=verdict,
                flags=flags,
                approved=approved,
                attachments=list_answer_files(space, task),
                earlier_rejection=self._find_earlier_rejection(task, begun_at),
            )
        except WaggleError as error:
            self._report_failed_review(reviewer, commit, error, started)
            return None

    def _find_earlier_rejection(self, task: Task, begun_at: int) -> str:
        """Return the last review that rejected a candidate of `task` from before `begun_at`.

        Candidates that were made side by side get independent reviews.
        """
        view = self.space.read_snapshot()
        earlier = [row.id for row in list_landable(view, [task.id]) if row.at < begun_at]
        reviews = list(read_rejections(view, earlier).values())
        reasons = [format_review_for_prompt(review) for review in reviews[-1:]]
        # A rebase can contain the very lines that a reviewer objected to as a merge.
        for merges in read_merge_reviews(view, earlier).values():
            reasons += [merge.objection for merge in merges if merge.objection]
        return "\n\n".join(reasons)

    async def request_comparison(
        self, spec: str, task: Task, runner: SuiteRunner, rank: Callable[[], Outcome]
    ) -> bool:
        """Have the agent `spec` compare the candidates in `rank`, or log its failure."""
        compared = [place.candidate.id for place in rank().places]
        reviewer = PairReviewer(
            spec=spec,
            by=self.by,
            environments=runner.environments,
            directory=runner.directory,
            rank=rank,
            requests=describe_forge_requests(self.space, task.id, compared),
            warn=lambda message: self.listen(Event(event="warning", task=task.id, message=message)),
        )
        try:
            await review_pairs(self.space, task, reviewer)
        except WaggleError as error:
            self._report_failed_review(spec, None, error, Event(event="reviewing", task=task.id))
            return False
        return True

    def _report_failed_review(
        self, reviewer: str, commit: str | None, error: WaggleError, started: Event
    ) -> None:
        """Log and announce that `reviewer` gave no review of `commit`, or no comparison."""
        self.reviewers.record_failure(reviewer, started.task, commit, error, self.by)
        message = (
            "The review did not succeed, so the task's change cannot land until it is reviewed "
            f"or you approve it: {end_sentence(error.message)} {error.next_step}"
        )
        self.listen(replace(started, event="warning", message=message))


class Delivery:
    """Judges and publishes the candidate of one run."""

    def __init__(
        self,
        context: DeliveryContext,
        task: Task,
        run: Run,
        plan: AttemptPlan,
        hold_test_slot: HoldTestSlot = contextlib.nullcontext,
    ) -> None:
        self._hold_test_slot = hold_test_slot
        self.context = context
        self.space = context.space
        self.task = task
        self.run = run
        self.plan = plan
        self.base = run.base or plan.base
        self._is_from_forge = is_forge_task(self.space.refresh_view(), task.id)
        targets = {*load_targets(self.space).by_task.values()}
        self._has_several_targets = bool(task.body.onto) or len(targets) > 1
        self.verdict: Verdict | None = None
        """Set once the candidate is published."""

    def announce_finished_agent(self) -> None:
        """Log that the agent has finished, if an idle one could otherwise still join it.

        The final checkpoint wakes other workers, and the tests can begin seconds later.
        """
        now_ms = self.space.runtime.now_ms()
        active = list_active_claims(self.space.refresh_view(), self.task.id, now_ms)
        claimed_ms = min((timestamp_to_millis(claim.at) for claim in active), default=now_ms)
        if now_ms - claimed_ms >= joining.JOIN_DELAY_MS:
            self._emit("waiting", message="The agent has finished, and waggle is saving its work.")

    async def publish(self, submission: Submission) -> DeliveryResult:
        """Publish `submission` with its verdict, after the commit hooks and the reviewer."""
        self.context.publishing.add((self.task.id, self.run.slot))
        try:
            return await self._judge_and_publish(submission)
        finally:
            self.context.publishing.discard((self.task.id, self.run.slot))

    async def _judge_and_publish(self, submission: Submission) -> DeliveryResult:
        first, *others = self._list_messages(submission)
        submission = _replace_message(submission, first)
        report_wait = cache(
            partial(
                self._emit,
                "waiting",
                message=(
                    "The agent has finished, and its change is waiting for its turn to be tested."
                ),
            )
        )
        async with self._hold_test_slot(report_wait):  # the reviewer needs none
            self._emit("checking")
            tests = await self.context.tests.with_extra_commands(self._read_task().body.tests)
            origin = self._build_origin(submission)
            judgement = await judge_candidate(tests.runner, self.task, submission.commit, origin)
            gate_result = judgement.gate
            if _may_land(gate_result.verdict) and (
                refusal := await self._try_push(submission.commit)
            ):
                # No other device could test or land it, nor any candidate that builds on it.
                gate_result = to_rejected_result(self.space, gate_result, refusal)
            if _may_land(gate_result.verdict):
                gate_result, submission = await self._run_hooks(gate_result, submission, others)
        gate_result, vote = await self._review_or_defer(gate_result, submission)
        own = gate_result.own
        are_branch_tests = tests is self.context.tests and not tests.runner.settings.slow_commands
        if (
            own
            and gate_result.has_passed_in_full
            and are_branch_tests
            and not await wants_clean_run(tests.runner, submission.commit)
        ):
            # Merged onto its own base, the candidate gives this tree, which is tested now.
            check = tests.build_tree_check_entry(submission.commit, own, passes=True)
            self.space.append(Draft(body=check), self.context.by)
        written = publish_commit(
            self.space,
            self.task,
            submission.commit,
            build_agent_identity(self.run, self.context.session),
            claims=submission.claims,
            flags=submission.flags,
            denied_hosts=submission.denied_hosts,
            origin=submission.origin,
            text_hash=submission.text_hash,
            worker_report=await self._build_report(gate_result, submission.commit, vote),
            key=f"work/{self.task.id[:16]}/{self.run.slot}/candidate/{submission.commit[:12]}",
        )
        if written is not None:
            self._record_test_runs(written.id, replace(judgement, gate=gate_result))
            if vote is not None:
                record_review(self.space, written.id, vote)
        self.verdict = gate_result.verdict
        return DeliveryResult(written.id if written else None, self._describe_outcome(gate_result))

    def _read_task(self) -> Task:
        """Return the task as it is now. `self.task` has the text that the agent started with."""
        return find_task(self.space.refresh_view(), self.task.id)

    def _list_messages(self, submission: Submission) -> list[str]:
        """Return the candidate's commit message, and then any to try if a hook refuses it."""
        own, earlier = submission.claims.message, self.plan.message
        if earlier and not own and self.plan.continues:
            return [earlier, ""]  # the task's title, since the hook may be why that attempt failed
        if not self.plan.rebases:
            return [own or earlier]
        # The agent of a rebase tends to describe the conflict, and not the change.
        if own and own != earlier:
            return [earlier, own]
        return [earlier]

    def _build_origin(self, submission: Submission) -> Origin:
        branch_tests, own_tests = self.context.tests, self._read_task().body.tests
        # The target as it was when the agent started: it cannot pass tests added since.
        target = commits.find_merge_base(self.space.repository, branch_tests.onto, self.base)
        return Origin(
            base=self.base,
            name=self.run.label,
            queue_target=target or self.base,
            outcome=Evidence(
                question=submission.question,
                unfinished=submission.unfinished,
                repeats_unfinished=self._is_same_as_unfinished_attempt(submission.commit),
                test_count_change_before_rebase=self.plan.promised_tests,
                uncounted_commands=tuple({*own_tests} - {*branch_tests.commands}),
                unexcused_failures=branch_tests.unexcused,
                broken_by_queue=self.plan.broken_tests,
                doubts=self._list_doubts(submission),
            ),
        )

    def _list_doubts(self, submission: Submission) -> tuple[Doubt, ...]:
        """Return the doubts about `submission` that need no test run."""
        doubts = [*self.plan.doubts, *list_omission_doubts(submission.flags)]
        change = (self.base, submission.commit)
        repository = self.space.repository
        if any(is_same_change(repository, sent, change) for sent in self.plan.refused_changes):
            doubts.append(make_doubt("unchanged_revision"))
        return tuple(doubts)

    def _is_same_as_unfinished_attempt(self, commit: str) -> bool:
        """Return whether `commit` adds nothing to the unfinished attempt that it continued."""
        if self.plan.initial_change is None or not self.plan.continues_unfinished:
            return False
        return is_same_change(self.space.repository, self.plan.initial_change, (self.base, commit))

    async def _try_push(self, commit: str) -> str | None:
        """Return why a remote refuses `commit`, if it is one that needs a trial push."""
        space, change = self.space, (self.space.repository, self.base, commit)
        paths = " ".join(file.path for file in commits.list_file_changes(*change))
        remotes = space.list_trial_remotes(paths)
        if not remotes or space.scan_for_secrets(commits.build_contextless_diff(*change), place=""):
            return None
        return await asyncio.to_thread(
            try_push, space.objects.git, space.store_dir, remotes, commit
        )

    async def _run_hooks(
        self, gate_result: GateResult, submission: Submission, other_messages: Sequence[str] = ()
    ) -> tuple[GateResult, Submission]:
        """Run the user's commit hooks; return the verdict and the message as they leave them."""
        # The candidate has no id yet, so the trailer uses its commit as a placeholder.
        title = self._read_task().body.title
        message = build_commit_message(
            title, submission.claims.message or "", self.run.name, submission.commit
        )
        runner = self.context.tests.runner
        outcome = await run_commit_hooks(
            self.context.tests.test_env,
            self.base,
            submission.commit,
            message,
            os.path.join(runner.directory, f"test-hooks-{self.task.id[:12]}-{self.run.slot}"),
            self.space.get_run_path(self.task.id, f"{self.run.label}.hooks.log"),
            runner.environments,
            HookScope(target=self.context.tests.onto),
        )
        if outcome.blocker:  # not the candidate's fault; `land` runs the hooks again
            self._emit(
                "warning",
                message=(
                    "waggle could not run your commit hooks on this change, and will run them "
                    f"again when it lands: {end_sentence(outcome.blocker)} {outcome.next_step}"
                ),
            )
        elif outcome.rejection:
            for other in other_messages:
                result, renamed = await self._run_hooks(
                    gate_result, _replace_message(submission, other)
                )
                if _may_land(result.verdict):
                    return result, renamed
            return to_rejected_result(self.space, gate_result, outcome.rejection), submission
        elif (edited := clean_message(outcome.message)) != clean_message(message):
            return gate_result, _replace_message(submission, edited[:MESSAGE_CHARS_MAX])
        return gate_result, submission

    async def _review_or_defer(
        self, gate_result: GateResult, submission: Submission
    ) -> tuple[GateResult, ReviewerVote | None]:
        """Return the result after the review and the vote, or else with the review owed."""
        plan, verdict, reviewers = self.plan, gate_result.verdict, self.context.reviewers
        wants_review = self.context.defers_reviews or reviewers.list_suitable([plan.agent])
        if not (wants_review and _may_land(verdict)):
            return gate_result, None
        owed = replace(gate_result, verdict=replace(verdict, is_review_owed=True))
        reviewer = reviewers.select_available([plan.agent])
        # A reviewer is an agent too, so it does not start during a pause.
        if reviewer is None or plan.is_race or find_active_pause(self.space.refresh_view()):
            return owed, None
        origins = filter(None, (plan.revises, plan.rebases))
        vote = await self.context.request_review(
            reviewer,
            self.task,
            (self.base, submission.commit),
            verdict,
            Event(event="reviewing", task=self.task.id, slot=self.run.slot, agent=self.run.name),
            flags=submission.flags,
            approved=plan.rebased_change if plan.was_approved else None,
            requests=describe_forge_requests(self.space, self.task.id, origins, plan),
        )
        if vote is None:
            return owed, None
        return self._apply_vote(gate_result, vote), vote

    def _apply_vote(self, gate_result: GateResult, vote: ReviewerVote) -> GateResult:
        if vote.rejects:
            return to_rejected_result(self.space, gate_result, describe_rejection(vote))
        return replace(gate_result, verdict=replace(gate_result.verdict, approved_by=vote.by.name))

    async def _build_report(
        self, gate_result: GateResult, commit: str, vote: ReviewerVote | None
    ) -> WorkerReport:
        verdict, rebased = gate_result.verdict, self.plan.rebases
        repeats = None
        if old_change := self.plan.rebased_change:
            is_same = await asyncio.to_thread(
                is_same_change, self.space.repository, old_change, (self.base, commit)
            )
            repeats = rebased if is_same else None
        review = await asyncio.to_thread(self._explain_required_approval, gate_result, commit, vote)
        return WorkerReport(
            base=self.base,
            on=self.plan.based_on,
            passed=_may_land(verdict),
            rivals=self.plan.is_race,
            review=review or None,
            verdict=replace(verdict, counted_with=self.context.tests.digest),
            held_for=self.plan.held_for[-HELD_FOR_MAX:],
            repeats=repeats,
        )

    def _explain_required_approval(
        self, gate_result: GateResult, commit: str, vote: ReviewerVote | None
    ) -> str:
        """Return why the candidate needs approval, or the marker for older versions."""
        verdict = gate_result.verdict
        if verdict.awaits_review and (verdict.needs_person or not verdict.is_review_owed):
            return verdict.reason
        changed = commits.list_file_changes(self.space.repository, self.base, commit)
        if reason := self.context.policy.explain_required_review([file.path for file in changed]):
            return reason
        if self._is_from_forge and (reason := explain_ci_change(file.path for file in changed)):
            return reason
        # Older versions do not know `hold_risk`, but they obey this reason.
        is_graded_later = gate_result.verdict.is_review_owed
        reason = self.context.policy.explain_risk_hold(vote.risk if vote else None)
        if reason and _may_land(gate_result.verdict) and not is_graded_later:
            return reason
        return self._select_version_marker(gate_result, commit)

    def _select_version_marker(self, gate_result: GateResult, commit: str) -> str:
        """Return what keeps older versions from landing the candidate, or "" if they may."""
        if gate_result.verdict.is_review_owed:
            return NEWER_REVIEW
        if gate_result.verdict.unexcused_failures:
            return NEWER_EXCUSES
        if self._has_several_targets:
            return NEWER_TARGETS
        if self.plan.is_race:
            return NEWER_RANKING
        change, environments = gate_result.evidence.change, self.context.tests.runner.environments
        is_beyond_old_gate = (
            self.plan.held_for
            or change.harness
            or change.opened_tests
            or environments.compute_key(self.base) != environments.compute_key(commit)
        )
        return NEWER_GATE if is_beyond_old_gate else ""

    def _record_test_runs(self, candidate: str, judgement: Judgement) -> None:
        key, verdict = f"work/check/{candidate[:16]}", judgement.verdict
        record_checks(self.space, candidate, judgement, lambda number: f"{key}/{number}")
        for test_run in judgement.test_runs:
            self._emit(
                "check",
                candidate=candidate,
                command=test_run.command,
                exit=test_run.ended.exit,
                skipped=test_run.results.count_skipped() if test_run.results else None,
                duration_ms=test_run.ended.duration_ms,
                message=None if _may_land(verdict) else verdict.reason,
                log=test_run.log,
            )

    def _describe_outcome(self, gate_result: GateResult) -> str:
        """Return the note on the run: what the next agent needs to know about a failure."""
        verdict = gate_result.verdict
        if verdict.kind != "failed":
            return ""
        is_test_failure = verdict.failing_tests or not gate_result.evidence.rejection
        if gate_result.own is None or not is_test_failure:
            return verdict.reason
        output = read_failure_output(self.space, gate_result.own, verdict.failing_tests)
        return f"{verdict.reason}\n{output}".strip()

    def _emit(self, event: EventName, **fields: str | int | None) -> None:
        fields |= {"slot": self.run.slot, "agent": self.run.name}
        self.context.listen(Event(event=event, task=self.task.id, **fields))  # type: ignore[arg-type]


def describe_rejection(vote: ReviewerVote) -> str:
    """Return why a candidate that `vote` rejects has failed. Later agents' prompts quote this."""
    reason = vote.reason
    # Lists show one line, and a review may open with praise.
    if vote.check and vote.check != reason:
        reason = f"{vote.check}\n{reason}"
    return f"the reviewer {vote.by.name} rejected it: {reason}"


def _replace_message(submission: Submission, message: str) -> Submission:
    return replace(submission, claims=replace(submission.claims, message=message or None))


def _may_land(verdict: Verdict) -> bool:
    """Return whether the candidate can land, either now or once it is approved."""
    return verdict.is_accepted or verdict.awaits_review
