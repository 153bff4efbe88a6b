"""Which lines the writer of a file without a stamp has evidently seen.

A writer that keeps another writer's line has read a version with that line. So a text rules out
the versions that lack its lines, and its writer has seen whatever all remaining versions contain.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from waggle.core.files.textmerge.lines import Key
from waggle.core.files.textmerge.versions import FileVersion

_STRUCTURE_PREFIXES = ("#", "```", "~~~", "---", "|---")
"""Writers often add the same heading or delimiter, so these lines show nothing."""


def find_possibly_unseen_lines(
    history: Sequence[FileVersion], written: FileVersion, lines: Collection[Key]
) -> dict[Key, int]:
    """Return those of `lines` that a version lacks from which `written` may have started.

    Lines that arrived together with such a line rule nothing out. Two writers may have used one
    template, or a scan may have found several writes at once. Each result therefore comes with the
    number of those lines that `written` has, which makes it likelier that its writer saw it.
    """
    if not lines:
        return {}
    origins = _map_lines_to_first_version(history)
    evidence = {
        key
        for key in written.line_keys
        if key in origins and not key[0].startswith(_STRUCTURE_PREFIXES)
    }
    unseen: dict[Key, int] = {}
    for version in history:
        lacking = set(lines) - version.line_keys
        if version.text is None or not lacking:
            continue
        unexplained = evidence - version.line_keys
        later_origins = {origins[key] for key in unexplained}
        for key in lacking:
            if later_origins <= {origins[key]}:
                unseen[key] = min(len(unexplained), unseen.get(key, len(unexplained)))
    return unseen


def _map_lines_to_first_version(history: Sequence[FileVersion]) -> dict[Key, int]:
    """Return, for each line that the file has had, the index of the first version with it."""
    origins: dict[Key, int] = {}
    for index, version in enumerate(history):
        origins.update(dict.fromkeys(version.line_keys.difference(origins), index))
    return origins
