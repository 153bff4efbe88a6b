"""Invitations on real git: the same workers are trusted in whatever order the entries arrive."""

from __future__ import annotations

from random import Random

import pytest
from tests.conftest import World
from tests.support.fast_tier import mark_slow_seeds
from tests.support.properties.invitations import (
    FORGED,
    NEW,
    NIGHTLY,
    OLD,
    OUTSIDER,
    SEEDS,
    encode,
    make_invite,
    sign,
    write,
)
from tests.support.properties.log_delivery import OPERATORS, LogCourier
from tests.support.properties.worlds import SPACE, START_MS, Log, key

from waggle.base.utils.clock import ENTRY_BYTES_MAX
from waggle.core.log.format.entry import Body
from waggle.core.log.format.invitations import (
    KEPT_LOGS_MAX,
    Invitation,
    Revoke,
    certify_replica,
    decode_secret,
    encode_secret,
)
from waggle.core.log.journal import config
from waggle.core.log.view.trust import Distrust, Trust
from waggle.core.log.view.trusted_ranges import read_trusted_ranges
from waggle.core.state.members import Join

UNSIGNED = {"operator": "", "signature": ""}


def make_revoke(pool: str, made: int, kept: dict[str, int], reason: str = "") -> Revoke:
    return Revoke(
        pool=pool, made=made, kept=tuple(kept.items()), reason=reason, operator="", signature=""
    )


def write_worker(log: Log, lead: Log, random: Random) -> int | None:
    """Write a log of four entries, and return the invitation with which it validly joined."""
    number = random.choice((OLD, OLD, OLD, NEW, NIGHTLY, FORGED))
    flaw = random.choice(("", "", "", "", "", "late", "copied", "second"))
    certificate = certify_replica(key(number), SPACE, (lead if flaw == "copied" else log).replica)
    first = (Join(), certificate) if flaw == "second" else (certificate, Join())
    write(log, *first, at_ms=START_MS - (499 if flaw == "late" else 500))
    # A worker's own decisions have no effect, because it has no operator's key.
    own_decisions = (
        Trust(replica=log.replica, made=99, **UNSIGNED),
        make_revoke("nightly", 99, {}),
        make_invite(log, FORGED, "ci", 99),
    )
    write(log, sign(random.choice(own_decisions), random.choice((OUTSIDER, log.number))), Join())
    return None if flaw or number == FORGED else number


@pytest.mark.parametrize("seed", mark_slow_seeds(SEEDS, fast=2))
def test_same_workers_are_trusted_in_any_arrival_order(seed: int, world: World) -> None:
    random, lead, laptop = Random(seed), Log(0), Log(1)
    is_listed = seed % 2 == 0
    workers = [Log(number) for number in range(2, 9)]
    joined = {log.replica: write_worker(log, lead, random) for log in workers}
    cuts = [{log.replica: random.randrange(5) for log in random.sample(workers, 3)} for _ in "ab"]
    banned = workers[0].replica
    invites = ((OLD, "ci", 1), (NEW, "ci", 4), (NIGHTLY, "nightly", 1))
    statements: list[Body] = [sign(make_invite(lead, *fields)) for fields in invites]
    statements += [sign(make_revoke("ci", 2, cuts[0]))]
    write(lead, *random.sample(statements, len(statements)))
    write(laptop, sign(make_revoke("ci", 3, cuts[1])), sign(make_invite(lead, FORGED, "ci", 5)))
    write(laptop, sign(Distrust(replica=banned, last=1, made=0, **UNSIGNED)))

    accepted = {replica: 4 if number or not is_listed else 0 for replica, number in joined.items()}
    for replica in (replica for replica, number in joined.items() if number == OLD):
        accepted[replica] = max(cut.get(replica, 0) for cut in cuts)
    accepted[banned] = 1
    trusted = {replica for replica, number in joined.items() if number and accepted[replica]}

    settings = config.Config(operators=OPERATORS, trust="listed" if is_listed else "first_use")
    digests = set()
    for number in range(2):
        courier = LogCourier(world, f"store{number}", settings)
        courier.deliver_all([lead, laptop, *workers], random)
        space = courier.space
        for _ in ("as delivered", "rebuilt"):
            _, heads, digest = space.compute_digest()
            assert {item: heads[item].seq if item in heads else 0 for item in joined} == accepted
            assert read_trusted_ranges(space.view.db, "").active - {""} == trusted - {banned}
            digests.add(digest)
            space.rebuild_view()
    assert len(digests) == 1


def test_no_character_of_a_secret_can_be_changed_or_dropped() -> None:
    statement = sign(make_invite(Log(0), OLD, "ci", 1))
    invitation = Invitation(space=SPACE, statement=statement, seed=key(OLD).private_bytes_raw())
    secret = encode_secret(invitation)
    assert decode_secret(secret) == invitation
    for at, character in enumerate(secret):
        changed = secret[:at] + ("B" if character == "A" else "A") + secret[at + 1 :]
        for text in (changed, secret[:at], f"{secret[:at]}é{secret[at:]}"):
            with pytest.raises(ValueError, match=r"^it (does not start|is incomplete|was changed)"):
                decode_secret(text)


def test_largest_revocation_fits_in_an_entry() -> None:
    kept = {f"{number:032x}": 2**53 for number in range(KEPT_LOGS_MAX)}
    assert len(encode(sign(make_revoke("x" * 32, START_MS, kept, "\0" * 1024)))) < ENTRY_BYTES_MAX
