"""Passing a question's schema to a client that has an option for it."""

from __future__ import annotations

import json
import os

from msgspec.structs import replace

from waggle.agents.command_lines import AgentCommand
from waggle.isolation.clients import get_client
from waggle.isolation.clients.base import PROMPT_PLACEHOLDER
from waggle.isolation.clients.reply_schemas import wrap_schema
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.worktree import agent_home
from waggle.isolation.worktree.run_dirs import Worktree

SCHEMA_FILE = ".waggle-schema.json"
"""The file in an agent's home directory for a client that reads its schema from one."""


def select_schema(command: AgentCommand, schema: str | None) -> str | None:
    """Return `schema` if `command` gets it in the form of `wrap_schema`, and otherwise None."""
    if command.endpoint:
        return schema
    option = get_client(command.client).schema_option
    if not (schema and option and command.preset):
        return None
    if any(arg.partition("=")[0] == option.flag for arg in command.argv):
        return None  # the user's own schema stays
    return schema if option.accepts(wrap_schema(schema)) else None


def add_schema_option(
    command: AgentCommand, schema: str | None, sandbox: Sandbox, tree: Worktree
) -> tuple[AgentCommand, str]:
    """Return `command` with the `schema` that was selected for it, and a line for its prompt."""
    option = get_client(command.client).schema_option
    if schema is None or option is None:
        return command, ""
    argument = json.dumps(wrap_schema(schema), separators=(",", ":"))
    if option.takes_file:
        agent_home.replace_file(tree.home, SCHEMA_FILE, argument.encode(), 0o600)
        argument = os.path.join(sandbox.get_home_dir(tree), SCHEMA_FILE)
    else:  # a description may mention the placeholder, which must not become the prompt
        argument = argument.replace(PROMPT_PLACEHOLDER, "\\u007b" + PROMPT_PLACEHOLDER[1:])
    return replace(command, argv=(*command.argv, option.flag, argument)), option.instruction
