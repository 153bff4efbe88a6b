"""The demo's second part: three clones answer a question, agree on the winner and deploy once."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

from waggle.base.utils.text import format_count, shorten_id
from waggle.core.events import Event
from waggle.core.winners.chosen_answers import AnswerReader, read_answer_text
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import load_command
from waggle.interfaces.demo.clones import (
    DEPLOYMENT_LOG,
    ClonesResult,
    CloneView,
    DemoClone,
    create_clones,
    read_clone_view,
)
from waggle.interfaces.demo.project import CLONES_DIR, run_git

QUESTION = "Which module fails the most tests?"


class _Terminal:
    """Runs commands in one clone, and shows them as if a user had typed them."""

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
        """Run the command `name` in this process, which saves loading waggle each time."""
        command = load_command(name)
        with self.open_context() as context:
            return context.execute(command, command.request_type(**arguments))

    def show_and_call(self, name: str, **arguments: object) -> Any:  # noqa: ANN401 - as above
        """Print the command line that means the same, and run the command."""
        words = name.split()
        for option, value in arguments.items():
            if option == "title":
                words.append(str(value))
            elif value is True:
                words.append(f"--{option}")
            elif isinstance(value, tuple):
                words += [f"--{option}", *value]
            else:
                words += [f"--{option}", str(value)]
        self.show(f"waggle {shlex.join(words)}")
        return self.call(name, **arguments)

    def show(self, command: str) -> None:
        self.demo.emit("demo", f"{self.name}$ {command}")

    def set_remote(self, url: str) -> None:
        self.show(f"git remote set-url origin {url}")
        run_git(self.clone.path, self.demo.environ, "remote", "set-url", "origin", url)

    def read_view(self, question: str) -> CloneView:
        with self.open_context() as context:
            return read_clone_view(context.space, self.name, context.resolve_task(question))


def run_three_clones(demo: Context, examples: str) -> ClonesResult:
    """Run this part on clones of the project that `demo` is in, and return what they observed."""
    directory = Path(demo.cwd).with_name(CLONES_DIR)
    clones = create_clones(demo.cwd, directory, examples, demo.environ)
    terminals = [_Terminal(demo, clone) for clone in clones]
    desktop, server, laptop = terminals
    _connect_clones(demo, terminals)

    demo.emit("demo", "# The agents and the judge are scripts, which examine the unrepaired code.")
    question = desktop.show_and_call("task add", title=QUESTION, answer=True, attempts=2).task.id
    laptop.show_and_call("sync")
    demo.emit("demo", "# The laptop goes offline. The others answer, and a judge votes.")
    laptop.set_remote("../unreachable.git")
    desktop.show_and_call("work", agent=("by-size",))
    server.show_and_call("work", agent=("by-tests",), reviewer="checker")
    _show_answers(server, question)
    demo.emit("demo", "# The laptop knows nothing of that. It answers too, and then reconnects.")
    laptop.show_and_call("work", agent=("by-branches",))
    _show_answers(laptop, question)
    laptop.set_remote("../origin.git")
    laptop.show_and_call("sync")

    demo.emit("demo", "# Two clones offer the effect `deploy`, which adds a line to a file.")
    desktop.show_and_call("ledger init")
    depends = (shorten_id(question),)
    desktop.show_and_call("task add", title="Deploy", assignee="deploy", depends=depends)
    desktop.show_and_call("sync")
    deployment_log = directory / DEPLOYMENT_LOG
    deployment_log.touch()
    _deploy_concurrently([desktop, server], deployment_log)
    return ClonesResult(
        folder=str(directory),
        views=[terminal.read_view(question) for terminal in terminals],
        deployments=len(deployment_log.read_bytes().splitlines()),
    )


def _connect_clones(demo: Context, terminals: Sequence[_Terminal]) -> None:
    """Set up waggle in each clone, and have it trust the others."""
    devices = {terminal.name: terminal.call("init").replica for terminal in terminals}
    for terminal in terminals:
        first, *others = (device for name, device in devices.items() if name != terminal.name)
        terminal.call("members trust", replica=first, others=tuple(others), operator=True)
    demo.emit(
        "demo", "# Each clone of one bare remote ran `waggle init` and `waggle members trust`."
    )


def _show_answers(terminal: _Terminal, question: str) -> None:
    with terminal.open_context() as context:
        space = context.space
        answers = AnswerReader(space).read_decision(context.resolve_task(question)).answers
        texts = ", ".join(read_answer_text(space, answer) for answer in answers)
    terminal.demo.emit(
        "demo", f"-> the {terminal.name} has {format_count(len(answers), 'answer')}: {texts}"
    )


def _deploy_concurrently(terminals: Sequence[_Terminal], deployment_log: Path) -> None:
    """Offer the effect in the clones of `terminals`, and run their workers at the same time."""
    for terminal in terminals:
        terminal.clone.offer_deployment(deployment_log)
        terminal.show("waggle work &")
    with ThreadPoolExecutor(len(terminals)) as pool:
        workers = [pool.submit(terminal.call, "work") for terminal in terminals]
    for worker in workers:
        worker.result()


def format_clones(result: ClonesResult) -> Iterator[str]:
    """Yield what each clone has observed, and any failures."""
    yield f'Each clone computed the answer to "{QUESTION}"'
    for view in result.views:
        counts = f"{format_count(view.answers, 'answer')} and {format_count(view.votes, 'vote')}"
        winner = f"{view.text} ({shorten_id(view.winner)})" if view.winner else "no winner"
        yield f"  {view.name:<7}  {winner}, from {counts}"
    takers = format_count(sum(view.took_deployment for view in result.views), "clone")
    runs = format_count(result.deployments, "run")
    yield f"{takers} took the deployment task, and {DEPLOYMENT_LOG} shows {runs}."
    for failure in result.list_failures():
        yield f"The demo failed: {failure}. The clones are in {result.folder}."
