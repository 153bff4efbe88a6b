"""Applies a JSON Schema within limits on time and memory.

Native code cannot be interrupted, and a stack overflow in it ends the process. So only work that is
known to be small is done in this process. For the rest, this module runs as a program.
"""

from __future__ import annotations

import json
import os
import re
import resource
import signal
import sys
from contextlib import suppress
from decimal import Decimal
from functools import lru_cache

from waggle.core.votes.json_values import decode_json
from waggle.core.votes.schemas import tree, validation
from waggle.core.votes.schemas.tree import Schema
from waggle.core.votes.schemas.validation import SchemaError

CPU_TIME_MAX_S = 2
"""Unlike a limit on wall time, this gives the same result on a busy machine."""
_WALL_TIME_MAX_S = 60
_MEMORY_BYTES_MAX = 1024**3

_CACHED_VALUE_CHARS_MAX = 1024
_SMALL_DEPTH_MAX = 24
_SMALL_VALUE_CHARS_MAX = 16 * 1024
_SMALL_WEIGHT_MAX = 1000
_SMALL_WORK_MAX = 200_000
"""The weight of a schema, times the characters of a value."""
_PATTERN_WEIGHT = 25
_PATTERN_CHARS_PER_WEIGHT = 4
_CASELESS_FLAG = re.compile(r"\(\?[A-Za-z]*i")
_CASELESS_CHAR_WEIGHT = 10
"""Folding the case of a class such as `\\W` takes milliseconds."""
_SMALL_NUMBER_MIN, _SMALL_NUMBER_MAX = 1e-18, 2**64
"""Other numbers need arbitrary precision, which is slow if there are many."""
_FEW_NUMBERS_CHARS_MAX = 200
_UNPREDICTABLE_KEYWORDS = frozenset(
    {"$dynamicRef", "$recursiveRef", "unevaluatedItems", "unevaluatedProperties"}
)


def find_problem(schema: str, value: str | None, *, is_lenient: bool = False) -> str:
    """Return what `validation.find_problem` does. Also raise SchemaError at a limit."""
    if value is not None and len(value) <= _CACHED_VALUE_CHARS_MAX:
        return _find_problem_of_short_value(schema, value, is_lenient=is_lenient)
    return _apply_schema(schema, value, is_lenient=is_lenient)


@lru_cache(maxsize=1024)  # a reply is validated several times, and the labels of a table repeat
def _find_problem_of_short_value(schema: str, value: str, *, is_lenient: bool) -> str:
    return _apply_schema(schema, value, is_lenient=is_lenient)


def _apply_schema(schema: str, value: str | None, *, is_lenient: bool) -> str:
    if _is_small_work(schema, value or "null"):
        with suppress(SchemaError):  # the other process takes more patterns, or reports the error
            return validation.find_problem(schema, value, is_lenient=is_lenient, is_linear=True)
    was_applied, problem = _ask_subprocess(json.dumps([schema, value, is_lenient]))
    if not was_applied:
        raise SchemaError(problem)
    return problem


def _is_small_work(schema: str, value: str) -> bool:
    if len(value) > _SMALL_VALUE_CHARS_MAX:
        return False
    try:
        weight = _weigh_schema(schema)
        if weight is None or weight * len(value) > _SMALL_WORK_MAX:
            return False
        is_short = len(value) <= _FEW_NUMBERS_CHARS_MAX
        return _is_ordinary_json(decode_json(value), allows_any_number=is_short)
    except ValueError, RecursionError:  # the other process reports it
        return False


def _is_ordinary_json(value: object, *, allows_any_number: bool = False) -> bool:
    for part, depth in tree.iter_parts(value):
        if depth > _SMALL_DEPTH_MAX:
            return False
        if isinstance(part, Decimal):  # one comparison with 1e-9999 takes milliseconds
            return False
        if allows_any_number or not part or not isinstance(part, int | float):
            continue
        if not _SMALL_NUMBER_MIN <= abs(part) <= _SMALL_NUMBER_MAX:
            return False
    return True


