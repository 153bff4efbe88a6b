"""The task page: what it shows and hides about candidates, and the operator's decisions."""

from __future__ import annotations

import json
import re
import sys
from html import unescape
from pathlib import Path
from urllib.parse import urlencode

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect
from tests.support.race.workspace import BUG, FIX
from tests.support.web.fixtures import PASSPHRASE, WebProject, expect_action_result

TESTS = """
import unittest
import calc
class Sums(unittest.TestCase):
    def test_small(self): self.assertEqual(calc.add(1, 2), 3)
    def test_nothing(self): self.assertEqual(calc.add(0, 0), 0)
    def test_halves(self): self.assertEqual(calc.add(1, .5), 1.5)
"""
COMMAND = f"{sys.executable} -m unittest discover -s tests -t ."
HOSTILE = "<script>alert(1)</script>\u202e"
PATH = HOSTILE.replace("/", "")
AGENTS = ("zebulon", "quentin")
SHOWN = (*AGENTS, "bob", "smells of", "73 %")
"""The authors, a voter, the voter's reason and a stated confidence."""
HIDDEN = (*SHOWN, "opus-99", "brilliant", "leads", "Winner", "has a winner", "ranking rule")
"""The same, plus the voter's model, an author's summary and the ranking."""


@pytest.fixture
def task(web_project: WebProject) -> str:
    """Return a task with a correct candidate and a downvoted one that hard-codes an answer."""
    web_project.commit({"tests/test_calc.py": TESTS, "tests/__init__.py": ""})
    report = {"confidence": 73, "summary": "brilliant"}
    claim = f"import os\nopen(os.environ['WAGGLE_REPORT'], 'w').write({json.dumps(report)!r})\n"
    hard_coded = BUG.replace(
        "    return", "    if a == 1 and b == 2:\n        return 3\n    return"
    )
    files = ({"calc.py": FIX}, {"calc.py": hard_coded, PATH: HOSTILE})
    lines = [
        web_project.write_agent(
            name, f"{claim}for one in {agent_files!r}.items(): open(one[0], 'w').write(one[1])\n"
        )
        for name, agent_files in zip(AGENTS, files, strict=True)
    ]
    agents = [f"--agent={name}={line}" for name, line in zip(AGENTS, lines, strict=True)]
    ran = web_project.race(*agents, "--test", COMMAND)
    task_id: str = ran.result["task"]
    results = get_candidate_ids(web_project, task_id)
    as_bob = ("--as", "bob", "--model", "opus-99")
    web_project.json(
        "vote", results[AGENTS[1]], "--down", "--reason", f"smells of {HOSTILE}", *as_bob
    )
    return task_id


def get_candidate_ids(project: WebProject, task: str) -> dict[str, str]:
    """Return the task's candidate ids by author."""
    return {
        item["candidate"]["author"]: item["candidate"]["id"]
        for item in project.json("choose", task)["places"]
    }


def test_candidates_are_compared_with_and_without_names(web_project: WebProject, task: str) -> None:
    web_project.start_web_ui()
    html = web_project.get(f"task/{task}").text
    assert [item for item in SHOWN if item not in html] == []
    assert html.index("zebulon") < html.index("quentin"), "the right one leads"
    tooltips = [unescape(item) for item in re.findall(r"<title>(Sums[^<]+)</title>", html)]
    assert "Sums: small fixed" in tooltips
    assert "Sums: halves still fails. AssertionError: 0.5 != 1.5" in tooltips
    # Both changes appear at the base line that they belong to.
    rows = re.findall(r"<tr><td class=\"n\">(\d*)</td>(.*?)</tr>", html, re.DOTALL)
    kinds = [(number, re.findall(r'<td class="(\w+) [lr]"', row)) for number, row in rows]
    assert ("2", ["gone", "same"]) in kinds
    assert ("", ["none", "new"]) in kinds
    # Untrusted text is escaped, and its invisible characters are shown.
    assert "<script>alert" not in html
    assert "\u202e" not in html
    assert "&lt;script&gt;alert(1)&lt;/script&gt;\\u202e" in html

    # Blind mode hides names until the decision.
    path = f"task/{task}?names=no"
    html = web_project.get(path).text
    assert [item for item in HIDDEN if item in html] == []
    assert "transcript" not in html
    assert html.count("<option") > 2
    assert re.sub(r'value="\w+"', "", web_project.get(path).text) == re.sub(
        r'value="\w+"', "", html
    )
    other = web_project.get(
        f"{path}&{urlencode({'a': get_candidate_ids(web_project, task)['quentin'][:8]})}"
    ).text
    assert [item for item in HIDDEN if item in other] == []
    back = re.search(r'name="back" value="([^"]+)"', html)
    assert back is not None
    assert "names" not in back[1], "the decision shows them again"


