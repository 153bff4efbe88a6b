"""The user's proxy and certificate settings, for the HTTP requests that waggle itself sends."""

from __future__ import annotations

import ssl
from collections.abc import Mapping

import httpx

from waggle.base.errors import WaggleError
from waggle.isolation.sandbox.network.hosts import Destination, is_loopback_host
from waggle.isolation.sandbox.network.upstream import UpstreamProxy, read_upstream_routes

CA_VARIABLES = ("GIT_SSL_CAINFO", "SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE")
_CA_DIRECTORY_VARIABLES = ("GIT_SSL_CAPATH", "SSL_CERT_DIR")
TLS_VARIABLES = (*CA_VARIABLES, *_CA_DIRECTORY_VARIABLES)
"""All variables on which `create_tls_context` depends."""
CLIENT_HEADERS = {"User-Agent": "waggle", "Accept-Encoding": "gzip"}


def select_proxy(url: httpx.URL, environ: Mapping[str, str], peer: str) -> UpstreamProxy | None:
    """Return the proxy for `url` according to the variables that curl and git read.

    `peer` is what an error calls the server.
    """
    if is_loopback_host(url.host):
        return None
    try:
        routes = read_upstream_routes(environ)
    except WaggleError:
        raise WaggleError(
            "environment",
            f"{peer} was not contacted, because the proxy setting is not an HTTP proxy's URL",
            "Set https_proxy and http_proxy, or git's http.proxy, to "
            "http://[USER:PASSWORD@]HOST:PORT, or unset them.",
        ) from None
    is_tunnel = url.scheme == "https"
    destination = Destination(url.raw_host.decode(), url.port or (443 if is_tunnel else 80))
    return routes.select_proxy(destination, is_tunnel=is_tunnel)


def find_proxy(url: httpx.URL, environ: Mapping[str, str], peer: str) -> httpx.Proxy | None:
    """Return the result of `select_proxy` in the form that httpx takes."""
    proxy = select_proxy(url, environ, peer)
    if proxy is None:
        return None
    address = httpx.URL(
        scheme="https" if proxy.uses_tls else "http",
        host=proxy.address.host,
        port=proxy.address.port,
    )
    context = create_tls_context(address, environ, peer) if proxy.uses_tls else None
    return httpx.Proxy(address, headers=proxy.headers, ssl_context=context)


def create_tls_context(url: httpx.URL, environ: Mapping[str, str], peer: str) -> ssl.SSLContext:
    """Trust the public authorities, the system's, and those that the user's variables name."""
    if url.scheme != "https":  # loading certificates takes longer than a request
        return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context = httpx.create_ssl_context(trust_env=False)
    context.load_default_certs()
    for name in CA_VARIABLES:
        if path := environ.get(name):
            try:
                context.load_verify_locations(cafile=path)
            except OSError as error:
                raise WaggleError(
                    "environment",
                    f"cannot read the certificates in {path}, so {peer} was not contacted: "
                    f"{error.strerror}",
                    f"Set {name} to a file of certificates in PEM format, or unset it.",
                ) from error
    for name in _CA_DIRECTORY_VARIABLES:
        if directory := environ.get(name):
            context.load_verify_locations(capath=directory)
            break
    return context
