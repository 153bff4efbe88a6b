"""Read recorded patches and their labels, in the formats of SWE-bench and SWE-PolyBench."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path

from msgspec import Struct

from waggle.isolation.worktree.diff import split_patch_by_file
from waggle.testrunner.changes.file_edits import FileEdit

_PLAIN_HEADER = re.compile(r"^--- .*\n\+\+\+ (?:b/)?([^\t\n]+)", re.MULTILINE)
_PROBLEM_STATEMENT = re.compile(r"<problem_statement>(.*?)</problem_statement>", re.DOTALL)


class RecordedAgent(Struct, frozen=True):
    """What one agent submitted."""

    name: str
    family: str
    patches: dict[str, str]
    """By task, with git's headers."""
    edits: dict[str, list[FileEdit]]
    """By task. A task without a patch has no edits."""
    resolved: frozenset[str]
    """The tasks on which its patch is right."""


def load_agent(family: str, patches: Path, labels: Path) -> RecordedAgent:
    """Read JSON lines with `instance_id` and `model_patch`, and their `labels`.

    `labels` is an object with `resolved`, or SWE-PolyBench's directory with a result for each task.
    """
    rows = map(json.loads, filter(bytes.strip, patches.read_bytes().split(b"\n")))
    texts = {row["instance_id"]: row.get("model_patch") or "" for row in rows}
    if labels.is_dir():
        name = labels.resolve().parent.name  # every submission's files have the same names
        results = [json.loads(path.read_bytes()) for path in labels.glob("*_result.json")]
        resolved = [result["instance_id"] for result in results if result["resolved"]]
        # waggle's own test run stops a patch that breaks a passing test, so nobody chooses it.
        passing = {result["instance_id"] for result in results if _passes_old_tests(result)}
        texts = {task: text for task, text in texts.items() if task in passing}
    else:
        name = patches.stem
        resolved = json.loads(labels.read_bytes())["resolved"]
    texts = {task: _add_git_headers(text) for task, text in texts.items()}
    edits = {task: list(parse_patch(text)) for task, text in texts.items()}
    return RecordedAgent(name, family, texts, edits, frozenset(resolved))


def _passes_old_tests(result: Mapping[str, object]) -> bool:
    return bool(result["patch_applied"] and result["no_p2p_failed"])


def load_task_texts(directory: Path) -> dict[str, str]:
    """Return the `<problem_statement>` of each trajectory in `directory`, by the file's name."""
    texts = {}
    for path in directory.iterdir():
        trajectory = path.read_text(encoding="utf-8", errors="replace")
        if statement := _PROBLEM_STATEMENT.search(trajectory):
            texts[path.name] = statement[1].strip()
    return texts


def _add_git_headers(patch: str) -> str:
    if not patch.strip() or "diff --git " in patch:
        return patch
    patch, count = _PLAIN_HEADER.subn(r"diff --git a/\1 b/\1\n\g<0>", patch)
    if not count:
        raise ValueError(f"not a unified diff: {patch[:80]!r}")
    return patch


def parse_patch(patch: str) -> Iterator[FileEdit]:
    """Yield the files of a diff. Their removed and added lines stand in for their contents."""
    for part in split_patch_by_file(_add_git_headers(patch).encode(errors="replace")):
        header, _, hunks = part.partition(b"\n@@")
        if path := re.match(rb'diff --git .* "?b/(.*?)"?\r?(?:\n|$)', header):
            lines = hunks.split(b"\n")[1:]
            before, after = (
                b"".join(line[1:] + b"\n" for line in lines if line.startswith(sign))
                for sign in (b"-", b"+")
            )
            is_new = b"\nnew file mode" in header or hunks.startswith(b" -0,0 ")
            yield FileEdit(path[1].decode(errors="replace"), before, after, is_new)
