"""What hostile replicas push is rejected or withheld, and reported, while honest logs sync.

Each attack arrives as it would in practice, through `waggle sync` from a bare repository. An honest
log arrives in the same sync.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from random import Random

import pytest
from tests.conftest import Forger, World, git
from tests.support.logstore.forged_logs import INVALID_LOGS, make_raw_line, make_two_histories
from tests.support.soak import IS_SOAK
from tests.support.sync.hostile import (
    ATTACKS,
    OTHER_SEED,
    REFUSED_BY_GIT,
    UNUSUAL_SEGMENTS,
    YEAR_2100,
    Scene,
    create_junk_chain,
    create_junk_refs,
    forge_compression_bomb,
)
from tests.support.sync.hostile_fixtures import read_oids, scene
from tests.support.terminal import is_harmless

from waggle.base.git.remote import UNKNOWN_REFS_MAX
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.log.storage.commit import format_log_ref
from waggle.core.log.storage.segments import SegmentReader
from waggle.core.state import tasks
from waggle.core.state.tasks import TaskAdd
from waggle.core.votes.candidates import Candidate

__all__ = ["read_oids", "scene"]


SAMPLED_ATTACKS = (
    "not signed", "not a segment", "a gap", "not UTF-8", "another replica's segment",
    "two segments swapped", "commit cut short", "commit of 4 MB", "tree of 3 MB",
)  # fmt: skip
"""One attack for each layer that rejects segments, with and without a valid start of the log."""


@pytest.mark.parametrize("name", sorted(ATTACKS.keys() - {*INVALID_LOGS, *SAMPLED_ATTACKS}))
def test_each_invalid_segment_is_rejected_for_its_reason(world: World, name: str) -> None:
    """test_forged_logs.py does the same for `INVALID_LOGS`. The next test adds git's transport."""
    space, attack = world.open_space(), ATTACKS[name]
    forger = world.create_forger(space)
    forger.set_ref(attack.make(forger))
    (finding,) = space.discover_logs()
    assert finding.replica == forger.replica
    assert any(part in finding.what for part in attack.reason.split("|")), finding
    assert len(tasks.list_visible_tasks(space.refresh_view())) == attack.accepted_count


@pytest.mark.parametrize("name", ATTACKS if IS_SOAK else SAMPLED_ATTACKS)
def test_invalid_segment_is_rejected_and_reported_and_the_rest_syncs(
    scene: Scene, read_oids: list[str], name: str
) -> None:
    attack, user, forger = ATTACKS[name], scene.user, scene.create_forger()
    bad = attack.make(forger)
    forger.set_ref(bad)
    scene.push_honest_task("honest 1")

    remote_report = user.sync()
    (finding,) = remote_report["findings"]
    assert (finding["kind"], finding["replica"]) == ("refused", forger.replica)
    assert any(part in finding["what"] for part in attack.reason.split("|")), finding
    accepted = {forger.replica: attack.accepted_count} if attack.accepted_count else {}
    assert remote_report["received"] == {scene.honest.replica: 1} | accepted
    titles = ["honest 1", *(f"forged {n}" for n in range(attack.accepted_count))]
    assert user.list_titles() == sorted(titles)
    assert user.list_logged_replicas() == {scene.honest.replica, *accepted}
    assert list(user.read_refs("refs/waggle-refused,*").values()) == [bad]

    (problem,) = user.json("verify")["report"]["problems"]
    assert (problem["replica"], problem["harm"]) == (forger.replica, "note")
    assert any(part in problem["reason"] for part in attack.reason.split("|")), problem
    entry_counts = {item["id"]: item["entries"] for item in user.json("members")["members"]}
    assert entry_counts.get(forger.replica, 0) == attack.accepted_count

    scene.push_honest_task("honest 2")
    read_oids.clear()
    # An unknown replica with no accepted entries does not fail the sync. A known one does, until it
    # is distrusted.
    second_report = user.sync(status=11 if attack.accepted_count else 0)
    assert second_report["findings"] == [finding]
    assert second_report["received"] == {scene.honest.replica: 1}
    assert bad not in read_oids
    if attack.accepted_count:
        user.json("members", "distrust", forger.replica, "--reason", "it writes rubbish")
        assert user.sync()["findings"] == []


