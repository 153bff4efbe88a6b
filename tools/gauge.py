"""Measure the house, and write what comes of it into docs/ARCHITECTURE.md: `make gauge`.

What is counted: files of waggle's in which a function runs while a command works (not those that
are only imported), and files that query a table which another file's schema makes. Start-up is the
processor time of a whole command, as a multiple of `python -c pass`: the least of many runs that
take turns. Of the MCP server it is the time until a client has its first answer.
"""

from __future__ import annotations

import ast
import json
import os
import re
import resource
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

ROOT = Path(__file__).parent.parent
SOURCE = ROOT / "src" / "waggle"
PAGE = ROOT / "docs" / "ARCHITECTURE.md"
START, END = "<!-- gauge -->\n", "<!-- /gauge -->\n"
ROUNDS = 100
_MADE = re.compile(r"CREATE (?:VIRTUAL )?TABLE (?:IF NOT EXISTS )?(\w+)")
_ASKED = re.compile(r"\b(?:FROM|INTO|JOIN|UPDATE)\s+(?:main\.|temp\.)?(\w+)")
_REGISTERS = re.compile(r'Registers\("(\w+)"')
_OF_REGISTERS = ("", "_register", "_awaited")
"""How the names of their tables end."""
_OF_TASKS = ("state/task_lists.py", "state/duplicate_titles.py")
"""What is asked of the tables of state/tasks.py, in files of its own for its length."""
_BY_A_PROGRAM = re.compile(r"^(?:Written|Made) by ", re.MULTILINE)
_PART_BY_A_PROGRAM = re.compile(r"<!--.*?-->.*?<!--.*?-->", re.DOTALL)
_CLAIM = re.compile(r"task_claim\b|^task[. ](?:claim|take)$", re.MULTILINE)
"""The table, kind and command of claims, the kind of entry that stands for all of them."""

# Runs a command and prints the files in which anything ran besides the imports.
_TRACED = """
import json, os, sys, threading
ran, importing = set(), threading.local()
def note(frame, event, _what):
    if event in ("call", "return") and frame.f_code.co_name == "<module>":
        importing.depth = getattr(importing, "depth", 0) + (1 if event == "call" else -1)
    elif event == "call" and not getattr(importing, "depth", 0):
        ran.add(frame.f_code.co_filename)
from waggle.__main__ import main
threading.setprofile(note)
sys.setprofile(note)
try:
    main()
finally:
    sys.setprofile(None)
    with open(os.environ["RAN"], "w") as file:
        json.dump(sorted(name for name in ran if os.sep + "waggle" + os.sep in name), file)
"""


def _texts(tree: ast.AST) -> Iterator[str]:
    """Give the literal texts of a module but for its docstrings."""
    # A text that stands alone documents something.
    documents = {id(node.value) for node in ast.walk(tree) if isinstance(node, ast.Expr)}
    for node in ast.walk(tree):
        if isinstance(node, ast.Constant) and id(node) not in documents:
            yield str(node.value)


def foreign_queries() -> dict[str, set[str]]:
    """Give the files that query other files' tables, and which."""
    texts = {
        path.relative_to(SOURCE).as_posix(): "\n".join(_texts(ast.parse(path.read_text("utf-8"))))
        for path in SOURCE.rglob("*.py")
    }
    made = {name: set(_MADE.findall(text)) for name, text in texts.items()}
    registers = _REGISTERS.findall(
        "".join(path.read_text("utf-8") for path in SOURCE.rglob("*.py"))
    )
    made["state/registers.py"] = {f"{name}{end}" for name in registers for end in _OF_REGISTERS}
    for name in _OF_TASKS:
        made[name] |= made["state/tasks.py"]
    tables = set().union(*made.values())
    found = {name: set(_ASKED.findall(text)) & tables - made[name] for name, text in texts.items()}
    return {name: asked for name, asked in sorted(found.items()) if asked}


