"""The commands that create, move and restore the ledger."""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import Annotated

from waggle.base.errors import WaggleError
from waggle.base.git.remote_errors import redact_credentials
from waggle.base.utils.text import (
    format_count,
    sanitize_line,
)
from waggle.core.ledger import factory
from waggle.core.ledger.base import (
    LOCAL_ADDRESS,
    WHAT_IS_STORED,
    describe_lone_ledger,
    format_ledger_command,
)
from waggle.core.ledger.git_backend import GitLedger
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.effects.effects import LedgerLocation
from waggle.interfaces.commands.operation import arg, operation, opt


def _format_ledger_address(result: LedgerLocation) -> Iterator[str]:
    yield (
        "The ledger, which records the effects that have run and the locks, is at "
        f"{sanitize_line(redact_credentials(result.at))}{result.note}."
    )


@operation(
    "ledger init", example="waggle ledger init", show=_format_ledger_address, consistency="strong"
)
def ledger_init(
    context: Context,
    at: Annotated[
        str,
        arg(
            "[WHERE]",
            "a git remote, etcd://HOST:2379, or . for this clone alone (default: where a ledger "
            "exists, or else the log's remote, or else origin)",
        ),
    ] = "",
    *,
    gone: Annotated[
        bool,
        opt(
            "the previous ledger is lost for good, or there never was one; keep the effects that "
            "this device knows of, although any other could run again"
        ),
    ] = False,
) -> LedgerLocation:
    """Create the project's ledger, and store its address.

    Only effects, locks, `task take --exclusive` and `choose --final` need a ledger. They are
    refused in a clone that has a git remote, until this command has named a place. Other clones
    find a ledger on origin or on the log's remote by themselves. It is safe to repeat this command.

    The ledger holds the keys and the output of effects. Creating it does not share the log. In a
    repository without any remote, the ledger is created automatically.

    WHERE is refused if it lacks effects of the previous ledger, or if waggle cannot find that out.
    """
    if gone and not at:
        raise WaggleError(
            "usage",
            "no ledger was created, because `--gone` needs the place of the new one",
            f"Run `{format_ledger_command(context.space_name, 'init', 'WHERE', '--gone')}`.",
        )
    planned = factory.open_ledger(context.space, at)
    place = planned.address
    note = ""
    if isinstance(planned, GitLedger) and factory.is_shared(planned):
        if url := planned.find_url():
            note = f" ({url})"
        if not planned.has_local_copy() and planned.fetch_unverified_tip() is None:
            if not at:
                _confirm_creation(context, redact_credentials(place) + note)
            note += f". {WHAT_IS_STORED.removesuffix('.')}"
    ledger = factory.init_ledger(context.space, at, is_previous_gone=gone)
    return LedgerLocation(at=ledger.address, note=note)


def _confirm_creation(context: Context, place: str) -> None:
    """In a terminal, ask before a ledger is created at a `place` that the user has not typed."""
    question = f"There is no ledger at {place} yet. {WHAT_IS_STORED}\nCreate it there?"
    if context.interactive and not context.confirm(question):
        raise WaggleError(
            "environment",
            f"no ledger was created, because you did not choose {place} for it",
            f"{describe_lone_ledger(context.space_name)} Otherwise give the URL of a private "
            f"repository, with `{format_ledger_command(context.space_name, 'init', 'URL')}`.",
        )


@operation(
    "ledger move",
    example="waggle ledger move etcd://10.0.0.5:2379",
    show=_format_ledger_address,
    consistency="strong",
)
def ledger_move(
    context: Context,
    to: Annotated[str, arg("WHERE", "a git remote, etcd://HOST:2379, or . for this clone alone")],
) -> LedgerLocation:
    """Move the ledger to another location.

    If another device has already moved it, this points this device at the new location.
    """
    count = factory.move_ledger(context.space, to)
    note = (
        f". It has {format_count(count, 'entry')}. Other devices learn of the move when they next "
        "use it"
    )
    return LedgerLocation(at=LOCAL_ADDRESS if to == os.curdir else to, note=note)


@operation(
    "ledger restore",
    example="waggle ledger restore",
    show=_format_ledger_address,
    consistency="strong",
)
def ledger_restore(context: Context) -> LedgerLocation:
    """Restore a deleted or rolled-back ledger.

    The ledger is restored from this device's copy. An effect that is done in either copy stays
    done. Any other effect on which the copies differ is marked as in doubt. This also takes over a
    ledger that a distrusted device wrote last, for which no copy is needed.
    """
    ledger = factory.open_ledger(context.space)
    difference_count = factory.restore_ledger(context.space)
    return LedgerLocation(
        at=ledger.address,
        note=(
            f". It was restored, and {format_count(difference_count, 'entry')} differed between "
            "its copies. An effect that only another device knows of could still run again, so "
            "first run this command on every other device that has run effects. To see whether an "
            "effect is now in doubt, run `waggle effects`"
        ),
    )
