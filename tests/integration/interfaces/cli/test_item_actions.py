"""The first action of every kind of item removes that item, as a command and from its page."""

from __future__ import annotations

import html
import shlex
import subprocess

import msgspec
import pytest
from tests.support import item_causes as causes
from tests.support.forge import item_causes as forge_causes
from tests.support.hints import list_unexplained_ids
from tests.support.item_causes import list_items
from tests.support.race.workspace import InProcessWorkspace, wait_until
from tests.support.web.fixtures import PASSPHRASE, WebProject
from tests.support.web.page_forms import list_item_forms

from waggle.base.actions import UserAction, format_command_line
from waggle.workqueue.attention.items import KINDS

PLACEHOLDERS = {"TEXT": "Use addition.", "VALUE": "12", "NUMBER": "1", "ANSWER": "pear"}
COMMAND_CASES = [
    (causes.pause_work, "paused", "resume"),
    (causes.set_clock_of_device_ahead, "blocked", "members admit"),
    (causes.refuse_sync_once, "sync", "sync"),
    (causes.stop_goal, "goal", "task edit"),
    (causes.let_agent_ask, "question", "answer"),
    (causes.answer_instead_of_changing, "question", "task done"),
    (causes.tie_race, "tie-break", "question"),
    (causes.tie_race_without_difference, "tie", "apply"),
    (causes.fail_task, "failed", "task edit"),
    (causes.lose_race, "failed", "task edit"),
    (causes.stop_task, "stopped", "remark"),
    (causes.interrupt_race, "stopped", "race"),
    (causes.leave_change_in_review, "review", "approve"),
    (causes.leave_answer_in_review, "answer", "approve"),
    (causes.let_answers_differ, "answer", "approve"),
    (causes.close_dependency_cycle, "on hold", "task edit"),
    (causes.deny_effect, "on hold", "task edit"),
    (causes.drop_dependency_of_effect, "on hold", "task edit"),
    (causes.correct_answer_after_payment, "answer conflict", "approve"),
    (causes.drop_dependency, "dependency", "task edit"),
    (causes.request_effect, "effect", "effects approve"),
    (causes.ask_for_effect, "effect", "effects approve"),
    (causes.leave_effect_in_doubt, "in doubt", "effects resolve"),
    (causes.leave_command_in_doubt, "in doubt", "effects resolve"),
    (causes.interrupt_saga, "stopped saga", "effects resolve"),
    (causes.let_effect_wait_for_landing, "landing", "land"),
    (causes.object_to_winner, "objection", "apply"),
    (causes.win_race, "winner", "apply"),
    (causes.overwrite_shared_file, "file conflict", "files restore"),
    (causes.edit_task_twice, "task conflict", "task edit"),
    (causes.record_conflicting_facts, "fact conflict", "fact add"),
    (causes.let_agent_fall_silent, "unresponsive", "task take"),
    (causes.fork_log, "fork", "members admit"),
    (causes.write_invalid_log, "invalid log", "members distrust"),
    (causes.work_on_untrusted_device, "untrusted", "members trust"),
    (causes.decide_as_passed_on_operator, "ignored decision", "members trust"),
    (causes.approve_change_of_dropped_task, "decision conflict", "reject"),
    (causes.finish_dropped_dependency_of_effect, "on hold", "task edit"),
    (causes.reject_change_too_late, "too late", "reject"),
    (causes.deny_effect_too_late, "too late", "effects approve"),
    (causes.record_secret, "secret", "release"),
    (causes.publish_on_unpushed_commit, "unpushed", "sync"),
]
"""What brings an item about, its kind, and the command of its first action."""
INSTRUCTION_CASES = [
    (causes.break_settings, "worker"),
    (causes.kill_worker, "no worker"),
    (causes.log_agent_out, "agent"),
    (forge_causes.revoke_forge_token, "forge"),
    (forge_causes.fail_revision_of_pull_request, "pull request"),
    (forge_causes.protect_target, "landing"),
    (causes.misspell_routine, "routine"),
    (causes.run_older_version, "upgrade"),
]
"""The items that no button can remove."""


class InboxProject(WebProject):
    """A project whose operator key gets its passphrase only when a page is opened."""

    def __init__(self, directory, monkeypatch, capfd):
        InProcessWorkspace.__init__(self, directory, monkeypatch, capfd)
        self.env["WAGGLE_OPERATOR_KEY"] = str(directory / "operator.key")
        self.json("init")

    def open_item(self, item):
        key = self.env["WAGGLE_OPERATOR_KEY"]
        command = ["ssh-keygen", "-q", "-p", "-a", "1", "-P", "", "-N", PASSPHRASE, "-f", key]
        subprocess.run(command, check=True)
        self.start_web_ui()
        return self.read_item_page(item)

    def read_item_page(self, item):
        response = self.get(f"item/{item['id']}")
        assert response.status == 200, response.text
        return response.text

    def submit(self, form, *more_fields):
        """Fill in `form` and submit it, and return the notice with its result."""
        typed = [(name, PASSPHRASE if name == "passphrase" else "12") for name in form.blanks]
        assert self.post(form.command, [*form.fields, *typed, *more_fields]).status == 303
        return self.wait_for_action(dict(form.fields)["key"])


