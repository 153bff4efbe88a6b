"""Both derived branches, blame and the test count guard, with real git objects."""

from __future__ import annotations

from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace
from tests.conftest import git

from waggle.base.git.locate import find_repository
from waggle.base.git.pack import compute_object_id
from waggle.isolation.merge.tree_diff import FileEntry
from waggle.isolation.merge.tree_merge import MergeCache, NewCommit, PathChange, write_commits
from waggle.workqueue.integration.blame import fail_trees_with_too_few_tests, mark_blamed_candidates
from waggle.workqueue.integration.branch import Branch, build_branches
from waggle.workqueue.integration.change_doubts import map_branch_doubts
from waggle.workqueue.integration.model import QueuedCandidate, QueuedTask, QueueState
from waggle.workqueue.integration.reverts import describe_revert, list_reverted_changes
from waggle.workqueue.integration.target import Target
from waggle.workqueue.records.branch import Blame, ReviewedMerge
from waggle.workqueue.scheduling.scheduler import compute_task_states
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.start_point import StartPoint, find_start_point


class Queue:
    """Tasks with one candidate each, named by their task unless a test adds a second."""

    def __init__(self, directory: Path) -> None:
        git(directory, "init", "-q", "-b", "main")
        git(directory, "commit", "-q", "--allow-empty", "-m", "start")
        self.repository = find_repository(str(directory), {})
        self.merge_cache = MergeCache(self.repository)
        self.target = self.commit(git(directory, "rev-parse", "HEAD"), {"shared": "0\n"})
        self.tasks: dict[str, QueuedTask] = {}
        self.candidates: dict[str, QueuedCandidate] = {}
        self.now_ms = 1_767_225_600_000

    def commit(self, base: str, files: dict[str, str], message: str = "x") -> str:
        changes = tuple(
            PathChange(
                path=path,
                file=FileEntry("100644", compute_object_id("blob", text.encode())),
                data=text.encode(),
            )
            for path, text in files.items()
        )
        step = NewCommit(changes=changes, message=message, name="x", email="x@x", at_s=0)
        return write_commits(self.repository, base, [step])[0].commit

    def tick(self) -> int:
        self.now_ms += 1000
        return self.now_ms

    def add(
        self,
        name: str,
        files: dict[str, str] | None = None,
        *,
        depends: str = "",
        on: str = "",
        review: bool = False,
        held_for: str = "",
    ) -> None:
        """Add the candidate `name` for the task `name[0]`, based on the candidate `on`."""
        task, at = name[0], self.tick() << 16
        self.tasks.setdefault(task, QueuedTask(id=task, at=at, title=task, depends=tuple(depends)))
        base = self.candidates[on].commit if on else self.target
        self.candidates[name] = QueuedCandidate(
            id=name, task=task, at=at, base=base, commit=self.commit(base, files or {task: name}),
            author="device/agent", accepted=True, review="edits tests" * review,
            held_for=tuple(held_for),
        )  # fmt: skip

    def update(self, name: str, **fields: object) -> None:
        self.candidates[name] = replace(self.candidates[name], **fields)

    @property
    def queue_state(self) -> QueueState:
        return mark_blamed_candidates(
            QueueState(tasks=self.tasks, candidates=self.candidates), self.target
        )

    def build(self) -> tuple[Branch, Branch]:
        return build_branches(self.merge_cache, self.queue_state, self.target, [])

    def list_branches(self) -> tuple[str, str]:
        accepted, with_review = self.build()
        return " ".join(accepted.candidates), " ".join(with_review.candidates)

    def find_start(self, task: str, tested: str) -> StartPoint | None:
        """Return where `task` starts; each commit and tree is named after its last candidate."""
        accepted, with_review = self.build()
        queue_state = replace(self.queue_state, passing=frozenset({"", *tested}))
        tasks = compute_task_states(queue_state, accepted, self.now_ms, with_review)
        next_names, review_names = ("", *accepted.candidates), ("", *with_review.candidates)
        snapshot = Snapshot(
            queue=queue_state,
            target=Target(name="main", remote=None, ref="", commit=""),
            tasks=tasks,
            branch=accepted,
            tips=next_names,
            trees=next_names,
            review_branch=with_review,
            review_tips=review_names,
            review_trees=review_names,
        )
        return find_start_point(snapshot, tasks[task])

    def list_states(self) -> dict[str, tuple[str, str]]:
        accepted, with_review = self.build()
        states = compute_task_states(self.queue_state, accepted, self.now_ms, with_review)
        return {
            task: (scheduled.state, "".join(scheduled.waits_for))
            for task, scheduled in states.items()
        }


