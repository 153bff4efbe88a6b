"""A form does nothing if what its page showed has changed since."""

from __future__ import annotations

import json
import os
import re
import sys

from tests.conftest import ANN
from tests.support.item_causes import list_items, offer_effect
from tests.support.race.tied_candidates import BASE, FIRST, LAST, TESTS, build_writer_script
from tests.support.race.workspace import wait_until
from tests.support.web.fixtures import WebProject
from tests.support.web.public import (
    PASSPHRASE,
    PublicClient,
    find_form,
    list_forms,
    start_signed_in,
)

from waggle.core.log.space import Draft
from waggle.workqueue.decisions.tie_breaks import QUESTION_FILE
from waggle.workqueue.records.forge_entries import ForgeTask

CHANGED = "has changed since the page showed it"


def read_form(client: PublicClient, command: str, path: str = "/") -> dict[str, str]:
    return find_form(client.get(path).text, command)


def test_land_covers_only_the_candidates_that_were_shown(web_project: WebProject) -> None:
    script = "import os; open(os.environ['WAGGLE_PROMPT'].split()[1], 'w')"
    writer = web_project.write_agent("writer", script)

    def finish_task(name: str) -> None:
        web_project.json("task", "add", f"write {name}")
        assert web_project.waggle("work", "--agent", writer, "--test", "true").status == 0

    before = web_project.git("rev-parse", "main")
    finish_task("ant.txt")
    client = start_signed_in(web_project)
    stale = read_form(client, "land", "/next")
    finish_task("bee.txt")
    assert CHANGED in client.submit_form(web_project, "land", stale)
    assert web_project.git("rev-parse", "main") == before
    current = read_form(client, "land", "/next")
    assert "Landed 2 changes" in client.submit_form(web_project, "land", current)

    for _ in range(2):
        stale = client.get("/next").text
        client.submit_form(web_project, "reject", {**find_form(stale, "reject"), "reason": "no"})
    assert CHANGED in client.submit_form(web_project, "land", find_form(stale, "land"))
    reverting = read_form(client, "land", "/next")
    assert "reverts 2 rejected changes" in client.submit_form(web_project, "land", reverting)


def test_answer_does_not_go_to_a_later_question(web_project: WebProject) -> None:
    script = """\
import os
print("QUESTION:", "Which rate?" if "euros" in os.environ["WAGGLE_PROMPT"] else "Which currency?")
"""
    work = ("work", "--agent", web_project.write_agent("asker", script), "--test", "true")
    web_project.json("task", "add", "price the order")
    web_project.waggle(*work)
    client = start_signed_in(web_project)
    first = {**read_form(client, "answer"), "text": "euros"}
    assert "Replied to 1 request" in client.submit_form(web_project, "answer", first)
    web_project.waggle(*work)
    assert "Which rate?" in client.get("/").text
    assert CHANGED in client.submit_form(web_project, "answer", first)
    assert len(web_project.entries("run.answer")) == 1


def test_tie_break_number_means_the_value_that_was_shown(web_project: WebProject) -> None:
    web_project.commit({"shares.py": BASE, "tests/test_shares.py": TESTS, "conftest.py": ""})
    agents = [
        f"--agent={web_project.write_agent(name, build_writer_script(body))}"
        for name, body in {"first": FIRST, "last": LAST}.items()
    ]
    task = web_project.race(*agents, "--test", f"{sys.executable} -m pytest -q").result["task"]
    web_project.json("question")
    client = start_signed_in(web_project)
    html = client.get("/").text + client.get(f"/task/{task}").text
    forms = [fields for name, fields in list_forms(html) if name == "question"]
    assert len({fields["shown"] for fields in forms}) == 1

    (path,) = (web_project.repo_root / ".git/waggle").rglob(QUESTION_FILE)
    asked = path.read_text()
    reordered = json.loads(asked)
    reordered["question"]["sides"].reverse()
    path.write_text(json.dumps(reordered))
    assert CHANGED in client.submit_form(web_project, "question", forms[0])
    assert web_project.entries("question.answer") == []
    path.write_text(asked)
    assert client.submit_form(web_project, "question", forms[0]).startswith("done")


def test_pages_leave_out_what_needs_a_pull_request(web_project: WebProject) -> None:
    script = "import os, re; open(re.search(r'\\w+\\.txt', os.environ['WAGGLE_PROMPT'])[0], 'w')"
    with web_project.space() as space:
        added = ForgeTask(title="write forge.txt", forge="gitea", repository="o/r", number=1)
        issue = space.append(Draft(body=added), ANN).id
    local = web_project.json("task", "add", "write local.txt")["task"]["id"]
    web_project.json("task", "add", "write later.txt", "--depends", issue)
    offer_effect(web_project)
    web_project.json("task", "add", "Go live", "--assignee", "deploy", "--depends", local)
    writer = web_project.write_agent("writer", script)
    web_project.waggle("work", "--agent", writer, "--test", "true")
    client = start_signed_in(web_project)
    assert "1 change for main" in client.get("/").text
    heading, _, cards = client.get("/next").text.partition("</ol></nav>")
    landing, _, others = cards.partition("2 changes through pull requests")
    assert "1 change for main" in heading
    assert ("write later.txt" in landing, "write later.txt" in others) == (False, True)
    (item,) = list_items(web_project, "landing")
    page = client.get(f"/item/{item['id']}").text
    assert "1 change would land" in page
    assert "write forge.txt" not in page
    fields = find_form(page, "land")
    assert fields["shown"] == read_form(client, "land", "/next")["shown"]
    assert "Landed 1 change on" in client.submit_form(web_project, "land", fields)
    assert "Nothing to land without a pull request" in client.get("/next").text


