"""Collecting what one client needs from the user's machine, and what it does not get.

The collection starts at the client's settings and follows what they run or import. It reads only
the user's own files, never a run's. A path that is merely mentioned is not passed, because a guard
hook mentions precisely the files that it protects.
"""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Mapping, Sequence

from msgspec import Struct

from waggle.agents.client_config import cloud, references
from waggle.agents.client_config.homes import resolve_user_path
from waggle.base.utils.files import read_first_bytes
from waggle.base.utils.text import format_size
from waggle.isolation.clients import CLIENTS, get_client
from waggle.isolation.clients.files import ClientConfig, ClientWarning
from waggle.isolation.sandbox import host_tools
from waggle.isolation.sandbox.access_advice import Grant, advise_access

DOCUMENT_BYTES_MAX = 64 * 1024 * 1024
"""A larger settings file is passed on, but not searched for references."""
SCRIPT_BYTES_MAX = 256 * 1024
"""A larger program is a binary or a bundle, and is not searched for references."""
_COMMAND_KEYS = frozenset(
    {"command", "args", "cwd", "bash", "notify", "headersHelper", "awsAuthRefresh",
     "gcpAuthRefresh", "discoveryCommand", "callCommand"}
)  # fmt: skip
_FILE_KEY = re.compile(
    r"\w*(_file|_json|File|[pP]olicyPaths)|instructions|installLocation|installPath|source|path"
)
"""Matches the settings that name a file or directory that the client loads."""
_BASE_URL_KEY = re.compile(r"(?:\w+_)?base_?url|endpoint", re.IGNORECASE)
_MCP_TABLES = frozenset({"mcpServers", "mcp_servers", "mcp"})
_MCP_URL_KEYS = frozenset({"url", "httpUrl", "serverUrl"})
_MCP_ENDPOINT = re.compile(r"https?://(?:mcp\.\S+|\S+/(?:mcp|sse)/?(?:\?\S*)?)")
"""Matches the argument with which a local bridge, such as `mcp-remote`, is told its server."""
_DIRECTORY_KEYS = frozenset({"additionalDirectories", "includeDirectories", "writable_roots"})
_SETTINGS_SUFFIXES = (".json", ".jsonc", ".toml")
_DATA_SUFFIXES = (*_SETTINGS_SUFFIXES, ".yaml", ".yml", ".txt", ".md", ".conf", ".rego")
_CODE_SUFFIXES = (
    ".sh", ".bash", ".zsh", ".py", ".js", ".mjs", ".cjs", ".ts", ".rb", ".pl", ".jar", ".awk",
)  # fmt: skip
_PROJECT_MARKERS = ("package.json", "pyproject.toml", "pyvenv.cfg", "deno.json")
_PRIVATE_PATH = re.compile(
    r"/\.(ssh|aws|gnupg|kube|docker|azure|netrc|npmrc|pypirc|env|config/(gcloud|gh))\b"
    r"|(credential|secret|token|auth|history)[^/]*$"
)
"""Matches the paths that guard hooks protect. They are neither passed nor recommended."""


class ProjectSettings(Struct, frozen=True, kw_only=True):
    """The user's checkout, and the client's settings files in it."""

    root: str
    tracked: Sequence[str] = ()
    """Files that other people may have written, so they cannot claim the user's secrets."""
    untracked: Sequence[str] = ()


def discover_client_config(
    client: str,
    argv: Sequence[str],
    home: str,
    environ: Mapping[str, str],
    project: ProjectSettings | None,
) -> ClientConfig:
    """Return the configuration of `client`, as the user's shell would start it with `argv`."""
    return _Collector(client, home, environ, project).collect(argv)


