"""Claude Code."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence

from waggle.base.utils.parsing import get_nested
from waggle.isolation.clients import allowed_commands, providers
from waggle.isolation.clients.base import (
    SESSION_PLACEHOLDER,
    AcpAgent,
    Client,
    ReadFiles,
    SchemaOption,
)
from waggle.isolation.clients.files import ClientConfig, ClientFiles, Login, Refresher
from waggle.isolation.clients.output.client_errors import ClientErrorKind, classify_error
from waggle.isolation.clients.output.events import (
    ClientEvent,
    dollars_to_microusd,
    iter_records,
    join_texts,
    strip_error_brackets,
    sum_tokens,
)
from waggle.isolation.clients.output.token_counts import TokenCounts
from waggle.isolation.clients.output.transcript_parser import OutputFormat, TranscriptReader
from waggle.isolation.onboarding.installer import MCP_SERVER_NAME, STDIO_SERVER, Preset
from waggle.isolation.onboarding.jsonc import JsonEntry

BACKGROUND_TIMEOUT_MS_MAX = 7_200_000
"""The longest time limit that Claude Code lets its model give to a background command."""


def parse_event(reader: TranscriptReader, event: ClientEvent) -> str | None:
    """Parse a Claude Code event. Some other clients print a subset of the same format."""
    kind = event["type"]
    reader.is_in_subagent = bool(event.get("parent_tool_use_id"))
    # A Stop hook's feedback is a synthetic message of the user.
    if not reader.is_in_subagent and (kind == "result" or event.get("isSynthetic")):
        reader.reply.close_message("stop")
    if event.get("session_id"):
        reader.record_session_id(event["session_id"])
    if kind == "system":
        return _parse_system_event(reader, event)
    if kind == "rate_limit_event":
        info = event["rate_limit_info"]
        if info["status"] == "rejected" and info.get("resetsAt") and not info.get("isUsingOverage"):
            reader.record_error("usage limit", "limit", int(info["resetsAt"]) * 1000)
        return None
    if kind == "assistant":
        return _parse_assistant_event(reader, event)
    if kind == "user" and isinstance(parts := event.get("message", {}).get("content"), list):
        results = [part.get("content") for part in parts if part.get("type") == "tool_result"]
        reader.record_tool_output(join_texts(results))
    if kind == "stream_event":  # with --include-partial-messages
        reader.has_model_replied = True
    if kind == "result":
        _parse_result_event(reader, event)
    return None


def _parse_system_event(reader: TranscriptReader, event: ClientEvent) -> str | None:
    if event.get("subtype") == "init":
        reader.update_summary(model=event.get("model"))
    if event.get("subtype") == "thinking_tokens":
        return reader.record_thinking()
    if event.get("subtype") == "permission_denied":
        return reader.record_refusal(event["tool_use_id"])
    if event.get("subtype") != "api_retry":
        return None
    status, error = event.get("error_status"), str(event["error"]).replace("_", " ")
    reason = f"{error} ({status})" if status else "no response from the model"
    attempts = f"{event['attempt']} of {event['max_retries']}"
    return reader.record_error(f"{reason}, retrying ({attempts})", classify_error(reason) or "lost")


def _parse_assistant_event(reader: TranscriptReader, event: ClientEvent) -> str | None:
    message = event["message"]
    usage = message.get("usage") or {}
    if message.get("id") and usage:
        reader.record_step_usage(message["id"], _count_tokens(usage, *_USAGE_FIELDS))
    activity = None
    for part in message["content"]:
        if part["type"] == "tool_use":
            activity = reader.record_tool_call(
                part["name"], part.get("input") or {}, part.get("id")
            )
        elif part["type"] in {"thinking", "redacted_thinking"}:
            activity = reader.record_thinking()
        elif part["type"] == "text" and part["text"].strip():
            if event.get("error") or event.get("is_api_error_message"):
                kind = _ERROR_KINDS.get(str(event.get("error")))
                activity = reader.record_error(strip_error_brackets(part["text"]), kind)
            else:
                activity = reader.record_message(part["text"])
    return activity


_USAGE_FIELDS = (
    "input_tokens", "output_tokens", "cache_read_input_tokens", "cache_creation_input_tokens",
)  # fmt: skip
_ERROR_KINDS: Mapping[str, ClientErrorKind] = {
    "authentication_failed": "login",
    "billing_error": "credit",
    "rate_limit": "limit",
    "server_error": "busy",
}


def _count_tokens(usage: ClientEvent, *names: str) -> TokenCounts:
    """Read the fields `names` for uncached input, output, and cache reads and writes."""
    uncached, output, read, written = (sum_tokens(usage, name) for name in names)
    return TokenCounts(uncached + read + written, output, cache_read=read, cache_write=written)


def _count_tokens_by_model(usage_by_model: ClientEvent) -> dict[str, TokenCounts]:
    """Return the tokens of each model in Claude Code's `modelUsage`."""
    names = "inputTokens", "outputTokens", "cacheReadInputTokens", "cacheCreationInputTokens"
    return {model: _count_tokens(usage, *names) for model, usage in usage_by_model.items()}


