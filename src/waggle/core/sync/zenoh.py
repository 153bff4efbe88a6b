"""A Zenoh session. This is the only module that imports Zenoh.

Callbacks run on Zenoh's own threads (`indirect=False`), because a Python thread for each would keep
the interpreter from exiting if a session was not closed. They only pass the data on.
"""

from __future__ import annotations

import json
import os
import shlex
import sys
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from importlib.util import find_spec
from ipaddress import ip_address
from typing import Any, Literal, Protocol

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.core.sync.wire import (
    MESSAGE_BYTES_MAX,
    PUBLISHED_TOPICS,
    TOPIC_PRESENCE,
    TOPIC_REQUEST,
    TOPIC_SEGMENT,
    MessageKey,
    build_wildcard_key,
    parse_key,
)

try:
    import zenoh
    from zenoh.handlers import Callback
except ImportError:  # it is optional, because it has no wheel for some platforms
    IS_INSTALLED = False
else:
    IS_INSTALLED = True

ANY_PORT = "[::]:0"
"""Where a daemon listens if it uses discovery without an endpoint: all addresses, any free port."""
ENCRYPTED_PROTOCOLS = ("tls", "quic")
"""The protocols that encrypt their traffic."""
PROTOCOLS = ("tcp", *ENCRYPTED_PROTOCOLS)
PEERS_MAX = 1000
"""The number of sessions that one daemon accepts."""

ZenohConfig = Mapping[str, object]
"""Zenoh's settings, as a map from configuration path to value."""
CALLBACK_TIMEOUT_S = 5.0
"""How long closing or exiting waits for a callback that is still running."""


class LiveSettings(Struct, frozen=True, kw_only=True):
    """Where a sync daemon listens and how it finds others.

    By default it is confined to this machine: no port is open, and no message from another daemon
    can make it connect anywhere, because each session has a list of allowed protocols.
    """

    meeting: str | None = None
    """A private directory through which local daemons find each other. None disables that."""
    mode: Literal["peer", "client", "router"] = "peer"
    """The network mode. Peers reach only those that they can connect to directly.

    Across networks, one daemon that all can reach is the router, and the others are its clients.
    """
    listen: tuple[str, ...] = ()
    """The network endpoints to listen on, such as `tcp/[::]:7447` or `tls/0.0.0.0:0`."""
    connect: tuple[str, ...] = ()
    """The endpoints to connect to, such as `tls/hub.example.org:7447`. Retried until they respond.
    """
    discover: bool = False
    """Whether to find peers on the local network by multicast, and be found by them."""
    ca: str | None = None
    """The path of the CA certificates (PEM). If it is set, only TLS and QUIC are used."""
    certificate: str | None = None
    """The path of this daemon's certificate (PEM). If it is set, others must present theirs."""
    key: str | None = None
    """The path of the certificate's private key (PEM)."""
    open: bool = False
    """Whether anyone who can reach this daemon may write and vote here.

    Without certificates nobody is excluded, because a project's id comes from its first commits.
    """

    @property
    def is_networked(self) -> bool:
        """Whether the settings involve other machines."""
        return bool(self.listen or self.connect or self.discover)


