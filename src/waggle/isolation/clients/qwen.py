"""Qwen Code, a fork of Gemini CLI that prints Claude Code's events."""

from __future__ import annotations

import re

from waggle.isolation.clients import claude, gemini, providers
from waggle.isolation.clients.base import SESSION_PLACEHOLDER, AcpAgent, Client, ReadFiles
from waggle.isolation.clients.files import AGENTS_FILES, ClientFiles
from waggle.isolation.clients.output.client_errors import classify_error
from waggle.isolation.clients.output.events import ClientEvent
from waggle.isolation.clients.output.transcript_parser import (
    MESSAGE_CHARS_MAX,
    OutputFormat,
    TranscriptReader,
)


def _parse_event(reader: TranscriptReader, event: ClientEvent) -> str | None:
    if event["type"] == "result" and not event.get("is_error"):
        event = {**event, "subtype": None}  # it claims success even after an error
    elif event["type"] == "assistant" and _is_error_message(event["message"]):
        event = {**event, "is_api_error_message": True}
    return claude.parse_event(reader, event)


def _is_error_message(message: ClientEvent) -> bool:
    """Return whether `message` is an error. It has no mark, but no model produced its tokens."""
    has_tokens = (message.get("usage") or {}).get("output_tokens")
    texts = (part["text"] for part in message["content"] if part["type"] == "text")
    return not has_tokens and any(text.startswith("[API Error") for text in texts)


def _read_session(reader: TranscriptReader, read_files: ReadFiles) -> None:
    """Record why the model did not respond, which only the debug log says."""
    if reader.summary.error and reader.summary.error.kind == "silent":
        text = read_files(".qwen/debug", f"{reader.summary.session}.txt")
        message = re.findall(r"\[RETRY\] .*?Error: (.+)", text)[-1][:MESSAGE_CHARS_MAX]
        reader.record_error(message, classify_error(message) or "silent")


QWEN = Client(
    name="qwen",
    program="qwen",
    vendor="Alibaba",
    base_args=("--output-format", "stream-json"),
    sandboxed_args=("--yolo",),
    unsandboxed_args=lambda tests: (
        "--approval-mode", "auto-edit", *gemini.build_allow_args(tests),
    ),
    resume_args=("--resume", SESSION_PLACEHOLDER),
    command_prefixes="/",
    source="https://qwenlm.github.io/qwen-code-docs/en/users/features/headless",
    note="Without a sandbox it edits files, runs the tests and commits.",
    package="qwen-code",
    no_nesting_environ={"QWEN_SANDBOX": "false"},
    output=OutputFormat(parse_event=_parse_event, retry_pattern=gemini.RETRY_PATTERN),
    read_session=_read_session,
    reports_cost=False,
    model_setting="OPENAI_MODEL",
    url_variables=("OPENAI_BASE_URL",),
    hosts=(*providers.ALIBABA_HOSTS, "api.openai.com"),
    files=ClientFiles(
        login=gemini.build_oauth_login(".qwen/oauth_creds.json"),
        settings=(
            ".qwen/settings.json", ".qwen/.env", ".qwen/QWEN.md", ".qwen/commands", ".qwen/skills",
            ".agents/skills", ".qwen/agents", ".qwen/extensions", ".qwen/hooks",
        ),
        project_files=(*AGENTS_FILES, "QWEN.md", ".qwen/*", ".qwen/hooks/**"),
        variable_prefix="QWEN_",
        session_paths=("home/.qwen/projects",),
        dotenv_pattern="OPENAI_|DASHSCOPE_",
        instruction_globs=("**/.qwen/**", "**/qwen.md"),
        secret_files=(".qwen/settings.json", ".qwen/.env"),
    ),
    acp=AcpAgent(
        command="qwen --acp",
        install="npm install -g @qwen-code/qwen-code",
        source="https://github.com/QwenLM/qwen-code",
    ),
)  # fmt: skip
