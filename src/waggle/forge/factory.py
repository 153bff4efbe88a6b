"""Opens the driver for a repository."""

from __future__ import annotations

from typing import cast
from urllib.parse import urlsplit

from waggle.forge.detect import resolve_remote_url
from waggle.forge.driver import ForgeDriver
from waggle.forge.errors import ForgeError
from waggle.forge.http import HttpClient, HttpOptions
from waggle.forge.model import ForgeLocation
from waggle.forge.tokens import HOST_VARIABLE, find_token
from waggle.forge.traits import load_driver_class
from waggle.isolation.sandbox.network.hosts import is_loopback_host


def open_driver(location: ForgeLocation, remote_url: str, options: HttpOptions) -> ForgeDriver:
    """Return a driver with the user's token, without contacting the forge. The caller closes it.

    `remote_url` is the user's own setting, so it decides where the token may go.
    """
    remote = resolve_remote_url(remote_url, options.environ, location.url)
    if location.url.startswith("http://"):
        chosen = (remote.origin if remote else "", options.environ.get(HOST_VARIABLE, ""))
        _require_chosen_plain_http(location, chosen)
    token = find_token(location, options.environ, remote.host if remote else "")
    return cast(
        "ForgeDriver", load_driver_class(location.kind)(HttpClient(location, token, options))
    )


def _require_chosen_plain_http(location: ForgeLocation, chosen_origins: tuple[str, ...]) -> None:
    """Raise if only .waggle.toml asks for the token to cross the network unencrypted."""
    parts = urlsplit(location.url)
    origin = f"http://{parts.netloc}"
    if origin not in chosen_origins and not is_loopback_host(parts.hostname or ""):
        raise ForgeError(
            "no_token",
            f"waggle did not contact {location.url}, because the connection is not encrypted and "
            "others could read your token",
            f"Use https:// for `url` under [forge] in .waggle.toml. If the forge has no HTTPS and "
            f"you trust the network, set {HOST_VARIABLE}={origin}.",
        )
