"""A device that only the daemon feeds shows the states that the worker's device shows."""

from random import Random

from tests.support.simulation import actors, faults, live
from tests.support.simulation.scenarios import start_world
from tests.support.simulation.world import ROUNDS_MAX

__all__ = ["start_world"]


def read_stages(world, name):
    return [
        "unknown" if task.unknown else task.stage
        for task in world.get_space(name).task.list(all=True).tasks
    ]


def fetch_candidates(world, name):
    """Bring `name` the files of all candidates, but neither the target nor a new snapshot."""
    world.get_space("a").sync()
    with world.get_space(name).stored() as local:
        local.objects.git.run("fetch", "-q", str(world.root / "a"), "+refs/waggle/*:refs/other/*")


def test_a_laptop_shows_the_states_of_the_worker(start_world):
    world = start_world()
    server = world.get_space("a")
    first = server.task.add("write good to f0.py")
    second = server.task.add("write good to f1.py", depends=[first.task.id], review=True)
    for _ in range(ROUNDS_MAX):
        actors.run_worker(world, "a", rounds=1)
        if read_stages(world, "a") == ["landed", "in review"]:
            break
    world.kill_worker("a")

    live.send_between_all(world)
    assert read_stages(world, "b") == ["landed", "unknown"]
    assert "has not arrived" in world.get_space("b").task.show(second.task.id).queue_reason
    fetch_candidates(world, "b")
    assert read_stages(world, "b") == ["landed", "in review"]
    summary = world.get_space("b").status().work
    assert (summary.to_land, len(summary.for_you)) == (0, 1)

    # A fetch shows that the landing is lost, and readers must not take it for one to come.
    faults.restore_remote(world, "a", Random(0))
    for name in "ab":
        world.get_space(name).next()
        faults.delete_caches(world, name, world.get_space(name), Random(0))
        assert read_stages(world, name)[0] == "on hold"
