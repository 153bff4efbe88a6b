"""How a client declares its settings, its login and the other files that it keeps."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

from msgspec import Struct

AGENTS_FILES = ("AGENTS.md", ".agents/skills/**")
"""The project files that many clients read; see https://agents.md."""


class Refresher(Struct, frozen=True, kw_only=True):
    """A command with which the client refreshes its own login, without calling a model."""

    argv: tuple[str, ...]
    stdin: str = ""
    response: str = ""
    """For a server, the text in its output that shows that it has handled `stdin`."""
    lead_s: int
    """How long before the access token expires the command runs."""


class Login(Struct, frozen=True, kw_only=True):
    """A login file: where its tokens are, and how to recognize a newer login."""

    relative_path: str
    token_fields: tuple[str, ...] = ()
    """The fields that a refresh changes, such as "tokens.access_token". `*` is any entry."""
    freshness_field: str = ""
    """The field that increases with each refresh. Empty if the login is never refreshed."""
    lifetime_ms: int = 0
    """If that field is the date of the last refresh, how long the login lasts after it."""
    refresher: Refresher | None = None
    bypass: str = "(?!)"
    """Matches a line `NAME=VALUE` for a variable or setting that replaces this login."""
    keychain_service: str = ""
    """The item in the macOS Keychain that the client prefers to the file."""
    keychain_variable: str = ""
    """A variable that names a directory, if the client keeps one such item for each."""


class KeyringLogin(Struct, frozen=True, kw_only=True):
    """A login in the system keyring. Sandboxes cannot reach it, so it is passed in a variable."""

    variables: tuple[str, ...]
    """The client's token variables. The first is set unless the user has set one of them."""
    plaintext_file: tuple[str, str]
    """The file that holds the token if there is no keyring, and a pattern that matches a token."""
    commands: tuple[tuple[str, ...], ...]
    """Commands that print a token or fail, in the order in which the client tries them."""
    condition: str = ""
    """Matches a line `NAME=VALUE` for a setting without which the client needs no such token."""


class ClientWarning(Struct, frozen=True):
    """Something that an agent may lack in its sandbox, and what the user can do about it."""

    message: str
    """What it lacks. It has no final period if a `next_step` follows."""
    next_step: str = ""

    @property
    def text(self) -> str:
        """The message and the next step as one paragraph."""
        return f"{self.message}. {self.next_step}" if self.next_step else self.message


class ClientConfig(Struct, kw_only=True):
    """What a client gets in its sandbox, and what it does not get although it may need it."""

    home_files: dict[str, str] = {}
    """The host's path for each file or directory in the run's home. It may not exist."""
    paths: set[str] = set()
    """Further files and directories, which are visible read-only at their own paths."""
    inherited: list[str] = []
    """The instruction files in the directories above the project."""
    project_files: set[str] = set()
    """Files in the project that the run's checkout may lack, relative to its root."""
    variables: set[str] = set()
    """The names of variables that are passed even if they look like secrets."""
    dotenv: dict[str, str] = {}
    """The client's variables from a `.env` file that also holds other programs' secrets."""
    environ: dict[str, str] = {}
    """The user's variables together with those that the client's settings define."""
    summary: str = ""
    """All variables and settings, with one `NAME=VALUE` on each line. It contains secrets."""
    helpers: dict[str, str] = {}
    """The commands in the user's own settings that print a credential, by setting."""
    base_urls: list[str] = []
    """The addresses of model services in the user's own settings."""
    mcp_urls: list[str] = []
    """The addresses of the MCP servers in the user's own settings."""
    withheld_paths: dict[str, str] = {}
    """Paths that are not passed, each with the file that mentions it."""
    withheld_variables: dict[str, str] = {}
    problems: list[ClientWarning] = []
    """Further settings that do not apply in the sandbox."""

    def has_setting(self, pattern: str) -> bool:
        """Return whether `pattern` matches the start of a line of `summary`."""
        return re.search(f"^(?:{pattern})", self.summary, re.MULTILINE) is not None


class ClientFiles(Struct, frozen=True, kw_only=True):
    """The files that one client keeps in a home directory and in a project."""

    login: Login | None = None
    keyring: KeyringLogin | None = None
    settings: tuple[str, ...] = ()
    """Settings files and directories, not including conversation history. May be globs."""
    documents: tuple[str, ...] = ()
    """Globs for further files that may refer to files and variables elsewhere."""
    project_files: tuple[str, ...] = ()
    """Globs for the settings in a project's directories."""
    variable_prefix: str = "(?!)"
    """Matches the client's own variables. If one names a file, the client gets that file."""
    status_argv: tuple[str, ...] = ()
    """A command that exits with 0 if the client is logged in, without calling a model."""
    session_paths: tuple[str, ...] = ()
    """The paths in a run directory that hold conversation history; see sessions.py."""
    relocations: Mapping[str, tuple[str, str]] = {}
    """Home paths that a variable can move: the variable, and the path within its directory."""
    project_variable: str = ""
    """The variable in which the client tells its hooks the project's root."""
    tmp_variable: str = ""
    """The variable for its temporary directory, if it does not follow TMPDIR."""
    preference_domain: str = ""
    """The name of its preferences on macOS, if it cannot start without reading them."""
    dotenv_pattern: str = ""
    """If the client loads the nearest `.env` file, matches its providers' variables there."""
    inherits_instructions: bool = False
    """Whether it also reads the instruction files in the directories above the project."""
    main_settings: str = ""
    """A JSON file whose `env` overrides the client's variables, and that may have `helper_keys`."""
    helper_keys: tuple[str, ...] = ()
    """The settings for commands that print a credential."""
    helper_ttl_variable: str = ""
    """The variable with the milliseconds for which the client uses such a credential."""
    select_settings: Callable[[str, object, str], object] = lambda _path, document, _root: document
    """Returns the part of a parsed settings file that applies to the project at a root."""
    adjust_config: Callable[[ClientConfig], None] = lambda _config: None
    """Adds to the collected configuration what the other fields cannot express."""
    rewrite_copy: Callable[[str, bytes, str, str], bytes] = lambda _path, data, _source, _home: data
    """Adapts the data of a settings file, which is copied from a source to a run's home."""
    instruction_globs: tuple[str, ...] = ()
    """The project files whose instructions it follows, in lowercase. Changes are pointed out."""
    secret_files: tuple[str, ...] = ()
    """The settings in a project that may hold a token."""
    artifact_prefix: str = ""
    """The start of the names of the files that it leaves in a project, which are not work."""
    added_lines: Mapping[str, bytes] = {}
    """Project files to which it adds a line without being asked, with a pattern for that line."""


def build_keyring_lookups(service: str) -> tuple[tuple[str, ...], ...]:
    """Return the commands that print the secret of `service` on Linux and on macOS."""
    return (
        ("secret-tool", "lookup", "service", service),
        ("security", "find-generic-password", "-w", "-s", service),
    )
