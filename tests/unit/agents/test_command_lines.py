from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
from pathlib import Path
from typing import TypedDict

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.agents import acp, command_lines
from waggle.agents.command_lines import (
    ARGUMENT_BYTES_MAX,
    AgentCommand,
    build_api_key_filter,
    build_launch,
    resolve_agent_spec,
)
from waggle.base.errors import WaggleError
from waggle.isolation.clients import CLIENTS, allowed_commands
from waggle.isolation.clients.base import Client
from waggle.isolation.worktree.capture import is_only_client_line_added

FAKE = """\
#!{python} -IS
import json, os, sys
seen = {{"argv": sys.argv[1:], "stdin": sys.stdin.buffer.read().decode(), "env": dict(os.environ)}}
with open({record!r}, "w", encoding="utf-8") as file:
    json.dump(seen, file)
sys.exit(int(os.environ["FAKE_EXIT"]))
"""

SANDBOXED_ARGS = {
    "aider": "--yes-always --no-auto-commits --no-dirty-commits --no-gitignore --no-check-update"
    " --no-show-release-notes --no-pretty",
    "claude": "-p --output-format stream-json --verbose --dangerously-skip-permissions",
    "codex": "exec --json -c allow_login_shell=false --dangerously-bypass-approvals-and-sandbox -",
    "copilot": "--no-ask-user --output-format json --allow-all-tools --allow-all-paths",
    "cursor": "-p --trust --output-format stream-json --force {prompt}",
    "gemini": "--skip-trust --output-format stream-json --yolo",
    "mini-swe-agent": "--exit-immediately --yolo --task={prompt}",
    "opencode": "run --format json --print-logs --log-level ERROR --auto",
    "qwen": "--output-format stream-json --yolo",
}
"""The expected arguments in a sandbox."""
TESTS = ('pytest -k "a, b"', "cd x && CI=1 make 'all(it)' 2>&1 | tail -3")
PREFIXES = allowed_commands.list_command_prefixes(TESTS)
UNSANDBOXED_ARGS = {
    "aider": ["--auto-test", "--test-cmd", TESTS[0]],
    "claude": [
        "--settings",
        json.dumps(
            {
                "permissions": {
                    "allow": [
                        'Bash(pytest -k "a, b")',
                        "Bash(cd x && CI=1 make 'all\\(it\\)' 2>&1 | tail -3)",
                        "Bash(cd x)",
                        "Bash(CI=1 make 'all\\(it\\)' 2>&1)",
                        "Bash(tail -3)",
                        *(f"Bash({prefix}:*)" for prefix in PREFIXES),
                    ]
                }
            }
        ),
    ],
    "codex": ["--sandbox", "workspace-write"],
    "copilot": ["--allow-tool=write"]
    + [f"--allow-tool=shell({prefix})" for prefix in ("pytest", "cd", "make", "tail")]
    + [f"--allow-tool=shell(git {name}:*)" for name in allowed_commands.GIT_SUBCOMMANDS]
    + ["--allow-tool=shell(waggle)"],
    "gemini": ["--approval-mode", "auto_edit"],
    "qwen": ["--approval-mode", "auto-edit"],
}
"""The expected arguments without a sandbox, given TESTS. All were tested with the real clients."""
for name in ("gemini", "qwen"):
    for prefix in ("pytest -k", "cd x", "CI=1 make 'all(it)'", "tail -3"):
        UNSANDBOXED_ARGS[name] += ["--allowed-tools", f"run_shell_command({prefix})"]

PROMPTS = [
    "fix the bug",
    "",
    "a 'single', a \"double\" and a `back` quote\n\nnew line\ttab\r\n",
    "$(rm -rf /) ; rm -rf ~ && echo $HOME | cat > x",
    "Grüße, 你好, \U0001f41d",
    "--help",
    "{prompt} {prompt} {} {0}",
    "\\ \\\\ %s %PATH% !1",
]


class Invocation(TypedDict):
    argv: list[str]
    stdin: str
    env: dict[str, str]


