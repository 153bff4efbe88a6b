"""The package registries that every allow-list includes: the public ones and the user's mirrors.

General hosting such as github.com is left out, because anyone can receive data there. So is
storage.googleapis.com, although the Go proxy redirects large downloads to it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from waggle.isolation.catalog.tools import TOOLS
from waggle.isolation.sandbox import variables
from waggle.isolation.sandbox.host_settings import HostSettings
from waggle.isolation.sandbox.network import hosts
from waggle.isolation.sandbox.network.hosts import HostRule

REGISTRY_HOSTS = tuple(host for tool in TOOLS.values() for host in tool.registry_hosts)
_NOT_A_SOURCE = re.compile(
    r"<!--.*?-->|\b(?:xmlns|xsi)[:\w]*\s*=\s*(?:\"[^\"]*\"|'[^']*')|(?:^|\s)(?:#|;|//\s)[^\n]*"
    r"|^[^\n=:]*(?:(?<!go)proxy|author|schema)[\"']?(?:[.-]url)?\s*[=: ][^\n]*",
    re.DOTALL | re.MULTILINE | re.IGNORECASE,
)
"""Matches comments, XML namespaces and the settings whose URLs serve no packages."""


def find_mirror_rules(settings: HostSettings) -> Iterator[HostRule]:
    """Yield the hosts that the user's package managers are configured to download from.

    The project's files are not read here, because an agent's change could add a host to them.
    """
    texts = [
        file.original
        for file in settings.read_files()
        if file.syntax not in {"shell", "credentials"}
    ]
    texts += [
        f"{name}={value}"
        for name, value in settings.environ.items()
        if variables.is_registry_variable(name)
    ]
    for text in texts:
        # Java's properties files escape colons.
        yield from hosts.find_url_rules(_NOT_A_SOURCE.sub(" ", text.replace("\\:", ":")))
