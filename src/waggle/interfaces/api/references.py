"""Result objects as arguments: `space.vote(result.winner, up=True)`, `space.choose(added)`.

An agent's name refers to its candidate for the newest task, whereas a result object is always
unambiguous.
"""

from __future__ import annotations

from typing import Protocol, TypeAlias

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.interfaces.commands.parameters import Parameter
from waggle.interfaces.commands.results.output import CandidateShape
from waggle.interfaces.commands.tasks.output import TaskShape


class OfTask(Protocol):
    """A result that refers to a task, as most results do."""

    @property
    def task(self) -> str | TaskShape:
        """The task, or its id."""


class OfCandidate(Protocol):
    """A result that refers to one candidate."""

    @property
    def candidate(self) -> str | CandidateShape:
        """The candidate, or its id."""


class WithWinner(Protocol):
    """The result of ranking candidates."""

    @property
    def winner(self) -> CandidateShape | None:
        """The leading candidate, if there is one."""


TaskLike: TypeAlias = str | TaskShape | OfTask
"""A task id, a task, or any result that refers to a task."""
CandidateLike: TypeAlias = str | CandidateShape | OfCandidate | WithWinner
"""An id, an agent's name, a candidate, or any result that has a candidate or a winner."""
_TYPE_BY_METAVAR = {"CANDIDATE": "CandidateLike", "RESULT": "CandidateLike", "TASK": "TaskLike"}
"""The type alias that each metavar accepts."""
_MODEL_BY_TYPE = {
    "CandidateLike": CandidateShape,
    "TaskLike": TaskShape,
}
_FIELDS_BY_TYPE = {"CandidateLike": ("winner", "candidate"), "TaskLike": ("task",)}
"""The fields in which other results refer to a candidate or a task."""


def list_accepted_type_aliases(parameter: Parameter) -> tuple[str, ...]:
    """Return the names of the type aliases above that `parameter` accepts."""
    metavars = (parameter.metavar or "").strip("[.]").split("|")
    return tuple(
        sorted({_TYPE_BY_METAVAR[metavar] for metavar in metavars if metavar in _TYPE_BY_METAVAR})
    )


def convert_result_to_id(value: object, parameter: Parameter) -> object:
    """Return the id that a result object refers to. Return any other value unchanged.

    Raises `not_found` for a result that has no winner.
    """
    type_names = list_accepted_type_aliases(parameter)
    if not isinstance(value, Struct):
        return value
    for field in (field for type_name in type_names for field in _FIELDS_BY_TYPE[type_name]):
        if hasattr(value, field):
            referenced = getattr(value, field)
            if referenced is None:
                raise WaggleError(
                    "not_found",
                    f"the {type(value).__name__} that you passed has no {field}, which this call "
                    "needs",
                    f"Nothing was done. Check that its `{field}` is not None first.",
                )
            return convert_result_to_id(referenced, parameter)
    if isinstance(value, CandidateShape | TaskShape) and any(
        isinstance(value, _MODEL_BY_TYPE[type_name]) for type_name in type_names
    ):
        return value.id
    return value
