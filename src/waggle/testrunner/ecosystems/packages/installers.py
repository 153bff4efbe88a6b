"""Commands that only install packages, and the locked install of each ecosystem."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterator, Sequence

from msgspec import Struct

from waggle.base.utils.files import iter_parent_dirs
from waggle.testrunner.ecosystems.packages.formats import find_format

_INSTALLER_SETTINGS = re.compile(
    r"(?:^|/)(?:\.npmrc|\.yarnrc(?:\.yml)?|pnpm-workspace\.yaml|\.pnpmfile\.cjs|bunfig\.toml"
    r"|\.yarn/(?:patches|plugins|releases)/.+|patches/.+\.patch|\.nvmrc|\.node-version|deno\.jsonc?"
    r"|uv\.toml|pip\.conf|poetry\.toml|\.python-version|environment\.ya?ml|(?:hatch|pdm)_build\.py"
    r"|go\.work|\.cargo/config(?:\.toml)?|rust-toolchain(?:\.toml)?|\.mvn/.+|gradle\.properties"
    r"|settings\.gradle(?:\.kts)?|gradle-wrapper\.properties|\.bundle/config|\.ruby-version|mix\.exs"
    r"|pubspec\.yaml|[^/]+\.[cf]sproj|packages\.lock\.json|\.tool-versions|\.?mise\.toml"
    r"|[^/]+\.prisma)\Z"
)
_NATIVE_SOURCE = r"\.(?:c|cc|cpp|cxx|cu|h|hpp|f|f90|pyx|pxd|pxi|rs|gypi?|cmake)\Z"
INTERPRETER = re.compile(r"python[\d.]*|node|ruby|perl|php")
IMPORTED_AS = ("{}.py", "{}/__init__.py", "{}.js", "{}.cjs", "{}.mjs", "{}/index.js", "{}.rb")
"""The files that an import in a script may mean."""
BUILDS_OR_RUNS = re.compile(
    r"(?i)build|compile|bundle|glob|walk|listdir|scandir|iterdir|readdir|copytree|cpSync|subprocess"
    r"|child_process|\bsystem\b|popen|spawn|\bexec|import_module|runpy|sys\.path|\bpip\b"
)
"""Matches a script that may read files which it does not name."""
IN_PLACE_OPTIONS = frozenset(
    ("-e", "--editable", "--prefix", "--cwd", "--dir", "-C", "--directory", "--project")
)
"""Their value is a project directory that is installed in place, not copied."""
NAME_OPTIONS = frozenset(("--extra", "--extras", "-E", "--group", "-G", "--with", "--only"))
"""Their value is not a path, although it may look like one: `--extra tests`."""
_LOCAL_PATH = re.compile(
    r"\bfile:[ \t]*([\w./@+-]+)|\b(?:path|directory|file|find-links) *= *\[?\s*[\"']([\w./@+-]+)"
    r"|[\"']([\w./-]+\.(?:txt|in))[\"']"
)


class Installer(Struct, frozen=True):
    """A command whose result depends on dependency files, not on the project's other files."""

    pattern: str
    manifests: tuple[str, ...] = ()
    """The files in its working directory that may name local packages, which it copies."""
    compiles_if: str = ""
    """If a path of the tree matches this, the command compiles the tree's native extensions."""


_PYTHON_MANIFESTS = ("pyproject.toml", "setup.cfg", "setup.py", "uv.lock", "Pipfile")
_NODE_MANIFESTS = ("package.json", "package-lock.json", "pnpm-lock.yaml", "yarn.lock")
NODE_INSTALL = (
    r"(?:npx (?:-y )?|corepack )?(?:(?:npm|pnpm|yarn|bun) (?:ci|i|install)(?= |$)|yarn(?= -|$))"
)
DOWNLOAD = re.compile(r"(?:go mod (?:download|verify)|cargo fetch)(?= |$)")
"""Matches an installer that runs no code of the project or of a dependency."""
_INSTALLERS = (
    Installer(
        r"(?!.* --no-editable\b)(?:(?:uv )?pip[\d.]*|pip-sync|uv (?:sync|export|lock)"
        r"|(?:poetry|pdm|pipenv) (?:install|sync))(?= |$)",
        _PYTHON_MANIFESTS,
        r"(?:^|/)(?:setup\.py|pyproject\.toml)\Z",
    ),
    Installer(DOWNLOAD.pattern),
    Installer(NODE_INSTALL, _NODE_MANIFESTS, r"(?:^|/)binding\.gyp\Z"),
    Installer(
        r"(?:(?:uv )?venv|virtualenv|ensurepip|uv (?:python|tool) install|pipx install"
        r"|poetry (?:config|env)|(?:conda|mamba|micromamba) (?:env|install|create)"
        r"|corepack (?:enable|prepare|install)|npm config|(?:npx )?(?:playwright|cypress) install"
        r"|(?:npx )?(?:husky|is-ci|only-allow|patch-package|simple-git-hooks|lefthook)|pre-commit"
        r"|deno install|go install \S+@\S+|rustup"
        r"|bundle (?:install|config)|gem install|composer install|mix deps\.get|dotnet restore"
        r"|(?:dart|flutter) pub get|gradlew? dependencies|apt-get|mise install|asdf install"
        # Maven's test command compiles again whatever has changed.
        r"|mvnw?(?: -\S+)* (?:test|compile surefire:test|dependency:\S+)(?: -\S+)*$)(?= |$)"
    ),
)


