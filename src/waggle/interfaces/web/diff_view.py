"""Reads two candidates' changes from git and arranges them side by side, file by file."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import groupby

from msgspec import UNSET, Struct, UnsetType
from msgspec.structs import replace

from waggle.base.git.locate import Repository
from waggle.base.utils.text import escape_invisible
from waggle.interfaces.web.diff_align import AlignedRow, Cell, align_edits, parse_edits
from waggle.interfaces.web.highlight import detect_language, highlight_lines, split_runs_at_marks
from waggle.isolation.worktree.commits import (
    ABSENT,
    LINK,
    SUBMODULE,
    get_object_sizes,
    read_blobs,
    run_diff_tree,
    to_display_path,
)
from waggle.isolation.worktree.diff import (
    EXECUTABLE,
    build_patch,
    find_sensitive_files_in_commit,
    split_patch_by_file,
)

FILES_MAX = 50
LINES_MAX = 400
"""The maximum number of changed lines shown for one file."""
PAGE_LINES_MAX = 1000
"""The maximum number of changed lines shown for all files together."""
PART_LINES = 2000
"""The number of changed lines in each part when a single file is shown."""
CHARS_MAX = 1000
"""The maximum number of characters shown of a line. The single-file view shows more."""
SINGLE_FILE_CHARS_MAX = 100_000
BASE_BYTES_MAX = 32 << 20
"""The lines of larger files are not shown."""
_GENERATED_PATH = re.compile(
    r"(^|/)([^/]*[.-]lock(\.\w+)?|go\.sum|.*\.(min\.\w+|map|snap)|(dist|vendor)/.*)$"
)
"""Generated files, which nobody reads line by line."""
_DATA_LANGUAGES = frozenset({"", "json", "markdown", "xml", "yaml"})
_KINDS = {EXECUTABLE: "executable file", LINK: "symlink", SUBMODULE: "submodule"}
_PATH_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "\n": "\\n", "\t": "\\t"})
_UNTERMINATED_LINE = re.compile(r"^([-+]).*\n\\", re.MULTILINE)
"""Captures the sign of a changed line that ends its file without a line break."""


class _RawChange(Struct, frozen=True):
    """A row of `git diff-tree --raw`."""

    old_mode: str
    mode: str
    old_blob: str
    blob: str
    status: str
    old_path: str
    path: str


class CandidateFileChange(Struct, frozen=True, kw_only=True):
    """One candidate's change to one file."""

    path: str
    old_blob: str
    """Empty if the base has no lines of the file to show. For a submodule, it is a commit."""
    old_mode: str
    blob: str
    mode: str
    description: str
    """A description of the change to the file itself, such as "deleted"."""
    patch: str
    added: int
    removed: int
    skip_reason: str
    """The reason why no lines are shown, if any."""

    @property
    def label(self) -> str:
        """The path as a page shows it."""
        return quote_path(self.path)


type _ChangePair = tuple[CandidateFileChange | None, CandidateFileChange | None]


@lru_cache(8)
def read_changed_files(
    git_dir: str, base: str | None, commit: str
) -> Mapping[str, CandidateFileChange]:
    """Return the files that `commit` changes, keyed by their path in the base."""
    repository = Repository(git_dir, None)
    raw = run_diff_tree(repository, base, commit, "--raw", "--no-abbrev", "-M", "-z")
    fields = iter(raw.decode(errors="surrogateescape").split("\0"))
    parts = split_patch_by_file(build_patch(repository, base, commit))
    changes = {}
    for meta in fields:
        if not meta:
            break
        old_mode, mode, old_blob, blob, status = meta.removeprefix(":").split(" ")
        old_path = path = next(fields)
        if status[0] in "RC":
            path = next(fields)
        change = _RawChange(old_mode, mode, old_blob, blob, status, old_path, path)
        # Git prints a type change, such as a file that became a symlink, as two patches.
        own_parts = [next(parts, b"") for _ in range(1 + (status == "T"))]
        changes[old_path] = _build_file_change(change, own_parts)
    return changes


def _build_file_change(change: _RawChange, parts: Sequence[bytes]) -> CandidateFileChange:
    sections = [part.partition(b"\n@@") for part in parts]
    bodies = [body for _, _, body in sections if body]
    are_binary = [b"\nbinary, " in header for header, _, _ in sections]
    is_binary = any(are_binary)
    description = _describe_file(change, is_empty=not (bodies or is_binary))
    has_old_lines = change.old_mode != ABSENT
    if is_binary and bodies:  # the other half of this type change has lines to show
        description += " (the file is binary, and not shown)"
        has_old_lines = not are_binary[0]
    return CandidateFileChange(
        path=change.path,
        old_blob=change.old_blob if has_old_lines else "",
        old_mode=change.old_mode,
        blob=change.blob,
        mode=change.mode,
        description=description,
        patch=_join_hunks(bodies),
        added=sum(body.count(b"\n+") for body in bodies),
        removed=sum(body.count(b"\n-") for body in bodies),
        skip_reason="binary file" if is_binary and not bodies else "",
    )


