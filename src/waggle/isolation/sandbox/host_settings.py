"""The settings of the user's package and version managers, and the part of them that a run gets.

The setup command gets them whole. Agents and tests get them without credentials.
"""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping

from msgspec import Struct

from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import write_file
from waggle.isolation.catalog.tools import TOOLS, Syntax
from waggle.isolation.clients import CLIENTS
from waggle.isolation.sandbox import forge_tokens, host_tools, redaction, variables
from waggle.isolation.sandbox.policy import SandboxPolicy, deny_all_keys

SETTINGS_BYTES_MAX = 1024 * 1024
"""A larger file is not searched for credentials, so it is withheld whole."""
_FILE_VARIABLES = {
    name: syntax
    for tool in TOOLS.values()
    for syntax, names in tool.file_variables.items()
    for name in names
}
_VARIABLE_REFERENCE = re.compile(r"\$\{?(?:env\.)?([A-Za-z_]\w*)")
_PATH_SETTING = re.compile(
    r"(?:(?:ca|cert|key)_?file(?:path)?|cainfo|cert|ssl_verify|truststore|find-links"
    r"|local-registry|directory)"
    r"[\"']?\s*[=:\s][\s\[\"']*(~?/[^\s\"',]+)|file://(/[^\s\"',<]+)",
    re.IGNORECASE,
)
"""Matches a setting that names a certificate or a local source of packages."""
_GIT_TRANSPORT_SETTING = re.compile(
    r"http\.(?:.+\.)?(?:sslcainfo|sslcapath|sslverify|sslversion|sslcipherlist|sslbackend|version"
    r"|proxy|proxyauthmethod|proxysslcainfo|followredirects)|url\.https?://.+\.insteadof"
)
_GIT_HEADER_SETTING = re.compile(r"http\.(?:.+\.)?extraheader")
"""Matches the headers that git sends, which usually hold a token."""


class SettingsFile(Struct, frozen=True, kw_only=True):
    """One of the user's settings files."""

    location: host_tools.Location
    syntax: Syntax
    original: str
    text: str | None
    """What the run gets to see, or None if it gets nothing."""
    secrets: tuple[str, ...]

    @property
    def is_redacted(self) -> bool:
        return self.text != self.original


