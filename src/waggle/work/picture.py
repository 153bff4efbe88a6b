"""What a device knows at a moment: the log, the target, and the branch between them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.log.entry import Agent
from waggle.space import Draft, LocalSpace
from waggle.state import branch as noted
from waggle.state.branch import LANDED_MAX, ResultLanded
from waggle.view.trust import believed
from waggle.work import last_look, refs, target
from waggle.work.blame import apply_test_count_guard, resolve_blame
from waggle.work.branch import Branch, fold, named_in
from waggle.work.laying import Layer, write
from waggle.work.model import Work
from waggle.work.reading import read_work
from waggle.work.schedule import ScheduledTask, standings
from waggle.work.target import Target
from waggle.worktree import commits

_NOTER = Agent(name="waggle-branch")
"""Who notes what became of results on the target."""


class Picture(Struct, frozen=True, kw_only=True):
    """What a device knows at a moment: the log, the target, and the branch between them."""

    work: Work
    target: Target
    branch: Branch
    tasks: Mapping[str, ScheduledTask]
    """How each task stands."""
    tips: tuple[str, ...]
    """The target's commit, and those of the branch on it."""
    trees: tuple[str, ...]
    """Their trees."""
    review_branch: Branch
    """`waggle/review`: the same commits, then the candidates in review and what needs them."""
    review_tips: tuple[str, ...]
    review_trees: tuple[str, ...]
    already_failing: tuple[str, ...] = ()
    """Tests that fail on the tip of `waggle/next` and are excused because the target fails them."""

    def with_review(self) -> Picture:
        """Return this picture with `waggle/review` in the place of `waggle/next`."""
        return replace(
            self, branch=self.review_branch, tips=self.review_tips, trees=self.review_trees
        )

    @property
    def tip(self) -> str:
        """The branch's last commit."""
        return self.tips[-1]

    @property
    def is_tested(self) -> bool:
        """Whether all of it passed its tests together."""
        return self.trees[-1] in self.work.passing


def look(
    space: LocalSpace, layer: Layer, onto: str, tests: Sequence[str], environ: Mapping[str, str]
) -> Picture:
    """Read the log, fetch the target, and lay on it what counts; `waggle/next` shows it."""
    repository = space.repository
    found = target.find(repository, onto, environ)
    _note_squashed(space, layer, found)
    work = read_work(space, tests)
    names = target.noted_in(
        repository,
        found.commit,
        noted.landed(space.view.db, believed(space.view.db, space.replica)),
    )
    there = target.history(repository, found.commit, work, names)
    if any(result.blame for result in work.results.values()):
        work = resolve_blame(work, refs.find_external_commit(repository, found.commit))
    accepted, with_review = fold(layer, work, found.commit, there)
    written = write(repository, found.commit, [one.step for one in with_review.placed])
    own = commits.tree_of(repository, found.commit)
    tips = (found.commit, *(one.commit for one in written))
    trees = (own, *(one.tree for one in written))
    next_index = len(accepted.placed)
    refs.update_queue_refs(repository, tips[next_index], tips[-1])
    # What the target fails is held against nobody.
    work = replace(work, passing=work.passing | {own}, failing=work.failing - {own})
    work = apply_test_count_guard(work, with_review, trees)
    picture = Picture(
        work=work,
        target=found,
        branch=accepted,
        tasks=standings(work, accepted, space.outside.now_ms(), with_review),
        tips=tips[: next_index + 1],
        trees=trees[: next_index + 1],
        review_branch=with_review,
        review_tips=tips,
        review_trees=trees,
        already_failing=work.excused.get(trees[next_index], ()),
    )
    _keep(space, picture)
    return picture


def _note_squashed(space: LocalSpace, layer: Layer, now: Target) -> None:
    """Note what a target got of the branch by a way that leaves no names in its history.

    A squashed merge, say. All of a part of the branch is there, though single results may not be:
    later ones have changed the same lines.
    """
    before = last_look.last(space.store_dir)
    if before is None or before.onto != now.name or before.base == now.commit:
        return
    tips = before.tips[len(before.tips) - len(before.results) :]  # the first may take back others
    for place in range(len(tips), 0, -1):
        if not space.objects.readable(tips[place - 1]):
            return
        if layer.onto(now.commit).lay(before.base, tips[place - 1]) == ():
            git = commits.main_git(space.repository)
            named = named_in([git.text("log", "--format=%B", f"{before.base}..{now.commit}")])
            unnamed = [one for one in before.results[:place] if one not in named]
            if unnamed:
                body = ResultLanded(candidates=tuple(unnamed[:LANDED_MAX]), commit=now.commit)
                space.append(Draft(body=body), _NOTER)
            return


def _keep(space: LocalSpace, picture: Picture) -> None:
    branch = picture.branch
    found = last_look.LastLook(
        at_ms=space.outside.now_ms(),
        onto=picture.target.name,
        base=picture.target.commit,
        tips=picture.tips[1:],
        tested=picture.is_tested,
        results=branch.results,
        landed=len(branch.landed),
        unfit=picture.review_branch.unfit,
        stuck=branch.stuck,
        already_failing=picture.already_failing,
        tasks={
            task: last_look.SeenTask(
                state=one.state, why=one.why, result=one.result, waits_for=one.waits_for
            )
            for task, one in picture.tasks.items()
        },
    )
    last_look.keep(space.store_dir, found)
