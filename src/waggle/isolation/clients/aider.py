"""Aider, which prints plain text and keeps its conversation in the project."""

from __future__ import annotations

import re

from waggle.isolation.clients import providers
from waggle.isolation.clients.base import Client
from waggle.isolation.clients.files import ClientFiles
from waggle.isolation.clients.output.events import dollars_to_microusd
from waggle.isolation.clients.output.token_counts import TokenCounts
from waggle.isolation.clients.output.transcript_parser import (
    OutputFormat,
    TranscriptReader,
    flatten_output,
)

_STATUS = re.compile(
    r"Model: (?P<model>\S+) with"
    r"|Tokens: (?P<sent>[\d.]+)(?P<k>k?) sent.*? (?P<got>[\d.]+)(?P<g>k?) received\."
    r"(?: Cost: \$(?P<cost>[\d.]+) message)?"
)
_NOTICE_PATTERN = (
    r"(Added|Restored|Detected|Note:|Warning|Cur working dir|Git working dir|Cost estimates"
    r"|Initial repo scan|Scanning repo|Repo-map|Unable to|Skipping|Tokens:|https?:|\u2500)"
    r"|.*\(Y\)es/\(N\)o|\S+$"
)
"""Matches what Aider itself prints between its banner and a reply, such as a file's name."""


def _parse_status(reader: TranscriptReader, text: str) -> None:
    """Parse Aider's model and usage lines. Its conversation is tied to the directory."""
    match = _STATUS.match(text)
    if match is None:
        return
    if match["model"]:
        reader.update_summary(model=match["model"])
        reader.record_session_id("folder")
        return
    sent, received = (
        round(float(match[number]) * (1000 if match[thousands] else 1))
        for number, thousands in (("sent", "k"), ("got", "g"))
    )
    cost = dollars_to_microusd(float(match["cost"])) if match["cost"] else None
    reader.record_step_usage(None, TokenCounts(sent, received), cost)
    reader.has_model_replied = True  # it prints this line after each reply
    reader.update_summary(error=None)


def _parse_line(reader: TranscriptReader, text: str) -> str | None:
    _parse_status(reader, text)
    reader.is_past_banner |= text.startswith("Repo-map:")
    return None if reader.summary.tokens is None else flatten_output(text)  # it is only a banner


AIDER = Client(
    name="aider",
    program="aider",
    vendor="Aider",
    base_args=(
        "--yes-always",
        "--no-auto-commits",
        "--no-dirty-commits",
        "--no-gitignore",
        "--no-check-update",
        "--no-show-release-notes",
        "--no-pretty",
    ),
    auto_test_args=lambda test: ("--auto-test", "--test-cmd", test),
    resume_args=("--restore-chat-history",),
    runs_commands=False,
    command_prefixes="/!",
    environ={"AIDER_MESSAGE_FILE": "/dev/stdin", "COLUMNS": "1000"},
    source="https://aider.chat/docs/config/options.html",
    note=(
        "Edits files and runs the first test command after each edit. It runs no other "
        "commands."
    ),
    package="aider-chat",
    output=OutputFormat(
        parse_line=_parse_line,
        notice_pattern=_NOTICE_PATTERN,
        replies_on_stdout=True,
        retry_pattern=r"^(?:litellm\.\w+: )+(.+)",
        # The banner's last line counts too, so that the banner is not part of the first reply.
        reply_end=r"^Tokens: \S+ sent.*$|^Repo-map:.*$(?=(?s:.*)^Tokens: )",
    ),
    reports_cost=False,  # it does only for the models that it knows
    model_setting="AIDER_MODEL|model",
    url_variables=("OPENAI_API_BASE",),
    cloud_selectors=providers.CLOUD_SELECTORS_BY_MODEL,
    files=ClientFiles(
        settings=(".aider.conf.yml", ".aider.model.settings.yml", ".aider.model.metadata.json"),
        project_files=(".aider.conf.yml", ".aider.model.*", ".aiderignore"),
        variable_prefix="AIDER_",
        session_paths=("tree/.aider.chat.history.md",),
        instruction_globs=("**/.aider.conf.yml",),
        secret_files=(".aider.conf.yml",),
        artifact_prefix=".aider",
    ),
)  # fmt: skip
