"""What is specific to GitHub, against a fake that is held to GitHub's API description."""

from __future__ import annotations

import dataclasses
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.forge.contract import DriverContract
from tests.support.forge.github.guard import APP
from tests.support.forge.github.state import REPOSITORY
from tests.support.forge.github.world import (
    DESCRIPTIONS,
    OLDEST_SERVER,
    GitHubWorld,
    needs_description,
)
from tests.support.forge.server import Fault
from tests.support.forge.world import BOT, LABEL, OUTSIDER, OWNER, REVIEWER

from waggle.forge.drivers import github_graphql
from waggle.forge.errors import ForgeError
from waggle.forge.feedback import summarize_reviews
from waggle.forge.model import CommitStatus, Issue, LabelEvent, PullRequest, ReviewComment

pytestmark = needs_description


@pytest.fixture
def forge(tmp_path: Path) -> Iterator[GitHubWorld]:
    with GitHubWorld(tmp_path) as world:
        yield world


class TestGitHubContract(DriverContract):
    """Runs the contract of all drivers."""


def open_pull(forge: GitHubWorld, branch: str = "waggle/issue-1") -> PullRequest:
    forge.push_commit(branch, "change.txt", branch)
    return forge.open_driver().create_pull_request(
        branch=branch, base="main", title="Change", body="", is_draft=False
    )


def read_issue(forge: GitHubWorld, number: int) -> Issue:
    issue = forge.open_driver().get_issue(number)
    assert issue
    return issue


def read_label_event(forge: GitHubWorld, number: int) -> LabelEvent:
    event = forge.open_driver().get_label_event(read_issue(forge, number), LABEL)
    assert event
    return event


def read_states(forge: GitHubWorld, pull: PullRequest, kind: str = "valid") -> dict[str, str]:
    return {check.name: check.state for check in forge.open_driver(kind).list_checks(pull)}


def test_graphql_documents_match_the_official_schema() -> None:
    documents = [
        text for name, text in vars(github_graphql).items() if name.endswith(("QUERY", "MUTATION"))
    ]
    script = f"""
        import {{validate}} from "@octokit/graphql-schema";
        const documents = {json.dumps([*documents, "query { viewer { nonsense } }"])};
        console.log(documents.map(document => validate(document).length).join());
    """
    process = subprocess.run(
        ["node", "--input-type=module", "--eval", script],
        cwd=DESCRIPTIONS.parents[3], capture_output=True, text=True, check=True,
    )  # fmt: skip
    assert process.stdout.strip() == "0,0,0,0,0,1"


# --- tokens ------------------------------------------------------------------------------------


def test_app_token_trusts_its_own_comments_but_no_other_app(forge: GitHubWorld) -> None:
    driver = forge.open_driver("app")
    access = driver.get_access()
    comment = driver.create_comment(read_issue(forge, forge.create_issue("A")), "Hello")
    assert (access.login, access.can_write, comment.author) == (APP, True, APP)
    assert driver.can_write(APP)
    assert not driver.can_write("other-app[bot]")
    assert not forge.open_driver().can_write(APP)


def test_app_token_is_identified_once(forge: GitHubWorld) -> None:
    for _ in range(3):
        driver = forge.open_driver("app")
        driver.has_label(LABEL)
        assert driver.can_write(APP)
    assert forge.guard.used["graphql"] == 1


def test_requests_name_the_api_version(forge: GitHubWorld) -> None:
    assert forge.open_driver().get_access().login == BOT
    versions = {exchange.headers["x-github-api-version"] for exchange in forge.server.exchanges}
    assert versions == {"2022-11-28"}


# --- issues ------------------------------------------------------------------------------------


def test_pull_requests_are_not_issues(forge: GitHubWorld) -> None:
    pull = open_pull(forge)
    forge.label_issue(pull.number)
    driver = forge.open_driver()
    assert (driver.list_issues(LABEL), driver.get_issue(pull.number)) == ([], None)


@pytest.mark.parametrize("label", ["Agent: Ready", "a,b", "team/agents", "50% #1?"])
def test_labels_match_in_any_case_and_with_any_character(forge: GitHubWorld, label: str) -> None:
    forge.create_issue("Other", labels=["a", "b"])
    number = forge.create_issue("Wanted", labels=[label])
    driver = forge.open_driver()
    [issue] = driver.list_issues(label.lower())
    assert issue.number == number
    assert driver.get_label_event(issue, label.lower())


