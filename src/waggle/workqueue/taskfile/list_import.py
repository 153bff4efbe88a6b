"""Writes the entries for a file that waggle did not render. history.py describes their keys."""

from __future__ import annotations

from collections import Counter
from typing import Any

from msgspec import structs

from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_truncated_list, shorten_id
from waggle.core.log.format.line import validate_name
from waggle.core.log.space import Draft
from waggle.core.state import claims, fields, prompts, tasks
from waggle.core.state.dependency_gaps import fit_names
from waggle.core.state.task_entries import SUPERSEDED_MAX, TaskEdit, TaskRemove
from waggle.workqueue.taskfile.formats.model import UnimportedPart
from waggle.workqueue.taskfile.history import ImportedTask, ImportHistory, TaskValues
from waggle.workqueue.taskfile.line_keys import build_title_key, compute_line_keys
from waggle.workqueue.taskfile.list_plan import ImportStep, ListPlan, describe_item
from waggle.workqueue.taskfile.matching import digest_item
from waggle.workqueue.taskfile.ordering import is_finished
from waggle.workqueue.taskfile.term_tags import apply_tagged_terms
from waggle.workqueue.taskfile.writer import (
    BATCH_SIZE,
    EntryWriter,
    ImportOutcome,
    catch_line_errors,
)