def run_fake(tmp_path: Path, command: AgentCommand, prompt: str, code: int) -> Invocation:
    record = tmp_path / "seen.json"
    fake = tmp_path / command.argv[0]
    fake.write_text(FAKE.format(python=sys.executable, record=str(record)), encoding="utf-8")
    fake.chmod(0o755)
    launched = build_launch(command, prompt, sandboxed=True)
    env = {"PATH": f"{tmp_path}{os.pathsep}{os.defpath}", "FAKE_EXIT": str(code)} | launched.env
    completed = subprocess.run(
        launched.argv, input=launched.stdin, env=env, cwd=tmp_path, check=False
    )
    assert completed.returncode == code
    invocation: Invocation = json.loads(record.read_text(encoding="utf-8"))
    return invocation


posix = pytest.mark.skipif(os.name != "posix", reason="the fake agent starts by its #! line")
every_client = pytest.mark.parametrize("client", CLIENTS, ids=lambda client: client.name)


@pytest.mark.slow
@posix
@every_client
def test_sandboxed_client_gets_all_permissions(client: Client, tmp_path: Path) -> None:
    for code, prompt in enumerate(PROMPTS[:4]):
        invocation = run_fake(tmp_path, resolve_agent_spec(client.name), prompt, code)
        args = shlex.split(SANDBOXED_ARGS[client.name])
        assert invocation["argv"] == [arg.replace("{prompt}", prompt) for arg in args]
        assert invocation["stdin"] == prompt
        assert invocation["env"]["IS_SANDBOX"] == "1"


@pytest.mark.parametrize("name", ["claude", "gemini", "qwen", "acp:gemini --acp"])
def test_unsandboxed_client_may_vary_the_tests_commit_and_call_waggle(name: str) -> None:
    launched = build_launch(resolve_agent_spec(name), "go", sandboxed=False, tests=["pytest -q"])
    for prefix in ("pytest", "git commit", "waggle prime"):
        spellings = (f"({prefix}:*)", f"run_shell_command({prefix})", f"--allow-prefix={prefix}")
        assert any(spelling in arg for spelling in spellings for arg in launched.argv)


@pytest.mark.parametrize(
    "spec", ["claude", "claude -p", "npx @anthropic-ai/claude-code -p", "acp:claude-agent-acp"]
)
def test_claude_code_has_no_background_task_to_wait_for(spec: str) -> None:
    launch = build_launch(resolve_agent_spec(spec), "go", sandboxed=True)
    assert launch.env["CLAUDE_CODE_DISABLE_BACKGROUND_TASKS"] == "1"


def test_clients_own_sandbox_is_off_where_sandboxes_do_not_nest() -> None:
    claude, gemini = (
        build_launch(resolve_agent_spec(name), "go", sandboxed=True, can_nest=False)
        for name in ("claude", "gemini")
    )
    settings = json.loads(claude.argv[claude.argv.index("--settings") + 1])
    assert settings == {"sandbox": {"enabled": False}}
    assert gemini.env["GEMINI_SANDBOX"] == "false"


@pytest.mark.parametrize(
    "client",
    [item for item in CLIENTS if item.name != "mini-swe-agent"],
    ids=lambda item: item.name,
)
def test_unsandboxed_client_may_run_tests_and_keeps_its_checks(client: Client) -> None:
    launched = build_launch(resolve_agent_spec(client.name), "go", sandboxed=False, tests=TESTS)
    line = shlex.join(launched.argv)
    for flag in ("danger", "yolo", "bypass", "allow-all", "--force", "--auto "):
        assert flag not in line
    assert shlex.join(UNSANDBOXED_ARGS.get(client.name, [])) in line
    assert "IS_SANDBOX" not in launched.env


@pytest.mark.parametrize(
    ("line", "commands", "programs"),
    [
        ("a b && c 'x | y; z' | d", ["a b", "c 'x | y; z'", "d"], ["a", "c", "d"]),
        ("X=1 Y='a b' a -k \"x && y\" 2>&1; b \\; c", None, ["a", "b"]),
        ("a &> log || b\nc &", ["a &> log", "b", "c"], ["a", "b", "c"]),
        ("a 'never closed && b", ["a 'never closed", "b"], ["a", "b"]),
        (" ", [], []),
    ],
)
def test_command_line_is_split_like_a_shell(
    line: str, commands: list[str] | None, programs: list[str]
) -> None:
    actual = allowed_commands.split_shell_commands(line)
    assert commands is None or actual == commands
    assert [allowed_commands.get_program_name(part) for part in actual] == programs