def test_denied_hosts_are_shown(web_project: WebProject) -> None:
    request = (
        "import contextlib, urllib.request\n"
        "with contextlib.suppress(OSError): urllib.request.urlopen('http://denied.test/')\n"
        f"open('calc.py', 'w').write({FIX!r})\n"
    )
    agent = web_project.write_agent("asker", request)
    ran = web_project.race("--agent", agent, "--test", "true")
    web_project.start_web_ui()
    html = web_project.get(f"task/{ran.result['task']}").text
    assert "asker: the network allow-list denied denied.test" in html


def test_operator_approves_the_selected_candidate(
    web_project: WebProject, task: str, page: Page
) -> None:
    wrong = get_candidate_ids(web_project, task)["quentin"]
    page.goto(f"{web_project.start_web_ui()}task/{task}")
    bar = page.locator(".decision")
    expect(bar.locator("select[name=of]")).to_have_value("")
    assert "No candidate is selected" in web_project.post("apply", {"key": "k1", "of": ""}).text
    bar.locator("select[name=of]").select_option(label="quentin")
    bar.get_by_label("Reason").fill("I like it")
    bar.get_by_label("Your passphrase").fill(PASSPHRASE)
    bar.get_by_role("button", name="Approve").click()
    expect_action_result(page, "quentin")
    expect(page.locator(".verdict")).to_contain_text("I like it")
    chosen = web_project.json("choose", task)
    assert (chosen["status"], chosen["winner"]["id"]) == ("decided", wrong)


def test_page_fits_small_screens_and_a_comment_refers_to_the_clicked_line(
    web_project: WebProject, task: str, page: Page
) -> None:
    page.goto(f"{web_project.start_web_ui()}task/{task}")
    for width in (390, 1000, 1440):
        page.set_viewport_size({"width": width, "height": 800})
        assert page.locator("html").evaluate("page => page.scrollWidth") <= width
    page.set_viewport_size({"width": 390, "height": 800})
    expect(page.locator(".headline h2")).to_contain_text("Winner: zebulon")
    for row in page.locator(".scores tbody tr").all():
        expect(row).to_be_in_viewport()
    expect(page.locator(".verdicts .evidence").first).to_be_hidden()
    page.set_viewport_size({"width": 1440, "height": 800})
    page.locator(".code .l a").first.click()
    expect(page.locator("#remark p").first).to_have_text("zebulon, calc.py:2")
    expect(page.locator("#remark textarea")).to_be_visible()


def test_two_candidates_are_combined_file_by_file(web_project: WebProject, task: str) -> None:
    candidate_ids = get_candidate_ids(web_project, task)
    web_project.start_web_ui()
    fields = {
        "first": candidate_ids["zebulon"],
        "second": candidate_ids["quentin"],
        "take": "calc.py=A",
    }
    assert "passes its tests" in web_project.submit_form("combine", **fields)


