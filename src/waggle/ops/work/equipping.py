"""What a worker goes by: its options, and `.waggle.toml` as the target has it now."""

from __future__ import annotations

import os
import shutil
from datetime import datetime, timedelta
from functools import partial
from typing import Annotated

import msgspec
from msgspec import Struct

from waggle.agents import clients
from waggle.agents.attempt import AGENT_S, Options
from waggle.agents.joining import anchored
from waggle.agents.logins import Logins
from waggle.base.errors import WaggleError
from waggle.box.starting import must_exist
from waggle.exam.exam import TEST_S, TestEnvironment
from waggle.log.entry import Agent
from waggle.ops.boxes import NoBoxOpt, PortOpt, ReadableOpt, TimeoutOpt, WritableOpt
from waggle.ops.branch.suites import build_tests
from waggle.ops.call import Call
from waggle.ops.choice.checking import own_tests
from waggle.ops.operation import opt
from waggle.ops.race.doors import Door
from waggle.work import policy, target
from waggle.work.attempts import AttemptContext
from waggle.work.delivery import DeliveryContext, ReviewPolicy
from waggle.work.laying import Layer
from waggle.work.policy import LoadedPolicy, WorkPolicy
from waggle.work.target import WorkSettings
from waggle.work.worker_setup import Equipment, WorkerOptions


class WorkRequest(Struct, frozen=True, kw_only=True):
    """Let agents work off the tasks."""

    agent: Annotated[
        tuple[str, ...],
        opt("a client (claude, codex:MODEL ...), a command line or acp:COMMAND; repeatable", "CMD"),
    ] = ()
    test: Annotated[
        tuple[str, ...], opt("a command that tests the project; default: its own", "CMD")
    ] = ()
    setup: Annotated[
        str | None, opt("a command that installs dependencies; rerun when they change", "CMD")
    ] = None
    onto: Annotated[
        str | None, opt("the branch to land on; default: the remote's default branch", "BRANCH")
    ] = None
    land: Annotated[bool, opt("move that branch whenever the results pass together")] = False
    until: Annotated[
        str, opt("'empty': until nothing is left to do; or a time, as 07:00", "TIME")
    ] = "empty"
    jobs: Annotated[
        int | None, opt("how many agents at once; default: one of each", "J", least=1, most=64)
    ] = None
    race: Annotated[
        int, opt("how many agents try each task; the best result is chosen", "N", least=1, most=16)
    ] = 1
    no_join: Annotated[bool, opt("let no free agent join another one at its task")] = False
    reviewer: Annotated[
        str | None,
        opt(
            "an agent that reviews every candidate that passes; default: a known client among the"
            " agents reviews what the tests cannot settle",
            "CMD",
        ),
    ] = None
    no_reviewer: Annotated[bool, opt("let no agent review candidates")] = False
    budget: Annotated[
        float | None,
        opt("what agents may cost since noon, on all devices, in dollars", "USD", least=0),
    ] = None
    label: Annotated[tuple[str, ...], opt("work only on tasks with this label", "LABEL")] = ()
    timeout: TimeoutOpt = None
    writable: WritableOpt = ()
    readable: ReadableOpt = ()
    port: PortOpt = ()
    no_box: NoBoxOpt = False


def asked_for(call: Call, request: WorkRequest, found: LoadedPolicy) -> WorkPolicy:
    """What the target branch asks for, and what is asked for here besides.

    Where no agent is named, those of the branch work that are installed here. Raises `usage` where
    there are none, `environment` where one cannot start.
    """
    if request.reviewer and request.no_reviewer:
        raise WaggleError(
            "usage",
            "--reviewer and --no-reviewer contradict each other; nothing was started",
            "Pass only one of them.",
        )
    for warning in found.warnings:
        call.tell("warning", warning)
    wanted = policy.tightened(
        found.policy,
        tests=tuple(map(call.typed, request.test)),
        setup=request.setup and call.typed(request.setup),
        agents=request.agent,
        night=request.budget,
    )
    if not wanted.agents:
        raise WaggleError(
            "usage",
            "no agent is named that could work",
            "E.g. `waggle work --agent claude`; `waggle race --list-agents` names others.",
        )
    programs = {one: clients.resolve(one).argv[0] for one in wanted.agents}
    if not request.agent:
        here = {
            one: name
            for one, name in programs.items()
            if shutil.which(name, path=call.environ.get("PATH"))
        }
        programs = here or programs
    if request.reviewer:
        policy.need_allowed(found.policy, request.reviewer)
        must_exist(clients.resolve(request.reviewer).argv[0], call.environ)
    for program in programs.values():
        must_exist(program, call.environ)
    able = tuple(one for one in wanted.agents if one in programs)
    return msgspec.structs.replace(wanted, agents=able)


