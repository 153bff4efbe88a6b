"""Run the chain in LangGraph: `python -m bench.decide.langgraph_chain DIRECTORY STEPS`."""

from __future__ import annotations

import json
import sys
from typing import TypedDict

from langgraph.checkpoint.sqlite import SqliteSaver
from langgraph.graph import END, START, StateGraph

from bench.decide.workload import START_VALUE, ScriptedModel, find_winner


class ChainState(TypedDict):
    """What LangGraph saves after each sample."""

    step: int
    value: int
    answers: list[int]


def main(directory: str, steps: int) -> None:
    model = ScriptedModel()

    def take_sample(state: ChainState) -> ChainState:
        step, value = state["step"], state["value"]
        answers = [*state["answers"], model.answer(value, step, len(state["answers"]))]
        winner = find_winner(answers)
        if winner is None:
            return ChainState(step=step, value=value, answers=answers)
        return ChainState(step=step + 1, value=winner, answers=[])

    def choose_next_node(state: ChainState) -> str:
        return END if state["step"] == steps else "sample"

    builder = StateGraph(ChainState)
    builder.add_node("sample", take_sample)
    builder.add_edge(START, "sample")
    builder.add_conditional_edges("sample", choose_next_node)
    config = {"configurable": {"thread_id": "bench"}, "recursion_limit": sys.maxsize}
    with SqliteSaver.from_conn_string(f"{directory}/langgraph.sqlite") as saver:
        graph = builder.compile(checkpointer=saver)
        first = ChainState(step=0, value=START_VALUE, answers=[])
        last = graph.invoke(first, config, durability="sync")
    print(json.dumps({"value": last["value"], "samples": model.samples}))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
