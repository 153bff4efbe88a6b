"""`init` prints its proposal as indented TOML, with a labelled line for each check and note."""

from __future__ import annotations

import textwrap
import tomllib

from waggle.base.shared_types import ProposedServices, ProposedTests
from waggle.interfaces.commands.device.init_result import _format_proposal


def test_the_proposal_keeps_its_layout() -> None:
    tests = ProposedTests(
        tests=("make",), toml='tests = ["make"]\n', added=('"ci/test"',), untranslated=('"ci/e2e"',)
    )
    note = "Install the extension. " * 50 + "THE END."
    services = ProposedServices(toml='\n[services.redis]\nkind = "redis"\n', notes=(note,))
    added, heading, *rest = _format_proposal(tests, services, written=None)
    toml, (unrun, noted, _, advice, *_) = rest[:4], rest[4:]
    assert added.endswith(': "ci/test"')
    assert heading == "proposed for .waggle.toml, but not verified:"
    assert toml == ['    tests = ["make"]', "", "    [services.redis]", '    kind = "redis"']
    assert tomllib.loads(textwrap.dedent("\n".join(toml)))["tests"] == ["make"]
    assert unrun.endswith(': "ci/e2e"')
    assert noted == f"note: {note}"
    assert "`waggle init --write`" in advice
