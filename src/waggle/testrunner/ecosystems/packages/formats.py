"""Read the packages that a manifest or lock file lists.

A project's own version, scripts and tool settings are left out, so that two files with the same
dependencies compare equal. A file that cannot be parsed equals only an identical file.
"""

from __future__ import annotations

import ast
import configparser
import functools
import hashlib
import json
import posixpath
import re
from collections.abc import Callable, Iterable, Iterator
from xml.etree import ElementTree as ET

from msgspec import Struct

from waggle.base.utils.parsing import (
    get_table,
    parse_json,
    parse_python_source,
    parse_toml,
)
from waggle.testrunner.ecosystems.manifests import PARSE_ERRORS, normalize_package_name
from waggle.testrunner.ecosystems.project_files import CACHED_PATHS_MAX

FILE_BYTES_MAX = 16 * 1024 * 1024
"""Callers do not read a larger file."""
_SETTING = ""
"""Replaces the package name for entries that affect resolution, such as an index or an override."""
_Entries = Iterable[tuple[str, object]]


class Dependencies(Struct, frozen=True):
    """The entries of one file: package names, each with the version or source asked for."""

    entries: frozenset[tuple[str, str]] = frozenset()

    @property
    def names(self) -> set[str]:
        return {name for name, _ in self.entries if name != _SETTING}


class FileFormat(Struct, frozen=True):
    """One kind of dependency file."""

    pattern: str
    parse: Callable[[str], _Entries]
    is_lock: bool = False


@functools.lru_cache(CACHED_PATHS_MAX)
def find_format(path: str) -> FileFormat | None:
    """Return the format of a manifest or lock file, or None for any other path."""
    match = _ANY_FORMAT.search(path)
    return _FORMATS[int(match.lastgroup[1:])] if match and match.lastgroup else None


def read_dependencies(path: str, content: bytes | None) -> Dependencies:
    """Parse a dependency file; `content` is None if it does not exist. Never raises."""
    file_format = find_format(path)
    if content is None or file_format is None:
        return Dependencies()
    try:
        entries = file_format.parse(content.decode("utf-8-sig").replace("\r\n", "\n"))
        return Dependencies(frozenset((name, _serialize_spec(spec)) for name, spec in entries))
    except (
        *PARSE_ERRORS,
        TypeError,
        AttributeError,
        LookupError,
    ):  # also valid files with the wrong structure
        return Dependencies(frozenset({(_SETTING, hashlib.sha256(content).hexdigest())}))


def _serialize_spec(spec: object) -> str:
    return json.dumps(spec, sort_keys=True, default=str)


def _list_resolver_settings(data: object, *keys: str) -> _Entries:
    table = get_table(data)
    return [(_SETTING, (key, table[key])) for key in keys if table.get(key)]


def _hash_as_single_entry(text: str) -> _Entries:
    return [(_SETTING, hashlib.sha256(text.encode()).hexdigest())]


# --- Python ------------------------------------------------------------------------------------

_REQUIREMENT = re.compile(r"([A-Za-z0-9][\w.-]*)\s*(?:$|[\[(<>=!~;@\\])")


def _parse_requirement_lines(lines: Iterable[object]) -> _Entries:
    for line in lines:
        text = re.split(r"(?:^|\s)#", str(line), maxsplit=1)[0].strip()
        if match := _REQUIREMENT.match(text):
            yield normalize_package_name(match[1]), "".join(text[match.end(1) :].split())
        elif egg := re.search(r"#egg=([\w.-]+)", text):
            yield normalize_package_name(egg[1]), text
        elif wheel := re.match(r"(\w+)-\d.*\.whl$", posixpath.basename(text)):
            yield normalize_package_name(wheel[1]), text
        elif text:
            yield _SETTING, text


def _parse_requirements(text: str) -> _Entries:
    return _parse_requirement_lines(text.splitlines())


def _parse_pyproject(text: str) -> _Entries:
    data = parse_toml(text)
    poetry, uv = get_table(data, "tool", "poetry"), get_table(data, "tool", "uv")
    for requirements in (
        get_table(data, "project").get("dependencies", ()),
        uv.get("dev-dependencies", ()),
        *get_table(data, "project", "optional-dependencies").values(),
        *get_table(data, "dependency-groups").values(),
        *get_table(data, "tool", "pdm", "dev-dependencies").values(),
    ):
        yield from _parse_requirement_lines(requirements)
    for group in (poetry, *get_table(poetry, "group").values()):
        for kind in ("dependencies", "dev-dependencies"):
            for name, spec in get_table(group, kind).items():
                if name != "python":
                    yield normalize_package_name(name), spec
    yield from _list_resolver_settings(
        uv, "sources", "index", "override-dependencies", "constraint-dependencies"
    )


