"""The one rule for what may land without a person, which races, queues and forges all apply.

It judges a candidate by what it changes and by the target's current settings, whatever the device
that made it reported.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import cached_property

from msgspec.structs import replace

from waggle.base.errors import InvalidError, WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.globs import filter_matching_paths, filter_protected_paths
from waggle.base.utils.text import (
    format_count,
    format_test_names,
    format_truncated_list,
    join_sentences,
    shorten_id,
)
from waggle.core.votes.stored_reasons import explain_reason, explain_verdict
from waggle.core.votes.verdicts import Verdict, format_verdict_label
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.testrunner.runs.settings import Excuses
from waggle.workqueue.integration.branch import Branch, build_branches
from waggle.workqueue.integration.model import GoalClaims, QueuedCandidate, QueueState
from waggle.workqueue.settings.ci_files import explain_ci_change
from waggle.workqueue.settings.policy import POLICY_FILE, WorkPolicy, read_policy


def _explain_unaccepted_verdict(verdict: Verdict) -> str:
    label = format_verdict_label(verdict)
    summary = f"This change needs approval, because its verdict is “{label}”."
    return join_sentences(summary, explain_verdict(verdict))


class LandingRules:
    """What a candidate must satisfy to land on the commit `onto`."""

    def __init__(self, repository: Repository, queue_state: QueueState, onto: str) -> None:
        self._repository = repository
        self._tasks = queue_state.tasks
        self._candidates = queue_state.candidates
        self._expected_failures = queue_state.expected_failures
        self._goals = queue_state.goals
        self._onto = onto

    @cached_property
    def _policy(self) -> WorkPolicy | None:
        try:
            return read_policy(self._repository, self._onto)
        except InvalidError:  # the file is not a valid policy
            return None

    def explain_required_review(self, candidate: QueuedCandidate, paths: Collection[str]) -> str:
        """Return why `candidate` needs a review if it changes `paths`, or "" if it needs none."""
        task = self._tasks.get(candidate.task)
        if candidate.review:
            return candidate.review
        # The reviewer may yet accept the verdict, and nothing merges the candidate until then.
        if candidate.verdict and not (
            candidate.verdict.is_accepted or candidate.lacks_agent_review
        ):
            return _explain_unaccepted_verdict(candidate.verdict)
        if task is not None and task.requires_review:
            return "The task requires approval before its change can land."
        if candidate.published_change and not candidate.is_from_invited:
            # What people push to a pull request is reviewed on the forge.
            paths = MergeCache(self._repository).get_changed_paths(*candidate.published_change)
        if self._policy is None:
            return (
                f"This change needs approval, because {POLICY_FILE} is invalid, so waggle cannot "
                "tell which files may change without one."
            )
        reason = self._policy.explain_required_review(sorted(paths))
        reason = reason or self._explain_frozen_files(candidate, sorted(paths))
        reason = reason or self._explain_unexcused_failures(candidate, self._policy)
        if not reason and task is not None and task.is_from_forge:
            reason = explain_ci_change(sorted(paths))
        if not reason and not candidate.lacks_agent_review:  # that review will grade it
            reason = self._policy.explain_risk_hold(candidate.risk)
        return reason

    def explain_shared_hold(self, in_review: Sequence[QueuedCandidate]) -> str:
        """Return why the project, and not their own content, holds changes `in_review`, or ""."""
        if not in_review:
            return ""
        if self._policy is None:
            return (
                f"Every change waits for approval, because {POLICY_FILE} is invalid on the branch "
                "that the changes are for. To see the mistake, run `waggle next`. Then commit a "
                "correction to that branch, and push it if there is a remote."
            )
        failures = [self._list_unexcused_failures(item, self._policy) for item in in_review]
        if held := [names for names in failures if names]:
            return (
                f"waggle is holding {format_count(len(held), 'change')} for approval, because "
                "some tests already fail on the branch that the changes are for, and so cannot "
                f"check them: {format_test_names(held[0], 3)}. To see why they fail, run `waggle "
                "doctor`. Either correct the test setup, or commit the `known_failures` line "
                f"that it prints to {POLICY_FILE} on that branch. Then run the command again."
            )
        # One change that no test saw may be unusual. If all are like that, the tests are blind.
        verdicts = [item.verdict for item in in_review if item.verdict]
        untested = [verdict for verdict in verdicts if verdict.is_untested]
        if len(untested) == len(in_review) > 1 and not self._has_accepted_change_since(in_review):
            return join_sentences(
                f"The last {len(untested)} changes wait for approval, because the tests could not "
                "check any of them.",
                f"The reason for the first one: {explain_reason(untested[0].reason)}",
                "To check the test setup, run `waggle doctor`. To list the changes that you can "
                "approve, run `waggle status`.",
            )
        return ""

    def _has_accepted_change_since(self, candidates: Sequence[QueuedCandidate]) -> bool:
        """Return whether the tests have accepted any code since the first of `candidates`."""
        first_at = min(item.at for item in candidates)
        later = [item.verdict for item in self._candidates.values() if item.at > first_at]
        return any(verdict and verdict.kind in {"verified", "unverified"} for verdict in later)

    def _explain_frozen_files(self, candidate: QueuedCandidate, paths: Sequence[str]) -> str:
        """Return which of `paths` belong to the test of a goal, or "" if none does."""
        for goal in self._goals:
            # Ending a goal must not release an edit that was made to meet it.
            if not (goal.is_open or candidate.task in goal.tasks):
                continue
            frozen = set(filter_protected_paths(paths, goal.frozen))
            frozen.update(_list_edited_failing_tests(candidate, goal))
            frozen.difference_update(filter_matching_paths(paths, goal.work))
            edited = {path for path in frozen if not self._only_adds_tests(candidate, path)}
            edited.update(filter_protected_paths(paths, goal.protect))
            if edited:
                names = format_truncated_list(sorted(edited), 3)
                return (
                    "This change needs approval, because it edits files that belong to the test "
                    f"of the goal {shorten_id(goal.question)}: {names}."
                )
        return ""

    def _only_adds_tests(self, candidate: QueuedCandidate, path: str) -> bool:
        # Imported lazily, because it loads every ecosystem, and `status` may rebuild the queue.
        from waggle.testrunner.changes.commit_files import CommitFiles
        from waggle.testrunner.changes.path_classifier import is_test_path

        if candidate.verdict and path in candidate.verdict.extended_tests:
            return True
        return is_test_path(path) and path not in CommitFiles(self._repository, self._onto).entries

    def _list_unexcused_failures(self, candidate: QueuedCandidate, policy: WorkPolicy) -> list[str]:
        excuses = Excuses(known_failures=policy.known_failures, expected=self._expected_failures)
        names = candidate.verdict.unexcused_failures if candidate.verdict else ()
        return [name for name in names if not excuses.is_listed(name)]

    def _explain_unexcused_failures(self, candidate: QueuedCandidate, policy: WorkPolicy) -> str:
        unlisted = self._list_unexcused_failures(candidate, policy)
        if not unlisted:
            return ""
        return (
            "This change needs approval, because some tests already fail without it and so could "
            f"not check it: {format_test_names(unlisted, 3)}. They are not listed under "
            f"`known_failures` in {POLICY_FILE}. To see why they fail, run `waggle doctor`."
        )


def _list_edited_failing_tests(candidate: QueuedCandidate, goal: GoalClaims) -> list[str]:
    """Return the test files that `candidate` edits, and whose tests `goal` is to make pass."""
    edited = candidate.verdict.edited_tests if candidate.verdict else ()
    return [
        path for path in edited if any(map(Excuses(expected=(path,)).is_expected, goal.failing))
    ]


def build_checked_branches(
    repository: Repository,
    merge_cache: MergeCache,
    queue_state: QueueState,
    onto: str,
    history: Sequence[str],
) -> tuple[QueueState, Branch, Branch]:
    """Do what `build_branches` does, and also return the queue with the reviews that it lacked."""
    rules, landed = LandingRules(repository, queue_state, onto), frozenset(history)
    unchecked = {
        item.id: item
        for item in queue_state.candidates.values()
        if item.is_eligible_for_branch
        and not item.review
        and item.id not in landed
        and (task := queue_state.tasks.get(item.task))
        and not (task.dropped or task.is_withheld)
    }
    merge_cache.prefetch_diffs([(item.base, item.commit) for item in unchecked.values()])
    changed: dict[str, Collection[str]] = {}
    for item in unchecked.values():
        with suppress(WaggleError):  # then it cannot be merged either
            changed[item.id] = merge_cache.get_changed_paths(item.base, item.commit)
    queue_state = _add_reviews(queue_state, rules, changed)
    while True:
        accepted, with_review = build_branches(merge_cache, queue_state, onto, history)
        # A merge follows renames, so it can change other paths than the candidate's own diff.
        merged = {
            commit.candidate: paths
            for commit in with_review.commits
            if commit.candidate in unchecked
            and (paths := {change.path for change in commit.new_commit.changes})
            != changed.get(commit.candidate)
        }
        checked = _add_reviews(queue_state, rules, merged)
        if checked is queue_state:
            return queue_state, accepted, with_review
        queue_state = checked


def _add_reviews(
    queue_state: QueueState, rules: LandingRules, changed: Mapping[str, Collection[str]]
) -> QueueState:
    """Hold the candidates whose `changed` paths need a review. Return `queue_state` if none do."""
    held = {
        item.id: replace(item, review=reason)
        for item in map(queue_state.candidates.__getitem__, changed)
        if not item.review and (reason := rules.explain_required_review(item, changed[item.id]))
    }
    return (
        replace(queue_state, candidates={**queue_state.candidates, **held}) if held else queue_state
    )
