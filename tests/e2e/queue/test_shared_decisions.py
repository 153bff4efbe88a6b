"""Every shared decision is a function of the entries and of trust, and of nothing local."""

import shutil

from waggle.base.utils import local_files

LONG_PROMPT = "Read all of this. " * 4000
"""Only its start fits into an entry."""
ORIGINAL_FILES = (
    local_files.KEY.pattern,
    local_files.JOURNAL.pattern,
    "config.toml",
    "effects.toml",
)
"""The files of a store that nothing can restore. A new file counts as a cache unless it is here."""


def vote_for_loser(team, task):
    loser = team.json("choose", task)["places"][1]["candidate"]
    team.json("vote", loser["id"], "--up", "--as", "reviewer")


def work_on(team, label, *options, cwd=None):
    """Race two agents on the tasks with `label`. Each writes its run's name into LABEL.txt."""
    agents = [f"--agent={name}=sh -c 'echo $WAGGLE_RUN > {label}.txt'" for name in ("ann", "bob")]
    options = ("--race=2", "--jobs=2", "--no-reviewer", "--no-sandbox", *options)
    outcome = team.waggle("work", f"--label={label}", *agents, *options, cwd=cwd)
    assert outcome.status == 0, outcome


def publish(team, task, text, agent, cwd=None):
    return team.json("publish", task, "--text", text, "--as", agent, cwd=cwd)["candidate"]["id"]


def add_changes(team):
    """Add a task that has landed, one that was rebased, and one whose winner was rejected.

    The last one also has a candidate that is out of date.
    """
    tasks = {name: team.add_task(name, "--label", name) for name in ("landed", "rebased")}
    work_on(team, "landed", "--land")
    vote_for_loser(team, tasks["landed"])
    team.json("task", "edit", tasks["landed"], "--note", "too late")

    work_on(team, "rebased")
    vote_for_loser(team, tasks["rebased"])
    (team.colleague / "rebased.txt").write_text("conflict\n")
    team.push_as_colleague("add rebased.txt", "commit -qm Conflict")
    work_on(team, "rebased")

    tasks["rejected"] = team.add_task("rejected", "--label", "rejected")
    publish(team, tasks["rejected"], "out of date after the edit", "cay")
    team.json("task", "edit", tasks["rejected"], "--prompt", "Start again.")
    work_on(team, "rejected")
    team.json("reject", tasks["rejected"], "--reason", "no")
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
    """Add an effect that has run for a task."""
    team.json("ledger", "init")
    offer = '[deploy]\nrun = ["true"]\napprove = false\n'
    (team.repo_root / ".git/waggle/effects.toml").write_text(offer)
    task = team.add_task("effect", "--assignee=deploy", "--label=effect")
    work_on(team, "effect")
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
    team.json("init", "--remote", "origin", cwd=devices["clone"])
    for name in ("author", "sync", "clone"):
        team.json("sync", cwd=devices[name])
    digest = read_digest(team, team.repo_root)
    receive_by_daemon(team, devices["up"], digest)

    expected = read_decisions(team, tasks, team.repo_root)
    check_scenario(expected)
    for name in ("sync", "up", "worker", "clone"):
        assert read_digest(team, devices[name]) == digest, name
        assert read_decisions(team, tasks, devices[name]) == expected, name
    delete_caches(team, team.repo_root)
    assert read_digest(team, team.repo_root) == digest
    assert read_decisions(team, tasks, team.repo_root) == expected

    # Neither of these has a snapshot of the queue.
    landed, other = (place[0] for place in expected["landed"]["places"])
    for device in (team.repo_root, devices["up"]):
        _, error = team.expect_error("remark", tasks["landed"], "more", cwd=device)
        assert "has landed" in error["message"]
    edited = team.json("task", "edit", tasks["rebased"], "--note=more", cwd=devices["up"])
    assert "out of date and cannot land" in edited["effect"]
    assert team.json("ruling", tasks["landed"], other)["landed"] == landed
    assert team.json("reject", landed, "--reason=no")["landed"] == [landed]


def check_scenario(decisions):
    """Fail unless `decisions` are right, because devices can also agree on wrong ones."""
    assert decisions["ready"] == ["tie", "long"]
    assert list(decisions["effects"].values()) == ["done"]
    assert decisions["tie"]["places"][0][1] == "lot"
    for name in ("landed", "rebased", "rejected", "question", "dependent"):
        assert decisions["states"][name] == "done", name
        assert decisions[name]["winner"] == decisions[name]["result"], name
    for name in ("landed", "rebased", "rejected", "tie", "long"):
        assert decisions[name]["winner"] == decisions[name]["best_candidate"], name


def test_a_long_prompt_that_is_not_yet_in_git_needs_no_cache(team):
    task = team.add_task("long", "--prompt", LONG_PROMPT)
    candidate = publish(team, task, "text", "ann")
    team.json("task", "edit", task, "--prompt", f"{LONG_PROMPT} More.", "--keep")
    delete_caches(team, team.repo_root)
    winner = team.json("choose", task)["winner"]
    assert (winner["id"], winner["flags"]) == (candidate, [])


def test_a_candidate_that_stands_in_is_a_local_fact(team):
    task = team.add_task("greet")
    agents = [f"--agent={name}=sh -c 'echo new > {name}.txt'" for name in ("ann", "bob")]
    team.waggle("work", "--race=2", "--jobs=2", "--no-reviewer", "--no-sandbox", *agents)
    first, second = (place["candidate"] for place in team.json("choose", task)["places"])
    assert not team.json("choose", task)["notes"]

    (team.colleague / f"{first['author']}.txt").write_text("conflict\n")
    team.push_as_colleague("add .", "commit -qm Conflict")
    team.json("next")

    choice = team.json("choose", task)
    assert choice["winner"]["id"] == first["id"]
    (note,) = choice["notes"]
    assert f"has candidate {second['id'][:8]} instead of {first['id'][:8]}" in note
    assert "left out of the merge queue" in note
