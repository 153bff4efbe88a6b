"""The secrets that this device uses: values in its environment and its `.env` files.

No pattern can recognize a password. But a password that is about to leak in an entry is usually one
that was given to the program or the project on this device, so everything appended is checked
against these values. A variable is considered secret because of its name (`DB_PASSWORD`, `apiKey`)
or because it is a URL with a password, and only if its value is not an ordinary word.

Every append is checked, so a directory or file is reread only if it has changed.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping

SECRET_CHARS_MIN = 8
"""A shorter value could appear in any text by chance."""
WORD_CHARS_MAX = 16
"""A purely alphabetic word shorter than this is not a secret."""
FILE_BYTES_MAX = 64 * 1024
"""Only this much of a `.env` file is read."""
FILES_MAX = 32
"""The most `.env` files that are read, starting with those at the root of the working tree."""
HEADERS_SUFFIX = "_CUSTOM_HEADERS"
"""A variable with such a name holds HTTP headers for a model's server, which may be credentials."""

_SECRET_SUFFIXES = (
    "KEY", "TOKEN", "SECRET", "PASSWORD", "PASSWD", "PASSPHRASE", "PASS", "PWD", "CREDENTIAL",
    "AUTH", "COOKIE", "DSN",
)  # fmt: skip
"""A word in a variable's name that ends with one of these indicates a secret."""
_HARMLESS_SUFFIXES = (
    "ALGORITHM", "DIR", "DOMAIN", "EMAIL", "FILE", "HOST", "ISSUER", "LENGTH", "LIMIT", "METHOD",
    "MODE", "MODEL", "NAME", "PATH", "PORT", "PREFIX", "PROVIDER", "REGION", "SOCK", "TTL", "TYPE",
    "USER", "USERNAME", "VERSION",
)  # fmt: skip
"""A name that ends with one of these describes something other than the secret."""
_EFFECT_KEY_VARIABLE = "WAGGLE_KEY"
"""`waggle once` sets it to a key that is in the log already, and its command may call waggle."""
_SAMPLE_FILE_SUFFIXES = (".example", ".sample", ".template", ".dist", ".defaults")
"""The suffixes of `.env` files that are published as templates."""
_PLACEHOLDERS = ("example", "changeme", "change-me", "change_me", "your", "dummy", "placeholder")


def is_secret_name(name: str) -> bool:
    """Return whether a variable's name indicates that its value is a secret."""
    name_parts = name.upper().replace("-", "_").replace(".", "_").strip("_").split("_")
    if name_parts[-1] in _HARMLESS_SUFFIXES or "PUBLIC" in name_parts:
        return False
    stems = (word.rstrip("0123456789") for word in name_parts)
    return any(
        word.endswith(_SECRET_SUFFIXES) or word.removesuffix("S").endswith(_SECRET_SUFFIXES)
        for word in stems
    )


def looks_random(value: str) -> bool:
    """Return whether a value is too long and varied to be a word, path or placeholder."""
    if (
        len(value) < SECRET_CHARS_MIN
        or len(set(value)) < 5
        or value[0] in "/.~$<{%"
        or "://" in value
    ):
        return False
    if any(map(str.isspace, value)) or not any(map(str.isalpha, value)):
        return False
    if len(value) < 32 and any(word in value.lower() for word in _PLACEHOLDERS):
        return False
    is_address = value.count("@") == 1 and "." in value.partition("@")[2]
    mixed = any(map(str.isdigit, value)) or (
        len(value) >= 12 and any(c in "!#$%^&*+=?" for c in value)
    )
    return mixed and not is_address


