"""Adding a proposal to `.waggle.toml`, and the rules for an agent's draft of it."""

from __future__ import annotations

import tomllib

import pytest

from waggle.base.errors import WaggleError
from waggle.workqueue.settings.draft_rules import admit_draft, list_removals
from waggle.workqueue.settings.settings_file import add_settings

PROPOSAL = """\
tests = ["web", "lint"]
setup = "install"
[services.db]
kind = "postgres"
env.PORT = "{port}"
"""
GUARDED = b"""\
review = ["db/**"]
network = []
agents = ["claude"]
ports = [7001]
[budget]
task = 1.0
"""


@pytest.mark.parametrize(
    "current",
    [
        "# only a comment",
        "[budget]\r\ntask = 1.0 # dollars\r\n",
        "budget.task = 1.0",
        '[services.cache]\nkind = "redis"\n[budget]\n[services.api]\nrun = "x"\n',
    ],
)
def test_proposal_is_added_once(current: str) -> None:
    before, proposed = tomllib.loads(current), tomllib.loads(PROPOSAL)
    services = before.get("services", {}) | proposed["services"]
    merged = add_settings(current.encode(), PROPOSAL)
    assert tomllib.loads(merged.decode()) == before | proposed | {"services": services}
    assert list_removals(current.encode(), merged) == []
    assert add_settings(merged, PROPOSAL) == merged


@pytest.mark.parametrize(
    "current",
    ['services = { cache = { kind = "redis" } }', 'services.cache.kind = "redis"\nsignoff = true'],
)
def test_unusual_layout_is_refused_rather_than_damaged(current: str) -> None:
    with pytest.raises(WaggleError, match="is laid out"):
        add_settings(current.encode(), PROPOSAL)


def test_proposal_keeps_the_users_entries() -> None:
    tests = 'tests = [\n  { run = "web", paths = ["web/**"] }, # slow\n]\n'
    merged = add_settings(f'setup = "mine"\n{tests}'.encode(), PROPOSAL).decode()
    settings = tomllib.loads(merged)
    scoped, added = settings["tests"]
    assert scoped == {"run": "web", "paths": ["web/**"]}
    assert added == "lint"
    assert settings["setup"] == "mine"
    assert "# slow" in merged


def test_proposal_can_extend_the_setup() -> None:
    extended = 'setup = "(mine) && (npm ci)"'
    assert add_settings(b'setup = "mine" # why\n', extended).decode() == f"{extended} # why\n"


@pytest.mark.parametrize(
    "setting",
    [
        "ports = [7001, 7002]",
        'network = ["example.com"]',
        "review = []",
        "agents = []",
        "budget = {}",
        "placeholder_tests = true",
        'forge = { kind = "gitea", url = "https://example.com", repository = "a/b" }',
    ],
)
def test_draft_cannot_change_the_users_settings(setting: str) -> None:
    with pytest.raises(WaggleError, match=f"may not .*`{setting.partition(' ')[0]}`"):
        admit_draft(GUARDED, f'tests = ["x"]\n{setting}'.encode())


def test_draft_cannot_drop_the_users_settings() -> None:
    admitted = admit_draft(GUARDED, b'tests = ["x"]\n[env]\nA = "b"')
    assert list_removals(GUARDED, admitted) == ["ports: 7001"]
    assert tomllib.loads(admitted.decode())["network"] == []
    with pytest.raises(WaggleError, match="remove all services"):
        admit_draft(PROPOSAL.encode(), b'tests = ["x"]')


def test_draft_needs_a_command_that_reads_source() -> None:
    with pytest.raises(WaggleError, match="no `tests` that check the code"):
        admit_draft(b"", b'tests = [{ run = "make e2e", reads_source = false }]')
