"""Create the store, for `init` and for the commands that work without it."""

from __future__ import annotations

from waggle.base.utils import local_files
from waggle.core.log.journal import operator_key
from waggle.core.log.journal.identity import Identity
from waggle.core.log.store_creation import initialize_store
from waggle.interfaces.commands.context import Context


def ensure_operators(context: Context) -> tuple[str, ...]:
    """Return the caller's public key, created if necessary, or nothing for an agent in a race."""
    if context.in_race:
        return ()
    return (operator_key.ensure_public_key(context.environ, context.runtime.entropy(32)),)


def create_store(context: Context) -> tuple[Identity, bool, str | None]:
    """Create or complete the store. Return its identity, whether it is new, and the operator."""
    operators = ensure_operators(context)
    public_key = operators[0] if operators else None
    return *initialize_store(context.repository, context.runtime, operators), public_key


def has_store(context: Context) -> bool:
    """Return whether `init` has run in this repository."""
    return local_files.JOURNAL.exists(context.repository.store_dir)


def ensure_store(context: Context) -> None:
    """Run `init` if this repository has no store yet."""
    if not has_store(context):
        create_store(context)
