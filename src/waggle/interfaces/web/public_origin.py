"""The https origin at which a proxy serves the web UI, spelled as a browser spells it."""

from __future__ import annotations

import ipaddress
import re
from urllib.parse import urlsplit

from waggle.base.errors import WaggleError

HTTPS_PORT = 443
_HOST_NAME = re.compile(r"([a-z0-9_-]{1,63}\.)*[a-z0-9_-]{1,63}")
_NUMERIC_LABEL = re.compile(r"\d+|0x[0-9a-f]*")


def parse_public_url(url: str) -> str:
    """Return the origin that `url` names, as in an `Origin` header. Raise `usage` for any other."""
    try:
        return _normalize_origin(url)
    except ValueError as error:
        raise WaggleError(
            "usage",
            f"the web UI did not start: the public URL is not valid, because {error}",
            "Pass the address of your TLS proxy, such as `--public-url https://desk.example.net`.",
        ) from error


def _normalize_origin(url: str) -> str:
    """Return the origin of `url`, or raise ValueError with the reason why it is not one."""
    if not url.isprintable() or " " in url:  # `urlsplit` would drop some of those silently
        raise ValueError("it contains a space or a control character")
    if not url.lower().startswith("https://"):
        raise ValueError("it does not start with https://")
    if "?" in url or "#" in url:
        raise ValueError("it has a query or a fragment")
    if "@" in url:
        raise ValueError("it has a user name")
    try:
        parts = urlsplit(url)
        port = parts.port
    except ValueError as error:
        raise ValueError("its host or port is malformed") from error
    if parts.path not in {"", "/"}:
        raise ValueError("it has a path")
    if port == 0:
        raise ValueError("its port is 0")
    host = _normalize_host(parts.hostname or "")
    if port in {None, HTTPS_PORT}:
        return f"https://{host}"
    return f"https://{host}:{port}"


def _normalize_host(host: str) -> str:
    if not host:
        raise ValueError("it has no host")
    try:
        if ":" in host:
            return f"[{ipaddress.IPv6Address(host).compressed}]"
        if _NUMERIC_LABEL.fullmatch(host.rpartition(".")[2]):  # a browser takes it for an address
            return str(ipaddress.IPv4Address(host))
        if not host.isascii():
            import idna  # imported lazily: its tables are large

            host = idna.encode(host, uts46=True).decode()
    except ValueError as error:
        raise ValueError("its host is malformed") from error
    if not _HOST_NAME.fullmatch(host):
        raise ValueError("its host is malformed")
    return host