@pytest.fixture
def queue(tmp_path: Path) -> Queue:
    return Queue(tmp_path)


def test_dependents_of_a_review_wait_on_the_review_branch(queue: Queue) -> None:
    queue.add("a", review=True)
    queue.add("b", depends="a", on="a")
    queue.add("c", depends="b", on="b")
    queue.add("d")
    assert queue.list_branches() == ("d", "d a b c")
    held = ("waiting", "a")
    assert queue.list_states() == {"a": ("review", ""), "b": held, "c": held, "d": ("done", "")}


def test_what_merges_only_on_top_of_a_review_is_held_and_not_rebased(queue: Queue) -> None:
    queue.add("a", {"shared": "1\n"}, review=True)
    queue.add("b", {"shared": "2\n"}, on="a")
    assert queue.list_branches() == ("", "a b")
    assert queue.list_states()["b"] == ("waiting", "a")
    queue.update("a", approved_at=queue.tick())
    assert queue.list_branches() == ("a b", "a b")


def test_approving_an_outdated_candidate_evicts_nothing(queue: Queue) -> None:
    queue.add("a", {"shared": "1\n"}, review=True)
    queue.add("b", {"shared": "2\n"})
    assert (queue.list_branches(), queue.list_states()["a"][0]) == (("b", "b"), "ready")
    queue.add("a2", {"shared": "3\n"}, on="b", review=True)
    queue.update("a", approved_at=queue.tick())
    assert queue.list_branches() == ("b", "b a2")


def test_after_a_rejection_dependents_are_merged_onto_the_replacement(queue: Queue) -> None:
    queue.add("a", review=True)
    queue.add("b", depends="a", on="a")
    queue.add("c", on="b", held_for="a")
    queue.update("a", rejected_at=queue.tick())
    waiting = ("waiting", "a")
    assert queue.list_states() == {"a": ("ready", ""), "b": waiting, "c": waiting}
    queue.add("a2")
    assert queue.list_branches()[0] == "a2 b c"


def test_a_hold_ends_when_the_task_is_dropped_or_the_candidate_approved(queue: Queue) -> None:
    queue.add("a", review=True)
    queue.add("b", on="a", held_for="a")
    queue.add("c", on="a", held_for="a")
    queue.update("b", approved_at=queue.tick())
    assert queue.list_branches()[0] == "b"
    queue.tasks["a"] = replace(queue.tasks["a"], dropped=True)
    assert queue.list_branches()[0] == "b c"


@pytest.mark.parametrize("seed", range(8))
def test_approving_everything_gives_exactly_the_review_branch(queue: Queue, seed: int) -> None:
    """So `land` needs no test run, in whatever order the approvals were given."""
    random = Random(seed)
    for name in "abcdefghij":
        earlier = list(queue.candidates)
        on = random.choice(earlier) if earlier and random.random() < 0.6 else ""
        relation = random.choice(({"depends": on}, {"held_for": on}, {}))
        files = {name: name, **({"shared": f"{name}\n"} if random.random() < 0.3 else {})}
        queue.add(name, files, on=on, review=random.random() < 0.35, **relation)
    accepted, with_review = queue.build()
    assert with_review.commits[: len(accepted.commits)] == accepted.commits
    assert not any(queue.candidates[name].review for name in accepted.candidates)
    pending = [name for name in with_review.candidates if queue.candidates[name].awaits_review]
    for name in random.sample(pending, len(pending)):
        queue.update(name, approved_at=queue.tick())
        assert set(accepted.candidates) <= set(queue.build()[0].candidates), (
            "accepted work was evicted"
        )
    queue.candidates = dict(random.sample(list(queue.candidates.items()), len(queue.candidates)))
    assert queue.build()[0].commits == with_review.commits


