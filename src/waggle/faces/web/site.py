"""What all requests share: the open space, the templates, what is under way."""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from importlib.resources import files
from typing import TYPE_CHECKING, Any

import jinja2
from markupsafe import Markup
from msgspec import Struct

from waggle.base.words import amount, short, spelled
from waggle.faces import machine
from waggle.faces.library import Space
from waggle.faces.web.acts import Acts
from waggle.log.entry import called
from waggle.ops import verdict_text
from waggle.ops.call import Call
from waggle.ops.overview.needs import Need, Needs, in_doubt, needs
from waggle.work import last_look

if TYPE_CHECKING:
    from waggle.log.chain import Head

LEDGER_MS = 60_000
"""How often the ledger is asked."""
FOLDER = str(files("waggle") / "faces" / "web")


class PageRequest(Struct, frozen=True, kw_only=True):
    """What an address asks for."""

    path: Mapping[str, str]
    query: Mapping[str, str]
    needs: Needs

    def get(self, name: str, default: str = "") -> str:
        """A word of the query."""
        return self.query.get(name, default)

    def number(self, name: str, default: int, most: int) -> int:
        """A number of the query, from 0; what is none is the default."""
        text = self.get(name)
        return min(int(text), most) if text.isdecimal() and text.isascii() else default


class PageView(Struct, frozen=True, kw_only=True):
    """A page: a template with its values."""

    template: str
    title: str
    values: Mapping[str, Any]
    nav: str = ""
    """Which of the pages above it belongs to."""
    status: int = 200
    live: str = ""
    """What it asks for of what changes while somebody reads; see live.py."""


class Site:
    """A repository's space as the page has it."""

    def __init__(self, call: Call, secret: str) -> None:
        self._call = call
        self.secret = secret
        self.root = f"/{secret}"
        self.space = Space(call.repository, call.space_name, call.outside)
        self.acts = Acts(self.call)
        self.name = os.path.basename(call.repository.work_tree or call.repository.git_dir)
        self._counted: tuple[object, Needs] | None = None
        self._lock = threading.Lock()
        self._doubts: tuple[Need, ...] = ()
        self._asked_ledger_ms = 0
        self._templates = jinja2.Environment(
            loader=jinja2.FileSystemLoader(os.path.join(FOLDER, "templates")),
            autoescape=True,
            undefined=jinja2.StrictUndefined,
            finalize=_shown,
            trim_blocks=True,
            lstrip_blocks=True,
        )
        self._templates.filters.update(short=short, called=self._called, amount=amount)
        self._templates.globals.update(root=self.root, project=self.name, fresh_key=self._key)
        self._templates.globals.update(
            verdict_label=verdict_text.format_label,
            verdict_reason=verdict_text.format_reason,
            verdict_caveat=verdict_text.format_caveat,
            verdict_evidence=verdict_text.format_evidence,
            verdict_counts=verdict_text.format_counts,
        )

    def close(self) -> None:
        """Stop what is under way, and close the space."""
        self.acts.close()
        self.space.close()

    def warm(self) -> None:
        """Compile the templates: the first pages would wait for that."""
        for name in self._templates.list_templates():
            self._templates.get_template(name)

    def _called(self, writer: str) -> str:
        return called(writer, self.replica)

    def _key(self) -> str:
        """A key for a form: what is sent twice is done once."""
        return self._call.outside.entropy(12).hex()

    @property
    def replica(self) -> str:
        """This device."""
        with self.space.stored() as one:
            return one.replica

    @contextmanager
    def call(self, key: str | None = None) -> Iterator[Call]:
        """The context of an operation, for this thread."""
        call = Call(
            cwd=self._call.cwd,
            environ=self._call.environ,
            outside=self._call.outside,
            space=self.space.name,
            key=key,
        )
        with self.space.stored() as one:
            call.lend(one)
            yield call

    def pulse(self) -> Mapping[str, Head]:
        """Up to where each log counts: it changes with whatever is written or arrives."""
        with self.space.stored() as one:
            one.fresh()
            return dict(one.view.admitted())

    def needs(self, call: Call) -> Needs:
        """What needs the person; looked up anew after each change, and every few seconds."""
        call.space.fresh()
        snapshot = last_look.read_version(call.space.store_dir)
        mark = dict(call.space.view.admitted()), snapshot, machine.now_ms() // 5000
        with self._lock:
            if machine.now_ms() > self._asked_ledger_ms + LEDGER_MS:
                self._asked_ledger_ms = machine.now_ms()
                threading.Thread(target=self._ask_ledger, daemon=True).start()
            if self._counted is None or self._counted[0] != mark:
                self._counted = mark, needs(call, self._doubts)
            return self._counted[1]

    def _ask_ledger(self) -> None:
        """Ask what is in doubt, beside the page: the ledger may be far away."""
        with self.call() as call:
            self._doubts = in_doubt(call)

    def render(self, call: Call, view: PageView, said: str = "") -> str:
        """The page's HTML."""
        waiting = self.needs(call)
        values = {
            "title": view.title,
            "nav": view.nav,
            "needed": len(waiting.wrong) + len(waiting.waits),
            "mark": mark_of(call.space.view.admitted()),
            "acts": self.acts.shown(said),
            "live": view.live,
            **view.values,
        }
        return self._templates.get_template(view.template).render(values)


def mark_of(admitted: Mapping[str, Head]) -> int:
    """How much counts here: a page that shows less is no longer new."""
    return sum(head.seq for head in admitted.values())


def _shown(value: object) -> object:
    """What a template prints: others' words with all spelled out that is not seen."""
    if value is None:
        return ""
    if isinstance(value, str) and not isinstance(value, Markup):
        return spelled(value)
    return value
