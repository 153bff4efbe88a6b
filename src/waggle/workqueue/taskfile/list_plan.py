"""Decides what importing a file that waggle did not render has to change. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from msgspec import Struct, field

from waggle.base.utils.grouping import group_by
from waggle.base.utils.text import end_sentence, format_count, format_truncated_list, shorten_id
from waggle.core.state import prompts
from waggle.core.state.dependency_gaps import fit_names
from waggle.core.state.prompts import NOTES_SEPARATOR
from waggle.core.state.task_entries import (
    DEFAULT_PRIORITY,
    DEPENDS_MAX,
    LABEL_CHARS_MAX,
    LABELS_MAX,
    State,
)
from waggle.workqueue.taskfile import work_units
from waggle.workqueue.taskfile.formats.model import (
    STATUS_BY_STATE,
    ParsedTaskList,
    SourceTask,
    Status,
    UnimportedPart,
    build_file_id,
    join_sections,
)
from waggle.workqueue.taskfile.formats.vocabulary import normalize_word
from waggle.workqueue.taskfile.history import ImportedTask, TaskValues
from waggle.workqueue.taskfile.item_warnings import explain_doubtful_item
from waggle.workqueue.taskfile.line import FIXED_TAGS_REASON, TERMS_EDIT_HINT, extract_title_words
from waggle.workqueue.taskfile.matching import (
    digest_text,
    find_resembling_withdrawn,
    has_same_fixed_tags,
    has_tag_in_title,
    match_items,
    shorten_title,
)
from waggle.workqueue.taskfile.ordering import (
    Ordering,
    index_references,
    is_finished,
    list_own_and_parents_dependencies,
    order_tasks,
)
from waggle.workqueue.taskfile.term_tags import HIDDEN_CHECK, HIDDEN_CHECK_REASON
from waggle.workqueue.taskfile.writer import (
    ImportOutcome,
    PlannedChange,
    describe_unknown_dependency,
)

_STATES: dict[Status, State] = {"done": "done", "cancelled": "dropped", "deferred": "dropped"}
_PARENT_DETAILS_CHARS_MAX = 2000
_SUBTASKS_HINT = "Its sub-tasks are separate tasks that are done first. Finish what they left."


class ImportStep(Struct, frozen=True, kw_only=True):
    """An item to import."""

    index: int
    item: SourceTask
    record: ImportedTask | None
    """Its task, if it has been imported before."""
    prompt: str
    depends: dict[int, str]
    """The references of the items that it waits for, by index."""
    earlier_depends: tuple[str, ...]
    """The tasks that it waits for that only an earlier import of this source contained."""
    unknown_depends: tuple[str, ...]
    """The references on its own line that match nothing, unless it is finished."""
    file_id: str
    awaited_ids: tuple[str, ...]
    """The `file_id` of every task that it or a parent depends on, and that matches nothing."""

    def build_values(self, task_ids: Mapping[int, str]) -> TaskValues:
        """Return the task's fields, given the task of each item that it depends on."""
        item = self.item
        labels = (*item.labels, *(["optional"] if item.optional else []))
        depends = {task_ids[index] for index in self.depends if index in task_ids}
        return TaskValues(
            title=shorten_title(item.title),
            prompt=prompts.truncate_for_entry(self.prompt),
            priority=DEFAULT_PRIORITY if item.priority is None else item.priority,
            labels=tuple(sorted({label[:LABEL_CHARS_MAX] for label in labels})[:LABELS_MAX]),
            depends=tuple(sorted(depends.union(self.earlier_depends))),
            unknown_depends=self.awaited_ids,
            assignee=item.agent,
            state=_STATES.get(item.status, "open"),
        )


