"""A project's policy for queue runs, read from `.waggle.toml` on the target branch.

The policy is read only from a commit of that branch, so a candidate cannot loosen the rules that
apply to it, and one that changes the file needs approval. Command-line options can only tighten it,
except that the user can add hosts to the network allow-list.
"""

from __future__ import annotations

import math
import shlex
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Annotated, Any, Literal

import msgspec
from msgspec import Meta, Struct

from waggle.agents import acp, command_lines
from waggle.base.errors import WaggleError
from waggle.base.git import lookups
from waggle.base.git.locate import Repository
from waggle.base.shared_types import SECONDS_MAX
from waggle.base.utils.files import decode_text
from waggle.base.utils.globs import filter_matching_paths, filter_protected_paths
from waggle.base.utils.parsing import (
    get_table,
    parse_toml,
    prepare_type,
)
from waggle.base.utils.text import (
    describe_validation_error,
    format_truncated_list,
    sanitize_line,
    shorten_id,
)
from waggle.core.state.task_entries import Line
from waggle.core.votes.briefings import RISKS, Risk
from waggle.isolation.clients import CLIENTS
from waggle.isolation.sandbox import service_spec
from waggle.isolation.sandbox.network import hosts
from waggle.isolation.sandbox.service_spec import SERVICES_MAX, Service, Services, TrySettings
from waggle.isolation.worktree.commits import open_common_git, read_blobs
from waggle.workqueue.settings import env_table, hook_names, policy_file
from waggle.workqueue.settings.command_entries import GLOBS_MAX, read_test_entries
from waggle.workqueue.settings.forge_settings import (
    ForgeSettings,
    find_invalid_setting,
    list_missing_settings,
)
from waggle.workqueue.settings.known_keys import UnknownSettingError, describe_unknown_key
from waggle.workqueue.settings.toml_lines import find_first_matching_line, try_parse_toml

POLICY_FILE = policy_file.POLICY_FILE
POLICY_BYTES_MAX = 256 * 1024
COMMANDS_MAX = 16
HOSTS_MAX = 256
PORTS_MAX = 64
Dollars = Annotated[float, Meta(ge=0)]
Network = Annotated[tuple[str, ...], Meta(max_length=HOSTS_MAX)] | Literal["any"]
Port = Annotated[int, Meta(ge=1, le=65535)]
Seconds = Annotated[float, Meta(gt=0, le=SECONDS_MAX)]


class Budget(Struct, frozen=True, kw_only=True):
    """Spending limits in dollars. None means no limit."""

    night: Dollars | None = None
    """From noon to noon, across all devices."""
    task: Dollars | None = None
    """For all attempts at one task."""


