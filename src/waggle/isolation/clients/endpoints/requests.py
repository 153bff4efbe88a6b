"""Where a request for a chat completion goes, with which key, and what it contains.

Only the user's own command line and environment choose the address. A request holds only what the
user has set, because servers ignore or refuse each other's parameters.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from urllib.parse import urlsplit, urlunsplit

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.secretscan.local_values import parse_headers
from waggle.base.utils.parsing import get_nested
from waggle.isolation.clients import closed_schemas, reply_schemas
from waggle.isolation.clients.endpoints.spec import OLLAMA, ModelEndpoint, is_http_url
from waggle.isolation.clients.providers import ALL_HOSTS, HOSTS_BY_KEY_PREFIX
from waggle.isolation.clients.strict_schemas import StrictMode

_OLLAMA_PORT = 11434
_COMPRESSION_PLUGIN = "context-compression"
_SEEDS = 2**31
_HEADER = re.compile(r"[a-z0-9!#$%&'*+.^_`|~-]+:[^\x00-\x08\n-\x1f\x7f]*")
_SECRET_CHARS_MIN = 8
"""A shorter key is a placeholder such as "x", and hiding it would garble a message."""


class ServerAddress(Struct, frozen=True, kw_only=True):
    """The server of an endpoint, and the key that it gets."""

    base_url: str
    key: str
    key_variable: str = ""
    """Where the key is from."""
    headers: tuple[tuple[str, str], ...] = ()
    """The user's own headers, which replace those of the same name."""

    def __repr__(self) -> str:
        """Leave out the key and the headers."""
        return f"ServerAddress({self.label})"

    @property
    def host(self) -> str:
        return (urlsplit(self.base_url).hostname or "").rstrip(".")

    @property
    def label(self) -> str:
        """The URL as messages and the log show it, without a password or a query."""
        parts = urlsplit(self.base_url)
        return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{parts.path}"

    @property
    def completions_url(self) -> str:
        return _build_completions_url(self.base_url)

    @property
    def loaded_models_url(self) -> str:
        """Where Ollama lists the models in its memory."""
        parts = urlsplit(self.base_url)
        root = parts.path.rstrip("/").removesuffix("/v1")
        return urlunsplit(parts._replace(path=f"{root}/api/ps"))

    def remove_secrets(self, text: str) -> str:
        """Return `text` without the key, the headers' values and the private parts of the URL."""
        parts = urlsplit(self.base_url)
        # A server may quote a token without the scheme before it.
        words = [word for _, value in self.headers for word in (value, *value.split())]
        for secret in (*words, self.key, parts.password, parts.query):
            if secret and len(secret) >= _SECRET_CHARS_MIN:
                text = text.replace(secret, "[secret]")
        return text


@lru_cache(maxsize=64)
def _build_completions_url(base_url: str) -> str:
    parts = urlsplit(base_url)
    return urlunsplit(parts._replace(path=f"{parts.path.rstrip('/')}/chat/completions"))


def find_server(endpoint: ModelEndpoint, environ: Mapping[str, str]) -> ServerAddress:
    """Return the server of `endpoint`. Raise `environment` if a variable for it is unusable."""
    provider = endpoint.provider
    url = endpoint.base_url or _read_url_variable(endpoint, environ)
    if url and provider == OLLAMA:
        url = _complete_ollama_url(url)
    url = url or provider.default_url
    if not is_http_url(url):
        raise WaggleError(
            "environment",
            f"{provider.url_variable} is not the address of a server, so nothing was sent",
            f"Set it to a URL such as {provider.default_url}, or unset it.",
        )
    url = _append_api_path(url, endpoint)
    variable = _select_key_variable(endpoint, environ)
    key = environ.get(variable, "").strip() if variable else ""
    is_hosted = provider != OLLAMA and url == provider.default_url
    if is_hosted and not variable:
        raise WaggleError(
            "environment",
            f"{url} needs a key, but the agent names none, so nothing was sent",
            f"Add --api-key-env {provider.key_variable} to the agent's options.",
        )
    is_key_needed = is_hosted or variable not in {"", provider.key_variable}
    if is_key_needed and not key:
        raise WaggleError(
            "environment",
            f"{variable} contains no key, so nothing was sent",
            "Set that variable to your API key. To use a server that needs no key, give its "
            f"address in {provider.url_variable} or with --base-url.",
        )
    if not (key.isascii() and key.isprintable()):
        raise WaggleError(
            "environment",
            f"the key in {variable} has a character that no key can have, so nothing was sent",
            "Copy the key again.",
        )
    headers = _read_headers(endpoint, environ)
    server = ServerAddress(base_url=url, key=key, key_variable=variable, headers=headers)
    _refuse_key_of_another_vendor(endpoint, server)
    return server


def _refuse_key_of_another_vendor(endpoint: ModelEndpoint, server: ServerAddress) -> None:
    """Raise `environment` if `endpoint` names one vendor's key, but leaves out that server."""
    if endpoint.base_url or server.key_variable in endpoint.provider.variables:
        return
    own_hosts = HOSTS_BY_KEY_PREFIX.get(server.key_variable.partition("_")[0])
    # An unknown host may be the user's own gateway to the key's vendor.
    if own_hosts and server.host in ALL_HOSTS and server.host not in own_hosts:
        raise WaggleError(
            "environment",
            f"the key in {server.key_variable} would go to {server.host}, which belongs to another "
            "vendor, so nothing was sent",
            "Add --base-url to the agent's options, with the server that the key is meant for.",
        )


