"""The settings and resources that the attempts of a race or a worker share."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from typing import TYPE_CHECKING, Protocol

from msgspec import Struct

from waggle.agents.command_lines import is_endpoint
from waggle.agents.logins.credentials import LoginManager
from waggle.agents.records.runs import Run
from waggle.agents.runs.time_limits import AGENT_TIMEOUT_S, SILENCE_TIMEOUT_S
from waggle.core.log.format.entry import Agent

if TYPE_CHECKING:  # tables read the defaults here, and work without the test runner
    from waggle.testrunner.runs.runner import TestEnvironment
    from waggle.testrunner.setup.environments import EnvironmentCache

CHAIN_BYTES_MAX = 1024 * 1024
"""By default, a candidate whose change is larger than this gets a warning flag."""


class RunOptions(Struct, frozen=True, kw_only=True):
    """The settings of the runs of a race or a worker."""

    directory: str
    """The parent of the run directories. It is outside the repository."""
    jobs: int
    checkpoint_s: float = 5.0
    timeout_s: float = AGENT_TIMEOUT_S
    silence_s: float = SILENCE_TIMEOUT_S
    chain_bytes_max: int = CHAIN_BYTES_MAX
    session: str | None = None


class BrokerPool(Protocol):
    """The brokers through which sandboxed agents reach waggle."""

    def open(self, run: Run, by: Agent, tree: str) -> str:
        """Start a broker for `run` and return the path of its socket."""

    def has_seen_candidates(self, run: Run) -> bool:
        """Return whether `run` has seen other agents' candidates."""


class RunContext(Struct, frozen=True, kw_only=True):
    """The resources that the runs of a race or a worker share."""

    test_env: TestEnvironment
    """The environment of the run's base."""
    brokers: BrokerPool
    logins: LoginManager
    prepare_environment: Callable[[str], Awaitable[TestEnvironment]] | None = None
    """Returns the environment of a commit with earlier work, or raises SetupError."""


def build_agent_identity(run: Run, session: str | None) -> Agent:
    """Return the identity of a run's agent, based on what the user specified.

    If the user named no model, the client or program is the agent's family, because its runs make
    the same mistakes. A client's output also names a model, but an agent can write to that output
    and could claim another model's track record.
    """
    return Agent(name=run.name, session=session, model=run.model, vendor=run.vendor)


async def prepare_for_agents(
    environments: EnvironmentCache, commit: str, specs: Collection[str]
) -> TestEnvironment:
    """Return the environment in which the agents `specs` work on `commit`. Raise SetupError."""
    if all(map(is_endpoint, specs)):  # they run nothing, so the setup can be spared
        return environments.base_env
    return await environments.prepare(commit)
