"""The files that `make generate` writes are up to date, and say that they are generated."""

from __future__ import annotations

import re

import pytest
from msgspec import structs
from tools.generate import GENERATORS, ROOT, generate_text
from tools.generators.entry_kinds import list_entry_kinds

from waggle.interfaces.commands.operation import COMMAND_NAMES


@pytest.mark.parametrize("path", GENERATORS)
def test_generated_file_is_up_to_date(path: str) -> None:
    committed = (ROOT / path).read_text(encoding="utf-8")
    assert generate_text(path) == committed, "run `make generate`"
    assert "Written by `make generate`" in committed[:200]


def test_cli_reference_lists_every_command() -> None:
    page = (ROOT / "docs/reference/cli.md").read_text(encoding="utf-8")
    listed = re.findall(r"^- `([a-z]+(?: [a-z]+)?)[ `]", page, re.MULTILINE)
    assert sorted(listed) == sorted(COMMAND_NAMES)


def test_kinds_reference_lists_every_kind_with_its_fields() -> None:
    page = (ROOT / "docs/reference/entry-kinds.md").read_text(encoding="utf-8")
    field_lists = dict(re.findall(r"^- \*\*`([\w.]+)`\*\*: .*?(?:\\\n(.*))?$", page, re.MULTILINE))
    for kind in list_entry_kinds():
        field_list = field_lists[kind.KIND]
        for extended in re.findall(r"The fields of `([\w.]+)`", field_list):
            field_list += field_lists[extended]
        listed = set(re.findall(r"`(\w+)\??: ", field_list))
        assert listed == {field.encode_name for field in structs.fields(kind)}, kind.KIND