@pytest.mark.parametrize("status", [301, 410])
def test_transferred_or_deleted_issue_is_gone(forge: GitHubWorld, status: int) -> None:
    number = forge.create_issue("A")
    forge.state.items[number].gone_status = status
    assert forge.open_driver().get_issue(number) is None


def test_issue_that_now_lives_in_a_readable_repository_is_gone(forge: GitHubWorld) -> None:
    number = forge.create_issue("A")
    forge.state.items[number].repository = f"{OWNER}/elsewhere"
    assert forge.open_driver().get_issue(number) is None


def test_renamed_repository_keeps_its_issues_and_links(forge: GitHubWorld) -> None:
    number, blocker = forge.create_issue("A"), forge.create_issue("B")
    forge.add_blocker(number, blocker)
    forge.guard.former_names.add("former/name")
    driver = forge.open_driver(repository="former/name")
    issue = driver.get_issue(number)
    assert issue
    assert [link.repository for link in driver.list_links(issue)] == [""]
    pull = open_pull(forge)
    assert [found.number for found in driver.find_pull_requests(pull.branch, "main")] == [3]


def test_links_include_sub_issues_and_other_repositories(forge: GitHubWorld) -> None:
    parent, child, blocker = (forge.create_issue(title) for title in "ABC")
    forge.add_sub_issue(parent, child)
    forge.add_blocker(parent, blocker)
    forge.close_issue(child)
    forge.state.items[blocker].repository = "other/library"
    links = forge.open_driver().list_links(read_issue(forge, parent))
    assert [(link.kind, link.number, link.is_open, link.repository) for link in links] == [
        ("blocker", blocker, True, "other/library"),
        ("sub_issue", child, False, ""),
    ]


def test_edits_after_the_label_name_every_editor(forge: GitHubWorld) -> None:
    number = forge.create_issue("A", "first", author=OUTSIDER, labels=())
    forge.edit_issue(number, title="B", body="second", actor=OUTSIDER)
    forge.label_issue(number)
    forge.comment_on_issue(number, "Not an edit")
    assert read_label_event(forge, number).edited_since == "no"
    forge.edit_issue(number, body="third", actor=OUTSIDER)
    forge.edit_issue(number, body="fourth", actor=f"{OWNER}[bot]")
    forge.edit_issue(number, title="C", actor=REVIEWER)
    event = read_label_event(forge, number)
    assert (event.edited_since, event.editors) == ("yes", (OUTSIDER, f"{OWNER}[bot]", REVIEWER))


def test_overflowing_edit_history_names_no_editor(forge: GitHubWorld) -> None:
    number = forge.create_issue("A", author=OUTSIDER)
    forge.edit_issue(number, body="hidden", actor=OUTSIDER)
    for index in range(100):
        forge.edit_issue(number, body=f"hidden {index}")
    event = read_label_event(forge, number)
    assert (event.edited_since, event.editors) == ("yes", ())


@pytest.mark.parametrize(
    ("body", "failure"),
    [
        ({"errors": [{"type": "FORBIDDEN", "message": "No"}]}, "missing_scope"),
        ({"errors": [{"type": "RATE_LIMITED", "message": "Later"}]}, "rate_limited"),
        ({"errors": [{"type": "RATE_LIMIT", "message": "Later"}]}, "rate_limited"),
        ({"errors": [{"message": "ghp_valid-for-tests is odd"}]}, "rejected"),
        ({"data": {"repository": {"issue": {}}}}, "bad_response"),
    ],
)
def test_graphql_error_is_not_taken_for_an_unedited_issue(
    forge: GitHubWorld, body: object, failure: str
) -> None:
    number = forge.create_issue("A", author=OUTSIDER)
    forge.server.inject(Fault(status=200, body=body, match="graphql"))
    with pytest.raises(ForgeError) as caught:
        read_label_event(forge, number)
    assert caught.value.failure == failure
    assert forge.get_token() not in caught.value.message


def test_old_enterprise_server_has_no_links(tmp_path: Path) -> None:
    with GitHubWorld(tmp_path, OLDEST_SERVER) as forge:
        forge.api.reports_link_counts = False
        for title in "ABC":
            forge.create_issue(title)
        pull = open_pull(forge)
        forge.report_check(pull.head, "test", "failure")
        driver = forge.open_driver()
        assert [driver.list_links(issue) for issue in driver.list_issues(LABEL)] == [[], [], []]
        assert sum(exchange.status == 404 for exchange in forge.server.exchanges) == 2
        assert read_states(forge, pull) == {"test": "failure"}


