"""Who leads a task, by all that this device knows of its results.

`status` asks no more than this, so what else belongs to a choice stays out of here.
"""

from __future__ import annotations

import sqlite3

import msgspec

from waggle.base.errors import WaggleError
from waggle.choice import ballot, candidates, outcome
from waggle.choice.ballot import Ballot, Standing
from waggle.choice.outcome import Outcome
from waggle.choice.rules import DEFAULT
from waggle.ops.call import Call
from waggle.space import LocalSpace
from waggle.state.tasks import Task, find_task, some
from waggle.view.trust import believed
from waggle.work.last_look import result_of


def ballot_of(space: LocalSpace, task: str) -> Ballot:
    """A task's candidates with all that this device knows of them."""
    db = space.fresh()
    for found in some(db, [task]):
        return _ballot(space, db, task, found.body.base)
    return ballot.read(db, task, believed(db, space.replica), space.replica)


def _ballot(space: LocalSpace, db: sqlite3.Connection, task: str, base: str | None) -> Ballot:
    """Read a ballot, each change of which is held against the base that the task names.

    Whatever its author states: that is what was tested, is shown, and will be applied. A worker's
    result stands on others: what a believed device says that it began from is the base then, else
    the others' changes would be shown as its own.
    """
    trusted = believed(db, space.replica)
    found = ballot.read(db, task, trusted, space.replica)

    def held(one: Standing) -> Standing:
        if one.base in {base, None}:
            return one
        is_told = candidates.origin(db, one.id).worked and one.author.partition("/")[0] in trusted
        if is_told and space.objects.readable(one.base or ""):
            return one
        return msgspec.structs.replace(one, base=base)

    return msgspec.structs.replace(found, standings=tuple(map(held, found.standings)))


def standing(call: Call, words: str, task: str | None = None) -> Standing:
    """Candidate, named by an id or by its agent, with all that this device knows of it."""
    entry = call.candidate(words, task, newest=True)
    return ballot_of(call.space, candidates.task_of(call.space.fresh(), entry)).of(entry)


def outcome_of(space: LocalSpace, task: str, rule: str | None = None) -> Outcome:
    """Choose among a task's candidates, by another rule, the task's, or the default.

    `task` is an id or an unambiguous beginning of one. Raises `not_found`, `ambiguous`, `invalid`.
    """
    db = space.fresh()
    found = find_task(db, task)
    told = ""
    try:
        stages = outcome.parse(rule or found.body.rule or DEFAULT)
    except WaggleError:
        if rule:
            raise
        # Whoever added the task wrote what they liked, or has a newer waggle.
        stages, told = outcome.parse(DEFAULT), "; this waggle does not know the task's own rule"
    firsts = None
    if found.body.electorate:
        firsts = ballot.first_approvals(db, found.id, found.body.electorate)
    chosen = outcome.choose(
        _ballot(space, db, found.id, found.body.base),
        stages,
        first_approvals=firsts,
        forked=space.folding.forked,
        standing=None if rule else result_of(space.store_dir, found.id),
    )
    return msgspec.structs.replace(chosen, said=f"{chosen.said}{told}")


def need_here(space: LocalSpace, *candidates: Standing | None) -> None:
    """Raise `not_found` where the files of one of these candidates are on another device alone."""
    for one in candidates:
        if one is not None and one.commit and not space.objects.readable(one.commit):
            raise WaggleError(
                "not_found",
                f"the files of {one.name}'s result are still on the device that made it: they stand"
                " on commits which were never pushed",
                "There run `waggle sync --unpushed`, or push those commits; then `waggle sync` in "
                "both places.",
            )


def need_base(space: LocalSpace, task: Task) -> None:
    """Raise `not_found` where the commit that a task starts from is on other devices alone."""
    base = task.body.base
    if base is not None and not space.objects.readable(base):
        raise WaggleError(
            "not_found",
            f"this clone lacks commit {base[:12]}, from which the task starts",
            f"Run `git fetch origin {base}`, then repeat. If no remote has it, whoever added the "
            "task has to `git push` first.",
        )
