"""The one list of warnings about a change, for the reviewer and for whoever lands it.

It joins what waggle saw of the agent's run (the candidate's flags), what the tests could not show
(the verdict), and the doubts about it. Only the doubts hold a change; see doubts.py.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from waggle.base.utils.grouping import group_pairs
from waggle.base.utils.text import (
    format_test_names,
    format_truncated_list,
    quote_untrusted,
    sanitize_line,
)
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.votes.candidates import get_origin, read_stored_flags
from waggle.core.votes.doubts import OMISSION_START, Doubt, describe_doubt
from waggle.core.votes.stored_reasons import explain_caveat
from waggle.core.votes.verdicts import CAVEAT_LABEL, Verdict, iter_warning_lines

NAMES_SHOWN = 3
CHANGES_SHOWN = 5
QUOTE_BYTES_MAX = 200
STRAY_FILES_START = "The change adds stray files"
"""Flags are stored in the log as sentences, so their first words are all that tells their kind."""


def list_warnings(
    verdict: Verdict | None, flags: Sequence[str] = (), doubts: Sequence[Doubt] = ()
) -> list[str]:
    """Return the warnings about a change, the most important first, each as one printable line.

    `doubts` are those that the merge queue has about it, besides the ones in `verdict`.
    """
    all_doubts = (*(verdict.doubts if verdict else ()), *doubts)
    warnings = [*list_omissions(flags), *map(describe_doubt, all_doubts)]
    for flag in flags:
        is_in_verdict = verdict and verdict.stray_files and flag.startswith(STRAY_FILES_START)
        if flag not in warnings and not is_in_verdict:
            warnings.append(flag)
    # While a change waits for a person, the reason for that already names these tests.
    if verdict and verdict.is_accepted and verdict.changed_expectations:
        tests = format_test_names(verdict.changed_expectations, NAMES_SHOWN)
        warnings.append(f"The change alters what existing tests expect, or drops them: {tests}")
    if verdict:
        explained = replace(verdict, caveats=tuple(map(explain_caveat, verdict.caveats)))
        warnings += iter_warning_lines(explained, NAMES_SHOWN)
    return [sanitize_line(warning, len(warning)) for warning in dict.fromkeys(warnings)]


def list_page_warnings(
    verdict: Verdict | None, flags: Sequence[str] = (), doubts: Sequence[Doubt] = ()
) -> list[str]:
    """Return what `list_warnings` does for a web page, where a color replaces the label."""
    warnings = list_warnings(verdict, flags, doubts)
    return [warning.removeprefix(CAVEAT_LABEL) for warning in warnings]


def group_shared_warnings(changes: Iterable[tuple[str, Sequence[str]]]) -> dict[str, list[str]]:
    """Return each warning that several `changes` have, with their names. Missing work is first.

    Each of `changes` is a name and that change's warnings.
    """
    names = group_pairs(
        (warning, name) for name, warnings in changes for warning in dict.fromkeys(warnings)
    )
    ordered = (*list_omissions(names), *names)
    return {warning: names[warning] for warning in ordered if len(names[warning]) > 1}


def format_shared_warnings(shared: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Yield each warning of `group_shared_warnings` once, below the changes that have it."""
    groups = group_pairs((tuple(names), warning) for warning, names in shared.items())
    for names, warnings in groups.items():
        listed = format_truncated_list(names, CHANGES_SHOWN)
        yield f"Warnings about each of the {len(names)} changes {listed}:"
        yield from (f"  {warning}" for warning in warnings)


def list_omissions(flags: Iterable[str]) -> list[str]:
    """Return those `flags` that name missing work, which a rebase or a merge does not add."""
    return [flag for flag in flags if flag.startswith(OMISSION_START)]


def quote_untrusted_flag(flag: str) -> str:
    """Return a flag from an untrusted device so that it cannot be mistaken for waggle's words."""
    return f"self-reported by an untrusted device: {quote_untrusted(flag, QUOTE_BYTES_MAX)}"


def read_flags(view: ViewSnapshot, candidate: str | None) -> tuple[str, ...]:
    """Return the flags that `candidate` was published with; none if it is None or unknown."""
    if candidate is None:
        return ()
    flags = read_stored_flags(view.db, candidate)
    if not flags:
        return ()
    origin = get_origin(view.db, candidate)
    if view.trusts(origin.author, origin.at):
        return flags
    return tuple(map(quote_untrusted_flag, flags))
