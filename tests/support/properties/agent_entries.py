"""Random entries of the kinds that `waggle.agents` declares: runs, questions and steering."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from tests.support.properties.sample_ids import TREES, UNKNOWN_ID

from waggle.agents.records.agent_questions import RunAnswer, RunQuestion
from waggle.agents.records.budget_windows import BudgetWindow
from waggle.agents.records.denials import HostsDenied
from waggle.agents.records.file_drafts import FileCheckpoint, FileDraft
from waggle.agents.records.query_costs import AskEnd, ReviewFailure
from waggle.agents.records.remarks import Remark
from waggle.agents.records.runs import Checkpoint, RunEnd, RunPhase, RunPlan, RunUsage
from waggle.agents.records.steering import AgentMessage, AgentStop, MessageReceipt
from waggle.core.log.format.entry import Body

if TYPE_CHECKING:
    from tests.support.properties.worlds import EntryGenerator


def _checkpoint(world: EntryGenerator) -> Checkpoint:
    n = world.random.randrange(3)
    return Checkpoint(task=world.task(), run="run-1", commit="ab" * 20, n=n, size=n)


def _plan(world: EntryGenerator) -> RunPlan:
    slot = world.random.randrange(1, 3)
    on = world.random.choice((None, (), (world.candidate(),)))
    return RunPlan(task=world.task(), slot=slot, name="ann", command=f"agent {slot}", on=on)


def _end(world: EntryGenerator) -> RunEnd:
    slot = world.random.randrange(1, 3)
    status: Any = world.random.choice(("done", "crashed"))
    cost = world.random.choice((None, 0, 7))
    return RunEnd(task=world.task(), slot=slot, status=status, tokens=3, cost_microusd=cost)


def _run_phase(world: EntryGenerator) -> RunPhase:
    phase = world.random.choice(("setup", "agent", "tests", "over"))
    return RunPhase(
        task=world.task(),
        slot=world.random.randrange(1, 3),
        phase=phase,
        waits=phase == "tests" and world.random.random() < 0.5,
    )


def _run_usage(world: EntryGenerator) -> RunUsage:
    slot, cost = world.random.randrange(1, 3), world.random.choice((None, 20))
    start_ms = world.now_ms + world.random.choice((-1, 0, 1000))  # the last is implausible
    window = BudgetWindow(start_ms, start_ms + 86_400_000)
    return RunUsage(
        task=world.task(),
        slot=slot,
        tokens=2,
        cost_microusd=cost,
        window=window,
        share_microusd=cost or 0,
        priced_as="vendor/model" if cost else None,
    )


def _answer_end(world: EntryGenerator) -> AskEnd:
    task = world.random.choice((None, world.task()))
    name, cost = "judge" if task else "plan", world.random.choice((None, 20))
    outage = "" if cost else "limit"
    return AskEnd(
        command="agent", name=name, task=task, tokens=5, cost_microusd=cost, outage=outage
    )


def _review_failure(world: EntryGenerator) -> ReviewFailure:
    commit = world.random.choice((None, "c" * 40))
    return ReviewFailure(command="agent", task=world.task(), commit=commit, reason="it crashed")


def _run_question(world: EntryGenerator) -> RunQuestion:
    text = world.random.choice(("EUR or USD?", "two\nlines"))
    slot = world.random.randrange(1, 3)
    return RunQuestion(task=world.task(), slot=slot, text=text, is_answer=slot == 2)


def _run_answer(world: EntryGenerator) -> RunAnswer:
    question = world.random.choice((world.task(), UNKNOWN_ID))
    return RunAnswer(question=question, text="EUR", slot=world.random.choice((None, 2)))


def _remark(world: EntryGenerator) -> Remark:
    task, choice = world.task(), world.random.choice
    path, line = choice(((None, None), ("calc.py", None), ("calc.py", 2)))
    return Remark(
        task=task,
        candidate=choice((world.candidate(task), UNKNOWN_ID)),
        text=choice(("rename this", "two\nlines", "\u202e")),
        path=path,
        line=line,
        slot=world.random.randrange(1, 3),
    )


def _file_draft(world: EntryGenerator) -> FileDraft:
    choice = world.random.choice
    return FileDraft(
        task=world.task(),
        run="run-1",
        version=choice((0, 1)),
        path=choice(("MEMORY.md", "notes/a.txt")),
        text=choice((None, *TREES)),
    )


GENERATORS: Mapping[type[Body], Callable[[EntryGenerator], Body]] = {
    Checkpoint: _checkpoint,
    RunPlan: _plan,
    RunEnd: _end,
    RunPhase: _run_phase,
    RunUsage: _run_usage,
    AskEnd: _answer_end,
    ReviewFailure: _review_failure,
    HostsDenied: lambda world: HostsDenied(hosts=(world.random.choice(("a.test", "b.test")),)),
    Remark: _remark,
    FileDraft: _file_draft,
    FileCheckpoint: lambda world: FileCheckpoint(
        task=world.task(), run="run-1", commit=world.random.choice((None, *TREES))
    ),
    AgentMessage: lambda world: AgentMessage(task=world.task(), text="use the parser"),
    AgentStop: lambda world: AgentStop(task=world.task(), to=world.random.choice((None, "a"))),
    MessageReceipt: lambda world: MessageReceipt(task=world.task(), slot=1, messages=(UNKNOWN_ID,)),
    RunQuestion: _run_question,
    RunAnswer: _run_answer,
}
