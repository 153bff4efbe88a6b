"""Generates the reference of entry kinds from the classes that decode them."""

from __future__ import annotations

import ast
import inspect
import textwrap
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from itertools import pairwise

import msgspec
from msgspec import inspect as schema
from msgspec import structs
from tools.generators.entry_kinds import list_entry_kinds

from waggle.core.log.format.entry import Body

_INTRODUCTION = """\
# Entry kinds

Written by `make generate` from the classes that decode the entries; do not edit.

These are the kinds of entry in a [log](log-format.md), with the fields that each has besides the
[envelope](log-format.md#lines).

- `name: type` is required.
- `name?: type` is optional. Its default is `null` if the type allows that, and otherwise `""`, `0`,
  `false` or `[]`.
- `name: type = value` has another default. With `unset`, its absence has a meaning of its own.

The kinds of `waggle.core` also have the meanings of their fields, in which None stands for `null`.
The other kinds coordinate waggle's own runs and merge queue, and the classes in those packages
explain their fields.

| Type | JSON value |
| --- | --- |
| `id`, `oid`, `hex32` | 64, 40 or 32 lower-case hex digits: an entry, a git object, or a replica or a text hash. |
| `ref` | An `id` that [follows a re-appended entry](log-format.md#re-appended-entries) to its original. |
| `str(1..64)`, `str/PATTERN/` | A string with so many code points, or one that matches the pattern as a whole. |
| `int(0..100)`, `count` | An integer in that range, or from 0 to 2^53. |
| `[T](..64)`, `(T, U)` | An array with so many items of one type, or with exactly these items. |
| `Name` | One of the [nested objects](#nested-objects). |
| `T\\|U` | Either type. |"""  # noqa: E501 - a row of a table cannot be wrapped

_NAMES_BY_PATTERN = {
    r"^[0-9a-f]{64}\Z": "id",
    r"^[0-9a-f]{40}\Z": "oid",
    r"^[0-9a-f]{32}\Z": "hex32",
}
_COUNT_RANGE = (0, 2**53)
_ALIASED_FIELDS = {
    "branch": ("target.move", "onto"),
    "path": ("file.save", "path"),
    "term": ("fact.assert", "entity"),
    "time": ("member.trust", "made"),
}
"""A name for each long type that recurs, with a kind and a field that have that type."""
_EMPTY_VALUES = ('""', "0", "false", "[]")


def generate_kinds_reference() -> str:
    """Return docs/reference/entry-kinds.md."""
    kinds = list_entry_kinds()
    aliases = _resolve_aliases(kinds)
    formatter = _FieldFormatter(aliases)
    fields_by_kind = {kind: _list_own_fields(kind, formatter) for kind in kinds}
    explained = {
        kind: fields for kind, fields in fields_by_kind.items() if _get_package(kind) == "core"
    }
    shared = _find_shared_meanings(explained)
    parts = [_INTRODUCTION, "These types are abbreviations:"]
    parts.append("\n".join(f"- `{name}`: `{text}`" for text, name in aliases.items()))
    parts += ["## Shared fields", _format_shared_meanings(shared)]
    for package in sorted(set(map(_get_package, kinds))):
        items = [
            _format_item(kind.KIND, kind, fields, shared, has_meanings=kind in explained)
            for kind, fields in fields_by_kind.items()
            if _get_package(kind) == package
        ]
        parts += [f"## Kinds of `waggle.{package}`", "\n".join(items)]
    parts += [
        "## Nested objects",
        "\n".join(sorted(formatter.objects.values())),
        "## Invited workers",
        "Readers skip these entries in the log of an invited worker:",
        "\n".join(_list_restrictions(kinds)),
    ]
    return "\n\n".join(parts) + "\n"


def _get_package(kind: type[Body]) -> str:
    return kind.__module__.split(".")[1]


