"""The note of a run is a stored format: later attempts get it, and other code matches it."""

from __future__ import annotations

from tests.support.race.workspace import Workspace

from waggle.base.errors import EXIT_FAILED


def test_last_message_is_stored_after_the_words_that_its_readers_match(
    workspace: Workspace,
) -> None:
    agent = "sh -c 'echo Bye; exit 1'"
    outcome = workspace.race("--agent", agent, "--test", "true", status=EXIT_FAILED)
    assert outcome.get_run()["note"] == "made no changes; last message: Bye"
