"""The reader of shell commands."""

from __future__ import annotations

import shlex
import subprocess

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.testrunner.ecosystems.readers.shell import SCRIPT_CHARS_MAX, parse_script


@pytest.mark.parametrize(
    ("text", "expected", "is_sequence"),
    [
        ("a 1 && b; c\n\nd # it's; e", ["a 1", "b", "c", "d"], True),
        ("a 'x && y' \\\n z#1 2>&1", ["a x && y z#1"], True),
        ("A='1 2' a B=2 &>log", ["a B=2"], True),
        ("a ${{ x || 'y' }}", ["a ${{ x || 'y' }}"], True),
        ("(a) || b", ["a", "b"], False),
        ("a | tee log & b", ["a", "tee log", "b"], False),
        ("! a", ["a"], False),
        ("if a; then b; fi", ["a", "b", ""], False),
        (
            'a "$(b ")" `c`)" <(d) ${X:-$(e)}',
            ["c", "b ) $()", "d", "e", "a $() $() ${X:-$()}"],
            False,
        ),
    ],
)
def test_a_script_is_split_into_simple_commands(text, expected, is_sequence):
    script = parse_script(text)
    assert [" ".join(command.argv) for command in script.commands] == expected
    assert script.is_complete
    assert script.is_sequence == is_sequence


@pytest.mark.parametrize(
    "text",
    ["a 'b", 'a "b', "a `b", "a $(b", "a)", "sh <<E\na\nE", "f() { a; }", "case a in b) c;; esac",
     "a >>(b)", "(" * 5000, "a" * SCRIPT_CHARS_MAX + "; b"],
    ids=lambda text: text[:20],
)  # fmt: skip
def test_what_is_not_understood_is_reported(text):
    assert not parse_script(text).is_complete


def test_a_change_of_directory_ends_with_its_subshell():
    commands = parse_script("(cd 'a b' && x); x; cd ..; x; cd -; x", "web").commands
    directories = [command.directory for command in commands if command.text == "x"]
    assert directories == ["web/a b", "web", "", "$()"]


def test_quotes_are_removed_as_the_shell_does():
    text = r"""printf '%s\n' "a\"b\c" 'd\'e\ f "" "'g'" "<(" \( "\$(h)" '$(i)' """
    printed = subprocess.check_output(["sh", "-c", text], text=True)
    [command] = parse_script(text).commands
    assert list(command.argv[2:]) == printed.splitlines()


@given(st.lists(st.text("a2 \n\\'\"`$(){}<>&|;#=")))
def test_any_text_is_read_and_quoted_words_are_kept(words):
    parse_script(" ".join(words))
    [command] = parse_script(shlex.join(["run", *words])).commands
    assert command.argv == ("run", *words)
