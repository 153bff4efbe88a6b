"""waggle: run many AI coding agents on one git repository.

    import waggle

    with waggle.open("path/in/a/repository", init=True) as space:
        task = space.task.add("name the bees")
        space.publish(task, text="Bea", by="ann")
        print(space.choose(task).winner)

    result = await waggle.race("make the tests pass", agents=["claude", "codex"])

Every command is a method, such as `space.task.take(lease=3600)`. In async code, run slow methods
with `await asyncio.to_thread(space.sync)`. Results are typed values that can be passed to other
methods. Errors are subclasses of WaggleError, one for each error code, and carry a safe next step.
See docs/how-to/python.md and docs/reference/python.md.

The public interface consists of the names in `__all__`, `open`, the methods of a space and the
types in `waggle.shapes`. Everything else may change. Names are imported on first use so that the
CLI starts quickly.
"""

from __future__ import annotations

__version__ = "0.1.0"
_EXPORT_MODULES = {
    "Agent": "log.entry",
    "AmbiguousError": "base.errors",
    "BehindError": "base.errors",
    "BusyError": "base.errors",
    "Candidate": "choice.candidates",
    "Check": "choice.checks",
    "Checkpoint": "state.runs",
    "Choice": "ops.choice.shapes",
    "DamagedError": "base.errors",
    "Draft": "space",
    "Entry": "log.entry",
    "EnvironmentError": "base.errors",
    "Event": "agents.events",
    "FailedError": "base.errors",
    "HeldError": "base.errors",
    "InDoubtError": "base.errors",
    "InternalError": "base.errors",
    "InterruptedError": "base.errors",
    "InvalidError": "base.errors",
    "LimitError": "base.errors",
    "NoRepositoryError": "base.errors",
    "NotAllowedError": "base.errors",
    "NotFoundError": "base.errors",
    "NotInitialisedError": "base.errors",
    "NotRunError": "base.errors",
    "NothingHappenedError": "ledger.saga",
    "Outcome": "choice.outcome",
    "RaceResult": "ops.race.result",
    "Ruling": "choice.rulings",
    "Space": "faces.library",
    "TaskAdd": "state.tasks",
    "UndecidedError": "base.errors",
    "UnfinishedError": "base.errors",
    "UnreachableError": "base.errors",
    "UsageError": "base.errors",
    "Vote": "choice.votes",
    "WaggleError": "base.errors",
    "WouldLoseError": "base.errors",
    "Written": "store.journal",
    "choose": "faces.earlier",
    "open": "faces.library",
    "race": "faces.library",
    "start_race": "faces.library",
}
__all__ = sorted(_EXPORT_MODULES.keys() - {"EnvironmentError", "InterruptedError", "open"})  # noqa: PLE0605
"""Excludes the names that would shadow builtins after `import *`."""


def __getattr__(name: str) -> object:
    from importlib import import_module  # imported lazily: agents run `waggle` hundreds of times

    if name not in _EXPORT_MODULES:
        raise AttributeError(f"module 'waggle' has no attribute {name!r}")
    return getattr(import_module(f"waggle.{_EXPORT_MODULES[name]}"), name)


def __dir__() -> list[str]:
    return sorted({*globals(), *_EXPORT_MODULES})
