"""The summary of a failed attempt counts its failing tests and shows the end of its output."""

from __future__ import annotations

from waggle.core.votes.stored_reasons import (
    QUOTED_END_CHARS_MAX,
    describe_failing_tests,
    summarize_note,
)


def test_failing_tests_are_counted_before_they_are_named() -> None:
    summary = summarize_note("test_a, test_b, test_c fail\nE assert 1 == 2")
    assert summary == "The last attempt failed. 3 tests fail: test_a, test_b, test_c."


def test_last_message_is_shown_to_its_end() -> None:
    summary = summarize_note("made no changes; last message: Traceback\n  line 3\nKeyError: 'a'")
    assert "The agent made no changes." in summary
    assert summary.endswith("KeyError: 'a'.")


def test_long_output_loses_its_start() -> None:
    output = "\n".join(["Resolving", *["Downloading"] * 60, "no version of left-pad"])
    summary = summarize_note(f"the setup command 'npm ci' exited with status 1:\n{output}")
    assert "'npm ci' exited with status 1" in summary
    assert "Resolving" not in summary
    assert summary.endswith("no version of left-pad.")
    assert len(summary.partition("…")[2]) <= QUOTED_END_CHARS_MAX + 1


def test_pointer_to_the_transcript_is_not_quoted_as_output() -> None:
    note = (
        "made no changes; last message: Bye\n"
        "to see its error, run `waggle transcript 3fa2b1c0` where it ran"
    )
    assert "ends with: Bye. To see the agent's error, run `waggle transcript 3fa2b1c0`" in (
        summarize_note(note)
    )


def test_unknown_reason_keeps_its_words() -> None:
    assert summarize_note("of a later version") == "The last attempt failed: of a later version."


def test_failed_setup_is_not_counted_as_a_test() -> None:
    assert describe_failing_tests(["the setup"]).startswith("The setup command fails")
    assert "1 test" not in describe_failing_tests(["the setup or a service"])
