"""Judge a change of settings by the tools that the ecosystems declare.

A setting matters to a verdict only if the test command uses its tool.
"""

from __future__ import annotations

import functools
import posixpath
import re
from collections.abc import Callable, Collection, Iterable

from waggle.base.utils.globs import compile_globs
from waggle.testrunner.ecosystems import ECOSYSTEMS, TOOLS
from waggle.testrunner.ecosystems.base import BaseTree
from waggle.testrunner.ecosystems.check_tools import AuxiliaryTool, CheckTool
from waggle.testrunner.ecosystems.inspection.comments import differs_only_in_comments
from waggle.testrunner.ecosystems.inspection.settings import WHOLE_FILE, list_changed_keys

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
        self._used = list(filter(is_used, TOOLS))
        self._unused = [
            tool for tool in TOOLS if isinstance(tool, AuxiliaryTool) and tool not in self._used
        ]

    def replaces_runner(self, base: BaseTree, path: str) -> bool:
        """Return whether the new file `path` would be loaded in place of a part of a used tool."""
        return any(
            ecosystem.configures_or_replaces_runner(base, path)
            for ecosystem in ECOSYSTEMS
            for tool in ecosystem.tools
            if tool.can_be_shadowed and tool in self._used
        )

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
    pattern = _join_key_patterns(TOOLS, path) or "(?!)"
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
