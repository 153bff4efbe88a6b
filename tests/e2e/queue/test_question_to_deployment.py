"""A question, a change and a deployment on three devices, with kills and partitions.

The oracles are the deployment's own record, the remote's branch, and what workers have reported.
"""

import shlex
from random import Random

import pytest
from tests.support.ledger.fixtures import member  # noqa: F401 - a fixture
from tests.support.soak import IS_SOAK

from waggle.base.errors import EXIT_FAILED, EXIT_PARTIAL

QUEUE = """\
[seq:1] [answer] [attempts:2] Which color?
[seq:2] [depends:1] Paint it
[seq:3] [depends:2] [agent:deploy] Ship it
"""
COLORS = ("Amber", "Blue", "Coral")
AGENT = """\
color=$(grep -E -m1 '^(Amber|Blue|Coral)$')
if [ -n "$WAGGLE_ANSWER" ]; then echo "$1"; else echo "$color" > "$WAGGLE_TASK.txt"; fi
"""
JUDGE = """/^# Answer/ { n = $3 } /^> / {
print "VOTE " n ": " (n == 1 || $2 == mine ? "UP" : "DOWN") }"""
DEPLOYMENT = """\
echo "$WAGGLE_COMMIT $(git -C {hub} rev-parse main) $(cat ./*.txt | xargs)" >> {marks}/deployed
[ ! -s {marks}/victim ] || kill -KILL "$(cat {marks}/victim)" "$PPID" "$$"
"""
KILL_POINTS = ("started", "ended", "asking", "landed", "effect", "in the deployment")
STEPS = 7
FINAL_ROUNDS_MAX = 4
ALL_RUNS = [(seed, engine) for seed in range(20) for engine in ("git", "etcd")]
SAMPLE_RUNS = [(0, "git"), (1, "etcd")]
"""One for each ledger. The second also has the import that comes late."""


class Chain:
    """Lets random devices work under random faults, and checks the deployment after each step."""

    def __init__(self, team, seed, ledger):
        self.team = team
        self.random = Random(seed)
        self.devices = [team.repo_root, team.add_device(), team.add_device()]
        self.reported = set()
        self.deployed = team.marks / "deployed"
        self.deployed.touch()
        (team.agents / "agent.sh").write_text(AGENT)
        script = team.agents / "deploy.sh"
        script.write_text(DEPLOYMENT.format(hub=team.hub, marks=team.marks))
        for device in self.devices:
            team.json("ledger", "init", *ledger, cwd=device)
            offer = f'[deploy]\nrun = ["sh", "{script}"]\napprove = false\n'
            (device / ".git/waggle/effects.toml").write_text(offer)
        for device in self.devices[:2]:  # neither has seen the other's import
            team.set_online(device, is_online=False)
            (device / "QUEUE.md").write_text(QUEUE)
            assert len(team.json("import", "QUEUE.md", cwd=device)["added"]) == 3
            team.set_online(device, is_online=True)

    def start_worker(self, device, *, lands):
        """Start a worker whose judge is biased, and that waits for no dead worker."""
        color = COLORS[self.devices.index(device)]
        judge = shlex.join(["awk", "-v", f"mine={color}", f'{JUDGE} END {{ print "APPROVE" }}'])
        agent = f"--agent=painter=sh {self.team.agents}/agent.sh {color}"
        options = ["--max-tasks=9", f"--reviewer={judge}", *["--land"] * lands]
        return self.team.start("work", agent, *options, cwd=device)

    def follow_worker(self, worker, kill_point=None):
        for event in worker.iter_events():
            if event.get("event") == "ended" and event.get("candidate"):
                self.reported.add(event["candidate"])
            if kill_point and event.get("event") == kill_point:
                worker.process.kill()
                break
        outcome = worker.finish()
        assert "Traceback" not in outcome.err, outcome
        assert kill_point or outcome.status in {0, EXIT_FAILED, EXIT_PARTIAL}, outcome

    def take_step(self, device):
        self.team.set_online(device, is_online=self.random.random() < 0.7)
        kill_point = self.random.choice(KILL_POINTS) if self.random.random() < 0.6 else None
        worker = self.start_worker(device, lands=self.random.random() < 0.5)
        victim = self.team.marks / "victim"
        victim.write_text(str(worker.process.pid) if kill_point == KILL_POINTS[-1] else "")
        self.follow_worker(worker, kill_point)
        victim.write_text("")
        self.check_deployments()

    def work_on_all_devices_at_once(self):
        for worker in [self.start_worker(device, lands=True) for device in self.devices]:
            self.follow_worker(worker)
        self.check_deployments()

    def check_deployments(self):
        deployments = self.deployed.read_text().splitlines()
        assert len(deployments) <= 1
        for commit, main, *colors in map(str.split, deployments):
            assert colors, "it was deployed before its change had landed"
            self.team.git("merge-base", "--is-ancestor", commit, main, cwd=self.team.hub)
        return len(deployments)

    def resolve_doubts(self):
        """Do what a person would: look whether it was deployed, and say so."""
        for effect in self.team.waggle("effects", "--json").object["effects"]:
            if effect["state"] == "in doubt":
                verdict = "--done" if self.check_deployments() else "--not-done"
                self.team.json("effects", "resolve", effect["key"], verdict, "--reason=looked")

    def list_tasks(self, device=None):
        return self.team.json("task", "list", "--all", cwd=device)["tasks"]


@pytest.mark.parametrize(("seed", "engine"), ALL_RUNS if IS_SOAK else SAMPLE_RUNS)
def test_devices_agree_lose_no_answer_and_deploy_the_landed_change_once(
    team, request, engine, seed
):
    ledger = [f"{request.getfixturevalue('member')}/chain-{seed}"] if engine == "etcd" else []
    chain = Chain(team, f"{engine} {seed}", ledger)
    if seed % 2:  # the first import arrives only after its duplicate was deployed
        for device in chain.devices[1:]:
            chain.follow_worker(chain.start_worker(device, lands=False))
        assert chain.check_deployments() == 0
        chain.follow_worker(chain.start_worker(chain.devices[1], lands=True))
        assert chain.check_deployments() == 1
    for step in range(STEPS):
        chain.take_step(chain.devices[step % 3])
    for device in chain.devices:
        team.set_online(device, is_online=True)
    for _ in range(FINAL_ROUNDS_MAX):
        chain.work_on_all_devices_at_once()
        chain.resolve_doubts()
        team.sync_all()
        tasks = [task for task in chain.list_tasks() if not task["removed"]]
        if all(task["state"] == "done" for task in tasks):
            break
    assert {task["state"] for task in tasks} == {"done"}, team.waggle("status")
    assert chain.check_deployments() == 1
    for device in chain.devices:
        for candidate in chain.reported:
            assert team.json("diff", candidate, cwd=device)["diff"]
    for change in [task for task in tasks if task["title"] == "Paint it"]:
        (question,) = change["depends"]
        rankings = [team.json("choose", question, cwd=device) for device in chain.devices]
        (winner,) = {ranking["winner"]["id"] for ranking in rankings}
        painted = team.git("show", f"main:{change['id']}.txt", cwd=team.hub)
        assert painted == team.json("diff", winner)["diff"].strip()
