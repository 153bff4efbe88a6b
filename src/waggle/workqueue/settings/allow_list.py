"""Where a command's network allow-list comes from: `.waggle.toml` and `--network`."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.base.errors import WaggleError
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.sandbox.network import gateway
from waggle.isolation.sandbox.services import checks, host
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.local_servers import warn_about_local_servers
from waggle.workqueue.settings.policy_sources import find_head_commit, read_checkout_file


def resolve_allowed_hosts(
    checkout: Checkout, added: Sequence[str], policy_commit: str | None
) -> tuple[str, ...] | None:
    """Return the hosts of `policy_commit` and those `added`, or None if either lifts the list.

    Without `policy_commit`, the user's last commit counts. Raise `invalid` or `usage`.
    """
    if policy_commit is None:
        network = _read_checkout_network(checkout)
    else:
        network = policy.read_network(checkout.repository, policy_commit)
    return policy.get_allowed_hosts(policy.add_allowed_hosts(network, added))


def _read_checkout_network(checkout: Checkout) -> policy.Network:
    """Return the `network` setting of the user's last commit.

    An uncommitted file does not count, because `waggle apply` puts an agent's change there before
    anyone has reviewed it.
    """
    head, data = find_head_commit(checkout), read_checkout_file(checkout)
    committed = policy.read_network(checkout.cwd_repository, head) if head else ()
    if data and policy.parse_network(data) != committed:
        checkout.warn(
            f"Your change to `network` in {policy.POLICY_FILE} is not committed, so it does not "
            "apply to agents yet. To apply the change, commit it.",
        )
    return committed


def announce_allow_list(checkout: Checkout, sandbox: Sandbox) -> None:
    """Warn about what agents can reach in spite of the allow-list and their own services.

    Raise if the proxy or the services cannot work.
    """
    gateway.require_usable_proxy(sandbox)
    if not sandbox.policy.services and policy.parse_service_policy(read_checkout_file(checkout)):
        raise WaggleError(
            "invalid",
            f"nothing was started, because the [services] in your {policy.POLICY_FILE} are "
            "missing from that file on the branch that agents work from. Agents would use the "
            "servers on your machine instead of their own",
            f"Commit {policy.POLICY_FILE} to the branch that the changes land on, and push it if "
            "that branch has a remote.",
        )
    checks.require_usable_services(sandbox)
    warnings = (
        *host.stop_abandoned_services(sandbox.runs_dir, sandbox.environ),
        gateway.describe_partial_enforcement(sandbox),
        *checks.list_service_warnings(sandbox),
    )
    for warning in filter(None, warnings):
        checkout.warn(warning)
    warn_about_local_servers(sandbox, checkout.warn)
