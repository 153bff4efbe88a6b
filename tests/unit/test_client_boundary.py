"""Adding a client changes only its module and the registry, so no other code may name one."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

import pytest
from tests.support.source_tree import SOURCE, list_nodes_by_module

from waggle.isolation.clients import CLIENTS, CLIENTS_BY_NAME

CLIENT_MODULES = {f"isolation/clients/{name.replace('-', '_')}.py" for name in CLIENTS_BY_NAME}
EXEMPT = {
    "old_names.py",
    "isolation/clients/__init__.py",
    # Some providers' hosts and keys have the name of their client.
    "isolation/clients/providers.py",
    "isolation/clients/endpoints/spec.py",
    "isolation/clients/output/client_errors.py",
    # The released option `share --claude`.
    "agents/runs/agent_edits.py",
    "interfaces/commands/shared_files/claude_memory.py",
    "interfaces/commands/shared_files/scan.py",
    "interfaces/commands/shared_files/share.py",
    "isolation/onboarding/claude_memory.py",
    # GitHub's review bot has the name of its client.
    "forge/drivers/github.py",
}
# Databases and protocols have cursors too.
NAMES = "|".join(name.replace("-", "[-_]") for name in CLIENTS_BY_NAME if name != "cursor")
MENTION = re.compile(
    rf"(?<![a-z])({NAMES})(?![a-z])|(?<!\w)\.cursor|clients\.cursor", re.IGNORECASE
)
EXAMPLE = re.compile(r"\bwaggle [a-z]+ ")
"""Matches an example of a command line, which has to name some agent."""


def iter_mentions(nodes: list[ast.AST]) -> Iterator[str]:
    """Yield the names, strings and comparisons among `nodes` that refer to a client."""
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        if isinstance(node, ast.Compare):
            values = (part.value for part in ast.walk(node) if isinstance(part, ast.Constant))
            yield from (str(value) for value in values if value in CLIENTS_BY_NAME)
        elif node not in docstrings:
            texts = (
                str(value) for _, value in ast.iter_fields(node) if type(value) in {str, bytes}
            )
            yield from (text for text in texts if MENTION.search(text) and not EXAMPLE.search(text))


def test_only_its_module_and_the_registry_name_a_client() -> None:
    mentions = {
        name: list(iter_mentions(nodes))
        for path, nodes in list_nodes_by_module().items()
        if (name := path.relative_to(SOURCE).as_posix()) not in CLIENT_MODULES | EXEMPT
    }
    assert {name: found for name, found in mentions.items() if found} == {}


@pytest.mark.parametrize(
    "source",
    [
        'if name == "cursor": pass',
        'paths = [".gemini/settings.json"]',
        "from waggle.isolation.clients.codex import CODEX",
        "def parse_aider_line(): pass",
    ],
)
def test_mention_of_a_client_is_found(source: str) -> None:
    assert list(iter_mentions(list(ast.walk(ast.parse(source)))))


def test_every_client_has_its_own_module() -> None:
    assert len(CLIENT_MODULES) == len(CLIENTS)
    assert all((SOURCE / name).is_file() for name in CLIENT_MODULES)
