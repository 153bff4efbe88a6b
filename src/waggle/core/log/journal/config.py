"""The store's config.toml: a few settings with defaults, read when the store is opened."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping, Sequence
from typing import Any, Literal, get_args, get_origin

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.locate import LOG_REF_PREFIX
from waggle.base.git.table_dirs import is_table_name
from waggle.base.utils import local_files
from waggle.base.utils.clock import CONTENT_BYTES_HARD_MAX, CONTENT_BYTES_MAX
from waggle.base.utils.files import decode_text, read_file, write_private_file
from waggle.base.utils.ids import is_replica_id, validate_space_name
from waggle.base.utils.parsing import (
    InputLimitError,
    parse_toml,
    prepare_type,
    read_limited,
)
from waggle.core.log.journal.identity import is_race_agent
from waggle.core.log.journal.journal import Journal

CONFIG_BYTES_MAX = 256 * 1024
"""The maximum size of a settings file in the store."""
REMOTE_VARIABLE = "WAGGLE_REMOTE"
"""The variable that chooses the log's remote for one process, in place of `remotes`."""
REMOTES_ARE_EXPLICIT = "remotes are explicit"
"""The journal's note that an empty `remotes` means no remote, as in every store after 0.38.1.

It is not in the file, because people replace that with one of their own.
"""
LOCAL_ONLY = "local_only"
"""A setting of versions up to 0.38.1; see remote_upgrade.py."""
# Compiled only when needed: every command imports this module, and few stores use these settings.
_PUBLIC_KEY_PATTERN = r"(ssh-ed25519 [A-Za-z0-9+/]{68})(?:\s|$)"
_REF_PREFIX_PATTERN = r"refs(/[A-Za-z0-9_][A-Za-z0-9_-]*)+"


class Config(Struct, frozen=True, kw_only=True):
    """The settings of one store."""

    operators: tuple[str, ...] = ()
    """The public keys (`ssh-ed25519 AAAA...`) of the operators whose decisions are accepted."""
    content_bytes_max: int = CONTENT_BYTES_MAX
    """The maximum size of a file in a candidate."""
    remotes: tuple[str, ...] = ()
    """The names or URLs of the git remotes that a person has chosen for the log."""
    remote_urls: Mapping[str, tuple[str, ...]] = {}
    """The URLs that each named remote had when it was chosen, without credentials."""
    sync_after_write: bool = False
    """Whether a command by which a person adds or decides something then syncs once."""
    spaces: tuple[str, ...] = ()
    """The spaces that `waggle sync` and `waggle up` sync. The default is all local spaces."""
    prefix: str = LOG_REF_PREFIX
    """The ref prefix for logs on remotes. Use `refs/heads/waggle` if a host allows only branches.
    """
    unpushed: Literal["hold", "publish"] = "hold"
    """Whether candidates based on unpushed commits are held back or published with them."""
    trust: Literal["first_use", "listed"] = "first_use"
    """Whether all valid logs are accepted, or only those of explicitly trusted replicas."""
    trusted: tuple[str, ...] = ()
    """With `listed`, further replicas whose logs are accepted.

    This does not make their results trusted, which takes a decision of the operator.
    """
    project: str = ""
    """The project id for live sync, in hex. If empty, it is derived from the root commit."""
    mcp_commands: bool = False
    """Whether MCP clients may have `check` run commands other than the task's tests."""
    live: Mapping[str, object] = {}
    """The `[live]` table, with the settings for live sync (sync/zenoh.py)."""
    ledger: Mapping[str, str] = {}
    """The ledger's location `at`, if separate from the logs, and etcd options (etcd_backend.py)."""
    unknown: tuple[str, ...] = ()
    """Not a setting: the names in the file that this version does not recognize."""

    @property
    def ignored(self) -> tuple[str, ...]:
        """The `unknown` names that have no effect. `local_only` has one, through its upgrade."""
        return tuple(name for name in self.unknown if name != LOCAL_ONLY)


def parse_operator_key(text: str) -> str:
    """Return an operator's public key without its comment, or raise ValueError."""
    match = re.match(_PUBLIC_KEY_PATTERN, text.strip())
    if not match:
        raise ValueError(f"{text!r} is not a public key of the form `ssh-ed25519 AAAA...`")
    return match[1]


def is_upgraded(settings: Config, journal: Journal) -> bool:
    """Return whether `settings` say where the log goes, and do not rely on an earlier default."""
    return LOCAL_ONLY not in settings.unknown and bool(journal.get_meta(REMOTES_ARE_EXPLICIT))


def get_remote_variable(environ: Mapping[str, str], space_name: str) -> str:
    """Return the remote in WAGGLE_REMOTE, or "". It applies neither to agents nor to tables."""
    if is_race_agent(environ) or is_table_name(space_name):
        return ""
    return environ.get(REMOTE_VARIABLE, "").strip()


