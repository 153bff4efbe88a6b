"""Generates schema_cache.json, from which `waggle mcp` lists its tools without importing them.

`make generate` writes the output into the MCP package.
"""

from __future__ import annotations

import json
import sys

from waggle.mcp.dispatch import describe_tool
from waggle.mcp.tools import INSTRUCTIONS, load_all_tools


def offer() -> str:
    """Return the server instructions and the tools with their schemas, as JSON."""
    document = {"instructions": INSTRUCTIONS, "tools": [*map(describe_tool, load_all_tools())]}
    return json.dumps(document, ensure_ascii=False, separators=(",", ":")) + "\n"


if __name__ == "__main__":
    sys.stdout.write(offer())
