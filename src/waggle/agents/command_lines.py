"""Turning an agent, as the user specifies it, into a process that needs no interactive prompts.

In a sandbox a client may do anything, because the sandbox confines it. Without one it may edit
files and run the commands of `clients.allowed_commands`, and keeps all its other checks.

The prompt goes to standard input, which has no length limit, does not appear in the process list
and is never parsed by a shell. It is passed in an argument only where ``{prompt}`` appears.
Anything that is not a client's name is a command line and runs as given. With the prefix ``acp:``
it is an agent that uses the Agent Client Protocol (acp.py). An endpoint like `openai:MODEL` starts
no process (runs/endpoint_calls.py). The options were tested with the real clients; see
bench/clients/README.md.
"""

from __future__ import annotations

import functools
import itertools
import os
import re
import shlex
from collections.abc import Callable, Iterable, Sequence
from pathlib import PurePosixPath, PureWindowsPath

import msgspec

from waggle.agents import acp
from waggle.base.errors import InvalidError, WaggleError
from waggle.base.utils.clock import NAME_CHARS_MAX
from waggle.base.utils.process import INTERRUPT_FIRST_ENV, STOPS_CHILDREN_ENV
from waggle.isolation.clients import (
    CLIENTS,
    CLIENTS_BY_NAME,
    USER_PRESETS,
    allowed_commands,
    get_client,
    providers,
)
from waggle.isolation.clients.base import PROMPT_PLACEHOLDER, SESSION_PLACEHOLDER, Client
from waggle.isolation.clients.endpoints import replies
from waggle.isolation.clients.endpoints.spec import PROVIDERS, ModelEndpoint, parse_endpoint
from waggle.isolation.clients.output.transcript_parser import OutputFormat
from waggle.isolation.clients.pricing import PRICE_FORMAT, TokenPrice, parse_price

ARGUMENT_BYTES_MAX = 131_071
"""The longest argument that Linux accepts (MAX_ARG_STRLEN minus the terminating NUL)."""

FUNCTION_RUNNER = "call_function"
"""The script that runs functions as agents. Such agents are named after their modules instead."""

_INTERPRETER = re.compile(
    r"(python|pypy|node|deno|bun|ruby|perl|php|bash|dash|zsh|sh|uv|npx)[0-9.]*"
)
_NAMED_COMMAND = re.compile(r"([A-Za-z][A-Za-z0-9_.:-]{0,63})=(?!=)(.+)", re.DOTALL)
"""Matches `NAME=COMMAND`, a command line with a name chosen by the user."""
_SCRIPT = re.compile(r"[^\s-][^\s]*\.[A-Za-z0-9]+")
_ANY_PROVIDER_KEY = "|".join(
    (
        providers.KEY_PATTERN,
        *(item.files.variable_prefix for item in CLIENTS if not item.key_pattern),
    )
)
"""Matches the API keys for multi-provider clients and plain command lines."""


class PromptTooLongError(InvalidError):
    """A prompt does not fit into an argument of an agent's command line."""


class AgentCommand(msgspec.Struct, frozen=True, kw_only=True):
    """A command to run as an agent."""

    name: str
    """The display name, such as "claude:opus" or the program's name without its directory."""
    argv: tuple[str, ...]
    """The program and its arguments; for a preset, only the user's options follow. Never empty."""
    client: str | None
    """The known client that this runs, under whatever name. It selects the output parser."""
    preset: bool
    """Whether to append the client's preset options to the program."""
    model: str | None
    vendor: str
    """The group of agents with correlated mistakes: the client's vendor, or else the program."""
    acp: bool = False
    """Whether the command uses the Agent Client Protocol."""
    endpoint: ModelEndpoint | None = None
    """The model that is called in place of a program. `argv` then starts with its provider."""
    price: TokenPrice | None = None
    """The value of `--price`, which a client does not get among its arguments."""

    @property
    def judges_unasked(self) -> bool:
        """Whether it votes and reviews if the user has named no judge.

        A plain command may not understand the request, and neither may a small model.
        """
        return self.client is not None or self.acp

    @property
    def is_ollama_run(self) -> bool:
        """Whether the command line has `ollama run`, perhaps for a shell or a container."""
        return re.search(r"\bollama run\b", " ".join(self.argv)) is not None

    @property
    def output_format(self) -> OutputFormat | None:
        """The format of the command's output, or None for plain text."""
        if self.endpoint:
            return replies.OUTPUT_FORMAT
        if self.acp:
            return acp.OUTPUT_FORMAT
        return get_client(self.client).output if self.client else None


