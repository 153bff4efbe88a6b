"""Observes what races have left to a person. The queue's tasks are in its status."""

from __future__ import annotations

from msgspec.structs import replace

from waggle.agents.races.offered_answers import list_offered_answers
from waggle.agents.races.undecided import (
    is_local_race,
    list_open_races,
    list_unanswered_race_questions,
)
from waggle.agents.records.runs import list_race_tasks
from waggle.base.utils.files import read_cache_file
from waggle.base.utils.grouping import group_pairs
from waggle.base.utils.text import format_truncated_list
from waggle.core.log.format.device_labels import label_writer
from waggle.core.log.space import LocalSpace
from waggle.core.state import task_lists
from waggle.core.votes import rulings, votes
from waggle.core.winners import leaderboard
from waggle.core.winners.representatives import find_landed_candidate
from waggle.workqueue.attention.facts import OpenRace
from waggle.workqueue.attention.items import PossibleAnswer
from waggle.workqueue.attention.summary_shapes import WaitingTask
from waggle.workqueue.scheduling.queue_findings import load_finding


def list_race_questions(space: LocalSpace) -> list[WaitingTask]:
    """Return the open tasks whose local race waits for an answer; `why` is the question."""
    raced = list_unanswered_race_questions(space)
    texts = group_pairs((question.task, question.text) for question in raced)
    waiting = []
    for task, title in task_lists.read_open_titles(space.refresh_view(), texts).items():
        why = "\n\n".join(dict.fromkeys(texts[task]))
        offered = list_offered_answers(space, task, why)
        waiting.append(WaitingTask(task=task, title=title, why=why, offered_answers=offered))
    return waiting


def read_open_races(space: LocalSpace, *, has_queue: bool) -> list[OpenRace]:
    """Return the finished races of which no candidate was taken, newest first."""
    titles = list_open_races(space, frozenset())
    with_rulings = rulings.filter_tasks_with_rulings(space.refresh_view(), titles)
    raced = list_race_tasks(space.refresh_view()) if titles else set()
    races = []
    for task, title in titles.items():
        if find_landed_candidate(space, task):
            continue  # its task may not be marked as done yet
        race = _read_race(space, task, title, has_ruling=task in with_rulings)
        is_local = is_local_race(space, task)
        races.append(replace(race, is_raced=task in raced, is_local=is_local, has_queue=has_queue))
    return races


def _read_race(space: LocalSpace, task: str, title: str, *, has_ruling: bool) -> OpenRace:
    outcome = leaderboard.rank_candidates(space, task)
    finding = load_finding(space, task)
    first = outcome.winner or next((place.candidate for place in outcome.places), None)
    race = OpenRace(
        title=title,
        outcome=outcome,
        finding=finding,
        briefing=leaderboard.load_briefing(space, first.id if first else None),
        has_ruling=has_ruling,
    )
    if outcome.winner is None or has_ruling:
        return race
    downvotes = votes.list_rejections(space.refresh_view(), outcome.winner.id)
    objections = [(label_writer(voter, space.replica), reason) for voter, reason in downvotes]
    race = replace(race, objections=objections)
    return _add_open_question(space, race) if outcome.equals else race


def _add_open_question(space: LocalSpace, race: OpenRace) -> OpenRace:
    """Return `race` with the unanswered question about its tied candidates, if there is one."""
    from waggle.core.votes import tiebreak  # these are slow to load, and ties are rare
    from waggle.testrunner.comparison.differential import OpenQuestion
    from waggle.workqueue.decisions.tie_breaks import QUESTION_FILE

    task = race.outcome.task
    pending = read_cache_file(space.get_run_path(task, QUESTION_FILE), OpenQuestion)
    if pending is None:
        return race
    if tiebreak.is_answered(space.refresh_view(), task, pending.call.serialized, space.replica):
        return race
    names = {item.id: item.name for item in race.outcome.equals}
    options = []
    for side in pending.question.sides:
        authors = [names[candidate] for candidate in side.candidates if candidate in names]
        options.append(PossibleAnswer(value=side.value, by=format_truncated_list(authors, 4)))
    if sum(bool(option.by) for option in options) < 2:
        return race  # the question was about other candidates
    return replace(race, call=pending.question.call, options=tuple(options))
