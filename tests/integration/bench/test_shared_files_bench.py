"""The benchmark with real programs blames each refused edit on its real cause."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path

import pytest
from bench.shared_files import agents
from bench.shared_files.client import ToolResult
from bench.shared_files.notes import EditRecord, Outcome, create_initial_text
from bench.shared_files.report import find_failures_with_stamp

STAMP = "<!-- waggle 8da9fb851d61 -->\n"
NEW_STAMP = "<!-- waggle 0123456789ab -->\n"


class FakeClient:
    """Refuses a write if the file has changed. `interfere` changes it after the first write."""

    def __init__(self, file: Path, interfere: Callable[[str, str], str], *, checks: bool) -> None:
        self.file = file
        self.interfere = interfere
        self.checks = checks
        self.known_text = ""
        self.has_written = False

    def call_tool(self, tool: str, arguments: Mapping[str, str]) -> ToolResult:
        text = self.file.read_text("utf-8")
        if tool == "Read":
            self.known_text = text
            lines = [f"{number}\t{line}" for number, line in enumerate(text.split("\n"), 1)]
            return ToolResult("\n".join(lines), is_error=False)
        if self.checks and text != self.known_text:
            return ToolResult("modified since read", is_error=True)
        self.known_text = arguments["content"]
        new_text = self.known_text
        if not self.has_written:
            new_text = self.interfere(text, new_text)
        self.has_written = True
        self.file.write_text(new_text, "utf-8")
        return ToolResult("updated", is_error=False)


def renew_stamp(_old_text: str, text: str) -> str:
    return text.replace(STAMP, NEW_STAMP)


def add_line(_old_text: str, text: str) -> str:
    return text.replace(STAMP, f"- other [k99.99]\n{NEW_STAMP}")


def undo_write(old_text: str, _text: str) -> str:
    return old_text


@pytest.mark.parametrize(
    ("interfere", "checks", "outcome"),
    [
        (renew_stamp, False, "after_renewal"),
        (renew_stamp, True, "refused_without_change"),
        (undo_write, True, "refused_without_change"),
        (add_line, True, "refused_after_change"),
    ],
)
def test_outcome_of_a_second_write(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    interfere: Callable[[str, str], str],
    *,
    checks: bool,
    outcome: Outcome,
) -> None:
    for name in ("THINK_TIME_S", "SECOND_THINK_TIME_S", "RETRY_THINK_TIME_S"):
        monkeypatch.setattr(agents, name, (0, 0))
    account = EditRecord(0)
    file = tmp_path / "MEMORY.md"
    file.write_text(create_initial_text(account) + STAMP, "utf-8")
    client = FakeClient(file, interfere, checks=checks)
    agents.AgentTurn(account, "one", file, client).run(("write", "write"))
    assert account.outcomes == {outcome: 1}
    assert account.edits == {"one": 2}


@pytest.mark.parametrize(
    ("outcomes", "final_text", "failures"),
    [
        (("after_renewal", "refused_after_change"), "[k1.1]", 0),
        (("after_renewal",), "", 1),
        (("after_renewal", "refused_without_change"), "[k1.1]", 1),
        (("after_renewal", "failed_turn"), "[k1.1]", 1),
        ((), "[k1.1]", 1),
    ],
)
def test_failures_with_a_stamp(
    outcomes: tuple[Outcome, ...], final_text: str, failures: int
) -> None:
    account = EditRecord(0)
    account.record_edit("one", "", "[k1.1]")
    account.outcomes.update(outcomes)
    assert len(list(find_failures_with_stamp(account, account.evaluate(final_text)))) == failures
