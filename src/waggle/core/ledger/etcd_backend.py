"""A ledger on etcd, whose members agree through Raft and respond in milliseconds.

It uses each member's JSON gateway through the standard library, because three calls do not justify
a client package. A transaction compares the whole value, which contains a random token, so a retry
after a lost response recognizes its own write.

Every write also checks the ledger's status key (`book`), which says whether the ledger is open. An
etcd cluster that lost its data has no status key, so data loss cannot make an effect run twice.
"""

from __future__ import annotations

import base64
import http.client
import os
import ssl
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, NoReturn
from urllib.parse import urlsplit

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.utils.parsing import format_byte_limit
from waggle.core.ledger.base import (
    ConflictResolver,
    Ledger,
    WriteConflictError,
    make_closed_address_reuse_error,
    make_missing_error,
    make_moved_error,
    make_no_response_error,
    make_refusal,
)

TIMEOUT_S = 5.0
POLL_INTERVAL_S = 0.2
DEFAULT_PORT = 2379
PASSWORD_VARIABLE = "WAGGLE_LEDGER_PASSWORD"  # noqa: S105 - the variable's name
RESPONSE_BYTES_MAX = 64 * 1024 * 1024
_INCONCLUSIVE_STATUSES = frozenset({408, 499})
"""The 4xx statuses that do not say whether the write happened."""
_OPEN = b"open"
_FILLING = b"filling"
"""Values of the status key. Any other value is the address of the successor ledger."""


class _RequestRejectedError(Exception):
    """A member rejected the request, so nothing was written."""


