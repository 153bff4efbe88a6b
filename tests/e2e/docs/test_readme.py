"""The README's output is what its commands print in the tutorials' projects."""

from __future__ import annotations

import pytest
from tests.support.docs.console_examples import (
    BLOCK,
    DOCS,
    ShellSession,
    run_examples,
    run_until_command,
    shell_session,
)

__all__ = ["shell_session"]

BLOCKS = [match[0] for match in BLOCK.finditer(DOCS.with_name("README.md").read_text())]
BLOCK_BY_TUTORIAL = dict(
    zip(("first-queue-run", "first-race", "count-and-check"), BLOCKS, strict=True)
)


@pytest.mark.parametrize("tutorial", BLOCK_BY_TUTORIAL)
def test_readme_output_matches(tutorial: str, shell_session: ShellSession) -> None:
    block = BLOCK_BY_TUTORIAL[tutorial]
    first_command = block.splitlines()[1].removeprefix("$ ")
    run_until_command(shell_session, tutorial, first_command)
    assert run_examples(shell_session, "README", block)
