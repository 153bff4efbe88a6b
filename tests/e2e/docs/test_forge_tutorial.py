"""Runs the forge tutorial against a real Gitea.

`<!-- browser: STEP -->` marks what the reader does in the browser, which the test does instead.
"""

from __future__ import annotations

import re
from collections.abc import Callable

import pytest
from tests.support.docs.console_examples import (
    DOCUMENTS,
    FORGE_TUTORIAL,
    ShellSession,
    run_examples,
    shell_session,
)
from tests.support.forge.gitea import GiteaWorld, gitea_server, gitea_world

from waggle.forge.tokens import TOKEN_VARIABLE

__all__ = ["gitea_server", "gitea_world", "shell_session"]


@pytest.mark.timeout(900)  # Gitea and the workers start hundreds of processes
def test_tutorial_output_matches(shell_session: ShellSession, gitea_world: GiteaWorld) -> None:
    world = gitea_world
    shell_session.env |= {TOKEN_VARIABLE: world.get_token(), "REPOSITORY_URL": world.clone_url}
    settings_pull = {"head": "set-up-waggle", "base": "main", "title": "Set up waggle"}
    steps: dict[str, Callable[[], object]] = {
        "open an issue": lambda: world.create_issue("Add a discount function"),
        "merge the settings": lambda: world.merge_pull_request(
            world.call("POST", "/pulls", settings_pull)["number"]
        ),
        "request changes": lambda: world.submit_review(3, "changes_requested", "Round up"),
        "merge the pull request": lambda: world.merge_pull_request(3),
    }
    first, *rest = re.split(r"<!-- browser: (.*?) -->", DOCUMENTS[FORGE_TUTORIAL].read_text())
    assert rest[::2] == list(steps)
    run_examples(shell_session, FORGE_TUTORIAL, first)
    for step, text in zip(rest[::2], rest[1::2], strict=True):
        steps[step]()
        run_examples(shell_session, FORGE_TUTORIAL, text)
