"""The web UI and the text commands link tasks to the forge, but only to plain web addresses."""

from __future__ import annotations

import pytest
from tests.conftest import ANN
from tests.support.web.fixtures import WebProject

from waggle.core.log.space import Draft
from waggle.workqueue.records.forge_entries import ForgePull, ForgeTask


@pytest.mark.parametrize(
    ("url", "is_linked"),
    [
        ("https://example.com/acme/shop", True),
        ("javascript:alert(1)//", False),
    ],
)
def test_links_and_states_are_shown(web_project: WebProject, url: str, *, is_linked: bool) -> None:
    issue_url, pull_url = f"{url}/issues/4", f"{url}/pulls/7"
    with web_project.space() as space:
        added = ForgeTask(
            title="Add notes", forge="gitea", repository="a/b", number=4, url=issue_url
        )
        task = space.append(Draft(body=added), ANN).id
        pull = ForgePull(
            task=task, number=7, url=pull_url, branch="waggle/issue-4", candidate=task,
            ci="failed", review="approved", needs_human="CI failed <b>twice</b>",
        )  # fmt: skip
        space.append(Draft(body=pull), ANN)
    web_project.start_web_ui()
    for path in ("", "tasks", f"task/{task}"):
        html = web_project.get(path).text
        assert all(
            text in html for text in ("Issue #4", "Pull request #7", "CI failed", "approved")
        )
        assert (f'href="{issue_url}"' in html, f'href="{pull_url}"' in html) == (is_linked,) * 2
        assert ("/pulls/7" in html, "<b>twice" in html) == (is_linked, False)
    for command in (("status",), ("show", task), ("task", "show", task)):
        output = web_project.waggle(*command).out
        assert "CI failed, approved, needs a person" in output
        assert (pull_url in output) == is_linked
    assert "issue #4, pull request #7 (CI failed" in web_project.waggle("task", "list").out