def validate_settings(settings: LiveSettings) -> None:
    """Raise `invalid` if the settings are inconsistent or less secure than they appear."""
    for endpoint in (*settings.listen, *settings.connect):
        protocol, _, address = endpoint.partition("/")
        if protocol not in PROTOCOLS or ":" not in address:
            raise _make_settings_error(
                f"{endpoint!r} is not a valid endpoint", f"Use {'|'.join(PROTOCOLS)}/HOST:PORT."
            )
        if settings.ca and protocol not in ENCRYPTED_PROTOCOLS:
            raise _make_settings_error(
                f"{endpoint} would send entries unencrypted although TLS is configured",
                f"Use tls/{address}, or remove `ca`.",
            )
        if protocol in ENCRYPTED_PROTOCOLS and not settings.ca:
            raise _make_settings_error(
                f"{endpoint} needs certificates", "Set `ca`, `certificate` and `key`."
            )
    if bool(settings.certificate) != bool(settings.key) or (settings.key and not settings.ca):
        raise _make_settings_error(
            "`certificate` and `key` work only if both are set, together with `ca`",
            "Set all three.",
        )
    if settings.listen and settings.ca and not settings.certificate:
        raise _make_settings_error(
            "listening with TLS needs a certificate", "Set `certificate` and `key`."
        )
    if settings.mode == "router" and not settings.listen:
        raise _make_settings_error(
            "`mode` is router, but `listen` gives no address to listen on",
            "Set `listen` to an address that other devices can reach, such as tls/HOST:PORT.",
        )
    if settings.mode == "client" and not settings.connect:
        raise _make_settings_error(
            "`mode` is client, but `connect` names no router to connect to",
            "Set `connect` to the address of a device whose `mode` is router.",
        )
    if settings.mode == "client" and (settings.listen or settings.discover):
        raise _make_settings_error(
            "`mode` is client, which cannot be combined with `listen` or `discover`",
            "Set `mode` to peer or router.",
        )
    _require_access_control(settings)


def _require_access_control(settings: LiveSettings) -> None:
    """Raise `invalid` if untrusted devices could join and the user has not allowed that."""
    if settings.ca or settings.open:
        return
    endpoints = (*settings.listen, *settings.connect)
    if settings.discover or not all(map(_is_loopback, endpoints)):
        raise _make_settings_error(
            "no certificates are set, so anyone who can reach this sync daemon over the network "
            "could record work and votes that this device accepts",
            "Set `ca`, `certificate` and `key`, or set `open = true` if you trust everyone on "
            "that network.",
        )


def _is_loopback(endpoint: str) -> bool:
    host = endpoint.partition("/")[2].rpartition(":")[0].strip("[]")
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _make_settings_error(problem: str, next_step: str) -> WaggleError:
    return WaggleError("invalid", f"live sync: {problem}", next_step)


def build_local_config(endpoint: str, peers: Sequence[str]) -> ZenohConfig:
    """Return the configuration of the session with this user's other daemons on this machine.

    Each daemon is given all that started before it, so Zenoh's gossip scouting is not needed.
    """
    return {
        **_build_common_config([endpoint.partition("/")[0]], handshake_ms=1000),
        "mode": "peer",
        "listen/endpoints": [endpoint],
        "connect/endpoints": list(peers),
        "connect/retry": {
            "period_init_ms": 100, "period_max_ms": 1000, "period_increase_factor": 2,
        },
        "scouting/multicast/enabled": False,
        "scouting/gossip/enabled": False,
    }  # fmt: skip


def build_network_config(settings: LiveSettings) -> ZenohConfig:
    """Return the configuration of the session with daemons on other machines."""
    endpoints = (*settings.listen, *settings.connect)
    protocols = {endpoint.partition("/")[0] for endpoint in endpoints}
    listen = list(settings.listen)
    if settings.discover:
        discovery_protocol = "tls" if settings.ca else "tcp"
        protocols.add(discovery_protocol)
        listen = listen or [f"{discovery_protocol}/{ANY_PORT}"]
    tls: dict[str, object] = {}
    if settings.ca:
        tls["root_ca_certificate"] = settings.ca
    if settings.certificate:
        tls |= {f"{side}_certificate": settings.certificate for side in ("listen", "connect")}
        tls |= {f"{side}_private_key": settings.key for side in ("listen", "connect")}
        tls["enable_mtls"] = True
    return {
        **_build_common_config(sorted(protocols), handshake_ms=5000),
        "mode": settings.mode,
        "listen/endpoints": listen,
        "connect/endpoints": list(settings.connect),
        "scouting/multicast/enabled": settings.discover,
        "scouting/gossip/enabled": settings.mode != "client",
        **{f"transport/link/tls/{name}": value for name, value in tls.items()},
    }


