"""A slow, obvious oracle that computes the task set from raw entries in plain Python.

It is written from the definitions in the docstrings of the state package, not from the
implementation that it checks.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import UNSET

from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.log.format.entry import Entry
from waggle.core.state.claims import TaskClaim, TaskRelease, TaskRenew
from waggle.core.state.task_entries import FIELDS, TaskAdd, TaskEdit, TaskRemove, TaskTerms


def get_field_value(entry: Entry, field: str) -> object:
    """Return the value that `entry` writes to `field`, or UNSET."""
    body = entry.body
    if field == "state":
        if isinstance(body, TaskAdd):
            return ("open", None)
        assert isinstance(body, TaskEdit)
        return UNSET if body.state is UNSET else (body.state, body.result)
    if field == "note" and isinstance(body, TaskAdd):
        return ""
    if field == "terms" and isinstance(body, TaskAdd):
        return TaskTerms(wants_answer=body.wants_answer, attempts=body.attempts, lead=body.lead)
    value = getattr(body, field)
    return frozenset(value) if isinstance(value, tuple) else value


class TaskOracle:
    """Answers queries about the tasks in a set of entries."""

    def __init__(self, entries: Iterable[Entry]) -> None:
        unique = {entry.id: entry for entry in entries}.values()
        self.adds = {e.id: e for e in unique if isinstance(e.body, TaskAdd)}
        self.edits = [e for e in unique if isinstance(e.body, TaskEdit)]
        self.removals = [e for e in unique if isinstance(e.body, TaskRemove)]
        self.claims = [e for e in unique if isinstance(e.body, TaskClaim)]
        self.leases = [e for e in unique if isinstance(e.body, TaskRenew | TaskRelease)]

    # --- fields ----------------------------------------------------------------------------

    def list_writes(self, task: str, field: str) -> list[Entry]:
        """Return every entry that wrote `field` of `task`."""
        edits = [
            edit
            for edit in self.edits
            if edit.body.task == task  # type: ignore[attr-defined]
            and get_field_value(edit, field) is not UNSET
        ]
        return [self.adds[task], *edits]

    def get_heads(self, task: str, field: str) -> list[Entry]:
        """Return the writes that no other write supersedes, newest first."""
        writes = self.list_writes(task, field)
        superseded = {
            other for e in writes if isinstance(e.body, TaskEdit) for other in e.body.over
        }
        remaining = [e for e in writes if e.id not in superseded]
        return sorted(remaining, key=lambda e: (e.at, e.writer, e.id), reverse=True)

    def get_current_value(self, task: str, field: str) -> object:
        return get_field_value(self.get_heads(task, field)[0], field)

    def list_conflicts(self, task: str) -> list[str]:
        """Return the fields whose heads differ."""
        return [
            f for f in FIELDS if len({get_field_value(e, f) for e in self.get_heads(task, f)}) > 1
        ]

    def is_visible(self, task: str) -> bool:
        """Return whether `task` was never removed, or has an edit that no removal covers."""
        task_removals = [e.body for e in self.removals if e.body.task == task]  # type: ignore[attr-defined]
        covered = {other for body in task_removals for other in (body.task, *body.over)}  # type: ignore[attr-defined]
        heads = {e.id for field in FIELDS for e in self.get_heads(task, field)}
        return not task_removals or not heads - {task} <= covered

    def get_state(self, task: str) -> str:
        value = self.get_current_value(task, "state")
        assert isinstance(value, tuple)
        return str(value[0])

    # --- ready -----------------------------------------------------------------------------

    def is_open(self, task: str) -> bool:
        return task in self.adds and self.is_visible(task) and self.get_state(task) == "open"

    def get_dependencies(self, task: str) -> frozenset[str]:
        value = self.get_current_value(task, "depends")
        assert isinstance(value, frozenset)
        return value

    def get_blockers(self, task: str) -> set[str]:
        """Return all dependencies of `task` that are not done, whatever their state."""
        return {
            other
            for other in self.get_dependencies(task)
            if other not in self.adds or self.get_state(other) != "done"
        }

    def get_stuck_blockers(self, task: str) -> set[str]:
        """Return the blockers that are not open, and so can never finish."""
        return {other for other in self.get_blockers(task) if not self.is_open(other)}

    def list_ready(self, now_ms: int) -> list[str]:
        """Return the ready tasks in order."""
        ready_tasks = [
            task
            for task in self.adds
            if self.is_open(task)
            and not self.get_blockers(task)
            and not self.list_active_claims(task, now_ms)
        ]
        return sorted(
            ready_tasks,
            key=lambda task: (self.get_current_value(task, "priority"), self.adds[task].at, task),
        )

    def is_in_cycle(self, task: str) -> bool:
        """Return whether an open task depends on itself."""
        seen: set[str] = set()
        stack = [task] if self.is_open(task) else []
        while stack:
            for other in self.get_dependencies(stack.pop()):
                if other == task:
                    return True
                if self.is_open(other) and other not in seen:
                    seen.add(other)
                    stack.append(other)
        return False

    # --- claims ----------------------------------------------------------------------------

    def get_expiry_ms(self, claim: Entry) -> int:
        """Return when a claim's lease expires, or 0 if its writer released it."""
        assert isinstance(claim.body, TaskClaim)
        ends = [timestamp_to_millis(claim.at) + claim.body.lease_s * 1000]
        for entry in self.leases:
            if entry.writer == claim.writer:
                body = entry.body
                if isinstance(body, TaskRelease) and claim.id in body.claims:
                    return 0
                if isinstance(body, TaskRenew) and body.claim == claim.id:
                    ends.append(timestamp_to_millis(entry.at) + body.lease_s * 1000)
        return max(ends)

    def list_active_claims(self, task: str, now_ms: int) -> list[Entry]:
        """Return the active claims on `task`, the winner first."""
        task_claims = [e for e in self.claims if e.body.task == task]  # type: ignore[attr-defined]
        superseded = {other for e in task_claims for other in e.body.over}  # type: ignore[attr-defined]
        active = [
            e for e in task_claims if e.id not in superseded and self.get_expiry_ms(e) > now_ms
        ]
        return sorted(active, key=lambda e: (e.at, e.writer, e.id))