def test_links_that_exist_but_cannot_be_listed_are_an_error(forge: GitHubWorld) -> None:
    number = forge.create_issue("A")
    forge.add_sub_issue(number, forge.create_issue("B"))
    forge.server.inject(Fault(status=404, match="sub_issues"))
    with pytest.raises(ForgeError):
        forge.open_driver().list_links(read_issue(forge, number))


# --- pull requests -----------------------------------------------------------------------------


def test_only_a_change_of_the_draft_state_needs_graphql(forge: GitHubWorld) -> None:
    pull, driver = open_pull(forge), forge.open_driver()
    for is_draft in (False, True, True, False):
        pull = driver.update_pull_request(pull, title="T", body="B", is_draft=is_draft)
        assert pull.is_draft == forge.state.items[pull.number].is_draft == is_draft
    assert forge.guard.used["graphql"] == 2


def test_test_merge_is_not_a_merge_commit(forge: GitHubWorld) -> None:
    pull = open_pull(forge)
    forge.close_pull_request(pull.number)
    closed = forge.open_driver().get_pull_request(pull.number)
    assert closed
    assert (pull.merge_commit, closed.state, closed.merge_commit) == ("", "closed", "")


@pytest.mark.parametrize("has_events", [True, False])
def test_stale_approval_loses_its_verdict_but_not_its_text(
    forge: GitHubWorld, *, has_events: bool
) -> None:
    pull, comment = open_pull(forge), ReviewComment(body="Rename", path="change.txt", line=1)
    forge.submit_review(pull.number, "changes_requested", "settled")
    forge.submit_review(pull.number, "approved")
    forge.submit_review(pull.number, "approved", "/waggle round up", comments=[comment])
    forge.dismiss_last_review(pull.number)
    forge.submit_review(pull.number, "commented", "not submitted")
    draft = forge.state.items[pull.number].reviews[-1]
    draft["state"] = "PENDING"
    del draft["submitted_at"]
    if not has_events:
        forge.server.inject(Fault(status=403, match="events"))
    reviews = forge.open_driver().list_reviews(pull)
    assert summarize_reviews(reviews) == "none"
    assert [review.body for review in reviews] == ["settled", "", "/waggle round up"]
    assert [item.body for item in reviews[-1].comments] == ["Rename"]


def test_dismissed_request_gives_way_to_the_reason(forge: GitHubWorld) -> None:
    pull = open_pull(forge)
    forge.submit_review(pull.number, "changes_requested", "stays", author=OWNER)
    forge.submit_review(pull.number, "changes_requested", "earlier")
    forge.submit_review(pull.number, "changes_requested", "/waggle round up")
    forge.dismiss_last_review(pull.number, "/waggle round down")
    reviews = forge.open_driver().list_reviews(pull)
    assert [(review.author, review.state, review.body) for review in reviews] == [
        (OWNER, "changes_requested", "stays"),
        (REVIEWER, "commented", "earlier"),
        (OWNER, "commented", "/waggle round down"),
    ]


def test_review_comments_keep_their_place(forge: GitHubWorld) -> None:
    pull = open_pull(forge)
    ranged = ReviewComment(body="Rename", path="change.txt", start_line=37, line=52)
    on_file = ReviewComment(body="Delete", path="change.txt")
    forge.submit_review(pull.number, "approved", comments=[ranged] * 4 + [on_file])
    _, moved, outdated, across_sides, _ = forge.state.items[pull.number].review_comments
    moved |= {"start_line": 40, "line": 55}
    del outdated["line"], outdated["start_line"]
    across_sides["start_side"] = "LEFT"
    [review] = forge.open_driver().list_reviews(pull)
    places = [(comment.start_line, comment.line) for comment in review.comments]
    assert places == [(37, 52), (40, 55), (37, 52), (None, 52), (None, None)]


@pytest.mark.parametrize(
    "fault",
    [Fault(status=404), Fault(status=502), Fault(status=200, body={"data": {"repository": None}})],
)
def test_review_arrives_although_its_threads_are_unreadable(
    forge: GitHubWorld, fault: Fault
) -> None:
    pull, comment = open_pull(forge), ReviewComment(body="Rename", path="change.txt", line=1)
    forge.submit_review(pull.number, "changes_requested", comments=[comment])
    forge.server.inject(dataclasses.replace(fault, match="graphql"))
    [review] = forge.open_driver().list_reviews(pull)
    assert [(item.body, item.is_resolved) for item in review.comments] == [("Rename", False)]


