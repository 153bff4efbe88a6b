"""A device that only the daemon feeds shows the states that the worker's device shows."""

from random import Random

from tests.support.simulation import actors, faults, live
from tests.support.simulation.scenarios import start_world
from tests.support.simulation.world import ROUNDS_MAX

from waggle.core.state.prompts import is_cut_short, load_full_prompt
from waggle.core.state.tasks import find_task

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
    assert (
        "have not reached this device"
        in world.get_space("b").task.show(second.task.id).queue_reason
    )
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


def test_a_long_prompt_that_arrived_live_is_read_from_a_trusted_restored_device(start_world):
    world = start_world()
    prompt = "word " * 20_000
    task = world.get_space("b").task.add("Long", prompt=prompt, answer=True).task.id
    live.send_between_all(world)
    faults.restore_clone(world, "b", Random(0))

    def read_prompt():
        with world.get_space("a").stored() as local:
            return load_full_prompt(local, find_task(local.refresh_view(), task))

    faults.sync_everyone(world)
    assert is_cut_short(read_prompt()), "nothing proves that an untrusted copy has the same file"
    faults.trust_everyone(world)
    assert read_prompt().strip() == prompt.strip()
