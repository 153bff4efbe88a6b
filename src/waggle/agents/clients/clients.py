"""Presets for well-known coding agents ("clients"), which start them without interactive prompts.

In a sandbox a client may do anything, because the sandbox confines it. Without one it may edit
files and run the commands of allowed_commands.py, and keeps all its other checks.

The prompt goes to standard input, which has no length limit, does not appear in the process list
and is never parsed by a shell. It is passed in an argument only where ``{prompt}`` appears.
Anything that is not a client's name is a command line and runs as given. With the prefix ``acp:``
it is an agent that uses the Agent Client Protocol (acp.py). The options were tested with the real
clients; see docs/benchmarks/clients.md.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Callable, Mapping, Sequence
from pathlib import PurePosixPath, PureWindowsPath

import msgspec

from waggle.agents.clients import acp, allowed_commands
from waggle.errors import WaggleError
from waggle.utils.process import INTERRUPT_FIRST_ENV

PROMPT_PLACEHOLDER = "{prompt}"
"""Marks where the prompt goes in an argument."""
SESSION_PLACEHOLDER = "{session}"
"""Marks where the conversation's ID goes in an argument."""
ARGUMENT_BYTES_MAX = 131_071
"""The longest argument that Linux accepts (MAX_ARG_STRLEN minus the terminating NUL)."""

_NO_NESTING_ENV = {"GEMINI_SANDBOX": "false", "QWEN_SANDBOX": "false"}
"""Variables that switch off the clients' own sandboxes, however the clients are started."""

FUNCTION_RUNNER = "call_function"
"""The script that runs functions as agents. Such agents are named after their modules instead."""

_INTERPRETER = re.compile(
    r"(python|pypy|node|deno|bun|ruby|perl|php|bash|dash|zsh|sh|uv|npx)[0-9.]*"
)
_NAMED_COMMAND = re.compile(r"([A-Za-z][A-Za-z0-9_.:-]{0,63})=(?!=)(.+)", re.DOTALL)
"""Matches `NAME=COMMAND`, a command line with a name chosen by the user."""
_SCRIPT = re.compile(r"[^\s-][^\s]*\.[A-Za-z0-9]+")
_ANY_PROVIDER_KEY = (
    "(ANTHROPIC|OPENAI|AZURE|GEMINI|GOOGLE|VERTEX|OPENROUTER|MISTRAL|GROQ|XAI|DEEPSEEK|CEREBRAS"
    "|TOGETHER|FIREWORKS|MOONSHOT|DASHSCOPE|QWEN|ZAI|OLLAMA|LM_?STUDIO|LITELLM|COHERE|HF|HUGGING"
    "|AIDER|CODEX|OPENCODE)_"
)
"""Matches the API keys of model providers, for multi-provider clients and plain command lines."""


class Client(msgspec.Struct, frozen=True, kw_only=True):
    """A coding agent, with the parts of its documented non-interactive command line."""

    name: str
    program: str
    vendor: str
    base_args: tuple[str, ...]
    """Arguments that are always passed. They select non-interactive mode and streaming output."""
    sandboxed_args: tuple[str, ...]
    """Arguments that allow everything, for use in a sandbox."""
    unsandboxed_args: tuple[str, ...]
    """Arguments that allow file edits, for use without a sandbox."""
    allow_args: Callable[[Sequence[str]], tuple[str, ...]] = lambda _tests: ()
    """Builds the arguments that allow the given tests and related commands, without a sandbox."""
    no_nesting_args: tuple[str, ...] = ()
    """Arguments that switch off the client's own sandbox, if `sandboxed_args` do not."""
    auto_test_args: Callable[[str], tuple[str, ...]] = lambda _test: ()
    """Builds the arguments that run a test after edits, if the client cannot choose commands."""
    resume_args: tuple[str, ...]
    """Arguments that resume the conversation SESSION_PLACEHOLDER."""
    trailing_args: tuple[str, ...] = ()
    """Arguments that come last, after the model."""
    model_flag: str = "--model"
    command_prefixes: str = ""
    """The client treats a prompt that starts with one of these characters as its own command."""
    key_pattern: str = _ANY_PROVIDER_KEY
    """A pattern that matches the start of the names of this client's API key variables."""
    environ: Mapping[str, str] = {}
    """Variables that let the client read its prompt, or waggle parse its output."""
    source: str
    """The official page that documents this usage."""
    note: str
    """What the agent may do without asking, and anything else that its user should know."""


