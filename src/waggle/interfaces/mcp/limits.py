"""The limits on a client's message, which are checked before it is parsed."""

from __future__ import annotations

import re

MESSAGE_BYTES_MAX = 16 * 1024 * 1024
"""The longest line. It leaves room for the largest text that can be published."""
MESSAGE_DEPTH_MAX = 64
"""The deepest nesting of arrays and objects."""
MESSAGE_VALUES_MAX = 100_000
"""The most values in one line. A parsed value takes many times its length in memory."""


def find_exceeded_limit(line: bytes) -> str | None:
    """Describe the limit that the JSON text `line` exceeds, or return None."""
    if len(line) > MESSAGE_BYTES_MAX:
        return f"it is longer than {MESSAGE_BYTES_MAX} bytes"
    if len(line) < MESSAGE_VALUES_MAX and line.count(b"[") + line.count(b"{") <= MESSAGE_DEPTH_MAX:
        return None
    depth = 0
    tokens = re.finditer(rb'"(?:[^"\\]++|\\.)*+"?|[\[\]{},]', line)
    for count, token in enumerate(tokens):
        first_byte = line[token.start()]
        depth += (first_byte in b"[{") - (first_byte in b"]}")
        if depth > MESSAGE_DEPTH_MAX:
            return f"it is nested more than {MESSAGE_DEPTH_MAX} levels deep"
        if count > 3 * MESSAGE_VALUES_MAX:  # a value can come with a key and a comma
            return f"it has more than {MESSAGE_VALUES_MAX} values"
    return None
