"""Starting an agent's process: its command line, environment and ports in the sandbox."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from waggle.agents import clients
from waggle.agents.logins import Logins, at_home
from waggle.agents.reports import REPORT
from waggle.box.starting import ProgramStart
from waggle.exam.exam import TestEnvironment
from waggle.exam.typed import leave_in
from waggle.log.entry import Agent
from waggle.state.runs import Run
from waggle.state.tasks import Task
from waggle.worktree.folders import Worktree

PORTS = 10
"""Each agent has this many ports for servers of its own."""
PROMPT_CHARS_MAX = 30_000
"""A longer prompt does not go into the environment, which has no room for it."""


def build_start(  # noqa: PLR0913 - each is one fact about the start
    test_env: TestEnvironment,
    logins: Logins,
    tree: Worktree,
    command: clients.AgentCommand,
    task: Task,
    *,
    prompt: str,
    session: str | None,
    variables: Mapping[str, str],
    door: str,
) -> tuple[ProgramStart, bytes]:
    """Return how to start `command` on `task` in `tree`, and its standard input."""
    environ, top = test_env.environ, test_env.repository.work_tree
    if test_env.box.fenced:  # else it has the user's own home directory
        logins.join(command.client, tree.home)
        environ = {**at_home(environ), **logins.variables(command.client)}
    folder, tests = task.body.folder or "", task.body.tests
    if not os.path.isdir(os.path.join(tree.tree, folder)):
        folder = ""  # the user was in a directory that git does not track
    launch = clients.launch(
        replace(command, argv=from_folder(command.argv, tree.tree, folder)),
        prompt,
        boxed=test_env.box.kind == "box",
        tests=tuple(dict.fromkeys([*tests, *(leave_in(folder, test) for test in tests)])),
        session=session,
    )
    start = test_env.box.enter(
        tree,
        launch.argv,
        {**environ, **launch.env, **variables},
        network=True,
        door=door,
        shown=named_files(launch.argv, top) if top else (),
        keys=clients.keys(command),
        folder=folder,
    )
    return start, launch.stdin


def build_variables(space: str, run: Run, by: Agent, prompt: str, home: str) -> dict[str, str]:
    """Return the environment variables that tell an agent about its `run`."""
    ports = own_ports(run.task, run.slot)
    values = {
        "PORT": str(ports[0]),
        "WAGGLE_PORTS": f"{ports[0]}-{ports[-1]}",
        "WAGGLE_PROMPT": prompt if len(prompt) < PROMPT_CHARS_MAX else None,
        "WAGGLE_TASK": run.task,
        "WAGGLE_SPACE": space,
        "WAGGLE_AGENT": by.name,
        "WAGGLE_RUN": run.label,
        "WAGGLE_MODEL": by.model,
        "WAGGLE_VENDOR": by.vendor,
        "WAGGLE_SESSION": by.session,
        "WAGGLE_REPORT": os.path.join(home, REPORT),
    }
    return {name: value for name, value in values.items() if value is not None}


def own_ports(task: str, slot: int) -> range:
    """Ports for the servers that a run starts: agents share this machine's network.

    Below those that systems hand out by themselves, and apart for all runs of a race.
    """
    first = 20_000 + (int(task[:8], 16) + slot) % 1_000 * PORTS
    return range(first, first + PORTS)


def from_folder(argv: tuple[str, ...], top: str, folder: str) -> tuple[str, ...]:
    """A command line whose files are named from the top, as it is called in a folder."""
    if not folder:
        return argv
    return tuple(
        os.path.relpath(word, folder)
        if (place or os.sep in word)
        and not os.path.isabs(word)
        and os.path.isfile(os.path.join(top, word))
        else word
        for place, word in enumerate(argv)
    )


def named_files(argv: Sequence[str], top: str) -> list[str]:
    """Files and folders that a command line names: an agent is to find itself."""
    words = [word.partition("=")[2] if word.startswith("-") else word for word in argv]
    paths = [os.path.join(top, word) for word in words if os.sep in word]
    return [path for path in paths if os.path.exists(path)]