class AgentCommand(msgspec.Struct, frozen=True, kw_only=True):
    """A command to run as an agent."""

    name: str
    """The display name, such as "claude:opus" or the program's name without its directory."""
    argv: tuple[str, ...]
    """The program and its arguments; for a preset, only the program. Never empty."""
    client: str | None
    """The known client that this runs, under whatever name. It selects the output parser."""
    preset: bool
    """Whether to append the client's preset options to the program."""
    model: str | None
    vendor: str
    """The group of agents with correlated mistakes: the client's vendor, or else the program."""
    acp: bool = False
    """Whether the command uses the Agent Client Protocol."""

    @property
    def output_format(self) -> str | None:
        """The format of the command's output, or None for plain text."""
        return "acp" if self.acp else self.client


class Launch(msgspec.Struct, frozen=True, kw_only=True):
    """The arguments, standard input and extra environment variables of an agent process."""

    argv: tuple[str, ...]
    stdin: bytes
    env: dict[str, str]


CLIENTS: tuple[Client, ...] = (
    Client(
        name="aider",
        program="aider",
        vendor="Aider",
        base_args=(
            "--yes-always",
            "--no-auto-commits",
            "--no-dirty-commits",
            "--no-gitignore",
            "--no-check-update",
            "--no-show-release-notes",
            "--no-pretty",
            "--no-stream",
        ),
        sandboxed_args=(),
        unsandboxed_args=(),
        auto_test_args=lambda test: ("--auto-test", "--test-cmd", test),
        resume_args=("--restore-chat-history",),
        command_prefixes="/!",
        environ={"AIDER_MESSAGE_FILE": "/dev/stdin", "COLUMNS": "1000"},
        source="https://aider.chat/docs/config/options.html",
        note=(
            "Edits files and runs the first test command after each edit. It runs no other "
            "commands."
        ),
    ),
    Client(
        name="claude",
        program="claude",
        vendor="Anthropic",
        base_args=("-p", "--output-format", "stream-json", "--verbose"),
        sandboxed_args=("--dangerously-skip-permissions",),
        unsandboxed_args=("--permission-mode", "acceptEdits"),
        allow_args=allowed_commands.build_claude_args,
        no_nesting_args=("--settings", '{"sandbox": {"enabled": false}}'),
        resume_args=("--resume", SESSION_PLACEHOLDER),
        command_prefixes="/",
        key_pattern="ANTHROPIC_|CLAUDE_|AWS_BEARER_TOKEN_BEDROCK$",
        source="https://docs.claude.com/en/docs/claude-code/headless",
        note=(
            "Without a sandbox it edits files, runs the tests and commits; other commands follow "
            "its settings."
        ),
    ),
    Client(
        name="codex",
        program="codex",
        vendor="OpenAI",
        # A login shell resets PATH, which loses the project's environment and `waggle`.
        base_args=("exec", "--json", "-c", "allow_login_shell=false"),
        sandboxed_args=("--dangerously-bypass-approvals-and-sandbox",),
        unsandboxed_args=("--sandbox", "workspace-write"),
        resume_args=("resume", SESSION_PLACEHOLDER),
        trailing_args=("-",),
        key_pattern="OPENAI_|CODEX_",
        source="https://developers.openai.com/codex/noninteractive",
        note=(
            "Without waggle's sandbox it runs commands in its own, where it cannot commit, call "
            "`waggle` or use the network."
        ),
    ),
    Client(
        name="copilot",
        program="copilot",
        vendor="GitHub",
        base_args=("--no-ask-user", "--output-format", "json"),
        sandboxed_args=("--allow-all-tools", "--allow-all-paths"),
        unsandboxed_args=("--allow-tool=write",),
        allow_args=allowed_commands.build_copilot_args,
        resume_args=(f"--resume={SESSION_PLACEHOLDER}",),
        key_pattern="COPILOT_|GH_TOKEN$|GITHUB_TOKEN$",
        source="https://docs.github.com/en/copilot/how-tos/copilot-cli/automate-copilot-cli/run-cli-programmatically",
        note="Without a sandbox it edits files, runs the test programs and commits.",
    ),
    Client(
        name="cursor",
        program="cursor-agent",
        vendor="Cursor",
        base_args=("-p", "--trust", "--output-format", "stream-json"),
        sandboxed_args=("--force",),
        unsandboxed_args=(),
        resume_args=("--resume", SESSION_PLACEHOLDER),
        trailing_args=(PROMPT_PLACEHOLDER,),
        key_pattern="CURSOR_",
        source="https://cursor.com/docs/cli/headless",
        note=(
            "Untested, because it is in no package registry. Without a sandbox it edits files "
            "and runs the commands that its settings allow."
        ),
    ),
    Client(
        name="gemini",
        program="gemini",
        vendor="Google",
        base_args=("--skip-trust", "--output-format", "stream-json"),
        sandboxed_args=("--yolo",),
        unsandboxed_args=("--approval-mode", "auto_edit"),
        allow_args=allowed_commands.build_gemini_args,
        resume_args=("--resume", SESSION_PLACEHOLDER),
        command_prefixes="/",
        key_pattern="GEMINI_|GOOGLE_",
        source="https://geminicli.com/docs/cli/cli-reference",
        note="Without a sandbox it edits files, runs the tests and commits.",
    ),
    Client(
        name="opencode",
        program="opencode",
        vendor="OpenCode",
        base_args=("run", "--format", "json", "--print-logs", "--log-level", "ERROR"),
        sandboxed_args=("--auto",),
        unsandboxed_args=(),
        resume_args=("--session", SESSION_PLACEHOLDER),
        source="https://opencode.ai/docs/cli",
        note=(
            "Without a sandbox it edits files and runs the commands that its permission settings "
            "allow. It takes its directory from PWD. Name a model as provider/model."
        ),
    ),
    Client(
        name="qwen",
        program="qwen",
        vendor="Alibaba",
        base_args=("--output-format", "stream-json"),
        sandboxed_args=("--yolo",),
        unsandboxed_args=("--approval-mode", "auto-edit"),
        allow_args=allowed_commands.build_gemini_args,
        resume_args=("--resume", SESSION_PLACEHOLDER),
        command_prefixes="/",
        source="https://qwenlm.github.io/qwen-code-docs/en/users/features/headless",
        note="Without a sandbox it edits files, runs the tests and commits.",
    ),
)