def _join_hunks(bodies: Sequence[bytes]) -> str:
    """Join a file's hunks, combining the two patches of a type change into one."""
    first, *others = bodies or (b"",)
    remainder = b"".join(body.partition(b"\n")[2] for body in others)
    return f"@@{(first + remainder).decode(errors='surrogateescape')}"


def _describe_file(change: _RawChange, *, is_empty: bool) -> str:
    """Return all that happens to a file, apart from the edits of its lines."""
    old_kind, kind = _KINDS.get(change.old_mode, "file"), _KINDS.get(change.mode, "file")
    empty = "empty " if is_empty else ""
    if change.mode == ABSENT:
        return f"deleted {empty}{old_kind}"
    if change.old_mode == ABSENT:
        return f"new {empty}{kind}"
    facts = []
    if change.path != change.old_path:
        facts.append(f"renamed from {quote_path(change.old_path)}")
    if (old_kind, kind) == ("file", "executable file"):
        facts.append("now executable")
    elif (old_kind, kind) == ("executable file", "file"):
        facts.append("no longer executable")
    elif old_kind != kind:
        facts.append(f"changed from {old_kind} to {kind}")
    elif change.mode == SUBMODULE:
        facts.append("submodule")
    return ", ".join(facts)


def quote_path(path: str) -> str:
    """Return `path` as it is, or quoted with escapes if a page could show another name alike."""
    escaped = escape_invisible(path.translate(_PATH_ESCAPES))
    is_plain = escaped == path == " ".join(path.split())
    return path if is_plain else f'"{escaped}"'


class RenderedCell(Struct, frozen=True):
    """One side of a row, with its text split into highlighted pieces."""

    kind: str
    number: int
    pieces: Sequence[tuple[str, bool, str]]
    more: int
    """The number of characters omitted from the line."""
    lacks_newline: bool = False
    """Whether this is a removed or added line that ends its file without a line break."""


class RenderedRow(Struct, frozen=True):
    """A row that is ready for the template."""

    number: int | None
    left: RenderedCell
    right: RenderedCell


class ComparedFile(Struct, frozen=True, kw_only=True):
    """A file that either candidate changes."""

    n: int
    """The file's index in the list, which URLs use to select it."""
    path: str
    left: CandidateFileChange | None
    right: CandidateFileChange | None
    warning: str
    """If one of the user's tools runs or obeys this file, which tool and how."""
    is_split: bool = False
    """Whether the other candidate's change to the file is a separate entry."""
    hunks: Sequence[Sequence[RenderedRow]] = ()
    omitted: int = 0
    """The number of changed lines that are not shown."""
    skip_reason: str = ""
    """The reason why no lines are shown, if any."""

    @property
    def is_same(self) -> bool:
        """Whether both candidates make the same change to the file."""
        left, right = self.left, self.right
        if not (left and right):
            return False
        return (left.path, left.blob, left.mode) == (right.path, right.blob, right.mode)

    @property
    def label(self) -> str:
        """The path as a page shows it."""
        return next(side.label for side in (self.left, self.right) if side)

    @property
    def is_cut(self) -> bool:
        """Whether some of what changes in the file is not shown."""
        if self.skip_reason or self.omitted > 0 or (self.lines and not self.hunks):
            return True
        return any(row.left.more or row.right.more for hunk in self.hunks for row in hunk)

    @property
    def lines(self) -> int:
        """The total number of changed lines on both sides."""
        return sum(side.added + side.removed for side in (self.left, self.right) if side)


class SideBySide(Struct, frozen=True, kw_only=True):
    """Two candidates' changes, starting with the files that need the most review."""

    files: Sequence[ComparedFile]
    part: int | None = None
    """The part that is shown, in the single-file view."""

    @property
    def contested_paths(self) -> list[str]:
        """The files that both candidates change, but not in the same way."""
        different = [file for file in self.files if not file.is_same]
        right_paths = {file.path for file in different if file.right}
        return [file.path for file in different if file.left and file.path in right_paths]


