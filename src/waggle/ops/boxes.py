"""The box that commands run programs in: what the user opens by options and variables."""

from __future__ import annotations

import os
from typing import Annotated

from msgspec import Struct

from waggle.box import ways
from waggle.box.starting import Openings
from waggle.exam.environments import EnvironmentCache
from waggle.exam.exam import TestEnvironment
from waggle.ops.call import Call
from waggle.ops.operation import opt
from waggle.state.tasks import Task
from waggle.store import operator

SECONDS_MAX = 10_000_000
"""The longest time limit: about four months."""
TimeoutOpt = Annotated[
    float | None,
    opt("for each agent and test; default 3600, tests 900", "S", least=0.001, most=SECONDS_MAX),
]
WritableOpt = Annotated[
    tuple[str, ...], opt("open a path to agents and tests, to write, too", "PATH")
]
ReadableOpt = Annotated[tuple[str, ...], opt("open a path to agents and tests", "PATH")]
PortOpt = Annotated[
    tuple[int, ...],
    opt("open a local port to tests, of a database, say", "N", least=1, most=65535),
]
NoBoxOpt = Annotated[bool, opt("let agents and tests do whatever you can")]


class BoxOptions(Struct, frozen=True, kw_only=True):
    """What the command line says of the box."""

    writable: tuple[str, ...] = ()
    readable: tuple[str, ...] = ()
    ports: tuple[int, ...] = ()
    hidden: tuple[str, ...] = ()
    wanted: bool = True


def test_env(call: Call, asked: BoxOptions) -> TestEnvironment:
    """Where programs run: in a box if one starts here. Raises `not_found` for a wrong path."""
    writable = (*asked.writable, *_listed(call, "WAGGLE_WRITABLE"))
    readable = (*asked.readable, *_listed(call, "WAGGLE_READABLE"))
    openings = Openings(
        writable=tuple(os.path.join(call.cwd, path) for path in writable),
        readable=tuple(os.path.join(call.cwd, path) for path in readable),
        ports=asked.ports,
        hidden=(operator.key_path(call.environ), *asked.hidden),
    )
    chosen = ways.choose(
        call.repository, call.worktrees, openings, call.environ, wanted=asked.wanted
    )
    return TestEnvironment(repository=call.repository, box=chosen, environ=call.environ)


def build_environments(
    call: Call, task: Task, folder: str, setup: str | None = None
) -> EnvironmentCache:
    """Return a task's test environments below `folder`; `setup` overrides the task's."""
    setup = setup or (task.body.setup if call.owns(task) else None)
    return EnvironmentCache(
        test_env(call, BoxOptions()),
        setup,
        folder,
        call.space.notes(task.id),
        lambda message: call.tell("checking", message, task.id),
    )


def _listed(call: Call, variable: str) -> list[str]:
    return [path for path in call.environ.get(variable, "").split(os.pathsep) if path]