class Launch(msgspec.Struct, frozen=True, kw_only=True):
    """The arguments, standard input and extra environment variables of an agent process."""

    argv: tuple[str, ...]
    stdin: bytes
    env: dict[str, str]


_BY_PROGRAM = {client.program: client for client in CLIENTS}
_BY_ACP_PROGRAM = _BY_PROGRAM | {
    adapter: client for client in CLIENTS if client.acp for adapter in client.acp.adapters
}
_BY_PACKAGE = _BY_ACP_PROGRAM | {client.package: client for client in CLIENTS if client.package}
_LAUNCHERS = frozenset(
    {"env", "timeout", "nice", "npx", "npm", "pnpm", "pnpx", "yarn", "bunx", "uvx", "mise"}
)
"""Programs that start the program or package that one of their arguments names."""


def resolve_agent_spec(spec: str) -> AgentCommand:
    """Return the command for an agent as the user specified it.

    `spec` is a client's name ("claude"), `[NAME=]CLIENT:MODEL [OPTIONS]` with a client or an
    endpoint's provider, or a command line. It is split as a POSIX shell would split it, but without
    expansion. A client's name followed by arguments but no colon ("claude --version") is a command
    line and runs as given, unless they are only `--price`.
    `NAME=COMMAND` names a command line; otherwise it is named after its
    program or script. The name does not affect the agent's family.

    Raises `invalid` for an empty command, unclosed quotes, a NUL, a missing model, or a model that
    looks like an option.
    """
    word = spec.strip()
    _refuse_user_client(word)
    # Only here can a model contain "=" or a quote: with arguments, "claude:a=sh b" names a command.
    if word.partition(":")[0] in CLIENTS_BY_NAME and len(word.split()) == 1:
        if word.endswith(":") and word.count(":") == 1:
            reason = f"the model is missing; write {word}MODEL or just {word[:-1]}"
            raise _build_invalid_agent_error(spec, reason)
        return _build_preset(spec, "", (word,))
    name, is_acp, line = split_agent_spec(spec)
    argv = _split_command_line(spec, line)
    prefix, colon, _ = argv[0].partition(":")
    if colon and not is_acp and prefix in PROVIDERS:
        return _build_endpoint_command(name, argv)
    is_client_name = not is_acp and prefix in CLIENTS_BY_NAME
    command = _build_plain_command(name, argv, is_acp=is_acp)
    if not (is_client_name or is_acp or find_configured_client(command)):
        return command  # a script may have an option `--price` of its own
    argv, price = _remove_price(spec, argv)
    if is_client_name and (colon or (price and len(argv) == 1)):
        command = _build_preset(spec, name, argv)
    else:
        command = _build_plain_command(name, argv, is_acp=is_acp)
    return msgspec.structs.replace(command, price=price)


def _remove_price(spec: str, argv: tuple[str, ...]) -> tuple[tuple[str, ...], TokenPrice | None]:
    """Return a client's `argv` without `--price`, which is waggle's option, and that price."""
    kept, price = [argv[0]], None
    remaining = iter(argv[1:])
    for arg in remaining:
        option, equals, value = arg.partition("=")
        if option != "--price":
            kept.append(arg)
            continue
        try:
            price = parse_price(value if equals else next(remaining, ""))
        except ValueError:
            raise WaggleError(
                "invalid",
                f"--agent {spec!r}: --price takes {PRICE_FORMAT}",
                "Correct the agent, and run the command again. Nothing was started.",
            ) from None
    return tuple(kept), price


def _refuse_user_client(spec: str) -> None:
    """Raise `invalid` if `spec` is only the name of a client that waggle cannot start."""
    name = spec.partition(":")[0]
    if name in USER_PRESETS and len(spec.split()) == 1:
        raise WaggleError(
            "invalid",
            f"--agent {spec!r}: waggle cannot start {name} as an agent; nothing was started",
            "Name one of the agents that `waggle race --list-agents` shows, or give a command "
            f"line. To let {name} add and take tasks itself, run `waggle init --agent {name}`.",
        )


