"""The control with which a person answers a question, as its schema implies. Pure.

Every control yields a text for `approve --text`, and that command alone decides whether it fits.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from waggle.core.votes.json_values import decode_json, encode_json, format_json
from waggle.core.votes.markers import ANSWER_MARKER
from waggle.core.votes.schemas import tree
from waggle.core.votes.typed_answers import list_node_values, list_typed_choices
from waggle.interfaces.web.table_fields import FIELD_PREFIX, build_fields, read_fields

_VISIBLE_KEYWORDS = tree.DEFINITIONS | {
    "$schema", "$ref", "type", "enum", "const", "anyOf", "oneOf", "title", "properties", "required",
    "additionalProperties", "default",
}  # fmt: skip
"""A control shows all that these say."""


class ControlOption(Struct, frozen=True):
    """One of the values that a schema lists."""

    label: str
    text: str
    """What the form submits for it."""


class AnswerControl(Struct, frozen=True, kw_only=True):
    """The control for a whole answer, or for one field of a record."""

    kind: Literal["choice", "integer", "number", "text", "record", "json"]
    name: str = ""
    """For a field of a record, its name there."""
    form_name: str = "text"
    description: str = ""
    options: Sequence[ControlOption] = ()
    parts: Sequence[AnswerControl] = ()
    is_optional: bool = False
    """Whether the record may lack this field."""
    is_nullable: bool = False

    @property
    def needs_value(self) -> bool:
        """Whether leaving it blank means nothing. A blank text is the empty string."""
        return not (self.is_optional or self.is_nullable or self.kind == "text")


def build_control(schema: str) -> AnswerControl:
    """Return the control for an answer that must fit `schema`, which may be empty."""
    if not schema:
        return AnswerControl(kind="text")
    root = _decode_schema(schema)
    control = _build_plain_control(root, root)
    if control.kind == "choice":
        typed = zip(control.options, list_typed_choices(schema), strict=True)
        return replace(control, options=[_respell_option(option, text) for option, text in typed])
    if control.is_nullable:  # only JSON can say null
        return replace(control, kind="json")
    if control.kind == "json" and (parts := _list_record_parts(schema, root)):
        return replace(control, kind="record", parts=parts)
    return control


def has_unseen_rules(schema: str, control: AnswerControl) -> bool:
    """Return whether `schema` says more than its `control` shows."""
    if not schema:
        return False
    if control.kind == "json":
        return True
    descriptions = {"", control.description, *(part.description for part in control.parts)}
    for node in tree.list_subschemas(_decode_schema(schema)):
        if node.keys() - _VISIBLE_KEYWORDS - {"description"}:
            return True
        if str(node.get("description", "")) not in descriptions:
            return True
    return False


def may_be_string(schema: str, text: str) -> bool:
    """Return whether `schema` can take `text` as a string, even if that looks like JSON."""
    root = _decode_schema(schema)
    return "string" in _list_types(root, root) or text in list_node_values(root, root)


def format_plain_value(value: object) -> str:
    """Return a JSON `value` in everyday words. A string needs no quotes unless it is blank."""
    if isinstance(value, bool):
        return "Yes" if value else "No"
    if value is None:
        return "No value"
    if isinstance(value, str) and value.strip():
        return value
    return format_json(value)


def select_parts(fields: Mapping[str, Sequence[str]]) -> dict[str, Sequence[str]]:
    """Return those of a form's `fields` that are the controls of a record."""
    return {name: texts for name, texts in fields.items() if name.startswith(f"{FIELD_PREFIX}.")}


def build_record_text(schema: str, parts: Mapping[str, Sequence[str]]) -> str:
    """Return the JSON of the record under `schema` whose controls have submitted `parts`."""
    return format_json(read_fields(build_fields(schema, None), parts))


def read_typed_answer(fields: Mapping[str, Sequence[str]]) -> dict[str, str]:
    """Return the question that a form's `fields` name, and what is in each of its controls."""
    names = ["result", "text", *select_parts(fields)]
    return {name: fields.get(name, [""])[0] for name in names}


def _decode_schema(schema: str) -> tree.Schema:
    root = decode_json(schema)
    return root if isinstance(root, dict) else {}


def _list_types(root: tree.Schema, node: object) -> set[str]:
    types: set[str] = set()
    for part in tree.list_parts(root, [node]):
        declared = part.get("type", [])
        types.update(map(str, declared if isinstance(declared, list) else [declared]))
    return types


def _find_description(root: tree.Schema, node: object) -> str:
    if not isinstance(node, dict):
        return ""
    referenced = tree.list_subschemas(root, frozenset({"$ref"}), node)
    return next((str(part["description"]) for part in referenced if "description" in part), "")


def _build_plain_control(root: tree.Schema, node: object) -> AnswerControl:
    """Return the single control for `node`, which has the kind `json` if no simpler one fits."""
    description = _find_description(root, node)
    if values := list_node_values(root, node):
        return AnswerControl(kind="choice", description=description, options=_list_options(values))
    types = _list_types(root, node)
    control = AnswerControl(kind="json", description=description, is_nullable="null" in types)
    types.discard("null")
    if types == {"string"}:
        return replace(control, kind="text")
    if types == {"integer"}:
        return replace(control, kind="integer")
    if types in ({"number"}, {"number", "integer"}):
        return replace(control, kind="number")
    return control


def _list_options(values: Sequence[object]) -> list[ControlOption]:
    labels = [format_plain_value(value) for value in values]
    if len(set(labels)) < len(labels):  # for example, the number 1 and the string "1"
        labels = [format_json(value) for value in values]
    texts = map(encode_json, values)
    return [ControlOption(label, text) for label, text in zip(labels, texts, strict=True)]


def _respell_option(option: ControlOption, typed: str) -> ControlOption:
    """Return `option` with a string as a person has `typed` it, unless that could be misread."""
    is_string = option.text.startswith('"')
    if is_string and typed.strip() and typed.isprintable() and ANSWER_MARKER not in typed:
        return replace(option, text=typed)
    return option


def _list_record_parts(schema: str, root: tree.Schema) -> list[AnswerControl]:
    """Return a control for each field, if `root` describes one flat record."""
    *references, record = tree.list_parts(root, [root])
    if any(node.keys() & tree.CONSTRAINTS != {"$ref"} for node in references):
        return []
    properties = record.get("properties", {})
    required = record.get("required", [])
    has_other_fields = "patternProperties" in record or record.get("additionalProperties")
    if not properties or has_other_fields or not properties.keys() >= set(required):
        return []
    parts = []
    # These are the fields with which a table's row is corrected, so one rule reads both forms.
    for field in build_fields(schema, None).parts:
        control = _build_plain_control(root, properties[field.label])
        is_optional = field.label not in required
        parts.append(
            replace(control, name=field.label, form_name=field.name, is_optional=is_optional)
        )
    return [] if any(part.kind == "json" for part in parts) else parts