class WorkPolicy(Struct, frozen=True, kw_only=True):
    """A project's requirements for queue runs."""

    tests: Annotated[tuple[Line, ...], Meta(max_length=COMMANDS_MAX)] = ()
    """Commands that must pass, for each candidate and for the branch."""
    test_paths: dict[str, tuple[str, ...]] = msgspec.field(default={}, name="tests.paths")
    """The `paths` of those entries of `tests` that have any, by command."""
    slow_tests: Annotated[tuple[Line, ...], Meta(max_length=COMMANDS_MAX)] = ()
    """Commands that must pass only for the branch, and before a race's winner lands."""
    replaced_steps: dict[str, tuple[str, ...]] = msgspec.field(default={}, name="tests.replaces")
    """The steps of CI that an entry of `tests` or `slow_tests` `replaces`, by command."""
    reads_source: dict[str, bool] = msgspec.field(default={}, name="tests.reads_source")
    """False for each entry of `tests` or `slow_tests` that says so, by command."""
    setup: Line | None = None
    """A command that prepares the tests."""
    ports: Annotated[tuple[Port, ...], Meta(max_length=PORTS_MAX)] = ()
    """The local ports that tests can connect to, such as a database's."""
    test_timeout: Seconds | None = None
    agent_timeout: Seconds | None = None
    known_failures: tuple[Line, ...] = ()
    """The names, or globs of names, of the tests and commands that may fail on the target."""
    placeholder_tests: bool = False
    """Whether the tests may pass without reading any source file."""
    env: dict[str, str] = {}
    """The variables that the setup, the tests, the agents and the application get."""
    skipped: dict[str, str] = {}
    """The reason for each step or job of CI that waggle leaves out on purpose."""
    review: Annotated[tuple[Line, ...], Meta(max_length=GLOBS_MAX)] = ()
    """Globs of paths whose changes need a person's approval. `.waggle.toml` is always included."""
    hold_risk: Risk | None = None
    """The lowest grade with which a change needs a person's approval, as an ungraded one does."""
    race_reviewer: bool = True
    """Whether one of a race's agents compares and grades its changes, unless a judge is named."""
    agents: Annotated[tuple[Line, ...], Meta(max_length=COMMANDS_MAX)] = ()
    """The allowed clients, such as `claude` or `codex:MODEL`. If empty, any agent is allowed."""
    budget: Budget = Budget()
    signoff: bool = False
    """Whether landed commits get a `Signed-off-by` trailer for the user who lands them."""
    skip_hooks: tuple[str, ...] | None = None
    """The tracked commit hooks that do not run. If it is unset, `init` may propose some."""
    network: Network = ()
    """The hosts that agents can reach besides the defaults, or "any" to lift the allow-list."""
    forge: ForgeSettings | None = None
    """The forge whose labelled issues become tasks, and which gets their pull requests."""
    services: Annotated[dict[str, Service], Meta(max_length=SERVICES_MAX)] = {}
    """The servers of which every agent and test run gets its own instances."""
    try_: TrySettings | None = msgspec.field(default=None, name="try")
    """How to start the application for `waggle try`."""
    schedules: dict[str, Any] = {}
    """The routines, by name. A mistake in one stops only that routine."""

    @property
    def non_source_commands(self) -> list[str]:
        """The test commands that are declared to check only files other than source code."""
        return [command for command, reads in self.reads_source.items() if not reads]

    def explain_required_review(self, changed: Iterable[str]) -> str:
        """Return why a change to these paths needs a person's approval, or "" if it does not."""
        paths = list(changed)
        hook_globs = hook_names.list_hook_globs(self.skip_hooks or ())
        protected = filter_protected_paths(paths, (POLICY_FILE, *self.review, *hook_globs))
        protected = list(dict.fromkeys([*protected, *self.filter_service_files(paths)]))
        if not protected:
            return ""
        return (
            f"The change edits {format_truncated_list(protected, 3)}, which agents may change only "
            "with a person's approval."
        )

    def explain_risk_hold(self, risk: Risk | None) -> str:
        """Return why a change with the grade `risk` needs a person's approval, or "" if not."""
        if self.hold_risk is None:
            return ""
        setting = f'`hold_risk = "{self.hold_risk}"`'
        if risk is None:
            return (
                "The change needs a person's approval, because no reviewer has graded its risk, "
                f"and {POLICY_FILE} sets {setting}."
            )
        if RISKS.index(risk) >= RISKS.index(self.hold_risk):
            return (
                f"The reviewer graded the change's risk as {risk}. {POLICY_FILE} sets {setting}, "
                "so such a change needs a person's approval."
            )
        return ""

    def requires_approval(self, changed: Iterable[str], risk: Risk | None) -> bool:
        """Return whether a change to these paths, with the grade `risk`, needs a person."""
        return bool(self.explain_required_review(changed) or self.explain_risk_hold(risk))

    def filter_service_files(self, paths: Iterable[str]) -> list[str]:
        """Return those of `paths` that a service uses outside the sandbox."""
        files = {path for service in self.services.values() for path in service.files}
        return [path for path in paths if path in files]


# --- reading -------------------------------------------------------------------------------------


def read_policy(repository: Repository, commit: str) -> WorkPolicy:
    """Return the policy in a commit of the target branch, or an empty one if it has no file.

    Raise `invalid`, with the line number, for any mistake, including an unknown key.
    """
    data = _read_regular_file(repository, commit, POLICY_FILE)
    if data is None:
        raise _make_policy_error(commit, 0, "it is not a regular file")
    return parse_policy(data, commit)