def load_config(store_dir: str) -> Config:
    """Read the store's settings. Raise `invalid`, describing the problem, if they are wrong."""
    path = local_files.CONFIG.get_path(store_dir)
    try:
        with open(path, "rb") as file:
            text = decode_text(read_limited(file, CONFIG_BYTES_MAX))
        return _build_config(parse_toml(text))
    except FileNotFoundError:
        return Config()
    except OSError as error:
        raise WaggleError(
            "environment",
            f"cannot read {path}: {error.strerror}",
            "Run waggle as the user who ran `waggle init`, or use your own clone.",
        ) from error
    except InputLimitError as error:
        raise WaggleError("invalid", f"{path}: {error}", "Correct the file.") from error
    except ValueError as error:  # invalid TOML, UTF-8 or settings
        raise WaggleError("invalid", f"{path}: {error}", "Correct that line.") from error


def _build_config(settings: Mapping[str, object]) -> Config:
    """Build a validated Config from a parsed table, or raise ValueError."""
    unknown_names = find_unknown_settings(settings, Config)
    config = convert_settings_to_struct({**settings, "unknown": unknown_names}, Config)
    return _validate_and_normalize_config(config)


def find_unknown_settings(
    settings: Mapping[str, object], struct_type: type[Struct]
) -> tuple[str, ...]:
    """Return the unrecognized names in `settings`, which are misspelled or from a newer version."""
    known_names = set(struct_type.__struct_fields__) - {"unknown"}
    return tuple(sorted(settings.keys() - known_names))


def format_unknown_settings(names: Sequence[str]) -> str:
    """Return a warning that the settings in `names` are ignored."""
    return (
        f"This version of waggle does not recognize {', '.join(map(repr, names))}, and ignores "
        "what it does not know. Check the spelling, or upgrade waggle."
    )


def convert_settings_to_struct[S: Struct](
    settings: Mapping[str, object], struct_type: type[S]
) -> S:
    """Convert a table to `struct_type`, or raise ValueError that describes the allowed values."""
    try:
        return msgspec.convert(settings, prepare_type(struct_type))
    except msgspec.ValidationError as error:
        from typing import get_type_hints  # imported lazily: settings are rarely wrong

        hints = get_type_hints(struct_type)
        for name in settings.keys() & hints.keys():
            try:
                msgspec.convert(settings[name], prepare_type(hints[name]))
            except msgspec.ValidationError:
                value_text = json.dumps(settings[name], default=str, ensure_ascii=False)
                allowed = _describe_allowed_values(hints[name])
                raise ValueError(f"{name} is {value_text}, but must be {allowed}") from error
        raise


_TYPE_DESCRIPTIONS = {
    bool: "true or false",
    int: "an integer",
    str: "a quoted string",
    tuple: 'a list of strings, such as ["one", "two"]',
}


def _describe_allowed_values(hint: Any) -> str:  # noqa: ANN401 - any type annotation
    """Describe the values that a setting of type `hint` can have."""
    if get_origin(hint) is Literal:
        return " or ".join(json.dumps(choice) for choice in get_args(hint))
    base_type = get_origin(hint) or hint
    if type(None) in get_args(hint):  # an optional setting
        base_type = get_args(hint)[0]
    return _TYPE_DESCRIPTIONS.get(base_type, "a table")


def _validate_and_normalize_config(config: Config) -> Config:
    """Return `config` with comments stripped from its keys, or raise ValueError."""
    if not 0 < config.content_bytes_max <= CONTENT_BYTES_HARD_MAX:
        raise ValueError(
            f"content_bytes_max must be between 1 and {CONTENT_BYTES_HARD_MAX}; git hosts reject "
            "files of 100 MB"
        )
    if config.prefix != LOG_REF_PREFIX and not re.fullmatch(_REF_PREFIX_PATTERN, config.prefix):
        raise ValueError(
            f"prefix {config.prefix!r} is not a valid ref prefix, such as refs/heads/waggle"
        )
    for table, names in (("live", config.live), ("ledger", config.ledger)):
        for name in names.keys() & set(Config.__struct_fields__):  # appended to the file
            raise ValueError(f"{name} is inside the table [{table}]; move it above all tables")
    for space in config.spaces:
        try:
            validate_space_name(space)
        except WaggleError as error:
            raise ValueError(f"spaces: {error.message}") from error
    for replica in config.trusted:
        if not is_replica_id(replica):
            raise ValueError(f"trusted: {replica!r} is not a device id (32 hex digits)")
    return msgspec.structs.replace(
        config, operators=tuple(map(parse_operator_key, config.operators))
    )


