"""What editors, type checkers and result types offer to a Python programmer."""

from __future__ import annotations

import json

import jedi
import msgspec
import pytest

import waggle
from waggle import shapes
from waggle.base.utils.model import Model


@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        ("waggle.", {"open", "race", "NotFoundError"}),
        ("space = waggle.open()\nspace.", {"vote", "apply", "task"}),
        ("with waggle.open() as space:\n    space.task.", {"add", "take"}),
        ("waggle.open().choose().", {"winner", "to_dict"}),
    ],
)
def test_editors_complete_what_is_typed(typed: str, offered: set[str]) -> None:
    completions = jedi.Script(f"import waggle\n{typed}").complete()
    assert offered <= {completion.name for completion in completions}


def test_every_public_type_is_serializable() -> None:
    kinds = [getattr(shapes, name) for name in shapes.__all__]
    kinds += [waggle.RaceResult, waggle.Event, waggle.Entry, waggle.Agent]
    assert [kind for kind in kinds if not issubclass(kind, (Model, dict))] == []


def test_to_dict_matches_cli_json(space: waggle.Space) -> None:
    task = space.task.add("name the bees").task
    choice = space.choose(task.id)
    assert json.loads(json.dumps(choice.to_dict())) == json.loads(msgspec.json.encode(choice))
