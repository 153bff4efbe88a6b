"""Stopping the web UI."""

from __future__ import annotations

import httpx
from tests.support.web.fixtures import WebProject


def test_ctrl_c_with_an_open_page_prints_no_error(web_project: WebProject) -> None:
    url = web_project.start_web_ui()
    with httpx.stream("GET", f"{url}live", trust_env=False, timeout=60) as response:
        lines = response.iter_lines()
        assert any(line.startswith("data:") for line in lines)
        assert web_project.stop_web_ui() == 0
    assert web_project.server.finish().err == ""
