"""The pull request stage against real git and a forge in memory."""

import shlex
from pathlib import Path
from typing import Any

import pytest
from tests.conftest import World
from tests.support.forge.devices import Device, create_devices
from tests.support.forge.memory import MemoryForge
from tests.support.forge.pull_fixtures import device, forge, publish_for_new_issues
from tests.support.forge.pull_scenarios import (
    PullScenarios,
    get_only_pull,
    list_comments,
    list_open_pulls,
    offer_one_change,
    pass_branch_tests,
    read_branch_file,
    read_feedback,
    read_record,
    read_status,
    revise,
    run_git,
    settle,
    start_revision,
)

from waggle.base.errors import WaggleError
from waggle.core.votes.verdicts import Verdict, VerdictRecord
from waggle.core.winners.chosen_answers import hash_task_text
from waggle.forge.hook_output import HOOK_OUTPUT_CHARS_MAX
from waggle.forge.model import ReviewComment
from waggle.forge.pull_actions import OpenPullRequest, PushBranch
from waggle.forge.pull_stage import plan_pull_requests
from waggle.interfaces.commands.states.forge_links import (
    list_active_linked_tasks,
    list_state_labels,
)
from waggle.isolation.merge.kept_insertions import find_kept_both
from waggle.workqueue.integration.forge_state import REVISION_FAILURES_MAX
from waggle.workqueue.landing.landing import HookRejectedError
from waggle.workqueue.records.branch import MergeReview

__all__ = ["device", "forge"]


@pytest.fixture
def clone_url(forge: MemoryForge) -> str:
    return forge.clone_url


class TestMemoryForge(PullScenarios):
    pass


def test_question_in_a_revision_names_the_pull_request(device: Device, forge: MemoryForge) -> None:
    issue, pull = offer_one_change(device)
    forge.submit_review(pull.number, "changes_requested", "Wrong separator")
    settle(device)
    start_revision(device, issue)
    device.ask(issue, "Tabs?")
    settle(device)
    (comment,) = list_comments(forge, issue, is_pull=False)
    assert f"needs input about #{pull.number}:" in comment


def test_ci_gets_two_rounds_and_then_a_person(device: Device, forge: MemoryForge) -> None:
    issue, pull = offer_one_change(device)
    token = "ghp_" + "aB3dE5gH7jK9mN1pQ2sT4vW6yZ8cF0iL2oR4"
    for attempt in range(3):
        head = get_only_pull(forge).head
        forge.report_check(head, "unit", "failure", log=f"\x1b[31mE boom\x1b[0m\nusing {token}\n")
        device.reconcile_cleanly()
        if attempt < 2:
            revise(device, issue, {"greeting.txt": f"{attempt}\n"})
            device.reconcile_cleanly()
    assert device.reconcile_cleanly() == []
    expected = "--- unit ---\nE boom\n[removed: it may contain a secret]"
    assert [entry.log for entry in read_feedback(device)] == [expected] * 2
    assert get_only_pull(forge).labels == ("needs-human",)
    *replies, comment = list_comments(forge, pull.number)
    assert ["has revised" in text for text in replies] == [True, True]
    assert "CI fails (unit), and the limit of 2 revisions is reached" in comment


def test_dependent_opens_after_its_parent_has_merged(device: Device, forge: MemoryForge) -> None:
    parent, child = forge.create_issue("Parent"), forge.create_issue("Child")
    forge.add_blocker(child, parent)
    device.reconcile_cleanly()
    device.publish(parent, {"a": "a\n"})
    device.publish(child, {"b": "b\n"})
    device.reconcile_cleanly()
    forge.merge_pull_request(get_only_pull(forge).number)
    device.reconcile_cleanly()
    pull = get_only_pull(forge)
    assert pull.branch == f"waggle/issue-{child}"
    assert run_git(device, "diff", "--name-only", "origin/main", pull.head) == "b"


def test_status_counts_tested_pull_requests_and_names_a_conflict(
    device: Device, forge: MemoryForge
) -> None:
    publish_for_new_issues(device, {"README.md": "a\n"}, {"b": "b\n"}, {"README.md": "c\n"})
    device.reconcile_cleanly()
    pulls = list_open_pulls(forge)
    conflict = f"conflicts with pull request {pulls[0].number}"
    assert [read_status(forge, pull) for pull in pulls] == ["", "", conflict]
    pass_branch_tests(device)
    settle(device)
    tested = "tested together with 1 other pull request"
    assert [read_status(forge, pull) for pull in pulls] == [tested, tested, conflict]
    forge.merge_pull_request(pulls[2].number)
    settle(device)
    assert read_status(forge, pulls[0]) == "conflicts with main"