@pytest.mark.parametrize(
    "client", [item for item in CLIENTS if item.resume_args], ids=lambda item: item.name
)
def test_conversation_is_resumed_by_id(client: Client) -> None:
    args = build_launch(
        resolve_agent_spec(client.name), "go on", sandboxed=True, session="3f-1"
    ).argv
    assert client.name == "aider" or "3f-1" in " ".join(args)
    assert args != build_launch(resolve_agent_spec(client.name), "go on", sandboxed=True).argv
    assert (
        "3f-1"
        not in build_launch(
            resolve_agent_spec("./mine"), "go on", sandboxed=True, session="3f-1"
        ).argv
    )


@pytest.mark.slow
@posix
@pytest.mark.parametrize("prompt", PROMPTS)
@pytest.mark.parametrize("spec", ["claude", "codex:gpt-x", "./claude x={prompt}= '{prompt}'"])
def test_prompt_is_passed_verbatim(spec: str, prompt: str, tmp_path: Path) -> None:
    command = resolve_agent_spec(spec)
    invocation = run_fake(tmp_path, command, prompt, 3)
    if not command.preset:
        assert invocation["argv"] == [arg.replace("{prompt}", prompt) for arg in command.argv[1:]]
    assert invocation["stdin"] == prompt
    assert {path.name for path in tmp_path.iterdir()} == {Path(command.argv[0]).name, "seen.json"}


@pytest.mark.parametrize("prompt", ["/etc/hosts is read wrongly", "!ls"])
def test_prompt_is_not_taken_for_a_client_command(prompt: str) -> None:
    assert (
        build_launch(resolve_agent_spec("aider"), prompt, sandboxed=True).stdin
        == f"Task: {prompt}".encode()
    )
    assert (
        build_launch(resolve_agent_spec("./mine"), prompt, sandboxed=True).stdin == prompt.encode()
    )


def test_schema_line_added_by_opencode_is_ignored() -> None:
    before = b'{\n  "instructions": ["AGENTS.md"]\n}\n'
    added = b'{\n  "$schema": "https://opencode.ai/config.json",\n' + before[2:]
    assert is_only_client_line_added("opencode.json", before, added)
    assert not is_only_client_line_added(
        "opencode.json", before, added.replace(b"AGENTS", b"OTHER")
    )
    assert not is_only_client_line_added("opencode.json", before, before)


def test_client_presets_are_sorted_and_documented() -> None:
    assert [client.name for client in CLIENTS] == sorted(SANDBOXED_ARGS)
    for client in CLIENTS:
        assert client.source.startswith("https://")
        assert client.note


@every_client
def test_model_is_given_after_a_colon(client: Client) -> None:
    command = resolve_agent_spec(f" {client.name}:some/model:v1 ")
    assert command.name == f"{client.name}:some/model:v1"
    args = build_launch(command, "go", sandboxed=True).argv
    assert args[args.index("--model") + 1] == "some/model:v1"
    assert (command.model, command.vendor) == ("some/model:v1", client.vendor)
    assert resolve_agent_spec(client.name).model is None


@pytest.mark.parametrize(
    ("spec", "name", "client", "model", "vendor"),
    [
        ("mine=claude -p", "mine", "claude", None, "Anthropic"),
        ("mine=/opt/bin/codex exec -m o9 -", "mine", "codex", "o9", "OpenAI"),
        ("a=opencode run --model=x/y", "a", "opencode", "x/y", "OpenCode"),
        ("a=python3 agent.py", "a", None, None, "agent"),
        ("b=python3 agent.py", "b", None, None, "agent"),
    ],
)
def test_family_does_not_depend_on_the_agent_name(
    spec: str, name: str, client: str | None, model: str | None, vendor: str
) -> None:
    command = resolve_agent_spec(spec)
    assert (command.name, command.client) == (name, client)
    assert (command.model, command.vendor) == (model, vendor)
    assert build_launch(command, "go", sandboxed=True).argv == command.argv


