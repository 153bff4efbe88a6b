"""Verify an agent's drafts of `.waggle.toml`, and give it the findings until one passes."""

from __future__ import annotations

import re
from collections.abc import Callable

from waggle.agents.runs.query import ClientAnswer
from waggle.base.errors import WaggleError
from waggle.base.utils.files import decode_text, read_file
from waggle.interfaces.diagnostics.findings import Diagnosis, format_diagnoses, make_error
from waggle.interfaces.diagnostics.settings import verify_settings
from waggle.isolation.onboarding.draft_prompt import FEEDBACK, PROMPT, REFERENCE_PATH
from waggle.workqueue.project import draft_rules
from waggle.workqueue.project.checkout import Checkout
from waggle.workqueue.project.settings_file import edit_settings
from waggle.workqueue.settings.policy import POLICY_FILE
from waggle.workqueue.settings.suite_config import TestOptions

DRAFT_ROUNDS_MAX = 3
"""The number of drafts that an agent may write."""
_CODE_BLOCK = re.compile(r"^```(\w*)\s*\n(.*?)^```", re.MULTILINE | re.DOTALL)


def extract_draft(answer: ClientAnswer) -> str:
    """Return the file that the agent saved, or else its last TOML block or its whole answer."""
    if answer.is_from_file:
        return answer.text
    blocks: dict[str, str] = dict(_CODE_BLOCK.findall(answer.text))  # the last of each language
    message = answer.final_message if answer.command.output_format else answer.text
    return blocks.get("toml") or blocks.get("") or f"{message.rstrip()}\n"


def build_draft_prompt(
    checkout: Checkout,
    options: TestOptions,
    current: bytes,
    proposal: bytes,
    detected: tuple[str, ...],
) -> str:
    """Ask for a better `proposal`, which gets the `detected` tests if it names none."""
    proposal = edit_settings(proposal, lambda table: table.setdefault("tests", detected))
    steps = verify_settings(checkout, proposal, options)
    return PROMPT.format(
        draftable=", ".join(draft_rules.DRAFTABLE_SETTINGS),
        current=decode_text(current),
        proposal=decode_text(proposal),
        steps="\n".join(format_diagnoses(steps)),
        reference=read_file(REFERENCE_PATH).decode(),
    )


def find_verified_draft(
    checkout: Checkout,
    current: bytes,
    prompt: str,
    request_draft: Callable[[str, str], str],
    verify: Callable[[bytes], list[Diagnosis]],
) -> tuple[bytes, list[Diagnosis]]:
    """Return the last draft that passed verification, and its findings. Raise `failed`.

    `current` is the user's file. `request_draft` takes a prompt and the previous draft.
    """
    draft = decode_text(current)
    feedback = ""
    verified = None
    for number in range(1, DRAFT_ROUNDS_MAX + 1):
        checkout.report("planning", f"asking for draft {number} of at most {DRAFT_ROUNDS_MAX}")
        draft = request_draft(prompt + feedback, draft)
        try:
            content = draft_rules.admit_draft(current, draft.encode())
            findings = verify(content)
        except WaggleError as error:
            findings = [make_error("settings", error.message, error.next_step)]
        errors = [finding for finding in findings if finding.severity == "error"]
        unsettled = [finding for finding in findings if finding.code == "unrun-checks"]
        if not errors:
            verified = content, findings
            if not unsettled:
                break
        for line in format_diagnoses(errors or unsettled):
            checkout.warn(f"draft {number}: {line}")
        feedback = FEEDBACK.format(draft=draft, result="\n".join(format_diagnoses(findings)))
    if verified is None:
        reason = errors[0].what.partition("\n")[0]
        raise WaggleError(
            "failed",
            f"none of {DRAFT_ROUNDS_MAX} drafts passed verification: {reason}",
            f"Read and correct the draft, save it as {POLICY_FILE} and run `waggle doctor`.",
        )
    if errors:
        checkout.warn("the last draft failed, so waggle uses the latest one that passed")
    return verified
