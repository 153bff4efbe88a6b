"""A scripted agent that replaces text in a file: `python agent.py FILE OLD NEW`.

It is a standalone program, which a race starts like any other agent.
"""

import sys
from pathlib import Path

if __name__ == "__main__":
    file, old, new = sys.argv[1:]
    text = Path(file).read_text(encoding="utf-8")
    if old not in text:
        sys.exit(f"{file} does not contain {old!r}")
    Path(file).write_text(text.replace(old, new), encoding="utf-8")
