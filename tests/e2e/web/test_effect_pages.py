"""The pages of an effect show why it waits and what it got, and can withdraw an approval."""

from __future__ import annotations

import re

from tests.support.item_causes import list_items, offer_effect
from tests.support.web.fixtures import WebProject
from tests.support.web.public import find_form, list_forms, start_signed_in


def test_an_approval_can_be_withdrawn_until_the_effect_starts(web_project: WebProject) -> None:
    offer_effect(web_project)
    task = web_project.json("task", "add", "Go live", "--assignee", "deploy")["task"]["id"]
    web_project.waggle("work")
    client = start_signed_in(web_project)

    def decide(fields: dict[str, str]) -> str:
        return client.submit_form(web_project, "effects approve", fields)

    def approve_in_inbox() -> None:
        (path,) = re.findall(r'href="(/item/\w+)"', client.get("/").text)
        page = client.get(path).text
        assert "is approved" in decide(find_form(page, "effects approve"))

    approve_in_inbox()
    page = client.get(f"/task/{task}").text
    assert "is approved, and is waiting for" in page
    assert "is approved, and is waiting for" in client.get("/tasks").text
    denial = find_form(page, "effects approve")
    assert "is denied" in decide(denial)
    assert "already denied" in decide({**denial, "refuse": "false"})
    web_project.waggle("work")
    assert web_project.entries("effect.start") == []
    forms = list_forms(client.get(f"/task/{task}").text)
    assert not any("refuse" in fields for _, fields in forms)

    approve_in_inbox()
    web_project.waggle("work")
    assert "The effect has already run" in decide(denial)


def test_a_doubt_shows_the_text_that_the_attempt_got(web_project: WebProject) -> None:
    offer_effect(web_project, 'run = ["false"]\napprove = false')
    question = web_project.json("task", "add", "How much?", "--answer")["task"]["id"]
    web_project.json("task", "add", "Pay", "--assignee", "deploy", "--depends", question)
    web_project.waggle("work", "--agent", "ant=echo ANSWER: 120 to Ada")
    client = start_signed_in(web_project)

    def read_page() -> str:
        (item,) = list_items(web_project, "in doubt")
        return client.get(f"/item/{item['id']}").text

    assert "<pre>120 to Ada" in read_page()
    correction = {"result": question, "text": "12 to Bob"}
    assert client.submit_form(web_project, "approve", correction).startswith("done")
    page = read_page()
    assert "<pre>120 to Ada" in page
    assert "12 to Bob" not in page
