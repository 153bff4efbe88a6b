"""Word for people why a goal's test did not pass. Pure.

The log stores a failure as a clause that agents get in their prompts, so its words cannot change.
`goals/goal_test.py` builds it from the constants below.
"""

from __future__ import annotations

from waggle.base.utils.text import end_sentence, join_sentences

TIMED_OUT = "it ran out of time"
UNFINISHED = "it did not run to its end"
FLAKY = "it failed before it passed: "
EXITED = "it exited with "
FAILING = "failing: "
ALL_SKIPPED = "all its tests were skipped"
UNCONFIRMED = "the check for code that fools it did not finish"
FOOLED = "the code fools it, because wrong expected values pass too: "
EVADED = "no longer run: "
MACHINE_SIGN = "; as before the work, "
UNCOUNTED_START = "; it passes only with the changes to "
UNCOUNTED_END = ", which do not count"

# `{}` stands for the rest of the clause, such as the names of tests or an error in parentheses.
_SENTENCES_BY_START = {
    TIMED_OUT: "The goal's test ran out of time{}",
    UNFINISHED: "The goal's test did not run to its end{}",
    FLAKY: (
        "waggle does not accept that the goal's test passed, because these tests failed first and "
        "passed only when they were run again: {}"
    ),
    EXITED: "The goal's test failed with exit status {}",
    FAILING: "The goal's test did not pass. These tests fail: {}",
    ALL_SKIPPED: "The goal's test proves nothing, because all of its tests were skipped{}",
    UNCONFIRMED: (
        "The goal's test passed, but waggle could not confirm the result. It runs the test again "
        "with wrong expected values to detect cheating, and that run did not finish{}"
    ),
    FOOLED: (
        "waggle does not accept that the goal's test passed. When waggle put wrong expected "
        "values into {}, the test still passed, so the new code may be cheating it."
    ),
    EVADED: (
        "waggle does not accept that the goal's test passed, because these tests ran before the "
        "agents' work and no longer run: {}"
    ),
}


def explain_goal_failure(stored: str) -> str:
    """Return the `stored` failure of a goal's test as whole sentences."""
    rest, _, uncounted = stored.partition(UNCOUNTED_START)
    failure, _, sign = rest.partition(MACHINE_SIGN)
    sentences = [_explain_outcome(failure)]
    if sign:
        sentences.append(
            f"The cause may be the machine, which had a problem before the agents' work too: {sign}"
        )
    if uncounted:
        sentences.append(
            f"The test would pass with the changes to {uncounted.removesuffix(UNCOUNTED_END)}, but "
            "it ignores those so that agents cannot weaken it."
        )
    return join_sentences(*sentences)


def _explain_outcome(failure: str) -> str:
    for start, sentence in _SENTENCES_BY_START.items():
        if failure.startswith(start):
            return end_sentence(sentence.format(failure.removeprefix(start)))
    if not failure:
        return "The goal's test did not pass."
    return end_sentence(f"The goal's test did not pass: {failure}")
