"""A table on which scripted agents disagree, for the tests of its page."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from tests.support.web.fixtures import WebProject

import waggle
from waggle.agents.tables.table_result import DecidedTable

TEAMS = {"enum": ["billing", "sales", "support"]}


def ant(prompt: str) -> str:
    """Answer more confidently on later tickets, so that the order of review is that of the rows."""
    number = int(re.findall(r"ticket (\d+)", prompt)[0])
    return f"It is about money.\nANSWER: billing\nCONFIDENCE: {10 + number}"


def bee(prompt: str) -> str:
    return f"ANSWER: {'billing' if 'easy' in prompt else 'sales'}\nCONFIDENCE: 90"


def list_tickets(count: int) -> list[str]:
    """Return the texts of `count` rows that stay open."""
    return [f"ticket {number}" for number in range(1, count + 1)]


def decide_table(
    project: WebProject,
    texts: Sequence[str] | Path,
    schema: Mapping[str, Any] | None = TEAMS,
    *,
    prompt: str = "Team? {{text}}",
    agents: Sequence[Callable[[str], str]] = (ant, bee),
    **options: Any,
) -> DecidedTable:
    """Run the table of `texts`, or of a file. A second call asks nothing, and has the decisions."""

    async def decide_rows() -> DecidedTable:
        rows = texts if isinstance(texts, Path) else [{"text": text} for text in texts]
        with waggle.open(project.repo_root) as space:
            return await space.decide_rows(prompt, rows, agents=agents, schema=schema, **options)

    # Playwright's event loop counts as running in this thread.
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(asyncio.run, decide_rows()).result()


def map_approved_values(table: DecidedTable) -> dict[int, object]:
    """Return the answer that a person has chosen for each row, by its number."""
    return {row.number: row.value for row in table.rows if row.status == "approved"}