def test_trusted_app_may_be_named_as_github_shows_it(forge: GitHubWorld) -> None:
    pull = open_pull(forge)
    apps = ["copilot-pull-request-reviewer[bot]", "coderabbitai[bot]"]
    for author in (*apps, "other[bot]", OUTSIDER):
        forge.submit_review(pull.number, "commented", "Hello", author=author)
    trusted = ["Copilot", "CodeRabbitAI", f"{OUTSIDER}[bot]"]
    reviews = forge.open_driver().list_reviews(pull, trusted)
    assert [review.author for review in reviews if review.is_official] == apps


def test_reviewer_who_cannot_be_asked_does_not_hide_the_others(forge: GitHubWorld) -> None:
    pull = open_pull(forge)
    forge.open_driver().request_review(pull, [BOT, "coderabbitai[bot]", REVIEWER])
    assert forge.list_requested_reviewers(pull.number) == [REVIEWER]


# --- CI ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", ["valid", "no_checks", "no_actions"])
def test_statuses_and_jobs_are_read_with_either_permission(forge: GitHubWorld, kind: str) -> None:
    pull = open_pull(forge)
    assert read_states(forge, pull, kind) == {}
    expected = {
        "success": "success", "skipped": "success", "neutral": "success", "failure": "failure",
        "timed_out": "failure", "cancelled": "failure", "action_required": "pending",
        "waiting": "pending",
    }  # fmt: skip
    suite = forge.add_suite(pull.head)
    for conclusion in (*expected, None):
        forge.add_run(suite, conclusion or "running", conclusion)
    forge.state.set_status(pull.head, "jenkins", "error", "")
    assert read_states(forge, pull, kind) == expected | {"running": "pending", "jenkins": "failure"}
    checks = forge.open_driver(kind).list_checks(pull)
    assert [check.name for check in checks if check.needs_person] == ["action_required", "waiting"]
    assert [check.name for check in checks if check.is_cancelled] == ["cancelled"]


@pytest.mark.parametrize("results", [("failure", "cancelled"), (None, "waiting")])
def test_cancelled_or_gated_job_hides_no_job_of_the_same_name(
    forge: GitHubWorld, results: tuple[str | None, str]
) -> None:
    pull = open_pull(forge)
    shown, _ = (
        forge.add_run(forge.add_suite(pull.head, str(result)), "test", result) for result in results
    )
    assert [check.log_id for check in forge.open_driver().list_checks(pull)] == [f"job:{shown}"]


def test_unreadable_ci_is_not_taken_for_no_ci(forge: GitHubWorld) -> None:
    with pytest.raises(ForgeError) as caught:
        read_states(forge, open_pull(forge), "no_ci")
    assert caught.value.failure == "missing_scope"


@pytest.mark.parametrize("kind", ["valid", "no_checks"])
def test_rerun_replaces_only_the_jobs_of_its_workflow(forge: GitHubWorld, kind: str) -> None:
    pull = open_pull(forge)
    forge.add_run(forge.add_suite(pull.head, "Linux"), "test", "cancelled")
    forge.add_run(forge.add_suite(pull.head, "macOS"), "test", "success")
    assert read_states(forge, pull, kind) == {"test": "failure"}
    forge.add_run(forge.add_suite(pull.head, "Linux"), "test", "success")
    assert read_states(forge, pull, kind) == {"test": "success"}


def test_workflow_without_jobs_is_a_check(forge: GitHubWorld) -> None:
    pull = open_pull(forge)
    forge.add_suite(pull.head, "Unapproved").conclusion = "action_required"
    forge.add_suite(pull.head, "Invalid").conclusion = "startup_failure"
    assert read_states(forge, pull) == {"Invalid": "failure", "Unapproved": "pending"}
    assert [check.needs_person for check in forge.open_driver().list_checks(pull)] == [False, True]


@pytest.mark.parametrize("result", ["success", "failure"])
def test_workflow_is_pending_between_its_jobs(forge: GitHubWorld, result: str) -> None:
    pull = open_pull(forge)
    suite = forge.add_suite(pull.head)
    forge.add_run(suite, "lint", result)
    suite.has_uncreated_jobs = True
    assert read_states(forge, pull) == {"CI": "pending", "lint": result}


def test_report_under_a_superseded_run_counts_until_it_is_replaced(forge: GitHubWorld) -> None:
    pull = open_pull(forge)
    forge.add_run(forge.add_suite(pull.head), "test", "cancelled")
    current = forge.add_suite(pull.head)
    forge.add_run(current, "test", "success")
    forge.publish_report(pull.head, "results", "failure", "1 test failed")
    for kind in ("valid", "no_actions"):
        driver = forge.open_driver(kind)
        report, _ = driver.list_checks(pull)
        assert (report.state, driver.read_check_log(report)) == ("failure", "1 test failed")
    forge.add_run(current, "results", "success", summary="All tests passed")
    assert read_states(forge, pull) == {"results": "success", "test": "success"}


