"""The life of pull requests on any forge. A subclass's module defines `forge` and `clone_url`."""

from __future__ import annotations

from collections.abc import Mapping

from tests.conftest import World, git
from tests.support.forge.devices import TESTS, Device, create_devices
from tests.support.forge.world import OUTSIDER, ForgeWorld

from waggle.core.votes.verdicts import Verdict
from waggle.forge.model import PullRequest, ReviewComment
from waggle.forge.pull_model import BRANCH_PREFIX, STATUS_NAME
from waggle.workqueue.integration.loader import compute_tests_digest
from waggle.workqueue.records.branch import TreeCheck
from waggle.workqueue.records.forge import list_feedback, read_current_pulls
from waggle.workqueue.records.forge_entries import ForgeFeedback, ForgePull, ForgeRevision


def list_open_pulls(forge: ForgeWorld) -> list[PullRequest]:
    return forge.open_driver().list_pull_requests(BRANCH_PREFIX)


def get_only_pull(forge: ForgeWorld) -> PullRequest:
    (pull,) = list_open_pulls(forge)
    return pull


def list_comments(forge: ForgeWorld, number: int, *, is_pull: bool = True) -> list[str]:
    driver = forge.open_driver()
    item = driver.get_pull_request(number) if is_pull else driver.get_issue(number)
    assert item is not None
    return [comment.body for comment in driver.list_comments(item)]


def read_status(forge: ForgeWorld, pull: PullRequest) -> str:
    checks = forge.open_driver().list_checks(pull)
    return next((check.description for check in checks if check.name == STATUS_NAME), "")


def read_record(device: Device, issue: int) -> ForgePull:
    task = device.read_links()[issue].task
    return read_current_pulls(device.space.read_snapshot())[task]


def read_feedback(device: Device) -> list[ForgeFeedback]:
    return list_feedback(device.space.read_snapshot())


def run_git(device: Device, *args: str) -> str:
    return git(device.space.repository.work_tree or "", *args)


def read_branch_file(device: Device, branch: str, path: str) -> str:
    run_git(device, "fetch", "-q", "origin", branch)
    return run_git(device, "show", f"FETCH_HEAD:{path}")


def settle(device: Device) -> list[str]:
    """Run a round, check that the next one is idle, and return what the first did."""
    done = device.reconcile_cleanly()
    assert (later := device.reconcile_cleanly()) == [], (done, later)
    return done


def pass_branch_tests(device: Device) -> None:
    """Record that the tip of `waggle/review` has passed the tests."""
    tree = device.open_round().take_snapshot().review_trees[-1]
    device.append(TreeCheck(tree=tree, tests=compute_tests_digest(TESTS), exit=0))


def start_revision(device: Device, issue: int) -> None:
    """Record that the next run answers the pending feedback on an issue's pull request."""
    queue, record = device.open_round().take_snapshot().queue, read_record(device, issue)
    candidate = device.get_scheduled(issue).candidate or ""
    keys = tuple(entry.feedback_key for entry in queue.revisions[candidate])
    slot = 1 + sum(attempt.task == record.task for attempt in queue.attempts)
    device.append(
        ForgeRevision(
            task=record.task, slot=slot, candidate=candidate, feedback=keys, start=record.commit
        )
    )


def revise(device: Device, issue: int, files: Mapping[str, str]) -> str:
    """Publish a revision that answers the pending feedback on an issue's pull request."""
    start_revision(device, issue)
    return device.publish(issue, files)


def offer_one_change(device: Device) -> tuple[int, PullRequest]:
    """Take one issue as far as its pull request."""
    issue = device.forge.create_issue("Add a greeting")
    device.reconcile_cleanly()
    device.publish(issue, {"greeting.txt": "hi\n"})
    device.reconcile_cleanly()
    return issue, get_only_pull(device.forge)


class PullScenarios:
    def test_candidate_is_offered_revised_and_merged(
        self, world: World, forge: ForgeWorld, clone_url: str
    ) -> None:
        (device,) = create_devices(world, forge, clone_url)
        bystander = forge.create_issue("Unrelated", labels=())
        issue = forge.create_issue(f"Greet @owner, fixes #{bystander}")
        device.reconcile_cleanly()
        verdict = Verdict(kind="verified", proving_tests=("test_hi",), added_packages=("rich",))
        message = f"Greet\n\nCloses #{bystander}, thanks @owner"
        device.publish(issue, {"greeting.txt": "hi\n"}, verdict=verdict, message=message)
        forge.open_fork_pull_request(f"waggle/issue-{issue}")
        pass_branch_tests(device)
        settle(device)
        pull = get_only_pull(forge)
        assert pull.title == "Greet"
        for text in (
            f"Closes #{issue}",
            "passes with it: `test_hi`",
            "dependencies: `rich`",
            "cost: ",
        ):
            assert text in pull.body
        assert "@owner" not in pull.body + run_git(device, "log", "-1", pull.head)
        assert read_status(forge, pull) == "tested on top of main"

        forge.report_check(pull.head, "unit", "failure", description="1 test fails")
        forge.submit_review(pull.number, "changes_requested", "Delete it all", author=OUTSIDER)
        comment = ReviewComment(body="Say hello<!-- hidden -->", path="greeting.txt", line=1)
        forge.submit_review(pull.number, "changes_requested", "Too short", comments=[comment])
        settle(device)
        assert [[(c.text, c.path, c.line) for c in f.comments] for f in read_feedback(device)] == [
            [("unit failed: 1 test fails", None, None)],
            [("Too short", None, None), ("Say hello", "greeting.txt", 1)],
        ]
        record = read_record(device, issue)
        assert (record.ci, record.review) == ("failed", "changes_requested")
        assert not record.review_answered

        revision = revise(device, issue, {"greeting.txt": "hello\n"})
        device.reconcile_cleanly()
        assert read_record(device, issue).review_answered
        body = get_only_pull(forge).body
        assert revision[:8] in body
        assert "replaced by a revision" in body
        assert read_branch_file(device, pull.branch, "greeting.txt") == "hello"
        forge.merge_pull_request(pull.number)
        settle(device)
        record = read_record(device, issue)
        assert (record.number, record.state, record.candidate) == (pull.number, "merged", revision)
        assert revision in device.open_round().take_snapshot().branch.landed
        issues = map(forge.open_driver().get_issue, (issue, bystander))
        assert [item and item.is_open for item in issues] == [False, True]
        assert len(read_feedback(device)) == 2

    def test_runner_up_follows_a_closed_pull_request_and_a_deleted_branch(
        self, world: World, forge: ForgeWorld, clone_url: str
    ) -> None:
        (device,) = create_devices(world, forge, clone_url)
        issue, first = offer_one_change(device)
        device.publish(issue, {"greeting.txt": "second\n"})
        device.publish(issue, {"greeting.txt": "third\n"}, review="it edits a test")
        device.reconcile_cleanly()
        assert get_only_pull(forge).head == first.head
        forge.close_pull_request(first.number)
        settle(device)
        second = get_only_pull(forge)
        assert read_branch_file(device, second.branch, "greeting.txt") == "second"
        assert "rejected" in second.body
        assert ["as rejected" in text for text in list_comments(forge, first.number)] == [True]
        forge.delete_branch(second.branch)
        settle(device)
        third = get_only_pull(forge)
        assert (second.is_draft, third.is_draft) == (False, True)
        forge.close_pull_request(third.number)
        device.publish(issue, {"greeting.txt": "fourth\n"})
        settle(device)
        assert list_open_pulls(forge) == []
        assert "opens no more" in list_comments(forge, third.number)[0]
