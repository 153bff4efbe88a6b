"""The rounds of a goal and the last run of its test, as the goal's page shows them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.races.running import list_running_agents
from waggle.base.utils.text import format_truncated_list
from waggle.core.log.format.device_labels import label_agent
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.task_stage import ENDED_STAGES, TaskStage
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.core.winners.chosen_answers import AnswerReader, read_answer_text
from waggle.interfaces.commands.states.stage_reader import read_stages
from waggle.isolation.clients.output.final_message import split_follow_ups
from waggle.workqueue.attention.items import AttentionItem
from waggle.workqueue.goals.answers import read_answer
from waggle.workqueue.goals.reports import describe_run
from waggle.workqueue.integration.goal_chains import Goal, find_first_run
from waggle.workqueue.integration.goal_runs import find_checked_run
from waggle.workqueue.records.goals import GoalRun

_VERDICTS_BY_CONCLUSION = {
    # Only the goal's state says that it is met, because its test has to pass too.
    "yes": "The answer was yes.",
    "no": "Not met.",
    "unclear": "The answer was neither yes nor no.",
    "split": "The answers were split between yes and no.",
}


class RoundTask(Struct, frozen=True, kw_only=True):
    """A task of a round, or the question that ends it."""

    id: str
    title: str
    stage: TaskStage
    note: str
    item: AttentionItem | None
    """Why it needs a person, if it does."""


class RoundCheck(Struct, frozen=True, kw_only=True):
    """The chosen answer to whether the goal was met after a round."""

    verdict: str
    evidence: str
    """It is untrusted."""
    author: str


class ShownRound(Struct, frozen=True, kw_only=True):
    """One round of a goal."""

    tasks: Sequence[RoundTask]
    question: RoundTask
    check: RoundCheck | None


class ShownTest(Struct, frozen=True, kw_only=True):
    """A goal's test, and how its last run went."""

    command: str
    label: str
    tone: str = ""
    note: str = ""
    output: str = ""


def read_rounds(
    space: LocalSpace, goal: Goal, items: Sequence[AttentionItem], *, is_met: bool
) -> list[ShownRound]:
    """Return the rounds of `goal`, oldest first. `items` are those of the inbox."""
    found = list_tasks_by_id(space.refresh_view(), [*goal.tasks, *goal.questions])
    tasks = {task.id: task for task in found}
    stages = read_stages(space, found)
    waiting = {item.task: item for item in items if item.kind != "goal"}
    running = list_running_agents(space)

    def build_row(task: Task) -> RoundTask:
        agents = [agent.agent for agent in running if agent.task == task.id]
        item = waiting.get(task.id)
        note = item.label.lower() if item else _describe_task(task, agents, tasks, stages)
        return RoundTask(
            id=task.id, title=task.body.title, stage=stages[task.id], note=note, item=item
        )

    rounds = []
    for members in goal.rounds:
        question = tasks[members.question]
        check = _read_check(space, goal, question)
        if check and is_met and question.id == goal.question:
            check = replace(check, verdict="Met.")
        rows = [build_row(tasks[task]) for task in members.tasks if task in tasks]
        rounds.append(ShownRound(tasks=rows, question=build_row(question), check=check))
    return rounds


def _describe_task(
    task: Task, agents: Sequence[str], tasks: Mapping[str, Task], stages: Mapping[str, TaskStage]
) -> str:
    if agents:
        verb = "is" if len(agents) == 1 else "are"
        return f"{format_truncated_list(agents, 2)} {verb} working"
    needed = [other for other in task.body.depends if other in tasks]
    unfinished = [other for other in needed if stages[other] not in ENDED_STAGES]
    if stages[task.id] != "waiting" or not unfinished:
        return stages[task.id]
    if len(unfinished) == 1:
        return f"after “{tasks[unfinished[0]].body.title}”"
    return f"after {len(unfinished)} other tasks"


def _read_check(space: LocalSpace, goal: Goal, question: Task) -> RoundCheck | None:
    chosen = AnswerReader(space).read_decision(question).chosen
    _, answer = read_answer(space, question)
    if chosen is None or answer is None:
        return None
    text = read_answer_text(space, chosen)
    if chosen.conclusion and answer.conclusion in {"yes", "no"}:  # the verdict repeats that word
        text = text[chosen.conclusion[0] :].partition("\n")[2]
    evidence, _ = split_follow_ups(text)
    verdict = _VERDICTS_BY_CONCLUSION[answer.conclusion]
    run = find_checked_run(space.read_snapshot(), goal, question.id)
    if answer.conclusion == "yes" and run and not run.passed:
        verdict = "Not met. The answer was yes, but the test did not pass."
    return RoundCheck(verdict=verdict, evidence=evidence.strip(), author=label_agent(chosen.name))


def read_test(view: ViewSnapshot, goal: Goal, state: str) -> ShownTest | None:
    """Return the test of `goal`, which is in `state`, or None if it has none."""
    if goal.test is None:
        return None
    first_run = find_first_run(view, goal)
    if not (first_run and first_run.problem):
        for number in range(len(goal.rounds), 0, -1):
            if run := find_checked_run(view, goal, goal.questions[number - 1]):
                # A run from before the work can stand in for that of a round which changed nothing.
                return describe_test(goal.test, replace(run, is_first=False), number, state)
    return describe_test(goal.test, first_run, 0, state)


def describe_test(command: str, run: GoalRun | None, number: int, state: str) -> ShownTest:
    """Return how the test `command` did in `run`, after round `number` of a goal in `state`."""
    if run is None:
        return ShownTest(command=command, label="No run recorded")
    note = describe_run(run)
    if run.passed and not number:
        return ShownTest(command=command, label="Passed before any work", tone="warn", note=note)
    if run.passed:
        has_caveat = run.skipped_tests or run.uncounted
        return ShownTest(
            command=command,
            # Until the goal is met, later work may have broken it again.
            label="Passes" if state == "met" else f"Passed after round {number}",
            tone="warn" if has_caveat else "done",
            note=note if has_caveat else "",
        )
    label, tone = _label_failure(run, number, state)
    return ShownTest(command=command, label=label, tone=tone, note=note, output=run.output)


def _label_failure(run: GoalRun, number: int, state: str) -> tuple[str, str]:
    if run.problem:
        return "Cannot start", "lost"
    if number:
        tone = "lost" if state == "stopped" else ""
        return f"Failed after round {number}", tone
    if state in {"dropped", "closed"}:
        return "Failed before any work", ""
    return "Not passing yet", ""
