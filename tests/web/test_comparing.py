"""A task's results on the page: what it shows of them, what it hides, and the person's word."""

from __future__ import annotations

import json
import re
import sys
from html import unescape
from pathlib import Path
from urllib.parse import urlencode

import pytest
from playwright.sync_api import Page, expect
from tests.race.field import BUG, FIX
from tests.web.conftest import WORD, Desk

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
"""Authors, a voter with their words, a claim."""
HIDDEN = (*SHOWN, "opus-99", "brilliant", "leads")
"""The same, a voter's model, what an author says of its work, and who is first."""


@pytest.fixture
def task(desk: Desk) -> str:
    """A task with a right result, and one that passes one test by heart; voted on."""
    desk.commit({"tests/test_calc.py": TESTS, "tests/__init__.py": ""})
    said = {"confidence": 73, "summary": "brilliant"}
    claim = f"import os\nopen(os.environ['WAGGLE_REPORT'], 'w').write({json.dumps(said)!r})\n"
    heart = BUG.replace("    return", "    if a == 1 and b == 2:\n        return 3\n    return")
    files = ({"calc.py": FIX}, {"calc.py": heart, PATH: HOSTILE})
    lines = [
        desk.agent(name, f"{claim}for one in {some!r}.items(): open(one[0], 'w').write(one[1])\n")
        for name, some in zip(AGENTS, files, strict=True)
    ]
    agents = [f"--agent={name}={line}" for name, line in zip(AGENTS, lines, strict=True)]
    ran = desk.race(*agents, "--test", COMMAND)
    found: str = ran.result["task"]
    results = ids(desk, found)
    as_bob = ("--as", "bob", "--model", "opus-99")
    desk.json("vote", results[AGENTS[1]], "--down", "--reason", f"smells of {HOSTILE}", *as_bob)
    return found


def ids(desk: Desk, task: str) -> dict[str, str]:
    """Results by their agents."""
    return {
        one["candidate"]["author"]: one["candidate"]["id"]
        for one in desk.json("choose", task)["places"]
    }


def test_results_stand_against_each_other(desk: Desk, task: str) -> None:
    desk.open()
    html = desk.get(f"task/{task}").text
    assert [one for one in SHOWN if one not in html] == []
    assert html.index("zebulon") < html.index("quentin"), "the right one leads"
    told = [unescape(one) for one in re.findall(r"<title>(Sums[^<]+)</title>", html)]
    assert "Sums: small passes now" in told
    assert "Sums: halves still fails. 0.5 != 1.5" in told
    # Both answers stand at the line of the base to which they belong.
    rows = re.findall(r"<tr><td class=\"n\">(\d*)</td>(.*?)</tr>", html, re.DOTALL)
    kinds = [(number, re.findall(r'<td class="(\w+) [lr]"', row)) for number, row in rows]
    assert ("2", ["gone", "same"]) in kinds
    assert ("", ["none", "new"]) in kinds
    # What others wrote is text, and nothing of it is unseen.
    assert "<script>alert" not in html
    assert "\u202e" not in html
    assert "&lt;script&gt;alert(1)&lt;/script&gt;\\u202e" in html


def test_hidden_names_are_nowhere_until_the_ruling(desk: Desk, task: str) -> None:
    desk.open()
    path = f"task/{task}?names=no"
    html = desk.get(path).text
    assert [one for one in HIDDEN if one in html] == []
    assert "transcript" not in html
    assert html.count("<option") > 2
    assert re.sub(r'value="\w+"', "", desk.get(path).text) == re.sub(r'value="\w+"', "", html)
    other = desk.get(f"{path}&{urlencode({'a': ids(desk, task)['quentin'][:8]})}").text
    assert [one for one in HIDDEN if one in other] == []
    back = re.search(r'name="back" value="([^"]+)"', html)
    assert back is not None
    assert "names" not in back[1], "the ruling shows them again"


