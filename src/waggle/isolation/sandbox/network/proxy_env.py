"""The environment variables that point tools at the allow-list's proxy."""

from __future__ import annotations

import re
from collections.abc import Mapping

_LOCAL_HOSTS = "localhost,127.0.0.1,::1"
"""Programs reach these directly, so that they find their own servers."""
_URL_VARIABLES = (
    "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "http_proxy", "https_proxy", "all_proxy",
    # These take precedence over a proxy in the tool's settings file, which is out of reach.
    "npm_config_proxy", "npm_config_https_proxy", "YARN_HTTP_PROXY", "YARN_HTTPS_PROXY",
    "PIP_PROXY", "CARGO_HTTP_PROXY", "GLOBAL_AGENT_HTTP_PROXY",
)  # fmt: skip
_EXCEPTION_VARIABLES = ("NO_PROXY", "no_proxy", "npm_config_noproxy", "GLOBAL_AGENT_NO_PROXY")
_REPLACED_NAMES = frozenset(
    name.upper() for name in (*_URL_VARIABLES, *_EXCEPTION_VARIABLES, "FTP_PROXY")
)
_GIT_PROXY_KEY = re.compile(r"http\.(?:.+\.)?proxy")
_JAVA_PROXY_OPTION = re.compile(r"-Dhttps?\.(?:proxy\w+|nonProxyHosts)=\S*\s*")


def is_proxy_variable(name: str) -> bool:
    """Return whether the variable `name` selects a proxy, or the hosts that bypass it."""
    return name.upper() in _REPLACED_NAMES


def point_env_at_proxy(
    env: Mapping[str, str], port: int, *, needs_ipv4: bool = False
) -> dict[str, str]:
    """Return `env` with the proxy on `port` in place of the user's own and its password.

    With `needs_ipv4`, Java does not connect to `::ffff:127.0.0.1`, which Seatbelt would deny.
    """
    url = f"http://127.0.0.1:{port}"
    result = {name: value for name, value in env.items() if not is_proxy_variable(name)}
    result |= dict.fromkeys(_URL_VARIABLES, url) | dict.fromkeys(_EXCEPTION_VARIABLES, _LOCAL_HOSTS)
    result["NODE_USE_ENV_PROXY"] = "1"  # Node's own `fetch` and `http` ignore the others without it
    for name, key in env.items():
        if name.startswith("GIT_CONFIG_KEY_") and _GIT_PROXY_KEY.fullmatch(key):
            result[name.replace("KEY", "VALUE")] = url
    # Java ignores the usual variables, and Maven's resolver ignores Java's properties by default.
    java_options = " ".join(
        f"-D{scheme}.proxyHost=127.0.0.1 -D{scheme}.proxyPort={port}"
        for scheme in ("http", "https")
    )
    if needs_ipv4:
        java_options += " -Djava.net.preferIPv4Stack=true"
    for name, options in (
        ("JAVA_TOOL_OPTIONS", java_options),
        ("GRADLE_OPTS", java_options),
        ("MAVEN_OPTS", f"{java_options} -Daether.connector.http.useSystemProperties=true"),
    ):
        result[name] = f"{_JAVA_PROXY_OPTION.sub('', env.get(name, ''))} {options}".strip()
    return result
