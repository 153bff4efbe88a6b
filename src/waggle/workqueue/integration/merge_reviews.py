"""Have the reviewer see the merges that kept two insertions, and record its decision on each."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from waggle.agents import command_lines
from waggle.agents.reviews.merge_review import ShownMerge, count_fitting_merges, review_merges
from waggle.agents.reviews.reviewer import DROPPED_REASON, clean_reason, get_log_name
from waggle.agents.runs.query import Payer
from waggle.base.utils.text import format_truncated_list, join_sentences, quote_title
from waggle.core.log.space import Draft
from waggle.isolation.merge.kept_insertions import find_kept_both, format_kept_insertions
from waggle.testrunner.setup.environments import EnvironmentCache
from waggle.workqueue.integration.model import PendingMerge
from waggle.workqueue.records.branch import MergeReview

PATHS_SHOWN = 3


class MergeDecision(Struct, frozen=True):
    """What a reviewer has made of one merge."""

    merge: PendingMerge
    review: MergeReview

    def describe(self) -> str:
        """Return the decision in sentences for a progress report."""
        paths = format_truncated_list(find_kept_both(self.merge.changes).paths, PATHS_SHOWN)
        subject = f"how {quote_title(self.merge.title)} was merged with other changes in {paths}"
        if not self.review.objection:
            return f"The reviewer {self.review.reviewer} approved {subject}."
        return join_sentences(
            f"The reviewer {self.review.reviewer} objected to {subject}, so that change has to be "
            "rebased.",
            self.review.objection.partition("\n")[0],
        )


async def review_and_record_merges(
    environments: EnvironmentCache,
    onto: str,
    merges: Sequence[PendingMerge],
    spec: str,
    directory: str,
    payer: Payer,
) -> list[MergeDecision]:
    """Ask the agent `spec` about as many of `merges` as fit into one prompt, and log its decisions.

    `merges` are those of one branch on the commit `onto`, in order. Raise if there is no decision.
    """
    space = payer.space
    shown = [
        ShownMerge(title=merge.title, lines=format_kept_insertions(merge.changes))
        for merge in merges
    ]
    count = count_fitting_merges(shown)
    last = merges[count - 1]
    log_path = space.get_run_path(last.task, get_log_name(spec, f"merge-{last.commit[:12]}"))
    objections = await review_merges(
        environments, (onto, last.commit), spec, shown[:count], directory, log_path, payer
    )
    decisions = []
    for index, merge in enumerate(merges[:count]):
        objection = objections.get(index, "")
        # A secret of this device would get the entry quarantined, and the merge reviewed again.
        if space.scan_for_secrets(objection, place="reason"):
            objection = DROPPED_REASON
        review = MergeReview(
            candidate=merge.candidate,
            lines=find_kept_both(merge.changes).digest,
            reviewer=command_lines.resolve_agent_spec(spec).name,
            objection=clean_reason(objection),
        )
        space.append(Draft(body=review), payer.by)
        decisions.append(MergeDecision(merge, review))
    space.commit_journal()
    return decisions
