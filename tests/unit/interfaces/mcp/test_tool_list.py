"""The tool list is short and well formed, and matches the documentation."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import get_args

import msgspec
import pytest
from jsonschema import Draft202012Validator
from tools.generators.mcp_schema import (
    build_input_schema,
    build_output_schema,
    build_tool_definition,
    to_ecma_pattern,
)

from waggle.interfaces.commands.operation import Tool, load_command
from waggle.interfaces.commands.registry import LONG
from waggle.interfaces.mcp.protocol import load_schema_cache
from waggle.interfaces.mcp.tools import (
    RESOURCES,
    TOOLS_MAX,
    TOOLS_TOKENS_MAX,
    Resource,
    load_all_tools,
)

TOOLS = load_all_tools()


def get_name(tool: Tool | Resource) -> str:
    return tool.name


def test_the_list_is_short() -> None:
    assert len(TOOLS) <= TOOLS_MAX
    assert len({tool.name for tool in TOOLS}) == len(TOOLS)


def test_the_list_costs_few_tokens() -> None:
    tokenizer = pytest.importorskip("bpe_openai", reason="bpe-openai, of the group dev, is missing")
    text = json.dumps(load_schema_cache()["tools"], separators=(",", ":"), ensure_ascii=False)
    tokens = len(tokenizer.get_encoding("o200k_base").encode(text))
    print(f"{len(TOOLS)} tools: {tokens} tokens of o200k_base")  # noqa: T201
    assert tokens <= TOOLS_TOKENS_MAX


def test_registry_lists_the_long_running_tools() -> None:
    assert {
        tool.name for tool in TOOLS if load_command(tool.operation).progress_style != "nothing"
    } == LONG


@pytest.mark.parametrize("tool", TOOLS, ids=get_name)
def test_schemas_are_valid_self_contained_object_schemas(tool: Tool) -> None:
    for schema in (build_input_schema(tool), build_output_schema(tool)):
        Draft202012Validator.check_schema(schema)
        assert schema["type"] == "object"
        assert schema["properties"] or not tool.arguments
        assert set(schema.get("required", ())) <= schema["properties"].keys()
        assert "$ref" not in json.dumps(schema)
        assert [item for item in iter_patterns(schema) if not is_ecma(item)] == []


@pytest.mark.parametrize("tool", TOOLS, ids=get_name)
def test_every_tool_and_argument_is_described(tool: Tool) -> None:
    assert tool.description.endswith(".")
    for name, schema in build_input_schema(tool)["properties"].items():
        assert schema["description"], name


@pytest.mark.parametrize("tool", TOOLS, ids=get_name)
def test_writes_take_key_and_as_and_reads_are_marked_read_only(tool: Tool) -> None:
    operation = load_command(tool.operation)
    write = operation.writes
    sent = build_tool_definition(tool)
    assert ("key" in sent["inputSchema"]["properties"]) == write
    assert ("as" in sent["inputSchema"]["properties"]) == (write or operation.personal)
    assert sent["annotations"] == ({"destructiveHint": False} if write else {"readOnlyHint": True})


@pytest.mark.parametrize("item", [*TOOLS, *RESOURCES], ids=get_name)
def test_fixed_and_hidden_fields_exist(item: Tool | Resource) -> None:
    operation = load_command(item.operation)
    fields = {project.name for project in msgspec.structs.fields(operation.request_type)}
    assert {name for name, _ in item.fixed} <= fields
    result_types = get_args(operation.result_type) or (operation.result_type,)
    assert not item.hidden or set(item.hidden) <= {
        field.name for result_type in result_types for field in msgspec.structs.fields(result_type)
    }


def test_python_pattern_is_converted_to_ecma() -> None:
    assert to_ecma_pattern(r"\A[0-9a-f]{4,64}\Z") == "^[0-9a-f]{4,64}$"
    assert not is_ecma(r"x\Z")


def iter_patterns(schema: object) -> Iterator[str]:
    """Yield every pattern in a schema."""
    if isinstance(schema, dict):
        if isinstance(schema.get("pattern"), str):
            yield schema["pattern"]
        for item in schema.values():
            yield from iter_patterns(item)


def is_ecma(pattern: str) -> bool:
    """Return whether `pattern` is free of Python-only syntax."""
    return not re.search(r"\\[AZz]|\(\?P", pattern)
