"""Where a command's network allow-list comes from: `.waggle.toml` and `--network`."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from waggle.agents.settings_files import RACE_HOSTS_FILE
from waggle.base.errors import WaggleError
from waggle.base.utils.files import write_private_file
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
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
    """Return the allow-list of `policy_commit` with the hosts `added`, or None if there is none.

    Without `policy_commit`, the user's last commit counts. Raise `invalid` or `usage`.
    """
    if policy_commit is None:
        listed = _read_checkout_hosts(checkout)
    else:
        listed = policy.read_allowed_hosts(checkout.repository, policy_commit)
    return policy.add_allowed_hosts(listed, added)


def _read_checkout_hosts(checkout: Checkout) -> tuple[str, ...] | None:
    """Return the allow-list of the user's checkout.

    An uncommitted file can turn the list on but cannot widen it, because `waggle apply` puts an
    agent's change there before anyone has reviewed it.
    """
    head, data = find_head_commit(checkout), read_checkout_file(checkout)
    committed = policy.read_allowed_hosts(checkout.cwd_repository, head) if head else None
    uncommitted = policy.parse_allowed_hosts(data)
    if committed is None:
        return uncommitted
    if data and uncommitted != committed:
        checkout.warn(
            f"Your change to `network` in {policy.POLICY_FILE} is not committed, so agents still "
            "get the committed list of allowed hosts. To apply the change, commit it.",
        )
    return committed


def announce_allow_list(checkout: Checkout, sandbox: Sandbox) -> None:
    """Warn about what agents can reach in spite of the allow-list and their own services.

    Raise if the list cannot be enforced or the services cannot work.
    """
    gateway.require_enforceable_allow_list(sandbox)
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


def save_race_hosts(space: LocalSpace, task: Task, added: Sequence[str]) -> None:
    """Keep a race's `--network` values in the file in which earlier versions look for them."""
    if added:
        path = space.get_run_path(task.id, RACE_HOSTS_FILE)
        write_private_file(path, msgspec.json.encode(added).decode())
