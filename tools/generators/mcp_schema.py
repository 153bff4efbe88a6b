"""Generates schema_cache.json, from which `waggle mcp` lists tools without importing them.

The schemas that msgspec generates are correct but long, so references are inlined, titles are
dropped, and nullable values become optional. Output schemas have no required fields so that a
structured error also validates: clients built on the TypeScript SDK check errors against them
(https://github.com/modelcontextprotocol/typescript-sdk/issues/1943).
"""

from __future__ import annotations

import json
from typing import Any, get_args

import msgspec
from msgspec import Struct

from waggle.interfaces.commands.operation import Tool, load_command
from waggle.interfaces.mcp.dispatch import build_arguments_type
from waggle.interfaces.mcp.tools import INSTRUCTIONS, load_all_tools

Schema = dict[str, Any]
_KEPT_KEYWORDS = (
    "type", "enum", "const", "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum",
    "minLength", "maxLength", "minItems", "maxItems",
)  # fmt: skip


def build_input_schema(tool: Tool) -> Schema:
    full_schema, definitions = _derive_schema(build_arguments_type(tool))
    properties = {
        name: {
            **_compact_schema(field_schema, definitions, depth=1),
            "description": field_schema["description"],
        }
        for name, field_schema in full_schema["properties"].items()
    }
    schema: Schema = {"type": "object", "properties": properties}
    return (
        {**schema, "required": full_schema["required"]} if full_schema.get("required") else schema
    )


_OMITTED_FIELDS = frozenset(
    {"verdict", "decision", "approved", "best_candidate", "queue_state", "queue_reason"}
    | {"missed", "delivered_to", "was_followed", "skipped_bytes", "other_agents", "cost_microusd"}
    | {"progress", "untrusted", "texts", "offered_answers", "stage", "goal_state"}
    | {"ignored_decisions", "ignored_order", "stopped_sagas"}
)
"""Result fields that output schemas omit, because the tool list has a token budget."""


def build_output_schema(tool: Tool) -> Schema:
    """Return the schema of a tool's structured result, `tool.depth` levels deep."""
    result_type = load_command(tool.operation).result_type
    # Of several result types, the last is described. No field is required, so the others conform.
    full_schema, definitions = _derive_schema((result_type, *get_args(result_type))[-1])
    omitted = {*tool.hidden, "durable"}  # agents have no use for this field
    properties = {
        name: {"type": "string"}
        if "enum" in field_schema
        else field_schema  # listing the values would cost tokens
        for name, field_schema in full_schema["properties"].items()
        if name not in omitted
    }
    return _compact_schema(
        {**full_schema, "properties": properties}, definitions, depth=tool.depth + 1
    )


def build_tool_definition(tool: Tool) -> dict[str, Any]:
    writes = load_command(tool.operation).writes
    return {
        "name": tool.name,
        "description": tool.description,
        "inputSchema": build_input_schema(tool),
        "outputSchema": build_output_schema(tool),
        "annotations": {"destructiveHint": False} if writes else {"readOnlyHint": True},
    }


def _derive_schema(struct_type: type[Struct]) -> tuple[Schema, dict[str, Schema]]:
    (reference,), definitions = msgspec.json.schema_components([struct_type])
    return _resolve_reference(reference, definitions), definitions


def _resolve_reference(schema: Schema, definitions: dict[str, Schema]) -> Schema:
    name = schema.get("$ref", "").rpartition("/")[2]
    return definitions[name] if name else schema


def _compact_schema(schema: Schema, definitions: dict[str, Schema], depth: int) -> Schema:
    """Return `schema` without inessential keywords, limited to `depth` levels of objects."""
    schema = _resolve_reference(schema, definitions)
    if "anyOf" in schema:
        options = [subschema for subschema in schema["anyOf"] if subschema.get("type") != "null"]
        if len(options) > 1:
            return {
                "anyOf": [_compact_schema(subschema, definitions, depth) for subschema in options]
            }
        return _compact_schema(options[0], definitions, depth)
    compact = {name: schema[name] for name in _KEPT_KEYWORDS if name in schema}
    if "pattern" in schema:
        compact["pattern"] = to_ecma_pattern(schema["pattern"])
    if "items" in schema:
        compact["items"] = _compact_schema(schema["items"], definitions, depth)
    if depth and schema.get("properties"):
        compact["properties"] = {
            name: _compact_schema(subschema, definitions, depth - 1)
            for name, subschema in schema["properties"].items()
            if name not in _OMITTED_FIELDS
        }
    return compact


def to_ecma_pattern(pattern: str) -> str:
    r"""Convert a Python regex to ECMA 262 for JSON Schema: `\Z` and `\A` become `$` and `^`."""
    return pattern.replace(r"\Z", "$").replace(r"\A", "^")


def generate_schema_cache() -> str:
    """Return the server instructions and the tools with their schemas, as JSON."""
    document = {
        "comment": "Written by `make generate` from the commands; do not edit.",
        "instructions": INSTRUCTIONS,
        "tools": [*map(build_tool_definition, load_all_tools())],
    }
    return json.dumps(document, ensure_ascii=False, separators=(",", ":")) + "\n"