def test_a_revert_keeps_the_changes_that_an_earlier_version_landed(queue: Queue) -> None:
    queue.add("a", {"shared": "0\nttl = 1\n"})
    queue.add("b", {"shared": "0\nttl = 2\n"})
    queue.add("c", {"shared": "0\nttl = 3\n"})
    queue.add("d", {"shared": "0\nttl = 4\n"}, on="a")
    assert queue.list_branches()[0] == "a d"
    # `a` can be reverted only together with `d`, so `b` and `c` are merged again too.
    files = {"shared": "0\nttl = 4\nttl = 2\nttl = 3\n"}
    landed = queue.commit(queue.target, files, f"Squash\n\nWaggle-Result: {'a' * 64}")
    queue.update("a", rejected_at=queue.tick())
    branch, _ = build_branches(queue.merge_cache, queue.queue_state, landed, [*"adbc"])
    assert branch.kept_both == {"b": (), "c": ("shared",)}


def review_merge(queue: Queue, name: str, objection: str = "") -> None:
    lines = queue.build()[0].merges[name].digest
    queue.update(name, merge_reviews=(ReviewedMerge(lines, "ant", objection, queue.tick() << 16),))


def list_doubts(queue: Queue) -> dict[str, str]:
    doubts = map_branch_doubts(queue.queue_state, queue.build()[0].merges)
    return {name: doubt.code for name, (doubt,) in doubts.items()}


def test_the_review_of_a_merge_covers_only_the_lines_that_it_saw(queue: Queue) -> None:
    for name in "abc":
        queue.add(name, {"shared": f"0\n{name}\n"})
    queue.update("b", approved_at=queue.tick())
    assert list_doubts(queue) == {"b": "unreviewed_merge", "c": "unreviewed_merge"}
    review_merge(queue, "b")
    review_merge(queue, "c")
    assert list_doubts(queue) == {}
    queue.update("b", rejected_at=queue.tick())
    assert list_doubts(queue) == {"c": "unreviewed_merge"}


def test_an_objection_to_a_merge_is_a_conflict_until_an_approval_overrules_it(queue: Queue) -> None:
    for name in "ab":
        queue.add(name, {"shared": f"0\n{name}\n"})
    queue.add("c", {"shared": "0\na\nb\nc\n"}, on="b")
    queue.add("d")
    review_merge(queue, "b", "b repeats a")
    branch, _ = queue.build()
    assert (branch.candidates, {*branch.excluded}) == (("a", "d"), {"b", "c"})
    queue.update("b", approved_at=queue.tick())
    assert "b" in queue.build()[0].candidates
    assert "b" not in list_doubts(queue)


def test_a_rebase_with_the_lines_that_were_objected_to_keeps_the_doubt(queue: Queue) -> None:
    for name in "ab":
        queue.add(name, {"shared": f"0\n{name}\n"})
    review_merge(queue, "b", "b repeats a")
    queue.add("b2", {"shared": "0\na\nb\n"}, on="a")
    queue.update("b2", repeats="b")
    assert list_doubts(queue) == {"b2": "reviewer_rejected"}


def test_a_revert_tells_what_was_rejected_from_what_is_taken_out_with_it(queue: Queue) -> None:
    queue.add("a", {"shared": "1\n"})
    queue.add("b1", {"b": "before the rebase"})
    queue.add("b2", {"shared": "2\n", "b": "rebased"}, on="a")
    queue.add("c", {"shared": "3\n"}, on="b2")
    queue.add("d", depends="a")
    landed = queue.commit(queue.target, {"shared": "3\n", "b": "rebased", "d": "d"})
    queue.update("a", rejected_at=queue.tick())
    branch, _ = build_branches(queue.merge_cache, queue.queue_state, landed, ["a", "b2", "c", "d"])
    changes = list_reverted_changes(queue.queue_state, branch)
    assert [(change.result, change.cause, change.replacement) for change in changes] == [
        ("a", "rejected", None),
        ("b2", "conflict", "b1"),
        ("c", "conflict", None),
        ("d", "dependency", None),
    ]
    rejected, dependent, overlapping, left_out, replaced = describe_revert(changes, "This")
    assert rejected == "This reverts 1 rejected change that had landed earlier: “a” (a)."
    assert dependent.endswith("1 change that nobody rejected: “d” (d).")
    assert overlapping.endswith("2 changes that nobody rejected: “b” (b2), “c” (c).")
    assert "does not bring back “c” (c), “d” (d)." in left_out
    assert "“b” comes back as another candidate: b1 replaces b2" in replaced


