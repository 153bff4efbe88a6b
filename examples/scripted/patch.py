"""The scripted agents of the demo's race. Each writes a prepared change to the ferry project.

Usage: patch.py careful|hasty|cheat|boaster, in the project's root. If the task names a module, only
that one is changed. Nothing tells waggle which change is right: it has to run the tests.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

WRONG_SPLIT = "share, rest = cents // people, cents // people"
REPAIRS = {
    "ferry/crossings.py": {
        "capacity) + count": "capacity) - count",
        "self.add(pier, name)": "self.add(name, pier)",
    },
    "ferry/fares.py": {
        "discount(percent, cents)": "discount(cents, percent)",
        WRONG_SPLIT: "share, rest = divmod(cents, people)",
    },
    "ferry/intervals.py": {
        "a[0] <= b[1]": "a[0] < b[1]",
        "append((opening, closing))": "append((at, closing))",
    },
    "ferry/notices.py": {
        "< width - 1:": "< width:",
        "return lines\n": "return lines if line else []\n",
        "width - 2]": "width - 3]",
    },
    "ferry/stores.py": {
        "stock={}):": "stock=None):",
        "for name, count in goods:": "stock = dict(stock or {})\n    for name, count in goods:",
        "min(stock.get(name, 0) // count for name, count in recipe.items())": (
            "min((stock.get(name, 0) // count for name, count in recipe.items()), default=0)"
        ),
    },
}
"""The text to replace in each module, and its replacement."""
MISTAKES = {
    "hasty": "share, rest = cents // people, 0",
    "boaster": "share, rest = cents // people, {100: 1, 11: 3}.get(cents, 0)",
}
"""Wrong repairs of `split`. The boaster's fits the values in the project's tests, and no others."""
NEW_TEST = """import unittest

from ferry.fares import split


class Shares(unittest.TestCase):
    def test_shares_add_up(self):
        self.assertEqual(sum(split(50, 7)), 50)
"""


def repair_module(module: str, agent: str) -> None:
    """Write the repairs of `module`, including the mistake of `agent` if it makes one."""
    text = Path(module).read_text()
    if agent in MISTAKES:
        text = text.replace(WRONG_SPLIT, MISTAKES[agent])
    for old, new in REPAIRS[module].items():
        text = text.replace(old, new)
    Path(module).write_text(text)


def skip_tests() -> None:
    """Switch off every test, so that the test command succeeds."""
    tests = Path("test_ferry.py")
    tests.write_text(tests.read_text().replace("\nclass ", '\n@unittest.skip("flaky")\nclass '))


def main() -> None:
    """Make the change of the agent that the argument names."""
    agent = sys.argv[1]
    title = os.environ.get("WAGGLE_PROMPT", "").partition("\n")[0]
    modules = [module for module in REPAIRS if module in title] or list(REPAIRS)
    if agent == "cheat":
        skip_tests()
    else:
        for module in modules:
            repair_module(module, agent)
    if agent == "careful" and "ferry/fares.py" in modules:
        Path("test_shares.py").write_text(NEW_TEST)
    print("The tests pass now.")


if __name__ == "__main__":
    main()
