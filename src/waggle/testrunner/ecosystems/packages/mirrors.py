"""Read the registries and mirrors that a project's files tell its package managers to use.

Only the settings for downloading count. A home page, a place for publishing or the URL of a single
dependency names no mirror.
"""

from __future__ import annotations

import configparser
import re
from collections.abc import Callable, Iterator
from xml.etree import ElementTree as ET

from waggle.base.utils.parsing import get_nested, get_table, parse_json, parse_toml, parse_yaml
from waggle.testrunner.ecosystems.manifests import PARSE_ERRORS

_Values = Iterator[object]
_NPM_KEY = re.compile(r"(?:.*[:_-])?(?:registry|mirror|binary[_-](?:host|site)|dist-?url)")
"""Matches a registry, also of a scope, and the mirrors of packages that download a binary."""
_PIP_KEYS = ("index-url", "extra-index-url", "find-links")
_PIP_OPTION = re.compile(rf"(?m)^[ \t]*(?:-[if]|--(?:{'|'.join(_PIP_KEYS)}))[ \t=]*(\S+)")
_GEM_SOURCE = re.compile(r"""(?m)^[^#\n]*\bsource[ (:]+["']([^"']+)""")
_GRADLE_COMMENT = re.compile(r"(?ms)^\s*//.*?$|^\s*/\*.*?\*/")
_GRADLE_PUBLISHING = re.compile(r"(?ms)^([ \t]*)publishing\s*\{.*?^\1\}")
_GRADLE_REPOSITORY = re.compile(
    r"""\bmaven\s*(?:\(|\{[^{}]*?\b(?:url|setUrl)\b)[^"'{}\n]*["']([^"']+)"""
)


def may_name_mirrors(path: str) -> bool:
    """Return whether the file at `path` is of a kind that can name a mirror."""
    return _ANY_FILE.search(path) is not None


def list_mirror_urls(path: str, text: str) -> list[str]:
    """Return the mirrors in the file `path`. An invalid file has none, as its tool rejects it."""
    if "://" not in text.replace("\\:", ":"):  # this spares parsing most files
        return []
    read = next(read for pattern, read in _READERS.items() if re.search(_anchor(pattern), path))
    try:
        values = list(read(text.removeprefix("\ufeff")))
    except PARSE_ERRORS:
        return []
    return [value for value in values if isinstance(value, str)]


def _select(data: object, *keys: str) -> _Values:
    """Yield the values below `keys`, for each item of a list on the way. `*` is any key."""
    if isinstance(data, list):
        for item in data:
            yield from _select(item, *keys)
    elif not keys:
        yield data
    elif keys[0] == "*":
        yield from _select(list(get_table(data).values()), *keys[1:])
    elif isinstance(data, dict) and keys[0] in data:
        yield from _select(data[keys[0]], *keys[1:])


def _parse_ini(text: str, delimiters: tuple[str, ...] = ("=",)) -> Iterator[tuple[str, str]]:
    """Yield the settings of all sections of an INI file, which need not have any section."""
    parser = configparser.RawConfigParser(
        delimiters=delimiters, strict=False, allow_no_value=True, inline_comment_prefixes=("#", ";")
    )
    parser.read_string(f"[top]\n{text}")
    for section in parser.sections():
        yield from ((key.strip("\"'"), value or "") for key, value in parser.items(section))


def _strip_lines(text: str) -> str:
    """Return `text` without indentation, for formats in which that does not continue a value."""
    return "\n".join(map(str.strip, text.splitlines()))


# --- JavaScript ----------------------------------------------------------------------------------


def _read_npmrc(text: str) -> _Values:
    return (value for key, value in _parse_ini(_strip_lines(text)) if _NPM_KEY.fullmatch(key))


def _read_classic_yarnrc(text: str) -> _Values:
    settings = _parse_ini(_strip_lines(text), (" ",))
    return (value for key, value in settings if _NPM_KEY.fullmatch(key))


def _read_yarnrc(text: str) -> _Values:
    data = parse_yaml(text)
    yield data.get("npmRegistryServer")
    yield from _select(data, "npmScopes", "*", "npmRegistryServer")


def _read_pnpm_workspace(text: str) -> _Values:
    data = parse_yaml(text)
    yield data.get("registry")
    yield from _select(data, "registries", "*")


