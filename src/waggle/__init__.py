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

__version__ = "0.10.0"
_EXPORT_MODULES = {
    "Agent": "log.entry",
    "AmbiguousError": "errors",
    "BehindError": "errors",
    "BusyError": "errors",
    "Candidate": "ranking.candidates",
    "Check": "ranking.checks",
    "Checkpoint": "state.runs",
    "Choice": "commands.results.output",
    "DamagedError": "errors",
    "DecidedStep": "api.step_result",
    "Draft": "space",
    "Entry": "log.entry",
    "EnvironmentError": "errors",
    "Event": "agents.events",
    "FailedError": "errors",
    "HeldError": "errors",
    "InDoubtError": "errors",
    "InternalError": "errors",
    "InterruptedError": "errors",
    "InvalidError": "errors",
    "LimitError": "errors",
    "NoRepositoryError": "errors",
    "NotAllowedError": "errors",
    "NotFoundError": "errors",
    "NotInitialisedError": "errors",
    "NotPushedError": "errors",
    "NotRunError": "errors",
    "NothingHappenedError": "ledger.saga",
    "OpenQuestionError": "api.step_result",
    "Outcome": "ranking.outcome",
    "RaceResult": "commands.race.output",
    "Ruling": "ranking.rulings",
    "Space": "api.space",
    "TaskAdd": "state.tasks",
    "UndecidedError": "errors",
    "UnfinishedError": "errors",
    "UnreachableError": "errors",
    "UsageError": "errors",
    "Vote": "ranking.votes",
    "WaggleError": "errors",
    "WouldLoseError": "errors",
    "Written": "store.journal",
    "choose": "compat",
    "open": "api.space",
    "race": "api.space",
    "start_race": "api.space",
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
