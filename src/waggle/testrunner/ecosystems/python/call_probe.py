"""A standalone script that calls a candidate's functions and prints their return values.

     python call_probe.py CALLS MARKER [INDEX]

CALLS is a file with a JSON list of [number, module, function, arguments as Python source]. Each
value is printed on a line that starts with MARKER, so that it cannot be confused with the
candidate's own output. The script runs in the project's interpreter, so it imports nothing from
waggle. With INDEX, it runs only that call.
"""

from __future__ import annotations

import ast
import importlib
import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from itertools import islice

CALL_TIMEOUT_S = 2
MEMORY_BYTES_MAX = 4 << 30
ITEMS_MAX = 50


def _evaluate_call(module: str, function: str, arguments: str) -> str:
    call = ast.parse(f"f({arguments})", mode="eval").body  # noqa: TID251 - its own process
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


def _print_call_result(number: int, call: list[str], marker: str, output_fd: int) -> None:
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    signal.alarm(CALL_TIMEOUT_S)  # kills this process even if it hangs
    os.write(output_fd, f"\n{marker}{number} {_evaluate_call(*call)}\n".encode(errors="replace"))
    os._exit(0)


def _run_call_in_fork(number: int, call: list[str], marker: str, output_fd: int) -> int:
    """Run one call in a copy of this process, and return a status that is 0 if it finished."""
    child = os.fork()
    if not child:
        _print_call_result(number, call, marker, output_fd)
    return os.waitpid(child, 0)[1]


def _import_modules(modules: set[str]) -> None:
    for module in modules:
        try:
            importlib.import_module(module)
        except BaseException:  # noqa: BLE001, PERF203, S112 - each call will report the error
            continue


def main() -> None:
    """Run each call in its own process, so that its state and crashes cannot affect others."""
    path, marker, *selected = sys.argv[1:]
    del sys.argv[1:]
    sys.path[:0] = [".", "src"]
    with open(path, encoding="utf-8") as file:
        calls = json.load(file)
    output_fd = os.dup(1)
    if not selected:
        os.write(output_fd, f"\n{marker}\n".encode())
    devnull = os.open(os.devnull, os.O_WRONLY)
    os.dup2(devnull, 1)  # discard the candidate's output
    os.dup2(devnull, 2)
    try:
        import resource  # imported lazily, because waggle imports this module on Windows too

        resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    except (ValueError, OSError):  # macOS refuses this limit
        pass
    if selected:
        number, *call = calls[int(selected[0])]
        _import_modules({call[0]})
        _print_call_result(number, call, marker, output_fd)
    # On macOS, a forked child crashes if an imported module has used the system's frameworks.
    can_fork = sys.platform != "darwin"
    if can_fork:
        _import_modules({module for _, module, _, _ in calls})  # once for all calls
    for index, (number, *call) in enumerate(calls):
        if can_fork:
            status = _run_call_in_fork(number, call, marker, output_fd)
        else:
            argv = [sys.executable, __file__, path, marker, str(index)]
            status = subprocess.call(argv, stdout=output_fd)
        if status:
            os.write(output_fd, f"\n{marker}{number}\n".encode())


if __name__ == "__main__":
    main()
