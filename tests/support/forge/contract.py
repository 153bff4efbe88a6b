"""The contract that every `ForgeDriver` meets.

A test module subclasses `DriverContract` and defines a fixture `forge` that returns a `ForgeWorld`.
Each test covers a whole topic, because a repository on a real forge takes a second to create.
"""

from __future__ import annotations

import traceback
from collections.abc import Callable

import pytest
from msgspec.structs import replace
from tests.support.forge.world import BOT, LABEL, OUTSIDER, OWNER, REVIEWER, ForgeWorld

from waggle.forge.errors import ForgeError
from waggle.forge.model import CommitStatus, Issue, PullRequest, ReviewComment

BRANCH = "waggle/issue-1"
TEXT = 'Grüße, 世界 🐝\n\n<!-- hidden --> `a & b` "quoted"'


def read_issue(forge: ForgeWorld, number: int) -> Issue:
    issue = forge.open_driver().get_issue(number)
    assert issue is not None
    return issue


def read_pull(forge: ForgeWorld, number: int) -> PullRequest:
    pull = forge.open_driver().get_pull_request(number)
    assert pull is not None
    return pull


def create_pull(forge: ForgeWorld, branch: str = BRANCH, *, is_draft: bool = False) -> PullRequest:
    """Open a pull request for a branch that exists."""
    return forge.open_driver().create_pull_request(
        branch=branch, base="main", title="Fix it", body=TEXT, is_draft=is_draft
    )


def push_and_create_pull(forge: ForgeWorld, branch: str = BRANCH) -> PullRequest:
    forge.push_commit(branch, f"{branch.replace('/', '-')}.txt", "one\ntwo\n")
    return create_pull(forge, branch)


def catch_error(call: Callable[[], object], secret: str) -> ForgeError:
    """Return the error that `call` raises, after checking that it does not reveal `secret`."""
    with pytest.raises(ForgeError) as caught:
        call()
    error = caught.value
    assert secret not in "".join([*traceback.format_exception(error), error.detail]), error
    assert error.next_step
    assert error.kind.happened == "no", error
    return error


