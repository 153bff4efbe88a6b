"""The report of the clients benchmark when only some clients are measured."""

from __future__ import annotations

from bench.clients.__main__ import FAILURE_SCENARIOS, ClientReport, render_results
from bench.clients.install import UNTESTED
from bench.clients.race import RepairResult
from bench.pages import get_page, read_results

PAGE = read_results(get_page("clients"))


def test_unmeasured_clients_keep_their_rows() -> None:
    assert render_results([], UNTESTED, PAGE) == PAGE
    repair = RepairResult(
        repaired=True,
        tested=True,
        tokens=7,
        cost_microusd=None,
        model=None,
        seconds=1,
        status_text="",
    )
    screens = dict.fromkeys(FAILURE_SCENARIOS, "gemini paused: why") | {
        "cut": "gemini crashed: a|b"
    }
    tried = ClientReport(
        client="acp:gemini --acp", repair=repair, unsandboxed=repair, resumed=False, screens=screens
    )
    before, after = PAGE.splitlines(), render_results([tried], UNTESTED, PAGE).splitlines()
    changed = [new for old, new in zip(before, after, strict=True) if old != new]
    assert [line.rpartition(" | ")[0] for line in changed] == [
        "| acp:gemini --acp | 0.72.0 | yes | yes | yes | 7 | - | -",
        "| acp:gemini --acp" + " | paused" * 5,
    ]
    assert changed[1].endswith("| gemini crashed: a\\|b |")
