"""The test environment as one value, and the command-line options that go into it."""

from __future__ import annotations

from msgspec import Struct

from waggle.isolation.clients.pricing import SpendingLimits
from waggle.testrunner.runs.settings import TestSettings


class TestOptions(Struct, frozen=True, kw_only=True):
    """What the user chose, now or for an earlier command. The project's settings fill the gaps.

    Races and workers save these, so the names of the fields must not change.
    """

    tests: tuple[str, ...] = ()
    setup: str | None = None
    results: tuple[str, ...] = ()
    timeout: float | None = None
    """The limit in seconds for each agent and each test run."""
    writable: tuple[str, ...] = ()
    readable: tuple[str, ...] = ()
    env: tuple[str, ...] = ()
    """The names of the variables to pass. Their values are never saved."""
    port: tuple[int, ...] = ()
    network: tuple[str, ...] = ()
    """The hosts that are added to the allow-list, or `any` to lift it."""
    sandbox: str | None = None
    no_box: bool = False
    lacked_sandbox: bool = False
    """Whether no sandbox worked when the user disabled it. That choice ends once one works."""

    @property
    def disables_sandbox(self) -> bool:
        """Whether the user has chosen to do without a sandbox."""
        return self.no_box or self.sandbox == "none"


class TestConfig(Struct, frozen=True, kw_only=True):
    """Everything that decides how a tree is tested. Only `precedence.py` builds one."""

    settings: TestSettings
    agent_timeout_s: float
    ports: tuple[int, ...]
    env: dict[str, str] = {}
    """The project's `[env]` table."""
    budget: SpendingLimits = SpendingLimits()
    """The project's budgets."""
    options: TestOptions
    """The source of the sandbox's backend, paths, variables and added hosts."""
    policy_commit: str | None
    """The commit whose `.waggle.toml` applies, or None for the user's last commit."""
    has_policy: bool = True
    """False if that file is invalid. Nothing may run with such a configuration."""
