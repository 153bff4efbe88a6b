"""Run the chain in LangGraph with the `openai` SDK, which finds its server in the environment.

`python -m bench.decide.langgraph_https_chain DIRECTORY STEPS MODEL`
"""

from __future__ import annotations

import asyncio
import json
import sys
from typing import Annotated, TypedDict

from langgraph.checkpoint.sqlite.aio import AsyncSqliteSaver
from langgraph.graph import END, START, StateGraph
from langgraph.types import Send
from openai import AsyncOpenAI

from bench.decide.workload import QUESTION, START_VALUE, count_lacking_votes, find_winner

SCHEMA = {
    "type": "object",
    "properties": {"value": {"type": "integer"}},
    "required": ["value"],
    "additionalProperties": False,
}
RESPONSE_FORMAT = {
    "type": "json_schema",
    "json_schema": {"name": "answer", "schema": SCHEMA, "strict": True},
}


def add_answer(answers: list[int], answer: int | None) -> list[int]:
    """Return `answers` with a new `answer`. None starts the next step's list."""
    return [] if answer is None else [*answers, answer]


class ChainState(TypedDict):
    """What LangGraph saves. It also saves each sample as soon as that has arrived."""

    step: int
    value: int
    answers: Annotated[list[int], add_answer]


async def count_answers(state: ChainState) -> dict[str, int | None]:
    """Decide the step if an answer leads. LangGraph would give a plain function a thread."""
    winner = find_winner(state["answers"])
    if winner is None:
        return {}
    return {"step": state["step"] + 1, "value": winner, "answers": None}


async def run_chain(directory: str, steps: int, model: str) -> int:
    """Return the value of the last step."""
    client = AsyncOpenAI()

    async def take_sample(question: str) -> dict[str, int]:
        completion = await client.chat.completions.create(
            model=model,
            messages=[{"role": "user", "content": question}],
            response_format=RESPONSE_FORMAT,
        )
        return {"answers": json.loads(completion.choices[0].message.content)["value"]}

    async def start_samples(state: ChainState) -> list[Send] | str:
        if state["step"] == steps:
            return str(END)
        question = QUESTION.format(step=state["step"], value=state["value"])
        return [Send("sample", question) for _ in range(count_lacking_votes(state["answers"]))]

    builder = StateGraph(ChainState)
    builder.add_node("sample", take_sample)
    builder.add_node("count", count_answers)
    builder.add_edge(START, "count")
    builder.add_edge("sample", "count")
    builder.add_conditional_edges("count", start_samples)
    config = {"configurable": {"thread_id": "bench"}, "recursion_limit": sys.maxsize}
    async with client, AsyncSqliteSaver.from_conn_string(f"{directory}/langgraph.sqlite") as saver:
        graph = builder.compile(checkpointer=saver)
        last = await graph.ainvoke({"step": 0, "value": START_VALUE}, config, durability="sync")
    return int(last["value"])


if __name__ == "__main__":
    print(json.dumps({"value": asyncio.run(run_chain(sys.argv[1], int(sys.argv[2]), sys.argv[3]))}))
