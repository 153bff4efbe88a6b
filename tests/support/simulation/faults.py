"""What happens to devices, to their network and to their trust."""

from __future__ import annotations

import copy
import json
import shutil
from random import Random

from waggle import Space
from waggle.core.log.format.line import encode_body
from waggle.core.log.journal.journal import PendingLine

from .acts import WORK
from .promises import FORGED_TEXT, Memory, read_accepted, read_shown_tasks
from .world import Device, World

DAY_S = 86_400
HUB = "a"
STRANGER = "stranger"
FORGERIES = 8
"""Of several copies of an entry, the one with the smallest id is the likeliest to be used."""


def pick_other(world: World, user: str, rng: Random) -> Device:
    return rng.choice([device for name, device in world.devices.items() if name != user])


def _pick_known(world: World, user: str, space: Space, rng: Random) -> Device:
    """Return another device, most likely one from which many entries have arrived."""
    accepted = read_accepted(space)
    others = [device for name, device in world.devices.items() if name != user]
    weights = [1 + accepted.get(device.replicas[-1], 0) ** 2 for device in others]
    return rng.choices(others, weights)[0]


# --- the network ---------------------------------------------------------------------------------


def sync_logs(world: World, user: str, space: Space, _rng: Random | None = None) -> None:
    space.sync()
    if world.devices[user].is_online:
        world.oracle.record_push(user)


def sync_everyone(world: World) -> None:
    names = list(world.devices)
    for name in names + names[:-1]:
        with world.use(name) as space:
            sync_logs(world, name, space)


def toggle_network(world: World, user: str, _rng: Random) -> None:
    world.devices[user].is_online ^= True


# --- processes and disks -------------------------------------------------------------------------


def kill_worker(world: World, user: str, rng: Random) -> None:
    """Kill the worker of `user` at some point of its next rounds."""
    worker = world.devices[user].worker
    if worker is not None:
        worker.process.reads_until_kill = rng.randrange(60)
        world.step_worker(user, 2)
        world.kill_worker(user)


def pass_days(world: World, _user: str, rng: Random) -> None:
    world.clock.advance(rng.choice([1, 1, 1, 2, 40]) * DAY_S)


def delete_caches(world: World, user: str, space: Space, _rng: Random) -> None:
    read_shown_tasks(space)  # reading an open question fetches entries, which change what is shown
    before = read_shown_tasks(space)
    for name in ("branch.json", "states/branch.json", "shown.json", "refreshed.json"):
        (world.root / user / ".git/waggle" / name).unlink(missing_ok=True)
    space.rebuild()
    after = read_shown_tasks(space)
    changed = [
        (before.get(task), shown) for task, shown in after.items() if before.get(task) != shown
    ]
    world.oracle.require("caches-change-nothing", not changed, str(changed))


def back_up_clone(world: World, user: str, _rng: Random) -> None:
    with world.use(user) as space:
        place = world.oracle.mark(user, space).places[0]
        world.backups[user] = (place, copy.deepcopy(world.oracle.memories[user]))
    world.shut_down(user)
    world.copy_directory(user, f"{user}.backup")


def restore_clone(world: World, user: str, rng: Random) -> None:
    """Restore the last backup of the clone, or else move it to another disk."""
    if user not in world.backups:
        back_up_clone(world, user, rng)
    world.shut_down(user)
    (former, had), world.oracle.memories[user] = world.backups.pop(user)
    # A file system may give the same inode to a file that replaces a deleted one.
    (world.root / user).rename(world.root / "old")
    world.copy_directory(f"{user}.backup", user)
    shutil.rmtree(world.root / "old")
    with world.use(user) as space:
        world.oracle.follow_copies(user, space, former, had)
        # Entries move to the new log, which is no loss that would excuse a changed answer.
        # What a distrust decision takes from the rest of the former log is one.
        world.oracle.memories[user].accepted[former] = read_accepted(space).get(former, 0)
        world.devices[user].replicas.append(world.oracle.mark(user, space).places[0][0])


def replace_clone(world: World, user: str, _rng: Random) -> None:
    """Delete the clone, with whatever it has not synced, and start again with a new one."""
    world.shut_down(user)
    shutil.rmtree(world.root / user)
    world.oracle.memories[user] = Memory()
    world.clone(user)


def back_up_remote(world: World, _user: str, _rng: Random) -> None:
    world.copy_directory("hub.git", "hub.backup")


def restore_remote(world: World, _user: str, _rng: Random) -> None:
    world.copy_directory("hub.backup", "hub.git")
    world.oracle.record_rollback()


# --- trust ---------------------------------------------------------------------------------------


def trust_others(world: World, user: str, space: Space, _rng: Random | None = None):
    """Trust every identity that any user's device has had, apart from this device's present one."""
    own = world.devices[user].replicas[-1]
    replicas = [replica for device in world.devices.values() for replica in device.replicas]
    first, *others = (replica for replica in replicas if replica != own)
    return space.members.trust(first, others, operator=True, reason="mine")


def trust_everyone(world: World) -> None:
    for name in world.devices:
        with world.use(name) as space:
            trust_others(world, name, space)
    sync_everyone(world)


