"""Tell an explained answer from the reasoning that comes before it. Pure."""

from __future__ import annotations

from waggle.core.votes.conclusions import Span
from waggle.core.votes.markers import ANSWER_LINE, FENCE

EXPLANATION_REQUEST = "First give a short explanation"
"""What `--explain` asks for. Some models refuse to write out their reasoning, and bill for that."""


def split_explanation(text: str, conclusion: Span | None) -> tuple[str, str]:
    """Return the reasoning in `text`, and the answer that starts with the recorded `conclusion`.

    Only the marker between them is left out. The reasoning may hold markers and open code blocks
    of its own, so the search goes backwards from the conclusion.
    """
    if conclusion is None:
        return "", text
    start, _ = conclusion
    line_end = start
    while line_end > 0:
        line_start = text.rfind("\n", 0, line_end) + 1
        if marker := ANSWER_LINE.match(text, line_start, line_end):
            return text[:line_start].strip(), text[marker.end() :].strip()
        line_end = line_start - 1
    # Without a marker, a JSON block can be the conclusion. Its opening fence belongs to it.
    before, _, last_line = text[:start].rstrip().rpartition("\n")
    if FENCE.match(last_line):
        start = len(before)
    return text[:start].strip(), text[start:].strip()