_BY_NAME = {client.name: client for client in CLIENTS}
_BY_PROGRAM = {client.program: client for client in CLIENTS}
_LAUNCHERS = frozenset(
    {"env", "timeout", "nice", "npx", "npm", "pnpm", "pnpx", "yarn", "bunx", "uvx", "mise"}
)
"""Programs that start the program or package that one of their arguments names."""
_PROGRAM_BY_PACKAGE = {
    "aider-chat": "aider",
    "claude-code": "claude",
    "gemini-cli": "gemini",
    "opencode-ai": "opencode",
    "qwen-code": "qwen",
}


def resolve_agent_spec(spec: str) -> AgentCommand:
    """Return the command for an agent as the user specified it.

    `spec` is a client's name ("claude"), a client's name and a model ("claude:opus"), or a command
    line, which is split as a POSIX shell would split it but without expansion. A client's name
    followed by arguments ("claude --version") is a command line and runs as given. `NAME=COMMAND`
    names a command line; otherwise it is named after its program or script. The name does not
    affect the agent's family.

    Raises `invalid` for an empty command, unclosed quotes, a NUL, an empty model, or a model that
    looks like an option.
    """
    name, colon, model = spec.strip().partition(":")
    client = _BY_NAME.get(name)
    if client is None or any(map(str.isspace, model)):
        return _parse_command_line(spec)
    if colon and not model:
        raise _build_invalid_agent_error(
            spec, f"the model is missing; write {name}:MODEL or just {name}"
        )
    if model.startswith("-"):
        raise _build_invalid_agent_error(spec, f"{model} is an option, not a model name")
    return AgentCommand(
        name=f"{name}:{model}" if model else name,
        argv=(client.program,),
        client=name,
        preset=True,
        model=model or None,
        vendor=client.vendor,
    )


