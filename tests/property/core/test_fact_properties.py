"""Property tests for facts: any entries, in any order of arrival, match the oracle."""

from __future__ import annotations

import tempfile
from collections.abc import Iterable
from hashlib import blake2b
from random import Random

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule
from tests.support.state.fact_oracle import FactOracle, Pair, get_value

from waggle.core.log.format.entry import Agent, Entry
from waggle.core.log.view.view import View
from waggle.core.state.facts import (
    FACT_FOLD,
    FACTS,
    Fact,
    FactAssert,
    FactBody,
    FactRetract,
    search_facts,
)

REPLICAS = ("0a" * 16, "0b" * 16, "0c" * 16)
AGENTS = (Agent(name="ann"), Agent(name="bob", model="m"))
UNKNOWN_ID = "ef" * 32
ENTITIES = st.sampled_from(("db", "web server"))
ATTRIBUTES = st.sampled_from(("host", "port"))
VALUES = ("", "one", "two", "One-two two_one", "\u00dcber 1\u20442", "\0 \U0001f41d x")
QUERIES = st.sampled_from(
    (
        "one",
        "ONE",
        "o",
        "two one",
        "one-two",
        "uber",
        "\u00fcb",
        "db one",
        "web",
        "serv host",
        "1",
        "y",
    )
)
REPLICA_INDEXES = st.integers(0, len(REPLICAS) - 1)
SEEDS = st.integers(0, 2**32 - 1)


def list_ids(facts: Iterable[Entry | Fact]) -> list[str]:
    return [item.id for item in facts]


class Replica:
    """One replica: its log's clock, the entries it has received, and its view."""

    def __init__(self, name: str, directory: str) -> None:
        self.name = name
        self.at = 0
        self.written = 0
        self.received: dict[str, Entry] = {}
        self.view = View(directory, name, (FACT_FOLD,), frozenset())
        self.view.db.execute("PRAGMA synchronous=OFF")

    def receive(self, batch: list[Entry]) -> None:
        self.received.update((entry.id, entry) for entry in batch)
        with self.view.transaction():
            self.view.fold_entries(batch)

    def append(self, by: Agent, body: FactBody, now: int) -> Entry:
        self.at, self.written = max(self.at + 1, now), self.written + 1
        name = blake2b(f"{self.name} {self.written}".encode(), digest_size=32).hexdigest()
        entry = Entry(id=name, replica=self.name, seq=self.written, at=self.at, by=by, body=body)
        self.receive([entry])
        return entry


