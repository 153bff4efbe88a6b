"""Errors raised by the Python API use Python syntax."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

import waggle
from waggle.base.actions import UserAction, format_action
from waggle.interfaces.api.error_text import format_python_call, rewrite_errors_in_python_syntax


@pytest.mark.parametrize(
    ("command", "call"),
    [
        ("waggle vote CANDIDATE --up", "space.vote('CANDIDATE', up=True)"),
        ("waggle task edit 3fa2 --label a --label b", "space.task.edit('3fa2', label=['a', 'b'])"),
        ("waggle import Q.md --as ann", "space.import_('Q.md', by='ann')"),
        ("waggle race --resume", "await waggle.race(resume=True)"),
        ("waggle init", "waggle.open(init=True)"),
        ("waggle init --remote URL", "space.init(remote='URL')"),
        ("waggle up", "waggle up"),
        ("waggle choose --json", "waggle choose --json"),
    ],
)
def test_command_line_is_translated_to_python_call(command: str, call: str) -> None:
    assert format_python_call(command) == call


def test_an_action_in_an_error_becomes_a_python_call() -> None:
    action = UserAction(label="Vote", command="vote", operands=("8c1d22aa",), options=(("up", ""),))
    with pytest.raises(waggle.WaggleError) as raised, rewrite_errors_in_python_syntax():
        raise waggle.WaggleError("invalid", "any wording", format_action(action))
    assert raised.value.next_step == "To vote, run `space.vote('8c1d22aa', up=True)`."


def test_errors_mention_python_arguments(space: waggle.Space, top: Path) -> None:
    space.publish(space.task.add("name the bees"), text="Bea", by="ann")
    with pytest.raises(waggle.UsageError) as caught:
        space.vote("ann")
    assert str(caught.value).endswith("exactly one of up=True, down=True and score=0..100")
    assert caught.value.__notes__ == [caught.value.next_step]
    with pytest.raises(waggle.UsageError) as caught:
        asyncio.run(waggle.race(path=top))
    assert "--" not in caught.value.message + caught.value.next_step


def test_hint_for_in_doubt_effect_is_runnable_python(space: waggle.Space) -> None:
    def ship() -> None:
        raise OSError("no answer")

    key = "ship Bea's honey"
    with pytest.raises(OSError, match="no answer"):
        space.once(key, ship)
    with pytest.raises(waggle.UndecidedError) as caught:
        space.once(key, ship)
    call, other = caught.value.next_step.split("`")[1::2]
    assert call == f"space.effects.resolve({key!r}, done=True)"
    assert other == f"space.effects.resolve({key!r}, not_done=True)"
    eval(call, {"space": space})  # noqa: S307 - waggle generated it
    assert space.once(key, ship) is None
