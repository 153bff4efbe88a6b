"""The projects in applications.toml."""

from __future__ import annotations

import tomllib
from pathlib import Path
from typing import Any, Literal

import msgspec
from msgspec import Struct


class Application(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A project, its CI and two changes. Every script runs in the project's root."""

    about: str
    files: dict[str, str]
    ci: tuple[str, ...] = ()
    """The steps of its CI workflow."""
    oracle: tuple[str, ...] = ()
    """Commands that tell the two changes apart if `ci` cannot, as with a known failure."""
    correct: str = ""
    breaking: str = ""
    prepare: str = ""
    """What the developer has run in their checkout."""
    before: str = ""
    """A script that restores the state of the machine before each change."""
    server: str = ""
    """A program that runs meanwhile. It prints a line when it has started."""
    is_server_in_ci: bool = False
    has_own_home: bool = False
    """Whether the developer's caches start empty."""
    options: tuple[str, ...] = ()
    """Options of `work` or `race` that are part of the set-up."""
    route: Literal["queue", "invited", "combine"] = "queue"


def load_applications() -> dict[str, Application]:
    """Return the projects by name. One that is `like` another inherits its keys and files."""
    tables: dict[str, dict[str, Any]] = {}
    for name, table in tomllib.loads(
        Path(__file__).with_name("applications.toml").read_text()
    ).items():
        parent = tables[table.pop("like")] if "like" in table else {}
        files = parent.get("files", {}) | table.get("files", {})
        tables[name] = parent | table | {"files": files}
    return {
        name: msgspec.convert(table, Application)
        for name, table in tables.items()
        if "about" in table
    }
