"""Choose the agent, the initial change and the extra prompt for a task's next attempt."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.records.costs import rank_agents_by_price
from waggle.agents.runs.author_reports import quote_reports
from waggle.agents.runs.prompt_parts import format_answers
from waggle.core.log.space import LocalSpace
from waggle.core.votes.briefings import ChangeReview, format_review_for_prompt, read_rejections
from waggle.isolation.worktree import commits
from waggle.isolation.worktree.diff import format_diff_for_prompt
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.workqueue.integration.change_doubts import list_change_doubts
from waggle.workqueue.integration.failure_output import format_output_for_prompt
from waggle.workqueue.integration.goal_chains import find_goal
from waggle.workqueue.integration.loader import get_vendor
from waggle.workqueue.integration.model import Attempt, AttemptPlan, QueuedCandidate, QueuedTask
from waggle.workqueue.scheduling.checkpoint_sync import (
    find_readable_checkpoint,
    list_interrupted_attempts,
)
from waggle.workqueue.scheduling.other_work import describe_clash
from waggle.workqueue.scheduling.scheduler import ScheduledTask, get_dependency_candidates
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.start_point import StartPoint

FRESH_START_FAILURES = 2
"""After this many failures the next attempt starts from scratch, with another client if possible.
"""
REPORTED_FAILURES_MAX = 3
"""The number of earlier failed attempts that are described in the prompt."""


_OUTDATED_PROMPT = """\


The change below was made before this task was edited or the user sent a message about it. Your
files already contain it, unless it conflicts with later work. Revise it to fit the text above and
any message at the end, and remove what they no longer ask for. If it fits already, leave it as
it is.

