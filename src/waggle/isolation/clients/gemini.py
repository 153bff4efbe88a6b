"""Gemini CLI."""

from __future__ import annotations

import re
from collections.abc import Sequence

from waggle.base.utils.clock import NAME_CHARS_MAX
from waggle.isolation.clients import allowed_commands, providers
from waggle.isolation.clients.base import SESSION_PLACEHOLDER, AcpAgent, Client, ReadFiles
from waggle.isolation.clients.files import (
    AGENTS_FILES,
    ClientConfig,
    ClientFiles,
    KeyringLogin,
    Login,
    build_keyring_lookups,
)
from waggle.isolation.clients.output.events import (
    ClientEvent,
    iter_records,
    join_texts,
    strip_error_brackets,
    sum_tokens,
)
from waggle.isolation.clients.output.token_counts import TokenCounts
from waggle.isolation.clients.output.transcript_parser import (
    OutputFormat,
    TranscriptReader,
    flatten_output,
)
from waggle.isolation.onboarding.installer import MCP_SERVER_NAME, STDIO_SERVER, Preset
from waggle.isolation.onboarding.jsonc import JsonEntry

RETRY_PATTERN = r'^Attempt \d+ failed with status .*?"message":"([^"]+)"'


def _parse_event(reader: TranscriptReader, event: ClientEvent) -> str | None:
    kind = event["type"]
    if kind == "init":
        reader.record_session_id(event["session_id"])
    elif kind == "tool_use":
        tool_input = event.get("parameters") or {}
        return reader.record_tool_call(event["tool_name"], tool_input, event.get("tool_id"))
    elif kind == "tool_result":
        reader.record_tool_output(join_texts(event))
        if (event.get("error") or {}).get("type") == "policy_violation":
            return reader.record_refusal(event["tool_id"])
    elif kind == "message" and event["role"] == "assistant":
        return reader.record_message(event["content"])
    elif kind in {"thought", "thinking"}:
        return reader.record_thinking()
    elif kind == "result":
        return _parse_result_event(reader, event)
    return None


def _parse_result_event(reader: TranscriptReader, event: ClientEvent) -> str | None:
    reader.has_final_usage = True
    stats = event.get("stats") or {}
    models = stats.get("models") or {}
    if models and stats.get("total_tokens"):
        reader.update_summary(model=max(models, key=lambda name: models[name]["total_tokens"]))
        reader.record_step_usage(None, _count_tokens(stats, "total_tokens", "input_tokens"))
    if event.get("error"):
        return reader.record_error(strip_error_brackets(event["error"]["message"]), None)
    if event.get("status") == "success":
        reader.update_summary(error=None)
    return None


def _count_tokens(usage: ClientEvent, total_name: str, input_name: str) -> TokenCounts:
    """Count all that is not input as output, since only the total includes the thinking."""
    total = sum_tokens(usage, total_name)
    sent = min(total, sum_tokens(usage, input_name)) or total
    return TokenCounts(sent, total - sent, cache_read=sum_tokens(usage, "cached"))


def _read_session(reader: TranscriptReader, read_files: ReadFiles) -> None:
    """Record the model and the usage so far. Gemini prints those only when it ends."""
    if reader.summary.session and not reader.has_final_usage:
        text = read_files(".gemini/tmp", f"-{reader.summary.session[:8]}.jsonl")
        records = iter_records(text, "tokens")
        steps = {record["id"]: record for record in records if record.get("tokens")}
        counts = (_count_tokens(step["tokens"], "total", "input") for step in steps.values())
        reader.record_recovered_usage(sum(counts, TokenCounts()))
        for step in steps.values():
            if step.get("model"):
                reader.update_summary(model=flatten_output(step["model"], NAME_CHARS_MAX))


def build_allow_args(tests: Sequence[str]) -> tuple[str, ...]:
    """Return the arguments that allow `tests`.

    Commands are allowed by prefix. A comma ends an entry, and redirections are never allowed.
    """
    commands = (part for test in tests for part in allowed_commands.split_shell_commands(test))
    starts = (re.sub(r"\s*(?:\S*,|\d?[<>]).*", "", part, flags=re.DOTALL) for part in commands)
    prefixes = dict.fromkeys(
        (*filter(None, starts), *allowed_commands.list_command_prefixes(tests))
    )
    allowed = (f"run_shell_command({prefix})" for prefix in prefixes if tests)
    return tuple(arg for entry in allowed for arg in ("--allowed-tools", entry))


def build_oauth_login(relative_path: str) -> Login:
    return Login(
        relative_path=relative_path,
        token_fields=("access_token", "refresh_token", "id_token"),
        freshness_field="expiry_date",
        bypass=r"(selectedType|selectedAuthType)=(?!oauth-personal|\w+-oauth)",
    )


