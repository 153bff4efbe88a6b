"""The `init` command, which creates the store, adds remotes and sets up agents."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import PurePath
from typing import Annotated

import psutil

from waggle.clients import SETUP_PRESETS
from waggle.commands.context import Context
from waggle.commands.operation import operation, opt
from waggle.commands.proposed_tests import EDIT_HINT, TABLE_HINT, ProposedServices, ProposedTests
from waggle.errors import WaggleError
from waggle.git.libgit2 import Objects
from waggle.git.locate import Repository
from waggle.git.permissions import read_shared_mode, share_store_for_reading
from waggle.git.remote import find_remotes
from waggle.git.subprocess_git import Git
from waggle.log.sshsig import format_public_key
from waggle.logstore.commit import add_allowed_signers
from waggle.logstore.segments import collect_diverged_entries
from waggle.onboarding.installer import Change, plan_edits
from waggle.space import Runtime
from waggle.store import config, identity, operator_key
from waggle.store.identity import Identity
from waggle.store.journal import JOURNAL_FILE, Journal
from waggle.utils.files import translate_write_errors
from waggle.utils.model import Model
from waggle.utils.sqlite import hold_lock
from waggle.view.trust import format_trust_command

UNSAFE_FILESYSTEMS = frozenset(
    {"nfs", "nfs4", "cifs", "smb", "smb2", "smb3", "smbfs", "9p", "afs", "afpfs", "ceph", "lustre",
     "glusterfs", "fuse.glusterfs", "fuse.sshfs", "sshfs", "vboxsf", "prl_fs", "virtiofs",
     "fuse.vmhgfs-fuse", "drvfs", "webdav", "davfs"}
)  # fmt: skip
"""File systems on which SQLite's write-ahead log is unsafe between machines."""

_PUSH_NOTES = (
    "`work`, `land`, `sync` and `up` push your prompts, candidates and checkpoints to the remote",
    "to keep them here, set `local_only = true` in .git/waggle/config.toml",
)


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
            f"{repository.common_dir} is on {filesystem}, where SQLite's write-ahead log is unsafe",
            "Use a clone on a local disk. Clones exchange everything through git.",
        )
    objects = Objects(repository.common_dir)
    _ = objects.library  # Fail now rather than create a store that can never commit.
    store_dir = repository.store_dir
    with translate_write_errors(store_dir):
        os.makedirs(store_dir, exist_ok=True)
        if (shared_mode := read_shared_mode(objects.git)) is not None:
            share_store_for_reading(shared_mode, store_dir)
    with closing(Journal(store_dir)) as journal, hold_lock(store_dir, "seal"):
        journal.reload_replica()
        owner = identity.load_current_identity(store_dir, journal)
        created = owner is None
        if owner is None:
            committed = {
                name: collect_diverged_entries(objects, journal, name)
                for name in journal.list_spaces()
            }
            owner = identity.rotate_identity(
                store_dir, journal, runtime.entropy, runtime.now_ms(), committed
            )
        settings = config.load_config(store_dir)
        all_operators = tuple(dict.fromkeys((*settings.operators, *operators)))
        path = os.path.join(store_dir, config.CONFIG_FILE)
        if all_operators != settings.operators or not os.path.exists(path):
            config.update_config(store_dir, operators=all_operators)
        public_key = owner.get_private_key().public_key().public_bytes_raw()
        add_allowed_signers(store_dir, {owner.replica: format_public_key(public_key)})
    return owner, created


class Initialised(Model, frozen=True, kw_only=True):
    """The state of the store after `init`."""

    replica: str | None = None
    """None with `--remove`, which neither needs nor creates a store."""
    created: bool = False
    store: str
    operator: str | None = None
    remotes: tuple[str, ...] = ()
    """The remotes that `waggle sync` uses; empty means git's `origin`."""
    files: list[Change]
    """The changes made to agent configuration files in the working tree."""
    notes: tuple[str, ...]
    """Remaining manual steps for those agents, and anything that was left unchanged."""
    proposal: ProposedTests | None = None
    """The settings that would run the project's checks. `init` neither writes nor runs them."""
    services: ProposedServices | None = None
    """The proposed `[services]` and `[try]` tables. The checks in `proposal` may need them."""
    trust_command: str | None = None
    """The command that makes another device trust this one. None if there is no remote."""


_ACTION_LABELS = {"made": "created", "taken out": "removed waggle's part"}
"""The text that is printed for a `Change.action`, where it differs from the JSON value."""


