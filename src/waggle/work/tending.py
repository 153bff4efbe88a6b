"""Keeps the branch tested: finds the result that breaks it, and lands what passes."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.words import counted, few, short
from waggle.choice.verdicts import REASON_CHARS_MAX, Verdict
from waggle.exam.gate import record_verdict
from waggle.exam.verdict import format_failing
from waggle.log.entry import Agent
from waggle.space import Draft, LocalSpace
from waggle.state import branch as noted
from waggle.state.branch import FAILING_MAX, ResultBreaks, TreeCheck, TreeClaim
from waggle.view.trust import believed
from waggle.work.landing import HookRejectedError, land_commits
from waggle.work.model import GATE_VERSION
from waggle.work.picture import Picture
from waggle.work.reading import read_checks
from waggle.work.refs import find_external_commit
from waggle.work.schedule import Culprit, TreeToTest, next_test
from waggle.work.testing import Tests

LEASE_S = 120
"""How long others leave a tree to a device that they hear nothing of."""
PAUSE_S = 30.0
"""Before the tests are tried again, where they could not run."""
BATCH_MAX = 6
"""At most this many candidates wait to be tested together."""


class Urgency(Struct, frozen=True, kw_only=True):
    """Whether a branch's test may wait for more candidates, so that one run covers several."""

    next_may_wait: bool = False
    review_may_wait: bool = False


