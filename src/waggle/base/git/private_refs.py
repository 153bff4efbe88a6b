"""The names of private refs, which are never pushed."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Literal

if TYPE_CHECKING:
    from waggle.base.git.repo import Refs

PrivateKind = Literal[
    "held", "checkpoint", "unpushed", "untried", "ledger", "refused", "fork", "laid"
]
LEGACY_MIRROR_PREFIX = "refs/waggle-remote/"
"""Where older versions cached remotes' refs, which git could publish; see remote.py."""
LEGACY_PREFIXES = (
    "refs/waggle-held/", "refs/waggle-checkpoint/", "refs/waggle-refused/", "refs/waggle-fork/",
    LEGACY_MIRROR_PREFIX,
)  # fmt: skip
"""The prefixes that older versions used for refs that are now private."""


def format_private_ref(kind: PrivateKind, *parts: str) -> str:
    """Return the name of a private ref, such as a checkpoint, quarantined entry or rejected log.

    `git push --mirror` publishes every ref except those directly under refs/, such as refs/stash.
    Private refs therefore use commas instead of slashes: refs/waggle-held,SPACE,ID. Older versions
    used slashes. Listings find both forms, and a sync renames the old ones.
    """
    return ",".join((f"refs/waggle-{kind}", *parts))


def list_private_refs(refs: Refs, kind: PrivateKind, *parts: str) -> dict[str, str]:
    """Return the private refs whose names start with `parts`, mapping names to object ids."""
    return select_private_refs(
        refs.list_refs(*get_private_ref_patterns(kind, *parts)), kind, *parts
    )


def get_private_ref_patterns(kind: PrivateKind, *parts: str) -> tuple[str, str]:
    """Return the `Refs.list_refs` patterns for both the current and the legacy ref names."""
    return f"{format_private_ref(kind, *parts)},*", "/".join((f"refs/waggle-{kind}", *parts, ""))


def select_private_refs(
    all_refs: Mapping[str, str], kind: PrivateKind, *parts: str
) -> dict[str, str]:
    """Select the matching private refs from a larger listing, under their current names."""
    prefixes = tuple(
        pattern.removesuffix("*") for pattern in get_private_ref_patterns(kind, *parts)
    )
    return {
        _to_comma_separated_ref_name(name): oid
        for name, oid in all_refs.items()
        if name.startswith(prefixes)
    }


def delete_private_ref(refs: Refs, name: str) -> None:
    """Delete a private ref under both its current and its legacy name."""
    refs.delete_refs([name, name.replace(",", "/")])


def migrate_legacy_refs(refs: Refs, all_refs: Mapping[str, str]) -> None:
    """Rename the legacy private refs in `all_refs`, and delete legacy mirror refs."""
    legacy_refs = {name: oid for name, oid in all_refs.items() if name.startswith(LEGACY_PREFIXES)}
    if legacy_refs:
        refs_to_rename = {
            name: oid
            for name, oid in legacy_refs.items()
            if not name.startswith(LEGACY_MIRROR_PREFIX)
        }
        refs.set_refs(
            {_to_comma_separated_ref_name(name): oid for name, oid in refs_to_rename.items()}
        )
        refs.delete_refs([*legacy_refs])


def _to_comma_separated_ref_name(name: str) -> str:
    return "refs/" + name.removeprefix("refs/").replace("/", ",")
