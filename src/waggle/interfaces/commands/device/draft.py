"""`init --draft`: an agent drafts `.waggle.toml`, and waggle verifies it by running it."""

from __future__ import annotations

import asyncio
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager

from msgspec.structs import replace

from waggle.agents.command_lines import refuse_endpoints
from waggle.agents.races.run_planning import anchor_command_paths
from waggle.agents.runs.answer_copies import refer_to_copies
from waggle.agents.runs.query import ClientAnswer, Payer, query_agent
from waggle.base.errors import FailedError, WaggleError
from waggle.base.git.revisions import resolve_head_commit
from waggle.base.utils import local_files
from waggle.base.utils.files import decode_text, translate_write_errors, write_private_file
from waggle.base.utils.text import format_count
from waggle.core.events import Event
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.init_result import DraftedSettings, Initialised
from waggle.interfaces.commands.price_checks import check_prices
from waggle.interfaces.diagnostics import draft_feedback, draft_rounds, drafts
from waggle.interfaces.diagnostics.draft_rounds import DraftRound
from waggle.interfaces.diagnostics.settings import BaselineTrial
from waggle.interfaces.diagnostics.trial_history import TrialHistory
from waggle.isolation.sandbox.scratch_dir import ScratchDir
from waggle.isolation.sandbox.service_spec import ServiceError
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.setup.environments import ProvisionalSetups
from waggle.testrunner.suites.note_cache import NoteLease
from waggle.workqueue.scheduling.status_cache import is_worker_running
from waggle.workqueue.settings import draft_rules
from waggle.workqueue.settings.allow_list import announce_allow_list
from waggle.workqueue.settings.allowed_agents import require_allowed_agents
from waggle.workqueue.settings.policy import POLICY_FILE, parse_policy
from waggle.workqueue.settings.precedence import (
    build_environment,
    collect_test_options,
    resolve_test_config,
)
from waggle.workqueue.settings.settings_file import LocalPolicyFile
from waggle.workqueue.settings.suite_config import TestOptions

_TAG_BYTES = 4


