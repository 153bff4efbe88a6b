"""What a task's ranking means once its candidates are rebased or revised."""

from __future__ import annotations

import msgspec

from waggle.agents.records.runs import list_rebases
from waggle.base.utils.text import join_sentences
from waggle.core.log.space import LocalSpace
from waggle.core.votes import candidates
from waggle.core.votes.findings import RankingFinding
from waggle.core.winners.leaderboard import rank_among, rank_candidates
from waggle.workqueue.records.forge import read_revision_runs


def load_finding(space: LocalSpace, task: str, candidate: str | None = None) -> RankingFinding:
    """Return the finding of `task`, to be shown with `candidate` if one is given.

    The level describes the candidate that ranks first, so it is left out for any other. So is a
    line that only explains the ranking. Versions that were revised or rebased are no rivals of it.
    """
    view = space.read_snapshot()
    if candidates.count_for_task(view.db, task) < 2:
        return RankingFinding()
    ranked = rank_candidates(space, task)
    revisions = read_revision_runs(view).values()
    rebases = list_rebases(view.db, task)
    originals = {result: original for original, result in rebases if result}
    replaced = {*(original for original, _ in rebases), *(item.candidate for item in revisions)}
    ids = {place.candidate.id for place in ranked.places}
    shown = candidate or (ranked.winner.id if ranked.winner else None)
    if (candidate or shown in originals) and (among := ids - (replaced - {shown})) != ids:
        ranked = rank_among(space, task, among)
        is_compared = any(
            side.rival == shown for place in ranked.places for side in place.candidate.comparisons
        )
        if not is_compared and not ranked.finding.needs_person:
            return _load_finding_before_rebase(space, task, shown, among, originals)
    finding = ranked.finding
    is_other = ranked.places and candidate not in {None, ranked.places[0].candidate.id}
    return msgspec.structs.replace(
        finding,
        line="" if finding.kind == "none" else finding.line,
        level=None if is_other and finding.kind != "disagree" else finding.level,
    )


def _load_finding_before_rebase(
    space: LocalSpace, task: str, candidate: str | None, among: set[str], originals: dict[str, str]
) -> RankingFinding:
    """Return the finding by which the first version of `candidate` won, or else an empty one.

    `originals` maps the result of each rebase to the version before it.
    """
    original = candidate or ""
    for _ in originals:
        original = originals.get(original, original)
    ranked = rank_among(space, task, (among - {candidate}) | {original})
    finding = ranked.finding
    has_won = ranked.winner and ranked.winner.id == original and not finding.needs_person
    if original == candidate or not has_won or finding.kind == "none":
        return RankingFinding()
    line = join_sentences(finding.line, "This comparison was made before the change was rebased.")
    return msgspec.structs.replace(finding, line=line)
