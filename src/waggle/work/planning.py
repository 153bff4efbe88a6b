"""Who tries a task next, from what, and what it is told of those before."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Sequence
from typing import TypeVar

from msgspec.structs import replace

from waggle.agents import clients
from waggle.agents.resuming import format_answers
from waggle.exam.exam import TestEnvironment
from waggle.space import LocalSpace
from waggle.state.costs import cheapest
from waggle.view.trust import believed
from waggle.work.model import Attempt, AttemptPlan, WorkTask
from waggle.work.picture import Picture
from waggle.work.reading import vendor_of
from waggle.work.schedule import ScheduledTask, stood_on
from waggle.work.start_point import StartPoint
from waggle.worktree import commits
from waggle.worktree.change import as_told

T = TypeVar("T")
FRESH_TRY = 2
"""From so many failures on, the next attempt begins afresh, with another client if there is one."""
WORTH_MS = 60_000
"""Less work than this is done anew: who begins in the middle may do a part of it twice."""
TOLD_MAX = 3
"""Of so many earlier attempts an agent is told."""
_REFIT = """

This was done before, and the change no longer fits to what others did since: {why}.
Make the same change here, so that it works together with what is there now. The old change was:

{change}"""


class Planner:
    """Plans attempts on this device."""

    def __init__(
        self, space: LocalSpace, test_env: TestEnvironment, draw: Callable[[int], int]
    ) -> None:
        """`draw` gives a number below another one, by chance."""
        self._space = space
        self._test_env = test_env
        self._draw = draw

    def plan(
        self,
        picture: Picture,
        standing: ScheduledTask,
        start: StartPoint,
        free: Sequence[str],
        busy: Collection[str] = (),
        first: Attempt | None = None,
    ) -> AttemptPlan:
        """Plan an attempt from the commit `start`, by one of some agents.

        `busy` are those that run here, as often as they do: each gets its share. `first` is the
        attempt beside which it is to begin, afresh and with another client if there is one.
        """
        work, task = picture.work, picture.work.tasks[standing.task]
        before = [one for one in work.attempts if one.task == task.id]
        tried = [one for one in before if one.outcome == "spent"]
        answered = None if first else _find_answered_attempt(before)
        # The client that asked can resume its conversation.
        askers = [spec for spec in free if answered and vendor_of(spec) == answered.vendor]
        plan = AttemptPlan(
            task=task.id,
            agent=self._agent(task, [*tried, first] if first else tried, askers or free, busy),
            base=start.commit,
            on=tuple(sorted(stood_on(picture.review_branch, task))),
            held_for=start.held_for,
            answered=answered.question if answered else None,
            beside=first.agent if first else "",
        )
        questions = [attempt.question for attempt in before if attempt.question]
        answers = "" if answered else format_answers(questions)
        if standing.refit is not None:
            old = work.results[standing.refit]
            why = picture.review_branch.unfit.get(old.id, "")
            change = as_told(self._test_env.repository, old.base, old.commit)
            told = answers + _REFIT.format(why=why, change=change)
            promised = old.promised_tests if old.verdict else None
            return replace(
                plan, refits=old.id, told=told, message=old.message, promised_tests=promised
            )
        begun = None if first else self._begun(picture, before, standing.spent)
        is_unfinished = bool(before) and max(before, key=lambda attempt: attempt.at).is_unfinished
        told = answers + _describe_failures(tried)
        return replace(plan, begun=begun, continues_unfinished=is_unfinished, told=told)

    def rivals(self, plan: AttemptPlan, many: int, free: Sequence[str]) -> list[AttemptPlan]:
        """Plans for so many agents to try the same, of different clients where there are."""
        others = [one for one in free if one != plan.agent]
        order = [plan.agent, *others]
        return [
            replace(plan, agent=order[place % len(order)], rivals=True) for place in range(many)
        ]

    def _agent(
        self, task: WorkTask, tried: Sequence[Attempt], free: Sequence[str], busy: Collection[str]
    ) -> str:
        """Choose a client: whom the task names; else, of those that run least, the cheapest.

        After a failure it is the next one, as long as there is one that has not failed here.
        """
        wanted = task.assignee
        named = [one for one in free if wanted and clients.from_log(one).name == wanted]
        failed = {one.vendor for one in tried}
        rest = named or [one for one in free if vendor_of(one) not in failed] or [*free]
        running = Counter(busy)
        least = min(running[one] for one in rest)
        rest = [one for one in rest if running[one] == least]
        db = self._space.fresh()
        priced = cheapest(db, task.labels, believed(db, self._space.replica))
        order = [one.agent for one in priced if one.microusd is not None]
        known = [one for one in rest if clients.for_others(one) in order]
        if known:
            return min(known, key=lambda one: order.index(clients.for_others(one)))
        return self.any(rest)

    def _begun(
        self, picture: Picture, before: Sequence[Attempt], spent: int
    ) -> tuple[str, str] | None:
        """Change to go on with: what a killed agent saved, or the best that failed."""
        last = max(before, key=lambda one: one.at, default=None)
        if last is None:
            return None
        if last.outcome in {"paused", "running"}:
            if last.checkpoint is None or last.worked_ms < WORTH_MS:
                return None
            if not self._space.objects.readable(last.checkpoint):
                return None
            git = commits.main_git(self._space.repository)
            return git.text("rev-parse", f"{last.checkpoint}^"), last.checkpoint
        results = picture.work.results.values()
        if last.outcome == "asked":
            author = f"{last.replica}/{last.agent}"
            own = (one for one in results if (one.task, one.author) == (last.task, author))
            return next(((one.base, one.commit) for one in own if one.at > last.at), None)
        failed = [
            one for one in results
            if one.task == last.task and not one.accepted and not one.rejected
        ]  # fmt: skip
        best = max(failed, key=lambda one: one.at, default=None)
        return (best.base, best.commit) if best and 0 < spent < FRESH_TRY else None

    def any(self, some: Sequence[T]) -> T:
        """One of some, by chance."""
        return some[self._draw(len(some))]


def _find_answered_attempt(attempts: Sequence[Attempt]) -> Attempt | None:
    """Return the latest attempt if it ended with a question that has been answered since."""
    last = max(attempts, key=lambda attempt: attempt.at, default=None)
    return last if last and last.question and last.question.answer is not None else None


def _describe_failures(failed: Sequence[Attempt]) -> str:
    """Return the part of a prompt that says why earlier attempts failed."""
    notes = [(attempt.agent, attempt.note.replace("\n", "\n  ")) for attempt in failed[-TOLD_MAX:]]
    listed = "".join(f"\n- {agent}: {note}" for agent, note in notes if note)
    return f"\n\nEarlier attempts at this task failed:{listed}" if listed else ""