@pytest.mark.parametrize(
    ("spec", "name", "argv"),
    [
        ("claude --version", "claude", ("claude", "--version")),
        ("mine=claude", "mine", ("claude",)),
        ("claude:opus=sh a.sh", "claude:opus", ("sh", "a.sh")),
        ("my-agent:x", "my-agent:x", ("my-agent:x",)),
        ("/opt/bin/agent.sh -x 'a b'", "agent", ("/opt/bin/agent.sh", "-x", "a b")),
        ("'C:\\Tools\\agent.exe' run", "agent", ("C:\\Tools\\agent.exe", "run")),
        ("python3.11 a.py", "a", ("python3.11", "a.py")),
        ("python3 -m agent", "python3", ("python3", "-m", "agent")),
        ("sh -c 'echo 2 > a.txt'", "sh", ("sh", "-c", "echo 2 > a.txt")),
        ("mine=python3 a.py --x", "mine", ("python3", "a.py", "--x")),
        ("a==b", "a==b", ("a==b",)),
        ("./a $HOME *.py ; b", "a", ("./a", "$HOME", "*.py", ";", "b")),
        ("..", "..", ("..",)),
        ("a ''", "a", ("a", "")),
    ],
)
def test_non_preset_spec_is_a_command_line(spec: str, name: str, argv: tuple[str, ...]) -> None:
    command = resolve_agent_spec(spec)
    assert (command.name, command.argv) == (name, argv)
    assert command.model is None


@pytest.mark.parametrize(
    ("spec", "name", "client"),
    [
        ("acp:npx -y @agentclientprotocol/claude-agent-acp@1.2.3", "claude-agent-acp", "claude"),
        ("acp:uvx some-agent==3", "some-agent", None),
        ("mine=acp:/opt/bin/gemini --acp", "mine", "gemini"),
        ("acp:./agent.sh a=b", "agent", None),
    ],
)
def test_acp_agent_gets_its_clients_keys_and_settings(
    spec: str, name: str, client: str | None
) -> None:
    command = resolve_agent_spec(spec)
    assert (command.name, command.client, command.output_format) == (
        name,
        client,
        acp.OUTPUT_FORMAT,
    )
    launched = build_launch(command, "/init", sandboxed=False, tests=["a && b"], session="s-1")
    args = ["--allow=a && b", "--allow=a", "--allow=b", "--session=s-1", "--", *command.argv]
    assert list(launched.argv[-len(args) :]) == args
    assert launched.stdin == b"Task: /init"


@pytest.mark.parametrize("client", CLIENTS, ids=lambda client: client.name)
def test_name_and_options_leave_the_rest_of_a_preset_as_it_is(client: Client) -> None:
    plain = resolve_agent_spec(f"{client.name}:m-1")
    named = resolve_agent_spec(f"deep={client.name}:m-1 --effort 'very high'")
    assert (named.name, named.model, named.vendor) == ("deep", "m-1", plain.vendor)
    expected = build_launch(plain, "go", sandboxed=True, session="s-1")
    launch = build_launch(named, "go", sandboxed=True, session="s-1")
    end_of_model = expected.argv.index("m-1") + 1
    before, after = expected.argv[:end_of_model], expected.argv[end_of_model:]
    assert launch.argv == (*before, "--effort", "very high", *after)
    assert (launch.stdin, launch.env) == (expected.stdin, expected.env)


@pytest.mark.parametrize(("spec", "name"), [("deep=claude:", "deep"), ("claude: --x", "claude")])
def test_colon_without_a_model_selects_the_default_model(spec: str, name: str) -> None:
    command = resolve_agent_spec(spec)
    assert (command.name, command.preset, command.model) == (name, True, None)


def test_command_line_can_take_the_prompt_as_an_argument() -> None:
    command = resolve_agent_spec("agent --do={prompt} -v")
    launched = build_launch(command, "a b", sandboxed=False)
    assert (launched.argv, launched.stdin) == (("agent", "--do=a b", "-v"), b"a b")
    assert build_launch(resolve_agent_spec("{prompt} x"), "a", sandboxed=False).argv == (
        "{prompt}",
        "x",
    )


@pytest.mark.parametrize(
    ("spec", "expected_message"),
    [
        ("", "the command is empty"),
        ("   ", "the command is empty"),
        ("''", "the command is empty"),
        ("agent 'x", "close the quotes"),
        ('agent "', "close the quotes"),
        ("agent \\", "backslash"),
        ("agent\0", "NUL"),
        ("claude:", "the model is missing"),
        ("claude:--resume", "option"),
        ("claude:haiku --model opus", "as in claude:opus"),
    ],
)
def test_invalid_spec_is_rejected_with_a_hint(spec: str, expected_message: str) -> None:
    with pytest.raises(WaggleError, match=expected_message):
        resolve_agent_spec(spec)


