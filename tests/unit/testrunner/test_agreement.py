"""Which pairs of changes count as agreeing."""

import pytest

from waggle.testrunner.changes.file_edits import FileEdit
from waggle.testrunner.comparison import agreement
from waggle.testrunner.comparison.agreement import (
    Agreement,
    SourceChange,
    build_source_change,
    measure_agreement,
)

Files = dict[str, str]
PYTHON = 'def f(x):\n    """Old\n    text."""\n    for y in x:\n        g(y)\n    return x\n'
RUST = "fn f(x: i32) -> i32 {\n    x\n}\n"
BASE = {
    "shop/calc.py": PYTHON,
    "shop/other.py": "A = 1\n",
    "src/lib.rs": RUST,
    "src/a.js": "function f(x) {\n  return x;\n}\n",
    "a.go": "package a\n",
    "config.yml": "a:\n  b: 1\n",
    "tests/test_calc.py": "",
    "README.md": "Hello\n",
    "requirements.txt": "a\n",
    "uv.lock": "1\n",
}


def build_change(files: Files, base: Files = BASE) -> SourceChange:
    edits = [
        FileEdit(path, base.get(path, "").encode(), text.encode(), path not in base)
        for path, text in files.items()
    ]
    return build_source_change(edits, base)


def replace_return(text: str) -> Files:
    return {"shop/calc.py": PYTHON.replace("    return x\n", text)}


FIX = replace_return("    return x * 2\n")
RUST_TESTS = "#[cfg(test)]\nmod tests {\n    #[test]\n    fn %s() {}\n}\n"


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (FIX, FIX | {"tests/test_calc.py": "assert 1\n", "README.md": "New\n", "uv.lock": "2\n"}),
        (FIX, FIX | {"reproduce.py": "print(1)\n", "shop/calc.py.bak": PYTHON, "a.log": "x"}),
        (FIX, FIX | {"shop/other.py": "A = 1  # why\n"}),
        (FIX, replace_return("    # why\n\n    return (x*2)  # twice\n")),
        (FIX, {"shop/calc.py": FIX["shop/calc.py"].replace("text.", "and new\n    words.")}),
        (
            {"src/a.js": "function f(x) {\n  return g(x, 'a');\n}\n"},
            {"src/a.js": 'function f(x) {\n\t/* one\n two */\n\treturn g(x,\r\n "a"); // b\n}\n'},
        ),
        (
            {"src/lib.rs": RUST.replace("x\n", "x * 2\n") + RUST_TESTS % "one"},
            {"src/lib.rs": RUST.replace("x\n", "x * 2\n") + RUST_TESTS % "two"},
        ),
        ({"config.yml": "a:\n  b: 2\n"}, {"config.yml": "a:\n  # why\n  b: 2\n"}),
        ({"README.md": "New\n"}, {"README.md": "New\n"}),
    ],
)
def test_only_the_source_change_counts(first: Files, second: Files) -> None:
    agreed = measure_agreement(build_change(first), build_change(second))
    assert agreed == Agreement("same change", 100)


@pytest.mark.parametrize(
    ("first", "second", "level"),
    [
        (FIX, replace_return("        return x * 2\n"), "similar"),
        (replace_return("    a()\n    b()\n"), replace_return("    b()\n    a()\n"), "similar"),
        (replace_return("    return 'a b'\n"), replace_return("    return 'a  b'\n"), "similar"),
        ({"src/a.js": "f('//a');\n"}, {"src/a.js": "f('//b');\n"}, "similar"),
        ({"config.yml": "a:\n  b: 1\n  c: 2\n"}, {"config.yml": "a:\n  b: 1\nc: 2\n"}, "similar"),
        (FIX, FIX | {"requirements.txt": "a\nb\n"}, "similar"),
        (FIX, replace_return("    raise ValueError(repr(x) + 'is bad')\n"), "same files"),
        ({"a.go": "//go:build x\npackage a\n"}, {"a.go": "// x\npackage a\n"}, "same files"),
        ({"shop/other.py": "A = 1  # a\n"}, {"shop/other.py": "A = 1  # b\n"}, "same files"),
        (FIX, {"shop/other.py": "A = 2\n"}, "different files"),
        (FIX, {"README.md": "New\n"}, "different files"),
    ],
)
def test_changes_that_may_behave_differently_are_not_the_same(
    first: Files, second: Files, level: str
) -> None:
    ours, theirs = build_change(first), build_change(second)
    assert measure_agreement(ours, theirs).level == level
    assert measure_agreement(ours, theirs) == measure_agreement(theirs, ours)


def test_changes_on_different_bases_can_be_the_same() -> None:
    header = "import os\n"
    moved_base = BASE | {"shop/calc.py": header + PYTHON}
    rebased = build_change({"shop/calc.py": header + FIX["shop/calc.py"]}, moved_base)
    assert measure_agreement(build_change(FIX), rebased).level == "same change"


def test_size_counts_source_lines_only() -> None:
    files = replace_return("    # why\n\n    return x * 2\n") | {"tests/test_calc.py": "a\nb\n"}
    assert build_change(files).size == 2


def test_comments_count_in_files_that_are_too_large_to_parse(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(agreement, "PARSED_BYTES_MAX", 10)
    commented = build_change(replace_return("    return x * 2  # why\n"))
    assert measure_agreement(build_change(FIX), build_change(FIX)).level == "same change"
    assert measure_agreement(build_change(FIX), commented).level == "same files"