class LocalSecrets:
    """This device's secret values, reloaded whenever they may have changed."""

    __slots__ = ("_cached_files", "_cached_listing", "_environ_secrets", "_work_tree")

    def __init__(self, work_tree: str | None, environ: Mapping[str, str]) -> None:
        """Collect the secrets in `environ`. `work_tree` is None for a bare repository."""
        self._work_tree = work_tree
        variables = (item for item in environ.items() if item[0] != _EFFECT_KEY_VARIABLE)
        self._environ_secrets = dict(_select_secrets(variables))
        self._cached_listing: tuple[int, list[str]] = (-1, [])
        self._cached_files: dict[str, tuple[int, int, dict[str, str]]] = {}

    def get_variable_names_by_secret(self) -> dict[str, str]:
        """Return each secret value, mapped to the name of its variable."""
        secrets = dict(self._environ_secrets)
        for path in self._list_env_paths():
            secrets.update(self._read_env_file_secrets(path))
        return secrets

    def _list_env_paths(self) -> list[str]:
        """Return the `.env` files in the root of the working tree and its direct subdirectories."""
        try:
            mtime_ns = os.stat(self._work_tree or "").st_mtime_ns
            if mtime_ns != self._cached_listing[0]:
                self._cached_listing = (
                    mtime_ns,
                    list(_find_env_files(self._work_tree or ""))[:FILES_MAX],
                )
        except OSError:  # no program can get secrets from a missing or unreadable working tree
            return []
        return self._cached_listing[1]

    def _read_env_file_secrets(self, path: str) -> dict[str, str]:
        try:
            file_stat = os.stat(path)
            size, mtime_ns, secrets = self._cached_files.get(path, (-1, -1, {}))
            if (size, mtime_ns) != (file_stat.st_size, file_stat.st_mtime_ns):
                with open(path, encoding="utf-8", errors="replace") as file:
                    secrets = dict(_select_secrets(parse_env_file(file.read(FILE_BYTES_MAX))))
                self._cached_files[path] = file_stat.st_size, file_stat.st_mtime_ns, secrets
        except OSError:  # likewise for a missing or unreadable file
            return {}
        return secrets


def _find_env_files(work_tree: str) -> Iterator[str]:
    subdirs = []
    for entry in os.scandir(work_tree):
        if (
            entry.name.startswith(".env")
            and not entry.name.endswith(_SAMPLE_FILE_SUFFIXES)
            and entry.is_file()
        ):
            yield entry.path
        elif not entry.name.startswith(".") and entry.is_dir(follow_symlinks=False):
            subdirs.append(entry.path)
    for directory in subdirs:
        for name in (".env", ".env.local"):
            path = os.path.join(directory, name)
            if os.path.isfile(path):
                yield path


def parse_env_file(text: str) -> Iterator[tuple[str, str]]:
    """Yield the `(name, value)` pairs in the text of a `.env` file."""
    for line in text.splitlines():
        name, separator, value = line.strip().removeprefix("export ").partition("=")
        if separator and not name.startswith("#"):
            value = value.strip()
            closing_quote = value[:1] in {'"', "'"} and value.find(value[0], 1)
            yield (
                name.strip(),
                value[1:closing_quote] if closing_quote else value.partition(" #")[0].strip(),
            )


def parse_headers(text: str) -> dict[str, str]:
    """Return the `Name: value` lines of `text`. Like Anthropic's SDK, ignore other lines."""
    lines = (line.partition(":") for line in text.split("\n"))
    return {name.strip().lower(): value.strip() for name, colon, value in lines if colon}


def _select_secrets(variables: Iterable[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """Yield `(value, name)` for each variable that holds a secret."""
    for name, value in variables:
        if name.endswith(HEADERS_SUFFIX):
            for header, text in parse_headers(value).items():
                if not header.upper().endswith((*_HARMLESS_SUFFIXES, "BETA")):
                    yield from ((word, name) for word in text.split() if looks_random(word))
        elif "://" in value:
            _, _, password = value.partition("://")[2].rpartition("@")[0].partition(":")
            if looks_random(password):
                yield password, name
        elif is_secret_name(name) and looks_random(value):
            yield value, name
