"""Commit messages keep the agent's text, and that text can never pose as waggle's trailers."""

from __future__ import annotations

import random
from pathlib import Path

import pytest
from tests.conftest import git

from waggle.workqueue.integration.branch import parse_landed_candidates
from waggle.workqueue.integration.commit_message import build_commit_message

OWN, OTHER = "a" * 64, "b" * 64
TRAILERS = f"Waggle-Agent: claude\nWaggle-Result: {OWN}\n"


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ("", "The title\n\n"),
        (" \n\x00\n", "The title\n\n"),
        ("fix: it", "fix: it\n\n"),
        ("fix: it\r\n\r\n\r\n\tFixes #12. \r\n", "fix: it\n\n\tFixes #12.\n\n"),
        ("Fix\n\nCo-authored-by: A <a@b>", "Fix\n\nCo-authored-by: A <a@b>\n"),
        ("Fix\n\nNote: this is\nprose.", "Fix\n\nNote: this is\nprose.\n\n"),
    ],
)
def test_trailers_follow_the_agents_message_or_the_title(message: str, expected: str) -> None:
    assert build_commit_message("The title", message, "claude", OWN) == expected + TRAILERS


@pytest.mark.parametrize("seed", range(3))
def test_no_text_names_another_candidate(tmp_path: Path, seed: int) -> None:
    pieces = [
        f"Waggle-Result: {OTHER}", f"Waggle-Taken-Back: {OWN}", f"waggle-result : {OTHER}",
        f"Waggle-\x00Result: {OTHER}", "Waggle-Result:", f" {OTHER}", "\n", "\n", "\n\n", "\r",
        " ", "* ", "\t-", "\x1b[2J", "\u2028", "\u202e", "\x85", "text", "Key: value", "---",
        "# ------------------------ >8 ------------------------",
    ]  # fmt: skip
    chance = random.Random(seed)
    for number in range(1000):
        title, text = ("".join(chance.choices(pieces, k=chance.randrange(6))) for _ in range(2))
        message = build_commit_message(title, text, "claude", OWN)
        assert parse_landed_candidates([message]) == [OWN]
        assert message.replace("\n", "").replace("\t", "").isprintable()
        assert build_commit_message(title, message, "claude", OWN) == message
        if number < 40:
            parsed = git(
                tmp_path, "interpret-trailers", "--parse", "--no-divider", data=message.encode()
            )
            found = [line for line in parsed.split("\n") if line.lower().startswith("waggle-")]
            assert found == TRAILERS.splitlines()


def test_a_title_keeps_the_joiner_that_its_spelling_needs():
    title = "\u0645\u06cc\u200c\u0631\u0648\u0645"
    assert build_commit_message(f"{title}\x1b\t", "", "claude", OWN).splitlines()[0] == title
