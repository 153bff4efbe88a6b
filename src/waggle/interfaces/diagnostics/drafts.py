"""Check an agent's drafts of `.waggle.toml`, and write the prompt for each round."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from waggle.agents.runs.query import ClientAnswer
from waggle.base.errors import WaggleError
from waggle.base.git.lookups import list_submodules
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import decode_text, read_file
from waggle.base.utils.text import (
    format_count,
    format_test_names,
    format_truncated_list,
    truncate_text,
)
from waggle.interfaces.diagnostics import draft_feedback, draft_rounds
from waggle.interfaces.diagnostics.draft_rounds import DraftRound
from waggle.interfaces.diagnostics.findings import Diagnoses, make_error, make_note, make_warning
from waggle.interfaces.diagnostics.settings import BaselineTrial, verify_settings
from waggle.interfaces.diagnostics.trial_history import TrialRecord
from waggle.isolation.onboarding import draft_prompt
from waggle.isolation.sandbox.mounts import list_provisionable_paths
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.workqueue.settings import draft_rules
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.detection import build_proposal
from waggle.workqueue.settings.hook_commands import propose_skip_hooks
from waggle.workqueue.settings.policy import WorkPolicy, parse_policy
from waggle.workqueue.settings.settings_file import edit_settings
from waggle.workqueue.settings.suite_config import TestOptions

NOTES_CHARS_MAX = 3000
"""The most characters of an agent's last message that later rounds get."""
IGNORED_NAMES_MAX = 10
FAILING_NAMES_MAX = 3
_CODE_BLOCK = re.compile(r"^```(\w*)\s*\n(.*?)^```", re.MULTILINE | re.DOTALL)
_TESTS_SETTING = re.compile(r"""^\s*(?:["']?tests["']?\s*=|\[\[tests\]\])""", re.MULTILINE)
"""Tells a whole draft, even one with a syntax error, from prose and from a quoted setting."""


def extract_draft(answer: ClientAnswer) -> str | None:
    """Return the file that the agent saved or put into its answer, or None if it did neither."""
    if answer.is_from_file:
        return answer.text
    blocks: dict[str, str] = dict(_CODE_BLOCK.findall(answer.text))  # the last of each language
    message = answer.final_message if answer.command.output_format else answer.text
    texts = (blocks.get("toml", ""), blocks.get("", ""), f"{message.rstrip()}\n")
    return next(filter(_TESTS_SETTING.search, texts), None)


def build_draft_prompt(
    checkout: Checkout, current: bytes, proposal: bytes, detected: tuple[str, ...]
) -> str:
    """Ask for a better `proposal`, which gets the `detected` tests if it names none."""
    proposal = edit_settings(proposal, lambda table: table.setdefault("tests", detected))
    # A draft may run less than the proposal, so the agent needs the key of every step.
    runs_nothing = WorkPolicy(tests=("",))
    checks = build_proposal(checkout, runs_nothing).checks
    return draft_prompt.PROMPT.format(
        draftable=", ".join(draft_rules.DRAFTABLE_SETTINGS),
        current=decode_text(current),
        proposal=decode_text(proposal),
        steps=draft_feedback.format_steps(item for item in checks if item.state != "no check"),
        reference=read_file(draft_prompt.REFERENCE_PATH).decode(),
    )


def build_round_prompt(
    rounds: Sequence[DraftRound],
    test_env: TestEnvironment | None,
    limit: int = draft_rounds.ROUNDS_MAX,
) -> str:
    """Return what the prompt says after `rounds`. `test_env` is the last draft's, if it applies."""
    text = draft_prompt.ROUND.format(
        number=len(rounds) + 1,
        total=limit,
        idle_max=draft_rounds.IDLE_ROUNDS_MAX,
        idle_left=draft_rounds.IDLE_ROUNDS_MAX - draft_rounds.count_idle_rounds(rounds),
    )
    if not rounds:
        return text
    latest = rounds[-1]
    current = draft_rounds.find_current_round(rounds) or latest
    text += draft_prompt.FEEDBACK.format(
        environment=_describe_environment(test_env),
        history="\n".join(_summarize_rounds(rounds)),
        draft=current.draft,
        result=draft_feedback.format_result(
            current.findings, current.trial.unlisted_failures, current.unrun
        ),
        logs="\n".join(current.trial.logs) or "Nothing was run.",
    )
    if latest is not current:
        reason = "\n".join(draft_feedback.format_findings(latest.findings))
        text += draft_prompt.REFUSAL.format(draft=latest.draft, reason=reason)
    return text


