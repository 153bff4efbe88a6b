"""What a candidate in review changes in test files: the part of its diff that decides a review."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from waggle.base.errors import WaggleError
from waggle.base.shape import Shape
from waggle.base.words import counted, short, spelled
from waggle.choice import candidates
from waggle.choice.ballot import Standing
from waggle.choice.verdicts import Verdict
from waggle.exam.work import is_test
from waggle.git.program import EMPTY_TREE
from waggle.ops.call import Call
from waggle.work.last_look import SeenTask
from waggle.worktree import commits
from waggle.worktree.change import file_parts

CANDIDATES_MAX = 20
FILES_MAX = 200
LINES_MAX = 300
LINE_CHARS_MAX = 1000


class ReviewDiff(Shape, frozen=True, kw_only=True):
    """A unified diff of the test files that a candidate changes."""

    candidate: str
    lines: tuple[str, ...] = ()
    omitted: int = 0
    """How many more lines there are."""
    error: str = ""
    """Why the diff is missing or incomplete."""


def list_review_diffs(
    call: Call, standings: Iterable[Standing], seen: SeenTask | None
) -> list[ReviewDiff]:
    """Return the diffs of a task's candidates in review; `seen` is the queue's view."""

    def is_in_review(standing: Standing) -> bool:
        if standing.rejected is not None or standing.ruled > 0:
            return False
        if seen is not None and seen.result is not None:
            return seen.state == "review" and standing.id == seen.result
        return not standing.ruled and bool(standing.verdict and standing.verdict.awaits_review)

    in_review = [*filter(is_in_review, standings)][:CANDIDATES_MAX]
    return [read_review_diff(call, standing.id, standing.verdict) for standing in in_review]


def read_review_diff(call: Call, candidate: str, verdict: Verdict | None) -> ReviewDiff:
    """Return the diff of the test files that `candidate` changes, existing files first."""
    origin = candidates.origin(call.space.fresh(), candidate)
    if origin.commit is None:
        return ReviewDiff(candidate=candidate)
    if not call.space.objects.readable(origin.commit):
        return ReviewDiff(candidate=candidate, error="its files are not on this device yet")
    edited = verdict.edited_tests if verdict else ()
    try:
        names = commits.compare(call.repository, origin.base, origin.commit, "--name-only", "-z")
        changed = names.decode(errors="surrogateescape").split("\0")
        paths = [path for path in changed if path in edited or is_test(path)]
        paths.sort(key=lambda path: path not in edited)
        patch = _diff_paths(call, origin.base, origin.commit, paths[:FILES_MAX]) if paths else b""
    except WaggleError as error:
        return ReviewDiff(candidate=candidate, error=error.message)
    # A large new file must not push a weakened assertion out of sight.
    parts = sorted(file_parts(patch), key=lambda part: b"\nnew file mode " in part)
    lines = [line for part in parts for line in _split_file_diff(part)]
    more_files = len(paths) - FILES_MAX
    return ReviewDiff(
        candidate=candidate,
        lines=tuple(map(_shorten, lines[:LINES_MAX])),
        omitted=max(len(lines) - LINES_MAX, 0),
        error=f"{counted(more_files, 'more test file')} changed" if more_files > 0 else "",
    )


def _diff_paths(call: Call, base: str | None, commit: str, paths: list[str]) -> bytes:
    # Without --text, one NUL byte would hide a whole file.
    options = ("-r", "-p", "-M", "--text", "--no-color", "--no-ext-diff", "--no-textconv")
    pathspecs = (f":(literal){path}" for path in paths)
    return commits.main_git(call.repository).run(
        "-c", "core.quotePath=false", "diff-tree", *options, base or EMPTY_TREE, commit,
        "--", *pathspecs,
    )  # fmt: skip


def _split_file_diff(part: bytes) -> list[str]:
    """Return the lines of one file's diff, without the headers that repeat its name."""
    header, marker, hunks = part.decode(errors="backslashreplace").partition("\n@@")
    kept = [line for line in header.split("\n") if not line.startswith(("index ", "--- ", "+++ "))]
    return ("\n".join(kept) + marker + hunks).removesuffix("\n").split("\n")


def _shorten(line: str) -> str:
    rest = len(line) - LINE_CHARS_MAX
    return f"{line[:LINE_CHARS_MAX]}… ({rest} more characters)" if rest > 0 else line


def format_review_diff(diff: ReviewDiff) -> Iterator[str]:
    """Yield `diff` with invisible characters spelled out, and the command that shows the rest."""
    if diff.lines:
        yield "changes to test files:"
        yield from (f"  {spelled(line)}" for line in diff.lines)
    if diff.omitted:
        yield f"  … {counted(diff.omitted, 'more line')}"
    if diff.error:
        yield f"the diff of its tests is incomplete: {diff.error}"
    elif not diff.lines:
        yield "it changes no test file"
    name = short(diff.candidate)
    yield f"`waggle diff {name}` shows its whole change"
    yield f"decide: `waggle approve {name}` or `waggle reject {name} --reason TEXT`"
