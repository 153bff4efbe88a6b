"""The demo's third part: three clones answer a question, agree on the winner and deploy once."""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

from waggle.core.events import Event
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import load_command
from waggle.interfaces.demo.clones import (
    DEPLOYMENT_LOG,
    QUESTION,
    ClonesResult,
    CloneView,
    DemoClone,
    create_clones,
    read_clone_view,
)
from waggle.interfaces.demo.project import CLONES_DIR, run_git


def call_command(context: Context, name: str, **arguments: object) -> Any:  # noqa: ANN401 - it depends on the command
    """Run the command `name` in this process, which saves loading waggle each time."""
    command = load_command(name)
    return context.execute(command, command.request_type(**arguments))


class _Terminal:
    """Runs commands in one clone, as a user would."""

    def __init__(self, demo: Context, clone: DemoClone) -> None:
        self.demo = demo
        self.clone = clone
        self.name = clone.name

    def open_context(self) -> closing[Context]:
        context = Context(
            cwd=str(self.clone.path),
            environ=self.clone.environ,
            runtime=self.demo.runtime,
            on_event=self._forward_failure,
        )
        return closing(context)

    def _forward_failure(self, event: Event) -> None:
        if event.event == "ended" and event.status != "done":
            self.demo.emit("warning", f"{event.agent} on the {self.name}: {event.message}")

    def call(self, name: str, **arguments: object) -> Any:  # noqa: ANN401 - it depends on the command
        with self.open_context() as context:
            return call_command(context, name, **arguments)

    def set_online(self, *, is_online: bool) -> None:
        """Let git reach the remote, or make every connection to it fail."""
        policy = "always" if is_online else "never"
        run_git(self.clone.path, self.demo.environ, "config", "protocol.file.allow", policy)

    def read_view(self, question: str) -> CloneView:
        with self.open_context() as context:
            return read_clone_view(context.space, self.name, context.resolve_task(question))


def run_three_clones(demo: Context) -> ClonesResult:
    """Run this part on clones of the project that `demo` is in, and return what they observed."""
    directory = Path(demo.cwd).with_name(CLONES_DIR)
    clones = create_clones(demo.cwd, directory, demo.environ)
    terminals = [_Terminal(demo, clone) for clone in clones]
    desktop, server, laptop = terminals
    _connect_clones(terminals)

    question = desktop.call("task add", title=QUESTION, answer=True, attempts=2).task.id
    laptop.call("sync")
    demo.emit("demo", "      The laptop goes offline. The others answer, and a judge votes.")
    laptop.set_online(is_online=False)
    desktop.call("work", agent=("by-size",))
    server.call("work", agent=("by-tests",), reviewer="checker")
    demo.emit("demo", "      The laptop answers too, and then reconnects.")
    laptop.call("work", agent=("by-branches",))
    laptop.set_online(is_online=True)
    laptop.call("sync")

    demo.emit("demo", "      The desktop and the server both try to deploy.")
    desktop.call("ledger init")
    desktop.call("task add", title="Deploy", assignee="deploy", depends=(question,))
    desktop.call("sync")
    deployment_log = directory / DEPLOYMENT_LOG
    deployment_log.touch()
    _deploy_concurrently([desktop, server], deployment_log)
    return ClonesResult(
        folder=str(directory),
        views=[terminal.read_view(question) for terminal in terminals],
        deployments=len(deployment_log.read_bytes().splitlines()),
    )


def _connect_clones(terminals: Sequence[_Terminal]) -> None:
    """Set up waggle in each clone, and have it trust the others."""
    devices = {item.name: item.call("init", remote=("origin",)).replica for item in terminals}
    for terminal in terminals:
        first, *others = (device for name, device in devices.items() if name != terminal.name)
        terminal.call("members trust", replica=first, others=tuple(others), operator=True)


def _deploy_concurrently(terminals: Sequence[_Terminal], deployment_log: Path) -> None:
    """Offer the effect in the clones of `terminals`, and run their workers at the same time."""
    for terminal in terminals:
        terminal.clone.offer_deployment(deployment_log)
    with ThreadPoolExecutor(len(terminals)) as pool:
        workers = [pool.submit(terminal.call, "work") for terminal in terminals]
    for worker in workers:
        worker.result()
