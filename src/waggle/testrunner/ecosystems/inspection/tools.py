"""Which files, and which keys of shared files, configure which tool.

A setting matters to a verdict only if the test command uses its tool.
"""

from __future__ import annotations

import functools
import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Mapping

from msgspec import Struct

from waggle.testrunner.ecosystems.base import BaseTree
from waggle.testrunner.ecosystems.go import GO
from waggle.testrunner.ecosystems.inspection.comments import differs_only_in_comments
from waggle.testrunner.ecosystems.inspection.settings import WHOLE_FILE, list_changed_keys
from waggle.testrunner.ecosystems.python import PYTHON
from waggle.utils.globs import compile_globs


class CheckTool(Struct, frozen=True):
    """A program that a test command may run, and where its settings are."""

    program: str
    """A pattern of the command names that run it."""
    files: tuple[str, ...] = ()
    """Globs of the files that only configure it, in any directory."""
    keys: Mapping[str, str] = {}
    """For the name of each shared file, a pattern of the keys that it reads there."""
    code: tuple[str, str] | None = None
    """A glob of source files, and a pattern of the part of them that configures it."""
    shadows: Callable[[BaseTree, str], bool | None] | None = None
    """Returns whether a new file would be loaded in place of a part of it."""
    local: tuple[str, ...] = ()
    """Names of files that it only reads in a directory that the command runs in or names."""


def _make_python_tool(name: str, *files: str) -> CheckTool:
    section = rf"(?:tool:)?{name}\b.*"
    keys = {"pyproject.toml": rf"tool\.{name}\b.*", "setup.cfg": section, "tox.ini": section}
    return CheckTool(name, files, keys)


def _make_node_tool(name: str, *files: str, key: str = "") -> CheckTool:
    usual = (f".{name}rc*", f"{name}.config.*", f"{name}.conf.*", f".{name}ignore")
    return CheckTool(name, (*usual, *files), {"package.json": rf"{key or name}(?:\..*)?"})


