"""The pull request planner as a table."""

from typing import Any

import pytest
from msgspec.structs import replace

from waggle.forge.feedback import list_failing_checks
from waggle.forge.model import CiCheck, CommitStatus, PullRequest, Review
from waggle.forge.pull_description import wrap_text
from waggle.forge.pull_model import (
    BATCH_BRANCH,
    STATUS_NAME,
    BranchChange,
    BranchHead,
    Lane,
    ObservedPull,
    Offer,
    PullsState,
)
from waggle.forge.pull_planner import plan_pulls
from waggle.workqueue.records.forge_entries import FeedbackSource, ForgeFeedback, ForgePull
from waggle.workqueue.settings.forge_settings import ForgeSettings

SETTINGS = ForgeSettings(
    kind="gitea", url="https://forge.test", repository="a/b", ignore_checks=("*/cla",)
)
BRANCH = "waggle/issue-1"
OFFER, REVISION = (
    Offer(changes=(BranchChange("t", "a1"),)),
    Offer(changes=(BranchChange("t", "a2"),)),
)
LARGER = Offer(changes=(*OFFER.changes, BranchChange("u", "b1")))
HEAD = BranchHead(commit="h", changes=OFFER.changes)
PULL = PullRequest(
    number=7, title="", body=wrap_text(OFFER, ""), branch=BRANCH, base="main", head="h"
)
RECORD = ForgePull(task="t", candidate="a1", number=7, branch=BRANCH, head="h")
RED, RUNNING = CiCheck(name="unit", state="failure"), CiCheck(name="lint", state="pending")
CONFLICT = CiCheck(name=STATUS_NAME, state="failure", description="conflicts with main")
TESTED = CommitStatus(name=STATUS_NAME, state="success", description="tested")
REQUEST = Review(id="1", author="ann", state="changes_requested", body="No")
APPROVAL = Review(id="2", author="ann", state="approved")

NOTE, OPEN = "record its state", f"open a pull request for {BRANCH}"
PUSH, DESCRIBE = f"push a1 to the branch {BRANCH}", "update the description"
SEND_CI, SEND_REVIEW = (f"send the {x} to the agent" for x in ("failing CI", "requested changes"))
LABEL, ASK = "add the label needs-human", "comment that it needs a person"
HINT = "comment that comments need `/waggle` to start a revision"
TAKE_OVER = [NOTE, "comment that waggle leaves it to a person"]


def make_lane(
    *, pull: PullRequest | None = PULL, head: BranchHead | None = HEAD, **fields: object
) -> Lane:
    """Return a lane whose pull request is up to date, apart from the arguments."""
    names = fields.keys() & set(ObservedPull.__struct_fields__)
    observed = ObservedPull(pull=pull or PULL, head=head or BranchHead(commit="h"))
    observed = replace(observed, **{name: fields.pop(name) for name in names})
    lane = Lane(branch=BRANCH, issue=1, offer=OFFER, remote_head=head)
    if pull is not None:
        lane = replace(lane, pulls=(observed,), records=(RECORD,))
    return replace(lane, **fields)


def make_rounds(source: FeedbackSource, *candidates: str) -> dict[str, Any]:
    entries = (
        ForgeFeedback(task="t", candidate=name, pull=7, feedback_key=name, source=source)
        for name in candidates
    )
    return {"feedback": tuple(entries)}


def describe_plan(*lanes: Lane, **state: Any) -> list[str]:
    plan = plan_pulls(PullsState(target="main", lanes=lanes, **state), SETTINGS)
    descriptions = (action.describe() for action in plan.actions)
    return [NOTE if text.startswith(NOTE) else text for text in descriptions]


def test_recording_names_the_state() -> None:
    lane = make_lane(checks=(RED,), reviews=(REQUEST,))
    first, *_ = plan_pulls(PullsState(target="main", lanes=(lane,)), SETTINGS).actions
    assert first.describe() == f"{NOTE} (open, CI failed, changes requested)"


