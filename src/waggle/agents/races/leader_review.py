"""The review at the end of a race: who gives it, and how the leader's grade is recorded."""

from __future__ import annotations

import os
import tempfile

from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.races.race import Race
from waggle.agents.races.race_status import select_runs
from waggle.agents.reviews import reviewer as single_review
from waggle.agents.reviews.pair_review import PairReviewer
from waggle.agents.runs.query import Payer
from waggle.agents.runs.task_text import list_answer_files
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.doubts import make_doubt
from waggle.core.votes.outcome import Outcome
from waggle.core.votes.verdicts import add_doubts
from waggle.core.votes.warning_list import read_flags
from waggle.testrunner.verdicts.gate import record_verdict


def describe_open_choice(outcome: Outcome) -> str:
    """Return why a person has to choose the candidate that lands, or "" if nobody has to."""
    if outcome.finding.needs_person:
        return outcome.finding.line
    if outcome.equals and outcome.finding.kind not in {"better", "disagree"}:
        return (
            f"{len(outcome.equals)} different candidates pass all tests, so you have to choose "
            "between them."
        )
    return ""


def list_advisers(race: Race, outcome: Outcome) -> list[str]:
    """Rank the agents that finished as reviewers. Another may lack a login or be at its limit."""
    runs = select_runs(race.space, race.task, ())
    specs = {run: command_lines.expand_home(run.command) for run in runs}
    authors = [specs[run] for run in runs if outcome.winner and run.candidate == outcome.winner.id]
    finished = [specs[run] for run in runs if run.status == "done"]
    return single_review.rank_reviewers(authors, finished)


async def grade_leader(
    space: LocalSpace, task: Task, reviewer: PairReviewer, leader: BallotCandidate
) -> None:
    """Record a grade for `leader`. A rejection becomes the highest risk, and a doubt.

    Only a judge's rejection is recorded as a vote against it.
    """
    if not (leader.base and leader.commit and leader.verdict):
        return
    os.makedirs(reviewer.directory, exist_ok=True)
    vote = await single_review.review_candidate(
        await reviewer.environments.prepare(leader.commit),
        (leader.base, leader.commit),
        reviewer.spec,
        single_review.load_task_text(space, task),
        tempfile.mkdtemp(prefix="review-", dir=reviewer.directory),
        space.get_run_path(task.id, reviewer.get_log_name(leader.id)),
        Payer(space, reviewer.by, "reviewer", task.id),
        verdict=leader.verdict,
        flags=read_flags(space.read_snapshot(), leader.id),
        attachments=list_answer_files(space, task),
    )
    if vote.rejects:
        doubt = " ".join(f"The reviewer would reject it. {vote.check or vote.reason}".split())
        vote = replace(vote, risk="high", check=single_review.clean_reason(doubt))
        rejection = make_doubt("reviewer_rejected", [vote.by.name])
        record_verdict(space, leader.id, add_doubts(leader.verdict, [rejection]))
    if task.body.electorate:  # an abstention would use up a designated voter's first vote
        vote = replace(vote, by=replace(vote.by, name="race-reviewer"))
    is_advice = reviewer.is_adviser or not vote.rejects
    single_review.record_review(space, leader.id, vote, is_advice=is_advice, is_unranked=True)
    space.commit_journal()