def test_prompt_that_cannot_be_passed_is_rejected() -> None:
    takes_arguments = resolve_agent_spec("mine {prompt}")
    with pytest.raises(WaggleError, match="NUL"):
        build_launch(takes_arguments, "a\0b", sandboxed=True)
    with pytest.raises(WaggleError, match="too long"):
        build_launch(takes_arguments, "ü" * (ARGUMENT_BYTES_MAX // 2 + 1), sandboxed=True)
    with pytest.raises(WaggleError, match="not valid Unicode text"):
        build_launch(resolve_agent_spec("claude"), "\udcff", sandboxed=True)
    assert build_launch(takes_arguments, "x" * ARGUMENT_BYTES_MAX, sandboxed=True)


@every_client
def test_prompt_of_any_length_is_delivered(client: Client) -> None:
    if "{prompt}" not in SANDBOXED_ARGS[client.name]:
        assert (
            build_launch(resolve_agent_spec(client.name), "x" * 5_000_000, sandboxed=True).stdin
            == b"x" * 5_000_000
        )


ARGV_STRATEGY = st.lists(
    st.text(st.characters(codec="utf-8", exclude_characters="\0")), min_size=1, max_size=5
).filter(lambda argv: bool(argv[0].strip()))


@given(args=ARGV_STRATEGY.filter(lambda argv: "=" not in argv[0]))
def test_quoted_command_line_round_trips(args: list[str]) -> None:
    """With "=" in its first word, a line can be `NAME=COMMAND`."""
    spec = shlex.join(args)
    command = resolve_agent_spec(spec)
    names = {client.name for client in CLIENTS}
    if len(args) > 1 or args[0].partition(":")[0] not in names:
        assert command.argv == tuple(args)
    assert command.name


@given(args=ARGV_STRATEGY, prompt=st.text(st.characters(codec="utf-8", exclude_characters="\0")))
def test_prompt_is_never_split_or_interpreted(args: list[str], prompt: str) -> None:
    command = resolve_agent_spec(shlex.join(["x", *args]))
    launched = build_launch(command, prompt, sandboxed=False)
    assert launched.stdin.decode() == prompt
    assert launched.argv == ("x", *(arg.replace("{prompt}", prompt) for arg in args))


@pytest.mark.parametrize(
    ("spec", "allowed", "denied"),
    [
        ("claude", "ANTHROPIC_API_KEY CLAUDE_CODE_OAUTH_TOKEN", "OPENAI_API_KEY GITHUB_TOKEN"),
        ("me=codex exec -", "OPENAI_API_KEY CODEX_API_KEY", "GITHUB_TOKEN AWS_SECRET_ACCESS_KEY"),
        ("acp:codex-acp", "OPENAI_API_KEY", "ANTHROPIC_API_KEY AZURE_CLIENT_SECRET"),
        ("env A=/x/codex claude -p", "CLAUDE_CODE_OAUTH_TOKEN", "OPENAI_API_KEY"),
        ("acp:npx -y @google/gemini-cli@1 --acp", "GEMINI_API_KEY", "OPENAI_API_KEY"),
        ("copilot", "GH_TOKEN COPILOT_GITHUB_TOKEN", "ANTHROPIC_API_KEY"),
        ("python3 my.py", "OPENAI_API_KEY MISTRAL_API_KEY", "NPM_TOKEN MY_OPENAI_API_KEY"),
    ],
)
def test_agent_gets_only_its_providers_keys(spec: str, allowed: str, denied: str) -> None:
    is_allowed = build_api_key_filter(resolve_agent_spec(spec))
    assert all(map(is_allowed, allowed.split()))
    assert not any(map(is_allowed, denied.split()))


def test_logged_command_omits_the_home_directory() -> None:
    home = os.path.expanduser("~")
    spec = f"python '{home}/my agents/one.py' --keys={home}/keys /opt{home}/x"
    logged = command_lines.abbreviate_home(spec)
    assert logged == f"python '~/my agents/one.py' --keys=~/keys /opt{home}/x"
    assert command_lines.resolve_logged_spec(logged) == command_lines.resolve_agent_spec(spec)
