"""The manual's table for choosing a lead follows from its formula."""

import re
from pathlib import Path

PAGE = Path(__file__).resolve().parents[4] / "docs/reference/answer-rules.md"


def count_wrong_steps(error_rate, lead, steps):
    return steps / (1 + ((1 - error_rate) / error_rate) ** lead)


def test_each_lead_is_the_smallest_that_keeps_a_chain_right():
    section = PAGE.read_text("utf-8").partition("## Choosing a lead")[2].partition("\n#")[0]
    lines = [line.replace(",", "") for line in section.splitlines() if line.startswith("| ")]
    lengths, *rows = [list(map(int, re.findall(r"\d+", line))) for line in lines]
    assert rows
    for percent, *leads in rows:
        for steps, lead in zip(lengths, leads, strict=True):
            assert count_wrong_steps(percent / 100, lead, steps) <= 0.05
            assert count_wrong_steps(percent / 100, lead - 1, steps) > 0.05
    assert f"up to {count_wrong_steps(0.08, 2, 4095):.0f} of 4,095" in section