def test_a_damaged_candidate_is_set_aside_and_named(queue: Queue) -> None:
    queue.add("a")
    queue.add("b")
    queue.update("a", commit="12" * 20)
    accepted, _ = queue.build()
    assert accepted.candidates == ("b",)
    assert "could not merge it" in accepted.excluded["a"]


def test_blame_ends_when_its_tree_is_outdated_or_the_operator_approves(queue: Queue) -> None:
    queue.add("a")
    queue.add("b")

    def blame(onto: str) -> str:
        queue.update("b", blame=Blame(at=queue.tick() << 16, onto=onto))
        return queue.list_branches()[0]

    assert blame("an earlier commit of the target") == "a b"
    assert blame(queue.target) == "a"
    queue.update("a", rejected_at=queue.tick())
    assert queue.list_branches()[0] == "b"
    assert blame(queue.target) == ""
    queue.update("b", approved_at=queue.tick())
    assert queue.list_branches()[0] == "b"


def test_expired_blame_does_not_displace_the_rebased_candidate(queue: Queue) -> None:
    queue.add("a")
    queue.update("a", blame=Blame(at=queue.tick() << 16, onto="an earlier commit"))
    queue.add("a2")
    assert queue.list_branches()[0] == "a2"


def test_a_rebase_that_returns_the_same_change_is_not_requested_again(queue: Queue) -> None:
    for name in ("a", "a2"):
        queue.add(name)
        queue.update(name, blame=Blame(at=queue.tick() << 16, onto=queue.target))
    assert queue.list_states()["a"][0] == "ready"
    queue.update("a2", repeats="a")
    assert queue.list_states()["a"][0] == "failed"


def test_the_same_change_is_rebased_again_after_a_new_conflict(queue: Queue) -> None:
    queue.add("b", {"shared": "1\n"})
    for name in ("a", "a2"):
        queue.add(name, {"shared": "2\n"})
    queue.update("a2", repeats="a")
    assert queue.list_states()["a"][0] == "ready"


def test_a_rebase_starts_on_what_it_conflicts_with_and_keeps_its_hold(queue: Queue) -> None:
    queue.add("x", review=True)
    queue.add("a", {"shared": "1\n"}, review=True)
    queue.add("h", {"shared": "3\n"}, held_for="x")
    queue.add("b")
    queue.add("c", {"shared": "2\n"})
    assert queue.find_start("a", tested="b").untested.tip == "c"
    assert queue.find_start("a", tested="bc") == StartPoint("c")
    assert queue.find_start("h", tested="bc").untested.tip == "x"
    assert queue.find_start("h", tested="bcx") == StartPoint("x", held_for=("x",))


@pytest.mark.parametrize(
    ("counts", "passes"), [({"here": 12}, True), ({"here": 11}, False), ({"elsewhere": 3}, True)]
)
def test_a_tree_must_run_the_tests_that_its_candidates_promise(
    queue: Queue, counts: dict[str, int], *, passes: bool
) -> None:
    for name, change in (("a", 3), ("b", -1)):
        queue.add(name)
        queue.update(name, promised_tests=change)
    test_counts = {"target": {"here": 10}, "ab": counts}
    queue_state = replace(
        queue.queue_state, passing=frozenset(test_counts), test_counts=test_counts
    )
    guarded = fail_trees_with_too_few_tests(queue_state, queue.build()[0], ["target", "a", "ab"])
    assert ("ab" in guarded.passing, "ab" in guarded.failing) == (passes, not passes)
