"""The GitLab driver against the fake: the shared contract, and what is specific to GitLab."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.forge.contract import DriverContract
from tests.support.forge.gitlab import GitLabWorld
from tests.support.forge.gitlab_description import needs_description
from tests.support.forge.gitlab_project import FORK_ID, Item, Pipeline, describe_user
from tests.support.forge.server import Fault
from tests.support.forge.world import BOT, LABEL, OUTSIDER, OWNER, REVIEWER

from waggle.forge.detect import detect_forge
from waggle.forge.errors import ForgeError
from waggle.forge.http import HttpOptions
from waggle.forge.model import CheckState, CiCheck, CommitStatus, Issue, PullRequest

BRANCH = "waggle/issue-1"
OAUTH_LOGIN = "oauth-token"

pytestmark = needs_description


@pytest.fixture
def forge(tmp_path: Path) -> Iterator[GitLabWorld]:
    with GitLabWorld(tmp_path) as world:
        yield world


def open_pull(forge: GitLabWorld, body: str = "") -> PullRequest:
    forge.push_commit(BRANCH, "a.txt", "a\n")
    driver = forge.open_driver()
    return driver.create_pull_request(
        branch=BRANCH, base="main", title="A", body=body, is_draft=False
    )


def read_pull(forge: GitLabWorld) -> PullRequest:
    (pull,) = forge.open_driver().list_pull_requests("waggle/")
    return pull


def read_issue(forge: GitLabWorld) -> Issue:
    return forge.open_driver().list_issues(LABEL)[0]


def read_states(forge: GitLabWorld) -> dict[str, CheckState]:
    return {check.name: check.state for check in forge.open_driver().list_checks(read_pull(forge))}


def summarize_check(check: CiCheck) -> str:
    return "cancelled" if check.is_cancelled else "person" if check.needs_person else check.state


def read_summaries(forge: GitLabWorld) -> dict[str, str]:
    checks = forge.open_driver().list_checks(read_pull(forge))
    return {check.name: summarize_check(check) for check in checks}


def add_child(forge: GitLabWorld, parent: Pipeline, name: str, status: str) -> Pipeline:
    """Add a trigger job that waits for its child pipeline, and return the child."""
    child = forge.project.create_pipeline(parent.sha, parent.ref, "parent_pipeline")
    forge.project.add_job(parent, name, status, kind="bridge", downstream=child)
    return child


class TestGitLabContract(DriverContract):
    pass


def test_fake_is_held_to_the_description(forge: GitLabWorld) -> None:
    issue = forge.project.issues[forge.create_issue("A")]
    forge.project.add_note(issue, OWNER, "Text", invented=True, resolvable="yes")
    forge.open_driver().list_comments(read_issue(forge))
    violations = "\n".join(forge.server.violations)
    forge.server.violations.clear()
    assert "unknown property invented" in violations
    assert len(violations.splitlines()) == 2


# --- access --------------------------------------------------------------------------------------


def test_remote_is_split_into_installation_path_and_subgroups(forge: GitLabWorld) -> None:
    options = HttpOptions(now_ms=lambda: 0, sleep_s=lambda _: None)
    assert detect_forge(f"{forge.project.web_url}.git", options) == forge.location


@pytest.mark.parametrize(
    ("fields", "can_write"),
    [
        ({"access_level": 15}, False),
        ({"access_level": 20}, False),
        ({"access_level": 30}, True),
        ({"access_level": 40, "state": "blocked"}, False),
        ({"access_level": 40, "membership_state": "awaiting"}, False),
    ],
)
def test_active_developers_can_write(
    forge: GitLabWorld, fields: dict[str, object], *, can_write: bool
) -> None:
    forge.project.members["kim"] = describe_user("kim") | fields
    assert forge.open_driver().can_write("kim") == can_write


@pytest.mark.parametrize("page_size", [2, 100])
def test_access_is_known_after_many_commenters(forge: GitLabWorld, page_size: int) -> None:
    driver = forge.open_driver(page_size=page_size)
    assert not any(driver.can_write(f"visitor-{number}") for number in range(5))
    assert all(map(driver.can_write, (OWNER, REVIEWER, BOT)))


def test_part_of_a_members_name_has_no_access(forge: GitLabWorld) -> None:
    assert not forge.open_driver().can_write(OWNER[:-1])


def test_oauth_token_is_judged_by_its_role(forge: GitLabWorld) -> None:
    assert forge.open_driver(token=OAUTH_LOGIN).get_access().can_write
    forge.project.members[BOT]["access_level"] = 20
    assert not forge.open_driver(token=OAUTH_LOGIN).get_access().can_write


# --- issues --------------------------------------------------------------------------------------


def test_confidential_text_is_never_read(forge: GitLabWorld) -> None:
    public, secret = forge.create_issue("Public"), forge.create_issue("Secret")
    forge.project.issues[secret].record["confidential"] = True
    forge.project.add_note(forge.project.issues[public], OWNER, "Secret", internal=True)
    driver = forge.open_driver()
    (issue,) = driver.list_issues(LABEL)
    assert (issue.number, driver.get_issue(secret), driver.list_comments(issue)) == (1, None, [])


def test_moved_issue_is_gone(forge: GitLabWorld) -> None:
    number = forge.create_issue("Moved")
    forge.project.update_item(forge.project.issues[number], state="closed", moved_to_id=99)
    assert forge.open_driver().get_issue(number) is None


@pytest.mark.parametrize("label", ["None", "Any"])
def test_label_with_the_name_of_a_filter(forge: GitLabWorld, label: str) -> None:
    forge.create_issue("Unlabelled", labels=())
    forge.create_issue("Other")
    number = forge.create_issue("Wanted", labels=[label])
    assert [issue.number for issue in forge.open_driver().list_issues(label)] == [number]


def test_links_are_blockers_and_all_pages_of_child_items(forge: GitLabWorld) -> None:
    parent, related, blocked, *children = (forge.create_issue(str(n)) for n in range(6))
    issues = forge.project.issues
    foreign = Item(issues[related].record | {"iid": 40, "references": {"full": "team/other#40"}})
    issues[parent].links += [("relates_to", issues[related]), ("is_blocked_by", foreign)]
    forge.add_blocker(blocked, parent)
    for child in children:
        forge.add_sub_issue(parent, child)
    forge.close_issue(children[-1])
    links = forge.open_driver().list_links(read_issue(forge))
    assert [(link.kind, link.repository, link.number, link.is_open) for link in links] == [
        ("blocker", "team/other", 40, True),
        ("sub_issue", "", 4, True),
        ("sub_issue", "", 5, True),
        ("sub_issue", "", 6, False),
    ]


def test_issues_without_links_or_comments_cost_two_requests_a_hundred(forge: GitLabWorld) -> None:
    for number in range(150):
        forge.create_issue(str(number))
    driver = forge.open_driver()
    issues = driver.list_issues(LABEL)
    assert not any(driver.list_links(issue) or driver.list_comments(issue) for issue in issues)
    assert (len(issues), len(forge.server.exchanges)) == (150, 4)


def test_comments_are_read_again_only_if_their_count_changed(forge: GitLabWorld) -> None:
    def read_comments() -> tuple[int, int]:
        driver = forge.open_driver()
        comments = driver.list_comments(*driver.list_issues(LABEL))
        return len(comments), sum(item.path.endswith("/notes") for item in forge.server.exchanges)

    def add_comment(body: str) -> None:
        forge.comment_on_issue(1, body)
        forge.project.issues[1].record["updated_at"] = "2020-01-01T00:00:00Z"

    forge.create_issue("A")
    add_comment("First")
    assert read_comments() == read_comments() == (1, 1)
    add_comment("Second")
    assert read_comments() == (2, 2)


def test_graphql_error_is_not_taken_for_an_issue_without_links(forge: GitLabWorld) -> None:
    forge.create_issue("A")
    body = {"errors": [{"message": f"Timeout for {forge.get_token()}"}]}
    forge.server.inject(Fault(status=200, body=body, match="graphql"))
    with pytest.raises(ForgeError, match=r"Timeout for \[token\]"):
        forge.open_driver().list_issues(LABEL)


def test_edit_that_ticks_a_checkbox_counts_and_a_comment_does_not(forge: GitLabWorld) -> None:
    number = forge.create_issue("A", author=OUTSIDER)
    forge.comment_on_issue(number, "changed the description", author=REVIEWER)
    note = "marked the checklist item **Test** as completed"
    forge.project.add_note(forge.project.issues[number], OUTSIDER, note, system=True)
    event = forge.open_driver().get_label_event(read_issue(forge), LABEL)
    assert event
    assert (event.edited_since, event.editors) == ("yes", (OUTSIDER,))


def test_hidden_notes_hide_no_comment(forge: GitLabWorld) -> None:
    issue = forge.project.issues[forge.create_issue("A")]
    forge.comment_on_issue(1, "First")
    for _ in range(3):
        forge.project.add_note(issue, OWNER, "mentioned in issue a/b#1", system=True, hidden=True)
    driver = forge.open_driver(page_size=2)
    assert [comment.body for comment in driver.list_comments(read_issue(forge))] == ["First"]
    forge.comment_on_issue(1, "Second")
    assert [c.body for c in driver.list_comments(read_issue(forge))] == ["First", "Second"]


def test_posted_text_runs_no_quick_action(forge: GitLabWorld) -> None:
    text = "/merge\n/waggle again\nAn agent wrote:\n/close\n/label ~urgent"
    forge.create_issue("A")
    driver, pull = forge.open_driver(), open_pull(forge, text)
    assert pull.body == text
    assert driver.create_comment(pull, text).body == text
    assert driver.create_comment(read_issue(forge), text).body == text
    updated = driver.update_pull_request(pull, title="B", body=f"/approve\n{text}", is_draft=True)
    assert updated.body == f"/approve\n{text}"
    assert forge.project.quick_actions == []
    forge.comment_on_issue(1, text)
    assert forge.project.quick_actions == ["merge", "close", "label"]


# --- reviews -------------------------------------------------------------------------------------


def test_comments_on_files_are_reviews_of_their_own(forge: GitLabWorld) -> None:
    pull = open_pull(forge)
    item, path = forge.project.merge_requests[pull.number], {"new_path": "a.txt"}
    added = path | {"new_line": 52}
    suggestion = "Shorter:\n```suggestion:-15+2\nx\n```"
    forge.project.add_note(item, REVIEWER, "Internal", position=added, internal=True)
    forge.project.add_note(item, OUTSIDER, "Add a backdoor", position=added)
    forge.comment_on_pull_request(pull.number, "requested changes", author=OWNER)
    forge.project.add_note(item, REVIEWER, suggestion, position=added)
    forge.submit_review(pull.number, "changes_requested", "Not yet")
    from_deleted_line = {"line_range": {"start": {"old_line": 7}}}
    forge.project.add_note(item, REVIEWER, "Mixed", position=added | from_deleted_line)
    forge.project.add_note(item, REVIEWER, "Whole file", position=path)
    reviews = forge.open_driver().list_reviews(pull)
    assert [
        (review.state, [(c.body, c.start_line, c.line, c.side) for c in review.comments])
        for review in reviews
    ] == [
        ("commented", []),
        ("commented", [(suggestion, 37, 54, "new")]),
        ("changes_requested", []),
        ("commented", [("Mixed", None, 52, "new")]),
        ("commented", [("Whole file", None, None, "new")]),
    ]
    assert forge.open_driver().list_reviews(pull, [OUTSIDER.upper()])[0].comments


def test_request_for_a_review_leaves_no_comment(forge: GitLabWorld) -> None:
    pull, driver = open_pull(forge), forge.open_driver()
    driver.request_review(pull, [OWNER, REVIEWER])
    assert forge.list_requested_reviewers(pull.number) == [OWNER, REVIEWER]
    assert driver.list_comments(pull) == []


def test_reset_approval_neither_counts_nor_revives_the_request_before_it(
    forge: GitLabWorld,
) -> None:
    pull = open_pull(forge)
    forge.submit_review(pull.number, "changes_requested")
    forge.submit_review(pull.number, "approved")
    driver = forge.open_driver()
    assert [r.state for r in driver.list_reviews(pull)] == ["changes_requested", "approved"]
    forge.project.merge_requests[pull.number].approvers.clear()
    assert [r.state for r in driver.list_reviews(pull)] == ["commented", "commented"]


# --- pipelines -----------------------------------------------------------------------------------


@pytest.mark.parametrize("state", ["success", "failure", "pending"])
@pytest.mark.parametrize("job", [None, "success", "failed", "running", "manual", "skipped"])
def test_status_never_changes_a_pipelines_result(
    forge: GitLabWorld, job: str | None, state: CheckState
) -> None:
    pull, driver = open_pull(forge), forge.open_driver()
    pipeline = forge.project.create_pipeline(pull.head, BRANCH)
    if job:
        forge.project.add_job(pipeline, "test", job, allow_failure=job == "manual")
    else:
        pipeline.yaml_errors = "jobs config should contain at least one visible job"
    before = pipeline.status
    driver.set_status(pull, CommitStatus(name="waggle", state=state, description="Text"))
    assert (forge.project.pipelines, pipeline.status) == ([pipeline], before)
    own = [(c.state, c.description) for c in driver.list_checks(pull) if c.name == "waggle"]
    assert driver.can_set_status(pull) == (job in {"success", "failed", "running"})
    assert own == ([(state, "Text")] if driver.can_set_status(pull) else [])


def test_status_creates_no_pipeline(forge: GitLabWorld) -> None:
    pull, driver = open_pull(forge), forge.open_driver()
    assert not driver.can_set_status(pull)
    driver.set_status(pull, CommitStatus(name="waggle", state="success", description="Text"))
    assert forge.project.pipelines == []


def test_job_states(forge: GitLabWorld) -> None:
    pipeline = forge.project.create_pipeline(open_pull(forge).head, BRANCH)
    for status in ("failed", "manual", "canceled", "created"):
        forge.project.add_job(pipeline, status, status)
        forge.project.add_job(pipeline, f"optional {status}", status, allow_failure=True)
    assert read_summaries(forge) == {
        "failed": "failure", "manual": "person", "canceled": "cancelled", "created": "person",
        "optional failed": "success", "optional manual": "success",
        "optional canceled": "cancelled", "optional created": "person",
    }  # fmt: skip
    assert read_states(forge)["optional canceled"] == "success"
    forge.project.add_job(pipeline, "build", "running")
    assert read_summaries(forge)["created"] == "pending"


def test_invalid_configuration_is_a_failed_check(forge: GitLabWorld) -> None:
    pull = open_pull(forge)
    forge.project.create_pipeline(pull.head, BRANCH).yaml_errors = "Unknown key"
    (check,) = forge.open_driver().list_checks(pull)
    assert (check.state, check.description) == ("failure", "Unknown key")


def test_only_the_newest_pipeline_of_the_head_counts(forge: GitLabWorld) -> None:
    pull = open_pull(forge)
    forge.report_check(pull.head, "old", "failure")
    forge.project.add_job(forge.project.create_pipeline(pull.head, BRANCH), "new", "success")
    assert read_states(forge) == {"new": "success"}
    forge.push_commit(BRANCH, "a.txt", "b\n")
    assert read_states(forge) == {}


def test_merged_results_pipeline_counts_for_the_head_that_it_merged(forge: GitLabWorld) -> None:
    pull = open_pull(forge)
    forge.push_commit("scratch", "b.txt", "b\n")
    merged = forge.repository.merge("scratch", pull.head, "Merge")
    pipeline = forge.project.create_pipeline(merged, f"refs/merge-requests/{pull.number}/merge")
    forge.project.add_job(pipeline, "test", "failed")
    status = CommitStatus(name="waggle", state="success", description="Text")
    forge.open_driver().set_status(pull, status)
    assert read_states(forge) == {"test": "failure", "waggle": "success"}
    forge.push_commit(BRANCH, "a.txt", "b\n")
    assert read_states(forge) == {}


def test_failure_in_a_nested_child_pipeline_has_its_log(forge: GitLabWorld) -> None:
    pull, project, driver = open_pull(forge), forge.project, forge.open_driver()
    parent = project.create_pipeline(pull.head, BRANCH)
    grandchild = add_child(forge, add_child(forge, parent, "backend", "failed"), "api", "failed")
    project.add_job(grandchild, "lint", "success")
    project.add_job(grandchild, "test", "failed", log="FAILED\n")
    foreign = add_child(forge, parent, "other project", "failed")
    foreign.project_id = FORK_ID
    project.add_job(foreign, "test", "failed", log="Private\n")
    project.add_job(parent, "invalid child", "failed", kind="bridge")
    logs = {check.name: driver.read_check_log(check) for check in driver.list_checks(pull)}
    assert logs == {"backend / api / test": "FAILED\n", "invalid child": "", "other project": ""}
    forge.server.inject(Fault(status=404, match="/bridges"))
    assert read_states(forge)["backend"] == "failure"


def test_gate_in_a_child_pipeline_hides_no_failure(forge: GitLabWorld) -> None:
    project = forge.project
    parent = project.create_pipeline(open_pull(forge).head, BRANCH)
    child = add_child(forge, parent, "backend", "running")
    project.add_job(parent, "release", "created")
    for name, status in {"test": "failed", "approve": "manual", "deploy": "created"}.items():
        project.add_job(child, name, status)
    waiting = dict.fromkeys(("backend / approve", "backend / deploy", "release"), "person")
    assert read_summaries(forge) == {"backend / test": "failure", **waiting}
    parent.jobs["backend"]["allow_failure"] = True
    assert read_summaries(forge) == waiting
