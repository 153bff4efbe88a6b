"""Which changes in review are held by the project, and which by their own content."""

import pytest

from waggle.core.votes.verdicts import Verdict
from waggle.workqueue.integration.landing_rules import LandingRules
from waggle.workqueue.integration.model import QueuedCandidate, QueuedTask, QueueState
from waggle.workqueue.settings.policy import WorkPolicy

OWN = Verdict(kind="needs_review", reason="weakens tests")
UNTESTED = Verdict(kind="needs_review", reason="no test read it", is_untested=True)
UNEXCUSED = Verdict(kind="verified", unexcused_failures=("test_db",))


@pytest.mark.parametrize(
    ("policy", "in_review", "accepted", "expected"),
    [
        (WorkPolicy(), [OWN, OWN], [], ""),
        (WorkPolicy(), [OWN, UNEXCUSED], [], "holding 1 change for approval, because some tests"),
        (WorkPolicy(known_failures=("test_db",)), [UNEXCUSED], [], ""),
        (WorkPolicy(), [UNTESTED], [], ""),
        (WorkPolicy(), [UNTESTED, UNTESTED], [], "last 2 changes wait for approval"),
        (WorkPolicy(), [UNTESTED, UNTESTED], [Verdict(kind="verified")], ""),
        (None, [OWN], [], "is invalid"),
        (None, [], [], ""),
    ],
)
def test_a_shared_hold_is_told_from_a_changes_own(policy, in_review, accepted, expected):
    candidates = [
        QueuedCandidate(id=str(at), task="", at=at, base="", commit="", author="", verdict=verdict)
        for at, verdict in enumerate([*in_review, *accepted])
    ]
    queue = QueueState(tasks={}, candidates={item.id: item for item in candidates})
    rules = LandingRules(None, queue, "")
    vars(rules)["_policy"] = policy  # in place of a repository that has it
    reason = rules.explain_shared_hold(candidates[: len(in_review)])
    assert expected in reason
    assert bool(reason) == bool(expected)


@pytest.mark.parametrize("is_from_invited", [False, True])
@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("app.py", ""),
        ("deploy/a", "edits deploy/a,"),
        (".waggle.toml", "edits .waggle.toml,"),
    ],
)
def test_the_changed_paths_decide_although_a_worker_reported_no_review(
    path, expected, is_from_invited
):
    candidate = QueuedCandidate(
        id="c", task="t", at=1, base="", commit="", author="", is_from_invited=is_from_invited
    )
    queue = QueueState(tasks={"t": QueuedTask(id="t", at=0, title="")}, candidates={"c": candidate})
    rules = LandingRules(None, queue, "")
    vars(rules)["_policy"] = WorkPolicy(review=("deploy/**",))
    reason = rules.explain_required_review(candidate, [path])
    assert expected in reason
    assert bool(reason) == bool(expected)
