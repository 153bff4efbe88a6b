"""Parsing and matching the entries of a network allow-list. Nothing here does I/O.

Entries and requested hosts are brought into one canonical form before they are compared, and the
proxy connects to that form, so no spelling can match one host and reach another.
"""

from __future__ import annotations

import contextlib
import ipaddress
import re
from collections.abc import Collection, Iterable, Iterator
from typing import Final, Literal, TypeAlias

from msgspec import Struct

ANY_HOST: Final = "any"
"""The value of `network` and of `--network` that lifts the allow-list."""
WEB_PORTS = (80, 443)
"""The ports that an entry without a port allows."""
HOST_CHARS_MAX = 253
_PORT_MAX = 65535
_LABEL = re.compile(r"(?!-)[a-z0-9_-]{1,63}(?<!-)")
_NUMERIC_LABEL = re.compile(r"[0-9]+|0x[0-9a-f]*")
"""Resolvers read a name that ends with such a label as an address: `127.1`, `0x7f000001`."""
_SWITCH_WORDS = frozenset(
    {"all", ANY_HOST, "open", "none", "on", "off", "true", "false", "default", "defaults"}
)
_URL = re.compile(
    r"\b(https?|wss?)://(?:[^\s/\"'<>]*@)?(\[[^\]\s]*\](?::\d+)?|[\w.:-]+)", re.IGNORECASE
)
_LOCAL_PORT = re.compile(
    r"(?:localhost|127\.0\.0\.1|::1)(?:\]?:|[\"'),]{0,3} port[ =]|['\"], )([0-9]{1,5})\b"
)
_REFUSAL = re.compile(
    r"(?i)refused|(?:failed to|could ?n.t|could not|cannot|can.t) connect"
    r"|connect.*(?:EPERM|EACCES|not permitted|permission denied)"  # under Seatbelt or Landlock
)
_NAT64 = ipaddress.IPv6Network("64:ff9b::/96")
_METADATA_ADDRESSES = frozenset(
    {"fd00:ec2::254", "fd20:ce::254", "100.100.100.200", "168.63.129.16"}
)
"""The services of cloud providers for their own machines that are not at link-local addresses."""

Address: TypeAlias = ipaddress.IPv4Address | ipaddress.IPv6Address
AddressScope = Literal["public", "private", "loopback", "reserved"]


class Destination(Struct, frozen=True):
    """A canonical host and a port."""

    host: str
    port: int

    def __str__(self) -> str:
        return _join_host_and_port(self.host, self.port)

    def to_entry(self) -> str:
        """Return the shortest entry that allows this destination."""
        is_implied = self.port in WEB_PORTS and not is_loopback_host(self.host)
        return _join_host_and_port(self.host, None if is_implied else self.port)


class HostRule(Struct, frozen=True):
    """One entry of an allow-list."""

    host: str
    port: int | None = None
    """The allowed port, or None for WEB_PORTS."""
    is_wildcard: bool = False
    """Whether it allows the subdomains of `host`, at any depth, instead of `host` itself."""

    def __str__(self) -> str:
        return ("*." if self.is_wildcard else "") + _join_host_and_port(self.host, self.port)

    def matches(self, destination: Destination) -> bool:
        """Return whether this rule allows `destination`."""
        if destination.port not in (WEB_PORTS if self.port is None else (self.port,)):
            return False
        if self.is_wildcard:
            return destination.host.endswith(f".{self.host}")
        return destination.host == self.host or (
            _is_localhost(self.host) and _is_localhost(destination.host)
        )