def test_every_line_of_a_large_change_can_be_reached(
    web_project: WebProject, tmp_path: Path
) -> None:
    lines = [f"line {n} of many" for n in range(5000)]
    (tmp_path / "agents" / "long.txt").write_text("\n".join(lines))
    web_project.json("task", "add", "write much")
    task = web_project.json("task", "list")["tasks"][0]["id"]
    web_project.write({"long.txt": "\n".join(lines), "calc.py": FIX})
    web_project.json("publish", task, "--path", ".", "--as", "ann")
    web_project.start_web_ui()
    path, seen = f"task/{task}", set[str]()
    for _ in range(9):
        html = web_project.get(path).text
        assert len(html) < 1 << 20
        seen.update(re.findall(r"line \d+ of many", re.sub(r"</?i[^>]*>", "", html)))
        more = re.search(r'href="(\?[^"#]+)#changes">\d+ more changed lines', html)
        if more is None:
            break
        path = f"task/{task}{unescape(more[1])}"
    assert seen == {*lines}


def test_task_without_candidates_shows_failed_attempts(web_project: WebProject) -> None:
    ran = web_project.race(
        "--agent", f"ant={web_project.write_agent('ant', 'raise SystemExit(3)')}", status=10
    )
    task = ran.result["task"]
    web_project.start_web_ui()
    html = web_project.get(f"task/{task}").text
    assert "make the test pass" in html
    assert html.index("No winner") < html.index("<b>ant</b> crashed")
    assert "removed" in web_project.submit_form("task remove", task=task)


def test_selected_candidate_is_applied_and_undone(
    web_project: WebProject, task: str, page: Page
) -> None:
    page.goto(f"{web_project.start_web_ui()}task/{task}")
    page.locator("select[name=of]").select_option(label="zebulon")
    page.get_by_role("button", name="Apply").click()
    expect_action_result(page, "calc.py")
    expect(page.locator(".applied")).to_contain_text("zebulon's change is applied")
    assert (web_project.repo_root / "calc.py").read_text() == FIX
    page.get_by_role("button", name="Undo").click()
    expect_action_result(page, "Reverted zebulon's changes")
    assert (web_project.repo_root / "calc.py").read_text() == BUG
    assert (
        "Reason: a value is required" in web_project.post("reject", {"key": "k2", "of": task}).text
    )


RETRYING_AGENT = """
import os
prompt = os.environ["WAGGLE_PROMPT"]
if prompt.startswith("Other"):
    open("other.txt", "w").write("another task\\n")
    open("calc.py", "a").write("# another task\\n")
else:
    value = "retry" if "rejected" in prompt else "first"
    open("own.txt", "w").write(value)
    text = open("calc.py").read()
    open("calc.py", "w").write(f"# {value}\\n{text}")
"""


def test_a_retry_shows_its_request_and_no_change_of_other_tasks(
    web_project: WebProject, page: Page
) -> None:
    agent = web_project.write_agent("ant", RETRYING_AGENT)

    def work() -> str:
        web_project.waggle("work", "--agent", agent, "--test", "true")
        return web_project.json("status")["attention"][0]["candidate"]

    task = web_project.json("task", "add", "Own", "--review")["task"]["id"]
    web_project.json("task", "add", "Other")
    first = work()
    web_project.json("land")
    url = web_project.start_web_ui()
    web_project.submit_form("reject", of=first, reason=HOSTILE[:-1], passphrase=PASSPHRASE)
    retry = work()

    page.goto(f"{url}task/{task}")
    expect(page.locator(".requests blockquote")).to_have_text(HOSTILE[:-1])
    # The two have changed different versions of calc.py, which therefore cannot be aligned.
    expect(page.locator(".file .path b")).to_have_text(["calc.py", "calc.py", "own.txt"])
    expect(page.locator(".code .l.new")).to_contain_text(["+# retry", "+retry"])
    expect(page.locator(".code .r.new")).to_contain_text(["+# first", "+first"])
    expect(page.locator(".code .new")).to_have_count(4)
    expect(page.locator(".code .new .no-newline")).to_have_count(2)
    assert Axe().run(page).violations_count == 0
    page.locator(".code .r.new a").first.click()
    expect(page.locator("#remark [name=result]")).to_have_value(first)

    assert f"`waggle diff {retry[:8]}`" in web_project.waggle("diff", retry, first).err
