"""The hosts that need no entry: the user's mirrors and each client's model."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from tests.conftest import World

from waggle.agents import command_lines
from waggle.agents.client_config.discovery import ProjectSettings, discover_client_config
from waggle.agents.client_config.model_hosts import find_client_hosts
from waggle.isolation.clients import get_client
from waggle.isolation.clients.files import ClientConfig
from waggle.isolation.sandbox.host_settings import HostSettings
from waggle.isolation.sandbox.network.hosts import AllowList, Destination
from waggle.isolation.sandbox.network.proxy_env import point_env_at_proxy
from waggle.isolation.sandbox.network.registries import find_mirror_rules
from waggle.isolation.sandbox.policy import SandboxPolicy


def write_files(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def find_hosts(client: str, root: Path, **environ: str) -> AllowList:
    project = ProjectSettings(root=str(root / "project"), tracked=[".claude/settings.json"])
    config = discover_client_config(client, [client], str(root / "home"), environ, project)
    is_provider = command_lines.build_api_key_filter(command_lines.resolve_agent_spec(client))
    return find_client_hosts(client, config, [client], environ, is_provider)


def test_mirrors_come_from_the_users_settings_only(world: World, tmp_path: Path) -> None:
    repository = world.create_repository()
    write_files(Path(repository.work_tree or ""), {".npmrc": "registry=https://project.test"})
    files = {
        ".npmrc": "registry=https://npm.test/\n; https://comment.test\nproxy=http://proxy.test:1\n",
        ".cargo/config.toml": '[source.m]\nregistry = "sparse+http://localhost:8081/index/"\n',
        ".m2/settings.xml": '<settings xmlns="http://ns.test/"><!--\nhttp://old.test\n-->'
        "<url>https://maven.test</url></settings>",
        ".bashrc": "curl https://shell.test",
    }
    write_files(tmp_path / "home", files)
    environ = {
        "PIP_INDEX_URL": "https://me:secret@pip.test:8443/simple",
        "GOPROXY": "https://go.test,direct",
        "EDITOR_URL": "https://editor.test",
    }
    settings = HostSettings(repository, str(tmp_path / "home"), environ, SandboxPolicy())
    found = {str(rule) for rule in find_mirror_rules(settings)}
    # The machine may have mirrors of its own in /etc.
    assert {rule for rule in found if ".test" in rule or rule == "localhost:8081"} == {
        "npm.test:443", "localhost:8081", "maven.test:443", "pip.test:8443", "go.test:443",
    }  # fmt: skip


def test_a_tracked_file_cannot_add_a_base_url(tmp_path: Path) -> None:
    for owner in ("home", "project"):
        settings = {"env": {"ANTHROPIC_BASE_URL": f"https://{owner}.test"}}
        write_files(tmp_path / owner, {".claude/settings.json": json.dumps(settings)})
    allowed = find_hosts("claude", tmp_path, OPENAI_BASE_URL="https://openai.test")
    assert [str(rule) for rule in allowed.configured] == ["home.test:443"]
    assert allowed.allows(Destination("api.anthropic.com", 443))
    assert not allowed.allows(Destination("api.openai.com", 443))


def test_a_model_on_this_machine_is_forwarded(tmp_path: Path) -> None:
    provider = '[model_providers.local]\nbase_url = "http://127.0.0.1:1234/v1"\n'
    write_files(tmp_path / "home", {".codex/config.toml": provider})
    assert find_hosts("codex", tmp_path).list_local_ports() == [1234]
    assert find_hosts("aider", tmp_path, OLLAMA_HOST="localhost").list_local_ports() == [11434]


def test_a_cloud_gets_its_model_hosts_but_not_its_storage(tmp_path: Path) -> None:
    allowed = find_hosts("claude", tmp_path, CLAUDE_CODE_USE_BEDROCK="1", AWS_REGION="eu-1")
    assert allowed.allows(Destination("bedrock-runtime.eu-1.amazonaws.com", 443))
    assert not allowed.allows(Destination("s3.eu-1.amazonaws.com", 443))


@pytest.mark.parametrize(
    ("provider", "host"),
    [
        ("BEDROCK", "eu-1.signin.aws.amazon.com"),
        ("ANTHROPIC_AWS", "aws-external-anthropic.eu-1.api.aws"),
        ("ANTHROPIC_GOOGLE_CLOUD", "claude.googleapis.com"),
    ],
)
def test_each_cloud_provider_gets_its_model_and_login(
    tmp_path: Path, provider: str, host: str
) -> None:
    environ = {f"CLAUDE_CODE_USE_{provider}": "1", "AWS_REGION": "eu-1"}
    assert find_hosts("claude", tmp_path, **environ).allows(Destination(host, 443))
    assert not find_hosts("claude", tmp_path).allows(Destination(host, 443))


def test_vertex_ai_is_reachable_in_a_multi_region(tmp_path: Path) -> None:
    allowed = find_hosts("claude", tmp_path, CLAUDE_CODE_USE_VERTEX="1", CLOUD_ML_REGION="eu")
    assert allowed.allows(Destination("aiplatform.eu.rep.googleapis.com", 443))
    assert not allowed.allows(Destination("storage.eu.rep.googleapis.com", 443))


@pytest.mark.parametrize(
    ("files", "is_disabled"),
    [
        ({}, True),
        ({".codex/plugins/cache/market/tool/1/README.md": ""}, False),
        ({".codex/config.toml": "[features]\nplugins = true\n"}, False),
    ],
)
def test_codex_skips_its_catalog_unless_the_user_has_plugins(
    tmp_path: Path, files: dict[str, str], *, is_disabled: bool
) -> None:
    write_files(tmp_path, files)
    argv = ("codex", "exec", "-")
    config = discover_client_config("codex", argv, str(tmp_path), {}, None)
    added = ("-c", "features.plugins=false") if is_disabled else ()
    assert get_client("codex").adapt_to_allow_list(config, argv) == ("codex", "exec", *added, "-")
    assert get_client(None).adapt_to_allow_list(config, argv) == argv


@pytest.mark.parametrize(
    ("client", "path", "text"),
    [
        ("claude", ".claude.json", '{"mcpServers": {"a": {"url": "https://${HOST}/x"}}}'),
        ("claude", ".claude.json", '{"mcpServers": {"a": {"args": ["https://own.test/sse"]}}}'),
        ("claude", ".claude/plugins/cache/m/p/1/.mcp.json", '{"a": {"url": "https://own.test"}}'),
        ("codex", ".codex/config.toml", '[mcp_servers.a]\nurl = "https://own.test/"'),
        (
            "gemini",
            ".gemini/settings.json",
            '{"mcpServers": {"a": {"httpUrl": "https://own.test"}}}',
        ),
        (
            "opencode",
            ".config/opencode/opencode.json",
            '{"mcp": {"a": {"url": "https://own.test"}}}',
        ),
    ],
)
def test_the_users_mcp_servers_are_allowed(
    tmp_path: Path, client: str, path: str, text: str
) -> None:
    write_files(tmp_path / "home", {path: text})
    allowed = find_hosts(client, tmp_path, HOST="own.test")
    assert [str(rule) for rule in allowed.configured] == ["own.test:443"]


def test_other_urls_in_a_clients_settings_are_not_allowed(tmp_path: Path) -> None:
    tracked = {"mcpServers": {"a": {"url": "https://project.test/mcp"}}}
    write_files(tmp_path / "project", {".claude/settings.json": json.dumps(tracked)})
    server = {
        "args": ["--from", "git+https://github.com/a/mcp", "--proxy", "http://localhost:3128"]
    }
    own = {"mcpServers": {"a": server}, "projects": {"/elsewhere": tracked}}
    market = {"extraKnownMarketplaces": {"a": {"source": {"url": "https://market.test"}}}}
    files = {".claude.json": json.dumps(own), ".claude/settings.json": json.dumps(market)}
    write_files(tmp_path / "home", files)
    assert not find_hosts("claude", tmp_path).configured


@pytest.mark.parametrize(
    ("argv", "ports"),
    [
        (["codex", "--oss"], [11434]),
        (["aider", "--model", "ollama_chat/qwen"], [11434]),
        (["opencode", "--model=lmstudio/qwen"], [1234]),
        (["aider", "--message", "fix the ollama driver"], []),
    ],
)
def test_a_local_model_at_its_usual_port_is_forwarded(argv: list[str], ports: list[int]) -> None:
    allowed = find_client_hosts(argv[0], ClientConfig(), argv, {}, lambda _name: False)
    assert allowed.list_local_ports() == ports


def test_the_users_proxy_is_replaced_everywhere() -> None:
    theirs = "http://me:secret@theirs.test"
    env = {
        "Https_Proxy": theirs,
        "NO_PROXY": "theirs.test",
        "GIT_CONFIG_KEY_0": "http.proxy",
        "GIT_CONFIG_VALUE_0": theirs,
        "MAVEN_OPTS": "-Dhttps.proxyHost=theirs.test -Xmx1g",
    }
    result = point_env_at_proxy(env, 1234)
    assert "theirs" not in str(result)
    assert result["MAVEN_OPTS"].startswith("-Xmx1g -Dhttp.proxyHost=127.0.0.1 ")
