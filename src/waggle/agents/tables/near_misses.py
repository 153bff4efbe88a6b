"""Whether rows have no winner only because of a free-text field, or the order in a list. Pure.

The recorded answers are counted again as the advised options would count them.
"""

from __future__ import annotations

import json
import shlex
from collections import Counter
from collections.abc import Collection, Sequence
from functools import cache

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.tables.row_records import RowRecord
from waggle.agents.tables.track_record import has_lead
from waggle.base.utils.text import format_truncated_list, sanitize_line
from waggle.core.state.task_entries import TaskAdd
from waggle.core.votes.conclusions import normalize_value
from waggle.core.votes.json_values import decode_json
from waggle.core.votes.record_fields import list_record_fields
from waggle.core.votes.schemas import tree

FIRST_ROWS = 20
"""After how many answered rows a run looks for near misses."""
NEAR_MISS_SHARE_MIN = 0.1
"""To review fewer of the rows is usually cheaper than to pay for a new table."""
FIELDS_SHOWN_MAX = 5
_FORM_KEYWORDS = frozenset({"enum", "const", "format", "pattern"})
"""A string with one of these is a class, a date or a code, so a difference in it is real."""

type Votes = Sequence[tuple[object, int]]
"""The different answers to a row, each with the number of its samples."""


class NearMisses(Struct, frozen=True, kw_only=True):
    """The rows that would have a winner if their answers were compared less strictly."""

    rows: int
    vote_on: tuple[str, ...] = ()
    """The fields that would still count."""
    free_fields: tuple[str, ...] = ()
    """The free-text fields that would no longer count."""
    ignores_order: bool = False


def find_near_misses(
    split_rows: Sequence[Votes], schema: str, vote_on: Sequence[str], lead: int, known_field: str
) -> NearMisses | None:
    """Return the least change that would give most of the fixable `split_rows` a winner."""
    counted = vote_on or list_record_fields(schema)
    unordered = _declare_sets(schema)

    @cache
    def count_won(ignored: tuple[str, ...], schema: str) -> int:
        fields = [name for name in counted if name not in ignored] if ignored else vote_on
        if ignored and not fields:  # nothing would be left to differ
            return len(split_rows)
        return sum(_has_winner(votes, lead, fields, schema) for votes in split_rows)

    free = tuple(name for name in counted if name != known_field and _is_free_text(schema, name))
    fixable = count_won(free, unordered)
    # A string on which the models mostly agree, such as a name, is a part of the answer.
    for name in free:
        others = tuple(other for other in free if other != name)
        if 2 * count_won(others, unordered) > fixable:
            free = others
    kept = tuple(name for name in counted if name not in free)
    rows = count_won(free, unordered)
    if not rows or (free and not kept):
        return None
    found = NearMisses(rows=rows, ignores_order=count_won(free, schema) < rows)
    return replace(found, vote_on=kept, free_fields=free) if free else found


def _has_winner(votes: Votes, lead: int, fields: Collection[str], schema: str) -> bool:
    counts: Counter[str] = Counter()
    for value, samples in votes:
        counts[normalize_value(value, fields, schema)] += samples
    return has_lead(counts.values(), lead)


def _is_free_text(schema: str, field: str) -> bool:
    root = json.loads(schema)
    parts = tree.list_parts(root, tree.list_field_schemas(tree.list_parts(root, [root]), field))
    return tree.declares_type(parts, "string") and all(map(_FORM_KEYWORDS.isdisjoint, parts))


def _declare_sets(schema: str) -> str:
    """Return `schema` with `uniqueItems` on each of its arrays."""
    root = json.loads(schema)
    if not isinstance(root, dict) or '"array"' not in schema:
        return schema
    for part in tree.list_subschemas(root):
        if tree.declares_type([part], "array"):
            part["uniqueItems"] = True
    return json.dumps(root)


def describe_near_misses(records: Collection[RowRecord], body: TaskAdd, known_field: str) -> str:
    """Return a warning if many of the `records` of the question `body` are near misses, or ""."""
    split = [record for record in records if _is_split(record, body.lead)]
    rows_min = NEAR_MISS_SHARE_MIN * len(records)
    if not (body.schema and split) or len(split) < rows_min:
        return ""
    votes = [
        [(decode_json(item.value), len(item.authors)) for item in record.answers if item.is_viable]
        for record in split
    ]
    found = find_near_misses(votes, body.schema, body.vote_on, body.lead, known_field)
    if found is None or found.rows < rows_min:
        return ""
    return _format_advice(found, len(records), has_vote_on=bool(body.vote_on))


def _is_split(record: RowRecord, lead: int) -> bool:
    """Return whether `record` has several answers and no winner. A known row records no choice."""
    if record.chosen:
        return False
    counts = [len(answer.authors) for answer in record.answers if answer.is_viable]
    return len(counts) > 1 and not has_lead(counts, lead)


def _format_advice(found: NearMisses, answered: int, *, has_vote_on: bool) -> str:
    causes = []
    advice = []
    if found.free_fields:
        noun = "field" if len(found.free_fields) == 1 else "fields"
        names = format_truncated_list([*map(repr, found.free_fields)], FIELDS_SHOWN_MAX)
        causes.append(f"in the free-text {noun} {names}")
        options = " ".join(_format_vote_on(name) for name in found.vote_on)
        place = " in place of your present `--vote-on` options" if has_vote_on else ""
        advice.append(
            f"If that text does not have to match, run the command with `{options}`{place}."
        )
    if found.ignores_order:
        causes.append("in the order of a list's items")
        advice.append(
            'If the order does not matter, add `"uniqueItems": true` beside `"type": "array"` in '
            "the schema."
        )
    return (
        f"On {found.rows:,} of the {answered:,} rows that the models have answered so far, no "
        f"answer got enough votes to win, only because the answers differ {' or '.join(causes)}. "
        f"{' '.join(advice)} That starts a new table, so you will pay for the answered rows again."
    )


def _format_vote_on(field: str) -> str:
    separator = "=" if field.startswith("-") else " "
    return f"--vote-on{separator}{shlex.quote(sanitize_line(field))}"
