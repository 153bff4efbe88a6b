"""Whatever a team does and wherever a round is killed, nothing is lost and there is a way forward.

The simulation itself refuses a push that would discard a person's commit.
"""

import random
from collections import Counter

import pytest
from tests.support.fast_tier import mark_slow_seeds
from tests.support.forge.pull_simulation import PullSimulation

from waggle.forge.pull_model import ObservedPull
from waggle.workqueue.scheduling.retries import CLOSED_PULLS_MAX
from waggle.workqueue.settings.forge_settings import NEEDS_HUMAN_LABEL, ForgeSettings

PASSES_MAX = 6


def settle(simulation: PullSimulation) -> None:
    for _ in range(PASSES_MAX):
        if not (actions := simulation.plan()):
            return
        for action in actions:
            simulation.apply(action)
    assert simulation.plan() == ()


def is_sent(simulation: PullSimulation, text: str) -> bool:
    return any(text in item.text for entry in simulation.feedback for item in entry.comments)


def check_comments(simulation: PullSimulation, observed: ObservedPull) -> None:
    """Check that each comment has reached an agent, or that waggle has said why it has not."""
    record = simulation.records[observed.pull.number]
    answers = " ".join(simulation.comments[observed.pull.number].values())
    if record.state == "merged" or record.withdrawn:
        return
    for index, review in enumerate(observed.reviews):
        approvers = {item.author for item in observed.reviews[index:] if item.state == "approved"}
        is_command = review.body.startswith("/waggle")
        is_withdrawn = (
            review.state in {"approved", "changes_requested"} and review.author in approvers
        )
        if is_withdrawn or is_sent(simulation, review.id):
            continue
        if record.state == "closed":
            assert review.id in record.reason
        elif record.taken_over and not record.shared:
            assert "leaves this pull request to you" in answers
        elif is_command or review.state == "changes_requested":
            assert NEEDS_HUMAN_LABEL in observed.pull.labels
            assert "needs a person" in answers
        else:
            is_explained = "do not start a revision" in answers
            assert is_explained or record.review == "approved" or record.needs_human


def check_way_forward(simulation: PullSimulation, number: int) -> None:
    """Check that following waggle's advice gets a new request revised and pushed."""
    pull = simulation.pulls[number].pull
    simulation.dropped.discard(pull.branch)
    simulation.unlabelled.discard(pull.branch)
    if pull.base != "main":
        simulation.act(number, "toggle base")
    simulation.act(number, "command")
    request = simulation.pulls[number].reviews[-1].id
    for _ in range(4):
        for event in ("remove needs-human", "revise"):
            settle(simulation)
            simulation.act(number, event)
    settle(simulation)
    assert is_sent(simulation, request)
    assert simulation.candidates[pull.branch] not in simulation.list_pending()
    assert simulation.records[number].candidate == simulation.candidates[pull.branch]
    assert (simulation.records[number].needs_human, simulation.pulls[number].pull.labels) == (
        "",
        (),
    )


@pytest.mark.parametrize("seed", mark_slow_seeds(60, fast=10))
def test_random_team_events(seed: int) -> None:
    rng = random.Random(seed)
    settings = ForgeSettings(
        kind="gitea",
        url="https://forge.test",
        repository="a/b",
        max_pull_requests=rng.randint(1, 3),
        ci_rounds=rng.randint(0, 2),
        review_rounds=rng.randint(1, 3),
    )
    simulation = PullSimulation(settings)
    for _ in range(rng.randint(10, 150)):
        simulation.act_as_others(rng)
        if rng.random() < 0.5:  # the round is killed
            actions = simulation.plan()
            for action in actions[: rng.randint(0, len(actions))]:
                simulation.apply(action)
        else:
            settle(simulation)
            for number, observed in simulation.pulls.items():
                assert simulation.records[number].state == observed.pull.state
                check_comments(simulation, observed)
        assert len(simulation.list_open()) <= settings.max_pull_requests
    settle(simulation)
    for observed in simulation.list_open():
        check_way_forward(simulation, observed.pull.number)
    revised = {
        (item.pull, item.resets, item.source, item.candidate) for item in simulation.feedback
    }
    for (*_, source), rounds in Counter(item[:3] for item in revised).items():
        assert rounds <= (settings.ci_rounds if source == "ci" else settings.review_rounds)
    closed = (item for item in simulation.records.values() if item.state == "closed")
    rejections = Counter(item.task for item in closed if not item.withdrawn)
    assert max(rejections.values(), default=0) <= CLOSED_PULLS_MAX
