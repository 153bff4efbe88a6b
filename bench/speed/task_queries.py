"""Task queries: the ready list with few and with many open tasks."""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from bench.speed.sizes import Sizes
from bench.speed.synthetic_views import (
    START_MS,
    build_view,
    compare_sizes,
    make_entry_id,
    make_phrase,
    make_timestamp,
)
from bench.speed.table import Row, Section
from bench.speed.timing import Samples, Timer, make_timer, report_progress
from waggle.state.duplicate_titles import find_similar_tasks
from waggle.state.task_entries import TaskAdd
from waggle.state.task_lists import list_ready_tasks
from waggle.view.view import View

_LIST_LENGTH = 20
_LABEL = "ui"
_TITLE_LENGTH = 6
_MAX_COST_RATIO = 2.0
"""How many times slower a list may be with the most tasks than with the fewest."""
_SETTING = (
    "All tasks are open. One in ten depends on another, one in five has the requested label, and "
    "priorities and titles are random. A list has {shown} tasks. The two sizes are measured "
    "alternately. The cost of the ready list should depend only on its length, not on the number "
    "of tasks. Filtering by label collects all tasks with that label. A title is compared with a "
    "limited number of titles that share its rare words."
)


def measure(sizes: Sizes, directory: Path) -> Section:
    """Measure every read on the views of all sizes."""
    views, folds = dict[int, View](), list[Row]()
    for count in sizes.open_tasks:
        report_progress(f"folding {count:,} open tasks")
        view_dir = directory / f"tasks-{count}"
        view, elapsed = build_view(view_dir, _generate_tasks(count))
        (stored,) = view.db.execute("SELECT count(*) FROM task WHERE state = 'open'").fetchone()
        assert stored == count, "a task is missing"
        views[count] = view
        rate = Samples((elapsed,)).to_rate(count)
        folds.append(Row(label=f"folding {count:,} `task.add`", measured=rate))
    cases = (
        ("the ready list, {} open tasks", _make_ready_timers(views, ()), _MAX_COST_RATIO),
        ("the ready list for a label, {} open tasks", _make_ready_timers(views, (_LABEL,)), None),
        ("finding similar titles, {} open tasks", _make_similarity_timers(views), None),
    )
    rows = [
        compare_sizes(label, sizes.shared_reads, reads, max_ratio)
        for label, reads, max_ratio in cases
    ]
    for view in views.values():
        view.close()
    setting = _SETTING.format(shown=_LIST_LENGTH)
    return Section(title="Task lists", setting=setting, rows=(*rows, *folds))


def _generate_tasks(count: int) -> Iterator[TaskAdd]:
    rng = random.Random(count)
    for number in range(count):
        has_dependency = number and rng.random() < 0.1
        yield TaskAdd(
            title=make_phrase(rng, _TITLE_LENGTH),
            priority=rng.randrange(10),
            labels=(_LABEL,) if rng.random() < 0.2 else (),
            depends=(make_entry_id(rng.randrange(number)),) if has_dependency else (),
        )


def _make_ready_timers(views: Mapping[int, View], labels: Sequence[str]) -> dict[int, Timer]:
    def reader(view: View) -> Timer:
        assert len(list_ready_tasks(view.db, START_MS, _LIST_LENGTH, labels)) > 0
        return make_timer(lambda: list_ready_tasks(view.db, START_MS, _LIST_LENGTH, labels))

    return {count: reader(view) for count, view in views.items()}


def _make_similarity_timers(views: Mapping[int, View]) -> dict[int, Timer]:
    rng, before = random.Random(1), (make_timestamp(max(views)), "")

    def reader(view: View) -> Timer:
        def time_query() -> float:
            title = make_phrase(rng, _TITLE_LENGTH)
            return make_timer(lambda: find_similar_tasks(view.db, title, before))()

        return time_query

    return {count: reader(view) for count, view in views.items()}