def test_merged_lines_are_a_warning_and_an_objection_fails_the_status(
    device: Device, forge: MemoryForge
) -> None:
    forge.push_commit("main", "list", "one\n")
    publish_for_new_issues(device, {"list": "one\nfirst\n"}, {"list": "one\nsecond\n"})
    device.reconcile_cleanly()
    pulls = list_open_pulls(forge)
    assert ["**Warning:**" in pull.body for pull in pulls] == [False, True]
    (merge,) = device.open_round().take_snapshot().list_unreviewed_merges()
    lines = find_kept_both(merge.changes).digest
    device.append(MergeReview(candidate=merge.candidate, lines=lines, reviewer="a", objection="No"))
    forge.merge_pull_request(pulls[0].number)
    settle(device)
    assert "objected" in read_status(forge, pulls[1])
    assert "first" not in read_branch_file(device, pulls[1].branch, "list")


def test_branch_is_rebuilt_only_if_it_conflicts(device: Device, forge: MemoryForge) -> None:
    forge.push_commit("main", "list", "one\n")
    publish_for_new_issues(device, {"list": "one\nours\n"})
    device.reconcile_cleanly()
    forge.push_commit("main", "other", "text\n")
    assert device.reconcile_cleanly() == []
    pull = get_only_pull(forge)
    landed = f"Another candidate\n\nWaggle-Result: {'a' * 64}"
    forge.repository.commit("main", {"list": "one\ntheirs\n"}, landed)
    settle(device)
    assert read_branch_file(device, pull.branch, "list") == "one\ntheirs\nours"


def test_a_persons_insertion_at_the_same_place_conflicts(
    device: Device, forge: MemoryForge
) -> None:
    forge.push_commit("main", "list", "one\n")
    publish_for_new_issues(device, {"list": "one\nours\n"})
    device.reconcile_cleanly()
    forge.push_commit("main", "list", "one\ntheirs\n")
    settle(device)
    assert read_status(forge, get_only_pull(forge)) == "conflicts with main"


def test_change_to_ci_files_is_not_pushed(device: Device, forge: MemoryForge) -> None:
    (issue,) = publish_for_new_issues(device, {".github/workflows/ci.yml": "on: push\n"})
    settle(device)
    assert forge.repository.resolve(f"waggle/issue-{issue}") is None
    (comment,) = (text for text in list_comments(forge, issue, is_pull=False) if "CI files" in text)
    candidate = device.get_scheduled(issue).candidate or ""
    assert f"`waggle approve {candidate[:8]}`" in comment
    device.approve(candidate)
    device.reconcile_cleanly()
    assert not get_only_pull(forge).is_draft


def test_approval_ends_the_draft_and_keeps_what_people_wrote(
    device: Device, forge: MemoryForge
) -> None:
    issue = forge.create_issue("Change")
    device.reconcile_cleanly()
    candidate = device.publish(issue, {"a": "a\n"}, review="it edits a test")
    device.reconcile_cleanly()
    draft = get_only_pull(forge)
    forge.update(draft.number, title="Mine", body=f"Note\n{draft.body}\nThanks")
    device.approve(candidate)
    settle(device)
    pull = get_only_pull(forge)
    assert (draft.is_draft, pull.is_draft, pull.head, pull.title) == (
        True,
        False,
        draft.head,
        "Mine",
    )
    assert (pull.body[:5], pull.body[-7:]) == ("Note\n", "\nThanks")
    assert "The person who runs waggle has approved it." in pull.body


def test_foreign_branch_blocks_only_its_own_issue(device: Device, forge: MemoryForge) -> None:
    first, _ = publish_for_new_issues(device, {"a": "a\n"}, {"b": "b\n"})
    branch = f"waggle/issue-{first}"
    theirs = forge.push_commit(branch, "mine", "mine\n")
    assert [failure.code for failure in device.reconcile().failed] == ["would_lose"]
    assert device.reconcile().done == ()
    assert (forge.repository.resolve(branch), len(list_open_pulls(forge))) == (theirs, 1)
    forge.delete_branch(branch)
    device.reconcile_cleanly()
    assert len(list_open_pulls(forge)) == 2


