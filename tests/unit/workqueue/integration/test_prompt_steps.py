"""A failure that comes from waggle's inability to prompt names that cause, in sync and in land."""

from __future__ import annotations

import pytest
from tests.conftest import World

from waggle.base.git.remote_errors import classify_remote_failure
from waggle.workqueue.integration.push_errors import advise_on_refused_push


@pytest.mark.parametrize(
    ("output", "remedy"),
    [
        ("fatal: could not read Username for 'https://x': terminal prompts disabled", "helper"),
        ("git@x: Permission denied (gssapi-keyex,publickey).", "ssh-add"),
        ("Host key verification failed.", "check the key"),
    ],
)
def test_next_step_avoids_the_prompt(world: World, output: str, remedy: str) -> None:
    repository = world.create_repository()
    world.git(repository, "commit", "-q", "--allow-empty", "-m", "Start")
    failure = classify_remote_failure(output, 128)
    assert remedy in failure.next_step
    assert remedy in advise_on_refused_push(repository, failure, "HEAD", "HEAD", "")
