"""Generates the reference of entry kinds from the classes that decode them."""

from __future__ import annotations

import inspect
from collections.abc import Collection

import msgspec
from msgspec import inspect as schema
from msgspec import structs
from tools.generators.entry_kinds import list_entry_kinds
from tools.generators.markdown import format_table

from waggle.core.log.format.entry import Body

_INTRODUCTION = """\
# Entry kinds

Written by `make generate` from the classes that decode the entries; do not edit.

These are the kinds of entry in a [log](log-format.md), with the fields that each has besides the
[envelope](log-format.md#lines). A field is written as `name: type = default`, under the name that
is stored. One without a default is required, and `unset` means that its absence has a meaning of
its own.

| Type | JSON value |
| --- | --- |
| `id`, `oid`, `hex32` | 64, 40 or 32 lower-case hex digits: an entry, a git object, or a replica or a text hash. |
| `ref` | An `id` that [follows a re-appended entry](log-format.md#re-appended-entries) to its original. |
| `str(1..64)`, `str/PATTERN/` | A string with so many code points, or one that matches the pattern as a whole. |
| `int(0..100)`, `count` | An integer in that range, or from 0 to 2^53. |
| `[T](..64)`, `(T, U)` | An array with so many items of one type, or with exactly these items. |
| `Name` | One of the [nested objects](#nested-objects). |
| `T?` | The type, or `null`. |"""  # noqa: E501 - a row of a table cannot be wrapped

_NAMES_BY_PATTERN = {
    r"^[0-9a-f]{64}\Z": "id",
    r"^[0-9a-f]{40}\Z": "oid",
    r"^[0-9a-f]{32}\Z": "hex32",
}
_COUNT_RANGE = (0, 2**53)


def generate_kinds_reference() -> str:
    """Return docs/reference/entry-kinds.md."""
    formatter = _FieldFormatter()
    kind_rows = [_build_kind_row(kind, formatter) for kind in list_entry_kinds()]
    object_rows = [(f"`{name}`", *cells) for name, cells in sorted(formatter.objects.items())]
    parts = [
        _INTRODUCTION,
        "## Kinds",
        format_table(("Kind", "Package", "Meaning", "Fields"), kind_rows),
        "## Invited workers",
        "Readers skip these entries in the log of an invited worker:",
        "\n".join(_list_restrictions()),
        "## Nested objects",
        format_table(("Object", "Meaning", "Fields"), object_rows),
    ]
    return "\n\n".join(parts) + "\n"


def _list_restrictions() -> list[str]:
    """Return a list item for each kind that an invited worker may not write, or only in part."""
    items = []
    for kind in list_entry_kinds():
        if kind.UNINVITED_ACTION:
            items.append(f"- `{kind.KIND}`")
        elif kind.INVITED_FIELDS:
            allowed = [field for field in structs.fields(kind) if field.name in kind.INVITED_FIELDS]
            names = ", ".join(f"`{field.encode_name}`" for field in allowed)
            items.append(f"- `{kind.KIND}` that sets anything but {names}")
    return items


def _build_kind_row(kind: type[Body], formatter: _FieldFormatter) -> tuple[str, ...]:
    package = kind.__module__.split(".")[1]
    struct = schema.type_info(kind)
    assert isinstance(struct, schema.StructType)  # noqa: S101 - every kind is a Struct
    fields = formatter.format_fields(struct, kind.REFS)
    return f"`{kind.KIND}`", package, _summarize_docstring(kind), fields


def _summarize_docstring(documented: type) -> str:
    """Return the first paragraph of the docstring of `documented`, on one line."""
    paragraph = (inspect.getdoc(documented) or "").partition("\n\n")[0]
    return " ".join(paragraph.split())


class _FieldFormatter:
    """Formats fields in the page's notation, and collects the nested objects that they name."""

    def __init__(self) -> None:
        self.objects: dict[str, tuple[str, str]] = {}
        """The meaning and the fields of each nested object, by name."""

    def format_fields(self, struct: schema.StructType, references: Collection[str] = ()) -> str:
        """Return the fields of `struct`. `references` names those that refer to other entries."""
        if struct.array_like or struct.tag is not None:
            raise NotImplementedError(f"the page has no notation for {struct.cls}")
        cells = []
        for field in struct.fields:
            text = self._format_type(field.type)
            if field.name in references:
                text = text.replace("id", "ref")
            if not field.required:
                text += f" = {_format_default(field)}"
            cells.append(f"`{field.encode_name}: {text}`")
        return ", ".join(cells)

    def _format_type(self, info: schema.Type) -> str:
        match info:
            case schema.BoolType():
                text = "bool"
            case schema.IntType(gt=None, lt=None):
                text = _format_integer_type(info)
            case schema.StrType():
                text = _format_string_type(info)
            case schema.LiteralType():
                text = " or ".join(map(_encode_json, info.values))
            case schema.VarTupleType() | schema.ListType():
                length = _format_range(info.min_length, info.max_length)
                text = f"[{self._format_type(info.item_type)}]{length}"
            case schema.TupleType():
                text = f"({', '.join(map(self._format_type, info.item_types))})"
            case schema.UnionType():
                text = self._format_union(info)
            case schema.StructType():
                text = info.cls.__name__
                self.objects[text] = (_summarize_docstring(info.cls), self.format_fields(info))
            case _:
                # A guess would put a wrong type into the specification.
                raise NotImplementedError(f"the page has no notation for {info}")
        return text

    def _format_union(self, union: schema.UnionType) -> str:
        members = [item for item in union.types if not isinstance(item, schema.NoneType)]
        text = " or ".join(map(self._format_type, members))
        if not union.includes_none:
            return text
        if " or " in text:
            return f"{text} or null"
        return f"{text}?"


def _format_integer_type(info: schema.IntType) -> str:
    if (info.ge, info.le) == _COUNT_RANGE:
        return "count"
    return "int" + _format_range(info.ge, info.le)


def _format_string_type(info: schema.StrType) -> str:
    length = _format_range(info.min_length, info.max_length)
    if info.pattern is None:
        return f"str{length}"
    if info.pattern in _NAMES_BY_PATTERN:
        return _NAMES_BY_PATTERN[info.pattern]
    pattern = info.pattern.removeprefix("^").removesuffix(r"\Z")
    if info.pattern != rf"^{pattern}\Z":
        raise NotImplementedError(f"the page has no notation for the unanchored {info.pattern}")
    return f"str{length}/{pattern}/"


def _format_range(least: int | None, most: int | None) -> str:
    if least is None and most is None:
        return ""
    return f"({least}..{most})".replace("None", "")


def _format_default(field: schema.Field) -> str:
    if field.default_factory is not msgspec.NODEFAULT:
        return _encode_json(field.default_factory())
    if field.default is msgspec.NODEFAULT:  # This is how msgspec describes a default of UNSET.
        return "unset"
    return _encode_json(field.default)


def _encode_json(value: object) -> str:
    return msgspec.json.encode(value).decode()
