"""A finished race for the web UI to show."""

from __future__ import annotations

from tests.support.race.workspace import TEST
from tests.support.web.fixtures import WebProject


def run_fixing_race(project: WebProject) -> str:
    """Race an agent that fixes the bug, and return the task's id."""
    ran = project.race("--agent", f"ant={project.write_fixer('ant')}", "--test", TEST)
    task: str = ran.result["task"]
    return task