@pytest.fixture
def project(tmp_path, monkeypatch, capfd):
    created = InboxProject(tmp_path, monkeypatch, capfd)
    yield created
    created.close()


def find_item(project, kind):
    items = list_items(project)
    assert [item["kind"] for item in items].count(kind) == 1, items
    return next(item for item in items if item["kind"] == kind)


def run_as_written(project, action):
    _, *words = shlex.split(format_command_line(action))
    return project.waggle(*(PLACEHOLDERS.get(word, word) for word in words))


def test_every_kind_has_a_case():
    assert {case[1] for case in (*COMMAND_CASES, *INSTRUCTION_CASES)} == set(KINDS)


@pytest.mark.parametrize(("cause", "kind", "command"), COMMAND_CASES)
def test_the_first_command_removes_its_item(project, cause, kind, command):
    cause(project)
    item = find_item(project, kind)
    status = project.waggle("status").out
    assert list_unexplained_ids(status) == [], status
    assert "`waggle" not in item["cause"]
    actions = msgspec.convert(item["actions"], list[UserAction])
    assert actions[0].command == command
    assert f"`{format_command_line(actions[0])}`" in item["action"]
    for action in actions:
        if action.is_reading:
            assert run_as_written(project, action).out, action
    outcome = run_as_written(project, actions[0])
    assert outcome.status == 0, outcome
    assert list_items(project, kind) == [], outcome


@pytest.mark.parametrize(("cause", "kind", "command"), COMMAND_CASES)
def test_the_first_button_removes_its_item(project, cause, kind, command):
    cause(project)
    forms = list_item_forms(project.open_item(find_item(project, kind)))
    assert forms[0].command == command
    notice = project.submit(forms[0])
    assert notice.startswith("done"), notice
    assert list_items(project, kind) == [], notice
    for other in forms[1:]:  # the page is now out of date
        assert "nothing was done" in project.submit(other).lower()


@pytest.mark.parametrize(("cause", "kind"), INSTRUCTION_CASES)
def test_following_the_instruction_removes_its_item(project, cause, kind):
    follow_instruction = cause(project)
    item = find_item(project, kind)
    instruction = item["actions"][0]["label"][1:20]
    assert instruction in project.waggle("status").out
    project.start_web_ui()
    assert instruction in html.unescape(project.read_item_page(item))
    follow_instruction()
    wait_until(lambda: not list_items(project, kind), "the item is gone")


def test_the_page_of_a_task_leads_to_its_item(project):
    causes.request_effect(project)
    item = find_item(project, "effect")
    project.start_web_ui()
    assert f'/item/{item["id"]}"' in project.get(f"task/{item['task']}").text


def test_a_button_runs_only_what_its_item_offers(project):
    causes.interrupt_race(project)
    item = find_item(project, "stopped")
    resume, *_ = list_item_forms(project.open_item(item))
    mark = project.marks / "ran"
    assert "does not offer" in project.submit(resume, ("agent", f"touch {mark}"))
    without_item = [("key", "another"), ("resume", "true")]
    assert project.post("race", without_item).status == 400
    assert not mark.exists()
    assert list_items(project) == [item]


def test_a_note_is_confirmed_without_commands_and_its_item_names_what_is_left(project):
    causes.let_answers_differ(project)
    item = find_item(project, "answer")
    page = project.open_item(item)
    assert '<summary class="button main"' not in page
    (ask,) = (form for form in list_item_forms(page) if form.command == "task edit")
    assert project.post(ask.command, [*ask.fields, ("note", "Think again\r\n")]).status == 303
    notice = project.wait_for_action(dict(ask.fields)["key"])
    assert notice.startswith("done"), notice
    assert "waggle " not in notice
    assert '"Think again"' in project.waggle("task", "show", item["task"], "--json").out
    assert "1 task that no running worker will start" in project.get(f"item/{item['id']}").text


def test_an_effect_that_has_run_cannot_be_reopened(project):
    causes.request_effect(project)
    item = find_item(project, "effect")
    project.json("effects", "approve", item["subject"])
    causes.fix_in_queue(project)
    assert project.json("task", "show", item["task"])["task"]["state"] == "done"
    project.start_web_ui()
    assert "Reopen" not in project.get(f"task/{item['task']}").text