def test_amended_commit_counts_as_a_persons_push(device: Device) -> None:
    issue, pull = offer_one_change(device)
    run_git(device, "checkout", "-qf", pull.head)
    Path(device.space.repository.work_tree or "", "greeting.txt").write_text("amended\n")
    run_git(device, "commit", "-qa", "--amend", "--no-edit")
    run_git(device, "push", "-qf", "origin", f"HEAD:{pull.branch}")
    settle(device)
    assert read_record(device, issue).commit is not None


def test_push_after_the_plan_is_not_overwritten(device: Device, forge: MemoryForge) -> None:
    (issue,) = publish_for_new_issues(device, {"a": "a\n"})
    round_ = device.open_round()
    push = plan_pull_requests(round_).actions[0]
    theirs = forge.push_commit(f"waggle/issue-{issue}", "mine", "mine\n")
    with pytest.raises(WaggleError, match="someone else has just changed"):
        push.apply(round_)
    assert forge.repository.resolve(f"waggle/issue-{issue}") == theirs


def test_refused_push_does_not_use_up_the_limit(world: World, forge: MemoryForge) -> None:
    (device,) = create_devices(world, forge, forge.clone_url, max_pull_requests=1)
    first, second = publish_for_new_issues(device, {"a": "a\n"}, {"b": "b\n"})
    hook = Path(forge.clone_url, "hooks", "update")
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(f'#!/bin/sh\n[ "$1" != refs/heads/waggle/issue-{first} ]\n')
    hook.chmod(0o755)
    assert [failure.code for failure in device.reconcile().failed] == ["not_allowed"]
    device.reconcile_cleanly()
    assert get_only_pull(forge).branch == f"waggle/issue-{second}"


def test_refused_push_is_explained_once_and_without_the_token(
    device: Device, forge: MemoryForge
) -> None:
    (issue,) = publish_for_new_issues(device, {"a": "a\n"})
    token, other = forge.get_token(), "ghp_" + "aB3dE5gH7jK9mN1pQ2sT4vW6yZ8cF0iL2oR4"
    lines = ["@owner: 改名 lacks a licence", "```", f"by {token}", f"cut {token[:-1]}", other]
    hook = Path(forge.clone_url, "hooks", "update")
    hook.parent.mkdir(exist_ok=True)
    output = shlex.quote("\n".join(lines))
    hook.write_text(
        f"#!/bin/sh\ncase $1 in refs/heads/*) echo {output}; seq 400; exit 1; esac\n", "utf-8"
    )
    hook.chmod(0o755)
    reports = [device.reconcile() for _ in range(2)]
    assert [failure.code for report in reports for failure in report.failed] == ["not_allowed"] * 2
    (comment,) = list_comments(forge, issue, is_pull=False)
    assert "\n\n    @owner: 改名 lacks a licence\n    ```\n    by [token]\n" in comment
    assert token[:-1] not in comment + str(reports)
    assert other not in comment
    assert len(comment) < 4000


@pytest.mark.parametrize(("cause", "is_quoted"), [("the pre-commit hook", True), ("a test", False)])
def test_failed_revision_quotes_only_a_hook(
    device: Device, forge: MemoryForge, cause: str, *, is_quoted: bool
) -> None:
    issue, pull = offer_one_change(device)
    forge.submit_review(pull.number, "changes_requested", "Say hello")
    settle(device)
    verdict = Verdict(kind="failed", reason=f"{cause} refused it\n  a:1: too long")
    for attempt in range(REVISION_FAILURES_MAX):
        start_revision(device, issue)
        device.publish(issue, {"greeting.txt": str(attempt)}, verdict=verdict, passed=False)
    settle(device)
    (comment,) = list_comments(forge, pull.number)
    assert ("      a:1: too long\n" in comment) == is_quoted


def test_answered_review_is_not_shown_as_a_request(device: Device, forge: MemoryForge) -> None:
    def read_label() -> str:
        (task,) = list_active_linked_tasks(device.space)
        assert task.pull_request is not None
        return list_state_labels(task.pull_request)[-1]

    issue, pull = offer_one_change(device)
    for text in ("Say hello", "Louder"):
        forge.submit_review(pull.number, "changes_requested", text)
        settle(device)
        revise(device, issue, {"greeting.txt": text})
        assert read_label() == "changes requested"
        settle(device)
        assert read_label() == "revised, awaiting review"
    forge.report_check(get_only_pull(forge).head, "unit", "failure")
    settle(device)
    revise(device, issue, {"greeting.txt": "for CI"})
    settle(device)
    assert read_label() == "revised, awaiting review"
    forge.submit_review(pull.number, "approved")
    settle(device)
    assert read_label() == "approved"


