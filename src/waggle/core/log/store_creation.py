"""Create a repository's store: its journal, this device's key and the settings."""

from __future__ import annotations

import os
from contextlib import closing
from pathlib import PurePath

import psutil

from waggle.base.errors import WaggleError
from waggle.base.git.libgit2 import Objects
from waggle.base.git.locate import Repository
from waggle.base.git.permissions import read_shared_mode, share_store_for_reading
from waggle.base.utils import local_files
from waggle.base.utils.files import translate_write_errors
from waggle.base.utils.sqlite import hold_lock
from waggle.core.log.format.sshsig import format_public_key
from waggle.core.log.journal import config, identity
from waggle.core.log.journal.identity import Identity
from waggle.core.log.journal.journal import Journal
from waggle.core.log.replica_switch import switch_after_copy
from waggle.core.log.space import Runtime
from waggle.core.log.storage.commit import add_allowed_signers

UNSAFE_FILESYSTEMS = frozenset(
    {"nfs", "nfs4", "cifs", "smb", "smb2", "smb3", "smbfs", "9p", "afs", "afpfs", "ceph", "lustre",
     "glusterfs", "fuse.glusterfs", "fuse.sshfs", "sshfs", "vboxsf", "prl_fs", "virtiofs",
     "fuse.vmhgfs-fuse", "drvfs", "webdav", "davfs"}
)  # fmt: skip
"""File systems on which SQLite's write-ahead log is unsafe between machines."""


def get_filesystem_type(path: str) -> str:
    """Return the type of the file system that holds `path`, or `unknown`."""
    real_path = os.path.realpath(path)
    types = {mount.mountpoint: mount.fstype.lower() for mount in psutil.disk_partitions(all=True)}
    parents = (real_path, *map(str, PurePath(real_path).parents))
    return next((types[parent] for parent in parents if parent in types), "unknown")


def _parse_operator_key(text: str) -> str:
    try:
        return config.parse_operator_key(text)
    except ValueError as error:
        raise WaggleError(
            "invalid", str(error), "Pass the single line from the operator's .pub file."
        ) from error


def initialize_store(
    repository: Repository, runtime: Runtime, operators: tuple[str, ...] = ()
) -> tuple[Identity, bool]:
    """Create or complete the store. Return its identity and whether that is new.

    Raises `environment` if the file system is unsafe or read-only, or if libgit2 cannot open the
    repository (SHA-256 objects). Raises `invalid` if an operator is not a public key.
    """
    operators = tuple(map(_parse_operator_key, operators))
    filesystem = get_filesystem_type(repository.common_dir)
    if filesystem in UNSAFE_FILESYSTEMS:
        raise WaggleError(
            "environment",
            f"waggle cannot be set up in {repository.common_dir}, because that is on a file "
            f"system ({filesystem}) on which its SQLite database could be corrupted",
            "Use a clone on a local disk. Clones exchange everything through git.",
        )
    objects = Objects(repository.common_dir)
    _ = objects.library  # Fail now rather than create a store that can never commit.
    store_dir = repository.store_dir
    with translate_write_errors(store_dir):
        os.makedirs(store_dir, exist_ok=True)
        shared_mode = read_shared_mode(objects.git)
        if shared_mode is not None:
            share_store_for_reading(shared_mode, store_dir)
    with closing(Journal(store_dir)) as journal, hold_lock(store_dir, "seal"):
        journal.reload_replica()
        if not journal.replica:  # a copy of an earlier store has one, and must still be upgraded
            journal.set_meta(config.REMOTES_ARE_EXPLICIT, "yes")
        owner = identity.load_current_identity(store_dir, journal)
        created = owner is None
        if owner is None:
            owner = switch_after_copy(journal, objects, runtime.entropy, runtime.now_ms())
        settings = config.load_config(store_dir)
        all_operators = tuple(dict.fromkeys((*settings.operators, *operators)))
        path = local_files.CONFIG.get_path(store_dir)
        if all_operators != settings.operators or not os.path.exists(path):
            config.update_config(store_dir, operators=all_operators)
        public_key = owner.get_private_key().public_key().public_bytes_raw()
        add_allowed_signers(store_dir, {owner.replica: format_public_key(public_key)})
    return owner, created
