"""Which agents the form "Add a task" offers, and what it asks of them."""

from __future__ import annotations

from waggle.interfaces.web.new_task_form import convert_details, drop_later_runs


def test_a_second_run_is_no_other_agent_but_a_newer_model_is() -> None:
    names = ["claude", "claude.2", "codex:gpt-5", "codex:gpt-5.2"]
    assert drop_later_runs(names) == ["claude", "codex:gpt-5", "codex:gpt-5.2"]


def test_blank_details_leave_the_title_as_the_prompt() -> None:
    assert convert_details({"title": ["Fix it"], "details": [" \r\n"]}) == {"title": ["Fix it"]}
