"""Whatever people do and wherever a round is killed, the planner converges and the caps hold."""

import random
from collections import Counter

import pytest
from tests.support.forge.pull_simulation import PullSimulation

from waggle.workqueue.scheduling.scheduler import CLOSED_PULLS_MAX
from waggle.workqueue.settings.forge_settings import ForgeSettings

PASSES_MAX = 4


@pytest.mark.parametrize("seed", range(30))
def test_rounds_converge_within_the_caps(seed: int) -> None:
    rng = random.Random(seed)
    settings = ForgeSettings(
        kind="gitea",
        url="https://forge.test",
        repository="a/b",
        max_pull_requests=rng.randint(1, 3),
        ci_rounds=rng.randint(0, 2),
        review_rounds=rng.randint(0, 3),
    )
    simulation = PullSimulation(settings)
    for _ in range(120):
        simulation.act_as_others(rng)
        if rng.random() < 0.4:  # the round is killed
            actions = simulation.plan()
            for action in actions[: rng.randint(0, len(actions))]:
                simulation.apply(action)
        else:
            for _ in range(PASSES_MAX):
                for action in simulation.plan():
                    simulation.apply(action)
            assert simulation.plan() == ()
            recorded = {number: record.state for number, record in simulation.records.items()}
            assert recorded == {n: item.pull.state for n, item in simulation.pulls.items()}
        assert len(simulation.list_open()) <= settings.max_pull_requests
    revised = {(entry.pull, entry.source, entry.candidate) for entry in simulation.feedback}
    for (_, source), rounds in Counter(item[:2] for item in revised).items():
        assert rounds <= (settings.ci_rounds if source == "ci" else settings.review_rounds)
    closed = (item for item in simulation.records.values() if item.state == "closed")
    rejections = Counter(item.task for item in closed if not item.withdrawn)
    assert max(rejections.values(), default=0) <= CLOSED_PULLS_MAX
