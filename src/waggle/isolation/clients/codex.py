"""Codex."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Sequence

from waggle.base.utils.clock import NAME_CHARS_MAX
from waggle.isolation.clients import providers
from waggle.isolation.clients.base import (
    SESSION_PLACEHOLDER,
    AcpAgent,
    Client,
    ReadFiles,
    SchemaOption,
)
from waggle.isolation.clients.files import (
    AGENTS_FILES,
    ClientConfig,
    ClientFiles,
    ClientWarning,
    Login,
    Refresher,
)
from waggle.isolation.clients.output.events import ClientEvent, iter_records, join_texts, sum_tokens
from waggle.isolation.clients.output.token_counts import TokenCounts
from waggle.isolation.clients.output.transcript_parser import (
    OutputFormat,
    TranscriptReader,
    flatten_output,
)
from waggle.isolation.clients.strict_schemas import fits_strict_mode
from waggle.isolation.onboarding.installer import MCP_SERVER_NAME, Preset
from waggle.isolation.onboarding.managed_blocks import MarkedLines, TomlEntry

_REFRESH_REQUESTS = (
    '{"id":1,"method":"initialize","params":{"clientInfo":{"name":"waggle","version":"1"}}}\n'
    '{"method":"initialized"}\n'
    '{"id":2,"method":"account/read","params":{"refreshToken":true}}\n'
)
_SERVER_ENTRY = TomlEntry(
    parent_key="mcp_servers",
    name=MCP_SERVER_NAME,
    marked=MarkedLines(
        begin="# waggle:begin",
        end="# waggle:end",
        body=" (written by `waggle init`)\n[mcp_servers.waggle]\n"
        'command = "waggle"\nargs = ["mcp"]\ndefault_tools_approval_mode = "approve"',
    ),
    inline='mcp_servers.waggle = { command = "waggle", args = ["mcp"], '
    'default_tools_approval_mode = "approve" }',
)
"""Without the approval mode, `codex exec` cancels every write (openai/codex#17843)."""


def _parse_event(reader: TranscriptReader, event: ClientEvent) -> str | None:
    kind = event["type"]
    if kind == "thread.started":
        reader.record_session_id(event["thread_id"])
    elif kind == "turn.completed":
        reader.has_final_usage = True
        reader.update_summary(error=None)  # it recovered from any earlier error
        reader.record_total_usage(_count_tokens(event["usage"]))
    elif kind == "turn.failed":
        return reader.record_error(event["error"]["message"], None)
    elif kind == "error":
        return reader.record_error(event["message"], None)
    elif kind.startswith("item."):
        return _parse_item(reader, kind, event["item"])
    return None


def _count_tokens(usage: ClientEvent) -> TokenCounts:
    return TokenCounts(
        input=sum_tokens(usage, "input_tokens"),
        output=sum_tokens(usage, "output_tokens"),
        cache_read=sum_tokens(usage, "cached_input_tokens"),
        cache_write=sum_tokens(usage, "cache_write_input_tokens"),
    )


def _parse_item(reader: TranscriptReader, kind: str, item: ClientEvent) -> str | None:
    item_type = item["type"]
    if item_type == "agent_message":
        return reader.record_message(item["text"])
    if item_type == "reasoning":
        return reader.record_thinking()
    if kind == "item.completed":
        reader.record_tool_output(join_texts([item.get("aggregated_output"), item.get("result")]))
    if kind != "item.started":
        return None
    if item_type == "command_execution":
        shell = re.fullmatch(r"\S*sh -l?c '(.*)'", item["command"], re.DOTALL)
        return reader.record_tool_call("shell", {"command": shell[1] if shell else item["command"]})
    if item_type == "file_change":
        paths = ", ".join(change["path"] for change in item["changes"])
        return reader.record_tool_call("edit", {"path": paths})
    return reader.record_tool_call(
        str(item.get("tool") or item.get("query") or item_type.replace("_", " ")), {}
    )


def _read_session(reader: TranscriptReader, read_files: ReadFiles) -> None:
    """Record the model, and the usage so far. Codex prints that only when its turn ends."""
    text = read_files(".codex/sessions", f"{reader.summary.session}.jsonl")
    for record in iter_records(text, "turn_context"):
        if record["type"] == "turn_context":
            reader.update_summary(model=flatten_output(record["payload"]["model"], NAME_CHARS_MAX))
    if not reader.has_final_usage:
        infos = [record["payload"].get("info") for record in iter_records(text, "token_count")]
        *_, info = filter(None, infos)
        usage = info["total_token_usage"]
        tokens = _count_tokens(usage)
        uncounted = max(0, sum_tokens(usage, "total_tokens") - tokens.total)
        reader.record_recovered_usage(tokens + TokenCounts(input=uncounted))


_NO_PLUGINS = "features.plugins=false"


def _disable_catalog_download(config: ClientConfig, argv: Sequence[str]) -> Sequence[str]:
    """Return `argv`, changed so that Codex does not contact GitHub by itself.

    Codex downloads its plugin catalog at every start, which the allow-list would deny anyway.
    Its only setting for that switches off all plugins, so a user who has any keeps the download.
    """
    plugins_dir = config.home_files.get(".codex/plugins", os.devnull)
    if config.has_setting("plugins=") or glob.glob("cache/*/*", root_dir=plugins_dir):
        return argv
    program, subcommand, *options = argv
    return (program, subcommand, "-c", _NO_PLUGINS, *options)


def _list_catalog_hosts(argv: Sequence[str]) -> tuple[str, ...]:
    return () if _NO_PLUGINS in argv else ("github.com", "api.github.com")


def _warn_about_keyring(config: ClientConfig) -> None:
    login_path = os.path.join(os.path.dirname(config.home_files[".codex/config.toml"]), "auth.json")
    uses_keyring = config.has_setting("cli_auth_credentials_store=(keyring|auto)")
    if uses_keyring and not os.path.exists(login_path):
        config.problems.append(
            ClientWarning(
                "codex will not be logged in inside the sandbox, because it keeps its login in "
                "the system keyring",
                'Set `cli_auth_credentials_store = "file"` in its config.toml, and run `codex '
                "login`.",
            )
        )


def _move_hook_trust(relative_path: str, data: bytes, source: str, home: str) -> bytes:
    """Keep hooks trusted in a run. Codex trusts a hook only under the path of its file."""
    if relative_path == ".codex/config.toml":
        old, new = os.path.realpath(os.path.dirname(source)), f"{home}/.codex"
        for name in ("hooks.json:", "config.toml:"):
            data = data.replace(os.fsencode(f'"{old}/{name}'), os.fsencode(f'"{new}/{name}'))
    return data


CODEX = Client(
    name="codex",
    program="codex",
    vendor="OpenAI",
    # A login shell resets PATH, which loses the project's environment and `waggle`.
    base_args=("exec", "--json", "-c", "allow_login_shell=false"),
    sandboxed_args=("--dangerously-bypass-approvals-and-sandbox",),
    unsandboxed_args=lambda _tests: ("--sandbox", "workspace-write"),
    resume_args=("resume", SESSION_PLACEHOLDER),
    trailing_args=("-",),
    schema_option=SchemaOption(flag="--output-schema", takes_file=True, accepts=fits_strict_mode),
    key_pattern="OPENAI_|CODEX_",
    source="https://developers.openai.com/codex/noninteractive",
    note=(
        "Without waggle's sandbox it runs commands in its own, where it cannot commit, call "
        "`waggle` or use the network."
    ),
    output=OutputFormat(parse_event=_parse_event),
    read_session=_read_session,
    reports_cost=False,
    model_setting="model",
    default_model="gpt-6.3-astra",
    url_variables=("OPENAI_BASE_URL",),
    local_setting="model_provider=(ollama|lmstudio)",
    local_flag="--oss",
    hosts=providers.OPENAI_HOSTS,
    telemetry_hosts=("ab.chatgpt.com",),
    list_startup_hosts=_list_catalog_hosts,
    cloud_selectors={"aws": "model_provider=amazon-bedrock"},
    adapt_to_allow_list=_disable_catalog_download,
    files=ClientFiles(
        login=Login(
            relative_path=".codex/auth.json",
            token_fields=("tokens.id_token", "tokens.access_token", "tokens.refresh_token"),
            freshness_field="last_refresh",
            lifetime_ms=8 * 24 * 3600 * 1000,
            # Codex has no lock, so this runs before the user's own Codex would refresh.
            refresher=Refresher(
                argv=("codex", "app-server"), stdin=_REFRESH_REQUESTS,
                response='"id":2', lead_s=900,
            ),
            bypass="CODEX_API_KEY=",
        ),
        settings=(
            ".codex/config.toml", ".codex/AGENTS.md", ".codex/prompts", ".codex/rules",
            ".codex/skills", ".agents/skills", ".codex/*.config.toml", ".codex/.env",
            ".codex/AGENTS.override.md", ".codex/hooks.json", ".codex/hooks", ".codex/agents",
            ".codex/plugins", ".agents/plugins", ".codex/.credentials.json",
        ),
        documents=(
            ".codex/agents/*.toml", ".codex/plugins/cache/*/*/*/.mcp.json", "/etc/codex/*.toml",
        ),
        project_files=(
            *AGENTS_FILES, "AGENTS.override.md", ".codex/*", ".codex/agents/**",
            ".codex/hooks/**", ".codex/rules/**", ".codex/skills/**",
        ),
        variable_prefix="CODEX_",
        preference_domain="com.openai.codex",
        status_argv=("codex", "login", "status"),
        session_paths=("home/.codex/sessions",),
        relocations={".codex": ("CODEX_HOME", "")},
        adjust_config=_warn_about_keyring,
        rewrite_copy=_move_hook_trust,
        instruction_globs=("**/.codex/**", "**/agents.override.md"),
        secret_files=(".codex/config.toml",),
    ),
    acp=AcpAgent(
        command="codex-acp",
        install="npm install -g @agentclientprotocol/codex-acp",
        source="https://github.com/agentclientprotocol/codex-acp",
        adapters=("codex-acp",),
        reported_name="codex",
        quirks={
            "error-reply": r"You.ve hit your usage limit|Quota exceeded\. "
            r"|Selected model is at capacity|stream disconnected before completion"
            r"|unexpected status \d{3}|exceeded retry limit",
        },
    ),
    # See https://developers.openai.com/codex/mcp.
    setup=Preset(
        server_files=(".codex/config.toml",),
        server_entry=_SERVER_ENTRY,
        instruction_files=("AGENTS.md",),
        note=(
            "Codex reads .codex/config.toml only in projects that you trust; to enable "
            "waggle for all projects, run `codex mcp add waggle -- waggle mcp`"
        ),
    ),
)  # fmt: skip