{change}"""


class AttemptPlanner:
    """Plans attempts on this device."""

    def __init__(
        self,
        space: LocalSpace,
        test_env: TestEnvironment,
        random_below: Callable[[int], int],
        *,
        prefers_cheapest: bool = False,
    ) -> None:
        """Store the dependencies. `random_below(n)` returns a random integer below `n`."""
        self._space = space
        self._test_env = test_env
        self._random_below = random_below
        self._prefers_cheapest = prefers_cheapest

    def plan_attempt(
        self,
        snapshot: Snapshot,
        scheduled: ScheduledTask,
        start: StartPoint,
        available: Sequence[str],
        busy: Collection[str] = (),
        joined_attempt: Attempt | None = None,
    ) -> AttemptPlan:
        """Plan an attempt that starts at `start` and uses one of the `available` agents.

        `busy` lists the agent of each local run, to spread the load. With `joined_attempt`, the new
        attempt runs alongside that one, from scratch and with another client if possible.
        """
        queue_state, task = snapshot.queue, snapshot.queue.tasks[scheduled.task]
        earlier_attempts = [earlier for earlier in queue_state.attempts if earlier.task == task.id]
        if scheduled.is_revision:
            revised = queue_state.candidates[scheduled.candidate or ""]
            return self._plan_revision(snapshot, revised, earlier_attempts, available, busy)
        earlier_attempts = [earlier for earlier in earlier_attempts if not earlier.revises]
        failed = [earlier for earlier in earlier_attempts if earlier.outcome == "spent"]
        answered = None if joined_attempt else _find_answered_attempt(earlier_attempts)
        # The client that asked can resume its conversation.
        askers = [spec for spec in available if answered and get_vendor(spec) == answered.vendor]
        authors = _list_authors(scheduled.candidate_to_rebase, earlier_attempts, available)
        avoided = [*failed, joined_attempt] if joined_attempt else failed
        plan = AttemptPlan(
            task=task.id,
            agent=self._choose_agent(task, avoided, askers or authors or available, busy),
            base=start.commit,
            based_on=tuple(sorted(get_dependency_candidates(snapshot.review_branch, task))),
            held_for=start.held_for,
            broken_tests=start.broken_tests,
            answered=answered.question if answered else None,
            joins_agent=joined_attempt.agent if joined_attempt else "",
        )
        questions = [attempt.question for attempt in earlier_attempts if attempt.question]
        answers = "" if answered else format_answers(questions)
        if scheduled.candidate_to_rebase is not None:
            old = queue_state.candidates[scheduled.candidate_to_rebase]
            reports = quote_reports(self._space, [old.id], plan.based_on)
            plan = replace(plan, extra_prompt=answers + reports)
            return self._plan_rebase(snapshot, plan, old, earlier_attempts)
        continuable = [] if joined_attempt else earlier_attempts
        initial_change = self._find_change_to_continue(snapshot, continuable, scheduled.failures)
        last = max(earlier_attempts, key=lambda attempt: attempt.at, default=None)
        rejections = self._read_rejections(snapshot, task.id)
        extra_prompt = answers + _describe_failures(failed, rejections)
        follows_interruption = bool(initial_change and last and last.is_interrupted)
        continued = _find_candidate_with_change(snapshot, task.id, initial_change)
        is_rejected = continued is not None and _has_failed(queue_state.candidates[continued])
        outdated = _find_outdated_candidate(queue_state.candidates.values(), task.id)
        if outdated and not joined_attempt and scheduled.failures < FRESH_START_FAILURES:
            initial_change = initial_change or (outdated.base, outdated.commit)
            continued = continued or outdated.id
            extra_prompt += self._describe_outdated(outdated)
        reported = [continued, *(item.candidate for item in failed[-REPORTED_FAILURES_MAX:])]
        extra_prompt += self._quote_reports(task, plan, [*filter(None, reported)])
        return replace(
            plan,
            initial_change=initial_change,
            continues=continued,
            continues_rejected=is_rejected,
            follows_interruption=follows_interruption,
            follows_failure=any(attempt.note for attempt in failed),
            refused_changes=_list_refused_changes(snapshot, task.id, rejections),
            continues_unfinished=last is not None and last.is_unfinished,
            extra_prompt=extra_prompt,
        )

    def _read_rejections(self, snapshot: Snapshot, task: str) -> dict[str, ChangeReview]:
        """Return the reviews that rejected candidates of `task`, unless a person overruled them."""
        candidates = snapshot.queue.candidates.values()
        own = [item for item in candidates if item.task == task]
        undecided = [item.id for item in own if not (item.approved or item.accepted)]
        return read_rejections(self._space.read_snapshot(), undecided)

    def _quote_reports(self, task: QueuedTask, plan: AttemptPlan, earlier: Sequence[str]) -> str:
        # The question of a goal has the reports of its tasks in its own text.
        if task.wants_answer and find_goal(self._space.read_snapshot(), task.id):
            return quote_reports(self._space, earlier, ())
        return quote_reports(self._space, earlier, plan.based_on)

    def plan_independent_attempt(
        self,
        snapshot: Snapshot,
        scheduled: ScheduledTask,
        start: StartPoint,
        available: Sequence[str],
        busy: Collection[str],
    ) -> AttemptPlan:
        """Plan one attempt of a round. Its agent continues only its own earlier work."""
        queue_state = snapshot.queue
        agent = self._choose_agent(queue_state.tasks[scheduled.task], (), available, busy)
        identity = (scheduled.task, self._space.replica, command_lines.abbreviate_home(agent))
        own = tuple(
            item
            for item in queue_state.attempts
            if (item.task, item.replica, item.command) == identity
        )
        if scheduled.round and scheduled.round.tally:
            # Samples are independent, so one only continues the run that has asked a question.
            own = tuple(item for item in own[-1:] if item.question)
        produced = filter(None, (attempt.candidate for attempt in own))
        candidates = {item: queue_state.candidates[item] for item in produced}
        blind = replace(snapshot, queue=replace(queue_state, attempts=own, candidates=candidates))
        plan = self.plan_attempt(blind, scheduled, start, [agent])
        # What the operator has told one agent is part of the task.
        others = (
            item for item in queue_state.attempts if item.task == plan.task and item not in own
        )
        replies = format_answers(item.question for item in others if item.question)
        extra_prompt = plan.extra_prompt if plan.answered else replies + plan.extra_prompt
        return replace(plan, is_race=True, is_independent=True, extra_prompt=extra_prompt)

    def _describe_outdated(self, old: QueuedCandidate) -> str:
        """Return the part of a prompt that asks to fit `old` to the task's new text."""
        change = format_diff_for_prompt(self._test_env.repository, old.base, old.commit)
        return _OUTDATED_PROMPT.format(change=change)

    def _plan_rebase(
        self,
        snapshot: Snapshot,
        plan: AttemptPlan,
        old: QueuedCandidate,
        earlier_attempts: Sequence[Attempt],
    ) -> AttemptPlan:
        """Return `plan` as a rebase of `old`. A client continues one that another has begun."""
        reason = snapshot.review_branch.exclusion_clauses.get(old.id, "")
        clash = describe_clash(self._test_env.repository, old, plan.base, reason)
        shared_commit = old.commit if old.published_change else None
        doubts = list_change_doubts(snapshot.queue, old)

        begun = [
            item
            for item in earlier_attempts
            if item.rebases == old.id and command_lines.is_client(item.command)
            if item.shared_commit == shared_commit  # or else it lacks what was pushed since
        ]
        progress = None
        if command_lines.is_client(plan.agent):
            progress = self._find_change_to_continue(snapshot, begun, failures=0)
        return replace(
            plan,
            rebases=old.id,
            rebased_change=(old.base, old.commit),
            doubts=tuple(doubt for doubt in doubts if doubt.is_settled_by_approval),
            shared_commit=shared_commit,
            was_approved=old.approved or bool(old.verdict and old.verdict.approved_by),
            initial_change=progress,
            follows_interruption=progress is not None,
            extra_prompt=clash + plan.extra_prompt,
            message=old.message,
            promised_tests=old.promised_tests if old.verdict else None,
        )

    def _plan_revision(
        self,
        snapshot: Snapshot,
        revised: QueuedCandidate,
        earlier_attempts: Sequence[Attempt],
        available: Sequence[str],
        busy: Collection[str],
    ) -> AttemptPlan:
        """Plan a revision of a candidate, by the agent that made it if that one is available."""
        task = snapshot.queue.tasks[revised.task]
        author = next((item for item in earlier_attempts if item.candidate == revised.id), None)
        authors = _list_authors(revised.id, earlier_attempts, available)
        failed = [
            item
            for item in earlier_attempts
            if item.revises == revised.id and item.outcome == "spent"
        ]
        questions = [attempt.question for attempt in earlier_attempts if attempt.question]
        feedback = snapshot.queue.revisions[revised.id]
        redo_on = next((item.redo_on for item in feedback if item.redo_on), "")
        start = snapshot.queue.candidates.get(redo_on, revised)
        is_shared = bool(redo_on or start.published_change)
        rejections = self._read_rejections(snapshot, task.id)
        return AttemptPlan(
            task=task.id,
            agent=self._choose_agent(task, (), authors or available, busy),
            base=start.base,
            based_on=tuple(sorted(author.based_on)) if author else (),
            held_for=revised.held_for,
            extra_prompt=format_answers(questions) + _describe_failures(failed, rejections),
            refused_changes=_list_refused_changes(snapshot, task.id, rejections),
            message=revised.message,
            revises=revised.id,
            feedback=feedback,
            shared_commit=start.commit if is_shared else None,
        )

    def plan_race(
        self, task: QueuedTask, plan: AttemptPlan, count: int, available: Sequence[str]
    ) -> list[AttemptPlan]:
        """Return plans for `count` agents to attempt `task`, preferring different clients."""
        others = [agent for agent in available if agent != plan.agent]
        order = [plan.agent, *self._order_agents(task, others)]
        return [
            replace(plan, agent=order[index % len(order)], is_race=True) for index in range(count)
        ]

    def divide_checkpoints(
        self, snapshot: Snapshot, plans: Sequence[AttemptPlan]
    ) -> list[AttemptPlan]:
        """Let each of the `plans` of an interrupted race continue a different attempt.

        Agents that continued the same work would only seem to agree.
        """
        earlier = (item for item in snapshot.queue.attempts if item.task == plans[0].task)
        interrupted = list_interrupted_attempts(item for item in earlier if not item.revises)
        saved = [item for item in interrupted if find_readable_checkpoint(self._space, item)]
        if not saved:
            return list(plans)
        del saved[len(plans) :]
        commands = [command_lines.abbreviate_home(plan.agent) for plan in plans]
        divided = []
        for plan, command in zip(plans, commands, strict=True):
            usable = [item for item in saved if item.command == command]
            usable += [item for item in saved if item.command not in commands]
            if usable:
                saved.remove(usable[0])
            change = self._find_change_to_continue(snapshot, usable[:1], failures=0)
            divided.append(
                replace(
                    plan,
                    initial_change=change,
                    continues_rejected=False,
                    follows_interruption=change is not None,
                )
            )
        return divided

    def _choose_agent(
        self,
        task: QueuedTask,
        tried: Sequence[Attempt],
        available: Sequence[str],
        busy: Collection[str],
    ) -> str:
        """Choose the first of the least busy agents.

        Clients that already failed at this task are skipped as long as another one is available.
        """
        failed = {item.vendor for item in tried}
        choices = [item for item in available if get_vendor(item) not in failed] or [*available]
        return min(self._order_agents(task, choices), key=list(busy).count)

    def _order_agents(self, task: QueuedTask, agents: Sequence[str]) -> Sequence[str]:
        """Return `agents` as the user listed them, or by their known prices if the user asked."""
        if not self._prefers_cheapest:
            return agents
        view = self._space.read_snapshot()
        priced = rank_agents_by_price(view, task.labels)
        prices = {item.agent: item.microusd for item in priced if item.microusd is not None}
        return sorted(
            agents, key=lambda agent: prices.get(command_lines.abbreviate_home(agent), math.inf)
        )

    def _find_change_to_continue(
        self, snapshot: Snapshot, earlier_attempts: Sequence[Attempt], failures: int
    ) -> tuple[str, str] | None:
        """Return the change to continue: a killed agent's checkpoint, or the last failed one."""
        last = max(earlier_attempts, key=lambda item: item.at, default=None)
        if last is None:
            return None
        if last.is_interrupted:
            interrupted = list_interrupted_attempts(earlier_attempts)
            found = (find_readable_checkpoint(self._space, attempt) for attempt in interrupted)
            if (checkpoint := next(filter(None, found), None)) is None:
                return None
            git = commits.open_common_git(self._space.repository)
            return git.run_text("rev-parse", f"{checkpoint}^"), checkpoint
        candidates = snapshot.queue.candidates.values()
        if last.outcome == "asked":
            author = f"{last.replica}/{last.agent}"
            own = (item for item in candidates if (item.task, item.author) == (last.task, author))
            return next(((item.base, item.commit) for item in own if item.at > last.at), None)
        failed = [
            item for item in candidates
            if item.task == last.task and not (item.accepted or item.rejected or item.is_outdated)
        ]  # fmt: skip
        best = max(failed, key=lambda item: item.at, default=None)
        return (best.base, best.commit) if best and 0 < failures < FRESH_START_FAILURES else None

    def choose_random_element[T](self, choices: Sequence[T]) -> T:
        """Return a random element of `choices`."""
        return choices[self._random_below(len(choices))]


