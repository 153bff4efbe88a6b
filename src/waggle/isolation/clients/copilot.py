"""GitHub Copilot CLI."""

from __future__ import annotations

import re
from collections.abc import Sequence

from waggle.isolation.clients import allowed_commands
from waggle.isolation.clients.base import SESSION_PLACEHOLDER, AcpAgent, Client, ReadFiles
from waggle.isolation.clients.files import (
    AGENTS_FILES,
    ClientFiles,
    KeyringLogin,
    build_keyring_lookups,
)
from waggle.isolation.clients.output.events import ClientEvent, iter_records, join_texts, sum_tokens
from waggle.isolation.clients.output.token_counts import TokenCounts
from waggle.isolation.clients.output.transcript_parser import OutputFormat, TranscriptReader
from waggle.isolation.onboarding.installer import MCP_SERVER_NAME, STDIO_SERVER, Preset
from waggle.isolation.onboarding.jsonc import JsonEntry


def _parse_event(reader: TranscriptReader, event: ClientEvent) -> str | None:
    kind, data = event["type"], event.get("data") or {}
    reader.is_in_subagent = bool(event.get("agentId") or data.get("parentToolCallId"))
    if kind == "tool.execution_start":
        reader.update_summary(model=data.get("model"))
        tool_input = data.get("arguments")
        if isinstance(tool_input, str):  # a patch
            tool_input = {
                "path": ", ".join(re.findall(r"^\*\*\* \w+ File: (.+)$", tool_input, re.MULTILINE))
            }
        return reader.record_tool_call(data["toolName"], tool_input or {}, data.get("toolCallId"))
    if kind == "tool.execution_complete":
        reader.record_tool_output(join_texts(data.get("result")))
    if kind == "tool.execution_complete" and (data.get("error") or {}).get("code") == "denied":
        return reader.record_refusal(data["toolCallId"])
    if kind == "assistant.message" and data["content"]:
        return reader.record_message(data["content"])
    if kind in {"assistant.reasoning", "assistant.reasoning_delta"}:
        return reader.record_thinking()
    if kind == "assistant.message_delta":
        reader.has_model_replied = True
    if kind == "session.error":
        return reader.record_error(data["message"], None)
    if kind == "result":
        reader.record_session_id(event["sessionId"])
    return None


def _read_session(reader: TranscriptReader, read_files: ReadFiles) -> None:
    """Record the tokens, which Copilot does not print."""
    # It prints its session's ID only at the end. Until then, the run's home has no other session.
    directory = f".copilot/session-state/{reader.summary.session or ''}".removesuffix("/")
    tokens = TokenCounts()
    for record in iter_records(read_files(directory, "events.jsonl"), "session.usage_record"):
        if record["type"] == "session.usage_record":
            usage = record["data"]["usage"]
            names = "inputTokens", "outputTokens", "cacheReadTokens", "cacheWriteTokens"
            tokens += TokenCounts(*(sum_tokens(usage, name) for name in names))
    reader.record_recovered_usage(tokens)


def _build_unsandboxed_args(tests: Sequence[str]) -> tuple[str, ...]:
    """Allow edits and `tests`. Copilot tells subcommands apart only for git."""
    programs = (
        allowed_commands.get_program_name(part)
        for test in tests
        for part in allowed_commands.split_shell_commands(test)
    )
    git_commands = (f"git {name}:*" for name in allowed_commands.GIT_SUBCOMMANDS)
    patterns = dict.fromkeys((*filter(None, programs), *git_commands, "waggle"))
    return ("--allow-tool=write", *(f"--allow-tool=shell({item})" for item in patterns if tests))


COPILOT = Client(
    name="copilot",
    program="copilot",
    vendor="GitHub",
    base_args=("--no-ask-user", "--output-format", "json"),
    sandboxed_args=("--allow-all-tools", "--allow-all-paths"),
    unsandboxed_args=_build_unsandboxed_args,
    resume_args=(f"--resume={SESSION_PLACEHOLDER}",),
    key_pattern="COPILOT_|GH_TOKEN$|GITHUB_TOKEN$",
    source=(
"https://docs.github.com/en/copilot/how-tos/copilot-cli/automate-copilot-cli/run-cli-programmatically"
),
    note="Without a sandbox it edits files, runs the test programs and commits.",
    output=OutputFormat(parse_event=_parse_event),
    read_session=_read_session,
    reports_cost=False,
    model_setting="COPILOT_MODEL|model",
    url_variables=("COPILOT_PROVIDER_BASE_URL",),
    hosts=("*.githubcopilot.com", "api.github.com"),
    telemetry_hosts=(
        "collector.github.com", "copilot-telemetry.githubusercontent.com", "default.exp-tas.com",
    ),
    files=ClientFiles(
        keyring=KeyringLogin(
            variables=("COPILOT_GITHUB_TOKEN", "GH_TOKEN", "GITHUB_TOKEN"),
            plaintext_file=(".copilot/config.json", r"gh[ou]_\w|github_pat_\w"),
            commands=(*build_keyring_lookups("copilot-cli"), ("gh", "auth", "token")),
        ),
        settings=(
            ".copilot/config.json", ".copilot/settings.json", ".copilot/mcp-config.json",
            ".copilot/copilot-instructions.md", ".copilot/agents", ".copilot/skills",
            ".agents/skills", ".config/gh/hosts.yml", ".copilot/hooks", ".copilot/instructions",
        ),
        documents=(".copilot/hooks/*.json",),
        project_files=(
            *AGENTS_FILES, ".github/copilot-instructions.md", ".github/copilot/*",
            ".github/hooks/**", ".github/instructions/**",
        ),
        session_paths=("home/.copilot/session-state",),
        relocations={".copilot": ("COPILOT_HOME", "")},
        instruction_globs=(
            ".github/copilot-instructions.md", ".github/instructions/**", ".github/prompts/**",
            ".github/agents/**", ".github/hooks/**",
        ),
    ),
    acp=AcpAgent(
        command="copilot --acp",
        install="npm install -g @github/copilot",
        source="https://github.com/features/copilot",
        reported_name="copilot",
        quirks={
            "error-reply": r"Error: (\d{3} |Authentication failed|Failed to get response"
            r"|You.ve (hit|reached))",
        },
    ),
    # See `copilot mcp --help` and
    # https://code.visualstudio.com/docs/agents/reference/mcp-configuration.
    setup=Preset(
        server_files=(".mcp.json", ".github/mcp.json"),
        server_entry=JsonEntry(
            parent_key="mcpServers", name=MCP_SERVER_NAME, value=STDIO_SERVER
        ),
        instruction_files=("AGENTS.md",),
        extra_block=(
            ".vscode/mcp.json",
            JsonEntry(
                parent_key="servers",
                name=MCP_SERVER_NAME,
                value={"type": "stdio", **STDIO_SERVER},
            ),
        ),
        note=(
            "Copilot CLI reads .mcp.json only in directories that you trust; in VS Code, "
            "start the server once from .vscode/mcp.json and allow its tools when prompted"
        ),
    ),
)  # fmt: skip
