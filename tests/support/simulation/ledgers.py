"""A remote that changes its address, and the user who follows the ledger's errors."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from waggle import Space, WaggleError

from .world import World

INIT_ADVICE = "ledger.init('origin')"
GONE_ADVICE = "ledger.init('origin', gone=True)"
RESTORE_ADVICE = "ledger.restore"


def follow_ledger_advice(world: World, user: str, space: Space, call: Callable[[], object]) -> None:
    """Make `call`, and repeat it after each repair of the ledger that its error advises."""
    repairs = {
        # The remote has moved, and has also lost a part of the ledger.
        GONE_ADVICE: ("the ledger is restored", lambda: space.ledger.init("origin", gone=True)),
        RESTORE_ADVICE: ("the ledger is restored", space.ledger.restore),
        INIT_ADVICE: ("a new address is accepted", lambda: space.ledger.init("origin")),
    }

    def call_with_repairs(action):
        try:
            action()
        except WaggleError as error:
            advice = next((advice for advice in repairs if advice in error.next_step), None)
            if advice is None:
                raise
            world.log(f"    {user} follows the advice: {error.message}. {error.next_step}")
            situation, repair = repairs.pop(advice)
            world.oracle.count(situation)
            call_with_repairs(repair)  # a ledger can have both problems
            call_with_repairs(action)

    call_with_repairs(call)


def move_remote(world: World, _user: str, rng: Random) -> None:
    """Give the remote a new address on all devices. Some users see the ledger's error now."""
    world.move_remote()
    for name in world.devices:
        if rng.random() < 0.5:
            accept_address(world, name)


def accept_address(world: World, user: str) -> None:
    with world.use(user) as space:
        follow_ledger_advice(world, user, space, space.effects)


def pay_on_mirror(world: World, user: str, _rng: Random) -> None:
    """Point one device at a copy of the remote for one payment, while the others stay.

    The error's advice is only for a remote to which all devices have moved, so nobody follows it.
    """

    def pay():
        world.oracle.require("no-mirror", holds=False, text=f"{user} pays on a mirror")

    world.copy_directory("hub.git", "mirror.git")
    world.set_address(user, "../mirror")
    with world.use(user) as space:
        space.once("pay-on-mirror", pay)
    world.set_address(user, world.address)
