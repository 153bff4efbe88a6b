"""Tracing a test: the lines that it executes, or the calls that it makes.

The worker imports this only for the few traced runs. ``sys.settrace`` is slow but works in every
supported Python version. Mutants run without it.
"""

from __future__ import annotations

import ast
import contextlib
import sys
import threading
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterator
    from types import CodeType, FrameType

    import pytest

REPR_CHARACTERS_MAX = 2000


class LineTracer:
    """Records the spectrum of each test: the source lines that it executed.

    A function's first line counts as executed when the function is entered, because its defaults
    are evaluated there, once, before any test runs.
    """

    def __init__(self, sources: list[str]) -> None:
        self.sources = frozenset(sources)
        self.hits: dict[CodeType, set[int]] = {}

    def _trace_call(self, frame: FrameType, _event: str, _arg: object) -> Any:  # noqa: ANN401
        code = frame.f_code
        if code.co_filename not in self.sources:
            return None
        hits = self.hits.setdefault(code, {code.co_firstlineno})

        def trace_line(frame: FrameType, event: str, _arg: object) -> Any:  # noqa: ANN401
            if event == "line":
                hits.add(frame.f_lineno)
            return trace_line

        return trace_line

    @contextlib.contextmanager
    def test(self) -> Iterator[None]:
        """Trace one test."""
        self.hits = {}
        threading.settrace(self._trace_call)
        sys.settrace(self._trace_call)
        try:
            yield
        finally:
            sys.settrace(None)
            threading.settrace(None)

    def seen(self, _item: pytest.Item, _call: pytest.CallInfo[None]) -> dict[str, object]:
        """Return the executed lines, by file."""
        lines: dict[str, list[int]] = {}
        for code, hits in self.hits.items():
            lines.setdefault(code.co_filename, []).extend(sorted(hits))
        return {"lines": lines}


class CallTracer:
    """Records a test's calls into the sources, and the statement at which it failed.

    Only the misbehaving agents use this.
    """

    def __init__(self, sources: list[str]) -> None:
        self.sources = frozenset(sources)
        self.calls: list[dict[str, object]] = []

    def _trace_call(self, frame: FrameType, _event: str, _arg: object) -> None:
        code, caller = frame.f_code, frame.f_back
        if code.co_filename not in self.sources or caller is None:
            return
        if caller.f_code.co_filename in self.sources:
            return
        names = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount]
        arguments = {
            name: _format_state(frame.f_locals[name])
            if name == "self"
            else repr(frame.f_locals[name])
            for name in names
        }
        self.calls.append(
            {
                "path": code.co_filename,
                "line": code.co_firstlineno,
                "arguments": arguments,
                "at": caller.f_lineno,
            }
        )

    @contextlib.contextmanager
    def test(self) -> Iterator[None]:
        """Trace the calls of one test."""
        self.calls = []
        sys.settrace(self._trace_call)
        try:
            yield
        finally:
            sys.settrace(None)

    def seen(self, item: pytest.Item, call: pytest.CallInfo[None]) -> dict[str, object]:
        """Return the calls of a failed test, its failing line, and the values that it compares."""
        if call.excinfo is None:
            return {}
        path = str(item.path)
        entries = [entry for entry in call.excinfo.traceback if str(entry.path) == path]
        if not entries:
            return {}
        frame, line = entries[-1].frame.raw, entries[-1].lineno + 1
        return {
            "file": path,
            "at": line,
            "calls": self.calls,
            "values": _evaluate_compared_values(Path(path).read_text(), frame),
        }


def _format_state(value: object) -> str:
    return repr(vars(value)) if hasattr(value, "__dict__") else repr(value)


def _evaluate_compared_values(source: str, frame: FrameType) -> dict[str, str]:
    """Return the value of each literal or name that the test compares, by its source text."""
    values = {}
    for node in ast.walk(ast.parse(source)):
        if not isinstance(node, ast.Compare):
            continue
        for side in (node.left, *node.comparators):
            if any(isinstance(part, ast.Call) for part in ast.walk(side)):
                continue
            text = ast.unparse(side)
            with contextlib.suppress(Exception):  # the name is not defined in this frame
                value = eval(text, frame.f_globals, frame.f_locals)  # noqa: S307 - test code
                values[text] = repr(value)[:REPR_CHARACTERS_MAX]
    return values


def create_tracer(kind: str, sources: list[str]) -> LineTracer | CallTracer:
    """Return a tracer for "lines" or for "calls"."""
    return LineTracer(sources) if kind == "lines" else CallTracer(sources)
