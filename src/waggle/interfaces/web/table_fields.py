"""A record or a list as the fields of a form, and back. Pure.

The schema chooses each control, and a draft fills it. Nothing is validated here. A field that the
person has not changed keeps its exact value.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import date
from enum import Enum, auto
from typing import Any, Literal

from msgspec import Struct

from waggle.core.votes.json_values import decode_json, encode_json
from waggle.core.votes.schemas import tree
from waggle.core.votes.typed_answers import SCHEMA_DEPTH_MAX, list_node_values
from waggle.interfaces.web.table_rows import format_answer, format_value

FIELD_PREFIX = "answer"
EMPTY_DEPTH_MAX = 4
"""How deep a form offers parts that the draft lacks. A schema can contain itself."""
DRAFT_DEPTH_MAX = 16
"""Deeper parts of a draft get no fields, and stay as they are."""


class Absence(Enum):
    """Stands for a part that an answer does not have, which is not the same as null."""

    MISSING = auto()


class Notation(Struct, frozen=True):
    """How a number or a date is written. People write them in many ways, and none is guessed."""

    description: str
    schema: str
    """What a value that is written in this way fits."""


NUMBER = Notation("a number such as 2661.14, with no thousands separator", '{"type":"number"}')
INTEGER = Notation("a whole number such as 2661, with no separator", '{"type":"integer"}')
DATE = Notation("a date such as 2027-02-28", '{"type":"string","format":"date"}')


class AnswerField(Struct, frozen=True, kw_only=True):
    """A control, or a group of them."""

    name: str
    """Its name in the form."""
    label: str
    kind: Literal["record", "items", "choice", "choices", "lines", "text"]
    value: object
    """Its part of the draft."""
    empty: object
    """What it stands for once it is emptied."""
    is_required: bool
    texts: Sequence[str] = ()
    """What its control submits if it is not changed."""
    options: Sequence[tuple[str, str]] = ()
    """Each value of a choice as JSON, with its label."""
    is_string: bool = False
    """Whether what is typed stays a string, even if it looks like a number."""
    notation: Notation | None = None
    parts: Sequence[AnswerField] = ()

    @property
    def has_date_control(self) -> bool:
        """Whether a browser's date control can show it. That would drop any other text."""
        return self.notation is DATE and all(map(_is_date, _clean(self.texts)))


def _is_date(text: str) -> bool:
    try:
        return date.fromisoformat(text).isoformat() == text
    except ValueError:  # it is some other text
        return False


class _SchemaNode:
    """One place in a schema, together with its references and alternatives."""

    def __init__(self, root: dict[str, Any], node: object, *, is_required: bool = True) -> None:
        self._root = root
        self._members = list(self._iter_members(node, SCHEMA_DEPTH_MAX))
        self.is_required = is_required
        self.values = list_node_values(root, node)
        self.types: set[str] = set()
        for member in self._members:
            declared = member.get("type", [])
            self.types.update([declared] if isinstance(declared, str) else declared)
            if "properties" in member:
                self.types.add("object")

    def _iter_members(self, node: object, depth: int) -> Iterator[dict[str, Any]]:
        if not isinstance(node, dict) or depth < 0:
            return
        yield node
        if "$ref" in node:
            yield from self._iter_members(tree.follow_pointer(self._root, node["$ref"]), depth - 1)
        for keyword in ("allOf", "anyOf", "oneOf"):
            for member in node.get(keyword, ()):
                yield from self._iter_members(member, depth - 1)

    def list_field_names(self) -> list[str]:
        return [name for member in self._members for name in member.get("properties", {})]

    def get_field(self, name: str) -> _SchemaNode:
        records = [member for member in self._members if "properties" in member]
        nodes = [record["properties"][name] for record in records if name in record["properties"]]
        is_required = bool(records) and all(name in item.get("required", ()) for item in records)
        node = nodes[0] if len(nodes) == 1 else {"anyOf": nodes}
        return _SchemaNode(self._root, node, is_required=is_required)

    def get_item(self) -> _SchemaNode:
        node: object = next((member["items"] for member in self._members if "items" in member), {})
        return _SchemaNode(self._root, node, is_required=False)

    def has_type(self, name: str, python_type: type, value: object) -> bool:
        """Return whether `value` has the type, or else the schema asks for it in its place."""
        if value is None or value is Absence.MISSING:
            return name in self.types
        return isinstance(value, python_type)

    def takes_string(self, value: object) -> bool:
        """Return whether what is typed in place of `value` is meant as a string."""
        return isinstance(value, str) or "string" in self.types

    def find_notation(self) -> Notation | None:
        types = self.types - {"null"}
        if types == {"integer"}:
            return INTEGER
        if types in ({"number"}, {"number", "integer"}):
            return NUMBER
        strings = [member for member in self._members if "string" in member.get("type", ())]
        if types == {"string"} and all(member.get("format") == "date" for member in strings):
            return DATE
        return None

    def get_empty_value(self, blank: object) -> object:
        """Return what an emptied control stands for. `blank` is the empty value of its type."""
        if "null" in self.types:
            return None
        return blank if self.is_required else Absence.MISSING