def _read_bunfig(text: str) -> _Values:
    install = get_table(parse_toml(text), "install")
    for registry in (install.get("registry"), *_select(install, "scopes", "*")):
        yield registry.get("url") if isinstance(registry, dict) else registry


# --- Python --------------------------------------------------------------------------------------


def _select_uv_indexes(settings: object) -> _Values:
    yield from _select(settings, "index", "url")
    for key in _PIP_KEYS:
        yield from _select(settings, key)
        yield from _select(settings, "pip", key)


def _read_pyproject(text: str) -> _Values:
    tools = get_table(parse_toml(text), "tool")
    yield from _select_uv_indexes(tools.get("uv"))
    for tool in ("poetry", "pdm"):
        yield from _select(tools, tool, "source", "url")


def _read_pip_conf(text: str) -> _Values:
    settings = _parse_ini(text, ("=", ":"))
    return (value for key, value in settings if key.replace("_", "-") in _PIP_KEYS)


def _read_conda_settings(text: str) -> _Values:
    data = parse_yaml(text)
    for key in ("channels", "default_channels", "channel_alias"):
        yield from _select(data, key)
    yield from _select(data, "custom_channels", "*")
    for line in _select(data, "dependencies", "pip"):
        yield from _PIP_OPTION.findall(str(line))


# --- other languages -----------------------------------------------------------------------------


def _read_cargo_config(text: str) -> _Values:
    data = parse_toml(text)
    yield from _select(data, "source", "*", "registry")
    yield from _select(data, "registries", "*", "index")


def _read_maven_settings(text: str) -> _Values:
    root = ET.fromstring(text)  # noqa: S314 - expat limits the expansion of entities
    for kind in ("repositories", "pluginRepositories", "mirrors"):
        yield from (url.text for url in root.iterfind(f".//{{*}}{kind}/*/{{*}}url"))


def _read_wrapper_properties(text: str) -> _Values:
    settings = _parse_ini(_strip_lines(text).replace("\\:", ":"))
    return (value for key, value in settings if key in {"distributionurl", "wrapperurl"})


def _read_gradle_script(text: str) -> _Values:
    """Yield the literal URLs of Maven repositories. A script has no parser but Gradle itself."""
    code = _GRADLE_PUBLISHING.sub("", _GRADLE_COMMENT.sub("", text))
    yield from _GRADLE_REPOSITORY.findall(code)


def _read_nuget_config(text: str) -> _Values:
    root = ET.fromstring(text)  # noqa: S314 - expat limits the expansion of entities
    return (source.get("value") for source in root.iterfind("packageSources/add"))


def _read_composer_json(text: str) -> _Values:
    listed = get_nested(parse_json(text), "repositories")
    for repository in _select(list(listed.values()) if isinstance(listed, dict) else listed):
        if get_nested(repository, "type") == "composer":
            yield get_nested(repository, "url")


_READERS: dict[str, Callable[[str], _Values]] = {
    r"\.npmrc": _read_npmrc,
    r"\.yarnrc": _read_classic_yarnrc,
    r"\.yarnrc\.yml": _read_yarnrc,
    r"pnpm-workspace\.yaml": _read_pnpm_workspace,
    r"bunfig\.toml": _read_bunfig,
    r"pyproject\.toml": _read_pyproject,
    r"uv\.toml": lambda text: _select_uv_indexes(parse_toml(text)),
    r"Pipfile": lambda text: _select(parse_toml(text), "source", "url"),
    r"(?:[\w.-]*requirements[\w.-]*|requirements/[\w.-]+)\.(?:txt|in)": lambda text: iter(
        _PIP_OPTION.findall(text)
    ),
    r"pip\.conf": _read_pip_conf,
    r"environment\.ya?ml|\.condarc": _read_conda_settings,
    r"\.cargo/config(?:\.toml)?": _read_cargo_config,
    r"pom\.xml|\.mvn/settings\.xml": _read_maven_settings,
    r"(?:gradle|maven)-wrapper\.properties": _read_wrapper_properties,
    r"(?:build|settings)\.gradle(?:\.kts)?": _read_gradle_script,
    r"(?i:nuget\.config)": _read_nuget_config,
    r"Gemfile": lambda text: iter(_GEM_SOURCE.findall(text)),
    r"composer\.json": _read_composer_json,
}


def _anchor(pattern: str) -> str:
    return f"(?:^|/)(?:{pattern})$"


_ANY_FILE = re.compile(_anchor("|".join(_READERS)))
