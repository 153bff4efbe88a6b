"""A form is an operation: the same one, with the same words, as on the command line.

What is done within a moment is told on the next page. What takes longer goes on beside it, and the
page says how far it is.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Any, TypeAlias

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError, unforeseen
from waggle.base.words import mistake
from waggle.faces import machine
from waggle.faces.arguments import own_words
from waggle.faces.cancellable import CancellableThread, heed
from waggle.ops.call import Call
from waggle.ops.operation import AnyOperation, bounded, find
from waggle.store import operator

if TYPE_CHECKING:
    from waggle.agents.events import Event

OpenCall: TypeAlias = Callable[[str | None], AbstractContextManager[Call]]
"""Gives a call with a key, or without."""
FORMS = frozenset(
    {
        "answer", "apply", "approve", "combine", "effects approve", "effects resolve", "fact add",
        "fact retract", "land", "members admit", "members distrust", "members trust", "pause",
        "question", "reject", "release", "remark", "resume", "stop", "task add", "task edit",
        "task release", "task remove",
    }
)  # fmt: skip
"""Operations that the page has forms for."""
MOMENT_S = 1.5
KEPT_MAX = 100
"""So many acts are remembered: a form that is sent twice is done once."""
_TRIES_FREE = 2
_WAIT_S_MAX = 60.0


class Act(Struct, kw_only=True):
    """Something that the person let the page do."""

    key: str
    name: str
    began_ms: int
    doing: str = ""
    """What it does now."""
    rows: tuple[str, ...] = ()
    """What came of it, as the command line says it."""
    next_step: str = ""
    """Where it failed, what to do."""
    status: str = "runs"
    """runs, done or failed."""
    ended: threading.Event = msgspec.field(default_factory=threading.Event)


class Acts:
    """All acts since the page began, the newest last."""

    def __init__(self, opening: OpenCall) -> None:
        self._opening = opening
        self._kept: dict[str, Act] = {}
        self._lock = threading.Lock()
        self._threads = CancellableThread()
        self._wrong = 0
        """How many wrong passphrases came one after the other."""
        self._one_try = threading.Lock()

    def close(self) -> None:
        """Stop what is under way, and wait for its end."""
        self._threads.stop()

    @property
    def running(self) -> list[Act]:
        """What is under way."""
        with self._lock:
            return [one for one in self._kept.values() if one.status == "runs"]

    def shown(self, said: str) -> list[Act]:
        """What a page tells: what is under way, and what was done just before it."""
        with self._lock:
            return [one for key, one in self._kept.items() if one.status == "runs" or key == said]

    def do(self, name: str, fields: Mapping[str, Sequence[str]]) -> Act:
        """Do what a form says; return after a moment, whether it has ended or not.

        Raises `usage` for what is no form of the page.
        """
        if name not in FORMS:
            raise WaggleError("usage", f"the page has no form for {name!r}", "Nothing was done.")
        operation, key = find(name), (fields.get("key") or [""])[0]
        if not key:
            raise WaggleError("usage", "the form has no key", "Load the page anew; nothing done.")
        passphrase = (fields.get("passphrase") or [""])[0]
        request = request_of(operation, fields)

        def work(call: Call) -> Sequence[str]:
            call.ask_secret = self._asked_for(call, passphrase)
            rows = tuple(operation.show(call.do(operation, request)))
            if passphrase:
                self._wrong = 0
            return rows

        act = self.begin(key, name, work, writes=operation.writes)
        act.ended.wait(MOMENT_S)
        return act

    def begin(
        self, key: str, name: str, work: Callable[[Call], Sequence[str]], *, writes: bool = False
    ) -> Act:
        """Begin something beside the page, once for each key; `work` gives what came of it."""
        with self._lock:
            if key in self._kept:
                return self._kept[key]
            act = self._kept[key] = Act(key=key, name=name, began_ms=machine.now_ms())
            for old in [one for one in self._kept.values() if one.status != "runs"][:-KEPT_MAX]:
                del self._kept[old.key]

        def tell(event: Event) -> None:
            act.doing = " ".join(filter(None, (event.agent, event.message or event.event)))

        def run(stopped: Future[None]) -> None:
            try:
                with self._opening(key if writes else None) as call:
                    call.listen = tell
                    heed(call, stopped)
                    act.rows = tuple(work(call))
                act.status = "done"
            except BaseException as error:  # noqa: BLE001 - whatever it is, the person is told
                told = error if isinstance(error, WaggleError) else unforeseen(error, "")
                act.rows, act.next_step = (f"{told.message}.{told.doubt}",), told.next_step
                act.status = "failed"
            finally:
                act.ended.set()

        self._threads.begin(run)
        return act

    def _asked_for(self, call: Call, passphrase: str) -> Callable[[str], str]:
        """Gives the passphrase once; who guesses waits longer from the third time on."""
        said: list[str] = []

        def ask(_question: str) -> str:
            if not operator.is_protected(call.environ):
                raise WaggleError(
                    "not_allowed",
                    "your operator's key has no passphrase, so any program of yours could rule",
                    "Give it one: `waggle web` asks for it when it begins at a terminal. Nothing "
                    "was written.",
                )
            if not passphrase:
                raise WaggleError(
                    "not_allowed", "this takes your passphrase", "Enter it; nothing was written."
                )
            if said:
                self._wrong += 1
                raise WaggleError(
                    "not_allowed",
                    "that is not the passphrase of the operator's key",
                    "Try again; nothing was written.",
                )
            with self._one_try:
                if self._wrong > _TRIES_FREE:
                    machine.sleep_s(min(2.0 ** (self._wrong - _TRIES_FREE), _WAIT_S_MAX))
            said.append(passphrase)
            return passphrase

        return ask


_OURS = frozenset({"key", "passphrase", "back"})
"""Fields of forms that are no argument."""
_RESULT = ("result", "results", "candidate")
"""How operations call what a ruling names as `of`: one form has several buttons."""


def request_of(operation: AnyOperation, fields: Mapping[str, Sequence[str]]) -> Struct:
    """A form's fields as what an operation asks for; raise `invalid`. Empty ones are left out."""
    words = {word.name: word for word in own_words(operation)}
    given: dict[str, Any] = {}
    if "of" in fields:
        fields = _ruling(words, fields)
    for name, values in fields.items():
        said = [one.replace("\r\n", "\n") for one in values if one]
        if name in _OURS or not said:
            continue
        if name not in words:
            raise WaggleError(
                "invalid", f"{operation.name} takes no {name!r}", "Load the page anew."
            )
        word = words[name]
        try:
            value = said if word.many else said[0]
            given[name] = msgspec.convert(value, bounded(word.hint), strict=False)
        except msgspec.ValidationError as error:
            what = f"{name.replace('_', ' ')}: {mistake(error)}"
            raise WaggleError("invalid", what, "Nothing was done.") from error
    for field in msgspec.structs.fields(operation.request):
        if field.required and field.name not in given:
            what = f"{field.name.replace('_', ' ')}: it is needed"
            raise WaggleError("invalid", what, "Fill it in; nothing was done.")
    return operation.request(**given)


def _ruling(
    words: Mapping[str, object], fields: Mapping[str, Sequence[str]]
) -> Mapping[str, Sequence[str]]:
    """Fields of a ruling as an operation takes them; raise `invalid` where no result is chosen."""
    if not any(fields["of"]):
        raise WaggleError("invalid", "no candidate is selected", "Select one; nothing was done.")
    name = next(one for one in _RESULT if one in words)
    rest = {key: said for key, said in fields.items() if key in {*words, *_OURS}}
    return {**rest, name: fields["of"]}
