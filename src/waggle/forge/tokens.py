"""Finds the user's token for a forge, and never offers it to a host that it is not meant for."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from functools import cache, partial
from urllib.parse import urlsplit

from waggle.base.utils.process import run_process
from waggle.forge.errors import ForgeError
from waggle.forge.model import ForgeLocation
from waggle.isolation.sandbox.forge_tokens import (
    COMMAND_VARIABLE,
    FILE_VARIABLE,
    OWN_TOKEN_VARIABLE,
    TOKEN_VARIABLES,
)

TOKEN_VARIABLE = OWN_TOKEN_VARIABLE
HOST_VARIABLE = "WAGGLE_FORGE_HOST"
"""Names the host that the token is for, if that is not the remote's."""
CLI_TIMEOUT_S = 30
_FRAGMENT_CHARS_MIN = 12
"""Longer than the prefixes that all tokens of a kind share, such as `github_pat_`."""


class Token:
    """A secret and the place where it was found. Printing it shows only the place."""

    __slots__ = ("_reload", "secret", "source")

    def __init__(
        self,
        secret: str,
        source: str = TOKEN_VARIABLE,
        reload: Callable[[], Token | None] = lambda: None,
    ) -> None:
        self._reload = reload
        self.secret = secret.strip()
        self.source = source
        if not self.secret or not all("!" <= char <= "~" for char in self.secret):
            raise ForgeError(
                "bad_token",
                f"the token from {source} is empty or contains spaces or other invalid "
                "characters, so the forge was not contacted",
                "Copy the token again, without any text around it.",
            )

    def __repr__(self) -> str:
        return f"<token from {self.source}>"

    def renew(self) -> bool:
        """Read the secret from its source again, and return whether it has changed."""
        rejected = self.secret
        self.secret = (self._reload() or self).secret
        return self.secret != rejected

    def redact(self, text: str) -> str:
        """Return `text` without the secret, and without its start or end if a cut left those."""
        text = text.replace(self.secret, "[token]")
        for length in range(len(self.secret) - 1, _FRAGMENT_CHARS_MIN - 1, -1):
            for fragment in (self.secret[:length], self.secret[-length:]):
                text = text.replace(fragment, "[token]")
        return text


def _parse_host(address: str) -> str:
    """Return the host name in a URL or in `host:port`, or "" if there is none."""
    try:
        return urlsplit(address if "://" in address else f"//{address}").hostname or ""
    except ValueError:
        return ""  # a malformed address matches no host


def read_host(environ: Mapping[str, str], *names: str, default: str) -> str:
    """Return the host in the first of the variables `names` that is set, or else in `default`."""
    return _parse_host(next(filter(None, map(environ.get, names)), default))


def list_token_variables(location: ForgeLocation, environ: Mapping[str, str]) -> list[str]:
    """Return the variables whose token is meant for `location`, in order of precedence."""
    host = _parse_host(location.url)
    is_meant = host == read_host(environ, HOST_VARIABLE, default=location.url)
    own = [TOKEN_VARIABLE, FILE_VARIABLE, COMMAND_VARIABLE] if is_meant else []
    return [*own, *location.traits.list_token_variables(host, environ)]


def _read_output(argv: Sequence[str], environ: Mapping[str, str]) -> str:
    """Return what a program prints, or "" if it fails."""
    try:
        # Outside the repository, a relative path cannot lead to a file that others can change.
        result = run_process(argv, cwd=os.sep, environ=environ, timeout_s=CLI_TIMEOUT_S)
    except OSError:
        return ""  # the program is not installed
    return result.stdout.decode(errors="replace").strip() if result.status == 0 else ""


def _ask_forge_cli(
    location: ForgeLocation, environ: Mapping[str, str], *, refresh: bool = False
) -> Token | None:
    """Return the token that the forge's own program has stored for the host, if any."""
    traits, host = location.traits, urlsplit(location.url).netloc
    # The program would print a token from the environment, whichever host it is meant for.
    hidden = {*TOKEN_VARIABLES, "OAUTH_TOKEN"}
    cli_environ = {name: value for name, value in environ.items() if name not in hidden}
    if refresh and traits.refresh_command:
        _read_output([*traits.refresh_command.split(), host], cli_environ)
    argv = [*traits.token_command.split(), host]
    secret = _read_output(argv, cli_environ)
    reload = partial(_ask_forge_cli, location, environ, refresh=True)
    return Token(secret, f"`{argv[0]}`", reload) if secret else None


def _load_token(name: str, environ: Mapping[str, str]) -> Token:
    """Return the token from the file or the command in the variable `name`."""
    program = ("cat", "--") if name == FILE_VARIABLE else ("/bin/sh", "-c")
    if secret := _read_output([*program, environ[name]], environ):
        return Token(secret, name, partial(_load_token, name, environ))
    # The command's output is not shown, because it may contain a key.
    raise ForgeError(
        "no_token",
        f"waggle got no token from {name}, so it sends no more requests about issues and pull "
        "requests",
        f'Check that `cd / && {" ".join(program)} "${name}"` prints the token and succeeds within '
        f"{CLI_TIMEOUT_S} seconds.",
    )


@cache
def _load_command_token(variables: frozenset[tuple[str, str]]) -> Token:
    """Run the command once per process, because each new token starts with an empty HTTP cache."""
    return _load_token(COMMAND_VARIABLE, dict(variables))


def find_token(location: ForgeLocation, environ: Mapping[str, str], remote_host: str) -> Token:
    """Return the token for `location` from the environment or the forge's own program.

    Anyone who can commit to .waggle.toml can choose `location`, so a host other than `remote_host`
    gets a token from the environment only if the user names it in `HOST_VARIABLE`.
    """
    host = _parse_host(location.url)
    is_confirmed = host in {remote_host.lower(), _parse_host(environ.get(HOST_VARIABLE, ""))}
    names = list_token_variables(location, environ) if is_confirmed else []
    name = next((name for name in names if environ.get(name, "").strip()), None)
    if name == COMMAND_VARIABLE:
        return _load_command_token(frozenset(environ.items()))
    if name is not None:
        return _load_token(name, environ) if name == FILE_VARIABLE else Token(environ[name], name)
    traits = location.traits
    may_ask_cli = is_confirmed or not traits.has_default_token or host in traits.hosts.values()
    if traits.token_command and may_ask_cli and (token := _ask_forge_cli(location, environ)):
        return token
    if not is_confirmed:
        raise ForgeError(
            "no_token",
            f"waggle did not send your token to {location.url}, because the git remote is on a "
            "different host. Anyone who can commit to .waggle.toml could have set that address",
            f"If you trust {host} with your token, set {HOST_VARIABLE}={host}. Otherwise correct "
            "`url` under [forge] in .waggle.toml.",
        )
    raise _make_no_token_error(location, environ)


def _make_no_token_error(location: ForgeLocation, environ: Mapping[str, str]) -> ForgeError:
    host = urlsplit(location.url).netloc
    message = (
        f"waggle found no access token for {location.url}, so it cannot read issues or open pull "
        "requests there"
    )
    next_step = f"Set {TOKEN_VARIABLE} to a token that has {location.traits.token_requirements}"
    if TOKEN_VARIABLE not in list_token_variables(location, environ):
        next_step += f", and set {HOST_VARIABLE}={host}"
    if location.traits.login_command:
        next_step += f". Or run `{location.traits.login_command} {host}`"
    for name, reason in location.traits.unusable_tokens.items():
        message += f"; {name} {reason}" if environ.get(name) else ""
    return ForgeError("no_token", message, f"{next_step}.")