def _format_init(result: Initialised) -> Iterator[str]:
    if result.replica is not None:
        status = "created" if result.created else "already set up"
        yield f"{status}: {result.store} (device {result.replica[:12]})"
    for file in result.files:
        action = _ACTION_LABELS.get(file.action, file.action)
        yield f"{action}: {file.path}{f' ({file.note})' if file.note else ''}"
    yield from (f"note: {note}" for note in result.notes)
    if result.replica is None:
        return
    if result.proposal is not None:
        yield from (f"not run yet: {check}" for check in result.proposal.added)
        if result.proposal.toml:
            yield f"to run them, {EDIT_HINT}:"
            yield from (f"    {line}" for line in result.proposal.toml.splitlines())
        yield from (f"cannot run: {check}" for check in result.proposal.untranslated)
    if result.services is not None:
        if result.services.toml:
            yield f"to start the project's servers for each run, {TABLE_HINT}:"
            yield from (f"    {line}".rstrip() for line in result.services.toml.splitlines())
        yield from (f"note: {note}" for note in result.services.notes)
    yield from _format_next_steps(result)


def _format_next_steps(result: Initialised) -> Iterator[str]:
    if result.trust_command:
        yield "if you have other devices, run this on them (it accepts several ids):"
        yield f"  {result.trust_command}"  # four spaces would mark it as a proposed setting
    if result.remotes:
        yield f"syncs with: {', '.join(result.remotes)}"
        yield "next: waggle sync"
        return
    if result.files:
        yield "next: review and commit these files, so that every worktree has them"
        return
    yield 'next: waggle race "make the tests pass" --agent claude'
    yield 'or queue tasks with `waggle task add "TITLE"` and run `waggle work --agent claude`'
    yield "if you start an agent yourself, have it run `waggle prime` for instructions"


@operation(
    "init", example="waggle init", show=_format_init, race_refusal="waggle is already set up"
)
def init(
    context: Context,
    *,
    remote: Annotated[
        tuple[str, ...], opt("a git remote, URL or path to sync with (repeatable)", "URL")
    ] = (),
    agent: Annotated[
        tuple[str, ...],
        opt(f"set up one of {', '.join(SETUP_PRESETS)} (repeatable)", "NAME"),
    ] = (),
    remove: Annotated[bool, opt("with --agent: remove only what that setup added")] = False,
) -> Initialised:
    """Set up waggle in this repository.

    Creates waggle's store under .git. It is safe to run again. Also proposes test commands and
    services for .waggle.toml, from the CI workflow, compose files and package scripts, but runs
    none of them.
    """
    if remove and (remote or not agent):
        raise WaggleError(
            "usage",
            "--remove requires --agent and cannot be combined with --remote",
            "Use `waggle init --agent NAME --remove`.",
        )
    repository = context.repository
    # Plan before writing, so that a refusal leaves everything unchanged.
    agent_plan = (
        plan_edits(repository.work_tree, agent, SETUP_PRESETS, remove=remove) if agent else None
    )
    if agent_plan and remove:
        files = agent_plan.apply()
        return Initialised(store=repository.store_dir, files=files, notes=agent_plan.notes)
    from waggle.commands.service_detection import propose_services  # slow to import
    from waggle.commands.test_detection import propose_test_settings

    owner, created, public_key = _create_store(context)
    services, service_keys = propose_services(context)
    remotes = _add_remotes(context, remote)
    has_remote = bool(remotes) or "origin" in Git(repository.git_dir).run_text("remote").split()
    # The first push is announced too, but by then it is too late to change the setting.
    will_push = created and has_remote
    return Initialised(
        replica=owner.replica,
        created=created,
        store=repository.store_dir,
        operator=public_key,
        remotes=remotes,
        trust_command=format_trust_command(owner.replica) if has_remote else None,
        files=agent_plan.apply() if agent_plan else [],
        notes=(*(agent_plan.notes if agent_plan else ()), *(_PUSH_NOTES if will_push else ())),
        proposal=propose_test_settings(context, services=service_keys),
        services=services,
    )


def ensure_operators(context: Context) -> tuple[str, ...]:
    """Return the caller's public key, created if necessary, or nothing for an agent in a race."""
    if context.in_race:
        return ()
    return (operator_key.ensure_public_key(context.environ, context.runtime.entropy(32)),)


def _create_store(context: Context) -> tuple[Identity, bool, str | None]:
    """Create or complete the store. Return its identity, whether it is new, and the operator."""
    operators = ensure_operators(context)
    public_key = operators[0] if operators else None
    return *initialize_store(context.repository, context.runtime, operators), public_key


def has_store(context: Context) -> bool:
    """Return whether `init` has run in this repository."""
    return os.path.exists(os.path.join(context.repository.store_dir, JOURNAL_FILE))


def ensure_store(context: Context) -> None:
    """Run `init` if this repository has no store yet."""
    if not has_store(context):
        _create_store(context)


def _add_remotes(context: Context, new_remotes: tuple[str, ...]) -> tuple[str, ...]:
    """Add remotes to the settings, and return all configured remotes."""
    store_dir = context.repository.store_dir
    settings = config.load_config(store_dir)
    if not new_remotes:
        return settings.remotes
    resolved = find_remotes(context.space.objects.git, new_remotes, settings.prefix, context.cwd)
    names = (remote.location for remote in resolved if remote.name in new_remotes)
    combined = tuple(dict.fromkeys((*settings.remotes, *names)))
    config.update_config(store_dir, remotes=combined)
    return combined
