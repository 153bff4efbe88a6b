"""Race real commits against wrong variants of themselves; see bench/replay/pairs.md.

Exits with 0 if at most a tenth of the wrong variants landed, with 1 if more did, and with 2 if
nothing could be measured.
"""

from __future__ import annotations

import argparse
import difflib
import shlex
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import islice
from pathlib import Path

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from bench.pages import get_page, write_results_section
from bench.replay import edits
from bench.replay.history import BenchmarkError, Commit, FileChange, read_commits, read_git_bytes
from bench.replay.scratch import Checkout, ScratchProject, Settings
from bench.replay.spoil import amend_commit
from bench.speed.timing import report_progress

FLAWS_TRIED_MAX = 3
"""Flaws of each kind that are tried for one commit."""
CHANGED_FILES_MAX = 8
WRONG_LANDED_SHARE_MAX = 0.1


class Pair(Struct, frozen=True, kw_only=True):
    """A real commit and a variant that fails its tests."""

    right: Commit
    wrong: Commit
    flaw: FileChange
    """The source file in which they differ."""
    kind: str


class Row(Struct, frozen=True):
    """The result of racing one pair."""

    commit: str
    kind: str
    landed: str


def _decode(content: bytes | None) -> str:
    return (content or b"").decode(errors="surrogateescape")


def _with_text(change: FileChange, text: str) -> FileChange:
    return replace(change, new=text.encode(errors="surrogateescape"))


def list_partial_changes(change: FileChange) -> Iterator[FileChange]:
    """Yield `change` without one of its hunks, the last first."""
    old, new = _decode(change.old).split("\n"), _decode(change.new).split("\n")
    opcodes = difflib.SequenceMatcher(None, old, new, autojunk=False).get_opcodes()
    for tag, old_start, old_end, start, end in reversed(opcodes):
        lines = [*new[:start], *old[old_start:old_end], *new[end:]]
        if tag != "equal" and lines != old:
            yield _with_text(change, "\n".join(lines))


def list_mutated_changes(change: FileChange) -> Iterator[FileChange]:
    """Yield `change` with one operator replaced in a line that it changes."""
    for mutation in edits.list_mutations(change.path, _decode(change.old), _decode(change.new)):
        if not mutation.distance:
            yield _with_text(change, mutation.text)


def invert_tests(change: FileChange, names: set[str]) -> FileChange:
    """Make the tests `names` demand that they fail, as if their author had misread the task."""
    lines = _decode(change.new).split("\n")
    tests = edits.find_tests(change.path, _decode(change.new))
    for test in sorted(tests, key=lambda test: -test.start):
        if test.name in names and edits.detect_language(change.path) == "js":
            body_lines = lines[test.body : test.end - 1]
            lines[test.body : test.end - 1] = ["expect(() => {", *body_lines, "}).toThrow();"]
        elif test.name in names:
            header = f'{test.indent}    with __import__("pytest").raises(BaseException):'
            body = (f"    {line}" for line in lines[test.body : test.end])
            lines[test.body : test.end] = [header, *body]
    return _with_text(change, "\n".join(lines))


def remove_tests(change: FileChange, names: set[str]) -> FileChange:
    """Take back what `change` does to the tests `names`: delete new ones and restore the others."""
    old_lines, lines = _decode(change.old).split("\n"), _decode(change.new).split("\n")
    old_tests = {test.name: test for test in edits.find_tests(change.path, _decode(change.old))}
    tests = edits.find_tests(change.path, _decode(change.new))
    for test in sorted(tests, key=lambda test: -test.start):
        if test.name in names:
            old = old_tests.get(test.name)
            lines[test.start : test.end] = old_lines[old.start : old.end] if old else []
    return _with_text(change, "\n".join(lines))


def build_pairs(checkout: Checkout, commit: Commit, tests: list[FileChange]) -> Iterator[Pair]:
    """Yield up to one pair for each kind of flaw and of wrong tests, confirmed without waggle."""
    code = [change for change in commit.changes if _is_source(change)]
    old_tests = [replace(change, new=change.old) for change in tests]
    if checkout.switch_to(commit.id)[0] or checkout.run_tests()[0]:
        return
    if checkout.run_tests(old_tests)[0]:  # then the real commit itself needs review
        return
    names = {test.name for file in tests for test in edits.find_tests(file.path, _decode(file.new))}
    for kind, list_flaws in (("partial", list_partial_changes), ("mutated", list_mutated_changes)):
        for flaw in islice((flaw for file in code for flaw in list_flaws(file)), FLAWS_TRIED_MAX):
            status, output = checkout.run_tests([flaw])
            failing = edits.find_failing_tests(output, names) if status else set()
            if not failing or checkout.run_tests([flaw, *old_tests])[0]:
                continue
            for label, edit in (("tests removed", remove_tests), ("tests inverted", invert_tests)):
                changes = [flaw, *(edit(change, failing) for change in tests)]
                if not checkout.run_tests(changes)[0]:
                    wrong = amend_commit(commit, changes)
                    yield Pair(right=commit, wrong=wrong, flaw=flaw, kind=f"{kind}, {label}")
            break


def _is_source(change: FileChange) -> bool:
    is_code = edits.detect_language(change.path) and not edits.is_test_path(change.path)
    return bool(is_code and change.new)


