"""Parsing from several threads."""

from __future__ import annotations

import ast
import subprocess
import sys
from typing import Any

import pytest
from tests.support.source_tree import list_nodes_by_module

from waggle.base.utils import parsing

FIRST_USE_IN_TWO_THREADS = """
import msgspec, sys, threading
from waggle.base.utils.parsing import decode_json, prepare_type
sys.setswitchinterval(1e-6)
for _ in range(100):
    Inner = msgspec.defstruct("Inner", [("x", "int")], module="__main__")
    outer = msgspec.defstruct("Outer", [("a", "list[int]"), ("b", "Inner")], module="__main__")
    barrier = threading.Barrier(2)
    def decode():
        barrier.wait()
        decode_json(b'{"a": [1], "b": {"x": 1}}', outer)
    def convert():
        barrier.wait()
        msgspec.convert({"a": [1], "b": {"x": 1}}, prepare_type(outer))
    threads = [threading.Thread(target=function) for function in (decode, convert)]
    for thread in threads: thread.start()
    for thread in threads: thread.join()
"""


def test_two_threads_can_be_the_first_to_decode_a_type() -> None:
    command = [sys.executable, "-c", FIRST_USE_IN_TWO_THREADS]
    completed = subprocess.run(command, capture_output=True, check=False)
    assert (completed.returncode, completed.stderr) == (0, b"")


def test_python_is_parsed_only_while_other_threads_are_locked_out(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    parse, was_locked = ast.parse, []

    def observe(source: str, mode: str) -> Any:
        was_locked.append(parsing._PYTHON_PARSER_LOCK.locked())  # noqa: SLF001
        return parse(source, mode=mode)

    with monkeypatch.context() as patch:
        patch.setattr(ast, "parse", observe)
        module = parsing.parse_python_source("x = 1")
        expression = parsing.parse_python_expression("1 + 2")
    assert (ast.unparse(module), ast.unparse(expression)) == ("x = 1", "1 + 2")
    assert was_locked == [True, True]


def find_type_argument(call: ast.Call) -> ast.expr | None:
    """Return the type that `call` passes to msgspec, if it passes one."""
    function = ast.unparse(call.func)
    if not function.startswith("msgspec."):
        return None
    if function == "msgspec.convert" and len(call.args) > 1:
        return call.args[1]
    if function.endswith(".Decoder") and call.args:
        return call.args[0]
    return next((item.value for item in call.keywords if item.arg == "type"), None)


def test_every_class_is_prepared_before_msgspec_gets_it() -> None:
    builtin = {"Any", "bool", "bytes", "dict", "int", "list", "set", "str", "tuple"}
    arguments = [
        (path, argument)
        for path, nodes in list_nodes_by_module().items()
        for node in nodes
        if isinstance(node, ast.Call) and (argument := find_type_argument(node))
    ]
    assert len(arguments) > 30
    unprepared = [
        f"{path}:{argument.lineno}"
        for path, argument in arguments
        if str(path) != parsing.__file__ and not ast.unparse(argument).startswith("prepare_type(")
        if {part.id for part in ast.walk(argument) if isinstance(part, ast.Name)} - builtin
    ]
    assert unprepared == []
