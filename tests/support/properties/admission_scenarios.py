"""Generated logs with forks and trust decisions, and stores that receive them."""

from __future__ import annotations

from random import Random

from msgspec import Struct
from tests.conftest import World
from tests.support.properties.log_delivery import OPERATORS, LogCourier
from tests.support.properties.worlds import EntryGenerator, Log

from waggle.base.utils.clock import DRIFT_MS_MAX
from waggle.core.log.journal import config
from waggle.core.log.view.trust import TrustDecision


class Scenario(Struct, frozen=True):
    """Logs that contain every reason for not admitting an entry."""

    logs: tuple[Log, ...]
    """A forked replica has more than one."""
    decisions: tuple[TrustDecision, ...]
    """The valid trust decisions."""
    rulings: frozenset[tuple[str, int]]
    trusted: str | None
    """The only replica that is trusted without a decision, or None if all are."""
    now_ms: int


def generate_scenario(seed: int) -> Scenario:
    random = Random(seed)
    generator = EntryGenerator(random, decisions=random.choice((3, 9)))
    for _ in range(random.randrange(20, 60)):
        generator.step()
        log = random.choice(generator.logs)
        if random.random() < 0.1 and log.ids and len(generator.logs) < 6:
            generator.logs.append(log.branch(random.randrange(len(log.ids))))
        if random.random() < 0.1:
            log.at = max(log.at, (generator.now_ms + DRIFT_MS_MAX * random.choice((1, 2, 3))) << 16)
    return Scenario(
        tuple(log for log in generator.logs if log.ids),
        tuple(generator.valid_decisions),
        frozenset(generator.valid_rulings),
        random.choice((None, generator.logs[0].replica)),
        generator.now_ms,
    )


def make_courier(world: World, name: str, scenario: Scenario) -> LogCourier:
    if scenario.trusted is None:
        return LogCourier(world, name)
    strict = config.Config(operators=OPERATORS, trust="listed", trusted=(scenario.trusted,))
    return LogCourier(world, name, strict)