_PYTEST_FILES = ("pytest.ini", ".pytest.ini", "pytest.toml", ".pytest.toml")
_PYTHON_PROGRAMS = r"python[\d.]*|py\.?test|tox|nox|nose(?:2|tests)|coverage|hatch|trial"
_TRANSPILED = "jest|vitest|mocha|ava|jasmine|karma|tap"
_RUNNERS = (
    CheckTool(
        _PYTHON_PROGRAMS,
        ("sitecustomize*", "usercustomize*", "sitecustomize/**", "usercustomize/**", "*.pth",
         "*.dist-info/**", "*.egg-info/entry_points.txt", "*.py[co]"),
        shadows=PYTHON.configures_or_replaces_runner,
    ),
    CheckTool(
        r"py\.?test|hatch test",
        ("conftest.py", *_PYTEST_FILES),
        {
            "pyproject.toml": r"tool\.pytest\b.*|.*\.pytest11\b.*",
            "setup.cfg": r"tool:pytest\b.*|.*\.pytest11\b.*",
            "tox.ini": r"pytest\b.*",
        },
        local=(*_PYTEST_FILES, "pyproject.toml", "setup.cfg", "tox.ini"),
    ),
    CheckTool(
        "nose2|nosetests", ("unittest.cfg", "nose2.cfg", ".noserc"), {"setup.cfg": "nosetests.*"}
    ),
    CheckTool("hatch", ("hatch.toml",), {"pyproject.toml": r"tool\.hatch\.envs\b.*"}),
    CheckTool("pdm", keys={"pyproject.toml": r"tool\.pdm\.scripts\b.*"}),
    CheckTool("poe|task", keys={"pyproject.toml": r"tool\.(?:poe|taskipy)\b.*"}),
    CheckTool("npm|npx|pnpm|yarn", (".npmrc", ".yarnrc*", ".pnpmfile.cjs", "node_modules/**")),
    CheckTool("node", ("node.config.json", "node_modules/**")),
    _make_node_tool("jest", "jest.json", "jest.setup.*", "jest-preset.*", "setupTests.*"),
    CheckTool("react-scripts", ("setupTests.*",), {"package.json": r"jest(?:\..*)?"}),
    _make_node_tool("vitest", "vitest.*", "vite.config.*"),
    _make_node_tool("mocha", "mocha.opts"),
    _make_node_tool("jasmine", "jasmine.json", "support/jasmine.*"),
    *map(_make_node_tool, ("ava", "tap", "karma", "playwright", "cypress")),
    CheckTool(
        _TRANSPILED, (".babelrc*", "babel.config.*", ".swcrc"), {"package.json": r"babel\..*"}
    ),
    CheckTool("turbo|nx|lerna", ("turbo.json", "nx.json", "project.json")),
    CheckTool("bun", ("bunfig.toml",)),
    CheckTool(
        "deno", keys=dict.fromkeys(("deno.json", "deno.jsonc"), r"(?:test|tasks|exclude)\b.*")
    ),
    CheckTool(
        "cargo",
        (".cargo/config", ".cargo/config.toml", ".config/nextest.toml"),
        {
            "Cargo.toml": r"test\b.*|(?:lib|bin|example)\b.*\.(?:test|doctest|harness)"
            r"|package\.autotests|workspace\.default-members"
            r"|profile\.(?:test|dev)\b.*\.(?:debug-assertions|overflow-checks|panic)"
        },
    ),
    CheckTool(
        "go|gotestsum|ginkgo",
        tuple(glob.removeprefix("**/") for glob in GO.driver_globs),
        code=("*_test.go", r"(?ms)^func\s+TestMain\s*\((?:[^\n]*\}[ \t]*$|.*?^\}|.*)"),
        shadows=GO.configures_or_replaces_runner,
    ),
    CheckTool(
        "mvnw?|gradlew?",
        ("junit-platform.properties", "testng.xml", "META-INF/services/org.junit.*",
         "META-INF/services/org.testng.*", "org/junit/**", "org/hamcrest/**", "org/assertj/**",
         "org/testng/**", "junit/framework/**"),
    ),
    CheckTool(
        "mvnw?",
        (".mvn/maven.config", ".mvn/jvm.config", ".mvn/extensions.xml"),
        {
            "pom.xml": r"(?!.*(?:[vV]ersion|groupId|artifactId)$)(?:profiles\.profile.*?\.)?(?i:"
            r"properties\..*(?:skip(?:Tests|ITs|Exec)|test|argLine|surefire|groups).*"
            r"|build\.(?:test(?:Source|Output)Directory|extensions).*"
            r"|build\..*plugin\[[^\]]*(?:surefire|failsafe|exec-|antrun|groovy|gmaven).*"
            r"|build\..*plugin\[maven-compiler-plugin\].*\.(?:skip|test(?:Ex|In)cludes|phase).*)"
        },
    ),
    CheckTool("gradlew?", ("*.gradle", "*.gradle.kts", "gradle.properties", "buildSrc/**")),
    CheckTool("rspec", (".rspec", ".rspec-local", "spec_helper.rb", "rails_helper.rb",
                        "lib/rspec.rb", "lib/rspec/**")),
    CheckTool("rake|ruby|rails", ("test_helper.rb", "lib/minitest.rb", "lib/minitest/**")),
    CheckTool("phpunit|pest", ("phpunit*.xml*", "tests/bootstrap.php", "tests/Pest.php")),
    CheckTool("composer", keys={"composer.json": r"scripts\..*"}),
    CheckTool("ctest", ("CTestConfig.cmake", "CTestCustom.cmake*", "CMakePresets.json"),
         code=("CMakeLists.txt",
               r"(?i)\b(?:\w*_tests?|set_tests_properties|enable_testing)\s*\([^)]*")),
    CheckTool("dotnet", ("*.runsettings", "xunit.runner.json")),
    CheckTool("mix", ("test_helper.exs",)),
    CheckTool("prove", (".proverc",)),
    CheckTool("bats", ("setup_suite.bash",)),
)  # fmt: skip
_AUXILIARY = (
    # These cannot affect a test run unless the test command runs them.
    CheckTool(
        "tox",
        ("tox.ini", "tox.toml"),
        {"pyproject.toml": r"tool\.tox\b.*", "setup.cfg": r"(?:tox:|testenv).*"},
    ),
    CheckTool("nox", ("noxfile.py",)),
    CheckTool(
        "coverage|cov",
        (".coveragerc",),
        {
            "pyproject.toml": r"tool\.coverage\b.*",
            "setup.cfg": "coverage:.*",
            "tox.ini": "coverage:.*",
        },
    ),
    _make_python_tool("ruff", "ruff.toml", ".ruff.toml"),
    _make_python_tool("flake8", ".flake8"),
    _make_python_tool("mypy", "mypy.ini", ".mypy.ini"),
    _make_python_tool("pylint", ".pylintrc", "pylintrc"),
    _make_python_tool("pyright", "pyrightconfig.json"),
    _make_python_tool("isort", ".isort.cfg"),
    _make_python_tool("codespell", ".codespellrc"),
    _make_python_tool("bumpversion", ".bumpversion.*"),
    *map(_make_python_tool, ("black", "pycodestyle", "pydocstyle", "bandit", "towncrier", "ty")),
    CheckTool("pre-commit", (".pre-commit-*.yaml",)),
    CheckTool("mkdocs", ("mkdocs.yml", "mkdocs.yaml")),
    CheckTool("sphinx", ("docs/conf.py", "doc/conf.py", "docs/make.bat")),
    _make_node_tool("eslint", key="eslintConfig"),
    _make_node_tool("biome", "biome.json*"),
    _make_node_tool("typedoc", "typedoc.json"),
    *map(
        _make_node_tool, ("prettier", "stylelint", "commitlint", "lint-staged", "xo", "nyc", "c8")
    ),
    CheckTool("markdownlint", (".markdownlint*",)),
    CheckTool("yamllint", (".yamllint*",)),
    CheckTool("shellcheck", (".shellcheckrc",)),
    CheckTool("golangci-lint", (".golangci.*",)),
    CheckTool("goreleaser", (".goreleaser.*",)),
    CheckTool("clippy", ("clippy.toml", ".clippy.toml"), {"Cargo.toml": r".*\blints\.clippy\b.*"}),
    CheckTool("rustfmt|cargo fmt", ("rustfmt.toml", ".rustfmt.toml")),
    CheckTool("cargo.deny", ("deny.toml",)),
    CheckTool("rubocop", (".rubocop*",)),
    CheckTool("phpstan|psalm", ("phpstan.*", "psalm.xml*")),
    CheckTool("phpcs|php-cs-fixer", ("phpcs.xml*", ".php-cs-*")),
    CheckTool("clang-(?:format|tidy)", (".clang-format", ".clang-tidy")),
)
_NEVER_READ = compile_globs((
    # Settings of hosts, editors and git, which no test runner reads.
    ".github/**", ".gitlab/**", ".gitlab-ci.yml", ".circleci/**", ".travis.yml", ".buildkite/**",
    ".cirrus.yml", ".drone.yml", ".woodpecker*", ".forgejo/**", ".gitea/**", "jenkinsfile",
    "appveyor.yml", ".appveyor.yml", "azure-pipelines.yml", "bitbucket-pipelines.yml",
    "codecov.y*ml", ".codecov.y*ml", ".readthedocs.y*ml", "renovate.json*", ".renovaterc*",
    "netlify.toml", ".vscode/**", ".idea/**", ".devcontainer/**", ".husky/**", ".changeset/**",
    "**/.gitignore", "**/.dockerignore", "**/.npmignore", "**/.editorconfig", ".mailmap",
    ".git-blame-ignore-revs", "**/codeowners", "citation.cff", ".all-contributorsrc",
))  # fmt: skip
_DESCRIPTIVE_KEY = re.compile(
    r"(?:(?:project|package|workspace\.package|metadata|tool\.poetry)\.)?(?:description|readme"
    r"|licen[cs]es?(?:.files?)?|classifiers|keywords|categories|authors?|maintainers|contributors"
    r"|developers|urls?|homepage|repository|documentation|funding|bugs|scm)(?:\..*)?"
)
_SCRIPT_KEY = re.compile(r"scripts(?:\..*)?")
_DEPENDENCY_LINES = {
    "*.gradle*": r"(?:\w*(?:[iI]mplementation|[cC]ompileOnly|[rR]untimeOnly)|api|version)"
    r"""[ (=]+(?:platform\()?(?:"[\w.:+-]+"|'[\w.:+-]+'|libs[\w.]+)\)*""",
    "gradle.properties": r"[\w.]*[vV]ersion\s*=\s*[\w.+-]+",
    "*.versions.toml": r".*",
    "gemfile": r"""gem\s+["'][\w-]+["'](?:,\s*(?:["'][\w.~<>=! ]+["']|require: false))*""",
    "*.csproj": r'<PackageReference Include="[\w.-]+" Version="[\w.*-]+" ?/>',
}
"""For build scripts that also list dependencies, a pattern of the lines that do only that."""