class ListPlan(Struct, frozen=True, kw_only=True):
    """The steps of an import."""

    outcome: ImportOutcome
    steps: list[ImportStep]
    """The items, each after those that it depends on."""
    task_ids: dict[int, str]
    """The existing task of each item, by index."""
    absent_fields: frozenset[str]
    origin: str
    """The name of the file in every clone."""
    removals: list[ImportedTask] = field(default_factory=list)
    """The open tasks whose items were deleted."""
    retirements: list[ImportedTask] = field(default_factory=list)
    """The tasks that are kept although their items are gone."""

    def find_changes(self, record: ImportedTask, values: TaskValues) -> dict[str, Any]:
        """Return the fields that changed in the file since the last import."""
        changes = {
            name: getattr(values, name)
            for name in TaskValues.__struct_fields__
            if getattr(values, name) != getattr(record.values, name)
            and name not in self.absent_fields
        }
        # Earlier versions did not record unknown dependencies. Recording them must not undo an
        # edit in waggle, except where the task may be an effect.
        body = record.task.body
        may_replace = bool(body.assignee) or body.depends == record.values.depends
        if changes.pop("unknown_depends", None) is not None and may_replace:
            changes["depends"] = values.depends
        return changes


def plan_import(
    task_list: ParsedTaskList,
    records: Sequence[ImportedTask],
    *,
    origin: str,
    statuses: Mapping[str, State],
    with_optional: bool = False,
    keeps_items: bool = False,
) -> ListPlan:
    """Plan the import of `task_list`, whose earlier imports created `records`.

    `origin` names the file in prompts. `statuses` gives the meaning of the file's own statuses.
    With `keeps_items`, no two items become one task.
    """
    outcome = ImportOutcome(
        format=task_list.format, skipped=[*task_list.skipped], notes=[*task_list.notes]
    )
    _apply_statuses(task_list.tasks, statuses)
    _defer_blocked_items(task_list)
    if dropped := _drop_orphaned_subtasks(task_list.tasks):
        names = format_truncated_list(dropped, 10)
        outcome.notes.append(
            "These sub-tasks are marked as dropped, because their parent task is cancelled or on "
            f"hold: {names}. No agent will work on them."
        )
    _check_items(task_list.tasks)
    outcome.notes += work_units.merge_test_first_steps(task_list, keeps_items=keeps_items)
    items = task_list.tasks
    matches = _match_and_check_fixed_tags(task_list, records)
    _mention_unchanged_tasks(items, matches)
    excluded = {
        index
        for index, item in enumerate(items)
        if item.optional and not (with_optional or is_finished(item) or index in matches)
    }
    reason = (
        "The plan marks these tasks as optional. To import them too, run the command with "
        "--optional."
    )
    outcome.skipped += [describe_item(items[index], reason) for index in sorted(excluded)]
    containers = work_units.find_containers(items) - matches.keys()
    for index in sorted(containers):
        items[index].problem = ""
        reason = (
            f"An item of the type {items[index].kind} only groups other tasks, so it needs no task "
            "of its own."
        )
        outcome.skipped.append(describe_item(items[index], reason))
    work_units.bypass_containers(items, containers)
    ordering = order_tasks(items, excluded | containers)
    earlier = [record for record in records if record.task.visible]
    plan = ListPlan(
        origin=origin,
        outcome=outcome,
        steps=list(_build_steps(task_list, ordering, matches, earlier, origin)),
        task_ids={index: record.task.id for index, record in matches.items()},
        absent_fields=task_list.absent_fields,
    )
    outcome.refused = [describe_item(item, item.problem) for item in items if item.problem]
    outcome.refused += task_list.unread
    _plan_missing_items(plan, task_list, records)
    outcome.notes += _list_status_notes(plan.steps)
    outcome.notes += _explain_lack_of_open_tasks(plan.steps)
    outcome.notes += _warn_of_revived_tasks(plan, records)
    outcome.notes += _name_finished_tasks(plan)
    outcome.notes += _warn_of_unknown_parents(items)
    _report_unknown_dependencies(plan, task_list)
    return plan