class HostSettings:
    """The user's settings files and variables, as a run with the given `policy` gets them."""

    def __init__(
        self, repository: Repository, home: str, environ: Mapping[str, str], policy: SandboxPolicy
    ) -> None:
        self.repository = repository
        self.home = home
        self.environ = environ
        self.policy = policy

    def read_files(self) -> list[SettingsFile]:
        """Return the settings files. They are read each time, as the user may log in any time."""
        granted = [
            os.path.realpath(path) for path in (*self.policy.readable, *self.policy.writable)
        ]
        repo_root = os.path.realpath(self.repository.work_tree or os.devnull)
        files = []
        for location, syntax in dict(self._iter_locations()).items():
            original = _read_text(location.path)
            if original is None:
                continue
            real = os.path.realpath(location.path)
            if host_tools.is_within(real, [repo_root]):
                continue
            is_too_large = len(original) > SETTINGS_BYTES_MAX
            redacted = redaction.redact_settings(original, syntax) if not is_too_large else None
            text, secrets = (redacted.text, redacted.secrets) if redacted else (None, ())
            if host_tools.is_within(real, granted):
                text, secrets = original, ()
            elif self.policy.registry_credentials and syntax != "shell":
                text = original
            files.append(
                SettingsFile(
                    location=location, syntax=syntax, original=original, text=text, secrets=secrets
                )
            )
        return files

    def _iter_locations(self) -> Iterator[tuple[host_tools.Location, Syntax]]:
        inherited = [group for tool in TOOLS.values() for group in tool.inherited_files.items()]
        others = [group for tool in TOOLS.values() for group in tool.settings_files.items()]
        for syntax, names in (*inherited, *others):
            for name in names:
                yield from ((location, syntax) for location in self._expand_name(name))
        directory = os.path.realpath(self.repository.work_tree or os.sep)
        while directory != (directory := os.path.dirname(directory)):
            for syntax, names in inherited:
                for name in names:
                    yield host_tools.Location(os.path.join(directory, name)), syntax
        for name, value in self.environ.items():
            path = self._expand_home(value)
            if name.upper() in _FILE_VARIABLES and os.path.isabs(path):
                yield host_tools.Location(path), _FILE_VARIABLES[name.upper()]

    def _expand_name(self, name: str) -> Iterator[host_tools.Location]:
        """Yield the locations of a settings file, whose base name may be a glob."""
        for location in host_tools.list_locations(name, self.home, self.environ):
            directory, pattern = os.path.split(location.path)
            if "*" in pattern:
                yield from map(location.get_sibling, sorted(glob.glob(pattern, root_dir=directory)))
            else:
                yield location

    def _expand_home(self, path: str) -> str:
        return self.home + path[1:] if path.startswith("~/") else path

    def find_named_paths(self, files: list[SettingsFile], env: Mapping[str, str]) -> list[str]:
        """Return the certificates and package directories that `files` and `env` refer to."""
        texts = [file.text or "" for file in files if file.syntax != "shell"]
        texts += [value for name, value in env.items() if variables.is_registry_variable(name)]
        paths = [match[1] or match[2] for text in texts for match in _PATH_SETTING.finditer(text)]
        paths += [
            env.get(name.replace("KEY", "VALUE"), "")
            for name, key in env.items()
            if name.startswith("GIT_CONFIG_KEY_") and key.endswith(("sslcainfo", "sslcapath"))
        ]
        return [
            path
            for path in dict.fromkeys(map(self._expand_home, paths))
            if os.path.isabs(path)
            and os.path.exists(path)
            and (self.policy.registry_credentials or not host_tools.has_private_key(path))
        ]

    def build_env(
        self,
        environ: Mapping[str, str],
        is_key_allowed: Callable[[str], bool] = deny_all_keys,
        *,
        network: bool,
    ) -> dict[str, str]:
        """Return the variables of `environ` that a program gets."""
        credentials = self._list_credential_variables() if self.policy.registry_credentials else ()
        env = {
            **variables.filter_variables(
                environ, lambda name: name in credentials or is_key_allowed(name), network=network
            ),
            **(self._build_git_transport_env() if network else {}),
            **{name: environ[name] for name in self.policy.variables if name in environ},
        }
        if self.policy.withholds_forge_tokens:
            return forge_tokens.remove_tokens(env, self.environ)
        return env

    def _list_credential_variables(self) -> set[str]:
        """Return the variables of package managers, and those that their settings refer to.

        A project's files are read from the user's working tree, so a candidate cannot add a name.
        """
        root = self.repository.work_tree or os.devnull
        texts = [file.original for file in self.read_files() if file.syntax != "shell"]
        texts += [
            _read_text(os.path.join(root, name)) or ""
            for tool in TOOLS.values()
            for name in tool.project_files
        ]
        named = {name for text in texts for name in _VARIABLE_REFERENCE.findall(text)}
        return {
            name for name in self.environ if name in named or variables.is_registry_variable(name)
        }

    def _read_git_transport_settings(self) -> list[tuple[str, str]]:
        """Return git's settings for HTTP in order. A key such as `insteadOf` can repeat.

        Headers from the repository's own configuration are left out: CI systems keep the token
        that can push to the project there.
        """
        settings = []
        for scope, _, key, value in Git(self.repository.git_dir).list_config():
            gets_headers = self.policy.registry_credentials and scope in {"system", "global"}
            if _GIT_TRANSPORT_SETTING.fullmatch(key) or (
                gets_headers and _GIT_HEADER_SETTING.fullmatch(key)
            ):
                settings.append((key, "true" if value is None else value))
        return settings

    def _build_git_transport_env(self) -> dict[str, str]:
        """Return variables with git's proxy, certificates and mirrors, which installers need."""
        settings = self._read_git_transport_settings()
        env: dict[str, str] = {}
        for n, (key, value) in enumerate(settings):
            kept = key if self.policy.registry_credentials else redaction.redact_value(key)[0]
            env |= {f"GIT_CONFIG_KEY_{n}": kept, f"GIT_CONFIG_VALUE_{n}": value}
        return {**env, "GIT_CONFIG_COUNT": str(len(settings))} if settings else {}

    def list_setup_secrets(self) -> set[str]:
        """Return the secrets that the setup command gets and tests do not."""
        secrets = {secret for file in self.read_files() for secret in file.secrets}
        for key, value in self._read_git_transport_settings():
            secrets.update(redaction.redact_value(f"{key} {value}")[1])
            if _GIT_HEADER_SETTING.fullmatch(key):
                secrets.update((value, *value.partition(":")[2].split()[-1:]))
        for_tests = variables.filter_variables(self.environ, deny_all_keys, network=False)
        for name, value in self.build_env(self.environ, network=True).items():
            if name not in self.policy.variables and for_tests.get(name) != value:
                secrets.update(redaction.redact_value(value)[1])
                if name in self.environ and variables.is_secret_variable(name, value):
                    secrets.update((value, f"{name}={value}", value.rpartition(":")[2]))
                    secrets.update(redaction.redact_settings(value, "credentials").secrets)
        return secrets


def find_client_settings(root: str, ignored_paths: Iterable[str]) -> list[str]:
    """Return the clients' settings files among `ignored_paths`, which may name their directory."""
    paths = set()
    for path in ignored_paths:
        for name in (name for client in CLIENTS for name in client.files.secret_files):
            if f"/{path}".endswith(f"/{name}"):
                paths.add(os.path.join(root, path))
            elif os.path.basename(path) == os.path.dirname(name):
                paths.add(os.path.join(root, path, os.path.basename(name)))
    return sorted(filter(os.path.isfile, paths))


def _read_text(path: str) -> str | None:
    """Return the start of a regular file, or None if it is missing or unreadable."""
    if not os.path.isfile(path):
        return None
    try:
        with open(path, encoding="utf-8-sig", errors="surrogateescape", newline="") as file:
            return file.read(SETTINGS_BYTES_MAX + 1)
    except OSError:  # the user's own tools cannot read it either
        return None


def write_redacted_copy(file: SettingsFile, path: str) -> None:
    """Write what a run may see of `file` to `path`."""
    os.makedirs(os.path.dirname(path), exist_ok=True)
    write_file(path, (file.text or "").encode(errors="surrogateescape"))
