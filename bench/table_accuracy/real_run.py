"""Runs a panel through `space.decide_rows`, to show that the replay is what a user gets."""

from __future__ import annotations

from collections.abc import Sequence

from bench.models.measurement import open_empty_space
from bench.table_accuracy.recordings import Panel, Recordings
from bench.table_accuracy.replay import replay_table
from waggle.agents.tables.table_report import list_rows_to_review
from waggle.agents.tables.table_result import DecidedRow, DecidedTable


class RecordedAgent:
    """A function agent that replies what `model` has replied."""

    def __init__(self, recordings: Recordings, model: str) -> None:
        self.__name__ = model
        self._replies = recordings.replies

    def __call__(self, prompt: str) -> str:
        """Return the reply to the question whose number is the first line of `prompt`."""
        question = prompt.partition("\n")[0]
        reply = self._replies[question][self.__name__]
        if not reply.answer or reply.confidence is None:
            return reply.answer
        return f"{reply.answer}\nCONFIDENCE: {reply.confidence}"


async def find_differences(recordings: Recordings, panel: Panel) -> list[str]:
    """Return a line for each difference between the real table of `panel` and its replay."""
    replayed = replay_table(recordings, panel)
    table = await _decide_table(recordings, panel)
    rows = table.rows[len(panel.known) :]
    order = [agent.name for agent in table.agents if agent.is_asked]
    pairs: dict[str, tuple[object, object]] = {
        "the order of the models": (order, replayed.order),
        "the estimate": (table.estimate, replayed.estimate),
        "the order of review": (_list_review_order(rows), _list_review_order(replayed.rows)),
    }
    for row, replayed_row in zip(rows, replayed.rows, strict=True):
        pairs[f"row {row.number}"] = (_describe_row(row), _describe_row(replayed_row))
    return [
        f"{subject}: {real} in the table, but {expected} in the replay"
        for subject, (real, expected) in pairs.items()
        if real != expected
    ]


async def _decide_table(recordings: Recordings, panel: Panel) -> DecidedTable:
    rows = [{"question": item, "right": recordings.right_answers[item]} for item in panel.known]
    rows += [{"question": item, "right": ""} for item in panel.others]
    agents = [RecordedAgent(recordings, model) for model in panel.models]
    with open_empty_space() as space:
        return await space.decide_rows("{{question}}", rows, agents=agents, known="right")


def _list_review_order(rows: Sequence[DecidedRow]) -> list[int]:
    return [row.number for row in list_rows_to_review(rows)]


def _describe_row(row: DecidedRow) -> str:
    return f"{row.value!r}, {row.status}, {row.votes} of {row.samples} samples"
