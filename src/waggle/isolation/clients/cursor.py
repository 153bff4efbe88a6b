"""Cursor's command-line agent."""

from __future__ import annotations

from waggle.isolation.clients import claude
from waggle.isolation.clients.base import PROMPT_PLACEHOLDER, SESSION_PLACEHOLDER, Client
from waggle.isolation.clients.files import AGENTS_FILES, ClientFiles
from waggle.isolation.clients.output.events import ClientEvent, join_texts
from waggle.isolation.clients.output.transcript_parser import OutputFormat, TranscriptReader
from waggle.isolation.onboarding.installer import MCP_SERVER_NAME, STDIO_SERVER, Preset
from waggle.isolation.onboarding.jsonc import JsonEntry


def _parse_event(reader: TranscriptReader, event: ClientEvent) -> str | None:
    """Parse an event in Claude Code's format, with Cursor's own for thinking and tools."""
    activity = claude.parse_event(reader, event)
    if event["type"] == "thinking":
        return reader.record_thinking()
    if event["type"] == "tool_call":
        ((tool, call),) = event["tool_call"].items()
        if event.get("subtype") == "started":
            return reader.record_tool_call(tool, call.get("args") or {})
        reader.record_tool_output(join_texts(call.get("result")))
    return activity


CURSOR = Client(
    name="cursor",
    program="cursor-agent",
    vendor="Cursor",
    base_args=("-p", "--trust", "--output-format", "stream-json"),
    sandboxed_args=("--force",),
    resume_args=("--resume", SESSION_PLACEHOLDER),
    trailing_args=(PROMPT_PLACEHOLDER,),
    key_pattern="CURSOR_",
    source="https://cursor.com/docs/cli/headless",
    note=(
        "Untested, because it is in no package registry. Without a sandbox it edits files "
        "and runs the commands that its settings allow."
    ),
    output=OutputFormat(parse_event=_parse_event),
    reports_tokens=False,
    reports_cost=False,
    hosts=("*.cursor.sh", "*.cursorapi.com"),
    files=ClientFiles(
        settings=(
            ".cursor/cli-config.json", ".cursor/mcp.json", ".cursor/skills", ".agents/skills",
            ".config/cursor/auth.json", ".cursor/hooks.json", ".cursor/hooks", ".cursor/rules",
        ),
        project_files=(*AGENTS_FILES, ".cursor/*", ".cursor/hooks/**", ".cursor/rules/**"),
        session_paths=("home/.cursor/chats",),
        instruction_globs=("**/.cursor/**", "**/.cursorrules"),
        secret_files=(".cursor/mcp.json",),
    ),
    # See https://cursor.com/docs/mcp and https://cursor.com/docs/rules.
    setup=Preset(
        server_files=(".cursor/mcp.json",),
        server_entry=JsonEntry(
            parent_key="mcpServers", name=MCP_SERVER_NAME, value=STDIO_SERVER
        ),
        instruction_files=("AGENTS.md",),
        note=(
            "in Cursor, enable the server in the settings and allow its tools to run without "
            "confirmation"
        ),
    ),
)  # fmt: skip
