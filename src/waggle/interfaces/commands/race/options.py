"""The options of a race, which a table has too."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated

import msgspec
from msgspec import Struct

from waggle.agents.command_lines import is_endpoint
from waggle.agents.races import run_planning
from waggle.agents.races.preflight import (
    ProgramSearch,
    check_agent_programs,
)
from waggle.agents.runs.run_context import CHAIN_BYTES_MAX
from waggle.agents.runs.time_limits import SILENCE_TIMEOUT_S, is_default_silence
from waggle.base.shared_types import SECONDS_MAX
from waggle.base.utils.clock import SAMPLES_MAX
from waggle.base.utils.text import format_truncated_list
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import arg, opt
from waggle.interfaces.commands.parameters import RequestSchema, list_request_parameters
from waggle.interfaces.commands.sandbox_options import (
    AGENT_HELP,
    EnvOpt,
    NetworkOpt,
    NoSandboxOpt,
    PortOpt,
    ReadableOpt,
    SandboxOpt,
    SilenceTimeoutOpt,
    TimeoutOpt,
    WritableOpt,
)
from waggle.interfaces.commands.tasks import add, terms


class RaceRequest(Struct, frozen=True, kw_only=True):
    """The options of `waggle race`."""

    prompt: Annotated[
        str | None, arg("[PROMPT]", f"the task for the agents{add.FROM_FILE_HELP}")
    ] = None
    agent: Annotated[
        tuple[str, ...],
        opt(f"{AGENT_HELP} (repeatable)", "CMD"),
    ] = ()
    n: Annotated[int, opt("run each agent this many times", "N", minimum=1, maximum=100)] = 1
    test: Annotated[
        tuple[str, ...], opt("the test command (default: from .waggle.toml, or detected)", "CMD")
    ] = ()
    exam: Annotated[
        tuple[str, ...],
        opt(
            "a further test command that candidates must pass and agents cannot see; its files "
            "are in --hidden-test-dir",
            "CMD",
        ),
    ] = ()
    exam_files: Annotated[
        str | None,
        opt("an untracked directory with the hidden tests, which agents cannot see", "DIR"),
    ] = None
    setup: Annotated[
        str | None, opt("command to run once before the tests, with network access", "CMD")
    ] = None
    work: add.WorkOpt = ()
    protect: add.ProtectOpt = ()
    results: add.ResultsOpt = ()
    rule: Annotated[
        str | None,
        opt(
            "how to rank the candidates; 'checks > size' means by test results, and then by the "
            "smaller change",
            "RULE",
        ),
    ] = None
    base: add.BaseOpt = None
    task: Annotated[str | None, opt("race on this existing task, or resume its race", "TASK")] = (
        None
    )
    resume: Annotated[bool, opt("resume a race that was stopped, killed or paused")] = False
    jobs: Annotated[
        int | None,
        opt("how many agents run at the same time (default: all, up to 8)", "J", minimum=1),
    ] = None
    timeout: TimeoutOpt = None
    silence_timeout: SilenceTimeoutOpt = SILENCE_TIMEOUT_S
    writable: WritableOpt = ()
    readable: ReadableOpt = ()
    env: EnvOpt = ()
    port: PortOpt = ()
    network: NetworkOpt = ()
    sandbox: SandboxOpt = None
    no_box: NoSandboxOpt = False
    checkpoint_every: Annotated[
        float,
        opt(
            "save each agent's work in progress this often, in seconds, so that a killed race "
            "can resume",
            "S",
            minimum=0.001,
            maximum=SECONDS_MAX,
        ),
    ] = 5.0
    max_size: Annotated[
        int,
        opt("warn about a candidate whose change is larger than this many bytes", "B", minimum=1),
    ] = CHAIN_BYTES_MAX
    judge: Annotated[
        str | None,
        opt(
            "an agent that decides between changes that are tied or "
            "disagree, or that votes on answers",
            "CMD",
        ),
    ] = None
    land: Annotated[
        bool, opt("commit the winner to your branch, unless it is tied with a different candidate")
    ] = False
    list_agents: Annotated[
        bool, opt("list the agents and model providers that waggle knows by name, and exit")
    ] = False
    answer: add.AnswerOpt = False
    no_reviewer: Annotated[
        bool, opt("do not ask an agent to compare the changes and rate the risk of the best one")
    ] = False
    lead: terms.LeadOpt = None
    attempts: Annotated[
        int | None,
        opt(
            "with --lead or --check, ask for at most this many answers before giving up",
            "N",
            minimum=1,
            maximum=SAMPLES_MAX,
        ),
    ] = None
    check: terms.CheckOpt = None
    schema: terms.SchemaOpt = None
    explain: terms.ExplainOpt = False
    vote_on: terms.VoteOnOpt = ()
    rows: Annotated[
        str | None,
        opt(
            "ask the prompt once for each row of this CSV file, JSON Lines file or .xlsx "
            "workbook; {{COLUMN}} in the prompt stands for the row's value in that column",
            "FILE",
        ),
    ] = None
    sheet: Annotated[str | None, opt("with --rows, the sheet of the workbook to read", "NAME")] = (
        None
    )
    out: Annotated[
        str | None,
        opt(
            "with --rows, write the rows and their answers to this .csv file, .jsonl file or "
            ".xlsx workbook",
            "FILE",
        ),
    ] = None
    known: Annotated[
        str | None,
        opt(
            "with --rows, the column in which you have filled in the right answer for some rows; "
            "waggle measures each model on those rows, and asks the best models first",
            "COLUMN",
        ),
    ] = None
    limit: Annotated[
        int | None, opt("with --rows, ask only about the first N rows", "N", minimum=1)
    ] = None
    budget: Annotated[
        float | None,
        opt(
            "with --rows, stop when all runs of this table together have cost this many US dollars",
            "USD",
            minimum=0,
        ),
    ] = None
    share: Annotated[
        str | None,
        opt(
            "with --rows, push the table's rows, answers and labels to this git remote or URL, "
            "and fetch what others have pushed there",
            "REMOTE",
        ),
    ] = None
    labels_from: Annotated[
        tuple[str, ...],
        opt(
            "with --rows, reuse the labels that you gave in an earlier table or typed into an "
            "output file; give the table's name or the file (repeatable)",
            "SOURCE",
        ),
    ] = ()


RACE_SCHEMA = RequestSchema("race", RaceRequest)
"""These options, for a caller that must not load the command."""
TABLE_FIELDS = ("sheet", "out", "known", "limit", "budget", "share", "labels_from")
"""The options that apply only with `--rows`."""
_QUESTION_FIELDS = ("prompt", "agent", "lead", "attempts", "check", "schema", "explain", "vote_on")


def list_given_options(request: RaceRequest, fields: Sequence[str]) -> list[str]:
    """Return the flags of those `fields` that do not have their default in `request`."""
    parameters = list_request_parameters(RACE_SCHEMA)
    return [
        parameter.flags[0]
        for parameter in parameters
        if parameter.name in fields
        and not _is_default(parameter.name, getattr(request, parameter.name))
    ]


def select_program_options(request: RaceRequest) -> RaceRequest:
    """Return the options of a table's `request` that the race for one row needs."""
    defaults = RaceRequest()
    names = (*_QUESTION_FIELDS, "rows", *TABLE_FIELDS)
    return msgspec.structs.replace(request, **{name: getattr(defaults, name) for name in names})