def parse_policy(data: bytes, commit: str = "") -> WorkPolicy:
    """Return the policy in the content of a policy file, as `read_policy` does."""
    text, document = _parse_policy_file(data, commit)
    _require_valid_network(text, document, commit)
    for name in WorkPolicy.__struct_encode_fields__:
        if _is_in_table(name, document):
            line = find_first_matching_line(text, partial(_is_in_table, name))
            raise _make_policy_error(commit, line, f"{name} must come before any [table]")
    _require_known_keys(text, document, commit)
    _require_valid_services(text, document, commit)
    _require_valid_variables(text, document, commit)
    problem = _find_policy_error(document)
    if problem is not None:
        raise _make_policy_error(
            commit,
            find_first_matching_line(text, lambda prefix: _find_policy_error(prefix) is not None),
            problem,
        )
    if "forge" in document and (missing := list_missing_settings(document["forge"])):
        line = find_first_matching_line(text, lambda prefix: "forge" in prefix)
        raise _make_policy_error(commit, line, f"[forge] must set {', '.join(missing)}")
    return _convert_policy(document)


def _require_known_keys(text: str, document: Mapping[str, Any], commit: str) -> None:
    """Raise `invalid` for a key that is not a setting, because a misspelt guard holds nothing."""

    def describe(prefix: Mapping[str, Any]) -> str:
        return describe_unknown_key(prefix, WorkPolicy, Budget)

    if problem := describe(document):
        line = find_first_matching_line(text, lambda prefix: describe(prefix) == problem)
        error = _make_policy_error(commit, line, problem)
        upgrade = "If the key is from a newer version, upgrade waggle instead."
        raise UnknownSettingError("invalid", error.message, f"{error.next_step} {upgrade}")


def _convert_policy(document: Mapping[str, Any]) -> WorkPolicy:
    """Return the policy in `document`. Raise `ValidationError`."""
    settings = {**document, **read_test_entries(document)}
    if env := get_table(document, "env"):
        settings["env"] = env_table.format_values(env)
    if isinstance(settings.get("network"), list):
        settings["network"] = hosts.read_stored_entries(settings["network"])
    return msgspec.convert(settings, prepare_type(WorkPolicy))


def read_service_policy(repository: Repository, commit: str) -> WorkPolicy | None:
    """Return the policy in `commit` if it declares services. Raise `invalid`."""
    return parse_service_policy(_read_regular_file(repository, commit, POLICY_FILE) or b"", commit)


def parse_service_policy(data: bytes, commit: str = "") -> WorkPolicy | None:
    """Return the policy in `data` if it declares services. Otherwise it need not be valid."""
    if b"services" not in data.replace(b"\0", b""):  # UTF-16 has a NUL next to each letter
        return None
    policy = parse_policy(data, commit)
    return policy if policy.services else None


def load_services(repository: Repository, policy: WorkPolicy, commit: str) -> Services | None:
    """Return the services of `policy` with their files in `commit`. Raise `invalid`."""
    files = {}
    for name, service in policy.services.items():
        for path in service.files:
            content = _read_regular_file(repository, commit, path) if commit else None
            if not content:
                problem = f"services.{name}: {path} is empty, or not a committed regular file"
                raise _make_policy_error(commit, 0, problem)
            files[path] = content
    return (
        Services(declared=policy.services, commit=commit, files=files) if policy.services else None
    )


def read_network(repository: Repository, commit: str) -> Network:
    """Return the `network` setting in `commit`. Raise `invalid`."""
    return parse_network(_read_regular_file(repository, commit, POLICY_FILE) or b"", commit)


def parse_network(data: bytes, commit: str = "") -> Network:
    """Return the `network` setting of a policy file, whose other settings need not be valid."""
    if b"network" not in data.replace(b"\0", b""):  # UTF-16 has a NUL next to each letter
        return ()
    text, document = _parse_policy_file(data, commit)
    _require_valid_network(text, document, commit)
    return _convert_policy({"network": document.get("network", [])}).network