def _find_login_limit(config: ClientConfig) -> tuple[str, str] | None:
    """Return Google's limit on logins, unless the client is set to use something else."""
    # A method in the settings takes precedence over the variables.
    if config.has_setting("selected(Auth)?Type="):
        uses_other_method = not config.has_setting("selected(Auth)?Type=oauth-personal")
    else:
        has_key = config.has_setting("GEMINI_API_KEY=|GOOGLE_GENAI_USE_VERTEXAI=true")
        uses_other_method = has_key and not config.has_setting("GOOGLE_GENAI_USE_GCA=true")
    if uses_other_method:
        return None
    # See https://github.com/google-gemini/gemini-cli/discussions/28017.
    message = (
        "Google announced that Gemini CLI serves no personal accounts (free, AI Pro or AI Ultra) "
        "since June 18, 2026; waggle cannot tell which kind of account you have"
    )
    next_step = (
        "With such an account, set GEMINI_API_KEY and choose the API key with /auth in `gemini`. "
        "Ignore this if your organization has a Gemini Code Assist license."
    )
    return message, next_step


GEMINI = Client(
    name="gemini",
    program="gemini",
    vendor="Google",
    base_args=("--skip-trust", "--output-format", "stream-json"),
    sandboxed_args=("--yolo",),
    unsandboxed_args=lambda tests: ("--approval-mode", "auto_edit", *build_allow_args(tests)),
    resume_args=("--resume", SESSION_PLACEHOLDER),
    command_prefixes="/",
    key_pattern="GEMINI_|GOOGLE_",
    source="https://geminicli.com/docs/cli/cli-reference",
    note="Without a sandbox it edits files, runs the tests and commits.",
    package="gemini-cli",
    no_nesting_environ={"GEMINI_SANDBOX": "false"},
    output=OutputFormat(
        parse_event=_parse_event,
        retry_pattern=RETRY_PATTERN,
        fatal_pattern="When using Gemini API",
        streams_pieces=True,
    ),
    read_session=_read_session,
    reports_cost=False,
    model_setting="GEMINI_MODEL",
    default_model="gemini-3.8-flash",
    url_variables=("GOOGLE_GEMINI_BASE_URL",),
    hosts=providers.GOOGLE_HOSTS,
    telemetry_hosts=("play.googleapis.com",),
    cloud_selectors={
        "google": f"(GOOGLE_GENAI_USE_VERTEXAI|GEMINI_CLI_USE_COMPUTE_ADC){providers.IS_ON}"
        "|selected(Auth)?Type=(vertex-ai|compute-default-credentials|cloud-shell)"
        "|authProviderType=(google_credentials|service_account_impersonation)",
    },
    files=ClientFiles(
        login=build_oauth_login(".gemini/oauth_creds.json"),
        keyring=KeyringLogin(
            variables=("GEMINI_API_KEY",),
            plaintext_file=(".gemini/gemini-credentials.json", "."),
            commands=build_keyring_lookups("gemini-cli-api-key"),
            condition="selectedType=gemini-api-key",
        ),
        settings=(
            ".gemini/settings.json", ".gemini/google_accounts.json", ".gemini/installation_id",
            ".gemini/.env", ".gemini/GEMINI.md", ".gemini/commands", ".gemini/extensions",
            ".gemini/policies", ".gemini/skills", ".agents/skills", ".gemini/agents",
            ".gemini/hooks", ".gemini/gemini-credentials.json", ".gemini/mcp-oauth-tokens.json",
            ".gemini/trustedFolders.json", ".gemini/trusted_hooks.json",
            ".gemini/policy_integrity.json", ".gemini/extension_integrity.json",
            ".gemini/acknowledgments", ".gemini/*.md",
        ),
        documents=(
            ".gemini/extensions/*/gemini-extension.json",
            ".gemini/extensions/*/.gemini-extension-install.json", "/etc/gemini-cli/*.json",
        ),
        project_files=(
            *AGENTS_FILES, "GEMINI.md", ".geminiignore", ".gemini/*", ".gemini/agents/**",
            ".gemini/commands/**", ".gemini/hooks/**", ".gemini/policies/**", ".gemini/skills/**",
        ),
        variable_prefix="GEMINI_",
        status_argv=("gemini", "--skip-trust", "--list-sessions"),
        session_paths=("home/.gemini/tmp",),
        relocations={".gemini": ("GEMINI_CLI_HOME", ".gemini")},
        project_variable="GEMINI_PROJECT_DIR",
        # An application's own secrets, such as GOOGLE_CLIENT_SECRET, are often in that file too.
        dotenv_pattern="GOOGLE_(API_KEY$|APPLICATION_CREDENTIALS$|CLOUD_|GENAI_|GEMINI_|VERTEX_)",
        inherits_instructions=True,
        instruction_globs=("**/.gemini/**", "**/gemini.md"),
        secret_files=(".gemini/settings.json", ".gemini/.env"),
    ),
    find_login_limit=_find_login_limit,
    acp=AcpAgent(
        command="gemini --acp",
        install="npm install -g @google/gemini-cli",
        source="https://github.com/google-gemini/gemini-cli",
        environ={"GEMINI_CLI_TRUST_WORKSPACE": "true"},
        reported_name="gemini-cli",
        quirks={"command-in-title": "yes"},
    ),
    # See https://geminicli.com/docs/tools/mcp-server. `trust` skips the confirmation of tools.
    setup=Preset(
        server_files=(".gemini/settings.json",),
        server_entry=JsonEntry(
            parent_key="mcpServers",
            name=MCP_SERVER_NAME,
            value={**STDIO_SERVER, "trust": True},
            legacy_values=(STDIO_SERVER,),
        ),
        instruction_files=("GEMINI.md",),
    ),
)  # fmt: skip