def test_candidate_that_a_hook_rejects_fails(device: Device, forge: MemoryForge) -> None:
    (issue,) = publish_for_new_issues(device, {"a": "a\n"})
    error = HookRejectedError("failed", "a hook refused it", "Reject it.")
    error.candidate = device.get_scheduled(issue).candidate or ""
    error.rejection = "the hook refused" + "\n  noise" * 1000 + "\n  a:1: too long"

    def refuse(*_commits: str) -> str:
        raise error

    round_ = device.open_round()
    round_.rewrite = refuse
    with pytest.raises(HookRejectedError):
        plan_pull_requests(round_).actions[0].apply(round_)
    assert plan_pull_requests(device.open_round()).actions == ()
    (comment,) = list_comments(forge, issue, is_pull=False)
    assert "\n    the hook refused\n" in comment
    assert "      a:1: too long\n" in comment
    assert len(comment) < 2 * HOOK_OUTPUT_CHARS_MAX


@pytest.mark.parametrize("ending", ["open", "closed", "merged"])
def test_unrecorded_pull_request_is_adopted(
    device: Device, forge: MemoryForge, ending: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    (issue,) = publish_for_new_issues(device, {"a": "a\n"})
    killed = device.open_round()
    monkeypatch.setattr(killed, "append", lambda *_bodies: [])
    push, opening = plan_pull_requests(killed).actions
    assert (type(push), type(opening)) == (PushBranch, OpenPullRequest)
    push.apply(killed)
    opening.apply(killed)
    number = get_only_pull(forge).number
    if ending != "open":
        (forge.close_pull_request if ending == "closed" else forge.merge_pull_request)(number)
        forge.delete_branch(f"waggle/issue-{issue}")
    settle(device)
    assert list(forge.state.pulls) == [number]
    assert (device.get_scheduled(issue).state == "done") == (ending != "closed")
    assert list_comments(forge, issue, is_pull=False) == []
    assert (read_record(device, issue).number, read_record(device, issue).state) == (number, ending)


@pytest.mark.parametrize("mode", [{}, {"mode": "batch"}])
def test_unrecorded_pull_request_is_found_after_its_commit_has_landed(
    world: World, forge: MemoryForge, mode: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    (device,) = create_devices(world, forge, forge.clone_url, **mode)
    (issue,) = publish_for_new_issues(device, {"a": "a\n"})
    pass_branch_tests(device)
    killed = device.open_round()
    monkeypatch.setattr(killed, "append", lambda *_bodies: [])
    for action in plan_pull_requests(killed).actions:
        action.apply(killed)
    pull = get_only_pull(forge)
    message = run_git(device, "log", "-1", "--format=%B", pull.head)
    commit = forge.repository.merge("main", pull.head, message, squash=True)
    forge.update(pull.number, state="merged", merge_commit=commit)
    settle(device)
    assert read_record(device, issue).merge_commit == commit
    assert not forge.state.issues[issue].is_open


def test_task_that_landed_another_way_is_searched_for_once(
    device: Device, forge: MemoryForge, monkeypatch: pytest.MonkeyPatch
) -> None:
    publish_for_new_issues(device, {"a": "a\n"})
    run_git(device, "push", "-q", "origin", f"{device.open_round().take_snapshot().tips[-1]}:main")
    device.reconcile_cleanly()
    driver = forge.open_driver()
    monkeypatch.setattr(driver, "find_pull_requests", lambda *_: pytest.fail("it searched again"))
    assert plan_pull_requests(device.open_round(driver)).actions == ()


def test_long_review_fits_one_entry(device: Device, forge: MemoryForge) -> None:
    _, pull = offer_one_change(device)
    comments = [ReviewComment(body="改名 " * 2000, path="greeting.txt", line=1)] * 20
    forge.submit_review(pull.number, "changes_requested", comments=comments)
    device.reconcile_cleanly()
    (entry,) = read_feedback(device)
    assert entry.comments[-2].text.endswith("[waggle left out the rest: too long.]")
    assert entry.comments[-1].text == "(18 more are omitted)"


def test_reopening_takes_the_rejection_back(device: Device, forge: MemoryForge) -> None:
    issue, pull = offer_one_change(device)
    forge.close_pull_request(pull.number)
    device.reconcile_cleanly()
    assert device.get_scheduled(issue).state != "done"
    forge.reopen_pull_request(pull.number)
    settle(device)
    assert (device.get_scheduled(issue).state, get_only_pull(forge).head) == ("done", pull.head)


def test_dropped_task_is_withdrawn_without_a_rejection(device: Device, forge: MemoryForge) -> None:
    issue, pull = offer_one_change(device)
    forge.close_issue(issue)
    settle(device)
    assert list_open_pulls(forge) == []
    assert "its task was dropped" in list_comments(forge, pull.number)[0]
    forge.reopen_pull_request(pull.number)
    settle(device)
    forge.close_pull_request(get_only_pull(forge).number)
    device.reconcile_cleanly()
    forge.reopen_issue(issue)
    settle(device)
    assert get_only_pull(forge).head == pull.head


def test_batch_is_one_pull_request_for_the_tested_branch(world: World, forge: MemoryForge) -> None:
    (device,) = create_devices(world, forge, forge.clone_url, mode="batch")
    first, second = publish_for_new_issues(device, {"a.py": "a\n"}, {"b.py": "b\n"})
    assert device.reconcile_cleanly() == []
    pass_branch_tests(device)
    settle(device)
    pull = get_only_pull(forge)
    assert f"Closes #{first}\nCloses #{second}" in pull.body
    comment = ReviewComment(body="Rename it", path="b.py", line=1)
    forge.submit_review(pull.number, "changes_requested", comments=[comment])
    device.reconcile_cleanly()
    assert [entry.task for entry in read_feedback(device)] == [device.get_task(second).id]
    forge.close_pull_request(pull.number)
    settle(device)
    assert (list_open_pulls(forge), device.get_scheduled(first).state) == ([], "done")
    (third,) = publish_for_new_issues(device, {"c.py": "c\n"})
    pass_branch_tests(device)
    device.reconcile_cleanly()
    forge.unlabel_issue(second)
    device.reconcile_cleanly()
    pass_branch_tests(device)
    settle(device)
    forge.merge_pull_request(get_only_pull(forge).number)
    settle(device)
    states = [read_record(device, issue).state for issue in (first, second, third)]
    assert states == ["merged", "closed", "merged"]
    assert run_git(device, "ls-tree", "--name-only", "origin/main").split() == [
        "README.md", "a.py", "c.py",
    ]  # fmt: skip


def test_pull_request_of_an_edited_issue_is_pending_until_it_is_revised(
    device: Device, forge: MemoryForge
) -> None:
    def publish(text: str) -> None:
        text_hash = hash_task_text(device.space, device.get_task(issue))
        device.publish(issue, {"greeting.txt": text}, text_hash=text_hash)
        settle(device)

    def read_state() -> tuple[list[str], bool]:
        pull = get_only_pull(forge)
        return [
            item.state for item in forge.open_driver().list_checks(pull)
        ], "Out of date" in pull.body

    issue = forge.create_issue("Add a greeting")
    settle(device)
    publish("hi\n")
    for body, state in [("Say hello", (["pending"], True)), ("", (["success"], False))]:
        forge.edit_issue(issue, body=body)
        settle(device)
        assert read_state() == state
    forge.edit_issue(issue, body="Say hello")
    settle(device)
    publish("hello\n")
    assert read_state() == ([], False)
    assert read_branch_file(device, get_only_pull(forge).branch, "greeting.txt") == "hello"


UNREVIEWED = Verdict(kind="verified", is_review_owed=True)
APPROVED = Verdict(kind="verified", is_review_owed=False, approved_by="critic")


def test_conflicting_candidate_is_offered_only_after_its_review(
    device: Device, forge: MemoryForge
) -> None:
    issue = forge.create_issue("Greet differently")
    offer_one_change(device)
    candidate = device.publish(issue, {"greeting.txt": "ho\n"}, verdict=UNREVIEWED)
    settle(device)
    assert len(list_open_pulls(forge)) == 1
    device.append(VerdictRecord(candidate=candidate, verdict=APPROVED))
    settle(device)
    assert len(list_open_pulls(forge)) == 2


def test_runner_up_of_a_closed_pull_request_waits_for_its_review(
    device: Device, forge: MemoryForge
) -> None:
    issue, pull = offer_one_change(device)
    runner_up = device.publish(issue, {"greeting.txt": "ho\n"}, verdict=UNREVIEWED)
    forge.close_pull_request(pull.number)
    settle(device)
    assert not list_open_pulls(forge)
    device.append(VerdictRecord(candidate=runner_up, verdict=APPROVED))
    settle(device)
    assert len(list_open_pulls(forge)) == 1
