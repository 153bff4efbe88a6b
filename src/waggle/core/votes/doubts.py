"""The doubts about a change: what waggle has seen that keeps a pass from being believed.

A doubt is stored as a code with names, and worded when it is shown. Every doubt keeps its change
from landing by itself, and most also make it wait for a person's approval.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Annotated, Literal

from msgspec import Meta

from waggle.base.utils.model import Model
from waggle.base.utils.text import format_count, format_test_names, format_truncated_list
from waggle.core.log.format.entry import Count

DoubtCode = Literal[
    "left_out",
    "intermittent_tests",
    "unchanged_revision",
    "reviewer_rejected",
    "missing_ci_steps",
    "unreviewed_merge",
]
DOUBTS_MAX = 20
DOUBT_NAMES_MAX = 50
DOUBT_NAME_CHARS_MAX = 200
NAMES_SHOWN = 3
OMISSION_START = "The change does not include some of what the agent made, namely "
"""Starts the flags that a candidate is published with if it lacks work, before it is judged."""
_BEYOND_THE_CHANGE = frozenset({"missing_ci_steps"})
_LANDED_BY_HAND = _BEYOND_THE_CHANGE | {"reviewer_rejected", "unreviewed_merge"}
"""The doubts that a person may pass by running `waggle land`. All others need an approval."""
_Name = Annotated[str, Meta(max_length=DOUBT_NAME_CHARS_MAX)]


class Doubt(Model, frozen=True, kw_only=True):
    """One reason why a change does not land by itself."""

    code: Annotated[str, Meta(max_length=50)]
    """What waggle has seen, such as `left_out`. A code that it does not know needs an approval."""
    names: Annotated[tuple[_Name, ...], Meta(max_length=DOUBT_NAMES_MAX)] = ()
    """The files, tests, steps or agents that the doubt is about."""
    total: Count = 0
    """How many steps the project's CI has, for `missing_ci_steps`."""
    omitted: Count = 0
    """How many more there are than `names` can hold."""
    failing: Annotated[tuple[_Name, ...], Meta(max_length=DOUBT_NAMES_MAX)] = ()
    """For `missing_ci_steps`, the `names` that can run, but fail on the unchanged code."""

    @property
    def is_settled_by_approval(self) -> bool:
        """Whether it is about the change itself, which a person who approves it has seen."""
        return self.code not in _BEYOND_THE_CHANGE

    @property
    def needs_approval(self) -> bool:
        """Whether the change waits for `waggle approve`, and not only for a person to land it."""
        return self.code not in _LANDED_BY_HAND


def make_doubt(code: DoubtCode, names: Iterable[str] = (), total: int = 0) -> Doubt:
    """Return the doubt `code` about `names`, cut to what the log can store."""
    stored = [name[:DOUBT_NAME_CHARS_MAX] for name in names]
    omitted = len(stored[DOUBT_NAMES_MAX:])
    return Doubt(code=code, names=tuple(stored[:DOUBT_NAMES_MAX]), total=total, omitted=omitted)


def count_ci_steps(doubt: Doubt) -> str:
    """Return the clause that takes the place of "All tests pass", for `missing_ci_steps`."""
    ran = doubt.total - len(doubt.names) - doubt.omitted
    return f"{ran} of {format_count(doubt.total, 'step')} of CI ran"


def advise_on_missing_steps(doubt: Doubt) -> str:
    """Return the lines that say how to settle the doubt `missing_ci_steps`."""
    lines = []
    # To skip a step that works would switch off a check, so that is never the advice.
    if doubt.failing:
        lines.append(
            "These steps of CI can run here, but fail without any change: "
            f"{', '.join(map(_quote_key, doubt.failing))}. Correct what they report on the branch "
            "that the changes land on, and they then check every change. `waggle doctor` says "
            "where their output is."
        )
    if unrunnable := [key for key in doubt.names if key not in doubt.failing]:
        lines.append(
            "To let changes land automatically without the steps of CI that cannot run here, add "
            "these lines to the end of .waggle.toml, commit it to the branch that the changes land "
            "on, and push that if there is a remote. If the file has a [skipped] table already, "
            "add the entries to that one."
        )
        lines.append("[skipped]")
        lines += [f'{_quote_key(key)} = "runs only in CI"' for key in unrunnable]
    return "\n".join(lines)


def _quote_key(key: str) -> str:
    return json.dumps(key, ensure_ascii=False)


def list_omission_doubts(flags: Iterable[str]) -> tuple[Doubt, ...]:
    """Return a doubt for each of a candidate's `flags` that names missing work."""
    omissions = [flag for flag in flags if flag.startswith(OMISSION_START)]
    return tuple(
        make_doubt("left_out", [flag.removeprefix(OMISSION_START).removesuffix(".")])
        for flag in omissions
    )


def describe_doubt(doubt: Doubt) -> str:  # noqa: PLR0911 - one return for each code
    """Return the sentences that say what waggle has seen."""
    names = format_truncated_list(doubt.names, NAMES_SHOWN)
    match doubt.code:
        case "left_out":
            return f"{OMISSION_START}{'; '.join(doubt.names)}."
        case "intermittent_tests":
            tests = format_test_names(doubt.names, NAMES_SHOWN)
            return (
                f"The change may have made these tests fail at times: {tests}. They were not seen "
                "to be flaky without it."
            )
        case "unchanged_revision":
            return "The agent was asked to revise the change, but left it as it was."
        case "reviewer_rejected":
            return f"The reviewer {names} rejected the change."
        case "missing_ci_steps":
            return f"{count_ci_steps(doubt)}. waggle did not run {names}."
        case "unreviewed_merge":
            return (
                f"Two changes added lines at the same place in {names}. waggle kept both, and no "
                "reviewer has checked that they fit together."
            )
    return f"A newer version of waggle has a doubt about the change ({doubt.code})."