def update_config(store_dir: str, **changes: Any) -> None:  # noqa: ANN401 - settings have various types
    """Change settings in the file, preserving everything else, including comments.

    Raise `invalid` if the result would not be a valid configuration.
    """
    path = local_files.CONFIG.get_path(store_dir)
    if not os.path.exists(path):
        save_config(store_dir, msgspec.structs.replace(Config(), **changes))
        if "ledger" not in changes:  # a new file has no such table
            return
    import tomlkit

    document = tomlkit.parse(decode_text(read_file(path)))
    try:
        _build_config({**document.unwrap(), **changes})
    except ValueError as error:
        raise WaggleError("invalid", str(error), "Use a different value.") from error
    for name, value in changes.items():
        if name == "remote_urls":  # as a table, it would swallow settings that are appended
            document[name] = tomlkit.inline_table()
            document[name].update({remote: list(urls) for remote, urls in value.items()})
        elif isinstance(value, dict):
            document[name] = value
        else:
            document[name] = list(value)
    write_private_file(path, tomlkit.dumps(document))


def remove_outdated_comments(store_dir: str) -> None:
    """Remove what earlier versions wrote into the file about `origin` and `local_only`."""
    path = local_files.CONFIG.get_path(store_dir)
    text = decode_text(read_file(path)) if os.path.exists(path) else ""
    updated = text.replace(" that `waggle sync` uses. Default: origin.", " to which the log goes.")
    updated = re.sub(
        r"# Uncomment this to keep the log .*\n(# local_only = true\n)?\n?", "", updated
    )
    if updated != text:
        write_private_file(path, updated)


def remove_local_only(store_dir: str, *, has_local_effects: bool) -> bool:
    """Remove `local_only` from the file, and return whether it was on.

    If it was, the settings that it switched off become comments, so that they stay off. It
    also kept the ledger in this repository, which stays in use if it `has_local_effects`.
    """
    import tomlkit

    path = local_files.CONFIG.get_path(store_dir)
    document = tomlkit.parse(decode_text(read_file(path)))
    settings = document.unwrap()
    was_on = settings.get(LOCAL_ONLY, False) is not False
    document.pop(LOCAL_ONLY, None)
    if was_on and has_local_effects:
        document["ledger"] = {"at": "this repository", **settings.get("ledger", {})}
    disabled = {name: settings[name] for name in ("remotes", "live") if settings.get(name)}
    comments = ""
    if was_on and disabled:
        document["remotes"] = []
        document["live"] = {}
        lines = ["`local_only` had switched these off:", *tomlkit.dumps(disabled).splitlines()]
        comments = "".join(f"\n# {line}".rstrip(" ") for line in lines) + "\n"
    write_private_file(path, tomlkit.dumps(document) + comments)
    return was_on


def save_config(store_dir: str, config: Config) -> None:
    """Write a new config file, or raise `invalid` if `config` is not valid."""
    try:
        _validate_and_normalize_config(config)
    except ValueError as error:
        raise WaggleError("invalid", str(error), "Use a different value.") from error
    remote_urls = ", ".join(
        f"{_format_toml_value(name)} = {_format_toml_value(urls)}"
        for name, urls in config.remote_urls.items()
    )
    text = f"""\
# Settings for this waggle store.

# The public keys of the operators whose decisions are accepted.
operators = {_format_toml_value(config.operators)}

# The maximum size of a file in a candidate, in bytes.
content_bytes_max = {config.content_bytes_max}

# The names or URLs of the git remotes to which the log goes. With none, it stays on this device.
remotes = {_format_toml_value(config.remotes)}
# Their URLs when you chose them. waggle writes this, and stops syncing if a URL changes.
remote_urls = {{{remote_urls}}}

# Uncomment this to sync after each command by which you add or decide something, so that your other
# devices get it without `waggle sync`.
# sync_after_write = true

# The spaces that `waggle sync` and `waggle up` sync. Default: all spaces in this store.
spaces = {_format_toml_value(config.spaces)}

# The ref prefix for logs on remotes. Use refs/heads/waggle if the host allows only branches.
prefix = {_format_toml_value(config.prefix)}

# What to do with candidates that are based on commits you have not pushed. "hold" keeps their files
# on this device until you push those commits. "publish" lets `waggle sync` push all of them.
unpushed = {_format_toml_value(config.unpushed)}

# Which logs are accepted: "first_use" (every valid log) or "listed" (only devices that are in the
# list below or were added with `waggle members trust`).
trust = {_format_toml_value(config.trust)}
trusted = {_format_toml_value(config.trusted)}

# The id of this project for live sync, in hex. Default: derived from the root commit.
project = {_format_toml_value(config.project)}

# Whether MCP clients may have `check` run commands other than the task's tests.
mcp_commands = {_format_toml_value(config.mcp_commands)}

# Live sync (`waggle up`). By default it reaches only this user's clones on this machine.
# To reach other machines, set discover = true, or listen = ["tls/0.0.0.0:7447"] and
# connect = ["tls/HOST:7447"], with the paths ca, certificate and key. Over tcp without
# certificates, anyone who can reach a sync daemon can write and vote, so that needs open = true.
[live]
"""
    text += "".join(
        f"{name} = {_format_toml_value(value)}\n" for name, value in config.live.items()
    )
    write_private_file(local_files.CONFIG.get_path(store_dir), text)


def _format_toml_value(value: object) -> str:
    """Format a string, number, boolean or list as TOML, which matches JSON except for DEL."""
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