def _inspect_kind(kind: type[Body]) -> schema.StructType:
    struct = schema.type_info(kind)
    assert isinstance(struct, schema.StructType)  # noqa: S101 - every kind is a Struct
    return struct


def _resolve_aliases(kinds: Sequence[type[Body]]) -> dict[str, str]:
    """Return the names in `_ALIASED_FIELDS`, by the full notation of their types."""
    by_name = {kind.KIND: kind for kind in kinds}
    formatter = _FieldFormatter({})
    aliases = {}
    for alias, (kind_name, field_name) in _ALIASED_FIELDS.items():
        types = {field.name: field.type for field in _inspect_kind(by_name[kind_name]).fields}
        aliases[formatter.format_type(types[field_name])] = alias
    return aliases


def _list_restrictions(kinds: Sequence[type[Body]]) -> list[str]:
    """Return list items for the `kinds` that an invited worker may not write, or only in part."""
    forbidden = [f"`{kind.KIND}`" for kind in kinds if kind.UNINVITED_ACTION]
    items = [f"- Any {', '.join(forbidden)}"]
    for kind in kinds:
        if kind.INVITED_FIELDS and not kind.UNINVITED_ACTION:
            allowed = [field for field in structs.fields(kind) if field.name in kind.INVITED_FIELDS]
            names = ", ".join(f"`{field.encode_name}`" for field in allowed)
            items.append(f"- A `{kind.KIND}` that sets anything but {names}")
    return items


def _list_own_fields(kind: type[Body], formatter: _FieldFormatter) -> list[str]:
    """Return the fields of `kind`, with a reference in place of those of a kind it extends."""
    fields = formatter.format_fields(_inspect_kind(kind), kind.REFS)
    for base in kind.__bases__:
        if not issubclass(base, Body) or "KIND" not in vars(base) or base is Body:
            continue
        inherited = formatter.format_fields(_inspect_kind(base), base.REFS)
        if set(inherited) <= set(fields):
            own_fields = [field for field in fields if field not in inherited]
            fields = [f"The fields of `{base.KIND}`", *own_fields]
    return fields


def _find_shared_meanings(fields_by_kind: Mapping[type[Body], list[str]]) -> dict[str, list[str]]:
    """Return the meanings that several kinds give to a field, with the names of those kinds."""
    names_by_meaning = defaultdict(list)
    for kind, fields in fields_by_kind.items():
        for meaning in _format_meanings(kind, fields):
            names_by_meaning[meaning].append(kind.KIND)
    return {meaning: names for meaning, names in names_by_meaning.items() if len(names) > 1}


def _format_shared_meanings(names_by_meaning: Mapping[str, list[str]]) -> str:
    """Return a list of the meanings, grouped by the kinds that share them."""
    # The kinds are named, because a field such as `run` means something else in other kinds.
    meanings_by_kinds = defaultdict(list)
    for meaning, names in names_by_meaning.items():
        kinds = ", ".join(f"`{name}`" for name in names)
        meanings_by_kinds[kinds].append(meaning)
    lines = []
    for kinds, meanings in meanings_by_kinds.items():
        lines += [f"- In {kinds}:", *meanings]
    return "\n".join(lines)


def _format_item(
    name: str,
    documented: type[msgspec.Struct],
    fields: Sequence[str],
    omitted_meanings: Collection[str] = (),
    *,
    has_meanings: bool = True,
) -> str:
    item = f"- **`{name}`**: {_summarize_docstring(documented)}"
    if not fields:
        return item
    lines = [f"{item}\\\n  {', '.join(fields)}"]  # A final backslash is Markdown's line break.
    if has_meanings:
        meanings = _format_meanings(documented, fields)
        lines += [meaning for meaning in meanings if meaning not in omitted_meanings]
    return "\n".join(lines)


def _format_meanings(documented: type[msgspec.Struct], fields: Sequence[str]) -> list[str]:
    """Return a nested list item for each of the formatted `fields` that has a docstring."""
    return [
        f"  - `{field}`: {meaning}"
        for field, meaning in _read_meanings(documented).items()
        if any(cell.startswith((f"`{field}:", f"`{field}?:")) for cell in fields)
    ]