def _explain_lack_of_open_tasks(steps: Sequence[ImportStep]) -> Iterator[str]:
    """Yield why no item becomes a new open task. Skipped and refused items have their own text."""
    if steps and all(step.record is None and is_finished(step.item) for step in steps):
        yield "Nothing is queued, because the file marks each of its tasks as done or cancelled."


def _name_finished_tasks(plan: ListPlan) -> Iterator[str]:
    """Yield a note about the open items that may be new work, but belong to finished tasks.

    The next plan in the same file often repeats a step, such as "Update the README".
    """
    is_next_plan = bool(plan.retirements or plan.removals) and any(
        step.record is None for step in plan.steps
    )
    names = []
    for step in plan.steps:
        record = step.record
        if record is None or not record.task.visible or is_finished(step.item):
            continue
        if record.values.state == "done":  # the file has just reopened it
            continue
        is_reworded = prompts.truncate_for_entry(step.prompt) != record.values.prompt
        if record.task.state == "done":
            is_passed_over = is_next_plan or is_reworded
        else:  # a change for an earlier text is revised
            is_passed_over = is_next_plan and record.has_candidates and not is_reworded
        if is_passed_over:
            names.append(f"line {step.item.line} (task {shorten_id(record.task.id)})")
    if names:
        yield (
            "These items add no task, because each matches an earlier one that is done or already "
            f"has a change: {', '.join(names)}. If an item is new work, give it another title, "
            "and another id if it has one. Then import the file again."
        )


def _warn_of_unknown_parents(items: Sequence[SourceTask]) -> Iterator[str]:
    parents = {item.parent for item in items if item.parent and not is_finished(item)}
    if unknown_parents := sorted(parents - index_references(items).keys()):
        names = format_truncated_list(unknown_parents, 10)
        yield (
            f"Some tasks name a parent task that is not in the file: {names}. The sub-tasks are "
            "imported anyway, but no parent task waits for them."
        )


def _warn_of_revived_tasks(plan: ListPlan, records: Sequence[ImportedTask]) -> Iterator[str]:
    """Yield a note for each new task that may repeat one which a person has given up."""
    matched = set(plan.task_ids.values())
    unmatched = [record for record in records if record.task.id not in matched]
    for step in plan.steps:
        if step.record is not None or is_finished(step.item):
            continue
        if earlier := find_resembling_withdrawn(step.item, unmatched):
            yield (
                f"Line {step.item.line} becomes a new task that can start, although it resembles "
                f"task {shorten_id(earlier.task.id)}, which was dropped or removed. If that "
                "decision still holds, drop the new task too."
            )


def _report_unknown_dependencies(plan: ListPlan, task_list: ParsedTaskList) -> None:
    """Add the dependencies that match no task of `task_list` to the outcome of `plan`."""
    outcome = plan.outcome
    for step in plan.steps:
        if step.unknown_depends:
            names = format_truncated_list(step.unknown_depends, 10)
            problem = f"depends on {names}, which waggle cannot match to a task in the file."
            consequence = describe_unknown_dependency(step.item.agent)
            if task_list.format == "markdown":  # Lines that are done often get deleted.
                outcome.notes.append(f"The task on line {step.item.line} {problem} {consequence}")
            else:
                reason = f"It {problem} {consequence}"
                outcome.unresolved.append(describe_item(step.item, reason))


def _match_and_check_fixed_tags(
    task_list: ParsedTaskList, records: Sequence[ImportedTask]
) -> dict[int, ImportedTask]:
    """Match items with tasks, and set the `problem` of an item whose fixed tags have changed.

    If its task was removed, such an item is a new one.
    """
    matches = match_items(task_list, records)
    for index, record in matches.items():
        _keep_earlier_reading(task_list.tasks[index], record)
    changed = [
        (task_list.tasks[index], record.task)
        for index, record in matches.items()
        if not has_same_fixed_tags(task_list.tasks[index], record)
    ]
    if replaced := {task.id for _, task in changed if not task.visible}:
        remaining = [record for record in records if record.task.id not in replaced]
        return _match_and_check_fixed_tags(task_list, remaining)
    for item, task in changed:
        item.problem = item.problem or (
            f"{FIXED_TAGS_REASON}. To replace the task, run "
            f"`waggle task remove {shorten_id(task.id)}` and import again. "
            + TERMS_EDIT_HINT.format(task=shorten_id(task.id))
        )
    for index, item in enumerate(task_list.tasks):
        if item.check == HIDDEN_CHECK and index not in matches:
            item.problem = item.problem or HIDDEN_CHECK_REASON
    return matches


