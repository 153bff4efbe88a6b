"""An agent that is asked something: it looks at a commit, and what it changes there is lost."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from datetime import UTC, datetime

from msgspec import Struct

from waggle.agents import clients
from waggle.agents.launching import named_files
from waggle.agents.logins import Logins, at_home
from waggle.agents.transcript import TranscriptReader, TranscriptSummary, completed
from waggle.box import running
from waggle.box.running import ProcessEnd
from waggle.exam import exam
from waggle.exam.exam import TestEnvironment
from waggle.state.asks import AskEnd
from waggle.worktree import folders, homes
from waggle.worktree.folders import Worktree

ANSWER_BYTES_MAX = 256 * 1024
"""So much is read of an answer at most."""


class ClientAnswer(Struct, frozen=True, kw_only=True):
    """What came of asking."""

    spec: str
    """Its command, as it was asked for."""
    command: clients.AgentCommand
    told: TranscriptSummary
    ended: ProcessEnd
    text: str
    """The file that it was to write; where there is none, all that it said."""
    final_message: str = ""

    def bill(self, name: str, task: str | None = None) -> AskEnd:
        """What it took, for the log; `name` says what the agent was."""
        return AskEnd(
            command=clients.for_others(self.spec),
            name=name,
            task=task,
            tokens=self.told.tokens,
            cost_microusd=self.told.cost_microusd,
        )


class _FullTranscriptReader(TranscriptReader):
    """Keeps all that a client says, not its last words alone."""

    def __init__(self, client: str | None) -> None:
        super().__init__(client, lambda: datetime.fromtimestamp(0, UTC))
        self.said: list[str] = []

    def says(self, words: object) -> str:
        self.said.append(str(words))
        return super().says(words)


async def ask(  # noqa: PLR0913 - each is one fact about the question
    test_env: TestEnvironment,
    base: str,
    spec: str,
    prompt: str,
    folder: str,
    log: str,
    *,
    limit_s: float,
    run: str,
    file: str | None = None,
    heard: Callable[[ClientAnswer], object] = lambda _answer: None,
) -> ClientAnswer:
    """Ask an agent in a layout of `base` in `folder`, which is gone afterwards.

    Its output goes to `log`. `run` is what its environment calls the work; `file` is what it can
    write its answer to, at the top of that layout. `heard` gets the answer of every agent that
    started, even if it fails or this call is cancelled, so that its cost is always counted.
    """
    command = clients.resolve(spec)
    tree = await exam.laid_out(test_env, folder, base)
    logins = Logins(test_env.home, test_env.environ)
    try:
        if file is not None:
            with contextlib.suppress(FileNotFoundError):  # the project has none of that name
                os.remove(os.path.join(tree.tree, file))
        environ = test_env.environ
        if test_env.box.fenced:  # else it has the user's own home folder
            logins.join(command.client, tree.home)
            environ = {**at_home(environ), **logins.variables(command.client)}
        launch = clients.launch(command, prompt, boxed=test_env.box.kind == "box")
        start = test_env.box.enter(
            tree,
            launch.argv,
            {**environ, **launch.env, "WAGGLE_RUN": run},
            network=True,
            shown=named_files(launch.argv, test_env.repository.work_tree or ""),
            keys=clients.keys(command),
        )
        with contextlib.suppress(FileNotFoundError):  # an earlier one's
            os.remove(log)
        note = f"{folder}.process"
        started = await running.start(
            start.argv, cwd=start.cwd, env=start.env, stdin=launch.stdin, log=log, note=note
        )
        ended = ProcessEnd(exit=1, timed_out=False, duration_ms=0)
        try:
            ended = await running.wait(started, limit_s, note, log)
            running.forget(note)
        finally:
            answer = _read_answer(spec, tree, log, ended, file)
            heard(answer)
    finally:
        logins.leave(tree.home)
        await asyncio.to_thread(folders.remove, folder)
    return answer


def _read_answer(
    spec: str, tree: Worktree, log: str, ended: ProcessEnd, file: str | None
) -> ClientAnswer:
    command = clients.resolve(spec)
    written = homes.beginning(tree.tree, file, ANSWER_BYTES_MAX) if file else None
    reader = _FullTranscriptReader(command.dialect)
    reader.replay(log)
    if written is not None:
        text = written.decode(errors="replace")
    elif reader.said:  # gemini says a sentence in pieces
        text = ("" if command.dialect == "gemini" else "\n").join(reader.said)[:ANSWER_BYTES_MAX]
    else:
        printed = homes.beginning(*os.path.split(log), ANSWER_BYTES_MAX) or b""
        text = printed.decode(errors="replace")
    told = completed(reader.end(ended.exit), command.client, tree.home)
    return ClientAnswer(
        spec=spec,
        command=command,
        told=told,
        ended=ended,
        text=text,
        final_message=reader.final_message.text,
    )
