"""OpenCode."""

from __future__ import annotations

import re

from waggle.base.utils.clock import NAME_CHARS_MAX
from waggle.isolation.clients import providers
from waggle.isolation.clients.base import SESSION_PLACEHOLDER, AcpAgent, Client, ReadFiles
from waggle.isolation.clients.files import AGENTS_FILES, ClientFiles, Login
from waggle.isolation.clients.output.events import (
    ClientEvent,
    dollars_to_microusd,
    join_texts,
    sum_tokens,
)
from waggle.isolation.clients.output.token_counts import TokenCounts
from waggle.isolation.clients.output.transcript_parser import (
    OutputFormat,
    TranscriptReader,
    flatten_output,
)
from waggle.isolation.onboarding.installer import ARGUMENTS, COMMAND, MCP_SERVER_NAME, Preset
from waggle.isolation.onboarding.jsonc import JsonEntry

_REFUSAL = re.compile(r"The user (?:rejected permission|has specified a rule)")


def _parse_event(reader: TranscriptReader, event: ClientEvent) -> str | None:
    kind, part = event["type"], event.get("part") or {}
    reader.record_session_id(event["sessionID"])
    if kind == "tool_use":
        state, call_id = part["state"], part.get("callID")
        activity = reader.record_tool_call(part["tool"], state.get("input") or {}, call_id)
        reader.record_tool_output(join_texts(state))
        is_refused = _REFUSAL.match(str(state.get("error")))
        return reader.record_refusal(call_id) if is_refused else activity
    if kind == "text":
        return reader.record_message(part["text"])
    if kind == "reasoning":
        return reader.record_thinking()
    if kind == "step_start":  # the model's response has begun; reasoning is not printed by default
        reader.has_model_replied = True
    if kind == "step_finish":
        tokens = part["tokens"]
        cache = tokens.get("cache") or {}
        total = TokenCounts(
            input=sum_tokens(tokens, "input") + sum_tokens(cache, "read", "write"),
            output=sum_tokens(tokens, "output", "reasoning"),
        )
        reader.record_step_usage(part["id"], total, dollars_to_microusd(part.get("cost") or 0))
    if kind == "error":
        error = event["error"]
        return reader.record_error((error.get("data") or {}).get("message") or error["name"], None)
    return None


def _read_session(reader: TranscriptReader, read_files: ReadFiles) -> None:
    """Record the model, which OpenCode does not print."""
    text = read_files(".local/share/opencode", "opencode.db")
    model, provider = re.findall(r'"modelID":"([^"]+)","providerID":"([^"]+)"', text)[-1]
    reader.update_summary(model=flatten_output(f"{provider}/{model}", NAME_CHARS_MAX))


OPENCODE = Client(
    name="opencode",
    program="opencode",
    vendor="OpenCode",
    base_args=("run", "--format", "json", "--print-logs", "--log-level", "ERROR"),
    sandboxed_args=("--auto",),
    resume_args=("--session", SESSION_PLACEHOLDER),
    source="https://opencode.ai/docs/cli",
    note=(
        "Without a sandbox it edits files and runs the commands that its permission settings "
        "allow. It takes its directory from PWD. Name a model as provider/model."
    ),
    package="opencode-ai",
    output=OutputFormat(parse_event=_parse_event, retry_pattern=r'\berror\.error="([^"]+)"'),
    read_session=_read_session,
    hosts=(*providers.ALL_HOSTS, "opencode.ai", "models.dev", "*.githubcopilot.com"),
    cloud_selectors=providers.CLOUD_SELECTORS_BY_MODEL,
    files=ClientFiles(
        login=Login(
            relative_path=".local/share/opencode/auth.json",
            token_fields=("*.access", "*.refresh"),
            freshness_field="*.expires",
        ),
        settings=(
            ".config/opencode", ".local/share/opencode/mcp-auth.json", ".agents/skills",
            ".claude/skills", ".claude/CLAUDE.md",
        ),
        documents=(".config/opencode/opencode.json*",),
        project_files=(*AGENTS_FILES, "opencode.json*", ".opencode/*", ".opencode/*/*"),
        variable_prefix="OPENCODE_",
        session_paths=(
            "home/.local/share/opencode/opencode.db", "home/.local/share/opencode/opencode.db-wal",
        ),
        instruction_globs=("**/opencode.json", "**/opencode.jsonc", "**/.opencode/**"),
        secret_files=("opencode.json", "opencode.jsonc"),
        added_lines=dict.fromkeys(
            ("opencode.json", "opencode.jsonc"),
            rb'^[ \t]*"\$schema": "https://opencode\.ai/[^"\n]*",?\r?\n',
        ),
    ),
    acp=AcpAgent(
        command="opencode acp",
        install="npm install -g opencode-ai",
        source="https://github.com/sst/opencode",
        reported_name="opencode",
        quirks={"last-step-usage": "yes"},
    ),
    # See https://opencode.ai/docs/mcp-servers and https://opencode.ai/docs/rules.
    setup=Preset(
        server_files=("opencode.json", "opencode.jsonc"),
        server_entry=JsonEntry(
            parent_key="mcp",
            name=MCP_SERVER_NAME,
            value={"type": "local", "command": [COMMAND, *ARGUMENTS], "enabled": True},
        ),
        instruction_files=("AGENTS.md",),
    ),
)  # fmt: skip