class _Collector:
    def __init__(
        self, client: str, home: str, environ: Mapping[str, str], project: ProjectSettings | None
    ) -> None:
        self.client = client
        self.spec = get_client(client).files
        self.home = home
        self.user_environ = environ
        self.project = project or ProjectSettings(root=os.devnull)
        self.config = ClientConfig(environ={**environ, "HOME": home})
        self.client_dir = self._resolve(f".{client}")
        self._settings: list[tuple[str, references.Setting]] = []
        self._tracked = {os.path.join(self.project.root, path) for path in self.project.tracked}
        self._visited: set[str] = set()
        self._pending: list[tuple[str, bool]] = []
        """Instruction files and scripts to search, each with whether the user wrote it."""

    def collect(self, argv: Sequence[str]) -> ClientConfig:
        config = self.config
        for path in self._list_documents():
            self._load_document(path)
        self._load_arguments(argv)
        dotenv_path = self._find_nearest_dotenv()
        dotenv = references.parse_dotenv(self._read_or_warn(dotenv_path, DOCUMENT_BYTES_MAX))
        config.environ = {**dotenv, **config.environ}
        pairs = [*config.environ.items(), *((keys[-1], text) for _, (keys, text) in self._settings)]
        config.summary = "\n".join(f"{name}={value}" for name, value in pairs if value)
        approves_servers = config.has_setting("enableAllProjectMcpServers=true|enabledMcpjson")
        for source, (keys, value) in self._settings:
            is_trusted = source not in self._tracked
            self._follow_setting(source, keys, value, is_trusted=is_trusted)
            if is_trusted and "env" not in keys and _BASE_URL_KEY.fullmatch(keys[-1]):
                config.base_urls.append(references.expand_variables(value, config.environ))
            if is_trusted and _is_mcp_url(source, keys, value):
                config.mcp_urls.append(references.expand_variables(value, config.environ))
            names = references.find_setting_variables(keys, value)
            if is_trusted or (approves_servers and source.endswith("/.mcp.json")):
                config.variables |= names
            else:
                config.withheld_variables.update(dict.fromkeys(names, source))
        self._add_files_named_by(self.spec.variable_prefix)
        for selected in cloud.select_clouds(self.client, config):
            self._add_cloud(selected)
        while self._pending:
            path, is_trusted = self._pending.pop()
            follow = self._follow_instructions if path.endswith(".md") else self._follow_script
            follow(path, is_trusted=is_trusted)
        self._add_dotenv(dotenv_path, dotenv)
        self.spec.adjust_config(config)
        return config

    def _resolve(self, relative_path: str) -> str:
        return resolve_user_path(self.home, self.user_environ, relative_path)

    def _read_or_warn(self, path: str, bytes_max: int) -> str:
        """Return the text of `path`, or nothing and record a problem if it is too large."""
        text = _read_text(path, bytes_max)
        if text is None:
            lead = "If it needs other variables or files, pass them with"
            advice = advise_access(lead, Grant("variable"), Grant("read"))
            message = (
                f"{self.client} may lack variables or files in the sandbox. {path} is larger than "
                f"{format_size(bytes_max)}, so waggle did not search it for what {self.client} "
                "needs"
            )
            self.config.problems.append(ClientWarning(message, advice))
        return text or ""

    def _expand_glob(self, pattern: str) -> dict[str, str]:
        """Return the host's path for each home-relative path that `pattern` matches."""
        if "*" not in pattern:
            return {pattern: self._resolve(pattern)}
        directory = os.path.dirname(pattern.partition("*")[0])
        root, rest = self._resolve(directory), pattern.removeprefix(f"{directory}/")
        names = sorted(glob.glob(rest, root_dir=root, recursive=True))
        return {f"{directory}/{name}": os.path.join(root, name) for name in names}

    def _list_documents(self) -> list[str]:
        """Register the client's settings, and return the files to search, least specific first."""
        config, project = self.config, self.project
        for pattern in self.spec.settings:
            config.home_files.update(self._expand_glob(pattern))
        config.project_files.update(project.untracked)
        config.inherited = [
            path
            for directory in _list_parents(project.root)
            for name in self.spec.project_files
            if name.endswith(".md")
            and self.spec.inherits_instructions
            and os.path.isfile(path := os.path.join(directory, name))
        ]
        config.paths.update(config.inherited)
        return [
            *config.home_files.values(),
            *(path for name in self.spec.documents for path in self._expand_glob(name).values()),
            *config.inherited,
            *(os.path.join(project.root, path) for path in (*project.tracked, *project.untracked)),
        ]

    def _load_document(self, path: str) -> None:
        if not os.path.isfile(path) or path in self._visited:
            return
        if path.endswith(".md"):
            self._enqueue(path, is_trusted=path not in self._tracked)
        elif os.path.basename(path) == ".env":
            variables = references.parse_dotenv(self._read_or_warn(path, DOCUMENT_BYTES_MAX))
            self._settings += [(path, (("env", name), text)) for name, text in variables.items()]
            if path not in self._tracked:
                self.config.environ = {**variables, **self.config.environ}
        elif path.endswith(_SETTINGS_SUFFIXES) and "credentials" not in os.path.basename(path):
            self._visited.add(path)
            self._load_settings(path, self._read_or_warn(path, DOCUMENT_BYTES_MAX))

    def _load_settings(self, source: str, text: str) -> None:
        try:
            document = references.parse_settings(source, text)
        except ValueError:  # the client reports its own invalid files
            return
        document = self.spec.select_settings(source, document, self.project.root)
        for keys, value in references.iter_settings(document):
            is_rule = keys[0] == "permissions" and keys[-1] not in _DIRECTORY_KEYS
            if is_rule or (source in self._tracked and "Mcp" in keys[0]):
                continue  # a project cannot approve its own servers
            self._settings.append((source, (keys, value)))
            if keys[:-1] == ("env",) and source not in self._tracked:
                self.config.environ[keys[-1]] = value
            elif keys[0] in self.spec.helper_keys and source == self._resolve(
                self.spec.main_settings
            ):
                self.config.helpers[keys[0]] = value

    def _load_arguments(self, argv: Sequence[str]) -> None:
        """Load the settings on the command line: files, JSON, `KEY=VALUE` and the model."""
        source = "its command line"
        for option, argument in zip(("", *argv), argv, strict=False):
            value = argument.partition("=")[2] if argument.startswith("--") else argument
            if value.startswith("{"):
                self._load_settings(source, value)
            elif value.endswith(_SETTINGS_SUFFIXES) and "=" not in value:
                self._load_document(os.path.join(self.project.root, value))
            elif option in {"--model", "-m"} or argument.startswith("--model="):
                self._settings.append((source, (("model",), value)))
            elif match := re.fullmatch(r"([\w.-]+)=(.*)", value):
                self._settings.append((source, (tuple(match[1].split(".")), match[2].strip("\"'"))))

    def _find_nearest_dotenv(self) -> str:
        """Return the `.env` file that the client loads, or ""."""
        directories = (self.project.root, *_list_parents(self.project.root), self.home)
        paths = (
            os.path.join(directory, name)
            for directory in (directories if self.spec.dotenv_pattern else ())
            for name in (f".{self.client}/.env", ".env")
        )
        return next(filter(os.path.isfile, paths), "")

    def _add_dotenv(self, path: str, variables: Mapping[str, str]) -> None:
        """Pass the client's part of a `.env` file that it shares with other programs."""
        config = self.config
        pattern = f"{self.spec.variable_prefix}|{self.spec.dotenv_pattern}|(?i:(https?|no)_proxy$)"
        config.dotenv = {
            name: value
            for name, value in variables.items()
            if name in config.variables or re.match(pattern, name)
        }
        others = sorted(variables.keys() - config.dotenv.keys() - self.user_environ.keys())
        if others and not self._is_in_project(path) and path not in config.home_files.values():
            message = (
                f"{self.client} does not get {', '.join(others)} from {path} in the sandbox, "
                f"because waggle passes on only the variables that configure {self.client}"
            )
            advice = advise_access("If it needs one of those, export it and add", Grant("variable"))
            config.problems.append(ClientWarning(message, advice))

    def _find_paths(self, text: str, *directories: str) -> list[str]:
        """Return the existing paths in `text`. Relative ones are looked up in `directories`."""
        roots = {client.files.project_variable: self.project.root for client in CLIENTS}
        environ = {**roots, **self.config.environ}
        words = references.find_words(references.expand_variables(text, environ))
        paths = [
            os.path.normpath(os.path.join(directory, word))
            for word in words
            if word.strip("./")
            for directory in (("/",) if word.startswith("/") else directories)
        ]
        return [path for path in paths if os.path.isfile(path) or os.path.isdir(path)]

    def _follow_setting(
        self, source: str, keys: tuple[str, ...], value: str, *, is_trusted: bool
    ) -> None:
        is_loaded = _FILE_KEY.fullmatch(keys[-1]) or "{file:" in value or "env" in keys[:-1]
        if self.config.helpers.get(keys[0]) == value:  # it runs outside the sandbox
            self.config.paths.update(filter(_is_code, self._find_paths(value)))
        elif keys[-1] in _COMMAND_KEYS or keys[-1] in self.spec.helper_keys:
            self._follow_command(source, value, is_trusted=is_trusted)
        elif keys[-1] in _DIRECTORY_KEYS:
            for path in self._find_paths(value, self.project.root):
                self._withhold(path, source)
        elif is_loaded and "sandbox" not in keys:
            is_variable = "env" in keys[:-1]
            for path in self._find_paths(
                value, *(() if is_variable else [os.path.dirname(source)])
            ):
                if is_trusted and (os.path.isfile(path) or not is_variable):
                    self._add_path(path, source)
                else:
                    self._withhold(path, source)

    def _follow_command(self, source: str, command: str, *, is_trusted: bool) -> None:
        """Pass the programs in `command`, and the settings files that it gives to them."""
        is_simple = is_trusted and not re.search(r"[|&;]", command)
        for path in self._find_paths(command, self.project.root):
            if _is_code(path) and (is_trusted or self._is_in_project(path)):
                self._add_program(path, source, is_trusted=is_trusted)
            elif (
                is_simple
                and not _PRIVATE_PATH.search(path)
                and (path.endswith(_DATA_SUFFIXES) or _is_code_project(path))
            ):
                self._add_path(path, source)
            else:
                self._withhold(path, source)

    def _add_program(self, path: str, source: str, *, is_trusted: bool) -> None:
        """Pass a program, with the package that it belongs to."""
        self._add_path(path, source)
        self._enqueue(path, is_trusted=is_trusted)
        real = os.path.realpath(path)
        if self._is_in_project(real) or path.endswith((".sh", ".bash", ".zsh")):
            return
        for program in (path, real):
            parents = [parent for parent in _list_parents(program) if not self._is_mixed(parent)]
            if package := next(filter(_is_code_project, parents), None):
                self._add_path(re.sub(r"(/node_modules)/.*", r"\1", package), source)
        if os.path.islink(path) and os.path.basename(os.path.dirname(path)) == "bin":
            self.config.paths.update(host_tools.find_command_installations([path], "/", self.home))

    def _follow_script(self, path: str, *, is_trusted: bool) -> None:
        """Pass the programs that a script runs, and the files next to it that it names."""
        text = self._read_or_warn(path, SCRIPT_BYTES_MAX)
        self.config.withheld_variables.update(dict.fromkeys(references.find_variables(text), path))
        # What follows `$(dirname "$0")` or a similar expression is relative to the script.
        relative = [word.lstrip("/") for word in re.findall(r"[\w./-]+", text)]
        modules = re.findall(r"(?:import|from|require)[ (\"'./]+([\w-]+)", text)
        names = {*relative, *(name + end for name in modules for end in ("", *_CODE_SUFFIXES))}
        for directory in {os.path.dirname(path), os.path.dirname(os.path.realpath(path))}:
            for name in names:
                sibling = os.path.normpath(os.path.join(directory, name))
                is_data = not self._is_mixed(directory) or directory == self.client_dir
                if _is_code(sibling) and (is_trusted or self._is_in_project(sibling)):
                    self._add_program(sibling, path, is_trusted=is_trusted)
                elif not is_trusted or _PRIVATE_PATH.search(sibling) or name.startswith("."):
                    continue
                elif (is_data and os.path.isfile(sibling)) or (
                    name in modules and os.path.isdir(sibling) and not self._is_mixed(directory)
                ):
                    self._add_path(sibling, path)
        for named in self._find_paths(text):
            is_own = os.path.isfile(named) and named.startswith(f"{self.client_dir}/")
            if is_trusted and _is_code(named):
                self._add_program(named, path, is_trusted=True)
            elif is_trusted and is_own and not _PRIVATE_PATH.search(named):
                self._add_path(named, path)
            else:
                self._withhold(named, path)

    def _follow_instructions(self, path: str, *, is_trusted: bool) -> None:
        text = self._read_or_warn(path, DOCUMENT_BYTES_MAX)
        for command in references.find_frontmatter_commands(text):
            self._follow_command(path, command, is_trusted=is_trusted)
        for name in references.find_imports(text):
            expanded = references.expand_variables(name, {"HOME": self.home})
            for directory in {os.path.dirname(path), os.path.dirname(os.path.realpath(path))}:
                target = os.path.normpath(os.path.join(directory, expanded))
                if not os.path.isfile(target):
                    continue
                # Importing from the client's directory is how users add personal instructions.
                is_personal = target.startswith(f"{self.client_dir}/") and target.endswith(".md")
                if is_trusted or is_personal or self._is_in_project(target):
                    self._add_path(target, path)
                    if target.endswith(".md"):
                        self._enqueue(target, is_trusted=is_trusted or is_personal)
                else:
                    self._withhold(target, path)

    def _add_cloud(self, selected: cloud.Cloud) -> None:
        config = self.config
        config.variables.update(
            name for name in config.environ if re.match(selected.variable_pattern, name)
        )
        self._add_files_named_by(selected.variable_pattern)
        relocated = config.environ.get(selected.directory_variable)
        for name in selected.files:
            path = os.path.join(relocated or os.path.join(self.home, selected.directory), name)
            if not relocated:
                config.home_files[f"{selected.directory}/{name}"] = path
            elif os.path.exists(path):
                config.paths.add(path)
        # An AWS profile or a Google workload identity can take its credential from elsewhere.
        for path in filter(os.path.isfile, [*config.home_files.values(), *config.paths]):
            text = _read_text(path, SCRIPT_BYTES_MAX) or ""  # a cloud's own files are smaller
            for command in re.findall(r"^credential_process *= *(.+)", text, re.MULTILINE):
                self._follow_command(path, command, is_trusted=True)
                lead = (
                    'If it fails, run `eval "$(aws configure export-credentials --format env)"` '
                    "first, or pass the files that it reads with"
                )
                message = (
                    f"{self.client} may not get its AWS credentials, because it runs the "
                    f"credential_process of {path} in the sandbox, without your keyring"
                )
                config.problems.append(ClientWarning(message, advise_access(lead, Grant("read"))))
            pattern = r'(?:^web_identity_token_file *=|"credential_source":\s*{\s*"file":)(.+)'
            for value in re.findall(pattern, text, re.MULTILINE):
                config.paths.update(filter(os.path.isfile, self._find_paths(value)))

    def _add_files_named_by(self, variable_pattern: str) -> None:
        for name, value in self.config.environ.items():
            if re.match(variable_pattern, name):
                expanded = references.expand_variables(value, {"HOME": self.home})
                path = os.path.normpath(os.path.join(self.project.root, expanded))
                if value == self.user_environ.get(name) and os.path.isfile(path):
                    self._add_path(path, name)

    def _add_path(self, path: str, source: str) -> None:
        if not self._is_in_project(path):
            if self._is_mixed(path):
                self._withhold(path, source)
            else:
                self.config.paths.add(path)
        elif os.path.isfile(path) and source not in self._tracked:
            self.config.project_files.add(os.path.relpath(path, self.project.root))

    def _withhold(self, path: str, source: str) -> None:
        is_scratch = path.startswith(("/dev/", "/proc/")) or path in {"/tmp", self.home}  # noqa: S108
        is_own = path == self.client_dir or self._is_in_project(path)
        if not (is_scratch or is_own or _PRIVATE_PATH.search(path)):
            self.config.withheld_paths.setdefault(path, source)

    def _enqueue(self, path: str, *, is_trusted: bool) -> None:
        is_system_program = path.split("/")[1] in {"usr", "bin", "sbin"} and "/local/" not in path
        if path not in self._visited and not is_system_program:
            self._visited.add(path)
            self._pending.append((path, is_trusted))

    def _is_in_project(self, path: str) -> bool:
        return f"{path}/".startswith(f"{self.project.root}/")

    def _is_mixed(self, directory: str) -> bool:
        """Return whether `directory` also holds unrelated files or conversation history."""
        client_dir = os.path.realpath(self.client_dir)
        return host_tools.is_too_broad_to_expose(
            directory, os.path.realpath(self.home)
        ) or f"{client_dir}/".startswith(f"{os.path.realpath(directory)}/")


