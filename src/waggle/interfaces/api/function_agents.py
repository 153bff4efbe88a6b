"""Python functions as agents: `waggle.race("...", agents=[fix])`.

An agent is a process, so that it can be killed, resumed and sandboxed. As in `multiprocessing`, a
function is therefore passed by name, and the log records the resulting command line.
"""

from __future__ import annotations

import operator
import os
import shlex
import sys
from collections.abc import Callable, Sequence
from typing import TypeAlias

from waggle.base.errors import WaggleError

AgentFunction: TypeAlias = Callable[[str], object]
"""A function that is called with the prompt, in its own copy of the repository."""
AgentLike: TypeAlias = str | AgentFunction
"""A client name, a command line or a function."""


def build_agent_commands(agents: AgentLike | Sequence[AgentLike]) -> list[str]:
    """Return each agent's command line. Raise `invalid` for a function that is not importable."""
    agent_list = [agents] if isinstance(agents, str) or callable(agents) else agents
    return [
        agent if isinstance(agent, str) else _build_function_command(agent) for agent in agent_list
    ]


def _build_function_command(function: AgentFunction) -> str:
    """Return a command that calls `function`, given by its import root and qualified name."""
    # Opening a space must not load the coding product.
    from waggle.agents import call_function
    from waggle.isolation.sandbox.host_tools import is_too_broad_to_expose

    name = getattr(function, "__qualname__", "")
    module = getattr(function, "__module__", None) or ""
    file = getattr(sys.modules.get(module), "__file__", None)
    if file is None or _resolve_qualified_name(module, name) != function:
        raise WaggleError(
            "invalid",
            f"{function!r} cannot be used as an agent, because agents run in another process, "
            "which cannot import it",
            "Define it with `def` at the top level of a module. Nothing was started.",
        )
    directory, stem = os.path.split(os.path.splitext(os.path.abspath(file))[0])
    if module == "__main__":
        module = stem
    else:
        levels_up = module.count(".") + (stem == "__init__")
        directory = os.path.normpath(os.path.join(directory, *[os.pardir] * levels_up))
    argv = [sys.executable, call_function.__file__, directory, f"{module}.{name}"]
    if is_too_broad_to_expose(directory, os.path.expanduser("~")):
        # The sandbox exposes the paths in a command line, but not this directory as a whole.
        package = os.path.join(directory, module.partition(".")[0])
        argv.append(package if os.path.isdir(package) else os.path.abspath(file))
    return f"{_derive_agent_name(name)}={shlex.join(argv)}"


def _resolve_qualified_name(module: str, name: str) -> object:
    """Return the object at `name`, which may differ from a function that reports that name."""
    try:
        return operator.attrgetter(name)(sys.modules[module])
    except AttributeError:
        return None  # the caller rejects the function


def _derive_agent_name(name: str) -> str:
    """Return the agent name for a function's qualified name."""
    return name.rpartition(".")[2].strip("_")[:64] or "function"
