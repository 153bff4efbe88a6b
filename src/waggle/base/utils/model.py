"""The base class of the result types that commands return."""

from __future__ import annotations

from operator import attrgetter
from typing import Any

import msgspec
from msgspec import Struct


class Model(Struct, frozen=True):
    """An immutable value with typed fields that can be converted to a plain dictionary."""

    def to_dict(self) -> dict[str, Any]:
        """Return the fields as JSON-serializable values, as `--json` prints them."""
        fields: dict[str, Any] = msgspec.to_builtins(self, str_keys=True)
        return fields


def make_alias_property(name: str) -> property:
    """Return a property that reads the attribute `name`, to keep an earlier name of it working."""
    return property(attrgetter(name), doc=f"The earlier name of `{name}`.")
