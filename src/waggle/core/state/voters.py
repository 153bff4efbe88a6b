"""Who decides a task, and by which rule."""

from __future__ import annotations

import re
from collections.abc import Iterable

from waggle.base.errors import InvalidError, WaggleError
from waggle.base.utils.ids import REPLICA_CHARS
from waggle.core.log.format.entry import DEVICE_CHARS, format_writer
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.trust import load_agent_names
from waggle.core.state.question_terms import list_named_voters, read_terms
from waggle.core.state.tasks import Task, TaskAdd
from waggle.core.votes import ballot
from waggle.core.votes.answer_ranking import format_lead_rule
from waggle.core.votes.outcome import Stage, parse_rule_expression
from waggle.core.votes.rules import DEFAULT_RULE
from waggle.core.votes.votes import ANY_DEVICE, identify_voter

ANSWER_RULE = "trust > support > agreement > confidence"
_DEVICE_ID = re.compile(rf"[0-9a-f]{{{DEVICE_CHARS},}}")


def get_task_rule(body: TaskAdd) -> str:
    """Return the ranking rule of the task `body`: its own, or else the default for its kind."""
    if body.rule:
        return body.rule
    if not body.wants_answer:
        return DEFAULT_RULE
    lead = read_terms(body).lead
    if lead and not body.needs_person:
        return format_lead_rule(lead)
    if body.margin:
        return f"{format_lead_rule(body.margin)} > {ANSWER_RULE}"
    if not list_named_voters(body):
        return ANSWER_RULE
    voters = {identify_voter(voter, body.electorate) for voter in body.electorate}
    return f"threshold({len(voters) // 2 + 1}) > {ANSWER_RULE}"


def parse_task_rule(body: TaskAdd) -> tuple[Stage, ...]:
    """Return the stages of the rule of the answer task `body`, or the default if it is unknown."""
    try:
        return parse_rule_expression(get_task_rule(body))
    except InvalidError:  # it may come from a newer version
        return parse_rule_expression(ANSWER_RULE)


def count_deciding_votes(space: LocalSpace, task: Task) -> dict[str, int]:
    """Count, for each candidate of `task`, the named voters whose first vote approved it."""
    if not list_named_voters(task.body):
        return {}
    return ballot.count_first_approvals(space.read_snapshot(), task.id, task.body.electorate)


def resolve_electorate(space: LocalSpace, names: Iterable[str]) -> tuple[str, ...]:
    """Return the electorate for `names`, each given as NAME, NAME@DEVICE or DEVICE/NAME."""
    view = space.read_snapshot()
    agents = load_agent_names(view.db)
    writers = (f"{replica}/{agent}" for replica in agents for agent in agents[replica])
    printed = {format_writer(writer): writer for writer in writers}
    devices = {*agents, *view.trusted}
    electorate = []
    for name in names:
        agent, _, device = name.rpartition("@")
        if "/" in name:
            device, _, agent = name.partition("/")
        if name in printed:  # it may be shortened or escaped
            electorate.append(printed[name])
        elif agent and _DEVICE_ID.fullmatch(device):
            electorate.append(f"{_expand_device_id(device, devices)}/{agent}")
        elif "/" in name:
            electorate.append(name)
        else:  # older versions know only the first form
            electorate += [f"{space.replica}/{name}", f"{ANY_DEVICE}/{name}"]
    return tuple(dict.fromkeys(electorate))


def _expand_device_id(prefix: str, devices: Iterable[str]) -> str:
    if len(prefix) == REPLICA_CHARS:
        return prefix
    matches = [device for device in devices if device.startswith(prefix)]
    if len(matches) != 1:
        code = "ambiguous" if matches else "not_found"
        raise WaggleError(
            code,
            f"the task was not added, because --voter must name exactly one device, but {prefix} "
            f"matches {len(matches)} of the devices known here",
            "Run `waggle sync`, and take the device's id from `waggle members`. If you name a "
            "voter without a device, it may vote from any trusted device.",
        )
    return matches[0]
