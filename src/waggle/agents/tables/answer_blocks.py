"""Chooses among the blocks of answer columns in a file. Pure.

An output that was made from another output has several: one for each question, and for each sheet.
"""

from __future__ import annotations

from collections.abc import Sequence

from waggle.agents.tables.input_rows import UnreadableRowsError, read_cell_text
from waggle.agents.tables.label_sources import SavedOutput
from waggle.agents.tables.output_rows import ANSWER_COLUMN, TASK_COLUMN
from waggle.agents.tables.saved_rows import TypedAnswer
from waggle.agents.tables.table_plan import TablePlan


def select_block(blocks: Sequence[SavedOutput], plan: TablePlan) -> SavedOutput:
    """Return the one of `blocks` that answers the question of `plan`. Raise `invalid`."""
    given = plan.table
    indexes = [index for index, name in enumerate(given.columns) if name.endswith(TASK_COLUMN)]
    given_tasks = {read_cell_text(row.cells[index]) for index in indexes for row in given.rows}

    def rank_block(block: SavedOutput) -> tuple[bool, bool, bool]:
        is_own = block.writer_name == plan.listing.name
        # A block that the input has too is an earlier question, which the output only repeats.
        is_new = given_tasks.isdisjoint(row.task for row in block.rows if row.task)
        return block.table.sheet == given.sheet, is_own, is_new

    ranks = list(map(rank_block, blocks))
    best = [block for block, rank in zip(blocks, ranks, strict=True) if rank == max(ranks)]
    if len({block.writer_name for block in best}) > 1:
        names = " or ".join(block.writer_name for block in best if block.writer_name)
        raise UnreadableRowsError(
            f"{best[0].table.source} has the answers to several prompts, and waggle cannot tell "
            "which of them asks the same as this one",
            "First repeat the command of the prompt that you mean, with that file as "
            "`--labels-from`, so that its table gets your corrections. Then give that table's "
            f"name as `--labels-from` here ({names}). `waggle status --json` shows their prompts.",
        )
    if not all(row.cells for row in best[0].rows):  # every row would seem to have lost its answer
        raise UnreadableRowsError(
            f"{best[0].table.source} has no column {best[0].prefix + ANSWER_COLUMN!r}, so waggle "
            "cannot find the answers in it",
            "If you renamed that column, give it its old name again.",
        )
    return best[0]


def count_new_corrections(block: SavedOutput) -> int:
    """Return on how many rows a person has typed an answer that the table of `block` lacks."""
    writer = block.writer
    if writer is None:
        return 0
    count = 0
    for _, step, answer in block.iter_answers(writer.list_steps(block.table, is_output=True)):
        if isinstance(answer, TypedAnswer) and answer.edits:
            try:
                count += not writer.is_approved_with(step, answer.read_value(writer.listing.schema))
            except ValueError:  # the run of that table will say why it does not fit
                count += 1
    return count
