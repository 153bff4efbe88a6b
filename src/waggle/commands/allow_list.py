"""Where a command's network allow-list comes from: `.waggle.toml` and `--network`."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence

import msgspec

from waggle.agents.settings_files import RACE_HOSTS_FILE
from waggle.commands.context import Context
from waggle.commands.local_servers import warn_about_local_servers
from waggle.errors import WaggleError
from waggle.git.subprocess_git import Git
from waggle.sandbox.base import Sandbox
from waggle.sandbox.network import gateway
from waggle.sandbox.services import checks, host
from waggle.state.tasks import Task
from waggle.utils.files import read_file, write_private_file
from waggle.workqueue.settings import policy

_FORGE_TABLE = re.compile(rb"""^[ \t\["']*forge["']?[ \t]*[].=]""", re.MULTILINE)


def resolve_allowed_hosts(
    context: Context, added: Sequence[str], policy_commit: str | None
) -> tuple[str, ...] | None:
    """Return the allow-list of `policy_commit` with the hosts `added`, or None if there is none.

    Without `policy_commit`, the user's last commit counts. Raise `invalid` or `usage`.
    """
    if policy_commit is None:
        listed = _read_checkout_hosts(context)
    else:
        listed = policy.read_allowed_hosts(context.repository, policy_commit)
    return policy.add_allowed_hosts(listed, added)


def find_head_commit(context: Context) -> str:
    """Return the user's last commit, or "" if there is none."""
    return Git(context.cwd_repository.git_dir).find_commit("HEAD")


def read_checkout_file(context: Context) -> bytes:
    """Return the content of `.waggle.toml` in the working tree, which is empty if it is missing."""
    path = os.path.join(context.cwd_repository.work_tree or os.devnull, policy.POLICY_FILE)
    if not os.path.isfile(path):
        return b""
    return read_file(path)


def _read_checkout_hosts(context: Context) -> tuple[str, ...] | None:
    """Return the allow-list of the user's checkout.

    An uncommitted file can turn the list on but cannot widen it, because `waggle apply` puts an
    agent's change there before anyone has reviewed it.
    """
    head, data = find_head_commit(context), read_checkout_file(context)
    committed = policy.read_allowed_hosts(context.cwd_repository, head) if head else None
    uncommitted = policy.parse_allowed_hosts(data)
    if committed is None:
        return uncommitted
    if data and uncommitted != committed:
        context.emit(
            "warning",
            f"your change to `network` in {policy.POLICY_FILE} applies once it is committed",
        )
    return committed


def is_forge_configured(context: Context, policy_commit: str | None) -> bool:
    """Return whether the checkout or `policy_commit` has a `[forge]` table, even an invalid one."""
    repository = context.cwd_repository
    texts = [read_checkout_file(context)]
    if policy_commit is not None:
        blob = f"{policy_commit}:{policy.POLICY_FILE}"
        texts.append(Git(repository.git_dir).run("cat-file", "blob", blob, ok_statuses=(0, 128)))
    return any(_FORGE_TABLE.search(text) for text in texts)


def announce_allow_list(context: Context, sandbox: Sandbox) -> None:
    """Warn about what agents can reach in spite of the allow-list and their own services.

    Raise if the list cannot be enforced or the services cannot work.
    """
    gateway.require_enforceable_allow_list(sandbox)
    if not sandbox.policy.services and policy.parse_service_policy(read_checkout_file(context)):
        raise WaggleError(
            "invalid",
            f"nothing was started: your {policy.POLICY_FILE} has [services], but the target "
            "branch's has not, so agents would use your own servers",
            "Commit the file to the target branch, and push it if that has a remote.",
        )
    checks.require_usable_services(sandbox)
    warnings = (
        *host.stop_abandoned_services(sandbox.runs_dir, sandbox.environ),
        gateway.describe_partial_enforcement(sandbox),
        *checks.list_service_warnings(sandbox),
    )
    for warning in filter(None, warnings):
        context.emit("warning", warning)
    warn_about_local_servers(context, sandbox)


def save_race_hosts(context: Context, task: Task, added: Sequence[str]) -> None:
    """Keep a race's `--network` values in the file in which earlier versions look for them."""
    if added:
        path = context.space.get_run_path(task.id, RACE_HOSTS_FILE)
        write_private_file(path, msgspec.json.encode(added).decode())