def create_forgers(scene: Scene, names: Iterable[str]) -> dict[str, Forger]:
    """Return an attacker with its own key for each name."""
    return {name: scene.create_forger(bytes([50 + n]) * 32) for n, name in enumerate(names)}


def test_logs_rejected_by_git_are_reported_and_the_rest_syncs(scene: Scene) -> None:
    user, forgers = scene.user, create_forgers(scene, REFUSED_BY_GIT)
    for name, forger in forgers.items():
        scene.force_ref(forger.ref, REFUSED_BY_GIT[name](forger))
    for title in ("honest 1", "honest 2"):
        scene.push_honest_task(title)
        remote_report = user.sync()
        assert len(remote_report["findings"]) == len(forgers)
        findings = {finding["replica"]: finding for finding in remote_report["findings"]}
        for name, forger in forgers.items():
            assert findings[forger.replica]["kind"] == "refused", name
            assert "git rejected the copy of this log" in findings[forger.replica]["what"], name
        assert remote_report["received"] == {scene.honest.replica: 1}
    assert user.list_titles() == ["honest 1", "honest 2"]
    assert user.json("verify")["verified"]


def test_extra_tree_entries_are_harmless(scene: Scene) -> None:
    user, forgers = scene.user, create_forgers(scene, UNUSUAL_SEGMENTS)
    for name, forger in forgers.items():
        forger.set_ref(UNUSUAL_SEGMENTS[name](forger))
    scene.push_honest_task("honest")
    writers = [scene.honest, *forgers.values()]
    assert user.sync()["received"] == {writer.replica: 1 for writer in writers}
    assert user.list_titles() == [*["forged"] * len(forgers), "honest"]
    assert user.json("verify")["verified"]
    assert [path.name for path in user.directory.iterdir()] == [".git"]


PEAK_MEMORY_SCRIPT = (
    "import resource, sys\n"
    "from waggle.interfaces.cli.main import main\n"
    "status = main(sys.argv[1:])\n"
    "assert not status, status\n"
    "for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN):\n"
    "    print(resource.getrusage(who).ru_maxrss)\n"
)


