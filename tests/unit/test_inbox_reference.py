"""The page of inbox items has every kind, and is the same on every machine."""

from __future__ import annotations

import os
import re
import subprocess
import sys

import pytest
from tools.generate import ROOT
from tools.generators.inbox_examples import list_examples
from tools.generators.inbox_reference import format_page, generate_inbox_reference

_GENERATE_ON_ANOTHER_DAY = """
import os, sys, time
time.time = lambda: 1_799_226_000.0  # the day of the examples
os.get_terminal_size = lambda *_: os.terminal_size((60, 20))
from tools.generators.inbox_reference import generate_inbox_reference
sys.stdout.buffer.write(generate_inbox_reference().encode())
"""


def test_a_kind_without_an_example_is_an_error() -> None:
    examples = [example for example in list_examples() if example.kind != "fork"]
    with pytest.raises(ValueError, match="'fork'"):
        format_page(examples)


def test_the_page_depends_on_neither_the_day_nor_the_zone_nor_the_terminal() -> None:
    command = [sys.executable, "-c", _GENERATE_ON_ANOTHER_DAY]
    elsewhere = subprocess.check_output(command, cwd=ROOT, env={**os.environ, "TZ": "XXX-14"})
    assert elsewhere.decode() == generate_inbox_reference()


def test_no_sentence_is_spliced_into_another() -> None:
    text = " ".join(generate_inbox_reference().split())
    assert re.findall(r"\w\.\.(?!\.)|\. ?;|because [A-Z][a-z]+ ", text) == []