class ListImporter:
    """Carries out a plan. An interrupted import is completed by importing again."""

    def __init__(
        self, writer: EntryWriter, plan: ListPlan, source: str, history: ImportHistory
    ) -> None:
        self.writer = writer
        self.plan = plan
        self.outcome = plan.outcome
        self.source = source
        self.task_ids = dict(plan.task_ids)
        self._file_ids = {step.index: step.file_id for step in plan.steps}
        self._additions = Counter(history.additions)
        added = {item: count for (name, item), count in history.additions.items() if name == source}
        self._line_keys = compute_line_keys(plan, added)
        self._title_keys = set(history.title_keys)
        self._bound = {
            record.task.id for record in history.sources.get(source, ()) if not record.is_retired
        }
        """The tasks that the log already links with this source."""
        self._pending: dict[int, tuple[ImportStep, TaskValues, Draft]] = {}

    def apply_plan(self) -> ImportOutcome:
        """Add, edit and remove tasks. An entry that is refused affects only its own item."""
        for step in self.plan.steps:
            if step.record is None:
                with catch_line_errors(self.outcome.refused, step.item.line, step.item.title):
                    self._queue_addition(step)
        self._flush_additions()
        self._edit_tasks()
        self._retire_tasks()
        self.outcome.task_by_line = {
            step.item.line: self.task_ids[step.index]
            for step in self.plan.steps
            if step.index in self.task_ids
        }
        return self.outcome

    def _build_values(self, step: ImportStep) -> TaskValues:
        """Return a task's fields; raise `not_found` if a task that it waits for was refused."""
        for index, name in step.depends.items():
            if index not in self.task_ids and not is_finished(step.item):
                raise WaggleError(
                    "not_found", f"it depends on {name}, which was not imported", "Fix that task."
                )
        if step.item.agent:
            validate_name("agent name", step.item.agent)
        return step.build_values(self.task_ids)

    def _queue_addition(self, step: ImportStep) -> None:
        if len(self._pending) == BATCH_SIZE or any(i in self._pending for i in step.depends):
            self._flush_additions()
        values, item = self._build_values(step), digest_item(step.item)
        settings = {
            name: value for name, value in structs.asdict(values).items() if name != "state"
        }
        settings["line_key"] = self._line_keys[step.index]
        settings["file_id"] = step.file_id
        if values.assignee:
            settings["title_key"] = build_title_key(
                self.plan.origin, values.title, self._title_keys
            )
            self._title_keys.add(settings["title_key"])
        self._additions[self.source, item] += 1
        template = self.writer.build_template(step.item.tests, step.item.wants_answer)
        draft = Draft(
            body=structs.replace(
                apply_tagged_terms(template, step.item), file_seq=step.item.number, **settings
            ),
            key=f"page {self.source} add {item} {self._additions[self.source, item]}",
            content=prompts.build_prompt_attachment(step.prompt),
        )
        self._pending[step.index] = step, values, draft

    def _flush_additions(self) -> None:
        """Add the pending tasks, then set what an add entry cannot: state, note and claim."""
        pending, self._pending = list(self._pending.values()), {}
        results = self.writer.append_each([draft for *_, draft in pending])
        edits, added = [], []
        for (step, values, _), result in zip(pending, results, strict=True):
            if isinstance(result, WaggleError):
                self._refuse_step(step, result)
                continue
            task = self.task_ids[step.index] = result.id
            added.append((step, task))
            changes: dict[str, Any] = {} if values.state == "open" else {"state": values.state}
            if step.unknown_depends:
                names = ", ".join(step.unknown_depends[:10])
                changes["note"] = (
                    f"imported with [depends:{names}], which matched no line in the file"
                )
            if changes:
                body = TaskEdit(task=task, over=(task,), **changes)
                edits.append((step, Draft(body=body, key=self._build_edit_key(step, values, task))))
        self._append_edits(edits)
        for step, task in added:
            self.outcome.added.append(task)
            if step.item.agent:
                self.writer.claim_task(
                    task, step.item.agent, (), f"page {self.source} claim {task}"
                )

    def _build_edit_key(self, step: ImportStep, values: TaskValues, previous: str) -> str:
        return f"page {self.source} set {digest_item(step.item)} {values.state} {previous[:32]}"

    def _refuse_step(self, step: ImportStep, error: WaggleError) -> None:
        refusal = describe_item(step.item, error.message)
        if error.code == "held":  # The title may be where the secret is.
            refusal = UnimportedPart(refusal.line, step.item.reference, refusal.reason)
        self.outcome.refused.append(refusal)

    def _append_edits(self, edits: list[tuple[ImportStep, Draft]]) -> set[int]:
        """Append `edits`, and return the indexes of the items whose edits were accepted."""
        accepted = set()
        results = self.writer.append_each([draft for _, draft in edits])
        for (step, _), result in zip(edits, results, strict=True):
            if isinstance(result, WaggleError):
                self._refuse_step(step, result)
            else:
                accepted.add(step.index)
        return accepted

    def _edit_tasks(self) -> None:
        """Write the fields that changed in the file. Changes made in waggle to others are kept."""
        edits, changed = [], []
        for step in self.plan.steps:
            record = step.record
            if record is None or not record.task.visible:
                continue
            with catch_line_errors(self.outcome.refused, step.item.line, step.item.title):
                values = self._build_values(step)
                changes = self.plan.find_changes(record, values)
                is_bound = record.task.id in self._bound and record.item == digest_item(step.item)
                if not changes and is_bound:
                    continue
                key = self._build_edit_key(
                    step, structs.replace(record.values, **changes), record.last_entry
                )
                if changes.get("state") == record.task.state:
                    del changes["state"]  # Writing it again would lose its link to a candidate.
                if "depends" in changes:
                    changes["unknown_depends"] = values.unknown_depends
                    changes["lost_depends"] = self._list_lost_dependencies(step, record, values)
                edits.append((step, self._build_edit(step, record, changes, key)))
                changed.append((step, record, changes))
        accepted = self._append_edits(edits)
        for step, record, changes in changed:
            if changes and step.index in accepted:
                self.outcome.edited.append(record.task.id)
                if "assignee" in changes:
                    self._reassign_task(step, record)
                if changes.get("lost_depends") and step.item.agent:
                    names = format_truncated_list(changes["lost_depends"], 3)
                    self.outcome.notes.append(
                        f"The task on line {step.item.line} no longer depends on {names}, "
                        "although another device's import of this file said that it does. If "
                        f"{step.item.agent} is an effect (a command such as a deployment), it is "
                        "on hold, so that it cannot run too early. To see what to do, run "
                        "`waggle status`."
                    )

    def _list_lost_dependencies(
        self, step: ImportStep, record: ImportedTask, values: TaskValues
    ) -> tuple[str, ...]:
        """Describe what another device's import made a task wait for, and `values` lack.

        Nothing shows which of the two devices has the newer file.
        """
        if record.depends_device in {"", self.writer.space.replica}:
            return ()
        db = self.writer.space.refresh_view()
        # Titles also match a task that both devices have imported.
        titles = {task.body.title for task in tasks.list_tasks_by_id(db, values.depends)}
        lost = [
            f"task {shorten_id(task.id)}"
            for task in tasks.list_tasks_by_id(db, record.values.depends)
            if task.body.title not in titles
        ]
        names = {self._file_ids.get(index) for index in step.depends}
        names.update(values.unknown_depends)
        lost += [name for name in record.values.unknown_depends if name not in names]
        return fit_names(lost)

    def _build_edit(
        self, step: ImportStep, record: ImportedTask, changes: dict[str, Any], key: str
    ) -> Draft:
        registers = tasks.read_task_fields(self.writer.space.view.db, record.task.id)
        over = {
            head.id: None for name in registers if name in changes for head in registers[name].heads
        }
        return Draft(
            body=TaskEdit(task=record.task.id, over=tuple(over)[:SUPERSEDED_MAX], **changes),
            key=key,
            content=prompts.build_prompt_attachment(step.prompt) if "prompt" in changes else {},
        )

    def _reassign_task(self, step: ImportStep, record: ImportedTask) -> None:
        task, start = record.task.id, f"page {self.source}"
        held = claims.list_unreleased_claims(self.writer.space.view.db, task)
        holders = {claim.id: claim.by for claim in held}
        with catch_line_errors(self.outcome.refused, step.item.line, step.item.title):
            if step.item.agent:
                key = f"{start} reclaim {record.last_entry}"
                self.writer.claim_task(task, step.item.agent, list(holders), key)
            else:
                self.writer.release_claims(holders, f"{start} release", record.last_entry)

    def _retire_tasks(self) -> None:
        """Remove the open tasks whose items were deleted, and unlink the other missing ones."""
        drafts = []
        for record in self.plan.removals:
            registers = tasks.read_task_fields(self.writer.space.view.db, record.task.id)
            over = tuple(write.id for write in fields.list_current_writes(registers))
            body = TaskRemove(task=record.task.id, over=over[:SUPERSEDED_MAX])
            drafts.append(Draft(body=body, key=self._build_retirement_key(record)))
            self.outcome.removed.append(record.task.id)
        drafts += [
            Draft(body=TaskEdit(task=record.task.id), key=self._build_retirement_key(record))
            for record in self.plan.retirements
        ]
        self.writer.append_each(drafts)

    def _build_retirement_key(self, record: ImportedTask) -> str:
        return f"page {self.source} retire {record.item} {record.last_entry[:32]}"
