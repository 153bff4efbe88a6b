"""The reviewer of a race, which compares its passing candidates and grades the leader."""

from __future__ import annotations

import asyncio
import os

from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.races.leader_review import describe_open_choice, grade_leader, list_advisers
from waggle.agents.races.orchestration import get_race_dir
from waggle.agents.races.race import Race
from waggle.agents.reviews.judging import ENVIRONMENTS_DIR
from waggle.agents.reviews.pair_review import PairReviewer, review_pairs
from waggle.agents.runs.query import Payer
from waggle.base.errors import WaggleError
from waggle.base.git.revisions import resolve_head_commit
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.evidence import is_passing
from waggle.core.votes.outcome import Outcome
from waggle.core.votes.review_order import find_pair_to_review
from waggle.core.winners import leaderboard
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.race.options import RaceRequest
from waggle.workqueue.settings.policy_sources import read_checkout_policy
from waggle.workqueue.settings.task_suite import build_task_suite


def review_race(context: Context, race: Race, request: RaceRequest) -> None:
    """Ask the judge, or else the race's clients in turn, for the reviews that the log lacks.

    A failure or an interruption is only a warning, but nothing lands after an interruption.
    """
    task = race.task
    outcome = rank_race(context.space, task, request)
    if not _lacks_review(context.space, outcome, is_adviser=not race.judge):
        return
    retry = f"To try the review again, run `waggle race --resume --task {shorten_id(task.id)}`."
    for spec in _list_reviewers(context, race, request, outcome):
        try:
            _ask_reviewer(context, race, request, spec)
        except WaggleError as error:
            message = (
                "The review did not finish, so the best change may have no risk grade. The error "
                f"was: {error.message}. {error.next_step} {retry}"
            )
            context.emit("warning", message, task.id)
            continue
        except (KeyboardInterrupt, asyncio.CancelledError) as error:
            if request.land:
                message = "the review was stopped, and nothing landed"
                raise WaggleError("interrupted", message, retry) from error
            context.emit(
                "warning",
                "The review was stopped, but the candidates and their test results are kept. "
                f"{retry}",
                task.id,
            )
        return


def _list_reviewers(
    context: Context, race: Race, request: RaceRequest, outcome: Outcome
) -> list[str]:
    if race.judge:
        return [race.judge]
    if request.no_reviewer or race.was_stopped:
        return []
    if not read_checkout_policy(context.checkout).race_reviewer:
        return []
    return list_advisers(race, outcome)


def _ask_reviewer(context: Context, race: Race, request: RaceRequest, spec: str) -> None:
    """Have the agent `spec` compare the candidates and grade the leader."""
    space, task, is_adviser = context.space, race.task, not race.judge
    name = command_lines.resolve_agent_spec(spec).name
    cost = " This uses tokens; to skip it next time, pass --no-reviewer." if is_adviser else ""
    context.emit("reviewing", f"Asking {name} for a review.{cost}", task.id)
    reviewer = replace(build_pair_reviewer(context, task, spec), is_adviser=is_adviser)
    environments = reviewer.environments
    environments.base_env = replace(
        environments.base_env, request_timeout_s=race.test_env.request_timeout_s
    )
    context.run_async(review_pairs(space, task, reviewer))
    outcome = rank_race(space, task, request)
    if leader := _find_ungraded_leader(space, outcome):
        context.run_async(grade_leader(space, task, reviewer, leader))


def review_winner_merge(
    context: Context, race: Race, request: RaceRequest, outcome: Outcome, winner: str
) -> None:
    """Have the race's reviewer see the merge of `winner` into HEAD, if that keeps two insertions.

    A failure is only a warning here, because the unreviewed merge then holds the landing.
    """
    # Imported lazily, because only a landing needs the merge queue.
    from waggle.workqueue.integration.merge_reviews import review_and_record_merges
    from waggle.workqueue.landing.landing_plan import list_unreviewed_merges

    space, task = context.space, race.task
    head = resolve_head_commit(context.repository)
    merges = list_unreviewed_merges(space, head, winner) if head != task.body.base else ()
    for spec in _list_reviewers(context, race, request, outcome) if merges else ():
        name = command_lines.resolve_agent_spec(spec).name
        context.emit("reviewing", f"Asking {name} to check the merged lines.", task.id)
        reviewer = build_pair_reviewer(context, task, spec)
        payer = Payer(space, reviewer.by, "reviewer", task.id)
        try:
            (decision,) = context.run_async(
                review_and_record_merges(
                    reviewer.environments, head, merges, spec, reviewer.directory, payer
                )
            )
        except WaggleError as error:
            message = (
                f"The review of the merged lines did not succeed: {error.message}. "
                f"{error.next_step}"
            )
            context.emit("warning", message, task.id)
            continue
        finally:
            race.remove_run_dirs()
        if decision.review.objection:
            context.emit("warning", decision.describe(), task.id)
        return


def explain_owed_judgment(space: LocalSpace, outcome: Outcome) -> str:
    """Return why the leader of a race with a judge may not land yet, or "" if it may."""
    leader = _find_ungraded_leader(space, outcome)
    if leader is None:
        return ""
    resume = f"waggle race --resume --task {shorten_id(outcome.task)} --land"
    return (
        "The agent that you named with --judge has not reviewed the leading candidate. To ask the "
        f"judge again, run `{resume}`. To land the change without its review, run `waggle approve "
        f"{shorten_id(leader.id)}` before that command."
    )


def _lacks_review(space: LocalSpace, outcome: Outcome, *, is_adviser: bool) -> bool:
    pair = find_pair_to_review(outcome, is_adviser=is_adviser)
    return bool(pair or _find_ungraded_leader(space, outcome))


def rank_race(space: LocalSpace, task: Task, request: RaceRequest) -> Outcome:
    """Rank the candidates of a race. Advice never decides which of them `--land` takes."""
    unadvised = leaderboard.rank_candidates(space, task.id, with_advice=False)
    if request.land and not describe_open_choice(unadvised):
        return unadvised
    return leaderboard.rank_candidates(space, task.id)


def build_pair_reviewer(context: Context, task: Task, spec: str) -> PairReviewer:
    """Return the agent `spec` as a reviewer in the environment of the race for `task`."""
    directory = get_race_dir(context.worktrees_dir, context.space, task)
    suite = build_task_suite(
        context.checkout, context.space, task, os.path.join(directory, ENVIRONMENTS_DIR)
    )
    return PairReviewer(
        spec=spec,
        by=context.agent,
        environments=suite.environments,
        directory=directory,
        rank=lambda: leaderboard.rank_candidates(context.space, task.id),
        warn=lambda message: context.emit("warning", message, task.id),
    )


def _find_ungraded_leader(space: LocalSpace, outcome: Outcome) -> BallotCandidate | None:
    leader = outcome.winner
    if leader is None or outcome.status != "leading" or not is_passing(leader):
        return None
    return None if leaderboard.load_briefing(space, leader.id).review else leader
