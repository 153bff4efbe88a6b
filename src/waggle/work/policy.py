"""What a project asks of the work on it: `.waggle.toml`, as the target branch has it.

It is read from a commit of that branch and from nowhere else: no result can loosen what it is held
to, and one that changes the file needs a person. Options of a command can tighten it.
"""

from __future__ import annotations

import math
import shlex
import tomllib
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Annotated, Any

import msgspec
from msgspec import Meta, Struct

from waggle.agents import acp, clients
from waggle.base.errors import WaggleError
from waggle.base.files import decoded
from waggle.base.globs import matched
from waggle.base.words import few, mistake, printable, short
from waggle.git.locate import Repository
from waggle.state.task_kinds import Line
from waggle.worktree.commits import blobs, main_git

FILE = ".waggle.toml"
BYTES_MAX = 16 * 1024
COMMANDS_MAX = 16
GLOBS_MAX = 256
Dollars = Annotated[float, Meta(ge=0)]


class Budget(Struct, frozen=True, kw_only=True):
    """How much may be spent, in dollars; None where there is no limit."""

    night: Dollars | None = None
    """From noon to noon, on all devices together."""
    task: Dollars | None = None
    """On one task, all attempts together."""


class WorkPolicy(Struct, frozen=True, kw_only=True):
    """What a project asks for."""

    tests: Annotated[tuple[Line, ...], Meta(max_length=COMMANDS_MAX)] = ()
    """Commands that have to pass, for each result and for the branch."""
    setup: Line | None = None
    """A command that prepares the tests."""
    review: Annotated[tuple[Line, ...], Meta(max_length=GLOBS_MAX)] = ()
    """Globs of what no result changes without a person's approval; `.waggle.toml` always is."""
    agents: Annotated[tuple[Line, ...], Meta(max_length=COMMANDS_MAX)] = ()
    """The clients that may work here, as `claude` or `codex:MODEL`; none named: any."""
    budget: Budget = Budget()
    signoff: bool = False
    """Whether landed commits get the `Signed-off-by` trailer of whoever lands them."""

    def needs_person(self, changed: Iterable[str]) -> str:
        """Say why a person has to approve a change of these paths; nothing where nobody has to."""
        found = matched(changed, (FILE, *self.review))
        return f"it changes {few(found, 3)}" if found else ""


class LoadedPolicy(Struct, frozen=True, kw_only=True):
    """A policy, and what to warn of."""

    policy: WorkPolicy
    warnings: tuple[str, ...] = ()


# --- reading -------------------------------------------------------------------------------------


def read(repository: Repository, commit: str) -> LoadedPolicy:
    """Policy of a commit of the target branch; where it has no file, an empty one.

    Names that nobody knows are warned of. Raises `invalid`, with the line, for mistakes.
    """
    row = main_git(repository).run("ls-tree", "-z", "--full-tree", commit, "--", FILE)
    if not row:
        return LoadedPolicy(policy=WorkPolicy())
    mode, _, blob = row.partition(b"\t")[0].decode().split(" ")
    if not mode.startswith("100"):
        raise _wrong(commit, 0, "it is no plain file")
    data = blobs(repository, [blob])[blob]
    if len(data) > BYTES_MAX:
        raise _wrong(commit, 0, f"it is larger than {BYTES_MAX} bytes")
    try:
        text = decoded(data).replace("\r\n", "\n")
        found = tomllib.loads(text)
    except (ValueError, RecursionError) as error:  # no UTF-8, or no TOML; that names the line
        raise _wrong(commit, 0, str(error) or "it is nested too deeply") from error
    why = _mistake(found)
    if why is not None:
        raise _wrong(commit, _line(text, lambda said: _mistake(said) is not None), why)
    unknown = [
        f"{FILE}, line {_line(text, partial(_is_unknown, path))}:"
        f" {printable(path, 80)} is no setting of this version"
        for path in _unknown(found)
    ]
    return LoadedPolicy(policy=msgspec.convert(found, WorkPolicy), warnings=tuple(unknown))


def _wrong(commit: str, line: int, why: str) -> WaggleError:
    place = f", line {line}" if line else ""
    return WaggleError(
        "invalid",
        f"{FILE}{place}: {why}",
        f"Correct it on the target branch, where {short(commit)} has it; nothing was started.",
    )


