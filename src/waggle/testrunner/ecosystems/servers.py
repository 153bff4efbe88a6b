"""How settings and container images name databases and other servers. The text is untrusted."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping

from msgspec import Struct

from waggle.base.secretscan.local_values import is_secret_name
from waggle.isolation.sandbox.service_spec import USUAL_PORTS

TEXT_CHARS_MAX = 64 * 1024
VALUE_CHARS_MAX = 300
"""Maximum length of a variable's value."""
DATABASE_KIND = "postgres"
"""The preset that has a user and databases."""
DEFAULT_USER = "postgres"
SETTINGS_FILE = re.compile(
    r"(?i).*(?:\.env(?:s/.*|rc|[.-][^/]*)?|\.(?:ya?ml|toml|ini|cfg|conf|properties|vars))"
    r"|.*(?:conf|setting|database|secret|local|env).*\.(?:json|py|rb|php|exs|[cm]?[jt]s)"
)
"""Matches the path of a file that may configure an application."""
_DATABASE_PORTS = {"postgres": 5432, "mysql": 3306, "mariadb": 3306, "mongo": 27017, "mssql": 1433}
_DEFAULT_PORTS = {
    **_DATABASE_PORTS, **USUAL_PORTS, "amqp": 5672, "rabbitmq": 5672, "memcache": 11211,
    "https": 443, "http": 80,
}  # fmt: skip
_IMAGES = (
    (r"postgis\S*", "postgres", "PostGIS"),
    (r"pgvector\S*|pgvecto-rs", "postgres", "vector"),
    (r"timescaledb\S*", "postgres", "TimescaleDB"),
    (r"postgres(?:ql)?|pgautoupgrade", "postgres", ""),
    (r"redis-stack\S*", "redis", "Redis Stack"),
    (r"redis|valkey", "redis", ""),
)
"""The name of an image, the preset that replaces it, and the extension that the image adds."""
IMAGE_VARIABLE = re.compile(r"POSTGRES(?:QL)?_(?:USER|USERNAME|DB|DATABASE|INITDB_ARGS)")
"""Matches the variables, other than passwords, with which those images set up their server."""
_ROLES = {
    "host": "host", "hostname": "host", "server": "host", "port": "port", "user": "user",
    "username": "user", "name": "database", "db": "database", "database": "database",
    "password": "password", "pass": "password", "url": "url", "uri": "url", "dsn": "url",
}  # fmt: skip
"""What a setting holds, by the last word of its name."""
_SETTING = re.compile(
    rf"(?i)(?<![\w.-])([\w.-]{{0,60}}?)[_.-]?({'|'.join(_ROLES)})"
    r"""(?:["']?[ \t]*+=>?|["']:|:[ \t])[ \t]*+["']?([\w.:\[\]-]*+)(?![^"'\s,;}])"""
)
_URL = re.compile(
    r"""(?<![\w+])(?P<scheme>(?:jdbc:)?[a-z][a-z0-9+]{0,30})://"""
    r"""(?:(?P<user>[^\s:@"']{0,100}+)[^\s"']{0,300}@)?(?P<host>\[[\w:]+\]|[\w.-]*)"""
    r"""(?::(?P<port>\w+))?(?:/(?P<database>[\w.-]*))?(?P<rest>[^\s"',]*)"""
)
_LOCAL_HOST = r"localhost|127(?:\.[0-9]{1,3}){3}|0\.0\.0\.0|\[?::1\]?"
_IDENTIFIER = re.compile(r"\w[\w.-]{0,62}", re.ASCII)
_EXPANSION = re.compile(r"\$\$|\$\{(\w+)(?::?-([^{}]*)|:?[?+][^{}]*)?\}|\$(\w+)")


class Address(Struct, frozen=True, kw_only=True):
    """What settings say about one server. It never holds a password."""

    kind: str
    """The preset that can replace the server, or ""."""
    host: str
    port: int
    """The port on this machine, or 0 if it is unknown or the server is elsewhere."""
    user: str
    database: str


def identify_image(image: str) -> tuple[str, str, int]:
    """Return the preset that replaces `image`, the extension that it adds, and its usual port."""
    name = re.split("[:@]", image.partition("$")[0].rpartition("/")[2])[0]
    known = (row[1:] for row in _IMAGES if re.fullmatch(row[0], name))
    kind, extension = next(known, ("", ""))
    return kind, extension, _DEFAULT_PORTS.get(kind or name, 0)