class Equipping:
    """Makes ready what a worker on this device goes by."""

    def __init__(
        self,
        call: Call,
        request: WorkRequest,
        test_env: TestEnvironment,
        onto: str,
        until_ms: int | None,
        name: str,
    ) -> None:
        """`onto` is the target's name, `name` the worker's."""
        self.by = Agent(name=name)
        self.logins = Logins(test_env.home, test_env.environ)
        self._call = call
        self._request = request
        self._test_env = test_env
        self._onto = onto
        self._until_ms = until_ms
        self._folder = os.path.join(call.worktrees, call.space.replica[:12], name)
        self._found = LoadedPolicy(policy=WorkPolicy())
        self._wanted = self._found.policy

    async def anew(self, onto: str) -> Equipment | None:
        """What a new commit of the target asks for; None where that is what it was.

        Raises as `policy.read` and `asked_for` do.
        """
        found = policy.read(self._call.repository, onto)
        if found == self._found:
            return None
        wanted = asked_for(self._call, self._request, found)
        if changes := policy.changes(self._wanted, wanted):
            self._call.tell("policy", f"{policy.FILE} has changed: {changes}")
        return self.equip(found, wanted, onto)

    def equip(self, found: LoadedPolicy, wanted: WorkPolicy, onto: str) -> Equipment:
        """Return what the worker goes by from now on."""
        call, request = self._call, self._request
        commands = tuple(map(call.shared, wanted.tests)) or own_tests(call, setup=wanted.setup)
        settings = WorkSettings(onto=self._onto, tests=commands, setup=wanted.setup)
        target.keep_settings(call.repository.store_dir, settings)
        tests = build_tests(call, self._test_env, settings, self._folder, request.timeout or TEST_S)
        agents = (anchored(one, call.repository, onto, call.cwd) for one in wanted.agents)
        orders = WorkerOptions(
            agents=tuple(agents),
            onto=self._onto,
            tests=commands,
            jobs=request.jobs or len(wanted.agents),
            race=request.race,
            joins=not request.no_join,
            labels=request.label,
            until_ms=self._until_ms,
            land=request.land,
            budget_microusd=_microusd(wanted.budget.night),
            task_microusd=_microusd(wanted.budget.task),
            since_ms=_last_noon(call.outside.now_ms()),
        )
        options = Options(
            folder=self._folder,
            jobs=orders.jobs,
            timeout_s=request.timeout or AGENT_S,
            session=call.environ.get("WAGGLE_SESSION"),
        )
        reviews = ReviewPolicy(
            reviewer=request.reviewer
            and anchored(request.reviewer, call.repository, onto, call.cwd),
            pool=() if request.no_reviewer else orders.agents,
            explain_operator_review=wanted.needs_person,
        )
        hands = AttemptContext(
            space=call.space,
            by=self.by,
            logins=self.logins,
            doors=partial(Door, call),
            layer=Layer(call.repository),
            options=options,
            delivery=DeliveryContext(
                space=call.space,
                by=self.by,
                tests=tests,
                reviews=reviews,
                listen=call.listen,
                session=options.session,
            ),
            listen=call.listen,
        )
        self._found, self._wanted = found, wanted
        return Equipment(orders=orders, hands=hands, tests=tests)


def _microusd(dollars: float | None) -> int | None:
    return None if dollars is None else int(dollars * 1_000_000)


def _last_noon(now_ms: int) -> int:
    """When the night began to which a moment belongs."""
    now = datetime.fromtimestamp(now_ms / 1000).astimezone()
    noon = now.replace(hour=12, minute=0, second=0, microsecond=0)
    return int((noon - timedelta(days=noon > now)).timestamp() * 1000)
