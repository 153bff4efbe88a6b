"""The user's own HTTP proxy, as the usual variables describe it. Nothing here does I/O."""

from __future__ import annotations

import base64
import ipaddress
import re
from collections.abc import Mapping
from urllib.parse import unquote_to_bytes, urlsplit

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.isolation.sandbox.network import hosts
from waggle.isolation.sandbox.network.hosts import Destination


class UpstreamProxy(Struct, frozen=True):
    """One proxy of the user's."""

    address: Destination
    uses_tls: bool = False
    headers: tuple[tuple[bytes, bytes], ...] = ()
    """The header with the user's credentials, if the proxy's URL has any."""


class UpstreamRoutes(Struct, frozen=True, kw_only=True):
    """Which proxy of the user's each request goes through."""

    http: UpstreamProxy | None = None
    https: UpstreamProxy | None = None
    exceptions: tuple[str, ...] = ()
    """The entries of NO_PROXY."""

    def select_proxy(self, destination: Destination, *, is_tunnel: bool) -> UpstreamProxy | None:
        """Return the proxy for `destination`, or None to connect directly."""
        if hosts.is_loopback_host(destination.host) or any(
            _matches_exception(entry, destination) for entry in self.exceptions
        ):
            return None
        # Node also tunnels plain HTTP.
        return self.https if is_tunnel and destination.port != hosts.WEB_PORTS[0] else self.http


def read_upstream_routes(environ: Mapping[str, str]) -> UpstreamRoutes:
    """Return the routes that `environ` asks for. Raise `environment` for an unusable proxy."""
    exceptions = environ.get("no_proxy") or environ.get("NO_PROXY", "")
    return UpstreamRoutes(
        http=_read_proxy(environ, "http_proxy"),
        https=_read_proxy(environ, "https_proxy"),
        exceptions=tuple(re.findall(r"[^\s,]+", exceptions)),
    )


def _read_proxy(environ: Mapping[str, str], variable: str) -> UpstreamProxy | None:
    names = (variable, variable.upper(), "all_proxy", "ALL_PROXY")
    name = next((name for name in names if environ.get(name)), None)
    if name is None:
        return None
    try:
        return _parse_proxy_url(environ[name])
    except ValueError:
        raise WaggleError(  # without the value, which may have a password
            "environment",
            f"waggle cannot send requests to the proxy in {name}: it is not an HTTP proxy's URL",
            f"Nothing was started. Set {variable.upper()} to http://[USER:PASSWORD@]HOST:PORT, or "
            f"unset {name}.",
        ) from None


def _parse_proxy_url(value: str) -> UpstreamProxy:
    url = urlsplit(value if "://" in value else f"http://{value}")
    if url.scheme not in {"http", "https"}:
        raise ValueError(url.scheme)
    credentials, _, authority = url.netloc.rpartition("@")
    uses_tls = url.scheme == "https"
    address = hosts.parse_destination(authority, 443 if uses_tls else 80)
    if not credentials:
        return UpstreamProxy(address, uses_tls)
    token = base64.b64encode(unquote_to_bytes(credentials + ("" if ":" in credentials else ":")))
    return UpstreamProxy(address, uses_tls, ((b"Proxy-Authorization", b"Basic " + token),))


def _matches_exception(entry: str, destination: Destination) -> bool:
    """Return whether an entry of NO_PROXY matches: `*`, a domain, an address or a range."""
    if entry == "*":
        return True
    try:
        if "/" in entry:
            address = hosts.parse_address(destination.host)
            return address is not None and address in ipaddress.ip_network(entry, strict=False)
        exempt = hosts.parse_destination(entry.lstrip("*."), destination.port)
    except ValueError:  # other tools ignore such an entry too
        return False
    return exempt.port == destination.port and f".{destination.host}".endswith(f".{exempt.host}")
