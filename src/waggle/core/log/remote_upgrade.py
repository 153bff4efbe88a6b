"""Decide once whether a store of version 0.38.1 or earlier keeps the remote that it used.

Those versions sent the log to `origin`, or to the only remote, unless `remotes` or `local_only` was
set. A store keeps that remote only if it works with others through it.
"""

from __future__ import annotations

import os
from contextlib import closing
from typing import TYPE_CHECKING, Protocol

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.git.private_refs import LEGACY_MIRROR_PREFIX, format_private_ref
from waggle.base.git.remote import Remote, find_project_remote, find_remotes
from waggle.base.utils import local_files
from waggle.base.utils.files import decode_text, read_file
from waggle.base.utils.ids import DEFAULT_SPACE
from waggle.base.utils.parsing import parse_toml
from waggle.core.log.journal import config
from waggle.core.log.journal.config import Config
from waggle.core.log.remote_choice import Store, format_choose_command, save_remotes
from waggle.core.log.view import pools, trust
from waggle.core.log.view.statement_log import is_trusted_elsewhere

if TYPE_CHECKING:
    import sqlite3
    from collections.abc import Callable

    from waggle.core.log.journal.journal import Journal


class UsedStore(Store, Protocol):
    """The part of a `LocalSpace` that shows how it has used its remote."""

    name: str
    config: Config
    journal: Journal
    on_notice: Callable[[str], object] | None

    @property
    def is_enrolled(self) -> bool: ...

    def refresh_view(self) -> sqlite3.Connection: ...

    def open_sibling(self, name: str) -> UsedStore: ...

    def close(self) -> None: ...


def upgrade_remote_settings(space: UsedStore, settings: Config) -> Config:
    """Upgrade the store's `settings`, and return those that now apply."""
    try:
        _write_upgrade(space, settings)
    except WaggleError:
        # A full disk or a damaged log must not stop the commands that report or repair it. The
        # next command tries again, and until then only what the settings name is used.
        if config.LOCAL_ONLY in settings.unknown:
            return replace(settings, remotes=(), live={})
    return config.load_config(space.store_dir)


def _write_upgrade(space: UsedStore, settings: Config) -> None:
    """Write into the settings where the log goes, and tell the user if it no longer leaves."""
    notice = ""
    was_local_only = config.LOCAL_ONLY in settings.unknown and config.remove_local_only(
        space.store_dir, has_local_effects=_has_local_effects(space)
    )
    if was_local_only:
        notice = (
            "waggle has removed `local_only` from .git/waggle/config.toml, and turned any settings "
            "for remotes and live sync into comments. The log stays on this device, as it now does "
            "by default. You do not need to do anything."
        )
    elif not (settings.remotes or space.journal.get_meta(config.REMOTES_ARE_EXPLICIT)):
        notice = _keep_or_drop_default_remote(space, settings)
    config.remove_outdated_comments(space.store_dir)
    # This comes last, so that an upgrade that was interrupted is repeated.
    space.journal.set_meta(config.REMOTES_ARE_EXPLICIT, "yes")
    if notice and space.on_notice:
        space.on_notice(notice)


def _keep_or_drop_default_remote(space: UsedStore, settings: Config) -> str:
    """Store the default remote if the store needs it. Return what the user must know, or ""."""
    git = space.objects.git
    name = find_project_remote(git.list_remotes())
    if name is None:
        return ""
    remotes = find_remotes(git, [name], settings.prefix, space.repository.common_dir)
    spaces = list_space_names(space)
    used_spaces = [
        space_name
        for space_name in spaces
        if any(has_synced(space, remote, space_name) for remote in remotes)
    ]
    if (
        any(_has_ledger_or_lease(space, remote, item) for remote in remotes for item in spaces)
        or (used_spaces and _has_forge(space))
        or any(_works_with_others(space, space_name) for space_name in used_spaces)
    ):
        save_remotes(space, settings, [name])
        return ""
    if not used_spaces:
        return ""
    return (
        f"waggle no longer sends this device's log to {name}, because the log now goes only to a "
        f"remote that you have chosen. To keep sending it there, run "
        f"`{format_choose_command(name)}`. To see how to delete what was already sent, run `waggle "
        "doctor`."
    )


def list_space_names(space: UsedStore) -> list[str]:
    """Return the names of all spaces that the store of `space` writes or syncs."""
    names = (DEFAULT_SPACE, space.name, *space.journal.list_spaces(), *space.config.spaces)
    return list(dict.fromkeys(names))


def has_synced(space: UsedStore, remote: Remote, space_name: str) -> bool:
    """Return whether the store has a record of syncing the space `space_name` with `remote`."""
    store_dir = space.store_dir
    statuses = local_files.REMOTE_STATUSES.load(store_dir, dict[str, object], space_name) or {}
    return (
        remote.name in statuses
        or local_files.MIRROR.exists(store_dir, remote.cache_key, space_name)
        or bool(space.objects.refs.list_refs(f"{LEGACY_MIRROR_PREFIX}{remote.cache_key}/"))
    )


def _has_ledger_or_lease(space: UsedStore, remote: Remote, space_name: str) -> bool:
    """Return whether the space's ledger or its forge's lease is on `remote`, going by the copy."""
    refs = space.objects.refs
    if refs.get(format_private_ref("ledger", space_name, remote.cache_key, "forge")):
        return True
    if space.config.ledger.get("at", remote.name) not in {remote.name, remote.location}:
        return False  # the ledger was moved, and a copy is a leftover
    return refs.get(format_private_ref("ledger", space_name, remote.cache_key)) is not None


def _has_local_effects(space: UsedStore) -> bool:
    """Return whether effects have run with a ledger in this repository.

    A worker creates such a ledger too, only to reserve its tasks, and nobody has relied on that.
    """
    return any(
        space.objects.refs.get(format_private_ref("ledger", name, "here"))
        and os.path.isdir(local_files.EFFECT_RUNS.get_dir(space.store_dir, name))
        for name in list_space_names(space)
    )


def _has_forge(space: UsedStore) -> bool:
    """Return whether the project's settings in the working tree connect it to a forge."""
    path = os.path.join(space.repository.work_tree or space.store_dir, ".waggle.toml")
    try:
        return "forge" in parse_toml(decode_text(read_file(path)))
    except OSError, ValueError:  # no forge works with such a file
        return False


def _works_with_others(space: UsedStore, space_name: str) -> bool:
    """Return whether the space `space_name` has an invitation, or trust in either direction."""
    if space.config.trusted:
        return True
    with closing(space.open_sibling(space_name)) as sibling:
        db = sibling.refresh_view()
        if sibling.is_enrolled or pools.list_invitations(db):
            return True
        own = {sibling.journal.replica, *sibling.journal.list_former_replicas()}
        return is_trusted_elsewhere(db, own) or any(
            replica not in own and decision.limit == trust.UNLIMITED_SEQ
            for replica, decision in trust.load_device_decisions(db).effective.items()
        )
