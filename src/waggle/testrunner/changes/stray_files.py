"""Find the files that an agent probably left behind by accident. They are named, never deleted.

Only names and references are available as evidence, so the rules prefer a miss to a false alarm.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Mapping, Sequence
from typing import Literal

from waggle.base.git.locate import Repository
from waggle.core.state.tasks import Task
from waggle.testrunner.changes import checkout
from waggle.testrunner.changes.file_edits import FileEdit, read_file_edits
from waggle.testrunner.changes.path_classifier import (
    PROSE_FILE_NAME,
    SOURCE_SUFFIXES,
    PathClassifier,
    is_test_data,
    is_test_path,
)
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.build_output import is_build_output

StrayKind = Literal["scratch", "log", "unusual"]
"""What follows from a stray file:

scratch   a backup or a scratch script; the candidate gets a warning and needs review
log       the candidate gets a warning
unusual   compiled, or in an unusual place; often intended, so the verdict only names it
"""

_SCRIPT_SUFFIXES = tuple(
    suffix
    for ecosystem in ECOSYSTEMS
    if ecosystem.interpreters
    for suffix in ecosystem.source_suffixes
)
"""Such a file is unused unless something names it, which is not true of compiled languages."""
_BACKUP = re.compile(r"(?:\.(?:orig|rej|bak\d*|backup|old|sw[op])|~)$")
_COPY = re.compile(r"[-_.](?:backup|bak|orig|original|old)(?=\.\w+$)")
_LOG = re.compile(r"(?:\.(?:log|tmp)|(?:^|/)nohup\.out)$")
_SCRATCH = re.compile(r"(?i:repro(?:duce|ducer|duction)?|scratch)(?![a-z])")
_MAYBE_SCRATCH = re.compile(r"(?i:debug|te?mp|verify|(?:check|try)(?=[-_]))(?![a-z])")
"""Words that also name real modules, so they count only at the top level."""
_SCRATCH_TEST = re.compile(r"test_(?:fix|issue|bug|repro|reproduce|reproduction)(?![a-z])")
_SCRIPT_REQUEST = re.compile(r"(?i)\b(?:scripts?|repro|reproducer|reproduction)\b|^\W*reproduce\b")
_NOTES = re.compile(r"(?:\w+_)?(?:summary|fix|solution|implementation)(?:_\w+)?\.md", re.IGNORECASE)
_USUAL_DIRECTORY = re.compile(
    r"\.|(?:src|lib|bin|tests?|specs?|e2e|docs?|examples?|scripts|tools|bench\w*|internal|cmd|pkg)$"
)


def load_stray_files(
    repository: Repository, base: str, commit: str, task: Task
) -> dict[str, StrayKind]:
    """Return the stray files that `commit` adds to `base` for `task`."""
    edits = read_file_edits(repository, base, commit)
    if not any(edit.is_new for edit in edits):
        return {}
    base_paths = checkout.read_tree_entries(repository, base).keys()
    return find_stray_files(edits, base_paths, "\n".join([task.prompt, *task.body.tests]))


def may_ask_for_script(prompt: str) -> bool:
    """Return whether a script that looks like scratch work could be what `prompt` asks for."""
    return bool(_SCRIPT_REQUEST.search(prompt))


def list_leftovers(strays: Mapping[str, StrayKind]) -> list[str]:
    """Return the `strays` that are certain enough to count against a candidate."""
    return [path for path, kind in strays.items() if kind != "unusual"]


def find_stray_files(
    edits: Sequence[FileEdit], base_paths: Collection[str], task: str = ""
) -> dict[str, StrayKind]:
    """Return the new files that look like leftovers, unless `task` or the real work names them."""
    layout = _Layout(edits, frozenset(base_paths))
    moved = {edit.before for edit in edits if edit.before and not edit.after}
    suspects = {
        edit.path: kind
        for edit in edits
        if edit.is_new and edit.after not in moved and (kind := layout.classify(edit.path))
    }
    if not suspects:  # splitting a large change into words is costly
        return {}
    added = b"\n".join(
        line
        for edit in edits
        if edit.path not in suspects
        for line in set(edit.after.splitlines()).difference(edit.before.splitlines())
    )
    names = set(re.findall(r"[\w-]+", f"{task}\n{added.decode(errors='replace')}"))
    return {
        path: kind
        for path, kind in suspects.items()
        if not _is_requested(path, task) and not _is_referred_to(path, kind, names)
    }


def _is_requested(path: str, task: str) -> bool:
    """Return whether `task` names the file, or has every word of a name such as check_links.py."""
    words = re.split(r"[-_]", posixpath.splitext(path)[0].lower())
    may_be_a_tool = _MAYBE_SCRATCH.match(path) and path.endswith(_SCRIPT_SUFFIXES)
    is_described = may_be_a_tool and all(word in task.lower() for word in words)
    return bool(is_described) or posixpath.basename(path) in task


def _is_referred_to(path: str, kind: StrayKind, names: Collection[str]) -> bool:
    """Return whether `names` include the module or the new directory that `path` stands for."""
    stem = posixpath.basename(path).partition(".")[0]
    if kind == "log" or _BACKUP.search(path) or stem == "reproduce":  # a word in any bug report
        return False
    return stem in names or path.partition("/")[0] in names


class _Layout:
    """Where a project keeps its files, and what a change edits in it."""

    def __init__(self, edits: Sequence[FileEdit], base_paths: frozenset[str]) -> None:
        self.classifier = PathClassifier(paths=base_paths)
        self.edited = {edit.path for edit in edits if not edit.is_new}
        self.top_level = {path.partition("/")[0] for path in base_paths}
        self.top_level_kinds = {self._get_kind(path) for path in base_paths if "/" not in path}
        self.suffixes = {posixpath.splitext(path)[1] for path in base_paths}
        self.has_tests = any(map(is_test_path, base_paths))
        self.edits_nested_source = any(
            "/" in path and posixpath.splitext(path)[1] in SOURCE_SUFFIXES for path in self.edited
        )

    def classify(self, path: str) -> StrayKind | None:
        """Return what kind of leftover the new file `path` looks like, if any."""
        is_test_input = "/" in path and (is_test_path(path) or is_test_data(path))
        original = _BACKUP.sub("", path)
        is_backup = original != path and (original in self.classifier.paths or not is_test_input)
        if is_backup or _COPY.sub("", path) in self.edited or self._is_named_like_scratch(path):
            return "scratch"
        if not is_test_input and posixpath.splitext(path)[1] not in self.suffixes:
            if _LOG.search(path):
                return "log"
            if is_build_output(path):
                return "unusual"
        return "unusual" if self.edits_nested_source and self._is_misplaced(path) else None

    def _is_named_like_scratch(self, path: str) -> bool:
        top, _, rest = path.partition("/")
        if top in self.top_level:
            name = posixpath.basename(path)
            is_script = name.endswith(_SCRIPT_SUFFIXES) and not is_test_path(path)
            return is_script and bool(_SCRATCH.match(name))
        if rest:
            return bool(_SCRATCH.match(top)) or top in {"tmp", "temp"}
        if is_test_path(path):
            return bool(_SCRATCH_TEST.match(path)) and self._is_misplaced(path)
        is_script = path.endswith(_SCRIPT_SUFFIXES)
        return bool(_SCRATCH.match(path) or (is_script and _MAYBE_SCRATCH.match(path)))

    def _is_misplaced(self, path: str) -> bool:
        top, _, rest = path.partition("/")
        if top in self.top_level or _USUAL_DIRECTORY.match(top) or PROSE_FILE_NAME.fullmatch(top):
            return False
        suffix, kind = self._get_kind(path)
        is_code = kind == "work" or (kind == "test" and self.has_tests)
        is_new_kind = bool(rest) or (suffix, kind) not in self.top_level_kinds
        return bool(_NOTES.fullmatch(path)) or (
            suffix in SOURCE_SUFFIXES and is_code and is_new_kind
        )

    def _get_kind(self, path: str) -> tuple[str, str]:
        return posixpath.splitext(path)[1], self.classifier.classify_path(path)
