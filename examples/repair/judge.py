"""The demo's judge. It knows the bugs in ferry, and replaces a person who would know them.

It reads a question from standard input in the format of `waggle question --judge`: a call and
numbered values. It runs the call on the repaired program and prints the number of that value last.
"""

from __future__ import annotations

import re
import sys
import tempfile
from importlib import import_module
from pathlib import Path

REPAIRS = {
    "crossings": [
        ("get(crossing, capacity) + count", "get(crossing, capacity) - count"),
        ("self.add(pier, name)", "self.add(name, pier)"),
    ],
    "fares": [
        ("discount(percent, cents)", "discount(cents, percent)"),
        ("cents // people, cents // people", "cents // people, cents % people"),
    ],
    "intervals": [
        ("a[0] <= b[1]", "a[0] < b[1]"),
        ("append((opening, closing))", "append((at, closing))"),
    ],
    "notices": [
        ("< width - 1", "< width"),
        (
            "    lines.append(line)\n    return",
            "    return lines + [line] * bool(line)\n    return",
        ),
        ("text[: width - 2]", "text[: width - 3]"),
    ],
    "stores": [
        ("stock={}):", "stock=None):"),
        (
            "    for name, count in goods:",
            "    stock = {} if stock is None else stock\n    for name, count in goods:",
        ),
        (
            "for name, count in recipe.items())",
            "for name, count in recipe.items()) if recipe else 0",
        ),
    ],
}
CALL = re.compile(r"For the call\s+((\w+)\(.*\))\s+they return\n\n(.*?)\n\n", re.DOTALL)
VALUE = re.compile(r"^ +(\d+)  (.*)$", re.MULTILINE)


def write_repaired_program(directory: Path) -> None:
    """Write a copy of ferry without its bugs to `directory`."""
    (directory / "ferry").mkdir()
    for path in Path("ferry").glob("*.py"):
        text = path.read_text()
        for wrong, right in REPAIRS.get(path.stem, []):
            text = text.replace(wrong, right)
        (directory / "ferry" / path.name).write_text(text)


def main() -> None:
    """Answer the question on standard input."""
    match = CALL.search(sys.stdin.read())
    if match is None:
        sys.exit("standard input does not contain a question")
    call, name, values = match.groups()
    with tempfile.TemporaryDirectory() as directory:
        write_repaired_program(Path(directory))
        sys.path.insert(0, directory)
        modules = [import_module(f"ferry.{module}") for module in REPAIRS]
        function = next(getattr(module, name) for module in modules if hasattr(module, name))
        try:
            correct_value = repr(eval(call, {name: function}))  # noqa: S307 - sandboxed
        except Exception as error:  # noqa: BLE001 - an exception may be the correct result
            correct_value = f"raises {type(error).__name__}"
    print(f"The repaired program gives {correct_value}, so the answer is:")
    print(
        next((number for number, value in VALUE.findall(values) if value == correct_value), "none")
    )


if __name__ == "__main__":
    main()