def _keep_earlier_reading(item: SourceTask, record: ImportedTask) -> None:
    """Leave a tag that `item` has in the title of its task, if work on that task is finished.

    Versions up to 0.16.0 read `[depends-on:1]` as title text. A new title would outdate the work.
    """
    task = record.task
    has_work = task.visible and (record.has_candidates or task.state == "done")
    if not has_work or item.is_unparsed or not has_tag_in_title(record):
        return
    if item.title.split() == extract_title_words(record.values.title).split():
        item.title = record.values.title
        if task.state == "done" and "[answer]" in item.title.lower():
            item.wants_answer = task.body.wants_answer


def _mention_unchanged_tasks(
    items: Sequence[SourceTask], matches: Mapping[int, ImportedTask]
) -> None:
    """Add to the problem of each invalid line that its task from an earlier import is open."""
    for index, record in matches.items():
        item = items[index]
        if item.is_unparsed and record.task.visible and record.task.state == "open":
            task = shorten_id(record.task.id)
            problem = end_sentence(item.problem)
            item.problem = f"{problem} Its task {task} from an earlier import can still start"


def describe_item(item: SourceTask, reason: str) -> UnimportedPart:
    text = item.title if item.is_unparsed else f"{item.id} {item.title}".strip()
    return UnimportedPart(item.line, shorten_title(text), reason)


def _apply_statuses(items: Sequence[SourceTask], statuses: Mapping[str, State]) -> None:
    """Give each item the state that the user says its status means."""
    meanings = {normalize_word(name) or name: state for name, state in statuses.items()}
    for item in items:
        if state := meanings.get(normalize_word(item.status_text) or item.status_text):
            item.status = STATUS_BY_STATE[state]


def _defer_blocked_items(task_list: ParsedTaskList) -> None:
    """Defer each blocked item that no dependency would keep from being ready."""
    items = task_list.tasks
    indexes = index_references(items)
    for item in items:
        if item.status != "blocked":
            continue
        names = list_own_and_parents_dependencies(items, indexes, item)
        if task_list.format == "markdown":  # A board says that it is blocked now, by something.
            names = [n for n in names if n in indexes and not is_finished(items[indexes[n]])]
        if not names:
            item.status = "deferred"


def _drop_orphaned_subtasks(items: Sequence[SourceTask]) -> list[str]:
    """Pass a cancelled or deferred status on to unfinished sub-tasks; return their references."""
    children = group_by(items, lambda item: item.parent)
    parents = [item for item in items if item.status in {"cancelled", "deferred"}]
    dropped = []
    while parents:
        parent = parents.pop()
        for child in children.pop(parent.reference, ()):
            if child.status in {"open", "started", "blocked"}:
                child.status = parent.status
                dropped.append(child.reference)
                parents.append(child)
    return dropped


def _check_items(items: Sequence[SourceTask]) -> None:
    """Set the `problem` of each item that cannot be imported."""
    indexes = index_references(items)
    lacking_dependencies = {item.line for item in items if item.is_unparsed}
    for index, item in enumerate(items):
        if item.problem:
            continue
        parent = items[indexes[item.parent]] if item.parent in indexes else None
        if parent and parent.line in lacking_dependencies and not is_finished(item):
            # A sub-task waits for whatever its parent depends on.
            item.problem = f"it is part of line {parent.line}, which was not imported"
            lacking_dependencies.add(item.line)
        elif not item.title:
            item.problem = "it has no title"
        elif item.id and indexes[item.id] != index:
            item.problem = f"{item.id} appears twice"
        elif item.status == "unknown":
            item.problem = (
                f"its status {item.status_text!r} is unknown to waggle. Say what that status "
                f'means with --status "{item.status_text}=open" (or =done, or =dropped)'
            )


