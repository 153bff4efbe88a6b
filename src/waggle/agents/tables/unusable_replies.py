"""The replies that were cut off, refused or unreadable, and when their model is asked again.

Such a reply is paid for, so it uses its agent's turn. It has used none once the agent's options
differ, because those may have caused it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from hashlib import blake2b

from msgspec import Struct

from waggle.agents.command_lines import resolve_logged_spec
from waggle.agents.records import query_costs
from waggle.agents.steps.step_origins import identify_agent
from waggle.agents.tables.listing import TableListing
from waggle.agents.tables.panel import find_agent_name
from waggle.base.errors import InvalidError
from waggle.base.utils.ids import get_writer_name, get_writer_replica
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.winners.chosen_answers import AnswerReader

FIRST_REPLIES = 20
"""A model is no longer asked if none of this many first replies has counted."""


class UnusableReply(Struct, frozen=True, array_like=True, gc=False):
    """A sample that cannot count."""

    author: str
    reason: str
    options: str
    """As `identify_options` returns them, or "" if they are not recorded."""

    def is_outdated(self, options: Mapping[str, str]) -> bool:
        """Return whether its agent now has other `options`, which are given by name."""
        present = options.get(find_agent_name(self.author, options))
        return bool(present and self.options) and present != self.options


class UncountedSamples(Struct, frozen=True):
    """The authors in the tally of a row who are not agents with an answer."""

    unusable: tuple[UnusableReply, ...]
    people: frozenset[str]
    """Those who have typed an answer."""
    rejected_people: int
    """How many of them have no answer left. They must not take an attempt from the agents."""


@lru_cache(maxsize=256)
def identify_options(logged_spec: str) -> tuple[str, str]:
    """Return the name of an endpoint and a hash of its request, or twice "" for a program."""
    try:
        command = resolve_logged_spec(logged_spec)
    except InvalidError:  # another device can record anything
        return "", ""
    if command.endpoint is None:
        return "", ""
    request = f"{identify_agent(logged_spec)} {command.endpoint.max_tokens}"
    return command.name, blake2b(request.encode(errors="replace"), digest_size=8).hexdigest()


def list_all_answers(
    space: LocalSpace, reader: AnswerReader, task: Task
) -> Sequence[BallotCandidate]:
    """Return the samples of `task`, also those that are malformed or rejected."""
    sources = reader.read_sources(task)
    view = space.read_snapshot()
    return sources.read_ballot(view, with_track_records=False, with_tests=False).candidates


def read_uncounted(
    space: LocalSpace, reader: AnswerReader, task: Task, decision: AnswerDecision
) -> UncountedSamples:
    """Return the samples in the `decision` on `task` that are no agent's answer."""
    samples: Sequence[BallotCandidate] = decision.answers
    answering = {answer.author for answer in samples}
    if not answering.issuperset(decision.tally.authors):
        samples = list_all_answers(space, reader, task)
    people = decision.tally.authors.intersection(item.author for item in samples if not item.raced)
    unusable = [
        _read_reply(space, task, item, decision.malformed[item.id])
        for item in samples
        if item.raced and item.id in decision.malformed
    ]
    return UncountedSamples(tuple(unusable), people, len(people - answering))


def _read_reply(
    space: LocalSpace, task: Task, sample: BallotCandidate, reason: str
) -> UnusableReply:
    author = get_writer_name(sample.author)
    replica = get_writer_replica(sample.author)
    spec = query_costs.find_sampled_endpoint(space.view.db, task.id, replica, sample.at)
    name, options = identify_options(spec) if spec else ("", "")
    if name != find_agent_name(author, [name]):  # a function or a program has given it
        options = ""
    return UnusableReply(author, reason, options)


def list_unspent(replies: Iterable[UnusableReply], listing: TableListing) -> set[str]:
    """Return the authors of those `replies` that have used none of their row's attempts."""
    return {
        reply.author
        for reply in replies
        if reply.is_outdated(listing.options)
        or find_agent_name(reply.author, listing.agents) in listing.dropped
    }


def count_first_replies(space: LocalSpace, name: str, options: str) -> tuple[int, int]:
    """Return how many of an endpoint's `FIRST_REPLIES` are recorded, and how many cannot count."""
    with space.hold_snapshot():
        db = space.read_snapshot().db
        specs = [usage.command for usage in query_costs.sum_usage_by_agent(db)]
        own_specs = [spec for spec in specs if identify_options(spec) == (name, options)]
        tasks = query_costs.list_first_sampled_tasks(db, own_specs, FIRST_REPLIES)
        reader = AnswerReader(space)
        unusable = 0
        for task in list_tasks_by_id(db, set(tasks)):
            for reply in read_uncounted(space, reader, task, reader.read_decision(task)).unusable:
                if reply.options == options and find_agent_name(reply.author, [name]) == name:
                    unusable += 1
    return len(tasks), min(unusable, len(tasks))
