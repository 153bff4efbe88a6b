from __future__ import annotations

import pytest

from waggle.agents.acp_client.tool_calls import Permissions, ToolCall
from waggle.isolation.clients.allowed_commands import list_command_prefixes

PYTEST = ["pytest", "python -m pytest", "python3 -m pytest"]


@pytest.mark.parametrize(
    ("test", "expected"),
    [
        ("pytest -q tests", PYTEST),
        ("CI=1 .venv/bin/python -m pytest -x", [".venv/bin/python -m pytest", *PYTEST]),
        ("uv run pytest tests/unit", ["uv run pytest"]),
        ("cd web && npm run test:unit -- --ci | tail -3", ["npm run test:unit"]),
        ("go test ./...", ["go test"]),
        ("npx jest --ci", ["npx jest"]),
        ("./run-tests.sh all", ["./run-tests.sh"]),
        ("python3 test_calc.py 'two, three'", ["python3 test_calc.py"]),
        ("rm -rf test-output && cargo test", ["cargo test"]),
        ("python3 -c 'import test'", []),
        ("make", []),
    ],
)
def test_only_the_test_runner_gets_free_arguments(test: str, expected: list[str]) -> None:
    always_allowed = list_command_prefixes([])
    assert list_command_prefixes([test]) == [*expected, *always_allowed]


@pytest.mark.parametrize("command", ["git push", "git config", "waggle land", "waggle lock"])
def test_commands_that_reach_beyond_the_run_are_not_allowed(command: str) -> None:
    assert not any(command.startswith(prefix) for prefix in list_command_prefixes(["pytest"]))


@pytest.mark.parametrize(
    ("command", "is_allowed"),
    [
        ("pytest -x tests/test_a.py::test_b 2>&1", True),
        ("git add -A && git commit -m 'Fix a; keep $b'", True),
        ("waggle prime", True),
        ("pytestx", False),
        ("pytest; touch x", False),
        ("pytest && touch x", False),
        ("pytest\ntouch x", False),
        ("pytest > x", False),
        ('pytest "$(touch x)"', False),
        ("pytest \\'; touch x; \\'", False),
        ("""pytest "$x'"; touch x; "'" """, False),
    ],
)
def test_acp_agent_may_add_only_literal_arguments(command: str, *, is_allowed: bool) -> None:
    prefixes = list_command_prefixes(["pytest -q"])
    permissions = Permissions(allow_all=False, allowed_commands=(), allowed_prefixes=prefixes)
    call = ToolCall()
    call.kind, call.command = "execute", command
    assert permissions.is_allowed(call) == is_allowed