def is_installer_input(path: str) -> bool:
    """Return whether a package manager may read this file implicitly."""
    return find_format(path) is not None or _INSTALLER_SETTINGS.search(path) is not None


def find_installer(argv: Sequence[str]) -> Installer | None:
    """Return the installer that a command runs. `argv[0]` is the program's base name."""
    command = " ".join(argv)
    return next((entry for entry in _INSTALLERS if re.match(entry.pattern, command)), None)


def list_compiled_sources(installer: Installer, paths: Sequence[str]) -> list[str]:
    """Return the sources that even an in-place install compiles."""
    if installer.compiles_if and any(map(re.compile(installer.compiles_if).search, paths)):
        return list(filter(re.compile(_NATIVE_SOURCE).search, paths))
    return []


def list_local_paths(manifest: str) -> Iterator[str]:
    """Yield the files and directories that a manifest has its installer read or copy."""
    for line in manifest.splitlines():
        if not re.search(r"\b(?:editable|develop) *= *true", line):
            paths = ("".join(groups) for groups in _LOCAL_PATH.findall(line))
            yield from (path for path in paths if not re.search(r"(?i)readme|licen[cs]e", path))


def list_environment_names(argv: Sequence[str]) -> list[str]:
    """Return the names of the package directories that an installer fills even if they are gone."""
    command = " ".join(argv)
    if re.match(NODE_INSTALL, command):
        return ["node_modules"]
    return [".venv"] if command.startswith("uv sync") else []


def list_created_directories(argv: Sequence[str]) -> list[str]:
    """Return the directories that an installer creates to hold packages."""
    command = " ".join(argv)
    if re.match(r"(?:uv )?venv\b|virtualenv\b", command):
        operands = [word for word in argv[1:] if word != "venv" and not word.startswith("-")]
        return [*operands[-1:], ".venv"]
    return re.findall(r" (?:--target[ =]|-t )(\S+)", command)


# --- locked installs ---------------------------------------------------------------------------


class LockedInstall(Struct, frozen=True, kw_only=True):
    """How to install exactly what a project's lock file lists."""

    marker: str
    """The file in the root directory of such a project."""
    covers: tuple[str, ...]
    """The other dependency files that it accounts for, in that directory and below."""
    command: str
    output: str = ""
    """The directory that it fills next to each manifest. The user's own copy must be hidden."""
    variant: tuple[str, str] | None = None
    """A pattern, and the command to use if the marker file matches it."""

    @property
    def program(self) -> str:
        """The installer, which must be on PATH."""
        return self.command.split()[0]


def _make_node_install(
    marker: str, command: str, variant: tuple[str, str] | None = None
) -> LockedInstall:
    return LockedInstall(
        marker=marker,
        covers=("package.json",),
        command=command,
        output="node_modules",
        variant=variant,
    )


_LOCKED_INSTALLS = (
    _make_node_install("pnpm-lock.yaml", "pnpm install --frozen-lockfile"),
    _make_node_install(
        "yarn.lock", "yarn install --frozen-lockfile", ("^__metadata:", "yarn install --immutable")
    ),
    _make_node_install("bun.lock", "bun install --frozen-lockfile"),
    _make_node_install("npm-shrinkwrap.json", "npm ci --no-audit --no-fund"),
    _make_node_install("package-lock.json", "npm ci --no-audit --no-fund"),
    LockedInstall(
        marker="uv.lock",
        covers=("pyproject.toml",),
        command="uv sync --locked --all-extras --all-groups",
        output=".venv",
        variant=("^conflicts = ", "uv sync --locked"),
    ),
    LockedInstall(marker="go.mod", covers=("go.sum",), command="go mod download"),
    # Libraries often have no Cargo.lock, and `cargo test` does not insist on a current one.
    LockedInstall(marker="Cargo.toml", covers=("Cargo.lock",), command="cargo fetch"),
    # The first command resolves what `mvn test` needs, between modules too, and compiles nothing.
    # Surefire fetches its provider for the test framework only when it has something to run, so the
    # second names a suite and a test that do not exist, and ignores the failure.
    LockedInstall(
        marker="pom.xml",
        covers=(),
        command="mvn -B test -Dmaven.main.skip -Dmaven.test.skip -Dmaven.resources.skip"
        " && mvn -B -fn compile surefire:test -Dmaven.main.skip -Dmaven.resources.skip"
        " -Dsurefire.suiteXmlFiles=none -Dtest=NoSuchTest",
    ),
)


def find_locked_installs(
    path: str, exists: Callable[[str], bool]
) -> Iterator[tuple[str, LockedInstall]]:
    """Yield the installs that account for a dependency file, with their directory; best first."""
    name = posixpath.basename(path)
    directories = [*iter_parent_dirs(path), ""]
    if name == "pom.xml":  # a module needs its siblings, so start at the root
        directories.reverse()
    for directory in directories:
        for install in _LOCKED_INSTALLS:
            is_covered = name == install.marker or name in install.covers
            if is_covered and exists(posixpath.join(directory, install.marker)):
                yield directory, install