def anchor_agent_specs(context: Context, base: str | None, request: RaceRequest) -> list[str]:
    """Return the agents of `request` as they can be started in a checkout of `base`."""
    return [
        run_planning.anchor_command_paths(spec, context.repository, base or "", context.cwd)
        for spec in request.agent
    ]


def require_runnable_agent(context: Context, specs: Sequence[str], base: str | None = None) -> None:
    """Raise `environment` if no agent's program exists on this machine or in commit `base`.

    Raise `not_allowed` for a program that the project does not allow, since each gets a checkout.
    """
    if programs := [spec for spec in specs if not is_endpoint(spec)]:
        # Tables and steps that ask only models work without the queue's package.
        from waggle.workqueue.settings.allowed_agents import require_allowed_agents

        require_allowed_agents(context.checkout, programs)
    search = ProgramSearch(
        environ=context.environ, cwd=context.cwd, repository=context.repository, base=base
    )
    if missing := check_agent_programs(specs, search):
        names = format_truncated_list(missing, 3)
        context.emit(
            "warning",
            f"waggle cannot start {names}: no such executable program was found on this machine. "
            "The other agents will run.",
        )


def drop_defaults(options: dict[str, object]) -> dict[str, object]:
    """Return those `options` of a race that do not have their default."""
    return {name: value for name, value in options.items() if not _is_default(name, value)}


def _is_default(name: str, value: object) -> bool:
    if name == "silence_timeout":  # the same number from the user also limits endpoints
        return is_default_silence(value)
    return bool(value == getattr(RaceRequest(), name))