def find_form(schema: str, draft: object) -> AnswerField | None:
    """Return `build_fields` for a record, a list, a number or a date, and otherwise None."""
    form = build_fields(schema, draft)
    if form.notation:
        return form
    if form.kind in {"choice", "text"} or not any(_iter_controls(form)):
        return None
    return form


def build_fields(schema: str, draft: object) -> AnswerField:
    """Return the form for an answer under `schema`, filled with `draft` unless that is None."""
    root = decode_json(schema or "{}")
    node = _SchemaNode(root if isinstance(root, dict) else {}, root)
    return _build_field(node, Absence.MISSING if draft is None else draft, (), "Your answer")


def _build_field(node: _SchemaNode, value: object, path: Sequence[int], label: str) -> AnswerField:
    name = ".".join([FIELD_PREFIX, *map(str, path)])

    def build(kind: Any, blank: object, **details: Any) -> AnswerField:  # noqa: ANN401 - its fields
        return AnswerField(
            name=name,
            label=label,
            kind=kind,
            value=value,
            empty=node.get_empty_value(blank),
            is_required=node.is_required,
            **details,
        )

    is_given = value is not Absence.MISSING
    if node.values:
        texts = [encode_json(value)] if is_given else []
        return build("choice", Absence.MISSING, texts=texts, options=_list_options(node))
    if node.has_type("object", dict, value):
        return build("record", {}, parts=_build_record_parts(node, value, path))
    if not node.has_type("array", list, value):
        is_string = node.takes_string(value)
        texts = [_format_text(value)] if is_given else []
        blank = "" if is_string else Absence.MISSING
        return build("text", blank, texts=texts, is_string=is_string, notation=node.find_notation())
    items = value if isinstance(value, list) else []
    item_node = node.get_item()
    if item_node.values:
        texts = list(map(encode_json, items))
        return build("choices", [], texts=texts, options=_list_options(item_node))
    if item_node.types & {"object", "array"} or any(isinstance(x, dict | list) for x in items):
        return build("items", [], parts=_build_item_parts(item_node, items, path))
    is_string = item_node.takes_string(items[0] if items else None)
    return build("lines", [], texts=["\n".join(map(_format_text, items))], is_string=is_string)


def _format_text(value: object) -> str:
    if value is None:
        return ""
    return value if isinstance(value, str) else format_value(value)


def _list_options(node: _SchemaNode) -> list[tuple[str, str]]:
    return [(encode_json(value), format_answer(value)) for value in node.values]


def _build_record_parts(node: _SchemaNode, value: object, path: Sequence[int]) -> list[AnswerField]:
    record = value if isinstance(value, dict) else {}
    if len(path) >= (DRAFT_DEPTH_MAX if record else EMPTY_DEPTH_MAX):
        return []
    parts = []
    for index, name in enumerate(dict.fromkeys([*node.list_field_names(), *record])):
        part = record.get(name, Absence.MISSING)
        parts.append(_build_field(node.get_field(name), part, (*path, index), name))
    return parts


