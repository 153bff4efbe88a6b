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

from waggle import old_names

old_names.install_finder()

__version__ = "0.40.0"
_EXPORT_MODULES = {
    "Agent": "core.log.format.entry",
    "AmbiguousError": "base.errors",
    "BehindError": "base.errors",
    "BusyError": "base.errors",
    "Candidate": "core.votes.candidates",
    "Check": "core.votes.checks",
    "Checkpoint": "agents.records.runs",
    "Choice": "interfaces.commands.results.output",
    "DamagedError": "base.errors",
    "DecidedRow": "agents.tables.table_result",
    "DecidedStep": "core.winners.step_result",
    "DecidedTable": "agents.tables.table_result",
    "Draft": "core.log.space",
    "Entry": "core.log.format.entry",
    "EnvironmentError": "base.errors",
    "Event": "core.events",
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
    "NotPushedError": "base.errors",
    "NotRunError": "base.errors",
    "NothingHappenedError": "core.ledger.saga",
    "OpenQuestionError": "core.winners.step_result",
    "Outcome": "core.votes.outcome",
    "RaceResult": "interfaces.commands.race.output",
    "Ruling": "core.votes.rulings",
    "Space": "interfaces.api.space",
    "TaskAdd": "core.state.tasks",
    "UndecidedError": "base.errors",
    "UnfinishedError": "base.errors",
    "UnreachableError": "base.errors",
    "UsageError": "base.errors",
    "Vote": "core.votes.votes",
    "WaggleError": "base.errors",
    "WouldLoseError": "base.errors",
    "Written": "core.log.journal.journal",
    "choose": "interfaces.compat",
    "open": "interfaces.api.space",
    "race": "interfaces.api.race_calls",
    "start_race": "interfaces.api.race_calls",
}
__all__ = sorted(_EXPORT_MODULES.keys() - {"EnvironmentError", "InterruptedError", "open"})  # noqa: PLE0605
"""Excludes the names that would shadow builtins after `import *`."""


def __getattr__(name: str) -> object:
    from importlib import import_module  # imported lazily: agents run `waggle` hundreds of times

    if name in old_names.NEW_NAMES:  # such as `waggle.errors`, which any call used to import
        return import_module(f"waggle.{name}")
    if name not in _EXPORT_MODULES:
        raise AttributeError(f"module 'waggle' has no attribute {name!r}")
    from waggle.base.unexpected import explain_failed_imports

    with explain_failed_imports():
        return getattr(import_module(f"waggle.{_EXPORT_MODULES[name]}"), name)


def __dir__() -> list[str]:
    return sorted({*globals(), *_EXPORT_MODULES})