def _parse_result_event(reader: TranscriptReader, event: ClientEvent) -> None:
    for denial in event.get("permission_denials") or ():
        reader.record_refusal(denial.get("tool_use_id"))
    tokens_by_model = _count_tokens_by_model(event.get("modelUsage") or {})
    if tokens_by_model:  # covers the whole conversation, including subagents
        model = max(tokens_by_model, key=lambda name: tokens_by_model[name].total)
        reader.update_summary(model=model)
        reader.record_total_usage(tokens=sum(tokens_by_model.values(), TokenCounts()))
    if event.get("total_cost_usd") is not None:
        reader.record_total_usage(microusd=dollars_to_microusd(event["total_cost_usd"]))
    reader.has_final_usage = True
    reader.has_reached_cost_limit = event.get("subtype") == "error_max_budget_usd"
    if event.get("structured_output") is not None:
        reader.reply.add_value(json.dumps(event["structured_output"], ensure_ascii=False))
    was_interrupted = str(event.get("terminal_reason")).startswith("aborted")
    if not event.get("is_error"):
        if event.get("subtype") == "success":
            reader.update_summary(error=None)
    elif reader.summary.error is None and not was_interrupted:
        text = str(event.get("result") or "")
        is_prose = reader.reply.is_last_message(text)
        if text and not is_prose:
            reader.record_error(text, None)
        else:
            reader.record_error(event.get("subtype"), "failed")


def _read_session(reader: TranscriptReader, read_files: ReadFiles) -> None:
    """Record the usage of a run that ended before it printed it."""
    if not reader.has_final_usage:
        text = read_files(".claude/projects", f"{reader.summary.session}.jsonl")
        # It prints a message before its output tokens are known, and saves it afterwards.
        for row in iter_records(text, "assistant"):
            message = row["message"] if row.get("type") == "assistant" else {}
            if message.get("usage") and reader.usage.tokens.has_step(message.get("id")):
                tokens = _count_tokens(message["usage"], *_USAGE_FIELDS)
                reader.record_step_usage(message["id"], tokens)
        *_, state = (row for row in iter_records(text, "cost-state") if row["type"] == "cost-state")
        tokens = sum(_count_tokens_by_model(state["modelUsage"]).values(), TokenCounts())
        reader.record_recovered_usage(tokens, dollars_to_microusd(float(state["totalCostUSD"])))


