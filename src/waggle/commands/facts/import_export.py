"""The `fact import` and `fact export` commands, which read and write JSON Lines.

Each line is one object with the strings `entity`, `attribute` and `value`, and optionally `source`.
An export adds `id`, `by` (`replica/agent`) and `at` (UTC). These only show where a line came from,
because the importer becomes the author. Other fields are ignored, and numbers are read as strings.

Import also accepts the output of `fact export --json`, and any JSON array of such objects.
"""

from __future__ import annotations

import codecs
import io
import json
import os
import re
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from hashlib import blake2b
from itertools import islice
from typing import Annotated, BinaryIO

import msgspec
from msgspec import Struct

from waggle.commands.context import Context, Durable
from waggle.commands.facts.facts import select_superseded_fact_ids
from waggle.commands.operation import arg, operation
from waggle.errors import EXIT_PARTIAL, HeldError, InvalidError, LimitError, WaggleError
from waggle.log.entry import Id
from waggle.space import Draft
from waggle.state.facts import FACTS, FactAssert, FactSource, FactValue, Term
from waggle.state.registers import Register
from waggle.utils.clock import ENTRY_BYTES_MAX
from waggle.utils.files import decode_text, open_atomic_write
from waggle.utils.model import Model
from waggle.utils.parsing import (
    InputLimitError,
    read_limited,
)
from waggle.utils.text import describe_validation_error, format_count, format_timestamp

IMPORT_BYTES_MAX = 64 * 1024 * 1024
IMPORT_FACTS_MAX = 500_000
DOCUMENT_VALUES_MAX = 2_000_000
"""The most values in a JSON document, estimated from its commas and braces before it is parsed."""


class FactLine(Model, frozen=True, kw_only=True, omit_defaults=True):
    """One line of an import or export."""

    entity: Term
    attribute: Term
    value: FactValue
    source: FactSource | None = None
    id: Id | None = None
    by: str | None = None
    at: str | None = None

    @property
    def key(self) -> str:
        """A digest of this line, used as an idempotency key so that reimports add nothing."""
        parts = (self.entity, self.attribute, self.value, self.source, self.id)
        return blake2b(msgspec.json.encode(parts), digest_size=16).hexdigest()


class BadLine(Model, frozen=True, kw_only=True):
    """A line that could not be imported, and why."""

    line: int
    """The line number, starting at 1."""
    reason: str


class _ExportDocument(Struct, frozen=True):
    """The output of `fact export --json`."""

    facts: list[msgspec.Raw]


_JSON_DOCUMENT_START = re.compile(rb'\s*(?:\[|\{\s*(?:"ok"\s*:|\Z))')
"""Matches the start of a file that holds JSON documents rather than one fact per line."""
_NON_SPACE = re.compile(r"\S")
_decode = msgspec.json.Decoder(FactLine).decode


def parse_fact_lines(raw_lines: Iterable[bytes]) -> Iterator[tuple[int, FactLine | BadLine]]:
    """Yield each non-empty line's number with its fact, or the reason why it is invalid."""
    for number, line in enumerate(raw_lines, 1):
        if not line.strip():
            continue
        if len(line) > ENTRY_BYTES_MAX:
            reason = f"the line has {len(line)} bytes; the limit is {ENTRY_BYTES_MAX}"
            yield number, BadLine(line=number, reason=reason)
            continue
        try:
            yield number, _parse_fact_line(line)
        except (ValueError, RecursionError) as error:
            yield number, BadLine(line=number, reason=_describe_parse_error(error))


def _describe_parse_error(error: Exception) -> str:
    if isinstance(error, RecursionError):
        return "the JSON is nested too deeply"
    return describe_validation_error(error)


def _parse_fact_line(line: bytes) -> FactLine:
    """Parse a line; raise ValueError. Numbers and booleans become strings, as written."""
    try:
        return _decode(line)
    except msgspec.ValidationError:
        parsed = json.loads(line, parse_int=str, parse_float=str)
        if not isinstance(parsed, dict):
            raise ValueError("the line is not a JSON object") from None  # noqa: TRY004 - invalid data
        boolean_names = {True: "true", False: "false"}
        normalized = {
            key: boolean_names[value] if isinstance(value, bool) else value
            for key, value in parsed.items()
        }
        return msgspec.convert(normalized, FactLine)


def format_fact_line(line: FactLine) -> str:
    """Return `line` as JSON in printable ASCII, which terminals and transports preserve."""
    return json.dumps(msgspec.to_builtins(line)).replace("\x7f", "\\u007f")


BATCH_LINES = 500
"""The number of lines written in one transaction."""
_LINE_ERRORS = (InvalidError, LimitError, HeldError)
"""Errors caused by one line. Any other error is about the store and stops the import."""


class FactsImported(Model, frozen=True, kw_only=True):
    """The outcome of an import."""

    added: int
    known: int
    """Lines whose value is already current, or that were imported before."""
    bad: list[BadLine]
    durable: Durable = Durable()


