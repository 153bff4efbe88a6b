"""JavaScript's test runners, linters and task runners."""

from __future__ import annotations

from waggle.testrunner.ecosystems.check_tools import (
    ANY_ARGUMENTS,
    AuxiliaryTool,
    CheckTool,
    Linter,
    RunnerTool,
    build_check_mode_pattern,
)
from waggle.testrunner.ecosystems.node.detect import list_workspace_members
from waggle.testrunner.ecosystems.project_files import Project


def _build_settings(
    name: str, *files: str, key: str = ""
) -> tuple[str, tuple[str, ...], dict[str, str]]:
    """Return the program, files and keys of a tool that names its settings in the usual way."""
    usual = (f".{name}rc*", f"{name}.config.*", f"{name}.conf.*", f".{name}ignore")
    return name, (*usual, *files), {"package.json": rf"{key or name}(?:\..*)?"}


def _list_config_files(stem: str) -> tuple[str, ...]:
    suffixes = ("js", "cjs", "mjs", "ts", "mts", "json", "yml")
    return ("package.json", *(f"{stem}.{suffix}" for suffix in suffixes))


def _is_workspace_member(project: Project, _command: str, directory: str) -> bool:
    return directory in list_workspace_members(project)


TOOLS = (
    CheckTool(
        "npm|npx|pnpm|yarn",
        (".npmrc", ".yarnrc*", ".pnpmfile.cjs", "node_modules/**"),
        task_files=("package.json",),
        stops_early=r"yarn workspaces run\b|pnpm\b(?!.*--no-bail).* (?:-r|--recursive)\b",
    ),
    CheckTool("bun", ("bunfig.toml",), task_files=("package.json",)),
    CheckTool(
        "turbo|nx|lerna",
        ("turbo.json", "nx.json", "project.json"),
        stops_early=r"turbo\b(?!.*--continue)|lerna run\b(?!.*--no-bail)",
    ),
    RunnerTool(
        "node",
        ("node.config.json", "node_modules/**"),
        command=rf"(?:node|tsx){ANY_ARGUMENTS} --test",
        reports="node .*--test",
        reaches=_is_workspace_member,
    ),
    RunnerTool(
        *_build_settings("jest", "jest.json", "jest.setup.*", "jest-preset.*", "setupTests.*"),
        command="jest|(?:react-scripts|craco) test",
        bail_files=_list_config_files("jest.config"),
        reaches=_is_workspace_member,
    ),
    CheckTool("react-scripts", ("setupTests.*",), {"package.json": r"jest(?:\..*)?"}),
    RunnerTool(
        *_build_settings("vitest", "vitest.*", "vite.config.*"),
        bail_files=_list_config_files("vitest.config"),
        reaches=_is_workspace_member,
    ),
    RunnerTool(*_build_settings("mocha", "mocha.opts"), bail_files=_list_config_files(".mocharc")),
    RunnerTool(*_build_settings("jasmine", "jasmine.json", "support/jasmine.*")),
    *(RunnerTool(*_build_settings(name)) for name in ("ava", "tap", "karma")),
    RunnerTool(*_build_settings("playwright"), command="playwright test", reports=""),
    RunnerTool(*_build_settings("cypress"), command="cypress run", reports=""),
    RunnerTool("ng test", reports=""),
    CheckTool(
        "jest|vitest|mocha|ava|jasmine|karma|tap",
        (".babelrc*", "babel.config.*", ".swcrc"),
        {"package.json": r"babel\..*"},
    ),
    Linter(*_build_settings("eslint", key="eslintConfig"), command="eslint|(?:next|ng) lint"),
    Linter(*_build_settings("biome", "biome.json*"), command="biome (?:check|ci|lint)"),
    Linter(*_build_settings("prettier"), command=build_check_mode_pattern("prettier")),
    Linter("dprint", command="dprint check"),
    Linter(*_build_settings("stylelint")),
    Linter(*_build_settings("xo")),
    *map(Linter, ("tsc", "vue-tsc", "tsd", "svelte-check", "astro check", "oxlint", "knip")),
    AuxiliaryTool(*_build_settings("typedoc", "typedoc.json")),
    *(AuxiliaryTool(*_build_settings(name)) for name in ("commitlint", "lint-staged", "nyc", "c8")),
)
