"""A worker: takes tasks, lets agents try them, keeps the branch tested, and lands it.

Nobody gives orders. Each worker reads the log, decides for itself (schedule.py), and writes down
what it does; what two of them do at once is decided alike everywhere. So any of them may die at any
moment, and whoever is left goes on.
"""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from collections.abc import Sequence

from msgspec import Struct

from waggle.agents.events import EventName
from waggle.base.errors import WaggleError
from waggle.base.words import clock
from waggle.state import asks, claims
from waggle.state.costs import cost, spent
from waggle.state.runs import bills
from waggle.view.trust import believed, scanned
from waggle.work import clearing
from waggle.work.attempts import AttemptContext
from waggle.work.handover import EVERY_MS, bring, hand_out
from waggle.work.model import Attempt, AttemptPlan, Holder, Work, WorkTask
from waggle.work.picture import Picture, look
from waggle.work.planning import Planner
from waggle.work.reading import vendor_of
from waggle.work.schedule import (
    ALONE_MS,
    ScheduledTask,
    at_work,
    fitting,
    is_begun,
    joinable,
    resting,
    startable,
    stood_on,
)
from waggle.work.start_point import find_start_point
from waggle.work.task_states import record_task_states
from waggle.work.tending import BranchTester, Urgency
from waggle.work.worker_setup import Equipment, Summary, WorkerContext

ERRORS_MAX = 3
"""The worker stops when this many attempts at a task in a row cannot be run or judged."""
ERROR_PAUSE_S = 30.0
DISK_BYTES_MIN = 10**9
"""With less room on the disk no agent starts."""


class RunningAttempt(Struct):
    """An attempt under way here."""

    job: asyncio.Task[None]
    plan: AttemptPlan
    authors: set[str]
    """Who works on it, as `replica/agent`."""
    hands: AttemptContext
    """What it was started with; the target may have asked for something else since."""
    stopped: bool = False