class AllowList(Struct, frozen=True):
    """The destinations that one program may reach."""

    listed: tuple[HostRule, ...] = ()
    configured: tuple[HostRule, ...] = ()
    """The hosts that the user's own settings name, such as a mirror or a model's base URL."""
    downloads: tuple[HostRule, ...] = ()
    """The hosts that the project's own setup has used. They lead only to public addresses."""
    allows_public: bool = False
    """Whether a host with a public address needs no rule, as for the project's own setup."""
    is_open: bool = False
    """Whether hosts other than this machine need no rule."""
    service_ports: tuple[int, ...] = ()
    """The ports of this machine that no rule opens, because the program's services use them."""

    def allows(self, destination: Destination) -> bool:
        """Return whether `destination` is allowed, provided that its address is."""
        is_download = any(rule.matches(destination) for rule in self.downloads)
        return self.is_open or self.allows_public or is_download or self.has_rule_for(destination)

    def allows_address(
        self, destination: Destination, address: str, own_addresses: Collection[str] = ()
    ) -> bool:
        """Return whether the name of an allowed `destination` may lead to `address`.

        Whoever controls a name chooses its address, and anyone may control a name under a wildcard.
        So a wildcard leads only to public addresses, an exact name also to private ones, and a name
        from the user's settings also to this machine. Any other address must be listed itself.
        A name without a rule leads only to the public addresses of other machines.

        An open list allows every address that is not reserved, but this machine, whose interfaces
        have `own_addresses`, only on the allowed ports of localhost.
        """
        is_local, port = is_local_address(address, own_addresses), destination.port
        if is_local and port in self.service_ports:
            return False
        if self.has_rule_for(Destination(normalize_host(address), port)):
            return True
        scope = classify_address(address)
        if any(rule.matches(destination) for rule in self.configured):
            return scope != "reserved"
        if self.is_open:
            return scope != "reserved" and (not is_local or port in self.list_local_ports())
        if not self.has_rule_for(destination):
            return scope == "public" and not is_local
        is_exact = any(rule.matches(destination) and not rule.is_wildcard for rule in self.listed)
        return scope == "public" or (scope == "private" and is_exact)

    def list_local_ports(self) -> list[int]:
        """Return the allowed ports of this machine's localhost."""
        rules = (*self.listed, *self.configured)
        ports = {rule.port for rule in rules if rule.port and _is_localhost(rule.host)}
        return sorted(ports.difference(self.service_ports))

    def has_rule_for(self, destination: Destination) -> bool:
        """Return whether a `listed` or `configured` rule matches `destination`."""
        return any(rule.matches(destination) for rule in (*self.listed, *self.configured))


def parse_rule(entry: str) -> HostRule:
    """Parse an entry of an allow-list. Raise ValueError, with the reason, if it is invalid."""
    if "/" in entry or "@" in entry:
        raise ValueError("write only the host, such as example.com, not a URL or an address range")
    if entry.lower() in _SWITCH_WORDS:
        raise ValueError(
            "the default hosts need no entry, and the setting that allows every host is "
            f'network = "{ANY_HOST}"'
        )
    is_wildcard = entry.startswith("*.")
    text, port = _split_host_and_port(entry.removeprefix("*."))
    if "*" in text:
        raise ValueError("a wildcard can only be the first label, as in *.example.com")
    host = normalize_host(text)
    if is_wildcard and parse_address(host):
        raise ValueError("a wildcard needs a domain name, not an address")
    if port is None and is_loopback_host(host):
        raise ValueError("this machine needs a port, as in localhost:5432")
    return HostRule(host, port, is_wildcard)


def parse_rules(entries: Iterable[str]) -> tuple[HostRule, ...]:
    """Return the distinct rules of `entries`. Raise ValueError that names an invalid entry."""
    rules = []
    for entry in entries:
        try:
            rules.append(parse_rule(entry))
        except ValueError as error:
            shown = re.sub(r"[^/]*@", "***@", entry)  # a URL may have a password
            raise ValueError(f"{shown!r} is not a valid host: {error}") from error
    return tuple(dict.fromkeys(rules))


def read_stored_entries(entries: Iterable[str]) -> tuple[str, ...]:
    """Return the hosts among the `entries` of a settings file or of a command's saved options.

    Up to version 0.38, the entry `defaults` turned the list on without adding a host.
    """
    return tuple(entry for entry in entries if entry != "defaults")


def parse_destination(authority: str, default_port: int | None = None) -> Destination:
    """Parse `HOST:PORT` from a request. Raise ValueError if it is invalid."""
    host, port = _split_host_and_port(authority)
    if (port := port or default_port) is None:
        raise ValueError("the port is missing")
    return Destination(normalize_host(host), port)


