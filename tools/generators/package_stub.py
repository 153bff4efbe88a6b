"""Generates src/waggle/__init__.pyi, which lists the public names for editors and mypy."""

from __future__ import annotations

from itertools import groupby

import waggle

_HEADER = '"""Written by `make generate` from the export table in __init__.py; do not edit."""\n\n'


def generate_package_stub() -> str:
    """Return the whole stub file."""
    locations: dict[str, str] = vars(waggle)["_EXPORT_MODULES"]
    text = _HEADER
    for module, names in groupby(
        sorted(locations, key=lambda name: (locations[name], name)), locations.get
    ):
        text += f"from waggle.{module} import " + ", ".join(
            f"{export} as {export}" for export in names
        )
        text += "\n"
    return f"{text}\n__version__: str\n__all__ = {sorted(waggle.__all__)}\n"
