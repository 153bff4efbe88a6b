"""One candidate's own change, against its own base, for the pages that show it in one column."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.shared_types import ReviewDiff
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.candidates import get_task_id
from waggle.core.winners import leaderboard
from waggle.interfaces.commands.results import lookup
from waggle.interfaces.web import diff_view
from waggle.interfaces.web.compare_page import decode_candidate_text
from waggle.interfaces.web.diff_view import SideBySide
from waggle.interfaces.web.site import PageRequest, PageView
from waggle.testrunner.changes.path_classifier import is_test_path
from waggle.workqueue.decisions.review_diffs import read_review_diff
from waggle.workqueue.decisions.selection import resolve_candidate_revision

if TYPE_CHECKING:
    from waggle.interfaces.commands.context import Context

INDEX_MAX = 10**6
"""The highest number of a file, or of a part of one, that a URL can ask for."""


class ShownChange(Struct, frozen=True, kw_only=True):
    """A candidate that a button on the page would take."""

    task: str
    candidate: BallotCandidate
    diff: SideBySide | None = None
    """None if the candidate is a text, or if its files cannot be read."""
    text: str = ""
    error: str = ""
    test_paths: frozenset[str] = frozenset()
    test_diff: ReviewDiff | None = None
    """The changes to test files, if `diff` leaves some of them out."""
    is_revert: bool = False
    """Whether `diff` takes the candidate out again."""


def build_diff_page(context: Context, request: PageRequest) -> PageView:
    """Build the page with a diff that another page has folded, or with a part of one file."""
    candidate = lookup.load_candidate(context, request.path["candidate"], with_track_records=False)
    file = None
    if request.get_query_param("file"):
        file = request.get_query_int("file", 0, INDEX_MAX)
    change = read_change(
        context,
        candidate,
        file=file,
        part=request.get_query_int("part", 0, INDEX_MAX),
        is_revert=bool(request.get_query_param("revert")),
    )
    task = context.resolve_task(change.task)
    values = {"change": change, "task": task}
    return PageView(template="diff.html", title=task.body.title, values=values)


def read_change(
    context: Context,
    candidate: BallotCandidate,
    *,
    file: int | None = None,
    part: int = 0,
    is_revert: bool = False,
) -> ShownChange:
    """Return the diff of `candidate`, or only the `part` of its file with the index `file`."""
    task = get_task_id(context.space.refresh_view(), candidate.id)
    try:
        leaderboard.require_candidate_files(context.space, candidate)
        commit = resolve_candidate_revision(context.space, candidate)
        if commit is None:
            return ShownChange(
                task=task, candidate=candidate, text=decode_candidate_text(candidate)
            )
        before, after = candidate.base, commit
        if is_revert and candidate.base:
            before, after = commit, candidate.base
        diff = diff_view.build_side_by_side(
            context.repository.common_dir, before, (after, None), file=file, part=part
        )
    except WaggleError as error:
        problem = f"{error.message}. {error.next_step}"
        return ShownChange(task=task, candidate=candidate, error=problem)
    edited = candidate.verdict.edited_tests if candidate.verdict else ()
    tests = [file for file in diff.files if file.path in edited or is_test_path(file.path)]
    test_paths = frozenset(file.path for file in tests)
    # A test is easier to judge after the code that it tests.
    files = sorted(diff.files, key=lambda file: file.path in test_paths and not file.warning)
    test_diff = None
    # A large file must not push a weakened assertion out of sight.
    if diff.part is None and not is_revert and any(file.is_cut for file in tests):
        space, repository = context.space, context.repository
        test_diff = read_review_diff(space, repository, candidate.id, candidate.verdict)
    return ShownChange(
        task=task,
        candidate=candidate,
        diff=replace(diff, files=files),
        test_paths=test_paths,
        test_diff=test_diff,
        is_revert=is_revert,
    )
