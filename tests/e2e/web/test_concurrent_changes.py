"""Changes that happen between rendering a page and submitting its form."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from playwright.sync_api import Browser, Page, expect
from tests.support.race.workspace import TEST, WAIT_TIMEOUT_S
from tests.support.web.fixtures import PASSPHRASE, WAIT_TIMEOUT_MS, WebProject
from tests.support.web.races import run_fixing_race

from waggle.core.sync.replication_status import RemoteStatus, save_remote_statuses
from waggle.interfaces import system
from waggle.interfaces.commands.context import Context
from waggle.interfaces.web.forms import ActionRunner


def test_approval_applies_to_the_named_candidate_even_if_leader_changed(
    web_project: WebProject,
) -> None:
    other = web_project.write_agent(
        "bee", "open('calc.py', 'w').write('def add(a, b):\\n    return b + a\\n')"
    )
    agents = ("--agent", f"ant={web_project.write_fixer('ant')}", "--agent", f"bee={other}")
    task = web_project.race(*agents, "--test", TEST).result["task"]
    web_project.start_web_ui()
    places = web_project.json("choose", task)["places"]
    shown, runner_up = (place["candidate"]["id"] for place in places)
    assert shown in web_project.get(f"task/{task}").text
    web_project.json("vote", shown, "--down", "--reason", "no", "--as", "carl")
    web_project.json("vote", runner_up, "--up", "--reason", "yes", "--as", "dora")
    assert web_project.json("choose", task)["winner"]["id"] == runner_up
    assert web_project.submit_form("approve", result=shown, passphrase=PASSPHRASE).startswith(
        "done"
    )
    assert web_project.json("choose", task)["winner"]["id"] == shown


def test_apply_leaves_files_changed_since_rendering(web_project: WebProject) -> None:
    winner = web_project.json("choose", run_fixing_race(web_project))["winner"]["id"]
    web_project.start_web_ui()
    assert winner[:8] in web_project.get().text
    web_project.write({"calc.py": "mine\n"})
    status = web_project.submit_form("apply", candidate=winner)
    assert status.startswith("failed")
    assert "calc.py" in status
    assert (web_project.repo_root / "calc.py").read_text() == "mine\n"


def test_header_says_when_its_data_is_not_current(web_project: WebProject, page: Page) -> None:
    hub = str(web_project.directory / "hub.git")
    web_project.git("init", "-q", "--bare", hub)
    web_project.git("remote", "add", "origin", hub)
    web_project.choose_origin()
    web_project.json("task", "add", "Fix it")
    web_project.start_web_ui()
    with page.expect_response("**/live"):
        page.goto(web_project.url)
    expect(page.locator("#live")).to_have_text("not synced yet")
    web_project.json("sync")
    expect(page.locator("#live")).to_have_text("no worker here")

    store_dir = str(web_project.repo_root / ".git/waggle")
    save_remote_statuses(store_dir, "main", {"origin": RemoteStatus(tried_ms=1, done_ms=1)})
    expect(page.locator("#live.warn")).to_have_text(re.compile(r"last synced \d+ d ago"))
    page.set_viewport_size({"width": 390, "height": 800})
    assert page.evaluate("document.documentElement.scrollWidth") <= 390


def test_only_visible_tab_keeps_a_live_connection(
    web_project: WebProject, chromium: Browser
) -> None:
    """A browser allows six connections for each host, so a seventh page would never load."""
    web_project.start_web_ui()
    context = chromium.new_context()
    context.set_default_timeout(WAIT_TIMEOUT_MS)
    for _ in range(8):
        page = context.new_page()
        page.goto(web_project.url)
        expect(page.locator("#live[data-connected]")).to_be_visible()
        page.evaluate(
            "Object.defineProperty(document, 'hidden', {value: true});"
            "document.dispatchEvent(new Event('visibilitychange'))"
        )
    context.close()


def test_wrong_passphrases_increase_the_delay(
    web_project: WebProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    waited: list[float] = []
    monkeypatch.setattr(system, "sleep_s", waited.append)

    @contextmanager
    def open_context(key: str | None) -> Iterator[Context]:
        env = {**os.environ, **web_project.env}
        context = Context(
            cwd=str(web_project.repo_root), environ=env, runtime=system.create_runtime(), key=key
        )
        try:
            yield context
        finally:
            context.close()

    runner = ActionRunner(open_context)
    for n in range(5):
        action = runner.submit_form("pause", {"key": [f"key{n}"], "passphrase": ["wrong"]})
        assert action.ended.wait(WAIT_TIMEOUT_S)
        assert "Wrong passphrase" in action.output[0]
    runner.close()
    assert waited == [2.0, 4.0]
