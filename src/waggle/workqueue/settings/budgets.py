"""The budgets that apply to a command: the smallest that any place sets, and which place."""

from __future__ import annotations

from collections.abc import Mapping

from waggle.base.errors import WaggleError
from waggle.isolation.clients.pricing import LimitSource, SpendingLimits
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.policy_sources import list_policy_copies

_OPTION = "--budget"


def read_budget(
    checkout: Checkout, target_commit: str | None = None, *, option: float | None = None
) -> SpendingLimits:
    """Return the smallest budgets in the copies of `.waggle.toml`, and in `--budget` (`option`).

    An uncommitted file cannot raise one, because `waggle apply` puts an agent's change there.
    """
    budgets = {}
    for copy in list_policy_copies(checkout, target_commit):
        if b"budget" not in copy.data.replace(b"\0", b""):  # UTF-16 has a NUL next to each letter
            continue
        try:
            budgets[copy.where] = policy.parse_policy(copy.data, copy.commit).policy.budget
        except WaggleError:  # a command reports an invalid file when it needs its settings
            continue
    nights = {_OPTION: option, **{where: budget.night for where, budget in budgets.items()}}
    tasks = {where: budget.task for where, budget in budgets.items()}
    day, day_source = _find_smallest("budget.night", nights, has_target=bool(target_commit))
    task, task_source = _find_smallest("budget.task", tasks, has_target=bool(target_commit))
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