def _list_authors(
    candidate: str | None, attempts: Sequence[Attempt], agents: Sequence[str]
) -> list[str]:
    """Return those of `agents` that have the command that made `candidate`, or else its client."""
    author = next((item for item in attempts if candidate and item.candidate == candidate), None)
    if author is None:
        return []
    same_command = [
        spec for spec in agents if command_lines.abbreviate_home(spec) == author.command
    ]
    return same_command or [spec for spec in agents if get_vendor(spec) == author.vendor]


def _find_candidate_with_change(
    snapshot: Snapshot, task: str, change: tuple[str, str] | None
) -> str | None:
    """Return the latest candidate of `task` that has the base and commit in `change`, if any."""
    candidates = snapshot.queue.candidates.values()
    same = [item for item in candidates if item.task == task and (item.base, item.commit) == change]
    return max(same, key=lambda item: item.at).id if same else None


def _has_failed(candidate: QueuedCandidate) -> bool:
    """Return whether `candidate` has failed, as opposed to passing or waiting for an answer."""
    if candidate.verdict is None:  # older versions recorded only whether it passed
        return not (candidate.accepted or candidate.awaits_choice)
    return candidate.verdict.kind == "failed"


def _list_refused_changes(
    snapshot: Snapshot, task: str, rejected_by_reviewer: Collection[str]
) -> tuple[tuple[str, str], ...]:
    own = (item for item in snapshot.queue.candidates.values() if item.task == task)
    refused = (
        item
        for item in own
        # An edit of the task asks for no other change in place of one that had failed anyway.
        if item.rejected
        or item.id in rejected_by_reviewer
        or (item.is_outdated and not _has_failed(item))
    )
    return tuple((item.base, item.commit) for item in refused if item.commit)