def test_log_is_downloaded_without_the_token(forge: GitHubWorld) -> None:
    pull, driver = open_pull(forge), forge.open_driver()
    forge.report_check(pull.head, "test", "failure", log="first\nsecond\n")
    [check] = driver.list_checks(pull)
    assert driver.read_check_log(check).endswith("Z second\n")
    [download] = forge.storage.exchanges
    assert "authorization" not in download.headers
    assert forge.open_driver("no_actions").read_check_log(check) == ""
    forge.state.logs.clear()
    for reader in (driver, forge.open_driver("no_checks")):
        assert [reader.read_check_log(item) for item in reader.list_checks(pull)] == [""]


def test_report_of_another_app_serves_as_its_log(forge: GitHubWorld) -> None:
    pull, driver = open_pull(forge), forge.open_driver()
    suite = forge.add_suite(pull.head, app="linter")
    forge.add_run(suite, "lint", "failure", title="1 problem", summary="a.py", text="E501")
    [check] = driver.list_checks(pull)
    assert (check.description, driver.read_check_log(check)) == ("1 problem", "a.py\n\nE501")


def test_status_may_contain_an_emoji(forge: GitHubWorld) -> None:
    pull, driver = open_pull(forge), forge.open_driver()
    driver.set_status(
        pull, CommitStatus(name="waggle", state="success", description="é \U0001f41d")
    )
    assert driver.list_checks(pull)[0].description == "é ?"


# --- rate limits -------------------------------------------------------------------------------


def test_unchanged_repository_costs_nothing(forge: GitHubWorld) -> None:
    first, second = (forge.create_issue(title, author=OUTSIDER) for title in "AB")
    forge.add_blocker(first, second)
    forge.comment_on_issue(first, "Hello")
    pull = open_pull(forge)
    forge.report_check(pull.head, "test", "success")
    comment = ReviewComment(body="Rename", path="change.txt", line=1)
    forge.submit_review(pull.number, "changes_requested", comments=[comment])
    forge.comment_on_pull_request(pull.number, "Hello")

    def read_everything() -> list[object]:
        driver = forge.open_driver()
        return [
            (driver.list_links(item), driver.list_comments(item),
             driver.get_label_event(item, LABEL), driver.find_reopening_ms(item))
            for item in driver.list_issues(LABEL)
        ] + [
            (driver.list_checks(item), driver.list_reviews(item), driver.list_comments(item))
            for item in driver.list_pull_requests("waggle/")
        ]  # fmt: skip

    expected, used = read_everything(), forge.guard.used.copy()
    assert (read_everything(), forge.guard.used) == (expected, used)


def test_issue_after_an_unchanged_full_page_is_found(forge: GitHubWorld) -> None:
    for count in range(1, 6):
        forge.create_issue("A")
        assert len(forge.open_driver(page_size=2).list_issues(LABEL)) == count


def test_exhausted_limit_stops_requests_until_the_reset(forge: GitHubWorld) -> None:
    forge.guard.limit = 0
    for _ in range(2):
        with pytest.raises(ForgeError) as caught:
            forge.open_driver().list_issues(LABEL)
        assert caught.value.failure == "rate_limited"
    assert len(forge.server.exchanges) == 1
    forge.guard.limit = 10
    forge.skip_time(3601)
    assert forge.open_driver().list_issues(LABEL) == []


@pytest.mark.parametrize("status", [403, 429])
def test_secondary_limit_is_not_taken_for_a_missing_permission(
    forge: GitHubWorld, status: int
) -> None:
    pull = open_pull(forge)
    forge.server.inject(Fault(status=status, headers={"Retry-After": "900"}, match="check-runs"))
    with pytest.raises(ForgeError) as caught:
        read_states(forge, pull)
    assert caught.value.failure == "rate_limited"


@pytest.mark.parametrize("drop", [False, True])
def test_lost_response_creates_no_second_pull_request(forge: GitHubWorld, *, drop: bool) -> None:
    forge.server.inject(
        Fault(status=502, drop=drop, after=True, match=f"POST .*{REPOSITORY}/pulls")
    )
    with pytest.raises(ForgeError) as caught:
        open_pull(forge)
    assert caught.value.failure == "unknown_outcome"
    assert [open_pull(forge).number] == list(forge.state.items)
