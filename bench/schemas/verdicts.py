"""Apply one case through waggle."""

from __future__ import annotations

import json
from typing import Any

from waggle.base.errors import WaggleError
from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import Task
from waggle.core.votes.answer_schemas import compact_schema
from waggle.core.winners.samples import build_sample


def find_miss(case: dict[str, Any]) -> str:
    """Return where waggle differs from the library that generated `case`, or ""."""
    try:
        schema = compact_schema(json.dumps(case["schema"]))
    except WaggleError:
        return "refuses the schema"
    body = TaskAdd(title="Which?", wants_answer=True, schema=schema)
    task = Task(
        id="ab" * 32, by="r/ann", at=0, seq=1, body=body, state="open", visible=True, conflicts=0,
        blockers=0, gone=0,
    )  # fmt: skip
    misses = []
    for verdict in ("valid", "invalid"):
        for value in case[verdict]:
            text = json.dumps(value, ensure_ascii=False)
            sample = build_sample(task, text, "0" * 32)
            if sample.malformed and verdict == "valid":
                misses.append(f"refuses `{text}`")
            if not sample.malformed and verdict == "invalid":
                misses.append(f"accepts `{text}`")
    return ", ".join(misses)
