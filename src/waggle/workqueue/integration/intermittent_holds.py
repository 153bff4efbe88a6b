"""Hold the change with which a test of the branch starts to fail at times.

The branch's usual bisection cannot find that change, because most full runs pass with it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from typing import NamedTuple

from waggle.base.errors import FailedError
from waggle.base.git.locate import Repository
from waggle.base.utils.text import format_truncated_list, shorten_id
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.votes.doubts import NAMES_SHOWN, describe_doubt
from waggle.core.votes.verdicts import Verdict, add_doubts, read_verdicts
from waggle.isolation.worktree import commits
from waggle.testrunner.suites import intermittent
from waggle.testrunner.suites.recording import CHECKER
from waggle.testrunner.suites.suite_run import SuiteRun
from waggle.testrunner.suites.suite_runner import SuiteRunner
from waggle.testrunner.suites.suspect_runs import (
    SuspectRuns,
    list_intermittent_tests,
    make_intermittent_doubt,
)
from waggle.testrunner.verdicts.gate import record_verdict
from waggle.workqueue.integration.branch import parse_trailers
from waggle.workqueue.integration.commit_message import CANDIDATE_TRAILER
from waggle.workqueue.integration.model import GATE_VERSION, BranchPrefix, QueuedCandidate
from waggle.workqueue.records.branch import FAILING_MAX, ResultBreaks


class ChangeHeldError(FailedError):
    """A branch has no result, because a change in it has just been made to wait for a person."""

    def __init__(
        self, space: LocalSpace, tests_by_candidate: Mapping[str, AbstractSet[str]]
    ) -> None:
        ids = [*map(shorten_id, tests_by_candidate)]
        doubt = make_intermittent_doubt(space, set[str]().union(*tests_by_candidate.values()))
        subject = f"the change {ids[0]} needs"
        if len(ids) > 1:
            subject = f"the changes {format_truncated_list(ids, NAMES_SHOWN)} need"
        self.reason = f"{subject} your approval. {describe_doubt(doubt).removesuffix('.')}"
        super().__init__(
            "failed",
            f"nothing landed, because {self.reason}",
            f"To read the change, run `waggle diff {ids[0]}`. To accept it anyway, run `waggle "
            f"approve {ids[0]}`.",
        )


class _Merged(NamedTuple):
    candidate: QueuedCandidate
    commit: str


async def hold_intermittent_changes(
    runner: SuiteRunner, prefix: BranchPrefix, run: SuiteRun, cleared: set[tuple[str, str]]
) -> None:
    """Raise ChangeHeldError if a change in `prefix`, which passed in `run`, has to wait.

    `cleared` has the trees and tests that earlier calls have examined, and gets those of this one.
    """
    space = runner.space
    unapproved = {
        item.id: names
        for item in prefix.candidates
        if item.was_blamed and item.approved and (names := list_intermittent_tests(item.verdict))
    }
    tree = commits.get_tree_id(space.repository, prefix.tip)
    names = {name for name in _list_open_tests(space, prefix, run) if (tree, name) not in cleared}
    if not names and not unapproved:
        return
    merged = await asyncio.to_thread(_list_merged_candidates, space.repository, prefix)
    runs = SuspectRuns(runner, prefix.tip, run)
    suspects = await runs.list_suspects(names, prefix.onto) if merged else {}
    if prefix.revert:  # the operator asked for whatever the revert does
        suspects = await intermittent.drop_flaky_suspects(runs.on_commit(prefix.revert), suspects)
    cleared.update((tree, name) for name in names - suspects.keys())
    reruns = [runs.on_commit(item.commit) for item in merged]
    culprits = await intermittent.find_culprits(reruns, suspects)
    held: dict[str, AbstractSet[str]] = {}
    for index, item in enumerate(merged):
        if tests := culprits.get(index) or unapproved.get(item.candidate.id):
            _record_hold(space, item, tests)
            held[item.candidate.id] = tests
    if held:
        raise ChangeHeldError(space, held)


def _list_open_tests(space: LocalSpace, prefix: BranchPrefix, run: SuiteRun) -> set[str]:
    """Return the tests that have been flaky with `prefix`, and for which no verdict accounts."""
    names, settled = set(run.flaky), set[str]()
    # An attempt keeps the prefix that it started from, whose verdicts may be outdated.
    verdicts = read_verdicts(space.read_snapshot(), [item.id for item in prefix.candidates])
    tree = commits.get_tree_id(space.repository, prefix.tip)
    for last in prefix.candidates[-1:]:
        if last.verdict and commits.get_tree_id(space.repository, last.commit) == tree:
            names -= {*last.verdict.flaky_tests}  # its own verdict has examined this very tree
    for verdict in verdicts.values():
        names.update(verdict.inherited_flaky_tests)
        settled |= list_intermittent_tests(verdict)
    return names - settled


def _list_merged_candidates(repository: Repository, prefix: BranchPrefix) -> list[_Merged]:
    """Return the candidates of `prefix` that change something, each with its commit there."""
    git = commits.open_common_git(repository)
    log = git.run("log", "-z", "--reverse", "--format=%H%n%B", f"{prefix.onto}..{prefix.tip}")
    candidates = {item.id: item for item in prefix.candidates}
    merged = []
    for entry in log.decode(errors="replace").split("\0"):
        commit, _, message = entry.partition("\n")
        for key, candidate in parse_trailers(message):
            if key == CANDIDATE_TRAILER and candidate in candidates:
                merged.append(_Merged(candidates[candidate], commit))
    return merged


def _record_hold(space: LocalSpace, merged: _Merged, tests: AbstractSet[str]) -> None:
    candidate, doubt = merged.candidate, make_intermittent_doubt(space, tests)
    verdict = read_verdicts(space.read_snapshot(), [candidate.id]).get(candidate.id)
    record_verdict(space, candidate.id, add_doubts(verdict or Verdict(kind="unverified"), [doubt]))
    if candidate.approved:  # that approval predates the doubt, and only a blame outweighs one
        blame = ResultBreaks(
            candidate=candidate.id,
            without=commits.get_tree_id(space.repository, f"{merged.commit}^"),
            tree=commits.get_tree_id(space.repository, merged.commit),
            failing=doubt.names[:FAILING_MAX],
            gate=GATE_VERSION,
        )
        space.append(Draft(body=blame), CHECKER)