def parse_budget(data: bytes) -> Budget:
    """Return the budgets of a policy file, whose other settings need not be valid."""
    if b"budget" not in data.replace(b"\0", b""):  # UTF-16 has a NUL next to each letter
        return Budget()
    _, document = _parse_policy_file(data, "")
    budget = {"budget": document.get("budget", {})}
    if problem := _find_policy_error(budget):
        raise _make_policy_error("", 0, problem)
    return _convert_policy(budget).budget


def get_allowed_hosts(network: Network) -> tuple[str, ...] | None:
    """Return the hosts that the setting `network` adds, or None if it lifts the allow-list."""
    return None if isinstance(network, str) else network


def read_schedule_tables(repository: Repository, commit: str) -> dict[str, Any]:
    """Return the unchecked tables below `[schedules]` in `commit`. Raise `invalid`."""
    data = _read_regular_file(repository, commit, POLICY_FILE) or b""
    if not policy_file.may_have_schedules(data):
        return {}
    return parse_policy(data, commit).schedules


def _read_regular_file(repository: Repository, commit: str, path: str) -> bytes | None:
    """Return the file's content, which is empty if it is missing. Return None for a symlink."""
    entry = lookups.find_tree_entry(open_common_git(repository), commit, path)
    if entry is None:
        return b""
    mode, blob = entry
    return read_blobs(repository, [blob])[blob] if mode.startswith("100") else None


def _parse_policy_file(data: bytes, commit: str) -> tuple[str, dict[str, Any]]:
    if len(data) > POLICY_BYTES_MAX:
        raise _make_policy_error(commit, 0, f"it is larger than {POLICY_BYTES_MAX} bytes")
    try:
        text = decode_text(data).replace("\r\n", "\n")
        return text, parse_toml(text)
    except ValueError as error:  # invalid UTF-8 or TOML; the message has the line
        raise _make_policy_error(commit, 0, str(error)) from error


def _require_valid_network(text: str, document: Mapping[str, Any], commit: str) -> None:
    """Raise `invalid` for a mistake in `network`, with the line of the entry that has it."""

    def find_line() -> int:
        return find_first_matching_line(text, _has_network_setting)

    if "network" not in document:
        if _has_network_setting(document):
            raise _make_policy_error(commit, find_line(), "network must come before any [table]")
        return
    try:
        network = msgspec.convert(document["network"], prepare_type(Network))
    except msgspec.ValidationError as error:
        problem = f'network must be a list of at most {HOSTS_MAX} hosts, or "{hosts.ANY_HOST}"'
        raise _make_policy_error(commit, find_line(), problem) from error
    for index, entry in enumerate(get_allowed_hosts(network) or ()):
        try:
            hosts.parse_rules(hosts.read_stored_entries([entry]))
        except ValueError as error:
            rows = text.split("\n")
            # Closing the list after each line shows how many entries it has up to there.
            lists = (
                (line, try_parse_toml([*rows[:line], "]"]) or try_parse_toml(rows[:line]) or {})
                for line in range(find_line(), len(rows) + 1)
            )
            line = next(line for line, prefix in lists if len(prefix.get("network", ())) > index)
            raise _make_policy_error(commit, line, f"network: {error}") from error


def _require_valid_services(text: str, document: Mapping[str, Any], commit: str) -> None:
    """Raise `invalid` for a mistake in `[services]` or `[try]`."""
    names = document["services"] if isinstance(document.get("services"), dict) else {}
    tables: list[tuple[tuple[str, ...], type[Struct]]] = [(("try",), TrySettings)]
    tables += [(("services", name), Service) for name in names]
    for path, kind in tables:
        if problem := _find_table_error(path, kind, document):
            line = find_first_matching_line(text, partial(_has_table_error, path, kind, problem))
            raise _make_policy_error(commit, line, f"{sanitize_line('.'.join(path))}: {problem}")
    declared = msgspec.convert(names, prepare_type(dict[str, Service]))
    if invalid := service_spec.find_invalid_service(declared):
        name, problem = invalid
        line = find_first_matching_line(text, lambda prefix: name in prefix.get("services", ()))
        raise _make_policy_error(commit, line, f"services.{sanitize_line(name)}: {problem}")