CASES: dict[str, tuple[Lane, list[str]]] = {
    "up to date": (make_lane(), []),
    "new": (make_lane(pull=None, head=None), [PUSH, OPEN]),
    "pushed before a kill": (make_lane(pull=None), [OPEN]),
    "merge not fetched": (make_lane(pull=None, records=(replace(RECORD, state="merged"),)), []),
    "revised while CI is red": (
        make_lane(offer=REVISION, checks=(RED,)),
        [NOTE, f"push a2 to the branch {BRANCH}", DESCRIBE],
    ),
    "description removed": (make_lane(pull=replace(PULL, body="Mine")), []),
    "conflict": (make_lane(head=replace(HEAD, has_conflicts=True)), [PUSH]),
    "being rebased": (make_lane(head=replace(HEAD, has_conflicts=True), offer=None), []),
    "branch deleted": (make_lane(head=None), [PUSH]),
    "force-pushed": (
        make_lane(head=BranchHead(commit="x", is_own=False), offer=REVISION),
        [NOTE, f"push a2 to the branch {BRANCH}", DESCRIBE],
    ),
    "changed by a person": (
        make_lane(head=replace(HEAD, shared=("b", "c")), offer=None, reviews=(REQUEST,)),
        ["record what others have pushed"],
    ),
    "other base": (make_lane(pull=replace(PULL, base="v1")), TAKE_OVER),
    "dropped after a person's push": (
        make_lane(head=replace(HEAD, shared=("b", "c")), offer=None, withdrawal="gone",
                  records=(replace(RECORD, base="b", commit="c"),)),
        TAKE_OVER,
    ),
    "merged into another base": (
        make_lane(pull=replace(PULL, base="v1", state="merged")),
        ["record that it was merged"],
    ),
    "reopened and merged": (
        make_lane(pull=replace(PULL, state="merged"), records=(replace(RECORD, state="closed"),)),
        ["record that it was merged"],
    ),
    "red": (make_lane(checks=(RED,)), [NOTE, SEND_CI]),
    "red but running": (make_lane(checks=(RED, RUNNING)), [NOTE]),
    "red on an older head": (make_lane(pull=replace(PULL, head="old"), checks=(RED,)), [NOTE]),
    "own status is no CI, and is cleared": (
        make_lane(checks=(CONFLICT,)),
        ['set the commit status to "no known conflict; not yet tested with others"'],
    ),
    "status": (make_lane(status=TESTED), ['set the commit status to "tested"']),
    "status not possible": (make_lane(status=TESTED, can_set_status=False), []),
    "request": (make_lane(reviews=(REQUEST,)), [NOTE, SEND_REVIEW]),
    "request without text": (make_lane(reviews=(replace(REQUEST, body=""),)), [NOTE, HINT]),
    "request, then approval": (make_lane(reviews=(REQUEST, APPROVAL)), [NOTE]),
    "request, and another's approval": (
        make_lane(reviews=(REQUEST, replace(APPROVAL, author="bob"))),
        [NOTE, SEND_REVIEW],
    ),
    "red behind an approval gate": (
        make_lane(checks=(RED, replace(RUNNING, needs_person=True))), [NOTE, SEND_CI]
    ),
    "red, and an ignored check is pending": (
        make_lane(checks=(RED, replace(RUNNING, name="license/CLA"))), [NOTE, SEND_CI]
    ),
    "only an ignored check is red": (make_lane(checks=(replace(RED, name="license/cla"),)), []),
    "batch grows": (
        make_lane(issue=None, branch=BATCH_BRANCH, offer=LARGER),
        [f"push a1, b1 to the branch {BATCH_BRANCH}", DESCRIBE],
    ),
    "approved batch": (make_lane(issue=None, offer=LARGER, reviews=(APPROVAL,)), [NOTE]),
    "red batch that names no file": (
        make_lane(issue=None, offer=LARGER, head=replace(HEAD, changes=LARGER.changes),
                  checks=(RED,), ci_log="out of memory", paths_by_task={"t": frozenset({"a.py"})}),
        [LABEL, NOTE, DESCRIBE, ASK],
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", CASES)
def test_plan(name: str) -> None:
    lane, expected = CASES[name]
    assert describe_plan(lane) == expected


@pytest.mark.parametrize(
    ("state", "sent"),
    [
        (make_rounds("ci", "x"), None),
        (make_rounds("ci", "x", "a1"), None),
        (make_rounds("ci", "x", "y"), SEND_REVIEW),
        (make_rounds("review", "x", "y"), None),
        (make_rounds("review", "x", "y", "z"), SEND_CI),
    ],
)
def test_a_cap_holds_back_only_its_own_source(state: dict[str, Any], sent: str | None) -> None:
    plan = describe_plan(make_lane(checks=(RED,), reviews=(REQUEST,)), **state)
    both = "send the failing CI and the requested changes to the agent"
    assert plan == ([LABEL, NOTE, sent, ASK] if sent else [NOTE, both])


def test_cancelled_jobs_give_way_to_the_failure() -> None:
    cancelled = replace(RED, name="other", is_cancelled=True)
    assert list_failing_checks((cancelled, RED), SETTINGS) == [RED]
    assert list_failing_checks((cancelled,), SETTINGS) == [cancelled]


def test_limit_counts_open_and_unreadable_pull_requests() -> None:
    waiting = [make_lane(pull=None, branch=f"waggle/issue-{number}") for number in range(2, 9)]
    assert len(describe_plan(*waiting)) == 5
    assert len(describe_plan(*waiting, make_lane(), unobserved_count=2)) == 2
