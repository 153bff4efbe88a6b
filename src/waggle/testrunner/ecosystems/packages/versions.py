"""Decide whether an installed version is in a range. Only plain release numbers are understood."""

from __future__ import annotations

import re

from waggle.testrunner.ecosystems.packages.formats import Dependencies

_RELEASE = r"[0-9]{1,9}(?:\.[0-9]{1,9}){0,4}"
_BOUND = rf"(>=|<=|==|!=|~=|[<>^~]) *({_RELEASE})(?![0-9.])[ ,]*"
_RANGE = re.compile(rf'^("(?:\[[^]]*\])?)((?:{_BOUND})*)(?=[;"])')
"""Matches the start of a serialized entry: Python's extras, then the bounds."""


def list_changed_ranges(old: Dependencies, new: Dependencies) -> list[tuple[str, str]] | None:
    """Return each package whose bounds differ in `new`, or None if anything else differs."""

    def strip_bounds(dependencies: Dependencies) -> set[tuple[str, str]]:
        return {(name, _RANGE.sub(r"\1", spec)) for name, spec in dependencies.entries}

    if strip_bounds(old) != strip_bounds(new):
        return None
    matches = ((name, _RANGE.match(spec)) for name, spec in new.entries - old.entries)
    return [(name, match[2]) for name, match in matches if match]


def is_in_range(version: str, bounds: str) -> bool:
    """Return whether `version` certainly meets all `bounds`, such as `>=1.2,<2` or `^1.2`."""
    return re.fullmatch(_RELEASE, version) is not None and all(
        _meets_bound(_parse_release(version), operator, _parse_release(release))
        for operator, release in re.findall(_BOUND, bounds)
    )


def _parse_release(text: str) -> list[int]:
    return [int(part) for part in text.split(".")]


def _meets_bound(version: list[int], operator: str, bound: list[int]) -> bool:
    """Compare with one bound. Where package managers disagree, the strictest one decides."""
    head, rest = [*version, *[0] * len(bound)][: len(bound)], version[len(bound) :]
    is_equal = head == bound and not any(rest)
    first_nonzero = next((index for index, part in enumerate(bound) if part), len(bound))
    fixed_parts = {"~=": len(bound) - 1, "~": 2, "^": first_nonzero + 1}.get(operator, 0)
    results = {
        "==": is_equal,
        "!=": not is_equal,
        ">": head > bound,
        "<": head < bound,
        "<=": head < bound or is_equal,
    }
    return results.get(operator, head >= bound and head[:fixed_parts] == bound[:fixed_parts])