class DriverContract:
    """Like the reconciler, the tests open a new driver to see a change."""

    def test_access(self, forge: ForgeWorld) -> None:
        driver = forge.open_driver()
        access = driver.get_access()
        assert (access.login, access.can_write, access.default_branch) == (BOT, True, "main"), (
            access
        )
        assert (driver.location, driver.get_login()) == (forge.location, BOT)
        assert access.repository == forge.location.repository
        assert driver.find_repository_id(forge.location.repository) == driver.get_repository_id()
        assert driver.find_repository_id(f"{OWNER}/no-such-repository") is None
        assert driver.redact_token(f"got {forge.get_token()}!") == "got [token]!"
        logins = [OWNER, REVIEWER, BOT, OUTSIDER, "nobody-at-all", ""]
        writers = [login for login in logins if driver.can_write(login)]
        assert writers == [OWNER, REVIEWER, BOT], writers

    def test_wrong_token_scope_or_repository(self, forge: ForgeWorld) -> None:
        issue = read_issue(forge, forge.create_issue("One"))
        wrong, narrow = forge.open_driver("wrong"), forge.open_driver("no_issue_scope")
        reader = forge.open_driver("read_only")
        lost = forge.open_driver(repository=f"{OWNER}/no-such-repository")
        cases: list[tuple[Callable[[], object], str, str]] = [
            (wrong.get_access, forge.get_token("wrong"), "bad_token"),
            (lambda: wrong.list_issues(LABEL), forge.get_token("wrong"), "bad_token"),
            (narrow.get_access, forge.get_token("no_issue_scope"), "missing_scope"),
            (lambda: narrow.list_issues(LABEL), forge.get_token("no_issue_scope"), "missing_scope"),
            (
                lambda: reader.create_comment(issue, "x"),
                forge.get_token("read_only"),
                "missing_scope",
            ),
            (lost.get_access, forge.get_token(), "missing_repository"),
            (lambda: lost.list_issues(LABEL), forge.get_token(), "missing_repository"),
            (lambda: lost.get_issue(issue.number), forge.get_token(), "missing_repository"),
            (lambda: lost.get_pull_request(1), forge.get_token(), "missing_repository"),
        ]
        for index, (call, secret, failure) in enumerate(cases):
            error = catch_error(call, secret)
            assert error.failure == failure, (index, error)
        assert forge.open_driver().list_comments(read_issue(forge, issue.number)) == []

    def test_labels(self, forge: ForgeWorld) -> None:
        number = forge.create_issue("One")
        driver, name = forge.open_driver(), "status: needs/human"
        assert (driver.has_label(LABEL), driver.has_label(name)) == (True, False)
        error = catch_error(lambda: driver.list_issues(name), forge.get_token())
        assert (error.failure, name in error.message) == ("missing_label", True), error
        for _ in range(2):
            forge.open_driver().create_label(name, "#ff0000", "A person must look")
        assert forge.open_driver().list_issues(name) == []
        for _ in range(2):
            forge.open_driver().add_label(read_issue(forge, number), name)
        assert sorted(read_issue(forge, number).labels) == [name, LABEL]
        assert [issue.number for issue in forge.open_driver().list_issues(name)] == [number]
        for _ in range(2):
            forge.open_driver().remove_label(read_issue(forge, number), name)
        assert read_issue(forge, number).labels == (LABEL,)

    def test_issues_on_several_pages(self, forge: ForgeWorld) -> None:
        def list_numbers() -> list[int]:
            return [issue.number for issue in forge.open_driver(page_size=2).list_issues(LABEL)]

        assert list_numbers() == []
        numbers = [forge.create_issue(f"Issue {n}", TEXT, author=OUTSIDER) for n in range(4)]
        forge.create_issue("Not labelled", labels=())
        assert list_numbers() == list_numbers() == numbers
        numbers.append(forge.create_issue("After a full last page"))
        assert list_numbers() == numbers
        issue, *_, last = forge.open_driver().list_issues(LABEL)
        assert (issue.title, issue.body, issue.author) == ("Issue 0", TEXT, OUTSIDER), issue
        assert (issue.is_open, issue.labels, last.body) == (True, (LABEL,), ""), issue
        assert issue.url.endswith(f"/{issue.number}")
        forge.close_issue(numbers[0])
        forge.unlabel_issue(numbers[1])
        forge.open_driver().close_issue(read_issue(forge, numbers[2]))
        assert list_numbers() == numbers[3:]
        assert [read_issue(forge, n).is_open for n in numbers[:3]] == [False, True, False]
        assert forge.open_driver().find_reopening_ms(read_issue(forge, numbers[0])) == 0
        forge.reopen_issue(numbers[0])
        reopened_ms = forge.open_driver().find_reopening_ms(read_issue(forge, numbers[0]))
        assert reopened_ms >= issue.updated_ms > 0
        assert list_numbers() == [numbers[0], *numbers[3:]]
        assert forge.open_driver().get_issue(9999) is None

    def test_blockers(self, forge: ForgeWorld) -> None:
        def list_links(number: int) -> list[tuple[int, str, bool, str]]:
            links = forge.open_driver(page_size=2).list_links(read_issue(forge, number))
            return sorted((link.number, link.kind, link.is_open, link.repository) for link in links)

        blocked, *blockers = (forge.create_issue(f"Issue {n}") for n in range(4))
        assert list_links(blocked) == []
        for blocker in blockers:
            forge.add_blocker(blocked, blocker)
        assert list_links(blocked) == [(number, "blocker", True, "") for number in blockers]
        assert list_links(blockers[0]) == []
        forge.close_issue(blockers[0])
        assert [is_open for _, _, is_open, _ in list_links(blocked)] == [False, True, True]

    def test_edit_after_labelling(self, forge: ForgeWorld) -> None:
        def read_event(number: int) -> tuple[str, str, str]:
            event = forge.open_driver(page_size=2).get_label_event(read_issue(forge, number), LABEL)
            assert event is not None
            return event.actor, event.edited_since, event.id

        number = forge.create_issue("One", "as approved", author=OUTSIDER, labels=())
        renamed = forge.create_issue("Two", author=OUTSIDER)
        assert forge.open_driver().get_label_event(read_issue(forge, number), LABEL) is None
        forge.label_issue(number)
        forge.comment_on_issue(number, "This comment is no edit.", author=OUTSIDER)
        first = read_event(number)
        assert first[:2] == (OWNER, "no"), first
        forge.edit_issue(number, body="something else", actor=OUTSIDER)
        forge.comment_on_issue(number, "This comment must not hide the edit.", author=OUTSIDER)
        assert read_event(number) == (OWNER, "yes", first[2])
        forge.edit_issue(renamed, title="Another title", actor=OUTSIDER)
        assert read_event(renamed)[1] != "no"
        forge.unlabel_issue(number)
        forge.label_issue(number, actor=REVIEWER)
        second = read_event(number)
        assert second[:2] == (REVIEWER, "no"), second
        assert second[2] != first[2]

    def test_comments(self, forge: ForgeWorld) -> None:
        def list_comments(item: Issue | PullRequest) -> list[tuple[str, str]]:
            comments = forge.open_driver(page_size=2).list_comments(item)
            return [(comment.author, comment.body) for comment in comments]

        number = forge.create_issue("One")
        pull = push_and_create_pull(forge)
        assert list_comments(read_issue(forge, number)) == list_comments(pull) == []
        posted = forge.open_driver().create_comment(read_issue(forge, number), TEXT)
        assert (posted.author, posted.body) == (BOT, TEXT), posted
        forge.comment_on_issue(number, "me too", author=OUTSIDER)
        assert len(list_comments(read_issue(forge, number))) == 2
        forge.comment_on_issue(number, "answer")
        forge.open_driver().create_comment(pull, "on the pull request")
        forge.comment_on_pull_request(pull.number, "reply", author=OUTSIDER)
        on_issue = list_comments(read_issue(forge, number))
        assert on_issue == [(BOT, TEXT), (OUTSIDER, "me too"), (OWNER, "answer")], on_issue
        on_pull = list_comments(read_pull(forge, pull.number))
        assert on_pull == [(BOT, "on the pull request"), (OUTSIDER, "reply")], on_pull
        for item, before in ((read_issue(forge, number), on_issue), (pull, on_pull)):
            driver = forge.open_driver()
            driver.delete_comment(item, driver.create_comment(item, "one too many"))
            assert list_comments(item) == before

    def test_pull_request_from_draft_to_merge(self, forge: ForgeWorld) -> None:
        head = forge.push_commit(BRANCH, "a.txt", "one\n")
        assert forge.open_driver().find_pull_requests(BRANCH, "main") == []
        pull = create_pull(forge, is_draft=True)
        assert (pull.title, pull.body, pull.author) == ("Fix it", TEXT, BOT), pull
        assert (pull.branch, pull.base, pull.head) == (BRANCH, "main", head), pull
        assert (pull.state, pull.is_draft, pull.is_from_fork) == ("open", True, False), pull
        duplicate = create_pull(forge)
        assert (duplicate.number, duplicate.is_draft) == (pull.number, True), duplicate
        for is_draft in (False, True, False):
            pull = forge.open_driver().update_pull_request(
                pull, title="New", body="Text", is_draft=is_draft
            )
            for seen in (pull, read_pull(forge, pull.number)):
                assert (seen.title, seen.body, seen.is_draft) == ("New", "Text", is_draft), seen
        forge.open_driver().add_label(pull, LABEL)
        assert forge.open_driver().list_issues(LABEL) == []
        assert forge.open_driver().get_issue(pull.number) is None
        head = forge.push_commit(BRANCH, "a.txt", "two\n")
        [pull] = forge.open_driver().list_pull_requests("waggle/")
        assert (pull.head, pull.labels, pull.merge_commit) == (head, (LABEL,), ""), pull
        forge.open_driver().remove_label(pull, LABEL)
        [pull] = forge.open_driver().list_pull_requests("waggle/")
        assert (pull.labels, pull.merged_ms) == ((), 0), pull
        forge.merge_pull_request(pull.number)
        forge.delete_branch(BRANCH)
        merged = read_pull(forge, pull.number)
        assert (merged.state, merged.branch, merged.head) == ("merged", BRANCH, head), merged
        assert merged.merge_commit
        assert merged.merged_ms
        assert forge.open_driver().list_pull_requests("waggle/") == []
        found = forge.open_driver().find_pull_requests(BRANCH, "main")
        assert [(each.number, each.state) for each in found] == [(pull.number, "merged")], found
        assert forge.open_driver().get_pull_request(9999) is None

    def test_closed_pull_requests_and_a_deleted_branch(self, forge: ForgeWorld) -> None:
        first = push_and_create_pull(forge)
        forge.close_pull_request(first.number)
        second = create_pull(forge)
        forge.open_driver().close_pull_request(second)
        third = create_pull(forge)
        forge.delete_branch(BRANCH)
        found = forge.open_driver(page_size=2).find_pull_requests(BRANCH, "main")
        assert [pull.number for pull in found] == [first.number, second.number, third.number], found
        assert {(pull.state, pull.branch, pull.merge_commit) for pull in found} == {
            ("closed", BRANCH, "")
        }, found
        assert forge.open_driver().list_pull_requests("waggle/") == []
        error = catch_error(lambda: create_pull(forge), forge.get_token())
        assert error.failure == "rejected", error

    def test_other_peoples_pull_requests_are_left_out(self, forge: ForgeWorld) -> None:
        from_fork = forge.open_fork_pull_request(BRANCH)
        assert read_pull(forge, from_fork).is_from_fork
        assert forge.open_driver().find_pull_requests(BRANCH, "main") == []
        own = push_and_create_pull(forge)
        push_and_create_pull(forge, "feature")
        assert create_pull(forge).number == own.number != from_fork
        driver = forge.open_driver(page_size=2)
        assert [pull.number for pull in driver.list_pull_requests("waggle/")] == [own.number]
        assert [pull.number for pull in driver.find_pull_requests(BRANCH, "main")] == [own.number]
        forge.push_commit("release", "release.txt", "one\n")
        forge.change_base(own.number, "release")
        driver = forge.open_driver()
        assert driver.find_pull_requests(BRANCH, "main") == []
        found = driver.list_pull_requests("waggle/")
        assert [(pull.number, pull.base) for pull in found] == [(own.number, "release")], found

    def test_reviews(self, forge: ForgeWorld) -> None:
        pull = push_and_create_pull(forge)
        assert forge.open_driver().list_reviews(pull) == []
        comment = ReviewComment(body="Rename this", path="waggle-issue-1.txt", line=2)
        forge.submit_review(pull.number, "changes_requested", "Do as I say", author=OUTSIDER)
        forge.submit_review(pull.number, "approved", author=OWNER)
        forge.submit_review(pull.number, "changes_requested", "Not yet", comments=[comment])
        reviews = forge.open_driver(page_size=2).list_reviews(read_pull(forge, pull.number))
        assert len({review.id for review in reviews}) == len(reviews)
        assert not any(review.is_official for review in reviews if review.author == OUTSIDER)
        verdicts = [r for r in reviews if r.is_official and r.state != "commented"]
        states = [(review.author, review.state) for review in verdicts]
        assert states == [(OWNER, "approved"), (REVIEWER, "changes_requested")], reviews
        request = verdicts[1]
        assert request.created_ms
        on_lines = [replace(each, id="") for review in reviews for each in review.comments]
        assert comment in on_lines, reviews
        # On GitLab, the summary of a review is an ordinary comment.
        comments = forge.open_driver().list_comments(read_pull(forge, pull.number))
        assert "Not yet" in [each.body for each in (request, *request.comments, *comments)], request
        assert "Do as I say" not in str(verdicts)
        forge.open_driver().request_review(read_pull(forge, pull.number), [REVIEWER])
        assert REVIEWER in forge.list_requested_reviewers(pull.number)
        forge.submit_review(pull.number, "approved")
        reviews = forge.open_driver().list_reviews(read_pull(forge, pull.number))
        latest = [r.state for r in reviews if r.author == REVIEWER and r.state != "commented"][-1]
        assert latest == "approved", reviews

    def test_line_comments_and_threads(self, forge: ForgeWorld) -> None:
        def read_comments(*trusted: str) -> dict[str, ReviewComment]:
            current = read_pull(forge, pull.number)
            reviews = forge.open_driver(page_size=2).list_reviews(current, trusted)
            assert {review.state for review in reviews} == {"commented"}, reviews
            official = (review for review in reviews if review.is_official)
            return {comment.body: comment for review in official for comment in review.comments}

        forge.push_commit(BRANCH, "README.md", "one\ntwo\n")
        pull = create_pull(forge)
        for author, comment in (
            (REVIEWER, ReviewComment(body="Range", path="README.md", start_line=1, line=2)),
            (OWNER, ReviewComment(body="Deleted", path="README.md", line=1, side="old")),
            (OUTSIDER, ReviewComment(body="Outside", path="README.md", line=1)),
        ):
            forge.submit_review(pull.number, "commented", author=author, comments=[comment])
        before = read_comments()
        places = {body: (item.path, item.line, item.side) for body, item in before.items()}
        assert places == {"Range": ("README.md", 2, "new"), "Deleted": ("README.md", 1, "old")}
        assert before["Range"].start_line in {1, None}  # not every forge has ranges
        forge.resolve_review_comment(pull.number, before["Deleted"].id)
        forge.reply_to_review_comment(pull.number, before["Range"].id, "Reply", author=OWNER)
        after = read_comments(OUTSIDER)
        assert after.keys() == {"Range", "Deleted", "Outside", "Reply"}, after
        assert len({comment.id for comment in after.values()}) == len(after)
        assert after["Range"] == before["Range"]
        assert (after["Reply"].path, after["Reply"].line) == ("README.md", 2)
        assert [body for body, item in after.items() if item.is_resolved] == ["Deleted"], after

    def test_checks(self, forge: ForgeWorld) -> None:
        def list_states() -> list[tuple[str, str]]:
            checks = forge.open_driver(page_size=2).list_checks(read_pull(forge, pull.number))
            return [(check.name, check.state) for check in checks]

        pull = push_and_create_pull(forge)
        assert list_states() == []
        forge.report_check(pull.head, "build", "pending")
        assert list_states() == [("build", "pending")]
        forge.report_check(pull.head, "build", "success")
        forge.report_check(pull.head, "lint", "failure", log="line 3: unused import\n")
        assert forge.open_driver().can_set_status(read_pull(forge, pull.number))
        for description in ("tested alone", "tested together with 2 other pull requests"):
            status = CommitStatus(name="waggle/queue", state="success", description=description)
            forge.open_driver().set_status(pull, status)
        states = list_states()
        assert states == [("build", "success"), ("lint", "failure"), (status.name, "success")], (
            states
        )
        driver = forge.open_driver()
        _, lint, own = driver.list_checks(read_pull(forge, pull.number))
        assert own.description == status.description
        assert ("unused import" in driver.read_check_log(lint)) == bool(lint.log_id)
        assert driver.read_check_log(own) == ""
        forge.push_commit(BRANCH, "b.txt", "fixed\n")
        assert list_states() == []