class FactMachine(RuleBasedStateMachine):
    """Replicas that record facts and receive each other's in any order, with duplicates."""

    def __init__(self) -> None:
        super().__init__()
        self.directory = tempfile.TemporaryDirectory()
        self.replicas = [Replica(name, self.directory.name) for name in REPLICAS]
        self.all_entries: list[Entry] = []
        self.now = 1 << 16
        self.touched = self.replicas[0]
        """The replica that is compared with the oracle next."""

    @initialize(seed=SEEDS)
    def seed_random(self, seed: int) -> None:
        self.random = Random(seed)

    def build_oracle(self, replica: Replica) -> FactOracle:
        """Return the oracle for the entries that `replica` has."""
        return FactOracle(replica.received.values())

    # --- actions ----------------------------------------------------------------------------------

    @rule(
        which=REPLICA_INDEXES,
        by=st.sampled_from(AGENTS),
        pair=st.tuples(ENTITIES, ATTRIBUTES),
        value=st.sampled_from((None, *VALUES)),
        over=st.sampled_from(("own", "all", "any", "none")),
    )
    def write_fact(self, which: int, by: Agent, pair: Pair, value: str | None, over: str) -> None:
        self.now += self.random.randrange(3)
        replica = self.touched = self.replicas[which]
        heads = self.build_oracle(replica).get_heads(pair)
        superseded = {
            "own": [item.id for item in heads if item.writer == f"{replica.name}/{by.name}"],
            "all": [item.id for item in heads],
            # Ids from other registers, not yet received or nonexistent must all be harmless.
            "any": self.random.choices(
                [*(item.id for item in self.all_entries[-20:]), UNKNOWN_ID], k=3
            ),
            "none": [],
        }[over]
        entity, attribute = pair
        body: FactBody = FactRetract(
            entity=entity, attribute=attribute, supersedes=tuple(superseded)
        )
        if value is not None:
            body = FactAssert(
                entity=entity, attribute=attribute, value=value, supersedes=tuple(superseded)
            )
        self.all_entries.append(replica.append(by, body, self.now))

    @rule(which=REPLICA_INDEXES, many=st.integers(1, 12))
    def deliver(self, which: int, many: int) -> None:
        replica = self.touched = self.replicas[which]
        if self.all_entries:
            replica.receive(self.random.choices(self.all_entries, k=many))

    @rule(which=REPLICA_INDEXES)
    def rebuild(self, which: int) -> None:
        """Fold everything again in a different order."""
        replica = self.touched = self.replicas[which]
        before = replica.view.compute_digest()
        with replica.view.transaction():
            replica.view.clear()
            replica.view.fold_entries(
                self.random.sample([*replica.received.values()], len(replica.received))
            )
        assert replica.view.compute_digest() == before

    # --- reads ------------------------------------------------------------------------------------

    @rule(which=REPLICA_INDEXES, words=QUERIES)
    def search_facts(self, which: int, words: str) -> None:
        replica = self.replicas[which]
        model, hits = self.build_oracle(replica), search_facts(replica.view.db, words, 1000)
        assert {hit.fact.id for hit in hits} == model.search(words)
        contested = {hit.fact.id for hit in hits if hit.conflict}
        assert contested == {
            hit.fact.id
            for hit in hits
            if (hit.fact.entity, hit.fact.attribute) in model.list_conflicts()
        }

    @rule(which=REPLICA_INDEXES, entity=ENTITIES, aside=st.integers(-1, 1))
    def read_as_of(self, which: int, entity: str, aside: int) -> None:
        """Read as of some fact's timestamp, or just before or after it."""
        replica = self.replicas[which]
        stamps = [item.at for item in replica.received.values()]
        as_of = self.random.choice([*stamps, self.now]) + aside
        model = self.build_oracle(replica)
        pairs = [pair for pair in model.list_registers() if pair[0] == entity]
        expected = [list_ids(model.get_heads(pair, as_of)) for pair in pairs]
        registers = FACTS.read_registers(replica.view.db, entity, as_of=as_of).values()
        assert [list_ids(item.heads) for item in registers] == [
            heads for heads in expected if heads
        ]

    @invariant()
    def matches_oracle(self) -> None:
        db, model = self.touched.view.db, self.build_oracle(self.touched)
        for pair in model.list_registers():
            history = model.get_history(pair)
            facts = FACTS.list_history(db, *pair)
            assert list_ids(facts) == list_ids(history)
            assert [item.value for item in facts] == [*map(get_value, history)]
            assert [item.until for item in facts] == [*map(model.get_superseded_at, history)]
            assert list_ids(FACTS.list_history(db, *pair, limit=2)) == list_ids(history)[:2]
            heads = [list_ids(item.heads) for item in FACTS.read_registers(db, *pair).values()]
            assert heads == ([list_ids(model.get_heads(pair))] if model.get_heads(pair) else [])
        conflicts = FACTS.list_conflicts(db)
        assert [
            (item.latest_head.entity, item.latest_head.attribute) for item in conflicts
        ] == model.list_conflicts()
        assert FACTS.count_conflicts(db) == len(model.list_conflicts())

    def teardown(self) -> None:
        """Check that all replicas agree once they have all entries."""
        for n, replica in enumerate(self.replicas):
            order = self.all_entries[:: (-1) ** n]
            for start in range(0, len(order), 3):
                replica.receive(order[start : start + 3])
        digests = {replica.view.compute_digest() for replica in self.replicas}
        search_results = {
            tuple(hit.fact.id for hit in search_facts(replica.view.db, "one", 1000))
            for replica in self.replicas
        }
        for replica in self.replicas:
            replica.view.close()
        self.directory.cleanup()
        assert len(digests) == 1
        assert len(search_results) == 1


TestFactMachine = FactMachine.TestCase
TestFactMachine.settings = settings(stateful_step_count=40)
