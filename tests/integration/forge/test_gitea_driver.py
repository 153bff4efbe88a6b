"""The Gitea driver against a real Gitea."""

from __future__ import annotations

import logging
from contextlib import closing

import pytest
from msgspec.structs import replace
from tests.support.forge.contract import (
    DriverContract,
    catch_error,
    push_and_create_pull,
    read_issue,
)
from tests.support.forge.gitea import GiteaWorld
from tests.support.forge.gitea_server import GiteaServer
from tests.support.forge.world import BOT, LABEL, OUTSIDER, OWNER, REVIEWER, ForgeWorld

from waggle.base.utils import debug
from waggle.forge.detect import detect_forge
from waggle.forge.factory import open_driver
from waggle.forge.http import HttpOptions
from waggle.forge.model import ReviewComment
from waggle.interfaces.system import now_ms, sleep_s


class TestGiteaContract(DriverContract):
    @pytest.fixture
    def forge(self, gitea_world: GiteaWorld) -> ForgeWorld:
        return gitea_world


def create_organization(server: GiteaServer, name: str) -> str:
    """Return an empty repository of a new organization, whose team of writers has the bot."""
    server.call(OWNER, "POST", "/orgs", {"username": name})
    server.call(OWNER, "POST", f"/orgs/{name}/repos", {"name": "project"})
    create_team(server, name, "write", BOT)
    return f"{name}/project"


def create_team(server: GiteaServer, organization: str, level: str, member: str) -> None:
    units = dict.fromkeys(("repo.code", "repo.issues", "repo.pulls"), level)
    settings = {
        "name": level, "permission": level, "units_map": units, "includes_all_repositories": True,
    }  # fmt: skip
    team = server.call(OWNER, "POST", f"/orgs/{organization}/teams", settings)["id"]
    server.call(OWNER, "PUT", f"/teams/{team}/members/{member}")


def test_a_read_only_team_is_not_taken_for_writers(gitea_world: GiteaWorld) -> None:
    def list_writers() -> list[str]:
        driver = gitea_world.open_driver(repository=repository)
        assert driver.get_access().can_write
        assert driver.list_pull_requests("") == []
        return [login for login in (OWNER, BOT, REVIEWER, OUTSIDER) if driver.can_write(login)]

    server = gitea_world.server
    repository = create_organization(server, "with-readers")
    assert list_writers() == [OWNER, BOT]
    create_team(server, "with-readers", "read", OUTSIDER)
    driver = gitea_world.open_driver(repository=repository)
    for call in (driver.get_access, lambda: driver.can_write(OUTSIDER)):
        assert "administrator" in catch_error(call, gitea_world.get_token()).next_step
    server.call(OWNER, "PUT", f"/repos/{repository}/collaborators/{BOT}", {"permission": "admin"})
    assert list_writers() == [OWNER, BOT]


def test_labels_that_the_filter_misses(gitea_world: GiteaWorld) -> None:
    def create_issue(labels_path: str, label: str) -> None:
        created = server.call(OWNER, "POST", labels_path, {"name": label, "color": "#ccc"})
        issue = {"title": label, "labels": [created["id"]]}
        server.call(OWNER, "POST", f"/repos/{repository}/issues", issue)

    def list_numbers(label: str) -> list[int]:
        issues = gitea_world.open_driver(repository=repository).list_issues(label)
        return [issue.number for issue in issues]

    server = gitea_world.server
    repository = create_organization(server, "with-labels")
    create_issue("/orgs/with-labels/labels", LABEL)
    create_issue(f"/repos/{repository}/labels", f"{LABEL},later")
    assert list_numbers(LABEL) == [1]
    create_issue(f"/repos/{repository}/labels", LABEL)
    assert (list_numbers(LABEL), list_numbers(f"{LABEL},later")) == ([1, 3], [2])


