"""A ruling on an answer counts on every connected device, and an ignored decision is shown."""

from __future__ import annotations

import asyncio
import re

import pytest
from tests.conftest import Forger
from tests.support.logstore.trust_decisions import deliver_log
from tests.support.properties.worlds import key
from tests.support.race.devices import Devices
from tests.support.race.workspace import FIX, TEST, Workspace
from tests.support.web.fixtures import WebProject, web_project

import waggle
from waggle.core.log.format.statements import sign_statement
from waggle.core.votes.rulings import Rejection

__all__ = ["web_project"]

STAR = [("laptop", "desktop"), ("laptop", "server")]
LONG_CHAIN = [("server", "laptop"), ("laptop", "tablet"), ("tablet", "desktop")]


@pytest.mark.parametrize("links", [STAR, LONG_CHAIN])
def test_rulings_on_answers_count_on_all_devices(workspace: Workspace, links: list) -> None:
    devices = Devices(workspace, links)
    step, _ = devices.decide("server", 100)
    devices.sync()

    def read_chosen(*command: str) -> str | None:
        devices.json("desktop", *command)
        devices.sync()
        answers = devices.json("server", "choose", step.task)["answers"]
        assert answers["ignored_decisions"] == []
        return answers["chosen"] and answers["chosen"]["text"]

    assert read_chosen("reject", step.candidate, "--reason", "it is 10") is None
    assert read_chosen("approve", step.candidate) == "100"
    assert read_chosen("approve", step.task, "--text", "10") == "10"
    corrected, warned = devices.decide("server", 100)
    assert (corrected.value, warned) == (10, [])


def test_distrusting_the_middle_device_names_those_that_it_connected(workspace: Workspace) -> None:
    devices = Devices(workspace, STAR)
    laptop, desktop = devices.ids["laptop"], devices.ids["desktop"]
    members = devices.json("server", "members")["members"]
    (last,) = (str(member["entries"]) for member in members if member["id"] == laptop)
    text = devices.read(
        "server", "members", "distrust", laptop, "--after", last, "--reason", "lost"
    )
    assert f"`waggle members trust {desktop} --operator`" in text
    assert f"trust {laptop}" not in devices.read("server", "members")


def test_connecting_devices_as_the_manual_says_leaves_nothing_ignored(workspace: Workspace) -> None:
    devices = Devices(workspace, STAR)
    for name in devices.ids:
        assert devices.json(name, "members")["ignored_decisions"] == []


def test_ignored_rejection_is_shown_until_its_operator_is_trusted(workspace: Workspace) -> None:
    devices = Devices(workspace, [], "server", "desktop")
    step, _ = devices.decide("server", 100)
    devices.sync()
    devices.json("desktop", "reject", step.candidate, "--reason", "it is 10")
    devices.sync()
    again, (warning,) = devices.decide("server", 10)
    assert again.value == 100
    assert f"rejected {step.candidate[:8]}" in warning
    for command in (["choose"], ["show"], ["task", "show"]):
        assert devices.read("server", *command, step.task).count(warning) == 1
    assert warning in devices.read("server", "members")
    assert "ignore" not in devices.read("server", "show", step.task, "--blind")
    devices.json("server", "ledger", "init")
    once = ("once", "pay", "--after", step.candidate, "--", "true")
    assert warning in " ".join(workspace.waggle(*once, **devices.locate("server")).err.split())
    devices.follow_advice("server", warning)
    again, warned = devices.decide("server", 10)
    assert (again.value, warned) == (10, [])


def test_ignored_rejection_is_not_shown_after_a_later_approval(workspace: Workspace) -> None:
    devices = Devices(workspace, [], "server", "desktop")
    step, _ = devices.decide("server", 100)
    devices.sync()
    devices.json("desktop", "reject", step.candidate, "--reason", "it is 10")
    devices.sync()
    devices.json("server", "approve", step.candidate)
    assert devices.decide("server", 10)[1] == []


