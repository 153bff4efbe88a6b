"""Whatever a team does to its branches, a change lands once, on its target, or gets a notice.

The oracle is the remote's history. It knows nothing of waggle's log or trailers.
"""

from random import Random

import pytest
from tests.support.queue.team import RELEASE
from tests.support.soak import IS_SOAK

from waggle.base.errors import EXIT_FAILED

pytestmark = pytest.mark.usefixtures("without_sandbox")

BRANCHES = ("main", RELEASE)
ROUNDS = 5
DEVICES_MAX = 3
SAMPLE_SEEDS = (12, 16)
"""Together they reach each delivery, each edit, and a lander's death before and after its push."""


class TeamHistory:
    """Takes random steps, and checks what each of waggle's has pushed."""

    def __init__(self, team, seed):
        self.team = team
        self.random = Random(seed)
        self.targets = {}
        self.arrived = set()
        self.unrecorded = set()
        """The changes whose lander was killed after its push, and that nobody has seen since."""

    def play_round(self, delivery=None, edit=None):
        team, choose = self.team, self.random.choice
        if len(team.devices) < DEVICES_MAX and self.random.random() < 0.4:
            self.device = team.add_device(*choose(((), ("--depth=1",))))
        else:
            self.device = choose(list(team.devices))
        self.branch = choose(BRANCHES)
        for _ in range(choose((1, 1, 2))):
            name = f"change{len(self.targets)}"
            self.targets[name] = self.branch
            team.add_task(name, *choose(((), ("--onto", self.branch))), cwd=self.device)
        deliveries = (self.work, self.work_and_land, self.land, self.squash, self.kill)
        delivery = delivery or choose(deliveries)
        delivery()
        edit = edit or choose((self.revert, self.drop, self.drop, self.reword, self.rebase))
        if delivery == self.squash and edit == self.drop:
            self.work()  # nobody can know of a squash that is erased before any device fetches it
        if self.git("rev-parse", self.branch) != team.start_commit:
            edit()

    def git(self, *args):
        return self.team.git(*args, cwd=self.team.hub)

    def list_added(self, revisions):
        paths = self.git("log", "--format=", "--name-only", "--diff-filter=A", revisions).split()
        return [path.removesuffix(".txt") for path in paths if path.endswith(".txt")]

    def check_pushes(self, action, *, is_by_person=False):
        """Run `action`, check what it has added to each branch, and return those changes."""
        tips = {branch: self.git("rev-parse", branch) for branch in BRANCHES}
        self.unrecorded -= {*self.list_added(self.branch)}
        action()
        added = set()
        for branch, tip in tips.items():
            for name in self.list_added(f"{tip}..{branch}"):
                assert self.targets[name] == branch == self.branch
                assert name not in self.arrived or (is_by_person and name in self.unrecorded)
                self.arrived.add(name)
                self.unrecorded.discard(name)
                added.add(name)
        return added

    # --- waggle ----------------------------------------------------------------------------------

    def work(self, *args):
        def run():
            options = ("--onto", self.branch, *args)
            result = self.team.work(*options, cwd=self.device, statuses=(0, EXIT_FAILED))
            assert not result["not_landed"] or "has no recorded result" in result["not_landed"]

        self.check_pushes(run)

    def work_and_land(self):
        self.work("--land")

    def land(self):
        self.work()
        self.check_pushes(
            lambda: self.team.json("land", self.branch, cwd=self.device), is_by_person=True
        )

    def kill(self):
        self.work()
        command = self.random.choice((("land",), ("work", "--land", "--agent", self.team.agent)))
        options = {"after": self.random.random() < 0.7, "cwd": self.device}

        def run():
            assert self.team.kill_during_push(*command, "--onto", self.branch, **options)

        pushed = self.check_pushes(run, is_by_person=command == ("land",))
        self.unrecorded |= pushed

    # --- the team --------------------------------------------------------------------------------

    def squash(self):
        self.work()
        self.check_pushes(
            lambda: self.team.squash_proposal(self.branch, self.device), is_by_person=True
        )

    def revert(self):
        self.team.push_as_colleague("revert --no-edit HEAD", branch=self.branch)

    def drop(self):
        self.team.push_as_colleague("reset -q --hard HEAD^", branch=self.branch)

    def reword(self):
        self.team.reword_history(self.branch)

    def rebase(self):
        rebase = f"rebase -q --force-rebase --signoff {self.team.start_commit}"
        self.team.push_as_colleague(rebase, branch=self.branch)


@pytest.mark.parametrize("seed", range(40) if IS_SOAK else SAMPLE_SEEDS)
def test_no_change_lands_twice_or_elsewhere_or_vanishes_unnoticed(team, seed):
    history = TeamHistory(team, seed)
    for _ in range(ROUNDS):
        history.play_round()
    history.play_round(history.kill, history.drop)  # chance alone rarely gives this pair
    history.device = team.add_device("--depth=1")
    for branch in BRANCHES:
        history.branch = branch
        history.work_and_land()
    in_history = {name for branch in BRANCHES for name in history.list_added(branch)}
    assert team.read_notices(history.device).keys() == history.targets.keys() - in_history
    assert {team.count_marks(name) for name in history.targets} == {1}, "no task is done again"
