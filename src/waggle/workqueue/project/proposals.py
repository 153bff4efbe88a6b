"""The settings that `init` proposes. This is cheap to import, unlike `detection`."""

from __future__ import annotations

from waggle.base.utils.model import Model

TABLE_HINT = "add this at the end of .waggle.toml and commit it"


class ProposedTests(Model, frozen=True, kw_only=True):
    """The settings with which waggle would run the project's own checks."""

    tests: tuple[str, ...]
    setup: str | None = None
    toml: str = ""
    """The lines for .waggle.toml; empty if the current settings need no change."""
    added: tuple[str, ...] = ()
    """The checks that run only with those lines, each with its source."""
    untranslated: tuple[str, ...] = ()
    """The checks that would still not run, each with its source and the reason."""


class ProposedServices(Model, frozen=True, kw_only=True):
    """The `[services]` tables that the project's files suggest and that it lacks."""

    toml: str = ""
    """The tables for the end of .waggle.toml; empty if there are none."""
    notes: tuple[str, ...] = ()
    """What those services need, and the containers for which waggle has no preset."""