def _read_url_variable(endpoint: ModelEndpoint, environ: Mapping[str, str]) -> str:
    return environ.get(endpoint.provider.url_variable, "").strip(" \"'")


def _read_headers(
    endpoint: ModelEndpoint, environ: Mapping[str, str]
) -> tuple[tuple[str, str], ...]:
    """Return the user's headers for `endpoint`."""
    variable = endpoint.headers_variable
    headers = parse_headers(environ.get(variable, ""))
    # The HTTP library's own error would quote the header.
    if not all(_HEADER.fullmatch(f"{name}:{value}") for name, value in headers.items()):
        raise WaggleError(
            "environment",
            f"a line of {variable} is not a valid HTTP header, so nothing was sent",
            "Write one `Name: value` on each line.",
        )
    return tuple(headers.items())


def _append_api_path(url: str, endpoint: ModelEndpoint) -> str:
    """Return the API's address, if `url` names only the server, as the vendor's tools expect."""
    api_path = endpoint.provider.api_path
    parts = urlsplit(url)
    path = parts.path.rstrip("/")
    if not api_path or (endpoint.base_url and path):
        return url
    if not path.endswith((api_path, "/v1")):
        path += api_path
    return urlunsplit(parts._replace(path=path))


def _select_key_variable(endpoint: ModelEndpoint, environ: Mapping[str, str]) -> str:
    for variable in (endpoint.key_variable, *endpoint.fallback_key_variables):
        if environ.get(variable, "").strip():
            return variable
    return endpoint.key_variable


def list_warnings(endpoint: ModelEndpoint) -> list[str]:
    """Return what the user should know before the first request to `endpoint`."""
    if endpoint.seed is None or endpoint.provider.takes_seed:
        return []
    agent = f"{endpoint.provider.name}:{endpoint.model}"
    return [f"{agent} does not accept a seed, so its --seed option has no effect."]


def _complete_ollama_url(address: str) -> str:
    """Return the API's URL for `address`, in which Ollama lets the scheme and port be left out."""
    if address == "ollama.com":  # its own client makes this exception too
        address = f"https://{address}"
    if "://" not in address:
        host, slash, path = address.partition("/")
        if host.count(":") > 1 and not host.startswith("["):  # a bare IPv6 address
            host = f"[{host}]"
        if ":" not in host.rpartition("]")[2]:
            host = f"{host}:{_OLLAMA_PORT}"
        if host.startswith(":"):
            host = f"127.0.0.1{host}"
        address = f"http://{host}{slash}{path}"
    # Users set this to make their server listen everywhere. No proxy must see such a request.
    address = address.replace("://0.0.0.0", "://127.0.0.1", 1).replace("://[::]", "://[::1]", 1)
    return address.rstrip("/").removesuffix("/v1") + "/v1"


def build_request_body(
    endpoint: ModelEndpoint, prompt: str, *, schema: str | None, number: int
) -> dict[str, object]:
    """Return the request for sample `number` of `prompt`, whose reply should fit `schema`."""
    messages = [{"role": "user", "content": prompt}]
    if endpoint.system is not None:
        messages.insert(0, {"role": "system", "content": endpoint.system})
    body: dict[str, object] = {"model": endpoint.model, "messages": messages}
    if endpoint.max_tokens is not None:
        body[endpoint.provider.max_tokens_field] = endpoint.max_tokens
    if endpoint.seed is not None and endpoint.provider.takes_seed:
        # With one seed, all samples would be the same and would agree.
        body["seed"] = (endpoint.seed + number) % _SEEDS
    response_format = schema and _build_response_format(schema, endpoint.provider.strict_mode)
    if response_format:
        body["response_format"] = response_format
    body.update(endpoint.fields)
    if endpoint.provider.compresses_prompts:
        body["plugins"] = _disable_compression(body.get("plugins", []))
    return body


def _disable_compression(plugins: object) -> object:
    """Return the user's `plugins` for OpenRouter, with compression off unless they configure it."""
    if not isinstance(plugins, list):  # the server will say what is wrong with it
        return plugins
    if any(get_nested(plugin, "id") == _COMPRESSION_PLUGIN for plugin in plugins):
        return plugins
    return [*plugins, {"id": _COMPRESSION_PLUGIN, "enabled": False}]


@lru_cache(maxsize=16)  # every row of a table has the same schema
def _build_response_format(schema: str, mode: StrictMode) -> dict[str, object] | None:
    # OpenAI takes only an object. Ollama takes a bare integer too, but that cuts a reply such as
    # "391 / 17 = 23" down to 391.
    wrapped = reply_schemas.wrap_schema(schema)
    closed = closed_schemas.close_schema(wrapped, mode)
    if closed is None and mode.is_required:
        return None  # the prompt has the schema too, and every answer is validated
    described = {"name": "answer", "schema": closed or wrapped, "strict": closed is not None}
    return {"type": "json_schema", "json_schema": described}
