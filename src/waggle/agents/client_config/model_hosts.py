"""The hosts that a client needs under the network allow-list: its model, login and MCP servers."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence

from waggle.agents.client_config import cloud
from waggle.isolation.clients import get_client, providers
from waggle.isolation.clients.files import ClientConfig
from waggle.isolation.sandbox.network import hosts
from waggle.isolation.sandbox.network.hosts import AllowList, HostRule

_PLACE_VARIABLE = re.compile(r"\w+_REGION(?:_\w+)?|\w+_LOCATION|\w+_RESOURCE(?:_NAME)?")
_DEFAULT_PLACES = ("us-east-1", "us-east5")
_URL_VARIABLE = re.compile(r"\w+_(?:URL|API_BASE|ENDPOINT)|OLLAMA_HOST")
_URL_OPTION = re.compile(r"(?:base[-_]?url|api[-_]base)[= ]\S+", re.IGNORECASE)
_OLLAMA_PORT = 11434
_LOCAL_MODEL_PORTS = {r"ollama(?:_chat)?(?:/|$)|--oss$": _OLLAMA_PORT, r"lm_?studio(?:/|$)": 1234}
"""How a model or provider is named that a client looks for on localhost without being told."""


def find_client_hosts(
    client: str | None,
    config: ClientConfig,
    argv: Sequence[str],
    environ: Mapping[str, str],
    is_provider_variable: Callable[[str], bool],
) -> AllowList:
    """Return the hosts of `client`, or of every known provider for a plain command line.

    URLs come from the user's variables, own settings and `argv`, never from tracked files.
    """
    environ = {**environ, **config.environ}
    urls = [*config.base_urls, *config.mcp_urls, *_URL_OPTION.findall(" ".join(argv))]
    for name, value in environ.items():
        if _URL_VARIABLE.fullmatch(name) and (
            is_provider_variable(name) or name in config.variables
        ):
            port = "" if ":" in value else f":{_OLLAMA_PORT}"
            urls.append(
                f"http://{value}{port}" if name == "OLLAMA_HOST" and "/" not in value else value
            )
    for pattern, usual_port in _LOCAL_MODEL_PORTS.items():
        is_in_argv = any(re.match(f"(?:\\S+=)?(?:{pattern})", arg) for arg in argv)
        if is_in_argv or config.has_setting(f"(?i:\\w*(?:model|provider))=(?:{pattern})"):
            urls.append(f"http://localhost:{usual_port}")
    defaults = hosts.parse_rules(get_client(client).hosts)
    return AllowList(
        listed=(*defaults, *_iter_cloud_rules(client, config, environ)),
        configured=tuple(rule for url in urls for rule in hosts.find_url_rules(url)),
    )


def _iter_cloud_rules(
    client: str | None, config: ClientConfig, environ: Mapping[str, str]
) -> Iterator[HostRule]:
    """Yield the model and login hosts of the clouds that the client uses, without their storage."""
    places = [value for name, value in environ.items() if _PLACE_VARIABLE.fullmatch(name)]
    places = [place for place in places if re.fullmatch(r"[A-Za-z0-9-]+", place)]
    for selected in cloud.select_clouds(client, config):
        defaults = () if selected.name == "azure" else _DEFAULT_PLACES  # anyone can name one
        for template in providers.CLOUD_HOSTS[selected.name]:
            for place in (*places, *defaults, ""):
                yield from hosts.find_url_rules(f"https://{template.format(place)}")