def _build_invalid_agent_error(spec: str, reason: str) -> WaggleError:
    return WaggleError(
        "invalid",
        f"--agent {spec!r}: {reason}",
        "Name a preset (`waggle race --list-agents`) or give a command line.",
    )


def abbreviate_home(text: str) -> str:
    """Replace the user's home directory in `text` with `~`, to keep their name out of the log."""
    home = os.path.expanduser("~")
    return re.sub(rf"(?<![\w./-]){re.escape(home)}(?=/)", "~", text) if len(home) > 1 else text


def expand_home(spec: str) -> str:
    """Expand `~` in a command line from the log to the user's home directory."""
    home = os.path.expanduser("~")
    return re.sub(r"(?<![\w./-])~(?=/)", lambda _: home, spec)


def resolve_logged_spec(spec: str) -> AgentCommand:
    """Return the command for an agent as the log records it, with `~` for the home directory."""
    return resolve_agent_spec(expand_home(spec))


def build_launch(
    command: AgentCommand,
    prompt: str,
    *,
    sandboxed: bool,
    can_nest: bool = True,
    tests: Sequence[str] = (),
    session: str | None = None,
) -> Launch:
    """Return the process to start so that the agent works on `prompt` unattended.

    If `sandboxed`, the agent may do anything; otherwise it may edit files and run `tests`. Unless
    it `can_nest`, its own sandbox is switched off. `session` resumes that conversation
    (`TranscriptSummary.session`) if the client supports it. A plain command line never resumes.

    Raises `invalid` if the prompt is not valid text, or must be an argument and cannot be one.
    """
    client = _BY_NAME[command.client] if command.preset and command.client else None
    sandbox_env = {"IS_SANDBOX": "1"} if sandboxed else {}  # Claude Code requires it as root
    if command.acp:
        argv = acp.build_acp_command(
            command.argv,
            sandboxed=sandboxed,
            allowed_commands=allowed_commands.list_exact_commands(tests),
            allowed_prefixes=allowed_commands.list_command_prefixes(tests) if tests else (),
            session=session,
        )
        command, args = msgspec.structs.replace(command, argv=argv), argv[1:]
        env = {**acp.build_acp_env(command.client), **sandbox_env}
        prompt = f"Task: {prompt}" if prompt.startswith("/") else prompt
    elif client is None:
        args, env = command.argv[1:], {}
    else:
        args = _build_client_args(
            client, command.model, sandboxed=sandboxed, tests=tests, session=session
        )
        args += () if can_nest else client.no_nesting_args
        env = {**client.environ, **sandbox_env}
        if prompt[:1] and prompt[0] in client.command_prefixes:
            prompt = f"Task: {prompt}"
    if not can_nest:
        env = {**env, **_NO_NESTING_ENV}
    if command.output_format == "claude":
        env = {**env, INTERRUPT_FIRST_ENV: "1"}
    arguments = tuple(_substitute_prompt(command.name, arg, prompt) for arg in args)
    try:
        stdin = prompt.encode()
    except UnicodeEncodeError as error:
        raise WaggleError(
            "invalid", "the prompt is not valid Unicode text", "Encode it as UTF-8."
        ) from error
    return Launch(argv=(command.argv[0], *arguments), stdin=stdin, env=env)


def find_configured_client(command: AgentCommand) -> str | None:
    """Return the client whose settings and login `command` needs, even behind `env` or `npx`."""
    if command.client or os.path.basename(command.argv[0]) not in _LAUNCHERS:
        return command.client
    for argument in command.argv[1:]:
        name = re.sub(r"(?<=.)@.*", "", argument.rpartition("/")[2])
        program = acp.get_adapted_client(_PROGRAM_BY_PACKAGE.get(name, name))
        if program in _BY_PROGRAM and "=" not in argument:
            return _BY_PROGRAM[program].name
    return None


def build_api_key_filter(command: AgentCommand) -> Callable[[str], bool]:
    """Return a predicate for the API key variables that the sandbox passes to this agent."""
    client = _BY_NAME.get(find_configured_client(command) or "")
    allowed = re.compile(client.key_pattern if client else _ANY_PROVIDER_KEY)
    return lambda name: allowed.match(name) is not None


def build_preset_argv(client: Client) -> tuple[str, ...]:
    """Return the command line that a client's preset runs in a sandbox."""
    return build_launch(resolve_agent_spec(client.name), PROMPT_PLACEHOLDER, sandboxed=True).argv