@lru_cache(8)
def build_side_by_side(
    git_dir: str,
    base: str | None,
    commits: tuple[str, str | None],
    *,
    right_base: str | UnsetType | None = UNSET,
    file: int | None = None,
    part: int = 0,
) -> SideBySide:
    """Compare one or two candidates with their base, or show one part of a single file.

    `right_base` is the base of the second candidate, if that is not `base`.
    """
    bases = (base, base if right_base is UNSET else right_base)
    sides: list[Mapping[str, CandidateFileChange]] = [{}, {}]
    sensitive: dict[str, str] = {}
    for side, commit in enumerate(commits):
        if commit:
            sides[side] = read_changed_files(git_dir, bases[side], commit)
            sensitive |= _find_sensitive_files(git_dir, bases[side], commit)
    files = [
        _build_compared_file(pair, sensitive, is_split=is_split)
        for pair, is_split in _pair_changes(*sides)
    ]
    # The two entries of one file stay together.
    priorities = {item.path: _compute_review_priority_key(item) for item in files}
    files.sort(key=lambda item: priorities[item.path], reverse=True)
    files = [replace(item, n=n) for n, item in enumerate(files)]
    if file is not None:
        skip, max_lines = part * PART_LINES, PART_LINES
        item = _attach_hunks(
            git_dir, files[file : file + 1], skip, max_lines, max_lines, SINGLE_FILE_CHARS_MAX
        )
        return SideBySide(files=item, part=part)
    first = _attach_hunks(git_dir, files[:FILES_MAX], 0, LINES_MAX, PAGE_LINES_MAX, CHARS_MAX)
    return SideBySide(files=[*first, *files[FILES_MAX:]])


def _pair_changes(
    left: Mapping[str, CandidateFileChange], right: Mapping[str, CandidateFileChange]
) -> Iterator[tuple[_ChangePair, bool]]:
    """Yield both sides' changes to each file, and whether those take two entries."""
    for path in dict.fromkeys([*left, *right]):
        if path in left and path in right and not _can_align(left[path], right[path]):
            yield (left[path], None), True
            yield (None, right[path]), True
        else:
            yield (left.get(path), right.get(path)), False


def _can_align(left: CandidateFileChange, right: CandidateFileChange) -> bool:
    """Return whether two changes edit the same lines, and one would not hide those of the other."""
    return (left.old_blob, left.skip_reason) == (right.old_blob, right.skip_reason)


def _build_compared_file(
    pair: _ChangePair, sensitive: Mapping[str, str], *, is_split: bool
) -> ComparedFile:
    paths = [to_display_path(side.path) for side in pair if side]
    skip_reason = next((side.skip_reason for side in pair if side and side.skip_reason), "")
    warning = next((sensitive[path] for path in paths if path in sensitive), "")
    return ComparedFile(
        n=0,
        path=paths[0],
        left=pair[0],
        right=pair[1],
        warning=warning,
        is_split=is_split,
        skip_reason=skip_reason,
    )


@lru_cache(8)
def _find_sensitive_files(git_dir: str, base: str | None, commit: str) -> Mapping[str, str]:
    sensitive = find_sensitive_files_in_commit(Repository(git_dir, None), base, commit)
    return {item.path: item.why for item in sensitive}


def _compute_review_priority_key(file: ComparedFile) -> tuple[bool, bool, float]:
    """Return a sort key that ranks tool configuration highest and generated files lowest."""
    weight = (
        0.001
        if _GENERATED_PATH.search(file.path)
        else 0.2
        if detect_language(file.path) in _DATA_LANGUAGES
        else 1.0
    )
    return bool(file.warning), not file.is_same, weight * (file.lines + 1)


# --- lines ---------------------------------------------------------------------------------------


def _attach_hunks(
    git_dir: str,
    files: Sequence[ComparedFile],
    skip: int,
    file_lines_max: int,
    lines_left: int,
    chars_max: int,
) -> list[ComparedFile]:
    """Return `files` with their rendered hunks, as far as the line limits allow."""
    blobs = (_get_base_blob(file) for file in files if not file.skip_reason)
    texts = _read_blob_lines(git_dir, tuple(filter(None, blobs)))
    rendered = []
    for file in files:
        base = texts.get(_get_base_blob(file))
        if commit := _get_base_submodule(file):
            base = [f"Subproject commit {commit}"]  # as git's patch has it
        if file.skip_reason or base is None:
            rendered.append(
                replace(file, skip_reason=file.skip_reason or "too large to show side by side")
            )
            continue
        filled = _render_file(file, base, skip, min(file_lines_max, lines_left), chars_max)
        lines_left -= file.lines - skip - filled.omitted
        rendered.append(filled)
    return rendered


