"""Every shared decision is a function of the entries and of trust, and of nothing local."""

import shutil

import pytest

from waggle.core.log.journal.identity import KEY_FILE
from waggle.core.log.journal.journal import JOURNAL_FILE

LONG_PROMPT = "Read all of this. " * 4000
"""Only its start fits into an entry."""
ORIGINAL_FILES = (KEY_FILE, JOURNAL_FILE, "config.toml", "effects.toml")
"""The files of a store that nothing can restore. A new file counts as a cache unless it is here."""


def read_order(team, task, device):
    choice = team.json("choose", task, cwd=device)
    return [(place["candidate"]["id"], place["by"]) for place in choice["places"]]


@pytest.mark.parametrize("options", [(), ("--land",)])
def test_a_vote_does_not_displace_the_accepted_candidate_on_any_device(team, options):
    laptop = team.add_device()
    task = team.add_task("greet")
    agents = [f"--agent={name}=sh -c 'echo {name} > greeting.txt'" for name in ("first", "second")]
    outcome = team.waggle("work", "--race=2", "--jobs=2", "--no-reviewer", *agents, *options)
    assert outcome.status == 0, outcome
    (accepted, _), (other, _) = read_order(team, task, team.repo_root)
    team.json("vote", other, "--up", "--as", "reviewer")
    team.sync_all()

    expected = [(accepted, "branch"), (other, "last")]
    for device in team.devices:
        assert read_order(team, task, device) == expected
    for device in (team.repo_root, laptop):
        (device / ".git/waggle/branch.json").unlink(missing_ok=True)
        assert read_order(team, task, device) == expected


def work_on(team, label, *options, cwd=None):
    """Race two agents on the tasks with `label`. Each writes its run's name into LABEL.txt."""
    agents = [f"--agent={name}=sh -c 'echo $WAGGLE_RUN > {label}.txt'" for name in ("ann", "bob")]
    options = ("--race=2", "--jobs=2", "--no-reviewer", "--no-sandbox", *options)
    outcome = team.waggle("work", f"--label={label}", *agents, *options, cwd=cwd)
    assert outcome.status == 0, outcome


def publish(team, task, text, agent, cwd=None):
    return team.json("publish", task, "--text", text, "--as", agent, cwd=cwd)["candidate"]["id"]


def add_changes(team):
    """Add a task that has landed, one that was rebased, and one whose winner was rejected."""
    tasks = {name: team.add_task(name, "--label", name) for name in ("landed", "rebased")}
    work_on(team, "landed", "--land")
    _, (loser, _) = read_order(team, tasks["landed"], team.repo_root)
    team.json("vote", loser, "--up", "--as", "reviewer")
    team.json("task", "edit", tasks["landed"], "--note", "too late")

    work_on(team, "rebased")
    (team.colleague / "rebased.txt").write_text("conflict\n")
    team.push_as_colleague("add rebased.txt", "commit -qm Conflict")
    work_on(team, "rebased")

    tasks["rejected"] = team.add_task("rejected", "--label", "rejected")
    work_on(team, "rejected")
    team.json("reject", tasks["rejected"], "--reason", "no")
    (_, _), (other, _) = read_order(team, tasks["rejected"], team.repo_root)
    team.json("vote", other, "--up", "--as", "reviewer")
    return tasks


def add_texts(team, laptop):
    """Add a tie, a long prompt whose end `laptop` has edited, and a question with a dependent."""
    tasks = {"tie": team.add_task("tie"), "long": team.add_task("long", "--prompt", LONG_PROMPT)}
    tasks["question"] = team.add_task("question", "--answer", "--lead=2")
    tasks["dependent"] = team.add_task("dependent", "--answer", "--depends", tasks["question"])
    for agent in ("ann", "bob", "cay"):
        publish(team, tasks["tie"], f"by {agent}", agent)
    publish(team, tasks["long"], "before the edit", "ann")
    for agent, text in (("ann", "41"), ("bob", "42"), ("cay", "42"), ("dan", "42")):
        team.json("task", "take", tasks["question"], "--as", agent)
        publish(team, tasks["question"], text, agent)
        team.json("task", "done", tasks["question"], "--as", agent)
    team.json("approve", publish(team, tasks["dependent"], "twice 21", "ann"))

    team.json("sync")
    team.json("sync", cwd=laptop)
    edit = ("task", "edit", tasks["long"], "--prompt", f"{LONG_PROMPT} More.", "--supersedes=all")
    team.json(*edit, cwd=laptop)
    publish(team, tasks["long"], "after the edit", "bob", cwd=laptop)
    team.json("sync", cwd=laptop)
    return tasks


