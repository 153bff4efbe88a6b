"""What pull requests and feedback mean for candidates, in the cases that runs rarely reach."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from waggle.base.shared_types import PullState
from waggle.workqueue.integration.forge_state import (
    ForgeRecords,
    apply_pull_requests,
    compute_revisions,
)
from waggle.workqueue.integration.model import Attempt, QueuedCandidate
from waggle.workqueue.records.forge import StoredPull
from waggle.workqueue.records.forge_entries import FeedbackSource, ForgeFeedback, ForgePull
from waggle.workqueue.settings.ci_files import filter_ci_paths

CANDIDATES = {
    name: QueuedCandidate(id=name, task="t", at=1, base="", commit="", author="d/a", accepted=True)
    for name in ("old", "new", "runner-up")
}
ATTEMPT = Attempt(task="t", replica="d", slot=2, agent="a", vendor="a", at=2, candidate="new")


def build_pull(
    state: PullState, *, withdrawn: bool = False, taken_over: bool = False
) -> StoredPull:
    body = ForgePull(task="t", number=1, branch="b", candidate="old", state=state)
    return StoredPull(replace(body, withdrawn=withdrawn, taken_over=taken_over), 5 << 16)


def build_feedback(source: FeedbackSource) -> ForgeFeedback:
    return ForgeFeedback(task="t", candidate="old", pull=1, feedback_key=source, source=source)


@pytest.mark.parametrize(
    ("pull", "eligible"),
    [
        (build_pull("open"), {"new", "runner-up"}),
        (build_pull("closed"), {"runner-up"}),
        (build_pull("closed", withdrawn=True), {"new", "runner-up"}),
        (build_pull("merged"), {"old", "runner-up"}),
    ],
)
def test_pull_request_decides_for_a_revision_that_was_not_pushed_yet(
    pull: StoredPull, eligible: set[str]
) -> None:
    decided = apply_pull_requests(CANDIDATES, [pull], {"new": "old"})
    assert {item.id for item in decided.values() if item.is_eligible_for_branch} == eligible


@pytest.mark.parametrize(
    "attempt", [replace(ATTEMPT, rebases="old"), replace(ATTEMPT, revises="old")]
)
def test_unanswered_review_follows_the_candidate_but_ci_does_not(attempt: Attempt) -> None:
    records = ForgeRecords(feedback=[build_feedback("ci"), build_feedback("review")])
    revisions = compute_revisions(records, CANDIDATES, [attempt])
    assert revisions == {"new": (build_feedback("review"),)}


@pytest.mark.parametrize(
    "pull", [build_pull("closed"), build_pull("merged"), build_pull("open", taken_over=True)]
)
def test_feedback_ends_with_its_pull_request(pull: StoredPull) -> None:
    records = ForgeRecords(pulls=[pull], feedback=[build_feedback("review")])
    assert compute_revisions(records, CANDIDATES, []) == {}


def test_ci_files_are_recognized() -> None:
    paths = [
        ".github/workflows/ci.yml", ".gitlab-ci.yml", "ci/test.gitlab-ci.yml", "ci/Jenkinsfile",
        ".forgejo/workflows/a.yaml", ".circleci/config.yml",
    ]  # fmt: skip
    assert set(filter_ci_paths([*paths, "README.md", ".github/CODEOWNERS"])) == set(paths)


def test_contents_that_an_invited_worker_recorded_are_checked_like_its_own_work() -> None:
    pull = build_pull("open")
    body = replace(pull.body, base="fork", commit="theirs")
    shared = apply_pull_requests(CANDIDATES, [replace(pull, body=body, is_from_invited=True)], {})
    assert (shared["old"].commit, shared["old"].is_from_invited) == ("theirs", True)
    assert shared["new"] == CANDIDATES["new"]
