"""Names the lines of a task file equally on every device, for the ledger keys of effects. Pure.

An import adds a new task for a finished line that was reworded, or was deleted and came back. Its
effect must not run again, so a key has the line's number rather than its text. Numbers are reused
in the next version of a list, so a key also covers the work that the line depends on.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Mapping
from itertools import count

from waggle.workqueue.taskfile.list_plan import ListPlan
from waggle.workqueue.taskfile.matching import digest_item, digest_text

LINE_KEY_CHARS = 16


def build_line_key(*parts: object) -> str:
    """Return the key of the line that `parts` identify."""
    return digest_text("\0".join(map(str, parts)))[:LINE_KEY_CHARS]


def build_title_key(origin: str, title: str, taken: Container[str]) -> str:
    """Return the first key for a line with `title` in the file `origin` that is not `taken`."""
    keys = (build_line_key(origin, title, number) for number in count(1))
    return next(key for key in keys if key not in taken)


def compute_line_keys(plan: ListPlan, additions: Mapping[str, int]) -> dict[int, str]:
    """Return the key of each item by index. `additions` counts each item's earlier tasks."""
    keys: dict[int, str] = {}
    work: dict[int, str] = {}
    occurrences: Counter[str] = Counter()
    for step in plan.steps:
        item = digest_item(step.item)
        occurrences[item] += 1
        needed = sorted(work[index] for index in step.depends if index in work)
        keys[step.index] = build_line_key(plan.origin, item, occurrences[item], *needed)
        generation = additions.get(item, 0) + (step.record is None)
        work[step.index] = build_line_key(step.item.title, max(1, generation), *needed)
    return keys