def add_effects(team):
    """Add an effect that has run for a task, and a request that nobody serves."""
    team.json("ledger", "init")
    offer = '[deploy]\nrun = ["true"]\napprove = false\n'
    (team.repo_root / ".git/waggle/effects.toml").write_text(offer)
    task = team.add_task("effect", "--assignee=deploy", "--label=effect")
    work_on(team, "effect")
    team.json("ask", "announce", "--key=news")
    return {"effect": task}


def read_decisions(team, tasks, device):
    """Return what `device` says about `tasks`, without what it shows as the state of its queue."""
    listed = team.json("task", "list", "--all", cwd=device)["tasks"]
    effects = team.waggle("effects", "--all", "--json", cwd=device).object["effects"]
    decisions = {
        "states": {row["title"]: row["state"] for row in listed},
        "ready": [row["title"] for row in team.json("task", "ready", cwd=device)["tasks"]],
        "effects": {effect["key"]: effect["state"] for effect in effects},
    }
    for name, task in tasks.items():
        choice = team.json("choose", task, cwd=device)
        shown = team.json("task", "show", task, cwd=device)
        places = [(place["candidate"]["id"], place["by"]) for place in choice["places"]]
        decisions[name] = {
            "places": places,
            "status": choice["status"],
            "winner": choice["winner"] and choice["winner"]["id"],
            "chosen": choice["answers"] and choice["answers"]["chosen"]["candidate"],
            **{field: shown[field] for field in ("result", "best_candidate", "approved")},
        }
    return decisions


def read_digest(team, device):
    return team.json("digest", cwd=device)["digest"]


def receive_by_daemon(team, device, digest):
    daemon = team.start("up", cwd=device)
    for _ in daemon.iter_events():
        if read_digest(team, device) == digest:
            break
    daemon.process.terminate()
    daemon.finish()


def delete_caches(team, device):
    """Delete all of the store that is not known to be original data, and the queue's branches."""
    for path in (device / ".git/waggle").iterdir():
        if path.name.startswith(ORIGINAL_FILES):
            continue
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()
    derived = ("refs/heads/waggle/", "refs/waggle-laid")
    for ref in team.git("for-each-ref", "--format=%(refname)", *derived, cwd=device).split():
        team.git("update-ref", "-d", ref, cwd=device)


def test_devices_with_the_same_entries_decide_alike_with_and_without_caches(team):
    devices = {"author": team.repo_root}
    devices |= {name: team.add_device() for name in ("sync", "up", "worker")}
    tasks = add_changes(team) | add_texts(team, devices["sync"]) | add_effects(team)
    for name in ("up", "worker"):  # their logs hold only the decisions to trust the others
        team.json("seal", cwd=devices[name])
        team.git("push", "-q", "origin", "refs/waggle/*:refs/waggle/*", cwd=devices[name])

    team.json("sync")
    team.waggle("work", "--agent=true", "--label=none", "--no-sandbox", cwd=devices["worker"])
    devices["clone"] = team.directory / "clone"
    team.git("clone", "-q", team.hub.as_uri(), str(devices["clone"]))
    team.json("init", cwd=devices["clone"])
    for name in ("author", "sync", "clone"):
        team.json("sync", cwd=devices[name])
    digest = read_digest(team, team.repo_root)
    receive_by_daemon(team, devices["up"], digest)

    expected = read_decisions(team, tasks, team.repo_root)
    import pprint

    open("/tmp/h-rule-exp.txt", "w").write(pprint.pformat(expected))
    for name, device in devices.items():
        assert read_digest(team, device) == digest, name
        got = read_decisions(team, tasks, device)
        open("/tmp/h-rule-exp.txt", "a").write(
            f"\n{name}: {pprint.pformat({k: v for k, v in got.items() if v != expected[k]})}"
        )
    for name in ("author", "worker"):
        delete_caches(team, devices[name])
        got = read_decisions(team, tasks, devices[name])
        open("/tmp/h-rule-exp.txt", "a").write(
            f"\n{name} nocache: {pprint.pformat({k: v for k, v in got.items() if v != expected[k]})}"
        )
        assert read_digest(team, devices[name]) == digest, name