def _build_unsandboxed_args(tests: Sequence[str]) -> tuple[str, ...]:
    """Allow edits and `tests`. Claude Code reads only the last `--settings` option."""
    exact = (
        re.sub(r"[\\()]", r"\\\g<0>", command)
        for command in allowed_commands.list_exact_commands(tests)
    )
    prefixes = (f"{prefix}:*" for prefix in allowed_commands.list_command_prefixes(tests))
    rules = [f"Bash({pattern})" for pattern in (*exact, *prefixes)]
    settings = json.dumps({"permissions": {"allow": rules}}, ensure_ascii=False)
    return ("--permission-mode", "acceptEdits", *(("--settings", settings) if tests else ()))


def _select_settings(path: str, document: object, root: str) -> object:
    """Leave out the client's state and the settings of other projects in `.claude.json`."""
    if not (path.endswith("/.claude.json") and isinstance(document, dict)):
        return document
    own = get_nested(document, "projects", root)
    return [
        {key: part.get(key) for key in ("mcpServers", "enabledMcpjsonServers")}
        for part in (document, own)
        if isinstance(part, dict)
    ]


def _adjust_config(config: ClientConfig) -> None:
    """Also install `.claude.json` where the client looks for it if its directory is relocated."""
    if config.environ.get("CLAUDE_CONFIG_DIR"):
        config.home_files[".claude/.claude.json"] = config.home_files[".claude.json"]


