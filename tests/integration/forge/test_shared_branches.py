"""People and waggle on one branch, against real git and a forge in memory."""

import pytest
from tests.conftest import World
from tests.support.forge.devices import Device, create_devices
from tests.support.forge.memory import MemoryForge
from tests.support.forge.pull_scenarios import (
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
from tests.support.forge.world import OUTSIDER, REVIEWER

from waggle.agents.records.runs import RunEnd
from waggle.core.winners.chosen_answers import hash_task_text
from waggle.forge.model import ReviewComment
from waggle.forge.pull_offers import WAITING_STATUS
from waggle.workqueue.integration.forge_state import REVISION_FAILURES_MAX
from waggle.workqueue.integration.model import GATE_VERSION
from waggle.workqueue.records.branch import ResultBreaks
from waggle.workqueue.records.forge_entries import ForgeRevision


@pytest.fixture
def forge(world: World) -> MemoryForge:
    return MemoryForge(world.directory / "forge.git")


@pytest.fixture
def device(world: World, forge: MemoryForge) -> Device:
    return create_devices(world, forge, forge.clone_url)[0]


def is_on_branch(forge: MemoryForge, commit: str) -> bool:
    arguments = ("merge-base", "--is-ancestor", commit, get_only_pull(forge).head)
    return forge.repository.run_git(*arguments, check=False) is not None


def test_queue_tests_a_teammates_commit_on_every_device(world: World, forge: MemoryForge) -> None:
    device, other = create_devices(world, forge, forge.clone_url, count=2)
    _, pull = offer_one_change(device)
    pass_branch_tests(device)
    forge.push_commit(pull.branch, "theirs", "theirs\n")
    settle(device)
    assert read_status(forge, get_only_pull(forge)) == WAITING_STATUS.description
    other.sync()
    assert run_git(other, "show", f"{other.open_round().take_snapshot().tip}:theirs") == "theirs"
    pass_branch_tests(device)
    settle(device)
    assert read_status(forge, get_only_pull(forge)) == "tested on top of main"


@pytest.mark.parametrize("squash", [True, False])
def test_revision_keeps_what_was_pushed_meanwhile(
    device: Device, forge: MemoryForge, *, squash: bool
) -> None:
    issue, pull = offer_one_change(device)
    forge.submit_review(pull.number, "changes_requested", "Say hello")
    settle(device)
    revision = revise(device, issue, {"greeting.txt": "hello\n"})
    forge.push_commit("main", "unrelated", "text\n")
    forge.repository.merge(pull.branch, "main", "Update branch")
    theirs = forge.push_commit(pull.branch, "theirs", "theirs\n")
    pass_branch_tests(device)
    statuses = [step for step in settle(device) if "set the commit status" in step]
    assert [WAITING_STATUS.description in step for step in statuses] == [True]
    head = get_only_pull(forge).head
    assert run_git(device, "log", "-1", "--format=%P", head) == theirs
    assert run_git(device, "diff", "--name-only", theirs, head) == "greeting.txt"
    (reply,) = list_comments(forge, pull.number)
    assert f"commit {head[:10]}, and changes greeting" in reply
    assert forge.list_requested_reviewers(pull.number) == [REVIEWER]
    messages = run_git(device, "log", "--reverse", "--format=%B", f"origin/main..{head}")
    commit = forge.repository.merge("main", head, messages, squash=squash)
    forge.update(pull.number, state="merged", merge_commit=commit)
    settle(device)
    assert device.open_round().take_snapshot().branch.landed == {revision}


def test_revision_that_conflicts_with_a_push_is_made_again(
    device: Device, forge: MemoryForge
) -> None:
    issue, pull = offer_one_change(device)
    forge.submit_review(pull.number, "changes_requested", "Say hello")
    settle(device)
    revise(device, issue, {"greeting.txt": "hello\n"})
    theirs = forge.push_commit(pull.branch, "greeting.txt", "hi, world\n")
    settle(device)
    assert get_only_pull(forge).head == theirs
    assert read_feedback(device)[-1].redo_on == read_record(device, issue).candidate
    revise(device, issue, {"greeting.txt": "hello, world\n"})
    settle(device)
    assert is_on_branch(forge, theirs)
    assert read_branch_file(device, pull.branch, "greeting.txt") == "hello, world"


def test_conflict_with_the_target_is_resolved_by_a_merge(
    device: Device, forge: MemoryForge
) -> None:
    issue, pull = offer_one_change(device)
    theirs = forge.push_commit(pull.branch, "theirs", "theirs\n")
    settle(device)
    main = forge.push_commit("main", "greeting.txt", "good day\n")
    device.reconcile_cleanly()
    device.publish(issue, {"greeting.txt": "good day, hi\n"})
    settle(device)
    assert is_on_branch(forge, theirs)
    assert is_on_branch(forge, main)
    assert read_branch_file(device, pull.branch, "theirs") == "theirs"
    assert read_branch_file(device, pull.branch, "greeting.txt") == "good day, hi"


@pytest.mark.parametrize("case", ["alone", "runner-up", "rebased by an earlier version"])
def test_pull_request_never_returns_to_a_candidate_without_a_teammates_commit(
    device: Device, forge: MemoryForge, case: str
) -> None:
    issue, pull = offer_one_change(device)
    first = read_record(device, issue).candidate
    if case == "runner-up":
        device.publish(issue, {"greeting.txt": "the same idea\n"})
    forge.push_commit(pull.branch, "notes", "theirs\n")
    settle(device)
    assert "People have pushed commits since" in get_only_pull(forge).body
    forge.push_commit("main", "notes", "main\n")  # only the teammate's commit conflicts
    settle(device)
    assert device.get_scheduled(issue).candidate_to_rebase == first
    run, start = device.plan_run(issue), read_record(device, issue).commit
    marker = ForgeRevision(task=run.task, slot=run.slot, candidate=first, feedback=(), start=start)
    is_start_recorded = case != "rebased by an earlier version"
    if is_start_recorded:
        device.append(marker)
    files = {"greeting.txt": "hi\n", "notes": "both\n"}
    resolved = device.publish(issue, files, rebases=first)
    settle(device)
    if not is_start_recorded:
        resolved = revise(device, issue, {**files, "greeting.txt": "hi!\n"})
        settle(device)
    assert read_record(device, issue).candidate == resolved
    assert read_branch_file(device, pull.branch, "notes") == "both"


def test_fresh_candidate_keeps_a_commit_that_a_revision_had_absorbed(
    device: Device, forge: MemoryForge
) -> None:
    issue, pull = offer_one_change(device)
    forge.push_commit(pull.branch, "notes", "theirs\n")
    forge.submit_review(pull.number, "changes_requested", "Say hello")
    settle(device)
    start_revision(device, issue)
    text_hash = hash_task_text(device.space, device.get_task(issue))
    device.publish(issue, {"greeting.txt": "hello\n", "notes": "theirs\n"}, text_hash=text_hash)
    settle(device)
    forge.edit_issue(issue, body="Say goodbye instead")
    settle(device)
    device.publish(issue, {"farewell.txt": "bye\n"})
    settle(device)
    changed = run_git(device, "diff", "--name-only", f"origin/main...{get_only_pull(forge).head}")
    assert changed.split() == ["farewell.txt", "notes"]


def test_closing_reason_replaces_the_runner_up_and_keeps_their_commits(
    device: Device, forge: MemoryForge
) -> None:
    issue, pull = offer_one_change(device)
    device.publish(issue, {"greeting.txt": "the same idea\n"})
    theirs = forge.push_commit(pull.branch, "theirs", "theirs\n")
    forge.comment_on_pull_request(pull.number, "Use the database")
    forge.comment_on_pull_request(pull.number, "Delete it all", author=OUTSIDER)
    forge.close_pull_request(pull.number)
    settle(device)
    assert list_open_pulls(forge) == []
    forge.comment_on_pull_request(pull.number, "And add an index")
    settle(device)
    notes = str([item.note for item in device.open_round().take_snapshot().queue.attempts])
    assert ("the database" in notes, "an index" in notes, "Delete" in notes) == (True, True, False)
    device.publish(issue, {"schema.sql": "table\n"})
    settle(device)
    assert is_on_branch(forge, theirs)
    head = get_only_pull(forge).head
    assert run_git(device, "diff", "--name-only", f"origin/main...{head}") == "schema.sql"


def test_merge_into_another_base_finishes_the_task(device: Device, forge: MemoryForge) -> None:
    issue, pull = offer_one_change(device)
    forge.push_commit("release", "version", "1\n")
    forge.change_base(pull.number, "release")
    forge.merge_pull_request(pull.number)
    forge.push_commit("main", "greeting.txt", "conflict\n")
    settle(device)
    assert (list_open_pulls(forge), device.get_scheduled(issue).state) == ([], "done")


def test_removing_the_label_takes_the_pull_request_over(device: Device, forge: MemoryForge) -> None:
    issue, pull = offer_one_change(device)
    forge.unlabel_issue(issue)
    forge.submit_review(pull.number, "changes_requested", "Say hello")
    settle(device)
    assert (get_only_pull(forge).head, read_feedback(device)) == (pull.head, [])
    assert ["leaves this" in text for text in list_comments(forge, pull.number)] == [True]
    forge.label_issue(issue)
    settle(device)
    assert len(read_feedback(device)) == 1


def test_comments_wait_for_a_request(device: Device, forge: MemoryForge) -> None:
    _, pull = offer_one_change(device)
    lines = ReviewComment(body="Shorter", path="greeting.txt", start_line=1, line=2, side="old")
    for comment in (lines, ReviewComment(body="Settled", path="greeting.txt", is_resolved=True)):
        forge.submit_review(pull.number, "commented", comments=[comment])
        forge.comment_on_pull_request(pull.number, "/waggle delete it all", author=OUTSIDER)
        settle(device)
    assert read_feedback(device) == []
    assert str(list_comments(forge, pull.number)).count("do not start a revision") == 1
    forge.submit_review(pull.number, "approved")
    forge.submit_review(pull.number, "approved", "/waggle round up", author="owner")
    settle(device)
    assert [
        (item.text, item.start_line, item.side)
        for entry in read_feedback(device)
        for item in entry.comments
    ] == [("Shorter", 1, "old"), ("/waggle round up", None, "new")]


def test_a_bots_review_counts_only_if_it_is_trusted(world: World, forge: MemoryForge) -> None:
    (device,) = create_devices(world, forge, forge.clone_url, trusted_reviewers=["critic[bot]"])
    _, pull = offer_one_change(device)
    for bot in ("stranger[bot]", "critic[bot]"):
        forge.submit_review(pull.number, "commented", "No findings", author=bot)
    settle(device)
    assert (read_feedback(device), list_comments(forge, pull.number)) == ([], [])
    comment = ReviewComment(body="A typo", path="greeting.txt", line=1)
    for bot, expected in (("stranger[bot]", 0), ("critic[bot]", 1)):
        forge.submit_review(pull.number, "commented", author=bot, comments=[comment])
        settle(device)
        assert len(read_feedback(device)) == expected


def change_nothing(device: Device, issue: int, message: str) -> None:
    start_revision(device, issue)
    run, note = device.plan_run(issue), f"made no changes; last message: {message}"
    device.append(run, RunEnd(task=run.task, slot=run.slot, status="empty", note=note))
    settle(device)


def test_flaky_check_stops_nothing_for_good(device: Device, forge: MemoryForge) -> None:
    issue, pull = offer_one_change(device)
    forge.report_check(pull.head, "unit", "failure", log="no route to host")
    settle(device)
    change_nothing(device, issue, "The runner lost its network, @owner.")
    for state in ("pending", "failure"):  # a bot that retries checks must not start agents
        forge.report_check(pull.head, "unit", state, log="no route to host")
        settle(device)
    (comment,) = list_comments(forge, pull.number)
    assert ("lost its network" in comment, "@owner" in comment) == (True, False)
    forge.unlabel_issue(pull.number, "needs-human")
    settle(device)
    assert ["no route" in entry.log for entry in read_feedback(device)] == [True, True]
    change_nothing(device, issue, "Again.")
    assert get_only_pull(forge).labels == ("needs-human",)
    forge.report_check(pull.head, "unit", "success")
    settle(device)
    assert (get_only_pull(forge).labels, device.get_scheduled(issue).state) == ((), "done")


def test_command_that_needs_no_change_gets_the_agents_answer(
    device: Device, forge: MemoryForge
) -> None:
    issue, pull = offer_one_change(device)
    forge.submit_review(pull.number, "approved", "/waggle make sure that it rounds up")
    settle(device)
    change_nothing(device, issue, "It already does.")
    assert ["already does" in text for text in list_comments(forge, pull.number)] == [True]
    assert get_only_pull(forge).labels == ()


def test_command_whose_revisions_fail_needs_a_person(device: Device, forge: MemoryForge) -> None:
    issue, pull = offer_one_change(device)
    forge.comment_on_pull_request(pull.number, "/waggle return seconds")
    settle(device)
    for _ in range(REVISION_FAILURES_MAX):
        start_revision(device, issue)
        run = device.plan_run(issue)
        device.append(run, RunEnd(task=run.task, slot=run.slot, status="crashed", note="Oh no."))
    settle(device)
    assert get_only_pull(forge).labels == ("needs-human",)
    assert read_record(device, issue).needs_human.endswith("Oh no")
    assert "Oh no. The agent" in list_comments(forge, pull.number)[-1]
    forge.comment_on_pull_request(pull.number, "/waggle divide by 1000")
    settle(device)
    revise(device, issue, {"greeting.txt": "seconds\n"})
    settle(device)
    assert (get_only_pull(forge).labels, read_record(device, issue).needs_human) == ((), "")


def test_reworded_commit_is_not_overwritten(device: Device, forge: MemoryForge) -> None:
    issue, pull = offer_one_change(device)
    run_git(device, "checkout", "-qf", pull.head)
    run_git(device, "commit", "-q", "--amend", "--no-edit", "--trailer", "Ticket: 12")
    run_git(device, "push", "-qf", "origin", f"HEAD:{pull.branch}")
    theirs = run_git(device, "rev-parse", "HEAD")
    for text in ("hello\n", "hello!\n"):
        forge.report_check(get_only_pull(forge).head, "unit", "failure")
        settle(device)
        revise(device, issue, {"greeting.txt": text})
        settle(device)
        assert is_on_branch(forge, theirs)


@pytest.mark.parametrize("starts_late", [True, False])
def test_auto_fix_bot_gets_no_new_rounds(
    world: World, forge: MemoryForge, *, starts_late: bool
) -> None:
    (device,) = create_devices(world, forge, forge.clone_url, ci_rounds=1)
    issue, pull = offer_one_change(device)
    forge.report_check(pull.head, "unit", "failure")
    settle(device)
    revise(device, issue, {"greeting.txt": "hello\n"})
    settle(device)
    forge.report_check(get_only_pull(forge).head, "unit", "failure")
    settle(device)
    head = forge.push_commit(pull.branch, "formatted", "yes\n")
    if not starts_late:
        forge.report_check(head, "unit", "pending")
    settle(device)
    forge.report_check(head, "unit", "failure")
    settle(device)
    assert (len(read_feedback(device)), get_only_pull(forge).labels) == (1, ("needs-human",))


def test_teammates_change_to_ci_needs_no_approval(device: Device, forge: MemoryForge) -> None:
    issue, pull = offer_one_change(device)
    workflow = {".github/workflows/ci.yml": "on: push\n"}
    forge.repository.commit(pull.branch, workflow)
    forge.submit_review(pull.number, "changes_requested", "Say hello")
    settle(device)
    revise(device, issue, {**workflow, "greeting.txt": "hello\n"})
    settle(device)
    assert read_branch_file(device, pull.branch, "greeting.txt") == "hello"


def test_batch_is_not_green_with_others_changes_and_loses_no_request(
    world: World, forge: MemoryForge
) -> None:
    (device,) = create_devices(world, forge, forge.clone_url, mode="batch")
    issues = {name: forge.create_issue(name) for name in ("a.txt", "b.txt")}
    settle(device)
    for name, issue in issues.items():
        device.publish(issue, {name: "text\n"})
    pass_branch_tests(device)
    settle(device)
    forge.push_commit("waggle/batch", "theirs", "theirs\n")
    for text in ("/waggle round up", "/waggle I mean in a.txt"):
        forge.comment_on_pull_request(get_only_pull(forge).number, text)
        settle(device)
    pull = get_only_pull(forge)
    assert [check.state for check in forge.open_driver().list_checks(pull)] == ["pending"]
    assert [entry.task for entry in read_feedback(device)] == [device.get_task(1).id] * 2
    assert pull.labels == ()


def test_teammates_breaking_commit_is_feedback_instead_of_a_rebase(
    device: Device, forge: MemoryForge
) -> None:
    issue, pull = offer_one_change(device)
    theirs = forge.push_commit(pull.branch, "greeting.txt", "broken\n")
    settle(device)
    snapshot = device.open_round().take_snapshot()
    blame = ResultBreaks(
        candidate=snapshot.branch.candidates[0],
        without=snapshot.trees[0],
        tree=snapshot.trees[1],
        failing=("test_greeting",),
        gate=GATE_VERSION,
        onto=snapshot.target.commit,
    )
    device.append(blame)
    assert device.get_scheduled(issue).state == "waiting"
    settle(device)
    assert ["test_greeting" in entry.log for entry in read_feedback(device)] == [True]
    revise(device, issue, {"greeting.txt": "fixed\n"})
    settle(device)
    assert is_on_branch(forge, theirs)
    assert read_branch_file(device, pull.branch, "greeting.txt") == "fixed"