def _build_steps(
    task_list: ParsedTaskList,
    ordering: Ordering,
    matches: Mapping[int, ImportedTask],
    earlier: Sequence[ImportedTask],
    origin: str,
) -> Iterator[ImportStep]:
    """Yield a step for each item that can be imported, and set the `problem` of the others."""
    items, indexes = task_list.tasks, index_references(task_list.tasks)
    parents = {item.parent for item in items if not item.optional}
    earlier_by_item = group_by(earlier, lambda record: record.item)
    for index in ordering.cyclic:
        names = [name for name in items[index].depends if indexes.get(name) in ordering.cyclic]
        through = format_truncated_list(names, 3) or "its sub-tasks"
        items[index].problem = (
            "it could never start, because it is in a dependency cycle, or waits for one, "
            f"through {through}. Remove one of the dependencies in that cycle"
        )
    for index in ordering.order:
        item = items[index]
        depends = {other: items[other].reference for other in sorted(ordering.depends[index])}
        blockers = [
            depends[other] for other in depends if items[other].problem and other not in matches
        ]
        if len(depends) > DEPENDS_MAX:
            item.problem = (
                f"it depends on more than {DEPENDS_MAX} tasks, which is the limit for one task"
            )
        elif blockers and not (item.problem or is_finished(item)):
            item.problem = f"it depends on {blockers[0]}, which was not imported"
        if item.problem:
            continue
        outside = {
            name: _find_earlier_task(
                task_list, matches.get(index), earlier_by_item.get(digest_text(name), ())
            )
            for name in list_own_and_parents_dependencies(items, indexes, item)
            if name not in indexes
        }
        awaited = [name for name, task in outside.items() if not task]
        parent = items[indexes[item.parent]] if item.parent in indexes else None
        yield ImportStep(
            index=index,
            item=item,
            record=matches.get(index),
            prompt=_build_prompt(
                task_list, item, parent, origin, is_parent=item.reference in parents
            ),
            depends=depends,
            earlier_depends=tuple(filter(None, outside.values())),
            unknown_depends=tuple(
                name for name in awaited if name in item.depends and not is_finished(item)
            ),
            file_id=build_file_id(task_list.format, item.id),
            awaited_ids=fit_names(build_file_id(task_list.format, name) for name in awaited),
        )


def _find_earlier_task(
    task_list: ParsedTaskList, dependent: ImportedTask | None, named: Sequence[ImportedTask]
) -> str:
    """Return which of the `named` tasks a dependency that is not in the file means, or ""."""
    for record in reversed(named):
        # Only a tracker's ids are permanent. In a list, it must be the task that the line already
        # depended on, and whose own line was deleted because it is done.
        was_needed = dependent is not None and record.task.id in dependent.values.depends
        if task_list.is_export or (was_needed and record.task.state == "done"):
            return record.task.id
    return ""


def _build_prompt(
    task_list: ParsedTaskList,
    item: SourceTask,
    parent: SourceTask | None,
    origin: str,
    *,
    is_parent: bool,
) -> str:
    """Return the text that an agent receives, or "" if the title says it all."""
    if task_list.format == "markdown":
        if item.details:
            return f"{item.title}{NOTES_SEPARATOR}{item.details}"
        return "" if item.title == shorten_title(item.title) else item.title
    context = parent and f"{shorten_title(parent.title)}\n{parent.details}"
    source = task_list.format if task_list.is_export else origin
    return join_sections(
        ("", item.title),
        ("", item.details),
        ("", _SUBTASKS_HINT if is_parent else ""),
        ("This task is one part of", (context or "")[:_PARENT_DETAILS_CHARS_MAX]),
        ("", f"Source: {source} {item.id}"),
    )


