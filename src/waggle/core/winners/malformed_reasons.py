"""Why a reply cannot be used as an answer: the stored reasons, and how people read them.

A stored reason goes into its entry's digest and into the prompt of a retry, so it keeps its bytes.
"""

from __future__ import annotations

from waggle.base.utils.text import end_sentence, sanitize_line
from waggle.core.votes.markers import ANSWER_MARKER

REASON_CHARS_MAX = 500
WRONG_FORM = "it has the wrong form"
NO_CONCLUSION = "it has no conclusion"
NO_MARKER = f"no line starts with {ANSWER_MARKER} to set it apart from its reasoning"
UNCLEAR_CORRECTION = f"a later {ANSWER_MARKER} within a line may have taken its answer back"
ENDED_IN_REASONING = "it ended inside its reasoning"
ASKED_FOR_INPUT = f"it asked for input, and gave no line with {ANSWER_MARKER}"
NO_SCHEMA_APPLIED = "an older version of waggle made it without the question's schema"

_EXPLANATIONS = {
    WRONG_FORM: "The reply does not have the form that the question asks for.",
    NO_CONCLUSION: "The reply contains no final answer.",
    NO_MARKER: (
        f"No line of the reply starts with `{ANSWER_MARKER}`, so waggle cannot tell the final "
        "answer from the reasoning."
    ),
    UNCLEAR_CORRECTION: (
        f"After its answer, the reply has another `{ANSWER_MARKER}` in the middle of a line, so "
        "waggle cannot tell which answer it means."
    ),
    ENDED_IN_REASONING: (
        "The reply ended in the middle of the model's reasoning, before any answer."
    ),
    ASKED_FOR_INPUT: (
        "The reply asks a question instead of giving an answer on a line that starts with "
        f"`{ANSWER_MARKER}`."
    ),
    NO_SCHEMA_APPLIED: (
        "An older version of waggle recorded the reply without checking it against the question's "
        "schema."
    ),
}


def describe_unusable(subject: str, reason: str) -> str:
    """Return that waggle could not use `subject`, and then the stored `reason` for that."""
    if explanation := _EXPLANATIONS.get(reason):
        return f"waggle could not use {subject}. {explanation}"
    return explain_malformed(reason, subject)


def explain_malformed(reason: str, subject: str = "the reply") -> str:
    """Return the stored `reason` why `subject` is unusable, as a sentence that is safe to print."""
    if explanation := _EXPLANATIONS.get(reason):
        return explanation
    # The others quote a validator or a model's server.
    return end_sentence(
        f"waggle could not use {subject}. The reason was: {sanitize_line(reason, REASON_CHARS_MAX)}"
    )
