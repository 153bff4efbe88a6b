"""Parsing Python from several threads."""

from __future__ import annotations

import ast
from typing import Any

import pytest

from waggle.utils import parsing


def test_python_is_parsed_only_while_other_threads_are_locked_out(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    parse, was_locked = ast.parse, []

    def observe(source: str, mode: str) -> Any:  # noqa: ANN401 - as `ast.parse`
        was_locked.append(parsing._PYTHON_PARSER_LOCK.locked())  # noqa: SLF001
        return parse(source, mode=mode)

    with monkeypatch.context() as patch:
        patch.setattr(ast, "parse", observe)
        module = parsing.parse_python_source("x = 1")
        expression = parsing.parse_python_expression("1 + 2")
    assert (ast.unparse(module), ast.unparse(expression)) == ("x = 1", "1 + 2")
    assert was_locked == [True, True]