CLAUDE = Client(
    name="claude",
    program="claude",
    vendor="Anthropic",
    base_args=("-p", "--output-format", "stream-json", "--verbose"),
    sandboxed_args=("--dangerously-skip-permissions",),
    unsandboxed_args=_build_unsandboxed_args,
    no_nesting_args=("--settings", '{"sandbox": {"enabled": false}}'),
    resume_args=("--resume", SESSION_PLACEHOLDER),
    schema_option=SchemaOption(
        flag="--json-schema",
        # Otherwise Claude Code asks for the call after the final message, in one more request.
        instruction="Give your conclusion by calling StructuredOutput right after your evidence.",
    ),
    command_prefixes="/",
    # After its reply, Claude Code waits ten minutes for a background task. Nothing shows whether
    # that is a forgotten server or a test whose result the model needs, so there must be none.
    # A command may take as long as it could in the background, and `server &` still works.
    foreground_environ={
        "CLAUDE_CODE_DISABLE_BACKGROUND_TASKS": "1",
        "BASH_MAX_TIMEOUT_MS": str(BACKGROUND_TIMEOUT_MS_MAX),
    },
    key_pattern="ANTHROPIC_|CLAUDE_|AWS_BEARER_TOKEN_BEDROCK$",
    source="https://docs.claude.com/en/docs/claude-code/headless",
    note=(
        "Without a sandbox it edits files, runs the tests and commits; other commands follow "
        "its settings."
    ),
    package="claude-code",
    needs_interrupt=True,
    output=OutputFormat(parse_event=parse_event, fatal_pattern="Claude AI usage limit reached"),
    read_session=_read_session,
    assumed_microusd_per_token=5,
    cost_limit_flag="--max-budget-usd",
    # The second one leads to the MCP servers that the user has connected in their account.
    hosts=(*providers.ANTHROPIC_HOSTS, "mcp-proxy.anthropic.com"),
    telemetry_hosts=("*.datadoghq.com", "statsig.anthropic.com"),
    cloud_selectors={
        "aws": f"CLAUDE_CODE_USE_(BEDROCK|MANTLE|ANTHROPIC_AWS){providers.IS_ON}",
        "google": f"CLAUDE_CODE_USE_(VERTEX|ANTHROPIC_GOOGLE_CLOUD){providers.IS_ON}",
        "azure": f"CLAUDE_CODE_USE_FOUNDRY{providers.IS_ON}",
    },
    files=ClientFiles(
        login=Login(
            relative_path=".claude/.credentials.json",
            token_fields=("claudeAiOauth.accessToken", "claudeAiOauth.refreshToken"),
            freshness_field="claudeAiOauth.expiresAt",
            keychain_service="Claude Code-credentials",
            keychain_variable="CLAUDE_CONFIG_DIR",
            # Claude Code takes its own lock, and refreshes only in the last five minutes.
            refresher=Refresher(argv=("claude", "auth", "status"), lead_s=280),
            bypass=(
                "(ANTHROPIC_API_KEY|ANTHROPIC_AUTH_TOKEN|CLAUDE_CODE_OAUTH_TOKEN|apiKeyHelper"
                "|CLAUDE_CODE_USE_(BEDROCK|VERTEX|FOUNDRY))="
            ),
        ),
        settings=(
            ".claude.json", ".claude/settings.json", ".claude/CLAUDE.md", ".claude/agents",
            ".claude/commands", ".claude/skills", ".claude/plugins", ".claude/rules",
            ".claude/hooks", ".claude/output-styles", ".claude/settings.local.json",
            ".claude/remote-settings.json",
        ),
        documents=(
            ".claude/rules/**/*.md", ".claude/agents/**/*.md", ".claude/commands/**/*.md",
            ".claude/skills/*/SKILL.md", ".claude/plugins/*.json",
            ".claude/plugins/cache/*/*/*/.mcp.json", "/etc/claude-code/managed-*.json",
            "/etc/claude-code/managed-settings.d/*.json", "/etc/claude-code/CLAUDE.md",
        ),
        project_files=(
            "CLAUDE.md", "CLAUDE.local.md", ".mcp.json", ".claude/*", ".claude/agents/**",
            ".claude/commands/**", ".claude/hooks/**", ".claude/output-styles/**",
            ".claude/rules/**", ".claude/skills/**", "AGENTS.md",
        ),
        variable_prefix="ANTHROPIC_|CLAUDE_CODE_|CLAUDE_ENV_FILE",
        status_argv=("claude", "auth", "status"),
        session_paths=("home/.claude/projects",),
        relocations={
            ".claude/.credentials.json": ("CLAUDE_SECURESTORAGE_CONFIG_DIR", ".credentials.json"),
            ".claude": ("CLAUDE_CONFIG_DIR", ""),
            ".claude.json": ("CLAUDE_CONFIG_DIR", ".claude.json"),
        },
        project_variable="CLAUDE_PROJECT_DIR",
        tmp_variable="CLAUDE_CODE_TMPDIR",
        inherits_instructions=True,
        main_settings=".claude/settings.json",
        helper_keys=("apiKeyHelper", "awsCredentialExport", "otelHeadersHelper", "proxyAuthHelper"),
        helper_ttl_variable="CLAUDE_CODE_API_KEY_HELPER_TTL_MS",
        select_settings=_select_settings,
        adjust_config=_adjust_config,
        instruction_globs=("**/.claude/**", "**/claude.md", "**/claude.local.md"),
        secret_files=(".claude/settings.local.json", ".claude/settings.json", ".mcp.json"),
    ),
    acp=AcpAgent(
        command="claude-agent-acp",
        install="npm install -g @agentclientprotocol/claude-agent-acp",
        source="https://github.com/agentclientprotocol/claude-agent-acp",
        adapters=("claude-agent-acp", "claude-code-acp"),
    ),
    # See /mcp, /memory and /permissions at https://code.claude.com/docs/en.
    setup=Preset(
        server_files=(".mcp.json",),
        server_entry=JsonEntry(
            parent_key="mcpServers", name=MCP_SERVER_NAME, value=STDIO_SERVER
        ),
        instruction_files=("CLAUDE.md", ".claude/CLAUDE.md"),
        skill_file=".claude/skills/waggle/SKILL.md",
        extra_block=(
            ".claude/settings.json",
            JsonEntry(
                parent_key="permissions", name="allow", value=[f"mcp__{MCP_SERVER_NAME}"]
            ),
        ),
        note="Claude Code will ask once whether to trust this project's MCP servers",
    ),
)  # fmt: skip