def _require_valid_variables(text: str, document: Mapping[str, Any], commit: str) -> None:
    """Raise `invalid` for a variable that `[env]` or `[try]` cannot set."""
    services = msgspec.convert(get_table(document, "services"), prepare_type(dict[str, Service]))

    def find_problem(prefix: Mapping[str, Any]) -> str:
        for table in (prefix, get_table(prefix, "try")):
            for name, value in get_table(table, "env").items():
                if reason := env_table.explain_refusal(name, value, services):
                    return f"env cannot set {sanitize_line(name, 80)}: {reason}"
        return ""

    if problem := find_problem(document):
        line = find_first_matching_line(text, lambda prefix: find_problem(prefix) == problem)
        raise _make_policy_error(commit, line, problem)


def _has_table_error(
    path: Sequence[str], kind: type[Struct], problem: str, document: Mapping[str, Any]
) -> bool:
    return _find_table_error(path, kind, document) == problem


def _find_table_error(path: Sequence[str], kind: type[Struct], document: Mapping[str, Any]) -> str:
    table: Any = document
    for key in path:
        if (table := table.get(key)) is None:
            return ""
    try:
        msgspec.convert(table, prepare_type(kind))
    except msgspec.ValidationError as error:
        return describe_validation_error(error)
    return ""


def _has_network_setting(document: Mapping[str, Any]) -> bool:
    return "network" in document or _is_in_table("network", document)


def _is_in_table(name: str, document: Mapping[str, Any]) -> bool:
    """Return whether the top-level setting `name` was written below the header of a table."""
    schedules = (("", table) for table in get_table(document, "schedules").values())
    return any(
        isinstance(table, Mapping) and name in table and not _is_own_key(key, name, table[name])
        for key, table in (*document.items(), *schedules)
    )


def _is_own_key(table: str, name: str, value: object) -> bool:
    """Return whether `name` belongs in `table`, although a top-level setting has that name too."""
    if table == "schedules":
        return isinstance(value, Mapping)
    return table == "services" or (name == "env" and table in {"env", "try"})


def _make_policy_error(commit: str, line: int, problem: str) -> WaggleError:
    place = f", line {line}" if line else ""
    # Without a commit, this also goes to the agent that drafts the file.
    next_step = "Nothing was started. Fix the file."
    if commit:
        next_step = (
            "Nothing was started. waggle reads the committed file, so fix it and commit it to the "
            f"branch that is now at {shorten_id(commit)}. If that branch has a remote, push it too."
        )
    return WaggleError("invalid", f"{POLICY_FILE}{place}: {problem}", next_step)


def _find_policy_error(document: Mapping[str, Any]) -> str | None:
    """Return a description of the first error in a policy, or None if it is valid."""
    if "forge" in document and (problem := find_invalid_setting(document["forge"])):
        return problem
    if problem := hook_names.explain_invalid_names(document.get("skip_hooks", [])):
        return problem
    try:
        policy = _convert_policy({**document, "forge": None, "try": None})
    except msgspec.ValidationError as error:
        return describe_validation_error(error)
    return _find_invalid_value(policy)


def _find_invalid_value(policy: WorkPolicy) -> str | None:
    for glob in policy.review:
        try:
            filter_matching_paths((), [glob])
        except ValueError as error:
            return f"review: {error}"
    for step, reason in policy.skipped.items():
        if not reason.strip():
            return f"skipped: give the reason why {sanitize_line(step, 80)} is not run"
    for agent in policy.agents:
        if not _is_known_client(agent):
            client_names = ", ".join(client.name for client in CLIENTS)
            return (
                f"agents: {agent!r} is not a known client; use one of {client_names}, or a form "
                "such as NAME:MODEL or ollama:MODEL, without options"
            )
    for name, dollars in (("night", policy.budget.night), ("task", policy.budget.task)):
        if dollars is not None and not math.isfinite(dollars):
            return f"budget.{name}: {dollars} is not a valid amount; omit it for no limit"
    return None


