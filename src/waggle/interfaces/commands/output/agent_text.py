"""The line about an agent in `members`, `status` and `prime`."""

from __future__ import annotations

from waggle.base.utils.text import sanitize_line, shorten_id
from waggle.core.log.format.entry import format_writer
from waggle.core.membership.agent_status import AgentShape


def format_agent(agent: AgentShape, parent_replica: str = "") -> str:
    """Return one line about an agent, such as `ann: alive since ..., last seen ...`.

    The line names the agent's device unless that is `parent_replica`.
    """
    name = sanitize_line(format_writer(f"{agent.replica}/{agent.name}", parent_replica))
    state = "expired" if agent.state == "lapsed" else agent.state
    parts = [f"{name}: {state}{' again' * agent.back} since {agent.since}"]
    if agent.level:
        parts.append(
            f"may have stopped, because its heartbeat is late (suspicion {agent.level} of 3, phi "
            f"{agent.phi})"
        )
    if agent.state in {"alive", "suspect"}:
        parts.append(f"a member until {agent.until} unless renewed")
    if agent.state != "left":
        parts.append(f"last seen {agent.seen or 'never'}")
    if agent.roles:
        parts.append(f"roles {' '.join(agent.roles)}")
    if agent.doing:
        parts.append(f"working on {shorten_id(agent.doing)}")
    comment = agent.reason or agent.note
    return ", ".join(parts) + (f": {sanitize_line(comment)}" if comment else "")