def _find_outdated_candidate(
    candidates: Iterable[QueuedCandidate], task: str
) -> QueuedCandidate | None:
    """Return the candidate that represented `task` before its text last changed, if any."""
    outdated = [
        item
        for item in candidates
        if item.task == task and item.is_outdated and not (item.rejected or item.is_superseded)
        if item.accepted or item.approved or item.awaits_choice
    ]
    latest = {item.outdated_text: item.at for item in sorted(outdated, key=lambda item: item.at)}
    return max(
        outdated,
        key=lambda item: (latest[item.outdated_text], item.approved, item.chosen, item.at),
        default=None,
    )


def _find_answered_attempt(attempts: Sequence[Attempt]) -> Attempt | None:
    """Return the latest attempt if it ended with a question that has been answered since."""
    last = max(attempts, key=lambda attempt: attempt.at, default=None)
    return last if last and last.question and last.question.answer is not None else None


def _describe_failures(failed: Sequence[Attempt], rejections: Mapping[str, ChangeReview]) -> str:
    """Return the part of a prompt that says why earlier attempts failed."""
    listed = ""
    for attempt in failed[-REPORTED_FAILURES_MAX:]:
        reason, _, output = attempt.note.partition("\n")
        review = rejections.get(attempt.candidate or "")
        if review:  # the note has only its start
            listed += f"\n- {attempt.agent}: the reviewer {review.reviewer} rejected it."
            listed += format_output_for_prompt(format_review_for_prompt(review), "The review")
        elif reason:
            listed += f"\n- {attempt.agent}: {reason}{format_output_for_prompt(output)}"
    return f"\n\nEarlier attempts at this task failed:{listed}" if listed else ""
