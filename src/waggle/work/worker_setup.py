"""What a worker is started with, its name, and what it returns."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Iterator, Mapping

from msgspec import Struct

from waggle.agents.events import EventName
from waggle.base.errors import WaggleError
from waggle.base.files import locked
from waggle.git.locate import Repository
from waggle.space import LocalSpace
from waggle.work.attempts import AttemptContext
from waggle.work.model import WORKER
from waggle.work.picture import Picture
from waggle.work.testing import Tests

WORKERS_MAX = 64
"""How many workers may run in one clone."""


class WorkerOptions(Struct, frozen=True, kw_only=True):
    """What a worker was asked to do."""

    agents: tuple[str, ...]
    onto: str = ""
    tests: tuple[str, ...] = ()
    jobs: int = 1
    """How many agents at once."""
    race: int = 1
    """How many agents try each task, of whose results one is chosen."""
    joins: bool = True
    """Whether an agent that would idle tries a task beside another one."""
    labels: tuple[str, ...] = ()
    until_ms: int | None = None
    """When it ends; None: when nothing is left to do."""
    land: bool = False
    """Whether the target moves whenever the branch passes."""
    budget_microusd: int | None = None
    """What agents may cost on all devices together, as far as their clients tell."""
    task_microusd: int | None = None
    """What all attempts at one task may cost."""
    since_ms: int = 0
    """From when on that is counted."""


class Equipment(Struct, frozen=True, kw_only=True):
    """What a worker goes by, until the target asks for something else."""

    orders: WorkerOptions
    hands: AttemptContext
    tests: Tests


class WorkerContext(Struct, frozen=True, kw_only=True):
    """What a worker needs of the world."""

    repository: Repository
    environ: Mapping[str, str]
    open_space: Callable[[], LocalSpace]
    sync: Callable[[], float]
    """Exchanges logs; gives how long to wait until the next time, in seconds."""
    equip: Callable[[str], Awaitable[Equipment | None]]
    """Gives what a new commit of the target asks for, None where that is what it was.

    Raises where nobody may work by it.
    """
    now_ms: Callable[[], int]
    draw: Callable[[int], int]
    """Gives a number below another one, by chance: so workers spread over agents."""
    tell: Callable[[EventName, str, str], None]
    """Is told what happens: the event, its words, and the task."""
    reserve: Callable[[str], bool] = lambda _task: True
    """Asks the ledger for a task, where there is one: tells whether no other device has it."""
    unreserve: Callable[[str], None] = lambda _task: None
    """Gives it back."""


class Summary(Struct, frozen=True, kw_only=True):
    """How a worker's time ended."""

    picture: Picture
    started: int
    landed: tuple[str, ...]


@contextlib.contextmanager
def place(store_dir: str) -> Iterator[str]:
    """A worker's name, which one that was killed here leaves to the next one.

    So its claims are taken up at once, and not when others may.
    """
    for number in range(1, WORKERS_MAX + 1):
        with contextlib.ExitStack() as stack:
            try:
                stack.enter_context(locked(store_dir, f"{WORKER}{number}", wait_ms=0))
            except WaggleError as error:
                if error.code != "busy":
                    raise
                continue
            yield f"{WORKER}{number}"
            return
    raise WaggleError(
        "busy", f"{WORKERS_MAX} workers run here already", "Wait for one of them; none was started."
    )
