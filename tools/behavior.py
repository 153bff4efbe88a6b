"""Records what waggle's commands do, one promise per line: exit statuses and JSON output.

    python -m tools.behavior

tests/behavior.txt holds the released behavior of the calls in tests/behavior_calls.txt. A missing
line is a break, which needs an upgrade step in the changelog. `make generate` adds new lines. This
module uses only waggle's entry point, so it records an earlier version if that is on PYTHONPATH.
"""

from __future__ import annotations

import gc
import json
import os
import pkgutil
import re
import shlex
import subprocess
import sys
import tempfile
import traceback
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import chdir
from importlib import import_module
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
FILE = ROOT / "tests" / "behavior.txt"
CALLS_FILE = ROOT / "tests" / "behavior_calls.txt"

LIBRARIES = (
    "click",
    "cryptography.hazmat.primitives.serialization",
    "encodings.utf_8_sig",
    "pygit2",
    "threading",
    "tomllib",
)
NOT_PRELOADED = re.compile(r"\.(api|ecosystems|web)\b")
"""Matches the packages that the calls do not need, or that contain scripts."""
ENUM_FIELDS = frozenset({"code", "decision", "event", "happened", "kind", "state", "status"})
"""Fields whose strings are stable. Other strings are stable only if they repeat an argument."""
UNSTABLE_NUMBER = re.compile(r"(^|_)(at|bytes|fence|ms|pid|s|seconds|since|time|until)(_|$)")
"""Matches the fields whose numbers depend on the clock or the machine."""
_BINDING = re.compile(r" +# (\w+) = ([\w.]+)$")


def _run_waggle(arguments: list[str]) -> tuple[int, str]:
    """Run a command in a forked process, and return its exit status and output."""
    with tempfile.TemporaryFile() as output:
        if (pid := os.fork()) == 0:
            os.dup2(output.fileno(), sys.stdout.fileno())
            sys.argv = ["waggle", *arguments]
            try:
                import_module("waggle.__main__").main()
            except SystemExit as exit_request:
                sys.stdout.flush()
                os._exit(int(exit_request.code or 0))
            finally:
                traceback.print_exc()
                os._exit(1)
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        output.seek(0)
        return status, output.read().decode()


def describe_json(
    value: object, words: Collection[str], path: str = "", *, with_values: bool = True
) -> Iterator[str]:
    """Yield the path and type of everything in `value`, and each value that is stable.

    `words` are the arguments of the calls so far. List items are described without their position.
    """
    field = path.rpartition(".")[2].removesuffix("[]")
    if isinstance(value, dict):
        yield f"{path or '.'}: object"
        for key, item in value.items():
            name = "ID" if re.fullmatch(r"[0-9a-f]{8,}", key) else key
            yield from describe_json(item, words, f"{path}.{name}", with_values=with_values)
    elif isinstance(value, list):
        yield f"{path}: list"
        for item in value:
            yield from describe_json(item, words, f"{path}[]", with_values=with_values)
    elif isinstance(value, str):
        is_stable = with_values and (field in ENUM_FIELDS or value in words)
        yield f"{path}: {json.dumps(value) if is_stable else 'string'}"
    elif isinstance(value, bool):
        yield f"{path}: {json.dumps(value) if with_values else 'boolean'}"
    elif value is None:
        yield f"{path}: null" if with_values else path
    else:
        is_stable = with_values and not UNSTABLE_NUMBER.search(field)
        yield f"{path}: {value if is_stable else 'number'}"


def _record_scenario(name: str, lines: list[str]) -> Iterator[str]:
    """Run the lines of a scenario in the current directory, and yield its promises."""
    variables: dict[str, Any] = {"home": os.environ["HOME"]}
    words: set[str] = set()
    repetitions: Counter[str] = Counter()
    for line in lines:
        if line.startswith("$ "):
            subprocess.run(["sh", "-ec", line[2:]], check=True, stdout=subprocess.DEVNULL)
            continue
        call = _BINDING.sub("", line).removeprefix("~ ")
        words.update(shlex.split(call))
        repetitions[call] += 1
        label = f"[{name}] {call}" + (f" ({repetitions[call]})" if repetitions[call] > 1 else "")
        arguments = [word.format_map(variables) for word in shlex.split(call)]
        arguments.insert(arguments.index("--") if "--" in arguments else len(arguments), "--json")
        status, output = _run_waggle(arguments)
        yield f"{label} => exit {status}"
        result = json.loads(output.splitlines()[-1]) if output else {}  # events come first
        promises = describe_json(result, words, with_values=not line.startswith("~ "))
        yield from (f"{label} => {promise}" for promise in promises if output)
        if binding := _BINDING.search(line):
            for key in binding[2].split("."):
                result = result[int(key) if key.isdecimal() else key]
            variables[binding[1]] = result


def _isolate_environment(home: Path) -> None:
    """Hide the user's settings, agents and credentials from the calls."""
    path = os.environ["PATH"]
    os.environ.clear()
    os.environ.update(
        PATH=path, HOME=str(home), LC_ALL="C.UTF-8", GIT_CONFIG_NOSYSTEM="1", WAGGLE_AGENT="tester"
    )
    (home / ".gitconfig").write_text(
        "[user]\nname = tester\nemail = tester@waggle.invalid\n[init]\ndefaultBranch = main\n"
    )


def _preload_modules() -> None:
    """Import waggle once, so that each call costs only a fork."""
    package = import_module("waggle")
    names = [module.name for module in pkgutil.walk_packages(package.__path__, "waggle.")]
    for name in (*LIBRARIES, *names):
        if not NOT_PRELOADED.search(name):
            import_module(name)
    gc.freeze()


def main() -> None:
    """Print the behavior of the waggle that this interpreter imports."""
    _preload_modules()
    text = re.sub(r"(?m)^#.*\n", "", CALLS_FILE.read_text(encoding="utf-8"))
    promises: set[str] = set()
    with tempfile.TemporaryDirectory() as home:
        _isolate_environment(Path(home))
        for scenario in text.strip().split("\n\n"):
            heading, *lines = scenario.splitlines()
            directory = Path(home, heading.strip("[]"))
            directory.mkdir()
            with chdir(directory):
                promises.update(_record_scenario(directory.name, lines))
    sys.stdout.write("".join(f"{line}\n" for line in sorted(promises)))


def collect_behavior() -> set[str]:
    """Return the current behavior."""
    argv = [sys.executable, "-m", "tools.behavior"]
    return set(
        subprocess.check_output(argv, cwd=ROOT, stdin=subprocess.DEVNULL, text=True).splitlines()
    )


def load_saved_behavior() -> set[str]:
    """Return the behavior that was released."""
    return set(FILE.read_text(encoding="utf-8").splitlines())


def update_saved_behavior() -> int:
    """Add new lines to the saved behavior, unless there are breaking changes."""
    before, current = load_saved_behavior(), collect_behavior()
    if lost := sorted(before - current):
        sys.stderr.write("\n".join(["nothing was added, because these no longer hold:", *lost, ""]))
        return 1
    FILE.write_text("".join(f"{line}\n" for line in sorted(current)), encoding="utf-8")
    sys.stdout.write(f"{len(current - before)} lines added to {FILE.name}\n")
    return 0


if __name__ == "__main__":
    main()