class EtcdLedger(Ledger):
    """A space's ledger on an etcd cluster, addressed as etcd://HOST:2379,HOST:2379/PROJECT."""

    poll_interval_s = POLL_INTERVAL_S

    def __init__(self, address: str, space: str, settings: Mapping[str, str]) -> None:
        """Configure the client. `settings` has `user` and, for etcds://, TLS file paths.

        The paths are `ca`, `certificate` and `key`.
        """
        self._connection: http.client.HTTPConnection | None = None
        scheme, _, rest = address.partition("://")
        hosts, _, project = rest.partition("/")
        self.address = address
        self._members = [urlsplit(f"//{member}") for member in hosts.split(",")]
        self._tls = _create_tls_context(settings) if scheme == "etcds" else None
        self._user = settings.get("user")
        self._token: str | None = None
        self._prefix = f"waggle/{project}/{space}/"
        self._status_key = _encode_base64(f"{self._prefix}book".encode())
        self._lock = threading.Lock()

    def __del__(self) -> None:
        if self._connection is not None:
            self._connection.close()

    def get(self, key: str) -> bytes | None:
        """Query etcd for the value of `key`. Responses are fast, so there is no local cache."""
        return self._read_range(key).get(key)

    def guess_value(self, key: str) -> None:
        """Assume that `key` is absent. If it is not, the failed write returns its value."""
        del key

    def fetch_values(self, prefix: str) -> Mapping[str, bytes]:
        return self._read_range(prefix, is_prefix=True)

    def _read_range(self, key: str, *, is_prefix: bool = False) -> dict[str, bytes]:
        start = self._build_storage_key(key)
        request = {"key": _encode_base64(start)}
        if is_prefix:
            request["range_end"] = _encode_base64(start[:-1] + bytes([start[-1] + 1]))
        response, _ = self._send_request_with_failover("kv/range", request, "unreachable")
        prefix_length = len(self._build_storage_key(""))
        values = {}
        for pair in response.get("kvs", ()):
            name = base64.b64decode(pair["key"])[prefix_length:].decode()
            values[name] = base64.b64decode(pair.get("value", ""))
        return values

    def _build_storage_key(self, key: str) -> bytes:
        return f"{self._prefix}v/{key}".encode()

    def put(self, key: str, value: bytes, expected: bytes | None) -> None:
        """Set `key` in one transaction, provided that the ledger is open."""
        name = _encode_base64(self._build_storage_key(key))
        conditions = [
            _build_value_condition(name, expected),
            _build_value_condition(self._status_key, _OPEN),
        ]
        written, current, status, was_retried = self._put_if(name, value, conditions)
        if written:
            return
        if status != _OPEN:
            self._raise_not_writable(status)
        if current == value:
            return  # an earlier try succeeded, but its response was lost
        if was_retried:
            raise WaggleError(
                "in_doubt",
                f"waggle cannot tell whether its write to the ledger at {self.address} was saved, "
                "because the ledger did not respond, and another write has happened since",
                "Repeat the command. That is safe, because it first checks what has already "
                "happened.",
            )
        raise WriteConflictError(current)

    def _put_if(
        self, name: str, value: bytes, conditions: Sequence[Mapping[str, str]]
    ) -> tuple[bool, bytes | None, bytes | None, bool]:
        """Set the key `name` if all `conditions` hold.

        Returns whether it was set, the current values of the key and of the status key if it was
        not, and whether the request was sent again after a lost response.
        """
        response, was_retried = self._send_request_with_failover(
            "kv/txn",
            {
                "compare": conditions,
                "success": [{"request_put": {"key": name, "value": _encode_base64(value)}}],
                "failure": [{"request_range": {"key": item}} for item in (name, self._status_key)],
            },
            "in_doubt",
        )
        if response.get("succeeded"):
            return True, None, None, was_retried
        ranges = [item["response_range"].get("kvs", ()) for item in response["responses"]]
        current, status = map(_decode_first_value, ranges)
        return False, current, status, was_retried

    def _raise_not_writable(self, status: bytes | None) -> NoReturn:
        """Raise the error that explains why the ledger does not accept writes."""
        if status is None:
            raise make_missing_error(
                self.address, "etcd has lost its data, so restore etcd from a snapshot"
            )
        if status == _FILLING:
            raise make_refusal(
                "busy",
                f"a ledger is being moved to {self.address}",
                "nothing was written",
                "Try again after the move. If the move was interrupted, finish it with `waggle "
                f"ledger move {self.address}`.",
            )
        raise make_moved_error(self.address, status.decode())

    # --- initializing and closing -----------------------------------------------------------------

    def check_move_target(self) -> None:
        if self._read_status() not in {None, _OPEN, _FILLING}:
            raise make_closed_address_reuse_error(self.address)

    def initialize(self, values: Mapping[str, bytes]) -> None:
        """Create the ledger, and accept no other writes until all `values` are stored."""
        first_status = _FILLING if values else _OPEN
        is_new = _build_value_condition(self._status_key, None)
        self._put_if(self._status_key, first_status, [is_new])
        for key, value in values.items():
            name = _encode_base64(self._build_storage_key(key))
            is_absent = _build_value_condition(name, None)
            self._put_if(name, value, [is_absent])
        if values:
            self._put_if(
                self._status_key, _OPEN, [_build_value_condition(self._status_key, _FILLING)]
            )
        status = self._read_status()
        if status != _OPEN:
            self._raise_not_writable(status)

    def close_and_redirect(self, address: str) -> Mapping[str, bytes]:
        """Store the successor in the status key, which makes every later write fail."""
        successor = address.encode()
        closed, _, status, _ = self._put_if(
            self._status_key, successor, [_build_value_condition(self._status_key, _OPEN)]
        )
        if not closed and status != successor:
            self._raise_not_writable(status)
        return self.fetch_values("")

    def _read_status(self) -> bytes | None:
        request = {"key": self._status_key}
        response, _ = self._send_request_with_failover("kv/range", request, "unreachable")
        pairs = response.get("kvs", ())
        if not pairs:
            return None
        return base64.b64decode(pairs[0]["value"])

    def restore(self, resolve_conflict: ConflictResolver) -> int:
        """Raise `usage`, because no device keeps a copy of an etcd ledger."""
        del resolve_conflict
        raise WaggleError(
            "usage",
            f"waggle cannot restore the ledger at {self.address}, because that needs etcd's own "
            "tools; nothing was changed",
            "Restore the etcd cluster from a snapshot (`etcdutl snapshot restore`). Then run "
            "`waggle effects` to check the state of each effect.",
        )

    # --- JSON gateway -----------------------------------------------------------------------------

    def _send_request_with_failover(
        self, endpoint: str, request: Mapping[str, Any], code: str
    ) -> tuple[dict[str, Any], bool]:
        """Try each member in turn. Return the response and whether an earlier one was lost."""
        reason = ""
        is_response_lost = False
        refusals = 0
        with self._lock:
            for _ in range(2 * len(self._members)):
                is_sent = False
                try:
                    connection = self._connection = self._connection or self._connect()
                    if self._user and self._token is None:
                        password = os.environ.get(PASSWORD_VARIABLE, "")
                        login = {"name": self._user, "password": password}
                        session = self._post_json(connection, "auth/authenticate", login)
                        self._token = session["token"]
                    is_sent = True
                    return self._post_json(connection, endpoint, request), is_response_lost
                except _RequestRejectedError as error:
                    reason = str(error)
                    refusals += 1
                except (OSError, http.client.HTTPException, ValueError) as error:
                    reason = str(error) or type(error).__name__
                    is_response_lost = is_response_lost or is_sent
                    refusals = 0
                if self._connection is not None:
                    self._connection.close()
                self._connection = None
                self._token = None
                if refusals > 1:  # the first refusal may only mean that the auth token expired
                    break
                self._members.append(self._members.pop(0))
        if not is_response_lost:  # nothing can have been written
            code = "unreachable"
        if not refusals:
            raise make_no_response_error(self.address, reason, code)
        raise WaggleError(
            code,
            f"the ledger at {self.address} refused the request: {reason}",
            f"Check `user` under [ledger] in config.toml, its password in {PASSWORD_VARIABLE}, "
            f"and that it may read and write keys that start with {self._prefix}. Then try again.",
        )

    def _connect(self) -> http.client.HTTPConnection:
        member = self._members[0]
        host = member.hostname or "localhost"
        port = member.port or DEFAULT_PORT
        connection: http.client.HTTPConnection
        if self._tls:
            connection = http.client.HTTPSConnection(
                host, port, timeout=TIMEOUT_S, context=self._tls
            )
        else:
            connection = http.client.HTTPConnection(host, port, timeout=TIMEOUT_S)
        connection.connect()
        return connection

    def _post_json(
        self, connection: http.client.HTTPConnection, endpoint: str, request: Mapping[str, Any]
    ) -> dict[str, Any]:
        headers = {}
        if self._token:
            headers["Authorization"] = self._token
        connection.request("POST", f"/v3/{endpoint}", msgspec.json.encode(request), headers)
        response = connection.getresponse()
        body = response.read(RESPONSE_BYTES_MAX + 1)
        if len(body) > RESPONSE_BYTES_MAX:
            limit = format_byte_limit(RESPONSE_BYTES_MAX)
            raise ValueError(f"the response is larger than the limit of {limit}")
        if response.status != http.client.OK:
            reason = f"{response.status}: {body[:200].decode(errors='replace')}"
            is_refused = (
                400 <= response.status < 500 and response.status not in _INCONCLUSIVE_STATUSES
            )
            if is_refused:
                raise _RequestRejectedError(_extract_error_message(body) or reason)
            raise ValueError(reason)
        try:
            return msgspec.json.decode(body, type=dict[str, Any])
        except RecursionError:
            raise ValueError("the response is nested too deeply") from None


def _create_tls_context(settings: Mapping[str, str]) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=settings.get("ca"))
    if "certificate" in settings:
        context.load_cert_chain(settings["certificate"], settings.get("key"))
    return context


def _extract_error_message(body: bytes) -> str:
    """Return etcd's error message, or an empty string if the response is not from etcd."""
    with suppress(msgspec.MsgspecError, RecursionError):  # the response came from a proxy
        return str(msgspec.json.decode(body, type=dict[str, Any]).get("message", ""))
    return ""


def _build_value_condition(name: str, value: bytes | None) -> dict[str, str]:
    """Return the condition that a key has `value`, or is absent if `value` is None."""
    if value is None:
        return {"key": name, "target": "CREATE", "create_revision": "0"}
    return {"key": name, "target": "VALUE", "value": _encode_base64(value)}


def _decode_first_value(pairs: Sequence[Mapping[str, str]]) -> bytes | None:
    """Return the value in etcd's response for one key, or None if the key is absent."""
    if not pairs:
        return None
    return base64.b64decode(pairs[0].get("value", ""))


def _encode_base64(data: bytes) -> str:
    return base64.b64encode(data).decode()