class BranchTester:
    """The tests of the branch on this device, one tree at a time, and its landing."""

    def __init__(
        self,
        space: LocalSpace,
        by: Agent,
        tests: Tests,
        sync: Callable[[], object],
        say: Callable[..., None],
        news: asyncio.Event,
    ) -> None:
        """`sync` exchanges logs, `say` tells whoever listens, `news` is set when there is any."""
        self.space = space
        self.by = by
        self.tests = tests
        self.under_way: asyncio.Task[None] | None = None
        self.landed: list[str] = []
        self._refused = "", ""
        """The tip that could not land last, and why."""
        self._retry_landing_ms = 0
        self._sync = sync
        self._say = say
        self._news = news

    @property
    def is_idle(self) -> bool:
        """Whether no tests of the branch run here, and nothing lands."""
        return self.under_way is None or self.under_way.done()

    def could_land(self, picture: Picture) -> bool:
        """Tell whether there is something that has not been refused."""
        return bool(picture.branch.placed) and picture.tip != self._refused[0]

    async def stand_on(self, picture: Picture) -> None:
        """Run the tests on a target that is new; raise `environment` where they cannot run."""
        if self.tests.onto == picture.target.commit:
            return
        if not self.tests.ran_on(picture.target.commit):
            self._say("target", f"running the baseline tests on {picture.target.name}")
        warned = self.tests.list_baseline_warnings()
        check = await self.tests.stand_on(picture.target.commit)
        recorded = {(known.tree, known.ran, known.failing) for known in self._checks(picture)}
        if self.tests.commands and (check.tree, check.ran, check.failing) not in recorded:
            self.space.append(Draft(body=check), self.by)
            self._news.set()
        for warning in self.tests.list_baseline_warnings():
            if warning not in warned:
                self._say("warning", warning)

    def tend(self, picture: Picture, environ: Mapping[str, str] | None, urgency: Urgency) -> None:
        """Test the tree that the branch needs next, unless another device is testing it.

        `waggle/review` is tested after `waggle/next`. A passing `waggle/next` lands if `environ`,
        the environment to push from, is given. Raises whatever the previous test run raised.
        """
        if self.under_way is not None:
            if not self.under_way.done():
                return
            self.under_way.result()
            self.under_way = None
        if not picture.is_tested:
            self._advance(picture, may_wait=urgency.next_may_wait)
        elif environ is not None and self._is_landing_due(picture):
            self.under_way = asyncio.create_task(self._land(picture, environ))
        else:
            self._advance(picture.with_review(), may_wait=urgency.review_may_wait)

    def _is_landing_due(self, picture: Picture) -> bool:
        if not picture.branch.placed or picture.branch.stuck:
            return False
        return self.could_land(picture) or self.space.outside.now_ms() >= self._retry_landing_ms

    def _advance(self, picture: Picture, *, may_wait: bool) -> None:
        """Take the next step towards a passing tip: test a tree, or blame a candidate."""
        trees, work = picture.trees, picture.work
        todo = next_test(trees, work, self._busy())
        if todo is None:
            return
        recent = trees[-BATCH_MAX:]
        if may_wait and not work.passing.isdisjoint(recent) and work.failing.isdisjoint(recent):
            return
        todo = self._checked_here(picture, todo)
        if isinstance(todo, Culprit):
            self._blame(picture, todo.place)
        elif todo is not None:
            self.under_way = asyncio.create_task(self._test(picture, todo.place))

    def _checked_here(
        self, picture: Picture, todo: TreeToTest | Culprit
    ) -> TreeToTest | Culprit | None:
        """What this device has to test itself before it holds a failure against a result."""
        trees, shortfalls = picture.trees, picture.work.shortfalls
        mine = {
            check.tree: bool(check.exit) or check.tree in shortfalls
            for check in self._checks(picture)
        }
        if isinstance(todo, TreeToTest):
            return None if trees[todo.place] in mine else todo  # that has come since the look
        for place in (todo.place - 1, todo.place):
            if place and trees[place] not in mine:
                return TreeToTest(place)
        if mine[trees[todo.place]] and not mine.get(trees[todo.place - 1], 0):
            return todo
        return None  # it fails here with and without it: others have to judge

    def _checks(self, picture: Picture) -> list[noted.TreeTestResult]:
        since_ms = picture.work.failures_since_ms
        return read_checks(self.space.fresh(), self.tests.digest, [self.space.replica], since_ms)

    async def _test(self, picture: Picture, place: int) -> None:
        tree, last = picture.trees[place], len(picture.tips) - 1
        many = f"{last} result{'s' * (last != 1)} together"
        if place < last:
            many = f"the first {place} of {many}"
        renewing = None
        try:
            if tree in self._busy():
                return
            self._claim(tree)
            await asyncio.to_thread(self._sync)  # two would often begin in the same moment
            if tree in self._busy() or self._has_changed(picture, place):
                return
            renewing = asyncio.create_task(self._renew(tree))
            self._say("testing", many)
            check = await self.tests.of_branch(picture.target.commit, picture.tips[place])
            self.space.append(Draft(body=check), self.by)
            self._news.set()
            self._say("tested", f"{many}: {self._describe_check(check)}")
        except WaggleError as error:
            self._say("warning", f"{error.message}. {error.next_step}")
            await asyncio.sleep(PAUSE_S)
        finally:
            if renewing is not None:
                renewing.cancel()

    def _describe_check(self, check: TreeCheck) -> str:
        if check.exit:
            new_failures = [
                name for name in check.failing if name not in self.tests.baseline.failing
            ]
            return format_failing(new_failures or check.failing)
        if check.fails:
            names = few(check.failing, 3) or counted(check.fails, "test")
            return f"no new failures; already failing on the target: {names}"
        return "all pass" if self.tests.commands else "there are no tests to run"

    @property
    def _writer(self) -> str:
        return f"{self.space.replica}/{self.by.name}"

    def _has_changed(self, picture: Picture, place: int) -> bool:
        """Tell whether somebody has found out since that a result there does not belong there."""
        db = self.space.fresh()
        blamed = noted.read_blame(db, GATE_VERSION, believed(db, self.space.replica))
        candidates = (placed.result for placed in picture.branch.placed[:place] if placed.result)
        return any(blamed.get(one) != picture.work.results[one].blame for one in candidates)

    def _busy(self) -> set[str]:
        """Trees that others test now."""
        now_ms = self.space.outside.now_ms()
        found = noted.under_test(self.space.fresh(), self.tests.digest, now_ms)
        return {tree for tree, writer in found.items() if writer != self._writer}

    def _claim(self, tree: str) -> None:
        body = TreeClaim(tree=tree, tests=self.tests.digest, lease_s=LEASE_S)
        self.space.append(Draft(body=body), self.by)

    async def _renew(self, tree: str) -> None:
        while True:
            await asyncio.sleep(LEASE_S / 2)
            self._claim(tree)

    def _blame(self, picture: Picture, place: int) -> None:
        """Note the result with which the tests begin to fail."""
        result = picture.branch.placed[place - 1].result
        if result is None:
            back = picture.branch.taken_back
            self._refuse(
                picture,
                f"the tests fail without {few(list(map(short, back)), 3)}: nothing can land. "
                f"`waggle approve {short(back[0])}` lets it stay",
            )
            return
        tree = picture.trees[place]
        shortfall = picture.work.shortfalls.get(tree)
        recorded = next((one.failing for one in self._checks(picture) if one.tree == tree), ())
        new_failures = tuple(name for name in recorded if name not in self.tests.baseline.failing)
        failing = (shortfall,) if shortfall else new_failures or recorded
        body = ResultBreaks(
            candidate=result,
            without=picture.trees[place - 1],
            tree=tree,
            failing=failing[:FAILING_MAX],
            gate=GATE_VERSION,
            onto=find_external_commit(self.space.repository, picture.target.commit),
        )
        self.space.append(Draft(body=body), self.by)
        what = f"with {short(result)} beside the others {shortfall or format_failing(failing)}"
        self._say("unfit", what, picture.work.results[result].task)
        self._news.set()

    def _refuse(self, picture: Picture, why: str) -> None:
        """Say, once, why the branch as it is cannot land."""
        refused = picture.tip, why
        if refused != self._refused:
            self._say("warning", why)
        self._refused = refused

    async def _land(self, picture: Picture, environ: Mapping[str, str]) -> None:
        runner = self.tests.runner
        try:
            await land_commits(
                self.tests.test_env,
                picture.target,
                picture.tip,
                environ,
                runner.folder,
                environments=runner.environments,
            )
        except WaggleError as error:
            if isinstance(error, HookRejectedError) and self._fail_candidate(picture, error):
                return
            self._refuse(picture, f"{error.message}. {error.next_step}")
            self._retry_landing_ms = self.space.outside.now_ms() + int(PAUSE_S * 1000)
            return
        self.landed += picture.branch.results
        many = len(picture.branch.results)
        self._say("landed", f"{many} result{'s' * (many != 1)} on {picture.target.name}")
        self._news.set()

    def _fail_candidate(self, picture: Picture, error: HookRejectedError) -> bool:
        """Record a hook's rejection as a failed attempt, unless the operator has approved it."""
        result = picture.work.results[error.candidate]
        if result.approved:
            return False
        reason = error.rejection[:REASON_CHARS_MAX]
        verdict = replace(result.verdict or Verdict(kind="failed"), kind="failed", reason=reason)
        record_verdict(self.space, result.id, verdict)
        self._say("unfit", f"{short(result.id)} cannot land: {reason}", result.task)
        self._news.set()
        return True

    async def stop(self) -> None:
        if self.under_way is not None:
            self.under_way.cancel()
            with contextlib.suppress(asyncio.CancelledError):  # as it was asked to
                await self.under_way
