"""The changes to test files in a candidate under review, which matter most to a reviewer."""

from __future__ import annotations

from collections.abc import Iterable

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import EMPTY_TREE
from waggle.base.shared_types import ReviewDiff
from waggle.base.utils.text import format_count, truncate_text
from waggle.core.log.space import LocalSpace
from waggle.core.votes import candidates
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.verdicts import Verdict
from waggle.isolation.worktree import commits
from waggle.isolation.worktree.diff import split_patch_by_file
from waggle.testrunner.changes.path_classifier import is_test_path
from waggle.workqueue.scheduling.status_cache import CachedTask

CANDIDATES_MAX = 20
FILES_MAX = 200
LINES_MAX = 300
LINE_CHARS_MAX = 1000


def list_review_diffs(
    space: LocalSpace,
    repository: Repository,
    task_candidates: Iterable[BallotCandidate],
    queue_task: CachedTask | None,
) -> list[ReviewDiff]:
    """Return the test diffs of the candidates in review; `queue_task` is the queue's view."""

    def is_in_review(candidate: BallotCandidate) -> bool:
        if candidate.rejected is not None or candidate.is_chosen_by_operator:
            return False
        if queue_task is not None and queue_task.result is not None:
            return queue_task.state == "review" and candidate.id == queue_task.result
        is_undecided = candidate.ruling_effect == candidates.RulingEffect.NONE
        return is_undecided and bool(candidate.verdict and candidate.verdict.awaits_review)

    in_review = [*filter(is_in_review, task_candidates)][:CANDIDATES_MAX]
    return [
        read_review_diff(space, repository, candidate.id, candidate.verdict)
        for candidate in in_review
    ]


def read_review_diff(
    space: LocalSpace, repository: Repository, candidate: str, verdict: Verdict | None
) -> ReviewDiff:
    """Return the diff of the test files that `candidate` changes, existing files first."""
    origin = candidates.get_origin(space.refresh_view(), candidate)
    if origin.commit is None:
        return ReviewDiff(candidate=candidate)
    if not space.objects.is_object_readable(origin.commit):
        return ReviewDiff(candidate=candidate, error="its files have not been synced yet")
    edited = verdict.edited_tests if verdict else ()
    try:
        names = commits.run_diff_tree(repository, origin.base, origin.commit, "--name-only", "-z")
        changed = names.decode(errors="surrogateescape").split("\0")
        paths = [path for path in changed if path in edited or is_test_path(path)]
        paths.sort(key=lambda path: path not in edited)
        patch = (
            _diff_paths(repository, origin.base, origin.commit, paths[:FILES_MAX]) if paths else b""
        )
    except WaggleError as error:
        return ReviewDiff(candidate=candidate, error=error.message)
    # A large new file must not push a weakened assertion out of sight.
    parts = sorted(split_patch_by_file(patch), key=lambda part: b"\nnew file mode " in part)
    lines = [line for part in parts for line in _list_diff_lines_without_headers(part)]
    more_files = len(paths) - FILES_MAX
    return ReviewDiff(
        candidate=candidate,
        lines=tuple(truncate_text(line, LINE_CHARS_MAX) for line in lines[:LINES_MAX]),
        omitted=max(len(lines) - LINES_MAX, 0),
        error=f"{format_count(more_files, 'more test file')} changed" if more_files > 0 else "",
    )


def _diff_paths(repository: Repository, base: str | None, commit: str, paths: list[str]) -> bytes:
    # Without --text, one NUL byte would hide a whole file.
    options = ("-p", "-M", "--text", "--no-color")
    pathspecs = (f":(literal){path}" for path in paths)
    return commits.open_common_git(repository).run(
        *commits.DIFF_TREE, *options, base or EMPTY_TREE, commit, "--", *pathspecs
    )


def _list_diff_lines_without_headers(part: bytes) -> list[str]:
    """Return the lines of one file's diff, without the headers that repeat its name."""
    header, marker, hunks = part.decode(errors="backslashreplace").partition("\n@@")
    header_lines = [
        line for line in header.split("\n") if not line.startswith(("index ", "--- ", "+++ "))
    ]
    return ("\n".join(header_lines) + marker + hunks).removesuffix("\n").split("\n")