def _build_client_args(
    client: Client, model: str | None, *, sandboxed: bool, tests: Sequence[str], session: str | None
) -> tuple[str, ...]:
    args = [*client.base_args, *(client.sandboxed_args if sandboxed else client.unsandboxed_args)]
    if tests and not sandboxed:
        args += client.allow_args(tests)
    if tests:
        args += client.auto_test_args(tests[0])
    if model is not None:
        args += [client.model_flag, model]
    if session is not None:
        args += [arg.replace(SESSION_PLACEHOLDER, session) for arg in client.resume_args]
    return (*args, *client.trailing_args)


def _substitute_prompt(name: str, arg: str, prompt: str) -> str:
    """Insert `prompt` into `arg`. A placeholder within the prompt itself is not replaced."""
    if PROMPT_PLACEHOLDER not in arg:
        return arg
    if "\0" in prompt:
        raise WaggleError(
            "invalid",
            f"{name} takes its prompt as an argument, which cannot contain a NUL character",
            "Remove the NUL character from the prompt.",
        )
    filled = arg.replace(PROMPT_PLACEHOLDER, prompt)
    if len(filled.encode(errors="surrogateescape")) > ARGUMENT_BYTES_MAX:
        raise WaggleError(
            "invalid",
            f"the prompt is too long to pass to {name} as an argument: the limit is "
            f"{ARGUMENT_BYTES_MAX} bytes",
            "Shorten it, or use an agent that reads standard input.",
        )
    return filled


def split_agent_spec(spec: str) -> tuple[str, bool, str]:
    """Split `[NAME=][acp:]COMMAND` into the name, whether it uses ACP, and the command."""
    spec = spec.strip()
    match = None if spec.startswith(acp.PREFIX) else _NAMED_COMMAND.fullmatch(spec)
    name, line = (match[1], match[2]) if match else ("", spec)
    return name, line.startswith(acp.PREFIX), line.removeprefix(acp.PREFIX)


def _parse_command_line(spec: str) -> AgentCommand:
    name, is_acp, line = split_agent_spec(spec)
    if "\0" in line:
        raise _build_invalid_agent_error(
            spec, "a command cannot contain a NUL character; remove it"
        )
    try:
        argv = tuple(shlex.split(line))
    except ValueError as error:
        hint = "close the quotes, or escape a literal quote with a backslash"
        raise _build_invalid_agent_error(
            spec, f"the command line is invalid ({error}); {hint}"
        ) from error
    if not argv or not argv[0].strip():
        client_names = ", ".join(_BY_NAME)
        raise _build_invalid_agent_error(
            spec, f"the command is empty; name a client ({client_names}) or give a command line"
        )
    program = (is_acp and acp.get_package_name(argv)) or _get_display_name(argv)
    client = _BY_PROGRAM.get(acp.get_adapted_client(program) if is_acp else program)
    return AgentCommand(
        name=name or program,
        argv=argv,
        client=client.name if client else None,
        preset=False,
        model=_find_model_argument(client, argv) if client else None,
        vendor=client.vendor if client else program[:128],
        acp=is_acp,
    )


def _find_model_argument(client: Client, argv: tuple[str, ...]) -> str | None:
    """Return the model that a client's command line selects, if any."""
    for arg, following in zip(argv, (*argv[1:], ""), strict=True):
        if arg in {client.model_flag, "-m"}:
            return following[:128] or None
        if arg.startswith(f"{client.model_flag}="):
            return arg.partition("=")[2][:128] or None
    return None


def _get_display_name(argv: tuple[str, ...]) -> str:
    """Return the program's name or, for an interpreter, the name of its script."""
    # Parse both POSIX and Windows paths on every system, so that the name is the same everywhere.
    stems = [PurePosixPath(PureWindowsPath(arg).name).stem or arg for arg in argv]
    if _INTERPRETER.fullmatch(stems[0]):
        scripts = [stem for stem, arg in zip(stems, argv, strict=True) if _SCRIPT.fullmatch(arg)]
        return next((stem for stem in scripts if stem not in {stems[0], FUNCTION_RUNNER}), stems[0])
    return stems[0]