def _build_item_parts(
    node: _SchemaNode, items: Sequence[object], path: Sequence[int]
) -> list[AnswerField]:
    """Return a group for each of `items`, and an empty one with which to add another."""
    if len(path) >= (DRAFT_DEPTH_MAX if items else EMPTY_DEPTH_MAX):
        return []
    parts = []
    for index, item in enumerate([*items, Absence.MISSING]):
        label = f"Item {index + 1}" if index < len(items) else "Another item"
        parts.append(_build_field(node, item, (*path, index), label))
    return parts


def read_fields(form: AnswerField, submitted: Mapping[str, Sequence[str]]) -> object:
    """Return the answer that a person has made of `form` by what they have `submitted`."""
    answer = _read_field(form, submitted)
    return None if answer is Absence.MISSING else answer


def iter_typed_values(
    form: AnswerField, submitted: Mapping[str, Sequence[str]]
) -> Iterator[tuple[AnswerField, object]]:
    """Yield each control of `form` that was `submitted` with a text, and the value of that."""
    for control in _iter_controls(form):
        if _clean(submitted.get(control.name, ())):
            yield control, _read_field(control, submitted)


def iter_missing_controls(
    field: AnswerField, submitted: Mapping[str, Sequence[str]]
) -> Iterator[AnswerField]:
    """Yield each control of `field` that needs a value and was `submitted` without one."""
    value = _read_field(field, submitted)
    if field.kind not in {"record", "items"}:
        # An empty string can be an answer, but it is not a date.
        is_missing = value is Absence.MISSING or (value == "" and field.notation is DATE)
        if is_missing and field.is_required:
            yield field
    elif isinstance(value, dict | list):  # a group that is left out needs none of its parts
        for part in field.parts:
            yield from iter_missing_controls(part, submitted)


def _read_field(field: AnswerField, submitted: Mapping[str, Sequence[str]]) -> object:
    controls = list(_iter_controls(field))
    is_unchanged = all(_is_unchanged(control, submitted) for control in controls)
    if is_unchanged and field.value is not Absence.MISSING:
        return field.value
    is_blank = not any(_clean(submitted.get(control.name, ())) for control in controls)
    # A record that has to be there is made of its fields, however empty those are.
    if is_blank and field.empty != {}:
        return field.empty
    if field.kind in {"record", "items"}:
        pairs = ((part.label, _read_field(part, submitted)) for part in field.parts)
        values = {label: value for label, value in pairs if value is not Absence.MISSING}
        return values if field.kind == "record" else list(values.values())
    texts = _clean(submitted[field.name])
    if field.kind == "choices":
        return [_parse_text(field, text) for text in texts]
    if field.kind == "lines":
        return [_parse_text(field, line) for line in _clean(texts[0].split("\n"))]
    return _parse_text(field, texts[0])


def _iter_controls(field: AnswerField) -> Iterator[AnswerField]:
    if field.kind not in {"record", "items"}:
        yield field
    for part in field.parts:
        yield from _iter_controls(part)


def _is_unchanged(control: AnswerField, submitted: Mapping[str, Sequence[str]]) -> bool:
    # Ticked boxes arrive in the order of the schema, whatever that of the draft.
    return set(_clean(submitted.get(control.name, ()))) == set(_clean(control.texts))


def _clean(texts: Sequence[str]) -> list[str]:
    """Return the filled ones among `texts`, without the changes that a browser makes to them."""
    plain = (text.replace("\r\n", "\n").replace("\r", "\n").strip() for text in texts)
    return list(filter(None, plain))


def _parse_text(field: AnswerField, text: str) -> object:
    if field.is_string:
        return text
    try:
        return decode_json(text)
    except ValueError:  # the caller says so if the schema allows no string here
        return text