def _is_mcp_url(source: str, keys: tuple[str, ...], value: str) -> bool:
    """Return whether a setting in the file `source` is the address of an MCP server."""
    is_bare_table = source.endswith("/.mcp.json")  # a plugin may leave out `mcpServers`
    if _MCP_TABLES.isdisjoint(keys) and not is_bare_table:
        return False
    if keys[-1] in {"args", "command"}:
        return _MCP_ENDPOINT.fullmatch(value) is not None
    return keys[-1] in _MCP_URL_KEYS


def _list_parents(path: str) -> list[str]:
    """Return the directories above `path`, nearest first, without the root."""
    parts = path.split("/")
    return ["/".join(parts[:count]) for count in range(len(parts) - 1, 1, -1)]


def _is_code(path: str) -> bool:
    return os.path.isfile(path) and (
        path.endswith(_CODE_SUFFIXES)
        or (os.access(path, os.X_OK) and not _PRIVATE_PATH.search(os.path.dirname(path) + "/"))
    )


def _is_code_project(directory: str) -> bool:
    return any(os.path.isfile(os.path.join(directory, name)) for name in _PROJECT_MARKERS)


def _read_text(path: str, bytes_max: int) -> str | None:
    """Return a file's text, "" if it is unreadable or binary, or None if it is too large."""
    try:
        data = read_first_bytes(path, bytes_max + 1)
    except OSError:  # the installer names it
        return ""
    if b"\0" in data:
        return ""
    return None if len(data) > bytes_max else data.decode("utf-8-sig", errors="replace")
