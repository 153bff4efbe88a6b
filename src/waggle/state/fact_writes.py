"""Decides which facts a new one supersedes, and imports facts in batches."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice

from waggle.errors import HeldError, InvalidError, LimitError, WaggleError
from waggle.log.entry import Agent
from waggle.space import Draft, LocalSpace
from waggle.state import facts
from waggle.state.fact_lines import BadLine, FactLine
from waggle.state.facts import FACTS, SUPERSEDES_MAX, Fact, FactAssert
from waggle.state.registers import Register
from waggle.utils.ids import normalize_id_prefix

BATCH_LINES = 500
"""The number of lines written in one transaction."""
_LINE_ERRORS = (InvalidError, LimitError, HeldError)
"""Errors caused by one line. Any other error is about the store and stops the import."""


def load_register(space: LocalSpace, entity: str, attribute: str) -> Register[Fact] | None:
    """Return the current facts about an attribute of `entity`, or None if it never had any."""
    return FACTS.read_registers(space.refresh_view(), entity, attribute).get(attribute)


def resolve_superseded_fact_ids(
    space: LocalSpace, writer: str, entity: str, attribute: str, supersedes: Iterable[str]
) -> tuple[str, ...]:
    """Return the ids that a fact by `writer` replaces. `supersedes` has id prefixes or `all`."""
    names = list(_resolve_fact_ids(space, entity, attribute, supersedes))
    return _select_superseded_fact_ids(load_register(space, entity, attribute), writer, names)


def _resolve_fact_ids(
    space: LocalSpace, entity: str, attribute: str, arguments: Iterable[str]
) -> Iterator[str]:
    """Yield the full ids that `arguments` name; raise `invalid`, `not_found`, `ambiguous`."""
    for argument in arguments:
        for part in filter(None, (part.strip() for part in argument.split(","))):
            if part != "all":
                prefix = normalize_id_prefix(part)
                yield facts.resolve_fact_id(space.refresh_view(), entity, attribute, prefix)
            elif register := load_register(space, entity, attribute):
                yield from (head.id for head in register.heads)


def _select_superseded_fact_ids(
    register: Register[Fact] | None, writer: str, names: Iterable[str]
) -> tuple[str, ...]:
    """Return the ids that a write supersedes: `names`, then the writer's own heads, newest first.

    Another agent's head is superseded only by name, because a writer that has not seen it cannot
    have judged it. Raises `limit` if there are more names than an entry can hold.
    """
    own_heads = [head.id for head in register.heads if head.writer == writer] if register else []
    chosen = list(dict.fromkeys(names))
    if len(chosen) > SUPERSEDES_MAX:
        raise WaggleError(
            "limit",
            f"cannot supersede {len(chosen)} facts: the limit per entry is {SUPERSEDES_MAX}",
            "Supersede some of them now, and the rest in a second command.",
        )
    return tuple(dict.fromkeys([*chosen, *own_heads]))[:SUPERSEDES_MAX]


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
            supersedes=_select_superseded_fact_ids(register, self.writer, ()),
        )
        return Draft(
            body=body,
            key=self.build_key(line.key) or f"fact.import/{line.key}",
        )
