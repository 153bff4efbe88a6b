"""What an agent is told if its change becomes a pull request."""

from __future__ import annotations

import re

from waggle.agents import command_lines
from waggle.core.log.space import LocalSpace
from waggle.isolation.clients.output.final_message import CHANGES_MARKER, COMMIT_MARKER
from waggle.testrunner.changes.commit_files import CommitFiles

TEMPLATE_CHARS_MAX = 3000
"""A longer template leaves no room for answers in a commit message."""
_TEMPLATE_PATH = re.compile(
    r"(?i)(\.\w+/|docs/)?(pull_request_template(\.md|\.txt)?"
    r"|(pull_request_template|merge_request_templates)/default\.md)"
)


def describe_pull_request(space: LocalSpace, spec: str, base: str) -> str:
    """Return what the agent `spec` has to know if its change becomes a pull request.

    A plain command line is told only if the commit `base` has a template for pull requests.
    """
    files = CommitFiles(space.repository, base)
    path = next(filter(_TEMPLATE_PATH.fullmatch, files.entries), "")
    text = (
        f"\n\nYour commit message, after a line `{COMMIT_MARKER}`, becomes the title and the "
        "Markdown description of a pull request. It must describe the whole change, also when you "
        "revise it. After feedback, tell the reviewer what you changed in one paragraph before "
        f"that line, starting with `{CHANGES_MARKER}`."
    )
    if not path:
        return text if command_lines.resolve_agent_spec(spec).output_format else ""
    template = files.read_text(path)[:TEMPLATE_CHARS_MAX].strip().replace("\n", "\n> ")
    return (
        f"{text} As the body of the commit message, fill in the repository's template, {path}. "
        f"Leave out its HTML comments, and tick only what you did.\n\n> {template}"
    )
