"""Finding the summary of a revision in the final message of an agent."""

import time

import pytest

from waggle.isolation.clients.output.final_message import find_change_summary


@pytest.mark.parametrize("end", ["", "\n\nThanks.", "\nCOMMIT MESSAGE: Round up"])
def test_summary_of_a_revision_is_one_paragraph(end: str) -> None:
    message = f"Done.\n**CHANGED THIS TIME:** It rounds\nup now.{end}"
    assert find_change_summary(message) == "It rounds\nup now."


def test_summary_is_found_in_linear_time() -> None:
    rules = "\n-" * 30_000
    started_s = time.process_time()
    assert find_change_summary(f"CHANGED THIS TIME: x{rules}") == f"x{rules}"
    assert time.process_time() - started_s < 2