def _build_common_config(protocols: Sequence[str], *, handshake_ms: int) -> dict[str, object]:
    queue = "transport/link/tx/queue"
    return {
        "transport/link/protocols": list(protocols),
        "transport/unicast/max_sessions": PEERS_MAX,
        # Closing waits for any handshake in progress.
        "transport/unicast/open_timeout": handshake_ms,
        "transport/unicast/accept_timeout": handshake_ms,
        # A fragmented message is reassembled in memory, and the default limit is 1 GiB.
        "transport/link/rx/max_message_size": MESSAGE_BYTES_MAX + 64 * 1024,
        # A killed process would leak its shared memory segments.
        "transport/shared_memory/enabled": False,
        # For each link and priority, 16 batches of 64 KiB, which is the maximum.
        f"{queue}/size/data": 16,
        f"{queue}/size/data_low": 16,
        # How long a publisher waits for a congested link, in microseconds. While the link stays
        # congested, later messages are dropped immediately. Only Zenoh's own declarations may
        # block.
        f"{queue}/congestion_control/drop/wait_before_drop": 1000,
        f"{queue}/congestion_control/drop/max_wait_before_drop_fragments": 20_000,
        f"{queue}/congestion_control/block/wait_before_close": 100_000,
        # A response inherits its query's congestion control, and one that blocks would stall all
        # messages of its priority.
        "qos/network": [
            {
                "messages": ["query"],
                "flows": ["ingress"],
                "key_exprs": ["**"],
                "overwrite": {"congestion_control": "drop", "priority": "data_low"},
            }
        ],
        # Opening does not wait for other daemons to respond.
        "open/return_conditions/connect_scouted": False,
    }


_session_pids: set[int] = set()
"""The processes, out of this one and those it was forked from, that have opened a session."""


def find_unavailability() -> WaggleError | None:
    """Return the reason why this process cannot open a session, or None if it can."""
    if not IS_INSTALLED:
        return WaggleError(
            "environment",
            "live sync between devices is unavailable, because the package eclipse-zenoh is not "
            "installed",
            f"Install it with `{_build_install_command()}`. On Alpine and other platforms without "
            "its wheel, that needs a Rust compiler. `waggle sync` works without it.",
        )
    if _session_pids - {os.getpid()}:  # Zenoh's threads are not inherited, and never restart
        return WaggleError(
            "environment",
            "live sync is unavailable, because this process was forked from one that used it",
            "Start the process with `multiprocessing.get_context('spawn')`.",
        )
    return None


def _build_install_command() -> str:
    """Return the command that adds Zenoh to this environment, which may not contain pip."""
    python = shlex.quote(sys.executable)
    if os.path.exists(os.path.join(sys.prefix, "pipx_metadata.json")):
        return f"pipx inject {shlex.quote(os.path.basename(sys.prefix))} eclipse-zenoh"
    if find_spec("pip") is None:
        return f"uv pip install --python {python} eclipse-zenoh"
    return f"{python} -m pip install eclipse-zenoh"


class SessionHandler(Protocol):
    """Receives a session's events. Its methods run on Zenoh's threads and must not block."""

    def on_message(self, session: ZenohSession, key: MessageKey, data: bytes) -> None:
        """Handle a published message."""

    def on_query(self, key: MessageKey, request: IncomingQuery) -> None:
        """Handle a request to this daemon, which must be responded to or dropped."""

    def on_presence_change(
        self, session: ZenohSession, key: MessageKey, *, is_present: bool
    ) -> None:
        """Handle a daemon connecting or disconnecting."""


class IncomingQuery:
    """A request from another daemon that awaits a response."""

    def __init__(self, query: zenoh.Query, key: str) -> None:
        self.data = query.payload.to_bytes() if query.payload else b""
        self._query = query
        self._key = key

    def send_response(self, messages: Iterable[bytes]) -> None:
        """Send the messages and end the response. If the requester is slow, some are dropped.

        This takes up to 20 ms per message, so do not call it on an event loop.
        """
        try:
            for message in messages:
                self._query.reply(self._key, message)
        except zenoh.ZError:
            pass  # the requester is gone
        finally:
            self.drop()

    def drop(self) -> None:
        """End the response without further messages, so that the requester stops waiting."""
        self._query.drop()  # type: ignore[no-untyped-call]


