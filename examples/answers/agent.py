"""The demo's scripted agents and judge, which say which module fails the most tests.

Usage: agent.py by-size|by-branches|by-tests|checker, in the project's root. The first two guess
from the source. The checker is the judge: it runs the tests, and does not know the authors.
"""

from __future__ import annotations

import ast
import re
import sys
import unittest
from collections import Counter
from pathlib import Path

QUOTED_ANSWER = re.compile(r"^# Answer (\d+)\n\n> (.*)$", re.MULTILINE)


def count_bytes() -> Counter[str]:
    """Return the size of each module."""
    return Counter({path.name: path.stat().st_size for path in Path("ferry").glob("*.py")})


def count_branches() -> Counter[str]:
    """Return the number of conditions and loops in each module."""
    branches: Counter[str] = Counter()
    for path in Path("ferry").glob("*.py"):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.If | ast.For | ast.While):
                branches[path.name] += 1
    return branches


def count_failures() -> Counter[str]:
    """Run the quick tests, which have a class for each module, and count the failures of each."""
    result = unittest.TestResult()
    unittest.defaultTestLoader.discover(".", pattern="test_ferry.py").run(result)
    failed_tests = [test for test, _ in (*result.failures, *result.errors)]
    failures = Counter(f"{type(test).__name__.lower()}.py" for test in failed_tests)
    if not failures:
        sys.exit("no test fails")
    return failures


def print_votes(prompt: str) -> None:
    """Vote on each answer in `prompt`."""
    failures = count_failures()
    for number, module in QUOTED_ANSWER.findall(prompt):
        vote = "UP" if failures[module] == max(failures.values()) else "DOWN"
        print(f"VOTE {number}: {vote} - {failures[module]} of the {failures.total()} failures")


def main() -> None:
    """Answer or vote, as the argument says."""
    methods = {"by-size": count_bytes, "by-branches": count_branches, "by-tests": count_failures}
    if sys.argv[1] == "checker":
        print_votes(sys.stdin.read())
    else:
        module, _ = methods[sys.argv[1]]().most_common(1)[0]
        print(module)


if __name__ == "__main__":
    main()