class ToolSettings:
    """Judges changes of settings by the tools that the command lines in `script` use.

    `directories` are those that the commands run in or name; the root directory is "".
    """

    def __init__(self, script: str, directories: Collection[str]) -> None:
        def is_used(tool: CheckTool) -> bool:
            return bool(re.search(rf"(?i)\b(?:{tool.program})\b", script))

        self._directories = directories
        self._used = list(filter(is_used, (*_RUNNERS, *_AUXILIARY)))
        self._unused = [tool for tool in _AUXILIARY if tool not in self._used]

    def replaces_runner(self, base: BaseTree, path: str) -> bool:
        """Return whether the new file `path` would be loaded in place of a part of a used tool."""
        return any(tool.shadows(base, path) for tool in self._used if tool.shadows)

    def is_settings_file(self, path: str) -> bool:
        """Return whether all of the file `path` configures a tool that is used."""
        return any(_matches_any_glob(tool.files, path) for tool in self._list_tools_reading(path))

    def changes_settings(self, path: str, read: Callable[[], tuple[bytes, bytes]]) -> bool:
        """Return whether a part of `path` that configures a used tool changes.

        `read` returns the old and the new content.
        """
        tools = self._list_tools_reading(path)
        for glob, part in (tool.code for tool in tools if tool.code):
            if _matches_any_glob((glob,), path):
                old, new = (b"\n".join(re.findall(part.encode(), text)) for text in read())
                if not differs_only_in_comments(path, old, new):
                    return True
        pattern = _join_key_patterns(tools, path)
        keys = list_changed_keys(path, *read()) if pattern else ()
        return any(key == WHOLE_FILE or re.fullmatch(pattern, key) for key in keys)

    def is_inert_file(self, path: str) -> bool:
        """Return whether `path` is known to have no effect on a run, unless a command names it."""
        return bool(_NEVER_READ.fullmatch(path)) or any(
            _matches_any_glob(tool.files, path) for tool in self._unused
        )

    def are_inert_keys(self, path: str, keys: Iterable[str]) -> bool:
        """Return whether all `keys` of the manifest `path` are known to have no effect on a run."""
        pattern = _join_key_patterns(self._unused, path)
        return all(
            _DESCRIPTIVE_KEY.fullmatch(key) or (pattern and re.fullmatch(pattern, key))
            for key in keys
        )

    def _list_tools_reading(self, path: str) -> list[CheckTool]:
        directory, name = posixpath.split(path)
        is_in_reach = directory in self._directories
        return [tool for tool in self._used if is_in_reach or name not in tool.local]


