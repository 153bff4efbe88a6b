"""Agents keep working while the forge is down, and their work arrives once it is back."""

from __future__ import annotations

import select
import shutil
import socket
import socketserver
import threading
from collections.abc import Iterator
from contextlib import suppress
from urllib.parse import urlsplit

import pytest
from tests.support.forge.gitea import GiteaWorld
from tests.support.forge.project import ForgeProject

from waggle.base.errors import EXIT_PARTIAL


class Relay(socketserver.ThreadingTCPServer):
    """Forwards connections to the test's Gitea, or drops them while it is down."""

    daemon_threads = True

    def __init__(self, port: int | None) -> None:
        super().__init__(("127.0.0.1", 0), RelayHandler)
        self.gitea_address = ("127.0.0.1", port or 0)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.is_down = False
        self.dropped = 0


class RelayHandler(socketserver.BaseRequestHandler):
    server: Relay

    def handle(self) -> None:
        if self.server.is_down:
            self.server.dropped += 1
            return
        with socket.create_connection(self.server.gitea_address) as gitea, suppress(OSError):
            peers = {gitea: self.request, self.request: gitea}
            while True:
                source = select.select(list(peers), [], [])[0][0]
                if not (data := source.recv(65536)):
                    return
                peers[source].sendall(data)


@pytest.fixture
def relay(gitea_world: GiteaWorld) -> Iterator[Relay]:
    with Relay(urlsplit(gitea_world.location.url).port) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.mark.timeout(900)  # Gitea and the workers start hundreds of processes
def test_agents_keep_working_while_the_forge_is_down(
    forge_project: ForgeProject, relay: Relay
) -> None:
    project, driver = forge_project, forge_project.world.open_driver()
    project.activate_forge("--url", relay.url)
    issue = project.world.create_issue("Add notes")
    project.json("forge", "sync")
    relay.is_down = True
    status, error = project.expect_error("forge", "sync")
    assert (status, error["code"]) == (7, "unreachable")

    agent = project.write_agent("agent", "open('notes.txt', 'w').write('x')")
    ran = project.waggle("work", "--agent", agent)
    assert ran.status == EXIT_PARTIAL, ran
    assert project.content("waggle/next", "notes.txt") == "x"
    assert "not synced: forge: " in ran.out
    assert "waggle land" not in ran.out
    assert driver.list_pull_requests("waggle/") == []

    relay.dropped = 0
    worker = project.start_worker(agent, project.repo_root)
    project.wait_for_workers(lambda: relay.dropped >= 3, "the worker has polled three times")
    relay.is_down = False
    project.wait_for_workers(lambda: "works again" in worker.read_output(), "the worker recovers")
    output = worker.stop()
    assert output.count("Agents keep working") == 1, output
    assert [pull.branch for pull in driver.list_pull_requests("waggle/")] == [
        f"waggle/issue-{issue}"
    ]


def test_a_worker_that_is_stopped_during_a_round_releases_the_lease(
    forge_project: ForgeProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    project = forge_project
    project.activate_forge()
    other = project.add_trusted_device()
    issue = project.world.create_issue("Add notes")
    agent = project.write_agent("agent", "open('notes.txt', 'w').write('x')")
    pushing, git = project.marks / "pushing", project.directory / "bin" / "git"
    git.parent.mkdir()
    git.write_text(
        f'#!/bin/sh\ncase "$*" in *push*waggle/issue-*) touch {pushing}; exec sleep 600;; esac\n'
        f'exec {shutil.which("git")} "$@"\n'
    )
    git.chmod(0o755)
    with monkeypatch.context() as patch:
        patch.setitem(project.env, "PATH", f"{git.parent}:{project.env['PATH']}")
        worker = project.start_worker(agent, project.repo_root)
    project.wait_for_workers(pushing.exists, "a round pushes the branch")
    worker.stop()

    project.json("forge", "sync", cwd=other)
    (pull,) = project.world.open_driver().list_pull_requests("waggle/")
    assert pull.branch == f"waggle/issue-{issue}"
