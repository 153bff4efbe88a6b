"""The commands that create, move and restore the ledger."""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import Annotated

from waggle.base.git.remote_errors import redact_credentials
from waggle.base.utils.text import (
    format_count,
    sanitize_line,
)
from waggle.core.ledger import factory
from waggle.core.ledger.base import LOCAL_ADDRESS
from waggle.core.ledger.git_backend import GitLedger
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.effects.effects import LedgerLocation
from waggle.interfaces.commands.operation import arg, operation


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
) -> LedgerLocation:
    """Create the project's ledger, and store its address.

    Only effects, locks, `task take --exclusive` and `choose --final` need a ledger. They are
    refused in a clone that has a git remote, until this command has named a place. Other clones
    find a ledger on origin or on the log's remote by themselves. It is safe to repeat this command.

    The ledger holds the keys and the output of effects. Creating it does not share the log. In a
    repository without any remote, the ledger is created automatically.
    """
    ledger = factory.init_ledger(context.space, at)
    note = ""
    if isinstance(ledger, GitLedger) and (url := ledger.find_url()):
        note = f" ({url})"
    return LedgerLocation(at=ledger.address, note=note)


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
            "its copies. To see whether an effect is now in doubt, run `waggle effects`"
        ),
    )
