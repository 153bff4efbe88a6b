"""Single HTTP exchanges of bounded size and duration, with the user's proxy and CA settings."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping

import httpx

from waggle.base.git.subprocess_git import Git
from waggle.base.utils.model import Model
from waggle.isolation.sandbox.network.http_clients import (
    CLIENT_HEADERS,
    create_tls_context,
    find_proxy,
)

CONNECT_TIMEOUT_S = 10
READ_TIMEOUT_S = 30
REQUEST_DURATION_S_MAX = 120
RESPONSE_BYTES_MAX = 32 * 1024 * 1024
"""A page of 100 issues of the largest size that GitHub allows has about 26 MB."""
LOG_DOWNLOAD_BYTES_MAX = 256 * 1024 * 1024

_PROXY_NAMES = ("http_proxy", "https_proxy", "all_proxy")
_UNSENT_ERRORS = (
    httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout, httpx.ProxyError,
    httpx.UnsupportedProtocol, httpx.LocalProtocolError,
)  # fmt: skip


class Response(Model, frozen=True, kw_only=True):
    """A complete HTTP response. Header names are in lower case."""

    status: int
    headers: dict[str, str]
    body: bytes


class TransportError(Exception):
    """No complete response arrived. `was_sent` says whether the server may have the request."""

    def __init__(self, reason: str, *, was_sent: bool) -> None:
        super().__init__(reason)
        self.was_sent = was_sent


def apply_git_settings(git: Git, remote_url: str, environ: Mapping[str, str]) -> dict[str, str]:
    """Return `environ` with the proxy, certificates and ssh command that git uses for a remote.

    A remote that uses SSH gets the settings that apply to every URL.
    """
    merged = dict(environ)
    is_http = remote_url.startswith(("http://", "https://"))
    url = re.sub(r"//[^/]*@", "//", remote_url, count=1)  # other users can read git's arguments
    has_http_settings = any(entry.name.startswith("http.") for entry in git.list_config())

    def read_setting(name: str, *options: str) -> str | None:
        if not has_http_settings:
            return None
        query = ("--get-urlmatch", f"http.{name}", url) if is_http else ("--get", f"http.{name}")
        status, output = git.run_with_status("config", *options, *query, ok_statuses=(0, 1, 128))
        return os.fsdecode(output).strip() if status == 0 else None

    for name, variable in (("sslCAInfo", "GIT_SSL_CAINFO"), ("sslCAPath", "GIT_SSL_CAPATH")):
        if path := read_setting(name, "--type=path"):
            merged.setdefault(variable, path)
    if not is_http and (ssh := git.read_config_value("core.sshCommand")):
        merged.setdefault("GIT_SSH_COMMAND", ssh)
    if (proxy := read_setting("proxy")) is not None:  # an empty value turns the proxy off
        merged = {name: value for name, value in merged.items() if name.lower() not in _PROXY_NAMES}
        merged["all_proxy"] = proxy
    return merged


class HttpTransport:
    """Sends requests without following redirects or retrying."""

    def __init__(self, environ: Mapping[str, str], now_ms: Callable[[], int]) -> None:
        self._environ = environ
        self._now_ms = now_ms
        self._clients: dict[tuple[str, bytes], httpx.Client] = {}

    def close(self) -> None:
        while self._clients:
            self._clients.popitem()[1].close()

    def exchange(
        self,
        method: str,
        url: httpx.URL,
        headers: Mapping[str, str],
        body: bytes | None = None,
        *,
        tail_bytes: int = 0,
    ) -> Response:
        """Send a request. With `tail_bytes`, keep only that much of the response's end."""
        deadline_ms = self._now_ms() + REQUEST_DURATION_S_MAX * 1000
        bytes_max = LOG_DOWNLOAD_BYTES_MAX if tail_bytes else RESPONSE_BYTES_MAX
        content, size = bytearray(), 0
        try:
            with self._get_client(url).stream(method, url, headers=headers, content=body) as stream:
                for chunk in stream.iter_bytes():
                    content += chunk
                    size += len(chunk)
                    if tail_bytes:
                        del content[:-tail_bytes]
                    if size > bytes_max:
                        reason = f"the response is larger than {bytes_max:,} bytes"
                        raise TransportError(reason, was_sent=True)
                    if self._now_ms() > deadline_ms:
                        reason = f"the response took longer than {REQUEST_DURATION_S_MAX} s"
                        raise TransportError(reason, was_sent=True)
        except (httpx.HTTPError, httpx.InvalidURL) as error:
            # The cause is dropped because it refers to the request, which holds the token.
            raise TransportError(
                str(error) or type(error).__name__, was_sent=not isinstance(error, _UNSENT_ERRORS)
            ) from None
        return Response(
            status=stream.status_code, headers=dict(stream.headers), body=bytes(content)
        )

    def _get_client(self, url: httpx.URL) -> httpx.Client:
        origin = (url.scheme, url.netloc)
        if origin not in self._clients:
            self._clients[origin] = httpx.Client(
                verify=create_tls_context(url, self._environ, "the forge"),
                proxy=find_proxy(url, self._environ, "the forge"),
                trust_env=False,
                timeout=httpx.Timeout(READ_TIMEOUT_S, connect=CONNECT_TIMEOUT_S),
                headers=CLIENT_HEADERS,
            )
        return self._clients[origin]
