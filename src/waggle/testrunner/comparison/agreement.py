"""How far the source changes of two candidates agree. Pure, except for `load_source_change`.

Tests, prose, lock files, stray files, comments and layout do not count.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import pairwise

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.git.locate import Repository
from waggle.core.votes.comparisons import AgreementLevel
from waggle.testrunner.changes import checkout, path_classifier
from waggle.testrunner.changes.file_edits import FileEdit, read_file_edits
from waggle.testrunner.changes.stray_files import find_stray_files
from waggle.testrunner.ecosystems.inspection import inline_tests
from waggle.testrunner.ecosystems.inspection.comments import CodeLine, reduce_to_code

SIMILAR_PERCENT_MIN = 50
PARSED_BYTES_MAX = 1024 * 1024
"""A change's files are parsed up to this size in all. In the rest, comments count as code."""


class CodeEdit(Struct, frozen=True):
    """The change of one file, without comments and layout."""

    before: bytes
    """The digest of the old program."""
    after: bytes
    lines: Mapping[CodeLine, int]
    """How many times each line was added on balance; negative if it was removed."""


class SourceChange(Struct, frozen=True):
    """What a candidate changes in the source, by path."""

    files: Mapping[str, CodeEdit]

    @property
    def size(self) -> int:
        """The number of source lines that are added or removed."""
        return sum(abs(count) for edit in self.files.values() for count in edit.lines.values())


class Agreement(Struct, frozen=True):
    """How two source changes relate."""

    level: AgreementLevel
    similarity: int
    """The share of changed pairs of adjacent tokens that both have, in percent."""


def load_source_change(repository: Repository, base: str | None, commit: str) -> SourceChange:
    """Return the source change from `base` to `commit`. This blocks."""
    base_paths = checkout.read_tree_entries(repository, base).keys() if base else ()
    return build_source_change(read_file_edits(repository, base, commit), base_paths)


def build_source_change(edits: Sequence[FileEdit], base_paths: Collection[str]) -> SourceChange:
    """Reduce `edits` to their source change. If they have none, the other files count instead."""
    strays = find_stray_files(edits, base_paths)
    work = [edit for edit in edits if edit.path not in strays] or edits
    classifier = path_classifier.PathClassifier(
        paths=frozenset(base_paths), source_dirs=path_classifier.find_source_dirs(base_paths)
    )
    source = (_drop_inline_tests(edit) for edit in work if classifier.is_source(edit.path))
    changed = {
        path: edit for path, edit in _reduce_edits(source).items() if edit.before != edit.after
    }
    return SourceChange(changed or _reduce_edits(work))


def measure_agreement(first: SourceChange, second: SourceChange) -> Agreement:
    """Return how far two source changes agree. They may have different bases."""
    has_same_files = first.files.keys() == second.files.keys()
    if has_same_files and _is_same_change(first, second):
        return Agreement("same change", 100)
    ours, theirs = _collect_token_pairs(first), _collect_token_pairs(second)
    similarity = 100 * len(ours & theirs) // max(1, len(ours | theirs))
    if similarity >= SIMILAR_PERCENT_MIN and first.files.keys() & second.files.keys():
        return Agreement("similar", similarity)
    return Agreement("same files" if has_same_files else "different files", similarity)


def _is_same_change(first: SourceChange, second: SourceChange) -> bool:
    """Compare the resulting programs, or the changed lines where the bases differ."""
    pairs = [(edit, second.files[path]) for path, edit in first.files.items()]
    return any(ours.before != ours.after for ours, _ in pairs) and all(
        ours.after == theirs.after
        if ours.before == theirs.before
        else ours.lines and ours.lines == theirs.lines
        for ours, theirs in pairs
    )


def _drop_inline_tests(edit: FileEdit) -> FileEdit:
    if not inline_tests.differ_in_tests(edit.path, edit.before, edit.after):
        return edit
    before, after = (
        inline_tests.transplant_tests(edit.path, tests=b"", code=content)
        for content in (edit.before, edit.after)
    )
    return replace(edit, before=before, after=after)


def _reduce_edits(edits: Iterable[FileEdit]) -> dict[str, CodeEdit]:
    reduced, total = {}, 0
    for edit in sorted(edits, key=lambda edit: len(edit.before) + len(edit.after)):
        total += max(len(edit.before), len(edit.after))
        old, new = (
            reduce_to_code(edit.path, content, may_parse=total <= PARSED_BYTES_MAX)
            for content in (edit.before, edit.after)
        )
        counts = Counter(new.lines)
        counts.subtract(old.lines)
        lines = {line: count for line, count in counts.items() if count}
        reduced[edit.path] = CodeEdit(old.digest, new.digest, lines)
    return reduced


def _collect_token_pairs(change: SourceChange) -> set[tuple[tuple[str, str], bool]]:
    """Return the adjacent tokens of the changed lines, each with whether its line was added."""
    return {
        (pair, count > 0)
        for edit in change.files.values()
        for line, count in edit.lines.items()
        for pair in pairwise(("", *line))
    }
