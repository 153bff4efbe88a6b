"""Regroups a file's items so that each task is work that can pass the tests on its own. Pure.

A step that only writes a failing test joins the step that makes it pass. An epic is not work.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from itertools import groupby, pairwise

from waggle.base.utils.grouping import group_pairs
from waggle.base.utils.text import format_truncated_list
from waggle.core.state.task_entries import DEPENDS_MAX
from waggle.workqueue.taskfile.formats.model import ParsedTaskList, SourceTask, join_sections
from waggle.workqueue.taskfile.formats.vocabulary import EXPECTS_FAILURE, TEST_WORD, normalize_word

STEPS_MAX = 100
"""How many steps after a test are considered as its implementation."""
_CONTAINER_KIND = re.compile(
    r"\w*epic|initiative|theme|capability|milestone|program|portfolio|objective|goal|saga|project"
    r"|convoy|molecule"
)
_CHANGES_CODE = re.compile(
    r"^\W*(?:implement|fix|make|repair|remove|delete|configure|set ?up|install|investigate|green)\b"
    r"|\b(?:then|and) (?:implement|fix|make)\b|\b(?:so|to|until)\b.{0,40}\bpass(?:es)?\b",
    re.IGNORECASE,
)
_FOLLOW_UP = re.compile(
    r"^\W*(?:run|verify|confirm|ensure|commit|refactor|document|review|deploy|checkpoint"
    r"|update (?:the )?(?:docs|documentation|readme))\b",
    re.IGNORECASE,
)
_COMMON_WORDS = frozenset({"write", "create", "with", "that", "from", "first", "code", "file"})
_TESTS_HEADING = (
    "This task also includes the following step. Whatever the step says about failing, implement "
    "enough that its tests pass"
)


def merge_test_first_steps(task_list: ParsedTaskList, *, keeps_items: bool) -> Iterator[str]:
    """Move each test-first step into its implementation, and yield notes on what happened.

    With `keeps_items`, such steps are only reported.
    """
    items = [
        item for item in task_list.tasks if not (item.optional or item.problem or item.wants_answer)
    ]
    parents = {item.reference: item for item in items}
    tests = {
        item.reference: item for item in items if _is_test_first(item, parents.get(item.parent))
    }
    merged: dict[str, SourceTask] = {}
    for test, steps in () if keeps_items else _list_implementations(task_list, items, tests):
        if steps and _is_open(test) and not (test.agent or test.tests or test.attempts > 1):
            target = merged[test.reference] = steps[-1]
            step = f"{test.id} {test.title}\n{test.details}"
            target.details = join_sections(("", target.details), (_TESTS_HEADING, step))
            target.depends += test.depends
            parallel = [other.reference for other in steps[:-1] if other.after == target.after]
            target.after += tuple(parallel[-DEPENDS_MAX // 4 :])
    task_list.tasks = [item for item in task_list.tasks if item.reference not in merged]
    after = {name: tests[name].after for name in merged}
    depends = {name: tests[name].depends for name in merged}
    for item in task_list.tasks if merged else ():
        # What needs the tests now needs their implementation, unless that waits for it.
        item.after += tuple(merged[name].reference for name in item.depends if name in merged)
        item.after = _replace_references(item.after, after, item)
        item.depends = _replace_references(item.depends, depends, item)
    if merged:
        pairs = [f"{name} with {target.reference}" for name, target in merged.items()]
        yield (
            "Some steps only write a test that fails until a later step is done. waggle accepts "
            "no change whose tests fail, so it imports each of them together with that later "
            f"step, as one task: {format_truncated_list(pairs, 10)}."
        )
    if alone := [name for name, test in tests.items() if name not in merged and _is_open(test)]:
        yield (
            "These steps may only write tests for code that does not exist yet: "
            f"{format_truncated_list(alone, 10)}. waggle accepts no change whose tests fail, so "
            "such a task would fail. In the file, combine each of them with the step that makes "
            "its tests pass."
        )


def _is_open(item: SourceTask) -> bool:
    return item.status in {"open", "started", "blocked"}


def _is_about_tests(item: SourceTask) -> bool:
    return bool(TEST_WORD.search(item.title)) and not _CHANGES_CODE.search(item.title)


def _is_test_first(item: SourceTask, parent: SourceTask | None) -> bool:
    text = f"{parent.title if parent else ''}\n{item.title}\n{item.details}"
    return _is_about_tests(item) and bool(
        item.is_in_test_first_section or EXPECTS_FAILURE.search(text)
    )


def _list_implementations(
    task_list: ParsedTaskList, items: Sequence[SourceTask], tests: Collection[str]
) -> Iterator[tuple[SourceTask, list[SourceTask]]]:
    """Yield each test with the open steps that it may need. The last of them completes the work."""
    parents = {item.parent for item in items}
    steps = [
        item
        for item in items
        if item.reference in tests
        or not (_is_about_tests(item) or _FOLLOW_UP.match(item.title) or item.reference in parents)
    ]
    runs = [list(run) for _, run in groupby(steps, lambda item: item.reference in tests)]
    dependents = group_pairs(
        (name, step) for step in steps if step.reference not in tests for name in step.depends
    )
    for run, following in pairwise([*runs, []]):
        for test in run if run[0].reference in tests else ():
            chosen = dependents.get(test.reference, [])
            if following and not (chosen or task_list.is_export):  # An export has no order.
                chosen = _choose_steps(test, following[:STEPS_MAX])
            yield test, list(filter(_is_open, chosen))


def _choose_steps(test: SourceTask, following: Sequence[SourceTask]) -> list[SourceTask]:
    """Return the steps of the next phase or parent, or those up to the last on the test's topic."""
    first = following[0]
    group = [
        s for s in following if (s.headings[:1], s.parent) == (first.headings[:1], first.parent)
    ]
    if (first.headings, first.parent) != (test.headings, test.parent):
        return group
    topic = _list_words(test.title) - _COMMON_WORDS
    last = max((n for n, step in enumerate(group) if topic & _list_words(step.title)), default=0)
    return group[: last + 1]


def _list_words(title: str) -> set[str]:
    return set(re.findall(r"[a-z]{4,}", title.lower()))


def _replace_references(
    names: Sequence[str], replacements: dict[str, tuple[str, ...]], owner: SourceTask
) -> tuple[str, ...]:
    """Replace `names` recursively, and leave out the `owner` of the list."""
    pending, seen = list(dict.fromkeys(names)), {*names}
    for name in pending:
        pending += [other for other in replacements.get(name, ()) if other not in seen]
        seen.update(replacements.get(name, ()))
    return tuple(name for name in pending if name not in replacements and name != owner.reference)


def find_containers(items: Sequence[SourceTask]) -> set[int]:
    """Return the indexes of the items that only group others: epics, and what else has stories."""
    story_parents = {item.parent for item in items if normalize_word(item.kind).endswith("story")}
    return {
        index
        for index, item in enumerate(items)
        if _CONTAINER_KIND.fullmatch(normalize_word(item.kind))
        or (item.reference in story_parents and not normalize_word(item.kind).endswith("story"))
    }


def bypass_containers(items: Sequence[SourceTask], containers: Collection[int]) -> None:
    """Make the items that wait for one of the `containers` wait for its contents."""
    contents: dict[str, tuple[str, ...]] = {items[index].reference: () for index in containers}
    for item in items:
        if item.parent in contents:
            contents[item.parent] += (item.reference,)
    for item in items:
        if contents.keys() & item.depends:
            others = [name for name in item.depends if name != item.parent]
            item.depends = _replace_references(others, contents, item)