def _get_base_blob(file: ComparedFile) -> str:
    side = file.left or file.right
    return side.old_blob if side and side.old_mode != SUBMODULE else ""


def _get_base_submodule(file: ComparedFile) -> str:
    side = file.left or file.right
    return side.old_blob if side and side.old_mode == SUBMODULE else ""


@lru_cache(4)
def _read_blob_lines(git_dir: str, ids: tuple[str, ...]) -> Mapping[str, Sequence[str]]:
    repository = Repository(git_dir, None)
    blob_sizes = zip(ids, get_object_sizes(repository, ids), strict=True)
    contents = read_blobs(repository, [blob for blob, size in blob_sizes if size < BASE_BYTES_MAX])
    lines_by_blob: dict[str, Sequence[str]] = {"": ()}
    for blob, raw in contents.items():
        text = raw.decode(errors="surrogateescape")
        lines_by_blob[blob] = text.removesuffix("\n").split("\n") if text else ()
    return lines_by_blob


def _render_file(
    file: ComparedFile, base: Sequence[str], skip: int, max_lines: int, chars_max: int
) -> ComparedFile:
    left, right = (
        parse_edits(side.patch, skip + max_lines) if side else ()
        for side in (file.left, file.right)
    )
    hunks, seen = list[list[AlignedRow]](), 0
    for row in align_edits(base, left, right):
        if seen >= skip + max_lines:
            break
        if seen >= skip:
            if row.starts_hunk or not hunks:
                hunks.append([])
            hunks[-1].append(row)
        seen += row.changed_line_count
    language_name = detect_language(file.path)
    rendered = [_highlight_rows(language_name, hunk, chars_max) for hunk in hunks]
    if rendered:  # the last line of a file is in its last hunk
        left_ends, right_ends = (
            _find_unterminated_lines(side, len(base)) for side in (file.left, file.right)
        )
        rendered[-1] = [
            RenderedRow(
                row.number,
                _mark_if_unterminated(row.left, row.number, left_ends),
                _mark_if_unterminated(row.right, row.number, right_ends),
            )
            for row in rendered[-1]
        ]
    return replace(file, hunks=rendered, omitted=file.lines - seen)


def _find_unterminated_lines(
    change: CandidateFileChange | None, base_length: int
) -> set[tuple[str, int]]:
    """Return the kind and number of each changed line that has no line break."""
    if change is None:
        return set()
    last_lines = {
        "-": ("gone", base_length),
        "+": ("new", base_length - change.removed + change.added),
    }
    return {last_lines[sign] for sign in _UNTERMINATED_LINE.findall(change.patch)}


def _mark_if_unterminated(
    cell: RenderedCell, base_number: int | None, unterminated: set[tuple[str, int]]
) -> RenderedCell:
    return replace(cell, lacks_newline=(cell.kind, base_number or cell.number) in unterminated)


def _highlight_rows(
    language_name: str, rows: Sequence[AlignedRow], chars_max: int
) -> list[RenderedRow]:
    """Highlight `rows`, lexing the base lines as one text and each added block as another.

    Each line is truncated to `chars_max` characters.
    """
    base_runs = iter(
        highlight_lines(
            language_name, tuple(row.left.text[:chars_max] for row in rows if row.number)
        )
    )
    rendered = []
    for is_old, grouped_rows in groupby(rows, lambda row: row.number is not None):
        group = list(grouped_rows)
        if is_old:
            for row in group:
                runs = next(base_runs)
                cells = (_render_cell(cell, runs, chars_max) for cell in (row.left, row.right))
                rendered.append(RenderedRow(row.number, *cells))
            continue
        sides = [
            highlight_lines(
                language_name,
                tuple(side_cell.text[:chars_max] for side_cell in cells if side_cell.kind == "new"),
            )
            for cells in ([row.left for row in group], [row.right for row in group])
        ]
        for n, row in enumerate(group):
            left, right = (side[n] if n < len(side) else () for side in sides)
            cell_pair = (
                _render_cell(row.left, left, chars_max),
                _render_cell(row.right, right, chars_max),
            )
            rendered.append(RenderedRow(None, *cell_pair))
    return rendered


def _render_cell(cell: Cell, runs: Iterable[tuple[str, str]], chars_max: int) -> RenderedCell:
    omitted = max(0, len(cell.text) - chars_max)
    return RenderedCell(cell.kind, cell.number, split_runs_at_marks(runs, cell.marks), omitted)
