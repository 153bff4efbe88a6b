"""A change of comments alone is recognized, and no real change is ever mistaken for one."""

from __future__ import annotations

import pytest

from waggle.testrunner.ecosystems.inspection.comments import differs_only_in_comments

COMMENTS = [
    ("a.py", "x = 1\n", "# TODO\nx = 1  # one\n"),
    ("a.py", 'def f():\n    """Old."""\n    return 1\n', "def f():\n    return 1\n"),
    ("a.py", "", '"""A new module."""\n# TODO\n'),
    ("a.go", "package a\nvar x = 1\n", "// Package a.\npackage a\n\n/* x */\nvar x = 1 // one\n"),
    ("a.js", "let x = 1;\n", "/**\n * @param y\n */\nlet x = 1; // TODO\n"),
    ("a.ts", "", "// TODO\n"),
    ("a.rs", "fn f() {}\n", "/// Does it.\n// TODO\nfn f() {}\n"),
    ("A.java", "class A {}\n", "/** An A. */\nclass A {} // TODO\n"),
    ("a.c", "int x;\n", "/* x */\nint x; // TODO\n"),
    ("a.rb", "x = 1\n", "# TODO\nx = 1\n"),
    ("a.php", "<?php\n$x = 1;\n", "<?php\n// TODO\n$x = 1;\n"),
    ("a.sh", "#!/bin/sh\necho a\n", "#!/bin/sh\n# TODO\necho a\n"),
]
CODE = [
    ("a.py", "x = '# A'\n"),
    ("a.py", "#!/usr/bin/A\n"),
    ("a.py", "# coding: utf-8 A\n"),
    ("a.py", '"""A"""\nprint(__doc__)\n'),
    ("a.py", "def broken(:  # A\n"),
    ("a.go", "//go:build A\n\npackage a\n"),
    ("a.go", "// +build A\n\npackage a\n"),
    ("a.go", "package a\n//go:embed A\nvar x string\n"),
    ("a.go", 'package a\n// int A;\nimport "C"\n'),
    ("a.go", "package a\nvar x = `\n// A\n`\n"),
    ("a_test.go", "package a\nfunc Example() {\n\t// Output:\n\t// A\n}\n"),
    ("a.js", "let x = `\n// A\n`;\n"),
    ("a.js", "/** @jest-environment A */\n"),
    ("a.js", "// x\u2028A()\n"),
    ("a.jsx", "let x = <p>\n // A\n</p>;\n"),
    ("a.ts", '/// <reference path="A" />\n'),
    ("a.rs", "/// ```\n/// assert!(A);\n/// ```\nfn f() {}\n"),
    ("a.rs", "#[A]\nfn f() {}\n"),
    ("a.rs", 'const X: &str = "\n// A\n";\n'),
    ("A.java", "class X { // \\u000a int A;\n}\n"),
    ("a.c", "#define A 1\n"),
    ("a.c", "#include <A.h>\n"),
    ("a.c", "#if 0\nint x;\n#elif A\nint y;\n#endif\n"),
    ("a.rb", "# frozen_string_literal: A\n"),
    ("a.rb", "x = <<~TEXT\n  # A\nTEXT\n"),
    ("a.php", "<?php // ?> A\n"),
    ("a.php", "<?php\n#[A]\nclass X {}\n"),
    ("a.sh", 'cat <<"END"\n# A\nEND\n'),
    ("a.sh", "echo x#A\n"),
    ("a.unknown", "# A\n"),
]


@pytest.mark.parametrize(("path", "before", "after"), COMMENTS)
def test_comments_are_ignored(path: str, before: str, after: str) -> None:
    assert differs_only_in_comments(path, before.encode(), after.encode())


@pytest.mark.parametrize(("path", "text"), CODE)
def test_text_that_only_resembles_a_comment_is_code(path: str, text: str) -> None:
    assert not differs_only_in_comments(path, text.encode(), text.replace("A", "B").encode())


def test_a_comment_that_adds_a_line_break_is_code() -> None:
    assert not differs_only_in_comments("a.js", b"return /* */ 1\n", b"return /*\n*/ 1\n")
    assert not differs_only_in_comments("a.sh", b"a \\\nb\n", b"a \\\n# c\nb\n")
