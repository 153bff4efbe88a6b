"""Run a Python function as an agent: `call_function.py DIRECTORY MODULE.FUNCTION < PROMPT`.

This script runs in its own process, with the agent's copy of the repository as its working
directory, and does not import waggle. If the function returns a string, that is its summary of the
work. A further argument is a path that only the sandbox needs.
"""

from __future__ import annotations

import asyncio
import inspect
import json
import os
import pkgutil
import sys


def main() -> None:
    sys.path[0] = sys.argv[1]  # replaces this script's own directory
    summary = pkgutil.resolve_name(sys.argv[2])(sys.stdin.read())
    if inspect.iscoroutine(summary):
        summary = asyncio.run(summary)
    if isinstance(summary, str):
        print(summary)  # noqa: T201 - the agent's output goes into its transcript
        with open(os.environ["WAGGLE_REPORT"], "w", encoding="utf-8") as report:
            json.dump({"summary": summary}, report)


if __name__ == "__main__":
    main()