def _describe_environment(test_env: TestEnvironment | None) -> str:
    if test_env is None:
        return draft_prompt.HAS_NOTHING
    sentences = []
    if test_env.sandbox.policy.services:
        sentences.append(draft_prompt.HAS_SERVICES)
    if test_env.prepared:
        sentences.append(draft_prompt.HAS_SETUP)
    return " ".join(sentences)


def _summarize_rounds(rounds: Sequence[DraftRound]) -> Iterator[str]:
    for number, item in enumerate(rounds, 1):
        yield f"Round {number}: {_describe_outcome(item, 'does not settle')}"
        for line in truncate_text(item.notes.strip(), NOTES_CHARS_MAX).splitlines():
            yield f"    you wrote: {line}"


def describe_outcome(item: DraftRound) -> str:
    """Return one line that tells the user how the draft of a round did."""
    return _describe_outcome(item, "it neither runs, replaces nor skips these steps of your CI:")


def _describe_outcome(item: DraftRound, open_steps_lead: str) -> str:
    if item.errors:
        return item.errors[0].what.partition("\n")[0]
    if item.trial.unlisted_failures:
        return f"it does not pass: {describe_failing_tests(item.trial.unlisted_failures)}"
    if keys := [check.keys[-1] for check in item.open_checks]:
        return f"it passed, but {open_steps_lead} {format_truncated_list(keys, 3)}"
    return "it passed"


def describe_failing_tests(names: Sequence[str]) -> str:
    """Return a clause that counts and names the failing tests `names`."""
    verb = "fails" if len(names) == 1 else "fail"
    listed = format_test_names(names, FAILING_NAMES_MAX)
    return f"{format_count(len(names), 'test')} {verb}: {listed}"


def check_draft(
    checkout: Checkout, current: bytes, draft: str, options: TestOptions, trial: BaselineTrial
) -> DraftRound:
    """Run `draft` if it may replace the user's file `current`, and return what that showed."""
    history = trial.history
    assert history is not None  # noqa: S101 - only `doctor` has none
    try:
        content = draft_rules.admit_draft(current, draft.encode())
        settings = parse_policy(content)
        checks = build_proposal(checkout, settings).checks
        content = draft_rules.pin_replaced_steps(content, checks)
        repeated = propose_skip_hooks(checkout.cwd_repository, settings)
        content = draft_rules.set_skip_hooks(current, content, repeated)
    except WaggleError as error:
        finding = make_error(draft_feedback.DRAFT_CODE, error.message, error.next_step)
        return DraftRound(draft=draft, findings=(finding,))
    history.latest = TrialRecord()
    findings = verify_settings(checkout, content, options, trial)
    checked = DraftRound(
        draft=draft,
        content=content,
        findings=tuple(findings),
        unrun=tuple(check for check in checks if check.state == "not run"),
        trial=history.latest,
    )
    if checked.errors:
        return checked
    findings += _check_ignored_files(checkout, checked.trial)
    return replace(checked, findings=tuple(findings))


def _check_ignored_files(checkout: Checkout, trial: TrialRecord) -> Diagnoses:
    """Name the user's uncommitted files without which the draft may fail in another clone."""
    repository = checkout.repository
    submodules = list_submodules(Git(repository.git_dir, repository.work_tree))
    own = {*list_provisionable_paths(repository)} - {*submodules}
    uses = [test_run.ignored_use for test_run in trial.test_runs if test_run.ignored_use]
    read = own & {path for use in uses for path in use.read}
    unobserved = own & {path for use in uses for path in use.unobserved} - read
    next_step = (
        "Other clones do not have ignored files, so the tests may fail there. Have the `setup` "
        "command create what the tests read, or put the values into [env]."
    )
    if read:
        names = format_truncated_list(sorted(read), IGNORED_NAMES_MAX)
        yield make_warning("ignored-files", f"the tests read {names}, which git ignores", next_step)
    if unobserved:
        names = format_truncated_list(sorted(unobserved), IGNORED_NAMES_MAX)
        yield make_note(
            "ignored-files",
            f"the draft also had your uncommitted {names}, and may rely on that",
            "The drafted settings may therefore not work in other clones. To find out, commit "
            ".waggle.toml, and then run `waggle doctor` in a new clone.",
        )
