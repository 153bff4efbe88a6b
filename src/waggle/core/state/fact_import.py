"""Imports facts in batches."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice

from waggle.base.errors import HeldError, InvalidError, LimitError
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.fact_lines import BadLine, FactLine
from waggle.core.state.fact_writes import select_superseded_fact_ids
from waggle.core.state.facts import FACTS, FactAssert
from waggle.core.state.registers import Register

BATCH_LINES = 500
"""The number of lines written in one transaction."""
_LINE_ERRORS = (InvalidError, LimitError, HeldError)
"""Errors caused by one line. Any other error is about the store and stops the import."""


class FactImporter:
    """One import. Lines supersede only facts that existed before it, never each other."""

    def __init__(
        self, space: LocalSpace, by: Agent, build_key: Callable[[str], str | None]
    ) -> None:
        """Prepare an import. `build_key` returns the caller's idempotency key for a line digest."""
        self.space = space
        self.by = by
        self.build_key = build_key
        self.writer = f"{space.replica}/{by.name}"
        self.written_ids: set[str] = set()
        self.added = self.existing = 0
        self.bad_lines: list[BadLine] = []

    def import_lines(self, lines: Iterator[tuple[int, FactLine | BadLine]]) -> None:
        """Import the numbered `lines`, and collect those that fail in `bad_lines`."""
        # Refresh the view only once, so that it shows the state before the import.
        self.space.refresh_view()
        while batch := list(islice(lines, BATCH_LINES)):
            self._import_batch(batch)
        self.bad_lines.sort(key=lambda bad_line: bad_line.line)

    def _import_batch(self, lines: Iterable[tuple[int, FactLine | BadLine]]) -> None:
        drafts: list[tuple[int, Draft]] = []
        for number, line in lines:
            if isinstance(line, BadLine):
                self.bad_lines.append(line)
            elif (draft := self._build_draft(line)) is None:
                self.existing += 1
            else:
                drafts.append((number, draft))
        self._append_or_split(drafts)

    def _append_or_split(self, drafts: list[tuple[int, Draft]]) -> None:
        """Append the numbered `drafts` together, or one by one if any of them is invalid."""
        try:
            for write in self.space.append_all([draft for _, draft in drafts], self.by):
                self.written_ids.add(write.id)
                self.added += write.fresh
                self.existing += not write.fresh
        except _LINE_ERRORS as error:
            if len(drafts) == 1:
                reason = f"{error.message}. {error.next_step}"
                self.bad_lines.append(BadLine(line=drafts[0][0], reason=reason))
            else:
                for draft in drafts:
                    self._append_or_split([draft])

    def _build_draft(self, line: FactLine) -> Draft | None:
        """Return the draft for `line`, or None if its value is already current."""
        registers = FACTS.read_registers(self.space.view.db, line.entity, line.attribute)
        register = registers.get(line.attribute)
        if register is not None:
            earlier_heads = tuple(
                head for head in register.heads if head.id not in self.written_ids
            )
            if line.value in {head.value for head in earlier_heads}:
                return None
            register = Register(earlier_heads)
        body = FactAssert(
            entity=line.entity,
            attribute=line.attribute,
            value=line.value,
            source=line.source,
            supersedes=select_superseded_fact_ids(register, self.writer, ()),
        )
        return Draft(
            body=body,
            key=self.build_key(line.key) or f"fact.import/{line.key}",
        )
