"""Which lines the writer of a file without a stamp has evidently seen.

A writer that keeps another writer's line has read a version with that line. So a text rules out
the versions that lack its lines, and its writer has seen whatever all remaining versions contain.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from waggle.core.files.textmerge.lines import Key
from waggle.core.files.textmerge.versions import FileVersion

_COINCIDENCES_MAX = 2
"""How many equal lines two writers may add independently, beside a line of their own."""
_STRUCTURE_PREFIXES = ("#", "```", "~~~", "---", "|---")
"""Writers often add the same heading or delimiter, so these lines show nothing."""


def find_possibly_unseen_lines(
    history: Sequence[FileVersion], written: FileVersion, lines: Collection[Key]
) -> frozenset[Key]:
    """Return those of `lines` that a version lacks from which `written` may have started."""
    if not lines:
        return frozenset()
    origins = _map_lines_to_first_version(history)
    evidence = {
        key
        for key in written.line_keys
        if key in origins and not key[0].startswith(_STRUCTURE_PREFIXES)
    }
    unseen: set[Key] = set()
    for version in history:
        unexplained = evidence - version.line_keys
        if version.text is None or len(unexplained) > _COINCIDENCES_MAX:
            continue
        for key in set(lines) - version.line_keys:
            # Lines that arrived together with this one may be a template that both writers used.
            if all(origins[other] == origins[key] for other in unexplained):
                unseen.add(key)
    return frozenset(unseen)


def _map_lines_to_first_version(history: Sequence[FileVersion]) -> dict[Key, int]:
    """Return, for each line that the file has had, the index of the first version with it."""
    origins: dict[Key, int] = {}
    for index, version in enumerate(history):
        origins.update(dict.fromkeys(version.line_keys.difference(origins), index))
    return origins