def _parse_setup_cfg(text: str) -> _Entries:
    parser = configparser.RawConfigParser()
    parser.read_string(text)
    lists = [parser.get("options", key, fallback="") for key in _SETUP_ARGUMENTS]
    if parser.has_section("options.extras_require"):
        lists += parser["options.extras_require"].values()
    return _parse_requirements("\n".join(lists))


_SETUP_ARGUMENTS = ("install_requires", "tests_require", "extras_require")


def _parse_setup_py(text: str) -> _Entries:
    """Read the literal lists that are passed to setup(), directly or through a variable."""
    nodes = list(ast.walk(parse_python_source(text)))
    values = [n.value for n in nodes if isinstance(n, ast.keyword) and n.arg in _SETUP_ARGUMENTS]
    variables = {n.id for value in values for n in ast.walk(value) if isinstance(n, ast.Name)}
    values += [
        node.value
        for node in nodes
        if isinstance(node, ast.Assign) and getattr(node.targets[0], "id", "") in variables
    ]
    lists = (n for value in values for n in ast.walk(value) if isinstance(n, ast.List | ast.Tuple))
    return _parse_requirement_lines(
        item.value for node in lists for item in node.elts if isinstance(item, ast.Constant)
    )


def _parse_pipfile(text: str) -> _Entries:
    data = parse_toml(text)
    packages = get_table(data, "packages") | get_table(data, "dev-packages")
    return [(normalize_package_name(name), spec) for name, spec in packages.items()]


def _parse_python_lock(text: str) -> _Entries:
    for package in parse_toml(text).get("package", ()):
        source = get_table(package, "source")
        if not source.keys() & {"editable", "virtual"}:  # the project itself
            yield normalize_package_name(package["name"]), (package.get("version"), source)


# --- JavaScript --------------------------------------------------------------------------------

NODE_DEPENDENCY_KINDS = (
    "dependencies",
    "devDependencies",
    "peerDependencies",
    "optionalDependencies",
)


def _parse_package_json(text: str) -> _Entries:
    data = parse_json(text)
    for kind in NODE_DEPENDENCY_KINDS:
        yield from get_table(data, kind).items()
    yield from _list_resolver_settings(data, "overrides", "resolutions", "workspaces", "pnpm")


def _parse_npm_lock(text: str) -> _Entries:
    data = parse_json(text)
    if "packages" not in data:
        yield from _walk_old_npm_lock(data)
    for path, package in get_table(data, "packages").items():
        _, is_installed, name = path.rpartition("node_modules/")
        if is_installed:
            yield name, (path, *(package.get(key) for key in ("version", "resolved", "integrity")))


def _walk_old_npm_lock(data: object) -> Iterator[tuple[str, object]]:
    for name, package in get_table(data, "dependencies").items():
        yield name, (package.get("version"), package.get("integrity"))
        yield from _walk_old_npm_lock(package)


def _parse_yarn_lock(text: str) -> _Entries:
    for block in re.split(r"\n(?=\S)", text):
        match = re.match(r"\"?(@?[^@\s\"#]+)@(?!workspace:)", block)
        if match:
            yield match[1], block.strip()


def _parse_pnpm_lock(text: str) -> _Entries:
    packages = re.split(r"\n(?=\S)", text.partition("\npackages:")[2], maxsplit=1)[0]
    for name in re.findall(r"(?m)^  ['\"]?/?((?:@[\w.-]+/)?[\w.-]+)[@/]", packages):
        yield name, ""
    yield from _hash_as_single_entry(text)  # it does not hold the project's own version


# --- Go and Rust -------------------------------------------------------------------------------


def _parse_go_mod(text: str) -> _Entries:
    block = ""
    for line in text.splitlines():
        fields = line.partition("//")[0].replace("(", " ( ").split()
        if fields[-1:] == ["("] or fields == [")"]:
            block = fields[0] if fields[-1] == "(" else ""
        elif fields:
            directive, *arguments = [block, *fields] if block else fields
            if directive == "require":
                yield arguments[0].strip('"'), arguments[1:]
            elif directive in {"replace", "exclude", "toolchain"}:
                yield _SETTING, (directive, arguments)


def _parse_cargo_toml(text: str) -> _Entries:
    data = parse_toml(text)
    for section in (data, get_table(data, "workspace"), *get_table(data, "target").values()):
        for kind in ("dependencies", "dev-dependencies", "build-dependencies"):
            for name, spec in get_table(section, kind).items():
                details = get_table(spec)
                # The version of a path dependency is the project's own.
                yield str(details.get("package", name)), details.get("path", spec)
    yield from _list_resolver_settings(data, "patch", "replace")


def _parse_cargo_lock(text: str) -> _Entries:
    packages = parse_toml(text).get("package", ())
    return [(p["name"], (p.get("version"), p["source"])) for p in packages if "source" in p]


# --- Java, Ruby and PHP ------------------------------------------------------------------------


