"""The answers that the approval of an effect covers, as this device can show them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import Struct

from waggle.base.utils.text import (
    count_columns,
    escape_invisible,
    format_count,
    quote_untrusted,
    shorten_id,
)
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.space import LocalSpace
from waggle.core.state.effect_shapes import CoveredAnswer
from waggle.core.state.effects import RecordedReport, RecordedRequest
from waggle.core.state.tasks import find_task

BRIEF_ROWS_MAX = 3
TEXT_COLUMNS_MAX = 76
"""With its margin, a row fits a terminal, which would continue a longer one without a margin."""


class Coverage(Struct, frozen=True, kw_only=True):
    """The answers of a request, or why this device cannot show them."""

    answers: tuple[CoveredAnswer, ...] = ()
    problem: str = ""
    """A clause that can follow "because"."""
    next_step: str = ""
    is_outdated: bool = False
    """Whether the problem is that the request is for an answer that is not chosen."""


def read_coverage(space: LocalSpace, request: RecordedRequest, report: RecordedReport) -> Coverage:
    """Return the answers that `request` is for. `report` names it, and its task."""
    if not request.body.candidates:
        return Coverage()
    from waggle.workqueue.effects import answers  # slow to load, and `status` rarely needs it

    chosen = answers.read_effect_answers(space, find_task(space.refresh_view(), report.body.task))
    if missing := answers.find_missing_answer(space, request.body, chosen):
        return Coverage(
            problem=(
                f"the text of the answer {missing}, which the effect would get, has not arrived on "
                "this device"
            ),
            next_step=(
                "Run `waggle sync` on the device that wrote the answer, and then on this one."
            ),
        )
    if not answers.covers_answers(request.body, chosen):
        return Coverage(
            problem="the request is for a text that is not the chosen answer on this device",
            next_step=(
                "Once the devices have synced, `waggle work` or `waggle up` on device "
                f"{format_device(report.replica)} will ask for approval again."
            ),
            is_outdated=True,
        )
    covered = [
        CoveredAnswer(
            task=item.task,
            title=item.title,
            candidate=item.candidate,
            text=item.text or "",
            whole_reply=item.whole_reply,
        )
        for item in chosen
    ]
    return Coverage(answers=tuple(covered))


def format_covered_answers(
    answers: Sequence[CoveredAnswer], *, is_brief: bool = False
) -> Iterator[str]:
    """Yield each of `answers` behind a margin: all of it, or its start if `is_brief`."""
    for answer in answers:
        question = f"{shorten_id(answer.task)} {quote_untrusted(answer.title, 40)}"
        if answer.whole_reply:
            yield f"  The agent's whole reply to task {question} is:"
            yield from _format_text(answer.whole_reply, is_brief=is_brief)
            yield "  The effect gets only this part:"
        else:
            yield f"  The effect gets this answer to task {question}:"
        yield from _format_text(answer.text, is_brief=is_brief)


def _format_text(text: str, *, is_brief: bool) -> Iterator[str]:
    rows = list(_quote_text(text))
    hidden_count = len(rows) - BRIEF_ROWS_MAX
    if is_brief and hidden_count > 0:
        yield from rows[:BRIEF_ROWS_MAX]
        hidden = format_count(hidden_count, "more line")
        yield f"  … and {hidden}. To read all of it before you approve, run `waggle effects`."
    else:
        yield from rows


def _quote_text(text: str) -> Iterator[str]:
    """Yield the lines of the untrusted `text` after `|`, and continue a long one after `:`."""
    from textwrap import wrap  # imported lazily: few commands need it

    for line in escape_invisible(text).removesuffix("\n").expandtabs().split("\n"):
        has_wide_chars = count_columns(line) > len(line)
        width = TEXT_COLUMNS_MAX // 2 if has_wide_chars else TEXT_COLUMNS_MAX
        first, *others = wrap(line, width, break_on_hyphens=False) or [""]
        yield f"  | {first}".rstrip()
        for other in others:
            yield f"  : {other}"