def files_of_a_kind() -> list[str]:
    """Give the files that somebody had to write for claims: entry, fold, command, tool."""
    sources = {path: path.read_text("utf-8") for path in SOURCE.rglob("*.py")}
    return [
        path.relative_to(SOURCE).as_posix()
        for path, source in sources.items()
        if "\nWritten by `make docs`" not in source
        and _CLAIM.search("\n".join(_texts(ast.parse(source))))
    ]


class Place:
    """A repository with a store, a candidate and a remote, for commands to work in."""

    def __init__(self, directory: str) -> None:
        self.directory = directory
        kept = {name: os.environ[name] for name in ("PATH", "LANG") if name in os.environ}
        self.env = {
            **kept,
            "HOME": directory,
            "GIT_CONFIG_NOSYSTEM": "1",
            "RAN": f"{directory}/ran",
        }
        self.run("git", "init", "-q", "--bare", "hub.git")
        self.run("git", "init", "-q", "here")
        self.here = f"{directory}/here"
        self.run("git", "remote", "add", "origin", f"{directory}/hub.git")
        self.waggle("init")
        self.waggle("task", "add", "measure")
        made = json.loads(self.waggle("publish", "--text", "done", "--json"))
        self.candidate: str = made["candidate"]["id"]
        self.waggle("choose")

    def run(self, *words: str) -> str:
        """Run a program here, which has to succeed."""
        where = getattr(self, "here", self.directory)
        done = subprocess.run(words, cwd=where, env=self.env, capture_output=True, check=False)
        if done.returncode:
            raise RuntimeError(f"{words}: {done.stderr.decode()}")
        return done.stdout.decode()

    def waggle(self, *words: str) -> str:
        """Run a command."""
        return self.run(sys.executable, "-m", "waggle", *words)

    def files(self, *words: str) -> int:
        """Count the files that run for a command."""
        self.run(sys.executable, "-c", _TRACED, *words)
        with open(self.env["RAN"], encoding="utf-8") as file:
            return len(json.load(file))

    def greeted_s(self) -> float:
        """Give the seconds until `waggle mcp` has answered its client."""
        hello = {"protocolVersion": "2025-11-25", "capabilities": {}}
        client = {**hello, "clientInfo": {"name": "gauge", "version": "1"}}
        asked = {"jsonrpc": "2.0", "id": 1, "method": "initialize", "params": client}
        began = time.perf_counter()
        with subprocess.Popen(
            (sys.executable, "-m", "waggle", "mcp"), cwd=self.here, env=self.env,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
        ) as server:  # fmt: skip
            assert server.stdin is not None  # noqa: S101 - it was asked for
            assert server.stdout is not None  # noqa: S101 - the same
            server.stdin.write(json.dumps(asked).encode() + b"\n")
            server.stdin.flush()
            answer = server.stdout.readline()
            took = time.perf_counter() - began
            server.kill()
        if b"serverInfo" not in answer:
            raise RuntimeError(f"waggle mcp answered {answer!r}")
        return took


def _trees() -> Iterator[ast.Module]:
    for path in sorted(SOURCE.rglob("*.py")):
        yield ast.parse(path.read_text("utf-8"))


def shared_class_names() -> list[str]:
    """Class names that mean two things."""
    found = Counter(
        node.name for tree in _trees() for node in ast.walk(tree) if isinstance(node, ast.ClassDef)
    )
    return [name for name, many in found.items() if many > 1]


def common_beginning() -> str:
    """The word with which most docstrings of functions begin, and the share that do."""
    functions = (ast.FunctionDef, ast.AsyncFunctionDef)
    texts = [
        text
        for tree in _trees()
        for node in ast.walk(tree)
        if isinstance(node, functions) and (text := ast.get_docstring(node))
    ]
    (word, many), *_ = Counter(text.split()[0] for text in texts).most_common(1)
    return f"{100 * many / len(texts):.0f} % ({word})"