def _mistake(found: Mapping[str, Any]) -> str | None:
    """Say what is wrong in a policy, if anything."""
    try:
        policy = msgspec.convert(found, WorkPolicy)
    except msgspec.ValidationError as error:
        return mistake(error)
    for glob in policy.review:
        try:
            matched((), [glob])
        except ValueError as error:
            return f"review: {error}"
    for agent in policy.agents:
        if not _is_client(agent):
            known = ", ".join(one.name for one in clients.CLIENTS)
            return f"agents: {agent!r} is no client, such as {known}, or codex:MODEL"
    for name, dollars in (("night", policy.budget.night), ("task", policy.budget.task)):
        if dollars is not None and not math.isfinite(dollars):
            return f"budget.{name}: {dollars} is no amount; leave it out for no limit"
    return None


def _is_client(agent: str) -> bool:
    try:
        found = clients.resolve(agent)
        return found.preset or (found.acp and shlex.join(found.argv) in acp.COMMANDS)
    except WaggleError:  # no command at all
        return False


def _unknown(found: Mapping[str, Any]) -> list[str]:
    budget = found.get("budget", {})
    inner = budget.keys() - {*Budget.__struct_fields__}
    outer = found.keys() - {*WorkPolicy.__struct_fields__}
    return sorted([*outer, *(f"budget.{name}" for name in inner)])


def _is_unknown(name: str, found: Mapping[str, Any]) -> bool:
    return name in _unknown(found)


def _line(text: str, holds: Callable[[Mapping[str, Any]], bool]) -> int:
    """The line on which the statement begins with which something holds of a TOML text.

    No parser tells where a value stands. But a text is TOML up to the end of each statement.
    """
    rows = text.split("\n")
    without, with_it = 0, len(rows)
    while with_it - without > 1:
        end = middle = (without + with_it) // 2
        while (found := _parsed(rows[:end])) is None:
            end += 1  # to the end of a list of several lines
        if holds(found):
            with_it = middle
        else:
            without = end
    return with_it


def _parsed(rows: Sequence[str]) -> dict[str, Any] | None:
    try:
        return tomllib.loads("\n".join(rows))
    except tomllib.TOMLDecodeError:  # it ends within a statement
        return None


# --- options -------------------------------------------------------------------------------------


def tightened(
    policy: WorkPolicy,
    *,
    tests: Sequence[str] = (),
    setup: str | None = None,
    review: Sequence[str] = (),
    agents: Sequence[str] = (),
    night: float | None = None,
    task: float | None = None,
) -> WorkPolicy:
    """Policy with what options ask for besides: nothing that it says is lost.

    Tests and globs are added, set-up runs after the policy's, of two budgets the smaller counts,
    and `agents` are who is to work. Raises `not_allowed` for one that the policy does not have.
    """
    for agent in agents:
        need_allowed(policy, agent)
    return WorkPolicy(
        tests=tuple(dict.fromkeys([*policy.tests, *tests])),
        setup=" && ".join(dict.fromkeys(filter(None, [policy.setup, setup]))) or None,
        review=tuple(dict.fromkeys([*policy.review, *review])),
        agents=tuple(agents) or policy.agents,
        budget=Budget(
            night=_smaller(policy.budget.night, night), task=_smaller(policy.budget.task, task)
        ),
        signoff=policy.signoff,
    )


def need_allowed(policy: WorkPolicy, agent: str) -> None:
    """Raise `not_allowed` for an agent that the policy does not have."""
    if policy.agents and not any(_allows(one, agent) for one in policy.agents):
        raise WaggleError(
            "not_allowed",
            f"{FILE} lets only {', '.join(policy.agents)} work here, not {agent!r}",
            "Name one of them, or change that file on the target branch.",
        )


def changes(before: WorkPolicy, now: WorkPolicy) -> str:
    """Say what is asked for otherwise than before."""
    was, said = _settings(before), _settings(now)
    return "; ".join(
        f"{name} = {_said(value)}, was {_said(was[name])}"
        for name, value in said.items()
        if value != was[name]
    )


def _settings(one: WorkPolicy) -> dict[str, object]:
    found = msgspec.structs.asdict(one)
    budget = msgspec.structs.asdict(found.pop("budget"))
    return found | {f"budget.{name}": value for name, value in budget.items()}


def _said(value: object) -> str:
    return "nothing" if value in {None, ()} else msgspec.json.encode(value).decode()


def _allows(allowed: str, agent: str) -> bool:
    """Tell whether an agent is of a client that a policy has, and of its model if it names one."""
    one, other = clients.resolve(allowed), clients.resolve(agent)
    return one.client == other.client and one.model in {None, other.model}


def _smaller(*limits: float | None) -> float | None:
    return min((one for one in limits if one is not None), default=None)