def measure_peak_memory(directory: Path, *args: str) -> list[int]:
    """Run a command (`sync` by default), and return the peak KiB of it and of its children."""
    result = subprocess.run(
        [sys.executable, "-c", PEAK_MEMORY_SCRIPT, *(args or ("sync",))],
        cwd=directory,
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stderr
    return [int(row) for row in result.stdout.splitlines()[-2:]]


@pytest.mark.parametrize("storage", ["loose", "packed"])
def test_compression_bomb_is_measured_before_it_is_unpacked(scene: Scene, storage: str) -> None:
    """100 MB of zeros compress to 100 KB, but the object's header gives its real size."""
    scene.push_honest_task("honest")
    plain = measure_peak_memory(scene.user.directory)
    forger = scene.create_forger()
    forger.set_ref(forge_compression_bomb(forger))
    scene.push_honest_task("honest 2")
    git(scene.hub, "repack", "-adq")  # otherwise a local remote would unpack it to send it
    if storage == "packed":
        scene.user.git("config", "fetch.unpackLimit", "1")
    for command in ("sync", "sync", "verify"):
        bombed = measure_peak_memory(scene.user.directory, command)
        for before, after in zip(plain, bombed, strict=True):
            assert after < before + 16 * 1024, (command, plain, bombed)
    assert scene.user.list_titles() == ["honest", "honest 2"]


@pytest.mark.parametrize("junk", [False, True])
def test_entry_cannot_add_megabytes_to_every_clone(scene: Scene, *, junk: bool) -> None:
    """A segment can have commits attached, and git fetches whatever they contain."""
    user, forger = scene.user, scene.create_forger()
    (user.directory / ".git/waggle/config.toml").write_text(
        'remotes = ["origin"]\ncontent_bytes_max = 100000\n'
    )
    large = scene.objects.write_tree({"large": Random(1).randbytes(400_000)})
    attached = git(
        scene.hub, "-c", "user.name=e", "-c", "user.email=e@e", "commit-tree", "-m", "", large
    )
    lines = forger.make_lines(2)
    first = forger.write_segment(lines[:1])
    before = forger.compute_ids(lines)[0]
    heavy = forger.write_segment(lines[1:], first=2, before=before, parents=(first, attached))
    forger.set_ref(attached if junk else heavy)
    for number in range(2):
        scene.push_honest_task(f"honest {number}")
        remote_report = user.sync(status=11 if number and not junk else 0)
        (finding,) = remote_report["findings"]
        assert (finding["kind"], finding["replica"]) == ("refused", forger.replica)
        assert "content_bytes_max" in finding["what"]
        new = {forger.replica: 1} if not junk and not number else {}
        assert remote_report["received"] == {scene.honest.replica: 1, **new}
        assert large not in user.git("rev-list", "--objects", "--all")
    (user.directory / ".git/waggle/config.toml").write_text(
        'remotes = ["origin"]\ncontent_bytes_max = 200000\n'
    )
    if not junk:
        assert user.sync()["received"] == {forger.replica: 1}


def test_long_junk_chain_is_walked_only_once(scene: Scene, read_oids: list[str]) -> None:
    forger = scene.create_forger()
    scene.force_ref(forger.ref, create_junk_chain(scene.hub, forger, 1000))
    for number in range(3):
        scene.push_honest_task(f"honest {number}")
        read_oids.clear()
        remote_report = scene.user.sync()
        (finding,) = remote_report["findings"]
        assert "it is not signed" in finding["what"]
        assert remote_report["received"] == {scene.honest.replica: 1}
        assert (len(read_oids) > 1000) == (number == 0)


def test_new_writer_is_found_among_junk_refs(scene: Scene) -> None:
    create_junk_refs(scene.hub, scene.create_forger(), UNKNOWN_REFS_MAX + 200)
    scene.push_honest_task("honest")
    for _ in range(2):
        scene.user.sync()
    assert scene.user.list_titles() == ["honest"]


# --- Data that would be valid elsewhere or at another time ---------------------------------------


def test_log_under_another_name_is_accepted_only_under_its_own(scene: Scene) -> None:
    user, forger, other = scene.user, scene.create_forger(), scene.create_forger(OTHER_SEED)
    oid = forger.write_segment(forger.make_lines(2))
    forger.set_ref(oid)
    other.set_ref(oid)
    scene.push_honest_task("honest")
    remote_report = user.sync()
    assert remote_report["received"] == {scene.honest.replica: 1, forger.replica: 2}
    assert [item["replica"] for item in remote_report["findings"]] == [other.replica]
    assert user.list_logged_replicas() == {scene.honest.replica, forger.replica}


def test_invalid_segment_in_place_of_an_honest_log_changes_nothing(scene: Scene) -> None:
    """Anyone who can push to a remote can move any of its refs back, or to anything else."""
    user, forger, name = scene.user, scene.create_forger(), scene.honest.replica
    scene.push_honest_task("honest 1")
    user.sync()
    bad = Forger(scene.objects)
    bad.replica = name
    for oid in (bad.write_segment(bad.make_lines(1)), INVALID_LOGS["not a segment"][0](forger)):
        scene.force_ref(format_log_ref("main", name), oid)
        remote_report = user.sync(status=11)
        assert [(item["kind"], item["replica"]) for item in remote_report["findings"]] == [
            ("refused", name)
        ]
        assert user.list_titles() == ["honest 1"]
    scene.push_honest_task("honest 2")
    assert user.sync()["findings"] == []
    assert user.list_titles() == ["honest 1", "honest 2"]


def test_rolled_back_remote_is_reported_and_repaired(scene: Scene) -> None:
    user, forger = scene.user, scene.create_forger()
    lines = forger.make_lines(4)
    first = forger.write_segment(lines[:2])
    before = forger.compute_ids(lines[:2])[-1]
    forger.set_ref(forger.write_segment(lines[2:], first=3, before=before, parents=(first,)))
    user.sync()
    forger.set_ref(first)
    scene.push_honest_task("honest")
    remote_report = user.sync()
    assert [(item["kind"], item["replica"]) for item in remote_report["findings"]] == [
        ("rewound", forger.replica)
    ]
    assert remote_report["received"] == {scene.honest.replica: 1}
    assert forger.replica in remote_report["pushed"]
    assert len(user.list_titles()) == 5
    assert user.sync()["findings"] == []


def test_future_entries_are_withheld_until_the_operator_admits_them(scene: Scene) -> None:
    user, forger = scene.user, scene.create_forger()
    lines = [
        forger.make_line(TaskAdd(title="now")),
        forger.make_line(TaskAdd(title="later"), at=YEAR_2100),
    ]
    forger.set_ref(forger.write_segment(lines))
    scene.push_honest_task("honest")
    for new in (2, 0):
        result = user.json("sync")["spaces"][0]
        assert result["report"]["remotes"][0]["received"].get(forger.replica, 0) == new
        assert result["held_back"] == {forger.replica: 1}
    assert user.list_titles() == ["honest", "now"]
    assert user.json("verify")["report"]["problems"][0]["seq"] == 2
    (member,) = (item for item in user.json("members")["members"] if item["held_back"])
    assert (member["id"], member["held_back"], member["future"][:4]) == (
        forger.replica,
        "future",
        "2100",
    )
    user.json("members", "admit", forger.replica, member["last_id"], "--reason", "its clock")
    assert user.list_titles() == ["honest", "later", "now"]


@pytest.mark.parametrize("order", [("origin", "other"), ("other", "origin")])
def test_fork_across_two_remotes_is_withheld_until_the_operator_decides(
    scene: Scene, order: tuple[str, str]
) -> None:
    user, world = scene.user, scene.world
    world.create_repository("other.git", "--bare")
    user.git("remote", "add", "other", str(world.directory / "other.git"))
    forger = scene.create_forger()
    left, right = make_two_histories(forger)
    forger.set_ref(left)
    git(scene.hub, "push", "-q", str(world.directory / "other.git"), f"{right}:{forger.ref}")
    scene.push_honest_task("honest")

    assert user.sync(order[0])["findings"] == []
    (finding,) = user.sync(order[1])["findings"]
    assert (finding["kind"], finding["replica"]) == ("forked", forger.replica)
    user.sync(*order)
    assert user.list_titles() == ["forged 0", "forged 1", "honest"]
    assert set(user.read_refs("refs/waggle-fork,*").values()) == {left, right}
    report = user.json("verify", status=8)["report"]
    (fork,) = report["forks"]
    assert (fork["replica"], fork["seq"], len(set(fork["ids"]))) == (forger.replica, 3, 2)
    (member,) = (item for item in user.json("members")["members"] if item["held_back"])
    assert (member["forked"], member["admitted"], member["entries"]) == ("open", 2, 3)

    entry = SegmentReader(scene.objects).read_segment(left, "main", forger.replica).statement.hash
    user.json("members", "admit", forger.replica, entry, "--reason", "that one")
    assert user.list_titles() == ["forged 0", "forged 1", "honest", "left"]
    (member,) = (item for item in user.json("members")["members"] if item["forked"] != "no")
    assert (member["forked"], member["held_back"]) == ("settled", None)


# --- Unusual but valid lines ---------------------------------------------------------------------

BODIES = {
    "a float": b'"timeout_s":1.5,"title":"x"',
    "a huge integer": b'"timeout_s":' + b"9" * 400 + b',"title":"x"',
    "no title": b'"z":1',
    "another type": b'"title":{"x":[]}',
}


def test_invalid_body_is_skipped_individually_and_reported(scene: Scene) -> None:
    user, forger = scene.user, scene.create_forger()
    envelope = b'"by":{"name":"eve"},"kind":"task.add",'
    lines = [make_raw_line(forger, envelope + body) for body in BODIES.values()]
    forger.set_ref(forger.write_segment([*lines, forger.make_line()]))
    scene.push_honest_task("honest")
    assert user.sync()["received"] == {scene.honest.replica: 1, forger.replica: len(lines) + 1}
    assert user.list_titles() == ["forged", "honest"]
    problems = user.json("verify")["report"]["problems"]
    expected = {(seq, "note") for seq in range(1, len(lines) + 1)}
    assert {(item["seq"], item["harm"]) for item in problems} == expected


def test_unknown_kinds_and_fields_are_kept_and_relayed(scene: Scene) -> None:
    user, forger, world = scene.user, scene.create_forger(), scene.world
    unknown = make_raw_line(
        forger, b'"by":{"name":"eve"},"kind":"dance.waggle","new":[1.5,{"deep":null}]'
    )
    oid = forger.write_segment([unknown, forger.make_line()])
    forger.set_ref(oid)
    scene.push_honest_task("honest")
    user.sync()
    assert user.list_titles() == ["forged", "honest"]
    assert user.json("verify")["report"]["unknown"] == {"dance.waggle": 1}
    world.create_repository("next.git", "--bare")
    user.sync(str(world.directory / "next.git"))
    assert git(world.directory / "next.git", "rev-parse", forger.ref) == oid
    lines = [item["line"] for item in user.json("log")["entries"]]
    assert unknown.decode() in lines


def test_task_with_an_unknown_rule_is_ranked_by_the_default_rule(scene: Scene) -> None:
    """Without a task, `choose` uses the newest one, whose rule an untrusted device may set."""
    other, by = scene.honest, Agent(name="eve")
    task = other.append(Draft(body=TaskAdd(title="x", rule="\0")), by).id
    other.append(Draft(body=Candidate(task=task, text="done", result="ab" * 16)), by)
    scene.push_honest_task("another")
    scene.user.sync()
    chosen = scene.user.json("choose", task)
    assert chosen["winner"]["author"].startswith("eve")
    assert "does not support the task's ranking rule" in chosen["said"]


# --- Names and terminal output -------------------------------------------------------------------

NAMES = [
    "\u202ereversed",
    "c1\u009b2J",
    "two\u2028rows\u0085x",
    "🐝",
    "x" * 200,
    "deep/" * 20 + "x",
    "-x",
    "';touch$IFS'y;#|`x`",
]


def test_hostile_ref_names_are_reported_safely(scene: Scene) -> None:
    user, forger = scene.user, scene.create_forger()
    oid = forger.write_segment(forger.make_lines(1))
    for name in NAMES:
        scene.force_ref(f"refs/waggle/main/{name}", oid)
    scene.force_ref(f"{forger.ref}/below", oid)
    scene.force_ref(os.fsdecode(b"refs/waggle/main/\xff\xfe"), oid)
    scene.push_honest_task("honest")
    remote_report = user.sync()
    assert remote_report["received"] == {scene.honest.replica: 1}
    assert {item["kind"] for item in remote_report["findings"]} == {"stray"}
    shown = user.waggle("sync")
    assert shown.status == 0
    assert is_harmless(shown.out + shown.err)
    assert user.list_titles() == ["honest"]
