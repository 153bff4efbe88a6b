"""`init --draft`: an agent drafts `.waggle.toml`, and waggle verifies it by running it."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import tempfile
from contextlib import closing

from msgspec.structs import replace

from waggle.agents.races.run_planning import anchor_command_paths
from waggle.agents.runs.query import ClientAnswer, query_agent
from waggle.commands.context import Context
from waggle.commands.device import draft_rules
from waggle.commands.device.checks.findings import Diagnosis, format_diagnoses, make_error
from waggle.commands.device.checks.settings import verify_settings
from waggle.commands.device.init_result import DraftedSettings, Initialised
from waggle.errors import WaggleError
from waggle.onboarding.draft_prompt import FEEDBACK, PROMPT, REFERENCE_PATH
from waggle.project.allow_list import announce_allow_list
from waggle.project.precedence import build_environment, collect_test_options, resolve_test_config
from waggle.project.settings_file import LocalPolicyFile, edit_settings
from waggle.space import Draft
from waggle.utils.files import decode_text, read_file, write_private_file
from waggle.workqueue.settings.policy import POLICY_FILE, parse_policy
from waggle.workqueue.settings.suite_config import TestOptions
from waggle.worktree.commits import resolve_head_commit

DRAFT_ROUNDS_MAX = 3
"""The number of drafts that an agent may write."""
_CODE_BLOCK = re.compile(r"^```(\w*)\s*\n(.*?)^```", re.MULTILINE | re.DOTALL)


class SettingsDrafter:
    """The rounds of one `init --draft`. No draft affects the sandbox of the agent itself."""

    def __init__(
        self, context: Context, file: LocalPolicyFile, agent: str, request: object
    ) -> None:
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
        prompt = self._build_prompt(proposal, result.proposal.tests if result.proposal else ())
        try:
            content, findings = self._run_rounds(prompt)
            is_written = self.file.write(content)
        except (KeyboardInterrupt, asyncio.CancelledError) as error:
            raise self._build_error("interrupted", "interrupted", "Run it again.") from error
        except WaggleError as error:
            raise self._build_error(error.code, error.message, error.next_step) from error
        shutil.rmtree(self.directory)
        draft = DraftedSettings(
            settings=draft_rules.list_settings(content),
            removed=draft_rules.list_removals(self.file.content, content),
            known_failures=parse_policy(content).policy.known_failures,
            diagnoses=findings,
        )
        return replace(result, written=is_written, draft=draft)

    def _build_error(self, code: str, reason: str, next_step: str) -> WaggleError:
        if os.path.exists(self.draft_path):
            next_step += f" The last draft is in {self.draft_path}"
        return WaggleError(code, f"{POLICY_FILE} was not written: {reason}", next_step)

    def _build_prompt(self, proposal: bytes, detected: tuple[str, ...]) -> str:
        proposal = edit_settings(proposal, lambda table: table.setdefault("tests", detected))
        steps = verify_settings(self.context, proposal, self.config.options, runs_tests=False)
        return PROMPT.format(
            draftable=", ".join(draft_rules.DRAFTABLE_SETTINGS),
            current=decode_text(self.file.content),
            proposal=decode_text(proposal),
            steps="\n".join(format_diagnoses(steps)),
            reference=read_file(REFERENCE_PATH).decode(),
        )

    def _run_rounds(self, prompt: str) -> tuple[bytes, list[Diagnosis]]:
        """Return the last draft that passed verification, and its findings. Raise `failed`."""
        draft = decode_text(self.file.content)
        feedback = ""
        verified = None
        for number in range(1, DRAFT_ROUNDS_MAX + 1):
            self.context.emit(
                "planning", f"asking for draft {number} of at most {DRAFT_ROUNDS_MAX}"
            )
            draft = self._request_draft(prompt + feedback, draft)
            try:
                content = draft_rules.admit_draft(self.file.content, draft.encode())
                findings = verify_settings(self.context, content, self.config.options)
            except WaggleError as error:
                findings = [make_error("settings", error.message, error.next_step)]
            errors = [finding for finding in findings if finding.severity == "error"]
            unsettled = [finding for finding in findings if finding.code == "unrun-checks"]
            if not errors:
                verified = content, findings
                if not unsettled:
                    break
            for line in format_diagnoses(errors or unsettled):
                self._warn(f"draft {number}: {line}")
            feedback = FEEDBACK.format(draft=draft, result="\n".join(format_diagnoses(findings)))
        if verified is None:
            reason = errors[0].what.partition("\n")[0]
            raise WaggleError(
                "failed",
                f"none of {DRAFT_ROUNDS_MAX} drafts passed verification: {reason}",
                f"Read and correct the draft, save it as {POLICY_FILE} and run `waggle doctor`.",
            )
        if errors:
            self._warn("the last draft failed, so waggle uses the latest one that passed")
        return verified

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
                on_warning=self._warn,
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
        return _extract_draft(answer)

    def _record_answer(self, answer: ClientAnswer) -> None:
        """Save the draft and the cost, even of an agent that crashed or was interrupted."""
        if answer.is_from_file or not answer.process_end.exit:
            write_private_file(self.draft_path, _extract_draft(answer))
        # After a write to the context's own space, an error would say that the command took effect.
        with closing(self.context.open_space()) as space:
            space.append(Draft(body=answer.build_cost_entry("draft")), self.context.agent)

    def _warn(self, message: str) -> None:
        self.context.emit("warning", message)


def _extract_draft(answer: ClientAnswer) -> str:
    """Return the file that the agent saved, or else its last TOML block or its whole answer."""
    if answer.is_from_file:
        return answer.text
    blocks: dict[str, str] = dict(_CODE_BLOCK.findall(answer.text))  # the last of each language
    message = answer.final_message if answer.command.output_format else answer.text
    return blocks.get("toml") or blocks.get("") or f"{message.rstrip()}\n"