@pytest.mark.parametrize("last_word", ["approve", "reject"])
def test_an_approval_does_not_lift_a_rejection_that_it_has_not_seen(workspace, last_word):
    devices = Devices(workspace, [("server", "laptop")])
    devices.json("server", "task", "add", "Fix the sum", "--review")
    agent = workspace.write_fixer()
    devices.read("server", "work", "--agent", agent, "--test", TEST, "--no-reviewer")
    devices.sync()
    (change,) = devices.json("server", "status")["attention"]
    devices.json("laptop", "reject", change["candidate"], "--reason", "it loses data")
    devices.json("server", "approve", change["candidate"])
    devices.sync()

    assert devices.json("server", "land")["results"] == []
    (item,) = devices.json("server", "status")["attention"]
    assert (item["kind"], item["candidate"]) == ("review", change["candidate"])
    assert "it loses data" in item["cause"]

    devices.json("server", last_word, change["candidate"], "--reason", "we have talked")
    assert devices.json("server", "status")["attention"] == []
    assert len(devices.json("server", "land")["results"]) == (last_word == "approve")


def test_other_decisions_of_a_passed_on_operator_are_only_shown(workspace: Workspace) -> None:
    devices = Devices(workspace, STAR)
    task = devices.json("server", "task", "add", "Fix the sum")["task"]["id"]
    (workspace.directory / "server" / "calc.py").write_text(FIX)
    devices.json("server", "publish", task)
    devices.json("server", "ledger", "init")
    request = devices.json("server", "ask", "deploy", "--key", "first")["request"]
    devices.sync()
    (change,) = devices.json("desktop", "show", task)["candidates"]
    devices.json("desktop", "approve", change["id"])
    devices.json("desktop", "effects", "approve", request)
    devices.json("desktop", "pause", "--reason", "a freeze")
    devices.sync()

    def read_state() -> tuple[bool, bool | None, set[str]]:
        kinds = {item["kind"] for item in devices.json("server", "status")["attention"]}
        return (
            devices.json("server", "task", "show", task)["approved"],
            devices.json("server", "effects")["requests"][0]["allowed"],
            kinds & {"paused", "ignored decision"},
        )

    assert read_state() == (False, None, {"ignored decision"})
    for command in (["choose"], ["show"], ["task", "show"]):
        assert f"approved {change['id'][:8]}" in devices.read("server", *command, task)
    assert f"approved request {request[:8]}" in devices.read("server", "effects")
    status = " ".join(devices.read("server", "status").split())
    assert "paused the work" in status
    devices.follow_advice("server", status)
    assert read_state() == (True, True, {"paused"})
    assert devices.json("server", "members")["ignored_decisions"] == []


def test_ignored_correction_of_a_row_is_shown_with_its_table(workspace: Workspace) -> None:
    devices = Devices(workspace, [], "server", "desktop")

    async def model(_prompt: str) -> str:
        return "sales"

    def run_table(name: str) -> waggle.DecidedTable:
        with waggle.open(workspace.directory / name) as space:
            rows = [{"text": "ticket 1"}]
            return asyncio.run(space.decide_rows("{{text}}?", rows, agents=[model], share="origin"))

    def trust_only_its_device(name: str) -> None:
        with pytest.raises(waggle.NotAllowedError) as raised:
            run_table(name)
        device = re.findall("[0-9a-f]{32}", raised.value.next_step)[0]
        devices.json(name, "members", "trust", device, "--space", table.name, "--reason", "a peer")

    table = run_table("server")
    trust_only_its_device("desktop")
    run_table("desktop")
    devices.json("desktop", "approve", table.rows[0].task, "--text", "billing")
    run_table("desktop")
    trust_only_its_device("server")
    with pytest.warns(UserWarning, match="ignores the decisions"):
        (sentence,) = run_table("server").ignored_decisions
    assert "ignores the decisions" in " ".join(devices.read("server", "status").split())
    devices.follow_advice("server", sentence)
    table = run_table("server")
    assert (table.rows[0].value, table.ignored_decisions) == ("billing", ())


@pytest.mark.parametrize("options", [[], ["--answer"]])
def test_web_ui_shows_an_ignored_rejection(web_project: WebProject, options: list[str]) -> None:
    web_project.json("init")
    task = web_project.json("task", "add", "Why?", *options)["task"]["id"]
    candidate = web_project.json("publish", task, "--text", "Because.")["candidate"]["id"]
    rejection = Rejection(task=task, candidate=candidate, made=1, operator="", signature="")
    with web_project.space() as space:
        colleague = Forger(space.objects)
        deliver_log(
            space, colleague, colleague.make_line(sign_statement(key(1), rejection, "main"))
        )
    web_project.start_web_ui()
    command = f"<code>waggle members trust {colleague.replica} --operator</code>"
    assert command in web_project.get(f"task/{task}").text
