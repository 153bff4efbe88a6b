"""Read recorded patches and their labels, in the formats of SWE-bench submissions."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

from msgspec import Struct

from waggle.isolation.worktree.diff import split_patch_by_file
from waggle.testrunner.changes.file_edits import FileEdit

_PLAIN_HEADER = re.compile(r"^--- .*\n\+\+\+ (?:b/)?([^\t\n]+)", re.MULTILINE)


class RecordedAgent(Struct, frozen=True):
    """What one agent submitted."""

    name: str
    family: str
    edits: dict[str, list[FileEdit]]
    """By task. A task without a patch has no edits."""
    resolved: frozenset[str]
    """The tasks on which its patch is right."""


def load_agent(family: str, patches: Path, labels: Path) -> RecordedAgent:
    """Read JSON lines with `instance_id` and `model_patch`, and an object with `resolved`."""
    rows = map(json.loads, filter(bytes.strip, patches.read_bytes().split(b"\n")))
    edits = {row["instance_id"]: list(parse_patch(row.get("model_patch") or "")) for row in rows}
    resolved = frozenset(json.loads(labels.read_bytes())["resolved"])
    return RecordedAgent(patches.stem, family, edits, resolved)


def parse_patch(patch: str) -> Iterator[FileEdit]:
    """Yield the files of a diff. Their removed and added lines stand in for their contents."""
    if patch.strip() and "diff --git " not in patch:
        patch, count = _PLAIN_HEADER.subn(r"diff --git a/\1 b/\1\n\g<0>", patch)
        if not count:
            raise ValueError(f"not a unified diff: {patch[:80]!r}")
    for part in split_patch_by_file(patch.encode(errors="replace")):
        header, _, hunks = part.partition(b"\n@@")
        if path := re.match(rb'diff --git .* "?b/(.*?)"?\r?(?:\n|$)', header):
            lines = hunks.split(b"\n")[1:]
            before, after = (
                b"".join(line[1:] + b"\n" for line in lines if line.startswith(sign))
                for sign in (b"-", b"+")
            )
            is_new = b"\nnew file mode" in header or hunks.startswith(b" -0,0 ")
            yield FileEdit(path[1].decode(errors="replace"), before, after, is_new)
