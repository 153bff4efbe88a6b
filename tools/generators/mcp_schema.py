"""Generates schema_cache.json, from which `waggle mcp` lists tools without importing them."""

from __future__ import annotations

import json

from waggle.mcp.dispatch import build_tool_definition
from waggle.mcp.tools import INSTRUCTIONS, load_all_tools


def generate_schema_cache() -> str:
    """Return the server instructions and the tools with their schemas, as JSON."""
    document = {
        "comment": "Written by `make generate` from the commands; do not edit.",
        "instructions": INSTRUCTIONS,
        "tools": [*map(build_tool_definition, load_all_tools())],
    }
    return json.dumps(document, ensure_ascii=False, separators=(",", ":")) + "\n"