def test_old_page_does_not_undo_a_denial(web_project: WebProject) -> None:
    web_project.json("ask", "deploy", "--key", "deploy-1")
    client = start_signed_in(web_project)
    approval = read_form(client, "effects approve")
    denial = {**approval, "refuse": "true"}
    assert "is denied" in client.submit_form(web_project, "effects approve", denial)
    assert CHANGED in client.submit_form(web_project, "effects approve", approval)
    gone = {**approval, "request": "0" * 64}
    assert CHANGED in client.submit_form(web_project, "effects approve", gone)


def test_resume_does_not_end_a_later_pause(web_project: WebProject) -> None:
    client = start_signed_in(web_project)
    client.submit_form(web_project, "pause", {"reason": "lunch"})
    fields = read_form(client, "resume")
    assert client.submit_form(web_project, "resume", fields).startswith("done")
    client.submit_form(web_project, "pause", {"reason": "a leak"})
    assert CHANGED in client.submit_form(web_project, "resume", fields)


def test_resolution_does_not_apply_to_a_later_attempt(web_project: WebProject) -> None:
    web_project.json("ledger", "init")
    once = ("once", "send", "--", "sh", "-c", "kill -9 $$")
    web_project.run_in_subprocess(*once)
    client = start_signed_in(web_project)
    wait_until(lambda: "It did not happen" in client.get("/").text, "the ledger has been read")
    fields = next(form for _, form in list_forms(client.get("/").text) if "not_done" in form)
    assert "may run again" in client.submit_form(web_project, "effects resolve", fields)
    web_project.run_in_subprocess(*once)
    assert CHANGED in client.submit_form(web_project, "effects resolve", fields)
    assert [effect["state"] for effect in web_project.json("effects")["effects"]] == ["in doubt"]


def test_the_edit_form_writes_only_what_was_changed_in_it(web_project: WebProject) -> None:
    prompt = "Charge\u00a0600.\nThen stop."
    task = web_project.json("task", "add", "Price", "--prompt", prompt)["task"]["id"]
    client = start_signed_in(web_project)

    def open_form() -> list[tuple[str, str]]:
        page = client.get(f"/task/{task}").text
        assert f"\n{web_project.json('task', 'show', task)['prompt']}</textarea>" in page
        return [("shown", digest) for digest in re.findall(r'name="shown" value="(\w+)"', page)]

    def save(shown: list[tuple[str, str]], **typed: str) -> str:
        key = os.urandom(12).hex()
        fields = {"task": task, "key": key, "passphrase": PASSPHRASE, "priority": "0", **typed}
        assert client.post("/do/task edit", [*shown, *fields.items()]).status == 303
        return web_project.wait_for_action(key)

    def read_task() -> tuple[str, str, int]:
        details = web_project.json("task", "show", task)
        return details["task"]["title"], details["prompt"], details["task"]["priority"]

    stale = open_form()
    web_project.json("task", "edit", task, "--title", "New price", "--prompt", "Charge 650.")
    save(stale, title="Price", prompt=prompt.replace("\n", "\r\n"))
    assert read_task() == ("New price", "Charge 650.", 0)
    assert CHANGED in save(stale, title="Price", prompt="Charge 600, please.")
    assert read_task() == ("New price", "Charge 650.", 0)

    assert 'name="copy_title"' in client.get(f"/task/{task}").text
    save(open_form(), title="Old price", prompt="New price\n\nCharge 650.", copy_title="true")
    assert read_task() == ("Old price", "Old price\n\nCharge 650.", 0)
    save(open_form(), title="Fee", prompt="Old price\n\nCharge 650.", copy_title="true")
    assert read_task() == ("Fee", "Fee\n\nCharge 650.", 0)
    save(open_form(), title="New price", prompt="Fee\n\nCharge 650.")
    assert read_task() == ("New price", "Fee\n\nCharge 650.", 0)

    web_project.write({"prices.txt": "This file is not the prompt."})
    save(open_form(), title="New price", prompt="@prices.txt")
    assert read_task() == ("New price", "@prices.txt", 0)

    save(open_form(), title="New price", prompt="")
    assert read_task() == ("New price", "New price", 0)
