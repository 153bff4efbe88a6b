"""Which steps were asked after another answer than the one that their premise has now."""

from __future__ import annotations

from collections.abc import Collection
from itertools import product
from math import prod

from waggle.core.log.view.digest_cache import CachedDigest
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state import steps
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.core.votes.candidates import read_stated_digests
from waggle.core.winners.step_evidence import AnswerSources, has_premises
from waggle.core.winners.text_versions import TextVersion

COMBINATIONS_MAX = 256
"""So many combinations of the answers to a step's other premises are tried."""


def may_follow_other_answer(
    view: ViewSnapshot,
    step: Task,
    premise: AnswerSources,
    chosen: CachedDigest,
    digests: Collection[str],
) -> bool:
    """Return False only if `step` was certainly asked while `premise` had the answer `chosen`.

    `digests` are those of all answers to `premise`. A step records only a hash of the answers that
    it was given, so each combination that it may have had is tried.
    """
    if premise.version.task.body.vote_on and not step.body.step_version:
        return True  # it has not recorded a correction that the digest hides
    if not steps.has_seen_corrections(step, [chosen]):
        return True
    own = {task.id for task in (premise.version.task, *premise.twins, *premise.withdrawn)}
    others = [item for item in step.body.depends if item not in own]
    options = [_list_digests(view, task) for task in list_tasks_by_id(view.db, others)]
    if prod(map(len, options)) > COMBINATIONS_MAX:
        return True

    def fits(digest: str) -> bool:
        given = (digest,) * (len(step.body.depends) - len(others))
        versions = (
            TextVersion(premise.version.space, step, (*given, *rest)) for rest in product(*options)
        )
        return any(has_premises(view, version) for version in versions)

    if not fits(chosen.digest):
        return True
    # The hash does not say which premise had which answer.
    return bool(others) and any(fits(digest) for digest in digests if digest != chosen.digest)


def _list_digests(view: ViewSnapshot, question: Task) -> set[str]:
    """Return the digests of all answers to `question` and its twins."""
    tasks = (question, *steps.list_twins(view, question))
    return {digest for task in tasks for digest in read_stated_digests(view.db, task.id).values()}
