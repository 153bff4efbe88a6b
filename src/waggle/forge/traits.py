"""What the shared code needs to know about a kind of forge. Each driver declares its own."""

from __future__ import annotations

import pkgutil
from collections.abc import Callable, Mapping
from typing import Any, cast
from urllib.parse import quote

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.isolation.catalog.forges import FORGES, ForgeKind


class ForgeTraits(Struct, frozen=True, kw_only=True):
    """The addresses, tokens, limits and wording of a forge's API."""

    kind: ForgeKind
    """The kind that the log records, also for other kinds with the same API."""
    hosts: Mapping[str, str]
    """The public hosts in remotes' URLs, each with the host of its web server."""
    host_suffixes: tuple[str, ...] = ()
    """The domains under which customers have their own hosts."""
    probe_path: str
    """An endpoint by which a self-hosted server is recognized without a token."""
    is_probe_response: Callable[[int, Mapping[str, str], bytes], bool]
    """Whether a status, headers and a JSON body come from that endpoint."""
    build_api_url: Callable[[str], str]
    """Return the root of the REST API for a home page, without a trailing slash."""
    build_repository_path: Callable[[str], str] = lambda name: f"/repos/{quote(name)}"
    page_size_parameter: str = "per_page"
    write_interval_ms: int = 0
    hourly_writes_max: int = 0
    """0 means that there is no limit."""
    is_not_modified_free: bool = False
    """Whether the rate limit leaves out requests that are answered with 304."""
    pull_request_prefix: str = "#"
    """What precedes the number in a reference to a pull request."""
    token_requirements: str
    """What a token needs, as a phrase that follows "a token that has"."""
    list_token_variables: Callable[[str, Mapping[str, str]], list[str]]
    """Return the variables whose token is meant for a host, best first, given the environment."""
    unusable_tokens: Mapping[str, str] = {}
    """Variables with a token that does not suffice, each with the reason."""
    token_command: str = ""
    """Prints the token that the forge's own program has stored. The host is appended."""
    refresh_command: str = ""
    """Makes that program renew an expired token. The host is appended."""
    login_command: str = ""
    """Stores such a token. The host is appended."""
    has_default_token: bool = False
    """Whether `token_command` prints another host's token for a host that it does not know."""


def load_driver_class(kind: ForgeKind) -> Any:  # noqa: ANN401 - the drivers import this module
    """Return the `HttpDriver` subclass for `kind`. Raise `invalid` if the kind is unknown."""
    if kind not in FORGES:
        raise WaggleError(
            "invalid",
            f"{kind!r} is not a kind of forge that waggle knows; nothing was changed",
            f"Set `kind` under [forge] in .waggle.toml to one of {', '.join(FORGES)}.",
        )
    return pkgutil.resolve_name(FORGES[kind].driver)


def load_traits(kind: ForgeKind) -> ForgeTraits:
    return cast("ForgeTraits", load_driver_class(kind).traits)