def _parse_pom(text: str) -> _Entries:
    root = ET.fromstring(text)  # noqa: S314 - expat limits entity expansion and fetches nothing
    properties = {
        f"${{{element.tag.rpartition('}')[2]}}}": element.text
        for element in root.iterfind("{*}properties/*")
    }
    for kind in ("dependency", "plugin", "parent"):
        for element in root.iterfind(f".//{{*}}{kind}"):
            group, artifact, version = (
                element.findtext(f"{{*}}{tag}", "").strip()
                for tag in ("groupId", "artifactId", "version")
            )
            name, version = f"{group}:{artifact}", properties.get(version) or version
            if kind == "dependency":
                yield name, version
            elif kind == "plugin" or not version.endswith("-SNAPSHOT"):
                yield _SETTING, (name, version)


def _parse_gradle(text: str) -> _Entries:
    return re.findall(r"[\"']([\w.-]+:[\w.-]+)(:[^\"'\s]{1,200})?[\"']", text)


def _parse_gradle_catalog(text: str) -> _Entries:
    data = parse_toml(text)
    for spec in get_table(data, "libraries").values():
        if isinstance(spec, str):
            yield ":".join(spec.split(":")[:2]), spec
        else:
            yield str(spec.get("module") or f"{spec['group']}:{spec['name']}"), spec
    yield from _list_resolver_settings(data, "versions", "plugins")


def _parse_gemfile(text: str) -> _Entries:
    call = r"(?:gem|\w+\.add_\w*dependency)"
    return re.findall(rf"(?m)^[ \t]*{call}[ (]+['\"]([\w.-]+)['\"]([^#\n]*)", text)


def _parse_gemfile_lock(text: str) -> _Entries:
    sections = (section for section in text.split("\n\n") if not section.startswith("PATH"))
    return re.findall(r"(?m)^    ([\w.-]+) \((.*)\)$", "\n".join(sections))


def _parse_composer_json(text: str) -> _Entries:
    data = parse_json(text)
    required = get_table(data, "require") | get_table(data, "require-dev")
    return [(name, spec) for name, spec in required.items() if "/" in name]


def _parse_composer_lock(text: str) -> _Entries:
    data = parse_json(text)
    packages = (*data.get("packages", ()), *data.get("packages-dev", ()))
    return [(str(package["name"]), package.get("version")) for package in packages]


_FORMATS = (
    FileFormat(
        r"(?:[^/]*[-_.])?(?:requirements|constraints)[^/]*\.(?:txt|in)"
        r"|requirements/[^/]+\.(?:txt|in)",
        _parse_requirements,
    ),
    FileFormat(r"pyproject\.toml", _parse_pyproject),
    FileFormat(r"setup\.cfg", _parse_setup_cfg),
    FileFormat(r"setup\.py", _parse_setup_py),
    FileFormat(r"Pipfile", _parse_pipfile),
    FileFormat(r"(?:uv|poetry|pdm)\.lock", _parse_python_lock, is_lock=True),
    FileFormat(r"package\.json", _parse_package_json),
    FileFormat(r"(?:package-lock|npm-shrinkwrap)\.json", _parse_npm_lock, is_lock=True),
    FileFormat(r"yarn\.lock", _parse_yarn_lock, is_lock=True),
    FileFormat(r"pnpm-lock\.yaml", _parse_pnpm_lock, is_lock=True),
    FileFormat(r"go\.mod", _parse_go_mod),
    FileFormat(r"Cargo\.toml", _parse_cargo_toml),
    FileFormat(r"Cargo\.lock", _parse_cargo_lock, is_lock=True),
    FileFormat(r"pom\.xml", _parse_pom),
    FileFormat(r"build\.gradle(?:\.kts)?", _parse_gradle),
    FileFormat(r"libs\.versions\.toml", _parse_gradle_catalog),
    FileFormat(r"Gemfile|[^/]+\.gemspec", _parse_gemfile),
    FileFormat(r"Gemfile\.lock", _parse_gemfile_lock, is_lock=True),
    FileFormat(r"composer\.json", _parse_composer_json),
    FileFormat(r"composer\.lock", _parse_composer_lock, is_lock=True),
    FileFormat(
        r"go\.(?:work\.)?sum|(?:Pipfile|bun|deno|mix|pubspec)\.lock|bun\.lockb|gradle\.lockfile",
        _hash_as_single_entry,
        is_lock=True,
    ),
)
_ANY_FORMAT = re.compile(
    "(?:^|/)(?:"
    + "|".join(f"(?P<f{index}>{entry.pattern})" for index, entry in enumerate(_FORMATS))
    + r")\Z"
)


def is_manifest(path: str) -> bool:
    """Return whether `path` declares dependencies or the members of a workspace."""
    if file_format := find_format(path):
        return not file_format.is_lock
    return posixpath.basename(path) in {"go.work", "pnpm-workspace.yaml"}