class SettingsDrafter:
    """The rounds of one `init --draft`.

    The agent gets the services and the setup of its previous draft. `draft_rules` keeps a draft
    from widening the sandbox.
    """

    def __init__(
        self,
        context: Context,
        file: LocalPolicyFile,
        agent: str,
        request: object,
        rounds_max: int | None = None,
    ) -> None:
        refuse_endpoints([agent], "inspect the repository")
        require_allowed_agents(context.checkout, [agent])
        self.context = context
        self.checkout = replace(context.checkout, on_event=self._announce)
        self.file = file
        self.rounds_max = rounds_max or draft_rounds.ROUNDS_MAX
        self.base = resolve_head_commit(context.repository)
        self.agent = anchor_command_paths(agent, context.repository, self.base, context.cwd)
        options = collect_test_options(context.cwd, request, TestOptions)
        self.config = resolve_test_config(context.checkout, context.space, options)
        self.test_env = build_environment(context.checkout, context.space, self.config)
        check_prices(context, [agent], self.test_env.budget)
        sandbox = self.test_env.sandbox
        if not sandbox.capabilities.runs_unattended:
            raise WaggleError(
                "environment",
                "nothing was started, because --draft runs its agent only in a sandbox, and none "
                "is in use",
                "To find out how to get a sandbox, run `waggle doctor --quick`. To write "
                "waggle's own proposal without an agent, run `waggle init --write`.",
            )
        announce_allow_list(context.checkout, sandbox)
        parent, prefix = os.path.split(
            local_files.DRAFTS.get_path(context.repository.store_dir, "")
        )
        self.directory = tempfile.mkdtemp(prefix=prefix, dir=parent)
        self.draft_path = os.path.join(self.directory, "waggle.toml")
        self.log_path = os.path.join(self.directory, "agent.log")

    def write_verified_draft(self, proposal: bytes, result: Initialised) -> Initialised:
        """Have the agent improve on `proposal`, and return `result` with the outcome."""
        current = self.file.content
        detected = result.proposal.tests if result.proposal else ()
        prompt = drafts.build_draft_prompt(self.checkout, current, proposal, detected)
        with self._open_history() as history:
            try:
                best = self._choose_round(self._run_rounds(prompt, history))
                content = best.content
                is_written = self.file.write(content)
            except (KeyboardInterrupt, asyncio.CancelledError) as error:
                raise self._build_error(
                    "interrupted", "the command was interrupted", "Run it again."
                ) from error
            except WaggleError as error:
                raise self._build_error(error.code, error.message, error.next_step) from error
            # A running worker's agents may be using the setup that it has.
            may_replace = not is_worker_running(self.context.repository.store_dir)
            history.hand_over(best.trial, may_replace=may_replace)
        shutil.rmtree(self.directory)
        draft = DraftedSettings(
            settings=draft_rules.list_settings(content),
            removed=draft_rules.list_removals(current, content),
            known_failures=parse_policy(content).known_failures,
            failing_tests=best.trial.unlisted_failures,
            diagnoses=list(best.findings),
        )
        return replace(result, written=is_written, draft=draft)

    def _build_error(self, code: str, reason: str, next_step: str) -> WaggleError:
        if os.path.exists(self.draft_path):
            next_step += f" The last draft is in {self.draft_path}"
        return WaggleError(code, f"{POLICY_FILE} was not written: {reason}", next_step)

    def _announce(self, event: Event) -> None:
        """Show progress even without a terminal, because a round can take many minutes."""
        if event.event in {"planning", "testing"}:
            event = replace(event, event="notice")
        self.context.checkout.on_event(event)

    @contextmanager
    def _open_history(self) -> Iterator[TrialHistory]:
        """Yield a history whose setups run where the first worker of this clone looks for them."""
        space, parent = self.context.space, self.context.worktrees_dir
        self._lease = NoteLease(space)  # keeps `clean` from deleting them between two trials
        worker_dir = os.path.join(parent, space.replica[:12], f"{WORKER_NAME_PREFIX}1")
        setups = ProvisionalSetups(worker_dir, space.runtime.entropy(_TAG_BYTES).hex())
        with closing(setups), ScratchDir(parent).use_temporarily() as directory:
            yield TrialHistory(directory, setups)

    def _run_rounds(self, prompt: str, history: TrialHistory) -> list[DraftRound]:
        trial = BaselineTrial(lambda: self.context.space, self.context.run_async, history)
        options = self.config.options
        rounds: list[DraftRound] = []
        limit = format_count(self.rounds_max, "time")
        self.checkout.report(
            "planning",
            f"The agent will run at most {limit} to draft the settings. To lower that limit, use "
            "--rounds N.",
        )
        while draft_rounds.wants_another_round(rounds, self.rounds_max):
            label = f"draft {len(rounds) + 1}"
            self.checkout.report(
                "planning", f"Asking the agent for {label}. Its output goes to {self.log_path}."
            )
            try:
                answer = self._request_draft(prompt, rounds)
            except FailedError as error:
                if draft_rounds.find_best_round(rounds) is None:
                    raise
                # The user has paid for a usable draft, and this does not make it worse.
                self.checkout.warn(
                    f"The agent could not write {label}, so waggle uses the best earlier draft. "
                    f"The error was: {error.message}"
                )
                break
            draft = drafts.extract_draft(answer)
            notes = answer.final_message if answer.is_from_file or draft is None else ""
            if draft is None:
                self.checkout.report("planning", f"The agent left the file unchanged in {label}.")
                draft = self._get_current_draft(rounds)
            checked = drafts.check_draft(self.checkout, self.file.content, draft, options, trial)
            rounds.append(replace(checked, notes=notes))
            if current := draft_rounds.find_current_round(rounds):
                write_private_file(self.draft_path, current.draft)
            for line in draft_feedback.format_findings(checked.errors):
                self.checkout.warn(f"{label}: {line}")
            if not checked.errors:
                self.checkout.report("planning", f"{label}: {drafts.describe_outcome(checked)}")
        return rounds

    def _get_current_draft(self, rounds: list[DraftRound]) -> str:
        """Return what the agent finds in `.waggle.toml` after `rounds`."""
        current = draft_rounds.find_current_round(rounds)
        return current.draft if current else decode_text(self.file.content)

    def _choose_round(self, rounds: list[DraftRound]) -> DraftRound:
        """Return the round whose draft is written. Raise `failed` if each has an error."""
        best = draft_rounds.find_best_round(rounds)
        if best is None:
            count = format_count(len(rounds), "draft")
            current = draft_rounds.find_current_round(rounds) or rounds[-1]
            raise WaggleError(
                "failed",
                f"the agent wrote {count}, but none passed waggle's verification. "
                f"{drafts.describe_outcome(current).removesuffix('.')}",
                f"Read and correct the draft, save it as {POLICY_FILE} and run `waggle doctor`.",
            )
        if best is not rounds[-1]:
            number = rounds.index(best) + 1
            self.checkout.warn(
                f"waggle uses draft {number}, because the later drafts did worse when it ran them."
            )
        return best

    def _request_draft(self, prompt: str, rounds: list[DraftRound]) -> ClientAnswer:
        """Run the agent with what its previous draft provides, or else in the user's sandbox."""
        current = draft_rounds.find_current_round(rounds)
        draft_env = current.trial.test_env if current else None
        if draft_env is not None:
            try:
                return self._query_agent(prompt, rounds, draft_env)
            except ServiceError as error:  # that is what the agent has to repair
                self.checkout.warn(
                    "The agent will write its next draft without the services that its last "
                    f"draft declares, because they did not start: {error.message}"
                )
        return self._query_agent(prompt, rounds, None)

    def _copy_logs(self, logs: tuple[str, ...]) -> dict[str, str]:
        """Return a copy of each of `logs` with a name of its own, by the original's path."""
        copies = {}
        for number, log in enumerate(logs, 1):
            copy = os.path.join(self.directory, f"{number}-{os.path.basename(log)}")
            with translate_write_errors(copy):
                copies[log] = shutil.copyfile(log, copy)
        return copies

    def _query_agent(
        self, prompt: str, rounds: list[DraftRound], draft_env: TestEnvironment | None
    ) -> ClientAnswer:
        """Run the agent in a copy that has its previous draft, and return its answer."""
        current = draft_rounds.find_current_round(rounds)
        copies = self._copy_logs(current.trial.logs if current else ())
        round_prompt = drafts.build_round_prompt(rounds, draft_env, self.rounds_max)
        feedback = refer_to_copies(round_prompt, copies)
        # The agent's own draft must not change its budget.
        test_env = replace(draft_env or self.test_env, budget=self.test_env.budget)
        # After a write to the context's own space, an error would say that the command took effect.
        with closing(self.context.open_space()) as space:
            answer = self.context.run_async(
                query_agent(
                    test_env,
                    self.base,
                    self.agent,
                    prompt + feedback,
                    tempfile.mkdtemp(prefix="draft-", dir=self.context.worktrees_dir),
                    self.log_path,
                    payer=Payer(space, self.context.agent, "draft"),
                    timeout_s=self.config.agent_timeout_s,
                    run_label="draft",
                    answer_file=POLICY_FILE,
                    answer_template=self._get_current_draft(rounds),
                    attachments=list(copies.values()),
                    role="agent",
                    on_answer=self._record_answer,
                    on_warning=self.context.checkout.warn,
                )
            )
        end = answer.process_end
        if end.exit or end.timed_out:
            problem = "timed out" if end.timed_out else f"exited with status {end.exit}"
            raise WaggleError(
                "failed",
                f"{answer.command.name} {problem}: {answer.summary.last_message or 'no output'}",
                f"Its output is in {self.log_path}.",
            )
        return answer

    def _record_answer(self, answer: ClientAnswer) -> None:
        """Save the draft, even of an agent that crashed or was interrupted."""
        draft = drafts.extract_draft(answer)
        is_finished = answer.is_from_file or not answer.process_end.exit
        is_first = not os.path.exists(self.draft_path)
        if draft is not None and is_finished and (is_first or draft_rounds.has_settings(draft)):
            write_private_file(self.draft_path, draft)