def _read_meanings(documented: type[msgspec.Struct]) -> dict[str, str]:
    """Return the first paragraph of each field's docstring, by the name that the log uses."""
    docstrings = {}
    for owner in reversed(documented.__mro__):
        if not owner.__module__.startswith("waggle."):
            continue
        # Python keeps no docstrings of attributes, so they are read from the source.
        (definition,) = ast.parse(textwrap.dedent(inspect.getsource(owner))).body
        assert isinstance(definition, ast.ClassDef)  # noqa: S101 - it is the source of a class
        for statement, following in pairwise(definition.body):
            match statement, following:
                case ast.AnnAssign(ast.Name(name)), ast.Expr(ast.Constant(str(text))):
                    docstrings[name] = " ".join(text.partition("\n\n")[0].split())
    return {
        field.encode_name: docstrings[field.name]
        for field in structs.fields(documented)
        if field.name in docstrings
    }


def _summarize_docstring(documented: type) -> str:
    """Return the first paragraph of the docstring of `documented`, on one line."""
    paragraph = (inspect.getdoc(documented) or "").partition("\n\n")[0]
    return " ".join(paragraph.split())


class _FieldFormatter:
    """Formats fields in the page's notation, and collects the nested objects that they name."""

    def __init__(self, aliases: dict[str, str]) -> None:
        self._aliases = aliases
        self.objects: dict[str, str] = {}
        """The list item of each nested object, by name."""

    def format_fields(
        self, struct: schema.StructType, references: Collection[str] = ()
    ) -> list[str]:
        """Return the fields of `struct`. `references` names those that refer to other entries."""
        if struct.array_like or struct.tag is not None:
            raise NotImplementedError(f"the page has no notation for {struct.cls}")
        cells = []
        for field in struct.fields:
            text = self.format_type(field.type)
            if field.name in references:
                text = text.replace("id", "ref")
            if field.required:
                cells.append(f"`{field.encode_name}: {text}`")
            elif _has_implied_default(field):
                cells.append(f"`{field.encode_name}?: {text}`")
            else:
                cells.append(f"`{field.encode_name}: {text} = {_format_default(field)}`")
        return cells

    def format_type(self, info: schema.Type) -> str:
        """Return the notation of the type `info`, or its alias."""
        match info:
            case schema.BoolType():
                text = "bool"
            case schema.IntType(gt=None, lt=None):
                text = _format_integer_type(info)
            case schema.StrType():
                text = _format_string_type(info)
            case schema.LiteralType():
                text = "|".join(map(_encode_json, info.values))
            case schema.VarTupleType() | schema.ListType():
                length = _format_range(info.min_length, info.max_length)
                text = f"[{self.format_type(info.item_type)}]{length}"
            case schema.TupleType():
                text = f"({', '.join(map(self.format_type, info.item_types))})"
            case schema.UnionType():
                text = self._format_union(info)
            case schema.StructType():
                text = info.cls.__name__
                self.objects[text] = _format_item(text, info.cls, self.format_fields(info))
            case _:
                # A guess would put a wrong type into the specification.
                raise NotImplementedError(f"the page has no notation for {info}")
        return self._aliases.get(text, text)

    def _format_union(self, union: schema.UnionType) -> str:
        members = [item for item in union.types if not isinstance(item, schema.NoneType)]
        texts = [self.format_type(member) for member in members]
        if union.includes_none:
            texts.append("null")
        return "|".join(texts)


def _has_implied_default(field: schema.Field) -> bool:
    """Return whether the default of `field` is the one that `name?: type` stands for."""
    default = _format_default(field)
    if isinstance(field.type, schema.UnionType) and field.type.includes_none:
        return default == "null"
    return default in _EMPTY_VALUES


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
