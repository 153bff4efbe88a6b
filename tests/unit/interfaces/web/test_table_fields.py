"""A record goes into the fields of a form, and comes back with only the person's changes."""

from __future__ import annotations

import json

import pytest

from waggle.interfaces.web.table_fields import AnswerField, build_fields, find_form, read_fields

ITEM = {"properties": {"name": {"type": "string"}, "count": {"type": "integer"}}}
SCHEMA = json.dumps(
    {
        "$defs": {"Item": {**ITEM, "required": ["name", "count"]}},
        "properties": {
            "code": {"type": "string"},
            "amount": {"anyOf": [{"type": "number"}, {"type": "null"}]},
            "urgent": {"type": "boolean"},
            "tags": {"type": "array", "items": {"enum": ["a", "b"]}},
            "names": {"type": "array", "items": {"type": "string"}},
            "items": {"type": "array", "items": {"$ref": "#/$defs/Item"}},
            "parent": {"$ref": "#"},
        },
        "required": ["code", "amount", "urgent", "tags", "names", "items"],
    }
)
DRAFT = {
    "code": " 007\r\nx",
    "amount": 1.5,
    "urgent": False,
    "tags": ["b", "a"],
    "names": ["two\nlines"],
    "items": [{"name": "lid", "count": 1}],
}


def list_untouched(field: AnswerField) -> dict[str, list[str]]:
    submitted = {field.name: sorted(text.replace("\n", "\r\n") for text in field.texts)}
    for part in field.parts:
        submitted |= list_untouched(part)
    return {name: [t.replace("\r\r", "\r") for t in texts] for name, texts in submitted.items()}


@pytest.mark.parametrize(
    ("typed", "changes"),
    [
        ({}, {}),
        ({"0": ["12"], "1": ["12"]}, {"code": "12", "amount": 12}),
        ({"0": [""], "1": [""], "3": []}, {"code": "", "amount": None, "tags": []}),
        ({"1": ["many"]}, {"amount": "many"}),  # the schema refuses it later
        ({"2": ["true"], "3": ['"a"']}, {"urgent": True, "tags": ["a"]}),
        ({"4": ["1\r\n\r\nb"]}, {"names": ["1", "b"]}),
        ({"5.0.0": [""], "5.0.1": [""]}, {"items": []}),
        (
            {"5.1.0": ["cup"], "5.1.1": ["2"]},
            {"items": [{"name": "lid", "count": 1}, {"name": "cup", "count": 2}]},
        ),
    ],
)
def test_only_the_changed_fields_change(typed: dict, changes: dict) -> None:
    form = build_fields(SCHEMA, DRAFT)
    submitted = list_untouched(form) | {f"answer.{path}": text for path, text in typed.items()}
    assert read_fields(form, submitted) == DRAFT | changes


def test_a_row_without_an_answer_gets_empty_fields() -> None:
    answer = read_fields(build_fields(SCHEMA, None), {"answer.2": ["false"]})
    empty = {"code": "", "amount": None, "tags": [], "names": [], "items": []}
    assert answer == {**empty, "urgent": False}


@pytest.mark.parametrize(
    ("schema", "kind"),
    [("", None), ('{"enum": [1]}', None), ('{"type": "array", "items": {"enum": [1]}}', "choices")],
)
def test_a_plain_text_or_choice_has_no_fields(schema: str, kind: str | None) -> None:
    form = find_form(schema, None)
    assert (form and form.kind) == kind


@pytest.mark.parametrize(("draft", "fits"), [(None, True), ("2027-02-02", True), ("soon", False)])
def test_a_date_control_never_drops_a_draft(draft: str | None, *, fits: bool) -> None:
    form = find_form('{"type": "string", "format": "date"}', draft)
    assert form
    assert form.has_date_control == fits
    assert read_fields(form, {"answer": ["2027-03-04"]}) == "2027-03-04"