@functools.lru_cache  # each sample asks about its agent several times
def _build_endpoint_command(name: str, argv: tuple[str, ...]) -> AgentCommand:
    """Return the command for `argv`, which is `PROVIDER:MODEL` and its options."""
    provider, _, model = argv[0].partition(":")
    try:
        endpoint = parse_endpoint(PROVIDERS[provider], model, argv[1:])
    except ValueError as error:  # the options are left out, because one may be a key
        raise WaggleError(
            "invalid",
            f"--agent {argv[0]!r}: {error}",
            "Correct the agent, and run the command again. Nothing was started.",
        ) from None
    return AgentCommand(
        name=name or argv[0],
        argv=(provider, *argv[1:]),
        client=None,
        preset=False,
        model=model[:NAME_CHARS_MAX],
        # One server has unrelated models, and their limits and errors are their own.
        vendor=argv[0][:NAME_CHARS_MAX],
        endpoint=endpoint,
        price=endpoint.price,
    )


def _build_preset(spec: str, name: str, argv: tuple[str, ...]) -> AgentCommand:
    """Return the command for `argv`, which is `CLIENT[:MODEL]` and its options."""
    client_name, _, model = argv[0].partition(":")
    client = CLIENTS_BY_NAME[client_name]
    options = argv[1:]
    if model.startswith("-"):
        raise _build_invalid_agent_error(spec, f"{model} is an option, not a model name")
    if other_model := _find_model_argument(client, options):
        # Track records and `agents` in .waggle.toml go by the model after the colon.
        reason = f"name the model after the colon, as in {client_name}:{other_model}"
        raise _build_invalid_agent_error(spec, reason)
    return AgentCommand(
        name=name or argv[0].removesuffix(":"),
        argv=(client.program, *options),
        client=client_name,
        preset=True,
        model=model or None,
        vendor=client.vendor,
    )