def _plan_missing_items(
    plan: ListPlan, task_list: ParsedTaskList, records: Sequence[ImportedTask]
) -> None:
    """Decide what happens to the tasks whose items are no longer in the file."""
    matched = set(plan.task_ids.values())
    missing = [r for r in records if not r.is_retired and r.task.id not in matched]
    unfinished = [r for r in missing if r.task.visible and r.task.state == "open"]
    if task_list.is_export or task_list.format in {"csv", "github"}:
        reason = "An export may list only some of the issues, so a missing one is not removed."
    elif plan.outcome.refused:
        reason = (
            "waggle removes no task while some lines cannot be imported, because the task may be "
            "on one of them."
        )
    elif all(record.is_retired for record in records if record.task.id in matched):
        reason = (
            "None of the file's earlier tasks is left in it, so waggle takes it for a new list."
        )
        plan.retirements.extend(missing)
    else:
        removed = {record.task.id for record in unfinished}
        plan.removals.extend(unfinished)
        plan.retirements.extend(record for record in missing if record.task.id not in removed)
        done = [r.task for r in missing if r.task.visible and r.task.state == "done"]
        if done:
            names = [f"{shorten_id(task.id)} {task.body.title}" for task in done]
            plan.outcome.notes.append(
                f"Kept {format_count(len(done), 'done task')} that the file no longer has: "
                f"{format_truncated_list(names, 3, 50)}. Deleting a line does not withdraw a "
                "finished change. To keep such a change from landing, run `waggle task edit ID "
                "--state dropped`."
            )
        return
    if unfinished:
        titles = format_truncated_list([record.task.body.title for record in unfinished], 3, 40)
        count = format_count(len(unfinished), "open task")
        plan.outcome.notes.append(
            f"Kept {count} that the file no longer has: {titles}. {reason} To remove a task "
            "yourself, run `waggle task remove ID`."
        )


def _list_status_notes(steps: Sequence[ImportStep]) -> Iterator[str]:
    new_items = [step.item for step in steps if step.record is None]
    descriptions = {
        (
            "These tasks are in progress according to the file, and are imported as open, so an "
            "agent may start them"
        ): [i for i in new_items if i.status == "started"],
        (
            "These tasks are blocked or on hold according to the file, and are imported as "
            "dropped, so no agent will start them"
        ): [i for i in new_items if i.status == "deferred"],
        (
            "These tasks are still in the file, but were removed in waggle earlier, so they are "
            "not added again"
        ): [step.item for step in steps if step.record and not step.record.task.visible],
    }
    for description, items in descriptions.items():
        if items:
            yield f"{description}: {format_truncated_list([i.reference for i in items], 10)}."


def preview_plan(plan: ListPlan) -> ImportOutcome:
    """Return the outcome of a dry run."""
    task_ids = {step.index: f"new {step.index}" for step in plan.steps} | plan.task_ids
    first_section_line = min(
        (step.item.line for step in plan.steps if step.item.headings), default=0
    )
    for step in plan.steps:
        values = step.build_values(task_ids)
        warning = ""
        if step.record is None and values.state == "open":
            item = step.item
            warning = explain_doubtful_item(
                values.title,
                item.details,
                item.labels,
                is_introduction=item.line < first_section_line,
            )
        changes = plan.find_changes(step.record, values) if step.record else {}
        if step.record is None or (changes and step.record.task.visible):
            change = PlannedChange(
                action="edit" if step.record else "add",
                title=values.title,
                state=step.record.task.state
                if step.record and "state" not in changes
                else values.state,
                name=step.item.reference,
                depends=list(step.depends.values()),
                fields=list(changes),
                warning=warning,
            )
            plan.outcome.planned.append(change)
    plan.outcome.planned += [
        PlannedChange(action="remove", title=record.task.body.title, state="open")
        for record in plan.removals
    ]
    return plan.outcome
