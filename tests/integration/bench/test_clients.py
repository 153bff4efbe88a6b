"""The report of the clients benchmark when only some clients are measured."""

from __future__ import annotations

from pathlib import Path

from bench.clients.__main__ import FAILURE_SCENARIOS, ClientReport, write_reports
from bench.clients.race import RepairResult
from bench.pages import get_page, read_results

from waggle import __version__


def test_unmeasured_clients_keep_their_rows(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_bytes(get_page("clients").read_bytes())
    before = read_results(page).splitlines()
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
    write_reports(page, [tried])
    after = read_results(page).splitlines()
    assert [new for old, new in zip(before, after, strict=True) if old != new] == [
        f"| acp:gemini --acp | 0.72.0 | yes | yes | yes | 7 | - | - | no | {__version__} |",
        f"| acp:gemini --acp{' | paused' * 5} | gemini crashed: a\\|b | {__version__} |",
    ]