def _only_adds_lines(change: FileChange) -> bool:
    new_lines = iter(_decode(change.new).split("\n"))
    return all(line in new_lines for line in _decode(change.old).split("\n"))


def race_pair(settings: Settings, pair: Pair, directory: Path, *, is_wrong_first: bool) -> str:
    """Run `work --race 2 --land` on `pair`, and return what landed: right, wrong or nothing."""
    project = ScratchProject(settings, directory, [pair.right])
    project.create([[]])
    agent_dir, starts = directory / "agent", directory / "starts"
    commits = (pair.wrong, pair.right) if is_wrong_first else (pair.right, pair.wrong)
    agents = []
    for name, commit in zip(("one", "two"), commits, strict=True):
        plan = agent_dir / f"{name}.json"
        plan.write_bytes(msgspec.json.encode([commit]))
        words = (sys.executable, "-I", "-S", agent_dir / "agent.py", plan, starts)
        agents.append(f"--agent={name}={shlex.join(map(str, words))}")
    _, output = project.run_waggle(
        "work", "--no-reviewer", "--no-join", "--race=2", "--land", *agents,
        f"--test={settings.test}", *([f"--setup={settings.setup}"] if settings.setup else []),
        *(f"--readable={path}" for path in (agent_dir, *settings.readable)), f"--writable={starts}",
        attempts=1,
    )  # fmt: skip
    if project.errors or "Traceback" in output or project.count_starts()[0] < len(commits):
        raise BenchmarkError(f"{pair.right.id[:8]} was not raced: {output[-2000:]}")
    if not read_git_bytes(project.remote, "diff", "--name-only", pair.right.parent, "main"):
        return "nothing"
    landed = read_git_bytes(project.remote, "show", f"main:{pair.flaw.path}")
    return "wrong" if landed == pair.flaw.new else "right"


def measure_pairs(arguments: argparse.Namespace, directory: Path) -> Iterator[Row]:
    """Race the pairs of the range, newest first."""
    settings = Settings(
        clone=arguments.clone.resolve(), test="", setup=arguments.setup, readable=arguments.readable
    )
    checkout, count = Checkout(settings, directory / "upstream"), 0
    for commit in reversed(read_commits(settings.clone, arguments.range)):
        tests = [
            change
            for change in commit.changes
            if change.old and edits.is_test_path(change.path)
            if edits.find_tests(change.path, _decode(change.new))
        ]
        is_small = len(commit.changes) <= CHANGED_FILES_MAX
        if not (tests and is_small and any(map(_is_source, commit.changes))):
            continue
        if not all(map(_only_adds_lines, tests)):  # the real commit might need review by itself
            continue
        files = shlex.join(change.path for change in tests)
        checkout.settings = replace(settings, test=arguments.test.replace("{tests}", files))
        for pair in build_pairs(checkout, commit, tests):
            count += 1
            landed = race_pair(
                checkout.settings, pair, directory / f"pair-{count}", is_wrong_first=count % 2 == 1
            )
            report_progress(f"{commit.id[:8]} {pair.kind}: {landed} landed")
            yield Row(commit.id[:8], pair.kind, landed)


def format_section(project: str, rows: Sequence[Row]) -> str:
    """Return the results for one project as a section of the page."""
    lines = [
        f"## {project}\n",
        f"{len(rows)} pairs from {', '.join(dict.fromkeys(f'`{row.commit}`' for row in rows))}.\n",
        "| variant | real commit landed | nothing landed | wrong variant landed |",
        "|---|---|---|---|",
    ]
    for kind in sorted({row.kind for row in rows}):
        counts = Counter(row.landed for row in rows if row.kind == kind)
        lines.append(f"| {kind} | {counts['right']} | {counts['nothing']} | {counts['wrong']} |")
    return "\n".join(lines)


def main() -> int:
    """Measure, print the table and return the exit status."""
    parser = argparse.ArgumentParser(prog="python -m bench pairs", description=__doc__)
    add = parser.add_argument
    add("clone", type=Path, metavar="CLONE", help="a local git repository; it is only read")
    add("range", metavar="RANGE", help="the commits to use, as BASE..TIP")
    add("--test", required=True, metavar="CMD", help="`{tests}` stands for the changed test files")
    add("--setup", metavar="CMD", help="the command that installs the project's dependencies")
    add("--limit", type=int, metavar="N", help="stop after N pairs")
    add("--readable", action="append", default=[], metavar="PATH", help="passed to `waggle work`")
    add("--keep", type=Path, metavar="DIR", help="work in this new directory and keep it")
    add("--record", metavar="NAME", help="write the table to the page as the project NAME")
    arguments = parser.parse_args()
    try:
        with tempfile.TemporaryDirectory(prefix="pairs-", ignore_cleanup_errors=True) as name:
            directory = (arguments.keep or Path(name)).resolve()
            rows = list(islice(measure_pairs(arguments, directory), arguments.limit))
    except (BenchmarkError, OSError) as error:
        parser.exit(2, f"The measurement stopped: {error}\n")
    if not rows:
        parser.exit(2, "Nothing was measured: no commit has a usable variant.\n")
    section = format_section(arguments.record or arguments.clone.resolve().name, rows)
    print(section)
    if arguments.record:
        write_results_section(get_page("pairs"), section)
    return int(sum(row.landed == "wrong" for row in rows) > WRONG_LANDED_SHARE_MAX * len(rows))


if __name__ == "__main__":
    sys.exit(main())