def files_of_an_ecosystem() -> int:
    """How many files outside of its own know the smallest whole one, Deno."""
    directory = SOURCE / "exam" / "ecosystems" / "deno"
    others = [path for path in SOURCE.glob("exam/**/*.py") if directory not in path.parents]
    return sum(1 for path in others if "deno" in path.read_text("utf-8").lower())


def words() -> int:
    """The words of all pages, without what programs write."""
    pages = [*ROOT.glob("*.md"), *ROOT.glob("docs/*.md")]
    texts = [path.read_text("utf-8") for path in pages]
    ours = [text for text in texts if not _BY_A_PROGRAM.search(text[:400])]
    return sum(len(_PART_BY_A_PROGRAM.sub(" ", text).split()) for text in ours)


def _spent_s() -> float:
    """Give the processor time of all programs that were run here."""
    spent = resource.getrusage(resource.RUSAGE_CHILDREN)
    return spent.ru_utime + spent.ru_stime


def ratios(place: Place) -> dict[str, float]:
    """Give what commands take, as multiples of an interpreter that does nothing."""
    python = (sys.executable, "-m", "waggle")
    commands: Mapping[str, Sequence[str]] = {
        "": (sys.executable, "-c", "pass"),
        "vote": (*python, "vote", place.candidate, "--up", "--as", "gauge"),
        "vote --blind": (*python, "vote", place.candidate, "--up", "--blind", "--as", "gauge"),
        "task add": (*python, "task", "add", "one more"),
        "task list": (*python, "task", "list"),
        "prime": (*python, "prime"),
        "status": (*python, "status"),
    }
    best = dict.fromkeys(commands, float("inf"))
    greeted = waited = float("inf")
    for _ in range(ROUNDS):
        for name, words in commands.items():
            spent, began = _spent_s(), time.perf_counter()
            place.run(*words)
            best[name] = min(best[name], _spent_s() - spent)
            if not name:
                waited = min(waited, time.perf_counter() - began)
        greeted = min(greeted, place.greeted_s())
    nothing = best.pop("")
    return {**{name: took / nothing for name, took in best.items()}, "mcp": greeted / waited}


def table() -> str:
    """Measure everything; give the table, and the goals beside it."""
    paths = list(SOURCE.rglob("*.py"))
    lines = sum(path.read_text("utf-8").count("\n") for path in paths)
    with tempfile.TemporaryDirectory() as directory:
        place = Place(directory)
        vote = ("vote", place.candidate, "--up")
        rows = [
            ("files", f"{len(paths)}", ""),
            ("lines", f"{lines:,}", ""),
            ("files that run for a vote", f"{place.files(*vote)}", "14"),
            ("… with a reason", f"{place.files(*vote, '--reason', 'it works')}", "33"),
            ("files that run for a sync", f"{place.files('sync')}", "44"),
            ("files written for a kind of entry (claims)", f"{len(files_of_a_kind())}", "2"),
            (
                "files that know an ecosystem (Deno), besides its own",
                f"{files_of_an_ecosystem()}",
                "1",
            ),
            ("class names that mean two things", f"{len(shared_class_names())}", "0"),
            ("docstrings that begin with the same word, at most", common_beginning(), ""),
            ("words of all pages, without what programs write", f"{words():,}", "12,000"),
            ("files that query another file's table", f"{len(foreign_queries())}", "0"),
        ]
        goals = {"vote": "3"}
        for name, ratio in ratios(place).items():
            what = f"`waggle {name}`, in starts of Python"
            rows.append((what, f"{ratio:.1f}", goals.get(name, "5")))
    head = ("| | now | goal |", "|---|---|---|")
    return "\n".join((*head, *(f"| {' | '.join(row)} |" for row in rows))) + "\n"


def main() -> None:
    """Print the table and write it into the page."""
    measured = table()
    sys.stdout.write(measured)
    before, _, rest = PAGE.read_text("utf-8").partition(START)
    after = rest.partition(END)[2]
    PAGE.write_text(f"{before}{START}{measured}{END}{after}", "utf-8")


if __name__ == "__main__":
    main()
