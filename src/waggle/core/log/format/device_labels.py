"""How a device is written for people: its id, followed by its name if it has one.

A formatter gets only a command's result, so an interface supplies the names around it with
`show_device_names`. Elsewhere, as in JSON and the Python API, ids stay bare. Never use these
functions for a command to copy, or for text that is stored, published or compared.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar

from waggle.base.utils.ids import get_writer_replica
from waggle.base.utils.text import quote_untrusted
from waggle.core.log.format.entry import DEVICE_CHARS, format_writer

NameLoader = Callable[[], Mapping[str, str]]
"""Returns the names to show, by full device id and by each short id that is unambiguous."""

_name_loader: ContextVar[NameLoader] = ContextVar("name_loader", default=dict)
_AGENT_ON_DEVICE_PATTERN = rf"(?s)(.*)@([0-9a-f]{{{DEVICE_CHARS}}})"
_DEVICE_IN_SENTENCE_PATTERN = rf"`[^`]*`|@([0-9a-f]{{{DEVICE_CHARS}}})(?![\w@]| \[)"
"""Matches a quoted command, or the device at the end of an agent that has no label yet."""


@contextmanager
def show_device_names(load_names: NameLoader) -> Iterator[None]:
    """Show names within the block. `load_names` is called only when a device is formatted."""
    token = _name_loader.set(load_names)
    try:
        yield
    finally:
        _name_loader.reset(token)


def hide_device_names() -> AbstractContextManager[None]:
    """Keep ids bare within the block, for text that leaves this device."""
    return show_device_names(dict)


def is_showing_names() -> bool:
    """Return whether names are wanted, for a caller that has to look them up itself."""
    return _name_loader.get() is not dict


def format_device(device: str, id_chars: int = DEVICE_CHARS, *, name: str | None = None) -> str:
    """Format the id `device` as `8c1d22aa [laptop]`, or as `8c1d22aa` if it has no name to show.

    The brackets set the name apart from remarks such as `(this device)` and from quoted text. A
    caller that already has the device's validated `name` can pass it.
    """
    name = name or _name_loader.get()().get(device)
    if not name:
        return device[:id_chars]
    return f"{device[:id_chars]} [{name}]"


def label_writer(writer: str, local_replica: str = "") -> str:
    """Format `writer` as `format_writer` does, but with its device's name."""
    agent = format_writer(writer, local_replica)
    if found := re.fullmatch(_AGENT_ON_DEVICE_PATTERN, agent):
        return f"{found[1]}@{format_device(get_writer_replica(writer))}"
    return agent


def quote_writer(writer: str, max_bytes: int) -> str:
    """Quote `writer` for an agent, with its device's name inside the quotes, which mark data.

    The name does not count toward `max_bytes`, so that it cannot push the id out of view.
    """
    labeled = label_writer(writer)
    name_bytes = len(labeled) - len(format_writer(writer))
    return quote_untrusted(labeled, max_bytes + name_bytes)


def label_agent(agent: str) -> str:
    """Add the device's name to `agent`, a result's field that `format_writer` has formatted."""
    if found := re.fullmatch(_AGENT_ON_DEVICE_PATTERN, agent):
        return f"{found[1]}@{format_device(found[2])}"
    return agent


def label_sentence(sentence: str) -> str:
    """Add the device's name to each agent in `sentence`, except in commands between backticks.

    The ranking's sentences are also cached, published and compared, so they are built with bare
    ids and get their names only here, when they are shown.
    """

    def label_match(found: re.Match[str]) -> str:
        if found[1] is None:
            return found[0]
        return f"@{format_device(found[1])}"

    return re.sub(_DEVICE_IN_SENTENCE_PATTERN, label_match, sentence)