def expand_variables(text: str, variables: Mapping[str, str]) -> str:
    """Expand `$NAME` and `${NAME:-default}` as Compose does, but every secret to nothing."""

    def expand(match: re.Match[str]) -> str:
        name = match[1] or match[3] or ""
        value = variables.get(name) or match[2] or ""
        return "" if is_secret_name(name) else value[:VALUE_CHARS_MAX]

    limit = 2 * len(text) + VALUE_CHARS_MAX
    # Twice, because a value or a default may name another variable.
    return _EXPANSION.sub(expand, _EXPANSION.sub(expand, text)[:limit])[:limit]


def find_addresses(text: str) -> Iterator[Address]:
    """Yield the servers in settings of any format: URLs, HOST and PORT pairs, and host:port."""
    text = re.sub(r"(?m)(?:^[ \t]*+(?:#|;|//)|[ \t]#).*", "", text[:TEXT_CHARS_MAX])
    database = _identify_server(text, _DATABASE_PORTS)
    for url in _URL.finditer(text):
        yield _make_url_address(url)
    text = _URL.sub("", text)
    groups: dict[tuple[str, int], dict[str, str]] = {}
    seen = Counter[tuple[str, str]]()
    for prefix, word, value in _SETTING.findall(text):
        name, role = prefix.lower(), _ROLES.get(word.lower(), "")
        seen[name, role] += 1  # in a file with sections, the second port is the second host's
        groups.setdefault((name, seen[name, role]), {})[role] = value
    for (name, _), fields in groups.items():
        is_database = re.search("db|database|sql", name or " ".join(fields))
        yield _make_address(_identify_server(name) or (database if is_database else ""), fields)
    for port in re.findall(rf"(?<![\w.])(?:{_LOCAL_HOST}):([0-9]+)", text):
        yield _make_address("", {"port": port})


def _identify_server(text: str, names: Iterable[str] = _DEFAULT_PORTS) -> str:
    text = re.sub(r"postgis|psql|pgsql|pgvector|\bpg", "postgres", text.lower())
    return next((name for name in names if name in text.replace("valkey", "redis")), "")


def _make_address(server: str, fields: Mapping[str, str]) -> Address:
    host, digits = fields.get("host", ""), fields.get("port", "")
    is_unnamed_database = not server and {"user", "database"} & fields.keys()
    default = _DEFAULT_PORTS.get("postgres" if is_unnamed_database else server, 0) if host else 0
    port = int(digits) if re.fullmatch("[0-9]{1,5}", digits) else default
    usual = (name for name, number in _DEFAULT_PORTS.items() if number == port)
    server = next(usual, server) if server != "other" else server
    user, database = (fields.get(role, "") for role in ("user", "database"))
    return Address(
        kind=server if server in USUAL_PORTS else "",
        host=host,
        port=port if port < 1 << 16 and re.fullmatch(f"{_LOCAL_HOST}|", host) else 0,
        user=user if server == "postgres" and _IDENTIFIER.fullmatch(user) else "",
        database=database if server == "postgres" and _IDENTIFIER.fullmatch(database) else "",
    )


def parse_url(value: str) -> Address | None:
    """Return the server that the URL `value` names, or None if it is not a URL."""
    url = _URL.match(value)
    return _make_url_address(url) if url else None


def _make_url_address(url: re.Match[str]) -> Address:
    return _make_address(_identify_server(url["scheme"]) or "other", url.groupdict(""))


def redirect_url(value: str, user: str) -> str:
    """Return the URL `value` as it leads `user` to a run's own server, without any secret."""
    url = _URL.match(value)
    if url is None:
        return ""
    login = f"{user}:{{password}}@" if user and "jdbc" not in url["scheme"] else ""
    options = re.findall(r"(?a)[?&](sslmode=disable|schema=\w{1,63})\b", url["rest"])
    path = f"/{url['database'] or ''}?{'&'.join(options)}".rstrip("/?")
    return f"{url['scheme']}://{login}127.0.0.1:{{port}}{path}"