def test_the_person_rules_for_whom_they_choose(desk: Desk, task: str, page: Page) -> None:
    wrong = ids(desk, task)["quentin"]
    page.goto(f"{desk.open()}task/{task}")
    bar = page.locator(".ruling")
    expect(bar.get_by_label("Which result")).to_have_value("")
    assert "no candidate is selected" in desk.post("apply", {"key": "k1", "of": ""}).text
    bar.get_by_label("Which result").select_option(label="quentin")
    bar.get_by_label("Why").fill("I like it")
    bar.get_by_label("Your passphrase").fill(WORD)
    bar.get_by_role("button", name="Approve").click()
    expect(page.locator(".verdict")).to_contain_text("I like it")
    chosen = desk.json("choose", task)
    assert (chosen["status"], chosen["winner"]["id"]) == ("decided", wrong)


def test_a_remark_is_about_the_line_that_was_pointed_at(desk: Desk, task: str, page: Page) -> None:
    page.goto(f"{desk.open()}task/{task}")
    page.locator(".code .l a").first.click()
    expect(page.locator("#remark p").first).to_have_text("zebulon, calc.py:2")
    expect(page.locator("#remark textarea")).to_be_visible()


def test_two_results_are_combined_file_by_file(desk: Desk, task: str) -> None:
    found = ids(desk, task)
    desk.open()
    fields = {"first": found["zebulon"], "second": found["quentin"], "take": "calc.py=A"}
    assert "passes its tests" in desk.do("combine", **fields)


def test_every_line_of_a_large_change_can_be_reached(desk: Desk, tmp_path: Path) -> None:
    lines = [f"line {n} of many" for n in range(5000)]
    (tmp_path / "agents" / "long.txt").write_text("\n".join(lines))
    desk.json("task", "add", "write much")
    task = desk.json("task", "list")["tasks"][0]["id"]
    desk.write({"long.txt": "\n".join(lines), "calc.py": FIX})
    desk.json("publish", task, "--path", ".", "--as", "ann")
    desk.open()
    path, seen = f"task/{task}", set[str]()
    for _ in range(9):
        html = desk.get(path).text
        assert len(html) < 1 << 20
        seen.update(re.findall(r"line \d+ of many", re.sub(r"</?i[^>]*>", "", html)))
        more = re.search(r'href="(\?[^"#]+)#changes">\d+ more changed lines', html)
        if more is None:
            break
        path = f"task/{task}{unescape(more[1])}"
    assert seen == {*lines}


def test_a_task_without_results_says_what_was_tried(desk: Desk) -> None:
    ran = desk.race("--agent", f"ant={desk.agent('ant', 'raise SystemExit(3)')}", status=10)
    task = ran.result["task"]
    desk.open()
    html = desk.get(f"task/{task}").text
    assert "make the test pass" in html
    assert "<b>ant</b> crashed" in html
    assert "removed" in desk.do("task remove", task=task)


def test_small_screens_cut_nothing_off(desk: Desk, task: str, page: Page) -> None:
    page.goto(f"{desk.open()}task/{task}")
    for width in (1440, 1000, 390):
        page.set_viewport_size({"width": width, "height": 800})
        assert page.locator("html").evaluate("page => page.scrollWidth") <= width


def test_a_chosen_change_is_put_into_the_files_and_taken_back(
    desk: Desk, task: str, page: Page
) -> None:
    page.goto(f"{desk.open()}task/{task}")
    page.get_by_label("Which result").select_option(label="zebulon")
    page.get_by_role("button", name="Put into my files").click()
    expect(page.locator(".applied")).to_contain_text("zebulon's change is in your files")
    assert (desk.top / "calc.py").read_text() == FIX
    page.get_by_role("button", name="Take it back").click()
    expect(page.locator(".told")).to_contain_text("took zebulon's work back")
    assert (desk.top / "calc.py").read_text() == BUG
    assert "reason: it is needed" in desk.post("reject", {"key": "k2", "of": task}).text