def _is_known_client(agent: str) -> bool:
    try:
        command = command_lines.resolve_agent_spec(agent)
    except WaggleError:  # not a valid command
        return False
    if command.price:  # only the user knows what they pay
        return False
    if command.acp:
        return shlex.join(command.argv) in acp.COMMANDS
    # An option could run a program or send a key elsewhere, which no committed file may decide.
    return (command.preset or command.endpoint is not None) and len(command.argv) == 1


# --- options -------------------------------------------------------------------------------------


def tighten_policy(
    policy: WorkPolicy,
    *,
    tests: Sequence[str] = (),
    setup: str | None = None,
    review: Sequence[str] = (),
    agents: Sequence[str] = (),
    daily_budget: float | None = None,
    task_budget: float | None = None,
    network: Sequence[str] = (),
) -> WorkPolicy:
    """Return the policy with command-line options added. None of its requirements is dropped.

    Tests and globs are added, `setup` runs after the policy's setup, and the smaller of two budgets
    applies. `agents` selects the agents to run, and `network` adds allowed hosts. Raise
    `not_allowed` for an agent that the policy does not allow.
    """
    for agent in agents:
        require_allowed_agent(policy, agent)
    return msgspec.structs.replace(
        policy,
        tests=tuple(dict.fromkeys([*policy.tests, *tests])),
        setup=join_setup_commands(policy.setup, setup),
        review=tuple(dict.fromkeys([*policy.review, *review])),
        agents=tuple(agents) or policy.agents,
        budget=Budget(
            night=_min_limit(policy.budget.night, daily_budget),
            task=_min_limit(policy.budget.task, task_budget),
        ),
        network=add_allowed_hosts(policy.network, network),
    )


def join_setup_commands(required: str | None, added: str | None) -> str | None:
    """Return one command that runs the project's setup and then the user's."""
    return " && ".join(dict.fromkeys(filter(None, [required, added]))) or None


def add_allowed_hosts(network: Network, added: Sequence[str]) -> Network:
    """Return the setting `network` with the values of `--network`. Raise `usage`."""
    try:
        hosts.parse_rules(entry for entry in added if entry != hosts.ANY_HOST)
    except ValueError as error:
        raise WaggleError(
            "usage",
            f"--network: {error}",
            "Nothing was started. Pass one host for each option, as in --network example.com, or "
            "leave the option out.",
        ) from error
    if isinstance(network, str) or hosts.ANY_HOST in added:
        return hosts.ANY_HOST
    return tuple(dict.fromkeys([*network, *added]))


def require_allowed_agent(policy: WorkPolicy, agent: str) -> None:
    """Raise `not_allowed` if the policy does not allow `agent`."""
    if policy.agents and not any(
        _matches_allowed_agent(allowed, agent) for allowed in policy.agents
    ):
        raise WaggleError(
            "not_allowed",
            f"the agent {agent!r} may not work on this project, because the setting `agents` in "
            f"{POLICY_FILE} allows only {', '.join(policy.agents)}",
            "Use one of those agents, or add this one to `agents` and commit the file to the "
            "branch that the changes land on. If that branch has a remote, push it too.",
        )


def _matches_allowed_agent(allowed: str, agent: str) -> bool:
    """Return whether `agent` uses the client of `allowed`, and its model if it names one."""
    permitted, requested = (
        command_lines.resolve_agent_spec(allowed),
        command_lines.resolve_agent_spec(agent),
    )
    if permitted.endpoint:
        return permitted.vendor == requested.vendor
    return permitted.client == requested.client and permitted.model in {None, requested.model}


def _min_limit(*limits: float | None) -> float | None:
    return min((limit for limit in limits if limit is not None), default=None)
