"""A standalone script that calls a candidate's functions and prints their return values.

     python call_probe.py CALLS MARKER

CALLS is a file with a JSON list of [number, module, function, arguments as Python source]. Each
value is printed on a line that starts with MARKER, so that it cannot be confused with the
candidate's own output. The script runs in the project's interpreter, so it imports nothing from
waggle.
"""

from __future__ import annotations

import ast
import importlib
import json
import os
import signal
import sys
from collections.abc import Iterator
from itertools import islice

CALL_TIMEOUT_S = 2
MEMORY_BYTES_MAX = 4 << 30
ITEMS_MAX = 50


def _evaluate_call(module: str, function: str, arguments: str) -> str:
    call = ast.parse(f"f({arguments})", mode="eval").body
    assert isinstance(call, ast.Call)  # noqa: S101 - for mypy
    positional = [ast.literal_eval(argument) for argument in call.args]
    keywords = {str(argument.arg): ast.literal_eval(argument.value) for argument in call.keywords}
    try:
        target = getattr(importlib.import_module(module), function)
        value = target(*positional, **keywords)
        if isinstance(value, Iterator):
            value = list(islice(value, ITEMS_MAX))
        return " ".join(repr(value).splitlines())
    except BaseException as error:  # noqa: BLE001 - any exception is the call's result
        return "raises " + type(error).__name__


def _run_call_isolated(number: int, call: list[str], marker: str, output_fd: int) -> None:
    """Run one call in a child process, so that its state and crashes cannot affect others."""
    if not hasattr(os, "fork"):
        os.write(
            output_fd, f"\n{marker}{number} {_evaluate_call(*call)}\n".encode(errors="replace")
        )
        return
    child = os.fork()
    if not child:
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(CALL_TIMEOUT_S)  # kills the child even if it hangs
        os.write(
            output_fd, f"\n{marker}{number} {_evaluate_call(*call)}\n".encode(errors="replace")
        )
        os._exit(0)
    if os.waitpid(child, 0)[1]:
        os.write(output_fd, f"\n{marker}{number}\n".encode())


def main() -> None:
    """Run the calls in order, printing each value immediately so that a crash loses none."""
    path, marker = sys.argv[1:]
    del sys.argv[1:]
    sys.path[:0] = [".", "src"]
    with open(path, encoding="utf-8") as file:
        calls = json.load(file)
    output_fd = os.dup(1)
    os.write(output_fd, f"\n{marker}\n".encode())
    devnull = os.open(os.devnull, os.O_WRONLY)
    os.dup2(devnull, 1)  # discard the candidate's output
    os.dup2(devnull, 2)
    try:
        import resource

        resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    except (ImportError, ValueError, OSError):  # not supported on this system
        pass
    for module in {module for _, module, _, _ in calls}:
        try:
            importlib.import_module(module)  # once for all calls
        except BaseException:  # noqa: BLE001, S112 - each call will report the error
            continue
    for number, *call in calls:
        _run_call_isolated(number, call, marker, output_fd)


if __name__ == "__main__":
    main()