def test_an_idle_poll_does_not_grow_with_closed_issues(
    gitea_world: GiteaWorld, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    def count_requests() -> int:
        caplog.clear()
        driver = gitea_world.open_driver(page_size=2)
        assert len(driver.list_issues(LABEL)) == 1
        assert driver.list_pull_requests("waggle/") == []
        return sum(record.name == "poll.forge" for record in caplog.records)

    monkeypatch.setattr(debug, "_logger", logging.getLogger("poll"))
    caplog.set_level(logging.DEBUG, "poll")
    gitea_world.create_issue("Open")
    before = count_requests()
    for _ in range(3):
        gitea_world.close_issue(gitea_world.create_issue("Closed"))
    assert count_requests() == before == 4


def test_detect_and_open_from_a_remote_url(gitea_world: GiteaWorld) -> None:
    environ = {"GITEA_TOKEN": gitea_world.get_token()}
    options = HttpOptions(now_ms=now_ms, sleep_s=sleep_s, environ=environ)
    location = detect_forge(gitea_world.clone_url, options)
    assert location == gitea_world.location
    with closing(open_driver(location, gitea_world.clone_url, options)) as driver:
        assert driver.get_access().login == BOT
        issue = read_issue(gitea_world, gitea_world.create_issue("One"))
        error = catch_error(lambda: driver.add_label(issue, "undefined"), gitea_world.get_token())
        assert error.failure == "missing_label"
    gitea_world.call("PATCH", "", {"has_issues": False})
    error = catch_error(gitea_world.open_driver().get_access, gitea_world.get_token())
    assert "turned off" in error.message


def test_immediate_edit_is_seen_in_a_public_repository(gitea_world: GiteaWorld) -> None:
    number = gitea_world.create_issue("One", "harmless", author=OUTSIDER)
    gitea_world.edit_issue(number, body="harmful", actor=OUTSIDER)
    event = gitea_world.open_driver().get_label_event(read_issue(gitea_world, number), LABEL)
    assert event is not None
    assert event.edited_since == "yes"


def test_private_repository_goes_by_the_time_of_update(gitea_world: GiteaWorld) -> None:
    gitea_world.call("PATCH", "", {"private": True})
    issue = read_issue(gitea_world, gitea_world.create_issue("One", "never edited"))
    driver = gitea_world.open_driver()
    label = driver.get_label_event(issue, LABEL)
    assert label is not None
    for lag_ms, expected in {-1000: "unknown", 0: "no", 2000: "no", 3000: "unknown"}.items():
        event = driver.get_label_event(replace(issue, updated_ms=label.created_ms + lag_ms), LABEL)
        assert event is not None
        assert event.edited_since == expected


def test_dismissing_a_review_loses_no_other_comment(gitea_world: GiteaWorld) -> None:
    def list_texts() -> list[tuple[str, str]]:
        return [
            (review.author, review.body + "".join(item.body for item in review.comments))
            for review in world.open_driver().list_reviews(pull)
        ]

    world, pull = gitea_world, push_and_create_pull(gitea_world)
    for text in ("first", "second"):  # Gitea dismisses the first by itself
        world.submit_review(pull.number, "changes_requested", text)
    comment = ReviewComment(body="third", path="waggle-issue-1.txt", line=1)
    world.submit_review(
        pull.number, "changes_requested", author=OWNER, body=".", comments=[comment]
    )
    last = world.open_driver().list_reviews(pull)[-1]
    world.reply_to_review_comment(pull.number, last.comments[0].id, "reply")
    world.reply_to_review_comment(pull.number, last.comments[0].id, "spam", author=OUTSIDER)
    world.call("POST", f"/pulls/{pull.number}/reviews/{last.id}/dismissals", {"message": "no"})
    assert list_texts() == [(REVIEWER, "first"), (REVIEWER, "second"), (REVIEWER, "reply")]
    world.resolve_review_comment(pull.number, last.comments[0].id)
    assert world.open_driver().list_reviews(pull)[-1].comments[0].is_resolved
