"""The interface that describes a coding client. Only what differs from a default is declared."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Literal

from msgspec import Struct

from waggle.isolation.clients import providers
from waggle.isolation.clients.files import ClientConfig, ClientFiles
from waggle.isolation.clients.output.transcript_parser import OutputFormat, TranscriptReader
from waggle.isolation.onboarding.installer import Preset

PROMPT_PLACEHOLDER = "{prompt}"
"""Marks where the prompt goes in an argument."""
SESSION_PLACEHOLDER = "{session}"
"""Marks where the conversation's ID goes in an argument."""

ReadFiles = Callable[[str, str], str]
"""Returns the text of the files below a directory of the run's home that end in a suffix."""


class AcpAgent(Struct, frozen=True, kw_only=True):
    """How a client is started as an agent that uses the Agent Client Protocol."""

    command: str
    install: str
    source: str
    adapters: tuple[str, ...] = ()
    """Separate programs that speak the protocol for the client, and use its settings and login."""
    environ: Mapping[str, str] = {}
    reported_name: str = ""
    """A part of the name that the agent reports, in lowercase. It selects the `quirks`."""
    quirks: Mapping[Literal["error-reply", "command-in-title", "last-step-usage"], str] = {}
    """How the agent departs from the protocol; see the option `--quirk` of `acp_client`."""


class SchemaOption(Struct, frozen=True, kw_only=True):
    """The option that makes a client's reply fit a JSON Schema with an object at its root."""

    flag: str
    takes_file: bool = False
    """Whether its value is the path of the schema, as opposed to the schema itself."""
    accepts: Callable[[dict[str, Any]], bool] = lambda _schema: True
    """Whether the client's service takes a schema. The client may still refuse it at its start."""
    instruction: str = ""
    """What the prompt has to add."""


class Client(Struct, frozen=True, kw_only=True):
    """A coding agent: how to start it, what it prints, and what it needs in a sandbox."""

    name: str
    program: str
    package: str = ""
    """The package that `npx` or `uvx` runs, without its scope, if that is not `program`."""
    vendor: str
    source: str
    """The official page that documents this usage."""
    note: str
    """What the agent may do without asking, and anything else that its user should know."""

    base_args: tuple[str, ...]
    """Arguments that are always passed. They select non-interactive mode and streaming output."""
    sandboxed_args: tuple[str, ...] = ()
    """Arguments that allow everything, for use in a sandbox."""
    unsandboxed_args: Callable[[Sequence[str]], tuple[str, ...]] = lambda _tests: ()
    """Builds the arguments that allow file edits and the given tests, or raises if none do."""
    runs_commands: bool = True
    """Whether its model can choose commands to run and files to read."""
    no_nesting_args: tuple[str, ...] = ()
    """Arguments that switch off the client's own sandbox, if `sandboxed_args` do not."""
    auto_test_args: Callable[[str], tuple[str, ...]] = lambda _test: ()
    """Builds the arguments that run a test after edits, if the client cannot choose commands."""
    resume_args: tuple[str, ...] = ()
    """Arguments that resume the conversation SESSION_PLACEHOLDER."""
    trailing_args: tuple[str, ...] = ()
    """Arguments that come last, after the model."""
    model_flag: str = "--model"
    schema_option: SchemaOption | None = None
    command_prefixes: str = ""
    """The client treats a prompt that starts with one of these characters as its own command."""
    environ: Mapping[str, str] = {}
    """Variables that let the client read its prompt, or waggle parse its output."""
    no_nesting_environ: Mapping[str, str] = {}
    """Variables that switch off the client's own sandbox, however the client is started."""
    foreground_environ: Mapping[str, str] = {}
    """Variables that make it finish each command within its turn, and exit when that ends."""
    needs_interrupt: bool = False
    """Whether the client reports its usage when it is stopped only if it gets SIGINT first."""
    acp: AcpAgent | None = None

    output: OutputFormat = OutputFormat()
    read_session: Callable[[TranscriptReader, ReadFiles], None] = lambda _reader, _read_files: None
    """Records what the client does not print but writes to its home. It is called repeatedly."""
    reports_tokens: bool = True
    reports_cost: bool = True
    """Whether it reports a cost for every model. Otherwise waggle prices its tokens."""
    cost_limit_flag: str = ""
    """The option with the dollars after which one start of the client stops by itself."""
    model_setting: str = ""
    """Matches the names of the settings and variables that select its model."""
    default_model: str | None = None
    """The model that it uses if nothing selects one. The model that a run reports comes first."""
    url_variables: tuple[str, ...] = ()
    """The variables that can send its requests to another server."""
    local_setting: str = "(?!)"
    """Matches a line `NAME=VALUE` of its settings that selects a model on the user's machine."""
    local_flag: str | None = None
    """The option that does the same."""
    assumed_microusd_per_token: int = 0
    """For a client that reports its cost only when it exits, the rate without any price."""

    files: ClientFiles = ClientFiles()
    find_login_limit: Callable[[ClientConfig], tuple[str, str] | None] = lambda _config: None
    """Returns why its provider may refuse the kind of login that it uses, and the next step."""
    setup: Preset | None = None
    """What `waggle init --agent` writes, if the client supports MCP."""
    key_pattern: str = ""
    """Matches the start of the names of its API key variables. If empty, any provider's match."""
    hosts: tuple[str, ...] = providers.ALL_HOSTS
    """The hosts of its model and its login service, for the network allow-list."""
    telemetry_hosts: tuple[str, ...] = ()
    """Hosts that it reports to on its own. They are denied, but that says nothing about a task."""
    list_startup_hosts: Callable[[Sequence[str]], tuple[str, ...]] = lambda _argv: ()
    """Returns the hosts that it tries once at its start. Only a second try is reported."""
    cloud_selectors: Mapping[providers.CloudName, str] = {}
    """For each cloud, a pattern for a line `NAME=VALUE` of its settings that selects the cloud."""
    adapt_to_allow_list: Callable[[ClientConfig, Sequence[str]], Sequence[str]] = (
        lambda _config, argv: argv
    )
    """Changes the preset's command line so that the client does not request unlisted hosts."""
