"""Rulings that have arrived but are not applied yet, because their device's clock is ahead."""

from __future__ import annotations

from itertools import chain
from typing import cast

import msgspec

from waggle.base.utils.clock import DRIFT_MS_MAX
from waggle.core.log.format.chain import Link
from waggle.core.log.format.statements import SignedStatement, is_validly_signed
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.delegation import get_effective_operators, read_delegations
from waggle.core.log.view.trust import count_unaccepted_entries, load_scans
from waggle.core.votes.rulings import Rejection, Ruling


def find_device_with_held_decision(space: LocalSpace) -> str | None:
    """Return a device whose held entries have a ruling that is dated in the future.

    A ruling counts by its operator, even from a device without authority, such as a restored one.
    Its date is signed, so nobody can stop an effect by copying an old one.
    """
    db = space.refresh_view()
    for replica in count_unaccepted_entries(db):
        if load_scans(db)[replica].wake_timestamp:
            links = chain.from_iterable(space.updater.reader.read_histories(replica))
            if any(_is_future_ruling(space, link) for link in links):
                return replica
    return None


def _is_future_ruling(space: LocalSpace, link: Link) -> bool:
    if link.envelope.kind not in {Ruling.KIND, Rejection.KIND}:
        return False
    try:
        body = cast("SignedStatement", space.updater.decoders[link.envelope.kind](link.line))
    except msgspec.DecodeError:  # the view will skip it too
        return False
    if body.made <= space.runtime.now_ms() + DRIFT_MS_MAX:
        return False
    configured = frozenset(space.config.operators)
    passed_on = read_delegations(space.view.db, configured).passed_on.values()
    operators = get_effective_operators(space.view.db, configured)
    operators |= {grant.key for grant in passed_on}
    return body.operator in operators and is_validly_signed(body, space.name)