class Worker:
    """A worker under way. One thread has the loop; what takes long runs beside it."""

    def __init__(self, around: WorkerContext, equipment: Equipment, onto: str) -> None:
        """`onto` is the target's commit that asked for this equipment."""
        hands = equipment.hands
        self.around = around
        self.orders = equipment.orders
        self.hands = hands
        self.running: dict[str, RunningAttempt] = {}
        """Attempts by the claims on their tasks."""
        self.news = asyncio.Event()
        self.started = 0
        self.tending = BranchTester(
            hands.space, hands.by, equipment.tests, around.sync, self._say, self.news
        )
        self.planner = Planner(hands.space, equipment.tests.test_env, around.draw)
        self._handed_ms = 0
        """When the work under way was last brought to the remote."""
        self._asked_by = onto
        """The target's commit that was asked last what is wanted."""
        self._refused = ""
        """Why nobody may work by what it asks for."""
        self._strange = 0
        """How many tasks of devices that are not trusted were told of."""
        self._told = ""
        """Why no agents start, as it was said last."""
        self._errors: dict[str, list[WaggleError]] = {}
        """Why the latest attempts at each task could not be run or judged."""
        self._looking = around.open_space()

    async def run(self) -> Summary:
        """Work until the time is over, or nothing is left to do."""
        self._leave_old_claims()
        await asyncio.to_thread(clearing.of_killed, self.hands.options.folder)
        try:
            picture, pause_s = await self._stand()
            while not self._is_over(picture):
                self._raise_repeated_error()
                await self._remove_old_environments(picture)
                push_environ = self.around.environ if self.orders.land else None
                self.tending.tend(picture, push_environ, self._assess_urgency(picture))
                self._stop_needless(picture)
                await self._start(picture)
                await self._hand_out(picture)
                with contextlib.suppress(TimeoutError):  # then others may have written something
                    await asyncio.wait_for(self.news.wait(), self._until_end(pause_s))
                self.news.clear()  # what comes from now on may not be in the next picture
                picture, pause_s = await self._stand()
            for one in self.running.values():
                self._stop(one, "the time is over")
            await self._end()
            picture, _ = await self._look()
            await asyncio.to_thread(self._clear, picture)
            await self._remove_old_environments(picture)
            landed = tuple(self.tending.landed)
            return Summary(picture=picture, started=self.started, landed=landed)
        finally:
            await self._end()
            self._looking.close()

    def _raise_repeated_error(self) -> None:
        for errors in self._errors.values():
            if len(errors) >= ERRORS_MAX:
                raise errors[-1]

    def _leave_old_claims(self) -> None:
        """Give up what a killed worker of this name had: its attempts go on."""
        space = self.hands.space
        old = claims.of_writer(space.fresh(), self._writer, self.around.now_ms())
        for one in old:
            self.hands.release(one.id)

    def _until_end(self, pause_s: float) -> float:
        """Pause that does not go on beyond the time at which this worker ends."""
        end_ms = self.orders.until_ms
        left_s = pause_s if end_ms is None else (end_ms - self.around.now_ms()) / 1000
        return max(0.0, min(pause_s, left_s))

    def _stop(self, one: RunningAttempt, why: str) -> None:
        self._say("stopped", f"{why}; what was done so far is kept", one.plan.task)
        one.stopped = True
        one.job.cancel()

    def _clear(self, picture: Picture) -> None:
        busy = self._busy()
        settled = [
            task
            for task, one in picture.tasks.items()
            if one.state in {"done", "failed", "dropped"} and task not in busy
        ]
        clearing.of_tasks(self.hands.options.folder, settled)

    async def _remove_old_environments(self, picture: Picture) -> None:
        """Delete the environments of trees that nothing will use again, while no tests run."""
        hands = self.hands
        is_equipment_mixed = any(one.hands is not hands for one in self.running.values())
        if self.tending.is_idle and not hands.delivery.publishing and not is_equipment_mixed:
            tips = (picture.target.commit, picture.tip, picture.review_tips[-1])
            await self.tending.tests.runner.environments.remove_unused({*tips, *hands.bases})

    def _assess_urgency(self, picture: Picture) -> Urgency:
        """Let branch tests wait for candidates that are about to arrive, to test them together."""
        if self.hands.delivery.under_test:
            return Urgency(next_may_wait=True, review_may_wait=True)
        ready = startable(picture.work, self._list_own_tasks(picture), self.around.now_ms())
        is_blocking = any(find_start_point(picture, task) is None for task in ready)
        # A worker without an end time tests `waggle/review` before it exits.
        can_test_later = bool(self.running) and self.orders.until_ms is None
        return Urgency(review_may_wait=can_test_later and not is_blocking)

    async def _end(self) -> None:
        """Stop what runs; what agents did so far is kept."""
        under_way = [one.job for one in self.running.values()]
        for one in self.running.values():
            if not one.stopped:  # a second time would disturb what it does to end
                one.stopped = one.job.cancel()
        if under_way:
            await asyncio.wait(under_way)
        await self.tending.stop()

    # --- looking ---------------------------------------------------------------------------

    async def _stand(self) -> tuple[Picture, float]:
        """Look, and go by what the target asks for now."""
        picture, pause_s = await self._look()
        while picture.target.commit != self._asked_by:
            self._asked_by, self._refused = picture.target.commit, ""
            try:
                equipment = await self.around.equip(self._asked_by)
            except WaggleError as error:
                self._refused = f"{error.message}. {error.next_step}"
                break
            if equipment is not None:
                self.orders, self.hands = equipment.orders, equipment.hands
                self.tending.tests = equipment.tests
                picture, pause_s = await self._look()  # by the tests that count now
        await self.tending.stand_on(picture)
        self._tell_strange(picture)
        return picture, pause_s

    async def _look(self) -> tuple[Picture, float]:
        pause_s = await asyncio.to_thread(self.around.sync)
        picture = await asyncio.to_thread(self._picture)
        if record_task_states(self.hands.space, self.hands.by, picture):
            self.news.set()  # others hear of it at the next look
        return picture, pause_s

    def _picture(self) -> Picture:
        orders = self.orders
        return look(self._looking, self.hands.layer, orders.onto, orders.tests, self.around.environ)

    def _tell_strange(self, picture: Picture) -> None:
        """Say that tasks are left since nobody here trusts whom they come from."""
        ready = [
            picture.work.tasks[one.task] for one in picture.tasks.values() if one.state == "ready"
        ]
        many = sum(not one.ours for one in ready)
        if many > self._strange:
            words = f"{many} tasks come" if many > 1 else "a task comes"
            next_step = "`waggle members trust DEVICE --operator --reason TEXT`, if that is yours"
            self._say("warning", f"{words} from a device that is not trusted here: {next_step}")
        self._strange = many

    def _is_over(self, picture: Picture) -> bool:
        if self.orders.until_ms is not None:
            return self.around.now_ms() >= self.orders.until_ms
        if self.running or self.news.is_set() or not self.tending.is_idle:
            return False  # where there is news, an agent may have ended since the look
        may_start = not self._refused and not self._is_spent()
        if may_start and any(self._waits_for(picture, one) for one in picture.tasks):
            return False
        may_land = self.tending.could_land(picture)
        if self.orders.land and may_land and not picture.branch.stuck:
            return False
        if picture.branch.stuck or not self.orders.tests:
            return True
        is_refused = bool(picture.branch.placed) and not may_land
        return picture.with_review().is_tested if picture.is_tested else is_refused

    def _waits_for(self, picture: Picture, task: str) -> bool:
        """Tell whether a task is left to do here, or under way at another worker."""
        one = picture.tasks[task]
        if one.state == "running":
            return picture.work.holders[task].is_worker
        return one.state == "ready" and self._may_take(picture.work.tasks[task])

    async def _hand_out(self, picture: Picture) -> None:
        """Bring what agents have saved so far to where other devices can go on with it."""
        now_ms, remote = self.around.now_ms(), picture.target.remote
        if remote is None or now_ms < self._handed_ms + EVERY_MS:
            return
        here = self.hands.space.replica
        saved = [
            one.checkpoint
            for one in picture.work.attempts
            if one.replica == here
            and one.checkpoint
            and one.outcome in {"running", "paused"}
            and picture.tasks[one.task].state != "done"
        ]
        self._handed_ms = now_ms
        if saved:
            why = await asyncio.to_thread(self._hand, remote, saved)
            if why:
                self._say("warning", f"what agents saved stays on this device: {why}")

    def _hand(self, remote: str, saved: Sequence[str]) -> str | None:
        with self.around.open_space() as space:
            return hand_out(space, remote, saved, self.around.environ)

    # --- agents ----------------------------------------------------------------------------

    async def _start(self, picture: Picture) -> None:
        """Start agents while there are places and tasks for them."""
        why = self._why_not(picture) or self._at_limit(picture.work)
        if why != self._told:
            self._told = why
            self._say("warning" if why else "going_on", why or "agents start again")
        if why:
            return
        joined = [one for one in self.running.values() if one.plan.beside]
        if len(self.running) >= self.orders.jobs and not joined:
            return
        tried: set[str] = set()
        while self._free(picture.work) and (standing := self._find_next_task(picture, tried)):
            if len(self.running) >= self.orders.jobs:
                if joined and not any(one.stopped for one in self.running.values()):
                    self._stop(joined[-1], "another task waits for an agent")
                return
            tried.add(standing.task)
            picture = await self._take(picture.work.tasks[standing.task], standing)
        await self._join(picture, self._list_own_tasks(picture))

    def _list_own_tasks(self, picture: Picture) -> dict[str, ScheduledTask]:
        """Return the ready and running tasks that this worker is allowed to take."""
        return {
            task: scheduled
            for task, scheduled in picture.tasks.items()
            if scheduled.state in {"ready", "running"} and self._may_take(picture.work.tasks[task])
        }

    def _find_next_task(self, picture: Picture, tried: set[str]) -> ScheduledTask | None:
        """Return the first task in written order that has a tested commit to start from."""
        ready = startable(picture.work, self._list_own_tasks(picture), self.around.now_ms())
        skipped = tried | self._busy()
        fresh = (task for task in ready if task.task not in skipped)
        return next((task for task in fresh if find_start_point(picture, task)), None)

    async def _join(self, picture: Picture, found: dict[str, ScheduledTask]) -> None:
        """Start agents that would idle on tasks that others are at work on."""
        work, soon_ms = picture.work, self.around.now_ms() + ALONE_MS
        if not self.orders.joins or self.orders.race > 1 or startable(work, found, soon_ms):
            return
        while len(self.running) < self.orders.jobs and self._free(work):
            some = joinable(work, found, self.around.now_ms(), self.orders.until_ms)
            some = [task for task in some if find_start_point(picture, task)]
            if not some:
                return
            standing = self.planner.any(some)
            await self._take(work.tasks[standing.task], standing, at_work(work, standing.task))
            del found[standing.task]

    def _why_not(self, picture: Picture) -> str:
        """Say why no agent may start now; nothing where they may."""
        space = self.hands.space
        db = space.fresh()
        trusted = believed(db, space.replica)
        if self._refused:
            return self._refused
        if picture.work.paused is not None:
            return f"work is paused: {picture.work.paused}"
        if any(one.wakes for replica, one in scanned(db).items() if replica in trusted):
            return "this clock is behind those of other devices; set it, then agents start"
        if self._is_spent():
            return "the budget is spent; `waggle cost` shows on what"
        if shutil.disk_usage(space.store_dir).free < DISK_BYTES_MIN:
            return "this disk has less than 1 GB free"
        return ""

    def _may_take(self, task: WorkTask) -> bool:
        """Tell whether a task is one for this worker."""
        if not task.ours or not {*self.orders.labels} <= {*task.labels}:
            return False
        most, db = self.orders.task_microusd, self.hands.space.fresh()
        if most is None:
            return True
        task_bills = [*bills(db, 0, task.id), *asks.bills(db, 0, task.id)]
        return (cost(task_bills, ()).cost_microusd or 0) < most

    def _is_spent(self) -> bool:
        """Tell whether agents have cost as much as they may."""
        most, space = self.orders.budget_microusd, self.hands.space
        if most is None:
            return False
        db = space.fresh()
        return spent(db, self.orders.since_ms, believed(db, space.replica)) >= most

    def _free(self, work: Work) -> list[str]:
        """Agents whose clients are at no limit on this device."""
        rest = resting(work.attempts, self.hands.space.replica, self.around.now_ms())
        return [one for one in self.orders.agents if vendor_of(one) not in rest]

    def _at_limit(self, work: Work) -> str:
        """Say until when no agent can start because all clients are at a limit, if they are."""
        if self._free(work):
            return ""
        rest = resting(work.attempts, self.hands.space.replica, self.around.now_ms())
        ends_ms = min(rest[vendor_of(one)] for one in self.orders.agents)
        why = "each is at a limit, or has twice ended at once without a change"
        return f"no agent can start before {clock(ends_ms)}: {why}"

    async def _take(
        self, task: WorkTask, standing: ScheduledTask, first: Attempt | None = None
    ) -> Picture:
        """Claim a task, hear whether anybody was earlier, and start an agent on it.

        `first` is the attempt that it joins, if it does. Returns the picture after the claim.
        """
        space = self.hands.space
        claim = self.hands.claim(task.id, () if first else self._replaceable(task))
        if len(believed(space.fresh(), space.replica)) > 1:
            # A sync fetches before it pushes: two that claim at once hear of it at their next one.
            await asyncio.to_thread(self.around.sync)
        picture, _ = await self._look()
        start = find_start_point(picture, standing)
        why = picture.review_branch.unfit.get(standing.refit or "", "")
        free = self._free(picture.work)  # one may have met its limit meanwhile
        if (
            start is None
            or not free
            or not self._is_mine(picture, task.id, claim, place=1 if first else 0)
            or (standing.refit and fitting(picture.work, picture.review_branch).get(why) != task.id)
            or (first is None and not await asyncio.to_thread(self.around.reserve, task.id))
        ):
            self.hands.release(claim)
            return picture
        remote = picture.target.remote
        last = [one for one in picture.work.attempts if one.task == task.id][-1:]
        if last and remote and not first:
            await asyncio.to_thread(bring, space, remote, last[0], self.around.environ)
        busy = [one.plan.agent for one in self.running.values()]
        plan = self.planner.plan(picture, standing, start, free, busy, first)
        plans = self.planner.rivals(plan, self.orders.race, free) if self.orders.race > 1 else []
        authors = set[str]()
        job = asyncio.create_task(self._attempt(plans or [plan], claim, authors))
        self.running[claim] = RunningAttempt(job, plan, authors, self.hands)
        self.started += max(1, len(plans))
        return picture

    def _replaceable(self, task: WorkTask) -> list[str]:
        """Claims on a task that keep nobody off any more."""
        now_ms = self.around.now_ms()
        return [
            one.id
            for one in claims.standing(self.hands.space.fresh(), task.id)
            if one.by == self._writer or not Holder(one.by, one.ends_ms).keeps_off(task, now_ms)
        ]

    def _is_mine(self, picture: Picture, task: str, claim: str, place: int) -> bool:
        """Tell whether a claim is the first on a task that may be worked on, or the second."""
        now = picture.tasks.get(task)
        held = claims.claims(self.hands.space.fresh(), task, self.around.now_ms())
        if now is None or now.state not in {"running", "ready"}:
            return False
        if [one.id for one in held[place : place + 1]] != [claim]:
            return False
        return place > 0 or not self._is_begun(picture, task)

    def _is_begun(self, picture: Picture, task: str) -> bool:
        others = {
            one.by.partition("/")[0]: one.at
            for one in claims.claims(self.hands.space.fresh(), task, self.around.now_ms())
            if one.by != self._writer
        }
        return is_begun(picture.work, task, others)

    async def _attempt(self, plans: Sequence[AttemptPlan], claim: str, authors: set[str]) -> None:
        renewing, task = asyncio.create_task(self.hands.renew(claim)), plans[0].task
        try:
            if len(plans) > 1:
                await self.hands.race(plans, authors)
            else:
                await self.hands.carry_out(plans[0], authors)
            self._errors.pop(task, None)
        except WaggleError as error:
            self._say("warning", f"{error.message}. {error.next_step}", task)
            errors = self._errors.setdefault(task, [])
            errors.append(error)
            if len(errors) < ERRORS_MAX:  # the network may come back
                await asyncio.sleep(ERROR_PAUSE_S * len(errors) ** 2)
        finally:
            renewing.cancel()
            self.hands.release(claim)
            if not plans[0].beside:
                await asyncio.shield(asyncio.to_thread(self.around.unreserve, task))
            self.running.pop(claim, None)
            self.news.set()

    def _busy(self) -> set[str]:
        """Tasks on which agents work here."""
        return {one.plan.task for one in self.running.values()}

    def _stop_needless(self, picture: Picture) -> None:
        """Stop agents whose task is done by another or dropped, or whose ground is gone."""
        for one in self.running.values():
            if one.stopped:
                continue
            task = one.plan.task
            standing = picture.tasks[task]
            result = picture.work.results.get(standing.result or "")
            # A blamed candidate may be back only to be tested again, so its rebase goes on.
            is_over = result is not None and (result.id != one.plan.refits or result.approved)
            if standing.state == "dropped":
                self._stop(one, "the task was dropped or removed")
            elif is_over and result and result.author not in one.authors:
                is_here = result.author.startswith(f"{self.hands.space.replica}/")
                where = "by another agent" if is_here else "on another device"
                self._stop(one, f"it is done {where}")
            elif stood_on(picture.review_branch, picture.work.tasks[task]) != {*one.plan.on}:
                self._stop(one, "what it stood on has gone")

    # --- telling ---------------------------------------------------------------------------

    @property
    def _writer(self) -> str:
        return f"{self.hands.space.replica}/{self.hands.by.name}"

    def _say(self, event: EventName, words: str, task: str = "") -> None:
        self.around.tell(event, words, task)
