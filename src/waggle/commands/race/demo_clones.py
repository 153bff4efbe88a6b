"""The demo's second part: three clones answer a question, agree on the winner and deploy once."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

from msgspec import Struct

from waggle.agents.events import Event
from waggle.agents.runs.chosen_answers import AnswerReader, read_answer_text
from waggle.commands.context import Context
from waggle.commands.operation import load_command
from waggle.git.subprocess_git import build_git_environment
from waggle.state.effects import list_reports
from waggle.utils.text import format_count, shorten_id

DIRECTORY = "ferry-clones"
QUESTION = "Which module fails the most tests?"
DEPLOYMENT_LOG = "deployments.log"
EFFECTS = """[deploy]
run = ["sh", "-c", 'echo "$WAGGLE_COMMIT" >> "$DEPLOYMENT_LOG"']
approve = false
"""
"""Each run adds a line to a file, so that the count does not depend on waggle's own records."""


class CloneView(Struct, frozen=True, kw_only=True):
    """What one clone of the demo computes from its own copy of the logs."""

    name: str
    answers: int
    votes: int
    winner: str | None
    """The id of the chosen answer."""
    text: str
    took_deployment: bool
    """Whether its worker claimed the deployment's task while that was open."""


class ClonesResult(Struct, frozen=True, kw_only=True):
    """The outcome of the demo on three clones."""

    folder: str
    views: list[CloneView]
    deployments: int

    def list_failures(self) -> list[str]:
        """Return each way in which the outcome differs from what the demo should show."""
        failures = []
        winners = {view.winner for view in self.views}
        if len(winners) != 1 or None in winners:
            failures.append("the clones did not agree on a winner")
        if any(view.answers != len(self.views) or not view.votes for view in self.views):
            failures.append("an answer or the vote is missing")
        if self.deployments != 1:
            failures.append(f"the deployment ran {self.deployments} times")
        return failures


class _Clone:
    """A clone with its own store and operator key, as if it were on another machine."""

    def __init__(self, demo: Context, directory: Path, name: str) -> None:
        self.demo = demo
        self.name = name
        self.path = directory / name
        self.environ = {**demo.environ, "WAGGLE_OPERATOR_KEY": str(directory / f"{name}.key")}
        self.environ.pop("WAGGLE_REPO", None)  # it would send a child process to that repository

    def open_context(self) -> closing[Context]:
        context = Context(
            cwd=str(self.path),
            environ=self.environ,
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
        _run_git(self.demo, self.path, "remote", "set-url", "origin", url)

    def read_view(self, question: str) -> CloneView:
        with self.open_context() as context:
            space = context.space
            decision = AnswerReader(space).read_decision(context.resolve_task(question))
            reporters = {report.replica for report in list_reports(space.refresh_view())}
            return CloneView(
                name=self.name,
                answers=len(decision.answers),
                votes=sum(answer.vote_count for answer in decision.answers),
                winner=decision.chosen.id if decision.chosen else None,
                text=read_answer_text(space, decision.chosen) if decision.chosen else "",
                took_deployment=space.replica in reporters,
            )


def run_three_clones(demo: Context, examples: str) -> ClonesResult:
    """Run this part on clones of the project that `demo` is in, and return what they observed."""
    directory = Path(demo.cwd).with_name(DIRECTORY)
    clones = [_Clone(demo, directory, name) for name in ("desktop", "server", "laptop")]
    desktop, server, laptop = clones
    directory.mkdir()
    _install_agents(directory / "agents", examples, clones)
    _connect_clones(demo, directory, clones)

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
        views=[clone.read_view(question) for clone in clones],
        deployments=len(deployment_log.read_bytes().splitlines()),
    )


def _run_git(demo: Context, directory: Path, *arguments: str) -> None:
    argv = ["git", "-c", f"core.hooksPath={os.devnull}", *arguments]
    subprocess.run(argv, cwd=directory, env=build_git_environment(demo.environ), check=True)


def _install_agents(directory: Path, examples: str, clones: Sequence[_Clone]) -> None:
    """Put the agents on the PATH of `clones`, which keeps the printed commands short."""
    directory.mkdir()
    for name in ("by-size", "by-branches", "by-tests", "checker"):
        argv = [sys.executable, os.path.join(examples, "answers", "agent.py"), name]
        (directory / name).write_text(f"#!/bin/sh\nexec {shlex.join(argv)}\n", encoding="utf-8")
        (directory / name).chmod(0o755)
    programs = [str(directory), os.path.dirname(sys.executable)]
    readable = [str(directory), examples, sys.prefix, sys.base_prefix]
    for clone in clones:
        clone.environ["PATH"] = os.pathsep.join([*programs, *os.get_exec_path(clone.environ)])
        clone.environ["WAGGLE_READABLE"] = os.pathsep.join(readable)


def _connect_clones(demo: Context, directory: Path, clones: Sequence[_Clone]) -> None:
    """Create a bare remote and `clones` of it that trust each other."""
    _run_git(demo, directory, "clone", "-q", "--bare", demo.cwd, "origin.git")
    devices = {}
    for clone in clones:
        _run_git(demo, directory, "clone", "-q", "--origin", "origin", "origin.git", clone.name)
        devices[clone.name] = clone.call("init").replica
    for clone in clones:
        first, *others = (device for name, device in devices.items() if name != clone.name)
        clone.call("members trust", replica=first, others=tuple(others), operator=True)
    demo.emit(
        "demo", "# Each clone of one bare remote ran `waggle init` and `waggle members trust`."
    )


def _show_answers(clone: _Clone, question: str) -> None:
    with clone.open_context() as context:
        space = context.space
        answers = AnswerReader(space).read_decision(context.resolve_task(question)).answers
        texts = ", ".join(read_answer_text(space, answer) for answer in answers)
    clone.demo.emit(
        "demo", f"-> the {clone.name} has {format_count(len(answers), 'answer')}: {texts}"
    )


def _deploy_concurrently(clones: Sequence[_Clone], deployment_log: Path) -> None:
    """Offer the effect in each of `clones`, and run their workers at the same time."""
    for clone in clones:
        (clone.path / ".git" / "waggle" / "effects.toml").write_text(EFFECTS, encoding="utf-8")
        clone.environ["DEPLOYMENT_LOG"] = str(deployment_log)
        clone.show("waggle work &")
    with ThreadPoolExecutor(len(clones)) as pool:
        workers = [pool.submit(clone.call, "work") for clone in clones]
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
