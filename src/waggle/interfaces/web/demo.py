"""`waggle web --demo`: a buggy sample project on which scripts vote, race and run a queue.

It gives a newcomer a web UI with real content, including a disagreement to decide. It needs no
account and changes nothing outside a new directory.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from msgspec.structs import replace

from waggle.core.log.format.entry import Agent
from waggle.core.log.journal import operator_key
from waggle.core.log.space import Draft
from waggle.core.state.facts import FactAssert
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.store_setup import ensure_store
from waggle.interfaces.commands.landing.output import format_branch_status
from waggle.interfaces.commands.race.demo import create_demo_project_and_request
from waggle.interfaces.commands.race.options import RaceRequest
from waggle.interfaces.commands.race.output import RaceResult, format_race
from waggle.interfaces.commands.race.race import race
from waggle.interfaces.commands.tasks.add import TaskAddRequest, task_add
from waggle.interfaces.commands.worker.config import WorkRequest
from waggle.interfaces.commands.worker.work import work
from waggle.interfaces.demo.chain import run_chain
from waggle.interfaces.demo.contestants import RIGHT_SCRIPT, SCRIPTS, SEED, build_script_command
from waggle.interfaces.demo.project import find_examples_dir

if TYPE_CHECKING:
    from waggle.interfaces.web.site import Site

DEMO_PASSPHRASE = "bees"  # noqa: S105 - printed at startup
"""The operator passphrase in the demo."""
_CONFLICTING_FACTS = {
    "careful": ("20", "the timetable"),
    "hasty": ("12", "ferry/crossings.py"),
}
"""The conflicting values that two agents record for one fact, with their sources."""
_RACING_SCRIPTS = (*SCRIPTS, "boaster")
"""The boaster passes the project's tests but not a rival's, which leaves a decision to the user."""
_QUEUED_MODULES = ("crossings", "intervals", "stores")


def prepare_web_demo(context: Context) -> tuple[Context, Callable[[Site], None]]:
    """Create the demo project. Return its context and a function that starts its race."""
    demo_context, race_request = create_demo_project_and_request(context, None)
    ensure_store(demo_context)
    operator_key.load_private_key(demo_context.environ, lambda _question: DEMO_PASSPHRASE)
    context.emit("demo", f"the operator passphrase for this demo is {DEMO_PASSPHRASE!r}")

    def start_demo(site: Site) -> None:
        site.actions.start_action(
            "demo", "demo", lambda action_context: _run_demo(action_context, race_request)
        )

    return demo_context, start_demo


def _run_demo(context: Context, race_request: RaceRequest) -> Sequence[str]:
    for agent_name, (value, source) in _CONFLICTING_FACTS.items():
        fact = FactAssert(entity="the ferry", attribute="cars", value=value, source=source)
        context.space.append(Draft(body=fact), Agent(name=agent_name))
    run_chain(context.cwd, find_examples_dir(), context.environ, SEED)
    agents = tuple(map(build_script_command, _RACING_SCRIPTS))
    race_result = race(context, replace(race_request, agent=agents))
    race_summary = [*format_race(race_result)][:1] if isinstance(race_result, RaceResult) else []
    for module in _QUEUED_MODULES:
        task_add(context, TaskAddRequest(title=f"make the tests of ferry/{module}.py pass"))
    request = WorkRequest(
        agent=(build_script_command(RIGHT_SCRIPT),),
        test=race_request.test,
        timeout=race_request.timeout,
        readable=race_request.readable,
    )
    return [*race_summary, *format_branch_status(work(context, request).branch)]
