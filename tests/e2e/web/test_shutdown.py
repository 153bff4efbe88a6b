"""Stopping the web UI."""

from __future__ import annotations

import httpx
from tests.support.web.fixtures import WebProject


def test_ctrl_c_with_an_open_page_prints_no_error(project: WebProject) -> None:
    url = project.start_web_ui()
    with httpx.stream("GET", f"{url}live", trust_env=False, timeout=60) as response:
        lines = response.iter_lines()
        assert any(line.startswith("data:") for line in lines)
        assert project.stop_web_ui() == 0
    assert project.server.finish().err == ""