def connect_through_hub(world: World) -> None:
    """Connect one device with all the others, as the manual says. They do not name each other."""
    world.oracle.hub = HUB
    hub = world.devices[HUB].replicas[-1]
    for name in world.devices:
        with world.use(name) as space:
            if name == HUB:
                trust_others(world, name, space)
            else:
                space.members.trust(hub, operator=True)
    sync_everyone(world)


def restore_trust(world: World) -> None:
    """Trust everyone, and follow the advice that a device gets if it still may not write."""
    trust_everyone(world)
    if not _list_cut_off_devices(world):
        return
    world.oracle.count("trust needs a second round")
    for name, device in world.devices.items():
        own = device.replicas[-1]
        with world.use(name) as space:
            if any(own in note for note in trust_others(world, name, space).notes):
                space.members.trust(own, reason="none is left")
    sync_everyone(world)
    cut_off = _list_cut_off_devices(world)
    world.oracle.require("trust-returns", not cut_off, f"{cut_off} still cannot write")


def _list_cut_off_devices(world: World) -> list[str]:
    names = []
    for name in world.devices:
        with world.use(name) as space:
            if world.oracle.find_cut_off_end(space) is not None:
                names.append(name)
    return names


def distrust_device(world: World, user: str, space: Space, rng: Random) -> None:
    other = _pick_known(world, user, space, rng)
    world.oracle.doubted_users.add(other.name)
    _change_trust(world, space, other.replicas[-1])
    world.oracle.record_act(user, space, "distrust", "*")


def cut_off_device(world: World, user: str, space: Space, rng: Random) -> None:
    """A laptop is stolen. What has arrived from it so far stays accepted."""
    other = _pick_known(world, user, space, rng)
    replica = other.replicas[-1]
    last = read_accepted(space).get(replica, 0)
    _change_trust(world, space, replica, after=last)
    if len(other.replicas) > 1 or not last:  # its operator has signed in other logs too
        world.oracle.doubted_users.add(other.name)
        world.oracle.record_act(user, space, "distrust", "*")


def _change_trust(world, space, replica, **options) -> None:
    """Distrust `replica`, and check that the command names each decision that this undoes."""
    before = _read_chosen_answers(space)
    rejections = world.oracle.list_shown_rejections(space)
    result = space.members.distrust(replica, reason="lost", **options)
    after = _read_chosen_answers(space)
    report = json.dumps(result.to_dict())
    for task, answer in before.items():
        if after.get(task) != answer:
            world.oracle.count("distrust reopens a decision")
            world.oracle.require("reopened-listed", task in report, f"{task[:8]} is not")
    lapsed = {item.task for item in result.lapsed_rejections}
    for candidate in rejections.keys() - world.oracle.list_shown_rejections(space).keys():
        world.oracle.count("distrust ends a rejection")
        is_listed = rejections[candidate] in lapsed
        world.oracle.require("reopened-listed", is_listed, f"{candidate[:8]} is not")


def _read_chosen_answers(space: Space) -> dict[str, str]:
    chosen = {}
    for task in space.task.list(all=True).tasks:
        # `choose` may fetch, and what arrives then is not the work of the trust command.
        answers = space.show(task.id).answers if task.answer else None
        if answers and answers.chosen:
            chosen[task.id] = answers.chosen.conclusion
    return chosen


def retire_device(world: World, user: str, space: Space, rng: Random) -> None:
    space.members.retire(pick_other(world, user, rng).replicas[-1])
    world.oracle.record_act(user, space, "retire", WORK)


# --- other writers -------------------------------------------------------------------------------


def forge_answers(world: World, user: str, space: Space, _rng: Random) -> None:
    """Let a stranger push entries that claim to be copies of the answers on this device."""
    with space.stored() as local:
        accepted = local.get_accepted_entries()
        links = [link for replica in read_accepted(space) for link in accepted.iter_links(replica)]
    lines = []
    for link in links:
        fields = json.loads(link.line)
        if fields.pop("kind") == "candidate.publish" and len(fields.get("text", "")) == 1:
            del fields["at"]
            by = fields.pop("by")
            was = fields.pop("was", link.id)
            body = encode_body("candidate.publish", by, fields | {"text": FORGED_TEXT}, was=was)
            lines.append(body)
    if lines and world.devices[user].is_online:  # otherwise the remote is hidden from everyone
        _push_as_stranger(world, list(dict.fromkeys(lines))[:4] * FORGERIES)
        space.sync()


def _push_as_stranger(world: World, lines: list[bytes]) -> None:
    if not (world.root / STRANGER).exists():
        world.create_store(STRANGER)
    with world.open_space(STRANGER, world.start_process(STRANGER)) as stranger:
        with stranger.stored() as local:
            local.write([PendingLine(line) for line in lines])
        stranger.sync()


def write_unknown_entry(world: World, user: str, space: Space, _rng: Random) -> None:
    """Write what a later version might: an entry of a new kind that must be understood."""
    line = encode_body("future.hold", {"name": "user"}, {"critical": True})
    with space.stored() as local:
        local.write([PendingLine(line)])
    world.oracle.unknown_entries.append(world.oracle.mark(user, space))
