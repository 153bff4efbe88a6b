"""`work`: agents work off the tasks on all devices, and one tested branch comes of it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterator
from datetime import datetime, timedelta
from functools import partial
from typing import TypedDict

import msgspec

from waggle.agents.events import Event
from waggle.agents.noting import noting
from waggle.base.errors import FAILED, WaggleError
from waggle.base.process import ending, heeded
from waggle.base.shape import Shape
from waggle.box.ways import announce
from waggle.ledger import opening, reserved
from waggle.ops import boxes
from waggle.ops.branch.exchanging import exchange
from waggle.ops.branch.shapes import BranchShape, branch_shape, show_branch
from waggle.ops.call import Call
from waggle.ops.device.setup import ensure_store
from waggle.ops.operation import operation
from waggle.ops.work.equipping import Equipping, WorkRequest, asked_for
from waggle.state.fields import written as written_to
from waggle.state.tasks import find_task
from waggle.work import policy, target
from waggle.work.attempts import LEASE_S
from waggle.work.policy import LoadedPolicy, WorkPolicy
from waggle.work.worker import Worker
from waggle.work.worker_setup import Summary, WorkerContext, place


class Worked(Shape, frozen=True, kw_only=True):
    """What came of a worker's time."""

    started: int
    """How many agents it started."""
    landed: list[str]
    """Results that it put on the target."""
    branch: BranchShape


def _show(result: Worked) -> Iterator[str]:
    yield f"started {result.started} agent{'s' * (result.started != 1)}"
    yield from show_branch(result.branch)
    if result.branch.results and not result.branch.stuck:
        yield f"next: `waggle next` shows what would land, `waggle land` moves {result.branch.onto}"


@operation(
    "work",
    example="waggle work --agent claude --agent codex --until 07:00",
    show=_show,
    tells="events",
    status=lambda result: FAILED if result.branch.counts.get("failed") else 0,
    not_in_race="an agent at work starts no others",
)
def work(call: Call, request: WorkRequest) -> Worked:
    """Let agents work off the tasks, beside all other devices, until one tested branch stands.

    That is `waggle/next`; `waggle land` moves yours to it. An agent that has no task left joins
    another one at its task, and the first result that passes counts; not so with --no-join.
    """
    until_ms = _until(request.until, call.outside.now_ms())
    ensure_store(call)
    call.listen = noting(call.space, _with_titles(call))
    repository = call.repository
    onto = target.find(repository, request.onto or "", call.environ)
    found = policy.read(repository, onto.commit)
    wanted = asked_for(call, request, found)
    asked = boxes.BoxOptions(
        writable=request.writable,
        readable=request.readable,
        ports=request.port,
        wanted=not request.no_box,
    )
    test_env = boxes.test_env(call, asked)
    if test_env.box.kind != "box":
        call.tell("warning", announce(test_env.box))
    call.tell_page()
    with place(repository.store_dir) as name:
        try:
            equipping = Equipping(call, request, test_env, onto.name, until_ms, name)
            going = _work(call, equipping, found, wanted, onto.commit)
            summary, branch = call.run(_until_stopped(going))
        except (KeyboardInterrupt, asyncio.CancelledError) as error:
            call.space.seal()
            raise WaggleError(
                "interrupted",
                "this worker was stopped; what its agents did is kept",
                "Go on with the same command; other devices take over what it leaves.",
            ) from error
    return Worked(started=summary.started, landed=list(summary.landed), branch=branch)


class _ReservationArgs(TypedDict, total=False):
    reserve: Callable[[str], bool]
    unreserve: Callable[[str], None]


def _reserving(call: Call, name: str) -> _ReservationArgs:
    """How to ask the ledger for tasks; nothing where there is none to ask.

    Claims alone let two devices begin at the same moment.
    """
    writer = f"{call.space.replica}/{name}"
    try:
        opening.find(call.space).get("task")
    except WaggleError:
        return {}

    def reserve(task: str) -> bool:
        with call.open_space() as space:
            try:
                written = written_to(space.fresh(), task)
                return reserved.TaskReserver(space, writer).take(task, LEASE_S, written)[0]
            except WaggleError:
                return True  # out of reach: claims have to do

    def unreserve(task: str) -> None:
        with call.open_space() as space:
            reserved.unreserve(space, task, writer)

    return {"reserve": reserve, "unreserve": unreserve}


def _with_titles(call: Call) -> Callable[[Event], None]:
    """Who listens, and is told the titles of tasks besides."""
    listen, titles = call.listen, dict[str, str]()

    def heard(event: Event) -> None:
        if event.task and event.task not in titles:
            titles[event.task] = find_task(call.space.fresh(), event.task).body.title
        listen(msgspec.structs.replace(event, title=titles.get(event.task)))

    return heard


def _until(words: str, now_ms: int) -> int | None:
    """LoadedPolicy when work is to end; raise `usage`."""
    if words == "empty":
        return None
    now = datetime.fromtimestamp(now_ms / 1000).astimezone()
    try:
        clock = datetime.strptime(words, "%H:%M").time()  # noqa: DTZ007 - the user's own time
        end = now.replace(hour=clock.hour, minute=clock.minute, second=0, microsecond=0)
        end += timedelta(days=1) * (end <= now)
    except ValueError:
        try:
            end = datetime.fromisoformat(words).astimezone()
        except ValueError as error:
            raise WaggleError(
                "usage",
                f"{words!r} is no time to end at",
                "Say `--until empty`, or a time such as 07:00. Nothing was started.",
            ) from error
    return int(end.timestamp() * 1000)


async def _until_stopped(
    work: Coroutine[object, object, tuple[Summary, BranchShape]],
) -> tuple[Summary, BranchShape]:
    """Work; a request to end, or a terminal that closes, stops it as Ctrl-C does."""
    going = asyncio.ensure_future(work)
    with heeded(ending(), going.cancel):
        return await going


async def _work(
    call: Call, equipping: Equipping, found: LoadedPolicy, wanted: WorkPolicy, onto: str
) -> tuple[Summary, BranchShape]:
    around = WorkerContext(
        repository=call.repository,
        environ=call.environ,
        open_space=call.open_space,
        sync=partial(exchange, call, {}),
        equip=equipping.anew,
        now_ms=call.outside.now_ms,
        draw=lambda below: int.from_bytes(call.outside.entropy(4)) % below,
        tell=call.tell,
        **_reserving(call, equipping.by.name),
    )
    equipment = equipping.equip(found, wanted, onto)
    over = asyncio.Event()
    watching = asyncio.create_task(equipping.logins.watch(over))
    try:
        summary = await Worker(around, equipment, onto).run()
    finally:
        over.set()
        await watching
    call.space.seal()
    return summary, branch_shape(call.space, summary.picture)
