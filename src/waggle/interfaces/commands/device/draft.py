"""`init --draft`: an agent drafts `.waggle.toml`, and waggle verifies it by running it."""

from __future__ import annotations

import asyncio
import os
import shutil
import tempfile
from contextlib import closing
from functools import partial

from msgspec.structs import replace

from waggle.agents.command_lines import refuse_endpoints
from waggle.agents.races.run_planning import anchor_command_paths
from waggle.agents.runs.query import ClientAnswer, query_agent
from waggle.base.errors import WaggleError
from waggle.base.git.revisions import resolve_head_commit
from waggle.base.utils.files import write_private_file
from waggle.core.log.space import Draft
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.init_result import DraftedSettings, Initialised
from waggle.interfaces.diagnostics.drafts import (
    build_draft_prompt,
    extract_draft,
    find_verified_draft,
)
from waggle.interfaces.diagnostics.settings import BaselineTrial, verify_settings
from waggle.workqueue.project import draft_rules
from waggle.workqueue.project.allow_list import announce_allow_list
from waggle.workqueue.project.precedence import (
    build_environment,
    collect_test_options,
    resolve_test_config,
)
from waggle.workqueue.project.settings_file import LocalPolicyFile
from waggle.workqueue.settings.policy import POLICY_FILE, parse_policy
from waggle.workqueue.settings.suite_config import TestOptions


class SettingsDrafter:
    """The rounds of one `init --draft`. No draft affects the sandbox of the agent itself."""

    def __init__(
        self, context: Context, file: LocalPolicyFile, agent: str, request: object
    ) -> None:
        refuse_endpoints([agent], "inspect the repository")
        self.context = context
        self.file = file
        self.base = resolve_head_commit(context.repository)
        self.agent = anchor_command_paths(agent, context.repository, self.base, context.cwd)
        options = collect_test_options(context.cwd, request, TestOptions)
        self.config = resolve_test_config(context.checkout, context.space, options)
        self.test_env = build_environment(context.checkout, context.space, self.config)
        sandbox = self.test_env.sandbox
        if not sandbox.capabilities.runs_unattended:
            raise WaggleError(
                "environment",
                "nothing was started: a draft runs only in a sandbox, and none is in use",
                "`waggle doctor --quick` says how to get one. Or use `waggle init --write`.",
            )
        announce_allow_list(context.checkout, sandbox)
        self.directory = tempfile.mkdtemp(prefix="draft-", dir=context.repository.store_dir)
        self.draft_path = os.path.join(self.directory, "waggle.toml")
        self.log_path = os.path.join(self.directory, "agent.log")

    def write_verified_draft(self, proposal: bytes, result: Initialised) -> Initialised:
        """Have the agent improve on `proposal`, and return `result` with the outcome."""
        checkout = self.context.checkout
        options = self.config.options
        current = self.file.content
        detected = result.proposal.tests if result.proposal else ()
        prompt = build_draft_prompt(checkout, options, current, proposal, detected)
        trial = BaselineTrial(lambda: self.context.space, self.context.run_async)
        verify = partial(verify_settings, checkout, options=options, trial=trial)
        try:
            content, findings = find_verified_draft(
                checkout, current, prompt, self._request_draft, verify
            )
            is_written = self.file.write(content)
        except (KeyboardInterrupt, asyncio.CancelledError) as error:
            raise self._build_error("interrupted", "interrupted", "Run it again.") from error
        except WaggleError as error:
            raise self._build_error(error.code, error.message, error.next_step) from error
        shutil.rmtree(self.directory)
        draft = DraftedSettings(
            settings=draft_rules.list_settings(content),
            removed=draft_rules.list_removals(current, content),
            known_failures=parse_policy(content).policy.known_failures,
            diagnoses=findings,
        )
        return replace(result, written=is_written, draft=draft)

    def _build_error(self, code: str, reason: str, next_step: str) -> WaggleError:
        if os.path.exists(self.draft_path):
            next_step += f" The last draft is in {self.draft_path}"
        return WaggleError(code, f"{POLICY_FILE} was not written: {reason}", next_step)

    def _request_draft(self, prompt: str, previous: str) -> str:
        """Run the agent in a copy whose file is `previous`, and return its draft."""
        answer = self.context.run_async(
            query_agent(
                self.test_env,
                self.base,
                self.agent,
                prompt,
                tempfile.mkdtemp(prefix="draft-", dir=self.context.worktrees_dir),
                self.log_path,
                timeout_s=self.config.agent_timeout_s,
                run_label="draft",
                answer_file=POLICY_FILE,
                answer_template=previous,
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
        return extract_draft(answer)

    def _record_answer(self, answer: ClientAnswer) -> None:
        """Save the draft and the cost, even of an agent that crashed or was interrupted."""
        if answer.is_from_file or not answer.process_end.exit:
            write_private_file(self.draft_path, extract_draft(answer))
        # After a write to the context's own space, an error would say that the command took effect.
        with closing(self.context.open_space()) as space:
            space.append(Draft(body=answer.build_cost_entry("draft")), self.context.agent)