def has_program_affecting_key(path: str, keys: Iterable[str]) -> bool:
    """Return whether one of the `keys` of a manifest is about the program and not about tools."""
    pattern = _join_key_patterns((*_RUNNERS, *_AUXILIARY), path) or "(?!)"
    return not all(
        _DESCRIPTIVE_KEY.fullmatch(key) or _SCRIPT_KEY.fullmatch(key) or re.fullmatch(pattern, key)
        for key in keys
    )


def changes_only_dependencies(path: str, read: Callable[[], tuple[bytes, bytes]]) -> bool:
    """Return whether `path` is a build script in which only dependencies or versions change."""
    if posixpath.basename(path) == "composer.json":
        keys = list_changed_keys(path, *read())
        return all(re.match(r"require(?:-dev)?\b|version$", key) for key in keys)
    for glob, pattern in _DEPENDENCY_LINES.items():
        if _matches_any_glob((glob,), path):
            old, new = (
                [
                    line
                    for line in map(bytes.strip, text.splitlines())
                    if line and not re.fullmatch(pattern.encode(), line)
                ]
                for text in read()
            )
            return old == new
    return False


def _join_key_patterns(tools: Iterable[CheckTool], path: str) -> str:
    name = posixpath.basename(path)
    return "|".join(f"(?:{tool.keys[name]})" for tool in tools if name in tool.keys)


def _matches_any_glob(globs: tuple[str, ...], path: str) -> bool:
    return bool(globs and _compile_globs(globs).fullmatch(path))


@functools.cache
def _compile_globs(globs: tuple[str, ...]) -> re.Pattern[str]:
    return compile_globs([f"**/{glob}" for glob in globs])
