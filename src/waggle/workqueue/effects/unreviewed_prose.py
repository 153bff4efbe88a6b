"""Warns whoever approves an effect that a dependency was finished with unreviewed prose.

An agent that gives up and leaves NOTES.md finishes its task if there is no reviewer. Documentation
is deployed in the same way, so only a person can tell the two apart. The warning is not one of a
request's terms, and therefore ends no approval.
"""

from __future__ import annotations

from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_count, format_truncated_list, quote_untrusted, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.tasks import Task, find_task, read_task_fields
from waggle.core.votes import rulings
from waggle.core.votes.briefings import select_unreviewed
from waggle.core.votes.candidates import LandableCandidate, list_landable
from waggle.core.votes.verdicts import Verdict, read_verdicts
from waggle.isolation.worktree import commits
from waggle.testrunner.changes.path_classifier import PathClassifier, is_prose
from waggle.workqueue.integration.goal_outcomes import list_needed_work

CHANGES_SHOWN_MAX = 3
PATHS_SHOWN_MAX = 3
NAME_CHARS_MAX = 40


def describe_unreviewed_prose(space: LocalSpace, task: Task) -> str:
    """Return a warning about the changes that the effect of `task` depends on, or ""."""
    view = space.read_snapshot()
    changes = _list_unapproved_results(space, list_needed_work(space, [task]))
    unreviewed = set(select_unreviewed(view, [change.id for change in changes]))
    verdicts = read_verdicts(view, unreviewed)
    warnings = []
    for change in changes:
        if change.id not in unreviewed:
            continue
        if content := _describe_content(space, change, verdicts.get(change.id)):
            title = quote_untrusted(find_task(view.db, change.task).body.title, NAME_CHARS_MAX)
            warnings.append(
                f"Nobody has reviewed the change for the task {title} "
                f"({shorten_id(change.task)}), and it {content}. Check that this is what you "
                "asked for."
            )
    shown = warnings[:CHANGES_SHOWN_MAX]
    if len(warnings) > len(shown):
        shown.append(
            f"The same is true of {format_count(len(warnings) - len(shown), 'more change')}."
        )
    return " ".join(shown)


def _list_unapproved_results(space: LocalSpace, tasks: list[str]) -> list[LandableCandidate]:
    """Return the changes that may have finished `tasks`, unless a person has decided on them."""
    view = space.read_snapshot()
    rejected = rulings.get_rejection_times(view.db, tasks)
    results = []
    for change in list_landable(view, tasks):
        # A task that was marked as done names no candidate, so any of them may be meant.
        named = get_task_state_candidate(read_task_fields(view.db, change.task, "state"))
        if (named and named != change.id) or change.id in rejected:
            continue
        approved = {ruling.candidate for ruling in rulings.list_for_task(view.db, change.task)}
        if change.id not in approved:
            results.append(change)
    return results


def _describe_content(space: LocalSpace, change: LandableCandidate, verdict: Verdict | None) -> str:
    """Return what the unreviewed `change` consists of, or "" if that needs no warning."""
    if verdict and verdict.kind in {"verified", "failed"}:
        return ""  # A test has shown what it does, or it has not finished its task.
    changes_no_code = verdict is not None and verdict.kind == "no_code_change"
    try:
        files = commits.list_file_changes(space.repository, change.base, change.commit)
    except WaggleError:  # Its commit may not have arrived, unlike its verdict.
        return "changes no code" if changes_no_code else ""
    paths = [commits.to_display_path(file.path) for file in files]
    names = format_truncated_list(paths, PATHS_SHOWN_MAX, NAME_CHARS_MAX)
    if paths and all(map(_is_documentation, paths)):
        return f"changes only documentation ({names})"
    if changes_no_code:
        return f"changes no code ({names or 'no files'})"
    return ""


def _is_documentation(path: str) -> bool:
    # Only the classifier knows that requirements.txt or a test's expected.txt is not prose.
    is_work = PathClassifier(paths=frozenset()).is_candidate_work(path)
    return is_work and is_prose(path, frozenset())
