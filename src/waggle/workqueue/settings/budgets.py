"""The budgets that apply to a command: the smallest that any place sets, and which place."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.lookups import read_committed_file
from waggle.base.git.subprocess_git import Git
from waggle.isolation.clients.pricing import LimitSource, SpendingLimits
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.local_edits import list_edited_copies
from waggle.workqueue.settings.policy_sources import list_checkout_copies

_OPTION = "--budget"
_TARGET = "on the target branch"


def read_budget(checkout: Checkout, target_commit: str | None = None) -> SpendingLimits:
    """Return the smallest budgets in the checkout and, if it is given, in `target_commit`.

    An uncommitted file cannot raise one, because `waggle apply` puts an agent's change there. A
    copy that is only behind the target does not count, since the project may have raised a limit.
    """
    repository = checkout.cwd_repository
    if not target_commit:
        return _combine_limits({copy.where: copy.data for copy in list_checkout_copies(checkout)})
    edited = {copy.where: copy.data for copy in list_edited_copies(repository, target_commit)}
    return _combine_limits(_read_target_file(repository, target_commit) | edited)


def read_worker_budget(
    repository: Repository, target_commit: str, option: float | None
) -> SpendingLimits:
    """Return the smallest budgets in `target_commit` and in `--budget` (`option`)."""
    return _combine_limits(_read_target_file(repository, target_commit), option)


def _read_target_file(repository: Repository, commit: str) -> dict[str, bytes]:
    return {_TARGET: read_committed_file(Git(repository.git_dir), commit, policy.POLICY_FILE)}


def _combine_limits(files: Mapping[str, bytes], option: float | None = None) -> SpendingLimits:
    budgets = {}
    for where, data in files.items():
        with suppress(WaggleError):  # a command reports an invalid file when it needs its settings
            budgets[where] = policy.parse_budget(data)
    nights = {_OPTION: option, **{where: budget.night for where, budget in budgets.items()}}
    tasks = {where: budget.task for where, budget in budgets.items()}
    day, day_source = _find_smallest("budget.night", nights, has_target=_TARGET in files)
    task, task_source = _find_smallest("budget.task", tasks, has_target=_TARGET in files)
    return SpendingLimits(day=day, task=task, day_source=day_source, task_source=task_source)


def _find_smallest(
    setting: str, dollars: Mapping[str, float | None], *, has_target: bool
) -> tuple[int | None, LimitSource]:
    amounts = {where: round(usd * 1e6) for where, usd in dollars.items() if usd is not None}
    if not amounts:
        return None, LimitSource()
    smallest = min(amounts.values())
    places = [where for where, amount in amounts.items() if amount == smallest]
    sources, remedies = [], []
    if copies := [where for where in places if where != _OPTION]:
        sources.append(f"`{setting}` in {policy.POLICY_FILE} {copies[0]}")
        remedy = f"raise `{setting}` in {policy.POLICY_FILE} and commit the file"
        if has_target:
            remedy += " to the target branch (and push it, if that branch has a remote)"
        remedies.append(remedy)
    if _OPTION in places:
        sources.append(f"`{_OPTION}`")
        remedies.append(f"start the worker again with a larger `{_OPTION}`")
    return smallest, LimitSource(" and ".join(sources), ", and then ".join(remedies))
