"""Run a Python function as an agent: `call_function.py DIRECTORY MODULE.FUNCTION < PROMPT`.

This script runs in its own process, with the agent's copy of the repository as its working
directory, and does not import waggle. If the function returns a string, that is its summary of the
work. If the task asks for an answer, it is the answer, and any other value is converted to JSON. A
further argument is a path that only the sandbox needs.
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
    result = pkgutil.resolve_name(sys.argv[2])(sys.stdin.read())
    if inspect.iscoroutine(result):
        result = asyncio.run(result)
    wants_answer = bool(os.environ.get("WAGGLE_ANSWER"))
    if wants_answer and not isinstance(result, str | None):
        result = json.dumps(result, ensure_ascii=False, default=str)
    if isinstance(result, str):
        print(result)  # noqa: T201 - the agent's output goes into its transcript
        with open(os.environ["WAGGLE_REPORT"], "w", encoding="utf-8") as report:
            json.dump({"answer" if wants_answer else "summary": result}, report)


if __name__ == "__main__":
    main()
