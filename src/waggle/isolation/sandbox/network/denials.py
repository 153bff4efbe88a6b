"""Telling the user which hosts were denied, and how to allow them. Nothing here does I/O."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Sequence

from waggle.base.shared_types import POLICY_FILE
from waggle.isolation.sandbox.access_advice import Grant, advise_access, is_refused
from waggle.isolation.sandbox.network import hosts


def drop_allowed(
    denied_hosts: Iterable[str], network: Sequence[str] | None, ports: Collection[int]
) -> list[str]:
    """Return the `denied_hosts` that the settings do not allow yet. None stands for "any"."""
    rules = hosts.parse_rules(network or ())
    remaining = []
    for entry in denied_hosts:
        denied = hosts.parse_rule(entry)
        destination = hosts.Destination(denied.host, denied.port or hosts.WEB_PORTS[-1])
        is_listed = any(rule.matches(destination) for rule in rules)
        port = hosts.get_local_port(entry)
        is_lifted = network is None and port is None  # services keep localhost closed even then
        if not (is_listed or is_lifted or port in ports):
            remaining.append(entry)
    return remaining


def build_settings_lines(
    denied_hosts: Collection[str], network: Sequence[str] = (), ports: Sequence[int] = ()
) -> list[str]:
    """Return the lines of `.waggle.toml` that allow `denied_hosts`.

    They keep the project's current `network` and `ports`, because a setting can appear only once.
    """
    grants = [grant for grant in map(_to_grant, denied_hosts) if not is_refused(grant)]
    added_hosts = [grant.target for grant in grants if grant.kind == "host"]
    added_ports = [int(grant.target) for grant in grants if grant.kind == "port"]
    lines = []
    if added_hosts:
        lines.append(f"network = {json.dumps([*network, *added_hosts])}")
    if added_ports:
        lines.append(f"ports = {json.dumps(list(dict.fromkeys([*ports, *added_ports])))}")
    return lines


def explain_denied_hosts(denied_hosts: Collection[str]) -> tuple[str, str]:
    """Return a clause that names `denied_hosts`, and the advice on allowing them."""
    names = ", ".join(denied_hosts)
    grants = list(map(_to_grant, denied_hosts))
    cause = f"the network allow-list denied {names}"
    if all(grant.kind == "port" for grant in grants):  # an open proxy denies those too
        cause = f"the sandbox denied access to {names} on this machine"
    # The program chose these hosts, so the user should look before allowing them.
    condition = "If you trust that host" if len(grants) == 1 else "If you trust those hosts"
    lines = " and ".join(f"`{line}`" for line in build_settings_lines(denied_hosts))
    lead = f"{condition}, commit {lines} in {POLICY_FILE} (keep any entries that it has), or pass"
    return cause, advise_access(lead, *grants)


def describe_denied_hosts(denied_hosts: Collection[str]) -> str:
    """Return a sentence that names `denied_hosts` and says how to allow them."""
    cause, advice = explain_denied_hosts(denied_hosts)
    return f"{cause}; {advice[0].lower()}{advice[1:]}"


def _to_grant(entry: str) -> Grant:
    port = hosts.get_local_port(entry)
    return Grant("host", entry) if port is None else Grant("port", str(port))
