"""The `init` command, which creates the store, adds remotes and sets up agents."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Annotated

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.git.remote_errors import redact_credentials
from waggle.base.git.subprocess_git import Git
from waggle.base.shared_types import DRAFT_ROUNDS_MAX
from waggle.core.log.journal import config
from waggle.core.log.view.trust import format_trust_command
from waggle.core.state import device_names
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.init_result import Initialised, format_init
from waggle.interfaces.commands.device.remote_question import choose_remotes
from waggle.interfaces.commands.device.store_setup import create_store
from waggle.interfaces.commands.operation import operation, opt
from waggle.interfaces.commands.sandbox_options import (
    EnvOpt,
    PortOpt,
    ReadableOpt,
    SandboxOpt,
    WritableOpt,
)
from waggle.interfaces.registry import is_package_present

if TYPE_CHECKING:
    from waggle.isolation.onboarding.installer import EditPlan

_HOLD_RISK_PROPOSAL = (
    'To approve risky changes yourself, set `hold_risk = "high"` in .waggle.toml. A change then '
    "waits for you if the reviewer rates it as high risk or has not rated it."
)


def _describe_agent_option() -> str:
    if not is_package_present("isolation"):
        return "set up a coding client (repeatable)"
    from waggle.isolation.clients import ALL_PRESETS

    return f"configure a coding client to use waggle: one of {', '.join(ALL_PRESETS)} (repeatable)"


class InitRequest(Struct, frozen=True, kw_only=True):
    """The options of `init`."""

    remote: Annotated[
        tuple[str, ...],
        opt(
            "send waggle's log, with your prompts and the agents' work, to this git remote, URL or "
            "path from now on (repeatable)",
            "URL",
        ),
    ] = ()
    name: Annotated[
        str | None, opt('name this device for all members ("" removes the name)', "NAME")
    ] = None
    agent: Annotated[tuple[str, ...], opt(_describe_agent_option(), "NAME")] = ()
    remove: Annotated[
        bool, opt("with --agent: undo that client's setup, and remove only what waggle added")
    ] = False
    write: Annotated[bool, opt("add the proposed settings to .waggle.toml")] = False
    draft: Annotated[
        str | None,
        opt("have this agent, a coding client or a command line, draft .waggle.toml", "AGENT"),
    ] = None
    rounds: Annotated[
        int | None,
        opt(
            f"with --draft: run the agent at most N times (default: {DRAFT_ROUNDS_MAX})",
            "N",
            minimum=1,
            maximum=DRAFT_ROUNDS_MAX,
        ),
    ] = None
    writable: WritableOpt = ()
    readable: ReadableOpt = ()
    env: EnvOpt = ()
    port: PortOpt = ()
    sandbox: SandboxOpt = None

    @property
    def edits_settings(self) -> bool:
        return self.write or self.draft is not None


@operation(
    "init",
    example="waggle init",
    show=format_init,
    progress_style="progress",
    race_refusal="waggle is already set up",
)
def init(context: Context, request: InitRequest) -> Initialised:
    """Set up waggle in this repository.

    Creates waggle's store under .git. It is safe to run again. Also proposes test commands and
    services for .waggle.toml, from the CI workflow, compose files and package scripts, but runs
    none of them. --write adds them to the file and keeps what it already has.

    With --draft, an agent writes the settings in a sandbox. waggle runs each draft there, and shows
    the agent the result so that it can improve the draft. waggle stops after three rounds without
    progress, and writes the best draft that passed. If none passed but one has only a few failing
    tests, waggle writes that one and names the tests. Review and commit the file yourself. The
    sandbox options apply only to --draft.
    """
    _require_valid_request(context, request)
    if request.edits_settings:
        return _set_up_and_write_settings(context, request)
    return _set_up_device(context, request)


def _set_up_and_write_settings(context: Context, request: InitRequest) -> Initialised:
    from waggle.workqueue.settings.settings_file import LocalPolicyFile, add_settings

    file = LocalPolicyFile(context.repository.work_tree)
    result = _set_up_device(context, request)
    toml = "".join(part.toml for part in (result.proposal, result.services) if part)
    proposal = add_settings(file.content, toml)
    if request.draft is None:
        return replace(result, written=file.write(proposal))
    from waggle.interfaces.commands.device.draft import SettingsDrafter  # slow to import

    drafter = SettingsDrafter(context, file, request.draft, request, request.rounds)
    return drafter.write_verified_draft(proposal, result)


def _require_valid_request(context: Context, request: InitRequest) -> None:
    if request.name is not None:
        _require_permitted_name(context, request.name, remove=request.remove)
    if request.remove and (request.remote or request.edits_settings or not request.agent):
        raise WaggleError(
            "usage",
            "nothing was changed, because --remove requires --agent and cannot be combined with "
            "--remote, --write or --draft",
            "Use `waggle init --agent NAME --remove`.",
        )
    access = (request.writable, request.readable, request.env, request.port, request.sandbox)
    if request.draft is None and any(access):
        raise WaggleError(
            "usage",
            "nothing was changed: the sandbox options apply only to --draft",
            "Omit them, or add --draft AGENT.",
        )
    if request.draft is None and request.rounds:
        raise WaggleError(
            "usage",
            "nothing was changed: --rounds applies only to --draft",
            "Omit it, or add --draft AGENT.",
        )
    if request.edits_settings and (context.in_race or not context.may_specify_programs):
        raise WaggleError(
            "not_allowed",
            "nothing was changed: only the user can run --write and --draft",
            "Ask the user to run this command.",
        )


def _set_up_device(context: Context, request: InitRequest) -> Initialised:
    """Create and name the device, add the remotes, configure the agents and propose settings."""
    agent, remove = request.agent, request.remove
    repository = context.repository
    # Plan before writing, so that a refusal leaves everything unchanged.
    agent_plan = _plan_agent_setup(context, agent, remove=remove) if agent else None
    if agent_plan and remove:
        files = agent_plan.apply()
        return Initialised(store=repository.store_dir, files=files, notes=agent_plan.notes)
    owner, created, public_key = create_store(context)
    remote_notes = choose_remotes(context, request.remote) if request.remote else []
    remotes = _list_chosen_remotes(context, is_new=created)
    name = _update_name(context, request.name, is_new=created)
    has_remote = bool(remotes) or "origin" in Git(repository.git_dir).list_remotes()
    result = Initialised(
        replica=owner.replica,
        name=name,
        created=created,
        store=repository.store_dir,
        operator=public_key,
        remotes=remotes,
        trust_command=format_trust_command(owner.replica) if has_remote else None,
        files=agent_plan.apply() if agent_plan else [],
        notes=(*(agent_plan.notes if agent_plan else ()), *remote_notes),
    )
    if not is_package_present("workqueue"):
        return result
    return _add_proposals(context, result)


def _require_permitted_name(context: Context, name: str, *, remove: bool) -> None:
    if remove:
        raise WaggleError(
            "usage",
            "nothing was changed: --remove cannot be combined with --name",
            'To remove the name, run `waggle init --name ""`.',
        )
    if context.in_race:
        raise WaggleError(
            "not_allowed", "nothing was changed: only the user can name a device", "Ask the user."
        )
    device_names.require_valid_name(name)


def _update_name(context: Context, name: str | None, *, is_new: bool) -> str | None:
    """Record `name` unless it is None, and return the name that this device has."""
    if name is not None:
        device_names.set_own_name(context.space, name, context.agent)
        return name or None
    if is_new:
        return None
    try:
        db = context.space.refresh_view()
    except WaggleError:  # setting up must also work with a damaged log, which `doctor` reports
        return None
    return device_names.load_claimed_names(db).get(context.space.replica)


def _plan_agent_setup(context: Context, agents: tuple[str, ...], *, remove: bool) -> EditPlan:
    from waggle.isolation.clients import ALL_PRESETS
    from waggle.isolation.onboarding.installer import plan_edits

    return plan_edits(
        context.repository.work_tree, agents, ALL_PRESETS, remove=remove, environ=context.environ
    )


def _add_proposals(context: Context, result: Initialised) -> Initialised:
    """Return `result` with the settings that the project's files suggest."""
    from waggle.workqueue.settings.detection import propose_test_settings
    from waggle.workqueue.settings.policy_sources import read_checkout_policy
    from waggle.workqueue.settings.service_detection import propose_services

    services, service_keys = propose_services(context.checkout)
    holds_risk = read_checkout_policy(context.checkout).hold_risk is not None
    return replace(
        result,
        proposal=propose_test_settings(context.checkout, services=service_keys),
        services=services,
        optional_settings=() if holds_risk else (_HOLD_RISK_PROPOSAL,),
    )


def _list_chosen_remotes(context: Context, *, is_new: bool) -> tuple[str, ...]:
    """Return the log's stored remotes, without the credentials in their URLs."""
    remotes = config.load_config(context.repository.store_dir).remotes
    if not is_new:  # an earlier version's store may have yet to be upgraded
        with suppress(WaggleError):  # setting up must also work with a damaged store
            remotes = context.space.read_sync_settings().remotes
    return tuple(map(redact_credentials, remotes))
