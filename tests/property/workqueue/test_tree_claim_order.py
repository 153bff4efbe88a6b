"""Folding in every order finds a bug that is planted in the queue's claims on trees."""

from __future__ import annotations

from random import Random

import pytest
from tests.support.properties.fold_orders import ENTRIES, find_order_dependence
from tests.support.properties.worlds import generate_world

from waggle.workqueue.records import branch


@pytest.mark.slow
def test_a_planted_bug_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    """Plant a bug that keeps the first of two claims on a tree."""
    whole = branch._UPSERT_CLAIM  # noqa: SLF001 - a bug is planted inside
    monkeypatch.setattr(branch, "_UPSERT_CLAIM", whole.partition("DO UPDATE")[0] + "DO NOTHING")
    # Few worlds have two claims by one writer on one tree, so search until one does.
    claims = (
        generate_world(Random(seed), ENTRIES, (branch.TreeClaim,)).entries for seed in range(500)
    )
    assert any("tree_claim" in find_order_dependence(entries) for entries in claims)