class ZenohSession:
    """An open Zenoh session. Its methods are thread-safe."""

    def __init__(self, config: Mapping[str, object], handler: SessionHandler) -> None:
        """Open a session, or raise `environment` if Zenoh cannot, such as for a used port."""
        self._handler = handler
        self._lock = threading.Lock()
        self._declared: list[Any] = []
        """The entities that must be undeclared, in the order of their declaration."""
        self._callback_locks: list[threading.Lock] = []
        """A lock for each callback of those entities, which is held until Zenoh has dropped it."""
        self._publishers: dict[MessageKey, zenoh.Publisher] = {}
        """The publisher for each topic in each joined space."""
        _session_pids.add(os.getpid())
        zenoh_config = zenoh.Config()
        try:
            for path, value in config.items():
                zenoh_config.insert_json5(path, json.dumps(value))
            self._zenoh = zenoh.open(zenoh_config)
        except zenoh.ZError as error:
            raise WaggleError(
                "environment",
                f"cannot start live sync: {_format_zenoh_error(error)}",
                "Correct the addresses or certificates under [live] in .git/waggle/config.toml. "
                "`waggle sync` works without live sync.",
            ) from error

    def join_space(self, space: str, replica: str) -> None:
        """Subscribe to a space by key, serve requests for `replica`, and announce it.

        Others learn of these steps in this order on each link, so anyone who sees this daemon can
        also reach it. Raises `environment` if the session has been closed.
        """
        request_key = MessageKey(space, replica, TOPIC_REQUEST).to_key_expr()
        liveliness = self._zenoh.liveliness()
        try:
            for topic in PUBLISHED_TOPICS:
                self._declare_publisher(MessageKey(space, replica, topic))
                self._track_declaration(
                    self._zenoh.declare_subscriber(
                        build_wildcard_key(space, topic),
                        self._make_callback(self._on_sample),
                        allowed_origin=zenoh.Locality.REMOTE,
                    )
                )
            self._track_declaration(
                self._zenoh.declare_queryable(
                    request_key,
                    self._make_callback(self._on_query),
                    allowed_origin=zenoh.Locality.REMOTE,
                )
            )
            self._track_declaration(
                liveliness.declare_token(MessageKey(space, replica, TOPIC_PRESENCE).to_key_expr())
            )
            self._track_declaration(
                liveliness.declare_subscriber(
                    build_wildcard_key(space, TOPIC_PRESENCE),
                    self._make_callback(self._on_presence_token),
                    history=True,
                )
            )
        except zenoh.ZError as error:
            raise WaggleError(
                "environment",
                f"live sync was closed: {_format_zenoh_error(error)}",
                "Start it again.",
            ) from error

    def publish(self, key: MessageKey, data: bytes) -> bool:
        """Publish a message in its space. Return False if this session has not joined it.

        This waits once for each congested link, for at most 1 ms (20 ms for messages over 64 KiB).
        While a link stays congested, messages to it are dropped immediately.
        """
        publisher = self._publishers.get(key)
        if publisher is None:
            return False
        try:
            publisher.put(data)
        except zenoh.ZError:
            return False  # the session has been closed
        return True

    def send_request(
        self, key: MessageKey, data: bytes, *, timeout_s: float, bytes_max: int
    ) -> list[bytes]:
        """Send a request and return the response messages, up to `bytes_max` bytes.

        The result is empty if no daemon is there or none responds within `timeout_s`. Every daemon
        that claims the replica is queried, so an impostor can add to a response but cannot suppress
        it.
        """
        responses: list[bytes] = []
        finished = threading.Event()
        bytes_left = bytes_max

        def on_reply(reply: zenoh.Reply) -> None:
            nonlocal bytes_left
            if reply.ok is not None and len(reply.ok.payload) <= bytes_left:
                bytes_left -= len(reply.ok.payload)
                responses.append(reply.ok.payload.to_bytes())

        try:
            self._zenoh.get(
                key.to_key_expr(),
                Callback(on_reply, drop=finished.set, indirect=False),
                target=zenoh.QueryTarget.ALL,
                consolidation=zenoh.ConsolidationMode.NONE,
                timeout=timeout_s,
                congestion_control=zenoh.CongestionControl.DROP,
                priority=zenoh.Priority.DATA_LOW,
                payload=data,
                allowed_destination=zenoh.Locality.REMOTE,
            )
        except zenoh.ZError:
            return []  # the session has been closed
        finished.wait(timeout_s)
        return list(responses)

    def undeclare_all(self) -> None:
        """Undeclare all entities, and wait for the callbacks that are still running.

        Before Python 3.14, one that runs while the interpreter shuts down aborts the process.
        """
        with self._lock:
            declared, self._declared = self._declared, []
            locks, self._callback_locks = self._callback_locks, []
        for entity in reversed(declared):
            with suppress(zenoh.ZError):  # closing the session has undeclared everything
                entity.undeclare()
        for lock in locks:
            if not lock.acquire(timeout=CALLBACK_TIMEOUT_S):
                break

    def close(self) -> None:
        """Undeclare, then close, since the reverse order can hang.

        This takes seconds if a peer is suspended.
        """
        self.undeclare_all()
        with suppress(zenoh.ZError):  # Zenoh timed out on a link, but the session is closed anyway
            self._zenoh.close()  # type: ignore[no-untyped-call]

    def _make_callback(self, function: Callable[[Any], None]) -> Callback[Any]:
        lock = threading.Lock()
        lock.acquire()
        with self._lock:
            self._callback_locks.append(lock)
        # A built-in method keeps the GIL until it returns, unlike `Event.set`.
        return Callback(function, drop=lock.release, indirect=False)

    def _track_declaration(self, entity: Any) -> None:  # noqa: ANN401 (what Zenoh declares has no common type)
        with self._lock:
            self._declared.append(entity)

    def _declare_publisher(self, key: MessageKey) -> None:
        priority = zenoh.Priority.DATA
        if key.topic == TOPIC_SEGMENT:  # segments are large and not urgent, so lines go first
            priority = zenoh.Priority.DATA_LOW
        publisher = self._zenoh.declare_publisher(
            key.to_key_expr(),
            congestion_control=zenoh.CongestionControl.DROP,
            priority=priority,
            express=False,
            allowed_destination=zenoh.Locality.REMOTE,
        )
        self._track_declaration(publisher)
        self._publishers[key] = publisher

    def _on_sample(self, sample: zenoh.Sample) -> None:
        key = parse_key(str(sample.key_expr))
        is_put = sample.kind == zenoh.SampleKind.PUT
        if key is not None and is_put and len(sample.payload) <= MESSAGE_BYTES_MAX:
            self._handler.on_message(self, key, sample.payload.to_bytes())

    def _on_query(self, query: zenoh.Query) -> None:
        key = parse_key(str(query.key_expr))
        if key is None or (query.payload and len(query.payload) > MESSAGE_BYTES_MAX):
            query.drop()  # type: ignore[no-untyped-call]
        else:
            self._handler.on_query(key, IncomingQuery(query, key.to_key_expr()))

    def _on_presence_token(self, sample: zenoh.Sample) -> None:
        key = parse_key(str(sample.key_expr))
        if key is not None:
            self._handler.on_presence_change(
                self, key, is_present=sample.kind == zenoh.SampleKind.PUT
            )


def _format_zenoh_error(error: zenoh.ZError) -> str:
    """Return Zenoh's error message without its source location."""
    return str(error).partition(" at /")[0]