def filter_valid_entries(entries: Iterable[str]) -> tuple[str, ...]:
    """Return the distinct, valid hosts among `entries`, which another device may have written."""
    valid = []
    for entry in entries:
        with contextlib.suppress(ValueError):  # it could be any text
            valid.append(str(parse_rule(entry)))
    return tuple(dict.fromkeys(valid))


def find_url_rules(text: str) -> Iterator[HostRule]:
    """Yield a rule for the host and port of each valid web URL in `text`."""
    for scheme, authority in _URL.findall(text):
        try:
            found = parse_destination(authority, 443 if scheme.lower().endswith("s") else 80)
        except ValueError:  # a template, such as https://HOST:PORT
            continue
        yield HostRule(found.host, found.port)


def find_refused_ports(output: str) -> set[int]:
    """Return the ports of localhost that the lines of `output` report a failed connection to."""
    lines = filter(_REFUSAL.search, output.replace("\\n", "\n").splitlines())  # it may be JSON
    return {int(port) for line in lines for port in _LOCAL_PORT.findall(line)}


def normalize_host(text: str) -> str:
    """Return a host in lower-case ASCII without a trailing dot. Raise ValueError if invalid."""
    if not text.isascii():
        import idna

        try:
            text = idna.encode(text, uts46=True).decode()
        except UnicodeError as error:
            raise ValueError("it is not a valid international domain name") from error
    name = text.lower().removesuffix(".")
    if address := parse_address(name):
        return str(address)
    labels = name.split(".")
    if len(name) > HOST_CHARS_MAX or not all(map(_LABEL.fullmatch, labels)):
        raise ValueError("expected a name, *.DOMAIN or an IP address, optionally with :PORT")
    if _NUMERIC_LABEL.fullmatch(labels[-1]):
        raise ValueError("an IPv4 address has four decimal numbers up to 255")
    return name


def parse_address(host: str) -> Address | None:
    """Return the IP address that `host` spells, or None. A mapped IPv4 address becomes IPv4."""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:  # a name
        return None
    if isinstance(address, ipaddress.IPv6Address):
        return None if address.scope_id else address.ipv4_mapped or address
    return address


def classify_address(text: str) -> AddressScope:
    """Return where an address leads. Link-local ones, such as cloud metadata, are `reserved`."""
    address = parse_address(text)
    if address is not None and address in _NAT64:
        address = ipaddress.IPv4Address(address.packed[-4:])
    if address is None or str(address) in _METADATA_ADDRESSES:
        return "reserved"
    if address.is_loopback:
        return "loopback"
    if address.is_link_local or address.is_multicast or address.is_unspecified:
        return "reserved"
    return "public" if address.is_global else "private"


def is_local_address(text: str, own_addresses: Collection[str]) -> bool:
    """Return whether an address leads to this machine, whose interfaces have `own_addresses`."""
    address = parse_address(text)
    return address is not None and (
        address.is_loopback
        or address.is_unspecified
        or address in map(parse_address, own_addresses)
    )


def is_loopback_host(host: str) -> bool:
    """Return whether a canonical host is this machine, without resolving it."""
    address = parse_address(host)
    return address.is_loopback if address else host == "localhost"


def get_local_port(entry: str) -> int | None:
    """Return the port of localhost that a valid `entry` names, or None if it names another host."""
    rule = parse_rule(entry)
    return rule.port if _is_localhost(rule.host) else None


def _is_localhost(host: str) -> bool:
    return host in {"localhost", "127.0.0.1", "::1"}


def _split_host_and_port(text: str) -> tuple[str, int | None]:
    if match := re.fullmatch(r"\[([^\]]*:[^\]]*)\](?::(.*))?", text):
        host, port = match[1], match[2]
    elif text.count(":") == 1:
        host, port = text.split(":")
    else:  # no port, or an IPv6 address without brackets
        host, port = text, None
    if port is None:
        return host, None
    if not re.fullmatch(r"[0-9]{1,5}", port) or not 1 <= int(port) <= _PORT_MAX:
        raise ValueError(f"the port must be a number from 1 to {_PORT_MAX}")
    return host, int(port)


def _join_host_and_port(host: str, port: int | None) -> str:
    bracketed = f"[{host}]" if ":" in host else host
    return bracketed if port is None else f"{bracketed}:{port}"
