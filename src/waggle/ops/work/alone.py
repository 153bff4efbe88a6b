"""One run as a worker would start it, without a worker: its result can stand on the branch."""

from __future__ import annotations

import contextlib
import os

from waggle.agents.attempt import agent_of
from waggle.agents.race import UNDER_WAY
from waggle.agents.submission import Publish
from waggle.base.errors import WaggleError
from waggle.exam.exam import TestEnvironment
from waggle.ops.branch.suites import build_tests
from waggle.ops.call import Call
from waggle.ops.choice.checking import own_tests
from waggle.ops.race.entering import RaceRequest
from waggle.ops.race.race import carry_out, folder_of, test_envs
from waggle.space import Draft
from waggle.state.remarks import sent_back
from waggle.state.runs import Run, RunEnd, runs, worked
from waggle.state.tasks import Task
from waggle.work import policy, target
from waggle.work.delivery import Delivery, DeliveryContext, ReviewPolicy
from waggle.work.model import AttemptPlan
from waggle.work.reading import read_work
from waggle.work.target import WorkSettings
from waggle.work.testing import Tests


def carry_out_alone(call: Call, task: Task, after: str, slot: int) -> None:
    """Carry out a run that goes on from the result `after`, and test it as the branch's are.

    Raises `environment` where the tests cannot run here, `interrupted` where it is stopped.
    """
    try:
        _carry_out(call, task, after, slot)
    except WaggleError as error:
        if error.code != "interrupted":
            raise
        raise WaggleError(
            "interrupted",
            "its agent was stopped; the result that it went on from is as it was",
            "Repeat the command to let it begin again.",
        ) from error
    finally:
        give_up(call, task)
        with contextlib.suppress(FileNotFoundError):  # it is there where that was stopped
            os.remove(call.space.notes(task.id, UNDER_WAY))


def _carry_out(call: Call, task: Task, after: str, slot: int) -> None:
    test_env, _ = test_envs(call, RaceRequest())
    tests, review = _tests(call, task, test_env)
    context = DeliveryContext(
        space=call.space,
        by=call.by,
        tests=tests,
        reviews=ReviewPolicy(explain_operator_review=review.needs_person),
        listen=call.listen,
        session=call.environ.get("WAGGLE_SESSION"),
    )
    old = read_work(call.space, tests.commands).results[after]
    planned = (one for one in worked(call.space.fresh()) if one.candidate == after)
    on = next((one.stood_on for one in planned), ())

    def publish(run: Run) -> Publish:
        plan = AttemptPlan(
            task=task.id,
            agent=run.command,
            base=run.base or "",
            on=on,
            held_for=old.held_for,
            message=old.message,
        )
        return Delivery(context, task, run, plan).publish

    places = (call.run(tests.runner.environments.prepare(old.commit)), None)
    carry_out(call, task, RaceRequest(), places, (slot,), publish)[0].clear()


def _tests(call: Call, task: Task, test_env: TestEnvironment) -> tuple[Tests, policy.WorkPolicy]:
    """The tests of the branch as workers here run them, and what the target asks for."""
    known = target.settings_of(call.repository.store_dir) or WorkSettings()
    onto = target.find(call.repository, known.onto, call.environ).commit
    wanted = policy.read(call.repository, onto).policy
    setup, folder = known.setup or wanted.setup, folder_of(call, task)
    commands = known.tests or tuple(map(call.shared, wanted.tests)) or own_tests(call, setup=setup)
    tests = build_tests(call, test_env, WorkSettings(tests=commands, setup=setup), folder)
    call.run(tests.stand_on(onto))
    return tests, wanted


def give_up(call: Call, task: Task) -> None:
    """End such runs of a task that were stopped or killed: nobody else goes on with them.

    Invariant: none of them is under way.
    """
    space = call.space
    for run in runs(space.fresh(), task.id, space.replica):
        is_left = run.status is None and not run.is_to_race
        if is_left and sent_back(space.fresh(), task.id, space.replica, run.slot):
            body = RunEnd(task=task.id, slot=run.slot, status="stopped", note="it was stopped")
            space.append(Draft(body=body), agent_of(run, None))