class _FactImporter:
    """One import. Lines supersede only facts that existed before it, never each other."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.writer = context.writer
        self.written_ids: set[str] = set()
        self.added = self.existing = 0
        self.bad_lines: list[BadLine] = []

    def import_batch(self, lines: Iterable[tuple[int, FactLine | BadLine]]) -> None:
        """Import a batch of lines."""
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
        context = self.context
        try:
            for write in context.space.append_all([draft for _, draft in drafts], context.agent):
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
        registers = FACTS.read_registers(self.context.space.view.db, line.entity, line.attribute)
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
            key=self.context.get_stored_idempotency_key(line.key) or f"fact.import/{line.key}",
        )


def _format_imported(result: FactsImported) -> Iterator[str]:
    invalid = format_count(len(result.bad), "invalid line")
    yield f"{format_count(result.added, 'fact')} added, {result.known} already present, {invalid}"
    for bad_line in result.bad:
        yield f"line {bad_line.line}: {bad_line.reason}"


@operation(
    "fact import",
    example="waggle fact import facts.jsonl",
    show=_format_imported,
    writes=True,
    status=lambda result: EXIT_PARTIAL if result.bad else 0,
)
def fact_import(
    context: Context,
    file: Annotated[
        str, arg("FILE", "a JSON Lines file as written by `fact export`, or - for stdin")
    ],
) -> FactsImported:
    """Import facts from a JSON Lines file.

    Invalid lines are reported and skipped. Importing the same file again adds nothing.
    """
    try:
        with _open_input(context, file) as source:
            lines = parse_fact_lines(_split_input(_read_as_utf8(source)))
    except InputLimitError as error:
        raise WaggleError(
            "limit",
            f"nothing was imported from {file} because {error}",
            "Split it into smaller JSON Lines files, and import each one.",
        ) from error
    # Refresh the view only once, so that it shows the state before the import.
    context.space.refresh_view()
    importer = _FactImporter(context)
    while batch := list(islice(lines, BATCH_LINES)):
        importer.import_batch(batch)
    bad_lines = sorted(importer.bad_lines, key=lambda bad_line: bad_line.line)
    return FactsImported(added=importer.added, known=importer.existing, bad=bad_lines)


@contextmanager
def _open_input(context: Context, name: str) -> Iterator[BinaryIO]:
    """Open a file, or stdin for `-`; raise `not_found` if it cannot be read."""
    if name == "-":
        yield sys.stdin.buffer
        return
    try:
        file = open(os.path.join(context.cwd, name), "rb")  # noqa: SIM115 - closed below
    except OSError as error:
        raise WaggleError(
            "not_found",
            f"cannot read {name}: {error.strerror}",
            "Specify a readable file, or - for stdin.",
        ) from error
    with file:
        yield file


def _read_as_utf8(file: BinaryIO) -> bytes:
    """Return the content of `file` without a byte order mark; raise InputLimitError."""
    data = read_limited(file, IMPORT_BYTES_MAX)
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return decode_text(data).encode()
    return data.removeprefix(codecs.BOM_UTF8)


def _split_input(data: bytes) -> Iterable[bytes]:
    """Return the text of each fact in `data`; raise `invalid` or InputLimitError."""
    stream = io.BytesIO(data)
    is_document = _JSON_DOCUMENT_START.match(stream.readline(ENTRY_BYTES_MAX))
    items = _split_json_document(data) if is_document else None
    if (data.count(b"\n") if items is None else len(items)) > IMPORT_FACTS_MAX:
        noun = "lines" if items is None else "facts"
        raise InputLimitError(f"it exceeds the limit of {IMPORT_FACTS_MAX:,} {noun}")
    stream.seek(0)
    return stream if items is None else map(bytes, items)


def _split_json_document(text: bytes) -> Sequence[bytes | msgspec.Raw]:
    """Return each fact of one or more multi-line JSON documents."""
    if text.count(b",") + text.count(b"{") > DOCUMENT_VALUES_MAX:
        raise InputLimitError(f"it exceeds the limit of {DOCUMENT_VALUES_MAX:,} JSON values")
    try:
        if not _JSON_DOCUMENT_START.match(text):
            return list(islice(_split_concatenated_json(text.decode()), IMPORT_FACTS_MAX + 1))
        document = msgspec.json.decode(text, type=list[msgspec.Raw] | _ExportDocument)
    except (ValueError, RecursionError) as error:
        raise WaggleError(
            "invalid",
            f"the file is not a list of facts: {_describe_parse_error(error)}; nothing was changed",
            "Use JSON Lines, as written by `waggle fact export`.",
        ) from error
    items: list[msgspec.Raw] = document.facts if isinstance(document, _ExportDocument) else document
    return items


def _split_concatenated_json(text: str) -> Iterator[bytes]:
    """Yield the source text of each JSON value in a sequence of them."""
    end, raw_decode = 0, json.JSONDecoder().raw_decode
    while start := _NON_SPACE.search(text, end):
        end = raw_decode(text, start.start())[1]
        yield text[start.start() : end].encode()


class FactsExported(Model, frozen=True, kw_only=True):
    """The number of exported facts and their file, or the facts themselves without a file."""

    file: str | None
    count: int
    facts: list[FactLine]


def _format_exported(result: FactsExported) -> Iterator[str]:
    if result.file is not None:
        yield f"{format_count(result.count, 'fact')} written to {result.file}"
    yield from map(format_fact_line, result.facts)


@operation(
    "fact export",
    example="waggle fact export facts.jsonl",
    show=_format_exported,
    reads=True,
    output_style="as it is",
)
def fact_export(
    context: Context,
    file: Annotated[
        str | None, arg("[FILE]", "the output file (default: -, standard output)")
    ] = None,
) -> FactsExported:
    """Export current facts as JSON Lines.

    Conflicting values get one line each.
    """
    lines = (
        FactLine(
            entity=fact.entity,
            attribute=fact.attribute,
            value=fact.value or "",
            source=fact.source,
            id=fact.id,
            by=fact.writer,
            at=format_timestamp(fact.at),
        )
        for fact in FACTS.iter_head_values(context.space.refresh_view())
    )
    if file is None or file == "-":
        facts = list(lines)
        return FactsExported(file=None, count=len(facts), facts=facts)
    path, count = os.path.join(context.cwd, file), 0
    with open_atomic_write(path) as output:
        for line in lines:
            output.write(f"{format_fact_line(line)}\n".encode())
            count += 1
    return FactsExported(file=path, count=count, facts=[])
