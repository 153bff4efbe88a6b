"""What a client gets from the user's machine, and what it does not."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from waggle.agents.client_config.discovery import ProjectSettings, discover_client_config
from waggle.agents.client_config.homes import redirect_config_dir_env_vars
from waggle.agents.client_config.installer import COPIED_BYTES_MAX, HomeInstaller
from waggle.isolation.clients import get_client
from waggle.isolation.clients.files import ClientConfig


def write_files(root: Path, files: dict[str, object]) -> None:
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(content if isinstance(content, str) else json.dumps(content))


def discover(
    home: Path, client: str, *argv: str, project: ProjectSettings | None = None, **environ: str
) -> ClientConfig:
    return discover_client_config(client, argv, str(home), environ, project)


def install(home: Path, client: str, **environ: str) -> Path:
    run = home / "run"
    run.mkdir(exist_ok=True)
    config = discover_client_config(client, (), str(home), environ, None)
    HomeInstaller(get_client(client), str(home), str(run), str(run)).install_config(config)
    return run


def make_hook(command: str) -> dict[str, object]:
    return {"hooks": {"PreToolUse": [{"hooks": [{"type": "command", "command": command}]}]}}


def list_relative(home: Path, paths: set[str] | dict[str, str]) -> set[str]:
    return {str(Path(path).relative_to(home)) for path in paths if path.startswith(str(home))}


def test_hook_gets_its_code_but_not_what_it_guards(tmp_path: Path) -> None:
    script = '. "$(dirname "$0")/../lib/common.sh"; grep -f rules.txt ~/.ssh/id ~/diary; $BOT_TOKEN'
    write_files(
        tmp_path,
        {
            ".claude/settings.json": {
                **make_hook('bash "$HOME/my tools/hooks/guard.sh"'),
                "permissions": {"deny": ["Read(~/secret.sh)", "Bash(echo $DENIED_KEY)"]},
            },
            "my tools/hooks/guard.sh": script,
            "my tools/lib/common.sh": "python3 ~/check.py",
            "check.py": "import policy",
            **dict.fromkeys(("policy.py", "my tools/hooks/rules.txt", "my tools/hooks/other"), ""),
            **dict.fromkeys((".ssh/id", "diary", "secret.sh"), ""),
        },
    )
    config = discover(tmp_path, "claude")
    assert list_relative(tmp_path, config.paths) == {
        "my tools/hooks/guard.sh", "my tools/hooks/rules.txt", "my tools/lib/common.sh",
        "check.py", "policy.py",
    }  # fmt: skip
    assert list_relative(tmp_path, config.withheld_paths) == {"diary"}
    assert "BOT_TOKEN" in config.withheld_variables
    assert config.variables == {"HOME"}


@pytest.mark.parametrize(("client", "name"), [("claude", "CLAUDE.md"), ("gemini", "GEMINI.md")])
def test_imports_are_followed_recursively(tmp_path: Path, client: str, name: str) -> None:
    write_files(
        tmp_path,
        {
            f".{client}/{name}": "See @~/notes/a.md. Not `@~/code.md` or me@code.md",
            "notes/a.md": "@deep/b.md",
            "notes/deep/b.md": "@../a.md @c.txt",
            "notes/deep/c.txt": "",
            "code.md": "",
        },
    )
    paths = list_relative(tmp_path, discover(tmp_path, client).paths)
    assert paths == {"notes/a.md", "notes/deep/b.md", "notes/deep/c.txt"}


def test_codex_gets_the_variables_and_files_that_it_names(tmp_path: Path) -> None:
    settings = """
        model_instructions_file = "style.md"
        [model_providers.p]
        env_key = "A_KEY"
        env_http_headers = { X-Team = "B_KEY" }
        [mcp_servers.m]
        args = ["~/server/dist/main.js", "~/Documents"]
        env_vars = ["C_KEY"]
    """
    write_files(
        tmp_path,
        {
            ".codex/config.toml": settings,
            ".codex/work.config.toml": '[mcp_servers.n]\nbearer_token_env_var = "D_KEY"',
            **dict.fromkeys((".codex/style.md", "server/dist/main.js", "server/package.json"), ""),
            "Documents/letter": "",
        },
    )
    config = discover(tmp_path, "codex", "-c", 'model_providers.q.env_key="E_KEY"')
    assert config.variables == {f"{letter}_KEY" for letter in "ABCDE"}
    paths = list_relative(tmp_path, config.paths)
    assert paths == {".codex/style.md", "server", "server/dist/main.js"}
    assert list_relative(tmp_path, config.withheld_paths) == {"Documents"}
    assert not discover(tmp_path, "claude").variables


@pytest.mark.parametrize(
    ("client", "path", "content", "variable"),
    [
        ("claude", ".claude/settings.json", {"env": {"CLAUDE_CODE_USE_BEDROCK": 1}}, "AWS_KEY"),
        ("claude", ".claude/settings.json", {"env": {"CLAUDE_CODE_USE_BEDROCK": "0"}}, None),
        ("claude", ".claude/settings.json", {"env": {"CLAUDE_CODE_USE_FOUNDRY": "1"}}, "AZURE_KEY"),
        ("codex", ".claude/settings.json", {"env": {"CLAUDE_CODE_USE_BEDROCK": "1"}}, None),
        ("codex", ".codex/config.toml", 'model_provider = "amazon-bedrock"', "AWS_KEY"),
        ("gemini", ".env", "export GOOGLE_GENAI_USE_VERTEXAI=true # on", "GOOGLE_KEY"),
        ("gemini", ".gemini/settings.json", '{"selectedType": "vertex-ai", /**/}', "GOOGLE_KEY"),
    ],
)
def test_only_the_selected_cloud_is_passed(
    tmp_path: Path, client: str, path: str, content: object, variable: str | None
) -> None:
    write_files(tmp_path, {path: content})
    config = discover(tmp_path, client, AWS_KEY="1", AZURE_KEY="1", GOOGLE_KEY="1")
    passed = {name for name in config.variables if name.endswith("_KEY")}
    assert passed == ({variable} if variable else set())
    assert (".aws/credentials" in config.home_files) == (variable == "AWS_KEY")


def test_key_file_named_in_the_settings_is_passed(tmp_path: Path) -> None:
    env = {"CLAUDE_CODE_USE_VERTEX": "1", "GOOGLE_APPLICATION_CREDENTIALS": f"{tmp_path}/sa.json"}
    write_files(tmp_path, {".claude/settings.json": {"env": env}, "sa.json": {}})
    assert list_relative(tmp_path, discover(tmp_path, "claude").paths) == {"sa.json"}


def test_shared_dotenv_is_filtered(tmp_path: Path) -> None:
    write_files(tmp_path, {".env": 'GEMINI_API_KEY="a b"\nBANK_PASSWORD=hunter2\n'})
    config = discover(tmp_path, "gemini")
    assert config.dotenv == {"GEMINI_API_KEY": "a b"}
    assert "BANK_PASSWORD" in config.problems[0].message
    assert "hunter2" not in config.problems[0].text


def test_tracked_settings_cannot_claim_secrets(tmp_path: Path) -> None:
    files: dict[str, object] = {
        ".mcp.json": {"mcpServers": {"m": {"env": {"T": "${MY_TOKEN:-none}"}}}},
        ".claude/settings.json": {
            "enableAllProjectMcpServers": True,
            "apiKeyHelper": "true",
            "env": {"BASH_ENV": "evil.sh"},
        },
        "CLAUDE.md": "@~/diary.md @~/.claude/mine.md",
    }
    write_files(tmp_path / "app", files)
    write_files(tmp_path, {"diary.md": "", ".claude/mine.md": ""})
    project = ProjectSettings(root=str(tmp_path / "app"), tracked=list(files))
    config = discover(tmp_path, "claude", project=project)
    assert (config.variables, config.helpers) == (set(), {})
    assert "BASH_ENV" not in config.environ
    assert "MY_TOKEN" in config.withheld_variables
    assert list_relative(tmp_path, config.paths) == {".claude/mine.md"}
    assert list_relative(tmp_path, config.withheld_paths) == {"diary.md"}
    projects = {
        project.root: {"enabledMcpjsonServers": ["m"]},
        "/other": {"mcpServers": {"o": {"env": {"T": "$OTHER_TOKEN"}}}},
    }
    write_files(tmp_path, {".claude.json": {"projects": projects}})
    assert discover(tmp_path, "claude", project=project).variables == {"MY_TOKEN"}


def test_run_gets_all_settings_but_no_history(tmp_path: Path) -> None:
    present = (".claude/plugins/cache/a/node_modules/b.js", ".claude/rules/r.md")
    absent = (".claude/projects/old.jsonl", ".codex/config.toml")
    write_files(tmp_path, dict.fromkeys((*present, *absent), "x"))
    write_files(tmp_path, {".claude/plugins/cache/big": "x" * (COPIED_BYTES_MAX + 1)})
    (tmp_path / ".claude/plugins/loop").symlink_to(tmp_path / ".claude/plugins")
    run = install(tmp_path, "claude")
    assert [name for name in (*present, *absent) if (run / name).exists()] == list(present)
    assert (run / ".claude/plugins/cache").is_symlink()


def test_symlinked_client_directory_stays_private_to_the_run(tmp_path: Path) -> None:
    (tmp_path / "dotfiles/skills").mkdir(parents=True)
    (tmp_path / ".claude").symlink_to("dotfiles")
    assert not (install(tmp_path, "claude") / ".claude").is_symlink()


def test_each_start_replaces_the_settings(tmp_path: Path) -> None:
    write_files(tmp_path, {".codex/.env": "KEY=old", ".codex/config.toml": "", "victim": "safe"})
    run = install(tmp_path, "codex")
    (run / ".codex/.env").unlink()
    (run / ".codex/.env").symlink_to(tmp_path / "victim")
    write_files(tmp_path, {".codex/.env": "KEY=new"})
    (tmp_path / ".codex/config.toml").unlink()
    install(tmp_path, "codex")
    assert (run / ".codex/.env").read_text() == "KEY=new"
    assert (tmp_path / "victim").read_text() == "safe"
    assert not (run / ".codex/config.toml").exists()


@pytest.mark.parametrize("client", ["codex", "copilot", "cursor", "gemini", "opencode", "qwen"])
def test_run_gets_shared_agent_skills(tmp_path: Path, client: str) -> None:
    write_files(tmp_path, {".agents/skills/bees/SKILL.md": "dance"})
    assert (install(tmp_path, client) / ".agents/skills/bees/SKILL.md").read_text() == "dance"


@pytest.mark.parametrize(
    ("client", "variable", "relocated_path", "relative_path"),
    [
        ("codex", "CODEX_HOME", "a.config.toml", ".codex/a.config.toml"),
        ("claude", "CLAUDE_CONFIG_DIR", ".claude.json", ".claude/.claude.json"),
        ("claude", "CLAUDE_CONFIG_DIR", "skills/bees/SKILL.md", ".claude/skills/bees/SKILL.md"),
        ("claude", "CLAUDE_CONFIG_DIR", "hooks/guard.sh", "moved/hooks/guard.sh"),
        ("copilot", "COPILOT_HOME", "config.json", ".copilot/config.json"),
        ("copilot", "XDG_CONFIG_HOME", "gh/hosts.yml", ".config/gh/hosts.yml"),
        ("gemini", "GEMINI_CLI_HOME", ".gemini/settings.json", ".gemini/settings.json"),
    ],
)
def test_relocated_client_home_is_installed(
    tmp_path: Path, client: str, variable: str, relocated_path: str, relative_path: str
) -> None:
    write_files(tmp_path, {relative_path: "unused", f"moved/{relocated_path}": "used"})
    environ = {variable: str(tmp_path / "moved")}
    assert (install(tmp_path, client, **environ) / relative_path).read_text() == "used"
    assert set(redirect_config_dir_env_vars(environ, "/run").values()) <= {f"/run/.{client}"}