def _build_invalid_agent_error(spec: str, reason: str) -> WaggleError:
    return WaggleError(
        "invalid",
        f"--agent {spec!r}: {reason}",
        "Name one of the agents that `waggle race --list-agents` shows, or give a command line.",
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
    spec = expand_home(spec)
    try:
        return resolve_agent_spec(spec)
    except InvalidError:  # another version may have accepted options that this one refuses
        name, is_acp, line = split_agent_spec(spec)
        return _build_plain_command(name, _split_command_line(spec, line), is_acp=is_acp)


def is_client(spec: str) -> bool:
    """Return whether `spec` is a known client or an ACP agent, as opposed to a plain command."""
    return resolve_logged_spec(spec).output_format is not None


@functools.lru_cache
def is_endpoint(spec: str) -> bool:
    """Return whether `spec` is a model that waggle calls directly, which has no files or tools."""
    return resolve_logged_spec(spec).endpoint is not None


def refuse_endpoints(specs: Iterable[str], job: str, alternative: str = "") -> None:
    """Raise `usage` if one of the agents `specs` is an endpoint, since `job` needs a checkout."""
    for command in map(resolve_agent_spec, specs):
        if command.endpoint:
            raise WaggleError(
                "usage",
                f"{command.name} is a model without files or tools, so it cannot {job}; nothing "
                "was started",
                (
                    "Use one of the coding agents that `waggle race --list-agents` shows. "
                    f"{alternative}"
                ).strip(),
            )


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
    assert not command.endpoint  # noqa: S101 - callers call an endpoint, or refuse it
    client = get_client(command.client)
    sandbox_env = {"IS_SANDBOX": "1"} if sandboxed else {}  # a client may require it as root
    if command.acp:
        argv = acp.build_acp_command(
            command.argv,
            sandboxed=sandboxed,
            allowed_commands=allowed_commands.list_exact_commands(tests),
            allowed_prefixes=allowed_commands.list_command_prefixes(tests) if tests else (),
            session=session,
        )
        command, args = msgspec.structs.replace(command, argv=argv), argv[1:]
        env = {STOPS_CHILDREN_ENV: "1", **(client.acp.environ if client.acp else {}), **sandbox_env}
        prompt = f"Task: {prompt}" if prompt.startswith("/") else prompt
    elif not command.preset:
        args, env = command.argv[1:], {}
    else:
        args = _build_client_args(
            command, sandboxed=sandboxed, can_nest=can_nest, tests=tests, session=session
        )
        env = {**client.environ, **sandbox_env}
        if prompt[:1] and prompt[0] in client.command_prefixes:
            prompt = f"Task: {prompt}"
    env.update(get_client(find_configured_client(command)).foreground_environ)
    if not can_nest:
        env.update(item for known in CLIENTS for item in known.no_nesting_environ.items())
    if client.needs_interrupt and not command.acp:
        env = {**env, INTERRUPT_FIRST_ENV: "1"}
    arguments = tuple(_substitute_prompt(command.name, arg, prompt) for arg in args)
    try:
        stdin = prompt.encode()
    except UnicodeEncodeError as error:
        raise WaggleError(
            "invalid", "the prompt is not valid Unicode text", "Encode it as UTF-8."
        ) from error
    return Launch(argv=(command.argv[0], *arguments), stdin=stdin, env=env)


def can_call_waggle(command: AgentCommand, *, sandboxed: bool, tests: Sequence[str]) -> bool:
    """Return whether a client that `build_launch` starts is known to be allowed to run `waggle`."""
    if sandboxed:
        return True
    if command.acp:
        return bool(tests)
    if not command.preset:
        return False
    return any("waggle" in arg for arg in get_client(command.client).unsandboxed_args(tests))


def find_configured_client(command: AgentCommand) -> str | None:
    """Return the client whose settings and login `command` needs, even behind `env` or `npx`."""
    if command.client or os.path.basename(command.argv[0]) not in _LAUNCHERS:
        return command.client
    for argument in command.argv[1:]:
        name = re.sub(r"(?<=.)@.*", "", argument.rpartition("/")[2])
        if name in _BY_PACKAGE and "=" not in argument:
            return _BY_PACKAGE[name].name
    return None


def build_api_key_filter(command: AgentCommand) -> Callable[[str], bool]:
    """Return a predicate for the API key variables that the sandbox passes to this agent."""
    allowed = re.compile(
        get_client(find_configured_client(command)).key_pattern or _ANY_PROVIDER_KEY
    )
    return lambda name: allowed.match(name) is not None


def build_preset_argv(client: Client) -> tuple[str, ...]:
    """Return the command line that a client's preset runs in a sandbox."""
    return build_launch(resolve_agent_spec(client.name), PROMPT_PLACEHOLDER, sandboxed=True).argv


def _build_client_args(
    command: AgentCommand,
    *,
    sandboxed: bool,
    can_nest: bool,
    tests: Sequence[str],
    session: str | None,
) -> tuple[str, ...]:
    client = get_client(command.client)
    args = [
        *client.base_args,
        *(client.sandboxed_args if sandboxed else client.unsandboxed_args(tests)),
    ]
    if not can_nest:
        args += client.no_nesting_args
    if tests:
        args += client.auto_test_args(tests[0])
    if command.model is not None:
        args += [client.model_flag, command.model]
    args += command.argv[1:]  # before the arguments that resume, which may be a subcommand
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
    size = len(filled.encode(errors="surrogateescape"))
    if size > ARGUMENT_BYTES_MAX:
        raise PromptTooLongError(
            "invalid",
            f"the prompt is too long to pass to {name} as an argument: it has {size:,} bytes, "
            f"and the limit is {ARGUMENT_BYTES_MAX:,}",
            f"Use an agent that reads standard input, as a command without {PROMPT_PLACEHOLDER} "
            "does, or shorten the task and the answers that it depends on.",
        )
    return filled


def split_agent_spec(spec: str) -> tuple[str, bool, str]:
    """Split `[NAME=][acp:]COMMAND` into the name, whether it uses ACP, and the command."""
    spec = spec.strip()
    match = None if spec.startswith(acp.PREFIX) else _NAMED_COMMAND.fullmatch(spec)
    name, line = (match[1], match[2]) if match else ("", spec)
    return name, line.startswith(acp.PREFIX), line.removeprefix(acp.PREFIX)


@functools.lru_cache  # a worker asks about the same few lines whenever it refreshes the queue
def _split_command_line(spec: str, line: str) -> tuple[str, ...]:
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
        client_names = ", ".join(CLIENTS_BY_NAME)
        raise _build_invalid_agent_error(
            spec, f"the command is empty; name an agent ({client_names}) or give a command line"
        )
    return argv


def _build_plain_command(name: str, argv: tuple[str, ...], *, is_acp: bool) -> AgentCommand:
    program = (is_acp and acp.get_package_name(argv)) or _get_display_name(argv)
    client = (_BY_ACP_PROGRAM if is_acp else _BY_PROGRAM).get(program)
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
    for arg, following in itertools.pairwise((*argv, "")):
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
