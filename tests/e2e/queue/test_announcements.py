"""What other people can see is announced, and `local_only` keeps the log on this machine."""

from __future__ import annotations

import subprocess
from contextlib import closing

import pytest
from tests.support.mcp.local_server import LocalServer
from tests.support.queue.queue_project import TEST, QueueProject, queue_project

from waggle.core.log.view.snapshot import ViewSnapshot

__all__ = ["queue_project"]


def test_land_announces_its_pushes_and_its_advice_works(queue_project: QueueProject) -> None:
    project = queue_project
    project.clone()
    project.task("open('a', 'w').write('x')")
    config = project.repo_root / ".git/waggle/config.toml"
    shared = config.read_text()
    config.write_text(shared.replace("# local_only", "local_only"))
    project.work(*TEST)
    assert "local_only" in project.expect_error("sync", "origin")[1]["message"]
    assert "waggle" not in project.git("ls-remote", "origin")
    assert "waggle sync" not in project.waggle("status").out

    config.write_text(shared)
    project.write({"mine": "x"})
    project.git("add", "mine")
    project.git("commit", "-qm", "Diverge")
    project.git("switch", "-qc", "topic")
    landed = project.waggle("land", "main")
    assert "your prompts" in landed.err
    assert "local_only = true" in landed.err
    assert "pushed to origin.\norigin/main moved" in landed.out
    advice = landed.out.partition("To update it, run `")[2].partition("`")[0]
    subprocess.run(["sh", "-c", advice], cwd=project.repo_root, check=True)
    assert {"a", "mine"} <= project.files("main")


def test_any_command_that_pushes_the_log_first_says_so(queue_project: QueueProject) -> None:
    queue_project.clone()
    queue_project.task("pass")
    assert "for the first time" in queue_project.waggle("members", "archive", "--json").err
    assert not queue_project.waggle("members", "archive").err


def test_a_tool_call_that_pushes_the_log_first_says_so(
    queue_project: QueueProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    # A message is pushed only if there is another device.
    monkeypatch.setattr(ViewSnapshot, "has_peers", True)
    queue_project.clone()
    task = queue_project.task("pass")
    with closing(LocalServer(queue_project)) as server:
        result = server.call_raw("remark", {"target": task, "text": ["use the parser"]})
    assert "for the first time" in result.text
    assert "for the first time" in result.fields["notices"][0]
