"""The laws of the forge's entries: what every device concludes from them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from random import Random

from hypothesis import given
from tests.support.properties.folded_views import SEEDS, open_folded_view
from tests.support.properties.worlds import GeneratedWorld, shuffle_into_batches, worlds
from tests.support.snapshots import trusting

from waggle.agents.records.runs import RunPlan
from waggle.workqueue.records import forge
from waggle.workqueue.records.forge_entries import (
    ForgeAccount,
    ForgeFeedback,
    ForgeLink,
    ForgePull,
    ForgeRevision,
    ForgeTask,
)

WORLDS = worlds(
    ForgeTask, ForgeAccount, ForgeLink, ForgePull, ForgeFeedback, ForgeRevision, RunPlan
)
QUERIES = (
    forge.list_accounts,
    forge.read_issue_links,
    forge.list_pulls,
    forge.list_feedback,
    forge.read_revision_runs,
)


def list_trusted(world: GeneratedWorld) -> Sequence[str]:
    return [log.replica for log in world.logs[:2]]


@given(WORLDS, SEEDS)
def test_neither_arrival_order_nor_untrusted_devices_matter(
    world: GeneratedWorld, seed: int
) -> None:
    trusted = list_trusted(world)
    own = [entry for entry in world.entries if entry.replica in trusted]
    with (
        open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as shuffled,
        open_folded_view([own]) as ordered,
    ):
        for query in QUERIES:
            assert query(trusting(shuffled.db, trusted)) == query(trusting(ordered.db, trusted))


@given(WORLDS)
def test_each_issue_has_one_task_and_a_merge_is_final(world: GeneratedWorld) -> None:
    trusted = list_trusted(world)
    with open_folded_view([world.entries]) as view:
        links, pulls = (
            forge.read_issue_links(trusting(view.db, trusted)),
            forge.read_current_pulls(trusting(view.db, trusted)),
        )
    kept = Counter(link.number for link in links.values() if link.duplicate_of is None)
    assert kept == Counter({link.number for link in links.values()})
    merged = {
        body.task
        for entry in world.entries
        if isinstance(body := entry.body, ForgePull)
        and body.state == "merged"
        and entry.replica in trusted
    }
    assert merged == {task for task, pull in pulls.items() if pull.state == "merged"}
    assert all((links[task].duplicate_of or task) in merged for task in merged & links.keys())
