"""The `combine` command, which merges two candidates and tests the result."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from typing import Annotated

from waggle.agents.reviews.judging import Origin, judge_candidate, record_judgement
from waggle.agents.runs.edit_offers import combine_edits, publish_edits
from waggle.base.actions import UserAction
from waggle.base.errors import EXIT_FAILED, WaggleError
from waggle.base.utils.model import Model
from waggle.base.utils.text import format_test_names, sanitize_line, shorten_id
from waggle.core.votes.doubts import describe_doubt, make_doubt
from waggle.core.votes.verdicts import Verdict
from waggle.interfaces.commands.context import Context, Durable
from waggle.interfaces.commands.operation import arg, operation, opt
from waggle.interfaces.commands.output.verdict_text import (
    format_idle_files,
    format_verdict_sentences,
)
from waggle.interfaces.commands.results import lookup
from waggle.interfaces.commands.results.ci_steps import update_task_ci_steps
from waggle.interfaces.commands.results.task_tests import compare_with_rivals
from waggle.isolation.sandbox.scratch_dir import ScratchDir
from waggle.testrunner.verdicts.verdict import Evidence
from waggle.workqueue.decisions.combining import merge_candidates, publish_merge, require_combinable
from waggle.workqueue.settings.task_suite import build_task_suite


class Combined(Model, frozen=True, kw_only=True):
    """A new candidate that was made by merging two others."""

    candidate: str
    """The id of the candidate."""
    task: str
    """The id of the task."""
    of: tuple[str, str]
    """The ids of the two candidates that were merged."""
    passed: bool
    """Whether it passed the task's tests."""
    failing: list[str]
    """The commands that failed."""
    verdict: Verdict | None = None
    """The verdict on the candidate, if it has one."""
    durable: Durable = Durable()
    """Where the write has been stored."""


def _format_combined(result: Combined) -> Iterator[str | UserAction]:
    first, second = map(shorten_id, result.of)
    name = shorten_id(result.candidate)
    yield f"Merged {first} and {second} into the new candidate {name}. {_describe_tests(result)}"
    if result.verdict is not None:
        yield format_verdict_sentences(result.verdict)
        yield from format_idle_files(result.verdict)
        for sentence in map(describe_doubt, result.verdict.doubts):
            if sentence != result.verdict.reason:
                yield sanitize_line(sentence, len(sentence))
    yield UserAction(
        label="See the change",
        command="diff",
        operands=(name,),
        outcome="see the merged change",
        is_reading=True,
    )
    yield UserAction(
        label="Approve",
        command="approve",
        operands=(name,),
        outcome="choose it over the task's other candidates",
    )


def _describe_tests(result: Combined) -> str:
    if result.failing:
        return f"Its tests fail when waggle runs {format_test_names(result.failing, 3)}."
    if result.passed:
        return "It passes its tests."
    verdict = result.verdict
    if verdict is not None and (verdict.is_untested or verdict.kind != "failed"):
        return "It was not tested."
    return "It did not pass waggle's checks."


@operation(
    "combine",
    example="waggle combine claude codex --take README.md=codex",
    show=_format_combined,
    writes=True,
    progress_style="progress",
    status=lambda result: 0 if result.passed else EXIT_FAILED,
    race_refusal="it would reveal the other agents' candidates",
)
def combine(
    context: Context,
    first: Annotated[str, arg("RESULT", "candidate A: an agent's name or a candidate id")],
    second: Annotated[str, arg("RESULT", "candidate B, whose change is merged into A")],
    *,
    take: Annotated[
        tuple[str, ...],
        opt(
            "for a file that both candidates changed, use the version of candidate A or B "
            "instead of merging the two",
            "PATH=A|B",
        ),
    ] = (),
) -> Combined:
    """Merge two candidates and test the result."""
    candidate_a = lookup.load_candidate(context, first)
    candidate_b = lookup.load_candidate(context, second)
    pair = (candidate_a, candidate_b)
    task, _ = context.resolve_task_or_candidate(candidate_a.id)
    require_combinable(context.space, task, pair)
    commit, kept_both = merge_candidates(
        context.repository, candidate_a, candidate_b, _parse_take_options(take, first, second)
    )
    base = candidate_a.base or ""
    doubts = [doubt for part in pair if part.verdict for doubt in part.verdict.doubts]
    doubts = [doubt for doubt in doubts if doubt.is_settled_by_approval]
    if kept_both:
        doubts.append(make_doubt("unreviewed_merge", kept_both))
    evidence = Evidence(doubts=tuple(doubts))
    origin = Origin(base=base, name=f"combined-{commit[:12]}", outcome=evidence)
    update_task_ci_steps(context, task)
    with ScratchDir(context.worktrees_dir).use_temporarily() as directory:
        suite = build_task_suite(context.checkout, context.space, task, directory)
        judgement = context.run_async(judge_candidate(suite, task, commit, origin))
        key = context.get_stored_idempotency_key()
        written = publish_merge(context.space, task, commit, pair, context.agent, key)
        _offer_combined_edits(context, written.id, [candidate_a.id, candidate_b.id])
        record_judgement(context.space, written.id, judgement, lambda _number: None)
        compare_with_rivals(context, suite, task)
    verdict, test_runs = judgement.verdict, judgement.visible.test_runs
    failing = [test_run.command for test_run in test_runs if test_run.ended.exit]
    return Combined(
        candidate=written.id,
        task=task.id,
        of=(candidate_a.id, candidate_b.id),
        passed=bool(test_runs)
        and not failing
        and verdict.kind != "failed"
        and not verdict.is_untested,
        failing=failing,
        verdict=verdict,
    )


def _parse_take_options(take: Sequence[str], first: str, second: str) -> dict[str, bool]:
    """Parse `--take`, and return for each path whether to use the first candidate's version."""
    use_first = {}
    for option in take:
        path, _, side = option.rpartition("=")
        if not path or side not in {"A", "B", first, second}:
            raise WaggleError(
                "usage",
                f"nothing was merged, because --take {option} does not have the form PATH=A or "
                "PATH=B",
                "Name a file and the candidate whose version to use, as in `--take README.md=B`. "
                f"A is {first} and B is {second}.",
            )
        use_first[os.path.normpath(path)] = side in {"A", first}
    return use_first


def _offer_combined_edits(context: Context, merged: str, parts: list[str]) -> None:
    """Give the candidate `merged` the edits that its `parts` make to shared files."""
    try:
        if edits := combine_edits(context.space, parts):
            publish_edits(context.space, edits, merged, context.agent)
    except WaggleError as error:
        context.emit(
            "warning",
            "The merged candidate has the code of both candidates, but not their edits to shared "
            f"files (see `waggle share`). waggle could not combine those edits: {error.message}.",
        )