@lru_cache(maxsize=64)
def _weigh_schema(schema: str) -> int | None:
    """Return the size of `schema` with its references expanded, or None unless it is small."""
    root = json.loads(schema)
    if not isinstance(root, dict) or not _is_ordinary_json(root):
        return None
    if tree.has_embedded_resource(root):
        return None
    weight = 0
    pending = [(root, 0)]
    while pending:
        node, depth = pending.pop()
        weight += _weigh_node(node)
        if weight > _SMALL_WEIGHT_MAX or depth > _SMALL_DEPTH_MAX:
            return None
        if node.keys() & _UNPREDICTABLE_KEYWORDS or node.get("format") == "regex":
            return None
        if "$ref" in node and tree.follow_pointer(root, node["$ref"]) is None:
            return None
        pending.extend(
            (child, depth + 1) for child in tree.iter_children(root, node, tree.APPLICATORS)
        )
    return weight


def _weigh_node(node: Schema) -> int:
    weight = 1 + sum(len(value) for value in node.values() if isinstance(value, list))
    patterns = []
    if "pattern" in node:
        patterns.append(str(node["pattern"]))
    if isinstance(node.get("patternProperties"), dict):
        patterns.extend(node["patternProperties"])
    for pattern in patterns:
        weight += _PATTERN_WEIGHT + len(pattern) // _PATTERN_CHARS_PER_WEIGHT
        if _CASELESS_FLAG.search(pattern):
            weight += len(pattern) * _CASELESS_CHAR_WEIGHT
    return weight


class ValidatorError(SchemaError):
    """The process that applies a schema has failed, which says nothing about the schema."""


@lru_cache(maxsize=64)
def _ask_subprocess(request: str) -> tuple[bool, str]:
    """Return whether the schema was applied, and the problem. Raise if a retry could succeed."""
    from waggle.base.utils.process import run_process

    argv = [sys.executable, "-P", "-m", __name__]
    # A program may have found waggle through a directory that it added to its path.
    environ = {
        **os.environ,
        "PYTHONPATH": os.pathsep.join(map(str, filter(os.path.isabs, sys.path))),
    }
    try:
        result = run_process(
            argv, cwd="/", environ=environ, timeout_s=_WALL_TIME_MAX_S, data=request.encode()
        )
    except OSError as error:
        raise ValidatorError(f"the validator could not start: {error}") from error
    if result.status == -signal.SIGPROF:
        return False, f"it takes more than {CPU_TIME_MAX_S} s"
    if result.status is None:
        raise ValidatorError("the validator did not finish")
    if result.status != 0 or not result.stdout:
        last_line = result.stderr.strip().rpartition("\n")[2]
        problem = f"the validator ended with status {result.status}. {last_line}"
        raise ValidatorError(problem.strip())
    was_applied, problem = json.loads(result.stdout.splitlines()[-1])
    return was_applied, problem


def _limit_resources() -> None:
    # Without a handler, the kernel ends the process, even in native code.
    signal.signal(signal.SIGPROF, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGPROF])
    signal.setitimer(signal.ITIMER_PROF, CPU_TIME_MAX_S)
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    with suppress(ValueError, OSError):  # the limit is lower already, or macOS refuses it
        resource.setrlimit(resource.RLIMIT_DATA, (_MEMORY_BYTES_MAX, _MEMORY_BYTES_MAX))


def main() -> None:
    """Answer the request of `_ask_subprocess`."""
    _limit_resources()
    schema, value, is_lenient = json.load(sys.stdin)
    try:
        problem = validation.find_problem(schema, value, is_lenient=is_lenient, is_linear=False)
        json.dump([True, problem], sys.stdout)
    except SchemaError as error:
        json.dump([False, str(error)], sys.stdout)


if __name__ == "__main__":
    main()
