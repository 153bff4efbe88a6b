"""Checks that the commands which an output suggests name the ids that it shows."""

from __future__ import annotations

import re

_HINT = re.compile(r"`waggle [^`]*`")
_SHORT_ID = re.compile(r"\b[0-9a-f]{8}\b")


def list_unexplained_ids(output: str) -> list[str]:
    """Return the ids that only the hints of `output` name, although it shows other ids.

    A reader takes such an id for a mistake, and types the one that is shown.
    """
    prose = _HINT.sub("", output)
    if not _SHORT_ID.search(prose):
        return []
    hinted = _SHORT_ID.findall(" ".join(_HINT.findall(output)))
    return [name for name in hinted if name not in prose]
