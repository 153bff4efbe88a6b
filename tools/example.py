"""Copies the platform example from examples/ into the Python documentation."""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).parent.parent
PAGE = ROOT / "docs" / "PYTHON.md"
EXAMPLE = ROOT / "examples" / "platform" / "service.py"
PART = re.compile(r"(?<=<!-- example -->\n).*(?=<!-- /example -->)", re.DOTALL)

if __name__ == "__main__":
    shown = f"```python\n{EXAMPLE.read_text('utf-8')}```\n"
    PAGE.write_text(PART.sub(lambda _: shown, PAGE.read_text("utf-8")), "utf-8")
